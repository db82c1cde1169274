//! Recognizes past contents that were not kept, because history is off in their directory (FOLD-K8).
use super::At;
use crate::state::values::EntryValue;
use crate::state::walk::{Operation, store_failed};
use crate::state::{Kept, content, history_off, with_holds};
use crate::view::ViewError;
use dfs_wire::limits::PART_EXTENTS;
use dfs_wire::{Code, Refusal, v1};

/// Returns `None` if all contents of this state are kept.
fn kept_if_doubtful(at: At<'_>) -> Result<Option<Kept>, ViewError> {
    if at.lsn == at.snapshot.stamp.lsn {
        return Ok(None);
    }
    let is_doubtful = history_off(at.snapshot)?.is_some_and(|it| it.forgotten_lsn > at.lsn);
    is_doubtful.then(|| Kept::of(at.snapshot)).transpose()
}

fn lacks_any(at: At<'_>, kept: &Kept, extents: &[v1::ExtentRef]) -> Result<bool, ViewError> {
    let ids = extents.iter().filter_map(|extent| extent.extent);
    let state = with_holds(at.snapshot, ids.clone().map(|id| (id.session, id.counter)));
    for id in ids {
        if !kept.has_extent(&state, id)? {
            return Ok(true);
        }
    }
    Ok(false)
}

pub(super) fn is_any_gone(at: At<'_>, extents: &[v1::ExtentRef]) -> Result<bool, ViewError> {
    kept_if_doubtful(at)?.map_or(Ok(false), |kept| lacks_any(at, &kept, extents))
}

/// Returns whether an answer names an extent that is no longer kept.
pub(super) fn is_forgotten(at: At<'_>, entry: &v1::Entry) -> Result<bool, ViewError> {
    let Some(content) = entry.content.as_ref().filter(|it| !it.extents.is_empty()) else {
        return Ok(false);
    };
    is_any_gone(at, &content.extents)
}

/// Refuses such an answer.
pub(super) fn check(at: At<'_>, path: &v1::Path, entry: &v1::Entry) -> Result<(), Refusal> {
    match is_forgotten(at, entry).map_err(store_failed)? {
        true => Err(refusal(at, path)),
        false => Ok(()),
    }
}

/// Does the same for all extents of a large file, one part after the other.
pub(super) fn check_whole_file(
    at: At<'_>,
    path: &v1::Path,
    file: &EntryValue,
) -> Result<(), Refusal> {
    let Some(kept) = kept_if_doubtful(at).map_err(store_failed)? else {
        return Ok(());
    };
    let size = file.content.as_ref().map_or(0, |content| content.size);
    let mut wanted = content::Wanted {
        offset: 0,
        extents: PART_EXTENTS as usize,
    };
    loop {
        let part = content::part(at.snapshot, path.tree, file, Some(at.lsn), wanted);
        let part = part.map_err(store_failed)?;
        if lacks_any(at, &kept, &part.extents).map_err(store_failed)? {
            return Err(refusal(at, path));
        }
        let end = part.offset + content::length(&part.extents);
        if end >= size || end <= wanted.offset {
            return Ok(());
        }
        wanted.offset = end;
    }
}

fn refusal(at: At<'_>, path: &v1::Path) -> Refusal {
    let why = format!(
        "its contents of LSN {} were not kept: history is off in the directory in which they were overwritten or removed",
        at.lsn
    );
    let operation = Operation { verb: "read", path };
    let refusal = operation.refuse(Code::Trimmed, why).at(at.lsn);
    let refusal = refusal.because(v1::StateCause::HistoryOff);
    refusal.advice("Read the present file, or a snapshot: dfsctl snapshot list shows them")
}
