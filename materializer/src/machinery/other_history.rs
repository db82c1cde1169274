//! Refuses a store that a copy of the cluster has folded (FOLD-X7). It has the id of this cluster, but other files.
use std::time::Duration;

use dfs_log::{Batch, Event, Follow};
use dfs_wire::{Code, Refusal};

use super::hub::RoleHub;
use super::promoted_log;
use crate::view::Snapshot;

/// A store may have the only state that is left, so it also serves if the log cannot be read.
const READ_WITHIN: Duration = Duration::from_secs(2);

/// The comparison of a store with the log. It is tried at the start, and again before the first frame is folded, because
/// the units may start later.
#[derive(Default)]
pub(super) struct Comparison {
    has_ended: bool,
}

impl Comparison {
    pub(super) fn is_due(&self, batch: &Batch) -> bool {
        let is_frame = |event: &Event| matches!(event, Event::Frame(_));
        !self.has_ended && batch.events.iter().any(is_frame)
    }

    pub(super) async fn try_first(
        &mut self,
        hub: &RoleHub,
        state: &Snapshot,
    ) -> Result<(), Refusal> {
        self.has_ended = self.has_ended || compare(hub, state).await?;
        Ok(())
    }

    pub(super) async fn try_last(
        &mut self,
        hub: &RoleHub,
        state: &Snapshot,
    ) -> Result<(), Refusal> {
        self.has_ended = true;
        if !compare(hub, state).await? {
            tracing::info!(
                lsn = state.stamp.lsn,
                "the last folded record cannot be read, so the store is not compared with it"
            );
        }
        Ok(())
    }
}

/// Compares the time of the last folded record with the log. Two histories hardly have the same microsecond there.
/// Returns false if the record cannot be read.
async fn compare(hub: &RoleHub, state: &Snapshot) -> Result<bool, Refusal> {
    let folded = state.stamp;
    if folded.lsn == 0 {
        return Ok(true);
    }
    let read = hub.env.timeout(READ_WITHIN, time_at(hub, folded.lsn));
    match read.await.ok().flatten() {
        Some(time_us) if time_us != folded.log_time_us => {
            promoted_log::check(hub, state).await?; // a promotion may have changed the time just now
            let why = format!(
                "it has another record at LSN {} than the log, so it belongs to a copy of this cluster",
                folded.lsn
            );
            Err(foreign_store(hub, why))
        }
        found => Ok(found.is_some()),
    }
}

async fn time_at(hub: &RoleHub, lsn: u64) -> Option<u64> {
    let mut follower = hub.log.follow(lsn, Follow::default()).await.ok()?;
    loop {
        for event in follower.next().await.ok()?.events {
            if let Event::Frame(at) = event {
                let has_it = (at.first_lsn..=at.last_lsn()).contains(&lsn);
                return has_it.then_some(at.log_time_us);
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
