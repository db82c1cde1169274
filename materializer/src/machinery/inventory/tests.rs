//! Compares the merge of a section with a slow and simple comparison, and tests the sections in which a feed is read.
use std::collections::{BTreeMap, BTreeSet};

use dfs_wire::limits::disk_bytes;
use dfs_wire::v1;
use dfs_wire::v1::ExtentState::{self, Damaged, Held};
use proptest::prelude::{Strategy, any, prop_assert_eq, proptest};

use super::compare::{Difference, Disputed, compare, disputed};
use super::comparisons::{Comparison, Comparisons, Coverage, Passed};
use super::copies::{Copy, Expected, LACKS_MAX, Lack};
use super::groups::Groups;
use super::last_copies::LastCopies;
use super::repairing::{Held as HeldBytes, Repairing, Seen};
use super::unneeded::Unneeded;
use crate::state::{Extent, ExtentKey};

const SINCE: u64 = 50;
const WHOLE: Expected = Expected {
    shard: 0,
    length: 7,
};

fn extent() -> impl Strategy<Value = Extent> {
    (0..9u64, 0..9u64, 1..3u64, 1..100u64, any::<bool>()).prop_map(
        |(session, counter, group, made, is_needed)| Extent {
            id: (session, counter),
            group,
            length: 7,
            made,
            is_needed,
        },
    )
}

fn copy() -> impl Strategy<Value = Copy> {
    let (sums, groups) = (0..3u32, 1..3u64);
    (0..9u64, 0..9u64, any::<bool>(), 6..8u32, sums, groups).prop_map(
        |(session, counter, is_held, length, crc32c, group)| {
            let state: ExtentState = if is_held { Held } else { Damaged };
            Copy {
                lies_in: 0,
                id: (session, counter),
                state,
                length,
                crc32c,
                shard: 0,
                group,
            }
        },
    )
}

fn by_id<T>(all: Vec<T>, id: impl Fn(&T) -> ExtentKey) -> BTreeMap<ExtentKey, T> {
    all.into_iter().map(|one| (id(&one), one)).collect()
}

/// Does the same comparison by looking up each id separately.
fn slowly(extents: &BTreeMap<ExtentKey, Extent>, copies: &BTreeMap<ExtentKey, Copy>) -> Difference {
    let mut found = Difference::default();
    for (id, extent) in extents {
        let copy = copies.get(id).filter(|copy| copy.group == extent.group);
        let is_wanted = extent.is_needed && extent.group == 1;
        let is_damaged = copy.is_some_and(|copy| copy.state == Damaged || copy.length != 7);
        let is_missing = copy.is_none() && extent.made <= SINCE;
        if is_wanted && (is_damaged || is_missing) {
            let lack = Lack {
                group: 1,
                copy: WHOLE,
                made: extent.made,
                crc32c: 0,
                is_damaged,
                read_again: None,
            };
            found.lacks.push((*id, lack));
        }
    }
    for (id, copy) in copies {
        match extents.get(id) {
            None => found.unclaimed.push(*copy),
            Some(extent) if !extent.is_needed => found.dead.push(*copy),
            Some(extent) if (extent.group, copy.group) != (1, 1) => found.misplaced.push(*copy),
            Some(_) => {}
        }
    }
    found
}

proptest! {
    #[test]
    fn a_merge_finds_what_a_look_at_each_extent_finds(
        extents in proptest::collection::vec(extent(), 0..60),
        copies in proptest::collection::vec(copy(), 0..60),
    ) {
        let (extents, copies) = (by_id(extents, |it| it.id), by_id(copies, |it| it.id));
        let all: Vec<Extent> = extents.values().copied().collect();
        let reported: Vec<Copy> = copies.values().copied().collect();
        let found = compare(&all, &reported, SINCE, |extent| {
            (extent.group == 1).then_some(WHOLE)
        });
        prop_assert_eq!(found, slowly(&extents, &copies));
    }

    #[test]
    fn different_checksums_are_found(
        extents in proptest::collection::vec(extent(), 0..30),
        copies in proptest::collection::vec(proptest::collection::vec(copy(), 0..30), 0..4),
    ) {
        let extents = by_id(extents, |it| it.id);
        let all: Vec<Extent> = extents.values().copied().collect();
        let copies = copies.into_iter().map(|copies| by_id(copies, |it| it.id));
        let copies: Vec<BTreeMap<ExtentKey, Copy>> = copies.collect();
        let lists = copies.iter().map(|copies| copies.values().copied().collect());
        let lists: Vec<Vec<Copy>> = lists.collect();
        let reports: Vec<(u64, &[Copy])> = (1..).zip(lists.iter().map(Vec::as_slice)).collect();
        let mut expected = Vec::new();
        for extent in all.iter().filter(|extent| extent.is_needed) {
            let of = |(unit, copies): (u64, &BTreeMap<ExtentKey, Copy>)| {
                let copy = copies.get(&extent.id)?;
                let serves = copy.state == Held && copy.length == 7 && copy.crc32c != 0;
                let counts = serves && copy.group == extent.group;
                counts.then_some((unit, copy.crc32c))
            };
            let reported: Vec<(u64, u32)> = (1..).zip(&copies).filter_map(of).collect();
            if reported.iter().any(|(_, sum)| *sum != reported[0].1) {
                expected.push(Disputed { extent: *extent, reported });
            }
        }
        prop_assert_eq!(disputed(&all, &reports), expected);
    }
}

/// Returns live units with the ids from 1 on.
fn members(units: u64) -> v1::Members {
    let unit = |unit_id| v1::UnitRef {
        unit_id,
        live: true,
        state: v1::UnitState::Active.into(),
        ..v1::UnitRef::default()
    };
    v1::Members {
        units: (1..=units).map(unit).collect(),
        ..v1::Members::default()
    }
}

const MOVED: ExtentKey = (1, 5);

/// Each unit of a group that an extent has left still has its copy. The extent lies in group 8 now, on the units 3 and 4.
fn moved() -> (Groups, Comparisons) {
    let group = |group, unit_ids: [u64; 2]| v1::Group {
        group,
        unit_ids: unit_ids.to_vec(),
        ..v1::Group::default()
    };
    let compared = Comparison {
        coverage: Coverage::Compared,
        since: SINCE,
        ..Comparison::default()
    };
    let mut comparisons = Comparisons {
        units: (1..=4).map(|unit| (unit, compared.clone())).collect(),
        ..Comparisons::default()
    };
    for unit in [1, 2] {
        let old = Copy {
            id: MOVED,
            state: Held,
            length: WHOLE.length,
            crc32c: 0,
            shard: 0,
            group: 7,
            lies_in: 8,
        };
        let left = &mut comparisons.units.get_mut(&unit).unwrap().left_behind;
        left.add([old], SINCE);
    }
    (
        Groups::new(vec![group(7, [1, 2]), group(8, [3, 4])]),
        comparisons,
    )
}

/// The copies were confirmed before the extent moved, and were lost since.
#[test]
fn old_copies_of_a_moved_extent_are_the_last_until_new_ones_are_there() {
    let (groups, mut comparisons) = moved();
    let last = |comparisons: &Comparisons| {
        let mut judging = LastCopies::new(comparisons, &groups, &members(4));
        judging.judge(MOVED, 1, 8, WHOLE.length);
        let found = judging.finish().last_copies.into_iter();
        found.map(|last| last.unit_id).collect::<Vec<_>>()
    };
    assert_eq!(last(&comparisons), [0; 0]);
    for unit in [3, 4] {
        let lack = missing_in(8);
        comparisons.units.get_mut(&unit).unwrap().lack(MOVED, lack);
    }
    assert_eq!(last(&comparisons), [1, 2]);
}

/// A unit that has left the group may have the right bytes.
#[test]
fn a_dispute_goes_on_until_former_units_are_compared_too() {
    let (groups, mut comparisons) = moved();
    for (units, goes_on) in [
        (&[3, 4][..], true),
        (&[1, 3, 4][..], true),
        (&[1, 2, 3, 4][..], false),
    ] {
        comparisons.disputed = [7].into();
        comparisons.passes = [passed((1, &units))].into();
        // The units of the group have changed since.
        let now = Groups::new(vec![v1::Group {
            unit_ids: vec![3, 4],
            ..groups.get(7).unwrap().clone()
        }]);
        comparisons.settle_disputes(&now);
        assert_eq!(comparisons.disputed.contains(&7), goes_on, "{units:?}");
    }
}

/// A unit that joins a group counts as complete only after the checksums were compared.
#[test]
fn nobody_takes_a_place_before_checksums_are_compared() {
    let members = members(2);
    let group = v1::Group {
        group: 7,
        unit_ids: vec![1],
        next_unit_ids: vec![2],
        chosen_lsn: SINCE,
        closed: true,
        frozen: true,
        ..v1::Group::default()
    };
    let groups = Groups::new(vec![group]);
    let held = HeldBytes::new(&groups, &members);
    let compared = Comparison {
        coverage: Coverage::Compared,
        since: SINCE,
        ..Comparison::default()
    };
    let comparisons = |passes: &[&[u64]], disputed: &[u64]| Comparisons {
        units: [1, 2].map(|unit| (unit, compared.clone())).into(),
        disputed: disputed.iter().copied().collect(),
        passes: (1..).zip(passes).map(passed).collect(),
    };
    let look = |comparisons: &Comparisons, is_summed| {
        let seen = Seen {
            comparisons,
            is_summed,
            groups: &groups,
            held: &held,
            members: &members,
            left: &BTreeSet::new(),
        };
        Repairing::default().look(0, &seen)
    };
    let whole_since = |comparisons: Comparisons, is_summed| {
        look(&comparisons, is_summed).findings[&7].whole_since
    };
    assert_eq!(whole_since(comparisons(&[&[1, 2, 3]], &[]), true), SINCE);
    assert_eq!(
        whole_since(comparisons(&[&[1, 2], &[2]], &[8]), true),
        SINCE
    );
    assert_eq!(whole_since(comparisons(&[&[1, 2]], &[]), false), 0);
    assert_eq!(whole_since(comparisons(&[&[1, 2]], &[7]), true), 0);
    // The unit that joins was listed alone.
    let alone = comparisons(&[&[1], &[2]], &[]);
    assert_eq!(look(&alone, true).unsummed, [1, 2].into());
    assert_eq!(whole_since(alone, true), 0);
    // It has other bytes since.
    let mut changed = comparisons(&[&[1, 2]], &[]);
    changed.units.get_mut(&2).unwrap().summed_from = 2;
    assert_eq!(whole_since(changed, true), 0);
}

/// Unit 3 is replaced by unit 4, and may have the only copy of one extent.
#[test]
fn a_lost_extent_does_not_keep_the_other_files_short_of_copies() {
    use v1::UnitState::{Active, Dead};
    let with_extents = |count: usize, unit_ids: &[u64], state: v1::UnitState, long_away| {
        let mut members = members(4);
        let third = &mut members.units[2];
        (third.live, third.state, third.long_away) = (false, state.into(), long_away);
        let next = unit_ids.iter().map(|id| if *id == 3 { 4 } else { *id });
        let groups = Groups::new(vec![v1::Group {
            group: 7,
            unit_ids: unit_ids.to_vec(),
            next_unit_ids: next.collect(),
            chosen_lsn: SINCE,
            closed: true,
            frozen: true,
            ..v1::Group::default()
        }]);
        let mut compared = Comparison {
            coverage: Coverage::Compared,
            since: SINCE,
            ..Comparison::default()
        };
        compared.lack(MOVED, missing_in(7));
        let comparisons = Comparisons {
            units: [1, 2, 4].map(|unit| (unit, compared.clone())).into(),
            passes: [passed((1, &&[1, 2, 4][..]))].into(),
            ..Comparisons::default()
        };
        let extent = Extent {
            id: MOVED,
            group: 7,
            length: 7,
            made: 1,
            is_needed: true,
        };
        let mut held = HeldBytes::new(&groups, &members);
        held.count(&vec![extent; count]);
        let seen = Seen {
            comparisons: &comparisons,
            is_summed: true,
            groups: &groups,
            held: &held,
            members: &members,
            left: &BTreeSet::new(),
        };
        Repairing::default().look(0, &seen).findings[&7].whole_since == SINCE
    };
    let changes = |unit_ids, state, long_away| with_extents(2, unit_ids, state, long_away);
    assert!(!with_extents(1, &[3], Dead, false), "unit 4 has nothing");
    assert!(with_extents(1, &[1, 3], Dead, false));
    assert!(changes(&[1, 2, 3], Dead, false));
    assert!(changes(&[1, 3], Dead, false));
    assert!(changes(&[3], Dead, false), "unit 4 has all other extents");
    assert!(!changes(&[1, 3], Active, true));
    assert!(!changes(&[1, 3], Active, false));
}

fn missing_in(group: u64) -> Lack {
    Lack {
        group,
        copy: WHOLE,
        made: 1,
        crc32c: 0,
        is_damaged: false,
        read_again: None,
    }
}

/// Writers leave a closed group within 20 seconds. The next primary does not give them this time again.
#[test]
fn a_replica_knows_since_when_a_group_is_closed() {
    let group = v1::Group {
        group: 7,
        unit_ids: vec![1],
        closed: true,
        ..v1::Group::default()
    };
    let unit = v1::UnitRef {
        unit_id: 1,
        live: true,
        state: v1::UnitState::Active.into(),
        ..v1::UnitRef::default()
    };
    let members = v1::Members {
        units: vec![unit],
        ..v1::Members::default()
    };
    let groups = Groups::new(vec![group]);
    let held = HeldBytes::new(&groups, &members);
    let listed = Comparison {
        coverage: Coverage::Compared,
        listed_us: 20_000_000,
        ..Comparison::default()
    };
    let comparisons = Comparisons {
        units: [(1, listed)].into(),
        ..Comparisons::default()
    };
    let is_quiet = |repairing: &mut Repairing, now_us| {
        let seen = Seen {
            comparisons: &comparisons,
            is_summed: true,
            groups: &groups,
            held: &held,
            members: &members,
            left: &[7].into(),
        };
        repairing.look(now_us, &seen).quiet.contains(&7)
    };
    let mut replica = Repairing::default();
    replica.note(0, &groups);
    assert!(!is_quiet(&mut replica, 19_000_000));
    assert!(is_quiet(&mut replica, 20_000_000));
    assert!(!is_quiet(&mut Repairing::default(), 20_000_000));
}

fn passed((number, units): (u64, &&[u64])) -> Passed {
    Passed {
        number,
        units: units.iter().map(|unit| (*unit, SINCE)).collect(),
    }
}

/// Copies that cannot be deleted now do not hide others for ever.
#[test]
fn lists_of_unneeded_copies_follow_each_other() {
    let copy = |counter, group| Copy {
        id: (1, counter),
        state: Held,
        length: 7,
        crc32c: 0,
        shard: 0,
        group,
        lies_in: 0,
    };
    let stuck = (0..2 * LACKS_MAX as u64 - 50).map(|counter| copy(counter, 3));
    let free = (1000..1007).map(|counter| copy(counter, 4));
    let mut all: Vec<Copy> = stuck.chain(free).collect();
    let total = all.len() as u64 * disk_bytes(7);
    let (mut listed, mut deleted) = (Unneeded::default(), 0);
    for _ in 0..4 {
        listed = Unneeded::following(&listed);
        listed.add(all.iter().copied(), SINCE);
        assert_eq!(listed.bytes(), total - deleted * disk_bytes(7));
        let gone: Vec<Copy> = listed
            .copies()
            .filter(|it| it.group == 4)
            .copied()
            .collect();
        listed.deleted(&gone);
        all.retain(|copy| !gone.contains(copy));
        deleted += gone.len() as u64;
        listed.is_stuck = !listed.is_empty();
        assert!(listed.hides_others());
    }
    assert_eq!(deleted, 7);
}

/// Lost copies fill several lists. They stay reported, and the copies behind them are fetched.
#[test]
fn lists_of_missing_copies_follow_each_other() {
    let lack = missing_in(1);
    let lost = 2 * LACKS_MAX as u64 + 7;
    let mut missing = BTreeSet::from_iter((0..2 * lost).map(|counter| (1, counter)));
    let (mut listed, mut pauses) = (Comparison::default(), 0);
    for _ in 0..12 {
        listed = listed.following();
        missing.iter().for_each(|id| listed.lack(*id, lack));
        assert_eq!(
            listed.lacks.len() + listed.unlisted.extents as usize,
            missing.len()
        );
        assert!(listed.lacks.contains_key(&(1, 0)) && listed.lacks.len() <= LACKS_MAX);
        for id in (lost..2 * lost).map(|counter| (1, counter)) {
            if listed.lacks.contains_key(&id) {
                listed.lacks.remove(&id);
                missing.remove(&id);
            }
        }
        listed.is_stuck = true;
        assert!(listed.has_more_lacks() || listed.hides_others());
        pauses += u32::from(!listed.has_more_lacks());
    }
    assert_eq!(missing.len() as u64, lost);
    assert_eq!(pauses, 6, "three lists of each of two rounds stay full");
}

/// Another replica may still need copies, and the log may not answer when they are judged.
#[test]
fn copies_that_were_kept_are_listed_again() {
    let (_, mut comparisons) = moved();
    let left = &mut comparisons.units.get_mut(&1).unwrap().left_behind;
    let copies: Vec<Copy> = left.copies().copied().collect();
    left.deleted(&copies); // the request is under way
    assert_eq!((left.bytes(), left.hides_others()), (0, false));
    left.postpone(&copies);
    assert_eq!((left.bytes(), left.hides_others()), (disk_bytes(7), true));
    let mut next = Unneeded::following(left);
    next.add(copies, SINCE);
    assert_eq!((next.bytes(), next.hides_others()), (disk_bytes(7), false));
    assert!(!next.is_empty());
}
