//! Starts the keeper of a mount in the background. It answers with one line on its standard output.

use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::process::{Command, Stdio};

use dfs_cli::{Call, Exit, Failure, Outcome};

use super::mount::{Args, cannot_mount};

/// Otherwise the line is a JSON array with the reason of a failure and its advice.
const READY: &str = "ready";

/// Returns the process id once the directory is mounted.
pub(super) async fn start(call: &Call, args: &Args) -> Outcome<u32> {
    let log = match &args.log {
        Some(path) => {
            let opened = File::options().create(true).append(true).open(path);
            Stdio::from(opened.map_err(|error| Failure::local("write", path, &error))?)
        }
        None => Stdio::null(),
    };
    let advice = "Run the command with --foreground to see its messages";
    let started = call.env.blocking(move || spawn(log)).await;
    let (pid, line) =
        started.map_err(|it| cannot_mount(args, Exit::Other, it.to_string(), advice))?;
    if line.trim() == READY {
        return Ok(pid);
    }
    Err(match serde_json::from_str::<[String; 2]>(&line) {
        Ok([why, advice]) => cannot_mount(args, Exit::Other, why, &advice),
        Err(_) => cannot_mount(args, Exit::Other, "its process has ended", advice),
    })
}

#[allow(clippy::zombie_processes, reason = "it outlives this process")]
fn spawn(log: Stdio) -> io::Result<(u32, String)> {
    dfs_cli::descriptors::pass_on_only_standard_streams();
    let words = super::words_with("--detached");
    let mut command = Command::new(std::env::current_exe()?);
    command.args(words).stdin(Stdio::null()).stderr(log);
    let mut child = command.stdout(Stdio::piped()).spawn()?;
    let mut line = String::new();
    if let Some(output) = child.stdout.take() {
        BufReader::new(output).read_line(&mut line)?;
    }
    Ok((child.id(), line))
}

/// Keeps the end of the terminal from ending this process, and this process from keeping a directory busy.
pub(super) fn leave_terminal() {
    // Neither is needed to serve the mount.
    let _ = rustix::process::setsid();
    let _ = std::env::set_current_dir("/");
}

pub(super) fn tell(call: &Call, failure: Option<&Failure>) -> Outcome {
    let line = match failure {
        Some(failure) => serde_json::json!([failure.why, failure.advice]).to_string(),
        None => READY.to_owned(),
    };
    call.output.raw(format!("{line}\n").as_bytes())?;
    call.output.flush()
}
