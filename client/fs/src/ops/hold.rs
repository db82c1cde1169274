//! Holds files, as processes hold open files: a held file stays after its last name is removed, until this client
//! releases it or the session ends.

use std::time::Duration;

use dfs_wire::limits::RELEASED_FILES_MAX;
use dfs_wire::v1::mutate;
use dfs_wire::{Refusal, v1};
use futures::future::join_all;

use crate::address::Address;
use crate::entry::Committed;
use crate::fs::Fs;

/// A refusal may come at once, so a retry without a pause would flood the cluster.
const RELEASE_AGAIN_AFTER: Duration = Duration::from_secs(10);
/// Each release is a task, so the retries must end even if the cluster never answers again.
const RELEASE_ATTEMPTS_MAX: u32 = 100;

impl Fs {
    /// Holds the file or symlink at `at`. The answer has its inode. `WrongKind` for a directory, `State` while older
    /// builds run in the cluster.
    pub async fn hold(&self, at: &Address) -> Result<Committed, Refusal> {
        let hold = v1::Hold {
            path: Some(at.to_wire()),
            is_for_writing: false,
        };
        self.mutate(at, mutate::Op::Hold(hold)).await
    }

    /// Does the same, but a locked object is refused with `Denied`. Older servers do not check this.
    pub async fn hold_for_writing(&self, at: &Address) -> Result<Committed, Refusal> {
        let hold = v1::Hold {
            path: Some(at.to_wire()),
            is_for_writing: true,
        };
        self.mutate(at, mutate::Op::Hold(hold)).await
    }

    /// Makes an empty file and holds it, in one record, as `open(2)` with `O_CREAT` and `O_EXCL`. `Exists` if there is an
    /// entry. [`Address::of_made`] turns the answer into the address of the file.
    pub async fn make_held(&self, at: &Address, attr: v1::Attr) -> Result<Committed, Refusal> {
        let make = v1::MakeHeld {
            path: Some(at.to_wire()),
            attr: Some(attr),
        };
        self.mutate(at, mutate::Op::MakeHeld(make)).await
    }

    /// Makes an empty file without a name in this directory and holds it, as `open(2)` with `O_TMPFILE`. The answer
    /// has its inode. [`Address::below`] with this inode and an empty path is the address of the file.
    pub async fn make_unnamed(
        &self,
        directory: &Address,
        attr: v1::Attr,
    ) -> Result<Committed, Refusal> {
        let make = v1::MakeUnnamed {
            path: Some(directory.to_wire()),
            attr: Some(attr),
        };
        let made = self
            .mutate(directory, mutate::Op::MakeUnnamed(make))
            .await?;
        if !self.dry_run {
            self.shared.policies.note_unnamed(made.inode, directory);
        }
        Ok(made)
    }

    /// Gives a name to a file that has none.
    pub async fn name_unnamed(&self, inode: u64, to: &Address) -> Result<Committed, Refusal> {
        self.link(&Address::below(to.tree(), inode, "")?, to).await
    }

    /// Stops holding the file. If it has no name, and no other client holds it, it is deleted.
    pub async fn release(&self, tree: u64, inode: u64) -> Result<Committed, Refusal> {
        self.release_with(tree, inode, &[]).await
    }

    /// Releases a file in the background, with retries, because a session can outlast an outage. The caller must never
    /// hold the file again: a late retry would end that hold too. If the client is dropped, the first attempt is
    /// still made, but no retry.
    pub fn release_later(&self, tree: u64, inode: u64) {
        if self.dry_run {
            return;
        }
        let mut client = Some(self.clone());
        let (session, only) = (self.shared.session.clone(), self.only_session);
        let env = self.env().clone();
        let request = v1::Mutate {
            op: Some(release_of(tree, inode, &[])),
            ..v1::Mutate::default()
        };
        self.env().spawn("release", async move {
            for attempt in 0..RELEASE_ATTEMPTS_MAX {
                if attempt > 0 {
                    // Retries must not keep the session and its locks after the caller has dropped the client.
                    drop(client.take());
                    env.sleep(RELEASE_AGAIN_AFTER).await;
                }
                if only.is_some_and(|it| session.has_ended(it)) {
                    return;
                }
                let released = Box::pin(session.mutate(&inode, request.clone(), only)).await;
                if released.err().is_none_or(|it| it.is_final()) {
                    return;
                }
            }
            tracing::warn!(inode, "a file may be held until its session ends");
        });
    }

    /// Releases several files, with one record for up to [`RELEASED_FILES_MAX`] of them.
    pub async fn release_all(&self, tree: u64, inodes: &[u64]) -> Result<(), Refusal> {
        for group in inodes.chunks(RELEASED_FILES_MAX) {
            let (first, others) = (group[0], &group[1..]);
            let done = Box::pin(self.release_with(tree, first, others)).await?;
            if done.entries > 0 {
                self.shared.dialog.grants.forget(others);
                continue;
            }
            // An older primary releases only the first file.
            let mut releases = Vec::new();
            for inode in others {
                releases.push(Box::pin(self.release(tree, *inode)));
            }
            for released in join_all(releases).await {
                released?;
            }
        }
        Ok(())
    }

    async fn release_with(
        &self,
        tree: u64,
        inode: u64,
        others: &[u64],
    ) -> Result<Committed, Refusal> {
        let (what, release) = (format!("inode {inode}"), release_of(tree, inode, others));
        self.mutate_there(&what, release).await
    }
}

fn release_of(tree: u64, inode: u64, others: &[u64]) -> mutate::Op {
    mutate::Op::Release(v1::Release {
        tree,
        inode,
        others: others.to_vec(),
    })
}
