//! Decides which part of the past is kept: by the floor, by pins, and by directories without history (FOLD-K2, K3, K8).
use super::control::{floor, snapshots, value};
use super::holds::holds_on;
use super::keys::letter;
use super::rows::value_of;
use super::values::{FloorValue, HistoryOffValue, HoldValue};
use super::{copying, pins};
use crate::view::{Read, ViewError};
use dfs_wire::{CONTROL_SHARD, v1};
use std::ops::Range;

/// The states whose rows and extents must stay.
#[derive(Clone, Debug)]
pub(crate) struct Kept {
    pub(crate) floor: u64,
    /// The LSN of the oldest range pin, or `u64::MAX`. It is never below the floor.
    pub(crate) cursor: u64,
    /// The last record that released contents without history, or 0.
    pub(crate) forgotten_lsn: u64,
    /// The LSNs of point pins and of the sources of incomplete copies (FOLD-W5), in ascending order.
    points: Vec<u64>,
}

impl Kept {
    pub(crate) fn of(read: &dyn Read) -> Result<Kept, ViewError> {
        let mut kept = Kept {
            floor: floor(read)?,
            cursor: u64::MAX,
            forgotten_lsn: 0,
            points: Vec::new(),
        };
        let Some(points) = pins::points(read)? else {
            return Ok(kept);
        };
        kept.cursor = pins::oldest_cursor(read)?;
        kept.forgotten_lsn = history_off(read)?.unwrap_or_default().forgotten_lsn;
        // The pin from which a copy began may be removed before the copy is complete.
        kept.points = [points, copying::source_lsns(read)?].concat();
        kept.points.sort_unstable();
        Ok(kept)
    }

    /// Returns the single LSNs that are kept in a range. An LSN appears once for each pin.
    pub(crate) fn points_in(&self, lsns: Range<u64>) -> &[u64] {
        let first = self.points.partition_point(|lsn| *lsn < lsns.start);
        let end = self.points.partition_point(|lsn| *lsn < lsns.end);
        &self.points[first..end.max(first)]
    }

    /// Returns whether a version of a row that was current at these LSNs is needed.
    pub(crate) fn needs_version(&self, lsns: Range<u64>) -> bool {
        lsns.end > self.floor || !self.points_in(lsns).is_empty()
    }

    /// Returns the last LSN that needs a hold which was released.
    pub(crate) fn last_need(&self, hold: &HoldValue) -> Option<u64> {
        let kept_from = match hold.is_forgotten {
            true => self.cursor,
            false => self.floor,
        };
        match hold.released > kept_from {
            true => Some(hold.released - 1),
            false => self.points_in(hold.made..hold.released).last().copied(),
        }
    }

    pub(crate) fn needs(&self, hold: &HoldValue) -> bool {
        hold.released == 0 || self.last_need(hold).is_some()
    }

    /// Returns whether a pin that is made in the past could need a hold without history (FOLD-K8).
    pub(crate) fn may_need(&self, hold: &HoldValue) -> bool {
        hold.is_forgotten && hold.released > self.floor
    }

    /// Returns whether any hold on an extent is needed.
    pub(crate) fn has_extent(&self, read: &dyn Read, id: v1::ExtentId) -> Result<bool, ViewError> {
        for row in holds_on(read, (id.session, id.counter)) {
            if self.needs(&value_of::<HoldValue>(row?.1)?) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Returns whether an LSN is at or above the floor, or has a point pin.
pub(crate) fn is_readable(read: &dyn Read, lsn: u64) -> Result<bool, ViewError> {
    if lsn >= floor(read)? {
        return Ok(true);
    }
    let points = pins::points(read)?.unwrap_or_default();
    Ok(points.binary_search(&lsn).is_ok())
}

/// Returns where the floor would be without range pins.
pub(crate) fn retention_lsn(read: &dyn Read) -> Result<u64, ViewError> {
    let floor = value::<FloorValue>(read, &[letter::FLOOR])?.unwrap_or_default();
    Ok(floor.lsn.max(floor.wanted_lsn))
}

/// The LSNs up to which the log may be trimmed (FOLD-K4). Neither ever falls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LogKept {
    /// The second-newest snapshot of the state. Without one: the state from which the cluster was restored, or 0.
    pub(crate) by_snapshots: u64,
    /// The same, or the oldest range pin if that is older.
    pub(crate) by_all: u64,
}

pub(crate) fn log_kept_from(read: &dyn Read) -> Result<LogKept, ViewError> {
    let by_snapshots = match &snapshots(read, CONTROL_SHARD)?[..] {
        [older, _] => older.lsn,
        // FOLD-Y3: a restored cluster has never had the log up to its first snapshot.
        _ => value::<v1::LineageStarted>(read, &[letter::LINEAGE])?.map_or(0, |it| it.common_lsn),
    };
    let by_all = by_snapshots.min(pins::oldest_cursor(read)?);
    Ok(LogKept {
        by_snapshots,
        by_all,
    })
}

/// Returns `None` if history was never turned off for any directory.
pub(crate) fn history_off(read: &dyn Read) -> Result<Option<HistoryOffValue>, ViewError> {
    value(read, &[letter::HISTORY_OFF])
}
