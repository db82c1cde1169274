//! Load: sends the checksums of all blocks, and then whole blocks. Each block is verified before it is sent.

use std::io;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use dfs_env::{DiskFailure, DiskFile};
use dfs_rpc::metrics::Tally;
use dfs_rpc::roles::Answers;
use dfs_wire::frame::crc32c;
use dfs_wire::limits::{BLOCK_BYTES, PART_BYTES_MAX, is_long_extent};
use dfs_wire::v1::load_part::Part;
use dfs_wire::{Code, Refusal, v1};
use futures::{StreamExt, TryStreamExt, stream};

use crate::extents::assemble::Encoded;
use crate::extents::cipher::Envelope;
use crate::extents::direct_io::DirectIo;
use crate::extents::index::{Id, Index, name};
use crate::extents::layout::{BEGIN_BYTES, Placed};
use crate::extents::open::{read_data, read_tail};
use crate::extents::store::Extents;
use crate::extents::waiting::Waiting;

const BLOCKS_PER_PART: usize = PART_BYTES_MAX / BLOCK_BYTES;

/// The part of an extent that is still to be sent.
struct Reading {
    id: Id,
    file: Arc<dyn DiskFile>,
    file_no: u32,
    /// The offset of the data in the file.
    data_at: u64,
    blocks: Vec<u32>,
    next_block: usize,
    end_block: usize,
    length: u32,
    label: Bytes,
    /// All data, if it was read together with the checksums.
    data: Option<Bytes>,
    /// Set if the copy is encrypted.
    envelope: Option<Box<Envelope>>,
}

/// Shared by all loads of a unit.
#[derive(Clone)]
pub(crate) struct Loads {
    pub(crate) index: Index,
    pub(crate) waiting: Waiting,
    pub(crate) direct_io: Arc<DirectIo>,
    pub(crate) bytes: Arc<Tally>,
    /// The number of damaged copies that were found because somebody could not read them.
    pub(crate) found_damaged: Arc<Tally>,
}

impl Extents {
    pub(crate) async fn load(
        &self,
        request: v1::LoadRequest,
    ) -> Result<Answers<v1::LoadPart>, Refusal> {
        let mut id = Id::of(request.extent, request.shard, request.group)?;
        if !request.only_of_group {
            id = self.index.resolve(id);
        }
        let reading = self.noted(id, self.open_extent(id, Some(&request)).await)?;
        let (header, reading) = reading.narrow(&request)?;
        let first = stream::once(async move { Ok(part(Part::Header(header))) });
        let loads = self.loads.clone();
        let data = stream::try_unfold((reading, loads), |(mut reading, loads)| async move {
            let data = reading.next(&loads).await;
            let data = data.map_err(|refusal| {
                loads.note(reading.id, &refusal);
                // The extent may have been deleted during the read.
                loads.index.find(reading.id).err().unwrap_or(refusal)
            })?;
            loads.bytes.add(data.as_ref().map_or(0, Bytes::len) as u64);
            let reading = (reading, loads);
            Ok(data.map(|data| (part(Part::Data(data)), reading)))
        });
        Ok(first.chain(data).boxed())
    }

    /// Returns all bytes of a whole copy.
    pub(crate) async fn load_whole(&self, id: Id) -> Result<Bytes, Refusal> {
        let request = v1::LoadRequest {
            extent: Some(id.extent()),
            group: id.group,
            ..v1::LoadRequest::default()
        };
        let mut parts = self.load(request).await?;
        let mut whole = BytesMut::new();
        while let Some(part) = parts.try_next().await? {
            match part.part {
                Some(Part::Header(header)) => whole.reserve(header.data_length as usize),
                Some(Part::Data(data)) => whole.extend_from_slice(&data),
                None => {}
            }
        }
        Ok(whole.freeze())
    }

    /// Reads the label beside a shard, which describes the extent and its group.
    pub(crate) async fn encoded(&self, shard: Id) -> Result<Encoded, Refusal> {
        let entry = self.index.find(shard)?;
        let reading = self.noted(shard, self.open_extent(shard, None).await)?;
        let encoded = Encoded::of(shard, entry.generation, reading.label);
        encoded.ok_or_else(|| corrupt(shard, "its label was written by a newer build"))
    }

    /// Notes the damage if the read has failed.
    fn noted<T>(&self, id: Id, read: Result<T, Refusal>) -> Result<T, Refusal> {
        read.inspect_err(|refusal| self.loads.note(id, refusal))
    }

    /// `request`: the range that is going to be read; `None` if only the label is needed.
    async fn open_extent(
        &self,
        id: Id,
        request: Option<&v1::LoadRequest>,
    ) -> Result<Reading, Refusal> {
        let entry = self.index.find(id)?;
        let found = self.files.lock().get(&entry.file_no).cloned();
        let Some(found) = found else {
            return Err(corrupt(id, "its file is missing"));
        };
        let placed = Placed {
            file_nonce: found.file_nonce,
            offset: entry.offset(),
            session: id.session,
            counter: id.counter,
            length: entry.length,
            shard: id.shard,
            label_bytes: entry.label_bytes,
            ..Placed::default()
        };
        let is_short = request.is_some_and(|request| is_one_part(request, entry.length));
        let waits = self.loads.waiting.begin();
        let together = match is_short {
            true => read_data(&*found.file, &placed).await,
            false => None,
        };
        let (data, tail) = match together {
            Some((data, tail)) => (Some(data), Ok(Some(tail))),
            // After a failure, this says which of the two is damaged.
            None => (None, read_tail(&*found.file, &placed).await),
        };
        drop(waits);
        let tail = tail.map_err(|e| self.loads.refused(id, entry.file_no, entry.offset(), &e))?;
        let tail = tail.ok_or_else(|| corrupt(id, "its table of checksums is damaged"))?;
        let envelope = match &found.keys {
            // The start has found the keys of all copies, so an unknown one is damage here.
            Some(keys) => match Envelope::open(keys, &placed, &tail) {
                Ok(Some(envelope)) => Some(Box::new(envelope)),
                _ => return Err(corrupt(id, "its table of checksums is damaged")),
            },
            None => None,
        };
        let tail = envelope.as_ref().map_or(tail, |it| it.clear.clone());
        Ok(Reading {
            id,
            file: found.file,
            file_no: entry.file_no,
            data_at: entry.offset() + BEGIN_BYTES,
            next_block: 0,
            end_block: tail.blocks.len(),
            blocks: tail.blocks,
            length: entry.length,
            label: tail.label,
            data,
            envelope,
        })
    }
}

impl Reading {
    /// Keeps only the blocks that hold the requested range.
    fn narrow(mut self, request: &v1::LoadRequest) -> Result<(v1::LoadHeader, Self), Refusal> {
        if request.offset >= self.length {
            let why = format!("it has {} bytes, none at {}", self.length, request.offset);
            return Err(Refusal::new(Code::Invalid, name(self.id), why));
        }
        let left = self.length - request.offset;
        let asked = if request.length == 0 {
            left
        } else {
            request.length.min(left)
        };
        self.next_block = request.offset as usize / BLOCK_BYTES;
        self.end_block = (request.offset as usize + asked as usize).div_ceil(BLOCK_BYTES);
        let data_offset = (self.next_block * BLOCK_BYTES) as u32;
        let end = (self.end_block * BLOCK_BYTES).min(self.length as usize) as u32;
        let header = v1::LoadHeader {
            extent_length: self.length,
            data_offset,
            data_length: end - data_offset,
            block_crc32c: self.blocks.clone(),
            block_bytes: BLOCK_BYTES as u32,
            label: self.label.clone(),
        };
        Ok((header, self))
    }

    async fn next(&mut self, loads: &Loads) -> Result<Option<Bytes>, Refusal> {
        if self.next_block >= self.end_block {
            return Ok(None);
        }
        let first = self.next_block;
        self.next_block = (first + BLOCKS_PER_PART).min(self.end_block);
        let (start, end) = (first * BLOCK_BYTES, self.next_block * BLOCK_BYTES);
        let end = end.min(self.length as usize);
        let at = self.data_at + start as u64;
        let data = match self.data.take() {
            Some(data) => data,
            None => {
                let waits = loads.waiting.begin();
                let (len, is_long) = (end - start, is_long_extent(self.length));
                let read = match is_long && loads.direct_io.bypasses(self.file_no, at, len) {
                    true => self.file.read_direct(at, len).await,
                    false => self.file.read_at(at, len).await,
                };
                drop(waits);
                read.map_err(|e| loads.refused(self.id, self.file_no, at, &e))?
            }
        };
        match self.verified(first, data) {
            Some(data) if data.len() == end - start => Ok(Some(data)),
            _ => Err(corrupt(self.id, "a block is damaged")),
        }
    }

    /// Returns the blocks from the block `first` on in clear, if all of them are intact.
    fn verified(&self, first: usize, data: Bytes) -> Option<Bytes> {
        if let Some(envelope) = &self.envelope {
            let mut data = BytesMut::from(data);
            return envelope.decrypt(first, &mut data).then(|| data.freeze());
        }
        let mut blocks = data.chunks(BLOCK_BYTES).zip(self.blocks.get(first..)?);
        let is_intact = blocks.all(|(block, crc)| crc32c(block) == *crc);
        is_intact.then_some(data)
    }
}

/// Returns whether the request needs all blocks of an extent, and one part can hold them.
fn is_one_part(request: &v1::LoadRequest, length: u32) -> bool {
    let end = match request.length {
        0 => length,
        asked => request.offset.saturating_add(asked),
    };
    let last_block = (length - 1) as usize / BLOCK_BYTES * BLOCK_BYTES;
    (request.offset as usize) < BLOCK_BYTES
        && end as usize > last_block
        && length as usize <= PART_BYTES_MAX
}

fn part(part: Part) -> v1::LoadPart {
    v1::LoadPart { part: Some(part) }
}

/// LOG-U7: damage must never be reported as "absent".
fn corrupt(id: Id, why: &str) -> Refusal {
    tracing::warn!(extent = name(id), why, "an extent cannot be read");
    Refusal::new(Code::Corrupt, name(id), why)
}

impl Loads {
    /// Lets the unit read the copy again if a reader has met damage (`scrub/examine.rs`).
    fn note(&self, id: Id, refusal: &Refusal) {
        if refusal.code() == Code::Corrupt {
            self.index.suspect(id);
        }
    }

    /// Describes a failed read. Only errors about the device or the contents say that the copy is damaged.
    fn refused(&self, id: Id, file_no: u32, offset: u64, e: &io::Error) -> Refusal {
        let why = format!("the disk cannot read it: {e}");
        match DiskFailure::of(e) {
            DiskFailure::Unreadable => {
                self.index.read_refused(file_no, offset, e);
                corrupt(id, &why)
            }
            DiskFailure::Damaged => corrupt(id, &why),
            DiskFailure::Full | DiskFailure::Refused(_) | DiskFailure::Unavailable => {
                Refusal::new(Code::Unavailable, name(id), why)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{BLOCK_BYTES, PART_BYTES_MAX, is_one_part, v1};

    #[test]
    fn only_short_extents_that_are_needed_whole_are_read_at_once() {
        let (block, part) = (BLOCK_BYTES as u32, PART_BYTES_MAX as u32);
        let is_one_part = |offset, length, extent_bytes| {
            let request = v1::LoadRequest {
                offset,
                length,
                ..v1::LoadRequest::default()
            };
            is_one_part(&request, extent_bytes)
        };
        assert!(is_one_part(0, 0, 1) && is_one_part(0, 0, part) && !is_one_part(0, 0, part + 1));
        // A unit always reads whole blocks.
        assert!(is_one_part(block - 1, 1, block) && is_one_part(1, block, block + 1));
        assert!(!is_one_part(0, block, block + 1) && !is_one_part(block, 1, block + 1));
    }
}
