//! `SnapshotTaken`: the extents of a snapshot are kept until there are two newer snapshots (FOLD-X2).
use super::holds;
use crate::buckets::HoldChange;
use crate::fold::Stage;
use crate::state::keys::{self, letter};
use crate::state::snapshots;
use crate::view::{Keyspace, ViewError};
use dfs_wire::v1;

/// A replica loads the newest snapshot, or the one before if the newest is damaged.
const KEPT: usize = 2;

pub(crate) fn apply(stage: &mut Stage<'_>, taken: &v1::SnapshotTaken) -> Result<(), ViewError> {
    if stage.is_overlay() {
        return Ok(());
    }
    let known = snapshots(&stage.read(), taken.shard)?;
    if known.last().is_some_and(|newest| newest.lsn >= taken.lsn) {
        return Ok(()); // from an older owner: its extents are deleted with their session
    }
    let key = keys::control(letter::SNAPSHOT, &[taken.shard, taken.lsn]);
    stage.put(Keyspace::Control, &key, Some(taken))?;
    for extent in &taken.extents {
        let hold = holds::new(extent, stage.lsn);
        holds::apply(stage, &hold_of(taken, extent), HoldChange::Set(hold))?;
    }
    for old in known.iter().rev().skip(KEPT - 1) {
        release(stage, old)?;
    }
    Ok(())
}

pub(super) fn release(stage: &mut Stage<'_>, old: &v1::SnapshotTaken) -> Result<(), ViewError> {
    let key = keys::control(letter::SNAPSHOT, &[old.shard, old.lsn]);
    stage.put::<()>(Keyspace::Control, &key, None)?;
    for extent in &old.extents {
        holds::apply(stage, &hold_of(old, extent), HoldChange::Release)?;
    }
    Ok(())
}

fn hold_of(taken: &v1::SnapshotTaken, extent: &v1::ExtentRef) -> Vec<u8> {
    keys::snapshot_hold(&extent.extent.unwrap_or_default(), taken.shard)
}
