//! Reads whole extents from the units of a group, if this unit holds only a shard.
//!
//! Newer clients know about shards and ask for these. Clients of older releases ask any unit of a group for the whole
//! extent, and this file builds it. The label beside the shard says where the others were when it was made, and units are
//! asked for those that have moved since (`shard_search.rs`). So no block map is needed.
//!
//! It also decompresses extents for clients that do not know their codec. These ask for a marked id, which materializers
//! give to them (`dfs_wire::compression`). Nothing else here knows which extents are compressed.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::{Bytes, BytesMut};
use dfs_env::Env;
use dfs_extents::coding::{Scheme, encode};
use dfs_extents::compression::decompress;
use dfs_extents::{Extents as Reader, ExtentsConfig, Placer, Recent};
use dfs_rpc::roles::{Answers, Connector};
use dfs_wire::frame::crc32c;
use dfs_wire::limits::{BLOCK_BYTES, PART_BYTES_MAX};
use dfs_wire::v1::load_part::Part;
use dfs_wire::v1::redundancy::Rule;
use dfs_wire::{Code, Refusal, v1};
use futures::TryStreamExt;
use futures::future::join_all;
use parking_lot::Mutex;
use prost::Message;

use crate::extents::decoded::Decoded;
use crate::extents::index::{Id, name};
use crate::extents::load_slots::LoadSlots;
use crate::extents::shard_search::ShardSearch;
use crate::extents::store::Extents;
use crate::extents::sums::Sums;

/// The time for an answer. Released clients abandon a unit that has sent nothing for five seconds.
const ANSWER_WAIT: Duration = Duration::from_secs(4);
/// If a unit sends nothing for this time, the others are used.
const PEER_WAIT: Duration = Duration::from_secs(2);
/// The number of groups whose units are remembered, the last ones that were read. Far fewer are read at the same
/// time.
const GROUPS_MAX: usize = 1024;

pub(crate) struct Assembling {
    env: Env,
    reader: Reader,
    groups: Arc<Labelled>,
    turns: LoadSlots,
    decoded: Decoded,
}

/// An extent as its group stores it.
#[derive(Clone)]
pub(crate) struct Encoded {
    pub(crate) group: v1::Group,
    pub(crate) extent: v1::ExtentRef,
}

impl Assembling {
    pub(crate) fn new(env: &Env, connector: &Arc<dyn Connector>) -> Assembling {
        let groups = Arc::new(Labelled {
            search: ShardSearch::new(env, connector),
            connector: connector.clone(),
            known: Mutex::new(Recent::new(GROUPS_MAX)),
        });
        let config = ExtentsConfig {
            part_timeout: PEER_WAIT,
            timeout: ANSWER_WAIT,
            ..ExtentsConfig::default()
        };
        Assembling {
            env: env.clone(),
            reader: Reader::new(env.clone(), connector.clone(), groups.clone(), config),
            groups,
            turns: LoadSlots::new(env),
            decoded: Decoded::default(),
        }
    }

    /// Answers like a unit that holds the whole extent. `shard` is held here.
    pub(crate) async fn load(
        &self,
        extents: &Extents,
        shard: Id,
        request: v1::LoadRequest,
    ) -> Result<Answers<v1::LoadPart>, Refusal> {
        let encoded = extents.encoded(shard).await?;
        let what = name(shard.whole());
        let turn = self.turns.take(&what).await?;
        let whole = self.read(encoded).await?;
        let parts = parts(shard.whole(), &whole, Bytes::new(), &request)?;
        Ok(self.turns.send(turn, parts, what))
    }

    /// Answers like a unit that holds this extent without compression: whole, or as the shard that the client asks for.
    pub(crate) async fn load_decompressed(
        &self,
        extents: &Extents,
        id: Id,
        request: v1::LoadRequest,
    ) -> Result<Answers<v1::LoadPart>, Refusal> {
        let what = name(id.whole());
        let held = match id.shard {
            0 => None,
            _ => Some(extents.encoded(extents.index.resolve(id)).await?),
        };
        let shard = extents.index.only_shard(id);
        // Decoded bytes may be left of an extent that was deleted since, or whose copy here is damaged.
        let source = shard.unwrap_or_else(|| extents.index.resolve(id.whole()));
        let copy = extents.index.find(source)?;
        let mut turn = None;
        let decoding = async {
            turn = Some(self.turns.take(&what).await?);
            let stored = match shard {
                Some(shard) => self.read(extents.encoded(shard).await?).await?,
                // While the extent moves to another group, this unit may also have a whole copy.
                None => extents.load_whole(id).await?,
            };
            let whole = self.env.blocking(move || decompress(&stored)).await;
            whole.map_err(|why| Refusal::new(Code::Corrupt, &what, why))
        };
        let whole = self.decoded.get((id.extent(), copy), decoding).await?;
        let turn = match turn {
            Some(turn) => turn,
            None => self.turns.take(&what).await?,
        };
        let (bytes, label) = match held {
            None => (whole, Bytes::new()),
            Some(held) => {
                let making = move || shard_of(&held, whole, id.shard);
                self.env.blocking(making).await?
            }
        };
        let parts = parts(id.whole(), &bytes, label, &request)?;
        Ok(self.turns.send(turn, parts, what))
    }

    /// Returns all bytes of an extent, verified.
    pub(crate) async fn read(&self, encoded: Encoded) -> Result<Bytes, Refusal> {
        let length = encoded.extent.length.into();
        self.groups.learn(encoded.clone());
        let reading = self.reader.read(&[encoded.extent], 0..length);
        let parts: Vec<Bytes> = reading.try_collect().await?;
        let mut whole = BytesMut::with_capacity(encoded.extent.length as usize);
        parts.iter().for_each(|part| whole.extend_from_slice(part));
        Ok(whole.freeze())
    }
}

/// Makes one shard of these bytes, encoded like an extent of the same group, and the label that belongs to the shard.
fn shard_of(like: &Encoded, whole: Bytes, shard: u16) -> Result<(Bytes, Bytes), Refusal> {
    let scheme = like.scheme()?;
    let encoded = encode(scheme, std::slice::from_ref(&whole))?;
    let Some(made) = encoded.shards.get(shard as usize - 1) else {
        let why = "its group has fewer shards";
        return Err(Refusal::new(Code::Invalid, format!("shard {shard}"), why));
    };
    let label = v1::ShardLabel {
        data: scheme.data(),
        parity: scheme.parity(),
        extent_length: whole.len() as u32,
        crc32c: crc32c(&whole),
        cell_crc32c: encoded.cells,
        unit_ids: like.group.unit_ids.clone(),
    };
    Ok((made.parts.concat().into(), label.encode_to_vec().into()))
}

/// Returns the header with the checksums of all blocks, and the blocks that hold the range.
fn parts(
    id: Id,
    whole: &Bytes,
    label: Bytes,
    request: &v1::LoadRequest,
) -> Result<Vec<v1::LoadPart>, Refusal> {
    let offset = request.offset as usize;
    if offset >= whole.len() {
        let why = format!("it has {} bytes, none at {offset}", whole.len());
        return Err(Refusal::new(Code::Invalid, name(id), why));
    }
    let end = match request.length {
        0 => whole.len(),
        length => whole.len().min(offset + length as usize),
    };
    let (from, to) = (
        offset / BLOCK_BYTES * BLOCK_BYTES,
        end.next_multiple_of(BLOCK_BYTES).min(whole.len()),
    );
    let mut sums = Sums::default();
    sums.update(whole);
    let header = v1::LoadHeader {
        extent_length: whole.len() as u32,
        data_offset: from as u32,
        data_length: (to - from) as u32,
        block_crc32c: sums.finish().0,
        block_bytes: BLOCK_BYTES as u32,
        label,
    };
    let data = (from..to).step_by(PART_BYTES_MAX);
    let data = data.map(|at| Part::Data(whole.slice(at..to.min(at + PART_BYTES_MAX))));
    let parts = [Part::Header(header)].into_iter().chain(data);
    Ok(parts
        .map(|part| v1::LoadPart { part: Some(part) })
        .collect())
}

impl Encoded {
    pub(crate) fn scheme(&self) -> Result<Scheme, Refusal> {
        Scheme::of(&self.group)?.ok_or_else(only_reads)
    }

    /// Reads the description of the extent from the label beside a shard.
    pub(crate) fn of(shard: Id, generation: u32, label: Bytes) -> Option<Encoded> {
        let label = v1::ShardLabel::decode(label).ok()?;
        let rule = Rule::Rs(v1::ReedSolomon {
            data: label.data,
            parity: label.parity,
        });
        Some(Encoded {
            group: v1::Group {
                group: shard.group,
                generation,
                redundancy: Some(v1::Redundancy { rule: Some(rule) }),
                unit_ids: label.unit_ids,
                ..v1::Group::default()
            },
            extent: v1::ExtentRef {
                extent: Some(shard.extent()),
                group: shard.group,
                generation,
                stored_length: label.extent_length,
                crc32c: label.crc32c,
                length: label.extent_length,
                ..v1::ExtentRef::default()
            },
        })
    }
}

/// Finds the units of groups by the labels of their shards, and their addresses at the sequencer.
struct Labelled {
    connector: Arc<dyn Connector>,
    search: ShardSearch,
    /// The extent of each group that was read last.
    known: Mutex<Recent<Encoded>>,
}

impl Labelled {
    fn learn(&self, encoded: Encoded) {
        self.known.lock().learn(encoded.group.group, encoded);
    }
}

#[async_trait]
impl Placer for Labelled {
    async fn place(
        &self,
        _: Option<v1::Redundancy>,
        _: Vec<u64>,
    ) -> Result<v1::Placement, Refusal> {
        Err(only_reads())
    }

    async fn groups(&self, groups: Vec<u64>) -> Result<v1::Placement, Refusal> {
        let status = self.connector.sequencer().await?.status().await?;
        let mut units = status.members.unwrap_or_default().units;
        let known: Vec<Encoded> = {
            let known = self.known.lock();
            let known = groups.iter().filter_map(|group| known.get(*group));
            known.cloned().collect()
        };
        let groups = known.into_iter().map(|it| self.search.locate(it, &units));
        let groups: Vec<v1::Group> = join_all(groups).await;
        let is_named =
            |unit: &v1::UnitRef| groups.iter().any(|it| it.unit_ids.contains(&unit.unit_id));
        units.retain(is_named);
        Ok(v1::Placement {
            groups,
            units,
            ..v1::Placement::default()
        })
    }

    async fn next_extent(&self) -> Result<v1::ExtentId, Refusal> {
        Err(only_reads())
    }
}

fn only_reads() -> Refusal {
    Refusal::new(Code::State, "placement", "a unit only reads extents")
}
