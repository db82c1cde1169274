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
    /// The entries from each key to the next one.
    from_key: BTreeMap<Bytes, Count>,
}

#[derive(Default)]
struct Count {
    /// The bytes of the current entries. `None`: they have to be measured.
    bytes: Option<u64>,
    writes: Option<Writes>,
}

/// The entries of files that were written to a slice since it was last measured.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Writes {
    pub(crate) highest_key: Bytes,
    pub(crate) bytes: u64,
}

impl Sizes {
    /// Counts for the slices of this map from now on. Returns their sizes, as far as they are known.
    pub(crate) fn divide(&mut self, map: &v1::SliceMap) -> Vec<Option<u64>> {
        let all = slices::with_keys(map).map(|(keys, _)| {
            let count = Count {
                bytes: self.of(keys.clone()),
                writes: self.take_writes(&keys),
            };
            (keys.start, count)
        });
        self.from_key = all.collect();
        self.from_key.values().map(|it| it.bytes).collect()
    }

    fn of(&self, keys: Keys) -> Option<u64> {
        let is_bound = |key: &Bytes| self.from_key.contains_key(key) || *key == all_keys().end;
        if !is_bound(&keys.start) || !is_bound(&keys.end) {
            return None;
        }
        self.from_key.range(keys).map(|(_, it)| it.bytes).sum()
    }

    /// Returns the writes to a slice since the last call.
    pub(crate) fn take_writes(&mut self, keys: &Keys) -> Option<Writes> {
        let counts = self.from_key.range_mut(keys.clone());
        let all = counts.filter_map(|(_, it)| it.writes.take());
        let within = all.filter(|it| keys.contains(&it.highest_key));
        within.reduce(|lower, higher| Writes {
            bytes: lower.bytes + higher.bytes,
            ..higher
        })
    }

    /// Takes the size of the next page of a slice, so that later writes to it count. The rest of the slice is unknown until its
    /// pages follow. So is all of it if `bytes` is `None`.
    pub(crate) fn set(&mut self, keys: Keys, bytes: Option<u64>) {
        self.from_key.entry(keys.start).or_default().bytes = bytes;
        self.from_key.entry(keys.end).or_default();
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
            if let Some(count) = self.count(key, row, u64::saturating_add)? {
                let writes = count.writes.get_or_insert_default();
                writes.bytes += (key.len() + row.len()) as u64;
                if writes.highest_key < key {
                    writes.highest_key = Bytes::copy_from_slice(key);
                }
            }
        }
        for (at, version) in written(Keyspace::History) {
            if let Some((key, _)) = keys::split_history(at).filter(|(_, lsn)| *lsn <= before_lsn) {
                let (_, row) = rows::split_superseded(version)?;
                self.count(key, &row, u64::saturating_sub)?;
            }
        }
        Ok(())
    }

    /// Returns the changed count, if the row is divided.
    fn count(
        &mut self,
        key: &[u8],
        row: &Bytes,
        change: fn(u64, u64) -> u64,
    ) -> Result<Option<&mut Count>, ViewError> {
        if !slices::is_divided(Keyspace::Head, key, row)? {
            return Ok(None);
        }
        let mut before = self
            .from_key
            .range_mut::<[u8], _>((Unbounded, Included(key)));
        let Some((_, count)) = before.next_back() else {
            return Ok(None);
        };
        let bytes = (key.len() + row.len()) as u64;
        count.bytes = count.bytes.map(|size| change(size, bytes));
        Ok(Some(count))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::values::EntryValue;

    fn key(name: &str) -> Bytes {
        keys::entry(0, 7, name.as_bytes()).into()
    }

    fn map(first_keys: &[Bytes]) -> v1::SliceMap {
        let slice = |first_key: &Bytes| v1::Slice {
            first_key: first_key.clone(),
            ..v1::Slice::default()
        };
        v1::SliceMap {
            slices: first_keys.iter().map(slice).collect(),
            ..v1::SliceMap::default()
        }
    }

    /// Returns the bytes of the entry.
    fn write(sizes: &mut Sizes, name: &str, kind: v1::Kind) -> u64 {
        let entry = EntryValue {
            kind: kind.into(),
            ..EntryValue::default()
        };
        let (row, mut batch) = (rows::encode_message(2, 2, &entry), Layer::default());
        batch.set(Keyspace::Head, &key(name), Some(row.clone()));
        sizes.follow(&batch, 1).unwrap();
        (key(name).len() + row.len()) as u64
    }

    #[test]
    fn the_writes_of_files_are_kept_through_a_merge_until_they_are_taken() {
        let mut sizes = Sizes::default();
        sizes.divide(&map(&[Bytes::new(), key("c")]));
        let bytes = ["e", "a", "d"].map(|name| write(&mut sizes, name, v1::Kind::File));
        write(&mut sizes, "z", v1::Kind::Directory);
        sizes.divide(&map(&[Bytes::new()]));
        let expected = Writes {
            highest_key: key("e"),
            bytes: bytes.iter().sum(),
        };
        assert_eq!(sizes.take_writes(&all_keys()), Some(expected));
        assert_eq!(sizes.take_writes(&all_keys()), None);
    }

    #[test]
    fn a_slice_gets_no_key_of_the_slice_from_which_it_was_split() {
        let mut sizes = Sizes::default();
        sizes.divide(&map(&[Bytes::new()]));
        write(&mut sizes, "e", v1::Kind::File);
        sizes.divide(&map(&[Bytes::new(), key("c")]));
        assert_eq!(sizes.take_writes(&(Bytes::new()..key("c"))), None);
    }
}
