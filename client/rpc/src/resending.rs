//! Limits the pause before TCP sends a lost packet again. The kernel doubles it after each loss, so a network that was down
//! for four seconds would stay unused for almost three more.
use tokio::net::TcpStream;

/// The option `TCP_RTO_MAX_MS`, which the crates for sockets do not have yet.
#[cfg(target_os = "linux")]
const PAUSE_MAX_OPTION: libc::c_int = 44;
/// The least that Linux accepts. The kernel then gives up after about 15 s, which is later than the check of HTTP/2.
#[cfg(target_os = "linux")]
const PAUSE_MAX_MS: libc::c_int = 1000;

/// Does nothing before Linux 6.15.
#[cfg(target_os = "linux")]
#[allow(unsafe_code, reason = "there is no safe call for it")]
pub(crate) fn limit_pauses(socket: &TcpStream) {
    use std::os::fd::AsRawFd;
    let (value, bytes) = (PAUSE_MAX_MS, size_of::<libc::c_int>() as libc::socklen_t);
    // SAFETY: the socket is open, and the kernel only reads the `bytes` of `value` during the call.
    unsafe {
        let (socket, value) = (socket.as_raw_fd(), (&raw const value).cast());
        libc::setsockopt(socket, libc::IPPROTO_TCP, PAUSE_MAX_OPTION, value, bytes);
    }
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn limit_pauses(_: &TcpStream) {}
