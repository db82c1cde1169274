//! Records which extents a unit holds, and where. The index is kept in memory, and rebuilt from the files at the
//! start. `index/doubt.rs`: which copies may be damaged
mod doubt;

pub(crate) use doubt::Damage;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::ops::Bound::{Excluded, Included};
use std::ops::RangeInclusive;
use std::sync::Arc;

use dfs_wire::{Code, Refusal, v1};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use crate::extents::layout::{ALIGN_BYTES, Placed};
use crate::extents::open::file_name;

/// The id of a copy of an extent. Ids are ordered by extent, then by shard, then by group.
///
/// An extent that moves to another group gets new copies there. So a late request to delete the copies of the old
/// group cannot delete the new ones (LOG-I16).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Id {
    pub(crate) session: u64,
    pub(crate) counter: u64,
    /// 0: a whole copy; shards are numbered from 1.
    pub(crate) shard: u16,
    /// The group of this copy.
    pub(crate) group: u64,
}

impl Id {
    pub(crate) fn of(extent: Option<v1::ExtentId>, shard: u32, group: u64) -> Result<Id, Refusal> {
        let invalid = |why| Refusal::new(Code::Invalid, "the request", why);
        let extent = extent.ok_or_else(|| invalid("it names no extent"))?;
        Ok(Id {
            session: extent.session,
            counter: extent.counter,
            shard: u16::try_from(shard).map_err(|_| invalid("no extent has so many shards"))?,
            group,
        })
    }

    pub(crate) fn extent(self) -> v1::ExtentId {
        v1::ExtentId {
            session: self.session,
            counter: self.counter,
        }
    }

    /// Returns the id of the whole extent, in any group.
    pub(crate) fn whole(self) -> Id {
        Id {
            shard: 0,
            group: 0,
            ..self
        }
    }

    /// Returns the ids of the same copy in all groups.
    fn in_groups(self) -> RangeInclusive<Id> {
        Id { group: 0, ..self }..=Id {
            group: u64::MAX,
            ..self
        }
    }
}

impl From<&Placed> for Id {
    fn from(placed: &Placed) -> Id {
        Id {
            session: placed.session,
            counter: placed.counter,
            shard: placed.shard,
            group: placed.group,
        }
    }
}

/// The place of a copy on the disk. Places have the order in which a disk reads them fastest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct DiskPosition {
    pub(crate) file_no: u32,
    /// The offset in units of `ALIGN_BYTES`.
    pub(crate) block: u32,
}

/// The number of changes that a listener can miss without needing a new list: half a minute of a busy unit, in 1 MiB.
pub(crate) const CHANGES_KEPT: usize = 1 << 16;

/// The number of recently deleted extents that are remembered, so that requests for them get this answer (FOLD-B4): 2
/// MiB. Later readers ask for the new place of the extent anyway.
const REAPED_KEPT: usize = 1 << 16;

/// An entry takes 24 bytes. With its id and the unused part of the table, each extent takes about 100.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(test, derive(Default))]
pub(crate) struct Entry {
    pub(crate) file_no: u32,
    /// The offset in units of `ALIGN_BYTES`.
    block: u32,
    pub(crate) length: u32,
    pub(crate) crc32c: u32,
    pub(crate) generation: u32,
    pub(crate) label_bytes: u16,
}
const _: () = assert!(size_of::<Entry>() == 24);

impl Entry {
    pub(crate) fn new(file_no: u32, placed: &Placed, crc32c: u32) -> Entry {
        Entry {
            file_no,
            block: (placed.offset / ALIGN_BYTES) as u32,
            length: placed.length,
            crc32c,
            generation: placed.generation,
            label_bytes: placed.label_bytes,
        }
    }

    pub(crate) fn offset(&self) -> u64 {
        u64::from(self.block) * ALIGN_BYTES
    }

    pub(crate) fn place(&self) -> DiskPosition {
        DiskPosition {
            file_no: self.file_no,
            block: self.block,
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Known {
    /// The readable extents, ordered by id. Reports use the same order.
    pub(crate) extents: BTreeMap<Id, Entry>,
    bytes: u64,
    /// Extents that were acknowledged and are now unreadable.
    pub(crate) damaged: BTreeMap<Id, Entry>,
    /// Old places of copies that were stored again. They no longer count, and are freed with the copy.
    superseded: BTreeMap<Id, Vec<Entry>>,
    /// The number of copies in each file, including damaged ones and damaged places without an id.
    in_files: BTreeMap<u32, u64>,
    reaped: VecDeque<Id>,
    are_reaped: BTreeSet<Id>,
    /// Extents that are held, and whose copies on the disk are damaged: at most as many as are held.
    pub(crate) unreadable: BTreeSet<Id>,
    doubts: doubt::Doubts,
    met_by_scrub: Met,
    refused_reads: RefusedReads,
    /// The number of damaged places whose extents are unknown.
    nameless: u64,
    /// Extents that are being stored.
    storing: BTreeSet<Id>,
    /// The extents that changed last, the oldest first; at most [`CHANGES_KEPT`].
    pub(crate) changes: VecDeque<Id>,
    /// The number of the last change. The first change has number 1.
    pub(crate) changed: u64,
    /// The largest [`v1::ReportRequest::since_lsn`] in this run.
    listed_since_lsn: u64,
    /// Since this unit started, a primary that does not wait after a cold start has asked for a report (FOLD-B6b).
    pub(crate) is_in_operation: bool,
}

/// The report and the state by which copies were judged that may be needed again later (FOLD-B11).
#[derive(Clone, Copy, Debug)]
pub(crate) struct Judged {
    pub(crate) run: u64,
    pub(crate) lsn: u64,
}

/// The damaged copies that the last scrub has met.
#[derive(Debug, Default)]
struct Met {
    copies: u64,
    /// The damaged extents that have been neither stored again nor deleted.
    left: BTreeSet<Id>,
}

impl Met {
    fn add(&mut self, id: Id) {
        self.copies += u64::from(self.left.insert(id));
    }

    /// The copy is not damaged, or was deleted, so nobody has to repair it.
    fn forget(&mut self, id: Id) {
        self.copies -= u64::from(self.left.remove(&id)).min(self.copies);
    }
}

/// Counts reads that the disk has answered with an error.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RefusedReads {
    /// Since the last full scrub that met no such error.
    pub(crate) count: u64,
    /// The file and the error of the last one.
    pub(crate) last: String,
}

impl Known {
    fn change(&mut self, id: Id) {
        if self.changes.len() == CHANGES_KEPT {
            self.changes.pop_front();
        }
        self.changes.push_back(id);
        self.changed += 1;
    }

    fn count(&mut self, file_no: u32) {
        *self.in_files.entry(file_no).or_default() += 1;
    }

    fn discount(&mut self, entry: &Entry) {
        if let Some(count) = self.in_files.get_mut(&entry.file_no) {
            *count -= 1;
        }
    }

    fn reap(&mut self, extent: Id) {
        if !self.are_reaped.insert(extent) {
            return;
        }
        if self.reaped.len() == REAPED_KEPT
            && let Some(oldest) = self.reaped.pop_front()
        {
            self.are_reaped.remove(&oldest);
        }
        self.reaped.push_back(extent);
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Index {
    known: Arc<Mutex<Known>>,
    /// A random number in every report, because the numbers of changes restart at each start of the unit.
    pub(crate) run: u64,
    /// The value of [`Known::changed`], for tasks that wait for changes.
    news: watch::Sender<u64>,
    /// Notified when a reader could not read a copy.
    pub(crate) suspected: Arc<Notify>,
}

/// The state of an extent at the begin of a store.
#[derive(Debug)]
pub(crate) enum Begun {
    New(Storing),
    /// The extent is already stored, and readable as far as is known: the new data is compared with it.
    Held(Entry),
}

/// Reserves an id for one store. Dropping it releases the id.
#[derive(Debug)]
pub(crate) struct Storing {
    pub(crate) id: Id,
    index: Index,
    /// The extent is held but unreadable. Only the same bytes may replace it.
    pub(crate) replaces: Option<Entry>,
}

impl Drop for Storing {
    fn drop(&mut self) {
        self.index.known.lock().storing.remove(&self.id);
    }
}

pub(crate) fn name(id: Id) -> String {
    let extent = format!("extent {}.{}", id.session, id.counter);
    match id.shard {
        0 => extent,
        shard => format!("shard {shard} of {extent}"),
    }
}

impl Index {
    pub(crate) fn new(run: u64) -> Index {
        Index {
            known: Arc::default(),
            run,
            news: watch::Sender::new(0),
            suspected: Arc::default(),
        }
    }

    pub(crate) fn begin(&self, id: Id) -> Result<Begun, Refusal> {
        let mut known = self.known.lock();
        let replaces = known.extents.get(&id).copied();
        if let Some(entry) = replaces
            && !known.unreadable.contains(&id)
            && !known.doubts.is_suspect(id)
        {
            return Ok(Begun::Held(entry));
        }
        let storing = self.reserve(&mut known, id, replaces)?;
        drop(known);
        Ok(Begun::New(storing))
    }

    /// Begins to store other bytes in place of a readable copy, because the record of the file names their checksum.
    pub(crate) fn begin_other(&self, id: Id) -> Result<Storing, Refusal> {
        let mut known = self.known.lock();
        let replaces = known.extents.get(&id).copied();
        self.reserve(&mut known, id, replaces)
    }

    fn reserve(
        &self,
        known: &mut Known,
        id: Id,
        replaces: Option<Entry>,
    ) -> Result<Storing, Refusal> {
        if !known.storing.insert(id) {
            let why = "it is being stored by another request";
            return Err(Refusal::new(Code::Busy, name(id), why));
        }
        Ok(Storing {
            id,
            index: self.clone(),
            replaces,
        })
    }

    /// Changes the index. Wakes the waiting tasks if `change` returns true.
    fn change(&self, id: Id, change: impl FnOnce(&mut Known) -> bool) {
        let mut known = self.known.lock();
        if change(&mut known) {
            known.change(id);
            let changed = known.changed;
            drop(known);
            self.news
                .send_if_modified(|news| std::mem::replace(news, changed.max(*news)) < changed);
        }
    }

    /// Adds an extent that is durable.
    pub(crate) fn insert(&self, id: Id, entry: Entry) {
        self.change(id, |known| {
            known.are_reaped.remove(&id.whole()); // MIRROR-M9: the id is used again
            known.unreadable.remove(&id);
            known.doubts.forget(id);
            known.met_by_scrub.left.remove(&id);
            known.bytes += u64::from(entry.length);
            known.count(entry.file_no);
            let damaged = known.damaged.remove(&id);
            let held = known.extents.insert(id, entry);
            known.bytes -= held.map_or(0, |held| u64::from(held.length));
            for before in held.into_iter().chain(damaged) {
                known.discount(&before);
                if before != entry {
                    known.superseded.entry(id).or_default().push(before);
                }
            }
            true
        });
    }

    /// Notes that somebody who has folded the log up to `since_lsn` asks which extents are here, and may count on them.
    pub(crate) fn asked(&self, request: &v1::ReportRequest) {
        let mut known = self.known.lock();
        known.listed_since_lsn = known.listed_since_lsn.max(request.since_lsn);
        known.is_in_operation |= !request.cluster_starts;
    }

    /// Removes a copy from the index, and returns its places. Returns none if the copy is being stored. `judged` is set
    /// for a copy that may be needed again. Refuses to remove it if that may be so already.
    pub(crate) fn remove(&self, id: Id, judged: Option<Judged>) -> Result<Vec<Entry>, Refusal> {
        let (mut places, mut is_late) = (Vec::new(), false);
        self.change(id, |known| {
            let is_in_time =
                |judged: Judged| judged.run == self.run && judged.lsn >= known.listed_since_lsn;
            is_late = !judged.is_none_or(is_in_time);
            if is_late || known.storing.contains(&id) {
                return false;
            }
            let held = known.extents.remove(&id);
            known.bytes -= held.map_or(0, |held| u64::from(held.length));
            known.unreadable.remove(&id);
            known.doubts.forget(id);
            known.met_by_scrub.forget(id);
            places.extend(held.into_iter().chain(known.damaged.remove(&id)));
            places.iter().for_each(|place| known.discount(place));
            if !places.is_empty() {
                places.extend(known.superseded.remove(&id).unwrap_or_default());
                // Other units have the extent if only this copy was not needed.
                if judged.is_none() {
                    known.reap(id.whole());
                }
            }
            !places.is_empty()
        });
        match is_late {
            true => {
                let why = "the unit has reported its extents again since this copy was judged";
                Err(Refusal::new(Code::Conflict, name(id), why))
            }
            false => Ok(places),
        }
    }

    /// Returns whether a file holds no copy, as far as is known.
    pub(crate) fn is_unused(&self, file_no: u32) -> bool {
        let known = self.known.lock();
        known.in_files.get(&file_no).is_none_or(|count| *count == 0)
    }

    pub(crate) fn mark_damaged(&self, file_no: u32, placed: &Placed) {
        let (id, entry) = (Id::from(placed), Entry::new(file_no, placed, 0));
        self.change(id, |known| {
            if known.extents.contains_key(&id) {
                return false;
            }
            known.count(file_no);
            match known.damaged.insert(id, entry) {
                Some(before) => {
                    known.discount(&before);
                    known.superseded.entry(id).or_default().push(before);
                    false
                }
                None => true,
            }
        });
    }

    /// Begins a scrub. Damage that is known already counts as met.
    pub(crate) fn begin_scrub(&self) {
        let known = &mut *self.known.lock();
        let damaged = known.damaged.keys().chain(&known.unreadable);
        let left: BTreeSet<Id> = damaged.copied().collect();
        let copies = left.len() as u64;
        known.met_by_scrub = Met { copies, left };
    }

    /// Continues a scrub that had met this many damaged copies before the unit ended.
    pub(crate) fn continue_scrub(&self, met: u64) {
        self.begin_scrub();
        let known = &mut *self.known.lock();
        known.met_by_scrub.copies = met.max(known.met_by_scrub.copies);
    }

    /// Returns how many damaged copies the last scrub has met, and how many of them are still damaged.
    pub(crate) fn scrub_damage(&self) -> (u64, u64) {
        let known = self.known.lock();
        let met = &known.met_by_scrub;
        (met.copies, met.left.len() as u64)
    }

    /// Notes that the disk has refused to read a part of a file.
    pub(crate) fn read_refused(&self, file_no: u32, offset: u64, error: &io::Error) {
        let file = file_name(file_no);
        tracing::warn!(file, offset, %error, "the disk cannot read a part of an extent file");
        let mut known = self.known.lock();
        known.refused_reads.count += 1;
        known.refused_reads.last = format!("{file} at {offset}: {error}");
    }

    pub(crate) fn refused_reads(&self) -> RefusedReads {
        self.known.lock().refused_reads.clone()
    }

    /// Adds those of an earlier run.
    pub(crate) fn add_refused_reads(&self, earlier: &RefusedReads) {
        let refused = &mut self.known.lock().refused_reads;
        refused.count += earlier.count;
        if refused.last.is_empty() {
            refused.last.clone_from(&earlier.last);
        }
    }

    pub(crate) fn forget_refused_reads(&self) {
        self.known.lock().refused_reads = RefusedReads::default();
    }

    /// Returns (extents, places without an id).
    pub(crate) fn damage(&self) -> (u64, u64) {
        let known = self.known.lock();
        let extents = known.damaged.len() + known.unreadable.len();
        (extents as u64, known.nameless)
    }

    pub(crate) fn count_nameless(&self, file_no: u32) {
        let mut known = self.known.lock();
        known.nameless += 1;
        known.count(file_no);
    }

    /// Notes that every expected extent is here. So damaged places without an id hide no needed extent.
    pub(crate) fn is_whole(&self, run: u64) {
        if run == self.run {
            self.known.lock().nameless = 0;
        }
    }

    /// Chooses the copy that answers a request. Whole copies have the same bytes in all groups. Shards may differ, so
    /// a request that names the group of a shard gets only that one.
    pub(crate) fn resolve(&self, id: Id) -> Id {
        let known = self.known.lock();
        let is_readable =
            |id: &Id| known.extents.contains_key(id) && !known.unreadable.contains(id);
        if is_readable(&id) || id.shard > 0 && id.group > 0 {
            return id;
        }
        let held = || known.extents.range(id.in_groups()).rev().map(|(id, _)| *id);
        let damaged = || known.damaged.range(id.in_groups()).next_back();
        let readable = held().find(is_readable);
        let found = readable.or_else(|| held().next());
        found.or_else(|| damaged().map(|(id, _)| *id)).unwrap_or(id)
    }

    /// LOG-U7: damaged and absent extents get different answers. If there is damage that hides ids, an unknown id may
    /// be one of the hidden ones.
    pub(crate) fn find(&self, id: Id) -> Result<Entry, Refusal> {
        let known = self.known.lock();
        match known.extents.get(&id) {
            Some(entry) => Ok(*entry),
            None if known.damaged.contains_key(&id) => Err(Refusal::new(
                Code::Corrupt,
                name(id),
                "the copy on this unit is damaged: its checksums do not match",
            )),
            None if known.are_reaped.contains(&id.whole()) => {
                let why = "it was deleted on this unit, because nothing needed it";
                Err(Refusal::new(Code::Reaped, name(id), why))
            }
            None if known.nameless > 0 => {
                let why = "this unit cannot find it, but may have it in a damaged place";
                Err(Refusal::new(Code::Corrupt, name(id), why))
            }
            None => Err(Refusal::new(
                Code::Absent,
                name(id),
                "this unit does not have it",
            )),
        }
    }

    /// Returns a readable shard of the extent; `None` also if the whole extent is held.
    pub(crate) fn only_shard(&self, extent: Id) -> Option<Id> {
        let known = self.known.lock();
        let whole = extent.whole().in_groups();
        if known.extents.range(whole.clone()).next().is_some() {
            return None;
        }
        let last = Id {
            shard: u16::MAX,
            group: u64::MAX,
            ..extent
        };
        let held = known
            .extents
            .range((Excluded(*whole.end()), Included(last)));
        let held = held.map(|(id, _)| *id);
        let mut held = held.filter(|id| !known.unreadable.contains(id));
        let first = held.next();
        // While an extent moves to another group, that group does not have all shards yet.
        let is_of_group = |id: &Id| id.group == extent.group;
        first
            .filter(is_of_group)
            .or_else(|| held.find(is_of_group))
            .or(first)
    }

    /// Returns a readable shard of the group that `extent` names; `None` if that group has a readable whole copy here.
    pub(crate) fn shard_in_group(&self, extent: Id) -> Option<Id> {
        let known = self.known.lock();
        let last = Id {
            shard: u16::MAX,
            ..extent
        };
        let mut held = known.extents.range(extent..=last).map(|(id, _)| *id);
        let found = held.find(|id| id.group == extent.group && !known.unreadable.contains(id));
        found.filter(|id| id.shard > 0)
    }

    /// Returns (extents, bytes).
    pub(crate) fn totals(&self) -> (u64, u64) {
        let known = self.known.lock();
        (known.extents.len() as u64, known.bytes)
    }

    pub(crate) fn look<T>(&self, look: impl FnOnce(&Known) -> T) -> T {
        look(&self.known.lock())
    }

    pub(crate) fn news(&self) -> watch::Receiver<u64> {
        self.news.subscribe()
    }
}
