//! Plans the records that change the map of slices (FOLD-D1, FOLD-D6).
use super::control::fact;
use super::{Context, Planned, Planning, Unplanned};
use crate::control::placing::require_format;
use crate::state::slices;
use crate::view::Keyspace;
use dfs_wire::format::SLICES;
use dfs_wire::v1::mutation::Kind;
use dfs_wire::{Code, Refusal, v1};

pub(super) const WHAT: &str = "cannot change the copies of slices";

fn current(planning: Planning<'_>) -> Result<v1::SliceMap, Unplanned> {
    if let Some(ticket) = planning.overlay.writer(Keyspace::Control, slices::KEY) {
        return Err(Unplanned::Blocked(ticket));
    }
    Ok(slices::map(planning.folded)?.unwrap_or_default())
}

/// Returns `None` if the map stays the same. The primary of the cluster then chooses the nodes.
pub(super) fn with_copies(
    planning: Planning<'_>,
    copies: u32,
) -> Result<Option<v1::SliceMap>, Unplanned> {
    require_format(WHAT, SLICES, planning.format()?)?;
    let mut map = current(planning)?;
    if map.copies == copies {
        return Ok(None);
    }
    if map.copies == 0 || copies == 0 {
        let bytes = map.slices.iter().map(|it| it.bytes).sum();
        map.slices = vec![v1::Slice {
            bytes,
            ..v1::Slice::default()
        }];
    }
    Ok(Some(v1::SliceMap { copies, ..map }))
}

/// Plans a map that the primary has chosen itself. It has the LSN of the map from which it was made.
pub(crate) fn arrange(
    planning: Planning<'_>,
    map: &v1::SliceMap,
    context: &Context<'_>,
) -> Result<Planned, Unplanned> {
    if current(planning)?.lsn != map.lsn {
        let why = "it has changed in the meantime";
        return Err(Refusal::new(Code::Conflict, "the map of slices", why).into());
    }
    Ok(fact(context, Kind::SlicesSet(map.clone())))
}
