//! Looks names up. A name that is missing is never cached, because `open` would not reach the mount for it.

use std::time::Duration;

use dfs_fs::Address;
use dfs_wire::limits::NAME_BYTES_MAX;
use fuser::Errno;

use super::attributes::{Shown, ttl};
use super::past::{MOMENTS, is_moments};
use crate::errno::{Answered, errno};
use crate::mount::{Mount, State};
use crate::rules::table::{Found, Name};

/// An entry that the kernel is about to get.
pub(crate) struct Entered {
    pub(crate) shown: Shown,
    pub(crate) name_ttl: Duration,
}

pub(super) fn address(tree: u64, directory: u64, name: &[u8]) -> Answered<Address> {
    if name.len() > NAME_BYTES_MAX {
        return Err(Errno::ENAMETOOLONG);
    }
    Address::below(tree, directory, name).map_err(errno)
}

impl Mount {
    pub(crate) async fn look_up(&self, pid: u32, at: Name) -> Answered<Found> {
        let parent = self.place(at.parent)?;
        if is_moments(&at) {
            return self.moments(at).await;
        }
        if parent.past == Some(MOMENTS) {
            return Box::pin(self.moment(at)).await;
        }
        let (address, past) = (address(self.tree(), parent.inode, &at.name)?, parent.past);
        let finding = Box::pin(self.fs.find(&address, parent.when()));
        // The name may be missing only because another directory has taken the place of this one.
        let (found, ()) = futures::join!(finding, self.hear_all_above(at.parent));
        let found = found.map_err(errno)?;
        self.with(|state| {
            let Some(entry) = found else {
                let doubts = state.table.doubts(at.parent);
                return Err(match state.retries.must_repeat(pid, None, doubts) {
                    true => Errno::ESTALE,
                    false => Errno::ENOENT,
                });
            };
            let ino = state.table.ino_of(entry.inode, past);
            state.retries.looked_up(pid, ino);
            Ok(Found {
                at,
                lsn: entry.lsn,
                past,
                entry,
            })
        })
    }

    /// Puts an entry into the table. The kernel must then get it, or it must be forgotten.
    pub(crate) fn enter(&self, state: &mut State, found: Found) -> Entered {
        let parent = state.table.node(found.at.parent);
        // A symlink in `.at` leads to another moment later.
        let is_in_moments = parent.is_some_and(|parent| parent.past == Some(MOMENTS));
        let is_fixed = !is_in_moments || found.entry.is_directory();
        let (ino, is_current) = state.table.enter(found);
        Entered {
            shown: self.shown(state, ino).expect("it was just entered"),
            name_ttl: ttl(is_current && is_fixed),
        }
    }

    /// Does the same as [`Mount::hear_all`], unless no name on the way to the directory can change.
    pub(super) async fn hear_all_above(&self, directory: u64) {
        let can_change = |state: &mut State| {
            let node = state.table.node(directory);
            node.is_some_and(|node| node.past.is_none() && node.at.parent != directory)
        };
        if self.with(can_change) {
            self.hear_all().await;
        }
    }

    /// Waits until the table has the notices of all changes so far. Returns false if there is no stream.
    pub(crate) async fn hear_all(&self) -> bool {
        let is_heard = Box::pin(self.watcher.catch_up()).await.is_ok();
        if !is_heard {
            self.with(|state| {
                // The news of the loss may still be on their way.
                if state.table.has_stream() {
                    state.table.reset(true);
                }
            });
        }
        is_heard
    }
}
