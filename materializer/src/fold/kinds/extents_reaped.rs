//! `ExtentsReaped`: removes extents from the block map that nothing refers to (FOLD-B3).
//!
//! The record names runs of extents. The fold decides which of them are garbage, by the state immediately before the
//! record. So a planner with an old or wrong state removes nothing that is needed.
use super::{branches, extent_groups, history_off};
use crate::fold::Stage;
use crate::state::{Kept, garbage_in};
use crate::view::{Keyspace, ViewError};
use dfs_wire::v1;

pub(crate) fn apply(stage: &mut Stage<'_>, reaped: &v1::ExtentsReaped) -> Result<(), ViewError> {
    history_off::reaping(stage)?;
    // Plans do not read these rows.
    if stage.is_overlay() {
        return Ok(());
    }
    let kept = Kept::of(&stage.read())?;
    for run in &reaped.extents {
        let garbage = garbage_in(&stage.read(), &kept, run, reaped.with_snapshots)?;
        for hold in garbage.iter().flat_map(|extent| &extent.holds) {
            stage.put::<()>(Keyspace::Blocks, hold, None)?;
            branches::unlist(stage, hold)?;
        }
        extent_groups::forget(stage, garbage.iter().map(|extent| extent.id))?;
    }
    Ok(())
}
