//! Says where a slice may move: to disks with space, and into further racks as far as the shares stay similar (FOLD-D6).
use super::{Node, Shares, average};
use dfs_wire::v1;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

pub(super) struct Places<'a> {
    nodes: BTreeMap<u64, &'a Node>,
}

/// Returns whether a node is full enough to give slices to any rack. The limit is above that of `spreading`, so no slice
/// moves back and forth.
pub(super) fn is_overfull(share: u64, shares: &Shares) -> bool {
    share > average(shares) * 7 / 4
}

impl<'a> Places<'a> {
    pub(super) fn of(nodes: &'a [Node]) -> Places<'a> {
        Places {
            nodes: nodes.iter().map(|it| (it.id, it)).collect(),
        }
    }

    fn rack(&self, node: u64) -> &'a str {
        &self.nodes[&node].rack
    }

    pub(super) fn has_space(&self, node: u64) -> bool {
        self.nodes.get(&node).is_none_or(|it| !it.has_full_disk)
    }

    /// Counts the copies of a slice in the rack of a node.
    fn copies_near(&self, slice: &v1::Slice, node: u64) -> usize {
        let racks = slice.node_ids.iter().map(|id| self.rack(*id));
        racks.filter(|rack| *rack == self.rack(node)).count()
    }

    /// Returns a move that brings a slice into a further rack. The last node gives it up, because that one is the fullest, or
    /// does not have it yet. Without the limit, the only node of a rack would store the whole tree.
    pub(super) fn spreading(&self, slice: &v1::Slice, shares: &Shares) -> Option<(u64, u64)> {
        let from = slice
            .node_ids
            .iter()
            .rfind(|id| self.copies_near(slice, **id) > 1)?;
        let elsewhere = shares
            .iter()
            .filter(|(id, _)| self.has_space(**id) && self.copies_near(slice, **id) == 0);
        let (to, share) = elsewhere.min_by_key(|(_, share)| **share)?;
        (share + slice.bytes <= average(shares) * 3 / 2).then_some((*from, *to))
    }

    /// Moves the further nodes of each rack to the end, where nodes are dropped first.
    pub(super) fn put_distinct_first(&self, nodes: &mut [u64]) {
        let mut seen = BTreeSet::new();
        let (first, further): (Vec<u64>, _) =
            nodes.iter().partition(|id| seen.insert(self.rack(**id)));
        nodes.copy_from_slice(&[first, further].concat());
    }

    /// Returns whether a slice is in as many racks after a move as before.
    pub(super) fn stays_spread(&self, slice: &v1::Slice, from: u64, to: u64) -> bool {
        self.rack(from) == self.rack(to)
            || self.copies_near(slice, from) > 1
            || self.copies_near(slice, to) == 0
    }

    /// Pairs the fullest node of each rack with the emptiest one of each, the largest difference first.
    pub(super) fn uneven_pairs(&self, shares: &Shares) -> Vec<(u64, u64)> {
        let mut rising = Vec::from_iter(shares.keys().copied());
        rising.sort_by_key(|id| shares[id]);
        let (mut fullest, mut emptiest) = (BTreeMap::new(), BTreeMap::new());
        for id in rising {
            fullest.insert(self.rack(id), id);
            if self.has_space(id) {
                emptiest.entry(self.rack(id)).or_insert(id);
            }
        }
        let all = fullest
            .values()
            .flat_map(|from| emptiest.values().map(|to| (*from, *to)));
        let mut pairs = Vec::from_iter(all.filter(|(from, to)| shares[from] > shares[to]));
        pairs.sort_by_cached_key(|(from, to)| Reverse(shares[from] - shares[to]));
        pairs
    }
}
