//! Merges short extents of existing files (FOLD-B17): reads them, stores their bytes as one extent, and records a splice.
//!
//! The primary does this outside its loop, one merge after the other. Only the request and the splices are recorded, so
//! another primary finds the extents that are left.
#[cfg(test)]
mod tests;
mod unmerged;

use std::sync::Arc;

use dfs_extents::{Extents, FilePart};
use dfs_wire::jobs::{Kind, SAFE_MODE};
use dfs_wire::{Code, Refusal, v1};
use futures::TryStreamExt;
use tokio::time::Instant;

use super::file_jobs::{self, AGAIN, EVERY, another_attempt, goes_on, look};
use super::hub::{ConversionProgress, RoleHub};
use super::inventory::is_control_primary;
use super::own_extents::{OwnSession, ask};
use crate::plan::Merged;
use crate::shard::Work;
use crate::state::{self, JobFiles, LeftOut, Obstacle, ShortRun};
use unmerged::Unmerged;

/// A merge ends after this many rounds, even if clients go on writing short extents. A round merges up to 512 extents into
/// one, so these are enough for the most extents that a file can have.
const ROUNDS_MAX: u32 = 4;
/// The number of rows about unmerged extents that the status keeps. A command that waits for a merge looks every second.
const RESULTS_MAX: usize = 32;

/// Runs until the role ends.
pub(crate) async fn run(hub: Arc<RoleHub>) {
    if hub.units.is_none() {
        return;
    }
    let mut merging = Merging::of(&hub, 0);
    let mut rest = EVERY;
    loop {
        hub.env.sleep(rest).await;
        rest = EVERY;
        match merging.turn().await {
            Ok(()) => {}
            Err(_) if hub.published.newest().is_err() => return, // the role ends
            Err(refusal) => {
                tracing::info!(%refusal, "short extents are not merged now");
                merging.progress.waits_for = another_attempt(&refusal);
                rest = AGAIN;
            }
        }
        merging.show();
    }
}

struct Merging {
    hub: Arc<RoleHub>,
    /// The LSN of the merge that goes on; 0: there is none.
    lsn: u64,
    rounds: u32,
    progress: ConversionProgress,
    /// The extents that the latest search and its round have left out.
    unmerged: Unmerged,
}

/// A part of the search.
struct Step {
    runs: Vec<ShortRun>,
    left_out: Vec<LeftOut>,
    /// The files that are left.
    next: Option<JobFiles>,
}

/// The end of a round.
#[derive(Default)]
struct Round {
    /// The job was paused or cancelled, or it waits for a conversion.
    is_interrupted: bool,
    /// Why the last run failed that may succeed later. The runs after it were tried nevertheless.
    failed: Option<Refusal>,
}

impl Merging {
    fn of(hub: &Arc<RoleHub>, lsn: u64) -> Merging {
        Merging {
            hub: hub.clone(),
            lsn,
            rounds: 0,
            progress: ConversionProgress::default(),
            unmerged: Unmerged::default(),
        }
    }

    fn show(&self) {
        let current = (self.lsn > 0).then(|| (self.lsn, self.progress.clone()));
        self.hub
            .reports
            .merging
            .store(Arc::new(current.into_iter().collect()));
    }

    /// Does one round of the oldest merge, or ends it.
    async fn turn(&mut self) -> Result<(), Refusal> {
        let oldest = match is_control_primary(&self.hub) {
            true => look(&self.hub, |read| file_jobs::oldest(read, Kind::Merge)).await?,
            false => None,
        };
        let lsn = oldest.as_ref().map_or(0, |(lsn, _)| *lsn);
        if lsn != self.lsn {
            *self = Merging::of(&self.hub, lsn);
        }
        let Some((_, begun)) = oldest else {
            return Ok(());
        };
        if !self.may_work().await? {
            return Ok(());
        }
        let files = match file_jobs::files(&self.hub, lsn, begun).await? {
            Ok(files) => files,
            Err(missing) => {
                file_jobs::give_up(&self.hub, lsn, missing).await?;
                *self = Merging::of(&self.hub, 0);
                return Ok(());
            }
        };
        if self.rounds >= ROUNDS_MAX {
            return self.end().await;
        }
        self.unmerged = Unmerged::default();
        let Some(left) = self.count(files.clone()).await? else {
            return Ok(());
        };
        if left == 0 {
            return self.end().await;
        }
        self.progress.total_bytes = self.progress.done_bytes + left;
        self.show();
        let round = self.round(files).await?;
        self.rounds += u32::from(!round.is_interrupted && round.failed.is_none());
        round.failed.map_or(Ok(()), Err)
    }

    /// Also notes what the merge waits for.
    async fn may_work(&mut self) -> Result<bool, Refusal> {
        let waits_for = look(&self.hub, |read| {
            Ok(match state::settings(read)?.safe_mode {
                true => SAFE_MODE,
                false if state::is_converting(read)? => "the end of all conversions",
                false => "",
            })
        });
        self.progress.waits_for = waits_for.await?.into();
        Ok(self.progress.waits_for.is_empty() && goes_on(&self.hub, self.lsn).await?)
    }

    async fn end(&mut self) -> Result<(), Refusal> {
        tracing::info!(lsn = self.lsn, "a merge of short extents is over");
        self.report().await?;
        file_jobs::end(&self.hub, self.lsn).await?;
        *self = Merging::of(&self.hub, 0);
        Ok(())
    }

    /// Publishes the extents that are left out. A command that sees the end of the merge must find them.
    async fn report(&self) -> Result<(), Refusal> {
        let (lsn, unmerged) = (self.lsn, self.unmerged.clone());
        let rows = look(&self.hub, move |read| unmerged.report(read, lsn)).await?;
        let shared = &self.hub.reports.unmerged;
        let mut all: Vec<v1::UnmergedExtents> = shared.load().to_vec();
        all.retain(|row| row.lsn != lsn);
        all.extend(rows);
        all.drain(..all.len().saturating_sub(RESULTS_MAX));
        shared.store(Arc::new(all));
        Ok(())
    }

    /// Returns the next runs; `None` if the merge may not go on.
    async fn step(&mut self, mut files: JobFiles) -> Result<Option<Step>, Refusal> {
        if !self.may_work().await? {
            return Ok(None);
        }
        let began = self.hub.env.now();
        let step = look(&self.hub, move |read| {
            let found = state::short_runs(read, &mut files)?;
            Ok(Step {
                runs: found.runs,
                left_out: found.left_out,
                next: (!found.is_last).then_some(files),
            })
        });
        let step = step.await?;
        self.rest(began).await;
        Ok(Some(step))
    }

    /// A merge is never urgent, so it pauses as long as it has worked.
    async fn rest(&self, began: Instant) {
        let worked = self.hub.env.now() - began;
        self.hub.env.sleep(worked.min(EVERY)).await;
    }

    /// Returns the bytes that the next round will write, and notes the extents that it will pass over; `None` if the merge may not go on.
    async fn count(&mut self, files: JobFiles) -> Result<Option<u64>, Refusal> {
        let (mut bytes, mut next) = (0, Some(files));
        while let Some(files) = next {
            let Some(step) = self.step(files).await? else {
                return Ok(None);
            };
            bytes += step.runs.iter().map(ShortRun::bytes).sum::<u64>();
            for left_out in step.left_out {
                self.unmerged.add(left_out);
            }
            next = step.next;
        }
        Ok(Some(bytes))
    }

    async fn round(&mut self, files: JobFiles) -> Result<Round, Refusal> {
        let (mut round, mut next) = (Round::default(), Some(files));
        while let Some(files) = next.filter(|_| !round.is_interrupted) {
            let Some(step) = self.step(files).await? else {
                round.is_interrupted = true;
                break;
            };
            let runs = step.runs;
            next = step.next;
            if runs.is_empty() {
                continue;
            }
            // Each step has its own session, because extents of an open session are never garbage (FOLD-B10).
            let session = OwnSession::open(&self.hub).await?;
            let merged = self.merge_all(&session, runs, &mut round).await;
            session.close().await;
            merged?;
        }
        Ok(round)
    }

    async fn merge_all(
        &mut self,
        session: &OwnSession,
        runs: Vec<ShortRun>,
        round: &mut Round,
    ) -> Result<(), Refusal> {
        let extents = session.extents(false)?;
        for run in runs {
            if !self.may_work().await? {
                round.is_interrupted = true;
                break;
            }
            let (began, bytes) = (self.hub.env.now(), run.bytes());
            let (path, count) = (run.path.clone(), run.extents.len());
            match self.merge(&extents, run).await {
                Ok(()) => self.progress.done_bytes += bytes,
                Err(refusal) if refusal.code() == Code::NoSpace => return Err(refusal),
                Err(refusal) => match obstacle(&refusal) {
                    Some(obstacle) => {
                        if obstacle != Obstacle::Changed {
                            tracing::warn!(%refusal, "some short extents are not merged");
                        }
                        self.unmerged.add(LeftOut {
                            path,
                            extents: count,
                            obstacle,
                        });
                    }
                    None => round.failed = Some(refusal),
                },
            }
            self.progress.total_bytes = self.progress.total_bytes.max(self.progress.done_bytes);
            self.show();
            self.rest(began).await;
        }
        Ok(())
    }

    async fn merge(&self, extents: &Extents, run: ShortRun) -> Result<(), Refusal> {
        let writer = extents.writer(Some(run.bytes()), run.redundancy);
        let mut writer = writer.compressed(run.codec());
        let short = FilePart {
            offset: run.offset,
            extents: &run.extents,
            patches: &run.patches,
            capabilities: &[],
        };
        let mut parts = extents.read_part(short, run.offset..run.offset + run.bytes(), None);
        while let Some(part) = parts.try_next().await? {
            writer.push_part(part).await?;
        }
        let stored = writer.finish().await?;
        let content = v1::Content {
            size: stored.size,
            crc32c: stored.crc32c,
            extents: stored.extents,
            ..v1::Content::default()
        };
        let merged = Box::new(Merged { run, content });
        ask(&self.hub, Work::Merge(merged)).await.map(drop)
    }
}

/// Returns the reason to leave out a run that has failed. Waiting for such a run would hold up all later merges.
fn obstacle(refusal: &Refusal) -> Option<Obstacle> {
    match refusal.code() {
        // A client has changed, renamed or removed the file. The next round reads its extents again.
        Code::Conflict | Code::NotFound | Code::WrongKind => Some(Obstacle::Changed),
        _ if refusal.state_cause() == v1::StateCause::ObjectLocked => Some(Obstacle::Locked),
        Code::Corrupt | Code::Lost | Code::Invalid => Some(Obstacle::Damaged),
        _ => None,
    }
}
