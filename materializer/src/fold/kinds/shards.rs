//! `ShardsSet`, `ShardsLocked` and `ShardsUnlocked`: who plans for which paths (FOLD-L1, FOLD-L3).
use crate::fold::Stage;
use crate::state::shards::KEY;
use crate::view::{Keyspace, ViewError};
use dfs_wire::v1;

pub(crate) fn set(stage: &mut Stage<'_>, map: &v1::ShardMap) -> Result<(), ViewError> {
    let mut map = map.clone();
    map.lsn = stage.lsn;
    for shard in &mut map.shards {
        shard.unlocked_lsn = 0;
    }
    stage.put(Keyspace::Control, KEY, Some(&map))
}

pub(crate) fn locked(stage: &mut Stage<'_>, named: &v1::ShardIds) -> Result<(), ViewError> {
    set_unlocked_lsn(stage, named, 0)
}

pub(crate) fn unlocked(stage: &mut Stage<'_>, named: &v1::ShardIds) -> Result<(), ViewError> {
    let lsn = stage.lsn;
    set_unlocked_lsn(stage, named, lsn)
}

fn set_unlocked_lsn(
    stage: &mut Stage<'_>,
    named: &v1::ShardIds,
    lsn: u64,
) -> Result<(), ViewError> {
    let Some(mut map) = stage.value::<v1::ShardMap>(Keyspace::Control, KEY)? else {
        return Ok(());
    };
    for shard in &mut map.shards {
        if named.ids.contains(&shard.id) {
            shard.unlocked_lsn = lsn;
        }
    }
    stage.put(Keyspace::Control, KEY, Some(&map))
}

/// FOLD-Y3: keeps the ranges, and forgets the nodes of the former cluster.
pub(crate) fn forget_nodes(stage: &mut Stage<'_>) -> Result<(), ViewError> {
    let Some(mut map) = stage.value::<v1::ShardMap>(Keyspace::Control, KEY)? else {
        return Ok(());
    };
    for shard in &mut map.shards {
        shard.node_id = 0;
    }
    set(stage, &map)
}
