//! Stores the whole state of a materializer beside the files, so that the log can be trimmed (LOG.md §8).

use dfs_wire::v1::answer::Body;
use dfs_wire::v1::request::Op;
use dfs_wire::{Refusal, v1};

use crate::fs::Fs;

impl Fs {
    /// Takes a snapshot now, or waits for the one that is being taken. This takes longer the larger the state is, so
    /// choose a time-out to match. A second call takes another snapshot, which does no harm.
    pub async fn take_snapshot(&self) -> Result<v1::SnapshotMade, Refusal> {
        self.ask_for_snapshot(v1::TakeSnapshot { keeps_log: true })
            .await
    }

    /// Does the same, and lets the log be trimmed up to the snapshot before, also within the retention. The trimmed
    /// changes can no longer be undone or audited.
    pub async fn take_snapshot_and_trim(&self) -> Result<v1::SnapshotMade, Refusal> {
        self.ask_for_snapshot(v1::TakeSnapshot { keeps_log: false })
            .await
    }

    async fn ask_for_snapshot(&self, asked: v1::TakeSnapshot) -> Result<v1::SnapshotMade, Refusal> {
        let op = Op::TakeSnapshot(asked);
        let answer = self.shared.dialog.read_patiently(op).await?;
        match answer.body {
            Some(Body::Snapshot(made)) => Ok(made),
            _ => Err(crate::ops::unexpected_answer("a snapshot")),
        }
    }
}
