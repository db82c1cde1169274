//! Describes the records of a stopped unit, for a survey of its directory.

use std::collections::BTreeMap;
use std::ops::Range;

use dfs_wire::v1;

use crate::survey::LaneSurvey;
use crate::unit::Unit;
use crate::unit::runs::{Run, Runs};

impl Unit {
    /// Returns LSNs whose place in the order is stamped here and whose records are intact here, in ascending order
    /// and without overlaps.
    pub(crate) fn provable(&self) -> Vec<Range<u64>> {
        let copies = self.copies.ids().filter_map(|id| self.copies.runs(id));
        let all = copies
            .chain([self.stamps.runs()])
            .flat_map(|runs: &Runs| runs.from(0));
        let is_held = |run: &&Run| {
            let lane = self.lanes.get(run.lane);
            lane.is_some_and(|lane| lane.holds(&(run.from_idx..run.end_idx())))
        };
        let held = all.filter(is_held);
        let mut lsns: Vec<Range<u64>> = held.map(|run| run.first_lsn..run.end_lsn()).collect();
        lsns.sort_by_key(|lsns| lsns.start);
        lsns.dedup_by(|next, before| {
            let joined = next.start <= before.end;
            if joined {
                before.end = before.end.max(next.end);
            }
            joined
        });
        lsns
    }

    /// Returns the first stamped run that ends above `lsn`, whether its records are here or not.
    pub(crate) fn run_from(&self, lsn: u64) -> Option<Run> {
        let copies = self.copies.ids().filter_map(|id| self.copies.runs(id));
        let all = copies.chain([self.stamps.runs()]);
        let firsts = all.filter_map(|runs: &Runs| runs.from(lsn).first().copied());
        firsts.min_by_key(|run| run.first_lsn)
    }

    /// `owners`: the owners of lanes, from their notes.
    pub(crate) fn surveyed_lanes(&self, owners: &BTreeMap<u64, v1::Owner>) -> Vec<LaneSurvey> {
        let lanes = self.lanes.iter();
        let survey = lanes.map(|(id, lane)| LaneSurvey {
            lane: id,
            stripe: lane.stripe.unwrap_or(0),
            owner: owners.get(&id).copied(),
            cut_idx: lane.cut_idx(),
            cut_chain: lane.chain_at_cut(),
            ends: lane.ends_above_cut(),
            terms: BTreeMap::new(),
        });
        survey.collect()
    }
}
