//! `ExtentsReaped` and `ReapingEnded`: remove extents from the block map that nothing refers to (FOLD-B3).
//!
//! The first record names runs of extents. The fold decides which of them are garbage, by the state immediately before the
//! record. So a planner with an old or wrong state removes nothing that is needed.
use super::{extent_groups, history_off, holds};
use crate::buckets::BucketChange;
use crate::fold::Stage;
use crate::state::{self, Kept, branches, buckets, garbage_in, keys};
use crate::view::{Keyspace, ViewError};
use dfs_wire::v1;
use std::collections::BTreeSet;
use std::sync::Arc;

pub(crate) fn apply(stage: &mut Stage<'_>, reaped: &v1::ExtentsReaped) -> Result<(), ViewError> {
    history_off::reaping(stage)?;
    // Plans do not read these rows.
    if stage.is_overlay() {
        return Ok(());
    }
    let kept = Kept::of(&stage.read())?;
    if stage.has_buckets {
        return leave_to_buckets(stage, reaped, &Arc::new(kept));
    }
    for run in &reaped.extents {
        let garbage = garbage_in(&stage.read(), &kept, run, reaped.with_snapshots)?;
        for hold in garbage.iter().flat_map(|extent| &extent.holds) {
            stage.put::<()>(Keyspace::Blocks, hold, None)?;
            holds::unlist(stage, hold)?;
        }
        extent_groups::forget(stage, garbage.iter().map(|extent| extent.id))?;
    }
    Ok(())
}

/// FOLD-H5: only the buckets know which extents are garbage. A later record tells all other stores.
fn leave_to_buckets(
    stage: &mut Stage<'_>,
    reaped: &v1::ExtentsReaped,
    kept: &Arc<Kept>,
) -> Result<(), ViewError> {
    for run in &reaped.extents {
        if state::session(&stage.read(), run.session)?.is_some() {
            continue;
        }
        let ids = Vec::from_iter(state::ids_in(run));
        let by_bucket =
            ids.chunk_by(|one, next| buckets::of_extent(*one) == buckets::of_extent(*next));
        for run in by_bucket.flat_map(|ids| state::runs_of(ids.iter().copied())) {
            let (kept, with_snapshots) = (kept.clone(), reaped.with_snapshots);
            stage.for_buckets.push(BucketChange::Reap {
                run,
                kept,
                with_snapshots,
            });
        }
    }
    stage.put(
        Keyspace::Control,
        &buckets::reaping_key(stage.lsn),
        Some(reaped),
    )
}

/// Removes the rows that every store has for extents without holds.
pub(crate) fn ended(stage: &mut Stage<'_>, ended: &v1::ReapingEnded) -> Result<(), ViewError> {
    if stage.is_overlay() {
        return Ok(());
    }
    stage.put::<()>(
        Keyspace::Control,
        &buckets::reaping_key(ended.reaped_lsn),
        None,
    )?;
    let (Some(first), Some(last)) = (ended.extents.first(), ended.extents.last()) else {
        return Ok(());
    };
    let gone: BTreeSet<_> = ended.extents.iter().flat_map(state::ids_in).collect();
    let between = keys::holds(first).start..keys::holds(last).end;
    for hold in branches::listed_in(&stage.read(), &between)? {
        if keys::held_extent(&hold).is_some_and(|id| gone.contains(&(id.session, id.counter))) {
            holds::unlist(stage, &hold)?;
        }
    }
    extent_groups::forget(stage, gone.into_iter())
}
