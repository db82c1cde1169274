//! Remembers the directories whose cached names may be hidden from a restricted user by now.

use std::collections::BTreeSet;

use super::{Node, Table};

impl Table {
    /// Notes a directory whose permissions may have changed since one of its names was looked up.
    pub(crate) fn check_later(&mut self, directory: u64) {
        if self
            .node(directory)
            .is_some_and(|it| it.entry.is_directory())
        {
            self.unchecked.insert(directory);
        }
    }

    pub(crate) fn take_unchecked(&mut self) -> BTreeSet<u64> {
        std::mem::take(&mut self.unchecked)
    }

    /// Returns whether the kernel may pass a directory without a look-up.
    pub(crate) fn has_names(&self, directory: u64) -> bool {
        self.node(directory)
            .is_some_and(|it| !it.children.is_empty())
    }

    /// Makes the kernel look all names of a directory up again. The cluster then refuses them.
    pub(crate) fn close(&mut self, parent: u64) {
        for at in self.names_in(parent) {
            self.distrust_name(&at);
        }
    }

    /// Returns the directories through which the kernel may have reached an inode.
    pub(crate) fn directories_above(&self, ino: u64) -> BTreeSet<u64> {
        let names = self.way_up(ino).take(1).flat_map(Node::names);
        let parents = names.flat_map(|at| {
            let further = self.way_up(at.parent).map(|node| node.at.parent);
            std::iter::once(at.parent).chain(further)
        });
        parents.collect()
    }
}
