//! Finds the present retention of a system, with which `--retention` is compared. `config set` may have changed it.
use super::directory::DevDirectory;
use super::name::Name;
use dfs_cli::{Call, remote};
use dfs_node::process::Node;
use dfs_operator_commands::retention_seconds;
use std::time::Duration;

/// The machine may be busy. Without an answer, the value in the directory counts.
const ANSWERS_WITHIN: Duration = Duration::from_secs(5);
/// The rest of the time is enough for a stop.
const BEFORE_STOP_WITHIN: Duration = Duration::from_millis(500);

/// Returns `None` if no system runs in the directory, or if it cannot be asked.
pub(super) async fn of_running(call: &Call, directory: &DevDirectory) -> Option<u64> {
    let is_served = directory.is_served().ok()?;
    let running = directory.state().ok()?.filter(|it| is_served && it.ready)?;
    let name = Name::of_running(call, &running).ok()?;
    let connector = remote::connector(&call.env, &name.stored(&running).ok()?).ok()?;
    retention_seconds(&call.env, connector, ANSWERS_WITHIN).await
}

/// Writes the retention into the directory, because the next start has to refuse a flag before it can ask the system.
pub(super) async fn note_before_stop(directory: &DevDirectory, node: &Node) {
    let present = retention_seconds(node.env(), node.connector(), BEFORE_STOP_WITHIN).await;
    if let (Some(present), Ok(Some(mut state))) = (present, directory.state())
        && state.pid == std::process::id()
        && state.retention_seconds.is_some_and(|it| it != present)
    {
        state.retention_seconds = Some(present);
        if let Err(failure) = directory.write_state(&state) {
            tracing::warn!("{}: {}", failure.what, failure.why);
        }
    }
}
