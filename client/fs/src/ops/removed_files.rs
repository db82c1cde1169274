//! Finds the files below directories that were removed as a whole. The block map shows them like existing files, or like
//! files that were deleted later (FOLD-B5).

use std::collections::BTreeMap;

use dfs_wire::{Refusal, v1};

use crate::fs::Fs;
use crate::ops::references::{ExtentKey, Lookup, NEVER, Pending, end_of, key_of};

#[derive(Default)]
pub(super) struct RemovedFiles {
    /// The id of each content, with the first LSN at which no path led to it.
    since: BTreeMap<u64, u64>,
    pub(super) extents: BTreeMap<ExtentKey, v1::ExtentSize>,
    pub(super) floor: u64,
}

/// The first LSN at which an extent is no longer needed, or [`NEVER`].
#[derive(Clone, Copy, Default)]
pub(super) struct Needed {
    /// According to the block map, which decides when the extent is deleted.
    pub(super) held_until: u64,
    /// According to what can be read.
    pub(super) readable_until: u64,
    /// A pin keeps it in any case.
    pub(super) is_pinned: bool,
}

/// The names of a linked file that lie below removed directories.
#[derive(Default)]
struct Names {
    /// The LSN at which each name was removed itself, or [`NEVER`].
    ends: Vec<u64>,
    /// The LSN of the last removal.
    since: u64,
}

impl RemovedFiles {
    /// Adds the row of a file or a chunk. Returns the lookup for the chunks of the file, if it has some.
    fn add(&mut self, row: &v1::Referrer, since: u64) -> Option<Lookup> {
        if row.is_open {
            return None; // FOLD-N5
        }
        if row.content_id != 0 {
            let known = self.since.entry(row.content_id).or_insert(since);
            *known = since.min(*known);
        }
        let extents = row.extents.iter().map(|extent| (key_of(extent), *extent));
        self.extents.extend(extents);
        row.has_chunks.then_some(Lookup::Chunks(row.content_id))
    }
}

impl Fs {
    pub(super) async fn removed_files(&self, tree: u64) -> Result<RemovedFiles, Refusal> {
        let (mut removed, mut linked) = (RemovedFiles::default(), BTreeMap::<u64, Names>::new());
        let mut pending = Pending::new();
        pending.add(Lookup::RemovedDirectories, None, 0..NEVER);
        let followed = self.follow_rows(tree, pending, |since: &Option<u64>, row, _, pending| {
            let since = since.unwrap_or(row.made_lsn);
            let next = if row.is_directory {
                Some(Lookup::Entries(row.inode))
            } else if row.is_link {
                let names = linked.entry(row.inode).or_default();
                names.ends.push(end_of(row));
                names.since = names.since.max(since);
                None
            } else {
                removed.add(row, since)
            };
            if let Some(next) = next {
                pending.add(next, Some(since), since..since + 1);
            }
        });
        let floor = followed.await?;
        // A linked file exists while it has another name.
        let mut pending = Pending::new();
        for (inode, names) in &linked {
            pending.add(Lookup::Shared(*inode), *inode, names.since..NEVER);
        }
        let followed = self.follow_rows(tree, pending, |inode, row, lsns, pending| {
            let ends = linked.get(inode).into_iter().flat_map(|names| &names.ends);
            let names = ends.filter(|end| **end > lsns.start).count();
            if row.links <= names as u64
                && let Some(chunks) = removed.add(row, lsns.start)
            {
                pending.add(chunks, *inode, lsns);
            }
        });
        followed.await?;
        Ok(RemovedFiles { floor, ..removed })
    }

    /// Returns until when each of the extents is needed. Leaves out those that the block map does not know.
    pub(super) async fn needed(
        &self,
        tree: u64,
        extents: Vec<ExtentKey>,
        removed: &RemovedFiles,
    ) -> Result<BTreeMap<ExtentKey, Needed>, Refusal> {
        let (mut pending, mut all) = (Pending::new(), BTreeMap::<ExtentKey, Needed>::new());
        for key in extents {
            pending.add(Lookup::Holds(key), key, 0..NEVER);
        }
        let followed = self.follow_rows(tree, pending, |key, hold, _, _| {
            let since = removed.since.get(&hold.content_id).copied();
            let readable_until = end_of(hold).min(since.unwrap_or(NEVER));
            let needed = all.entry(*key).or_default();
            needed.held_until = needed.held_until.max(end_of(hold));
            needed.is_pinned |= hold.is_pinned;
            needed.readable_until = needed.readable_until.max(readable_until);
        });
        followed.await?;
        Ok(all)
    }
}
