//! Removes garbage from the state: extents, and entries below removed directories (FOLD-B3, FOLD-B5).
//!
//! The primary searches for garbage when the floor or a pin has moved, or contents without history were released. This runs outside its loop and plans records of a
//! limited size. `inventory/deleting.rs` asks units to delete their copies after the block map has removed the
//! extents.
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use dfs_wire::jobs::keeps_garbage;
use dfs_wire::{Code, Refusal};
use prost::Message;
use tokio::time::Instant;

use super::config::SEARCH_STEP_MAX;
use super::hub::RoleHub;
use super::inventory::is_control_primary;
use super::open::view_failed;
use super::rest::Rest;
use super::slices::reading;
use crate::failure::is_slice_away;
use crate::plan::reap::{
    ENTRIES_PER_RECORD, EXTENTS_PER_RECORD, Reaping, may_free_extents, next_end, of_entries,
    of_extents,
};
use crate::shard::Work;
use crate::state::detached::{self, Below, Descent, Directory};
use crate::state::keys::{self, letter};
use crate::state::{self, REAPED};
use crate::view::{Read, Snapshot, ViewError};

const EVERY: Duration = Duration::from_secs(1);
/// Extents whose session was still open, and files that were left, are checked again after this time.
const SESSIONS_AGAIN: Duration = Duration::from_secs(10);
/// Emptying a large tree can take hours. In the meantime, extents are removed at most this often.
const EXTENTS_AGAIN: Duration = Duration::from_secs(10);
/// The number of rows that are read between two pauses. This takes a few milliseconds.
const ROWS_PER_STEP: usize = 4096;
const PAUSE: Duration = Duration::from_millis(2);
/// The bytes of small files that are collected per µs while a unit is full. At full speed, they could use up its reserve
/// before it has reported that (FOLD-T5).
const CARRIED_BYTES_PER_US: u64 = 16;
/// A record that is not folded within this time is tried again in the next round.
const ASK_MAX: Duration = Duration::from_secs(10);
/// A round stops after it has skipped this many directories whose slices are away, or has spent this long on them.
/// Each attempt may end in a time-out, and the extents wait for all of them.
const SKIPPED_MAX: usize = 256;
const SKIPPED_TIME_MAX: Duration = Duration::from_secs(5);

/// While these values do not change, the only new garbage is that of sessions that end.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Basis {
    floor: u64,
    retention_lsn: u64,
    /// The pinned LSNs that may be the only reason to keep an extent.
    pinned: Vec<u64>,
    /// Contents without history that were released up to here are not kept for range pins (FOLD-K8).
    forgotten_lsn: u64,
    registered_lsn: u64,
}

struct Reaper {
    hub: Arc<RoleHub>,
    done: Basis,
    /// When to check again even if the basis has not changed.
    again: Option<Instant>,
    /// The number of extents that have left the state in this round.
    extents: u64,
    /// When the emptying of directories is interrupted for extents.
    extents_due: Instant,
    /// The time that the searches of this round have taken.
    searched: Duration,
    /// This round has left small files, because the log has no space to carry them (FOLD-T5).
    has_left_files: bool,
    /// Present if the last round has skipped too many directories.
    unfinished: Option<Unfinished>,
}

/// A search for removed directories that the next round continues, so that the later ones are reached.
struct Unfinished {
    from: Vec<u8>,
    /// Why the last directory was skipped.
    away: Refusal,
}

/// Why a round ends early.
enum Stop {
    /// Records are not accepted now.
    Later(Refusal),
    StoreFailed(Refusal),
}

/// Runs until the role ends.
pub(crate) async fn run(hub: Arc<RoleHub>) {
    let mut reaper = Reaper {
        hub: hub.clone(),
        done: Basis::default(),
        again: None,
        extents: 0,
        extents_due: hub.env.now(),
        searched: Duration::ZERO,
        has_left_files: false,
        unfinished: None,
    };
    let mut rest = EVERY;
    loop {
        hub.env.sleep(rest).await;
        let ended = reaper.turn().await;
        hub.reports.is_reaping.store(false, Ordering::Relaxed);
        let is_blocked = matches!(&ended, Err(Stop::Later(refusal)) if is_slice_away(refusal));
        hub.reports
            .is_reaping_blocked
            .store(is_blocked, Ordering::Relaxed);
        match ended {
            Ok(()) => {}
            Err(Stop::Later(refusal)) => {
                tracing::debug!(%refusal, "removing garbage from the state was put off");
            }
            Err(Stop::StoreFailed(refusal)) => return hub.fail_at_store(refusal),
        }
        // Removing what the search has found does not count.
        rest = EVERY.max(reaper.rest());
    }
}

impl Reaper {
    /// Returns the pause that the searches since the last one need.
    fn rest(&mut self) -> Duration {
        Rest::SEARCH.after(std::mem::take(&mut self.searched))
    }

    async fn turn(&mut self) -> Result<(), Stop> {
        if !is_control_primary(&self.hub) || self.hub.start_up.borrow().holds_back {
            (self.done, self.again, self.unfinished) = (Basis::default(), None, None);
            return Ok(());
        }
        let registered_lsn = self.hub.reports.registered_lsn.load(Ordering::Relaxed);
        let Some(basis) = self.look(move |read| basis(read, registered_lsn)).await? else {
            return Ok(()); // nothing is deleted in an old format, in safe mode, or during a pause
        };
        let now = self.hub.env.now();
        let is_time = self.again.is_some_and(|again| now >= again);
        if basis == self.done && !is_time {
            return Ok(());
        }
        (self.extents, self.extents_due) = (0, now + EXTENTS_AGAIN);
        self.has_left_files = false;
        let entries = self.directories().await;
        let entries = match entries {
            // A slice that is away must not keep the space of extents from being freed.
            Err(Stop::Later(refusal)) if is_slice_away(&refusal) => Err(Stop::Later(refusal)),
            entries => Ok(entries?),
        };
        let awaits_sessions = self.extents().await?;
        let (entries, extents) = (entries?, self.extents);
        if entries + extents > 0 {
            tracing::info!(entries, extents, "removed garbage from the state");
        }
        let again = self.hub.env.now() + SESSIONS_AGAIN;
        let is_incomplete = awaits_sessions || self.has_left_files;
        (self.done, self.again) = (basis, is_incomplete.then_some(again));
        Ok(())
    }

    /// Reads the newest state.
    async fn look<T: Send + 'static>(
        &self,
        look: impl FnOnce(&Snapshot) -> Result<T, ViewError> + Send + 'static,
    ) -> Result<T, Stop> {
        let newest = self.hub.published.newest().map_err(Stop::Later)?;
        let looked = self.hub.on_store(move || look(&newest)).await;
        let looked = looked.map_err(|refusal| match is_slice_away(&refusal) {
            true => Stop::Later(refusal),
            false => Stop::StoreFailed(refusal),
        })?;
        looked.map_err(|error| Stop::StoreFailed(view_failed(error)))
    }

    /// Does the same for a step through rows that may have no garbage.
    async fn search<T: Send + 'static>(
        &mut self,
        look: impl FnOnce(&Snapshot) -> Result<T, ViewError> + Send + 'static,
    ) -> Result<T, Stop> {
        let begun = self.hub.env.now();
        let found = self.look(look).await?;
        self.searched += SEARCH_STEP_MAX.min(self.hub.env.now() - begun);
        Ok(found)
    }

    /// Sends the record to the shard, and waits until it is folded.
    async fn reap(&self, reaping: Reaping) -> Result<(), Stop> {
        self.hub.reports.is_reaping.store(true, Ordering::Relaxed);
        let deadline = self.hub.env.now() + ASK_MAX;
        let asked = self.hub.ask_loop(Work::Reap(reaping), deadline);
        asked.await.map(drop).map_err(Stop::Later)
    }

    /// Removes extents. Returns whether some wait for the end of their session.
    async fn extents(&mut self) -> Result<bool, Stop> {
        let before = self.extents;
        let ended = self.reap_extents().await;
        // Units delete their copies also if the search ended early: the next one does not find these extents again.
        let reaped = &self.hub.reports.reaped;
        reaped.fetch_add(self.extents - before, Ordering::Relaxed);
        ended
    }

    /// Removes extents between two records of entries, if that is due.
    async fn extents_in_between(&mut self) -> Result<(), Stop> {
        if self.hub.env.now() < self.extents_due {
            return Ok(());
        }
        let ended = self.extents().await;
        self.extents_due = self.hub.env.now() + EXTENTS_AGAIN.max(self.rest());
        match ended {
            // The end of the round tries again, and reports the refusal.
            Ok(_) | Err(Stop::Later(_)) => Ok(()),
            Err(failed) => Err(failed),
        }
    }

    async fn reap_extents(&mut self) -> Result<bool, Stop> {
        let (mut from, mut awaits_sessions) = (Some((0, 0)), false);
        self.end_reapings().await?;
        while let Some(first) = from {
            // The planner decides whether replaced snapshots are included.
            let found = self.search(move |read| state::garbage(read, first, ROWS_PER_STEP));
            let found = found.await?;
            for garbage in found.garbage.chunks(EXTENTS_PER_RECORD) {
                for reaping in of_extents(garbage) {
                    self.reap(reaping).await?;
                }
                self.extents += garbage.len() as u64;
                self.end_reapings().await?;
            }
            awaits_sessions |= found.awaits_sessions;
            from = found.next;
            self.hub.env.sleep(PAUSE).await;
        }
        Ok(awaits_sessions)
    }

    /// FOLD-H5: records which extents have left their buckets, also for the records of an earlier primary.
    async fn end_reapings(&self) -> Result<(), Stop> {
        while self.hub.slices.buckets.map.load().is_some() {
            let hub = self.hub.clone();
            let next =
                self.look(move |state| next_end(&reading::with_confirmed_holds(&hub, state)?));
            match next.await? {
                Some(ended) => self.reap(ended).await?,
                None => break,
            }
        }
        Ok(())
    }

    /// Removes entries below removed directories, and returns how many. It skips a directory whose slice is away, and then
    /// fails at the end, so that a later round tries again.
    async fn directories(&mut self) -> Result<u64, Stop> {
        let (mut from, mut away) = match self.unfinished.take() {
            Some(Unfinished { from, away }) => (Some(from), Some(away)),
            None => (Some(Vec::new()), None),
        };
        let (mut removed, mut skipped, mut skipped_time) = (0, 0, Duration::ZERO);
        while let Some(first) = from {
            let found = self.search(move |read| detached::detached(read, &first, ROWS_PER_STEP));
            let (directories, next) = found.await?;
            for directory in directories {
                let begun = self.hub.env.now();
                let refusal = match self.empty(directory).await {
                    Err(Stop::Later(refusal)) if is_slice_away(&refusal) => refusal,
                    emptied => {
                        removed += emptied?;
                        continue;
                    }
                };
                skipped += 1;
                skipped_time += self.hub.env.now() - begun;
                if skipped >= SKIPPED_MAX || skipped_time >= SKIPPED_TIME_MAX {
                    self.unfinished = Some(Unfinished {
                        from: keys::control(letter::PLACE, &[directory.tree, directory.inode + 1]),
                        away: refusal.clone(),
                    });
                    return Err(Stop::Later(refusal));
                }
                away = Some(refusal);
            }
            from = next;
            self.hub.env.sleep(PAUSE).await;
        }
        away.map_or(Ok(removed), |refusal| Err(Stop::Later(refusal)))
    }

    async fn empty(&mut self, directory: Directory) -> Result<u64, Stop> {
        let (mut descent, mut removed) = (Descent::new(directory), 0);
        loop {
            self.extents_in_between().await?;
            let looked = self.look(move |read| {
                let entries = descent.next(read, ENTRIES_PER_RECORD)?;
                Ok((descent, entries))
            });
            let (goes_on, entries) = looked.await?;
            descent = goes_on;
            if entries.is_empty() {
                self.reap(Reaping::Directory(directory)).await?;
                return Ok(removed);
            }
            removed += entries.len() as u64;
            match self.reap_entries(directory, entries).await {
                Err(Stop::Later(refusal)) if refusal.code() == Code::NoSpace => {
                    return self.remove_large_files(directory).await;
                }
                reaped => reaped?,
            }
        }
    }

    async fn reap_entries(&self, directory: Directory, entries: Vec<Below>) -> Result<(), Stop> {
        let contents = entries.iter().filter_map(|it| it.value.content.as_ref());
        let carried_bytes: usize = contents.map(Message::encoded_len).sum();
        for reaping in of_entries(directory.tree, entries) {
            self.reap(reaping).await?;
        }
        let is_full = self.hub.members().units.iter().any(|it| it.live && it.full);
        if is_full && self.hub.slices.map.load().is_some() {
            let pause_us = carried_bytes as u64 / CARRIED_BYTES_PER_US;
            self.hub.env.sleep(Duration::from_micros(pause_us)).await;
        }
        Ok(())
    }

    /// FOLD-T5: removes only the files that free space on the log units, and returns how many.
    async fn remove_large_files(&mut self, directory: Directory) -> Result<u64, Stop> {
        let (mut descent, mut removed) = (Descent::new(directory), 0);
        self.has_left_files = true;
        loop {
            self.extents_in_between().await?;
            let found = self.search(move |read| {
                let entries = descent.next(read, ENTRIES_PER_RECORD)?;
                Ok((descent, entries))
            });
            let (goes_on, mut entries) = found.await?;
            descent = goes_on;
            if entries.is_empty() {
                return Ok(removed);
            }
            entries.retain(may_free_extents);
            if !entries.is_empty() {
                removed += entries.len() as u64;
                self.reap_entries(directory, entries).await?;
            }
        }
    }
}

/// Returns `None` if the format in force deletes nothing.
fn basis(read: &dyn Read, registered_lsn: u64) -> Result<Option<Basis>, ViewError> {
    if state::format(read)? < REAPED || keeps_garbage(&state::settings(read)?) {
        return Ok(None);
    }
    let kept = state::Kept::of(read)?;
    Ok(Some(Basis {
        floor: kept.floor,
        retention_lsn: state::retention_lsn(read)?,
        pinned: kept
            .points_in(0..kept.floor.max(kept.forgotten_lsn))
            .to_vec(),
        forgotten_lsn: kept.forgotten_lsn.min(kept.cursor),
        registered_lsn,
    }))
}
