//! Takes, tests and ends the locks of `flock` and `fcntl` (FOLD-N6).

use dfs_wire::Code;
use dfs_wire::v1::{FileLock, LockMode};
use fuser::Errno;

use super::open::Opened;
use crate::errno::{Answered, errno};
use crate::mount::{Mount, OpenFile};
use crate::running::Signal;

/// Replaces the handle of locks that could not be ended at a `close`. The mount goes on trying, because its session would
/// keep them for ever.
pub(crate) const NO_HANDLE: u64 = 0;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LockOwner {
    pub(crate) owner: u64,
    pub(crate) is_flock: bool,
}

impl LockOwner {
    fn of(lock: &FileLock) -> LockOwner {
        let (owner, is_flock) = (lock.owner, lock.is_flock);
        LockOwner { owner, is_flock }
    }

    fn whole_file(self) -> FileLock {
        FileLock {
            owner: self.owner,
            is_flock: self.is_flock,
            end: u64::MAX,
            ..FileLock::default()
        }
    }
}

/// Describes the locks that one owner has on a file.
#[derive(Clone, Copy)]
pub(crate) struct LockState {
    /// The handle that the owner has used last.
    pub(crate) handle: u64,
    /// The cluster may have granted a lock, but no program has got that answer, so none relies on it.
    pub(crate) is_in_doubt: bool,
}

impl LockState {
    fn granted(handle: u64) -> LockState {
        LockState {
            handle,
            is_in_doubt: false,
        }
    }

    fn in_doubt(handle: u64) -> LockState {
        LockState {
            handle,
            is_in_doubt: true,
        }
    }
}

/// A lock that was set, or an unlock.
pub(crate) struct Locked {
    pub(crate) opened: Opened,
    pub(crate) lock: FileLock,
}

impl OpenFile {
    /// Returns whether a program may rely on a lock, so that changes of the file must end with it.
    pub(super) fn is_locked(&self) -> bool {
        self.locks.values().any(|it| !it.is_in_doubt)
    }

    /// Adds a lock. An owner still relies on a granted lock if a further one is in doubt.
    pub(crate) fn add_lock(&mut self, owner: LockOwner, mut lock: LockState) {
        lock.is_in_doubt &= self.locks.get(&owner).is_none_or(|it| it.is_in_doubt);
        self.locks.insert(owner, lock);
    }
}

impl Mount {
    pub(crate) async fn test_lock(&self, ino: u64, lock: FileLock) -> Answered<Option<FileLock>> {
        let place = self.place(ino)?;
        if place.past.is_some() {
            return Ok(None);
        }
        self.wait_for_closed_handles(ino).await;
        let tested = Box::pin(self.fs.test_lock(&place.at, lock)).await;
        tested.map_err(errno)
    }

    /// Changes a lock. With a `signal`, waits for the lock until the process gets one.
    pub(crate) async fn set_lock(&self, asked: Locked, signal: Option<Signal>) -> Answered<Locked> {
        let Locked { opened, lock } = asked;
        // The past cannot change, so its locks never conflict.
        if self.place(opened.ino)?.past.is_some() {
            return Ok(asked);
        }
        // A shared lock may replace an exclusive one, which is an unlock too.
        self.sync(opened).await?;
        if lock.mode() == LockMode::None {
            return self.unlock(opened.ino, lock).await.map(|()| asked);
        }
        if signal.is_some() {
            // The owner of a lock file often removes it before it unlocks, and a reader does not hold it yet.
            let _ = Box::pin(self.hold(opened.ino)).await; // the lock reports what matters
        }
        self.wait_for_closed_handles(opened.ino).await;
        let taken = Box::pin(self.take_lock(opened, lock, signal)).await;
        self.note_lock_answered(opened.ino, LockOwner::of(&lock));
        taken?;
        self.refresh(opened.ino, None).await?;
        Ok(asked)
    }

    fn note_lock_sent(&self, opened: Opened, owner: LockOwner, session: u64) -> Answered {
        self.with(|state| {
            let file = state.noted_file(opened.ino)?;
            file.changing_locks
                .insert(owner, LockState::in_doubt(opened.handle));
            if file.locks.is_empty() {
                file.session = session;
            }
            Ok(())
        })
    }

    fn note_lock_answered(&self, ino: u64, owner: LockOwner) {
        self.with(|state| {
            if let Ok(file) = state.noted_file(ino) {
                file.changing_locks.remove(&owner);
            }
        });
    }

    /// Remembers an unanswered lock, so that an unlock or a `close` ends it in the cluster.
    fn note_lock_in_doubt(&self, opened: Opened, owner: LockOwner, session: u64) {
        self.with(|state| {
            self.check_session(state, opened.ino);
            if !self.fs.has_session_ended(session)
                && let Ok(file) = state.noted_file(opened.ino)
            {
                file.session = session;
                file.add_lock(owner, LockState::in_doubt(opened.handle));
            }
        });
    }

    async fn wait_for_closed_handles(&self, ino: u64) {
        if let Some(waits) = self.waits(ino) {
            let mut closing = waits.closing.subscribe();
            let _ = closing.wait_for(|count| *count == 0).await; // the sender is in `waits`
        }
    }

    async fn take_lock(&self, opened: Opened, lock: FileLock, signal: Option<Signal>) -> Answered {
        let at = self.place(opened.ino)?.at;
        let mut may_repeat = true;
        let (session, taken) = loop {
            let session = self.fs.session().await.map_err(errno)?;
            self.note_lock_sent(opened, LockOwner::of(&lock), session)?;
            let fs = self.fs.in_session(session);
            let taken = match signal.clone() {
                Some(signal) => Box::pin(fs.lock(&at, lock, signal.arrives())).await,
                None => Box::pin(fs.try_lock(&at, lock)).await,
            };
            match taken {
                // The session had expired before the mount knew it.
                Err(it) if it.code() == Code::SessionGone && may_repeat => may_repeat = false,
                Err(it) if it.code() == Code::TimedOut => {
                    self.note_lock_in_doubt(opened, LockOwner::of(&lock), session);
                    return Err(errno(it));
                }
                taken => break (session, taken.map_err(errno)?),
            }
        };
        if taken.is_none() {
            return Err(signal.map_or(Errno::EAGAIN, |_| Errno::EINTR));
        }
        let noted = self.with(|state| {
            self.usable(state, opened).map(|file| {
                file.session = session;
                file.add_lock(LockOwner::of(&lock), LockState::granted(opened.handle));
            })
        });
        if noted.is_err() {
            let unlocked = Box::pin(self.fs.unlock(self.tree(), opened.ino, lock)).await;
            unlocked.map_err(errno)?;
        }
        noted
    }

    pub(crate) async fn unlock(&self, ino: u64, lock: FileLock) -> Answered {
        let (owner, is_whole) = (
            LockOwner::of(&lock),
            lock.start == 0 && lock.end == u64::MAX,
        );
        // The owner is removed first, because another of its threads may take a lock in the meantime.
        let before = self.with(|state| {
            let file = state.files.get_mut(&ino)?;
            let before = match is_whole {
                true => file.locks.remove(&owner),
                false => file.locks.get(&owner).copied(),
            }?;
            file.changing_locks.insert(owner, before);
            Some(before)
        });
        let Some(before) = before else {
            return Ok(());
        };
        let unlocked = Box::pin(self.fs.unlock(self.tree(), ino, lock)).await;
        if unlocked.is_err() {
            self.with(|state| state.file(ino).map(|file| file.add_lock(owner, before)))?;
        }
        self.note_lock_answered(ino, owner);
        unlocked.map_err(errno)
    }

    /// Ends all locks of the owners that `ends` selects. It also gets the handle that each has used. Store the file first.
    pub(super) async fn end_locks(
        &self,
        ino: u64,
        ends: impl Fn(LockOwner, u64) -> bool,
    ) -> Answered {
        let owners = self.with(|state| {
            let file = state.files.get(&ino)?;
            let ended = file.locks.iter().filter(|(by, it)| ends(**by, it.handle));
            let owners = Vec::from_iter(ended.map(|(by, it)| (*by, *it)));
            let is_in_use = |it: &LockState| !it.is_in_doubt && it.handle != NO_HANDLE;
            if file.has_failed && owners.iter().any(|(_, it)| is_in_use(it)) {
                self.lose(state, ino, "they cannot be stored, and its locks end");
            }
            Some(owners)
        });
        let mut ended = Ok(());
        for (owner, mut lock) in owners.unwrap_or_default() {
            if let Err(errno) = self.unlock(ino, owner.whole_file()).await {
                ended = Err(errno);
                lock.handle = NO_HANDLE;
                self.with(|state| state.file(ino).map(|it| it.add_lock(owner, lock)))?;
            }
        }
        ended
    }
}

#[cfg(test)]
mod tests {
    use super::{LockOwner, LockState, OpenFile};

    #[test]
    fn an_unanswered_lock_does_not_change_whether_a_file_is_locked() {
        let is_flock = true;
        for was_locked in [false, true] {
            let mut file = OpenFile::default();
            if was_locked {
                file.locks
                    .insert(LockOwner { owner: 1, is_flock }, LockState::granted(2));
            }
            file.add_lock(LockOwner { owner: 2, is_flock }, LockState::in_doubt(4));
            assert_eq!(file.is_locked(), was_locked);
        }
    }

    #[test]
    fn a_file_is_locked_until_its_last_granted_lock_ends() {
        let is_flock = false;
        let [first, second] = [1, 2].map(|owner| LockOwner { owner, is_flock });
        let mut file = OpenFile::default();
        file.add_lock(first, LockState::in_doubt(2));
        file.add_lock(second, LockState::granted(4));
        file.add_lock(second, LockState::in_doubt(4));
        assert!(file.is_locked());
        file.locks.remove(&second);
        assert!(!file.is_locked());
    }
}
