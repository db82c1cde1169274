//! The bytes of every file of an archive: a header, and blocks with checksums (FORMAT.md). This module does no I/O.
use std::ops::Range;

use bytes::{BufMut, Bytes};
use dfs_keys::Secret;
use xxhash_rust::xxh3::{xxh3_64, xxh3_128, xxh3_128_with_seed};

const MAGIC: &[u8; 8] = b"dfs-arch";
const VERSION: u32 = 1;
/// The length of the header without the name and the checksum.
const FIELDS_BYTES: usize = 42;
const LENGTH_BYTES: usize = 4;
const SUM_BYTES: usize = 16;

/// The reason why a file cannot be read.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Flaw {
    /// Says what is wrong, and where.
    Damage(String),
    /// The file has this version of the format.
    Newer(u32),
}

/// The beginning of a file. It is never encrypted.
#[derive(Debug)]
pub(crate) struct Header {
    pub(crate) archive: u128,
    /// The id of the part of the lineage that the writer's log was in.
    pub(crate) lineage: u64,
    blocks: u32,
    name: Bytes,
}

/// A file to write.
pub(crate) struct Encoded {
    pub(crate) parts: Vec<Bytes>,
    /// The place of each block, with its length and its checksum.
    pub(crate) spans: Vec<Range<u32>>,
}

/// A verified block.
pub(crate) struct Block {
    pub(crate) offset: usize,
    /// The offset after its checksum.
    pub(crate) end: usize,
    pub(crate) bytes: Bytes,
}

/// Binds files to one archive, and encrypts them if there is a key.
#[derive(Clone)]
pub(crate) struct Envelope {
    pub(crate) archive: u128,
    pub(crate) key: Option<Secret>,
}

fn damage(why: impl Into<String>) -> Flaw {
    Flaw::Damage(why.into())
}

fn array<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..)?.first_chunk().copied()
}

impl Header {
    pub(crate) fn parse(file: &Bytes) -> Result<Header, Flaw> {
        if !file.starts_with(MAGIC) {
            return Err(damage(
                "at offset 0, it does not begin like a file of an archive",
            ));
        }
        let fields = || {
            let end = FIELDS_BYTES + usize::from(u16::from_le_bytes(array(file, 40)?));
            if u128::from_le_bytes(array(file, end)?) != xxh3_128(&file[..end]) {
                return None;
            }
            let header = Header {
                archive: u128::from_le_bytes(array(file, 12)?),
                lineage: u64::from_le_bytes(array(file, 28)?),
                blocks: u32::from_le_bytes(array(file, 36)?),
                name: file.slice(FIELDS_BYTES..end),
            };
            Some((u32::from_le_bytes(array(file, 8)?), header))
        };
        match fields() {
            Some((VERSION, header)) => Ok(header),
            Some((version, _)) => Err(Flaw::Newer(version)),
            None => Err(damage("at offset 0, its header has a wrong checksum")),
        }
    }
}

impl Envelope {
    pub(crate) fn encode(&self, name: &str, lineage: u64, blocks: Vec<Bytes>) -> Encoded {
        let mut header = MAGIC.to_vec();
        header.put_u32_le(VERSION);
        header.put_u128_le(self.archive);
        header.put_u64_le(lineage);
        header.put_u32_le(blocks.len() as u32);
        header.put_u16_le(name.len() as u16);
        header.put_slice(name.as_bytes());
        let sum = xxh3_128(&header);
        header.put_u128_le(sum);
        let (mut offset, key) = (header.len(), self.key_of(name));
        let (mut parts, mut spans) = (vec![Bytes::from(header)], Vec::new());
        for block in blocks {
            let place = self.place(name, offset);
            let stored = match &key {
                Some(key) => Bytes::from(key.seal(&block, &place)),
                None => block,
            };
            let sum = xxh3_128_with_seed(&stored, xxh3_64(&place));
            let end = offset + LENGTH_BYTES + stored.len() + SUM_BYTES;
            parts.push(Bytes::copy_from_slice(&(stored.len() as u32).to_le_bytes()));
            parts.extend([stored, Bytes::copy_from_slice(&sum.to_le_bytes())]);
            spans.push(offset as u32..end as u32);
            offset = end;
        }
        Encoded { parts, spans }
    }

    /// Verifies every byte of a file, and returns its blocks.
    pub(crate) fn decode(&self, name: &str, file: &Bytes) -> Result<Vec<Block>, Flaw> {
        let header = Header::parse(file)?;
        if header.archive != self.archive {
            return Err(damage("it belongs to another archive"));
        }
        if header.name != name.as_bytes() {
            let own = String::from_utf8_lossy(&header.name);
            return Err(damage(format!("it was written as {own}")));
        }
        let (mut offset, mut blocks) = (FIELDS_BYTES + name.len() + SUM_BYTES, Vec::new());
        for _ in 0..header.blocks {
            let block = self.block(name, offset, &file.slice(offset..))?;
            offset = block.end;
            blocks.push(block);
        }
        match offset == file.len() {
            true => Ok(blocks),
            false => Err(damage(format!(
                "at offset {offset}, it has bytes after its end"
            ))),
        }
    }

    /// Verifies one block. `rest` has the bytes of the file from `offset` on, and may end after the block.
    pub(crate) fn block(&self, name: &str, offset: usize, rest: &Bytes) -> Result<Block, Flaw> {
        let cut = || {
            damage(format!(
                "at offset {offset}, a block is cut off or has a wrong length"
            ))
        };
        let end = LENGTH_BYTES + u32::from_le_bytes(array(rest, 0).ok_or_else(cut)?) as usize;
        let sum = u128::from_le_bytes(array(rest, end).ok_or_else(cut)?);
        let (stored, place) = (rest.slice(LENGTH_BYTES..end), self.place(name, offset));
        let length = end + SUM_BYTES;
        let wrong = |how: &str| {
            damage(format!(
                "at offset {offset}, a block of {length} bytes {how}"
            ))
        };
        if sum != xxh3_128_with_seed(&stored, xxh3_64(&place)) {
            return Err(wrong("has a wrong checksum"));
        }
        let bytes = match self.key_of(name) {
            Some(key) => key.open(&stored, &place).map(Bytes::from),
            None => Some(stored),
        };
        Ok(Block {
            offset,
            end: offset + length,
            bytes: bytes.ok_or_else(|| wrong("cannot be decrypted"))?,
        })
    }

    fn key_of(&self, name: &str) -> Option<Secret> {
        self.key
            .as_ref()
            .map(|key| key.derive("file", name.as_bytes()))
    }

    /// A block is valid only at its own place, so a ranged read needs no header.
    fn place(&self, name: &str, offset: usize) -> Vec<u8> {
        let (archive, offset) = (self.archive.to_le_bytes(), (offset as u64).to_le_bytes());
        [&archive[..], &offset[..], name.as_bytes()].concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOLDEN: &str = "6466732d61726368010000000500000000000000000000000000000007000000000000000200000005006c6f672f31\
        1ab4855f4a89fcf22f31ea1c186f3b77\
        030000006f6e65f20788f9594d1d5405563b9a93334fc3\
        060000007365636f6e6498ed1d50704c0222b3a471a3decf5681";

    fn file(envelope: &Envelope) -> Vec<u8> {
        let blocks = vec![Bytes::from_static(b"one"), Bytes::from_static(b"second")];
        envelope.encode("log/1", 7, blocks).parts.concat()
    }

    fn plain(archive: u128) -> Envelope {
        Envelope { archive, key: None }
    }

    #[test]
    fn the_bytes_of_version_1_never_change() {
        assert_eq!(dfs_env::hex::encode(&file(&plain(5))), GOLDEN);
    }

    #[test]
    fn every_flipped_bit_and_every_cut_is_found() {
        for key in [None, Some(Secret::random())] {
            let envelope = Envelope { archive: 5, key };
            let file = file(&envelope);
            let decoded = |bytes: Vec<u8>| envelope.decode("log/1", &Bytes::from(bytes));
            assert_eq!(decoded(file.clone()).unwrap()[1].bytes, "second");
            let is_clear = file.windows(6).any(|it| it == b"second");
            assert_eq!(is_clear, envelope.key.is_none());
            for bit in 0..file.len() * 8 {
                let mut changed = file.clone();
                changed[bit / 8] ^= 1 << (bit % 8);
                for bytes in [changed, file[..bit / 8].to_vec()] {
                    let flaw = decoded(bytes).err();
                    assert!(
                        matches!(&flaw, Some(Flaw::Damage(why)) if why.contains("offset")),
                        "{bit}"
                    );
                }
            }
            assert!(decoded([&file[..], &[0][..]].concat()).is_err());
        }
    }

    #[test]
    fn a_file_is_valid_only_under_its_name_in_its_archive() {
        let file = Bytes::from(file(&plain(5)));
        let swapped = plain(5).decode("log/2", &file).err();
        assert_eq!(swapped, Some(damage("it was written as log/1")));
        let foreign = plain(6).decode("log/1", &file).err();
        assert_eq!(foreign, Some(damage("it belongs to another archive")));
    }
}
