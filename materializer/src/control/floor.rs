//! How long the past is kept: the floor moves to the point where retention ends (FOLD-B3, C2, C3).
use super::session_leases::Now;
use super::{ControlFacts, Duty};
use crate::failure::Failure;
use crate::plan::{Retention, next_floor};
use dfs_wire::v1;

/// Retention is counted in minutes and days, so looking this often is enough.
const LOOK_EVERY_US: u64 = 1_000_000;
/// A new materializer begins about this far behind at most. One record an hour costs nothing.
pub(crate) const NOTED_EVERY_MAX_US: u64 = 3_600_000_000;
/// The record itself advances log time, and must not cause the next record.
const NOTED_EVERY_MIN_US: u64 = 10_000_000;
/// The floor moves through the retention time in this many steps.
const STEPS: u64 = 64;

/// The time that decides about every deletion by age (FOLD-C3).
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ExpiryTime {
    /// 0 if the time is not known yet.
    pub(crate) now_us: u64,
    /// The value that `now_us` would have if log time had advanced with the clocks.
    pub(crate) by_clocks_us: u64,
    /// The time that CONTROL has recorded. Before CONTROL has a row for it, this is where the time began.
    pub(crate) noted_us: u64,
    /// How far the wall clock is ahead of this time.
    pub(crate) held_us: u64,
}

#[derive(Default)]
pub(crate) struct Floor {
    is_moving: bool,
    is_noting: bool,
    looked_us: Option<u64>,
    /// The last log time seen, and when it was first seen.
    idle: Option<(u64, u64)>,
}

impl Floor {
    pub(crate) fn look(
        &mut self,
        facts: &ControlFacts<'_>,
        settings: &v1::Settings,
        duties: &mut Vec<Duty>,
    ) -> Result<(), Failure> {
        let now_us = facts.now.own_us;
        let looked_us = self.looked_us;
        let is_time = looked_us.is_none_or(|at_us| now_us - at_us >= LOOK_EVERY_US);
        if self.is_moving || !is_time {
            return Ok(());
        }
        self.looked_us = Some(now_us);
        let retention = Retention {
            time_us: settings.retention_us,
            bytes: settings.retention_bytes,
        };
        if let Some(lsn) = next_floor(facts.folded, retention, facts.expiry.now_us)? {
            self.is_moving = true;
            duties.push(Duty::MoveFloor(lsn));
        } else if self.wants_tick(facts, retention)? {
            duties.push(Duty::Tick);
        }
        // The next start then begins with the time that this process had reached.
        let step_us = match settings.retention_us {
            0 => NOTED_EVERY_MAX_US,
            us => (us / STEPS).clamp(NOTED_EVERY_MIN_US, NOTED_EVERY_MAX_US),
        };
        let expiry = facts.expiry;
        if !self.is_noting && expiry.now_us >= expiry.noted_us.saturating_add(step_us) {
            self.is_noting = true;
            duties.push(Duty::NoteExpiry(expiry.now_us));
        }
        Ok(())
    }

    /// FOLD-C1: the log time of an idle log does not advance. If the clocks say that something is old enough to be
    /// deleted, a tick advances log time, because a full cluster takes no other records. So does one after each idle hour,
    /// which shows to archives that nothing has changed.
    fn wants_tick(
        &mut self,
        facts: &ControlFacts<'_>,
        retention: Retention,
    ) -> Result<bool, Failure> {
        let Now {
            own_us,
            log_time_us,
        } = facts.now;
        let idle = self.idle.filter(|(seen_us, _)| *seen_us == log_time_us);
        let (_, since_us) = *self.idle.insert(idle.unwrap_or((log_time_us, own_us)));
        let step_us = (retention.time_us / STEPS).max(NOTED_EVERY_MIN_US);
        let idle_us = own_us.saturating_sub(since_us);
        let is_due = idle_us >= NOTED_EVERY_MAX_US
            || idle_us >= step_us
                && next_floor(facts.folded, retention, facts.expiry.by_clocks_us)?.is_some();
        if is_due {
            self.idle = None;
        }
        Ok(is_due)
    }

    pub(crate) fn moved(&mut self) {
        self.is_moving = false;
    }

    pub(crate) fn noted(&mut self) {
        self.is_noting = false;
    }
}
