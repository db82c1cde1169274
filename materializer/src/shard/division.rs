//! The folded map of shards, with the primaries that serve them (FOLD-L1).
use crate::control::sharding;
use crate::state;
use crate::view::{Read, ViewError};
use dfs_wire::shards::ShardSet;
use dfs_wire::{CONTROL_SHARD, v1};

pub(crate) struct Division {
    pub(crate) map: v1::ShardMap,
    pub(crate) primaries: Vec<v1::ShardPrimary>,
    pub(crate) unlocked: ShardSet,
    /// The shards that have a primary of their own.
    pub(crate) served: ShardSet,
}

impl Division {
    /// Returns `None` if the shards of the cluster were never changed.
    pub(crate) fn read(
        folded: &dyn Read,
        members: &v1::Members,
    ) -> Result<Option<Division>, ViewError> {
        let Some(map) = state::shards::map(folded)? else {
            return Ok(None);
        };
        let primaries = sharding::primaries(folded, &map, members)?;
        let served = primaries.iter().map(|it| it.shard);
        Ok(Some(Division {
            unlocked: map.unlocked(),
            served: served.filter(|shard| *shard != CONTROL_SHARD).collect(),
            map,
            primaries,
        }))
    }

    /// Returns the locked shards that their primaries could serve.
    pub(crate) fn due(&self) -> ShardSet {
        self.served.without(self.unlocked)
    }
}
