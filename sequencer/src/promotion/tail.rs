//! Finds the records above the stamps that may have been acknowledged, and places them after the stamped end.
use super::{Findings, Merged};
use crate::order::Order;
use dfs_wire::frame::chain_halves;
use dfs_wire::v1;
use std::collections::{BTreeMap, BTreeSet};

type Lanes<'a> = BTreeMap<u64, Merged<'a>>;

impl Findings {
    pub(super) fn find_tail(&mut self, order: &Order, lanes: &Lanes<'_>) {
        self.tail = self.place(order, lanes);
        let next_lsn = self.next_lsn().max(order.next_lsn);
        self.find_terms(lanes);
        self.end_later_lanes(order, lanes);
        if !self.ended.is_empty() {
            self.tail = self.place(order, lanes);
        }
        self.lost_records = next_lsn - self.next_lsn();
    }

    /// Finds the terms whose first record may get another LSN. A term is named by this LSN, so all records that need
    /// the term would be void, or halt the materializers. If only one lane has records here, all of them keep their LSNs.
    fn find_terms(&mut self, lanes: &Lanes<'_>) {
        if self.tail.len() < 2 && self.needed.is_empty() {
            return;
        }
        for run in &self.tail {
            let found = lanes[&run.lane].found.iter();
            let terms = found.flat_map(|lane| lane.terms.range(self.stamped_end..));
            for (term, idx) in terms.filter(|(_, idx)| **idx < run.to_idx) {
                self.terms.insert(*term);
                let end = self.ended.entry(run.lane).or_insert(*idx);
                *end = (*end).min(*idx);
            }
        }
    }

    /// If the last records of a lane are lost, later lanes of its owner get no more records. They continue the count of
    /// frames, and a gap in it halts the materializers (FOLD-X5).
    fn end_later_lanes(&mut self, order: &Order, lanes: &Lanes<'_>) {
        let mut ended = BTreeSet::new();
        for (id, row) in &order.lanes {
            let owner = (row.owner_node, row.owner_incarnation);
            if ended.contains(&owner) {
                self.ended.insert(*id, 0);
                continue;
            }
            let mut tail = self.tail.iter();
            let placed = tail.find(|run| run.lane == *id).map(|run| run.to_idx);
            let cut_idx = lanes.get(id).map_or(0, |merged| merged.cut_idx);
            let is_short = placed.unwrap_or(cut_idx) < row.length;
            let is_lost = row.sealed && row.end_lsn > self.stamped_end && is_short;
            if is_lost || self.ended.contains_key(id) {
                ended.insert(owner);
            }
        }
    }

    fn place(&self, order: &Order, lanes: &Lanes<'_>) -> Vec<v1::CutLane> {
        let known = lanes.iter();
        let known = known.filter_map(|(id, merged)| Some((id, merged, order.lanes.get(id)?)));
        let runs = known.filter_map(|(id, merged, row)| {
            let stripe = order.stripes.get(&row.stripe);
            let quorum = stripe.map_or(1, |stripe| stripe.write_quorum as usize);
            let away = stripe.map_or(0, |stripe| {
                let away = |unit: &&u64| !self.present.contains(unit);
                stripe.units.iter().filter(away).count()
            });
            let copies = quorum.saturating_sub(away).max(1);
            let length = row.sealed.then_some(row.length);
            let length = length.into_iter().chain(self.ended.get(id).copied()).min();
            let (to_idx, chain) = merged.end(length, copies)?;
            let (chain_high, chain_low) = chain_halves(chain);
            Some(v1::CutLane {
                lane: *id,
                from_idx: merged.cut_idx,
                to_idx,
                chain_high,
                chain_low,
            })
        });
        let mut runs: Vec<v1::CutLane> = runs.collect();
        // Records of shard 0, such as locks, can make those of other shards void, but not the other way round.
        runs.sort_by_key(|run| lanes[&run.lane].found.iter().all(|lane| lane.shard == 0));
        runs
    }
}

impl Merged<'_> {
    /// Returns the last frame end above the cut that this many units have with the same chain.
    fn end(&self, final_length: Option<u64>, copies: usize) -> Option<(u64, u128)> {
        let mut counts: BTreeMap<(u64, u128), usize> = BTreeMap::new();
        for lane in &self.found {
            // A unit that lags counts only if its frames lead to the cut.
            let cut = (self.cut_idx, self.cut_chain.unwrap_or_default());
            let leads = lane.cut_idx == self.cut_idx || lane.ends.contains(&cut);
            let ends = lane.ends.iter().filter(|end| leads && end.0 > self.cut_idx);
            ends.for_each(|end| *counts.entry(*end).or_default() += 1);
        }
        let is_meant = |idx: u64| final_length.is_none_or(|length| idx <= length);
        let ends = counts.into_iter().rev();
        let mut ends = ends.filter(|((idx, _), count)| is_meant(*idx) && *count >= copies);
        ends.next().map(|(end, _)| end)
    }
}
