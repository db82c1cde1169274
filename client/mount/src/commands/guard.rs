//! Runs the guard, which answers calls with ENOTCONN once the keeper has ended.
//!
//! The kernel does that itself when the last process has closed the device. But a thread of a killed mount process cannot end
//! while its invalidation waits for a call (MOUNT-M6), and that call waits for an answer. The guard ends this deadlock.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use dfs_env::Env;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use crate::keeper::{OWN_BUILD, header, resend};

/// The mount process is killed a moment after the keeper, and may read requests until then. So each round ends with a resend.
const ROUNDS: u32 = 10;
const ROUND_MS: u8 = 200;
/// The kernel refuses a buffer that could not hold the largest write.
const REQUEST_BYTES: usize = 2 << 20;

/// Starts the guard. It begins to answer when the returned socket is closed.
#[allow(clippy::zombie_processes, reason = "it outlives this process")]
pub(super) fn start(program: &Path, device: OwnedFd) -> io::Result<UnixStream> {
    let (channel, other_end) = UnixStream::pair()?;
    Command::new(OWN_BUILD)
        .arg0(program)
        .args(["mount", "--guard", "/"])
        .current_dir("/")
        .process_group(0) // a signal to the group of the keeper must not end it too
        .stdin(device)
        .stdout(OwnedFd::from(other_end))
        .stderr(Stdio::null())
        .spawn()?;
    Ok(channel)
}

/// Blocks until the keeper has ended, and then answers for a short time.
pub(super) fn run(env: &Env) -> io::Result<()> {
    let device = File::from(io::stdin().as_fd().try_clone_to_owned()?);
    let mut channel = UnixStream::from(io::stdout().as_fd().try_clone_to_owned()?);
    channel.read_to_end(&mut Vec::new())?;
    stop_blocking(&device)?;
    let mut request = vec![0; REQUEST_BYTES];
    for _ in 0..ROUNDS {
        let until = env.now() + Duration::from_millis(u64::from(ROUND_MS));
        while env.now() < until {
            let mut waiting = [PollFd::new(device.as_fd(), PollFlags::POLLIN)];
            if poll(&mut waiting, PollTimeout::from(ROUND_MS)) == Ok(1) {
                refuse_next(&device, &mut request)?;
            }
        }
        let _ = resend(&device); // Linux before 6.9 cannot
    }
    Ok(())
}

/// The mount process may take a request between `poll` and `read`. A read that waits would then prevent its resend.
fn stop_blocking(device: &File) -> io::Result<()> {
    fcntl(device, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
    Ok(())
}

/// Answers one request, if there is one. Fails once the directory is unmounted.
fn refuse_next(mut device: &File, request: &mut [u8]) -> io::Result<()> {
    match device.read(request) {
        Ok(16..) => {
            let id = u64::from_ne_bytes(std::array::from_fn(|at| request[8 + at]));
            let _ = device.write_all(&header(-libc::ENOTCONN, id)); // some requests take no answer
            Ok(())
        }
        Err(error) if error.kind() != io::ErrorKind::WouldBlock => Err(error),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_guard_does_not_wait_for_a_request_that_another_process_has_taken() {
        let (mut kernel, device) = UnixStream::pair().unwrap();
        let (device, mut request) = (File::from(OwnedFd::from(device)), [0; 64]);
        stop_blocking(&device).unwrap();
        refuse_next(&device, &mut request).unwrap();
        kernel.write_all(&header(1, 7)).unwrap();
        refuse_next(&device, &mut request).unwrap();
        let mut answer = [0; 16];
        kernel.read_exact(&mut answer).unwrap();
        assert_eq!(answer.to_vec(), header(-libc::ENOTCONN, 7));
    }
}
