//! Finds inodes that the kernel has forgotten, for `open_by_handle_at` and NFS. The kernel names only their numbers.
//!
//! The cluster finds a directory by its inode, but a file only from a name that it had. So the mount remembers the last names
//! of forgotten files, and searches its tree for the others.

use std::collections::{HashMap, VecDeque};

use bytes::Bytes;
use dfs_fs::{Address, Entry, Seen, When};
use dfs_wire::{Code, Refusal};
use fuser::Errno;
use parking_lot::Mutex;

use super::attributes::ttl;
use super::look_up::Entered;
use crate::errno::{Answered, errno};
use crate::mount::{Mount, Place};
use crate::rules::table::{DEPTH_MAX, ROOT, is_below_moments};

/// At least so many inodes are remembered, and at most twice as many, which take some MiB.
const REMEMBERED: usize = 1 << 15;
/// A search ends after so many pages, because a handle of a removed file would otherwise cost a listing of the whole tree.
const SEARCHED_PAGES_MAX: usize = 1_000;
const PAGE_ENTRIES: u32 = 1_000;

#[derive(Default)]
pub(crate) struct Forgotten {
    places: Mutex<Places>,
    /// Lets only one search run at a time.
    searching: tokio::sync::Mutex<()>,
}

#[derive(Clone)]
enum Last {
    At(Address),
    /// A search has not found it.
    Nowhere,
}

#[derive(Default)]
struct Places {
    newer: HashMap<u64, Last>,
    older: HashMap<u64, Last>,
}

impl Places {
    fn put(&mut self, ino: u64, last: Last) {
        if self.newer.len() >= REMEMBERED {
            self.older = std::mem::take(&mut self.newer);
        }
        self.newer.insert(ino, last);
    }

    fn get(&self, ino: u64) -> Option<Last> {
        self.newer.get(&ino).or(self.older.get(&ino)).cloned()
    }
}

/// Returns `None` for an entry that is missing, or that the user may not reach.
fn if_reached<T>(answer: Result<T, Refusal>) -> Answered<Option<T>> {
    match answer {
        Ok(value) => Ok(Some(value)),
        Err(it) if matches!(it.code(), Code::NotFound | Code::Denied | Code::WrongKind) => Ok(None),
        Err(refusal) => Err(errno(refusal)),
    }
}

impl Mount {
    pub(crate) fn forget(&self, ino: u64, lookups: u64) {
        self.with(|state| {
            if let Some(entry) = state.table.forget(ino, lookups) {
                self.remember(ino, &entry);
            }
        });
    }

    fn remember(&self, ino: u64, entry: &Entry) {
        let last = Last::At(Address::of_entry(self.tree(), entry));
        self.forgotten.places.lock().put(ino, last);
    }

    /// Serves the look-up of `.` or `..`. The kernel sends these names only for handles.
    pub(super) async fn look_up_dots(&self, ino: u64, name: &[u8]) -> Answered<Entered> {
        // These numbers are hashes, and only the kernel keeps other users out of `.at`.
        if is_below_moments(ino) {
            return Err(Errno::ESTALE);
        }
        let root = self.place(ROOT)?;
        let mut entry = Box::pin(self.find_again(&root, ino)).await?;
        if name == b".." {
            entry = self.stat_inode(&root, entry.parent).await?;
        }
        if entry.links == 0 || !Box::pin(self.is_inside(&root, &entry.value)).await? {
            return Err(Errno::ESTALE);
        }
        self.with(|state| {
            let ino = state.table.enter_without_name(entry, root.past);
            let (shown, name_ttl) = (self.shown(state, ino)?, ttl(false));
            Ok(Entered { shown, name_ttl })
        })
    }

    async fn stat_if_reached(&self, root: &Place, at: &Address) -> Answered<Option<Seen<Entry>>> {
        if_reached(Box::pin(self.fs.stat(at, root.when())).await)
    }

    /// Finds a directory, or a file that has had several names or none.
    async fn stat_inode(&self, root: &Place, inode: u64) -> Answered<Seen<Entry>> {
        let at = Address::below(self.tree(), inode, "").map_err(errno)?;
        self.stat_if_reached(root, &at).await?.ok_or(Errno::ESTALE)
    }

    async fn find_again(&self, root: &Place, ino: u64) -> Answered<Seen<Entry>> {
        let known = self.place(ino).ok().map(|place| Last::At(place.at));
        let last = known.or_else(|| self.forgotten.places.lock().get(ino));
        if let Some(Last::At(at)) = &last
            && let Some(entry) = self.stat_if_reached(root, at).await?
        {
            return Ok(entry);
        }
        match self.stat_inode(root, ino).await {
            Ok(entry) if entry.is_directory() => return Ok(entry),
            Err(other) if other != Errno::ESTALE => return Err(other),
            // A file that is found in this way may have no name in this mount.
            _ => {}
        }
        if matches!(last, Some(Last::Nowhere)) {
            return Err(Errno::ESTALE);
        }
        let Some(at) = Box::pin(self.search_tree(root, ino)).await? else {
            self.forgotten.places.lock().put(ino, Last::Nowhere);
            return Err(Errno::ESTALE);
        };
        self.stat_if_reached(root, &at).await?.ok_or(Errno::ESTALE)
    }

    /// Lists the mount at one LSN, the upper directories first. Remembers the neighbours of the file, which are often next.
    async fn search_tree(&self, root: &Place, inode: u64) -> Answered<Option<Address>> {
        let _searching = self.forgotten.searching.lock().await;
        let (mut when, mut unread) = (root.when(), VecDeque::from([(root.inode, Bytes::new())]));
        for _ in 0..SEARCHED_PAGES_MAX {
            let Some((directory, after)) = unread.pop_front() else {
                break;
            };
            let at = Address::below(self.tree(), directory, "").map_err(errno)?;
            let page = Box::pin(self.fs.list_itself(&at, when, &after, PAGE_ENTRIES)).await;
            let Some(page) = if_reached(page)? else {
                continue;
            };
            when = When::Lsn(page.lsn);
            if let Some(found) = page.entries.iter().find(|entry| entry.inode == inode) {
                for entry in &page.entries {
                    self.remember(entry.inode, entry);
                }
                return Ok(Some(Address::of_entry(self.tree(), found)));
            }
            let below = page.entries.iter().filter(|entry| entry.is_directory());
            unread.extend(below.map(|entry| (entry.inode, Bytes::new())));
            if let Some(last) = page.entries.last().filter(|_| page.more) {
                unread.push_front((directory, last.name.clone()));
            }
            unread.truncate(SEARCHED_PAGES_MAX);
        }
        Ok(None)
    }

    /// Returns whether an entry is below a directory of this mount, so that a guessed handle opens nothing else.
    async fn is_inside(&self, root: &Place, entry: &Entry) -> Answered<bool> {
        // A file is its own parent if it has lost the name that it had here, and has others.
        if entry.inode == root.inode || entry.parent == entry.inode {
            return Ok(true);
        }
        let mut directory = entry.parent;
        for _ in 0..DEPTH_MAX {
            // The root of the cluster has the inode 1, and its parent is 0.
            if directory == root.inode || directory <= 1 {
                return Ok(directory == root.inode);
            }
            if self.with(|state| state.table.node(directory).is_some()) {
                return Ok(true);
            }
            directory = self.stat_inode(root, directory).await?.parent;
        }
        Ok(false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_newest_places_are_remembered() {
        let (mut places, count) = (Places::default(), REMEMBERED as u64);
        for ino in 0..=2 * count {
            places.put(ino, Last::Nowhere);
        }
        assert!(places.get(count - 1).is_none() && places.get(count).is_some());
        places.put(count, Last::At(Address::root(0)));
        assert!(matches!(places.get(count), Some(Last::At(_))));
    }
}
