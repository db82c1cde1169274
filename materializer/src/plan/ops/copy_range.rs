//! Copies a range of a file into a file by reference (FOLD-W8).
use super::ranges::{File, Piece, Pieces};
use super::{Plan, lost, path_of};
use crate::plan::draft::RecordDraft;
use crate::plan::{Planned, Unplanned};
use crate::state::content::{self, EXTENTS_PER_RECORD, Wanted};
use crate::state::walk::Operation;
use crate::view::ViewError;
use dfs_wire::contents::{checksum_of, extents_in, patched};
use dfs_wire::v1;
use std::ops::Range;

/// The source has holds on its extents until this record adds the new ones, so no guard is needed (FOLD-S4).
pub(crate) fn plan(plan: &mut Plan<'_>, op: &v1::CopyRange) -> Result<Planned, Unplanned> {
    let (from_path, to_path) = (path_of(&op.from), path_of(&op.to));
    let from_operation = Operation {
        verb: "copy",
        path: &from_path,
    };
    let operation = Operation {
        verb: "copy into",
        path: &to_path,
    };
    let from = File::find(plan, from_operation, op.from_inode)?;
    let to = File::find(plan, operation, op.to_inode)?;
    let size = from.entry.content.as_ref().map_or(0, |it| it.size);
    let range = op.from_offset..op.from_offset.saturating_add(op.length).min(size);
    let (mut draft, mut pieces) = (RecordDraft::default(), Pieces::for_file(&to.entry));
    if !range.is_empty() {
        let (offset, content) = (op.to_offset, first_of(plan, &from, range)?);
        lost::check_copied(plan, from_operation, &content.extents, None)?;
        draft.done.entries = content.size;
        pieces.add(plan, operation, Piece { offset, content })?;
    }
    to.write(plan, &mut draft, pieces, plan.context.now_ns)?;
    plan.finish(operation, draft)
}

/// Returns the beginning of a range: bytes that are in the entry, or the extents and holes before the next such bytes.
fn first_of(plan: &Plan<'_>, from: &File<'_>, range: Range<u64>) -> Result<v1::Content, Unplanned> {
    let (tree, entry, start) = (from.at.tree, &from.entry, range.start);
    let whole = entry.content.clone().unwrap_or_default();
    if !content::is_in_extents(entry) {
        let bytes = whole.inline.slice(start as usize..range.end as usize);
        return Ok(v1::Content::of_bytes(bytes));
    }
    plan.planning
        .check_copied(tree, entry.content_key(), start)?;
    let wanted = Wanted {
        offset: start,
        extents: EXTENTS_PER_RECORD / 2,
    };
    let seen = plan.planning.overlay.over(plan.planning.folded);
    let part = content::part(&seen, tree, entry, None, wanted)?;
    let mut extents = extents_in(&part.extents, start - part.offset..range.end - part.offset);
    let lacking = || ViewError::Format(format!("inode {} lacks byte {start}", entry.inode));
    let first = *extents.first().ok_or_else(lacking)?;
    if first.is_patch() {
        let bytes = patched(whole.patches(), start..start + u64::from(first.length));
        return Ok(v1::Content::of_bytes(bytes.ok_or_else(lacking)?));
    }
    let patch = extents.iter().position(v1::ExtentRef::is_patch);
    extents.truncate(patch.unwrap_or(usize::MAX));
    let size = content::length(&extents);
    let of_whole = (size == whole.size).then_some(whole.crc32c);
    Ok(v1::Content {
        size,
        crc32c: checksum_of(&extents, 0, &[]).or(of_whole).unwrap_or(0),
        extents,
        ..v1::Content::default()
    })
}
