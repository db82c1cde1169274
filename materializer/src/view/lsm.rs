//! The view on disk. It uses fjall with five keyspaces, and one batch covers all of them. Small batches wait in memory,
//! and are written together (`write_buffer.rs`).
//!
//! The use of fjall here depends on how version 3.1.14 behaves when a disk fails (see its `worker_pool.rs`,
//! `keyspace/mod.rs` and `db.rs`):
//! - A failed write or sync poisons the database, even if it happens in a background worker. Then every later write is
//!   refused, but reads continue. The database must be closed and opened again.
//! - A batch waits in an endless loop while memtables are not flushed, even if the workers that would flush them have
//!   died. So every batch first waits until there is space ([`LsmView::make_room`]).
//! - A commit, a read and a drop may each wait for the disk. So the async runtime may read only the remembered part of
//!   a snapshot, and the database is closed on a separate thread when its last user drops it.
//!
//! Every snapshot must come from [`Base::of`], or `open_snapshots.rs` may free its rows. The files in `lsm/`
//! use hidden calls of fjall and lsm-tree, so read their changes before you update either crate.
mod cache_share;
mod compaction;
mod complete_compaction;
mod open_snapshots;
mod opening;

use super::remembered::Remembered;
use super::write_buffer::{Change, WriteBuffer};
use super::{
    Compacted, FirstRows, Keyspace, Layer, Read, STAMP_BYTES, STAMP_KEY, Scan, Snapshot, Stamp,
    View, ViewError,
};
use super::{merged, progress};
use bytes::Bytes;
use cache_share::CacheShare;
use dfs_env::{DiskFailure, drop_on_thread, hold_thread};
use fjall::{AbstractTree, Database, OwnedWriteBatch, PersistMode, Readable};
use open_snapshots::OpenSnapshots;
use opening::open_whole;
use parking_lot::{Mutex, MutexGuard};
use std::io::Write;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

/// The size of the batches that may wait in memory. The fold stops while fjall takes them, so a larger buffer delays the
/// slowest requests.
const BUFFER_BYTES_MAX: usize = 32 << 10;

/// The maximum number of memtables in a keyspace that may wait to be flushed when a batch begins. A batch adds at
/// most two, and fjall stops at 4.
const SEALED_MAX: usize = 1;
/// The maximum number of runs of new tables in a keyspace when a batch begins. Each flush adds one, and fjall stops
/// at 30.
const RUNS_MAX: usize = 24;
/// How often the store checks for space. A flush takes tens of milliseconds.
const ROOM_EVERY: Duration = Duration::from_millis(5);
/// After this many checks without space, the store is given up. This takes 20 s in which the process runs. The role
/// ends after 30 s if a call does not return, but it cannot end the thread, which would keep the store open.
const ROOM_LOOKS: u32 = 4000;
/// If a store was poisoned this many times, the next open reads all of it. A worker that reads a damaged table
/// poisons the store each time, and perhaps nothing else ever reads that table.
const POISONED_MAX: u64 = 3;
/// The smallest fraction of its caches that a store uses. One with few slices still has all directories.
const SHARE_MIN: f64 = 0.25;

/// Rows in a separate directory. The store is a cache of the log. A damaged store is moved to another place and the
/// log is folded again. The store is never repaired.
pub struct LsmView {
    store: Arc<Store>,
    newest: Mutex<Version>,
    /// Locked from the moment when there is space until the batch is written.
    writing: Mutex<()>,
    /// Set if there was no space for too long. Then every write is refused until the store is opened again.
    stalled: AtomicBool,
    /// After an error, batches go straight to fjall, so that the caller sees the failure.
    has_failed: AtomicBool,
    room_looks: u32,
    /// This file grows by one byte each time the store is found poisoned.
    poisoned: PathBuf,
}

/// The version of the store that a snapshot contains.
#[derive(Clone)]
struct Version {
    stamp: Stamp,
    /// The number of this version, counted over all writes since the store was opened.
    number: u64,
    base: Arc<Base>,
}

/// The rows of fjall after one write, and the batches until the next one. Fields are dropped in this order, so the
/// snapshot is dropped before its store.
struct Base {
    snapshot: fjall::Snapshot,
    buffer: WriteBuffer,
    store: Arc<Store>,
}

impl Base {
    fn of(store: &Arc<Store>) -> Arc<Base> {
        Arc::new(Base {
            snapshot: store.snapshots.open(&store.database),
            buffer: WriteBuffer::default(),
            store: store.clone(),
        })
    }
}

impl Drop for Base {
    fn drop(&mut self) {
        self.store.snapshots.close(&self.snapshot);
    }
}

/// The open database. Its last user closes it, and this may be a read.
struct Store {
    open: Option<Open>,
    snapshots: OpenSnapshots,
    /// The rows that are read most often: [`Keyspace::remembers`].
    remembered: Remembered,
    share: CacheShare,
    /// Set if a read finds damage. The next `persist` reports it.
    damaged: AtomicBool,
}

impl Store {
    fn met(&self, error: &fjall::Error) -> ViewError {
        let error = of(error);
        if error.wants_refold() {
            self.damaged.store(true, Ordering::Relaxed);
        }
        error
    }

    fn row(&self, guard: fjall::Guard) -> Result<(Bytes, Bytes), ViewError> {
        let (key, value) = guard.into_inner().map_err(|error| self.met(&error))?;
        progress::note_row();
        Ok((key.into(), value.into()))
    }
}

struct Open {
    database: Database,
    spaces: [fjall::Keyspace; 5],
}

impl Drop for Store {
    fn drop(&mut self) {
        drop_on_thread(self.open.take());
    }
}

impl std::ops::Deref for Store {
    type Target = Open;

    fn deref(&self) -> &Open {
        self.open.as_ref().expect("it is open until it is dropped")
    }
}

impl LsmView {
    /// Opens the store at `path`, or makes a new one. Blocks on the disk.
    ///
    /// # Errors
    /// [`ViewError::wants_refold`]: only another store helps.
    pub fn open(path: &Path) -> Result<LsmView, ViewError> {
        LsmView::open_as(path, false)
    }

    /// Makes a store that is deleted when it is closed.
    pub(crate) fn temporary(path: &Path) -> Result<LsmView, ViewError> {
        LsmView::open_as(path, true)
    }

    fn open_as(path: &Path, is_temporary: bool) -> Result<LsmView, ViewError> {
        let poisoned = path.with_extension("poisoned");
        // fjall asserts properties of its files, so a damaged store can also make it panic.
        let opened = catch_unwind(AssertUnwindSafe(|| open_whole(path, is_temporary)));
        let (open, stamp) = opened.unwrap_or_else(|_| {
            Err(ViewError::Format(
                "fjall panicked while it opened the store".into(),
            ))
        })?;
        let store = Arc::new(Store {
            open: Some(open),
            snapshots: OpenSnapshots::default(),
            remembered: Remembered::new(),
            share: CacheShare::default(),
            damaged: AtomicBool::new(false),
        });
        let view = LsmView {
            newest: Mutex::new(Version {
                stamp,
                number: 0,
                base: Base::of(&store),
            }),
            store,
            writing: Mutex::default(),
            stalled: AtomicBool::new(false),
            has_failed: AtomicBool::new(false),
            room_looks: ROOM_LOOKS,
            poisoned,
        };
        let times = std::fs::metadata(&view.poisoned).map_or(0, |found| found.len());
        if times >= POISONED_MAX {
            view.read_all()?;
            view.forget_poison();
        }
        Ok(view)
    }

    /// Waits until a batch can be written without waiting inside fjall, or refuses. While the returned guard exists,
    /// nobody else writes.
    ///
    /// There are two waits, one for other writers and one for fjall's workers. Both have a limit, because the disk
    /// may not answer. If the workers are idle, this thread compacts in their place, which has no limit.
    fn make_room(&self) -> Result<MutexGuard<'_, ()>, ViewError> {
        let mut held = None;
        for _ in 0..self.room_looks {
            if self.stalled.load(Ordering::Relaxed) {
                break;
            }
            let take = || self.writing.try_lock_for(ROOM_EVERY);
            let Some(one) = held.take().or_else(take) else {
                continue;
            };
            if !self.store.spaces.iter().any(is_busy) {
                return Ok(one);
            }
            held = Some(one);
            // This call writes nothing, and is refused if a worker has died.
            let alive = self.store.database.persist(PersistMode::Buffer);
            alive.map_err(|error| self.failed(&error))?;
            let reduced = self.store.reduce_runs(RUNS_MAX);
            reduced.map_err(|error| self.failed(&error))?;
            hold_thread(ROOM_EVERY);
        }
        self.stalled.store(true, Ordering::Relaxed);
        Err(ViewError::Failed(
            "its disk is too slow, or hangs: earlier writes have not reached the tables".into(),
        ))
    }

    /// Writes rows without a new version, so remembered rows remain valid. This is correct because [`View::end_load`]
    /// forgets them after a load, and because nobody reads rows that were deleted by `forget`.
    fn write_unversioned(&self, writes: Vec<Change>) -> Result<(), ViewError> {
        let _one = self.make_room()?;
        let before = self.newest.lock().clone();
        // A load has no waiting batches, and must not get a stamp before its end.
        let stamp = (before.base.buffer.bytes() > 0).then_some(before.stamp);
        let base = self.write(&before.base, writes, stamp)?;
        self.newest.lock().base = base;
        Ok(())
    }

    /// Writes the waiting batches, further writes and the stamp as one batch of fjall. The caller has made room.
    fn write(
        &self,
        base: &Base,
        mut writes: Vec<Change>,
        stamp: Option<Stamp>,
    ) -> Result<Arc<Base>, ViewError> {
        // A batch of fjall has one sequence number, so it gets each key once. The stable sort keeps the newer write first.
        writes.extend(base.buffer.newest());
        writes.sort_by(|a, b| row_of(a).cmp(&row_of(b)));
        writes.dedup_by(|a, b| row_of(a) == row_of(b));
        if let Some(stamp) = stamp {
            let stamped = |space| (space, Bytes::from_static(STAMP_KEY), Some(stamp.encode()));
            writes.extend(Keyspace::ALL.map(stamped));
        }
        let batch = OwnedWriteBatch::with_capacity(self.store.database.clone(), writes.len());
        let mut batch = batch.durability(Some(PersistMode::Buffer));
        for (space, key, value) in writes {
            let space = &self.store.spaces[space as usize];
            match value {
                Some(value) => batch.insert(space, key, value),
                None => batch.remove(space, key),
            }
        }
        batch.commit().map_err(|error| self.failed(&error))?;
        Ok(Base::of(&self.store))
    }

    /// Returns the lock for writing if a batch of this size can wait in memory.
    fn room_in_memory(&self, bytes: usize) -> Option<MutexGuard<'_, ()>> {
        let one = self.writing.try_lock()?;
        let is_well =
            !self.has_failed.load(Ordering::Relaxed) && !self.stalled.load(Ordering::Relaxed);
        (is_well && self.buffered_bytes() + bytes <= BUFFER_BYTES_MAX).then_some(one)
    }

    fn buffered_bytes(&self) -> usize {
        self.newest.lock().base.buffer.bytes()
    }

    fn check_intact(&self) -> Result<(), ViewError> {
        match self.store.damaged.load(Ordering::Relaxed) {
            true => Err(ViewError::Format("a row could not be read".into())),
            false => Ok(()),
        }
    }

    fn sync(&self) -> Result<(), ViewError> {
        let synced = self.store.database.persist(PersistMode::SyncAll);
        synced.map_err(|error| self.failed(&error))
    }

    fn failed(&self, error: &fjall::Error) -> ViewError {
        self.has_failed.store(true, Ordering::Relaxed);
        if matches!(error, fjall::Error::Poisoned) {
            let mut file = std::fs::File::options();
            let noted = file.create(true).append(true).open(&self.poisoned);
            // A disk that fails may also refuse this note. Then the damage is found a little later.
            let _ = noted.and_then(|mut file| file.write_all(b"."));
        }
        of(error)
    }

    /// Reads all rows, so that every damaged table is found.
    fn read_all(&self) -> Result<(), ViewError> {
        tracing::info!(path = %self.poisoned.display(), "the store has failed several times; reading all of it");
        let base = Base::of(&self.store);
        for space in &self.store.spaces {
            let mut rows = base.snapshot.iter(space);
            rows.try_for_each(|guard| self.store.row(guard).map(drop))?;
        }
        Ok(())
    }

    fn forget_poison(&self) {
        if let Err(error) = std::fs::remove_file(&self.poisoned) {
            tracing::debug!(%error, "the store will be read completely once more");
        }
    }
}

fn row_of(change: &Change) -> (Keyspace, &Bytes) {
    let (space, key, _) = change;
    (*space, key)
}

/// Returns whether another batch could make fjall wait for its workers.
fn is_busy(space: &fjall::Keyspace) -> bool {
    space.tree.sealed_memtable_count() > SEALED_MAX || space.tree.l0_run_count() > RUNS_MAX
}

/// Distinguishes three cases: a damaged store, a disk that does not work now, and a process that lacks something.
fn of(error: &fjall::Error) -> ViewError {
    // fjall prints the names of its types, and the operating system has a sentence.
    let first: &dyn std::error::Error = error;
    let mut causes = std::iter::successors(Some(first), |it| it.source());
    let text = causes
        .find(|it| it.is::<std::io::Error>())
        .unwrap_or(first)
        .to_string();
    match error {
        fjall::Error::Poisoned => {
            ViewError::Failed("its disk has refused an earlier write, or is full".into())
        }
        fjall::Error::Locked => ViewError::Failed(text),
        _ => match DiskFailure::behind(error) {
            Some(DiskFailure::Full) => ViewError::Full(text),
            Some(DiskFailure::Refused(lack)) => ViewError::Refused { why: text, lack },
            Some(DiskFailure::Unavailable) => ViewError::Failed(text),
            Some(DiskFailure::Unreadable) => ViewError::Unreadable(text),
            Some(DiskFailure::Damaged) | None => ViewError::Format(text),
        },
    }
}

impl View for LsmView {
    fn snapshot(&self) -> Snapshot {
        let newest = self.newest.lock().clone();
        Snapshot::new(newest.stamp, Arc::new(newest))
    }

    fn commit(&self, layer: Layer, stamp: Stamp) -> Result<(), ViewError> {
        let bytes = layer.bytes() + STAMP_BYTES;
        let writes = layer.into_writes();
        let writes: Vec<Change> = writes
            .map(|(space, key, row)| (space, key.into(), row))
            .collect();
        let renewed = writes.iter().filter(|(space, key, _)| space.remembers(key));
        let renewed: Vec<Change> = renewed.cloned().collect();
        let room = self.room_in_memory(bytes);
        let fits = room.is_some();
        let _one = room.map_or_else(|| self.make_room(), Ok)?;
        let before = self.newest.lock().clone();
        let (number, remembered) = (before.number + 1, &self.store.remembered);
        let base = if fits {
            before.base.buffer.add(writes, number, bytes);
            before.base
        } else {
            self.write(&before.base, writes, Some(stamp))?
        };
        remembered.note(renewed.iter().map(|(_, key, _)| key), number);
        *self.newest.lock() = Version {
            stamp,
            number,
            base,
        };
        remembered.renew(renewed, number);
        Ok(())
    }

    fn persist(&self) -> Result<(), ViewError> {
        self.check_intact()?;
        if self.buffered_bytes() > 0 {
            if self.store.spaces.iter().any(is_busy) {
                self.sync()?; // a stop may not wait until there is room, and then keeps at least this much
            }
            self.write_unversioned(Vec::new())?;
        }
        self.sync()?;
        for space in &self.store.spaces {
            self.store.snapshots.free_unread(space);
        }
        self.store.share.renew_placeholders(&self.store);
        Ok(())
    }

    fn forget(&self, rows: Vec<(Keyspace, Bytes)>) -> Result<(), ViewError> {
        let writes = rows.into_iter().map(|(space, key)| (space, key, None));
        self.write_unversioned(writes.collect())
    }

    fn begin_load(&self) -> Result<(), ViewError> {
        self.check_intact()?;
        let _one = self.make_room()?;
        let mut newest = self.newest.lock();
        // The waiting batches are dropped first: their stamp must not replace the mark if the rest fails.
        (newest.stamp, newest.base) = (Stamp::default(), Base::of(&self.store));
        self.forget_remembered(&mut newest);
        // A start repeats every clear that is in the journal, and then holds all later rows in memory.
        let is_empty = |space: &fjall::Keyspace| space.is_empty().unwrap_or(false);
        let was_empty = self.store.spaces.iter().all(is_empty);
        self.mark_unfinished()?;
        if !was_empty {
            // The keyspace with the mark is cleared last. If a crash happens before that, the store does not count as
            // complete.
            for space in Keyspace::ALL.into_iter().rev() {
                let cleared = self.store.spaces[space as usize].clear();
                cleared.map_err(|error| self.failed(&error))?;
            }
            self.mark_unfinished()?;
        }
        newest.base = Base::of(&self.store);
        Ok(())
    }

    fn load(&self, rows: Vec<(Keyspace, Bytes, Bytes)>) -> Result<(), ViewError> {
        let writes = rows
            .into_iter()
            .map(|(space, key, row)| (space, key, Some(row)));
        self.write_unversioned(writes.collect())
    }

    fn end_load(&self, stamp: Stamp) -> Result<(), ViewError> {
        self.persist()?; // the rows must be durable before the stamp that confirms them
        self.forget_remembered(&mut self.newest.lock());
        self.commit(Layer::default(), stamp)?;
        self.persist()
    }

    fn flush(&self) -> Result<(), ViewError> {
        let one = self.make_room()?;
        let before = self.newest.lock().clone();
        // fjall does nothing for an empty memtable, so the stamp is written again.
        let base = self.write(&before.base, Vec::new(), Some(before.stamp))?;
        self.newest.lock().base = base;
        drop((before, one));
        for space in Keyspace::DIVIDED.map(|it| &self.store.spaces[it as usize]) {
            space
                .rotate_memtable()
                .map_err(|error| self.failed(&error))?;
            let looks = (0..self.room_looks).take_while(|_| space.tree.sealed_memtable_count() > 0);
            looks.for_each(|_| hold_thread(ROOM_EVERY));
        }
        Ok(())
    }

    fn compact(&self, space: Keyspace, waiter: Weak<()>) -> Result<Compacted, ViewError> {
        let done = complete_compaction::run(&self.store, space, waiter);
        done.map_err(|error| self.store.met(&error))
    }

    fn set_share(&self, share: f64) {
        let share = share.clamp(SHARE_MIN, 1.0);
        self.store.remembered.set_share(share);
        self.store.share.set(share);
    }
}

impl LsmView {
    /// Begins a version in which any row may have changed.
    fn forget_remembered(&self, newest: &mut Version) {
        newest.number += 1;
        self.store.remembered.note_all(newest.number);
    }

    /// Writes a stamp that no other keyspace has. At the next open, the stamps differ, and the store is moved to
    /// another place.
    fn mark_unfinished(&self) -> Result<(), ViewError> {
        let unfinished = Stamp {
            lsn: u64::MAX,
            ..Stamp::default()
        };
        let marked =
            self.store.spaces[Keyspace::Head as usize].insert(STAMP_KEY, unfinished.encode());
        marked.map_err(|error| self.failed(&error))?;
        self.sync()
    }
}

impl Read for Version {
    fn get(&self, space: Keyspace, key: &[u8]) -> Result<Option<Bytes>, ViewError> {
        if let Some(value) = self.get_remembered(space, key) {
            return Ok(value);
        }
        let value = self.get_once(space, key)?;
        if space.remembers(key) {
            let remembered = &self.base.store.remembered;
            remembered.saw(space, key, value.as_deref(), self.number);
        }
        Ok(value)
    }

    fn get_remembered(&self, space: Keyspace, key: &[u8]) -> Option<Option<Bytes>> {
        let remembered = &self.base.store.remembered;
        let is_kept = space.remembers(key);
        let get = || remembered.get(space, key, self.number);
        is_kept.then(get).flatten()
    }

    fn get_once(&self, space: Keyspace, key: &[u8]) -> Result<Option<Bytes>, ViewError> {
        let (base, store) = (&self.base, &self.base.store);
        if let Some(value) = base.buffer.get(space, key, self.number) {
            return Ok(value);
        }
        let value = base.snapshot.get(&store.spaces[space as usize], key);
        Ok(value.map_err(|error| store.met(&error))?.map(Bytes::from))
    }

    fn scan<'a>(&'a self, space: Keyspace, from: &[u8], to: &[u8]) -> Scan<'a> {
        let rows = self.scan_once(space, from, to);
        if space != Keyspace::Head || from >= to {
            return rows;
        }
        self.base
            .store
            .remembered
            .watch(rows, from, to, self.number)
    }

    fn scan_once<'a>(&'a self, space: Keyspace, from: &[u8], to: &[u8]) -> Scan<'a> {
        if from >= to {
            return Box::new(std::iter::empty());
        }
        let (base, store) = (&self.base, &self.base.store);
        let rows = base.snapshot.range(&store.spaces[space as usize], from..to);
        let rows = Box::new(rows.map(|guard| store.row(guard)));
        merged::scan(base.buffer.ascending(space, from, to, self.number), rows)
    }

    fn scan_remembered<'a>(
        &'a self,
        space: Keyspace,
        from: &[u8],
        to: &[u8],
    ) -> Option<FirstRows<'a>> {
        (space == Keyspace::Head)
            .then(|| self.base.store.remembered.scan(from, to, self.number))
            .flatten()
    }

    fn last(
        &self,
        space: Keyspace,
        from: &[u8],
        to: &[u8],
    ) -> Result<Option<(Bytes, Bytes)>, ViewError> {
        let (base, store) = (&self.base, &self.base.store);
        let stored = |to: &[u8]| {
            if from >= to {
                return Ok(None);
            }
            let mut rows = base.snapshot.range(&store.spaces[space as usize], from..to);
            rows.next_back().map(|guard| store.row(guard)).transpose()
        };
        let writes = base.buffer.descending(space, from, to, self.number);
        merged::last(writes, stored, to)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Delays fjall's workers in the same way as a disk that does not answer: they are alive, but flush nothing.
    #[test]
    fn a_writer_does_not_wait_for_workers_without_end() {
        let directory = tempfile::tempdir().unwrap();
        let mut view = LsmView::open(directory.path()).unwrap();
        view.room_looks = 100;
        let commit = |lsn: u64| {
            let value = (0..1 << 20).map(|n: u64| (n.wrapping_mul(lsn) >> 7) as u8);
            let mut layer = Layer::default();
            let value = Bytes::from_iter(value);
            layer.set(Keyspace::Head, &lsn.to_be_bytes(), Some(value));
            let stamp = Stamp {
                lsn,
                ..Stamp::default()
            };
            view.commit(layer, stamp)
        };
        let hung = view.store.spaces[Keyspace::Head as usize].clone();
        let flushes = hung.tree.get_flush_lock();
        let written = (1..100).try_for_each(commit);
        assert!(matches!(written, Err(ViewError::Failed(_))), "{written:?}");
        // Other writers are refused immediately, because each would have to wait just as long.
        view.room_looks = u32::MAX;
        let forgotten = view.forget(Vec::new());
        assert!(matches!(forgotten, Err(ViewError::Failed(_))));
        drop(flushes);
        drop((hung, view));
        LsmView::open(directory.path()).unwrap();
    }

    /// The other writer may be in a call that does not return.
    #[test]
    fn a_writer_does_not_wait_for_another_without_end() {
        let directory = tempfile::tempdir().unwrap();
        let mut view = LsmView::open(directory.path()).unwrap();
        view.room_looks = 10;
        let one = view.writing.lock();
        let written = view.commit(Layer::default(), Stamp::default());
        assert!(matches!(written, Err(ViewError::Failed(_))), "{written:?}");
        drop(one);
    }

    #[test]
    fn a_long_read_does_not_keep_later_writes_in_memory() {
        let directory = tempfile::tempdir().unwrap();
        let view = LsmView::open(directory.path()).unwrap();
        let row = |lsn: u64| Some(Bytes::from(vec![lsn as u8; 10_000]));
        let commit = |lsn: u64| {
            let mut layer = Layer::default();
            layer.set(Keyspace::History, b"key", row(lsn));
            view.commit(
                layer,
                Stamp {
                    lsn,
                    ..Stamp::default()
                },
            )
            .unwrap();
            view.flush().unwrap();
        };
        commit(1);
        let long = view.snapshot();
        (2..=8).for_each(commit);
        view.persist().unwrap();
        let tree = &view.store.spaces[Keyspace::History as usize].tree;
        assert!(tree.version_free_list_len() <= 2, "two snapshots are open");
        assert_eq!(long.get(Keyspace::History, b"key").unwrap(), row(1));
    }
}
