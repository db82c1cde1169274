//! Warns before a stop that would destroy the last copy of the keys of an encrypted system.
use super::directory::{DevDirectory, Running};
use super::name::Name;
use dfs_cli::{Call, Outcome, note_of_flags, remote};
use dfs_node::directory::is_encrypted;
use std::time::Duration;

/// The process answers from its memory, but its machine may be busy. The rest of the time is enough for a stop.
const ANSWERS_WITHIN: Duration = Duration::from_secs(2);

/// Prints the keys that the process `pid` has lost on its disks, and returns whether there are any. A system that cannot
/// be asked must still be stopped, so it only gets a note.
pub(super) async fn warn_if_lost(call: &Call, directory: &DevDirectory, pid: Option<u32>) -> bool {
    // While a process starts, the file still has the address of the one before it.
    let running = directory.state().ok().flatten();
    let running = running.filter(|it| Some(it.pid) == pid && is_encrypted(directory.path()));
    let Some(running) = running else {
        return false;
    };
    let asking = Box::pin(ask(call, &running));
    let why = match call.env.timeout(ANSWERS_WITHIN, asking).await {
        Ok(Ok(lost)) => {
            for problem in &lost {
                call.messages.warning(&format!("warning: {problem}"));
            }
            return !lost.is_empty();
        }
        Ok(Err(failure)) => failure.why,
        Err(_) => "it did not answer in time".to_owned(),
    };
    let note = format!("cannot ask the system whether its key files are intact: {why}");
    call.messages.note(&note);
    false
}

async fn ask(call: &Call, running: &Running) -> Outcome<Vec<String>> {
    let name = Name::of_running(call, running)?;
    let connector = remote::connector(&call.env, &name.stored(running)?)?;
    let mut lost =
        dfs_operator_commands::lost_keys(&call.env, &connector, &running.address).await?;
    if let Some(last) = lost.last_mut() {
        let note = note_of_flags(&format!("--profile {}", name.profile));
        last.push_str(&format!("\n  {note}"));
    }
    Ok(lost)
}
