//! Tests which extents a conversion finds (FOLD-B13).
use super::*;
use crate::alone::{Alone, make, path, put};
use crate::plan::control;
use crate::plan::moves::{self, Move};
use crate::plan::{Planning, Unplanned, pins_tests};
use crate::slices::counted::round_trips;
use crate::state::copying;
use dfs_wire::Code;
use dfs_wire::format::{CONVERTS, FORMAT};
use dfs_wire::v1::mutate::Op;

fn file(alone: &mut Alone, at: &str, counters: std::ops::Range<u64>) {
    let extents: Vec<_> = counters.map(|counter| alone.extent(counter, 10)).collect();
    let content = v1::Content {
        size: extents.len() as u64 * 10,
        extents,
        ..v1::Content::default()
    };
    alone.act(put(at, content)).unwrap();
}

fn redundancy(rule: Rule) -> Option<v1::Redundancy> {
    Some(v1::Redundancy { rule: Some(rule) })
}

fn convert(at: &str, rule: Rule) -> Op {
    Op::Convert(v1::Convert {
        path: path(at),
        redundancy: redundancy(rule),
        only_copies: false,
    })
}

fn rename(alone: &mut Alone, from: &str, to: &str) {
    let rename = v1::Rename {
        from: path(from),
        to: path(to),
        no_replace: true,
    };
    alone.act(Op::Rename(rename)).unwrap();
}

/// Begins a search for the only conversion.
fn begin(alone: &Alone) -> Search {
    let read = alone.snapshot();
    let (begun_lsn, begun) = conversions(read).unwrap().remove(0);
    let files = JobFiles::begin(read, &begun).unwrap().unwrap();
    Search::new(begun_lsn, begun, files)
}

/// Searches everything for the only conversion.
fn search(alone: &Alone) -> Found {
    let (read, mut search) = (alone.snapshot(), begin(alone));
    let mut all = Found::default();
    while !all.is_last {
        let found = search.next(read).unwrap();
        all.extents.extend(found.extents);
        all.total_bytes += found.total_bytes;
        all.done_bytes += found.done_bytes;
        all.kept_extents = found.kept_extents;
        all.is_last = found.is_last;
    }
    all
}

fn counters(found: &Found) -> Vec<u64> {
    let mut counters: Vec<u64> = found.extents.iter().map(|extent| extent.id.1).collect();
    counters.sort_unstable();
    counters
}

fn planning(alone: &Alone) -> Planning<'_> {
    Planning {
        overlay: &alone.overlay,
        folded: alone.snapshot(),
    }
}

/// Moves the first extents of the session to a group with this redundancy.
fn move_to(alone: &mut Alone, rule: Rule, extents: u32) {
    let from_group = alone.group;
    let wanted = v1::Group {
        redundancy: redundancy(rule),
        ..v1::Group::default()
    };
    let mut ids = alone.ids.clone();
    let (to_group, opened) = control::open_group(&alone.context(), &mut ids, wanted);
    alone.ids = ids;
    alone.fly(opened);
    let closed = control::close_group(&alone.context(), from_group);
    alone.fly(closed);
    alone.land_all();
    let frozen = alone.freeze(from_group);
    alone.fly(frozen);
    alone.land_all();
    let moved = Move {
        from_group,
        to_group,
        extents: vec![v1::ExtentRun {
            session: alone.session,
            first_counter: 0,
            extents,
        }],
    };
    let moved = moves::move_extents(planning(alone), moved, &alone.context());
    alone.fly(moved.unwrap());
    alone.land_all();
}

#[test]
fn a_conversion_finds_what_was_below_its_directory() {
    let mut alone = Alone::in_format(FORMAT);
    alone.act(make("d/e")).unwrap();
    file(&mut alone, "d/a", 0..100);
    file(&mut alone, "d/e/b", 100..102);
    file(&mut alone, "c", 102..104);
    let lsn = alone.act(convert("d", Rule::Replicated(2))).unwrap();
    file(&mut alone, "d/late", 104..105);
    rename(&mut alone, "d", "x");
    let found = search(&alone);
    assert_eq!(counters(&found), (0..102).collect::<Vec<_>>());
    assert_eq!((found.done_bytes, found.total_bytes), (0, 1020));
    move_to(&mut alone, Rule::Replicated(2), 100);
    let found = search(&alone);
    assert_eq!(counters(&found), [100, 101]);
    assert_eq!((found.done_bytes, found.total_bytes), (1000, 1020));
    let ended = control::conversion_ended(&alone.context(), lsn);
    alone.fly(ended);
    alone.land_all();
    assert!(conversions(alone.snapshot()).unwrap().is_empty());
}

#[test]
fn a_search_follows_a_directory_only_within_its_tree() {
    for (to, is_found) in [("d/a/e", true), ("e", false)] {
        let mut alone = Alone::in_format(FORMAT);
        alone.act(make("d/a")).unwrap();
        alone.act(make("d/e")).unwrap();
        // These fill the first step.
        for number in 0..260 {
            file(&mut alone, &format!("d/e/{number}"), 1..17);
        }
        file(&mut alone, "other", 0..1);
        file(&mut alone, "d/later", 17..18);
        alone.act(convert("d", Rule::Replicated(4))).unwrap();
        let mut search = begin(&alone);
        assert!(!search.next(alone.snapshot()).unwrap().is_last);
        rename(&mut alone, "other", "d/e/z");
        rename(&mut alone, "d/e", to);
        let rest = counters(&search.next(alone.snapshot()).unwrap());
        assert_eq!(
            [0, 17].map(|it| rest.contains(&it)),
            [is_found, true],
            "{to}"
        );
    }
}

#[test]
fn the_last_request_for_a_file_counts() {
    let mut alone = Alone::in_format(FORMAT);
    file(&mut alone, "f", 0..2);
    alone.act(convert("f", Rule::Replicated(2))).unwrap();
    let lsn = alone.act(convert("f", Rule::Replicated(4))).unwrap();
    let left = conversions(alone.snapshot()).unwrap();
    assert_eq!((left.len(), left[0].0), (1, lsn));
    move_to(&mut alone, Rule::Replicated(4), 2);
    assert!(search(&alone).extents.is_empty());
}

#[test]
fn files_that_were_modified_lately_stay_if_only_cold_ones_are_wanted() {
    let mut alone = Alone::in_format(FORMAT);
    file(&mut alone, "cold", 0..2);
    alone.now_ns += 1;
    file(&mut alone, "hot", 2..4);
    let cold = v1::ConvertCold {
        convert: Some(v1::Convert {
            redundancy: redundancy(Rule::Replicated(2)),
            ..v1::Convert::default()
        }),
        modified_before_ns: alone.now_ns,
    };
    alone.act(Op::ConvertCold(cold.clone())).unwrap();
    let found = search(&alone);
    assert_eq!((counters(&found), found.total_bytes), (vec![0, 1], 20));
    let all = alone.act(convert("", Rule::Replicated(2))).unwrap();
    let again = alone.act(Op::ConvertCold(cold)).unwrap();
    let left = conversions(alone.snapshot()).unwrap();
    assert!(left.iter().map(|(lsn, _)| *lsn).eq([all, again]));
}

fn copy(alone: &mut Alone, from: &str, to: &str) {
    let copy = v1::Copy {
        from: path(from),
        to: path(to),
        mode: v1::CommitMode::Replace as i32,
        ..v1::Copy::default()
    };
    alone.act(Op::Copy(copy)).unwrap();
}

#[test]
fn extents_that_other_files_use_never_lose_redundancy() {
    let mut alone = Alone::in_format(FORMAT);
    alone.act(make("d")).unwrap();
    file(&mut alone, "important", 0..2);
    file(&mut alone, "d/twin", 2..3);
    file(&mut alone, "d/own", 3..4);
    move_to(&mut alone, Rule::Replicated(3), 4);
    copy(&mut alone, "important", "d/a");
    copy(&mut alone, "important", "d/b");
    copy(&mut alone, "d/twin", "d/c");
    let mut result = |rule| {
        alone.act(convert("d", rule)).unwrap();
        let found = search(&alone);
        let moved: BTreeSet<u64> = counters(&found).into_iter().collect();
        (Vec::from_iter(moved), found.kept_extents)
    };
    let rs = |data, parity| Rule::Rs(v1::ReedSolomon { data, parity });
    assert_eq!(result(Rule::Replicated(1)), (vec![2, 3], 2));
    assert_eq!(result(rs(2, 1)), (vec![2, 3], 2));
    assert_eq!(result(rs(3, 2)), (vec![0, 1, 2, 3], 0));
    assert_eq!(result(Rule::Replicated(4)), (vec![0, 1, 2, 3], 0));

    let (path, recursive) = (path("important"), false);
    let removed = alone
        .act(Op::Remove(v1::Remove { path, recursive }))
        .unwrap();
    alone.act(convert("d", Rule::Replicated(1))).unwrap();
    let found = search(&alone);
    assert_eq!(
        (counters(&found), found.kept_extents),
        (vec![0, 1, 2, 3], 0)
    );
    alone
        .act(pins_tests::create("snapshot/s", removed - 1))
        .unwrap();
    assert_eq!(counters(&search(&alone)), [2, 3]);
}

/// The copy is made after the search, and is so large that it has no holds on most extents yet (FOLD-W5).
#[test]
fn a_new_large_copy_protects_its_extents_at_once() {
    let mut alone = Alone::in_format(FORMAT);
    file(&mut alone, "f", 0..1000);
    move_to(&mut alone, Rule::Replicated(3), 1000);
    alone.act(convert("f", Rule::Replicated(1))).unwrap();
    let mut first = begin(&alone);
    let extents = first.next(alone.snapshot()).unwrap().extents;
    let left = |alone: &Alone| first.still_movable(alone.snapshot(), &extents).unwrap();
    assert_eq!(left(&alone).len(), 1000);
    rename(&mut alone, "f", "moved");
    assert_eq!(left(&alone).len(), 1000, "the job follows its file");
    rename(&mut alone, "moved", "f");
    copy(&mut alone, "f", "g");
    assert!(copying::oldest_lsn(alone.snapshot()).unwrap().is_some());
    assert!(left(&alone).is_empty());
    let found = search(&alone);
    assert_eq!((found.extents.len(), found.kept_extents), (0, 1000));
}

/// Returns the counters of the extents that may still move, which are the same if other stores have the entries.
fn movable(alone: &Alone, search: &Search, extents: &[Convertible]) -> Vec<u64> {
    let check = |read: &Snapshot| search.still_movable(read, extents).unwrap();
    let extents = round_trips(alone.snapshot(), check).0;
    counters(&Found {
        extents,
        ..Found::default()
    })
}

#[test]
fn a_file_that_leaves_the_directory_after_the_search_keeps_its_redundancy() {
    for (copies, expected) in [(1, vec![3, 4]), (4, vec![0, 1, 2, 2, 3, 4, 5])] {
        let mut alone = Alone::in_format(FORMAT);
        for directory in ["d/leaves", "d/stays"] {
            alone.act(make(directory)).unwrap();
        }
        let names = ["big", "leaves/f", "shared", "stays/f", "still", "was"];
        for (counter, name) in (0..).zip(names) {
            file(&mut alone, &format!("d/{name}"), counter..counter + 1);
        }
        move_to(&mut alone, Rule::Replicated(3), 6);
        // The search meets this user of the extent last.
        copy(&mut alone, "d/shared", "d/copy");
        let (from, to) = (path("d/still"), path("link"));
        alone.act(Op::Link(v1::Link { from, to })).unwrap();
        alone.act(convert("d", Rule::Replicated(copies))).unwrap();
        let mut first = begin(&alone);
        let extents = first.next(alone.snapshot()).unwrap().extents;
        assert_eq!(movable(&alone, &first, &extents).len(), extents.len());
        for name in ["big", "leaves", "shared"] {
            rename(&mut alone, &format!("d/{name}"), name);
        }
        rename(&mut alone, "d/stays", "d/other");
        rename(&mut alone, "d/was", "d/a");
        rename(&mut alone, "d", "x");
        assert_eq!(movable(&alone, &first, &extents), expected);
        if copies == 1 {
            let mut next = begin(&alone);
            let found = next.next(alone.snapshot()).unwrap();
            assert_eq!(movable(&alone, &next, &found.extents), [3, 4, 5]);
            assert_eq!(found.kept_extents, 1);
        }
    }
}

#[test]
fn older_builds_and_impossible_policies_are_respected() {
    let mut alone = Alone::in_format(CONVERTS - 1);
    file(&mut alone, "f", 0..2);
    let mut refused = |rule| match alone.act(convert("f", rule)) {
        Err(Unplanned::Refused(refusal)) => refusal.code(),
        other => panic!("{other:?}"),
    };
    assert_eq!(refused(Rule::Replicated(2)), Code::State);
    alone.raise_format(FORMAT);
    let mut refused = |rule| match alone.act(convert("f", rule)) {
        Err(Unplanned::Refused(refusal)) => refusal.code(),
        other => panic!("{other:?}"),
    };
    assert_eq!(refused(Rule::Replicated(0)), Code::Invalid);
}

#[test]
fn a_raise_finds_all_versions_that_become_safer_and_no_others() {
    let mut alone = Alone::in_format(FORMAT);
    alone.act(make("d")).unwrap();
    file(&mut alone, "d/a", 0..1);
    file(&mut alone, "d/a", 1..3);
    file(&mut alone, "d/a", 3..4);
    move_to(&mut alone, Rule::Replicated(5), 2);
    let raise = v1::ConvertCold {
        convert: Some(v1::Convert {
            path: path(""),
            redundancy: redundancy(Rule::Replicated(4)),
            only_copies: false,
        }),
        modified_before_ns: v1::ConversionBegun::RAISE,
    };
    alone.act(Op::ConvertCold(raise)).unwrap();
    assert_eq!(counters(&search(&alone)), [2, 3]);
}
