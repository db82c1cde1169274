//! Lists everything below a directory in a fixed order, so that the last path is enough to continue: by names, and a
//! directory directly before its entries. It makes one request at a time.

use std::collections::VecDeque;

use bytes::Bytes;
use dfs_wire::{Code, Refusal};

use super::whole_path;
use crate::address::Address;
use crate::entry::Entry;
use crate::fs::Fs;
use crate::when::When;

/// The walk keeps one such page for each level of the tree.
const LISTED_ENTRIES: u32 = 512;

/// It leaves out the entries of directories that the user may not list, as the feed leaves out their changes.
pub(crate) struct SortedWalk {
    fs: Fs,
    top: Address,
    when: When,
    /// The directories that are being listed, from the top down.
    levels: Vec<Level>,
}

struct Level {
    directory: Address,
    /// The whole path. If it is too long, `directory` begins at an inode.
    path: Bytes,
    entries: VecDeque<Entry>,
    /// The next listing begins after this name. `None`: the directory has no further entries.
    after: Option<Bytes>,
}

impl Level {
    fn new(directory: Address, after: &[u8]) -> Level {
        Level {
            path: directory.to_wire().path,
            directory,
            entries: VecDeque::new(),
            after: Some(Bytes::copy_from_slice(after)),
        }
    }
}

impl SortedWalk {
    /// Returns a walk that has no entries until [`SortedWalk::begin_after`] is called.
    pub(crate) fn new(fs: &Fs, top: &Address, when: When) -> SortedWalk {
        SortedWalk {
            fs: fs.clone(),
            top: top.clone(),
            when,
            levels: Vec::new(),
        }
    }

    /// Begins after `last`, which is the top or a path below it. It need not exist.
    pub(crate) fn begin_after(&mut self, last: &Address) -> Result<(), Refusal> {
        let mut directory = self.top.clone();
        for name in last.names().skip(self.top.names().count()) {
            self.levels.push(Level::new(directory.clone(), name));
            directory = directory.join(name)?;
        }
        self.levels.push(Level::new(directory, b""));
        Ok(())
    }

    pub(crate) fn is_ended(&self) -> bool {
        self.levels.is_empty()
    }

    /// Returns the next entry with the path of its directory. The call can be dropped, or repeated after a refusal.
    pub(crate) async fn next_entry(&mut self) -> Result<Option<(Bytes, Entry)>, Refusal> {
        while let Some(level) = self.levels.last_mut() {
            let (directory, path) = (level.directory.clone(), level.path.clone());
            if let Some(entry) = level.entries.front() {
                let has_entries = entry.is_directory() && entry.children > 0;
                let below = has_entries.then(|| directory.join_entry(entry));
                let below = below.transpose()?.map(|at| Level {
                    path: whole_path(&path, entry.name.clone()),
                    ..Level::new(at, b"")
                });
                let entry = level.entries.pop_front().expect("it has a first one");
                self.levels.extend(below);
                return Ok(Some((path, entry)));
            } else if let Some(after) = level.after.clone() {
                let listed = self.list(directory, path, &after).await?;
                self.levels.pop();
                self.levels.extend(listed);
            } else {
                self.levels.pop();
            }
        }
        Ok(None)
    }

    /// Returns `None` for a directory that the user may not list. The path at which the walk began may also lead to
    /// a file, or to nothing.
    async fn list(
        &self,
        directory: Address,
        path: Bytes,
        after: &[u8],
    ) -> Result<Option<Level>, Refusal> {
        let (fs, when) = (&self.fs, self.when);
        let listed = fs.list_itself(&directory, when, after, LISTED_ENTRIES);
        let page = match listed.await {
            // A directory that is named by its inode exists, but may be too deep for the cluster to find.
            Err(refusal) if is_absent(&refusal) && self.top.contains(&directory) => {
                return Ok(None);
            }
            Err(refusal) if refusal.code() == Code::Denied && directory != self.top => {
                // Credentials that have expired must not look like a closed directory.
                Box::pin(fs.list_itself(&self.top, when, b"", 1)).await?;
                return Ok(None);
            }
            page => page?.value,
        };
        let last = page.entries.last().filter(|_| page.more);
        Ok(Some(Level {
            directory,
            path,
            after: last.map(|entry| entry.name.clone()),
            entries: page.entries.into(),
        }))
    }
}

pub(crate) fn is_absent(refusal: &Refusal) -> bool {
    matches!(refusal.code(), Code::NotFound | Code::WrongKind)
}
