//! Writes that are not in a store yet. Reads see them as if they were.
use super::merged::{self, Write, range};
use super::{Keyspace, Read, Scan, Snapshot, ViewError};
use bytes::Bytes;
use std::collections::BTreeMap;

/// Writes over a state. Each is a value, or `None` for a row that is deleted.
#[derive(Clone, Debug, Default)]
pub struct Layer {
    spaces: [BTreeMap<Vec<u8>, Option<Bytes>>; 5],
    bytes: usize,
}

impl Layer {
    pub fn set(&mut self, space: Keyspace, key: &[u8], value: Option<Bytes>) {
        // Most keys are new, and a copy of a key costs less than a second search.
        self.set_owned(space, key.to_vec(), value);
    }

    pub(crate) fn set_owned(&mut self, space: Keyspace, key: Vec<u8>, value: Option<Bytes>) {
        let key_bytes = key.len();
        self.bytes += value.as_ref().map_or(0, Bytes::len);
        if self.spaces[space as usize].insert(key, value).is_none() {
            self.bytes += key_bytes;
        }
    }

    /// Removes a write, so that the row below it is visible again.
    pub(crate) fn unset(&mut self, space: Keyspace, key: &[u8]) {
        self.spaces[space as usize].remove(key);
    }

    /// Returns what is written at this key, if there is a write.
    pub(crate) fn written(&self, space: Keyspace, key: &[u8]) -> Option<&Option<Bytes>> {
        self.spaces[space as usize].get(key)
    }

    fn within<'a>(
        &'a self,
        space: Keyspace,
        from: &[u8],
        to: &[u8],
    ) -> impl DoubleEndedIterator<Item = Write> + use<'a> {
        let writes = self.spaces[space as usize].range::<[u8], _>(range(from, to));
        writes.map(|(key, value)| (Bytes::copy_from_slice(key), value.clone()))
    }

    pub(crate) fn writes(&self, space: Keyspace) -> impl Iterator<Item = (&[u8], Option<&Bytes>)> {
        let writes = self.spaces[space as usize].range::<[u8], _>(range(&[], super::STAMP_KEY));
        writes.map(|(key, value)| (&key[..], value.as_ref()))
    }

    /// Removes the writes of a keyspace for which `stays` returns false. A write for which it fails stays.
    pub(crate) fn retain(
        &mut self,
        space: Keyspace,
        mut stays: impl FnMut(&[u8], Option<&Bytes>) -> Result<bool, ViewError>,
    ) -> Result<(), ViewError> {
        let mut outcome = Ok(());
        self.spaces[space as usize].retain(|key, value| {
            let is_kept = stays(key, value.as_ref()).unwrap_or_else(|error| {
                outcome = Err(error);
                true
            });
            if !is_kept {
                self.bytes -= key.len() + value.as_ref().map_or(0, Bytes::len);
            }
            is_kept
        });
        outcome
    }

    pub fn is_empty(&self) -> bool {
        self.spaces.iter().all(BTreeMap::is_empty)
    }

    /// Returns the number of bytes of all keys and values that were ever set. This limits the size of a batch.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn into_writes(self) -> impl Iterator<Item = (Keyspace, Vec<u8>, Option<Bytes>)> {
        Keyspace::ALL
            .into_iter()
            .zip(self.spaces)
            .flat_map(|(space, rows)| {
                rows.into_iter()
                    .map(move |(key, value)| (space, key, value))
            })
    }
}

/// A state with a layer of writes over it.
#[derive(Clone, Copy)]
pub struct Layered<'a> {
    pub over: &'a Layer,
    pub under: &'a dyn Read,
}

impl<'a> Layered<'a> {
    /// Does the same as [`Read::scan`], but the rows outlive this value.
    fn rows(self, space: Keyspace, from: &[u8], to: &[u8]) -> Scan<'a> {
        if from >= to {
            return Box::new(std::iter::empty());
        }
        merged::scan(
            self.over.within(space, from, to),
            self.under.scan(space, from, to),
        )
    }
}

/// A state with writes that never reach its store.
pub(super) struct Uncommitted {
    pub(super) layer: Layer,
    pub(super) base: Snapshot,
}

impl Uncommitted {
    fn layered(&self) -> Layered<'_> {
        Layered {
            over: &self.layer,
            under: &self.base,
        }
    }
}

impl Read for Uncommitted {
    fn get(&self, space: Keyspace, key: &[u8]) -> Result<Option<Bytes>, ViewError> {
        self.layered().get(space, key)
    }

    fn scan<'a>(&'a self, space: Keyspace, from: &[u8], to: &[u8]) -> Scan<'a> {
        self.layered().rows(space, from, to)
    }

    fn last(
        &self,
        space: Keyspace,
        from: &[u8],
        to: &[u8],
    ) -> Result<Option<(Bytes, Bytes)>, ViewError> {
        self.layered().last(space, from, to)
    }
}

impl Read for Layered<'_> {
    fn get(&self, space: Keyspace, key: &[u8]) -> Result<Option<Bytes>, ViewError> {
        match self.over.written(space, key) {
            Some(value) => Ok(value.clone()),
            None => self.under.get(space, key),
        }
    }

    fn scan<'a>(&'a self, space: Keyspace, from: &[u8], to: &[u8]) -> Scan<'a> {
        self.rows(space, from, to)
    }

    fn last(
        &self,
        space: Keyspace,
        from: &[u8],
        to: &[u8],
    ) -> Result<Option<(Bytes, Bytes)>, ViewError> {
        let under = |to: &[u8]| match from < to {
            true => self.under.last(space, from, to),
            false => Ok(None),
        };
        merged::last(self.over.within(space, from, to).rev(), under, to)
    }
}
