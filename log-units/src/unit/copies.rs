//! Tracks the closed stripes of other units that this unit copies, and where their records lie (LOG.md §6).

use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};

use crate::unit::note::Stamp;
use crate::unit::runs::Runs;
use crate::unit::stripes::Stripe;

/// A stripe that is copied here. This unit's own knowledge of LSNs does not cover it.
#[derive(Debug, Default)]
struct Copied {
    /// Its first and last LSN; `None` until the sequencer has named the stripe again.
    bounds: Option<(u64, u64)>,
    runs: Runs,
}

#[derive(Debug, Default)]
pub(crate) struct Copies {
    stripes: BTreeMap<u64, Copied>,
}

impl Copies {
    pub(super) fn has(&self, id: u64) -> bool {
        self.stripes.contains_key(&id)
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = u64> {
        self.stripes.keys().copied()
    }

    /// Returns the stripe, if the sequencer has named it since the start.
    pub(super) fn get(&self, id: u64) -> Option<Stripe> {
        let (first_lsn, last_lsn) = self.stripes.get(&id)?.bounds?;
        Some(Stripe {
            first_lsn,
            last_lsn: Some(last_lsn),
        })
    }

    pub(super) fn runs(&self, id: u64) -> Option<&Runs> {
        self.stripes.get(&id).map(|copied| &copied.runs)
    }

    /// Notes that the sequencer requests a copy of a stripe with these LSNs.
    pub(super) fn named(&mut self, id: u64, lsns: RangeInclusive<u64>) {
        self.stripes.entry(id).or_default().bounds = Some(lsns.into_inner());
    }

    /// Forgets stripes that the sequencer has not named, because it no longer requests their copies.
    pub(super) fn forget_unnamed(&mut self) {
        self.stripes.retain(|_, copied| copied.bounds.is_some());
    }

    /// Adds the runs of a stamp that covers only this stripe.
    pub(super) fn cover(&mut self, id: u64, stamp: &Stamp) {
        let copied = self.stripes.entry(id).or_default();
        let lsns = stamp.known_from_lsn..stamp.next_lsn;
        copied.runs.learn(lsns, &stamp.runs());
    }

    /// Returns the id, the last LSN and the runs of each stripe that was named.
    pub(super) fn with_ends(&self) -> impl Iterator<Item = (u64, u64, &Runs)> {
        let copies = self.stripes.iter();
        copies.filter_map(|(id, copied)| Some((*id, copied.bounds?.1, &copied.runs)))
    }

    /// Returns the first LSNs at or above the trim whose stamps are missing.
    pub(super) fn first_unknown(&self, id: u64, trim_lsn: u64) -> Option<Range<u64>> {
        let copied = self.stripes.get(&id)?;
        let (first_lsn, last_lsn) = copied.bounds?;
        let from = first_lsn.max(trim_lsn).max(1);
        copied.runs.first_uncovered(from..last_lsn + 1)
    }

    /// Forgets runs below the trim. Returns the stripes that are completely trimmed.
    pub(super) fn trim(&mut self, trim_lsn: u64) -> Vec<u64> {
        let is_over = |copied: &Copied| copied.bounds.is_some_and(|(_, last)| last < trim_lsn);
        let over = self.stripes.iter().filter(|(_, copied)| is_over(copied));
        let over: Vec<u64> = over.map(|(id, _)| *id).collect();
        self.stripes.retain(|id, _| !over.contains(id));
        let left = self.stripes.values_mut();
        left.for_each(|copied| copied.runs.trim(trim_lsn));
        over
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_is_over_when_its_last_record_is_trimmed() {
        let mut copies = Copies::default();
        copies.named(1, 10..=19);
        copies.named(2, 15..=29);
        assert_eq!(copies.first_unknown(1, 12), Some(12..20));
        assert_eq!(copies.trim(19), [0u64; 0]);
        assert_eq!(copies.trim(20), [1]);
        assert!(!copies.has(1) && copies.has(2));
    }
}
