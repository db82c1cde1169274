//! Takes entries that the kernel has asked for by their numbers.

use bytes::Bytes;
use dfs_fs::{Entry, Seen};

use super::{Name, Node, OF_PAST, Past, ROOT, Table};

/// Returns whether a number belongs to `.at`, or to an entry below it.
pub(crate) fn is_below_moments(ino: u64) -> bool {
    ino & OF_PAST != 0
}

impl Table {
    /// Counts one look-up, and returns the number of the entry. A known entry keeps its names.
    pub(crate) fn enter_without_name(&mut self, entry: Seen<Entry>, past: Option<Past>) -> u64 {
        let ino = self.ino_of(entry.inode, past);
        let at = Name {
            parent: ROOT,
            name: Bytes::new(),
        };
        let new = || Node::new(entry.value.clone(), past, at);
        self.nodes.entry(ino).or_insert_with(new).lookups += 1;
        self.unnoted.push(ino);
        self.accept(ino, entry);
        ino
    }
}
