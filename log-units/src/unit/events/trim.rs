//! Handles a trim: records below an LSN are released, and so are the files that hold nothing else (LOG.md §8).

use std::collections::{BTreeMap, BTreeSet};

use dfs_wire::{Code, Refusal, v1};

use crate::unit::Unit;
use crate::unit::events::repair::Unknown;
use crate::unit::lane::Lane;
use crate::unit::note::{BeginNote, Note, Stamp};
use crate::unit::runs::{Run, Runs};

/// The known records from the trim on.
struct Front {
    /// The first run of each lane that ends at or above the trim.
    first_runs: BTreeMap<u64, Run>,
    /// For each lane, the end of its last run below the trim.
    trimmed_ends: BTreeMap<u64, u64>,
    /// Below this LSN, everything is known.
    known_until: u64,
    /// There are no records at or above this LSN.
    end_lsn: u64,
}

impl Front {
    fn of(runs: &Runs, trim_lsn: u64, end_lsn: u64) -> Front {
        let mut first_runs = BTreeMap::new();
        for run in runs.from(trim_lsn) {
            first_runs.entry(run.lane).or_insert(*run);
        }
        let known_until = runs.covered_until(trim_lsn).unwrap_or(trim_lsn);
        let trimmed = runs
            .from(0)
            .iter()
            .take_while(|run| run.end_lsn() <= trim_lsn);
        Front {
            first_runs,
            trimmed_ends: trimmed.map(|run| (run.lane, run.end_idx())).collect(),
            known_until,
            end_lsn,
        }
    }

    /// Returns where a lane begins, as far as that is known. This is always the end of a cut, so that all units of a
    /// stripe finally begin at the same place and can help each other.
    fn begins_at(&self, id: u64, lane: &Lane) -> Option<u64> {
        match self.first_runs.get(&id) {
            Some(run) if run.first_lsn < self.known_until => Some(run.from_idx),
            None if self.known_until >= self.end_lsn => Some(lane.cut_idx()),
            // At least these are trimmed. Their runs are forgotten now, and the proof of LOG-U6 would miss them.
            _ => self.trimmed_ends.get(&id).copied(),
        }
    }
}

impl Unit {
    pub(crate) fn trim_lsn(&self) -> u64 {
        self.trim_lsn
    }

    /// Removes records below `trim_lsn`. If the place of a lane in the order is not known here yet, the lane is
    /// trimmed by a later call, with any LSN.
    pub(crate) fn trim(&mut self, trim_lsn: u64) {
        self.raise_trim_lsn(trim_lsn);
        if self.trim_lsn <= 1 {
            return;
        }
        let fronts = self.fronts();
        let begins = self.lanes.iter().filter_map(|(id, lane)| {
            let front = fronts.get(&self.copied_of(lane))?;
            Some((id, front.begins_at(id, lane)?))
        });
        let begins: Vec<(u64, u64)> = begins.collect();
        begins
            .into_iter()
            .for_each(|(id, idx)| self.begin_lane_at(id, idx));
        self.stamps.trim(self.trim_lsn);
        let over = self.copies.trim(self.trim_lsn);
        let is_gone = |lane: &Lane| lane.stripe.is_some_and(|id| over.contains(&id));
        self.forget_lanes(|_, lane| lane.is_over() || is_gone(lane));
    }

    pub(super) fn raise_trim_lsn(&mut self, trim_lsn: u64) {
        self.trim_lsn = self.trim_lsn.max(trim_lsn.min(self.cuts.heard.next_lsn));
    }

    fn begin_lane_at(&mut self, id: u64, idx: u64) {
        self.check_lane(id, |lane| {
            let chain = lane.begin_chain_at(idx);
            lane.trim(idx, chain)
        });
    }

    /// Returns the fronts of the copied stripes by their ids, and that of the unit's own stripes under `None`.
    fn fronts(&self) -> BTreeMap<Option<u64>, Front> {
        let own = Front::of(self.stamps.runs(), self.trim_lsn, self.cuts.heard.next_lsn);
        let copies = self.copies.with_ends().map(|(id, last_lsn, runs)| {
            let front = Front::of(runs, self.trim_lsn, last_lsn + 1);
            (Some(id), front)
        });
        copies.chain([(None, own)]).collect()
    }

    /// Uses the answers of other units about the first LSNs after the trim that are not known here. If this unit
    /// lacks a lane's records there, the lane begins where it does on the other units. This does not apply if the
    /// unit has records of the lane between the trim and that place. Later, only frames that lead to a cut are
    /// accepted from them (LOG-U4).
    pub(super) fn trim_as_given(
        &mut self,
        unknown: &Unknown,
        runs: &[(u64, u64, u64)],
        until: u64,
    ) {
        let begin = unknown.lsns.start;
        if begin < self.trim_lsn {
            return;
        }
        let copied = unknown.copied.and_then(|id| self.stripe(id)?.last_lsn);
        let end_lsn = copied.map_or(self.cuts.heard.next_lsn, |last| last + 1);
        let mut first = BTreeMap::new();
        for (lane, first_lsn, from_idx) in runs.iter().filter(|(_, lsn, _)| *lsn < until) {
            let known = first.entry(*lane).or_insert((*first_lsn, *from_idx));
            *known = (*known).min((*first_lsn, *from_idx));
        }
        let known = match unknown.copied {
            Some(id) => self.copies.runs(id),
            None => Some(self.stamps.runs()),
        };
        let known = known.map_or(&[][..], |runs| runs.from(self.trim_lsn));
        let before = known.iter().filter(|run| run.first_lsn < begin);
        let before: BTreeSet<u64> = before.map(|run| run.lane).collect();
        let whole = until >= end_lsn;
        let meant = self.lanes.iter();
        let meant = meant.filter(|(_, lane)| self.copied_of(lane) == unknown.copied);
        let meant = meant.filter(|(id, _)| !before.contains(id));
        let begins = meant.filter_map(|(id, lane)| {
            let given = first.get(&id).map(|(_, from_idx)| *from_idx);
            let idx = given.or(whole.then_some(lane.cut_idx()))?;
            lane.lacks_before(idx).then_some((id, idx))
        });
        let begins: Vec<(u64, u64)> = begins.collect();
        begins
            .into_iter()
            .for_each(|(id, idx)| self.begin_lane_at(id, idx));
    }

    /// Forgets lanes whose cut records are all trimmed.
    fn forget_lanes(&mut self, is_over: impl Fn(u64, &Lane) -> bool) {
        let notes = self.lanes.remove(is_over);
        self.notes.extend(notes);
    }

    /// Forgets lanes that the sequencer no longer lists: they were sealed and trimmed while this unit was away. The
    /// lane with the largest id is always listed. So a lane with a larger id is new, and the sequencer does not know
    /// it yet.
    pub(super) fn forget_unlisted(&mut self, base: &v1::Base) {
        let largest = base.lanes.iter().map(|lane| lane.lane).max().unwrap_or(0);
        let listed = |id: u64| {
            base.lanes
                .binary_search_by_key(&id, |lane| lane.lane)
                .is_ok()
        };
        let over =
            |id: u64, lane: &v1::LaneState| lane.lane == id && is_trimmed(lane, base.trim_lsn);
        self.forget_lanes(|id, _| {
            let trimmed = base.lanes.iter().any(|lane| over(id, lane));
            trimmed || (id < largest && !listed(id))
        });
    }

    /// LOG-I15: trimmed records have their own answer.
    pub(crate) fn trimmed_refusal(&self, what: &str) -> Refusal {
        let trim_lsn = self.trim_lsn;
        let why = format!("the log begins at LSN {trim_lsn}");
        Refusal::new(Code::Trimmed, what, why).at(trim_lsn)
    }

    /// Notes that the stream has reached this position: at the start, and at the begin of each round.
    pub(crate) fn passes(&mut self, position: u64) {
        self.release.passes(position);
    }

    /// Notes a stamp in the stream, after every position that was passed before.
    pub(crate) fn stamped(&mut self, stamp: &Stamp) {
        self.release.stamped(stamp);
    }

    /// Returns the position of the stream below which no frame and no stamp is needed. `end`: the end of the stream.
    pub(crate) fn needed_from(&self, end: u64) -> u64 {
        #[cfg(test)]
        if RELEASES_ALL.get() {
            return end;
        }
        let lanes = self.lanes.iter();
        let frames = lanes.filter_map(|(_, lane)| lane.lowest_position()).min();
        let stamps = self.release.stamps_needed_from(self.trim_lsn);
        frames.unwrap_or(end).min(stamps).min(end)
    }

    /// Queues the notes that must be durable before anything below [`Unit::needed_from`] is released: where every
    /// lane begins, and how far this unit has stamped (LOG-U9).
    pub(crate) fn note_begins(&mut self) {
        for (id, lane) in self.lanes.iter() {
            let begin_idx = lane.begin_idx();
            self.notes.push(Note::Begin(BeginNote {
                lane: id,
                stripe: lane.stripe,
                begin_idx,
                chain: lane.begin_chain_at(begin_idx),
            }));
        }
        let Some(last) = self.stamps.last_synced() else {
            return;
        };
        self.notes.push(Note::Stamp(Stamp {
            cut_seq: last.cut_seq,
            raft_index: last.raft_index,
            log_time_us: 0,
            known_from_lsn: last.lsn + 1,
            next_lsn: last.lsn + 1,
            previous_cut_seq: 0,
            runs: Vec::new(),
        }));
    }

    /// Notes that the stream was released up to here.
    pub(crate) fn released(&mut self, start: u64) {
        self.release.released(start);
    }
}

/// Returns whether a sealed lane is completely trimmed.
pub(super) fn is_trimmed(lane: &v1::LaneState, trim_lsn: u64) -> bool {
    lane.sealed && lane.end_lsn > 0 && lane.end_lsn <= trim_lsn
}

#[cfg(test)]
thread_local! {
    /// The intentional defect: releases everything that is not being written.
    pub(crate) static RELEASES_ALL: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}
