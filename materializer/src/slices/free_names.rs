//! Knows the free names of directories that were once empty, so that new files there need no fetches (FOLD-D4).
use crate::state::{keys, slices};
use crate::view::{Keyspace, Layer};
use foldhash::HashSet;
use xxhash_rust::xxh3::xxh3_64;

/// Above this number of names and directories, all are forgotten. So many names take 5 MiB.
const COUNT_MAX: usize = 900_000;

#[derive(Default)]
pub(super) struct FreeNames {
    directories: HashSet<u64>,
    /// The hashes of all keys that were written there since. A collision only costs a fetch.
    written: HashSet<u32>,
}

fn hash(key: &[u8]) -> u32 {
    xxh3_64(key) as u32
}

impl FreeNames {
    pub(super) fn note_empty(&mut self, directory: u64) {
        self.forget_if_full();
        self.directories.insert(directory);
    }

    /// Must get every batch of the fold.
    pub(super) fn follow(&mut self, batch: &Layer) {
        self.forget_if_full();
        if self.directories.is_empty() {
            return;
        }
        for (key, _) in batch.writes(Keyspace::Head) {
            if self.covers(key) {
                self.written.insert(hash(key));
            }
        }
    }

    /// Returns true only if head certainly has no row with this key.
    pub(super) fn contains(&self, key: &[u8]) -> bool {
        self.covers(key) && !self.written.contains(&hash(key))
    }

    fn covers(&self, key: &[u8]) -> bool {
        slices::is_entry(Keyspace::Head, key) && self.directories.contains(&keys::parent_of(key))
    }

    fn forget_if_full(&mut self) {
        if self.directories.len() + self.written.len() > COUNT_MAX {
            *self = FreeNames::default();
        }
    }
}
