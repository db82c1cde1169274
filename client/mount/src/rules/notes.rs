//! Encodes the notes that a mount process leaves with its keeper. The keeper needs to know only their keys, so it can keep
//! the notes of newer builds.
//!
//! A frame is its length (4 bytes), and then changes that take effect together. A change is a kind (1 byte), an id (8), the
//! length of the value (4) and the value. Numbers are little-endian.

use std::collections::BTreeMap;

/// Replaces the length of the value in a deletion.
const DELETED: u32 = u32::MAX;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Key {
    pub(crate) kind: u8,
    pub(crate) id: u64,
}

/// The changes for one frame.
#[derive(Default)]
pub(crate) struct Batch(Vec<u8>);

impl Batch {
    /// Sets a note, or deletes it if there is no value.
    pub(crate) fn set(&mut self, key: Key, value: Option<&[u8]>) {
        if self.0.is_empty() {
            self.0.extend([0; 4]);
        }
        let length = value.map_or(DELETED, |value| value.len() as u32);
        self.0.push(key.kind);
        self.0.extend(key.id.to_le_bytes());
        self.0.extend(length.to_le_bytes());
        self.0.extend_from_slice(value.unwrap_or_default());
    }

    /// Returns no bytes if there are no changes.
    pub(crate) fn take_frame(&mut self) -> Vec<u8> {
        let mut frame = std::mem::take(&mut self.0);
        if let Some((length, changes)) = frame.split_first_chunk_mut::<4>() {
            *length = (changes.len() as u32).to_le_bytes();
        }
        frame
    }
}

#[derive(Debug, Default, PartialEq)]
pub(crate) struct Notes(BTreeMap<Key, Box<[u8]>>);

impl Notes {
    pub(crate) fn get(&self, key: Key) -> Option<&[u8]> {
        self.0.get(&key).map(|value| &**value)
    }

    pub(crate) fn set(&mut self, key: Key, value: Option<&[u8]>) {
        match value {
            Some(value) => self.0.insert(key, value.into()),
            None => self.0.remove(&key),
        };
    }

    /// Returns the notes of one kind, with their ids.
    pub(crate) fn of_kind(&self, kind: u8) -> impl Iterator<Item = (u64, &[u8])> {
        let notes = self
            .0
            .range(Key { kind, id: 0 }..=Key { kind, id: u64::MAX });
        notes.map(|(key, value)| (key.id, &**value))
    }

    /// Applies the whole frames at the beginning of the bytes, and returns their length.
    pub(crate) fn apply(&mut self, bytes: &[u8]) -> usize {
        let mut left = bytes;
        while let Some((length, rest)) = left.split_first_chunk::<4>()
            && let Some((mut frame, rest)) = rest.split_at_checked(length_of(length))
        {
            while let Some(after) = self.apply_change(frame) {
                frame = after;
            }
            left = rest;
        }
        bytes.len() - left.len()
    }

    /// Returns the bytes after the change.
    fn apply_change<'a>(&mut self, bytes: &'a [u8]) -> Option<&'a [u8]> {
        let (kind, rest) = bytes.split_first()?;
        let (id, rest) = rest.split_first_chunk::<8>()?;
        let (length, rest) = rest.split_first_chunk::<4>()?;
        let (kind, id) = (*kind, u64::from_le_bytes(*id));
        if *length == DELETED.to_le_bytes() {
            self.set(Key { kind, id }, None);
            return Some(rest);
        }
        let (value, rest) = rest.split_at_checked(length_of(length))?;
        self.set(Key { kind, id }, Some(value));
        Some(rest)
    }

    /// Returns one frame with all notes.
    pub(crate) fn frame(&self) -> Vec<u8> {
        let mut batch = Batch::default();
        for (key, value) in &self.0 {
            batch.set(*key, Some(&**value));
        }
        batch.take_frame()
    }
}

pub(crate) fn length_of(bytes: &[u8; 4]) -> usize {
    u32::from_le_bytes(*bytes) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: Key = Key { kind: 3, id: 258 };
    const B: Key = Key { kind: 4, id: 1 };

    #[test]
    fn a_frame_has_these_bytes_in_every_build() {
        let mut batch = Batch::default();
        batch.set(A, Some(&b"x"[..]));
        batch.set(B, None);
        let set = [3, 2, 1, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, b'x'];
        let deleted = [4, 1, 0, 0, 0, 0, 0, 0, 0, 255, 255, 255, 255];
        let frame = [&[27, 0, 0, 0][..], &set[..], &deleted[..]].concat();
        assert_eq!(batch.take_frame(), frame);
        assert!(batch.take_frame().is_empty());
    }

    #[test]
    fn a_frame_that_a_kill_has_cut_changes_nothing() {
        let mut batch = Batch::default();
        batch.set(A, Some(&b"old"[..]));
        let first = batch.take_frame();
        batch.set(A, None);
        batch.set(B, Some(&b""[..]));
        let both = [first.clone(), batch.take_frame()].concat();
        for end in first.len()..both.len() {
            let mut notes = Notes::default();
            assert_eq!(notes.apply(&both[..end]), first.len());
            assert_eq!((notes.get(A), notes.get(B)), (Some(&b"old"[..]), None));
        }
        let (mut notes, mut copy) = (Notes::default(), Notes::default());
        assert_eq!(notes.apply(&both), both.len());
        assert_eq!(notes.of_kind(A.kind).count(), 0);
        assert_eq!(notes.get(B), Some(&b""[..]));
        copy.apply(&notes.frame());
        assert_eq!(copy, notes);
    }
}
