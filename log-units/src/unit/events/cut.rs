//! Handles a cut: adds its LSNs to the index, compares its lengths with the lanes, and writes a stamp (LOG-U6).

use dfs_wire::frame::chain_of;
use dfs_wire::{Refusal, v1};

use crate::unit::Unit;
use crate::unit::cuts::Heard;
use crate::unit::lane::{Agrees, Lane};
use crate::unit::note::{Note, Stamp, StampedRun, WitnessedRun};

impl Unit {
    /// Applies the next cut, in order. An error means that this conversation has skipped or contradicted a cut.
    pub(crate) fn cut(&mut self, cut: &v1::Cut) -> Result<(), Refusal> {
        if self.cuts.check(cut)? {
            self.learn(cut);
        }
        Ok(())
    }

    pub(super) fn learn(&mut self, cut: &v1::Cut) {
        let (next_lsn, runs) = self.divide(cut);
        self.cuts.heard = Heard {
            cut_seq: cut.cut_seq,
            next_lsn,
            raft_index: cut.raft_index,
        };
        let stamp = self.stamps.of_cut(cut, next_lsn, runs);
        self.cover(&stamp);
        if !stamp.runs.is_empty() {
            self.stamps.noted(&stamp);
            self.notes.push(Note::Stamp(stamp));
        }
    }

    /// Returns the first LSN after the cut, and its runs on lanes of this unit. The witness gets the others.
    fn divide(&mut self, cut: &v1::Cut) -> (u64, Vec<StampedRun>) {
        let mut next_lsn = cut.first_lsn;
        let mut runs = Vec::new();
        for part in &cut.lanes {
            let first_lsn = next_lsn;
            next_lsn += part.to_idx.saturating_sub(part.from_idx);
            let run = StampedRun {
                lane: part.lane,
                from_idx: part.from_idx,
                to_idx: part.to_idx,
                first_lsn,
                chain: chain_of(part.chain_high, part.chain_low),
            };
            match self.lanes.get(part.lane) {
                _ if next_lsn == first_lsn => {}
                Some(_) => runs.push(run),
                None => self.witness.hear(WitnessedRun {
                    cut_seq: cut.cut_seq,
                    log_time_us: cut.log_time_us,
                    run,
                }),
            }
        }
        (next_lsn, runs)
    }

    /// Adds a stamp's runs to the index, and compares them with the lanes.
    pub(super) fn cover(&mut self, stamp: &Stamp) {
        self.compare(&stamp.runs, stamp.cut_seq);
        self.stamps.cover(stamp);
    }

    /// Like [`Unit::cover`], for a stamp that covers only one copied stripe.
    pub(super) fn cover_copied(&mut self, stripe: u64, stamp: &Stamp) {
        // No cut waits for a copied stripe.
        self.compare(&stamp.runs, 0);
        self.copies.cover(stripe, stamp);
    }

    fn compare(&mut self, runs: &[StampedRun], cut_seq: u64) {
        for run in runs {
            self.check_lane(run.lane, |lane| {
                lane.cut(run.from_idx, run.to_idx, run.chain, cut_seq)
            });
        }
    }

    /// Compares a lane with what was cut of it. If its content differed, its stripe is no longer complete.
    pub(super) fn check_lane(&mut self, id: u64, against: impl FnOnce(&mut Lane) -> Agrees) {
        let torn = self.lanes.check(id, against);
        self.complete_stripes.torn(torn);
    }
}
