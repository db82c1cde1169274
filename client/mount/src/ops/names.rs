//! Removes, moves and adds the names of existing entries.

use dfs_fs::{Address, Committed, Consistency, Entry, When};
use dfs_wire::Code;
use fuser::{Errno, RenameFlags};
use futures::TryFutureExt;

use super::look_up::address;
use super::past::is_moments;
use crate::errno::{Answered, errno};
use crate::mount::{Mount, OpenFile};
use crate::rules::table::{Found, Name};
use crate::running::is_call_abandoned;

/// Each failed attempt to remove an entry shows that another client has changed it. After this many, it is busy.
const TRIES_MAX: u32 = 1_000;

/// MOUNT-M4: after an early answer, a name may belong to a later file.
fn check_awaited() -> Answered {
    (!is_call_abandoned()).then_some(()).ok_or(Errno::EINTR)
}

impl Mount {
    pub(super) fn address_to_change(&self, at: &Name) -> Answered<Address> {
        if is_moments(at) {
            return Err(Errno::EROFS);
        }
        address(self.tree(), self.changeable(at.parent)?.inode, &at.name)
    }

    pub(crate) async fn remove(&self, at: Name) -> Answered {
        self.remove_checked(at, false).await
    }

    pub(crate) async fn remove_directory(&self, at: Name) -> Answered {
        self.remove_checked(at, true).await
    }

    /// Removes only a version that it has seen, because another machine may have put an entry of the other kind in its place.
    async fn remove_checked(&self, at: Name, is_directory: bool) -> Answered {
        let address = self.address_to_change(&at)?;
        self.hold_if_open(&at).await;
        if self.noting.has_earlier() {
            // This sends nothing, and returns the outcome of the earlier process (MOUNT-M7).
            let done = Box::pin(self.fs.remove(&address, false)).await;
            self.note_removal(&at, done.map_err(errno)?);
            return Ok(());
        }
        let newest = self.fs.with_consistency(Consistency::Linearizable);
        let mut cached = self.cached_file(&at).filter(|_| !is_directory);
        for _ in 0..TRIES_MAX {
            let entry = match cached.take() {
                Some(entry) => entry,
                None => {
                    let seen = Box::pin(newest.stat(&address, When::Head)).await;
                    seen.map_err(errno)?.value
                }
            };
            check_awaited()?;
            match (entry.is_directory(), is_directory) {
                (true, false) => return Err(Errno::EISDIR),
                (false, true) => return Err(Errno::ENOTDIR),
                _ => {}
            }
            let fs = self.fs.with_if_lsn(Some(entry.lsn));
            let removed = Box::pin(fs.remove(&address, false)).await;
            match removed {
                Ok(done) => {
                    self.note_removal(&at, done);
                    return Ok(());
                }
                Err(refusal) if refusal.code() != Code::Conflict => return Err(errno(refusal)),
                Err(_) if entry.children > 0 => return Err(Errno::ENOTEMPTY),
                Err(_) => {}
            }
        }
        Err(Errno::EBUSY)
    }

    /// Returns the version that a file has under this name, if the table knows it. This saves a round trip.
    fn cached_file(&self, at: &Name) -> Option<Entry> {
        self.with(|state| {
            let table = &state.table;
            let (node, parent) = (table.node(table.child(at)?)?, table.node(at.parent)?);
            // An exchange gives the same version to two entries.
            let is_here = node.entry.parent == parent.entry.inode && node.entry.name == at.name;
            (is_here && node.is_valid() && !node.entry.is_directory()).then(|| node.entry.clone())
        })
    }

    fn note_removal(&self, at: &Name, done: Committed) {
        self.with(|state| state.table.name_changed(at, done.lsn));
        self.changed(done.inode, done.lsn);
    }

    pub(crate) async fn rename(&self, from: Name, to: Name, flags: RenameFlags) -> Answered {
        let known = RenameFlags::RENAME_EXCHANGE | RenameFlags::RENAME_NOREPLACE;
        if !known.contains(flags) {
            return Err(Errno::EINVAL);
        }
        let (source, target) = (self.address_to_change(&from)?, self.address_to_change(&to)?);
        let swaps = flags.contains(RenameFlags::RENAME_EXCHANGE);
        // Readers of the new name must not see a file without its bytes.
        self.store_named(&from).await?;
        let done = if swaps {
            self.store_named(&to).await?;
            check_awaited()?;
            self.beside_credit(|| self.fs.exchange(&source, &target).map_err(errno))
                .await?
        } else {
            self.hold_if_open(&to).await;
            check_awaited()?;
            let no_replace = flags.contains(RenameFlags::RENAME_NOREPLACE);
            self.beside_credit(|| self.fs.rename(&source, &target, no_replace).map_err(errno))
                .await?
        };
        self.with(|state| state.table.renamed(&from, &to, &done, swaps));
        Ok(())
    }

    pub(crate) async fn link(&self, ino: u64, to: Name) -> Answered<Found> {
        let (target, file) = (self.address_to_change(&to)?, self.place(ino)?);
        if file.past.is_some() {
            return Err(Errno::EXDEV);
        }
        self.store_before_naming(ino).await?;
        let done = self
            .beside_credit(|| self.fs.link(&file.at, &target).map_err(errno))
            .await?;
        self.with(|state| state.table.name_changed(&to, done.lsn));
        self.changed(ino, done.lsn);
        let directory = self.place(to.parent)?.inode;
        let linked = Address::of_made(self.tree(), directory, &to.name, &done).map_err(errno)?;
        self.found_after(to, &linked, done.lsn).await
    }

    fn named(&self, at: &Name) -> Vec<u64> {
        self.with(|state| state.table.candidates(at, state.files.keys().copied()))
    }

    async fn store_named(&self, at: &Name) -> Answered {
        for ino in self.named(at) {
            self.store_before_naming(ino).await?;
        }
        Ok(())
    }

    /// Answers EIO if a kill has cost the file bytes and its writer has not closed it yet, because it may be about to
    /// replace a whole file. This happens only once, so that a log can be moved away before its writer opens a new one.
    async fn store_before_naming(&self, ino: u64) -> Answered {
        let take = |file: &mut OpenFile| {
            std::mem::take(&mut file.is_incomplete) && !file.adopted.is_empty()
        };
        // An earlier process may have made the change already.
        if !self.noting.has_earlier() && self.with(|state| state.file(ino).is_ok_and(take)) {
            return Err(Errno::EIO);
        }
        self.store(ino).await
    }

    /// Readers do not hold a file, because that would cost two commits for each `open`. They do before it loses a name.
    async fn hold_if_open(&self, at: &Name) {
        for ino in self.named(at) {
            let _ = self.hold(ino).await; // without the hold, the retention keeps it readable
            if self.with(|state| state.closed.contains(&ino)) {
                self.releases.urgent.notify_one();
            }
        }
    }
}
