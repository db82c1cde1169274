//! Keeps the small batches that were committed since the last write to fjall.
//!
//! Most rows of a small batch are replaced by the next ones: stamps, counts, slots and the own rows of directories.
//! fjall gets only their last values. Snapshots still need the earlier ones, so each value has its version of the store.
use super::Keyspace;
use super::merged::{Write, range};
use bytes::Bytes;
use parking_lot::RwLock;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::Bound;
use std::sync::atomic::{AtomicUsize, Ordering};

/// A [`Write`] with its keyspace.
pub(super) type Change = (Keyspace, Bytes, Option<Bytes>);

#[derive(Default)]
pub(super) struct WriteBuffer {
    spaces: RwLock<[BTreeMap<Bytes, Values>; 5]>,
    bytes: AtomicUsize,
}

/// The values of a key. Most keys have only one, which needs no allocation.
struct Values {
    newest: Value,
    /// The oldest is first.
    older: Vec<Value>,
}

struct Value {
    version: u64,
    /// `None` if the row is deleted.
    row: Option<Bytes>,
}

impl Values {
    fn at(&self, version: u64) -> Option<Option<Bytes>> {
        if self.newest.version <= version {
            return Some(self.newest.row.clone());
        }
        let seen = self.older.partition_point(|it| it.version <= version);
        self.older[..seen].last().map(|it| it.row.clone())
    }
}

impl WriteBuffer {
    /// Returns the size of all batches.
    pub(super) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Adds a batch of this size. Its version must be above that of all earlier ones.
    pub(super) fn add(&self, writes: Vec<Change>, version: u64, bytes: usize) {
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        let mut spaces = self.spaces.write();
        for (space, key, row) in writes {
            let newest = Value { version, row };
            match spaces[space as usize].entry(key) {
                Entry::Vacant(place) => {
                    let older = Vec::new();
                    place.insert(Values { newest, older });
                }
                Entry::Occupied(place) => {
                    let values = place.into_mut();
                    let replaced = std::mem::replace(&mut values.newest, newest);
                    values.older.push(replaced);
                }
            }
        }
    }

    /// Returns the last write of each key, in the order of keyspaces and keys.
    pub(super) fn newest(&self) -> Vec<Change> {
        let mut writes = Vec::new();
        for (space, rows) in Keyspace::ALL.into_iter().zip(&*self.spaces.read()) {
            let rows = rows.iter();
            writes.extend(rows.map(|(key, it)| (space, key.clone(), it.newest.row.clone())));
        }
        writes
    }

    /// Returns the value in `version`; `None` if the key was not written until then.
    pub(super) fn get(&self, space: Keyspace, key: &[u8], version: u64) -> Option<Option<Bytes>> {
        self.spaces.read()[space as usize].get(key)?.at(version)
    }

    /// Returns the writes of [`from`, `to`) until `version`. No lock is held between two of them.
    pub(super) fn ascending<'a>(
        &'a self,
        space: Keyspace,
        from: &[u8],
        to: &[u8],
        version: u64,
    ) -> impl Iterator<Item = Write> + use<'a> {
        let to = to.max(from).to_vec();
        let first = move |from: Bound<&[u8]>| {
            let rows = &self.spaces.read()[space as usize];
            let rows = rows.range::<[u8], _>((from, Bound::Excluded(&to[..])));
            first_in(rows, version)
        };
        let start = first(Bound::Included(from));
        std::iter::successors(start, move |(key, _)| first(Bound::Excluded(key)))
    }

    /// Returns the same writes in the opposite order.
    pub(super) fn descending(
        &self,
        space: Keyspace,
        from: &[u8],
        to: &[u8],
        version: u64,
    ) -> impl Iterator<Item = Write> {
        let last = move |to: &[u8]| {
            let rows = &self.spaces.read()[space as usize];
            first_in(rows.range::<[u8], _>(range(from, to)).rev(), version)
        };
        std::iter::successors(last(to), move |(key, _)| last(key))
    }
}

fn first_in<'a>(
    mut rows: impl Iterator<Item = (&'a Bytes, &'a Values)>,
    version: u64,
) -> Option<Write> {
    rows.find_map(|(key, values)| values.at(version).map(|row| (key.clone(), row)))
}
