//! Starts one mount process, receives its notes, and finds out when it has ended.

use std::io::{self, Read, Write};
use std::net::Shutdown;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command};
use std::sync::Arc;
use std::time::Duration;

use dfs_env::Task;
use parking_lot::Mutex;
use rustix::process::{Pid, Signal, kill_process};

use super::Keeper;
use crate::background::INVALIDATING;
use crate::commands::words_with;
use crate::rules::notes::Notes;

/// Notes are safe once they are in the socket. Reading them in groups spares the mount process from waking this one each time.
const COLLECT_FOR: Duration = Duration::from_millis(2);
const READ_BYTES: usize = 64 << 10;

pub(super) struct Process {
    child: Child,
    channel: UnixStream,
    receiving: Task<()>,
}

impl Process {
    /// Its standard input is the device, and its standard output the channel for notes.
    pub(super) fn start(keeper: &Keeper, program: &Path, directory: &Path) -> io::Result<Process> {
        let (channel, other_end) = UnixStream::pair()?;
        let (stream, notes) = (channel.try_clone()?, Arc::clone(&keeper.notes));
        let child = Command::new(program)
            .arg0(&keeper.launch.program)
            .args(words_with("--kept"))
            .current_dir(directory)
            .process_group(0) // Ctrl-C is for the keeper
            .stdin(keeper.device.try_clone()?)
            .stdout(OwnedFd::from(other_end))
            .spawn()?;
        let receiving = keeper.env.spawn_thread("notes", async move {
            if let Err(error) = exchange(stream, &notes) {
                tracing::debug!(%error, "the mount process has not read its notes");
            }
        });
        Ok(Process {
            child,
            channel,
            receiving,
        })
    }

    pub(super) fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Call it only while [`Process::has_ended`] returns false, because the id may be reused afterwards.
    pub(super) fn ask_to_leave(&self) {
        let _ = kill_process(Pid::from_child(&self.child), Signal::TERM); // it may be ending
    }

    pub(super) fn kill(&mut self) {
        let _ = self.child.kill(); // it may have ended
    }

    /// Returns whether it can no longer read a request, answer one or write a note (MOUNT-M6).
    pub(super) fn has_ended(&mut self) -> bool {
        if matches!(self.child.try_wait(), Ok(Some(_))) {
            return true;
        }
        let Ok(mut threads) = std::fs::read_dir(format!("/proc/{}/task", self.pid())) else {
            return false;
        };
        threads.all(|thread| {
            let stat = thread.and_then(|it| std::fs::read_to_string(it.path().join("stat")));
            stat.is_ok_and(|it| it.contains(") Z ") || it.contains(&format!("({INVALIDATING})")))
        })
    }

    /// Applies its last notes. A thread that is left keeps the other end of the channel open.
    pub(super) async fn finish(mut self) -> Child {
        self.kill();
        let _ = self.channel.shutdown(Shutdown::Both); // bytes that have arrived can still be read
        self.receiving.await.expect("it keeps the notes");
        self.child
    }
}

/// Sends all notes, and then applies changes until the channel ends.
fn exchange(mut stream: UnixStream, notes: &Mutex<Notes>) -> io::Result<()> {
    let frame = notes.lock().frame();
    stream.write_all(&frame)?;
    drop(frame);
    let (mut block, mut received) = (vec![0; READ_BYTES], Vec::new());
    loop {
        let length = match stream.read(&mut block) {
            Ok(0) => return Ok(()),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            read => read?,
        };
        received.extend_from_slice(&block[..length]);
        let applied = notes.lock().apply(&received);
        received.drain(..applied);
        if length < READ_BYTES / 8 {
            dfs_env::hold_thread(COLLECT_FOR);
        }
    }
}
