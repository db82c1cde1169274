//! Lets a store fold all records although it has only some slices (FOLD-D2), and gain or lose slices (FOLD-D5).
use super::Halt;
use crate::buckets::{BucketMove, StoredBuckets};
use crate::state::{keys, rows, slices};
use crate::view::{KeySet, Keys, Keyspace, Layer, Read, Scan, ViewError, all_keys};
use bytes::Bytes;
use dfs_wire::v1;
use foldhash::HashSet;
use parking_lot::Mutex;
use prost::Message;
use std::sync::Arc;

/// A change of the part that a store has. It changes neither the state nor its digest.
#[derive(Debug)]
pub(crate) enum PartChange {
    /// Starts storing the writes to these keys, and cancels any unfinished fill.
    Begin(KeySet),
    /// Only cancels such a fill.
    Cancel,
    /// Changes no row. As after any change, the fold takes a new snapshot of the store, and releases the old one.
    Renew,
    /// Rows of these keys, from a state after the beginning.
    Fill(Keyspace, Vec<v1::StoredRow>),
    /// The store now has all rows of these keys.
    Complete(Keys),
    GiveUp(KeySet),
    /// Deletes those of these rows that belong to other stores.
    Delete(Keyspace, Vec<Bytes>),
    Buckets(BucketMove),
}

/// The entries and holds that a fold stores.
pub(super) struct Storing {
    /// The store has all entries of these keys.
    pub(super) held: Arc<KeySet>,
    /// These, and the keys that are being filled.
    written: KeySet,
    /// The names of other stores that the open batch has looked up in this one, without finding a row.
    absent: Mutex<HashSet<Vec<u8>>>,
    pub(super) has_all_entries: bool,
    pub(super) buckets: StoredBuckets,
}

impl Storing {
    pub(super) fn of(stored: &dyn Read) -> Result<Storing, ViewError> {
        let held = slices::held(stored)?;
        Ok(Storing {
            has_all_entries: slices::covers(&held, &all_keys()),
            written: held.clone(),
            absent: Mutex::default(),
            held: Arc::new(held),
            buckets: StoredBuckets::of(stored)?,
        })
    }

    /// Returns the rows that a record has with it, as far as the store may lack them.
    pub(super) fn carried(&self, lsn: u64, record: &Bytes) -> Result<Option<Box<Layer>>, Halt> {
        if self.has_all_entries {
            return Ok(None);
        }
        let carried =
            v1::CarriedEntries::decode(record.clone()).map_err(|error| Halt::Undecodable {
                lsn,
                what: format!("the entries of a record: {error}"),
            })?;
        let mut layer = Layer::default();
        for entry in carried.entries {
            let key = Bytes::from(keys::entry(0, entry.parent, &entry.name));
            if self.held.contains(&key) {
                continue;
            }
            let row = rows::encode(entry.lsn, entry.log_time_us, &entry.value);
            if entry.is_inherited {
                // The main tree may have replaced it, but not before the fork.
                let version = Some(rows::superseded(&row, lsn));
                layer.set_owned(Keyspace::History, keys::history(&key, entry.lsn), version);
            } else {
                layer.set(Keyspace::Head, &key, Some(row));
            }
        }
        Ok((!layer.is_empty()).then(|| Box::new(layer)))
    }

    fn writes(&self, key: &[u8]) -> bool {
        self.written.contains(&Bytes::copy_from_slice(key))
    }

    /// Removes the entries of other stores from a batch. A row that such an entry replaces here is deleted.
    pub(super) fn leave_out(&self, batch: &mut Layer, stored: &dyn Read) -> Result<(), ViewError> {
        let absent = std::mem::take(&mut *self.absent.lock());
        let mut replaced = Vec::new();
        for space in [Keyspace::Head, Keyspace::History] {
            batch.retain(space, |key, row| {
                let is_foreign = slices::is_entry(space, key)
                    && !self.writes(key)
                    && row.map_or(Ok(true), |row| slices::is_divided(space, key, row))?;
                if is_foreign
                    && space == Keyspace::Head
                    && !absent.contains(key)
                    && stored.get_once(space, key)?.is_some()
                {
                    replaced.push(key.to_vec());
                }
                Ok(!is_foreign)
            })?;
        }
        for key in replaced {
            batch.set_owned(Keyspace::Head, key, None);
        }
        Ok(())
    }

    /// Returns the writes that make the change.
    pub(super) fn change(
        &mut self,
        change: PartChange,
        stored: &dyn Read,
    ) -> Result<Layer, ViewError> {
        let mut batch = Layer::default();
        match change {
            PartChange::Begin(keys) => self.written = self.held.union(&keys).collect(),
            PartChange::Cancel => self.written = KeySet::clone(&self.held),
            PartChange::Renew => {}
            PartChange::Buckets(step) => batch = self.buckets.step(step, stored)?,
            PartChange::Fill(space, rows) => {
                for row in rows {
                    assert!(self.writes(&row.key), "FOLD-D5: `Begin` comes first");
                    if space == Keyspace::History || !is_superseded(stored, &row)? {
                        // A cache would otherwise keep the whole message in memory.
                        batch.set(space, &row.key, Some(Bytes::copy_from_slice(&row.value)));
                    }
                }
            }
            PartChange::Complete(keys) => {
                let is_begun = slices::covers(&self.written, &keys);
                assert!(is_begun, "FOLD-D5: `Begin` comes first");
                Arc::make_mut(&mut self.held).insert(keys);
                self.note(&mut batch);
            }
            PartChange::GiveUp(keys) => {
                self.written = slices::without(&self.held, &keys);
                self.held = Arc::new(self.written.clone());
                self.note(&mut batch);
            }
            PartChange::Delete(space, keys) => {
                for key in keys.iter().filter(|key| !self.writes(key)) {
                    // A directory may have taken the name since it was found.
                    if let Some(row) = stored.get_once(space, key)?
                        && slices::is_divided(space, key, &row)?
                    {
                        batch.set(space, key, None);
                    }
                }
            }
        }
        Ok(batch)
    }

    fn note(&mut self, batch: &mut Layer) {
        self.has_all_entries = slices::covers(&self.held, &all_keys());
        let row = Some(slices::held_row(&self.held));
        batch.set(Keyspace::Control, slices::HELD_KEY, row);
    }
}

/// The store as the fold reads it. The names of other stores would displace the own rows from its memory.
pub(super) struct PartialStore<'a> {
    pub(super) storing: &'a Storing,
    pub(super) stored: &'a dyn Read,
}

impl Read for PartialStore<'_> {
    fn get(&self, space: Keyspace, key: &[u8]) -> Result<Option<Bytes>, ViewError> {
        if space != Keyspace::Head || !slices::is_entry(space, key) || self.storing.writes(key) {
            return self.stored.get(space, key);
        }
        let row = self.stored.get_once(space, key)?;
        if row.is_none() {
            self.storing.absent.lock().insert(key.to_vec());
        }
        Ok(row)
    }

    fn scan<'a>(&'a self, space: Keyspace, from: &[u8], to: &[u8]) -> Scan<'a> {
        self.stored.scan(space, from, to)
    }

    fn last(
        &self,
        space: Keyspace,
        from: &[u8],
        to: &[u8],
    ) -> Result<Option<(Bytes, Bytes)>, ViewError> {
        self.stored.last(space, from, to)
    }
}

/// Returns whether the fold has replaced or removed a fetched row in the meantime.
fn is_superseded(stored: &dyn Read, row: &v1::StoredRow) -> Result<bool, ViewError> {
    let version = keys::history(&row.key, rows::split(&row.value)?.lsn);
    Ok(stored.get(Keyspace::History, &version)?.is_some())
}
