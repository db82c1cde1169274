//! Keeps the stamps of a unit: which LSNs each cut gave to its records, and whether this is on disk yet (LOG-U6).

use std::collections::BTreeSet;
use std::ops::Range;

use dfs_wire::v1;
use rangemap::RangeMap;

use crate::unit::note::{Stamp, StampedRun};
use crate::unit::runs::{Run, Runs};

#[derive(Debug, Default)]
pub(crate) struct Stamps {
    /// The places of LSNs, as far as the stamps show them.
    runs: Runs,
    /// The LSNs after the last run of each stamp, with a log time of the order in which they were on other units. No
    /// run would show that this order was renewed.
    empty_ends: RangeMap<u64, u64>,
    /// The log time of the last promotion that Base has named; 0: none.
    renewed_us: u64,
    /// The start of the contiguous knowledge that no stamp covers yet.
    known_from_lsn: u64,
    /// The cut of the last stamp that was written or is waiting to be written.
    last_noted_seq: u64,
    /// Cuts whose stamps are not synced.
    unsynced: BTreeSet<u64>,
    last_synced: Option<v1::Stamp>,
    /// The stamps above this cut were lost. The next Base resets this.
    lost_above: Option<u64>,
}

impl Stamps {
    pub(crate) fn runs(&self) -> &Runs {
        &self.runs
    }

    /// Returns the stamp for the next cut. It also covers all LSNs since the last stamp.
    pub(super) fn of_cut(&self, cut: &v1::Cut, next_lsn: u64, runs: Vec<StampedRun>) -> Stamp {
        Stamp {
            cut_seq: cut.cut_seq,
            raft_index: cut.raft_index,
            log_time_us: cut.log_time_us,
            known_from_lsn: self.known_from_lsn,
            next_lsn,
            previous_cut_seq: self.last_noted_seq,
            runs,
        }
    }

    /// Adds a stamp's runs to the index.
    pub(super) fn cover(&mut self, stamp: &Stamp) {
        let lsns = stamp.known_from_lsn..stamp.next_lsn;
        self.learn(lsns, &stamp.runs(), stamp.log_time_us);
    }

    fn learn(&mut self, lsns: Range<u64>, runs: &[Run], log_time_us: u64) {
        if lsns.is_empty() {
            return;
        }
        let empty_end = runs.last().map_or(lsns.start, Run::end_lsn)..lsns.end;
        self.empty_ends.remove(lsns.clone());
        if !empty_end.is_empty() {
            self.empty_ends.insert(empty_end, log_time_us);
        }
        self.runs.learn(lsns, runs);
    }

    /// Forgets which of the renewed LSNs were on other units before. They may have records of this unit now.
    pub(super) fn renew(&mut self, renewal: &v1::Renewal) {
        self.renewed_us = renewal.log_time_us;
        let above = self.empty_ends.overlapping(renewal.from_lsn..u64::MAX);
        let outdated: Vec<Range<u64>> = above
            .filter(|(_, log_time_us)| **log_time_us < renewal.log_time_us)
            .map(|(lsns, _)| lsns.start.max(renewal.from_lsn)..lsns.end)
            .collect();
        for lsns in outdated {
            self.empty_ends.remove(lsns.clone());
            self.runs.forget_empty(lsns);
        }
    }

    /// Returns the stamp which says that all these LSNs are on other units.
    pub(super) fn of_empty(&self, lsns: Range<u64>) -> Stamp {
        Stamp {
            cut_seq: 0,
            raft_index: 0,
            log_time_us: self.renewed_us,
            known_from_lsn: lsns.start,
            next_lsn: lsns.end,
            previous_cut_seq: 0,
            runs: Vec::new(),
        }
    }

    /// Notes that the stamp of a cut will be written.
    pub(super) fn noted(&mut self, stamp: &Stamp) {
        self.known_from_lsn = stamp.next_lsn;
        self.last_noted_seq = stamp.cut_seq;
        self.unsynced.insert(stamp.cut_seq);
    }

    pub(super) fn synced(&mut self, stamp: v1::Stamp) {
        self.unsynced.remove(&stamp.cut_seq);
        let last = self.last_synced;
        if last.is_none_or(|last| last.cut_seq < stamp.cut_seq) {
            self.last_synced = Some(stamp);
        }
    }

    pub(super) fn last_synced(&self) -> Option<v1::Stamp> {
        self.last_synced
    }

    /// Returns the last cut, up to `heard_seq`, before which all stamps are durable.
    pub(super) fn durable_through(&self, heard_seq: u64) -> u64 {
        let unsynced = self.unsynced.first().map(|seq| seq - 1);
        let lost_above = self.lost_above.unwrap_or(u64::MAX);
        unsynced.unwrap_or(heard_seq).min(lost_above)
    }

    /// Notes a stamp that was found in the stream. `is_released`: the oldest part of the stream is gone, so the first
    /// stamp may refer to a missing one.
    pub(super) fn found(&mut self, stamp: &Stamp, is_released: bool) {
        let last = self.last_noted_seq;
        let is_first = last == 0 && is_released;
        if stamp.previous_cut_seq > last && !is_first {
            self.lost_above.get_or_insert(last);
        }
        self.last_noted_seq = last.max(stamp.cut_seq);
    }

    /// Sets the first LSN that the next stamp covers.
    pub(super) fn know_from(&mut self, lsn: u64) {
        self.known_from_lsn = lsn;
    }

    /// Forgets that stamps were lost. After Base, the unit requests them from other units.
    pub(super) fn based(&mut self) {
        self.lost_above = None;
    }

    /// Skips cuts up to `to_lsn` that will never arrive. `empty_from`: from this LSN on, this unit has no records
    /// there; `None`: not known.
    pub(super) fn pass_unheard(&mut self, empty_from: Option<u64>, to_lsn: u64) {
        // A renewed order may continue below the LSNs that this unit has heard of.
        self.known_from_lsn = empty_from.unwrap_or(to_lsn).min(to_lsn);
        self.learn(self.known_from_lsn..to_lsn, &[], self.renewed_us);
    }

    pub(super) fn known_from_lsn(&self) -> u64 {
        self.known_from_lsn
    }

    /// Returns whether a stamp was ever written.
    pub(super) fn are_any(&self) -> bool {
        self.last_synced.is_some() || self.last_noted_seq > 0
    }

    /// Returns the first of these LSNs whose stamps are missing.
    pub(super) fn first_unknown(&self, lsns: Range<u64>) -> Option<Range<u64>> {
        self.runs.first_uncovered(lsns)
    }

    pub(super) fn trim(&mut self, lsn: u64) {
        self.runs.trim(lsn);
        self.empty_ends.remove(0..lsn.max(1));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stamp(stamps: &Stamps, cut_seq: u64, next_lsn: u64) -> Stamp {
        let cut = v1::Cut {
            cut_seq,
            ..Default::default()
        };
        stamps.of_cut(&cut, next_lsn, Vec::new())
    }

    fn synced(cut_seq: u64) -> v1::Stamp {
        v1::Stamp {
            cut_seq,
            ..Default::default()
        }
    }

    #[test]
    fn stamps_count_up_to_the_first_that_is_not_synced() {
        let mut stamps = Stamps::default();
        for cut_seq in [3, 5] {
            let next = stamp(&stamps, cut_seq, cut_seq * 10);
            stamps.noted(&next);
        }
        assert_eq!(stamps.durable_through(9), 2);
        stamps.synced(synced(3));
        assert_eq!(stamps.durable_through(9), 4);
        stamps.synced(synced(5));
        assert_eq!(stamps.durable_through(9), 9);
    }

    #[test]
    fn a_stamp_that_names_another_one_before_it_shows_a_loss() {
        let mut writer = Stamps::default();
        let mut written = Vec::new();
        for cut_seq in 1..=3 {
            let next = stamp(&writer, cut_seq, cut_seq * 10);
            writer.noted(&next);
            written.push(next);
        }
        let mut stamps = Stamps::default();
        stamps.found(&written[0], false);
        stamps.found(&written[2], false);
        assert_eq!(stamps.durable_through(3), 1);
        stamps.based();
        assert_eq!(stamps.durable_through(3), 3);
        // After a release, the first stamp may refer to one that is gone.
        let mut stamps = Stamps::default();
        stamps.found(&written[1], true);
        assert_eq!(stamps.durable_through(2), 2);
    }
}
