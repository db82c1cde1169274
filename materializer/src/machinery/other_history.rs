//! Refuses a store that a copy of the cluster has folded (FOLD-X7). It has the id of this cluster, but other files.
use std::time::Duration;

use dfs_log::{Event, Follow};
use dfs_wire::{Code, Refusal};

use super::hub::RoleHub;
use super::promoted_log;
use crate::view::Snapshot;

/// A store may have the only state that is left, so it also serves if the log cannot be read.
const READ_WITHIN: Duration = Duration::from_secs(2);

/// Compares the time of the last folded record with the log. Two histories hardly have the same microsecond there.
/// Returns false if a later attempt may find out more.
pub(super) async fn check(hub: &RoleHub, state: &Snapshot) -> Result<bool, Refusal> {
    let checked = hub.env.timeout(READ_WITHIN, compare(hub, state));
    checked.await.unwrap_or(Ok(false))
}

async fn compare(hub: &RoleHub, state: &Snapshot) -> Result<bool, Refusal> {
    let folded = state.stamp;
    if folded.lsn == 0 {
        return Ok(true);
    }
    match time_at(hub, folded.lsn).await {
        Ok(Some(time_us)) if time_us != folded.log_time_us => {
            promoted_log::check(hub, state).await?; // a promotion may have changed the time just now
            let why = format!(
                "it has another record at LSN {} than the log, so it belongs to a copy of this cluster",
                folded.lsn
            );
            Err(foreign_store(hub, why))
        }
        Ok(_) => Ok(true),
        Err(refusal) => Ok(refusal.code() == Code::Trimmed),
    }
}

async fn time_at(hub: &RoleHub, lsn: u64) -> Result<Option<u64>, Refusal> {
    let mut follower = hub.log.follow(lsn, Follow::default()).await?;
    loop {
        for event in follower.next().await?.events {
            if let Event::Frame(at) = event {
                let has_it = (at.first_lsn..=at.last_lsn()).contains(&lsn);
                return Ok(has_it.then_some(at.log_time_us));
            }
        }
    }
}

pub(super) fn foreign_store(hub: &RoleHub, why: impl Into<String>) -> Refusal {
    let refusal = Refusal::new(Code::Mismatch, "the materializer's store", why);
    let Some(dir) = hub.dir() else {
        return refusal;
    };
    refusal.advice(format!(
        "If this process is meant for this cluster, move {} out of its data directory, keep it, and start the process again",
        dir.display()
    ))
}
