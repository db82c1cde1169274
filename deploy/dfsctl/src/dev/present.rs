//! Ends a development system when its directory is removed. Without the directory there is no data to serve, and no
//! command could find the process.
use super::directory::{DevDirectory, dir_flag};
use crate::system::{self, End, Nodes, Signals};
use dfs_cli::{Call, Exit, Failure, Outcome};
use std::time::Duration;

/// The interval of the check. A user who removes the directory may start a new system there a moment later, on the
/// same port.
const LOOK_EVERY: Duration = Duration::from_millis(100);

pub(super) async fn serve(
    call: &Call,
    directory: &DevDirectory,
    nodes: Nodes,
    signals: &mut Signals,
) -> Outcome<End> {
    let held = directory.lock_file().ok().flatten();
    let is_same = |found: u64| held.is_none_or(|held| held == found);
    let removed = async {
        // If the lock file cannot be read, it may still exist.
        while directory
            .lock_file()
            .map_or(true, |found| found.is_some_and(is_same))
        {
            call.env.sleep(LOOK_EVERY).await;
        }
    };
    tokio::select! {
        biased;
        ended = system::serve(nodes, signals) => ended,
        // There is no orderly stop, because this would write to a directory that may now belong to another system.
        () = removed => {
            let what = format!("the directory {} no longer exists", directory.path().display());
            let why = "it was removed or moved while the system was running, so the system has stopped";
            let advice = format!("Start a new system: dfsctl dev up{}", dir_flag(directory));
            Err(Failure::new(Exit::NotFound, what, why, advice))
        }
    }
}
