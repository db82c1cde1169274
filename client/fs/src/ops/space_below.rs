//! Sums up the space of existing files and of the history below a path (FOLD-B18).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use dfs_wire::{Refusal, v1};

use crate::address::{Address, ROOT_INODE};
use crate::fs::Fs;
use crate::ops::references::{ExtentKey, Lookup, NEVER, Pending, key_of};
use crate::ops::removed_files::RemovedFiles;

/// The space on log units for a file, or for everything below a directory. Each extent counts once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SpaceBelow {
    /// The extents of existing files without redundancy, after compression.
    pub live_bytes: u64,
    /// Their other copies, or their parity.
    pub redundancy_bytes: u64,
    /// All copies of the extents that earlier versions refer to, and that no existing file needs.
    pub history_bytes: u64,
}

/// A directory in the search.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Position {
    /// The number of names that lead to it.
    level: usize,
    /// The path of the deepest sum to which it adds.
    sum: Bytes,
}

#[derive(Clone, Copy)]
struct Found {
    length: u32,
    stored_bytes: u64,
    is_live: bool,
}

struct Search {
    names: Vec<Bytes>,
    depth: usize,
    lsn: u64,
    /// The extents, each with the path of a sum.
    found: BTreeMap<(ExtentKey, Bytes), Found>,
}

impl Search {
    /// Returns the entries of a directory that lead to the path, or lie below it.
    fn entries(&self, directory: u64, level: usize) -> Lookup {
        match self.names.get(level) {
            Some(name) => Lookup::Name(directory, name.clone()),
            None => Lookup::Entries(directory),
        }
    }

    fn take(
        &mut self,
        at: &Position,
        row: &v1::Referrer,
        lsns: Range<u64>,
        pending: &mut Pending<Position>,
    ) {
        let level = at.level + 1;
        if row.is_directory {
            let below = level.saturating_sub(self.names.len());
            let sum = match (1..=self.depth).contains(&below) {
                true if at.sum.is_empty() => row.name.clone(),
                true => [&at.sum[..], b"/", &row.name[..]].concat().into(),
                false => at.sum.clone(),
            };
            let entries = self.entries(row.inode, level);
            return pending.add(entries, Position { level, sum }, lsns);
        }
        if level < self.names.len() {
            return; // a file had the name of a directory above the path
        }
        for extent in &row.extents {
            let found = self.found.entry((key_of(extent), at.sum.clone()));
            let found = found.or_insert(Found {
                length: extent.length,
                stored_bytes: extent.stored_bytes,
                is_live: false,
            });
            found.is_live |= lsns.contains(&self.lsn);
        }
        if row.is_link {
            pending.add(Lookup::Shared(row.inode), at.clone(), lsns);
        } else if row.has_chunks {
            pending.add(Lookup::Chunks(row.content_id), at.clone(), lsns);
        }
    }

    /// Returns the extents that no existing file below the path refers to.
    fn past(&self) -> BTreeSet<ExtentKey> {
        let mut past: BTreeSet<ExtentKey> = self.found.keys().map(|(key, _)| *key).collect();
        for ((key, _), _) in self.found.iter().filter(|(_, found)| found.is_live) {
            past.remove(key);
        }
        past
    }

    fn sums(&self, base: &[u8], history: &BTreeSet<ExtentKey>) -> BTreeMap<Vec<u8>, SpaceBelow> {
        let mut sums = BTreeMap::<Vec<u8>, SpaceBelow>::new();
        // The last extent, and the sums in which it is counted.
        let (mut last, mut counted) = (None, BTreeSet::new());
        for ((key, path), found) in &self.found {
            if last.replace(*key) != Some(*key) {
                counted.clear();
            }
            if !found.is_live && !history.contains(key) {
                continue;
            }
            let ends = (base.len()..path.len()).filter(|end| path[*end] == b'/');
            for above in ends.chain([base.len(), path.len()]).map(|end| &path[..end]) {
                if !counted.insert(above) {
                    continue;
                }
                let sum = sums.entry(above.to_vec()).or_default();
                if found.is_live {
                    let once = found.stored_bytes.min(found.length.into());
                    sum.live_bytes += once;
                    sum.redundancy_bytes += found.stored_bytes - once;
                } else {
                    sum.history_bytes += found.stored_bytes;
                }
            }
        }
        sums
    }
}

impl Fs {
    /// Returns sums by path: for `at`, and for the present and former directories below it down to `depth`. Paths without
    /// extents are left out. `lsn` must be recent: the files that exist at it count as live.
    ///
    /// Reads all current and earlier rows below the path. `State` if a materializer runs an older build.
    pub async fn space_below(
        &self,
        at: &Address,
        lsn: u64,
        depth: usize,
    ) -> Result<BTreeMap<Vec<u8>, SpaceBelow>, Refusal> {
        let mut search = Search {
            names: at.names().map(Bytes::copy_from_slice).collect(),
            depth,
            lsn,
            found: BTreeMap::new(),
        };
        let (tree, path) = (at.tree(), at.to_wire());
        let first = search.entries(path.base_inode.max(ROOT_INODE), 0);
        let (mut pending, sum) = (Pending::new(), path.path);
        pending.add(first, Position { level: 0, sum }, 0..lsn.saturating_add(1));
        let followed = self.follow_rows(tree, pending, |at, row, lsns, pending| {
            search.take(at, row, lsns, pending);
        });
        followed.await?;
        let history = self.without_existing(tree, search.past()).await?;
        Ok(search.sums(at.path(), &history))
    }

    /// Leaves out the extents that an existing file needs, wherever it is.
    async fn without_existing(
        &self,
        tree: u64,
        mut extents: BTreeSet<ExtentKey>,
    ) -> Result<BTreeSet<ExtentKey>, Refusal> {
        let all = extents.iter().copied().collect();
        let mut held = self.needed(tree, all, &RemovedFiles::default()).await?;
        held.retain(|_, needed| needed.held_until == NEVER);
        if held.is_empty() {
            return Ok(extents);
        }
        let removed = self.removed_files(tree).await?;
        let mut doubted = Vec::new();
        for key in held.into_keys() {
            match removed.extents.contains_key(&key) {
                true => doubted.push(key),
                false => drop(extents.remove(&key)),
            }
        }
        for (key, needed) in self.needed(tree, doubted, &removed).await? {
            if needed.readable_until == NEVER {
                extents.remove(&key);
            }
        }
        Ok(extents)
    }
}
