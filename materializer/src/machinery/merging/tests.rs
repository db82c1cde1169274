//! Tests the reasons that a merge gives for the extents that it leaves out (FOLD-B17).
use dfs_wire::v1;
use dfs_wire::v1::mutate::Op;

use super::obstacle;
use super::unmerged::Unmerged;
use crate::alone::{Alone, make, path, put};
use crate::plan::merge_tests::{content, hold_file, plan, runs, search, stored, with_file};
use crate::plan::{Merged, Unplanned, control};
use crate::state::LeftOut;

const LONG: u32 = 4 << 20;

/// Returns a line for each reason.
fn report(alone: &Alone, left_out: Vec<LeftOut>) -> Vec<String> {
    let mut unmerged = Unmerged::default();
    for extents in left_out {
        unmerged.add(extents);
    }
    let line = |row: &v1::UnmergedExtents| {
        let paths: Vec<u8> = row.paths.join(&b' ');
        let paths = String::from_utf8_lossy(&paths);
        format!("{} of {} ({paths}): {}", row.extents, row.files, row.why)
    };
    let rows = unmerged.report(alone.snapshot(), 1).unwrap();
    rows.iter().map(line).collect()
}

/// Returns the report about a run whose splice is refused.
fn report_of_refused(alone: &Alone, merged: &Merged) -> Vec<String> {
    let Err(Unplanned::Refused(refusal)) = plan(alone, merged) else {
        panic!("the splice is not refused");
    };
    let left_out = LeftOut {
        path: merged.run.path.clone(),
        extents: merged.run.extents.len(),
        obstacle: obstacle(&refusal).expect("the merge does not wait for this run"),
    };
    report(alone, vec![left_out])
}

fn remove(at: &str) -> Op {
    Op::Remove(v1::Remove {
        path: path(at),
        recursive: true,
    })
}

#[test]
fn shared_neighbors_are_reported_with_the_paths_that_still_exist() {
    let (mut alone, lsn) = with_file(&[10, 10, LONG, 10]);
    alone.act(make("d/e")).unwrap();
    let copy = v1::Copy {
        from: path("f"),
        to: path("d/e/g"),
        mode: v1::CommitMode::Replace as i32,
        ..v1::Copy::default()
    };
    alone.act(Op::Copy(copy)).unwrap();
    assert_eq!(
        report(&alone, search(&alone, lsn).1),
        ["4 of 2 (/d/e/g /f): a copy or a branch may share bytes with them"]
    );
    let (_, found_before) = search(&alone, lsn);
    alone.act(remove("d")).unwrap();
    assert_eq!(
        report(&alone, found_before),
        ["4 of 2 (/f): a copy or a branch may share bytes with them"]
    );
}

#[test]
fn neighbors_with_different_redundancies_are_reported_unless_one_is_merged() {
    let (mut alone, lsn) = with_file(&[10]);
    let two_copies = v1::Group {
        unit_ids: vec![1, 2],
        ..v1::Group::default()
    };
    let mut ids = alone.ids.clone();
    let (other, opened) = control::open_group(&alone.context(), &mut ids, two_copies);
    alone.ids = ids;
    alone.fly(opened);
    alone.land_all();
    let own = alone.group;
    let groups = [own, other, own, own, own, other, other];
    let lengths = [10, 10, 10, LONG, 10, 10, 10];
    let extent = |at: usize| v1::ExtentRef {
        group: groups[at],
        ..alone.extent(50 + at as u64, lengths[at])
    };
    let mixed = content((0..groups.len()).map(extent).collect());
    alone.act(put("f", mixed)).unwrap();
    let (found, left_out) = search(&alone, lsn);
    assert_eq!((found.len(), found[0].extents.len()), (1, 2));
    assert_eq!(
        report(&alone, left_out),
        ["3 of 1 (/f): their redundancies differ"]
    );
}

#[test]
fn a_locked_object_is_reported() {
    let (mut alone, lsn) = with_file(&[10]);
    let without_checksum = v1::Content {
        crc32c: 0,
        ..content(vec![alone.extent(50, 10), alone.extent(51, 10)])
    };
    alone.act(put("f", without_checksum)).unwrap();
    hold_file(&mut alone);
    let merged = stored(&alone, &runs(&alone, lsn)[0]);
    assert_eq!(
        report_of_refused(&alone, &merged),
        ["2 of 1 (/f): a locked object without a checksum would lose its lock"]
    );
}

#[test]
fn a_file_that_was_replaced_or_removed_after_the_search_is_reported() {
    let (mut alone, lsn) = with_file(&[10, 10]);
    let merged = stored(&alone, &runs(&alone, lsn)[0]);
    let other = content(vec![alone.extent(50, 20)]);
    for change in [put("f", other), remove("f"), make("f")] {
        alone.act(change).unwrap();
        assert_eq!(
            report_of_refused(&alone, &merged),
            ["2 of 1 (/f): clients changed the files during the merge"]
        );
    }
}
