//! Cuts a stream of bytes into extents of at most 8 MiB, and stores several of them at the same time. Zeros are not
//! sent.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use dfs_env::Task;
use dfs_rpc::trace::carried;
use dfs_wire::{Refusal, limits, v1};
use prost::Message;
use tokio::sync::OwnedSemaphorePermit;

use crate::checksum::Crc32c;
use crate::compressed::store_with;
use crate::extents::{Extents, Shared, stopped};
use crate::hole::{Part, ZEROS};
use crate::store_on::Cut;
use dfs_wire::crc32c::{combine, of_zeros};

const EXTENT_BYTES: u64 = limits::EXTENT_BYTES_MAX as u64;
/// The number of extents of one file in flight: enough to hide the latency of a store behind the next ones.
const IN_FLIGHT_MAX: usize = 4;
/// Smaller pieces are joined before they are sent: a message for each kilobyte would cost more than the bytes.
const SMALL_BYTES: usize = 64 << 10;

/// The number of a field and its length come before each reference in a record.
const FIELD_BYTES: usize = 2;

/// The parts of a file's content that its record holds.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Stored {
    pub size: u64,
    pub crc32c: u32,
    pub extents: Vec<v1::ExtentRef>,
}

/// Writes one file to units. If it is dropped before `finish`, the cluster deletes the stored extents when the
/// session ends.
pub struct Writer {
    shared: Arc<Shared>,
    redundancy: Option<v1::Redundancy>,
    codec: v1::Codec,
    /// Bytes that the caller has announced and for which no memory is reserved yet.
    announced: u64,
    filling: Option<Filling>,
    in_flight: VecDeque<Coming>,
    stored: Stored,
    references_bytes: usize,
}

/// The next part of the file.
enum Coming {
    Storing(Task<Result<v1::ExtentRef, Refusal>>),
    /// This many zeros.
    Hole(u64),
}

struct Filling {
    permit: OwnedSemaphorePermit,
    room: u64,
    parts: Vec<Bytes>,
    /// Small pieces that were joined.
    tail: BytesMut,
    length: u64,
    crc: Crc32c,
}

impl Extents {
    /// Begins to write a file. `size`: the expected length; it need not be right.
    pub fn writer(&self, size: Option<u64>, redundancy: Option<v1::Redundancy>) -> Writer {
        Writer {
            shared: self.shared.clone(),
            redundancy,
            codec: v1::Codec::None,
            announced: size.unwrap_or(u64::MAX),
            filling: None,
            in_flight: VecDeque::new(),
            stored: Stored::default(),
            references_bytes: 0,
        }
    }
}

impl Writer {
    /// Stores the extents compressed, except those that this would not make smaller. Only for clusters that use data
    /// format 8.
    pub fn compressed(mut self, codec: v1::Codec) -> Writer {
        self.codec = codec;
        self
    }

    /// Returns how many bytes the references to the extents that are stored so far take in a record.
    pub fn references_bytes(&self) -> usize {
        self.references_bytes
    }

    /// Returns the first extents and holes of the file, as far as they are known to be stored.
    pub fn stored_extents(&self) -> &[v1::ExtentRef] {
        &self.stored.extents
    }

    /// Takes the next bytes or the next hole. Waits while too many bytes are in flight (EXTENTS-W2).
    pub async fn push_part(&mut self, part: Part) -> Result<(), Refusal> {
        match part {
            _ if part.is_stored_as_hole() => self.leave_out(part.length()).await,
            Part::Bytes(bytes) => self.fill(bytes).await,
            Part::Hole(mut zeros) => {
                while zeros > 0 {
                    let next = zeros.min(ZEROS.len() as u64);
                    let bytes = Bytes::from_static(&ZEROS[..next as usize]);
                    self.fill(bytes).await?;
                    zeros -= next;
                }
                Ok(())
            }
        }
    }

    /// Takes the next bytes. Waits while too many bytes are in flight (EXTENTS-W2).
    pub async fn push(&mut self, bytes: Bytes) -> Result<(), Refusal> {
        self.push_part(Part::Bytes(bytes)).await
    }

    async fn fill(&mut self, mut bytes: Bytes) -> Result<(), Refusal> {
        while !bytes.is_empty() {
            let mut filling = match self.filling.take() {
                Some(filling) => filling,
                None => self.begin().await?,
            };
            filling.take(&mut bytes);
            if filling.room == 0 {
                self.send(filling).await?;
            } else {
                self.filling = Some(filling);
            }
        }
        Ok(())
    }

    /// Ends the current extent early if other writers need its memory. Call it while the source of the bytes pauses.
    pub async fn give_way(&mut self) -> Result<(), Refusal> {
        if !self.shared.is_write_budget_used_up() {
            return Ok(());
        }
        let unused = self.filling.as_ref().map_or(0, |filling| filling.room);
        self.announced = self.announced.saturating_add(unused);
        self.send_begun().await
    }

    /// Waits until everything is stored.
    pub async fn finish(mut self) -> Result<Stored, Refusal> {
        self.send_begun().await?;
        while !self.in_flight.is_empty() {
            self.join_first().await?;
        }
        Ok(std::mem::take(&mut self.stored))
    }

    async fn send_begun(&mut self) -> Result<(), Refusal> {
        match self.filling.take() {
            Some(filling) => self.send(filling).await,
            None => Ok(()),
        }
    }

    /// Adds a hole. The extent before it ends there.
    async fn leave_out(&mut self, zeros: u64) -> Result<(), Refusal> {
        self.send_begun().await?;
        self.announced = self.announced.saturating_sub(zeros);
        self.count(zeros, of_zeros(zeros));
        let mut left = zeros;
        if let Some(Coming::Hole(before)) = self.in_flight.back_mut() {
            let more = left.min(limits::HOLE_BYTES_MAX - *before);
            *before += more;
            left -= more;
        }
        while left > 0 {
            let hole = left.min(limits::HOLE_BYTES_MAX);
            self.in_flight.push_back(Coming::Hole(hole));
            left -= hole;
        }
        Ok(())
    }

    fn count(&mut self, length: u64, crc32c: u32) {
        self.stored.crc32c = combine(self.stored.crc32c, crc32c, length);
        self.stored.size += length;
    }

    /// Reserves memory for a whole extent before its first byte. A writer that waits for memory holds none except for
    /// extents in flight, so writers cannot wait for each other in a circle.
    async fn begin(&mut self) -> Result<Filling, Refusal> {
        let room = match self.announced {
            0 => EXTENT_BYTES, // the caller sent more than it announced
            announced => announced.min(EXTENT_BYTES),
        };
        self.announced = self.announced.saturating_sub(room);
        Ok(Filling {
            permit: self.shared.reserve(room).await?,
            room,
            parts: Vec::new(),
            tail: BytesMut::new(),
            length: 0,
            crc: Crc32c::default(),
        })
    }

    async fn send(&mut self, filling: Filling) -> Result<(), Refusal> {
        while self.in_flight.len() >= IN_FLIGHT_MAX {
            self.join_first().await?;
        }
        let (permit, cut) = filling.cut();
        self.count(cut.length.into(), cut.crc32c);
        let storing = carried(store_with(
            self.shared.clone(),
            cut,
            self.redundancy,
            self.codec,
        ));
        let storing = self.shared.env.spawn("store-extent", async move {
            let stored = storing.await;
            drop(permit);
            stored
        });
        self.in_flight.push_back(Coming::Storing(storing));
        Ok(())
    }

    async fn join_first(&mut self) -> Result<(), Refusal> {
        let extent = match self.in_flight.front_mut() {
            None => return Ok(()),
            Some(Coming::Hole(length)) => v1::ExtentRef {
                length: *length as u32,
                ..v1::ExtentRef::default()
            },
            Some(Coming::Storing(task)) => {
                let stored = task.await;
                stored.map_err(|_| stopped())??
            }
        };
        self.in_flight.pop_front();
        self.references_bytes += FIELD_BYTES + extent.encoded_len();
        self.stored.extents.push(extent);
        Ok(())
    }
}

impl Filling {
    fn take(&mut self, bytes: &mut Bytes) {
        let piece = bytes.split_to(bytes.len().min(self.room as usize));
        self.crc.update(&piece);
        self.room -= piece.len() as u64;
        self.length += piece.len() as u64;
        if piece.len() < SMALL_BYTES {
            self.join(&piece);
        } else {
            if !self.tail.is_empty() {
                self.parts.push(self.tail.split().freeze());
            }
            self.parts.push(piece);
        }
    }

    /// Copies a small piece into buffers of a fixed size. One that grows by doubling would stay half empty, and the
    /// budget counts only the bytes in it.
    fn join(&mut self, mut piece: &[u8]) {
        while !piece.is_empty() {
            if self.tail.capacity() == 0 {
                let coming = piece.len() + self.room as usize;
                self.tail = BytesMut::with_capacity(coming.min(SMALL_BYTES));
            }
            let free = self.tail.capacity() - self.tail.len();
            let (now, later) = piece.split_at(piece.len().min(free));
            self.tail.extend_from_slice(now);
            if now.len() == free {
                self.parts.push(std::mem::take(&mut self.tail).freeze());
            }
            piece = later;
        }
    }

    fn cut(mut self) -> (OwnedSemaphorePermit, Cut) {
        if !self.tail.is_empty() {
            self.parts.push(self.tail.freeze());
        }
        let cut = Cut {
            parts: self.parts,
            length: self.length as u32,
            crc32c: self.crc.value(),
        };
        (self.permit, cut)
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        for coming in &self.in_flight {
            if let Coming::Storing(task) = coming {
                task.abort();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::sync::Semaphore;

    #[test]
    fn small_pieces_take_no_more_memory_than_was_reserved() {
        let whole: Vec<u8> = (0..300_000_u32).map(|at| (at % 251) as u8).collect();
        let mut filling = Filling {
            permit: Arc::new(Semaphore::new(1)).try_acquire_owned().unwrap(),
            room: whole.len() as u64,
            parts: Vec::new(),
            tail: BytesMut::new(),
            length: 0,
            crc: Crc32c::default(),
        };
        for piece in whole.chunks(1000) {
            filling.take(&mut Bytes::copy_from_slice(piece));
        }
        let (_permit, cut) = filling.cut();
        assert!(cut.parts.concat() == whole);
        let capacity = |part: Bytes| part.try_into_mut().unwrap().capacity();
        let taken: usize = cut.parts.into_iter().map(capacity).sum();
        assert_eq!(taken, whole.len());
    }
}
