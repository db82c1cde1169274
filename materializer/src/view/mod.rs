//! The key-value view, which contains the folded state. There are two stores with the same contract: one in memory,
//! and one on disk with fjall.
//!
//! A batch is atomic across the keyspaces and contains the applied position, which is stored as a stamp in **each**
//! of them. If the stamps of a store differ, it lost a part of a batch. Such a store is moved to another place, and
//! never repaired.
mod in_memory;
mod layer;
mod lsm;
mod memory;
pub(crate) mod merged;
mod pages;
mod part;
mod progress;
mod remembered;
mod write_buffer;
mod written;

#[cfg(test)]
mod contract;
#[cfg(test)]
mod properties;

pub(crate) use in_memory::InMemory;
pub use layer::{Layer, Layered};
pub use lsm::LsmView;
pub use memory::MemoryView;
pub(crate) use part::{
    ALL_BUCKETS, Buckets, Divided, KeySet, Keys, Lender, Part, ROWS_MAX, Share, Wanted, all_keys,
};
pub(crate) use progress::{Progress, note_row};

use crate::state::inherited;
use bytes::Bytes;
use dfs_env::Lack;
use std::sync::{Arc, Weak};

/// The part of the store that contains a row. Batches on disk use this order, and removed numbers are never used
/// again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Keyspace {
    /// (tree, parent, name) → the current row.
    Head = 0,
    /// (tree, parent, name, !lsn) → superseded rows, newest first.
    History = 1,
    /// (session, shard, slot) → the last result of the slot.
    Slots = 2,
    /// The facts that guards check, the skeleton, the index of log time, and the ring of digests.
    Control = 3,
    /// (extent, tree, inode) → from which LSN to which LSN the inode refers to the extent. Also the groups that
    /// contain extents.
    Blocks = 4,
}

impl Keyspace {
    pub const ALL: [Keyspace; 5] = [
        Keyspace::Head,
        Keyspace::History,
        Keyspace::Slots,
        Keyspace::Control,
        Keyspace::Blocks,
    ];

    /// The keyspaces of which a store may have only a part.
    pub(crate) const DIVIDED: [Keyspace; 3] = [Keyspace::Head, Keyspace::History, Keyspace::Blocks];

    /// Returns whether a row that was recently read or written is kept in memory. Those of head and blocks are in one
    /// cache, so no two of them may have the same key: see [`REMEMBERED`].
    pub(crate) fn remembers(self, key: &[u8]) -> bool {
        match self {
            Keyspace::Head | Keyspace::Slots => true,
            Keyspace::Blocks => key.starts_with(&REMEMBERED),
            Keyspace::Control => key
                .first()
                .is_some_and(|it| REMEMBERED_LETTERS.contains(it)),
            Keyspace::History => false,
        }
    }

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Keyspace::Head => "head",
            Keyspace::History => "history",
            Keyspace::Slots => "slots",
            Keyspace::Control => "control",
            Keyspace::Blocks => "blocks",
        }
    }
}

/// The position up to which a store has folded the log (FOLD-X7). Every batch writes it to each keyspace.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stamp {
    /// The last folded LSN, or 0 if nothing is folded yet.
    pub lsn: u64,
    pub log_time_us: u64,
    pub cut_seq: u64,
    /// The digest of all effects up to `lsn` (FOLD-X4).
    pub digest: u64,
}

const STAMP_FORMAT: u8 = 1;
const STAMP_BYTES: usize = 33;
/// This key is larger than all keys of rows, so that no scan finds it. Its row may be older than [`Snapshot::stamp`].
pub(crate) const STAMP_KEY: &[u8] = b"\xff\xff\xff\xff\xff\xff\xff\xffstamp";

/// Reads of files need the rows of blocks whose keys begin with these bytes. So these rows are kept in memory
/// together with the rows of head, where no key begins with these bytes.
pub(crate) const REMEMBERED: [u8; 8] = [0xff; 8];

/// The first bytes of the rows of control that are read for each frame or request: term, order, counts, format, floor,
/// session, user of a session, group, place of a directory, branch, totals, and shards. [`View::forget`] must not delete such
/// rows, because it leaves them in memory.
const REMEMBERED_LETTERS: &[u8] = b"toiFfswgkAWI";

impl Stamp {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(STAMP_BYTES);
        out.push(STAMP_FORMAT);
        for part in [self.lsn, self.log_time_us, self.cut_seq, self.digest] {
            out.extend_from_slice(&part.to_le_bytes());
        }
        Bytes::from(out)
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Stamp> {
        let (&format, parts) = bytes.split_first()?;
        let (parts, rest) = parts.as_chunks::<8>();
        let [lsn, log_time_us, cut_seq, digest] = parts.first_chunk()?.map(u64::from_le_bytes);
        let whole = format == STAMP_FORMAT && parts.len() == 4 && rest.is_empty();
        whole.then_some(Stamp {
            lsn,
            log_time_us,
            cut_seq,
            digest,
        })
    }
}

/// Why a store cannot be used. After any of these errors but the last, its use ends. What can be built again is not repaired.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ViewError {
    /// The keyspaces were not written together. The store must be moved to another place, and the log folded again.
    #[error("the keyspaces of the store do not match: {0}")]
    Disagree(String),
    /// The store is damaged, or contains data that this build cannot read. It must be moved to another place, and the
    /// log folded again.
    #[error("the store is damaged, or has data that this build cannot read: {0}")]
    Format(String),
    /// The rows can be read, but the fold has not written them (FOLD-X4c). The log must be folded again.
    #[error("a row of the store is damaged: its checksum is not the one that was written")]
    Damaged,
    /// A write or sync failed. No more writes are accepted until the store is opened again.
    #[error("the store failed: {0}")]
    Failed(String),
    /// The disk fails in the area of the store. If it always fails there but works elsewhere, the store is lost.
    #[error("the store cannot be read from its disk: {0}")]
    Unreadable(String),
    /// This process lacks something that it needs to use the store, whose files are intact. `why` explains what to
    /// do.
    #[error("the operating system does not let this process use the store: {why}")]
    Refused { why: String, lack: Lack },
    /// The same as [`ViewError::Failed`], because the disk or the quota is full.
    #[error("the store's disk is full: {0}")]
    Full(String),
    /// Another process or role has opened the store. Try again after it has ended.
    #[error("the store is in use: {0}")]
    InUse(String),
    /// The rows are in the store of another materializer, which does not return them now. This store stays usable.
    #[error("{0}")]
    SliceAway(String),
}

impl ViewError {
    /// Returns whether a new store is needed. Otherwise, the same store can be opened again when the disk works.
    pub fn wants_refold(&self) -> bool {
        matches!(
            self,
            ViewError::Disagree(_) | ViewError::Format(_) | ViewError::Damaged
        )
    }
}

/// Rows in ascending order of their keys.
pub type Scan<'a> = Box<dyn Iterator<Item = Result<(Bytes, Bytes), ViewError>> + 'a>;

/// The beginning of a scan, if it is in memory.
pub struct FirstRows<'a> {
    pub rows: Scan<'a>,
    /// True if these are all rows of the scan.
    pub is_whole: bool,
}

/// A state that does not change.
pub trait Read {
    fn get(&self, space: Keyspace, key: &[u8]) -> Result<Option<Bytes>, ViewError>;
    /// Returns the result of `get` without waiting for a disk. Returns `None` if only `get` can find it.
    /// This and `scan_remembered` know only stored rows, and none that a branch inherits.
    fn get_remembered(&self, _: Keyspace, _: &[u8]) -> Option<Option<Bytes>> {
        None
    }
    /// Returns the result of `get` for a row that will not be read again soon, and so must not displace others in memory.
    fn get_once(&self, space: Keyspace, key: &[u8]) -> Result<Option<Bytes>, ViewError> {
        self.get(space, key)
    }
    /// Returns the rows with `from` ≤ key < `to`.
    fn scan<'a>(&'a self, space: Keyspace, from: &[u8], to: &[u8]) -> Scan<'a>;
    /// Does the same for background work, whose rows must not displace the listings in memory.
    fn scan_once<'a>(&'a self, space: Keyspace, from: &[u8], to: &[u8]) -> Scan<'a> {
        self.scan(space, from, to)
    }
    /// Returns the first rows of `scan` without waiting for a disk. Returns `None` if only `scan` can find them.
    fn scan_remembered<'a>(&'a self, _: Keyspace, _: &[u8], _: &[u8]) -> Option<FirstRows<'a>> {
        None
    }
    /// Returns the rows that need no fetch, if other stores have the rest.
    fn own_rows(&self) -> Option<&dyn Read> {
        None
    }
    /// Returns the row with the largest key in [`from`, `to`).
    fn last(
        &self,
        space: Keyspace,
        from: &[u8],
        to: &[u8],
    ) -> Result<Option<(Bytes, Bytes)>, ViewError>;
}

/// The state after one batch, with its position. It is cheap to clone, and does not change while folding continues.
#[derive(Clone)]
pub struct Snapshot {
    pub stamp: Stamp,
    rows: Arc<dyn Read + Send + Sync>,
    /// Present if some of the rows come from other stores.
    divided: Option<Arc<Divided>>,
}

impl Snapshot {
    pub(crate) fn new(stamp: Stamp, rows: Arc<dyn Read + Send + Sync>) -> Snapshot {
        let divided = None;
        Snapshot {
            stamp,
            rows,
            divided,
        }
    }

    /// Returns the state that adds the rows of other stores to a part.
    pub(crate) fn around(divided: Divided) -> Snapshot {
        let (stamp, rows) = (divided.part.rows.stamp, Arc::new(divided));
        let divided = Some(rows.clone());
        Snapshot {
            stamp,
            rows,
            divided,
        }
    }

    pub(crate) fn is_joined(&self) -> bool {
        self.divided.is_some()
    }

    pub(crate) fn lender(&self) -> Option<&Arc<dyn Lender>> {
        self.divided.as_ref().map(|it| &it.lender)
    }

    /// Returns true if other stores have delayed this read for so long that its page should end (FOLD-D3).
    pub(crate) fn has_waited_long(&self) -> bool {
        self.lender().is_some_and(|it| it.has_waited_long())
    }

    /// Returns the rows of a whole state that are in the own store.
    pub(crate) fn part(&self) -> Part {
        let part = self.divided.as_ref().map(|it| it.part.clone());
        part.unwrap_or_else(|| Part::whole(self.clone()))
    }

    /// Returns the rows without those that branches inherit (FOLD-J2).
    pub(crate) fn stored(&self) -> &dyn Read {
        &*self.rows
    }

    /// Returns this state after the writes of a layer, which lead to `stamp`.
    pub(crate) fn with(self, layer: Layer, stamp: Stamp) -> Snapshot {
        Snapshot::new(stamp, Arc::new(layer::Uncommitted { layer, base: self }))
    }
}

impl Read for Snapshot {
    fn own_rows(&self) -> Option<&dyn Read> {
        self.divided.as_ref().map(|it| it.part.rows.stored())
    }

    fn get(&self, space: Keyspace, key: &[u8]) -> Result<Option<Bytes>, ViewError> {
        inherited::get(self.stored(), space, key)
    }

    fn get_remembered(&self, space: Keyspace, key: &[u8]) -> Option<Option<Bytes>> {
        self.rows.get_remembered(space, key)
    }

    fn scan<'a>(&'a self, space: Keyspace, from: &[u8], to: &[u8]) -> Scan<'a> {
        inherited::scan(self.stored(), space, from, to)
    }

    fn scan_remembered<'a>(
        &'a self,
        space: Keyspace,
        from: &[u8],
        to: &[u8],
    ) -> Option<FirstRows<'a>> {
        self.rows.scan_remembered(space, from, to)
    }

    fn last(
        &self,
        space: Keyspace,
        from: &[u8],
        to: &[u8],
    ) -> Result<Option<(Bytes, Bytes)>, ViewError> {
        inherited::last(self.stored(), space, from, to)
    }
}

/// The result of [`View::compact`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compacted {
    Completely,
    /// It has stopped without any effect, because further writes would have stalled the store.
    GaveWay,
}

/// A store of rows. There is one writer. Snapshots and `persist` can be used from any thread.
pub trait View: Send + Sync {
    /// Returns the state after the last batch.
    fn snapshot(&self) -> Snapshot;
    /// Applies all writes of the layer and the stamp, or nothing. They are visible immediately, but survive the
    /// end of the process, or of this view, only after `persist`.
    fn commit(&self, batch: Layer, stamp: Stamp) -> Result<(), ViewError>;
    /// Makes every batch committed before this call durable, and frees what no snapshot reads. Blocks on the disk.
    fn persist(&self) -> Result<(), ViewError>;
    /// Deletes rows that nothing folds or reads any more. This can be called from any thread, at the same time as the
    /// one writer. If some rows still exist after a crash, this does no harm.
    fn forget(&self, rows: Vec<(Keyspace, Bytes)>) -> Result<(), ViewError>;
    /// Empties the store, so that `load` can fill it. Until `end_load`, it is not usable: if it is opened again, its
    /// stamps differ.
    fn begin_load(&self) -> Result<(), ViewError>;
    /// Adds rows of a snapshot. Each key may appear only once.
    fn load(&self, rows: Vec<(Keyspace, Bytes, Bytes)>) -> Result<(), ViewError>;
    /// Completes the load. From now on, the store durably contains what was loaded.
    fn end_load(&self, stamp: Stamp) -> Result<(), ViewError>;
    /// Writes the newest rows of the divided keyspaces into tables, and deletes the tables that no snapshot reads any more.
    fn flush(&self) -> Result<(), ViewError> {
        Ok(())
    }
    /// Writes the tables of a keyspace again without the deleted rows. This may take minutes, so it gives way once the
    /// value behind `_waiter` is dropped.
    fn compact(&self, _: Keyspace, _waiter: Weak<()>) -> Result<Compacted, ViewError> {
        Ok(Compacted::Completely)
    }
    /// Says which fraction of the entries of files this store has, so that it can use less memory (FOLD-D10).
    fn set_share(&self, _: f64) {}
}

/// Returns the stamp that all keyspaces share. `found` contains the stamp of each keyspace.
pub(crate) fn agree(found: &[(Keyspace, Option<Bytes>)]) -> Result<Stamp, ViewError> {
    let mut stamps = Vec::with_capacity(found.len());
    for (space, bytes) in found {
        let stamp = match bytes {
            None => Stamp::default(),
            Some(bytes) => Stamp::decode(bytes)
                .ok_or_else(|| ViewError::Format(format!("the stamp of {}", space.name())))?,
        };
        stamps.push((space, stamp));
    }
    let first = stamps.first().map(|(_, stamp)| *stamp).unwrap_or_default();
    if stamps.iter().all(|(_, stamp)| *stamp == first) {
        return Ok(first);
    }
    let listed: Vec<String> = stamps
        .iter()
        .map(|(space, stamp)| format!("{} at {}", space.name(), stamp.lsn))
        .collect();
    Err(ViewError::Disagree(listed.join(", ")))
}

/// Returns every row of a state.
#[cfg(test)]
pub(crate) fn dump(read: &dyn Read) -> Vec<(Keyspace, Bytes, Bytes)> {
    let rows = Keyspace::ALL.into_iter().flat_map(|space| {
        read.scan(space, &[], &[0xff; 40])
            .map(move |row| row.map(|(key, value)| (space, key, value)))
    });
    rows.collect::<Result<_, _>>()
        .expect("a store under test reads")
}
