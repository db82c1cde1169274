//! Trim: releases the oldest records of the log, but never beyond a pin (LOG-I11).
use crate::order::command::Trim;
use crate::order::{Effects, Event, Order, Outcome};
use dfs_wire::v1;
use dfs_wire::v1::PinKind;

impl Order {
    /// Returns how far trim may go: to the lowest pin, but not into cuts whose stamps exist only here (LOG-U6).
    /// Returns 0 until a shard has a snapshot, because before that its state can only be folded from LSN 1.
    pub fn trim_bound(&self) -> u64 {
        let stamped = self.cuts.front().map_or(self.next_lsn, |cut| cut.first_lsn);
        self.pinned_from().min(stamped)
    }

    /// Returns whether the pins would allow a trim into the held cuts.
    pub(crate) fn trim_waits_for_cuts(&self) -> bool {
        let oldest = self.cuts.front();
        oldest.is_some_and(|cut| cut.first_lsn < self.pinned_from())
    }

    fn pinned_from(&self) -> u64 {
        let pins = &self.history.pins;
        let has_snapshot = pins.values().any(|pin| pin.kind() == PinKind::Shard);
        let lowest = pins.values().map(|pin| pin.lsn).min();
        lowest.filter(|_| has_snapshot).unwrap_or(0)
    }

    /// LOG-I16: a trim that is already done changes nothing.
    pub(super) fn trim(&mut self, index: u64, trim: &Trim) -> Effects {
        let lsn = trim.lsn.min(self.trim_bound());
        if lsn <= self.history.trim_lsn {
            return Effects::quiet(Outcome::Stands);
        }
        self.history.trim_lsn = lsn;
        let pinned = self.history.pins.values().all(|pin| lsn <= pin.lsn);
        assert!(pinned, "LOG-I11: trimmed to {lsn}, past a pin");
        self.trim_waiting(lsn);
        self.forget_lanes(lsn);
        let trimmed = v1::Trimmed {
            trim_lsn: lsn,
            raft_index: index,
        };
        Effects {
            outcome: Outcome::Stands,
            events: vec![Event::Trimmed(trimmed)],
            members_changed: false,
        }
    }

    /// Removes sealed lanes whose records are all trimmed. The last lane stays, so that no id is reused.
    pub(super) fn forget_lanes(&mut self, trim_lsn: u64) {
        let last = self.lanes.keys().next_back().copied();
        self.lanes.retain(|id, lane| {
            let gone = lane.sealed && lane.end_lsn > 0 && lane.end_lsn <= trim_lsn;
            !gone || Some(*id) == last
        });
    }
}
