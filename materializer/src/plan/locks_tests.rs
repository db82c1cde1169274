//! Tests locks of files: conflicts, limits, permissions, and the end of their session (FOLD-N6, FOLD-N8).
use super::ranges_tests::refusal;
use super::{Unplanned, control};
use crate::alone::{Alone, inline, path, put};
use crate::permit::tests::commands::{change, gate, user};
use crate::state::keys::{self, letter};
use crate::state::locks;
use crate::view::{Keyspace, Read};
use dfs_wire::format::{FORMAT, PATCHES};
use dfs_wire::v1::mutate::Op;
use dfs_wire::v1::{FileLock, LockMode, StateCause};
use dfs_wire::{Code, v1};
use std::ops::Range;

fn with_files(format: u32) -> Alone {
    let mut alone = Alone::in_format(format);
    for file in ["f", "g"] {
        alone.act(put(file, inline(b"bytes"))).unwrap();
    }
    alone
}

fn lock(mode: LockMode, range: Range<u64>) -> FileLock {
    FileLock {
        mode: mode as i32,
        start: range.start,
        end: range.end,
        ..FileLock::default()
    }
}

fn flock(mode: LockMode) -> FileLock {
    FileLock {
        is_flock: true,
        ..lock(mode, 0..0)
    }
}

fn set(alone: &mut Alone, file: &str, lock: FileLock) -> Result<v1::Done, Unplanned> {
    let set = v1::SetLock {
        path: path(file),
        inode: alone.stat(file).unwrap().inode,
        lock: Some(lock),
    };
    alone.act_in_session(Op::SetLock(set))
}

fn code(alone: &mut Alone, lock: FileLock) -> Code {
    refusal(set(alone, "f", lock)).code()
}

fn rows(alone: &Alone) -> usize {
    let count = |kind| {
        let (from, to) = keys::all(kind);
        alone.snapshot().scan(Keyspace::Control, &from, &to).count()
    };
    count(letter::LOCKS) + count(letter::LOCKER)
}

#[test]
fn an_older_format_refuses_locks() {
    let mut alone = with_files(PATCHES - 1);
    for mode in [LockMode::Shared, LockMode::None] {
        assert_eq!(code(&mut alone, flock(mode)), Code::State);
    }
}

#[test]
fn locks_conflict_only_with_those_of_other_owners() {
    let mut alone = with_files(FORMAT);
    let before = alone.stat("f").unwrap();
    set(&mut alone, "f", lock(LockMode::Shared, 0..10)).unwrap();
    set(&mut alone, "f", lock(LockMode::Exclusive, 4..6)).unwrap();
    let neighbour = FileLock {
        owner: 1,
        ..lock(LockMode::Shared, 5..6)
    };
    assert_eq!(code(&mut alone, neighbour), Code::Conflict);
    alone.session = alone.open_session(2);
    for (wrong, wanted) in [
        (lock(LockMode::Shared, 0..5), Code::Conflict),
        (lock(LockMode::Exclusive, 9..u64::MAX), Code::Conflict),
        (lock(LockMode::None, 0..10), Code::NotFound),
        (lock(LockMode::Shared, 3..3), Code::Invalid),
    ] {
        assert_eq!(code(&mut alone, wrong), wanted, "{wrong:?}");
    }
    set(&mut alone, "f", lock(LockMode::Shared, 6..20)).unwrap();
    set(&mut alone, "f", lock(LockMode::Exclusive, 10..20)).unwrap();
    set(&mut alone, "f", flock(LockMode::Exclusive)).unwrap();
    set(&mut alone, "g", lock(LockMode::Exclusive, 0..10)).unwrap();
    assert_eq!(alone.stat("f").unwrap(), before);
}

#[test]
fn locks_end_with_their_session_and_leave_no_rows() {
    let mut alone = with_files(FORMAT);
    while alone.release() {}
    for file in ["f", "g"] {
        set(&mut alone, file, flock(LockMode::Exclusive)).unwrap();
    }
    let first = alone.session;
    alone.session = alone.open_session(2);
    assert_eq!(code(&mut alone, flock(LockMode::Shared)), Code::Conflict);
    assert!(!alone.release());
    let ended = control::expire_session(&alone.context(), first);
    alone.fly(ended);
    alone.land_all();
    set(&mut alone, "f", flock(LockMode::Shared)).unwrap();
    assert!(alone.release());
    assert!(!alone.release());
    assert_eq!(locks::count(alone.snapshot(), first).unwrap(), 0);
    assert_eq!(locks::count(alone.snapshot(), alone.session).unwrap(), 1);
    set(&mut alone, "f", flock(LockMode::None)).unwrap();
    assert_eq!(rows(&alone), 0);
}

/// In tests, a file has at most 16 locks, and a session 24.
#[test]
fn files_and_sessions_have_a_bounded_number_of_locks() {
    let mut alone = with_files(FORMAT);
    let nth = |number: u64| lock(LockMode::Shared, 4 * number..4 * number + 3);
    for (file, most) in [("f", 16), ("g", 8)] {
        for number in 0..most {
            set(&mut alone, file, nth(number)).unwrap();
        }
        for more in [nth(most), lock(LockMode::None, 1..2)] {
            let refused = refusal(set(&mut alone, file, more));
            assert_eq!(refused.state_cause(), StateCause::TooManyLocks);
        }
    }
    set(&mut alone, "f", lock(LockMode::Shared, 0..u64::MAX)).unwrap();
    assert_eq!(locks::count(alone.snapshot(), alone.session).unwrap(), 9);
}

#[test]
fn a_lock_needs_the_permission_that_fits_its_mode() {
    let (mut alone, gate) = (Alone::in_format(FORMAT), gate(dfs_env::Env::real()));
    alone.caller = user(&gate, "root");
    for command in ["put /f 644", "put /g 600"] {
        alone.act(change(command)).unwrap();
    }
    alone.caller = user(&gate, "bob");
    set(&mut alone, "f", lock(LockMode::Shared, 0..1)).unwrap();
    set(&mut alone, "f", flock(LockMode::Exclusive)).unwrap();
    let exclusive = lock(LockMode::Exclusive, 0..1);
    assert_eq!(code(&mut alone, exclusive), Code::Denied);
    let closed = refusal(set(&mut alone, "g", flock(LockMode::Shared)));
    assert_eq!(closed.code(), Code::Denied);
}
