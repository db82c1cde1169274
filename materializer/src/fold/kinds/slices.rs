//! `SlicesSet`: which materializers are to store which entries (FOLD-D1).
use crate::fold::Stage;
use crate::state::slices::KEY;
use crate::view::{Keyspace, ViewError};
use dfs_wire::v1;

pub(crate) fn set(stage: &mut Stage<'_>, map: &v1::SliceMap) -> Result<(), ViewError> {
    let before = stage.value::<v1::SliceMap>(Keyspace::Control, KEY)?;
    let map = v1::SliceMap {
        first_lsn: before.map_or(stage.lsn, |it| it.first_lsn),
        lsn: stage.lsn,
        ..map.clone()
    };
    stage.put(Keyspace::Control, KEY, Some(&map))
}

/// FOLD-Y3: keeps the ranges, and forgets the nodes of the former cluster.
pub(crate) fn forget_nodes(stage: &mut Stage<'_>) -> Result<(), ViewError> {
    let Some(mut map) = stage.value::<v1::SliceMap>(Keyspace::Control, KEY)? else {
        return Ok(());
    };
    map.slices.iter_mut().for_each(|it| it.node_ids.clear());
    set(stage, &map)
}
