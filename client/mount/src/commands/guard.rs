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
    let mut request = vec![0; REQUEST_BYTES];
    for _ in 0..ROUNDS {
        let until = env.now() + Duration::from_millis(u64::from(ROUND_MS));
        while env.now() < until {
            let mut waiting = [PollFd::new(device.as_fd(), PollFlags::POLLIN)];
            // Reading fails once the directory is unmounted.
            if poll(&mut waiting, PollTimeout::from(ROUND_MS)) == Ok(1)
                && (&device).read(&mut request)? >= 16
            {
                let id = u64::from_ne_bytes(std::array::from_fn(|at| request[8 + at]));
                let _ = (&device).write_all(&header(-libc::ENOTCONN, id)); // some requests take no answer
            }
        }
        let _ = resend(&device); // Linux before 6.9 cannot
    }
    Ok(())
}
