//! Remembers the names that the kernel may still follow although they are outdated.

use super::{Child, Found, Name, Node, Table};
use crate::rules::invalidations::Invalidation;
use crate::rules::retries::Link;

/// A reason why a path may no longer lead where the kernel has followed it.
pub(crate) struct Doubt {
    /// The ticket of its invalidation.
    pub(crate) ticket: u64,
    /// Only entries of the present below the root have doubts, so this is also their `ino`.
    pub(crate) inode: u64,
    pub(crate) cause: Cause,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    Changed,
    /// No change of these names is known, but none would have been reported.
    Unwatched(Vec<Name>),
}

impl Node {
    /// Treats its unwatched names as changed.
    pub(super) fn assume_change(&mut self) {
        self.outdated = self.outdated.max(std::mem::take(&mut self.unwatched));
    }

    /// Ends the doubts whose invalidations are carried out. Until then, the kernel may reach it by an outdated name.
    pub(super) fn end_doubts(&mut self, done: u64) {
        self.found_after = done;
        for ticket in [&mut self.outdated, &mut self.unwatched] {
            if *ticket <= done {
                *ticket = 0;
            }
        }
    }
}

impl Table {
    /// Makes the kernel look a name up again, because it has changed.
    pub(crate) fn distrust_name(&mut self, at: &Name) {
        if let (ticket, Some(node)) = self.expire(at) {
            node.outdated = ticket;
        }
    }

    /// Does the same for all names of a directory, because their watch has ended.
    pub(super) fn distrust_names(&mut self, parent: u64) {
        self.names_ended += 1;
        for at in self.names_in(parent) {
            match self.expire(&at) {
                (ticket, Some(node)) if node.names().any(|it| *it == at) => node.unwatched = ticket,
                (ticket, Some(node)) => node.outdated = ticket,
                (_, None) => {}
            }
        }
    }

    pub(super) fn names_in(&self, parent: u64) -> Vec<Name> {
        let names = self.node(parent).map(|it| it.children.keys().cloned());
        let names = names.into_iter().flatten();
        names.map(|name| Name { parent, name }).collect()
    }

    /// Queues the invalidation of a name, and drops it from the table. Returns the ticket, and the node that had the name.
    fn expire(&mut self, at: &Name) -> (u64, Option<&mut Node>) {
        let (parent, name) = (at.parent, at.name.clone());
        let invalidation = Invalidation::Name { parent, name };
        self.names.repeat(invalidation.clone());
        let ticket = self.names.push(invalidation);
        let node = self.take_name(at, 0).and_then(|it| self.nodes.get_mut(&it));
        (ticket, node.map(|node| &mut **node))
    }

    /// Returns the doubts about the names on the way to an inode.
    pub(crate) fn doubts(&self, ino: u64) -> Vec<Doubt> {
        let along = |ino: u64| self.way_up(ino).flat_map(|node| self.doubts_of(node));
        let mut doubts = Vec::from_iter(along(ino));
        if let Some(node) = self.node(ino) {
            // The kernel does not say which name of a file it has followed.
            let above_others = node.other_names.iter().flat_map(|at| along(at.parent));
            doubts.extend(above_others.filter(|doubt| doubt.ticket > node.found_after));
        }
        doubts
    }

    fn doubts_of(&self, node: &Node) -> impl Iterator<Item = Doubt> {
        let doubt = |ticket: u64, cause: Cause| Doubt {
            ticket,
            inode: node.entry.inode,
            cause,
        };
        let outdated = (node.outdated != 0).then(|| doubt(node.outdated, Cause::Changed));
        let unwatched = (node.unwatched != 0).then(|| {
            // The kernel cannot follow a name whose directory it has forgotten.
            let names = node.names().filter(|at| self.node(at.parent).is_some());
            doubt(node.unwatched, Cause::Unwatched(names.cloned().collect()))
        });
        outdated.into_iter().chain(unwatched)
    }

    /// Adds the doubts about the symlinks that a thread has followed, and returns each doubt once.
    pub(crate) fn doubts_through(&self, ino: u64, links: &[Link]) -> Vec<Doubt> {
        let mut doubts = self.doubts(ino);
        for link in links {
            if self.node(link.ino).is_some() {
                doubts.extend(self.doubts(link.ino));
            } else if self.names.done > 0 {
                // An invalidation may have made the kernel forget the symlink.
                doubts.extend(link.names.iter().flat_map(|at| self.doubts(at.parent)));
                doubts.push(Doubt {
                    ticket: self.names.done,
                    inode: link.ino,
                    cause: Cause::Unwatched(link.names.clone()),
                });
            }
        }
        doubts.sort_by_key(|doubt| (doubt.ticket, doubt.inode));
        doubts.dedup_by_key(|doubt| (doubt.ticket, doubt.inode));
        doubts
    }

    /// Watches a name that the cluster has confirmed. Returns false if a later change of it might not be reported.
    pub(crate) fn watch_again(&mut self, found: &Found) -> bool {
        let (ino, lsn) = (found.entry.inode, found.lsn);
        let is_known = |node: &Node| node.names().any(|at| *at == found.at);
        // If the kernel has the name for another entry, it still needs the notice of that change.
        let is_free = self.child(&found.at).is_none_or(|other| other == ino);
        self.node(ino).is_some_and(is_known)
            && is_free
            && self.would_watch(found)
            && self.add_name(&found.at, Child { ino, lsn })
    }

    /// Ends a doubt whose names are watched again.
    pub(crate) fn confirm(&mut self, doubt: &Doubt) {
        if let Some(node) = self.still_unwatched(doubt) {
            node.unwatched = 0;
        }
    }

    /// Notes that one of the names of a doubt has changed. It is dropped, so that it causes no further ESTALE.
    pub(crate) fn refute(&mut self, doubt: &Doubt, at: &Name) {
        if let Some(node) = self.still_unwatched(doubt) {
            node.assume_change();
        }
        let is_found_again = self.child(at) == Some(doubt.inode);
        if let Some(node) = self.nodes.get_mut(&doubt.inode).filter(|_| !is_found_again) {
            node.drop_name(at);
            self.unnoted.push(doubt.inode);
        }
    }

    fn still_unwatched(&mut self, doubt: &Doubt) -> Option<&mut Node> {
        let node = self.nodes.get_mut(&doubt.inode)?;
        (node.unwatched == doubt.ticket).then_some(node)
    }
}
