//! Returns the parts of a running cluster that an archive needs beside the log: its lineage, snapshots and extents.

use bytes::Bytes;
use dfs_rpc::caller::Caller;
use dfs_wire::v1::answer::Body;
use dfs_wire::v1::request::Op;
use dfs_wire::{CONTROL_SHARD, Code, Refusal, v1};

use crate::dialog::Pauses;
use crate::fs::Fs;

impl Fs {
    /// Returns the lineage of the log: the cluster, and where the log was promoted or restored.
    pub async fn lineage(&self) -> Result<v1::LogLineage, Refusal> {
        let (cluster_id, history) = self.log_history().await?;
        Ok(v1::LogLineage::of(&cluster_id, &history.renewals))
    }

    /// Returns the newest snapshot of the materializers. Takes one first if there is none at or above `lsn`, which
    /// must not be in the future. Its extents can be loaded until two newer snapshots are taken.
    pub async fn snapshot_at_least(&self, lsn: u64) -> Result<v1::SnapshotRow, Refusal> {
        // The first call may only wait for a snapshot that started before `lsn`.
        for taken in 0..=2 {
            if taken > 0 {
                self.take_snapshot().await?;
            }
            let (_, history) = self.log_history().await?;
            let mut rows = history.snapshots.into_iter();
            if let Some(row) = rows.rfind(|row| row.shard == CONTROL_SHARD && row.lsn >= lsn) {
                return Ok(row);
            }
        }
        let what = format!("a snapshot at or above LSN {lsn}");
        let why = "the log has not reached this LSN";
        Err(Refusal::new(Code::Invalid, what, why))
    }

    /// Returns all stored bytes of an extent, verified and still compressed, from the group that has it now. The
    /// record or snapshot at `named_lsn` names the extent. The caller must be an administrator.
    ///
    /// # Errors
    /// `Reaped`: no file or snapshot needs the extent any more, or only a void frame has named it.
    pub async fn load_extent(
        &self,
        extent: &v1::ExtentRef,
        named_lsn: u64,
    ) -> Result<Bytes, Refusal> {
        let mut placed = *extent;
        placed.group = self.group_of_extent(extent, named_lsn).await?;
        loop {
            let refusal = match self.shared.extents.load_verbatim(&placed).await {
                Ok(bytes) => return Ok(bytes),
                Err(refusal) => refusal,
            };
            // FOLD-B13: the extent may have moved during the load. It never returns to a group.
            let group = self.group_of_extent(extent, named_lsn).await?;
            if std::mem::replace(&mut placed.group, group) == group {
                return Err(refusal);
            }
        }
    }

    async fn group_of_extent(&self, extent: &v1::ExtentRef, lsn: u64) -> Result<u64, Refusal> {
        let id = extent.extent.unwrap_or_default();
        let request = v1::KnownRequest {
            extents: vec![id],
            at_least_lsn: lsn,
            with_groups: true,
            ..v1::KnownRequest::default()
        };
        let known = self.ask("an extent", Op::Known(request), |body| match body {
            Body::Known(known) => Some(known),
            _ => None,
        });
        let (code, why) = match known.await?.value.groups.first().copied() {
            Some(0) => (Code::Reaped, "no file or snapshot needs it"),
            Some(group) => return Ok(group),
            None => (
                Code::Mismatch,
                "a materializer of an older build cannot find it",
            ),
        };
        let what = format!("extent {}/{}", id.session, id.counter);
        Err(Refusal::new(code, what, why))
    }

    /// Returns the id of the cluster, and the leader's answer about the history. Waits for an election.
    async fn log_history(&self) -> Result<(Bytes, v1::HistoryAnswer), Refusal> {
        let (mut pauses, deadline) = (Pauses::default(), self.env().now() + self.patience());
        loop {
            let answer = Box::pin(self.ask_history()).await;
            let may_pass = answer.as_ref().is_err_and(Refusal::is_retryable);
            if !may_pass || !pauses.pause(self.env(), deadline).await {
                return answer;
            }
        }
    }

    async fn ask_history(&self) -> Result<(Bytes, v1::HistoryAnswer), Refusal> {
        let asked = async {
            let sequencer = self.shared.dialog.connector.sequencer().await?;
            let mut cluster_id = sequencer.status().await?.cluster_id;
            let history = sequencer.history(Caller::own()).await?;
            if cluster_id.is_empty() {
                // It was founded in between. A mirror that stored the empty id would accept every cluster.
                cluster_id = sequencer.status().await?.cluster_id;
            }
            Ok((cluster_id, history))
        };
        self.patiently("the sequencer", asked).await
    }
}
