//! The changes of one cluster that a stream has read, and not handled yet.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use bytes::Bytes;
use dfs_wire::v1::{self, StreamPlace};

/// The parts of an entry. Changes conflict only if they touch the same one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Parts {
    /// All its names. An entry without names is removed.
    pub(super) names: bool,
    pub(super) bytes: bool,
    pub(super) time: bool,
    /// The mode, the owner, the ACLs and the extended attributes.
    pub(super) access: bool,
}

impl Parts {
    pub(super) const NAMES: Parts = Parts::of([true, false, false, false]);
    pub(super) const ALL: Parts = Parts::of([true; 4]);

    const fn of(each: [bool; 4]) -> Parts {
        Parts {
            names: each[0],
            bytes: each[1],
            time: each[2],
            access: each[3],
        }
    }

    fn each(self) -> [bool; 4] {
        [self.names, self.bytes, self.time, self.access]
    }
}

/// Says whether a stream sends a change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Route {
    #[default]
    Sent,
    /// The stream itself has made it.
    Own,
    /// It was made in the target of a one-way stream, or it has come from the other cluster by another stream. Only the row
    /// of its entry follows it.
    Kept,
}

/// The effect of one record on one entry.
#[derive(Clone, Debug, Default)]
pub(super) struct Change {
    /// The cursor after it.
    pub(super) after: v1::FeedCursor,
    /// Its place among the changes of the other cluster.
    pub(super) order_us: u64,
    pub(super) route: Route,
    /// As in [`v1::StreamOrigin::via`].
    pub(super) via: Vec<u64>,
    pub(super) inode: u64,
    pub(super) parts: Parts,
    /// The name that the entry has lost.
    pub(super) from: Option<StreamPlace>,
    /// The name that it has got, or by which it was changed.
    pub(super) to: Option<StreamPlace>,
    pub(super) is_link: bool,
    /// The file that a rename has replaced, or 0. Its removal is the next change.
    pub(super) replaced: u64,
    /// Present if only these bytes were written.
    pub(super) written: Option<Range<u64>>,
}

impl Change {
    pub(super) fn lsn(&self) -> u64 {
        self.after.lsn
    }

    /// Returns the names that it mentions, and whether the entry has each of them afterwards.
    fn places(&self) -> impl Iterator<Item = (PlaceKey, bool)> {
        let key = |place: &StreamPlace| (self.inode, place.parent, place.name.clone());
        let lost = self.from.as_ref().map(|place| (key(place), false));
        lost.into_iter()
            .chain(self.to.as_ref().map(|place| (key(place), true)))
    }
}

/// An inode, a directory, and a name in it.
type PlaceKey = (u64, u64, Bytes);

/// The numbers of the last changes of one inode.
#[derive(Default)]
struct Last {
    any: u64,
    unsent: u64,
    /// Only changes that are sent count here, in the order of [`Parts::each`].
    parts: [u64; 4],
    sent_us: u64,
    sent_bytes_lsn: u64,
    kept_bytes_lsn: u64,
}

/// The waiting changes of one inode, taken together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Waiting {
    /// The parts that will be sent.
    pub(super) parts: Parts,
    /// The time of the last change that will be sent.
    pub(super) latest_us: Option<u64>,
    /// Some of the changes will not be sent.
    pub(super) has_unsent: bool,
    /// The last writes of bytes that will be sent, and that will be kept; 0: there is none.
    pub(super) sent_bytes_lsn: u64,
    pub(super) kept_bytes_lsn: u64,
}

/// Changes are numbered from 1.
#[derive(Default)]
pub(super) struct Backlog {
    changes: VecDeque<Change>,
    /// The number of changes that were removed from the front.
    handled: u64,
    last: BTreeMap<u64, Last>,
    /// The last change that mentions each name, and whether the inode has that name afterwards.
    places: BTreeMap<PlaceKey, (u64, bool)>,
}

impl Backlog {
    pub(super) fn first(&self) -> Option<&Change> {
        self.changes.front()
    }

    pub(super) fn push(&mut self, change: Change) {
        let number = self.handled + self.changes.len() as u64 + 1;
        for (key, is_there) in change.places() {
            self.places.insert(key, (number, is_there));
        }
        let last = self.last.entry(change.inode).or_default();
        last.any = number;
        if change.route == Route::Sent {
            last.sent_us = change.order_us;
            for (part, is_changed) in last.parts.iter_mut().zip(change.parts.each()) {
                *part = if is_changed { number } else { *part };
            }
        } else {
            last.unsent = number;
        }
        match change.route {
            Route::Sent if change.parts.bytes => last.sent_bytes_lsn = change.lsn(),
            Route::Kept if change.parts.bytes => last.kept_bytes_lsn = change.lsn(),
            _ => {}
        }
        self.changes.push_back(change);
    }

    pub(super) fn pop(&mut self) -> Option<Change> {
        let change = self.changes.pop_front()?;
        self.handled += 1;
        for (key, _) in change.places() {
            if self.places.get(&key).is_some_and(|it| it.0 == self.handled) {
                self.places.remove(&key);
            }
        }
        if (self.last.get(&change.inode)).is_some_and(|last| last.any == self.handled) {
            self.last.remove(&change.inode);
        }
        Some(change)
    }

    pub(super) fn waiting(&self, inode: u64) -> Waiting {
        self.waiting_after(inode, self.handled)
    }

    /// Does the same without the first change of the backlog.
    pub(super) fn later(&self, inode: u64) -> Waiting {
        self.waiting_after(inode, self.handled + 1)
    }

    fn waiting_after(&self, inode: u64, number: u64) -> Waiting {
        let Some(last) = self.last.get(&inode) else {
            return Waiting::default();
        };
        let parts = Parts::of(last.parts.map(|it| it > number));
        Waiting {
            parts,
            latest_us: (parts != Parts::default()).then_some(last.sent_us),
            has_unsent: last.unsent > number,
            sent_bytes_lsn: if parts.bytes { last.sent_bytes_lsn } else { 0 },
            kept_bytes_lsn: last.kept_bytes_lsn,
        }
    }

    /// Applies the waiting changes to the names that an inode had at the cursor, or at any later time.
    pub(super) fn update(&self, inode: u64, places: &mut Vec<StreamPlace>) {
        let from = self.places.range((inode, 0, Bytes::new())..);
        for ((_, parent, name), (_, is_there)) in from.take_while(|(key, _)| key.0 == inode) {
            let (parent, name) = (*parent, name.clone());
            let place = StreamPlace { parent, name };
            places.retain(|it| *it != place);
            places.extend(is_there.then_some(place));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn place(name: &'static str) -> StreamPlace {
        let name = name.into();
        StreamPlace { parent: 1, name }
    }

    fn moved(from: &'static str, to: &'static str, route: Route) -> Change {
        Change {
            inode: 7,
            parts: Parts::NAMES,
            from: Some(place(from)),
            to: Some(place(to)),
            route,
            ..Change::default()
        }
    }

    #[test]
    fn names_follow_from_a_row_of_any_age() {
        let mut backlog = Backlog::default();
        backlog.push(moved("a", "b", Route::Sent));
        backlog.push(moved("b", "a", Route::Own));
        backlog.push(moved("a", "c", Route::Kept));
        for noted in ["a", "b", "c"] {
            let mut places = vec![place("link"), place(noted)];
            backlog.update(7, &mut places);
            assert_eq!(places, [place("link"), place("c")], "{noted}");
        }
    }

    #[test]
    fn only_changes_that_are_sent_wait_and_nothing_stays_behind() {
        let mut backlog = Backlog::default();
        backlog.push(moved("a", "b", Route::Sent));
        backlog.push(moved("b", "c", Route::Own));
        assert_eq!(backlog.waiting(7).parts, Parts::NAMES);
        let later = backlog.later(7);
        assert!(later.latest_us.is_none() && later.has_unsent);
        assert_eq!(backlog.waiting(8), Waiting::default());
        while backlog.pop().is_some() {}
        assert!(backlog.last.is_empty() && backlog.places.is_empty());
    }
}
