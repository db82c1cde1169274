//! Describes the slices and the buckets of the own store for the status.
use std::sync::atomic::{AtomicU64, Ordering};

use dfs_wire::v1;

use super::arranging::has_plans;
use crate::machinery::hub::RoleHub;
use crate::state::slices;
use crate::view::{Snapshot, ViewError};

/// Blocks on the store.
pub(crate) fn tell(
    hub: &RoleHub,
    newest: &Snapshot,
    answer: &mut v1::MaterializerStatusAnswer,
) -> Result<(), ViewError> {
    let (shared, part) = (&hub.slices, newest.part());
    let is_settled = |map: &v1::SliceMap, settled_lsn: &AtomicU64| {
        Ok::<_, ViewError>(
            settled_lsn.load(Ordering::Relaxed) == map.lsn && !has_plans(hub, newest, map)?,
        )
    };
    if let Some(mut map) = shared.map.load_full().as_deref().cloned() {
        let places = (0..).zip(slices::with_keys(&map));
        let stored = places.filter(|(_, (keys, _))| part.held.overlaps(keys));
        let (whole, partly): (Vec<_>, _) =
            stored.partition(|(_, (keys, _))| slices::covers(&part.held, keys));
        let [held, partly_held] =
            [whole, partly].map(|it| it.into_iter().map(|(place, _)| place).collect());
        map.slices.iter_mut().for_each(|it| it.first_key.clear());
        answer.slices = Some(Box::new(v1::SliceReport {
            is_settled: is_settled(&map, &shared.settled_lsn)?,
            map: Some(map),
            held,
            partly_held,
        }));
    }
    if let Some(map) = shared.buckets.map.load_full().as_deref().cloned() {
        answer.buckets = Some(Box::new(v1::SliceReport {
            is_settled: is_settled(&map, &shared.buckets.settled_lsn)?,
            map: Some(map),
            held: part.buckets.iter().map(|it| u32::from(*it)).collect(),
            partly_held: Vec::new(),
        }));
    }
    Ok(())
}
