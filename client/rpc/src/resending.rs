//! Limits the pause before TCP sends a lost packet again. The kernel doubles it after each loss, so a network that was down
//! for four seconds would stay unused for up to three more.
//!
//! The kernel then also gives up sooner. By default that is after 14 s without an answer, which is later than the check of
//! HTTP/2. A socket that is already closed drops its unsent bytes after about 2 s.
use nix::sys::socket::setsockopt;
use nix::{getsockopt_impl, setsockopt_impl, sockopt_impl};
use tokio::net::TcpStream;

/// No crate for sockets has this option yet.
const TCP_RTO_MAX_MS: libc::c_int = 44;
/// The least that Linux accepts.
const PAUSE_MAX_MS: usize = 1000;

sockopt_impl!(PauseMaxMs, Both, libc::IPPROTO_TCP, TCP_RTO_MAX_MS, usize);

pub(crate) fn limit_pauses(socket: &TcpStream) {
    if cfg!(target_os = "linux") {
        let _ = setsockopt(socket, PauseMaxMs, &PAUSE_MAX_MS); // it needs Linux 6.15
    }
}

#[cfg(test)]
mod tests {
    use super::{PAUSE_MAX_MS, PauseMaxMs, TcpStream, limit_pauses};
    use nix::sys::socket::getsockopt;

    #[tokio::test]
    async fn the_option_replaces_the_limit_of_the_machine() {
        let Ok(usual) = tokio::fs::read_to_string("/proc/sys/net/ipv4/tcp_rto_max_ms").await else {
            return println!("skipped: this kernel has no such limit");
        };
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let socket = TcpStream::connect(listener.local_addr().unwrap());
        let socket = socket.await.unwrap();
        let limit = || getsockopt(&socket, PauseMaxMs).unwrap();
        assert_eq!(limit().to_string(), usual.trim());
        limit_pauses(&socket);
        assert_eq!(limit(), PAUSE_MAX_MS);
    }
}
