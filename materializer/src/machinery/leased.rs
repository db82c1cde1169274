//! Finds the reads that need no answer of the sequencer, because their paths have a lease (FOLD-L10).
use std::sync::Arc;
use std::time::Duration;

use dfs_wire::shards::READ_LEASE_US;
use dfs_wire::v1::request::Op as Asked;
use dfs_wire::v1::view::View as Wanted;
use dfs_wire::{Refusal, v1};

use super::hub::RoleHub;
use super::open::view_failed;
use crate::state::{self, ROOT_INODE};
use crate::view::Snapshot;

/// Notes the leases of a state. The loop calls this before it publishes that state.
pub(super) fn note(hub: &RoleHub, newest: &Snapshot) -> Result<(), Refusal> {
    if let Some(map) = state::shards::map(newest).map_err(view_failed)? {
        hub.shard_map.store(Arc::new(map));
    }
    Ok(())
}

/// Gives a read that accepts a lease the view of that lease, if one is held. Otherwise it stays a linearizable read.
pub(super) fn apply(hub: &RoleHub, asked: &mut Asked) {
    let (path, view) = match asked {
        Asked::Stat(request) if request.inode == 0 => (&request.path, &mut request.view),
        Asked::List(request) => (&request.path, &mut request.view),
        _ => return,
    };
    if let Some(v1::View {
        view: Some(wanted @ Wanted::Leased(_)),
    }) = view
        && let Some(lsn) = path.as_ref().and_then(|path| leased_from(hub, path))
    {
        *wanted = Wanted::AtLeastLsn(lsn);
        hub.metrics.leased_reads.add(1);
    }
}

/// Returns an LSN from which on every state has all changes of this path.
fn leased_from(hub: &RoleHub, path: &v1::Path) -> Option<u64> {
    // In this order, the map is at least as new as the state that is known to be fresh.
    let asked = hub.published.fresh_since()?;
    let map = hub.shard_map.load();
    let age = hub.env.now().saturating_duration_since(asked);
    let is_leased = path.tree == 0 && path.base_inode <= ROOT_INODE && map.is_leased(&path.path);
    (is_leased && age < Duration::from_micros(READ_LEASE_US)).then_some(map.lsn)
}
