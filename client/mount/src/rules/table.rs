//! The inodes and names that the kernel knows, and the rules for when a cached answer is still valid (MOUNT-M1).
//!
//! An `ino` is the number that the kernel uses, and an `inode` that of the cluster. They differ for the root and for
//! entries below `.at`.

mod closed;
mod doubts;
mod handles;
mod handover;
mod searches;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::{DefaultHasher, Hash, Hasher};

use bytes::Bytes;
use dfs_fs::{Committed, Entry, Notice, Seen, Written};

pub(crate) use doubts::{Cause, Doubt};
pub(crate) use handles::is_below_moments;
pub(crate) use handover::Passed;
pub(crate) use searches::Search;

use super::invalidations::{Invalidation, Queue};
use super::unsaved::Pending;

pub(crate) const ROOT: u64 = 1;
/// No inode of the cluster has this bit.
const OF_PAST: u64 = 1 << 63;
/// Renames on other machines can make a circle of the parents that are known here.
pub(crate) const DEPTH_MAX: usize = 4096;

/// The moment of an entry that never changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Past {
    pub(crate) lsn: u64,
    /// Distinguishes the directories in `.at`, because the kernel allows only one name for each. 0: the whole mount.
    pub(crate) view: u64,
}

/// A name in a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Name {
    pub(crate) parent: u64,
    pub(crate) name: Bytes,
}

/// An entry for the kernel. Its name is empty if it has none.
pub(crate) struct Found {
    pub(crate) at: Name,
    /// The name led to the entry at this LSN.
    pub(crate) lsn: u64,
    pub(crate) past: Option<Past>,
    pub(crate) entry: Seen<Entry>,
}

impl Found {
    /// Takes the answer to a look-up of the name.
    pub(crate) fn at(at: Name, past: Option<Past>, entry: Seen<Entry>) -> Found {
        Found {
            at,
            lsn: entry.lsn,
            past,
            entry,
        }
    }
}

/// A message for the stream of changes.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Inode {
        inode: u64,
        parent: u64,
        name: Bytes,
        lsn: u64,
    },
    Names {
        directory: u64,
        lsn: u64,
    },
    End(u64),
}

#[derive(Clone, Copy)]
struct Child {
    ino: u64,
    lsn: u64,
}

pub(crate) struct Node {
    /// The newest entry that is known, even if it is outdated.
    pub(crate) entry: Entry,
    pub(crate) past: Option<Past>,
    /// The name under which the kernel has last found it.
    pub(crate) at: Name,
    /// The earlier such names of a file with several.
    other_names: Vec<Name>,
    /// The cluster no longer has it.
    pub(crate) is_gone: bool,
    /// The ticket of its last invalidation.
    pub(crate) invalidated: u64,
    lookups: u64,
    /// Answers below this LSN do not replace the entry.
    pub(crate) seen: u64,
    /// Attributes and bytes that were read below this LSN are outdated.
    floor: u64,
    /// False after a change of this mount, until the entry is read again.
    is_exact: bool,
    /// The number of its watch; 0: it has none.
    watch: u64,
    /// The LSNs of stores whose notices may still come. The pages of the kernel already have their bytes.
    own: Vec<u64>,
    is_storing: bool,
    /// A notice that has arrived during a store, and may be about it.
    deferred: Option<u64>,
    /// The ticket of the invalidation of a name that no longer leads here; 0: there is none.
    outdated: u64,
    /// The same for its names whose watch has ended. The cluster can say whether they still lead here.
    unwatched: u64,
    /// The last invalidation of a name that was carried out before the kernel last found it.
    found_after: u64,
    children: BTreeMap<Bytes, Child>,
    /// The last change of a name in this directory that is known.
    names_lsn: u64,
    /// The last look-up in this directory has found nothing.
    has_missed: bool,
    /// It was read or written since others last changed it, so the kernel may have its pages.
    has_pages: bool,
}

impl Node {
    fn new(entry: Entry, past: Option<Past>, at: Name) -> Box<Node> {
        Box::new(Node {
            entry: slim(entry),
            past,
            at,
            other_names: Vec::new(),
            is_gone: false,
            invalidated: 0,
            lookups: 0,
            seen: 0,
            floor: 0,
            is_exact: false,
            watch: 0,
            own: Vec::new(),
            is_storing: false,
            deferred: None,
            outdated: 0,
            unwatched: 0,
            found_after: 0,
            children: BTreeMap::new(),
            names_lsn: 0,
            has_missed: false,
            has_pages: false,
        })
    }

    /// Returns the names under which the kernel may know it.
    pub(crate) fn names(&self) -> impl Iterator<Item = &Name> {
        let all = self.other_names.iter().chain([&self.at]);
        all.filter(|at| !at.name.is_empty())
    }

    /// Returns the number of its watch. If it is the same later, no notice has arrived in between.
    pub(crate) fn watch(&self) -> Option<u64> {
        (self.watch != 0 && self.deferred.is_none()).then_some(self.watch)
    }

    /// Returns whether the next change by others will invalidate the pages of the kernel.
    pub(crate) fn is_watched(&self) -> bool {
        self.watch != 0
    }

    /// Returns whether a program that opens it will need bytes from the cluster, which can be kept until then.
    pub(crate) fn lacks_pages(&self) -> bool {
        self.past.is_none() && self.is_valid() && self.entry.size > 0 && !self.has_pages
    }

    /// Returns whether the entry may be used without asking the cluster.
    pub(crate) fn is_valid(&self) -> bool {
        self.past.is_some() || self.is_exact && self.has_bytes_of(self.seen)
    }

    /// Returns whether bytes that were read at this LSN may be used.
    pub(crate) fn has_bytes_of(&self, lsn: u64) -> bool {
        self.past.is_some() || self.watch().is_some() && lsn >= self.floor
    }

    fn watch_from(&self, lsn: u64) -> Step {
        Step::Inode {
            inode: self.entry.inode,
            parent: self.entry.parent,
            name: self.entry.name.clone(),
            lsn,
        }
    }
}

/// Keeps only the attributes. Slices would keep the whole message in memory.
fn slim(entry: Entry) -> Entry {
    Entry {
        name: Bytes::copy_from_slice(&entry.name),
        link_target: Bytes::copy_from_slice(&entry.link_target),
        content: None,
        capabilities: Vec::new(),
        xattrs: Vec::new(),
        ..entry
    }
}

pub(crate) fn hash_of(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

pub(crate) struct Table {
    nodes: HashMap<u64, Box<Node>>,
    root_inode: u64,
    has_stream: bool,
    /// The number of the last watch.
    watches: u64,
    /// All notices up to this LSN have arrived. `None`: there is no stream, or it has not caught up yet.
    heard: Option<u64>,
    /// The LSN of the newest change of this mount.
    last_own: u64,
    /// Counts how often the watch of the names of a directory has ended.
    names_ended: u64,
    /// The directories whose permissions may have changed (`closed.rs`).
    unchecked: BTreeSet<u64>,
    /// The caller sends these to the stream, in order.
    pub(crate) steps: Vec<Step>,
    /// The caller passes these inodes to the keeper again (MOUNT-M5).
    pub(crate) unnoted: Vec<u64>,
    /// Invalidations for the kernel. Names wait for the locks of directories, so they have a queue of their own.
    pub(crate) names: Queue,
    pub(crate) inodes: Queue,
}

impl Table {
    pub(crate) fn new(root: Entry, past: Option<Past>) -> Table {
        let at = Name {
            parent: ROOT,
            name: Bytes::new(),
        };
        Table {
            root_inode: root.inode,
            nodes: HashMap::from([(ROOT, Node::new(root, past, at))]),
            has_stream: false,
            watches: 0,
            heard: None,
            last_own: 0,
            names_ended: 0,
            unchecked: BTreeSet::new(),
            steps: Vec::new(),
            unnoted: Vec::new(),
            names: Queue::default(),
            inodes: Queue::default(),
        }
    }

    pub(crate) fn node(&self, ino: u64) -> Option<&Node> {
        self.nodes.get(&ino).map(|node| &**node)
    }

    /// Returns the directories of the present tree, without the root.
    pub(crate) fn directories(&self) -> impl Iterator<Item = u64> {
        let present = self
            .nodes
            .iter()
            .filter(|(ino, it)| **ino != ROOT && it.past.is_none() && !it.is_gone);
        present
            .filter(|(_, it)| it.entry.is_directory())
            .map(|(ino, _)| *ino)
    }

    pub(crate) fn count(&self) -> usize {
        self.nodes.len()
    }

    pub(crate) fn has_stream(&self) -> bool {
        self.has_stream
    }

    pub(crate) fn child(&self, at: &Name) -> Option<u64> {
        Some(self.node(at.parent)?.children.get(&at.name)?.ino)
    }

    /// Returns the entry that has this name, or else the open files that had it last. The kernel uses a name that the table
    /// has dropped until its invalidation is carried out.
    pub(crate) fn candidates(&self, at: &Name, open: impl Iterator<Item = u64>) -> Vec<u64> {
        if let Some(ino) = self.child(at) {
            return vec![ino];
        }
        let was_there = |node: &Node| node.at.parent == at.parent && node.at.name == at.name;
        open.filter(|ino| self.node(*ino).is_some_and(was_there))
            .collect()
    }

    /// Returns the number for the kernel.
    pub(crate) fn ino_of(&self, inode: u64, past: Option<Past>) -> u64 {
        if past.is_none_or(|past| past.view == 0) {
            return if inode == self.root_inode {
                ROOT
            } else {
                inode
            };
        }
        let is_other = |node: &Node| (node.past, node.entry.inode) != (past, inode);
        let mut ino = hash_of((past, inode)) | OF_PAST;
        while self.node(ino).is_some_and(is_other) {
            ino = ino.wrapping_add(1) | OF_PAST;
        }
        ino
    }

    /// Counts one look-up. Returns the number of the entry, and whether the kernel may cache its name.
    pub(crate) fn enter(&mut self, found: Found) -> (u64, bool) {
        let (lsn, past) = (found.lsn, found.past);
        let ino = self.ino_of(found.entry.inode, past);
        let at = Name {
            parent: found.at.parent,
            name: Bytes::copy_from_slice(&found.at.name),
        };
        let is_current = past.is_some() || self.add_name(&at, Child { ino, lsn });
        let new = || Node::new(found.entry.value.clone(), past, at.clone());
        let node = self.nodes.entry(ino).or_insert_with(new);
        node.lookups += 1;
        self.unnoted.push(ino);
        if is_current || lsn >= node.seen {
            let keeps_former = found.entry.links > 1 && !found.entry.is_directory();
            node.found_at(at, keeps_former);
            node.end_doubts(self.names.done);
        }
        self.accept(ino, found.entry);
        (ino, is_current)
    }

    /// Returns whether a watch covers the name.
    fn add_name(&mut self, at: &Name, child: Child) -> bool {
        let Some(parent) = self.nodes.get(&at.parent) else {
            return false;
        };
        let known = parent.children.get(&at.name);
        if at.name.is_empty() || known.is_some_and(|known| known.lsn > child.lsn) {
            return false;
        }
        let is_current = self.has_stream && child.lsn >= parent.names_lsn;
        let step = Step::Names {
            directory: parent.entry.inode,
            lsn: child.lsn,
        };
        if parent.watch == 0 || child.lsn < parent.entry.lsn {
            self.unchecked.insert(at.parent);
        }
        // The kernel ignores a listed entry that is not current, and the notice of the change would no longer find the name.
        if !is_current && known.is_some_and(|known| known.ino != child.ino) {
            self.distrust_name(at);
        }
        if let Some(parent) = self.nodes.get_mut(&at.parent) {
            parent.children.insert(at.name.clone(), child);
        }
        // All entries of a listing need the same watch, and only the watches of their inodes come in between.
        let is_of_inode = |it: &&Step| matches!(it, Step::Inode { .. });
        if is_current && self.steps.iter().rfind(|it| !is_of_inode(it)) != Some(&step) {
            self.steps.push(step);
        }
        is_current
    }

    /// Keeps an answer unless a newer one is known, and watches the inode.
    pub(crate) fn accept(&mut self, ino: u64, answer: Seen<Entry>) {
        let Some(node) = self.nodes.get_mut(&ino).filter(|it| it.past.is_none()) else {
            return;
        };
        if answer.lsn >= node.seen {
            if (answer.parent, &answer.name) != (node.entry.parent, &node.entry.name) {
                self.unnoted.push(ino);
            }
            (node.seen, node.is_exact, node.is_gone) = (answer.lsn, true, false);
            node.entry = slim(answer.value);
        }
        self.begin_watch(ino);
    }

    fn begin_watch(&mut self, ino: u64) {
        let Some(node) = self.nodes.get_mut(&ino) else {
            return;
        };
        if node.watch == 0 && self.has_stream && node.seen >= node.floor {
            self.watches += 1;
            // Changes before the watch have no notices.
            (node.watch, node.floor) = (self.watches, node.seen);
            self.steps.push(node.watch_from(node.seen));
        }
    }

    /// Does the same for the answer from which the kernel is about to get pages.
    pub(crate) fn accept_bytes(&mut self, ino: u64, answer: Seen<Entry>) {
        let lsn = answer.lsn;
        self.accept(ino, answer);
        let Some(node) = self.nodes.get_mut(&ino) else {
            return;
        };
        node.has_pages = true;
        if lsn < node.floor {
            self.invalidate(ino);
        }
    }

    /// Does the same for an answer that may be newer than the notices, and drops all older bytes.
    pub(crate) fn accept_newest(&mut self, ino: u64, answer: Seen<Entry>) {
        self.changed(ino, answer.lsn);
        self.accept(ino, answer);
        self.invalidate(ino);
    }

    pub(crate) fn set_gone(&mut self, ino: u64) {
        if let Some(node) = self.nodes.get_mut(&ino) {
            node.is_gone = true;
        }
    }

    /// Returns the last entry of the inode if the kernel no longer knows it.
    pub(crate) fn forget(&mut self, ino: u64, lookups: u64) -> Option<Entry> {
        let node = self.nodes.get_mut(&ino).filter(|_| ino != ROOT)?;
        node.lookups = node.lookups.saturating_sub(lookups);
        self.unnoted.push(ino);
        if node.lookups > 0 {
            return None;
        }
        if node.past.is_none() {
            self.steps.push(Step::End(node.entry.inode));
        }
        let node = self.nodes.remove(&ino)?;
        for at in node.names() {
            if self.child(at) == Some(ino) {
                self.take_name(at, 0);
            }
        }
        Some(node.entry)
    }

    /// Notes a change that this mount has made, so that it reads its own writes.
    pub(crate) fn changed(&mut self, ino: u64, lsn: u64) {
        self.last_own = self.last_own.max(lsn);
        if let Some(node) = self.nodes.get_mut(&ino) {
            node.is_exact &= node.seen >= lsn;
            (node.seen, node.floor) = (node.seen.max(lsn), node.floor.max(lsn));
        }
    }

    /// Notes that this mount has made or removed a name. Returns the entry that had it.
    pub(crate) fn name_changed(&mut self, at: &Name, lsn: u64) -> Option<u64> {
        self.changed(at.parent, lsn);
        let ino = self.take_name(at, lsn)?;
        if let Some(node) = self.nodes.get_mut(&ino) {
            node.drop_name(at);
            self.unnoted.push(ino);
        }
        self.changed(ino, lsn);
        Some(ino)
    }

    /// Notes that this mount has moved an entry, or exchanged two. The kernel moves the entries that it had at these names.
    pub(crate) fn renamed(&mut self, from: &Name, to: &Name, done: &Committed, swaps: bool) {
        let (lsn, inode) = (done.lsn, self.ino_of(done.inode, None));
        // The table lacks the old name if its watch has just ended.
        if let Some(node) = self.nodes.get_mut(&inode) {
            node.replace_name(from, to);
            self.unnoted.push(inode);
        }
        let (moved, replaced) = (self.name_changed(from, lsn), self.name_changed(to, lsn));
        self.changed(inode, lsn);
        let is_covered = moved.is_some_and(|ino| self.move_to(ino, to, lsn));
        if swaps {
            if let Some(ino) = replaced {
                self.move_to(ino, from, lsn);
            }
            self.distrust_name(from);
        }
        // Another machine may have given the name to another entry just before.
        if swaps || !is_covered || moved != Some(inode) {
            return self.distrust_name(to);
        }
        let directory = self.node(to.parent).map(|parent| parent.entry.inode);
        let node = self.nodes.get_mut(&inode).filter(|node| node.seen == lsn);
        if let Some((node, directory)) = node.zip(directory) {
            // Requests by inode then find it without a search.
            (node.entry.parent, node.entry.name) = (directory, to.name.clone());
            node.entry.lsn = lsn;
        }
    }

    fn move_to(&mut self, ino: u64, at: &Name, lsn: u64) -> bool {
        let keeps_former = self.node(ino).and_then(|node| self.child(&node.at)) == Some(ino);
        if let Some(node) = self.nodes.get_mut(&ino) {
            node.found_at(at.clone(), keeps_former);
            self.unnoted.push(ino);
        }
        self.add_name(at, Child { ino, lsn })
    }

    fn take_name(&mut self, at: &Name, lsn: u64) -> Option<u64> {
        let parent = self.nodes.get_mut(&at.parent)?;
        parent.names_lsn = parent.names_lsn.max(lsn);
        Some(parent.children.remove(&at.name)?.ino)
    }

    pub(crate) fn begin_store(&mut self, ino: u64) {
        if let Some(node) = self.nodes.get_mut(&ino) {
            (node.is_storing, node.has_pages) = (true, true);
        }
    }

    /// Takes over what the unsaved bytes have shown so far (MOUNT-M2). Call [`Table::end_store`] next.
    pub(crate) fn stored(&mut self, ino: u64, written: Written, pending: Pending) {
        let Some(node) = self.nodes.get_mut(&ino) else {
            return;
        };
        if written.lsn > node.seen {
            let entry = &mut node.entry;
            (entry.size, entry.hole_bytes) = (written.size, 0);
            entry.mode = pending.mode.unwrap_or(entry.mode);
            entry.mtime_ns = pending.mtime_ns.unwrap_or(entry.mtime_ns);
        }
        self.changed_with_pages(ino, written.lsn);
    }

    /// Notes a change that the kernel also makes in its pages, so that its notice does not invalidate them. Call it between
    /// [`Table::begin_store`] and [`Table::end_store`].
    pub(crate) fn changed_with_pages(&mut self, ino: u64, lsn: u64) {
        if let Some(node) = self.nodes.get_mut(&ino).filter(|node| node.watch != 0) {
            node.own.push(lsn);
        }
        self.changed(ino, lsn);
    }

    pub(crate) fn end_store(&mut self, ino: u64) {
        let Some(node) = self.nodes.get_mut(&ino) else {
            return;
        };
        node.is_storing = false;
        if let Some(lsn) = node.deferred.take() {
            self.hear_of_inode(ino, Some(lsn));
        }
    }

    pub(crate) fn hear(&mut self, notice: Notice) {
        match notice {
            Notice::Inode { inode, lsn } => self.hear_of_inode(self.ino_of(inode, None), lsn),
            Notice::AllNames { directory } => self.distrust_names(self.ino_of(directory, None)),
            Notice::Name {
                directory,
                name,
                lsn,
            } => {
                let parent = self.ino_of(directory, None);
                let Some(node) = self.nodes.get_mut(&parent) else {
                    return;
                };
                node.names_lsn = node.names_lsn.max(lsn);
                if node.children.get(&name).is_some_and(|it| it.lsn < lsn) {
                    self.distrust_name(&Name { parent, name });
                }
            }
        }
    }

    /// A notice names the first change after its watch. If that is a store of this mount, nobody else came in between.
    fn hear_of_inode(&mut self, ino: u64, lsn: Option<u64>) {
        let Some(node) = self.nodes.get_mut(&ino) else {
            return;
        };
        node.floor = node.floor.max(lsn.unwrap_or(0));
        match lsn.filter(|_| node.watch().is_some()) {
            Some(lsn) if node.own.contains(&lsn) => {
                node.own.retain(|own| *own > lsn);
                self.watches += 1;
                node.watch = self.watches;
                self.steps.push(node.watch_from(lsn));
            }
            Some(lsn) if node.is_storing => node.deferred = Some(lsn),
            _ => {
                // The entry was read after this change, as that of a directory in which this mount has made a name.
                let is_known = node.is_exact && lsn.is_some_and(|lsn| lsn <= node.seen);
                self.distrust(ino);
                if is_known {
                    self.begin_watch(ino);
                }
            }
        }
    }

    fn distrust(&mut self, ino: u64) {
        if let Some(node) = self.nodes.get_mut(&ino) {
            (node.watch, node.deferred, node.own) = (0, None, Vec::new());
            node.has_pages = false;
            self.inodes.repeat(Invalidation::Attributes { ino });
            self.check_later(ino);
            self.invalidate(ino);
        }
    }

    /// Makes the kernel drop the attributes and the pages of an inode.
    pub(crate) fn invalidate(&mut self, ino: u64) {
        if let Some(node) = self.nodes.get_mut(&ino)
            && !self.inodes.is_waiting(node.invalidated)
        {
            node.invalidated = self.inodes.push(Invalidation::Bytes { ino, from: 0 });
        }
    }

    /// Drops everything of the present, because all watches have ended.
    pub(crate) fn reset(&mut self, has_stream: bool) {
        (self.has_stream, self.heard) = (has_stream, None);
        let present = self.nodes.iter().filter(|(_, node)| node.past.is_none());
        for ino in present.map(|(ino, _)| *ino).collect::<Vec<u64>>() {
            self.distrust_names(ino);
            self.distrust(ino);
        }
    }

    /// Returns an inode and the directories above it, without the root.
    fn way_up(&self, ino: u64) -> impl Iterator<Item = &Node> {
        let below_root = move |ino: u64| self.node(ino).filter(|_| ino != ROOT);
        let way = std::iter::successors(below_root(ino), move |node| below_root(node.at.parent));
        way.take(DEPTH_MAX)
    }

    /// Evicts files, and queues the invalidations that are due again. Evicting needs an empty queue, so it comes first.
    pub(crate) fn tick(&mut self, max: usize, is_open: impl Fn(u64) -> bool) {
        self.evict(max, is_open);
        self.names.tick();
        self.inodes.tick();
    }

    /// Makes the kernel forget files if there are more than `max` inodes. Directories stay, because they may be mount
    /// points or working directories.
    fn evict(&mut self, max: usize, is_open: impl Fn(u64) -> bool) {
        if self.nodes.len() <= max || !self.names.is_empty() {
            return;
        }
        let files = self.nodes.iter().filter(|(_, it)| !it.entry.is_directory());
        let unused = files.filter(|(ino, _)| !is_open(**ino));
        let mut evicted = Vec::new();
        for (ino, node) in unused.take(self.nodes.len() - max + max / 8) {
            // Each name keeps the inode in the kernel.
            let is_current = |at: &&Name| **at == node.at || self.child(at) == Some(*ino);
            evicted.extend(node.names().filter(is_current).cloned());
        }
        for Name { parent, name } in evicted {
            self.names.push(Invalidation::Evicted { parent, name });
        }
    }
}
