//! Makes the names of a file with hard links one file again, after a restore has given them separate inodes (FOLD-U8).

use dfs_wire::{Refusal, v1};
use futures::stream::{self, StreamExt};

use super::{
    AT_ONCE, Pair, Paths, Progress, RestoreChange, Restoring, Task, or_skipped, send_if_different,
};
use crate::address::Address;
use crate::entry::{Committed, Entry};

/// A name of a file with hard links that now has another inode.
pub(super) struct Separated {
    pub(super) paths: Paths,
    /// The version that is equal to the earlier one. A later one is not replaced, because another user has written it.
    pub(super) lsn: u64,
    /// A step has already named it.
    pub(super) is_reported: bool,
}

impl Separated {
    /// `done` is the change that has restored the entry; without one, `present` was equal already.
    pub(super) fn of(
        pair: &Pair,
        present: Option<&Entry>,
        done: Option<Committed>,
    ) -> Option<Separated> {
        let past = pair
            .past
            .as_ref()
            .filter(|it| it.links > 1 && !it.is_directory())?;
        let made = done.map(|it| (it.inode, it.lsn));
        let (inode, lsn) = made.or(present.map(|it| (it.inode, it.lsn)))?;
        (inode != past.inode && pair.paths.from == pair.paths.to).then(|| Separated {
            paths: pair.paths.clone(),
            lsn,
            is_reported: done.is_some(),
        })
    }
}

impl Restoring {
    /// Replaces each entry by a link to its earlier inode, if that is possible. This comes after all other entries, because
    /// one of them may first have to restore that inode.
    pub(super) async fn join(
        &self,
        names: Vec<Separated>,
        top: &Address,
    ) -> Result<Progress, Refusal> {
        let mut each = Vec::with_capacity(names.len());
        for name in &names {
            each.push(async move { (name, self.link(&name.paths, name.lsn).await) });
        }
        let (mut each, mut all) = (stream::iter(each).buffered(AT_ONCE), Progress::default());
        let mut parents = Vec::new();
        while let Some((name, done)) = each.next().await {
            let paths = &name.paths;
            match done {
                Err(refusal) => all.steps.extend(or_skipped(Err(refusal), paths)?.steps),
                Ok(None) => {}
                Ok(Some(done)) => {
                    all.last_lsn = all.last_lsn.max(done.lsn);
                    if !name.is_reported {
                        all.note(paths, RestoreChange::Restored, done.lsn);
                    }
                    parents.extend(paths.to.parent().filter(|_| paths.to != *top));
                }
            }
        }
        // Their times were already restored, and the links have changed them again.
        parents.dedup();
        all.tasks.extend(parents.into_iter().map(|to| Task::Finish {
            paths: Paths {
                from: to.clone(),
                to,
            },
            is_reported: true,
        }));
        Ok(all)
    }

    async fn link(&self, paths: &Paths, if_lsn: u64) -> Result<Option<Committed>, Refusal> {
        let request = v1::RestoreEntry {
            only_link: true,
            ..self.request(paths)
        };
        let fs = self.fs.with_if_lsn(Some(if_lsn));
        send_if_different(&fs, &paths.to, request).await
    }
}
