//! Lists, splits, merges and moves the shards of the cluster (FOLD-L7).

use dfs_wire::v1::answer::Body;
use dfs_wire::v1::change_shards::Change;
use dfs_wire::v1::mutate;
use dfs_wire::v1::request::Op;
use dfs_wire::{Refusal, v1};

use crate::entry::{Committed, Seen};
use crate::fs::Fs;

const WHAT: &str = "shards";

impl Fs {
    /// Returns the shards with their primaries. A materializer that does not know the request refuses it with `Mismatch`.
    pub async fn shards(&self) -> Result<Seen<v1::ShardList>, Refusal> {
        let op = Op::Shards(v1::ShardsRequest {});
        self.ask(WHAT, op, |body| match body {
            Body::Shards(list) => Some(*list),
            _ => None,
        })
        .await
    }

    /// `entries` in the result is the id of the shard that was made, merged or moved. A new shard gets its own primary a
    /// moment later, if a materializer is free.
    pub async fn change_shards(&self, change: Change) -> Result<Committed, Refusal> {
        let change = Some(change);
        let op = mutate::Op::ChangeShards(v1::ChangeShards { change });
        self.mutate_there(&WHAT, op).await
    }
}
