//! Recognizes a state that was folded from a part of the log whose order has changed since (LOG.md §6).
//!
//! If all sequencers are lost, the log is promoted. The last records before that may then have another position or
//! another time than before. A materializer that has folded them in the old order starts again from the beginning.
use std::sync::Arc;
use std::time::Duration;

use dfs_wire::{Code, Refusal, v1};

use super::hub::{Command, RoleHub};
use super::snapshots::load;
use crate::read;
use crate::view::Snapshot;

/// All processes should be stopped when the log is promoted. This check is for a process that was not stopped.
const LOOK_EVERY: Duration = Duration::from_secs(10);

/// Waits until the sequencer answers. Returns the last renewal of the log, unless it is a restore.
///
/// # Errors
/// TRIMMED: the log does not continue from this state.
pub(super) async fn check(
    hub: &RoleHub,
    folded: &Snapshot,
) -> Result<Option<v1::Renewal>, Refusal> {
    let mut history = load::history(hub).await?;
    check_against(&history, folded)?;
    let last = history.renewals.pop();
    Ok(last.filter(|it| !it.is_restore()))
}

/// Runs until the role ends.
pub(super) async fn run(hub: Arc<RoleHub>) {
    let mut looked_at = None;
    loop {
        hub.env.sleep(LOOK_EVERY).await;
        let Ok(history) = hub.log.history().await else {
            continue;
        };
        let renewals = history.renewals.len();
        let Ok(newest) = hub.published.newest() else {
            return;
        };
        if renewals == 0 || looked_at.replace(renewals) == Some(renewals) {
            continue;
        }
        *hub.lineage.lock() = None;
        let checked = hub.on_store(move || check_against(&history, &newest)).await;
        if let Ok(Err(old)) = checked {
            let _ = hub.commands.send(Command::StartOver(old)).await; // the loop ended
            return;
        }
    }
}

fn check_against(history: &v1::HistoryAnswer, folded: &Snapshot) -> Result<(), Refusal> {
    for renewal in &history.renewals {
        if read::predates_renewal(folded, renewal.from_lsn, renewal.log_time_us)? {
            let why = format!(
                "the sequencers were lost and recovered, and the log has other records from LSN {} on",
                renewal.from_lsn
            );
            return Err(Refusal::new(Code::Trimmed, "the materializer's state", why)
                .advice("It folds the log again automatically; wait until it has caught up"));
        }
    }
    Ok(())
}
