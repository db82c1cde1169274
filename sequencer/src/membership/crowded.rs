//! Finds stripes whose units fail together more than they need to, because they share a rack or a process (LOG-D9).
use crate::membership::placement::Sight;
use crate::order::Stripe;
use std::collections::{BTreeMap, BTreeSet};

/// A stripe is improved once that has been possible for this time. An operator may be setting further racks.
pub(crate) const CROWDED_US: u64 = 30_000_000;
/// The time doubles up to this often. An appender leaves a unit that it cannot reach, and would be sent back to it.
const DOUBLINGS_MAX: u32 = 5;
/// The time is short again if no stripe was due for this long.
const CALM_US: u64 = 3_600_000_000;

/// The pairs of units in the same rack, and those in the same process. Less is better.
pub(super) type Crowding = (usize, usize);

impl Sight<'_> {
    /// Returns how many of the others are in the rack of the unit, and how many in its process.
    pub(super) fn shared(&self, unit: u64, others: &[u64]) -> Crowding {
        let (rack, node) = (self.rack(unit), self.node(unit));
        let in_rack = others.iter().filter(|it| self.rack(**it) == rack);
        let in_process = others.iter().filter(|it| self.node(**it) == node);
        (in_rack.count(), in_process.count())
    }

    pub(super) fn crowding(&self, units: &[u64]) -> Crowding {
        let pairs = (0..units.len()).map(|at| self.shared(units[at], &units[..at]));
        pairs.fold((0, 0), |sum, it| (sum.0 + it.0, sum.1 + it.1))
    }

    /// Returns the least crowding of `count` units that `takes` accepts. `None`: there are fewer.
    pub(super) fn least_crowding(
        &self,
        count: usize,
        takes: impl Fn(u64) -> bool,
    ) -> Option<Crowding> {
        let mut chosen = Vec::with_capacity(count);
        while chosen.len() < count {
            let all = self.order.units.keys().copied();
            let free = all.filter(|unit| !chosen.contains(unit) && takes(*unit));
            let best = free.min_by_key(|unit| self.shared(*unit, &chosen))?;
            chosen.push(best);
        }
        Some(self.crowding(&chosen))
    }

    /// Returns whether the unit would outlast the one rack, or the one process, that has all holders.
    pub(super) fn outlasts(&self, unit: u64, holders: &[u64]) -> bool {
        let Some(first) = holders.first().filter(|_| holders.len() > 1) else {
            return false;
        };
        let (in_rack, in_process) = self.shared(*first, holders);
        in_rack == holders.len() && self.rack(unit) != self.rack(*first)
            || in_process == holders.len() && self.node(unit) != self.node(*first)
    }
}

/// The stripes that could be improved, and since when.
#[derive(Debug, Default)]
pub(crate) struct Crowded {
    since: BTreeMap<u64, u64>,
    doublings: u32,
    closed_us: u64,
}

impl Crowded {
    /// Returns the stripes that are due: an open one is to be replaced, and a closed one to be copied.
    pub(crate) fn look(&mut self, sight: &Sight<'_>, now_us: u64) -> BTreeSet<u64> {
        if now_us.saturating_sub(self.closed_us) >= CALM_US {
            self.doublings = 0;
        }
        let (mut least, samples) = (BTreeMap::new(), samples(sight));
        let mut may_improve = |stripe: &Stripe| {
            let (crowding, count) = (sight.crowding(&stripe.units), stripe.units.len());
            if stripe.closed {
                return sight.order.has_records(stripe)
                    && may_be_outlasted(sight, stripe, &samples);
            }
            let find = || sight.least_crowding(count, |unit| sight.is_usable(unit));
            crowding > (0, 0)
                && (least.entry(count).or_insert_with(find)).is_some_and(|it| it < crowding)
        };
        let stripes = sight.order.stripes.iter();
        let found = stripes.filter(|(_, stripe)| may_improve(stripe));
        let since = |id: u64| self.since.get(&id).copied().unwrap_or(now_us);
        self.since = found.map(|(id, _)| (*id, since(*id))).collect();
        let is_due = |(id, since): &(&u64, &u64)| {
            let is_open = sight.order.stripes.get(id).is_some_and(|it| !it.closed);
            let is_again = is_open && **since > self.closed_us;
            let doublings = if is_again { self.doublings } else { 0 };
            now_us.saturating_sub(**since) >= CROWDED_US << doublings
        };
        self.since.iter().filter(is_due).map(|it| *it.0).collect()
    }

    /// Notes that an open stripe is closed because it was due.
    pub(crate) fn note_closing(&mut self, now_us: u64) {
        self.doublings = DOUBLINGS_MAX.min(self.doublings + 1);
        self.closed_us = now_us;
    }
}

/// Returns a usable unit, one in another rack, and one in another process. If any unit outlasts others, one of these does.
fn samples(sight: &Sight<'_>) -> Vec<u64> {
    let usable = || sight.order.units.keys().filter(|it| sight.is_usable(**it));
    let Some(first) = usable().next() else {
        return Vec::new();
    };
    let by_rack = usable().find(|it| sight.rack(**it) != sight.rack(*first));
    let by_process = usable().find(|it| sight.node(**it) != sight.node(*first));
    [Some(first), by_rack, by_process]
        .into_iter()
        .flatten()
        .copied()
        .collect()
}

/// Only units that hold all of the stripe count, because a copy from others may never end.
fn may_be_outlasted(sight: &Sight<'_>, stripe: &Stripe, samples: &[u64]) -> bool {
    let holders = stripe.locations.iter().copied();
    let holders = Vec::from_iter(holders.filter(|unit| sight.is_live(*unit)));
    samples.iter().any(|unit| sight.outlasts(*unit, &holders))
}
