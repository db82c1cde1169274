//! `dfsctl umount`: stores the unsaved bytes of a mount, unmounts it, and waits for its process.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use dfs_cli::mounts::{self, Connection, Request};
use dfs_cli::options::local_path;
use dfs_cli::{Call, Exit, Failure, Outcome};
use rustix::io::Errno;
use serde_json::json;

use crate::ops::xattrs::STORE_ALL;

/// The process only has to end its sessions.
const ENDS_WITHIN: Duration = Duration::from_secs(10);
const LOOK_EVERY: Duration = Duration::from_millis(10);

#[derive(clap::Args, Debug)]
#[command(after_help = "Example:\n  dfsctl umount /mnt/dfs")]
pub struct Args {
    /// The local directory of the mount
    #[arg(value_name = "DIR", value_parser = local_path())]
    directory: PathBuf,
    /// Do not wait for the cluster or for programs; open files may lose what was not fsynced
    #[arg(long)]
    force: bool,
}

pub(super) async fn run(call: &Call, args: Args) -> Outcome {
    let what = format!("cannot unmount {}", args.directory.display());
    let directory = mounts::find(&args.directory, &what)?;
    mounts::check_user(&directory, &what)?;
    let shown = directory.display().to_string();
    let mut line = format!("would unmount {shown}");
    if !call.options.dry_run {
        let pid = match args.force {
            true => None,
            false => store_in_time(call, &directory, &what).await?,
        };
        if args.force {
            abort(abort_file(&directory));
        }
        unmount(&directory, args.force).map_err(|why| {
            let advice = format!("End the programs that use it; fuser -vm {shown} lists them");
            Failure::new(Exit::State, &what, why, advice)
        })?;
        let ended = async {
            while pid.as_deref().is_some_and(is_running) {
                call.env.sleep(LOOK_EVERY).await;
            }
        };
        if call.env.timeout(ENDS_WITHIN, ended).await.is_err() {
            call.messages
                .note("the process of the mount still runs; it may wait for the cluster, or also be mounted elsewhere");
        }
        line = format!("unmounted {shown}");
    }
    let fields = json!({ "directory": shown });
    call.output
        .result("Unmounted", 0, fields, shown.as_bytes(), &line)
}

/// Returns the file that aborts the connection of a mount, so that all its calls fail.
pub(super) fn abort_file(directory: &Path) -> Option<PathBuf> {
    let number = Connection::of(directory)?.number;
    Some(format!("/sys/fs/fuse/connections/{number}/abort").into())
}

/// A process cannot end while its invalidation waits for a call that it will never answer. `fusermount3` ends no calls.
pub(super) fn abort(file: Option<PathBuf>) {
    if let Some(file) = file {
        let _ = std::fs::write(file, "1"); // a container may not have this directory
    }
}

/// Does the same as [`store_all`], but waits only until the timeout of the command.
async fn store_in_time(call: &Call, directory: &Path, what: &str) -> Outcome<Option<String>> {
    // Unsaved bytes are only in a process that serves. Without one, the request to store them would wait.
    let state = mounts::ask(call, directory, Request::State, what).await;
    if let Some(state) = state.ok().filter(|it| it["is_serving"] == false) {
        return Ok(Some(state["keeper"].to_string()));
    }
    let (own, timeout) = (directory.to_path_buf(), call.options.timeout());
    let storing = call.env.blocking(move || store_all(&own));
    let (exit, why) = match call.env.timeout(timeout, storing).await {
        Ok(Ok(pid)) => return Ok(pid),
        Ok(Err(error)) => (
            Exit::State,
            format!("unsaved bytes cannot be stored: {error}"),
        ),
        Err(_) => (Exit::TimedOut, why_late(call, directory, what).await),
    };
    let advice = "See with dfsctl status what stops the cluster, and try again. With --force, the unsaved bytes may be lost";
    Err(Failure::new(exit, what, why, advice))
}

async fn why_late(call: &Call, directory: &Path, what: &str) -> String {
    let state = mounts::ask(call, directory, Request::State, what).await;
    match state.ok().and_then(|it| it["unsaved_bytes"].as_u64()) {
        Some(0) => "its process has not answered in time; it last reported no unsaved bytes".into(),
        _ => "its unsaved bytes were not stored in time".into(),
    }
}

/// Returns the process id of the keeper. `None`: it has ended, or does not answer this user.
fn store_all(directory: &Path) -> std::io::Result<Option<String>> {
    let mut pid = [0u8; 16];
    let mut read = |name: &[u8]| rustix::fs::getxattr(directory, name, &mut pid[..]);
    let answer = match read(STORE_ALL[0]) {
        Err(Errno::NODATA) => read(STORE_ALL[1]),
        answer => answer,
    };
    match answer {
        Ok(length) => Ok(Some(String::from_utf8_lossy(&pid[..length]).into_owned())),
        Err(Errno::NOTCONN | Errno::CONNABORTED | Errno::ACCESS) => Ok(None),
        Err(errno) => Err(errno.into()),
    }
}

/// Only root may unmount by itself. Returns the message of the program that has failed.
pub(super) fn unmount(directory: &Path, is_forced: bool) -> Result<(), String> {
    let (program, options): (&str, &[&str]) =
        match (rustix::process::geteuid().is_root(), is_forced) {
            (true, false) => ("umount", &["-c"]),
            (true, true) => ("umount", &["-c", "-f", "-l"]),
            (false, false) => ("fusermount3", &["-u"]),
            (false, true) => ("fusermount3", &["-u", "-z"]),
        };
    let ended = Command::new(program).args(options).arg(directory).output();
    let ended = ended.map_err(|error| format!("{program} cannot be run: {error}"))?;
    match ended.status.success() {
        true => Ok(()),
        false => Err(String::from_utf8_lossy(&ended.stderr).trim().to_owned()),
    }
}

fn is_running(pid: &str) -> bool {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status"));
    status.is_ok_and(|status| !status.contains("State:\tZ"))
}
