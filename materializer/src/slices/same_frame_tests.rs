//! A record needs no entry that an earlier record of its frame has written (FOLD-D2).
use super::shadow::without;
use crate::alone::{Alone, inline, make, op, path, put};
use crate::fold::FoldFrame;
use crate::plan::{Planned, Planning, carry};
use crate::state::row_sum::RowSum;
use crate::view::{KeySet, all_keys};
use dfs_wire::format::FORMAT;
use dfs_wire::frame::FrameDraft;
use dfs_wire::v1;
use dfs_wire::v1::mutate::Op;
use xxhash_rust::xxh3::xxh3_64;

const PATHS: [&str; 4] = ["a", "b", "d/a", "d/b"];
const CHANGES: u64 = 400;

fn change(number: u64) -> v1::Mutate {
    let [kind, one, other, byte, ..] = xxh3_64(&number.to_le_bytes()).to_le_bytes();
    let [at, to] = [one, other].map(|it| PATHS[usize::from(it) % PATHS.len()]);
    op(match kind % 8 {
        0 => Op::Remove(v1::Remove {
            path: path(at),
            recursive: false,
        }),
        1 | 2 => Op::Rename(v1::Rename {
            from: path(at),
            to: path(to),
            ..v1::Rename::default()
        }),
        3 => Op::Link(v1::Link {
            from: path(at),
            to: path(to),
        }),
        4 => Op::SetAttr(v1::SetAttr {
            path: path(at),
            mode: Some(byte.into()),
            ..v1::SetAttr::default()
        }),
        _ => put(at, inline(&[byte])),
    })
}

/// Returns a log of frames with several records, and the number of records that rely on an earlier one of their frame.
fn log() -> (Alone, usize) {
    let (mut alone, mut joined) = (Alone::in_format(FORMAT), 0);
    alone.act(make("d")).unwrap();
    let mut last: Option<Planned> = None;
    for number in 0..CHANGES {
        let Ok(mut planned) = alone.plan(&change(number), None, None) else {
            continue;
        };
        let header = |it: &Planned| (it.tags.clone(), it.guards_encoded.clone());
        if number % 16 == 0 || last.as_ref().map(header) != Some(header(&planned)) {
            alone.land_all();
        }
        let (overlay, folded) = (&alone.overlay, alone.snapshot());
        let beside = carry::add(Planning { overlay, folded }, &mut planned).unwrap();
        joined += usize::from(beside.is_some());
        last = Some(planned.clone());
        alone.fly(planned);
    }
    alone.land_all();
    (alone, joined)
}

/// Returns whether a store without any slice folds these frames to the state of the planner.
fn folds_alike(alone: &Alone, frames: &[FoldFrame]) -> bool {
    let mut bare = without(KeySet::from_iter([all_keys()]));
    for frame in frames {
        bare.fold(frame).unwrap();
        bare.commit().unwrap();
    }
    let [whole, bare] = [alone.snapshot(), bare.snapshot()];
    whole.stamp.digest == bare.stamp.digest && RowSum::of(whole) == RowSum::of(bare)
}

#[test]
fn a_store_without_slices_folds_the_changes_of_one_frame() {
    let (alone, joined) = log();
    assert!(joined > 100, "{joined}");
    assert!(folds_alike(&alone, &alone.frames));
}

#[test]
fn the_judge_catches_a_log_that_puts_these_records_into_different_frames() {
    let (alone, _) = log();
    let mut apart = Vec::new();
    for whole in &alone.frames {
        for (first_lsn, record) in (whole.first_lsn..).zip(whole.frame.records().unwrap()) {
            let draft = FrameDraft {
                guards: whole.frame.header.guards.clone(),
                records: vec![record],
                ..FrameDraft::default()
            };
            apart.push(FoldFrame {
                first_lsn,
                frame: draft.freeze(1, first_lsn, 0),
                ..*whole
            });
        }
    }
    assert!(!folds_alike(&alone, &apart));
}
