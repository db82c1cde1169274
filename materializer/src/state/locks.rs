//! Advisory locks of files, with the rules of POSIX for their ranges (FOLD-N6).
//!
//! | key in control | row |
//! |---|---|
//! | `m`, tree, inode | all locks on the file |
//! | `m`, session | the number of locks of the session |
//! | `M`, session, tree, inode | empty; the session has locks on the file |
use super::keys::{self, letter};
use super::values::{LockCountValue, LocksValue};
use super::walk::Operation;
use super::{session, value};
use crate::view::{Read, ViewError};
use dfs_wire::v1::{FileLock, LockMode};
use dfs_wire::{Code, Refusal};

pub(crate) fn key(tree: u64, inode: u64) -> Vec<u8> {
    keys::control(letter::LOCKS, &[tree, inode])
}

pub(crate) fn count_key(session: u64) -> Vec<u8> {
    keys::control(letter::LOCKS, &[session])
}

pub(crate) fn locker_key(session: u64, tree: u64, inode: u64) -> Vec<u8> {
    keys::control(letter::LOCKER, &[session, tree, inode])
}

/// Returns the locks on a file. Those of ended sessions are among them until the primary has removed them.
pub(crate) fn of_file(read: &dyn Read, tree: u64, inode: u64) -> Result<Vec<FileLock>, ViewError> {
    let row = value::<LocksValue>(read, &key(tree, inode))?;
    Ok(row.unwrap_or_default().locks)
}

/// Returns how many locks a session has.
pub(crate) fn count(read: &dyn Read, session: u64) -> Result<u64, ViewError> {
    let row = value::<LockCountValue>(read, &count_key(session))?;
    Ok(row.map_or(0, |row| row.locks))
}

/// Checks the lock of a request. A lock of `flock` gets the whole file as its range.
pub(crate) fn checked(operation: Operation<'_>, asked: FileLock) -> Result<FileLock, Refusal> {
    if LockMode::try_from(asked.mode).is_err() {
        let why = format!("this build does not know the mode {}", asked.mode);
        return Err(operation.refuse(Code::Invalid, why));
    }
    let (start, end) = match asked.is_flock {
        true => (0, u64::MAX),
        false => (asked.start, asked.end),
    };
    if start >= end {
        let why = format!("the range from {start} to before {end} has no bytes");
        return Err(operation.refuse(Code::Invalid, why));
    }
    Ok(FileLock {
        start,
        end,
        ..asked
    })
}

fn has_same_owner(a: &FileLock, b: &FileLock) -> bool {
    (a.session, a.owner, a.is_flock) == (b.session, b.owner, b.is_flock)
}

/// Returns the first lock that keeps `wanted` from being taken. A lock counts only while its session is open.
pub(crate) fn in_the_way(
    read: &dyn Read,
    locks: &[FileLock],
    wanted: &FileLock,
) -> Result<Option<FileLock>, ViewError> {
    let conflicts = |lock: &&FileLock| {
        let excludes = match wanted.mode() {
            LockMode::None => false,
            LockMode::Shared => lock.mode() == LockMode::Exclusive,
            LockMode::Exclusive => true,
        };
        let overlaps = lock.start < wanted.end && wanted.start < lock.end;
        excludes && overlaps && lock.is_flock == wanted.is_flock && !has_same_owner(lock, wanted)
    };
    for lock in locks.iter().filter(conflicts) {
        if session(read, lock.session)?.is_some() {
            return Ok(Some(*lock));
        }
    }
    Ok(None)
}

/// Returns the locks of a file after an owner has given a range a mode. Its locks with another mode lose this range, and
/// those with the same mode are joined with it if they touch it.
pub(crate) fn after(locks: &[FileLock], set: &FileLock) -> Vec<FileLock> {
    let (mut after, mut joined) = (Vec::with_capacity(locks.len() + 2), *set);
    for lock in locks {
        if !has_same_owner(lock, set) || lock.end < set.start || set.end < lock.start {
            after.push(*lock);
        } else if lock.mode == set.mode {
            (joined.start, joined.end) = (joined.start.min(lock.start), joined.end.max(lock.end));
        } else {
            let sides = [(lock.start, set.start), (set.end, lock.end)].into_iter();
            let sides = sides.filter(|(start, end)| start < end);
            after.extend(sides.map(|(start, end)| FileLock {
                start,
                end,
                ..*lock
            }));
        }
    }
    if set.mode() != LockMode::None {
        after.push(joined);
    }
    after.sort_by_key(|lock| (lock.start, lock.session, lock.owner, lock.is_flock));
    after
}

#[cfg(test)]
mod tests {
    use super::after;
    use dfs_wire::v1::{FileLock, LockMode};
    use proptest::collection::vec;

    const BYTES: usize = 12;

    proptest::proptest! {
        /// Each byte has the mode that its owner gave it last, and no two locks of an owner could be joined.
        #[test]
        fn ranges_are_divided_and_joined(sets in vec((0usize..2, 0i32..3, 0..BYTES, 1usize..6), 1..20)) {
            let (mut locks, mut modes) = (Vec::new(), [[0; BYTES]; 2]);
            for (owner, mode, start, length) in sets {
                let end = BYTES.min(start + length);
                modes[owner][start..end].fill(mode);
                let (owner, start, end) = (owner as u64, start as u64, end as u64);
                let set = FileLock { owner, mode, start, end, ..FileLock::default() };
                locks = after(&locks, &set);
            }
            let mut wanted = Vec::new();
            for (owner, modes) in (0u64..).zip(modes) {
                let mut start = 0;
                for run in modes.chunk_by(|a, b| a == b) {
                    let (mode, end) = (run[0], start + run.len() as u64);
                    wanted.push(FileLock { owner, mode, start, end, ..FileLock::default() });
                    start = end;
                }
            }
            wanted.retain(|lock| lock.mode() != LockMode::None);
            wanted.sort_by_key(|lock| (lock.start, lock.owner));
            proptest::prop_assert_eq!(locks, wanted);
        }
    }
}
