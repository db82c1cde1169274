//! `SlicesSet` and `BucketsSet`: which materializers are to store which entries and holds (FOLD-D1, FOLD-H1).
use crate::fold::Stage;
use crate::state::{buckets, slices};
use crate::view::{Keyspace, ViewError};
use dfs_wire::v1;

pub(crate) fn set(stage: &mut Stage<'_>, map: &v1::SliceMap) -> Result<(), ViewError> {
    replace(stage, slices::KEY, map)
}

pub(crate) fn set_buckets(stage: &mut Stage<'_>, map: &v1::SliceMap) -> Result<(), ViewError> {
    stage.has_buckets = true;
    replace(stage, buckets::KEY, map)
}

fn replace(stage: &mut Stage<'_>, key: &[u8], map: &v1::SliceMap) -> Result<(), ViewError> {
    let before = stage.value::<v1::SliceMap>(Keyspace::Control, key)?;
    let map = v1::SliceMap {
        first_lsn: before.map_or(stage.lsn, |it| it.first_lsn),
        lsn: stage.lsn,
        ..map.clone()
    };
    stage.put(Keyspace::Control, key, Some(&map))
}

/// FOLD-Y3: keeps the ranges, and forgets the nodes of the former cluster.
pub(crate) fn forget_nodes(stage: &mut Stage<'_>) -> Result<(), ViewError> {
    for key in [slices::KEY, buckets::KEY] {
        if let Some(mut map) = stage.value::<v1::SliceMap>(Keyspace::Control, key)? {
            map.slices.iter_mut().for_each(|it| it.node_ids.clear());
            replace(stage, key, &map)?;
        }
    }
    Ok(())
}
