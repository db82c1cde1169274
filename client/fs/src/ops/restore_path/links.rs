//! Makes the names of a file with hard links one file again, after a restore has given them separate inodes (FOLD-U8).

use dfs_wire::v1::mutate;
use dfs_wire::{Refusal, v1};

use super::{Pair, Paths, Progress, RestoreChange, Restoring, Task};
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
    /// Replaces the entry by a link to its earlier inode, if that is possible. This comes after all other entries, because
    /// one of them may first have to restore that inode.
    pub(super) async fn join(&self, name: &Separated, top: &Address) -> Result<Progress, Refusal> {
        let (paths, mut progress) = (&name.paths, Progress::default());
        let op = mutate::Op::RestoreEntry(v1::RestoreEntry {
            only_link: true,
            ..self.request(paths)
        });
        let fs = self.fs.with_if_lsn(Some(name.lsn));
        // A request without a change would cost a record.
        let trial = fs.with_dry_run(true);
        let mut done = Box::pin(trial.mutate_there(&paths.to, op.clone())).await?;
        if done.entries > 0 && !fs.dry_run {
            done = Box::pin(fs.mutate_there(&paths.to, op)).await?;
        }
        if done.entries == 0 {
            return Ok(progress);
        }
        if !name.is_reported {
            progress.note(paths, RestoreChange::Restored, done.lsn);
        }
        // The time of its directory was already restored.
        let parent = paths.to.parent().filter(|_| paths.to != *top);
        progress.tasks.extend(parent.map(|to| Task::Finish {
            paths: Paths {
                from: to.clone(),
                to,
            },
            is_reported: true,
        }));
        Ok(progress)
    }
}
