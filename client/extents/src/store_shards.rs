//! Stores one shard of an extent on each unit of a group.
//!
//! An extent counts as stored once k + 1 of its k + m shards are durable. With only k, the next loss would destroy
//! it. The writer still tries to store all shards: it waits for the others as long as it has waited so far, and at
//! least a second. After that they continue in the background, unless their unit is silent. If shards are still
//! missing then, the primary finds them when it compares the unit with the block map. It counts only the shards that
//! a unit has listed.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dfs_wire::{Code, Refusal, v1};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use prost::Message;

use crate::coding::{Encoded, Scheme, encode};
use crate::extents::Shared;
use crate::health::Took;
use crate::placement::Holders;
use crate::store_on::{Cut, store_on};

/// The shortest time that the last units get: a disk that syncs other files first may take this long.
const LAST_WAIT: Duration = Duration::from_secs(1);

/// Encoding so few bytes takes less time than waking another thread for it.
const SHORT_BYTES: u32 = 128 << 10;

/// `header`: the header of the extent, which has the length of `cut`.
pub(crate) async fn store_shards(
    shared: &Arc<Shared>,
    holders: &Holders,
    scheme: Scheme,
    header: &v1::StoreHeader,
    cut: &Cut,
) -> Result<(), Refusal> {
    let group = &holders.group;
    let durable = scheme.durable();
    if holders.units.len() < durable {
        let what = format!("group {}", group.group);
        let why = format!("it has fewer than {durable} units");
        return Err(Refusal::new(Code::Unavailable, what, why));
    }
    let parts = cut.parts.clone();
    let encoded = match cut.length <= SHORT_BYTES {
        true => encode(scheme, &parts)?,
        false => shared.env.blocking(move || encode(scheme, &parts)).await?,
    };
    let label = label(scheme, group, cut, &encoded);
    let stores = FuturesUnordered::new();
    for (number, shard) in (1..).zip(encoded.shards) {
        let Some(unit) = holders.holder(number - 1) else {
            continue; // the group was opened with fewer units
        };
        let header = v1::StoreHeader {
            length: shard.length,
            shard: number,
            generation: group.generation,
            label: label.clone(),
            ..header.clone()
        };
        let (shared, unit) = (shared.clone(), unit.clone());
        stores.push(async move {
            let cut = Cut {
                parts: shard.parts,
                length: shard.length,
                crc32c: shard.crc32c,
            };
            store_on(&shared, &unit, &header, &cut).await
        });
    }
    let stored = until_durable(shared, stores, durable, &group.unit_ids).await?;
    if stored < group.unit_ids.len() {
        tracing::info!(
            group = group.group,
            stored,
            "an extent is stored without some of its shards"
        );
        shared.placement.forget_open(group.group);
    }
    Ok(())
}

/// Waits until this many shards are `durable`, and a little for the others. Returns how many are stored.
async fn until_durable<F>(
    shared: &Shared,
    mut stores: FuturesUnordered<F>,
    durable: usize,
    unit_ids: &[u64],
) -> Result<usize, Refusal>
where
    F: Future<Output = Result<Took, Refusal>> + Send + 'static,
{
    let begun = shared.env.now();
    let (mut stored, mut failed) = (Vec::new(), None);
    while let Some(answer) = match stored.len() < durable {
        true => stores.next().await,
        false => {
            let waited = shared.env.now().saturating_duration_since(begun);
            let rest = shared.env.timeout(waited.max(LAST_WAIT), stores.next());
            rest.await.unwrap_or(None)
        }
    } {
        match answer {
            Ok(took) => stored.push(took),
            // The unit has another extent with this id, which would later count as this shard.
            Err(refusal) if refusal.code() == Code::Conflict => return Err(refusal),
            Err(refusal) => failed = Some(refusal),
        }
    }
    if stored.len() < durable {
        let none = || Refusal::new(Code::Unavailable, "storing shards", "no unit answered");
        return Err(failed.unwrap_or_else(none));
    }
    let count = stored.len();
    if !stores.is_empty() {
        let time = shared.env.now().saturating_duration_since(begun);
        let is_late = |id: &&u64| stored.iter().all(|took| took.unit_id != **id);
        let late: Vec<u64> = unit_ids.iter().filter(is_late).copied().collect();
        stored.extend(late.into_iter().map(|unit_id| Took { unit_id, time }));
    }
    shared.health.stored(&stored);
    if !stores.is_empty()
        && let Ok(turn) = shared.late.clone().try_acquire_owned()
    {
        shared.env.spawn("store-late-shards", async move {
            while stores.next().await.is_some() {}
            drop(turn);
        });
    }
    Ok(count)
}

fn label(scheme: Scheme, group: &v1::Group, cut: &Cut, encoded: &Encoded) -> Bytes {
    let label = v1::ShardLabel {
        data: scheme.data(),
        parity: scheme.parity(),
        extent_length: cut.length,
        crc32c: cut.crc32c,
        cell_crc32c: encoded.cells.clone(),
        unit_ids: group.unit_ids.clone(),
    };
    label.encode_to_vec().into()
}
