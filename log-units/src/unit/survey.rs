//! Describes the records of a stopped unit, for a survey of its directory.

use std::collections::BTreeMap;
use std::ops::Range;

use dfs_wire::v1;
use rangemap::RangeSet;

use crate::survey::LaneSurvey;
use crate::unit::Unit;
use crate::unit::runs::{Run, Runs};

impl Unit {
    /// Returns the runs of each stripe that it has copied, and its own.
    pub(crate) fn all_runs(&self) -> impl Iterator<Item = &Runs> {
        let copies = self.copies.ids().filter_map(|id| self.copies.runs(id));
        copies.chain([self.stamps.runs()])
    }

    /// Returns LSNs whose place in the order is stamped here and whose records are intact here, in ascending order
    /// and without overlaps.
    pub(crate) fn provable(&self) -> Vec<Range<u64>> {
        let all = self.all_runs().flat_map(|runs| runs.from(0));
        let is_held = |run: &&Run| {
            let lane = self.lanes.get(run.lane);
            lane.is_some_and(|lane| lane.holds(&(run.from_idx..run.end_idx())))
        };
        let held = all.filter(is_held);
        let lsns = held.map(|run| run.first_lsn..run.end_lsn());
        let lsns: RangeSet<u64> = lsns.filter(|it| !it.is_empty()).collect();
        lsns.into_iter().collect()
    }

    /// Returns the first stamped run that ends above `lsn`, whether its records are here or not.
    pub(crate) fn run_from(&self, lsn: u64) -> Option<Run> {
        let firsts = self
            .all_runs()
            .filter_map(|runs| runs.from(lsn).first().copied());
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
            ..LaneSurvey::default()
        });
        survey.collect()
    }
}
