//! Decides which notices a cache gets, from its watches and from the recent changes (FOLD-R9).
#[cfg(test)]
mod tests;

use crate::fold::Changed;
use bytes::Bytes;
use dfs_wire::v1::{self, NoticeKind, WatchAction};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The most changes that are kept. A create has three, so they last for about a second at full load.
const RECENT_MAX: usize = 1 << 18;
/// News are sent once they have this many notices, so that they fit into a message.
const NOTICES_MAX: usize = 4096;
/// The most watches of one stream: those of a million inodes, even if all are directories.
const WATCHES_MAX: usize = 1 << 21;
/// The most watches of all streams together, which bounds their memory.
const ALL_WATCHES_MAX: usize = 1 << 24;
/// A stream may always have this many watches, so that large caches cannot displace small ones.
const WATCHES_ASSURED: usize = 1024;

/// The changes of the newest records, in the order of their LSNs. It is cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct Recent {
    /// All changes after this LSN are kept.
    known_after_lsn: u64,
    /// The changes of each batch, by its last LSN.
    batches: imbl::OrdMap<u64, Arc<[Changed]>>,
    /// The number of all changes.
    count: usize,
}

impl Recent {
    /// Adds a batch that ends with `last_lsn`. `None`: its changes are not known.
    pub(crate) fn add(&mut self, last_lsn: u64, changes: Option<Vec<Changed>>) {
        let Some(changes) = changes else {
            if self.count > 0 {
                *self = Recent::default();
            }
            self.known_after_lsn = last_lsn;
            return;
        };
        if !changes.is_empty() {
            self.count += changes.len();
            self.batches.insert(last_lsn, changes.into());
        }
        while self.count > RECENT_MAX
            && let Some(lsn) = self.batches.get_min().map(|oldest| oldest.0)
        {
            self.count -= self.batches.remove(&lsn).map_or(0, |batch| batch.len());
            self.known_after_lsn = lsn;
        }
    }

    /// Returns the changes of a tree after `after_lsn`, up to and including `last_lsn`.
    fn between(&self, tree: u64, after_lsn: u64, last_lsn: u64) -> impl Iterator<Item = &Changed> {
        let batches = self.batches.range::<_, u64>(after_lsn + 1..);
        batches
            .flat_map(|(_, batch)| batch.iter())
            .take_while(move |change| change.lsn <= last_lsn)
            .filter(move |change| change.lsn > after_lsn && change.tree == tree)
    }
}

/// The watches of one stream, and the news that have not been sent yet.
#[derive(Default)]
pub(crate) struct Watches {
    tree: u64,
    /// All changes up to this LSN were compared with the watches.
    lsn: u64,
    inodes: BTreeSet<u64>,
    directories: BTreeSet<u64>,
    notices: Vec<v1::WatchNotice>,
    has_forgotten: bool,
}

/// New watches, before they are compared with the changes that they have missed.
#[derive(Default)]
struct Late {
    /// Pairs of an inode and the LSN at which it was seen. Each gets a notice of its own first change.
    inodes: BTreeSet<(u64, u64)>,
    /// The oldest LSN at which each directory was seen.
    directories: BTreeMap<u64, u64>,
}

impl Late {
    /// Removes the watches of an inode that began before this LSN. Returns false if there were none.
    fn end_before(&mut self, inode: u64, lsn: u64) -> bool {
        let count = self.inodes.len();
        while let Some(watch) = self.inodes.range((inode, 0)..(inode, lsn)).next().copied() {
            self.inodes.remove(&watch);
        }
        self.inodes.len() < count
    }
}

impl Watches {
    pub(crate) fn new(tree: u64) -> Watches {
        Watches {
            tree,
            ..Watches::default()
        }
    }

    pub(crate) fn tree(&self) -> u64 {
        self.tree
    }

    pub(crate) fn lsn(&self) -> u64 {
        self.lsn
    }

    pub(crate) fn count(&self) -> usize {
        self.inodes.len() + self.directories.len()
    }

    pub(crate) fn has_news(&self) -> bool {
        self.has_forgotten || !self.notices.is_empty()
    }

    /// Returns whether the news must be sent before more are added.
    pub(crate) fn is_full(&self) -> bool {
        self.notices.len() >= NOTICES_MAX
    }

    /// Ends all watches, and tells the client so.
    pub(crate) fn forget(&mut self) {
        *self = Watches {
            lsn: self.lsn,
            has_forgotten: true,
            ..Watches::new(self.tree)
        };
    }

    /// Forgets all watches if there are too many. `others` is the number of watches of all other streams.
    pub(crate) fn limit(&mut self, others: usize) {
        let room = ALL_WATCHES_MAX.saturating_sub(others);
        if self.count() > room.clamp(WATCHES_ASSURED, WATCHES_MAX) {
            self.forget();
        }
    }

    /// Compares the changes up to `last_lsn` with the watches. Stops after an earlier record if the news are full.
    pub(crate) fn advance(&mut self, recent: &Recent, last_lsn: u64) {
        if self.count() > 0 && self.lsn < last_lsn.min(recent.known_after_lsn) {
            self.forget();
        }
        if self.count() > 0 {
            for change in recent.between(self.tree, self.lsn, last_lsn) {
                if self.is_full() && self.notices.last().is_some_and(|it| it.lsn < change.lsn) {
                    self.lsn = change.lsn - 1;
                    return;
                }
                let is_watched = match change.name.is_empty() {
                    true => self.inodes.remove(&change.inode),
                    false => self.directories.contains(&change.inode),
                };
                self.notices.extend(is_watched.then(|| notice_of(change)));
            }
        }
        self.lsn = self.lsn.max(last_lsn);
    }

    /// Begins and ends watches. No step may name a later LSN than [`Watches::lsn`]. A watch whose LSN is 0 or too old gets a
    /// notice at once.
    pub(crate) fn apply(&mut self, recent: &Recent, steps: &[v1::WatchStep]) {
        let (mut late, mut oldest_lsn) = (Late::default(), self.lsn);
        for step in steps {
            let (inode, seen_lsn) = (step.inode, step.seen_lsn);
            let is_known = seen_lsn >= recent.known_after_lsn.max(1);
            match step.action() {
                WatchAction::Inode if is_known => {
                    oldest_lsn = oldest_lsn.min(seen_lsn);
                    late.inodes.insert((inode, seen_lsn));
                }
                WatchAction::Names if is_known => {
                    oldest_lsn = oldest_lsn.min(seen_lsn);
                    let oldest = late.directories.entry(inode).or_insert(seen_lsn);
                    *oldest = seen_lsn.min(*oldest);
                }
                WatchAction::Inode => self.notices.push(unknown(NoticeKind::Inode, inode)),
                WatchAction::Names => self.notices.push(unknown(NoticeKind::AllNames, inode)),
                WatchAction::End | WatchAction::Unspecified => {
                    late.end_before(inode, u64::MAX);
                    late.directories.remove(&inode);
                    self.inodes.remove(&inode);
                    self.directories.remove(&inode);
                }
            }
        }
        for change in recent.between(self.tree, oldest_lsn, self.lsn) {
            self.compare_late(&mut late, change);
        }
        self.inodes.extend(late.inodes.iter().map(|watch| watch.0));
        self.directories.extend(late.directories.into_keys());
    }

    fn compare_late(&mut self, late: &mut Late, change: &Changed) {
        let inode = change.inode;
        let is_missed = match change.name.is_empty() {
            true => late.end_before(inode, change.lsn),
            false => late
                .directories
                .get(&inode)
                .is_some_and(|seen| *seen < change.lsn),
        };
        if is_missed && !change.name.is_empty() && self.is_full() {
            late.directories.remove(&inode);
            self.notices.push(unknown(NoticeKind::AllNames, inode));
        } else if is_missed {
            self.notices.push(notice_of(change));
        }
    }

    /// Takes the notices for the next message. [`Watches::news`] must follow.
    pub(crate) fn take_notices(&mut self) -> Vec<v1::WatchNotice> {
        std::mem::take(&mut self.notices)
    }

    /// Makes the next message from its notices, in which [`hide_name`] may have replaced some.
    pub(crate) fn news(&mut self, mut notices: Vec<v1::WatchNotice>) -> v1::WatchNews {
        let id = |it: &v1::WatchNotice| (it.lsn, it.inode, it.kind);
        notices.sort_by(|a, b| id(a).cmp(&id(b)).then_with(|| a.name.cmp(&b.name)));
        notices.dedup();
        for ended in notices
            .iter()
            .filter(|it| it.kind() == NoticeKind::AllNames)
        {
            self.directories.remove(&ended.inode);
        }
        v1::WatchNews {
            lsn: self.lsn,
            notices,
            has_forgotten: std::mem::take(&mut self.has_forgotten),
            caught_up: 0,
        }
    }
}

/// Replaces the notice of a name by one that has neither the name nor the LSN.
pub(crate) fn hide_name(notice: &mut v1::WatchNotice) {
    *notice = unknown(NoticeKind::AllNames, notice.inode);
}

fn notice_of(change: &Changed) -> v1::WatchNotice {
    let kind = match change.name.is_empty() {
        true => NoticeKind::Inode,
        false => NoticeKind::Name,
    };
    v1::WatchNotice {
        kind: kind as i32,
        inode: change.inode,
        name: change.name.clone(),
        lsn: change.lsn,
    }
}

fn unknown(kind: NoticeKind, inode: u64) -> v1::WatchNotice {
    v1::WatchNotice {
        kind: kind as i32,
        inode,
        name: Bytes::new(),
        lsn: 0,
    }
}
