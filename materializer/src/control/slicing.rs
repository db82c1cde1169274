//! Decides where slices begin, and which materializers store them (FOLD-D6).
mod racks;

use crate::state::slices;
use crate::view::Keyspace;
use bytes::Bytes;
use dfs_wire::v1;
use racks::Racks;
use std::collections::BTreeMap;

/// With this many slices for each node, their shares differ by little.
const SLICES_PER_NODE: u64 = 8;
/// Limits the map to about 1,000 slices, which fit into one record with the longest names.
const NODES_COUNTED_MAX: u64 = 64;
/// A restart of a machine takes less time, and so moves nothing.
const AWAY_US: u64 = 300_000_000;
/// A slice without a running node is given to others sooner. A restart of a process takes less time.
const ALL_AWAY_US: u64 = 10_000_000;

/// Consecutive entries, and their size.
#[derive(Clone, Debug)]
pub(crate) struct Piece {
    pub(crate) first_key: Bytes,
    pub(crate) bytes: u64,
}

/// A replica that can store slices.
#[derive(Clone, Debug)]
pub(crate) struct Node {
    pub(crate) id: u64,
    pub(crate) rack: String,
    /// For how long it has been away, or unable to write.
    pub(crate) away_us: Option<u64>,
}

pub(crate) fn total_bytes(map: &v1::SliceMap) -> u64 {
    map.slices.iter().map(|it| it.bytes).sum()
}

/// Returns the size that slices should have.
pub(crate) fn aim(total_bytes: u64, nodes: usize) -> u64 {
    (total_bytes / (SLICES_PER_NODE * (nodes as u64).clamp(1, NODES_COUNTED_MAX))).max(1)
}

pub(crate) fn is_too_large(bytes: u64, aim: u64) -> bool {
    bytes > 2 * aim
}

/// Splits the slices that have grown, and merges small neighbours. `pieces` has those of each slice.
pub(crate) fn resize(map: &mut v1::SliceMap, pieces: &[Vec<Piece>], nodes: usize) {
    let total: u64 = pieces.iter().flatten().map(|it| it.bytes).sum();
    let aim = aim(total, nodes);
    let before = std::mem::take(&mut map.slices).into_iter().zip(pieces);
    for slice in before.flat_map(|(slice, pieces)| split(slice, pieces, aim)) {
        match map.slices.last_mut() {
            Some(last) if last.bytes + slice.bytes < aim => {
                if slice.bytes > last.bytes {
                    last.node_ids = slice.node_ids;
                }
                last.bytes += slice.bytes;
            }
            _ => map.slices.push(slice),
        }
    }
}

/// The parts keep the nodes of the slice, so a split moves nothing by itself.
fn split(slice: v1::Slice, pieces: &[Piece], aim: u64) -> Vec<v1::Slice> {
    let is_large = is_too_large(pieces.iter().map(|it| it.bytes).sum(), aim);
    let (mut parts, mut part) = (Vec::new(), v1::Slice { bytes: 0, ..slice });
    for piece in pieces {
        if is_large && part.bytes >= aim && slices::is_entry(Keyspace::Head, &piece.first_key) {
            parts.push(part.clone());
            (part.first_key, part.bytes) = (piece.first_key.clone(), 0);
        }
        part.bytes += piece.bytes;
    }
    parts.push(part);
    parts
}

/// The bytes that each running node is to store.
type Shares = BTreeMap<u64, u64>;

/// Gives each slice its number of nodes, spreads them over the racks, and evens their shares out.
pub(crate) fn assign(map: &mut v1::SliceMap, nodes: &[Node]) {
    let running = nodes.iter().filter(|it| it.away_us.is_none());
    let mut shares: Shares = running.map(|it| (it.id, 0)).collect();
    for slice in &mut map.slices {
        let limit_us = match slice.node_ids.iter().any(|id| shares.contains_key(id)) {
            true => AWAY_US,
            false => ALL_AWAY_US,
        };
        let stays = |it: &&Node| it.away_us.is_none_or(|us| us < limit_us);
        slice
            .node_ids
            .retain(|id| nodes.iter().filter(stays).any(|it| it.id == *id));
        for id in &slice.node_ids {
            shares.entry(*id).and_modify(|share| *share += slice.bytes);
        }
    }
    let racks = Racks::of(nodes);
    for slice in &mut map.slices {
        set_copies(slice, map.copies as usize, &mut shares, &racks);
    }
    for slice in &mut map.slices {
        while let Some((from, to)) = racks.spreading(slice, &shares) {
            hand_over(slice, from, to, &mut shares);
        }
    }
    while move_one(&mut map.slices, &mut shares, &racks).is_some() {}
    map.slices
        .iter_mut()
        .for_each(|it| it.node_ids.sort_unstable());
}

fn set_copies(slice: &mut v1::Slice, copies: usize, shares: &mut Shares, racks: &Racks<'_>) {
    let share_of = |id: &u64| shares.get(id).copied().unwrap_or(u64::MAX);
    // The newest node comes first among equal ones, because the oldest is usually the primary.
    let mut others: Vec<u64> = shares.keys().rev().copied().collect();
    others.retain(|id| !slice.node_ids.contains(id));
    others.sort_by_key(share_of);
    slice.node_ids.sort_by_key(share_of);
    let running = slice.node_ids.partition_point(|id| shares.contains_key(id));
    racks.put_distinct_first(&mut slice.node_ids[..running]);
    for id in slice.node_ids.split_off(copies.min(slice.node_ids.len())) {
        shares.entry(id).and_modify(|share| *share -= slice.bytes);
    }
    for id in others.into_iter().take(copies - slice.node_ids.len()) {
        shares.entry(id).and_modify(|share| *share += slice.bytes);
        slice.node_ids.push(id);
    }
}

/// Moves a slice from a full node to an empty one, unless that one would become the fuller.
fn move_one(slices: &mut [v1::Slice], shares: &mut Shares, racks: &Racks<'_>) -> Option<()> {
    racks
        .uneven_pairs(shares)
        .into_iter()
        .find_map(|(from, to)| {
            let (most, least) = (shares[&from], shares[&to]);
            let is_overfull = racks::is_overfull(most, shares);
            let fitting = slices.iter_mut().filter(|it| {
                (1..=(most - least) / 2).contains(&it.bytes)
                    && it.node_ids.contains(&from)
                    && !it.node_ids.contains(&to)
                    && (is_overfull || racks.stays_spread(it, from, to))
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

#[cfg(test)]
mod tests {
    use super::{ALL_AWAY_US, AWAY_US, Node, Piece, assign, resize};
    use crate::state::{keys, slices};
    use dfs_wire::v1;

    fn running(count: usize) -> Vec<Node> {
        in_racks(&"a".repeat(count))
    }

    /// Each letter is the rack of a node.
    fn in_racks(racks: &str) -> Vec<Node> {
        let node = |(id, rack): (u64, char)| Node {
            id,
            rack: rack.into(),
            away_us: None,
        };
        (1..).zip(racks.chars()).map(node).collect()
    }

    /// Arranges one directory that has these names of 100 bytes each.
    fn arrange(map: &mut v1::SliceMap, names: std::ops::Range<u32>, nodes: &[Node]) {
        let pieces = names.map(|name| Piece {
            first_key: keys::entry(0, 7, format!("{name:05}").as_bytes()).into(),
            bytes: 100,
        });
        let within = |(keys, _): (crate::view::Keys, _)| {
            pieces
                .clone()
                .filter(|it| keys.contains(&it.first_key))
                .collect()
        };
        let pieces: Vec<_> = slices::with_keys(map).map(within).collect();
        resize(map, &pieces, nodes.len());
        assign(map, nodes);
    }

    fn arranged(copies: u32, nodes: &[Node]) -> v1::SliceMap {
        let mut map = v1::SliceMap {
            copies,
            slices: vec![v1::Slice::default()],
            ..v1::SliceMap::default()
        };
        arrange(&mut map, 0..960, nodes);
        map
    }

    fn share(map: &v1::SliceMap, node: u64) -> u64 {
        let own = map.slices.iter().filter(|it| it.node_ids.contains(&node));
        own.map(|it| it.bytes).sum()
    }

    #[test]
    fn a_new_node_takes_its_share_and_nothing_else_moves() {
        let before = arranged(2, &running(3));
        assert_eq!([1, 2, 3].map(|node| share(&before, node)), [64_000; 3]);
        let mut map = before.clone();
        arrange(&mut map, 0..960, &running(3));
        assert_eq!(map, before);
        arrange(&mut map, 0..960, &running(4));
        assert_eq!([1, 2, 3, 4].map(|node| share(&map, node)), [48_000; 4]);
        assert_eq!((96_000.0 * slices::average_share(&map)) as u64, 48_000);
        for (old, new) in before.slices.iter().zip(&map.slices) {
            assert!(
                new.node_ids
                    .iter()
                    .all(|id| *id == 4 || old.node_ids.contains(id))
            );
        }
    }

    #[test]
    fn copies_move_to_different_racks_and_then_stay() {
        for racks in ["aabb", "abab", "aab", "aabbcc", "aaabbb", "aaabb"] {
            let (nodes, mut map) = (in_racks(racks), arranged(2, &running(racks.len())));
            assign(&mut map, &nodes);
            for slice in &map.slices {
                let [one, other] = [0, 1].map(|it| &nodes[slice.node_ids[it] as usize - 1].rack);
                assert_ne!(one, other, "{racks}");
            }
            assert!(share(&map, 1).abs_diff(share(&map, 2)) < 8_000, "{racks}");
            let settled = map.clone();
            assign(&mut map, &nodes);
            assert_eq!(map, settled, "{racks}");
        }
    }

    #[test]
    fn fewer_copies_keep_both_racks_and_a_rack_that_is_away_keeps_its_slices() {
        let mut nodes = in_racks("aabb");
        let mut map = arranged(3, &nodes);
        map.copies = 2;
        assign(&mut map, &nodes);
        assert!(
            map.slices
                .iter()
                .all(|it| matches!(it.node_ids[..], [1 | 2, 3 | 4]))
        );
        let before = map.clone();
        nodes[2..]
            .iter_mut()
            .for_each(|it| it.away_us = Some(AWAY_US - 1));
        assign(&mut map, &nodes);
        assert_eq!(map, before);
    }

    #[test]
    fn the_only_node_of_a_rack_does_not_store_the_whole_tree() {
        let nodes = in_racks("baaaaaaa");
        assert_eq!(share(&arranged(2, &nodes), 1), 36_000);
        let mut grown = arranged(2, &nodes[..2]);
        arrange(&mut grown, 0..960, &nodes);
        assert_eq!(share(&grown, 1), 42_000);
    }

    #[test]
    fn the_number_of_slices_stays_bounded_while_names_come_and_go() {
        let mut map = arranged(1, &running(3));
        for step in 1..20 {
            arrange(&mut map, step * 300..step * 300 + 960, &running(3));
            assert!((12..=49).contains(&map.slices.len()), "{map:?}");
            assert!(map.slices[0].first_key.is_empty());
            assert!(map.slices.is_sorted_by(|a, b| a.first_key < b.first_key));
            assert!((1..=3).all(|node| share(&map, node) < 40_000), "{map:?}");
        }
    }

    #[test]
    fn a_node_that_is_away_loses_its_slices_sooner_if_it_has_the_only_copy() {
        for (copies, limit_us) in [(2, AWAY_US), (1, ALL_AWAY_US)] {
            let mut nodes = running(3);
            let before = arranged(copies, &nodes);
            let mut map = before.clone();
            nodes[2].away_us = Some(limit_us - 1);
            assign(&mut map, &nodes);
            assert_eq!(map, before);
            nodes[2].away_us = Some(limit_us);
            assign(&mut map, &nodes);
            assert_eq!(share(&map, 3), 0);
            assert!(
                map.slices
                    .iter()
                    .all(|it| it.node_ids.len() == copies as usize)
            );
        }
    }
}
