//! The sizes of the slices on the primary of the cluster. The fold keeps them up to date, so few have to be read (FOLD-D6).
use crate::state::{keys, rows, slices};
use crate::view::{Keys, Keyspace, Layer, ViewError, all_keys};
use bytes::Bytes;
use dfs_wire::v1;
use std::collections::BTreeMap;
use std::ops::Bound::{Included, Unbounded};

/// Counts nothing until it gets a map.
#[derive(Default)]
pub(crate) struct Sizes {
    /// The bytes of the current entries from each key to the next one. `None`: they have to be measured.
    from_key: BTreeMap<Bytes, Option<u64>>,
}

impl Sizes {
    /// Counts for the slices of this map from now on. Returns their sizes, as far as they are known.
    pub(crate) fn divide(&mut self, map: &v1::SliceMap) -> Vec<Option<u64>> {
        let all = slices::with_keys(map).map(|(keys, _)| (keys.start.clone(), self.of(keys)));
        self.from_key = all.collect();
        self.from_key.values().copied().collect()
    }

    fn of(&self, keys: Keys) -> Option<u64> {
        let is_bound = |key: &Bytes| self.from_key.contains_key(key) || *key == all_keys().end;
        if !is_bound(&keys.start) || !is_bound(&keys.end) {
            return None;
        }
        self.from_key.range(keys).map(|(_, bytes)| *bytes).sum()
    }

    /// Takes the size of the next page of a slice, so that later writes to it count. The rest of the slice is unknown until its
    /// pages follow. So is all of it if `bytes` is `None`.
    pub(crate) fn set(&mut self, keys: Keys, bytes: Option<u64>) {
        self.from_key.insert(keys.start, bytes);
        self.from_key.entry(keys.end).or_insert(None);
    }

    /// Adds the entries that a batch writes, and subtracts those of the state at `before_lsn` that it ends.
    pub(crate) fn follow(&mut self, batch: &Layer, before_lsn: u64) -> Result<(), ViewError> {
        if self.from_key.is_empty() {
            return Ok(());
        }
        let written = |space| {
            batch
                .writes(space)
                .filter_map(|(key, row)| Some((key, row?)))
        };
        for (key, row) in written(Keyspace::Head) {
            self.count(key, row, u64::saturating_add)?;
        }
        for (at, version) in written(Keyspace::History) {
            if let Some((key, _)) = keys::split_history(at).filter(|(_, lsn)| *lsn <= before_lsn) {
                let (_, row) = rows::split_superseded(version)?;
                self.count(key, &row, u64::saturating_sub)?;
            }
        }
        Ok(())
    }

    fn count(
        &mut self,
        key: &[u8],
        row: &Bytes,
        change: fn(u64, u64) -> u64,
    ) -> Result<(), ViewError> {
        let bytes = (key.len() + row.len()) as u64;
        if slices::is_divided(Keyspace::Head, key, row)?
            && let Some((_, Some(size))) = self
                .from_key
                .range_mut::<[u8], _>((Unbounded, Included(key)))
                .next_back()
        {
            *size = change(*size, bytes);
        }
        Ok(())
    }
}
