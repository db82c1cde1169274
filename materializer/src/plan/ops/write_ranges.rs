//! Writes ranges anywhere in a file, and sets its times and its mode, in one record (FOLD-W7).
use super::ranges::{File, Piece, Pieces};
use super::{Plan, check_mode, content, path_of, place, rules, splice};
use crate::plan::draft::RecordDraft;
use crate::plan::{Planned, Unplanned};
use crate::state::content::EXTENTS_PER_RECORD;
use crate::state::walk::Operation;
use dfs_wire::contents::{checksum_of, extents_in, patched};
use dfs_wire::limits::{PATCHES_MAX, WRITTEN_RANGES_MAX};
use dfs_wire::v1::mutation::Kind;
use dfs_wire::{Code, Refusal, v1};
use std::ops::Range;

pub(crate) fn plan(plan: &mut Plan<'_>, op: &v1::WriteRanges) -> Result<Planned, Unplanned> {
    let path = path_of(&op.path);
    let operation = Operation {
        verb: "write into",
        path: &path,
    };
    let file = File::find(plan, operation, op.inode)?;
    check_mode(operation, op.mode.unwrap_or_default())?;
    let given = op.content.clone().unwrap_or_default();
    check_bounds(operation, op, &given)?;
    let mut draft = RecordDraft::default();
    content::take(plan, operation, &given, &mut draft)?;
    let mut pieces = Pieces::for_file(&file.entry);
    pieces.moved = moved(&file, op, &given);
    for range in &op.ranges {
        if let Some(piece) = piece_of(range, &given, pieces.size) {
            pieces.add(plan, operation, piece)?;
        }
    }
    if op.min_size > pieces.size {
        let zeros = zeros_up_to(plan, &file, &pieces, op.min_size)?;
        pieces.add(plan, operation, zeros)?;
    }
    let attr = v1::AttrSet {
        tree: file.at.tree,
        parent: file.at.parent,
        name: file.at.name.clone(),
        inode: op.inode,
        mode: op.mode,
        atime_ns: op.atime_ns,
        // Otherwise the splices set it.
        mtime_ns: op.mtime_ns.filter(|_| pieces.writes_nothing()),
        ..v1::AttrSet::default()
    };
    draft.done.entries = pieces.size;
    let added = pieces.size - splice::size_of(&file.entry);
    rules::change::spend(plan, &file.at, added, &mut draft)?;
    let mtime_ns = op.mtime_ns.unwrap_or(plan.context.now_ns);
    file.write(plan, &mut draft, pieces, mtime_ns)?;
    if attr.mode.is_some() || attr.atime_ns.or(attr.mtime_ns).is_some() {
        draft.push(Kind::AttrSet(attr));
    }
    plan.finish(operation, draft)
}

fn check_bounds(
    operation: Operation<'_>,
    op: &v1::WriteRanges,
    given: &v1::Content,
) -> Result<(), Refusal> {
    let is_given = |range: &v1::WrittenRange| {
        let end = range.position.map(|it| it.saturating_add(range.length));
        end.is_none_or(|end| end <= given.size)
    };
    let why = if op.ranges.len() > WRITTEN_RANGES_MAX || op.moved.len() > 2 * PATCHES_MAX {
        format!("at most {WRITTEN_RANGES_MAX} ranges can be written or moved at once")
    } else if given.extents.len() > EXTENTS_PER_RECORD {
        format!("at most {EXTENTS_PER_RECORD} extents can be written at once")
    } else if !op.ranges.iter().all(is_given) || moved_bytes(op) > given.size {
        format!(
            "a range lies beyond the {} bytes that were sent",
            given.size
        )
    } else if !op.moved.is_empty() && given.extents.is_empty() {
        "patches can only move to extents".to_owned()
    } else {
        return Ok(());
    };
    Err(operation.refuse(Code::Invalid, why))
}

fn moved_bytes(op: &v1::WriteRanges) -> u64 {
    op.moved.iter().map(|patch| patch.data.len() as u64).sum()
}

/// Returns the extents for the patches that nobody has changed since the client read them.
fn moved(file: &File<'_>, op: &v1::WriteRanges, given: &v1::Content) -> Vec<Piece> {
    if op.moved.is_empty() {
        return Vec::new();
    }
    let present = file.entry.content.clone().unwrap_or_default();
    let present = present.with_inline_as_patch();
    let (mut position, mut moved) = (given.size - moved_bytes(op), Vec::new());
    for patch in &op.moved {
        let end = position + patch.data.len() as u64;
        if patched(present.patches(), patch.range()).as_ref() == Some(&patch.data) {
            moved.push(Piece {
                offset: patch.offset,
                content: part_of(given, position..end, patch.crc32c),
            });
        }
        position = end;
    }
    moved
}

/// Returns `None` if the range changes nothing in a file of this size.
fn piece_of(range: &v1::WrittenRange, given: &v1::Content, size: u64) -> Option<Piece> {
    let offset = range.offset.unwrap_or(size);
    let content = match range.position {
        Some(position) => part_of(given, position..position + range.length, range.crc32c),
        None => v1::Content::of_holes(range.length.min(size.saturating_sub(offset))),
    };
    (content.size > 0).then_some(Piece { offset, content })
}

/// `claimed` is the checksum that the client has sent. It is used only if that of the bytes cannot be computed.
fn part_of(given: &v1::Content, range: Range<u64>, claimed: u32) -> v1::Content {
    if given.extents.is_empty() {
        let bytes = given.inline.slice(range.start as usize..range.end as usize);
        return v1::Content::of_bytes(bytes);
    }
    let size = range.end - range.start;
    let extents = extents_in(&given.extents, range);
    v1::Content {
        size,
        crc32c: checksum_of(&extents, 0, &[]).unwrap_or(claimed),
        extents,
        ..v1::Content::default()
    }
}

/// If nothing else is written and the file ends with a hole, this hole becomes longer.
fn zeros_up_to(
    plan: &Plan<'_>,
    file: &File<'_>,
    pieces: &Pieces,
    size: u64,
) -> Result<Piece, Unplanned> {
    place::check_size(plan, file.operation, size)?;
    let mut offset = pieces.size;
    if pieces.writes_nothing() {
        let last = plan.planning.last_extent(file.at.tree, &file.entry)?;
        let hole = last.filter(v1::ExtentRef::is_hole);
        offset -= hole.map_or(0, |hole| u64::from(hole.length));
    }
    let content = v1::Content::of_holes(size - offset);
    Ok(Piece { offset, content })
}
