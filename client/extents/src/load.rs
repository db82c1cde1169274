//! Loads one piece of an extent from one member, and checks every byte of it (EXTENTS-R1).
//!
//! A unit checks each block before it sends it, and notes damage of its own copy. So bytes that arrive with a wrong
//! checksum were damaged on the way.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use bytes::Bytes;
use dfs_rpc::caller::Caller;
use dfs_rpc::trace::{Span, Who};
use dfs_wire::{Code, Refusal, limits, v1};
use futures::StreamExt;

use crate::extents::Shared;
use dfs_wire::crc32c::{combine, crc32c};

/// A part of a copy of an extent: `length` bytes from `offset`.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Piece {
    pub(crate) extent: v1::ExtentRef,
    pub(crate) offset: u32,
    pub(crate) length: u32,
    /// 0: the piece belongs to the whole extent. Otherwise it belongs to the shard with this number, counted from 1:
    /// `extent.stored_length` is the length of the shard, and no record has its checksum.
    pub(crate) shard: u32,
    /// Lets this client load the extent; empty if it needs none.
    pub(crate) capability: Bytes,
}

/// The answer of a member.
pub(crate) struct Loaded {
    pub(crate) bytes: Vec<Bytes>,
    /// The label that is stored with a shard; empty for a whole copy.
    pub(crate) label: Bytes,
}

/// Counts the messages of a load: its request, the header and the data. Clones share the count.
#[derive(Clone, Default)]
pub(crate) struct Arrived(Arc<AtomicU32>);

impl Arrived {
    /// The request is not sent yet, because earlier loads fill the window of the unit.
    pub(crate) fn is_queued(&self) -> bool {
        self.0.load(Ordering::Relaxed) == 0
    }

    /// The header has come, so the unit runs and has found the extent.
    pub(crate) fn has_begun(&self) -> bool {
        self.0.load(Ordering::Relaxed) > 1
    }

    pub(crate) fn data_parts(&self) -> u32 {
        self.0.load(Ordering::Relaxed).saturating_sub(2)
    }

    fn count(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

impl Piece {
    pub(crate) fn name(&self) -> String {
        let id = self.extent.extent.unwrap_or_default();
        let extent = format!(
            "extent {}/{} of group {}",
            id.session, id.counter, self.extent.group
        );
        match self.shard {
            0 => extent,
            shard => format!("shard {shard} of {extent}"),
        }
    }

    pub(crate) fn corrupt(&self, unit_id: u64, why: &str) -> Refusal {
        Refusal::new(Code::Corrupt, self.name(), format!("unit {unit_id}: {why}"))
    }
}

/// Loads exactly the bytes of `piece` from this member. `late`: another unit that has not answered in time.
pub(crate) async fn load_from(
    shared: &Shared,
    member: &v1::UnitRef,
    piece: &Piece,
    late: Option<u64>,
    arrived: Arrived,
) -> Result<Loaded, Refusal> {
    let span = Span::here(&shared.env, "extents.load", Who::CLIENT)
        .with("unit", member.unit_id)
        .with("group", piece.extent.group)
        .with("bytes", piece.length);
    if let Some(late) = late {
        span.set("late_unit", late);
    }
    span.waits_for(|| format!("unit {}", member.unit_id));
    span.covers(load_at(shared, member, piece, late, arrived))
        .await
}

async fn load_at(
    shared: &Shared,
    member: &v1::UnitRef,
    piece: &Piece,
    late: Option<u64>,
    arrived: Arrived,
) -> Result<Loaded, Refusal> {
    let mut load = shared.health.begin(member.unit_id, piece.length);
    let request = v1::LoadRequest {
        unit_id: member.unit_id,
        extent: piece.extent.extent,
        offset: piece.offset,
        length: piece.length,
        shard: piece.shard,
        group: piece.extent.group,
        late_unit_id: late.unwrap_or_default(),
        only_of_group: false,
        capability: piece.capability.clone(),
    };
    let begun = async {
        shared
            .unit(member)
            .await?
            .load(Caller::own(), request)
            .await
    };
    let silent = || Refusal::new(Code::Unavailable, piece.name(), "a unit does not answer");
    let transfer = shared.loads.begin(member.unit_id, piece.length).await;
    let transfer = transfer.ok_or_else(silent)?;
    load.sent();
    arrived.count();
    let mut parts = transfer.watch(begun).await.ok_or_else(silent)??;
    let mut checked = Checked::new(piece, member.unit_id);
    while !checked.is_complete() {
        match transfer.watch(parts.next()).await.ok_or_else(silent)? {
            Some(part) => checked.take(part?)?,
            None => {
                let why = format!("unit {} ended its answer early", member.unit_id);
                return Err(Refusal::new(Code::Unavailable, piece.name(), why));
            }
        }
        arrived.count();
        if !checked.bytes.is_empty() {
            transfer.progress.note();
        }
    }
    transfer.complete();
    load.answered();
    Ok(Loaded {
        bytes: checked.bytes,
        label: checked.header.unwrap_or_default().label,
    })
}

/// Checks the answer while it arrives: first the checksums of all blocks, then the blocks.
struct Checked<'a> {
    piece: &'a Piece,
    unit_id: u64,
    header: Option<v1::LoadHeader>,
    /// The offset in the extent of the next byte to arrive.
    at: u64,
    bytes: Vec<Bytes>,
}

impl<'a> Checked<'a> {
    fn new(piece: &'a Piece, unit_id: u64) -> Self {
        Checked {
            piece,
            unit_id,
            header: None,
            at: 0,
            bytes: Vec::new(),
        }
    }

    fn is_complete(&self) -> bool {
        self.header.is_some() && self.at >= self.end()
    }

    fn end(&self) -> u64 {
        u64::from(self.piece.offset) + u64::from(self.piece.length)
    }

    fn take(&mut self, part: v1::LoadPart) -> Result<(), Refusal> {
        match part.part {
            Some(v1::load_part::Part::Header(header)) if self.header.is_none() => {
                self.check_header(&header)?;
                self.at = header.data_offset.into();
                self.header = Some(header);
                Ok(())
            }
            Some(v1::load_part::Part::Data(data)) if self.header.is_some() => self.take_data(data),
            _ => Err(self.piece.corrupt(self.unit_id, "parts out of order")),
        }
    }

    fn check_header(&self, header: &v1::LoadHeader) -> Result<(), Refusal> {
        let extent = &self.piece.extent;
        let corrupt = |why| Err(self.piece.corrupt(self.unit_id, why));
        let block = header.block_bytes;
        if header.extent_length != extent.stored_length {
            return corrupt("the extent has another length than the record says");
        }
        let blocks = header.block_crc32c.len() as u32;
        if !(512..=limits::PART_BYTES_MAX as u32).contains(&block)
            || blocks != extent.stored_length.div_ceil(block)
        {
            return corrupt("the number of blocks does not match its length");
        }
        if !header.data_offset.is_multiple_of(block) || header.data_offset > self.piece.offset {
            return corrupt("the answer does not begin at the requested place");
        }
        let mut all = 0;
        for (index, crc) in (0u32..).zip(&header.block_crc32c) {
            let bytes = block.min(extent.stored_length - index * block);
            all = combine(all, *crc, bytes.into());
        }
        if self.piece.shard == 0 && all != extent.crc32c {
            return corrupt("its checksums do not match the one in the file's record");
        }
        Ok(())
    }

    fn take_data(&mut self, data: Bytes) -> Result<(), Refusal> {
        let corrupt = |why| Err(self.piece.corrupt(self.unit_id, why));
        let Some(header) = &self.header else {
            return corrupt("data before its header");
        };
        let block = u64::from(header.block_bytes);
        if !self.at.is_multiple_of(block) || data.is_empty() {
            return corrupt("a part is not made of whole blocks");
        }
        let length = u64::from(header.extent_length);
        let first = (self.at / block) as usize;
        for (index, bytes) in (first..).zip(data.chunks(block as usize)) {
            let whole = (index as u64 * block + bytes.len() as u64).min(length);
            let expected = block.min(length.saturating_sub(index as u64 * block));
            if bytes.len() as u64 != expected || whole > length {
                return corrupt("a part is not made of whole blocks");
            }
            if header.block_crc32c.get(index).copied() != Some(crc32c(bytes)) {
                return corrupt("the checksum of a block does not match");
            }
        }
        let from = u64::from(self.piece.offset)
            .saturating_sub(self.at)
            .min(data.len() as u64);
        let to = self.end().saturating_sub(self.at).min(data.len() as u64);
        self.at += data.len() as u64;
        if from < to {
            self.bytes.push(data.slice(from as usize..to as usize));
        }
        Ok(())
    }
}
