//! Reads single entries at any position, and verifies the checksum of each.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use dfs_keys::KeyRing;
use parking_lot::RwLock;
use zerocopy::FromBytes;

use crate::cipher::{ADDED_BYTES, Decrypter};
use crate::file::Live;
use crate::layout::{ENTRY_HEADER_BYTES, EntryHeader, is_appended};
use crate::scan::Scan;
use crate::walk::read_salvaging;
use crate::{Entry, Position};

/// The bytes read with the header of an entry of unknown length, so that small entries need only one read.
const GUESS_BYTES: usize = 4096;

/// The segments of a stream, shared by its writer and readers.
#[derive(Default)]
pub(crate) struct Stream {
    /// Sorted by base. The last one is being written.
    pub(crate) segments: Vec<Arc<Live>>,
    /// Everything below this position was released.
    pub(crate) kept_from: u64,
    /// Everything below this position is synced.
    pub(crate) end: u64,
    pub(crate) keys: Option<KeyRing>,
}

impl Stream {
    /// Returns the segment that contains a position, and the position at which its part of the stream ends.
    pub(crate) fn locate(&self, position: u64) -> Option<(Arc<Live>, u64)> {
        let after = self
            .segments
            .partition_point(|live| live.header.base.get() <= position);
        let live = self.segments.get(after.checked_sub(1)?)?;
        let limit = self
            .segments
            .get(after)
            .map_or(self.end, |next| next.header.base.get());
        Some((live.clone(), limit.min(self.end)))
    }
}

/// The reason why there is no entry to return. The four cases are never mixed.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error("released: the stream begins at {start}")]
    Trimmed { start: Position },
    #[error("not yet written: the stream ends at {end}")]
    NotYet { end: Position },
    #[error("corrupt at {at}: no intact entry begins here")]
    Corrupt { at: Position },
    #[error("reading a segment: {0}")]
    Io(#[from] io::Error),
}

/// Reads durable entries. Cloning is cheap. A reader can be used longer than the writer.
#[derive(Clone)]
pub struct Reader {
    pub(crate) stream: Arc<RwLock<Stream>>,
    pub(crate) entry_bytes_max: usize,
}

impl Reader {
    /// Returns the lowest position that is kept.
    pub fn start(&self) -> Position {
        Position(self.stream.read().kept_from)
    }

    /// Everything below the returned position is durable.
    pub fn end(&self) -> Position {
        Position(self.stream.read().end)
    }

    /// Reads the entry at a position that `append` or a scan has returned.
    pub async fn read(&self, at: Position) -> Result<Entry, ReadError> {
        self.read_sized(at, GUESS_BYTES - ENTRY_HEADER_BYTES).await
    }

    /// Like `read`, but needs only one read of the disk if the entry is not longer than `len`.
    pub async fn read_sized(&self, at: Position, len: usize) -> Result<Entry, ReadError> {
        let (live, limit) = self.locate(at)?;
        let keys = self.stream.read().keys.clone();
        let added = if keys.is_some() { ADDED_BYTES } else { 0 };
        let guess = len.min(self.entry_bytes_max) + added;
        let entry = match read_entry(&live, limit, at, guess).await? {
            Some(stored) => Decrypter::new(keys).decrypt(at.0, stored)?,
            None => None,
        };
        match entry {
            Some(entry) => Ok(entry),
            None => {
                self.locate(at)?; // the segment may have been released, and its file used again
                Err(ReadError::Corrupt { at })
            }
        }
    }

    pub(crate) fn locate(&self, at: Position) -> Result<(Arc<Live>, u64), ReadError> {
        let stream = self.stream.read();
        if at.0 < stream.kept_from {
            return Err(ReadError::Trimmed {
                start: Position(stream.kept_from),
            });
        }
        if at.0 >= stream.end {
            return Err(ReadError::NotYet {
                end: Position(stream.end),
            });
        }
        let found = stream.locate(at.0).filter(|(live, _)| at.0 < live.trusted);
        found.ok_or(ReadError::Corrupt { at })
    }

    /// Returns every entry from `from` (or from the start, if that is higher) up to the end at the time when the scan
    /// arrives there. Damage is reported at its place.
    pub fn scan(&self, from: Position) -> Scan {
        Scan::new(self.stream.clone(), from)
    }
}

async fn read_entry(
    live: &Live,
    limit: u64,
    at: Position,
    guess: usize,
) -> io::Result<Option<Entry>> {
    let offset = live.header.file_offset(at.0);
    let room = (limit - at.0) as usize;
    let mut bytes =
        read_salvaging(&*live.file, offset, room.min(ENTRY_HEADER_BYTES + guess)).await?;
    let Ok((header, _)) = EntryHeader::read_from_prefix(&bytes) else {
        return Ok(None);
    };
    let len = header.len.get() as usize;
    if !is_appended(header.kind) || ENTRY_HEADER_BYTES + len > room {
        return Ok(None);
    }
    if bytes.len() < ENTRY_HEADER_BYTES + len {
        let offset = offset + ENTRY_HEADER_BYTES as u64;
        bytes = read_salvaging(&*live.file, offset, len).await?;
    } else {
        bytes = bytes.slice(ENTRY_HEADER_BYTES..ENTRY_HEADER_BYTES + len);
    }
    Ok(entry_if_intact(&header, at.0, bytes))
}

pub(crate) fn entry_if_intact(header: &EntryHeader, at: u64, bytes: Bytes) -> Option<Entry> {
    header.is_of(at, &bytes).then_some(Entry {
        kind: header.kind,
        bytes,
    })
}
