//! Encrypts and decrypts copies of extents. Pure, except for the choice of a new key.
//!
//! Each copy has a data key of its own. Its blocks keep their length and their place. Their tags, the real label and
//! the checksums of the clear data are in the *envelope*, which is stored in the place of the label. So the rest of
//! the layout stays the same, and its checksums, which cover the encrypted bytes, find a torn write without a key.

use bytes::Bytes;
use dfs_env::aligned_buffer;
use dfs_keys::{DataKey, KEY_NAME_BYTES, KeyError, KeyRing, TAG_BYTES};
use dfs_wire::frame::crc32c;
use dfs_wire::limits::{BLOCK_BYTES, is_long_extent};

use crate::extents::layout::{BEGIN_BYTES, Placed, Tail, blocks_of};

/// The nonce of the envelope. That of a block is its number.
const ENVELOPE_NUMBER: u64 = u64::MAX;
const CRC_BYTES: usize = 4;

/// Returns the bytes of an envelope between the name of the key and the label: the tags and the checksums.
fn table_bytes(length: u32) -> usize {
    blocks_of(length) * (TAG_BYTES + CRC_BYTES) + CRC_BYTES
}

/// Returns the length of the envelope of a copy: less than 7 KiB.
pub(crate) fn envelope_bytes(length: u32, label_bytes: u16) -> u16 {
    (KEY_NAME_BYTES + table_bytes(length) + TAG_BYTES) as u16 + label_bytes
}

/// An envelope opens only for the copy for which it was made.
fn bound_to(placed: &Placed) -> Vec<u8> {
    let (shard, length) = (u64::from(placed.shard), u64::from(placed.length));
    let numbers = [placed.session, placed.counter, shard, length];
    numbers.into_iter().flat_map(u64::to_le_bytes).collect()
}

/// Encrypts the data of one copy, which arrives in parts of any size.
pub(crate) struct Encrypter {
    key: DataKey,
    bound_to: Vec<u8>,
    /// Only long copies are written with direct I/O.
    is_long: bool,
    /// The bytes that have not arrived yet.
    left: usize,
    /// The beginning of a block that is not complete yet.
    pending: Vec<u8>,
    tags: Vec<u8>,
    /// The checksums of the encrypted blocks.
    blocks: Vec<u32>,
}

impl Encrypter {
    pub(crate) fn new(keys: &KeyRing, placed: &Placed) -> Encrypter {
        Encrypter {
            key: keys.new_data_key(),
            bound_to: bound_to(placed),
            is_long: is_long_extent(placed.length),
            left: placed.length as usize,
            pending: Vec::new(),
            tags: Vec::new(),
            blocks: Vec::new(),
        }
    }

    /// Returns the blocks that are complete with this part, encrypted. The parts must not exceed the copy.
    pub(crate) fn encrypt(&mut self, part: &[u8]) -> Bytes {
        self.left -= part.len();
        let len = self.pending.len() + part.len();
        let complete = match self.left {
            0 => len,
            _ => len - len % BLOCK_BYTES,
        };
        if complete == 0 {
            self.pending.extend_from_slice(part);
            return Bytes::new();
        }
        let mut ready = match self.is_long {
            true => aligned_buffer(BEGIN_BYTES, complete + TAG_BYTES),
            false => Vec::with_capacity(complete + TAG_BYTES),
        };
        let start = ready.len();
        let (mut blocks, rest) = part.split_at(complete - self.pending.len());
        let mut begun = std::mem::take(&mut self.pending);
        if !begun.is_empty() {
            let (missing, others) = blocks.split_at(blocks.len().min(BLOCK_BYTES - begun.len()));
            begun.extend_from_slice(missing);
            self.encrypt_block(&begun, &mut ready);
            blocks = others;
        }
        for block in blocks.chunks(BLOCK_BYTES) {
            self.encrypt_block(block, &mut ready);
        }
        rest.clone_into(&mut begun);
        self.pending = begun;
        Bytes::from(ready).slice(start..)
    }

    fn encrypt_block(&mut self, block: &[u8], ready: &mut Vec<u8>) {
        let (number, start) = (self.blocks.len() as u64, ready.len());
        self.key.encrypt_into(number, &[], block, ready);
        self.tags.extend(ready.drain(start + block.len()..));
        self.blocks.push(crc32c(&ready[start..]));
    }

    /// Returns the tail to store. `clear`: the one that the copy would have without encryption.
    pub(crate) fn finish(self, clear: &Tail) -> Tail {
        let sums = clear.blocks.iter().chain([&clear.data_crc32c]);
        let sums: Vec<u8> = sums.flat_map(|crc| crc.to_le_bytes()).collect();
        let parts: [&[u8]; 3] = [&self.tags, &sums, &clear.label];
        let envelope = self.key.seal(ENVELOPE_NUMBER, &self.bound_to, &parts);
        Tail {
            label: envelope.into(),
            blocks: self.blocks,
            data_crc32c: 0,
        }
    }
}

/// An envelope that was opened.
pub(crate) struct Envelope {
    /// The tail that the copy would have without encryption.
    pub(crate) clear: Tail,
    key: DataKey,
    tags: Bytes,
}

impl Envelope {
    /// Opens the envelope in an intact tail. Returns `None` if it was changed, which is damage.
    pub(crate) fn open(
        keys: &KeyRing,
        placed: &Placed,
        stored: &Tail,
    ) -> Result<Option<Envelope>, KeyError> {
        let key = keys.data_key(&stored.label)?;
        let plain = key.open(ENVELOPE_NUMBER, &bound_to(placed), &stored.label);
        Ok(plain.and_then(|plain| Envelope::decode(key, plain.into(), placed.length)))
    }

    fn decode(key: DataKey, mut plain: Bytes, length: u32) -> Option<Envelope> {
        if plain.len() < table_bytes(length) {
            return None;
        }
        let label = plain.split_off(table_bytes(length));
        let tags = plain.split_to(blocks_of(length) * TAG_BYTES);
        let (sums, _) = plain.as_chunks::<CRC_BYTES>();
        let mut blocks: Vec<u32> = sums.iter().copied().map(u32::from_le_bytes).collect();
        let data_crc32c = blocks.pop()?;
        let clear = Tail {
            label,
            blocks,
            data_crc32c,
        };
        Some(Envelope { clear, key, tags })
    }

    /// Decrypts whole blocks in place, from the block `first` on. Returns false if one of them is damaged.
    #[must_use]
    pub(crate) fn decrypt(&self, first: usize, data: &mut [u8]) -> bool {
        let mut blocks = (first..).zip(data.chunks_mut(BLOCK_BYTES));
        blocks.all(|(number, block)| {
            let tag = self.tags.get(number * TAG_BYTES..(number + 1) * TAG_BYTES);
            tag.is_some_and(|tag| self.key.decrypt(number as u64, &[], block, tag))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dfs_keys::Secret;

    #[test]
    fn parts_of_any_size_give_the_same_blocks_back_and_only_at_their_place() {
        let keys = KeyRing::new(Secret::random());
        let data: Vec<u8> = (0..2 * BLOCK_BYTES + 5).map(|i| (i / 7) as u8).collect();
        let placed = Placed {
            length: data.len() as u32,
            ..Placed::default()
        };
        let clear = Tail {
            label: Bytes::from_static(b"label"),
            blocks: data.chunks(BLOCK_BYTES).map(crc32c).collect(),
            data_crc32c: crc32c(&data),
        };
        for size in [4095, BLOCK_BYTES, BLOCK_BYTES + 1, data.len()] {
            let mut encrypter = Encrypter::new(&keys, &placed);
            let parts = data.chunks(size).map(|part| encrypter.encrypt(part));
            let mut stored = parts.collect::<Vec<Bytes>>().concat();
            let tail = encrypter.finish(&clear);
            let expected = envelope_bytes(placed.length, 5);
            assert_eq!(tail.label.len(), usize::from(expected));
            let other = Placed { shard: 1, ..placed };
            assert!(Envelope::open(&keys, &other, &tail).unwrap().is_none());
            let envelope = Envelope::open(&keys, &placed, &tail).unwrap().unwrap();
            assert_eq!(envelope.clear, clear);
            assert!(!envelope.decrypt(1, &mut stored.clone()[..BLOCK_BYTES]));
            assert!(envelope.decrypt(0, &mut stored) && stored == data);
        }
    }
}
