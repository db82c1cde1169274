//! Loads and stores single extents with their own ids, without decoding them. Archives and restores use this.
use bytes::{Bytes, BytesMut};
use dfs_wire::{Code, Refusal, v1};
use futures::future::join_all;
use prost::Message;

use crate::coding::Scheme;
use crate::extents::Extents;
use crate::load::{Arrived, Piece, load_from};
use crate::load_any::load_stored;
use crate::store::store_in;
use crate::store_on::Cut;

/// The answer of one unit about an extent.
#[derive(PartialEq)]
enum Held {
    Same,
    Other {
        unit_id: u64,
    },
    /// It has no copy, or does not answer.
    Unknown,
}

impl Extents {
    /// Returns all stored bytes of an extent from the group that it names. They are verified, and still compressed.
    pub async fn load_verbatim(&self, extent: &v1::ExtentRef) -> Result<Bytes, Refusal> {
        let piece = piece(extent, extent.stored_length);
        let mut parts = load_stored(self.shared.clone(), piece, None).await?;
        if parts.len() == 1 {
            return Ok(parts.remove(0));
        }
        let mut whole = BytesMut::with_capacity(extent.stored_length as usize);
        for part in &parts {
            whole.extend_from_slice(part);
        }
        Ok(whole.freeze())
    }

    /// Stores the bytes of an extent under its id, in the group that it names (EXTENTS-W1). Repeating this does no harm.
    ///
    /// # Errors
    /// CORRUPT, before anything is stored, if the bytes do not have the length and the checksum of `extent`.
    pub async fn store_verbatim(
        &self,
        extent: &v1::ExtentRef,
        bytes: Bytes,
    ) -> Result<(), Refusal> {
        extent.check_stored(&bytes)?;
        let cut = Cut {
            parts: vec![bytes],
            length: extent.stored_length,
            crc32c: extent.crc32c,
        };
        let (shared, id) = (&self.shared, extent.extent.unwrap_or_default());
        let deadline = shared.env.now() + shared.config.timeout;
        let mut round = 0;
        loop {
            let holders = shared.placement.holders(extent.group, round > 0).await?;
            let Err(refusal) = store_in(shared, &holders, id, &cut).await else {
                return Ok(());
            };
            let may_pass = refusal.is_retryable() && refusal.code() != Code::NoSpace;
            let is_over = !shared.stores.grants_retry(round, deadline);
            if !may_pass || is_over {
                return Err(refusal);
            }
            shared.pause(round).await;
            round += 1;
        }
    }

    /// Returns whether every unit of the group that the extent names has its copy or shard. Reads one block of each.
    pub async fn is_stored(&self, extent: &v1::ExtentRef) -> Result<bool, Refusal> {
        Ok(self
            .look_up(extent)
            .await?
            .iter()
            .all(|it| *it == Held::Same))
    }

    /// Returns the units of the group that have other bytes under the id of the extent. Reads one block of each.
    pub async fn units_that_differ(&self, extent: &v1::ExtentRef) -> Result<Vec<u64>, Refusal> {
        let all = self.look_up(extent).await?.into_iter();
        let units = all.filter_map(|held| match held {
            Held::Other { unit_id } => Some(unit_id),
            Held::Same | Held::Unknown => None,
        });
        Ok(units.collect())
    }

    async fn look_up(&self, extent: &v1::ExtentRef) -> Result<Vec<Held>, Refusal> {
        let shared = &self.shared;
        let holders = shared.placement.holders(extent.group, false).await?;
        let scheme = Scheme::of(&holders.group)?;
        let mut loads = Vec::new();
        for index in 0..holders.group.unit_ids.len() as u32 {
            let unit = holders.holder(index);
            let mut first = piece(extent, 1);
            first.extent.stored_length = Scheme::copy_length(scheme, extent.stored_length);
            first.shard = scheme.map_or(0, |_| index + 1);
            loads.push(async move {
                let Some(unit) = unit else {
                    return Held::Unknown;
                };
                match load_from(shared, unit, &first, None, Arrived::default()).await {
                    Ok(it) if first.shard == 0 || is_label_of(&it.label, extent) => Held::Same,
                    Err(refusal) if refusal.code() != Code::Corrupt => Held::Unknown,
                    _ => Held::Other {
                        unit_id: unit.unit_id,
                    },
                }
            });
        }
        Ok(join_all(loads).await)
    }
}

/// Only its label tells a shard from one of another extent with the same id.
fn is_label_of(label: &[u8], extent: &v1::ExtentRef) -> bool {
    let expected = (extent.stored_length, extent.crc32c);
    v1::ShardLabel::decode(label).is_ok_and(|it| (it.extent_length, it.crc32c) == expected)
}

/// Returns the first `length` stored bytes of an extent.
fn piece(extent: &v1::ExtentRef, length: u32) -> Piece {
    Piece {
        extent: extent.as_stored(),
        offset: 0,
        length,
        shard: 0,
        capability: Bytes::new(),
    }
}
