//! The parts that conversions and merges share: both are requested by a record, and go through files until nothing is left
//! to do (FOLD-B13, B17).
use std::time::Duration;

use dfs_wire::jobs::Kind;
use dfs_wire::v1::answer::Body;
use dfs_wire::v1::request::Op as Asked;
use dfs_wire::{Code, Refusal, v1};

use super::hub::RoleHub;
use super::inventory::is_control_primary;
use super::open::view_failed;
use super::reads;
use crate::control::Duty;
use crate::shard::Work;
use crate::state::{self, JobFiles};
use crate::view::{Read, Snapshot, ViewError};

/// How often the primary looks for a job.
pub(super) const EVERY: Duration = Duration::from_secs(1);
/// The pause after a round in which something has failed.
pub(super) const AGAIN: Duration = Duration::from_secs(10);
/// The limit for a record, and for an answer to a question about the state.
pub(super) const ASK_MAX: Duration = Duration::from_secs(10);

/// Adds the jobs that are not over to a status. Only the primary knows how far they have come.
pub(crate) fn tell(
    hub: &RoleHub,
    read: &dyn Read,
    answer: &mut v1::MaterializerStatusAnswer,
) -> Result<(), ViewError> {
    for (lsn, begun) in state::conversions(read)? {
        let (known, list) = match begun.merges {
            true => (hub.reports.merging.load(), &mut answer.merges),
            false => (
                hub.reports.converting.progress.load(),
                &mut answer.conversions,
            ),
        };
        let known = known.get(&lsn).cloned().unwrap_or_default();
        list.push(v1::Conversion {
            lsn,
            raises: begun.raises(),
            path: begun.path,
            redundancy: begun.redundancy,
            done_bytes: known.done_bytes,
            total_bytes: known.total_bytes,
            waits_for: known.waits_for,
        });
    }
    answer.cancelled_lsns = state::cancelled(read)?;
    answer.kept_extents = hub.reports.converting.kept.load().to_vec();
    answer.unmerged = hub.reports.unmerged.load().to_vec();
    Ok(())
}

/// Returns the oldest job of a kind, with its LSN.
pub(super) fn oldest(
    read: &dyn Read,
    kind: Kind,
) -> Result<Option<(u64, v1::ConversionBegun)>, ViewError> {
    let mut all = state::conversions(read)?.into_iter();
    Ok(all.find(|(_, begun)| begun.job() == kind))
}

/// Returns false if the job was replaced, cancelled or paused, or if this node may not work on it now.
pub(super) async fn goes_on(hub: &RoleHub, lsn: u64) -> Result<bool, Refusal> {
    let is_wanted = look(hub, move |read| {
        let settings = state::settings(read)?;
        let may_run = |begun: v1::ConversionBegun| !begun.job().is_paused(&settings);
        Ok(!settings.safe_mode && state::conversion(read, lsn)?.is_some_and(may_run))
    });
    Ok(is_wanted.await? && is_control_primary(hub))
}

/// The reason why a job has no files.
pub(super) enum Missing {
    /// Its file or directory does not exist any more.
    Removed,
    /// Its file has left its name, and the way to the new one is not known.
    Lost(Refusal),
    /// Its file has left the new name too, while that was looked up.
    MovedAgain,
}

/// Finds the files of the job that began at this LSN.
pub(super) async fn files(
    hub: &RoleHub,
    lsn: u64,
    begun: v1::ConversionBegun,
) -> Result<Result<JobFiles, Missing>, Refusal> {
    let there = begun.clone();
    if let Some(files) = look(hub, move |read| JobFiles::begin(read, &there)).await? {
        return Ok(Ok(files));
    }
    // Directories are found by their inodes, and files by the records that have moved them.
    let request = v1::StatRequest {
        path: Some(v1::Path {
            tree: begun.tree,
            base_inode: begun.parent,
            path: begun.name.clone(),
        }),
        inode: begun.inode,
        seen_lsn: lsn,
        ..v1::StatRequest::default()
    };
    let deadline = hub.env.now() + ASK_MAX;
    let seen = hub.seen(&v1::View::default(), deadline).await?;
    match reads::followed(hub, &seen, &Asked::Stat(request)).await {
        Ok(Body::Entry(entry)) if entry.links > 0 => {
            let begun = v1::ConversionBegun {
                parent: entry.parent,
                name: entry.name,
                ..begun
            };
            let files = look(hub, move |read| JobFiles::begin(read, &begun)).await?;
            Ok(files.ok_or(Missing::MovedAgain))
        }
        Ok(_) => Ok(Err(Missing::Removed)),
        Err(refusal) if matches!(refusal.code(), Code::NotFound | Code::Trimmed) => {
            Ok(Err(Missing::Lost(refusal)))
        }
        Err(refusal) => Err(refusal),
    }
}

/// Ends a job that has no files. If its file may still exist, the job is cancelled, so that nobody takes it for complete.
pub(super) async fn give_up(hub: &RoleHub, lsn: u64, missing: Missing) -> Result<(), Refusal> {
    let can_cancel = look(hub, |read| state::format(read)).await? >= dfs_wire::format::MERGES;
    match missing {
        Missing::Removed => return end(hub, lsn).await,
        // The job waits for the upgrade to a format that can cancel it.
        Missing::Lost(refusal) if !can_cancel && refusal.code() == Code::Trimmed => {
            return Err(refusal);
        }
        Missing::Lost(refusal) => {
            tracing::warn!(lsn, %refusal, "a job ends, because its file cannot be found");
        }
        Missing::MovedAgain => tracing::warn!(lsn, "a job ends, because its file was moved again"),
    }
    let ended = v1::ConversionEnded {
        begun_lsn: lsn,
        is_cancelled: can_cancel,
    };
    record(hub, ended).await
}

/// Ends a job that is complete.
pub(super) async fn end(hub: &RoleHub, begun_lsn: u64) -> Result<(), Refusal> {
    let ended = v1::ConversionEnded {
        begun_lsn,
        is_cancelled: false,
    };
    record(hub, ended).await
}

async fn record(hub: &RoleHub, ended: v1::ConversionEnded) -> Result<(), Refusal> {
    let work = Work::Control(Duty::EndJob(ended));
    hub.ask_loop(work, hub.env.now() + ASK_MAX).await.map(drop)
}

/// Reads the newest state. The role ends if its store fails.
pub(super) async fn look<T: Send + 'static>(
    hub: &RoleHub,
    look: impl FnOnce(&Snapshot) -> Result<T, ViewError> + Send + 'static,
) -> Result<T, Refusal> {
    let newest = hub.published.newest()?;
    let looked = hub.on_store(move || look(&newest)).await;
    let looked = looked.and_then(|looked| looked.map_err(view_failed));
    looked.inspect_err(|refusal| hub.fail_at_store(refusal.clone()))
}

/// Describes what a job waits for after an error.
pub(super) fn another_attempt(refusal: &Refusal) -> String {
    format!("another attempt, because the last one failed ({refusal})")
}
