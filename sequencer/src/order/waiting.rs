//! Sets aside the runs that only a closed stripe still needs. They are kept in its row, so that they do not delay
//! other stripes (LOG-U6). A promotion may also give such a row to an open stripe.
use crate::order::command::StripeWaits;
use crate::order::restore_unit::RESTORES_SINCE;
use crate::order::{Order, Stripe};
use dfs_wire::v1;

/// The largest number of runs in all rows together, about 60 bytes each. With the held cuts, a Base stays below half
/// of the largest message. Beyond this number, no more runs are set aside. A closed stripe has at most the runs that
/// were held when it was closed, and gets no new ones.
pub(crate) const WAITING_RUNS_MAX: usize = 65_536;

impl Stripe {
    /// Returns the row that gets all runs from this LSN on. A row from a promotion may end earlier. It keeps its runs,
    /// but must not claim that the stripe has none between.
    pub fn waiting_from(&mut self, id: u64, lsn: u64) -> &mut v1::WaitingRuns {
        let waiting = self.waiting.get_or_insert_default();
        if waiting.to_lsn < lsn {
            (waiting.stripe, waiting.from_lsn) = (id, lsn);
        }
        waiting
    }
}

impl Order {
    pub(crate) fn waiting_runs(&self) -> usize {
        let rows = self.stripes.values().filter_map(|row| row.waiting.as_ref());
        rows.map(|waiting| waiting.runs.len()).sum()
    }

    /// Returns whether the stripe waits for no unit: W units have all of the closed stripe, or all units that are not
    /// Dead have it.
    pub(crate) fn is_settled(&self, stripe: &Stripe) -> bool {
        let holds = |unit: &u64| stripe.locations.contains(unit);
        let part = stripe.units.iter().chain(&stripe.copies);
        let alive: Vec<&u64> = part.filter(|unit| self.is_alive(**unit)).collect();
        let holders = alive.iter().filter(|unit| holds(unit)).count();
        // A Dead unit may be restored, and its last records need their stamps then.
        let nobody_comes = self.format < RESTORES_SINCE || !alive.is_empty();
        let all_hold = holders == alive.len() && nobody_comes;
        stripe.closed && (holders >= stripe.write_quorum as usize || all_hold)
    }

    /// Returns the stripes whose runs of the cut are set aside when the cut is forgotten. A row that already has runs
    /// gets those of every further cut, so that it covers its stripe without a gap.
    pub(crate) fn rows_of(&self, cut: &v1::Cut, waits: &[StripeWaits]) -> Vec<u64> {
        let is_new = |id: &u64| {
            let mut waits = waits.iter();
            waits.any(|wait| wait.stripe == *id && wait.stamped_through < cut.cut_seq)
        };
        let goes_on = |row: &Stripe| row.waiting.is_some() && row.last_lsn >= cut.first_lsn;
        let rows = self.stripes.iter();
        let rows = rows.filter(|(id, row)| goes_on(row) || is_new(id));
        let rows = rows.filter(|(_, row)| !self.is_settled(row));
        rows.map(|(id, _)| *id).collect()
    }

    /// Sets aside the runs of a cut. Returns false if the cut has to stay. Runs of an open stripe are never set
    /// aside, because it keeps growing.
    pub(super) fn set_aside(&mut self, cut: &v1::Cut, waits: &[StripeWaits]) -> bool {
        let rows = self.rows_of(cut, waits);
        if rows.is_empty() {
            return true;
        }
        let all_closed = rows.iter().all(|id| self.stripes[id].closed);
        if !all_closed || self.waiting_runs() + cut.lanes.len() > WAITING_RUNS_MAX {
            return false;
        }
        for id in rows {
            let (runs, to_lsn) = self.runs_on(id, cut);
            if let Some(row) = self.stripes.get_mut(&id) {
                let waiting = row.waiting_from(id, cut.first_lsn);
                waiting.runs.extend(runs);
                waiting.to_lsn = to_lsn;
            }
        }
        true
    }

    /// Returns the runs of a cut on one stripe, and the LSN after the cut.
    fn runs_on(&self, stripe: u64, cut: &v1::Cut) -> (Vec<v1::StampedRun>, u64) {
        let mut next_lsn = cut.first_lsn;
        let mut runs = Vec::new();
        for part in &cut.lanes {
            let first_lsn = next_lsn;
            next_lsn += part.to_idx - part.from_idx;
            let lane = self.lanes.get(&part.lane);
            if lane.is_some_and(|lane| lane.stripe == stripe) {
                runs.push(v1::StampedRun {
                    lane: part.lane,
                    from_idx: part.from_idx,
                    to_idx: part.to_idx,
                    first_lsn,
                    cut_seq: cut.cut_seq,
                    log_time_us: cut.log_time_us,
                    chain_high: part.chain_high,
                    chain_low: part.chain_low,
                });
            }
        }
        (runs, next_lsn)
    }

    /// Removes the runs of stripes that no longer wait for a unit, after units or locations have changed.
    pub(super) fn settle_waiting(&mut self) {
        let rows = self.stripes.iter().filter(|(_, row)| row.waiting.is_some());
        let settled = rows.filter(|(_, row)| self.is_settled(row));
        let settled: Vec<u64> = settled.map(|(id, _)| *id).collect();
        for id in settled {
            if let Some(row) = self.stripes.get_mut(&id) {
                row.waiting = None;
            }
        }
    }

    /// Removes runs whose records are trimmed, because they need no stamps. The first remaining run shows where its
    /// lane begins.
    pub(super) fn trim_waiting(&mut self, trim_lsn: u64) {
        for row in self.stripes.values_mut() {
            let Some(waiting) = &mut row.waiting else {
                continue;
            };
            let end = |run: &v1::StampedRun| run.first_lsn + (run.to_idx - run.from_idx);
            waiting.runs.retain(|run| end(run) > trim_lsn);
            waiting.from_lsn = waiting.from_lsn.max(trim_lsn);
            if waiting.to_lsn <= trim_lsn && waiting.runs.is_empty() {
                row.waiting = None;
            }
        }
    }
}
