//! Finds the missing parts of this unit's log: LSNs that it cannot serve, and lanes that no other unit can complete.
//!
//! If a stripe lies only on this unit, each of its records was durable here before it was cut. If the end of such a
//! lane is missing, the directory is older than the cluster remembers: it was restored from a copy, or the disk has
//! lost synced data.

use std::collections::BTreeMap;
use std::ops::Range;

use dfs_wire::lsns::joined;
use dfs_wire::v1;

use crate::unit::Unit;
use crate::unit::lane::{Lane, Want};

/// The number of LSN ranges in one answer. The last range covers all remaining missing LSNs, and may include LSNs
/// that are not missing.
const RANGES_MAX: usize = 64;

/// Lanes with their lengths.
pub(crate) type Ends = BTreeMap<u64, u64>;

impl Unit {
    /// Returns lanes whose end is missing here and on no other unit, with the lengths that were cut.
    pub(crate) fn lost_ends(&self) -> Ends {
        let lacks_end = |lane: &Lane| lane.staged_idx() < lane.cut_idx() && self.is_alone(lane);
        let lost = self.lanes.iter().filter(|(_, lane)| lacks_end(lane));
        lost.map(|(id, lane)| (id, lane.cut_idx())).collect()
    }

    /// Returns whether it is known that no other unit has the lane.
    fn is_alone(&self, lane: &Lane) -> bool {
        let stripe = lane.stripe.filter(|stripe| self.stripes.has(*stripe));
        self.is_based() && stripe.is_some_and(|stripe| !self.stripes.is_shared(stripe))
    }

    /// Returns whether nobody can complete the lane. While this unit is outdated, its newer directory may return.
    pub(super) fn is_beyond_repair(&self, lane: &Lane) -> bool {
        let has_no_source = lane.is_lost_everywhere() || (lane.is_sealed() && self.is_alone(lane));
        has_no_source && lane.is_behind() && !self.is_held_back()
    }

    /// Notes that all other units of the lane lack a part that is missing here.
    pub(crate) fn note_lost_everywhere(&mut self, want: &Want) {
        self.lanes.note_lost_everywhere(want.lane, want.first_idx);
    }

    /// Returns whether the end of a lane is lost, and no person has accepted this.
    pub(crate) fn is_outdated(&self) -> bool {
        let is_accepted = |(lane, end): (&u64, &u64)| {
            let accepted = self.accepted.get(lane);
            accepted.is_some_and(|accepted| accepted >= end)
        };
        !self.lost_ends().iter().all(is_accepted)
    }

    /// Sets the accepted losses. Accepts new records again if no other losses are left.
    pub(crate) fn accept_losses(&mut self, accepted: Ends) {
        self.accepted = accepted;
        self.hold_back();
    }

    /// Accepts nothing new while this unit is outdated.
    pub(crate) fn hold_back(&mut self) {
        let is_outdated = self.is_outdated();
        self.room.set_held_back(is_outdated);
    }

    pub(crate) fn is_held_back(&self) -> bool {
        self.room.is_held_back()
    }

    /// Returns damaged and missing ranges of lanes. Ranges of lane 0 are LSNs that cannot be served.
    pub(crate) fn damage(&self) -> Vec<v1::LaneRange> {
        let lsns = self.missing_lsns().into_iter();
        let lsns = lsns.map(|(first, last)| v1::LaneRange {
            lane: 0,
            first_idx: first,
            end_idx: last + 1,
        });
        self.bad_ranges().into_iter().chain(lsns).collect()
    }

    /// Returns the first and last LSNs of missing or damaged ranges whose records are on this unit, or may be.
    fn missing_lsns(&self) -> Vec<(u64, u64)> {
        let from = self.stripes.first_lsn().unwrap_or(u64::MAX);
        let lsns = from.max(self.trim_lsn).max(1)..self.cuts.heard.next_lsn;
        if self.behind().1 == 0 || lsns.is_empty() {
            return Vec::new();
        }
        let mut missing = Vec::new();
        let mut rest = lsns.clone();
        while let Some(unknown) = self.stamps.first_unknown(rest.clone()) {
            rest.start = unknown.end;
            if !self.stripes.at(&unknown).is_empty() {
                missing.push((unknown.start, unknown.end - 1));
            }
        }
        let lacks = self.lanes.iter().filter(|(_, lane)| lane.is_behind());
        let lacks: BTreeMap<u64, Vec<Range<u64>>> =
            lacks.map(|(id, lane)| (id, lane.lacks())).collect();
        for run in self.stamps.runs().from(lsns.start) {
            for lack in lacks.get(&run.lane).into_iter().flatten() {
                let (first, end) = (lack.start.max(run.from_idx), lack.end.min(run.end_idx()));
                if first < end {
                    let at = |idx: u64| run.first_lsn + (idx - run.from_idx);
                    missing.push((at(first), at(end - 1)));
                }
            }
        }
        let mut missing = joined(missing);
        if missing.len() > RANGES_MAX {
            let rest = missing.split_off(RANGES_MAX - 1);
            let (first, last) = (rest.first().copied(), rest.last().copied());
            missing.extend(first.zip(last).map(|(first, last)| (first.0, last.1)));
        }
        missing
    }
}
