//! Passes the inodes that the kernel knows from one mount process to the next.

use dfs_fs::Entry;

use super::{Name, Node, Past, ROOT, Table};
use crate::rules::invalidations::Invalidation;

/// After a restart, further names of a file stay in the kernel until their time limit.
const OTHER_NAMES_MAX: usize = 16;

/// The part of a node that the next process needs.
pub(crate) struct Passed {
    pub(crate) entry: Entry,
    pub(crate) past: Option<Past>,
    pub(crate) at: Name,
    pub(crate) other_names: Vec<Name>,
    pub(crate) lookups: u64,
}

impl Node {
    /// Remembers its present name if the kernel has found it under one more.
    pub(super) fn found_at(&mut self, at: Name, links: u64) {
        let former = std::mem::replace(&mut self.at, at);
        self.other_names.retain(|other| *other != self.at);
        if links > 1 && !self.entry.is_directory() && former != self.at {
            self.other_names.truncate(OTHER_NAMES_MAX - 1);
            self.other_names.insert(0, former);
        }
    }
}

impl Table {
    /// Returns `None` for an inode that the kernel has forgotten, and for the root, which each process knows from its start.
    pub(crate) fn passed(&self, ino: u64) -> Option<Passed> {
        let node = self.node(ino).filter(|_| ino != ROOT)?;
        Some(Passed {
            entry: node.entry.clone(),
            past: node.past,
            at: node.at.clone(),
            other_names: node.other_names.clone(),
            lookups: node.lookups,
        })
    }

    /// Takes over a node, and makes the kernel look its names up again. Call [`Table::reset`] after the last one.
    pub(crate) fn adopt(&mut self, ino: u64, passed: Passed) {
        let mut node = Node::new(passed.entry, passed.past, passed.at);
        (node.lookups, node.other_names) = (passed.lookups, passed.other_names);
        for at in node.other_names.iter().chain([&node.at]) {
            if node.past.is_none() && !at.name.is_empty() {
                let Name { parent, name } = at.clone();
                node.doubt = self.names.push(Invalidation::Name { parent, name });
            }
        }
        self.nodes.insert(ino, node);
    }

    /// Returns the path below the root under which the kernel has last found an inode.
    pub(crate) fn path_of(&self, ino: u64) -> Vec<u8> {
        let mut names: Vec<&[u8]> = self.way_up(ino).map(|node| &node.at.name[..]).collect();
        names.reverse();
        names.join(&b'/')
    }
}
