//! Adds copies to the answers about the whole cluster. The list of members that all processes get omits them, because
//! they change with each cut.
use crate::board::Seen;
use crate::membership::losses::{FilesLeft, last_extents};
use dfs_wire::v1;
use std::collections::BTreeMap;

/// A removed unit that asks to return repeats its request within this time.
const ASKS_AGAIN_WITHIN_US: u64 = 60_000_000;
/// All members that are there find a new leader within this time.
const FOUND_WITHIN_US: u64 = 1_000_000;

impl Seen {
    /// Returns the stripes with the holders of each. Only a leader knows them.
    pub(crate) fn stripes_in_full(&self, now_us: u64) -> Vec<v1::StripeState> {
        let mut told = self.order.stripe_states();
        if !self.leads {
            return told;
        }
        let census = self.census(now_us);
        for state in &mut told {
            let Some(stripe) = self.order.stripes.get(&state.stripe) else {
                continue;
            };
            let found = census.holders(state.stripe, stripe);
            state.set_reach(found.reach);
            state.holders = found.all;
            state.live_holders = found.live;
            state.awaited = found.awaited;
        }
        told
    }

    /// Returns the members with the data that only one unit holds.
    pub(crate) fn members_in_full(&self, now_us: u64) -> v1::Members {
        let mut told = self.members();
        if !self.leads {
            return told;
        }
        let (census, mut stripes) = (self.census(now_us), BTreeMap::new());
        for (id, stripe) in &self.order.stripes {
            let found = census.holders(*id, stripe);
            if let [only] = found.live.as_slice()
                && found.is_last_copy(stripe)
            {
                *stripes.entry(*only).or_insert(0) += 1;
            }
        }
        let extents = last_extents(self);
        told.away_at_once = self.memory.absences.away_at_once().into();
        for unit in &mut told.units {
            let id = unit.unit_id;
            unit.long_away_in_s = self.memory.absences.long_away_in_s(id);
            unit.last_copy_stripes = stripes.get(&id).copied().unwrap_or(0);
            unit.last_copy_extents = extents.get(&id).copied().unwrap_or(0);
            let is_drained = unit.state() == v1::UnitState::Draining && self.sight().is_drained(id);
            let files = FilesLeft::of(self, id);
            unit.drained = is_drained && files.is_none();
            if let FilesLeft::Counted(left) = files {
                (unit.extents_to_copy, unit.bytes_to_copy) = (left.extents, left.bytes);
            }
            let row = self.order.units.get(&id);
            let asked = self.memory.returned.get(&id);
            unit.returned = row.is_some_and(|row| row.removed)
                && asked.is_some_and(|at| now_us.saturating_sub(*at) <= ASKS_AGAIN_WITHIN_US);
        }
        told
    }

    /// Returns whether this leader is too new to know which members are away: some have not reported to it yet.
    pub(crate) fn awaits_members(&self, now_us: u64) -> bool {
        if !self.leads || now_us.saturating_sub(self.leads_since_us) >= FOUND_WITHIN_US {
            return false;
        }
        let (order, sight) = (&self.order, self.sight());
        let mut members = order.members.iter().filter(|(_, it)| !it.removed);
        let mut units = order.units.keys().filter(|unit| order.is_alive(**unit));
        members.any(|(id, _)| !self.memory.pulses.is_beating(order, *id))
            || units.any(|unit| !sight.is_there(*unit))
    }

    /// Notes that a removed unit has said Hello with its former directory.
    pub(crate) fn note_return(&mut self, hello: &v1::UnitHello, now_us: u64) {
        let row = self.order.units.get(&hello.unit_id);
        if row.is_some_and(|row| row.removed && row.nonce == hello.nonce) {
            self.memory.returned.insert(hello.unit_id, now_us);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::placement_tests::Cluster;

    #[test]
    fn a_new_leader_does_not_know_yet_who_is_away() {
        let cluster = Cluster::of(&["a", "b", "c"]);
        let mut seen = Seen::default();
        (seen.order, seen.memory.holdings, seen.memory.pulses) =
            (cluster.order, cluster.holdings, cluster.pulses);
        (seen.leads, seen.leads_since_us) = (true, 5_000_000);
        assert!(!seen.awaits_members(5_000_000), "all have reported");
        seen.memory.pulses.broke(2, 2);
        assert!(seen.awaits_members(5_200_000));
        assert!(!seen.awaits_members(6_000_000), "it is away");
        let told = [5_200_000, 6_000_000].map(|now_us| seen.told_members(now_us).awaits_members);
        assert_eq!(told, [true, false]);
    }
}
