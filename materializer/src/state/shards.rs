//! Reads the map of shards (FOLD-L1).
use super::keys::letter;
use super::value;
use crate::view::{Read, ViewError};
use dfs_wire::v1;

pub(crate) const KEY: &[u8] = &[letter::SHARDS];

/// Returns `None` if the shards of the cluster were never changed. Once the row exists, it stays.
pub(crate) fn map(read: &dyn Read) -> Result<Option<v1::ShardMap>, ViewError> {
    value(read, KEY)
}

/// FOLD-L3: returns whether the primary of a shard may still write.
pub(crate) fn is_unlocked(read: &dyn Read, guard: v1::UnlockedGuard) -> Result<bool, ViewError> {
    let map = map(read)?.unwrap_or_default();
    let shard = map.shard(guard.shard);
    Ok(guard.lsn != 0 && shard.is_some_and(|shard| shard.unlocked_lsn == guard.lsn))
}
