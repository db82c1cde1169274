//! The changes of one cluster that a stream has read, and not handled yet. They are records of a spool, and each
//! also sums up the earlier changes of its inode. So memory does not grow with their number.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use dfs_wire::v1::{self, StreamPlace};
use dfs_wire::{Code, Refusal};
use prost::Message;

use super::spool::{Spool, Spooled};

/// The first changes that are kept decoded: a run, and those for which the stream reads ahead.
const FRONT_MAX: usize = 4 * super::run::RUN_MAX;
/// A record repeats at most so many earlier names of its inode, and refers to the record that has the others.
const MARKS_MAX: usize = 8;

/// The parts of an entry. Changes conflict only if they touch the same one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Parts {
    /// All its names. An entry without names is removed.
    pub(super) names: bool,
    pub(super) bytes: bool,
    pub(super) time: bool,
    /// The mode, the owner and the ACLs.
    pub(super) access: bool,
    /// All attributes `user.*`.
    pub(super) xattrs: bool,
}

const PARTS: usize = 5;

impl Parts {
    pub(super) const NAMES: Parts = Parts::of([true, false, false, false, false]);
    pub(super) const ALL: Parts = Parts::of([true; PARTS]);

    const fn of(each: [bool; PARTS]) -> Parts {
        Parts {
            names: each[0],
            bytes: each[1],
            time: each[2],
            access: each[3],
            xattrs: each[4],
        }
    }

    fn each(self) -> [bool; PARTS] {
        [self.names, self.bytes, self.time, self.access, self.xattrs]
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
    /// Its offset in the spool.
    pub(super) at: u64,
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
    /// The entry that enters the directory under the lost name, or 0. Its creation is the next change.
    pub(super) successor: u64,
    /// Unless it is empty, only these bytes were written.
    pub(super) written: Vec<Range<u64>>,
    /// S3 has changed the object. That is no part, because it conflicts with none of them.
    pub(super) sets_object: bool,
    /// FS-F21: the file has gone to `.s3/keys` of a bucket above the directory. This is its key from the directory on.
    pub(super) hidden_key: Option<String>,
}

/// Reads pairs of a begin and an end, and leaves out the empty ones.
pub(super) fn ranges_of(bounds: &[u64]) -> Vec<Range<u64>> {
    let ranges = bounds
        .as_chunks()
        .0
        .iter()
        .map(|[from, until]| *from..*until);
    ranges.filter(|it| !it.is_empty()).collect()
}

impl Change {
    pub(super) fn lsn(&self) -> u64 {
        self.after.lsn
    }

    /// Returns true if it has set only the object, or attributes that stay in their cluster. Cursors count it all the same.
    pub(super) fn has_no_parts(&self) -> bool {
        self.parts == Parts::default()
    }

    pub(super) fn has_name(&self) -> bool {
        self.places().next().is_some()
    }

    /// Returns the names that it mentions, and whether the entry has each of them afterwards.
    pub(super) fn places(&self) -> impl Iterator<Item = (&StreamPlace, bool)> {
        let lost = self.from.iter().map(|place| (place, false));
        lost.chain(self.to.iter().map(|place| (place, true)))
    }
}

/// A [`Change`] in the spool. Only this process reads it.
#[derive(Clone, PartialEq, Message)]
struct Record {
    #[prost(message, optional, tag = "1")]
    after: Option<v1::FeedCursor>,
    #[prost(uint64, tag = "2")]
    order_us: u64,
    #[prost(uint32, tag = "3")]
    route: u32,
    #[prost(fixed64, repeated, tag = "4")]
    via: Vec<u64>,
    #[prost(uint64, tag = "5")]
    inode: u64,
    #[prost(bool, repeated, tag = "6")]
    parts: Vec<bool>,
    #[prost(message, optional, tag = "7")]
    from: Option<StreamPlace>,
    #[prost(message, optional, tag = "8")]
    to: Option<StreamPlace>,
    #[prost(bool, tag = "9")]
    is_link: bool,
    #[prost(uint64, tag = "10")]
    replaced: u64,
    #[prost(uint64, repeated, tag = "11")]
    written_bounds: Vec<u64>,
    #[prost(uint64, tag = "12")]
    successor: u64,
    #[prost(message, optional, tag = "13")]
    last: Option<Last>,
    #[prost(bool, tag = "14")]
    sets_object: bool,
    #[prost(string, optional, tag = "15")]
    hidden_key: Option<String>,
}

impl Record {
    fn of(change: Change, last: Last) -> Record {
        let written = change.written.into_iter();
        Record {
            after: Some(change.after),
            order_us: change.order_us,
            route: change.route as u32,
            via: change.via,
            inode: change.inode,
            parts: change.parts.each().into(),
            from: change.from,
            to: change.to,
            is_link: change.is_link,
            replaced: change.replaced,
            successor: change.successor,
            written_bounds: written.flat_map(|it| [it.start, it.end]).collect(),
            last: Some(last),
            sets_object: change.sets_object,
            hidden_key: change.hidden_key,
        }
    }

    fn read(spooled: &Spooled) -> Result<Record, Refusal> {
        Record::decode(&spooled.bytes[..]).map_err(|error| {
            let what = "cannot read a waiting change from its temporary file";
            Refusal::new(Code::Unavailable, what, error.to_string())
        })
    }

    fn into_change(self, at: u64) -> Change {
        let mut routes = [Route::Sent, Route::Own, Route::Kept].into_iter();
        Change {
            at,
            after: self.after.unwrap_or_default(),
            order_us: self.order_us,
            route: routes
                .find(|it| *it as u32 == self.route)
                .unwrap_or_default(),
            via: self.via,
            inode: self.inode,
            parts: Parts::of(<[bool; PARTS]>::try_from(self.parts).unwrap_or_default()),
            from: self.from,
            to: self.to,
            is_link: self.is_link,
            replaced: self.replaced,
            successor: self.successor,
            written: ranges_of(&self.written_bounds),
            sets_object: self.sets_object,
            hidden_key: self.hidden_key,
        }
    }
}

/// The last change that mentions a name, and whether the inode has that name afterwards.
#[derive(Clone, PartialEq, Message)]
struct Mark {
    #[prost(uint64, tag = "1")]
    at: u64,
    #[prost(message, optional, tag = "2")]
    place: Option<StreamPlace>,
    #[prost(bool, tag = "3")]
    is_there: bool,
}

/// A change that has taken a name out of the directory.
#[derive(Clone, PartialEq, Message)]
struct Departure {
    #[prost(uint64, tag = "1")]
    at: u64,
    #[prost(uint64, tag = "2")]
    lsn: u64,
    #[prost(message, optional, tag = "3")]
    place: Option<StreamPlace>,
    /// [`Last::arrival_at`] before it.
    #[prost(uint64, tag = "4")]
    arrival_at: u64,
}

/// The offsets of the last changes of one inode; 0: there is none.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Last {
    #[prost(uint64, tag = "1")]
    unsent: u64,
    /// Only changes that are sent count here, in the order of [`Parts::each`].
    #[prost(uint64, repeated, tag = "2")]
    parts: Vec<u64>,
    #[prost(uint64, tag = "3")]
    sent_us: u64,
    #[prost(uint64, tag = "4")]
    sent_bytes_lsn: u64,
    #[prost(uint64, tag = "5")]
    kept_bytes_lsn: u64,
    #[prost(message, repeated, tag = "6")]
    marks: Vec<Mark>,
    /// The record that has the earlier marks.
    #[prost(uint64, tag = "7")]
    more_at: u64,
    /// As `parts`, without the changes that give a name.
    #[prost(uint64, repeated, tag = "8")]
    in_place: Vec<u64>,
    #[prost(uint64, tag = "9")]
    sent_bytes_us: u64,
    #[prost(uint64, tag = "10")]
    sent_access_us: u64,
    /// The last change that is sent with all parts.
    #[prost(uint64, tag = "11")]
    arrival_at: u64,
    /// The first one that was waiting when the record was written.
    #[prost(message, optional, tag = "12")]
    departure: Option<Departure>,
    #[prost(uint64, tag = "13")]
    sent_object: u64,
    #[prost(uint64, tag = "14")]
    sent_object_us: u64,
}

impl Last {
    fn note(&mut self, change: &Change) {
        if change.sets_object {
            match change.route {
                Route::Sent => {
                    (self.sent_object, self.sent_object_us) = (change.at, change.order_us);
                }
                Route::Own | Route::Kept => self.unsent = change.at,
            }
        }
        if change.has_no_parts() {
            return;
        }
        let at = change.at;
        for (place, is_there) in change.places() {
            let place = Some(place.clone());
            self.marks.retain(|mark| mark.place != place);
            self.marks.push(Mark {
                at,
                place,
                is_there,
            });
        }
        if change.route == Route::Sent {
            self.sent_us = change.order_us;
            if change.parts == Parts::ALL {
                self.arrival_at = at;
            }
            if change.from.is_some() && change.to.is_none() {
                self.departure.get_or_insert_with(|| Departure {
                    at,
                    lsn: change.lsn(),
                    place: change.from.clone(),
                    arrival_at: self.arrival_at,
                });
            }
            if change.parts.access {
                self.sent_access_us = change.order_us;
            }
            let note = |offsets: &mut Vec<u64>| {
                offsets.resize(PARTS, 0);
                for (part, is_changed) in offsets.iter_mut().zip(change.parts.each()) {
                    *part = if is_changed { at } else { *part };
                }
            };
            note(&mut self.parts);
            if !change.parts.names {
                note(&mut self.in_place);
            }
        } else {
            self.unsent = at;
        }
        match change.route {
            Route::Sent if change.parts.bytes => {
                (self.sent_bytes_lsn, self.sent_bytes_us) = (change.lsn(), change.order_us);
            }
            Route::Kept if change.parts.bytes => self.kept_bytes_lsn = change.lsn(),
            _ => {}
        }
    }

    /// Takes the changes from this offset on together.
    pub(super) fn since(&self, at: u64) -> Waiting {
        let [parts, in_place] = [&self.parts, &self.in_place].map(|offsets| {
            let is_changed = |part: usize| offsets.get(part).is_some_and(|it| *it >= at);
            Parts::of(std::array::from_fn(is_changed))
        });
        Waiting {
            parts,
            in_place,
            latest_us: (parts != Parts::default()).then_some(self.sent_us),
            bytes_us: parts.bytes.then_some(self.sent_bytes_us),
            access_us: parts.access.then_some(self.sent_access_us),
            has_unsent: self.unsent >= at,
            object_us: (self.sent_object >= at).then_some(self.sent_object_us),
            sent_bytes_lsn: if parts.bytes { self.sent_bytes_lsn } else { 0 },
            kept_bytes_lsn: self.kept_bytes_lsn,
        }
    }
}

/// The waiting changes of one inode, taken together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Waiting {
    /// The parts that will be sent.
    pub(super) parts: Parts,
    /// The parts that somebody has set. The others are sent only because the entry has entered the directory.
    pub(super) in_place: Parts,
    /// The time of the last change that will be sent.
    pub(super) latest_us: Option<u64>,
    /// The same for the changes of bytes, and of permissions.
    pub(super) bytes_us: Option<u64>,
    pub(super) access_us: Option<u64>,
    /// Some of the changes will not be sent.
    pub(super) has_unsent: bool,
    /// The time of the last change of the object that will be sent.
    pub(super) object_us: Option<u64>,
    /// The last writes of bytes that will be sent, and that will be kept; 0: there is none.
    pub(super) sent_bytes_lsn: u64,
    pub(super) kept_bytes_lsn: u64,
}

pub(super) struct Backlog {
    spool: Spool,
    /// The first changes, and the offset of the next one.
    front: VecDeque<Change>,
    behind_at: u64,
}

impl Backlog {
    pub(super) fn new(spool: Spool) -> Backlog {
        Backlog {
            front: VecDeque::new(),
            behind_at: spool.end(),
            spool,
        }
    }

    pub(super) fn first(&self) -> Option<&Change> {
        self.front.front()
    }

    pub(super) fn first_at(&self) -> u64 {
        self.spool.first_at()
    }

    /// Returns the first [`FRONT_MAX`] changes.
    pub(super) fn front(&self) -> &VecDeque<Change> {
        &self.front
    }

    pub(super) async fn push(&mut self, mut change: Change) -> Result<(), Refusal> {
        change.at = self.spool.end();
        let (inode, former) = (change.inode, self.spool.newest(change.inode).await?);
        let mut last = last_in(former.as_ref())?;
        last.marks.retain(|mark| mark.at >= self.first_at());
        last.departure.take_if(|it| it.at < self.first_at());
        if last.marks.len() >= MARKS_MAX {
            (last.marks, last.more_at) = (Vec::new(), former.as_ref().map_or(0, |it| it.at));
        }
        last.note(&change);
        let is_in_front = self.behind_at == change.at && self.front.len() < FRONT_MAX;
        self.front.extend(is_in_front.then(|| change.clone()));
        let bytes = Record::of(change, last).encode_to_vec();
        self.spool.push(inode, former.as_ref(), &bytes).await?;
        if is_in_front {
            self.behind_at = self.spool.end();
        }
        Ok(())
    }

    pub(super) async fn pop(&mut self) -> Result<Option<Change>, Refusal> {
        if self.behind_at < self.spool.end()
            && let Some(next) = self.spool.read(self.behind_at).await?
        {
            self.front
                .push_back(Record::read(&next)?.into_change(next.at));
            self.behind_at = next.next_at;
        }
        let change = self.front.pop_front();
        let first_at = self.first().map_or(self.spool.end(), |it| it.at);
        self.spool.drop_before(first_at);
        Ok(change)
    }

    pub(super) async fn last(&self, inode: u64) -> Result<Last, Refusal> {
        last_in(self.spool.newest(inode).await?.as_ref())
    }

    pub(super) async fn waiting(&self, inode: u64) -> Result<Waiting, Refusal> {
        Ok(self.last(inode).await?.since(self.first_at()))
    }

    /// Returns a place and an LSN of an inode just before it left the directory, if that change and all its returns wait.
    pub(super) async fn before_departure(
        &self,
        inode: u64,
    ) -> Result<Option<(StreamPlace, u64)>, Refusal> {
        let (departure, first_at) = (self.last(inode).await?.departure, self.first_at());
        let departure = departure.filter(|it| it.arrival_at < first_at && first_at <= it.at);
        Ok(departure.and_then(|it| Some((it.place?, it.lsn - 1))))
    }

    /// Applies the waiting changes of an inode to the names that it had at the cursor, or at any later time.
    pub(super) async fn update(
        &self,
        mut last: Last,
        places: &mut Vec<StreamPlace>,
    ) -> Result<(), Refusal> {
        let mut newest = BTreeMap::new();
        while !last.marks.is_empty() || last.more_at >= self.first_at() {
            for mark in last.marks.into_iter().filter(|it| it.at >= self.first_at()) {
                let place = mark.place.unwrap_or_default();
                newest
                    .entry((place.parent, place.name))
                    .or_insert(mark.is_there);
            }
            last = last_in(self.spool.read(last.more_at).await?.as_ref())?;
        }
        for ((parent, name), is_there) in newest {
            let place = StreamPlace { parent, name };
            places.retain(|it| *it != place);
            places.extend(is_there.then_some(place));
        }
        Ok(())
    }
}

fn last_in(spooled: Option<&Spooled>) -> Result<Last, Refusal> {
    let record = spooled.map(Record::read).transpose()?;
    Ok(record.and_then(|it| it.last).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replication::StreamOptions;
    use dfs_env::Env;

    fn place(name: &str) -> StreamPlace {
        let name = name.to_owned().into();
        StreamPlace { parent: 1, name }
    }

    fn moved(from: &str, to: &str, route: Route) -> Change {
        Change {
            inode: 7,
            parts: Parts::NAMES,
            from: Some(place(from)),
            to: Some(place(to)),
            route,
            ..Change::default()
        }
    }

    /// Most of its changes are in files.
    async fn backlog_of(changes: Vec<Change>) -> Backlog {
        let options = StreamOptions {
            memory_bytes: 1000,
            ..StreamOptions::default()
        };
        let mut backlog = Backlog::new(Spool::new(Env::real(), &options));
        for change in changes {
            backlog.push(change).await.unwrap();
        }
        backlog
    }

    #[tokio::test]
    async fn names_follow_from_a_row_of_any_age_and_changes_keep_their_order() {
        let routes = [Route::Sent, Route::Own, Route::Kept];
        let step = |it: usize| moved(&it.to_string(), &(it + 1).to_string(), routes[it % 3]);
        let mut backlog = backlog_of((0..300).map(step).collect()).await;
        for noted in ["0", "50", "300"] {
            let (last, mut places) = (
                backlog.last(7).await.unwrap(),
                vec![place("link"), place(noted)],
            );
            backlog.update(last, &mut places).await.unwrap();
            assert_eq!(places, [place("link"), place("300")], "{noted}");
        }
        for expected in (0..300).map(step) {
            assert!(backlog.front().len() <= FRONT_MAX);
            let change = backlog.pop().await.unwrap().unwrap();
            assert_eq!(
                (change.to, change.route, change.parts),
                (expected.to, expected.route, expected.parts)
            );
        }
        assert!(backlog.first().is_none());
        assert_eq!(backlog.last(7).await.unwrap(), Last::default());
    }

    #[tokio::test]
    async fn only_changes_that_are_sent_wait() {
        let changes = vec![moved("a", "b", Route::Sent), moved("b", "c", Route::Own)];
        let backlog = backlog_of(changes).await;
        assert_eq!(backlog.waiting(7).await.unwrap().parts, Parts::NAMES);
        let later = backlog.last(7).await.unwrap().since(backlog.first_at() + 1);
        assert!(later.latest_us.is_none() && later.has_unsent);
        assert_eq!(backlog.waiting(8).await.unwrap(), Waiting::default());
    }
}
