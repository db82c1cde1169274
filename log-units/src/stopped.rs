//! Reads frames and extents from the directories of stopped units. Changes nothing there.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use dfs_env::{Disk, DiskFile};
use dfs_extents::coding::{Scheme, Stripes, restore};
use dfs_keys::KeyRing;
use dfs_segment::{Position, Reader};
use dfs_wire::frame::{Frame, crc32c};
use dfs_wire::limits::BLOCK_BYTES;
use dfs_wire::{Code, Refusal, v1};
use prost::Message;

use crate::extents::cipher::Envelope;
use crate::extents::layout::Placed;
use crate::extents::open::{look_at_files, read_data};
use crate::log::stream::RecoverError;
use crate::survey::examine;
use crate::unit::Unit;

/// The stamps and the frames of one unit.
pub struct StoppedLog {
    reader: Reader,
    state: Unit,
    _disk: Arc<dyn Disk>,
}

impl StoppedLog {
    /// Reads the disk of a unit's log once. `keys`: its ring, if it has one.
    ///
    /// # Errors
    /// As [`crate::survey()`].
    pub async fn open(
        disk: Arc<dyn Disk>,
        keys: Option<KeyRing>,
    ) -> Result<StoppedLog, RecoverError> {
        let (_, reader, state) = examine(&*disk, keys).await?;
        Ok(StoppedLog {
            reader,
            state,
            _disk: disk,
        })
    }

    /// Returns the first run that this unit has stamped and that ends above `lsn`. It has no chain.
    pub fn run_from(&self, lsn: u64) -> Option<v1::StampedRun> {
        let run = self.state.run_from(lsn)?;
        Some(v1::StampedRun {
            lane: run.lane,
            from_idx: run.from_idx,
            to_idx: run.end_idx(),
            first_lsn: run.first_lsn,
            cut_seq: run.cut_seq,
            log_time_us: run.log_time_us,
            ..v1::StampedRun::default()
        })
    }

    /// Returns the frame that has this record of a lane, if it is intact here. The stamp may be on another unit, because
    /// a place in a lane never has other bytes (LOG-I1).
    pub async fn frame(&self, lane: u64, idx: u64) -> Option<Frame> {
        let held = self.state.lane(lane)?.frame_holding(idx)?;
        let position = Position(held.position()?);
        let entry = self.reader.read_sized(position, held.len() as usize).await;
        let frame = Frame::parse(entry.ok()?.bytes).ok()?;
        (frame.chain_after() == held.chain_after()).then_some(frame)
    }
}

/// The copies and shards of all units that were added.
#[derive(Default)]
pub struct StoppedExtents {
    files: Vec<ExtentFile>,
    /// By session and counter, each with the index of its file.
    copies: BTreeMap<(u64, u64), Vec<(usize, Placed)>>,
    disks: Vec<Arc<dyn Disk>>,
}

struct ExtentFile {
    file: Arc<dyn DiskFile>,
    keys: Option<KeyRing>,
}

impl StoppedExtents {
    /// Adds the disk with the extents of a unit. `keys`: its ring, if it has one.
    ///
    /// # Errors
    /// If the disk cannot be listed, or a key is missing. Damage is no error.
    pub async fn add(&mut self, disk: Arc<dyn Disk>, keys: Option<KeyRing>) -> io::Result<()> {
        let found = look_at_files(&*disk, keys.as_ref()).await?;
        for looked in found {
            for placed in looked.copies {
                let copies = self.copies.entry((placed.session, placed.counter));
                copies.or_default().push((self.files.len(), placed));
            }
            let (file, keys) = (looked.file, looked.keys);
            self.files.push(ExtentFile { file, keys });
        }
        self.disks.push(disk);
        Ok(())
    }

    /// Returns all stored bytes of an extent, from an intact copy or from enough intact shards of any one group.
    ///
    /// # Errors
    /// LOST if there are neither.
    pub async fn load(&self, extent: &v1::ExtentRef) -> Result<Bytes, Refusal> {
        let id = extent.extent.unwrap_or_default();
        let copies = self.copies.get(&(id.session, id.counter));
        let mut groups: BTreeMap<u64, BTreeMap<u32, Bytes>> = BTreeMap::new();
        for (file, placed) in copies.map_or(&[][..], Vec::as_slice) {
            let Some((bytes, label)) = self.files[*file].read(placed).await else {
                continue;
            };
            let whole = match u32::from(placed.shard).checked_sub(1) {
                None => Some(bytes),
                Some(index) => {
                    let shards = groups.entry(placed.group).or_default();
                    shards.insert(index, bytes);
                    assemble(&label, shards)
                }
            };
            if let Some(whole) = whole.filter(|whole| extent.check_stored(whole).is_ok()) {
                return Ok(whole);
            }
        }
        let what = format!("extent {}/{}", id.session, id.counter);
        let why = "the directories have neither an intact copy nor enough intact shards";
        Err(Refusal::new(Code::Lost, what, why))
    }
}

impl ExtentFile {
    /// Returns the clear bytes and the label of a copy, if it is intact.
    async fn read(&self, placed: &Placed) -> Option<(Bytes, Bytes)> {
        let (data, tail) = read_data(&*self.file, placed).await?;
        if let Some(keys) = &self.keys {
            let envelope = Envelope::open(keys, placed, &tail).ok()??;
            let mut data = BytesMut::from(data);
            let is_intact = envelope.decrypt(0, &mut data);
            return is_intact.then(|| (data.freeze(), envelope.clear.label.clone()));
        }
        let mut blocks = data.chunks(BLOCK_BYTES).zip(&tail.blocks);
        let is_intact = blocks.all(|(block, crc)| crc32c(block) == *crc);
        is_intact.then_some((data, tail.label))
    }
}

/// Returns the extent that these shards encode, if they are enough. `shards` has them by their index, from 0.
fn assemble(label: &[u8], shards: &BTreeMap<u32, Bytes>) -> Option<Bytes> {
    let label = v1::ShardLabel::decode(label).ok()?;
    let scheme = Scheme::new(label.data, label.parity).ok()?;
    let restored = restore(scheme, shards).ok()?;
    let stripes = Stripes::new(scheme, label.extent_length);
    let mut whole = BytesMut::with_capacity(label.extent_length as usize);
    for index in 0..stripes.cells() {
        let cell = stripes.cell(index);
        let shard = shards.get(&cell.shard).or(restored.get(&cell.shard))?;
        let offset = cell.offset as usize;
        whole.extend_from_slice(shard.get(offset..offset + cell.length as usize)?);
    }
    Some(whole.freeze())
}
