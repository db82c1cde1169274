//! The rows that a primary has fetched for its plans. The fold updates its entries (FOLD-D4), and drops changed holds (FOLD-H3).
use super::free_names::FreeNames;
use crate::buckets::BucketChange;
use crate::state::{buckets, keys, slices};
use crate::view::{KeySet, Keys, Keyspace, Layer, Lender, ROWS_MAX, ViewError, Wanted};
use bytes::Bytes;
use dfs_wire::v1;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Above this size, all rows are forgotten. The primaries of up to four shards divide it, as they divide the plans.
const BYTES_MAX: usize = 16 << 20;
/// But not within this time after a fetch for a large plan, which needs all its rows together.
const KEPT_US: u64 = 2_000_000;
/// The limit during that time. The largest plan reads 4,096 entries of up to 128 KiB (FOLD-M3).
const BYTES_OF_LARGE_PLANS_MAX: usize = 768 << 20;
/// The part of each primary must still hold a few full pages.
const PARTS_MAX: usize = 4;
/// A plan counts as large after this many fetches. A rename needs two.
const FEW_FETCHES: u32 = 4;
/// The most ranges of one fetch. Further ones are missed again in the next attempt.
const RANGES_MAX: usize = 256;
/// Enough for two holds on each extent of a run.
const HOLDS_AHEAD: u32 = 512;
/// About the memory that a row or a range takes beside its bytes.
const OVERHEAD_BYTES: usize = 160;

/// Rows that a plan has lacked.
#[derive(Clone, Debug)]
pub(crate) struct Fetch {
    pub(crate) id: u64,
    pub(crate) wanted: Vec<Wanted>,
}

/// Fetched rows, shared with the states that read them. Only one thread at a time uses them.
#[derive(Default)]
pub(crate) struct Borrowed {
    cache: Mutex<Cache>,
    is_for_reads: bool,
}

#[derive(Default)]
struct Cache {
    spaces: [Rows; Keyspace::ALL.len()],
    bytes: usize,
    /// The number of shards; 0 until they were changed.
    shards: usize,
    free: FreeNames,
    missed: Vec<Wanted>,
    /// Also counts repeated misses.
    misses: u64,
    next_id: u64,
    /// The writes since the fetches before this one are forgotten, so their answers are useless.
    first_id: u64,
    /// A large plan has fetched rows since the last batch or turn.
    is_needed: bool,
    kept_until_us: u64,
    /// The time of the last batch or turn.
    now_us: u64,
}

#[derive(Default)]
struct Rows {
    /// Each is as in the folded state. `None` stands for a removed row.
    by_key: BTreeMap<Bytes, Option<Bytes>>,
    /// All rows of these keys are here.
    known: KeySet,
    /// These, and the keys that were requested. Their writes are noted.
    watched: KeySet,
    /// The watched holds that have changed, with the LSNs of these batches.
    changed: rangemap::RangeMap<Bytes, u64>,
}

impl Rows {
    fn forget(&mut self, keys: Keys) {
        while let Some((key, _)) = self.by_key.range(keys.clone()).next() {
            self.by_key.remove(&key.clone());
        }
        self.known.remove(keys);
    }
}

impl Cache {
    fn forget_if_full(&mut self) {
        let limit = match self.is_needed || self.now_us < self.kept_until_us {
            true => BYTES_OF_LARGE_PLANS_MAX,
            false => BYTES_MAX / self.shards.clamp(1, PARTS_MAX),
        };
        if self.bytes > limit {
            self.forget_rows();
        }
    }

    fn forget_rows(&mut self) {
        (self.spaces, self.bytes) = Default::default();
        self.first_id = self.next_id;
    }

    fn set_time(&mut self, now_us: u64) {
        self.now_us = now_us;
        if std::mem::take(&mut self.is_needed) {
            self.kept_until_us = now_us + KEPT_US;
        }
        self.forget_if_full();
    }

    /// Notes that head has no rows with these keys, and keeps those that the fold writes there.
    fn add_empty(&mut self, keys: Keys) {
        self.watch(Keyspace::Head, keys.clone());
        self.spaces[Keyspace::Head as usize].known.insert(keys);
    }

    /// Does the same if a single name is wanted, and is known to be free.
    fn add_if_free(&mut self, wanted: &Wanted) {
        let key = &wanted.keys.start;
        if wanted.space == Keyspace::Head
            && !self.spaces[Keyspace::Head as usize].known.contains(key)
            && self.free.contains(key)
            && wanted.keys == slices::only(key)
        {
            self.add_empty(wanted.keys.clone());
        }
    }

    fn add(&mut self, wanted: &Wanted, page: &v1::RowsPage) {
        self.bytes += page.bytes as usize + page.rows.len() * OVERHEAD_BYTES;
        let rows = &mut self.spaces[wanted.space as usize];
        // A part of a message would keep the whole buffer of its connection in memory.
        let own = |bytes: &Bytes| Bytes::copy_from_slice(bytes);
        for row in &page.rows {
            let value = || Some(own(&row.value));
            rows.by_key.entry(own(&row.key)).or_insert_with(value);
        }
        rows.known.insert(wanted.keys.start.clone()..own(&page.end));
        let later = rows
            .changed
            .overlapping(&wanted.keys)
            .filter(|(_, lsn)| **lsn > wanted.lsn);
        for keys in Vec::from_iter(later.map(|(keys, _)| keys.clone())) {
            rows.forget(keys);
        }
    }

    /// Holds are fetched with the rest of their run if a second one of it is missed, or if `is_eager`.
    fn miss(&mut self, mut wanted: Wanted, is_eager: bool) {
        self.misses += 1;
        if self.missed.contains(&wanted) {
            return;
        }
        if wanted.space == Keyspace::Blocks {
            let is_near = |it: &Wanted| {
                it.space == wanted.space
                    && buckets::of_range(&it.keys.start, &wanted.keys.start).is_some()
            };
            let near = self
                .missed
                .iter()
                .position(is_near)
                .map(|place| self.missed.remove(place));
            if near.is_some() || is_eager {
                let Keys { start, end } = wanted.keys;
                let end = end.max(buckets::end_of_run(&start).into());
                wanted.keys = near.map_or(start.clone(), |it| it.keys.start.min(start))..end;
                wanted.rows_max = wanted.rows_max.max(HOLDS_AHEAD);
            }
        }
        if self.missed.len() < RANGES_MAX {
            self.missed.push(wanted);
        }
    }

    fn watch(&mut self, space: Keyspace, keys: Keys) {
        self.bytes += keys.start.len() + keys.end.len() + OVERHEAD_BYTES;
        self.spaces[space as usize].watched.insert(keys);
    }
}

impl Borrowed {
    /// Returns one for the reads of a single state. They use the entries of the own store as they are.
    pub(crate) fn for_reads() -> Borrowed {
        let (cache, is_for_reads) = (Mutex::default(), true);
        Borrowed {
            cache,
            is_for_reads,
        }
    }

    pub(crate) fn note_shards(&self, shards: usize) {
        self.cache.lock().shards = shards;
    }

    pub(crate) fn bytes(&self) -> usize {
        self.cache.lock().bytes
    }

    pub(crate) fn has_missed(&self) -> bool {
        !self.cache.lock().missed.is_empty()
    }

    /// Returns the result of a read, unless it has lacked rows.
    pub(crate) fn enough_for<T>(&self, read: impl FnOnce() -> T) -> Option<T> {
        let before = self.cache.lock().misses;
        let result = read();
        (self.cache.lock().misses == before).then_some(result)
    }

    /// Returns the rows that a plan has lacked since the last call. That plan must not be used. `earlier` counts the
    /// fetches of its request: a large plan gets ever more of the following names too, such as the parts of an upload.
    pub(crate) fn take_missed(&self, earlier: u32) -> Option<Fetch> {
        let mut cache = self.cache.lock();
        let mut all = std::mem::take(&mut cache.missed);
        let wanted = all.first_mut()?;
        cache.is_needed |= earlier >= FEW_FETCHES;
        if earlier >= FEW_FETCHES && wanted.space != Keyspace::Blocks {
            let (_, end) = keys::names_from(0, keys::parent_of(&wanted.keys.start), &[]);
            wanted.keys.end = Bytes::from(end).max(wanted.keys.end.clone());
            wanted.rows_max = wanted
                .rows_max
                .max(earlier.saturating_mul(earlier).min(ROWS_MAX));
        }
        if !self.is_for_reads {
            // Dry runs and refusals fetch rows, although no batch follows.
            cache.forget_if_full();
            all.iter()
                .for_each(|it| cache.watch(it.space, it.keys.clone()));
        }
        let id = cache.next_id;
        cache.next_id += 1;
        Some(Fetch { id, wanted: all })
    }

    /// Adds the fetched rows, except for those that the fold has changed since.
    pub(crate) fn add(&self, fetch: &Fetch, pages: Vec<v1::RowsPage>) {
        let mut cache = self.cache.lock();
        if fetch.id < cache.first_id {
            return;
        }
        for (wanted, page) in fetch.wanted.iter().zip(pages) {
            cache.add(wanted, &page);
        }
    }

    /// Frees the rows of a large plan that no batch follows, such as a dry run.
    pub(crate) fn turn(&self, now_us: u64) {
        self.cache.lock().set_time(now_us);
    }

    #[cfg(test)]
    pub(super) fn forget_rows(&self) {
        self.cache.lock().forget_rows();
    }

    /// Applies a batch of the fold, before plans see its state.
    pub(crate) fn follow(&self, batch: &Layer, now_us: u64) {
        let cache = &mut *self.cache.lock();
        cache.missed.clear();
        cache.set_time(now_us);
        cache.free.follow(batch);
        for space in [Keyspace::Head, Keyspace::History] {
            let rows = &mut cache.spaces[space as usize];
            if rows.watched.is_empty() {
                continue;
            }
            for (key, row) in batch
                .writes(space)
                .filter(|(key, _)| slices::is_entry(space, key))
            {
                let key = Bytes::copy_from_slice(key);
                if rows.watched.contains(&key) {
                    cache.bytes += key.len() + row.map_or(0, Bytes::len) + OVERHEAD_BYTES;
                    rows.by_key.insert(key, row.cloned());
                }
            }
        }
    }

    /// Does the same for the changes of holds in the batch that ends with this LSN.
    pub(crate) fn follow_holds(&self, changes: &[BucketChange], lsn: u64) {
        let cache = &mut *self.cache.lock();
        let rows = &mut cache.spaces[Keyspace::Blocks as usize];
        if rows.watched.is_empty() {
            return;
        }
        for keys in changes.iter().map(BucketChange::keys) {
            if rows.watched.overlaps(&keys) {
                if !rows.changed.contains_key(&keys.start) {
                    cache.bytes += 2 * OVERHEAD_BYTES;
                }
                rows.changed.insert(keys.clone(), lsn);
                rows.forget(keys);
            }
        }
    }
}

/// Lends to the plans of a cluster in which only the block map is divided, so entries need no confirmation.
pub(crate) struct OnlyHolds(pub(crate) Arc<Borrowed>);

impl Lender for OnlyHolds {
    fn page(&self, wanted: &Wanted) -> Result<v1::RowsPage, ViewError> {
        self.0.page(wanted)
    }
}

impl Lender for Borrowed {
    fn page(&self, wanted: &Wanted) -> Result<v1::RowsPage, ViewError> {
        let cache = &mut *self.cache.lock();
        cache.add_if_free(wanted);
        let (rows, Keys { start, end }) = (&cache.spaces[wanted.space as usize], &wanted.keys);
        let Some(known) = rows.known.get(start) else {
            // A plan stops at its first miss.
            cache.miss(wanted.clone(), !self.is_for_reads);
            return Err(ViewError::SliceAway(String::new()));
        };
        let mut page = v1::RowsPage {
            end: end.min(&known.end).clone(),
            ..v1::RowsPage::default()
        };
        for (key, row) in rows.by_key.range(start.clone()..page.end.clone()) {
            if page.rows.len() == wanted.rows_max as usize {
                page.end = key.clone();
                break;
            }
            let key = key.clone();
            page.rows
                .extend(row.clone().map(|value| v1::StoredRow { key, value }));
        }
        Ok(page)
    }

    fn confirms(&self) -> bool {
        !self.is_for_reads
    }

    /// So the files of a new directory need no fetches.
    fn note_empty(&self, directory: u64) {
        let (from, to) = keys::names_from(0, directory, &[]);
        let mut cache = self.cache.lock();
        cache.add_empty(from.into()..to.into());
        cache.free.note_empty(directory);
    }
}
