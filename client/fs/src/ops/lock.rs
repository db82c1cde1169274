//! Takes, tests and releases advisory locks of files, as `flock(2)` and `fcntl(2)` do (FOLD-N6, FOLD-N7).
//!
//! The owner of a lock is the session of this client together with `FileLock.owner`. The field `session` of an argument
//! is ignored. Locks and unlocks are refused with `State` while older builds run in the cluster.

use std::pin::pin;
use std::time::Duration;

use dfs_wire::v1::answer::Body;
use dfs_wire::v1::request::Op;
use dfs_wire::v1::{FileLock, LockMode, mutate};
use dfs_wire::{Code, Refusal, v1};

use crate::address::Address;
use crate::entry::Committed;
use crate::fs::Fs;

impl Fs {
    /// Takes a lock, or changes the mode of a range that its owner has locked. Returns `None` and changes nothing if a
    /// lock of another owner is in the way. `State` with the cause `TooManyLocks` if a limit is reached.
    /// `SessionGone` if the session ends before the answer, and no new one can take the lock.
    pub async fn try_lock(
        &self,
        at: &Address,
        lock: FileLock,
    ) -> Result<Option<Committed>, Refusal> {
        let file = &self.file_at(at).await?;
        if self.dry_run {
            return self.set_lock(file, lock).await;
        }
        // The answer to a retry may come from a session that has ended, and its lock with it.
        for _ in 0..2 {
            // The primary ends a session with locks without delay, but only if it knows the session before its first lock.
            let session = self.session().await?;
            let locked = self.set_lock(file, lock).await?;
            if !self.has_session_ended(session) {
                return Ok(locked);
            }
        }
        Err(Refusal::new(
            Code::SessionGone,
            at.to_string(),
            "the lock has ended with its session",
        ))
    }

    async fn set_lock(&self, file: &Address, lock: FileLock) -> Result<Option<Committed>, Refusal> {
        let fs = &self.with_if_lsn(None);
        let locked = self.at_its_place(file, |path, inode| {
            let set = v1::SetLock {
                path: Some(path),
                inode,
                lock: Some(lock),
            };
            fs.mutate_there(file, mutate::Op::SetLock(set))
        });
        match locked.await {
            Err(refusal) if refusal.code() == Code::Conflict => Ok(None),
            locked => locked.map(Some),
        }
    }

    /// Waits until it has taken the lock. Returns `None`, without having taken it, if `give_up` ends first. Waiters are
    /// not served in order, and deadlocks are not detected.
    ///
    /// The future can also be dropped. But if an attempt is on its way just then, that attempt may still take the lock.
    ///
    /// As in Linux, an owner that has to wait for a lock of `flock` loses the one that it has. Otherwise two owners of
    /// shared locks that both want an exclusive one would wait for each other.
    pub async fn lock(
        &self,
        at: &Address,
        lock: FileLock,
        give_up: impl Future<Output = ()>,
    ) -> Result<Option<Committed>, Refusal> {
        let (file, mut give_up) = (&self.file_at(at).await?, pin!(give_up));
        loop {
            if let Some(locked) = Box::pin(self.try_lock(file, lock)).await? {
                return Ok(Some(locked));
            }
            if let Some(known) = file.known().filter(|_| lock.is_flock) {
                Box::pin(self.unlock(file.tree(), known.inode, lock)).await?;
            }
            tokio::select! {
                biased;
                () = &mut give_up => return Ok(None),
                waited = Box::pin(self.wait_for_lock(file, lock)) => waited?,
            }
        }
    }

    /// Waits until no lock of another owner is in the way, and takes nothing. It uses no slot and writes no record, and
    /// can be dropped at any time.
    pub async fn wait_for_lock(&self, at: &Address, lock: FileLock) -> Result<(), Refusal> {
        let file = &self.file_at(at).await?;
        // The wait must not look like a replica that has failed.
        let wait = self.config().attempt_timeout / 3;
        while self.lock_in_the_way(file, lock, wait).await?.is_some() {}
        Ok(())
    }

    /// Returns a lock of another owner that is in the way of this one, as `F_GETLK` does.
    pub async fn test_lock(
        &self,
        at: &Address,
        lock: FileLock,
    ) -> Result<Option<FileLock>, Refusal> {
        let file = self.file_at(at).await?;
        self.lock_in_the_way(&file, lock, Duration::ZERO).await
    }

    /// Ends the locks of this owner in the range of `lock`, whose mode is ignored. This also works after the file was
    /// removed. If the owner has no lock there, nothing is recorded.
    pub async fn unlock(&self, tree: u64, inode: u64, lock: FileLock) -> Result<(), Refusal> {
        let set = v1::SetLock {
            path: Some(Address::below(tree, inode, "")?.to_wire()),
            inode,
            lock: Some(FileLock {
                mode: LockMode::None as i32,
                ..lock
            }),
        };
        let (fs, what) = (self.with_if_lsn(None), format!("inode {inode}"));
        match fs.mutate_there(&what, mutate::Op::SetLock(set)).await {
            // The locks of a session end with it.
            Err(refusal) if matches!(refusal.code(), Code::NotFound | Code::SessionGone) => Ok(()),
            unlocked => unlocked.map(drop),
        }
    }

    async fn lock_in_the_way(
        &self,
        file: &Address,
        lock: FileLock,
        wait: Duration,
    ) -> Result<Option<FileLock>, Refusal> {
        let open = self.shared.session.open().map(|(session, _)| session);
        let session = self.only_session.or(open).unwrap_or(0);
        let tested = self.at_its_place(file, |path, inode| {
            let test = v1::TestLockRequest {
                path: Some(path),
                inode,
                lock: Some(FileLock { session, ..lock }),
                wait_us: wait.as_micros() as u64,
            };
            self.ask("a lock", Op::TestLock(Box::new(test)), in_the_way)
        });
        Ok(tested.await?.value)
    }
}

fn in_the_way(body: Body) -> Option<Option<FileLock>> {
    match body {
        Body::TestedLock(tested) => Some(tested.in_the_way),
        _ => None,
    }
}
