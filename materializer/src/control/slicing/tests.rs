//! Arranges the slices of modelled trees, and counts the bytes that have to move.
use super::{ALL_AWAY_US, AWAY_US, Measurement, Node, Piece, assign, ranges_to_measure, resize};
use crate::slices::Writes;
use crate::state::{keys, slices};
use crate::view::Keys;
use bytes::Bytes;
use dfs_wire::v1;
use std::collections::BTreeSet;
use xxhash_rust::xxh3::xxh3_64;

const FILE_BYTES: u64 = 100;

fn running(count: usize) -> Vec<Node> {
    in_racks(&"a".repeat(count))
}

/// Each letter is the rack of a node.
fn in_racks(racks: &str) -> Vec<Node> {
    let node = |(id, rack): (u64, char)| Node {
        id,
        rack: rack.into(),
        away_us: None,
        has_full_disk: false,
    };
    (1..).zip(racks.chars()).map(node).collect()
}

fn key(directory: u64, name: u64) -> Bytes {
    keys::entry(0, directory, format!("{name:05}").as_bytes()).into()
}

/// `written` has the files that were written since the last measurement.
fn measured(
    map: &v1::SliceMap,
    files: &BTreeSet<Bytes>,
    written: &BTreeSet<Bytes>,
) -> Vec<Measurement> {
    let piece = |key: &Bytes, bytes| Piece {
        first_key: key.clone(),
        bytes,
    };
    let measure = |(keys, _): (Keys, _)| {
        let written = written.range(keys.clone());
        let writes = written.clone().next_back().map(|key| Writes {
            highest_key: key.clone(),
            bytes: written.count() as u64 * FILE_BYTES,
        });
        let mut pieces = Vec::new();
        for range in ranges_to_measure(&keys, writes.as_ref()) {
            pieces.push(piece(&range.start, 0));
            pieces.extend(files.range(range).map(|key| piece(key, FILE_BYTES)));
        }
        Measurement { pieces, writes }
    };
    slices::with_keys(map).map(measure).collect()
}

/// Makes one round of the primary.
fn arrange_files(
    map: &mut v1::SliceMap,
    files: &BTreeSet<Bytes>,
    written: &BTreeSet<Bytes>,
    nodes: &[Node],
) {
    resize(map, &measured(map, files, written), nodes);
    assign(map, nodes);
}

/// Arranges one directory that has these names.
fn arrange(map: &mut v1::SliceMap, names: std::ops::Range<u64>, nodes: &[Node]) {
    let files = names.map(|name| key(7, name)).collect();
    arrange_files(map, &files, &BTreeSet::new(), nodes);
}

fn unassigned(copies: u32) -> v1::SliceMap {
    v1::SliceMap {
        copies,
        slices: vec![v1::Slice::default()],
        ..v1::SliceMap::default()
    }
}

fn arranged(copies: u32, nodes: &[Node]) -> v1::SliceMap {
    let mut map = unassigned(copies);
    arrange(&mut map, 0..960, nodes);
    map
}

fn holders<'a>(map: &'a v1::SliceMap, key: &Bytes) -> &'a [u64] {
    &map.slices[map.slices.partition_point(|it| it.first_key <= key) - 1].node_ids
}

/// Adds 2,400 files with two copies in small rounds. Returns the map, and how many percent of all copies were moved.
fn grown(nodes: &[Node], key_of: fn(u64) -> Bytes) -> (v1::SliceMap, usize) {
    let (mut map, mut files, mut moved) = (unassigned(2), BTreeSet::new(), 0);
    for round in 0..300 {
        let written: BTreeSet<_> = (round * 8..round * 8 + 8).map(key_of).collect();
        files.extend(written.iter().cloned());
        let before = map.clone();
        arrange_files(&mut map, &files, &written, nodes);
        assert!(map.slices.len() <= 16 * nodes.len());
        assert!(map.slices.is_sorted_by(|a, b| a.first_key < b.first_key));
        assert!(map.slices.iter().all(|it| it.node_ids.len() == 2));
        for key in &files {
            let had = holders(&before, key);
            moved += holders(&map, key)
                .iter()
                .filter(|id| !had.contains(id))
                .count();
        }
    }
    (map, moved * 100 / (2 * files.len()))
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

#[test]
fn a_full_disk_keeps_its_slices_and_gets_others_only_if_no_other_node_can() {
    let mut nodes = running(4);
    let before = arranged(2, &nodes);
    let mut map = before.clone();
    nodes[3].has_full_disk = true;
    assign(&mut map, &nodes);
    assert_eq!(map, before);

    nodes.remove(0);
    assign(&mut map, &nodes);
    assert_eq!(share(&map, 4), share(&before, 4));
    assert!(map.slices.iter().all(|it| it.node_ids.len() == 2));

    nodes.remove(0);
    assign(&mut map, &nodes);
    assert_eq!(share(&map, 4), super::total_bytes(&map));
}

#[test]
fn a_full_disk_without_slices_gets_none_during_a_restart_or_before_a_node_with_space() {
    let mut nodes = in_racks("aabb");
    let before = arranged(2, &nodes[..2]);
    let mut map = before.clone();
    (nodes[2].has_full_disk, nodes[3].has_full_disk) = (true, true);
    for away_us in [None, Some(ALL_AWAY_US)] {
        nodes[0].away_us = away_us;
        assign(&mut map, &nodes);
        assert_eq!(map, before);
    }
    map.slices[0].node_ids.clear();
    assign(&mut map, &nodes);
    assert!(map.slices[0].node_ids.contains(&2), "{map:?}");
}

#[test]
fn a_tail_leaves_a_full_disk() {
    let files: BTreeSet<_> = (0..1140).map(|name| key(7, name)).collect();
    for full in 1..=3 {
        let mut nodes = running(3);
        let mut map = arranged(2, &nodes);
        nodes[full as usize - 1].has_full_disk = true;
        let measurements = measured(&map, &files, &[key(7, 1139)].into());
        resize(&mut map, &measurements, &nodes);
        assert!(!holders(&map, &key(8, 0)).contains(&full), "{map:?}");
    }
}

#[test]
fn most_new_files_stay_where_they_were_written() {
    let new_directories = |file| key(1 + file / 20, file);
    let rising_names = |file| key(1, file);
    let three_directories = |file| key(1 + file % 3, file);
    let random_names = |file: u64| key(1 + file % 3, xxh3_64(&file.to_le_bytes()));
    let loads: [fn(u64) -> Bytes; _] = [
        new_directories,
        rising_names,
        three_directories,
        random_names,
    ];
    for (place, load) in loads.into_iter().enumerate() {
        let (map, moved_percent) = grown(&in_racks("aabbcc"), load);
        // Most of these moves happen in the first rounds, in which the tree is too small for tails.
        assert!(moved_percent <= 20, "load {place}: {moved_percent} %");
        let limit = 2400 * FILE_BYTES / 3 * 6 / 5;
        assert!((1..=6).all(|node| share(&map, node) <= limit), "{map:?}");
    }
}

#[test]
fn a_tail_goes_to_other_nodes_unless_one_restarts() {
    let files: BTreeSet<_> = (0..1140).map(|name| key(7, name)).collect();
    let tail = key(8, 0);
    for (away_us, moves) in [(None, true), (Some(0), false)] {
        let mut nodes = running(4);
        let before = arranged(2, &nodes);
        let mut map = before.clone();
        nodes[0].away_us = away_us;
        let measurements = measured(&map, &files, &[key(7, 1139)].into());
        resize(&mut map, &measurements, &nodes);
        let has_moved = |key| holders(&map, key) != holders(&before, key);
        assert_eq!(has_moved(&tail), moves);
        assert!(!files.iter().any(has_moved));
    }
}

#[test]
fn shares_are_evened_out_only_if_one_is_far_from_the_average() {
    for (racks, copies, added_bytes, moves) in [
        ("aaaa", 1, 5_000, false),
        ("aaaa", 1, 8_000, true),
        ("aab", 2, 10_000, false),
        ("aab", 2, 20_000, true),
    ] {
        let nodes = in_racks(racks);
        let mut map = arranged(copies, &nodes);
        map.slices[0].bytes += added_bytes;
        let before = map.clone();
        assign(&mut map, &nodes);
        assert_eq!(map != before, moves, "{racks} {added_bytes}");
    }
}
