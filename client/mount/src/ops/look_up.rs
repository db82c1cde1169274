//! Looks names up. A name that is missing is never cached, because `open` would not reach the mount for it.

use std::time::Duration;

use bytes::Bytes;
use dfs_fs::{Address, Consistency, Kind, When};
use dfs_wire::Code;
use dfs_wire::limits::NAME_BYTES_MAX;
use fuser::Errno;

use super::attributes::{Shown, ttl};
use super::past::{MOMENTS, is_moments};
use crate::errno::{Answered, errno};
use crate::mount::{Mount, Place, State};
use crate::rules::retries::Link;
use crate::rules::table::{Found, Name, Search};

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
    pub(crate) async fn look_up(&self, pid: u32, at: Name) -> Answered<Entered> {
        if at.name == "." || at.name == ".." {
            return Box::pin(self.look_up_dots(at.parent, &at.name)).await;
        }
        let parent = self.place(at.parent)?;
        if is_moments(&at) || parent.past == Some(MOMENTS) {
            let found = match is_moments(&at) {
                true => Box::pin(self.moments(at)).await?,
                false => Box::pin(self.moment(at)).await?,
            };
            return Ok(self.with(|state| self.enter(state, found)));
        }
        match self.find(pid, &at, parent).await {
            Err(it) if it == Errno::ENOENT => Err(self.miss(pid, &at).await),
            Err(errno) => {
                self.with(|state| state.retries.found_nothing(pid));
                Err(errno)
            }
            found => found,
        }
    }

    async fn find(&self, pid: u32, at: &Name, parent: Place) -> Answered<Entered> {
        let (address, past) = (address(self.tree(), parent.inode, &at.name)?, parent.past);
        if let Some(search) = self.with(|state| state.table.begin_search(at.parent))
            && let Some(entered) = self.search(pid, at, &address, search).await?
        {
            return Ok(entered);
        }
        let finding = Box::pin(self.fs.find(&address, parent.when()));
        // The name may be missing only because another directory has taken the place of this one.
        let hearing = async { past.is_none() && self.hear_all().await.is_some() };
        let (entry, _) = futures::join!(finding, hearing);
        let entry = entry.map_err(errno)?.ok_or(Errno::ENOENT)?;
        Ok(self.with(|state| self.hit(state, pid, Found::at(at.clone(), past, entry))))
    }

    /// Finds an entry without asking for the end of the log, because `open` does that. A name is missing only after the
    /// stream has confirmed it. Returns `None` if the answer may be outdated, and no notice would say so.
    async fn search(
        &self,
        pid: u32,
        at: &Name,
        address: &Address,
        search: Search,
    ) -> Answered<Option<Entered>> {
        let fs = self.fs.with_consistency(Consistency::AtLeast(search.lsn));
        let finding = Box::pin(fs.find(address, When::Head));
        let confirming = async {
            self.with(|state| state.table.watch_search(search));
            self.hear_all().await.is_some()
        };
        let (answer, is_heard) = if search.expects_miss {
            futures::join!(finding, confirming)
        } else {
            let answer = finding.await;
            let is_missing = matches!(answer, Ok(None));
            (answer, is_missing && confirming.await)
        };
        self.with(|state| match answer {
            // Below an outdated symlink, a name could be missing without a reason to repeat the call.
            Ok(Some(entry)) if entry.kind != Kind::Symlink => {
                let found = Found::at(at.clone(), None, entry);
                let is_watched = state.table.would_watch(&found);
                Ok(is_watched.then(|| self.hit(state, pid, found)))
            }
            Ok(None) if is_heard && state.table.has_same_names(search) => Err(Errno::ENOENT),
            Err(refusal) if refusal.code() != Code::Denied => Err(errno(refusal)),
            _ => Ok(None),
        })
    }

    fn hit(&self, state: &mut State, pid: u32, found: Found) -> Entered {
        state.table.note_look_up(found.at.parent, false);
        let entered = self.enter(state, found);
        state.retries.looked_up(pid, entered.shown.attr.ino.0);
        entered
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

    /// Returns the target of a symlink. The kernel does not cache it, so the mount learns which links a call has followed.
    pub(crate) fn follow(&self, pid: u32, ino: u64) -> Answered<Bytes> {
        self.with(|state| {
            let node = state.node(ino)?;
            let target = node.entry.link_target.clone();
            if node.past.is_none() {
                let names = node.names().cloned().collect();
                state.retries.followed(pid, Link { ino, names });
            }
            Ok(target)
        })
    }
}
