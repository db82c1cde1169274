//! Files grow, shrink and are written to in both formats, with few and with many extents. Also checks which extents
//! the block map needs.
use super::{Asked, Bytes, Run, Step, config, posix, run, steps_of, take};
use crate::alone::path;
use crate::mutants::{self, Mutant};
use crate::plan::{CopySource, Planned, Unplanned};
use crate::read::{self, At};
use crate::state;
use crate::state::content::SPLICED;
use crate::state::keys::HOLDS_END;
use crate::state::rows::value_of;
use crate::state::values::HoldValue;
use crate::view::{Keyspace, Read};
use dfs_wire::format::{FIRST_FORMAT, FORMAT};
use dfs_wire::v1::mutate::Op;
use dfs_wire::{Code, v1};
use proptest::prelude::{Just, Strategy, any, prop_oneof};
use proptest::test_runner::{Config, RngAlgorithm, TestCaseError, TestRng, TestRunner};
use std::collections::BTreeSet;

/// FOLD-B3: an extent is held as long as a file refers to it, at every LSN. In the current state, it is held no
/// longer than that.
pub(super) fn check_holds(run: &Run) -> Result<(), TestCaseError> {
    let snapshot = run.alone.snapshot();
    let mut holds = Vec::new();
    for row in snapshot.scan(Keyspace::Blocks, &[], HOLDS_END) {
        let (key, value) = row.unwrap();
        let number = |at: usize| u64::from_be_bytes(key[at..at + 8].try_into().unwrap());
        let hold: HoldValue = value_of(value).unwrap();
        holds.push(((number(0), number(8)), hold));
    }
    let held_at = |lsn: u64| -> BTreeSet<(u64, u64)> {
        let lives =
            |hold: &HoldValue| hold.made <= lsn && (hold.released == 0 || lsn < hold.released);
        let living = holds.iter().filter(|(_, hold)| lives(hold));
        living.map(|(id, _)| *id).collect()
    };
    let last = snapshot.stamp.lsn;
    for lsn in 3..=last {
        let named = run.model.at(lsn).unwrap().extents();
        proptest::prop_assert!(named.is_subset(&held_at(lsn)), "at {}", lsn);
    }
    proptest::prop_assert_eq!(run.model.now().extents(), held_at(last));
    Ok(())
}

pub(super) fn mode(create: bool) -> i32 {
    match create {
        true => v1::CommitMode::Create as i32,
        false => v1::CommitMode::Replace as i32,
    }
}

/// Plans like a client that retries while something is in flight, or is still being copied (FOLD-W5).
pub(super) fn plan(
    run: &mut Run,
    request: &v1::Mutate,
    source: Option<&CopySource>,
) -> Result<Result<Planned, Unplanned>, TestCaseError> {
    let slot = posix::slot(run, request);
    let mut planned = run.alone.plan(request, source, slot);
    if let Err(Unplanned::Blocked(ticket)) = planned {
        proptest::prop_assert!(run.alone.in_flight.iter().any(|(at, _)| *at == ticket));
        run.alone.land_all();
        planned = run.alone.plan(request, source, slot);
    }
    while let Err(Unplanned::Refused(refusal)) = &planned
        && refusal.code() == Code::Busy
    {
        run.alone.land_all();
        proptest::prop_assert!(run.alone.release(), "{}", refusal);
        planned = run.alone.plan(request, source, slot);
    }
    // FOLD-Q2: a directory is counted first.
    while planned.as_ref().is_ok_and(|planned| planned.prepares) {
        run.alone.fly(planned.unwrap());
        run.alone.land_all();
        planned = run.alone.plan(request, source, slot);
    }
    Ok(planned)
}

/// FOLD-W3: a write that divides an extent is refused on older formats. Returns true if the run continues without the
/// write.
pub(super) fn is_left_out(run: &mut Run, request: &v1::Mutate) -> Result<bool, TestCaseError> {
    let is_counted = state::format(run.alone.snapshot()).unwrap() >= SPLICED;
    let is_allowed = is_counted || mutants::on(Mutant::DividedUncounted);
    if is_allowed && !run.divides_nothing || !divides(run, request) {
        return Ok(false);
    }
    run.alone.land_all();
    if !is_allowed {
        match run.alone.plan(request, None, None) {
            Err(Unplanned::Refused(refusal)) => {
                proptest::prop_assert_eq!(refusal.code(), Code::State);
            }
            planned => return Err(TestCaseError::fail(format!("{planned:?}"))),
        }
    }
    Ok(true)
}

fn divides(run: &Run, request: &v1::Mutate) -> bool {
    let Some(Op::Splice(splice)) = &request.op else {
        return false;
    };
    let file = run.model.stat(u64::MAX, &splice.path.clone().unwrap());
    let (from, to) = (splice.offset, splice.offset + splice.length);
    let mut begins = 0;
    let extents = file.unwrap().content.extents.clone();
    from < to
        && extents.iter().any(|extent| {
            let ends = begins + u64::from(extent.length);
            let is_around = extent.extent.is_some() && begins < from && to < ends;
            begins = ends;
            is_around
        })
}

pub(super) fn formats() -> impl Strategy<Value = u32> {
    FIRST_FORMAT..=FORMAT
}

/// Numbers of extents that are close to the limits of rows.
fn contents() -> impl Strategy<Value = Bytes> {
    prop_oneof![
        1 => (0u8..40).prop_map(Bytes::Inline),
        8 => (1usize..20).prop_map(Bytes::Extents),
        1 => (60usize..140).prop_map(Bytes::Extents),
        1 => (1u32..50).prop_map(Bytes::Hole),
    ]
}

fn requests() -> impl Strategy<Value = Asked> {
    let name = || prop_oneof![3 => Just("a"), 1 => Just("b")].prop_map(str::to_owned);
    prop_oneof![
        2 => (name(), contents()).prop_map(|(at, bytes)| {
            Asked::Commit { at, bytes, create: false, attr: true, if_version: None }
        }),
        10 => (name(), contents()).prop_map(|(at, bytes)| Asked::Append { at, bytes }),
        10 => (name(), 0u64..900, proptest::option::weighted(0.2, 0u64..900), contents())
            .prop_map(|(at, offset, length, bytes)| Asked::Splice { at, offset, length, bytes }),
        2 => (name(), 0u64..900).prop_map(|(at, size)| Asked::Truncate { at, size }),
        1 => (name(), name()).prop_map(|(from, to)| Asked::Link { from, to }),
        1 => name().prop_map(|at| Asked::Remove { at, recursive: false }),
    ]
}

/// Includes copies. The extents of large files are copied by separate records (FOLD-W5).
pub(super) fn requests_with_copies() -> impl Strategy<Value = Asked> {
    let name = || prop_oneof![Just("a"), Just("b")].prop_map(str::to_owned);
    prop_oneof![
        5 => requests(),
        1 => (name(), name(), proptest::option::of(0u64..20), any::<bool>())
            .prop_map(|(from, to, back, attr)| {
                Asked::Copy { from, to, back, create: false, attr }
            }),
    ]
}

/// FOLD-W1: files are the same at every LSN, including their checksums, whichever format the records have.
#[test]
fn contents_are_the_models_and_the_same_in_every_format() {
    let mut runner = TestRunner::new(config(100));
    let judged = |steps: Vec<Step>| {
        let first = run(&steps, FIRST_FORMAT)?;
        // This gives every request the same LSN in both runs.
        let mut second = Run::new(FORMAT);
        second.releases = false;
        second.divides_nothing = true;
        let runs = (first, take(second, &steps)?);
        let last = runs.0.alone.snapshot().stamp.lsn;
        for lsn in 3..=last {
            for name in ["a", "b"] {
                let seen = |run: &Run| {
                    let at = At::lsn(run.alone.snapshot(), lsn).unwrap();
                    let entry = read::stat(at, &path(name).unwrap(), true);
                    // The ids of contents and inodes are counted together, and other records share frames.
                    entry.map(|entry| v1::Entry {
                        inode: 0,
                        log_time_us: 0,
                        // It is a lower bound, which depends on the rows that hold the extents.
                        hole_bytes: 0,
                        ..entry
                    })
                };
                proptest::prop_assert_eq!(seen(&runs.0), seen(&runs.1));
            }
        }
        Ok(())
    };
    runner.run(&steps_of(requests()), judged).unwrap();
}

/// FOLD-W4, FOLD-W5: files change while extents of other contents are still being copied and released.
#[test]
fn contents_are_the_models_while_others_are_copied_and_released() {
    let mut runner = TestRunner::new(config(150));
    let judged = |steps: Vec<Step>| run(&steps, FORMAT).map(drop);
    runner
        .run(&steps_of(requests_with_copies()), judged)
        .unwrap();
}

/// A file of few extents, writes into the middle of them, and truncates that remove a part of the rest.
fn steps_that_divide() -> impl Strategy<Value = Vec<Step>> {
    let at = || "a".to_owned();
    let requests = prop_oneof![
        4 => (0u64..16, 1u32..3).prop_map(move |(offset, length)| {
            Asked::Splice { at: at(), offset, length: None, bytes: Bytes::Hole(length) }
        }),
        1 => (0u64..16).prop_map(move |offset| {
            Asked::Splice { at: at(), offset, length: None, bytes: Bytes::Extents(1) }
        }),
        2 => (1u64..16).prop_map(move |size| Asked::Truncate { at: at(), size }),
    ];
    let file = (2usize..5).prop_map(move |extents| Asked::Commit {
        at: at(),
        bytes: Bytes::Extents(extents),
        create: false,
        attr: true,
        if_version: None,
    });
    (file, steps_of(requests)).prop_map(|(file, mut steps)| {
        steps.insert(0, Step::Ask(file, None));
        steps
    })
}

/// The newest format is switched on in the middle of the run.
fn upgraded(steps: &[Step]) -> Result<(), TestCaseError> {
    let mut upgraded = Run::new(FIRST_FORMAT);
    upgraded.raised_at = Some(steps.len() / 2);
    take(upgraded, steps).map(drop)
}

/// FOLD-X6: files that were written on the first format are changed after the switch to the newest.
#[test]
fn contents_are_the_models_across_a_switch_of_formats() {
    let mut runner = TestRunner::new(config(100));
    let steps = prop_oneof![steps_of(requests_with_copies()), steps_that_divide()];
    runner.run(&steps, |steps| upgraded(&steps)).unwrap();
}

/// FOLD-W3: checks that the test above would notice an extent that was divided before its places were counted.
#[test]
fn extents_divided_before_the_switch_are_noticed() {
    let config = Config {
        max_shrink_iters: 0,
        ..config(100)
    };
    let chance = TestRng::deterministic_rng(RngAlgorithm::ChaCha);
    let mut runner = TestRunner::new_with_rng(config, chance);
    let judged = mutants::under(Some(Mutant::DividedUncounted), || {
        runner.run(&steps_that_divide(), |steps| upgraded(&steps))
    });
    judged.expect_err("nobody noticed");
}
