//! Compares a copy on the disk with its checksums and with what the index says of it. Pure.

use dfs_keys::KeyRing;
use dfs_wire::limits::PART_BYTES_MAX;

use crate::extents::cipher::Envelope;
use crate::extents::index::{Entry, Id};
use crate::extents::layout::{BEGIN_BYTES, decode_begin, decode_tail, tail_bytes};
use crate::extents::sums::Sums;

/// Takes the bytes of a copy in parts, so that memory does not depend on its size. Only an encrypted copy is kept
/// whole, because its tags come last.
pub(super) struct Check {
    id: Id,
    entry: Entry,
    /// How much of the copy was read.
    read: u64,
    head: Vec<u8>,
    sums: Sums,
    tail: Vec<u8>,
    keys: Option<KeyRing>,
    encrypted: Vec<u8>,
}

impl Check {
    /// `keys`: those of its file.
    pub(super) fn new(id: Id, entry: Entry, keys: Option<KeyRing>) -> Check {
        Check {
            id,
            entry,
            read: 0,
            head: Vec::new(),
            sums: Sums::default(),
            tail: Vec::new(),
            keys,
            encrypted: Vec::new(),
        }
    }

    fn tail_at(&self) -> u64 {
        BEGIN_BYTES + u64::from(self.entry.length)
    }

    /// Returns the offset in the file and the length of the next part; `None`: all was read.
    pub(super) fn next(&self) -> Option<(u64, usize)> {
        let tail = tail_bytes(self.entry.length, self.entry.label_bytes);
        let left = self.tail_at() + tail as u64 - self.read;
        let len = left.min(PART_BYTES_MAX as u64) as usize;
        (len > 0).then_some((self.entry.offset() + self.read, len))
    }

    /// Takes the next part. Returns false if it is shorter than it should be.
    pub(super) fn take(&mut self, part: &[u8]) -> bool {
        let is_whole = self.next().is_some_and(|(_, len)| part.len() == len);
        let up_to = |end: u64| (end.saturating_sub(self.read) as usize).min(part.len());
        let (data, tail) = (up_to(BEGIN_BYTES), up_to(self.tail_at()));
        self.head.extend_from_slice(&part[..data]);
        match self.keys {
            Some(_) => self.encrypted.extend_from_slice(&part[data..tail]),
            None => self.sums.update(&part[data..tail]),
        }
        self.tail.extend_from_slice(&part[tail..]);
        self.read += part.len() as u64;
        is_whole
    }

    /// Returns the checksum of the data, or what is wrong with the copy.
    pub(super) fn finish(mut self, file_nonce: u64) -> Result<u32, &'static str> {
        let entry = &self.entry;
        let head = decode_begin(&self.head, file_nonce, entry.offset());
        let head = head.ok_or("its header is damaged")?;
        let placed = head.placed;
        let is_same = Entry::new(entry.file_no, &placed, entry.crc32c) == *entry;
        if head.is_void || Id::from(&placed) != self.id || !is_same {
            return Err("another extent is stored in its place");
        }
        let tail = decode_tail(&self.tail, &placed);
        let mut tail = tail.ok_or("its table of checksums is damaged")?;
        if let Some(keys) = &self.keys {
            let envelope = Envelope::open(keys, &placed, &tail).ok().flatten();
            let envelope = envelope.ok_or("its table of checksums is damaged")?;
            if !envelope.decrypt(0, &mut self.encrypted) {
                return Err("a block is damaged");
            }
            self.sums.update(&self.encrypted);
            tail = envelope.clear;
        }
        let (blocks, crc32c) = self.sums.finish();
        if blocks != tail.blocks {
            return Err("a block is damaged");
        }
        let is_expected = [0, crc32c].contains(&entry.crc32c); // 0: damage has hidden it
        match is_expected && crc32c == tail.data_crc32c {
            true => Ok(crc32c),
            false => Err("its contents do not match the checksum from when it was stored"),
        }
    }
}
