//! Makes a file shorter, or makes it longer by adding zeros.
use super::splice::{self, Change};
use super::{Plan, content, file, path_of, place};
use crate::plan::draft::RecordDraft;
use crate::plan::{Planned, Unplanned};
use crate::state::content::is_in_extents;
use crate::state::values::EntryValue;
use crate::state::walk::Operation;
use dfs_wire::crc32c::{combine, of_zeros};
use dfs_wire::{Code, Refusal, v1};

pub(crate) fn plan(plan: &mut Plan<'_>, op: &v1::Truncate) -> Result<Planned, Unplanned> {
    let path = path_of(&op.path);
    let operation = Operation {
        verb: "truncate",
        path: &path,
    };
    let located = plan.locate(operation)?;
    let entry = file(operation, &located)?.value;
    let size = splice::size_of(&entry);
    let mut draft = RecordDraft::default();
    if op.size == size {
        draft.done.inode = entry.inode;
        let now_ns = plan.context.now_ns;
        plan.set_attr(&mut draft, &located, entry.inode, None, now_ns);
        return plan.finish(operation, draft);
    }
    let change = if op.size < size {
        shorter(plan, operation, &entry, op.size)?
    } else {
        place::check_size(plan, operation, op.size)?;
        longer(plan, operation, &entry, op.size)?
    };
    splice::push(plan, &mut draft, &located, &entry, change)?;
    plan.finish(operation, draft)
}

/// Removes the bytes from `size` on. If the file has extents, the checksum of the whole file is not known afterwards
/// (0). Each extent has its own checksum, which readers verify.
fn shorter(
    plan: &Plan<'_>,
    operation: Operation<'_>,
    entry: &EntryValue,
    size: u64,
) -> Result<Change, Refusal> {
    let length = splice::size_of(entry) - size;
    let content = v1::Content::default();
    Ok(Change {
        offset: size,
        length,
        crc32c: splice::crc32c_after(plan, operation, entry, &(size..size + length), &content)?,
        content,
    })
}

/// Adds zeros up to `size`. They are stored in the record if the complete file fits into it, and otherwise as holes.
fn longer(
    plan: &Plan<'_>,
    operation: Operation<'_>,
    entry: &EntryValue,
    size: u64,
) -> Result<Change, Unplanned> {
    let before = entry.content.clone().unwrap_or_default();
    let added = size - before.size;
    if !is_in_extents(entry) && size <= content::inline_bytes_max(plan.context.settings) {
        let content = v1::Content::of_bytes(vec![0; added as usize].into());
        let end = before.size..before.size;
        return Ok(Change {
            offset: before.size,
            length: 0,
            crc32c: splice::crc32c_after(plan, operation, entry, &end, &content)?,
            content,
        });
    }
    if !before.inline.is_empty() {
        let why = "its contents are stored in a record, which has no space for so many zeros";
        let advice = "Read the file, and write it again as extents with if_lsn";
        let refusal = operation.refuse(Code::State, why).advice(advice);
        return Err(refusal.because(v1::StateCause::NeedsExtents).into());
    }
    let crc32c = match (before.size, before.crc32c) {
        (1.., 0) => 0,
        (_, known) => combine(known, of_zeros(added), added),
    };
    // If the file ends with a hole, this hole becomes longer. No new hole is added.
    let last = plan.planning.last_extent(operation.path.tree, entry)?;
    let hole = last.filter(v1::ExtentRef::is_hole);
    let length = hole.map_or(0, |hole| u64::from(hole.length));
    Ok(Change {
        offset: before.size - length,
        length,
        crc32c,
        content: v1::Content::of_holes(length + added),
    })
}
