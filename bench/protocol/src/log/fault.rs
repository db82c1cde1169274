//! The faults: leaders that die, power failures, and disks that are lost or damaged.

use crate::log::LogModel;
use crate::log::content::Content;
use crate::log::mutant::Mutant;
use crate::log::scenario::LANES;
use crate::log::state::{Disk, Report, State, Unit};

impl LogModel {
    pub(crate) fn failover(&self, state: &mut State) -> bool {
        let Some(left) = state.budget.failovers.checked_sub(1) else {
            return false;
        };
        state.budget.failovers = left;
        self.elect(state);
        true
    }

    /// All machines lose power. Everything that was not synced is lost, and Raft replays its cuts.
    pub(crate) fn power_failure(&self, state: &mut State) -> bool {
        let Some(left) = state.budget.power.checked_sub(1) else {
            return false;
        };
        state.budget.power = left;
        self.elect(state);
        state.units.iter_mut().for_each(lose_power);
        true
    }

    /// The machine of one unit loses power, or its process is killed before the kernel has written its data.
    pub(crate) fn crash(&self, state: &mut State, unit: usize) -> bool {
        let Some(left) = state.budget.crashes.checked_sub(1) else {
            return false;
        };
        state.budget.crashes = left;
        let unit = &mut state.units[unit];
        if self.is(Mutant::HelloBeforeResync) && !unit.page_cache_shown {
            // The process was killed, but the page cache is intact. It sees its unsynced frames, and reports them at
            // once.
            unit.page_cache_shown = true;
            unit.heard = unit.stamped;
        } else {
            lose_power(unit);
        }
        unit.is_up()
    }

    /// A disk is lost. The unit that comes back has a new nonce, and so another id. For this write set, which is
    /// immutable (LOG-I12), the old unit is gone. In the mutant, it comes back empty with its old identity.
    pub(crate) fn lose_disk(&self, state: &mut State, unit: usize) -> bool {
        let Some(left) = state.budget.faults.checked_sub(1) else {
            return false;
        };
        let lost = &mut state.units[unit];
        if !lost.is_up() {
            return false;
        }
        let forgets = self.is(Mutant::UnitForgets);
        *lost = Unit {
            disk: if forgets { Disk::Active } else { Disk::Lost },
            known: lost.known,
            // The loss counts as visible until the unit's Hello. That Hello names no bad range, so the leader
            // believes that the unit only lags.
            lossy: if forgets { lost.synced } else { [0; LANES] },
            ..Unit::default()
        };
        state.budget.faults = left;
        true
    }

    /// The new nonce is registered, and the former id becomes Dead and no longer counts (LOG-D1).
    pub(crate) fn register(&self, state: &mut State, unit: usize) -> bool {
        let unit = &mut state.units[unit];
        if unit.disk != Disk::Lost {
            return false;
        }
        unit.disk = Disk::Dead;
        unit.known = Report::default();
        true
    }

    /// The last synced frame of a lane is damaged. The unit notices this when it opens its segments, and names the
    /// bad range in its Hello (LOG.md §6).
    pub(crate) fn damage(&self, state: &mut State, unit: usize, lane: usize) -> bool {
        let Some(left) = state.budget.faults.checked_sub(1) else {
            return false;
        };
        let damaged = &mut state.units[unit];
        let Some(length) = damaged.synced[lane].checked_sub(1) else {
            return false;
        };
        lose_power(damaged);
        damaged.held[lane] = damaged.held[lane].prefix(length);
        damaged.synced[lane] = length;
        damaged.sent = None;
        damaged.lossy[lane] = length + 1;
        damaged.loss_reported = false;
        state.budget.faults = left;
        true
    }
}

fn lose_power(unit: &mut Unit) {
    for lane in 0..LANES {
        unit.held[lane] = unit.durable(lane);
    }
    debug_assert!(unit.synced == unit.held.map(Content::len));
    unit.heard = unit.stamped;
    unit.page_cache_shown = false;
    unit.lost = [0; LANES];
}
