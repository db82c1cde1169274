//! Collects the writes of one file until they are stored.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use dfs_fs::{Part, Writes};

/// The memory that a write takes besides its bytes.
const PIECE_BYTES: u64 = 96;

/// Attributes that are stored together with the bytes.
#[derive(Clone, Copy, Default)]
pub(crate) struct Pending {
    pub(crate) mtime_ns: Option<i64>,
    pub(crate) atime_ns: Option<i64>,
    pub(crate) mode: Option<u32>,
    pub(crate) ctime_ns: i64,
}

impl Pending {
    fn at(now_ns: i64) -> Pending {
        Pending {
            mtime_ns: Some(now_ns),
            ctime_ns: now_ns,
            ..Pending::default()
        }
    }

    fn over(self, older: Pending) -> Pending {
        Pending {
            mtime_ns: self.mtime_ns.or(older.mtime_ns),
            atime_ns: self.atime_ns.or(older.atime_ns),
            mode: self.mode.or(older.mode),
            ctime_ns: self.ctime_ns.max(older.ctime_ns),
        }
    }
}

/// Writes that are stored together: first the ranges, then the appended bytes.
#[derive(Default)]
struct Batch {
    /// By their offsets, without overlaps.
    ranges: BTreeMap<u64, Bytes>,
    appended: Vec<Bytes>,
    appended_bytes: u64,
    /// The file has at least this size afterwards.
    size: u64,
    /// The memory in use. A piece that was overwritten in part keeps all of its memory, so nothing is subtracted.
    weight: u64,
    pending: Pending,
}

fn end_of(offset: u64, bytes: &Bytes) -> u64 {
    offset + bytes.len() as u64
}

impl Batch {
    /// Returns the pieces that have bytes in the range, from the last to the first.
    fn touching(&self, range: Range<u64>) -> Vec<(u64, Bytes)> {
        let before_end = self.ranges.range(..range.end).rev();
        let touching = before_end.take_while(|(at, bytes)| end_of(**at, bytes) > range.start);
        touching.map(|(at, bytes)| (*at, bytes.clone())).collect()
    }

    fn erase(&mut self, range: Range<u64>) {
        for (offset, bytes) in self.touching(range.clone()) {
            self.ranges.remove(&offset);
            if offset < range.start {
                let head = bytes.slice(..(range.start - offset) as usize);
                self.ranges.insert(offset, head);
            }
            if end_of(offset, &bytes) > range.end {
                let tail = bytes.slice((range.end - offset) as usize..);
                self.ranges.insert(range.end, tail);
            }
        }
    }

    fn end_of_ranges(&self) -> u64 {
        let last = self.ranges.last_key_value();
        last.map_or(0, |(offset, bytes)| end_of(*offset, bytes))
    }

    fn add(&mut self, bytes: &Bytes, end: u64, now_ns: i64) {
        self.size = self.size.max(end);
        self.weight += bytes.len() as u64 + PIECE_BYTES;
        self.pending = Pending::at(now_ns).over(self.pending);
    }
}

/// The unsaved bytes for one read.
pub(crate) struct Overlay {
    range: Range<u64>,
    /// Later pieces replace earlier ones.
    pieces: Vec<(u64, Bytes)>,
    size: u64,
}

impl Overlay {
    /// Returns what the reader gets. `stored` is the range as the cluster has it, with or without these pieces.
    pub(crate) fn over(self, stored: Bytes) -> Bytes {
        let Range { start, end } = self.range;
        let length = end.min(self.size).saturating_sub(start) as usize;
        if self.pieces.is_empty() && length <= stored.len() {
            return stored;
        }
        let mut read = stored.to_vec();
        read.resize(length.max(stored.len()), 0);
        for (offset, bytes) in self.pieces {
            let (from, until) = (offset.max(start), end_of(offset, &bytes).min(end));
            let part = &bytes[(from - offset) as usize..(until - offset) as usize];
            read[(from - start) as usize..(until - start) as usize].copy_from_slice(part);
        }
        read.into()
    }
}

#[derive(Default)]
pub(crate) struct Unsaved {
    /// The batch that is being stored, or whose store has failed.
    sent: Option<Batch>,
    open: Batch,
}

impl Unsaved {
    fn batches(&self) -> impl Iterator<Item = &Batch> {
        self.sent.iter().chain([&self.open])
    }

    pub(crate) fn weight(&self) -> u64 {
        self.batches().map(|batch| batch.weight).sum()
    }

    /// Returns the memory of the writes that no store has taken yet.
    pub(crate) fn open_weight(&self) -> u64 {
        self.open.weight
    }

    pub(crate) fn has_sent(&self) -> bool {
        self.sent.is_some()
    }

    /// Returns whether there are bytes whose offsets only the cluster knows. They are stored before a read or a cut.
    pub(crate) fn has_appended(&self) -> bool {
        self.batches().any(|batch| !batch.appended.is_empty())
    }

    /// Returns false if appended bytes have to be stored before a write at an offset.
    pub(crate) fn takes_ranges(&self) -> bool {
        self.open.appended.is_empty()
    }

    pub(crate) fn size(&self, stored: u64) -> u64 {
        // The stored file may have grown since these bytes were appended.
        let least = stored + self.open.appended_bytes;
        self.batches().map(|it| it.size).fold(least, u64::max)
    }

    pub(crate) fn pending(&self) -> Pending {
        let sent = self.sent.as_ref().map(|batch| batch.pending);
        self.open.pending.over(sent.unwrap_or_default())
    }

    /// The bytes must not be empty.
    pub(crate) fn write(&mut self, offset: u64, bytes: Bytes, now_ns: i64) {
        assert!(self.takes_ranges(), "the write would overtake an append");
        let end = end_of(offset, &bytes);
        self.open.erase(offset..end);
        self.open.add(&bytes, end, now_ns);
        self.open.ranges.insert(offset, bytes);
    }

    /// `size` is the result of [`Unsaved::size`].
    pub(crate) fn append(&mut self, size: u64, bytes: Bytes, now_ns: i64) {
        self.open.add(&bytes, end_of(size, &bytes), now_ns);
        self.open.appended_bytes += bytes.len() as u64;
        self.open.appended.push(bytes);
    }

    /// Returns false, and changes nothing, if there are no bytes with which the attributes could be stored.
    pub(crate) fn set(&mut self, pending: Pending) -> bool {
        if self.open.weight > 0 {
            self.open.pending = pending.over(self.open.pending);
        }
        self.open.weight > 0
    }

    /// Drops the bytes beyond a size to which the stored file was cut.
    pub(crate) fn cut(&mut self, size: u64, now_ns: i64) {
        for batch in self.sent.iter_mut().chain([&mut self.open]) {
            batch.erase(size..u64::MAX);
            batch.size = batch.size.min(size);
            if batch.weight > 0 {
                batch.pending = Pending::at(now_ns).over(batch.pending);
            }
        }
    }

    pub(crate) fn overlay(&self, range: Range<u64>) -> Overlay {
        let pieces = self.batches().flat_map(|it| it.touching(range.clone()));
        Overlay {
            pieces: pieces.collect(),
            size: self.batches().map(Batch::end_of_ranges).fold(0, u64::max),
            range,
        }
    }

    /// Returns the writes to store: those of a failed store, or else the open ones. They stay until [`Unsaved::stored`].
    pub(crate) fn begin_store(&mut self) -> Option<Writes> {
        if self.sent.is_none() && self.open.weight > 0 {
            self.sent = Some(std::mem::take(&mut self.open));
        }
        let batch = self.sent.as_ref()?;
        let ranges = batch.ranges.iter();
        let ranges = ranges.map(|(offset, bytes)| (*offset, Part::Bytes(bytes.clone())));
        Some(Writes {
            ranges: ranges.collect(),
            appended: batch.appended.concat().into(),
            min_size: 0,
            mtime_ns: batch.pending.mtime_ns,
            atime_ns: batch.pending.atime_ns,
            mode: batch.pending.mode,
        })
    }

    /// Returns the attributes that were stored.
    pub(crate) fn stored(&mut self) -> Pending {
        self.sent.take().map(|it| it.pending).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{ProptestConfig, proptest};
    use proptest::test_runner::RngSeed;

    use super::*;

    fn put(file: &mut Vec<u8>, offset: usize, bytes: &[u8]) {
        file.resize(file.len().max(offset + bytes.len()), 0);
        file[offset..offset + bytes.len()].copy_from_slice(bytes);
    }

    /// Stores one batch.
    fn store(unsaved: &mut Unsaved, stored: &mut Vec<u8>) {
        let writes = unsaved.begin_store().unwrap_or_default();
        let mut end = 0;
        for (offset, part) in writes.ranges {
            assert!(offset >= end && part.length() > 0);
            end = offset + part.length();
            if let Part::Bytes(bytes) = part {
                put(stored, offset as usize, &bytes);
            }
        }
        stored.extend_from_slice(&writes.appended);
        unsaved.stored();
    }

    fn check(steps: &[(u8, usize, usize)]) {
        let (mut unsaved, mut stored, mut model) = (Unsaved::default(), Vec::new(), Vec::new());
        for (number, &(kind, at, length)) in steps.iter().enumerate() {
            let bytes: Bytes = (0..length).map(|it| (it + 31 * number) as u8).collect();
            while unsaved.has_appended() && kind > 3 || !unsaved.takes_ranges() && kind == 3 {
                store(&mut unsaved, &mut stored);
            }
            match kind {
                0 => {
                    model.extend_from_slice(&bytes);
                    unsaved.append(unsaved.size(stored.len() as u64), bytes, 0);
                }
                1 => store(&mut unsaved, &mut stored),
                // This store fails.
                2 => drop(unsaved.begin_store()),
                3..=6 => {
                    put(&mut model, at, &bytes);
                    unsaved.write(at as u64, bytes, 0);
                }
                7 => {
                    model.resize(at, 0);
                    stored.resize(at, 0);
                    unsaved.cut(at as u64, 0);
                }
                _ => {
                    let part = |it: &[u8]| it.iter().skip(at).take(length).copied().collect();
                    let overlay = unsaved.overlay(at as u64..(at + length) as u64);
                    let (there, expected): (Bytes, Bytes) = (part(&stored), part(&model));
                    assert_eq!(overlay.over(there), expected);
                }
            }
            assert_eq!(unsaved.size(stored.len() as u64), model.len() as u64);
        }
        while unsaved.weight() > 0 {
            store(&mut unsaved, &mut stored);
        }
        assert_eq!(stored, model);
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]
        #[test]
        fn reads_and_stores_give_the_bytes_of_a_plain_file(
            steps in proptest::collection::vec((0..10u8, 0..80usize, 1..40usize), 0..60),
        ) {
            check(&steps);
        }
    }

    #[test]
    fn appended_bytes_follow_a_file_that_has_grown() {
        let mut unsaved = Unsaved::default();
        unsaved.append(10, Bytes::from_static(b"abc"), 0);
        assert_eq!((unsaved.size(10), unsaved.size(100)), (13, 103));
    }

    #[test]
    fn attributes_wait_only_with_bytes_and_a_later_write_sets_the_time() {
        let mut unsaved = Unsaved::default();
        let set = Pending {
            mode: Some(0o400),
            ..Pending::at(5)
        };
        assert!(!unsaved.set(set));
        unsaved.write(0, Bytes::from_static(b"a"), 1);
        assert!(unsaved.set(set));
        assert_eq!(unsaved.pending().mtime_ns, Some(5));
        unsaved.write(1, Bytes::from_static(b"b"), 7);
        let writes = unsaved.begin_store().unwrap();
        assert_eq!((writes.mtime_ns, writes.mode), (Some(7), Some(0o400)));
    }
}
