//! Decides when a read need not ask for the end of the log, because the stream reports what its answer lacks.

use super::{Found, Name, Node, Step, Table};

/// A look-up that begins at the LSN up to which changes were heard.
#[derive(Clone, Copy)]
pub(crate) struct Search {
    parent: u64,
    pub(crate) lsn: u64,
    /// The last name that was looked up in this directory was missing.
    pub(crate) expects_miss: bool,
    names_ended: u64,
}

impl Table {
    /// Notes that all changes up to an end of the log were heard.
    pub(crate) fn caught_up(&mut self, lsn: u64) {
        self.heard = self.heard.max(Some(lsn)).filter(|_| self.has_stream);
    }

    /// Notes the LSN of other news. A new stream may be behind the earlier ones until it has caught up.
    pub(crate) fn heard_until(&mut self, lsn: u64) {
        self.heard = self.heard.map(|heard| heard.max(lsn));
    }

    /// Returns the LSN that a read must have at least. `None`: changes are not heard, so it has to be linearizable.
    pub(crate) fn least_lsn(&self, node: &Node) -> Option<u64> {
        let heard = self.heard.filter(|_| node.past.is_none());
        let known = node.floor.max(node.seen);
        match heard {
            Some(heard) => Some(heard.max(self.last_own).max(known)),
            None => node.watch().map(|_| known),
        }
    }

    /// Returns `None` if the look-up has to be linearizable.
    pub(crate) fn begin_search(&self, parent: u64) -> Option<Search> {
        let node = self.node(parent).filter(|_| self.heard.is_some())?;
        Some(Search {
            parent,
            lsn: self.least_lsn(node)?,
            expects_miss: node.has_missed,
            names_ended: self.names_ended,
        })
    }

    /// Returns whether [`Table::enter`] would watch the name. Otherwise `open` could not tell that it is outdated.
    pub(crate) fn would_watch(&self, found: &Found) -> bool {
        let is_current = |parent: &Node| {
            let known = parent.children.get(&found.at.name);
            found.lsn >= parent.names_lsn && known.is_none_or(|known| known.lsn <= found.lsn)
        };
        self.has_stream && self.node(found.at.parent).is_some_and(is_current)
    }

    /// Asks for notices of all names that have changed in the directory since the search began.
    pub(crate) fn watch_search(&mut self, search: Search) {
        if let Some(parent) = self.node(search.parent) {
            let (directory, lsn) = (parent.entry.inode, search.lsn);
            self.steps.push(Step::Names { directory, lsn });
        }
    }

    /// Returns whether no such notice has arrived, and none was lost.
    pub(crate) fn has_same_names(&self, search: Search) -> bool {
        let parent = self.node(search.parent);
        self.names_ended == search.names_ended
            && parent.is_some_and(|it| it.names_lsn <= search.lsn)
    }

    /// Returns the path that has led to a name through its directory or through a symlink. `None`: the target of the
    /// symlink ends with no name on the way, so it belongs to another call.
    pub(crate) fn path_through(&self, ino: u64, at: &Name) -> Option<Vec<u8>> {
        let mut path = self.path_of(ino);
        if ino != at.parent {
            let target = &self.node(ino)?.entry.link_target;
            let end = target
                .split(|byte| *byte == b'/')
                .rfind(|it| !it.is_empty())?;
            let way: Vec<&[u8]> = self.way_up(at.parent).map(|it| &it.at.name[..]).collect();
            let depth = way.iter().position(|name| *name == end)?;
            for name in way[..depth].iter().rev() {
                path.push(b'/');
                path.extend_from_slice(name);
            }
        }
        Some([&path[..], &at.name[..]].join(&b'/'))
    }

    pub(crate) fn note_look_up(&mut self, parent: u64, has_missed: bool) {
        if let Some(parent) = self.nodes.get_mut(&parent) {
            parent.has_missed = has_missed;
        }
    }
}
