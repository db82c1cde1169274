//! Gives existing files another redundancy, or merges their short extents. The cluster does this in the background.

use std::time::Duration;

use dfs_wire::jobs::FollowedJob;
use dfs_wire::v1::mutate;
use dfs_wire::{Code, Refusal, v1};

use crate::address::Address;
use crate::entry::Committed;
use crate::fs::Fs;

/// The interval between two questions while somebody waits for the end.
const LOOK_EVERY: Duration = Duration::from_secs(1);
const PROGRESS: &str = "the progress of conversions";

impl Fs {
    /// Asks for another redundancy of a file, or of all files below a directory. Versions that share extents with the current
    /// one get it too. Extents that other files use never lose redundancy. `only_copies`: erasure-coded files stay as they
    /// are. The answer comes before any file is converted, and its LSN identifies the conversion. An earlier conversion of
    /// the same file or directory ends.
    pub async fn convert(
        &self,
        at: &Address,
        redundancy: &v1::Redundancy,
        only_copies: bool,
    ) -> Result<Committed, Refusal> {
        let convert = v1::Convert {
            path: Some(at.to_wire()),
            redundancy: Some(*redundancy),
            only_copies,
        };
        self.mutate(at, mutate::Op::Convert(convert)).await
    }

    /// Does the same for the files whose modification time is before `modified_before_ns`.
    pub async fn convert_cold(
        &self,
        at: &Address,
        redundancy: &v1::Redundancy,
        modified_before_ns: i64,
    ) -> Result<Committed, Refusal> {
        let convert = Some(v1::Convert {
            path: Some(at.to_wire()),
            redundancy: Some(*redundancy),
            only_copies: false,
        });
        let cold = v1::ConvertCold {
            convert,
            modified_before_ns,
        };
        self.mutate(at, mutate::Op::ConvertCold(cold)).await
    }

    /// Asks for this redundancy for all files, earlier versions, snapshots and branches that survive fewer lost units. The
    /// others stay as they are.
    pub async fn raise_redundancy(
        &self,
        redundancy: &v1::Redundancy,
    ) -> Result<Committed, Refusal> {
        let (root, raise) = (Address::default(), v1::ConversionBegun::RAISE);
        self.convert_cold(&root, redundancy, raise).await
    }

    /// Asks to merge the short extents of a file, or of all files below a directory. A file whose extents are merged gets a
    /// new version with the same bytes and attributes. The answer comes before that, and its LSN identifies the merge.
    pub async fn merge_extents(&self, at: &Address) -> Result<Committed, Refusal> {
        let path = Some(at.to_wire());
        self.mutate(at, mutate::Op::Merge(v1::Merge { path })).await
    }

    /// Ends the conversion or merge that began at this LSN. What it has done so far stays. `NotFound` if it is over.
    pub async fn cancel_job(&self, begun_lsn: u64) -> Result<Committed, Refusal> {
        let cancel = mutate::Op::CancelJob(v1::CancelJob { begun_lsn });
        self.mutate(&Address::root(0), cancel).await
    }

    /// Returns the conversions that are not over, with their progress.
    pub async fn conversions(&self) -> Result<Vec<v1::Conversion>, Refusal> {
        Ok(self.status_of_primary_only(PROGRESS).await?.conversions)
    }

    /// Waits until the conversion or merge that began at this LSN is over. `tell` gets its progress every second. Refuses
    /// with `State` if it was cancelled. Returns the shared extents that kept their redundancy, if the primary knows of any.
    pub async fn wait_for_conversion(
        &self,
        lsn: u64,
        tell: impl FnMut(&v1::Conversion),
    ) -> Result<Option<v1::KeptExtents>, Refusal> {
        let (lsn, status) = self.wait_for_job(lsn, tell).await?;
        Ok(status.kept_extents.into_iter().find(|it| it.lsn == lsn))
    }

    /// Does the same for a merge. Returns the short extents that it has left out, if the primary knows of any.
    pub async fn wait_for_merge(
        &self,
        lsn: u64,
        tell: impl FnMut(&v1::Conversion),
    ) -> Result<Vec<v1::UnmergedExtents>, Refusal> {
        let (lsn, status) = self.wait_for_job(lsn, tell).await?;
        let mut unmerged = status.unmerged;
        unmerged.retain(|it| it.lsn == lsn);
        Ok(unmerged)
    }

    /// Returns the first status of the primary in which the job is over, and the LSN of its last repetition.
    async fn wait_for_job(
        &self,
        lsn: u64,
        mut tell: impl FnMut(&v1::Conversion),
    ) -> Result<(u64, v1::MaterializerStatusAnswer), Refusal> {
        let mut job = FollowedJob::new(lsn);
        loop {
            match self.status_of_primary_only(PROGRESS).await {
                // A primary that was deposed may not know the request.
                Ok(primary) if primary.applied_lsn < job.lsn => {}
                Ok(primary) if primary.cancelled_lsns.contains(&job.lsn) => {
                    return Err(cancelled(lsn));
                }
                Ok(primary) => match job.find_in(&primary) {
                    Some(progress) => tell(progress),
                    None => return Ok((job.lsn, primary)),
                },
                // Another materializer is about to take over, and continues the conversion.
                Err(refusal) if refusal.is_retryable() => {}
                Err(refusal) => return Err(refusal),
            }
            self.env().sleep(LOOK_EVERY).await;
        }
    }
}

fn cancelled(lsn: u64) -> Refusal {
    let what = format!("the job that began at LSN {lsn} is not complete");
    Refusal::new(
        Code::State,
        what,
        "an operator has cancelled it, another job has replaced it, or its file was moved and cannot be found",
    )
    .advice("To do the rest, run the command again with the present path")
}
