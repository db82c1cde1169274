//! Decides where slices begin, and which materializers store them (FOLD-D6).
mod bounds;
mod places;

#[cfg(test)]
mod tests;

pub(crate) use bounds::{Measurement, Piece, aim, is_too_large, ranges_to_measure, resize};

use dfs_wire::v1;
use places::Places;
use std::collections::BTreeMap;

/// A restart of a machine takes less time, and so moves nothing.
const AWAY_US: u64 = 300_000_000;
/// A slice without a running node is given to others sooner. A restart of a process takes less time.
const ALL_AWAY_US: u64 = 10_000_000;

/// A replica that can store slices.
#[derive(Clone, Debug)]
pub(crate) struct Node {
    pub(crate) id: u64,
    pub(crate) rack: String,
    /// For how long it has been away, or unable to write.
    pub(crate) away_us: Option<u64>,
    /// It loads nothing. It keeps its slices, because otherwise it would have space again, and get them back.
    pub(crate) has_full_disk: bool,
}

pub(crate) fn total_bytes(map: &v1::SliceMap) -> u64 {
    map.slices.iter().map(|it| it.bytes).sum()
}

/// The bytes that each running node is to store.
type Shares = BTreeMap<u64, u64>;

fn empty_shares(nodes: &[Node]) -> Shares {
    let running = nodes.iter().filter(|it| it.away_us.is_none());
    running.map(|it| (it.id, 0)).collect()
}

fn add_share(shares: &mut Shares, node_ids: &[u64], bytes: u64) {
    for id in node_ids {
        shares.entry(*id).and_modify(|share| *share += bytes);
    }
}

fn average(shares: &Shares) -> u64 {
    let total: u64 = shares.values().sum();
    total.div_ceil(shares.len().max(1) as u64)
}

/// The shares of two nodes.
#[derive(Clone, Copy)]
struct Gap {
    most: u64,
    least: u64,
}

impl Gap {
    /// The slices that receive new files go from node to node, so each node is a little ahead or behind for a while. In racks
    /// of different sizes, all shares may be far from the average.
    fn is_too_wide(self, average: u64) -> bool {
        let tolerance = average / 5;
        let is_far_off = |share: u64| share.abs_diff(average) > tolerance;
        self.most - self.least > tolerance && (is_far_off(self.most) || is_far_off(self.least))
    }
}

/// Gives each slice its number of nodes, spreads them over the racks, and evens their shares out if they differ much.
pub(crate) fn assign(map: &mut v1::SliceMap, nodes: &[Node]) {
    let mut shares = empty_shares(nodes);
    for slice in &mut map.slices {
        let limit_us = match slice.node_ids.iter().any(|id| shares.contains_key(id)) {
            true => AWAY_US,
            false => ALL_AWAY_US,
        };
        let stays = |it: &&Node| it.away_us.is_none_or(|us| us < limit_us);
        slice
            .node_ids
            .retain(|id| nodes.iter().filter(stays).any(|it| it.id == *id));
        add_share(&mut shares, &slice.node_ids, slice.bytes);
    }
    let places = Places::of(nodes);
    for slice in &mut map.slices {
        set_copies(slice, map.copies as usize, &mut shares, &places);
    }
    for slice in &mut map.slices {
        spread(slice, &mut shares, &places);
    }
    let average = average(&shares);
    if move_one(&mut map.slices, &mut shares, &places, |it| {
        it.is_too_wide(average)
    })
    .is_some()
    {
        while move_one(&mut map.slices, &mut shares, &places, |_| true).is_some() {}
    }
    map.slices
        .iter_mut()
        .for_each(|it| it.node_ids.sort_unstable());
}

fn set_copies(slice: &mut v1::Slice, copies: usize, shares: &mut Shares, places: &Places<'_>) {
    let rank = |id: &u64| match shares.get(id) {
        Some(share) => (!places.has_space(*id), *share),
        None => (true, u64::MAX),
    };
    // The newest node comes first among equal ones, because the oldest is usually the primary.
    let mut others: Vec<u64> = shares.keys().rev().copied().collect();
    others.retain(|id| !slice.node_ids.contains(id));
    others.sort_by_key(rank);
    slice.node_ids.sort_by_key(rank);
    let running = slice.node_ids.partition_point(|id| shares.contains_key(id));
    places.put_distinct_first(&mut slice.node_ids[..running]);
    for id in slice.node_ids.split_off(copies.min(slice.node_ids.len())) {
        shares.entry(id).and_modify(|share| *share -= slice.bytes);
    }
    for id in others.into_iter().take(copies - slice.node_ids.len()) {
        shares.entry(id).and_modify(|share| *share += slice.bytes);
        slice.node_ids.push(id);
    }
}

fn spread(slice: &mut v1::Slice, shares: &mut Shares, places: &Places<'_>) {
    while let Some((from, to)) = places.spreading(slice, shares) {
        hand_over(slice, from, to, shares);
    }
}

/// Moves a slice from a node with a large share to one with a small share, unless that would become the larger one.
fn move_one(
    slices: &mut [v1::Slice],
    shares: &mut Shares,
    places: &Places<'_>,
    is_worth_it: impl Fn(Gap) -> bool,
) -> Option<()> {
    places
        .uneven_pairs(shares)
        .into_iter()
        .find_map(|(from, to)| {
            let (most, least) = (shares[&from], shares[&to]);
            if !is_worth_it(Gap { most, least }) {
                return None;
            }
            let is_overfull = places::is_overfull(most, shares);
            let fitting = slices.iter_mut().filter(|it| {
                (1..=(most - least) / 2).contains(&it.bytes)
                    && it.node_ids.contains(&from)
                    && !it.node_ids.contains(&to)
                    && (is_overfull || places.stays_spread(it, from, to))
            });
            hand_over(fitting.max_by_key(|it| it.bytes)?, from, to, shares);
            Some(())
        })
}

fn hand_over(slice: &mut v1::Slice, from: u64, to: u64, shares: &mut Shares) {
    slice.node_ids.retain(|id| *id != from);
    slice.node_ids.push(to);
    shares.entry(from).and_modify(|share| *share -= slice.bytes);
    shares.entry(to).and_modify(|share| *share += slice.bytes);
}

/// Returns false if two maps differ only by a few percent of their sizes.
pub(crate) fn is_worth_a_record(old: &v1::SliceMap, new: &v1::SliceMap) -> bool {
    let pairs = || old.slices.iter().zip(&new.slices);
    let drift: u64 = pairs()
        .map(|(old, new)| old.bytes.abs_diff(new.bytes))
        .sum();
    old.slices.len() != new.slices.len()
        || pairs().any(|(old, new)| old.first_key != new.first_key || old.node_ids != new.node_ids)
        || drift > total_bytes(old) / 16
}
