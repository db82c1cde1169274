//! Tells a primary that is about to have copies deleted which of them are needed (FOLD-B10, FOLD-B11): the block map knows
//! their extents, or may get to know them, or the unit belongs to their groups.
use crate::slices::read_all;
use crate::state;
use crate::state::walk::store_failed;
use crate::view::Snapshot;
use dfs_wire::{Code, Refusal, v1};

/// The maximum number of extents in a request. For these, some thousand rows are read, which takes some milliseconds.
pub(crate) const EXTENTS_MAX: usize = 1024;

pub(crate) fn known(read: &Snapshot, request: &v1::KnownRequest) -> Result<v1::Known, Refusal> {
    let named = request.extents.len() + request.copies.len();
    if named > EXTENTS_MAX {
        let why = format!("it names {named} extents, and at most {EXTENTS_MAX} are allowed");
        return Err(Refusal::new(Code::Invalid, "the request is not valid", why));
    }
    let mut known = v1::Known::default();
    let extents = read_all(read, &request.extents, |read, id| {
        state::extent(read, (id.session, id.counter))
    });
    for (id, extent) in request.extents.iter().zip(extents.map_err(store_failed)?) {
        let session = state::session(read, id.session).map_err(store_failed)?;
        if request.with_groups {
            known.groups.push(extent.map_or(0, |extent| extent.group));
        }
        if extent.is_some() || session.is_some() {
            known.extents.push(*id);
        }
    }
    let left = read_all(read, &request.copies, |read, copy| {
        state::left_behind(read, request.unit_id, copy)
    });
    for (copy, left) in request.copies.iter().zip(left.map_err(store_failed)?) {
        if left.is_none() {
            known.extents.extend(copy.extent);
        }
    }
    Ok(known)
}
