//! Tests operations that only a mount requests. They are refused on older formats.
use super::{Asked, Run, Step, config, paths, steps_of, take};
use crate::alone::path;
use crate::plan::Unplanned;
use crate::state::values::Pass;
use crate::state::{self, POSIX};
use dfs_model::Node;
use dfs_wire::format::FIRST_FORMAT;
use dfs_wire::v1::mutate::Op;
use dfs_wire::{Code, v1};
use proptest::prelude::{Strategy, prop_oneof};
use proptest::test_runner::{TestCaseError, TestRunner};

pub(super) fn requests<S: Strategy<Value = String>>(
    at: impl Fn() -> S,
) -> impl Strategy<Value = Asked> {
    let special = (0i32..6, 0u32..2, 0u32..2);
    let special = special.prop_map(|(kind, major, minor)| v1::Special { kind, major, minor });
    let time = || proptest::option::of(-5i64..9_000_000_000);
    prop_oneof![
        1 => (at(), time(), time())
            .prop_map(|(at, atime_ns, mtime_ns)| Asked::SetTimes { at, atime_ns, mtime_ns }),
        2 => (at(), at()).prop_map(|(first, second)| Asked::Exchange { first, second }),
        2 => at().prop_map(|at| Asked::Hold { at }),
        1 => (at(), special).prop_map(|(at, special)| Asked::MakeSpecial { at, special }),
    ]
}

pub(super) fn request(asked: Asked) -> Op {
    match asked {
        Asked::Exchange { first, second } => Op::Exchange(v1::Exchange {
            first: path(&first),
            second: path(&second),
        }),
        Asked::MakeSpecial { at, special } => Op::MakeSpecial(v1::MakeSpecial {
            path: path(&at),
            special: Some(special),
            attr: None,
        }),
        Asked::Hold { at } => Op::Hold(v1::Hold {
            path: path(&at),
            is_for_writing: false,
        }),
        Asked::SetTimes {
            at,
            atime_ns,
            mtime_ns,
        } => Op::SetTimes(v1::SetTimes {
            path: path(&at),
            atime_ns,
            mtime_ns,
        }),
        other => unreachable!("{other:?} is not only for mounts"),
    }
}

pub(super) fn is_too_new(run: &Run, request: &v1::Mutate) -> bool {
    let is_new = matches!(
        request.op,
        Some(Op::Exchange(_) | Op::Hold(_) | Op::MakeSpecial(_) | Op::SetTimes(_))
    );
    is_new && state::format(run.alone.snapshot()).unwrap() < POSIX
}

/// Returns the slot of a request. The session of the slot is the one that holds the file.
pub(super) fn slot(run: &Run, request: &v1::Mutate) -> Option<v1::SlotUse> {
    let is_hold = matches!(request.op, Some(Op::Hold(_)));
    is_hold.then(|| run.alone.slot())
}

/// FOLD-X6: checks that an older format refuses the request.
pub(super) fn refused(run: &mut Run, request: &v1::Mutate) -> Result<(), TestCaseError> {
    match run.alone.plan(request, None, None) {
        Err(Unplanned::Refused(refusal)) => {
            proptest::prop_assert_eq!(refusal.code(), Code::State);
            Ok(())
        }
        planned => Err(TestCaseError::fail(format!("{planned:?}"))),
    }
}

/// FOLD-N4: if an answer contains the number, it is correct. The number is missing only for directories that an older
/// format stored: until all directories are counted after a switch, and for the past before that.
pub(super) fn check_subdirectories(
    run: &Run,
    entry: &v1::Entry,
    children: &[(Vec<u8>, &Node)],
    lsn: u64,
) -> Result<(), TestCaseError> {
    let directories = children.iter();
    let directories = directories.filter(|(_, node)| node.kind == v1::Kind::Directory);
    let wanted = directories.count() as u64;
    let snapshot = run.alone.snapshot();
    let is_new = state::format(snapshot).unwrap() >= POSIX;
    let counting = state::counting(snapshot).unwrap();
    let all_are = counting.is_some_and(|it| it.pass() == Pass::Done);
    let is_known = is_new && (run.raised_at.is_none() || all_are && lsn == snapshot.stamp.lsn);
    match entry.subdirectories {
        Some(report) => proptest::prop_assert_eq!(report, wanted, "at {} {:?}", lsn, entry),
        None => proptest::prop_assert!(!is_known, "at {} {:?}", lsn, entry),
    }
    Ok(())
}

/// FOLD-X6, FOLD-N4: directories that were made on the first format change while they are counted, and after that.
#[test]
fn directories_are_counted_across_a_switch_of_formats() {
    let mut runner = TestRunner::new(config(150));
    let judged = |steps: Vec<Step>| {
        let mut upgraded = Run::new(FIRST_FORMAT);
        upgraded.raised_at = Some(steps.len() / 2);
        take(upgraded, &steps).map(drop)
    };
    runner.run(&steps_of(directories()), judged).unwrap();
}

fn directories() -> impl Strategy<Value = Asked> {
    let any = proptest::prelude::any::<bool>;
    prop_oneof![
        6 => paths().prop_map(|at| Asked::MakeDirectory { at, parents: true, exist_ok: true }),
        1 => (paths(), any()).prop_map(|(at, replace)| Asked::Symlink { at, replace }),
        2 => (paths(), any()).prop_map(|(at, recursive)| Asked::Remove { at, recursive }),
        4 => (paths(), paths())
            .prop_map(|(from, to)| Asked::Rename { from, to, no_replace: false }),
        4 => (paths(), paths()).prop_map(|(first, second)| Asked::Exchange { first, second }),
    ]
}
