//! Decides when the primary takes a snapshot, and which snapshots are registered (FOLD-X2, SNAPSHOT.md).
use super::requests::OpId;
use crate::state;
use crate::view::{Snapshot, ViewError};
use dfs_wire::{Code, v1};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

/// The wait after a snapshot that failed, because storing all its extents again is expensive.
const RETRY_US: u64 = 5_000_000;
/// If there is no space, another attempt would fail too. So the wait is this many times as long as the attempt took.
const REST: u64 = 20;
const REST_MAX_US: u64 = 300_000_000;
/// How often the free space of the units is checked.
const ROOM_EVERY_US: u64 = 1_000_000;
/// If less of the log can be trimmed, it is not worth taking two snapshots.
const FREED_BYTES_MIN: u64 = 4 << 20;
/// The wait before a snapshot for the trim. The store first deletes its rows below the floor in the background, and an
/// earlier snapshot would keep them.
const TRIM_WAIT_US: u64 = 60_000_000;
/// The wait begins again when the log has grown by this much, because ordinary snapshots trim a busy log. The records
/// that an idle cluster writes in that time are much smaller.
const QUIET_BYTES_MAX: u64 = 256 << 10;

/// When the primary takes a snapshot: after this many records or bytes of the log since the last snapshot, whichever
/// limit is reached first. But the log since the last snapshot must be at least as large as that snapshot. 0 means
/// that the limit does not apply. If `every_bytes` is 0, the size of the log below the floor does not matter either.
#[derive(Clone, Copy, Debug)]
pub struct SnapshotPolicy {
    pub every_records: u64,
    pub every_bytes: u64,
}

impl Default for SnapshotPolicy {
    /// A store can fold this much again in about ten seconds.
    fn default() -> SnapshotPolicy {
        SnapshotPolicy {
            every_records: 1_000_000,
            every_bytes: 256 << 20,
        }
    }
}

/// The result of a task that takes or registers a snapshot.
pub(crate) enum Ended {
    Taken(v1::SnapshotMade),
    /// The LSN of a snapshot that any primary had taken earlier.
    Registered(u64),
}

impl Ended {
    pub(crate) fn lsn(&self) -> u64 {
        match self {
            Ended::Taken(made) => made.lsn,
            Ended::Registered(lsn) => *lsn,
        }
    }
}

/// The next step for snapshots.
pub(crate) enum Due {
    /// If the units are full, `frees` is how many bytes of the log can be trimmed after this snapshot.
    Take { frees: Option<u64> },
    /// The sequencer may not know this snapshot yet.
    Register(v1::SnapshotTaken),
}

/// The beginning of the wait before a snapshot for the trim.
#[derive(Clone, Copy)]
struct TrimWait {
    since_us: u64,
    log_bytes: u64,
}

/// The snapshots of a primary.
#[derive(Default)]
pub(crate) struct Snapshots {
    is_under_way: bool,
    /// The requests of people for a snapshot.
    waiting: Vec<OpId>,
    /// True if any of these requests allows a trim of the log above the floor.
    is_trim_asked: bool,
    /// The bytes of frames since the last snapshot began.
    bytes_since: u64,
    bytes_at_begin: u64,
    /// `bytes_since` includes the frames from before the start of this role.
    has_earlier_bytes: bool,
    /// The newest snapshot that the sequencer is known to have. A new primary registers it again.
    registered_lsn: u64,
    retry_at_us: Option<u64>,
    began_us: u64,
    /// When the free space of the units was last checked.
    room_seen_us: Option<u64>,
    /// Set while the log below the floor is worth a snapshot.
    trim_wait: Option<TrimWait>,
    /// The bytes of the log up to each snapshot, by its LSN. The store forgets them when the floor passes that LSN.
    log_bytes_at: BTreeMap<u64, u64>,
}

impl Snapshots {
    pub(crate) fn folded(&mut self, bytes: u64) {
        self.bytes_since += bytes;
    }

    /// Notes that somebody requests a snapshot.
    pub(crate) fn ask(&mut self, id: OpId, keeps_log: bool) {
        self.is_trim_asked = !keeps_log || (self.is_trim_asked && !self.waiting.is_empty());
        self.waiting.push(id);
    }

    /// Returns whether the trim after the next step waits for the floor (FOLD-X9). Limits below the defaults ask for a
    /// short log.
    pub(crate) fn keeps_log(&self, policy: &SnapshotPolicy) -> bool {
        let default = SnapshotPolicy::default();
        policy.every_bytes >= default.every_bytes
            && !(1..default.every_records).contains(&policy.every_records)
            && (self.waiting.is_empty() || !self.is_trim_asked)
    }

    /// Returns the next step. `known` contains the snapshots in CONTROL, the oldest first. There is only one step at
    /// a time.
    pub(crate) fn look(
        &mut self,
        policy: &SnapshotPolicy,
        known: &[v1::SnapshotTaken],
        folded: &Snapshot,
        now_us: u64,
        are_units_full: impl FnOnce() -> bool,
        is_any_weak: impl FnOnce() -> Result<bool, ViewError>,
    ) -> Result<Option<Due>, ViewError> {
        if self.is_under_way {
            return Ok(None);
        }
        let (lsn, newest) = (folded.stamp.lsn, known.last());
        if !std::mem::replace(&mut self.has_earlier_bytes, true) {
            let earlier = log_bytes_after(folded, newest.map_or(0, |it| it.lsn))?;
            self.bytes_since = self.bytes_since.max(earlier);
        }
        let is_asked = !self.waiting.is_empty();
        let may = self.retry_at_us.is_none_or(|at_us| now_us >= at_us);
        let unregistered = newest.filter(|newest| newest.lsn > self.registered_lsn);
        // Registration comes first, even if a person requests a snapshot. The sequencer names the last two snapshots
        // that it knows, and the extents of older ones are deleted.
        if let Some(newest) = unregistered.filter(|_| may || is_asked) {
            self.is_under_way = true;
            return Ok(Some(Due::Register(newest.clone())));
        }
        if newest.is_some_and(|newest| lsn <= newest.lsn) {
            return Ok(None);
        }
        let is_due = may && self.is_due(policy, lsn, newest);
        let seen_us = self.room_seen_us;
        let looks = may && seen_us.is_none_or(|at_us| now_us - at_us >= ROOM_EVERY_US);
        let is_to_replace = looks && is_any_weak()?;
        let is_for_trim =
            looks && policy.every_bytes > 0 && self.is_due_for_trim(known, folded, now_us)?;
        let is_due = is_due || is_to_replace || is_for_trim;
        let is_full = (is_due || is_asked || looks) && are_units_full();
        let frees = match is_full {
            true if is_asked => Some(u64::MAX),
            true => frees(folded, known)?,
            false => None,
        };
        if looks {
            self.room_seen_us = Some(now_us);
        }
        let takes = is_asked || frees.is_some() || is_due && !is_full;
        if takes {
            (self.is_under_way, self.began_us) = (true, now_us);
            self.bytes_at_begin = self.bytes_since;
            self.trim_wait = None;
            self.log_bytes_at
                .retain(|at, _| known.iter().any(|it| it.lsn == *at));
            self.log_bytes_at.insert(lsn, state::log_bytes(folded)?);
        }
        Ok(takes.then_some(Due::Take { frees }))
    }

    /// Returns whether a snapshot is due. The log since the last snapshot must be at least as large as that snapshot,
    /// so that snapshots need only a part of the effort for the log.
    fn is_due(
        &self,
        policy: &SnapshotPolicy,
        lsn: u64,
        newest: Option<&v1::SnapshotTaken>,
    ) -> bool {
        let (last_lsn, last_bytes) = newest.map_or((0, 0), |newest| (newest.lsn, newest.bytes));
        let reached = |since: u64, every: u64| every > 0 && since >= every;
        let due = reached(lsn.saturating_sub(last_lsn), policy.every_records)
            || reached(self.bytes_since, policy.every_bytes);
        due && self.bytes_since >= last_bytes
    }

    /// Returns whether a snapshot is due because a quiet log keeps too much below the floor (FOLD-X2). After two
    /// snapshots that log is trimmed, and their own records are far too small to cause the next one.
    fn is_due_for_trim(
        &mut self,
        known: &[v1::SnapshotTaken],
        folded: &Snapshot,
        now_us: u64,
    ) -> Result<bool, ViewError> {
        let (last_lsn, last_bytes) = known.last().map_or((0, 0), |it| (it.lsn, it.bytes));
        // Half is enough, because the last snapshot may still contain the files that were deleted.
        let is_worth = self.kept_below_floor(known, folded)? >= FREED_BYTES_MIN.max(last_bytes / 2);
        // The next snapshot makes the last one the trim point, and the trim does not always stop at the floor (FOLD-X9).
        // Readers such as `dfsctl audit` need the log above the floor.
        if !is_worth || last_lsn > state::floor(folded)? {
            self.trim_wait = None;
            return Ok(false);
        }
        let log_bytes = state::log_bytes(folded)?;
        let is_quiet = |wait: &TrimWait| log_bytes < wait.log_bytes + QUIET_BYTES_MAX;
        let wait = self.trim_wait.filter(is_quiet).unwrap_or(TrimWait {
            since_us: now_us,
            log_bytes,
        });
        self.trim_wait = Some(wait);
        Ok(now_us - wait.since_us >= TRIM_WAIT_US)
    }

    /// Returns the bytes of the log between the trim point and the floor.
    fn kept_below_floor(
        &mut self,
        known: &[v1::SnapshotTaken],
        folded: &Snapshot,
    ) -> Result<u64, ViewError> {
        let (from, floor) = (kept_from(known), state::floor(folded)?);
        // A new primary did not take these snapshots itself.
        for taken in known.iter().filter(|taken| taken.lsn >= floor) {
            if let Entry::Vacant(entry) = self.log_bytes_at.entry(taken.lsn) {
                entry.insert(state::log_bytes_before(folded, taken.lsn)?);
            }
        }
        if floor <= from {
            return Ok(0);
        }
        let below_floor = state::log_bytes_before(folded, floor)?;
        Ok(match self.log_bytes_at.get(&from) {
            Some(trimmed) => below_floor.saturating_sub(*trimmed),
            None => share(below_floor, floor - from, floor),
        })
    }

    /// Returns whether the sequencer knows this snapshot and the one before, and no longer names an older one.
    pub(crate) fn is_registered(&self, lsn: u64) -> bool {
        lsn <= self.registered_lsn
    }

    pub(crate) fn registered(&mut self, lsn: u64) {
        self.is_under_way = false;
        self.registered_lsn = lsn;
    }

    /// Notes a new snapshot. Returns the requests of people that waited for it.
    pub(crate) fn taken(&mut self, lsn: u64) -> Vec<OpId> {
        self.registered(lsn);
        self.bytes_since -= self.bytes_at_begin;
        self.retry_at_us = None;
        std::mem::take(&mut self.waiting)
    }

    /// Notes a failure. Returns the requests of people that waited for the snapshot.
    pub(crate) fn failed(&mut self, code: Code, now_us: u64) -> Vec<OpId> {
        self.is_under_way = false;
        let rest_us = match code {
            Code::NoSpace => ((now_us - self.began_us) * REST).clamp(RETRY_US, REST_MAX_US),
            _ => RETRY_US,
        };
        self.retry_at_us = Some(now_us + rest_us);
        std::mem::take(&mut self.waiting)
    }
}

/// Estimates how many bytes of the log can be trimmed after two more snapshots. Returns `None` if it is not worth it.
fn frees(folded: &Snapshot, known: &[v1::SnapshotTaken]) -> Result<Option<u64>, ViewError> {
    let (last, all_bytes) = (folded.stamp.lsn.max(1), state::log_bytes(folded)?);
    let bytes = share(all_bytes, last.saturating_sub(kept_from(known)), last);
    Ok((bytes >= FREED_BYTES_MIN).then_some(bytes))
}

/// Returns the bytes of the log since an LSN. The part below the floor is an estimate.
fn log_bytes_after(folded: &Snapshot, lsn: u64) -> Result<u64, ViewError> {
    let floor = state::floor(folded)?;
    if lsn >= floor {
        return state::log_bytes_since(folded, lsn);
    }
    let below_floor = share(state::log_bytes_before(folded, floor)?, floor - lsn, floor);
    Ok(below_floor + state::log_bytes_since(folded, floor)?)
}

/// Returns the trim point, which is the second-newest snapshot. While there are fewer than two snapshots, the whole
/// log is kept.
fn kept_from(known: &[v1::SnapshotTaken]) -> u64 {
    match known {
        [older, _] => older.lsn,
        _ => 0,
    }
}

/// Estimates the bytes of some records, as if all records had the same size.
fn share(all_bytes: u64, records: u64, all_records: u64) -> u64 {
    let bytes = u128::from(all_bytes) * u128::from(records) / u128::from(all_records);
    u64::try_from(bytes).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests;
