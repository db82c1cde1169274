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
    /// Notes its newest name. A file with several names keeps the former one too.
    pub(super) fn found_at(&mut self, at: Name, keeps_former: bool) {
        let former = std::mem::replace(&mut self.at, at);
        self.other_names.retain(|other| *other != self.at);
        if former == self.at {
            return;
        }
        // A name that is dropped can no longer be checked.
        if !keeps_former || self.other_names.len() >= OTHER_NAMES_MAX {
            self.assume_change();
        }
        if keeps_former {
            self.other_names.truncate(OTHER_NAMES_MAX - 1);
            self.other_names.insert(0, former);
        }
    }

    /// Notes that this mount has renamed it.
    pub(super) fn replace_name(&mut self, from: &Name, to: &Name) {
        let mut names = self.other_names.iter_mut().chain([&mut self.at]);
        if let Some(at) = names.find(|at| *at == from) {
            *at = to.clone();
        }
    }

    /// Notes that one of its names was removed. The last one stays, because open files are found by it.
    pub(super) fn drop_name(&mut self, at: &Name) {
        self.other_names.retain(|other| other != at);
        if self.at == *at && !self.other_names.is_empty() {
            self.at = self.other_names.remove(0);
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
        let names = node.names().filter(|_| node.past.is_none()).cloned();
        for Name { parent, name } in Vec::from_iter(names) {
            node.unwatched = self.names.push(Invalidation::Name { parent, name });
        }
        // The kernel may have more names than were passed on.
        if node.other_names.len() >= OTHER_NAMES_MAX {
            node.assume_change();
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
