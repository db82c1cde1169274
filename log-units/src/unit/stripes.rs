//! Tracks the stripes that a unit belongs to, and the other units of each stripe.

use std::collections::BTreeMap;
use std::ops::Range;

use dfs_wire::v1;

/// The LSNs at which records of a stripe can lie.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stripe {
    /// All records of the stripe have this LSN or a higher one.
    pub(crate) first_lsn: u64,
    /// For a closed stripe: all records have this LSN or a lower one.
    pub(crate) last_lsn: Option<u64>,
}

impl Stripe {
    fn of(state: &v1::StripeState) -> Stripe {
        Stripe {
            first_lsn: state.first_lsn,
            last_lsn: state.closed.then_some(state.last_lsn),
        }
    }

    /// Returns whether the stripe can have records at these LSNs.
    fn may_hold(&self, lsns: &Range<u64>) -> bool {
        let over = self.last_lsn.is_some_and(|last| last < lsns.start);
        self.first_lsn < lsns.end && !over
    }
}

/// Another unit of a stripe.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Peer {
    pub(crate) unit_id: u64,
    pub(crate) address: String,
}

#[derive(Debug, Default)]
pub(crate) struct Stripes {
    unit_id: u64,
    own: BTreeMap<u64, Stripe>,
    /// The other units of each stripe, including copied stripes, from the latest message.
    peers: BTreeMap<u64, Vec<Peer>>,
    /// The runs of stripes from the last Base, for LSNs whose cuts the sequencer no longer holds.
    set_aside: BTreeMap<u64, v1::WaitingRuns>,
}

impl Stripes {
    pub(super) fn new(unit_id: u64) -> Stripes {
        Stripes {
            unit_id,
            ..Stripes::default()
        }
    }

    pub(super) fn get(&self, id: u64) -> Option<Stripe> {
        self.own.get(&id).copied()
    }

    pub(super) fn has(&self, id: u64) -> bool {
        self.own.contains_key(&id)
    }

    /// Returns whether this unit is among these.
    pub(super) fn is_ours(&self, units: &[v1::UnitRef]) -> bool {
        units.iter().any(|unit| unit.unit_id == self.unit_id)
    }

    /// Notes a lane that was opened on a stripe. No record of a stripe is older than its first lane.
    pub(super) fn opened(&mut self, id: u64, first_lsn: u64) {
        self.own.entry(id).or_insert(Stripe {
            first_lsn,
            last_lsn: None,
        });
    }

    /// Applies the state of a stripe from the sequencer, if this unit belongs to the stripe.
    pub(super) fn learn(&mut self, state: &v1::StripeState) {
        if self.is_ours(&state.units) {
            self.know_holders(state);
            self.own.insert(state.stripe, Stripe::of(state));
        }
    }

    /// Closes a stripe. Returns whether this unit belongs to it.
    pub(super) fn close(&mut self, id: u64, last_lsn: u64) -> bool {
        let stripe = self.own.get_mut(&id);
        stripe
            .map(|stripe| stripe.last_lsn = Some(last_lsn))
            .is_some()
    }

    pub(super) fn closed(&self) -> impl Iterator<Item = u64> {
        let closed = self.own.iter().filter(|(_, row)| row.last_lsn.is_some());
        closed.map(|(id, _)| *id)
    }

    /// Returns the LSN at which the records of the first stripe begin.
    pub(super) fn first_lsn(&self) -> Option<u64> {
        self.own.values().map(|stripe| stripe.first_lsn).min()
    }

    /// Returns the stripes that can have a record at these LSNs.
    pub(super) fn at(&self, lsns: &Range<u64>) -> Vec<u64> {
        let there = self.own.iter().filter(|(_, stripe)| stripe.may_hold(lsns));
        there.map(|(id, _)| *id).collect()
    }

    /// Notes all units that may have the stripe's data. Dead units have none.
    pub(super) fn know_holders(&mut self, stripe: &v1::StripeState) {
        let all = stripe.units.iter().chain(&stripe.copies);
        let alive = all.filter(|unit| unit.state() != v1::UnitState::Dead);
        self.know_peers(stripe.stripe, alive);
    }

    pub(super) fn know_peers<'a>(
        &mut self,
        stripe: u64,
        units: impl IntoIterator<Item = &'a v1::UnitRef>,
    ) {
        let peer = |unit: &v1::UnitRef| Peer {
            unit_id: unit.unit_id,
            address: unit.address.clone(),
        };
        let own = self.unit_id;
        let others = units.into_iter().filter(|unit| unit.unit_id != own);
        self.peers.insert(stripe, others.map(peer).collect());
    }

    /// Returns the other units that hold the stripe.
    pub(super) fn peers(&self, stripe: u64) -> &[Peer] {
        self.peers.get(&stripe).map_or(&[], Vec::as_slice)
    }

    /// Returns whether another unit holds the stripe.
    pub(super) fn is_shared(&self, stripe: u64) -> bool {
        !self.peers(stripe).is_empty()
    }

    pub(super) fn learn_set_aside(&mut self, rows: &[v1::WaitingRuns]) {
        let rows = rows.iter().map(|row| (row.stripe, row.clone()));
        self.set_aside = rows.collect();
    }

    /// Returns the runs that the sequencer has set aside of a stripe.
    pub(super) fn set_aside(&self, stripe: u64) -> Option<&v1::WaitingRuns> {
        self.set_aside.get(&stripe)
    }

    pub(super) fn forget_set_aside(&mut self, stripe: u64) {
        self.set_aside.remove(&stripe);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state(stripe: u64, units: &[u64]) -> v1::StripeState {
        let unit = |id: &u64| v1::UnitRef {
            unit_id: *id,
            ..Default::default()
        };
        v1::StripeState {
            stripe,
            first_lsn: 10,
            last_lsn: 19,
            closed: true,
            units: units.iter().map(unit).collect(),
            ..Default::default()
        }
    }

    #[test]
    fn only_stripes_of_this_unit_are_learned() {
        let mut stripes = Stripes::new(7);
        stripes.learn(&state(1, &[7, 8]));
        stripes.learn(&state(2, &[8, 9]));
        assert!(stripes.has(1) && !stripes.has(2));
        assert_eq!(stripes.peers(1)[0].unit_id, 8);
        assert_eq!(stripes.at(&(0..10)), [0u64; 0]);
        assert_eq!(stripes.at(&(19..30)), [1]);
        assert_eq!(stripes.at(&(20..30)), [0u64; 0]);
    }
}
