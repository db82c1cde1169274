//! The place where the fold of one record writes rows, their superseded versions, and the digest of effects
//! (FOLD-X4).
use super::changed::{self, Changed};
use super::effect;
use super::kinds::{Difference, Releasing, before_row};
use crate::buckets::BucketChange;
use crate::state::inherited::{Inheriting, branch_of};
use crate::state::rows::{self, Row, Versioned};
use crate::state::values::CountsValue;
use crate::state::{keys, row_sum};
use crate::view::{Keyspace, Layer, Layered, Read, ViewError};
use bytes::Bytes;
use dfs_wire::CONTROL_SHARD;
use dfs_wire::shards::shard_of_id;
use prost::Message;

/// The LSN of rows in a planner's overlay, which have no LSN yet.
pub(crate) const PROVISIONAL_LSN: u64 = u64::MAX;

/// The fold of one record at its LSN.
pub(crate) struct Stage<'a> {
    pub(crate) layer: &'a mut Layer,
    pub(crate) under: &'a dyn Read,
    /// [`PROVISIONAL_LSN`] in an overlay, which has neither history nor digest.
    pub(crate) lsn: u64,
    pub(crate) log_time_us: u64,
    pub(crate) digest: &'a mut u64,
    /// Present while caches watch for changes.
    pub(super) changed: Option<&'a mut Vec<Changed>>,
    /// Says whether the contents that the present mutation releases stay in the history.
    pub(crate) releasing: Releasing,
    /// The present mutation changes a branch, whose entries are not counted.
    pub(crate) is_in_branch: bool,
    /// A directory has had totals. Until then, no row is read for them (FOLD-Q1).
    pub(crate) has_totals: bool,
    /// The block map is divided, so the fold must not read holds (FOLD-H2).
    pub(super) has_buckets: bool,
    /// The changes of holds that it leaves to their buckets.
    pub(super) for_buckets: Vec<BucketChange>,
    /// Only in an overlay: the changes of rows with sums, by their keys.
    pub(crate) differences: Vec<(Vec<u8>, Difference)>,
    /// The change of the sum of the rows by this record (FOLD-X4c).
    pub(super) summed: u64,
    /// The changes of the counters of CONTROL. They are written once for each frame, because the fold never reads them.
    pub(super) counted: Option<Counted>,
    /// The row that was read last. It is usually the row that is written next.
    fetched: Option<Fetched>,
}

#[derive(Clone, Copy, Default)]
pub(super) struct Counted {
    largest_id: u64,
    entries: i64,
}

struct Fetched {
    space: Keyspace,
    key: Vec<u8>,
    value: Option<Bytes>,
}

impl<'a> Stage<'a> {
    pub(crate) fn new(
        layer: &'a mut Layer,
        under: &'a dyn Read,
        lsn: u64,
        log_time_us: u64,
        digest: &'a mut u64,
    ) -> Stage<'a> {
        Stage {
            layer,
            under,
            lsn,
            log_time_us,
            digest,
            changed: None,
            releasing: Releasing::Kept,
            is_in_branch: false,
            has_totals: false,
            has_buckets: false,
            for_buckets: Vec::new(),
            differences: Vec::new(),
            summed: 0,
            counted: None,
            fetched: None,
        }
    }

    /// The fold adds inherited rows above its batch, because the batch may have made the branch. An overlay has no
    /// superseded rows to hide them, so its state has them already (FOLD-J2).
    pub(crate) fn read(&self) -> Inheriting<Layered<'_>> {
        let stored = Layered {
            over: self.layer,
            under: self.under,
        };
        let adds = !self.is_overlay();
        Inheriting { stored, adds }
    }

    pub(crate) fn is_overlay(&self) -> bool {
        self.lsn == PROVISIONAL_LSN
    }

    fn fetch(&mut self, space: Keyspace, key: &[u8]) -> Result<Option<Bytes>, ViewError> {
        if let Some(fetched) = &self.fetched
            && (fetched.space, &fetched.key[..]) == (space, key)
        {
            return Ok(fetched.value.clone());
        }
        let value = self.read().get(space, key)?;
        self.fetched = Some(Fetched {
            space,
            key: key.to_vec(),
            value: value.clone(),
        });
        Ok(value)
    }

    fn write(&mut self, space: Keyspace, key: &[u8], value: Option<Bytes>) {
        self.fetched = None;
        self.layer.set(space, key, value);
    }

    /// Writes a row that was just fetched, and keeps the sum of the rows.
    fn replace(
        &mut self,
        space: Keyspace,
        key: &[u8],
        new: Option<Bytes>,
    ) -> Result<(), ViewError> {
        debug_assert!(
            row_sum::covers(space, key),
            "FOLD-X4c: the sum lacks {key:?}"
        );
        if !self.is_overlay() {
            let old = match branch_of(space, key) {
                Some(_) => self.read().stored.get(space, key)?, // an inherited row is not replaced
                None => self.fetch(space, key)?,
            };
            let change = row_sum::difference(space, key, old.as_deref(), new.as_deref());
            self.summed = self.summed.wrapping_add(change);
        }
        self.write(space, key, new);
        Ok(())
    }

    /// Returns the current version of a versioned row.
    pub(crate) fn row<V: Message + Default>(
        &mut self,
        kind: Versioned,
        key: &[u8],
    ) -> Result<Option<Row<V>>, ViewError> {
        let row = self.fetch(kind.space(), key)?;
        row.as_ref().map(rows::decode).transpose()
    }

    /// Returns a row that has no versions.
    pub(crate) fn value<V: Message + Default>(
        &mut self,
        space: Keyspace,
        key: &[u8],
    ) -> Result<Option<V>, ViewError> {
        self.fetch(space, key)?.map(rows::value_of).transpose()
    }

    /// Writes this record's version of a row, or ends the row. A second version in one record replaces the first
    /// (MATERIALIZER-I3).
    pub(crate) fn put_row<V: Message>(
        &mut self,
        kind: Versioned,
        key: &[u8],
        value: Option<&V>,
    ) -> Result<(), ViewError> {
        let row = value.map(|it| rows::encode_message(self.lsn, self.log_time_us, it));
        let new = row.as_ref().map(|it| &it[rows::PREFIX_BYTES..]);
        if self.has_totals {
            before_row(self, kind, key, new)?;
        }
        if !self.is_overlay() {
            self.supersede(kind, key, new)?;
        }
        self.replace(kind.space(), key, row)
    }

    /// Adds a row that has been valid since an earlier record. Readers of the past find it from that record on.
    pub(crate) fn add_row_since<V: Message>(
        &mut self,
        kind: Versioned,
        key: &[u8],
        row: &Row<V>,
    ) -> Result<(), ViewError> {
        let new = rows::encode_message(row.lsn, row.log_time_us, &row.value);
        self.supersede(kind, key, Some(&new[rows::PREFIX_BYTES..]))?;
        self.replace(kind.space(), key, Some(new))
    }

    /// Changes the current version of a row. The new value adds details to the same state, and readers of that
    /// version may see them.
    pub(crate) fn amend_row<V: Message>(
        &mut self,
        kind: Versioned,
        key: &[u8],
        row: &Row<V>,
    ) -> Result<(), ViewError> {
        let new = rows::encode_message(row.lsn, row.log_time_us, &row.value);
        let old = self.fetch(kind.space(), key)?;
        let old = old.as_ref().map(rows::split).transpose()?;
        let old = old.map(|old| old.value);
        self.effect(
            kind.space(),
            key,
            old.as_deref(),
            Some(&new[rows::PREFIX_BYTES..]),
        );
        self.replace(kind.space(), key, Some(new))
    }

    /// Supersedes the previous version of a row, and updates the digest.
    fn supersede(
        &mut self,
        kind: Versioned,
        key: &[u8],
        new: Option<&[u8]>,
    ) -> Result<(), ViewError> {
        let old = self.fetch(kind.space(), key)?;
        let Some(old) = old else {
            self.effect(kind.space(), key, None, new);
            return Ok(());
        };
        let row = rows::split(&old)?;
        if row.lsn != self.lsn {
            let (space, prefix) = kind.superseded(key);
            let superseded = rows::superseded(&old, self.lsn);
            let key = keys::history(&prefix, row.lsn);
            self.layer.set_owned(space, key, Some(superseded));
        }
        self.effect(kind.space(), key, Some(&row.value), new);
        Ok(())
    }

    /// Writes a row that has no versions.
    pub(crate) fn put<V: Message>(
        &mut self,
        space: Keyspace,
        key: &[u8],
        value: Option<&V>,
    ) -> Result<(), ViewError> {
        let old = self.fetch(space, key)?;
        let new = value.map(Message::encode_to_vec);
        self.effect(space, key, old.as_deref(), new.as_deref());
        self.replace(space, key, new.map(Bytes::from))
    }

    /// Writes a row that follows from other rows, and so is not an effect.
    pub(crate) fn put_derived<V: Message>(&mut self, key: &[u8], value: &V) {
        debug_assert!(!row_sum::covers(Keyspace::Control, key));
        let value = Bytes::from(value.encode_to_vec());
        self.write(Keyspace::Control, key, Some(value));
    }

    /// Notes in an overlay that a directory's own row changes. Plans do not use its values (FOLD-P1), so nothing else
    /// is noted.
    pub(crate) fn mark(&mut self, key: &[u8]) {
        debug_assert!(self.is_overlay());
        self.write(Keyspace::Head, key, None);
    }

    pub(super) fn effect(
        &mut self,
        space: Keyspace,
        key: &[u8],
        old: Option<&[u8]>,
        new: Option<&[u8]>,
    ) {
        if !self.is_overlay() {
            *self.digest = effect::after(*self.digest, self.lsn, space, key, old, new);
        }
        if let (Some(all), Keyspace::Head) = (&mut self.changed, space) {
            changed::note(all, self.lsn, key, old, new);
        }
    }

    /// Counts an id that was assigned.
    pub(crate) fn count_id(&mut self, id: u64) -> Result<(), ViewError> {
        self.count(id, 0)
    }

    /// Counts entries that were made, or that were removed (negative).
    pub(crate) fn count_entries(&mut self, entries: i64) -> Result<(), ViewError> {
        self.count(0, entries)
    }

    /// Does both. The caller of the fold writes the result with [`Stage::write_counts`].
    pub(crate) fn count(&mut self, id: u64, entries: i64) -> Result<(), ViewError> {
        if self.is_overlay() {
            return Ok(());
        }
        let counted = self.counted.get_or_insert_default();
        if !self.is_in_branch {
            counted.entries += entries;
        }
        match shard_of_id(id) {
            CONTROL_SHARD => counted.largest_id = counted.largest_id.max(id),
            shard => {
                let only_id = Counted {
                    largest_id: id,
                    entries: 0,
                };
                self.write_counts(shard, only_id)?;
            }
        }
        Ok(())
    }

    /// The counters follow from other rows, so this is no effect.
    pub(super) fn write_counts(&mut self, shard: u64, counted: Counted) -> Result<(), ViewError> {
        let key = keys::counts(shard);
        let before: CountsValue = self.value(Keyspace::Control, &key)?.unwrap_or_default();
        let after = CountsValue {
            largest_id: before.largest_id.max(counted.largest_id),
            entries: before.entries.saturating_add_signed(counted.entries),
        };
        self.replace(Keyspace::Control, &key, Some(after.encode_to_vec().into()))
    }
}
