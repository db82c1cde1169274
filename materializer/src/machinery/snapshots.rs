//! Snapshots of the shard are stored on the log units, as extents like those of files. The primary takes and
//! registers them, and a replica without a state loads them (FOLD-X2, SNAPSHOT.md).
pub(crate) mod beyond;
pub(crate) mod load;
mod own_rows;
mod parts;
mod reserve;
mod take;
mod witnesses;

use std::sync::Arc;

use dfs_wire::v1;

use super::hub::{Command, RoleHub};
use crate::shard::Ended;
use crate::view::Snapshot;

pub(super) async fn take(hub: Arc<RoleHub>, folded: Snapshot, frees: Option<u64>, keeps_log: bool) {
    let outcome = take::take(&hub, folded, frees, keeps_log)
        .await
        .map(Ended::Taken);
    let _ = hub.commands.send(Command::SnapshotEnded(outcome)).await; // the loop ended
}

pub(super) async fn register(hub: Arc<RoleHub>, taken: v1::SnapshotTaken, keeps_log: bool) {
    let registered = take::register(&hub, &taken, keeps_log).await;
    let outcome = registered.map(|()| Ended::Registered(taken.lsn));
    let _ = hub.commands.send(Command::SnapshotEnded(outcome)).await; // the loop ended
}
