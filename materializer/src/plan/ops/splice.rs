//! Replaces bytes of a file. An append, a truncate and a write in the middle of a file are all splices (FOLD-W1).
use super::content::Given;
use super::{Plan, content, file, path_of, place, ranges};
use crate::plan::draft::RecordDraft;
use crate::plan::{Planned, Unplanned};
use crate::state::content::{
    EXTENTS_PER_RECORD, RELEASED_AT_ONCE, SPLICED, Stretch, is_in_extents, patches, replace,
    replace_bytes,
};
use crate::state::copying;
use crate::state::extent_groups::without_group;
use crate::state::values::EntryValue;
use crate::state::walk::{Located, Operation};
use dfs_wire::contents::{self, checksum_of, replace_patches};
use dfs_wire::crc32c::{combine, crc32c};
use dfs_wire::limits::EXTENT_BYTES_MAX;
use dfs_wire::v1::mutation::Kind;
use dfs_wire::{Code, Refusal, v1};
use std::ops::Range;

/// The maximum number of extents in a file. The extents of the longest file then have 4 MiB each. Tests use a smaller
/// number, which they can reach.
pub(super) const EXTENTS_PER_FILE: usize = if cfg!(test) { 1 << 17 } else { 1 << 22 };

/// The change replaces the bytes [offset, offset + length) of a file.
pub(crate) struct Change {
    pub(crate) offset: u64,
    pub(crate) length: u64,
    pub(crate) content: v1::Content,
    /// The checksum of the whole file after the change.
    pub(crate) crc32c: u32,
}

impl Change {
    /// Returns the patches of the file after the change.
    fn patches(&self, entry: &EntryValue) -> Vec<v1::Patch> {
        replace_patches(
            patches(entry),
            self.offset..self.offset + self.length,
            self.content.patches(),
        )
    }
}

pub(crate) fn plan(plan: &mut Plan<'_>, op: &v1::Splice) -> Result<Planned, Unplanned> {
    let path = path_of(&op.path);
    let operation = Operation {
        verb: "write into",
        path: &path,
    };
    let located = plan.locate(operation)?;
    let entry = file(operation, &located)?.value;
    let size = size_of(&entry);
    let Some(rest) = size.checked_sub(op.offset) else {
        let why = format!(
            "it has {size} bytes, so the write cannot begin at byte {}",
            op.offset
        );
        let refusal = operation.refuse(Code::Invalid, why);
        let advice = "Truncate it to this size first, which adds zeros";
        return Err(refusal.advice(advice).into());
    };
    let length = op.length.min(rest);
    let given = op.content.clone().unwrap_or_default();
    if length < rest && given.size != length {
        let why = format!(
            "{} bytes cannot replace {length} bytes in the middle of a file",
            given.size
        );
        return Err(operation.refuse(Code::Invalid, why).into());
    }
    if !op.if_extents.is_empty() {
        check_extents_are(plan, operation, &entry, op.offset..op.offset + length, op)?;
    }
    // If nothing changes, no extent is divided.
    let offset = match given.size + length {
        0 => size,
        _ => op.offset,
    };
    let range = offset..offset + length;
    write(plan, operation, &located, &entry, range, given)
}

/// Refuses with Conflict unless the range consists of exactly those extents that the client has named.
fn check_extents_are(
    plan: &Plan<'_>,
    operation: Operation<'_>,
    entry: &EntryValue,
    range: Range<u64>,
    op: &v1::Splice,
) -> Result<(), Unplanned> {
    let touched = extents_in(plan, operation.path.tree, entry, &range)?;
    // The extents may have been moved since the client saw them, and older clients see compressed ones differently.
    let is_named = |(extent, named): (&v1::ExtentRef, &v1::ExtentRef)| {
        let named = without_group(named);
        [*extent, extent.for_client(0)]
            .iter()
            .any(|it| without_group(it) == named)
    };
    let is_same =
        touched.len() == op.if_extents.len() && touched.iter().zip(&op.if_extents).all(is_named);
    // A reference does not say which bytes its patch has, and older clients take it for a hole.
    if is_same && !touched.iter().any(v1::ExtentRef::is_patch) {
        return Ok(());
    }
    let why = "the extents of the replaced range have changed";
    Err(operation.refuse(Code::Conflict, why).into())
}

/// Returns the parts of extents that contain a range of a file.
pub(super) fn extents_in(
    plan: &Plan<'_>,
    tree: u64,
    entry: &EntryValue,
    range: &Range<u64>,
) -> Result<Vec<v1::ExtentRef>, Unplanned> {
    let touched = plan.planning.stretch(tree, entry, range.start, range.end)?;
    let within = range.start - touched.offset..range.end - touched.offset;
    Ok(contents::extents_in(&touched.extents, within))
}

/// Replaces a range of a file by the content that a client sent.
pub(crate) fn write(
    plan: &mut Plan<'_>,
    operation: Operation<'_>,
    at: &Located,
    entry: &EntryValue,
    range: Range<u64>,
    given: v1::Content,
) -> Result<Planned, Unplanned> {
    let mut draft = RecordDraft::default();
    content::take(plan, operation, &given, &mut draft)?;
    let mut crc32c = crc32c_after(plan, operation, entry, &range, &given)?;
    if crc32c == 0 && given.size == range.end - range.start && is_in_extents(entry) {
        let replaced = extents_in(plan, at.tree, entry, &range)?;
        crc32c = crc32c_exchanged(entry, &range, &replaced, &given);
    }
    let change = Change {
        offset: range.start,
        length: range.end - range.start,
        content: given,
        crc32c,
    };
    let size = size_of(entry) - change.length + change.content.size;
    place::check_size(plan, operation, size)?;
    check_middle(plan, operation, at, entry, &change)?;
    check_extents(plan, operation, at, entry, &change)?;
    push(plan, &mut draft, at, entry, change)?;
    plan.finish(operation, draft)
}

pub(crate) fn size_of(entry: &EntryValue) -> u64 {
    entry.content.as_ref().map_or(0, |content| content.size)
}

/// Adds a change to the record, in the format that is in force (FOLD-X6).
pub(crate) fn push(
    plan: &mut Plan<'_>,
    draft: &mut RecordDraft,
    at: &Located,
    entry: &EntryValue,
    change: Change,
) -> Result<(), Unplanned> {
    let is_spliced = plan.planning.format()? >= SPLICED;
    #[cfg(test)]
    let is_spliced = is_spliced || crate::mutants::on(crate::mutants::Mutant::FormatIgnored);
    let is_whole = change.length == size_of(entry);
    if !is_spliced || (is_whole && plan.planning.is_released_later(entry)?) {
        return set_whole(plan, draft, at, entry, change);
    }
    if change.length > 0 && is_in_extents(entry) {
        let end = change.offset + change.length;
        let replaced = plan.planning.stretch(at.tree, entry, change.offset, end)?;
        if replaced.extents_in_rows() > EXTENTS_PER_RECORD && end == size_of(entry) {
            return set_rest(plan, draft, at, entry, replaced, change);
        }
        draft.blocks(&v1::Content {
            extents: replaced.extents,
            ..v1::Content::default()
        });
    }
    let Change {
        offset,
        length,
        content,
        crc32c,
    } = change;
    draft.blocks(&content);
    draft.done.inode = entry.inode;
    draft.push(Kind::Spliced(v1::Spliced {
        tree: at.tree,
        parent: at.parent,
        name: at.name.clone(),
        inode: entry.inode,
        offset,
        length,
        size: size_of(entry) - length + content.size,
        content: Some(content),
        crc32c,
        mtime_ns: Some(plan.context.now_ns),
        keeps_bytes: false,
    }));
    Ok(())
}

/// Cuts off more extents than one record releases. The remaining content gets its own id, and the old content is
/// released later (FOLD-W4). If much remains, the new content begins with extents of the old one (FOLD-W5).
fn set_rest(
    plan: &mut Plan<'_>,
    draft: &mut RecordDraft,
    at: &Located,
    entry: &EntryValue,
    replaced: Stretch,
    change: Change,
) -> Result<(), Unplanned> {
    plan.planning
        .check_copied(at.tree, entry.content_key(), 0)?;
    let put = &change.content;
    let all = copying::source(at.tree, entry, 0);
    let before = v1::ContentSource {
        bytes: replaced.offset,
        extents: all.extents - replaced.extents_in_rows() as u32,
        ..all
    };
    let is_listed = before.extents <= RELEASED_AT_ONCE;
    let mut extents = match is_listed && before.extents > 0 {
        true => {
            plan.planning
                .stretch(at.tree, entry, 0, before.bytes)?
                .extents
        }
        false => Vec::new(),
    };
    let begins = change.offset - replaced.offset;
    let rest = replace(&replaced.extents, begins, change.length, &put.extents);
    extents.extend(rest);
    let mut content = v1::Content {
        size: size_of(entry) - change.length + put.size,
        crc32c: change.crc32c,
        extents,
        ..v1::Content::default()
    };
    content.set_patches(change.patches(entry));
    let given = Given {
        content,
        source: (!is_listed).then_some(before),
    };
    plan.set_content(draft, at, entry, given)?;
    plan.set_attr(draft, at, entry.inode, None, plan.context.now_ns);
    Ok(())
}

/// Plans the change as in records of format 1, with the complete content of the file. A large content that is
/// replaced completely is planned in the same way (FOLD-W4).
fn set_whole(
    plan: &mut Plan<'_>,
    draft: &mut RecordDraft,
    at: &Located,
    entry: &EntryValue,
    change: Change,
) -> Result<(), Unplanned> {
    let patches = change.patches(entry);
    let Change {
        offset,
        length,
        content: put,
        crc32c,
    } = change;
    let size = size_of(entry);
    let before = match length == size {
        true => v1::Content::default(),
        false => plan.planning.content(at.tree, entry)?,
    };
    let mut whole = v1::Content {
        size: size - length + put.size,
        crc32c,
        inline: replace_bytes(&before.inline, offset, length, &put.inline),
        extents: replace(&before.extents, offset, length, &put.extents),
        patches: None,
    };
    whole.set_patches(patches);
    plan.set_content(draft, at, entry, whole.into())?;
    plan.set_attr(draft, at, entry.inode, None, plan.context.now_ns);
    Ok(())
}

/// Computes the checksum of the whole file after the change, or 0 if it is not known. Refuses if some bytes would be
/// in the entry and others in extents.
pub(crate) fn crc32c_after(
    plan: &Plan<'_>,
    operation: Operation<'_>,
    entry: &EntryValue,
    range: &Range<u64>,
    given: &v1::Content,
) -> Result<u32, Refusal> {
    let (offset, length) = (range.start, range.end - range.start);
    let nothing = v1::Content::default();
    let before = entry.content.as_ref().unwrap_or(&nothing);
    if given.size == 0 && length == 0 {
        return Ok(before.crc32c);
    }
    if length == before.size {
        return Ok(given.crc32c);
    }
    let in_extents = is_in_extents(entry);
    let is_alike = given.size == 0 || in_extents != given.extents.is_empty();
    if in_extents && is_alike {
        let (known, added) = (before.crc32c, given.crc32c);
        let is_known = offset == before.size && known != 0 && added != 0;
        return Ok(match is_known {
            true => combine(known, added, given.size),
            false => 0,
        });
    }
    let inline_max = content::inline_bytes_max(plan.context.settings);
    // A file that is longer than the setting allows may keep its length.
    let fits = before.size - length + given.size <= inline_max.max(before.size);
    if is_alike && fits {
        // This checksum is computed from the bytes, so the checksum of bytes in an entry is always known.
        let bytes = replace_bytes(&before.inline, offset, length, &given.inline);
        return Ok(crc32c(&bytes));
    }
    let why = "some of its bytes are in a record and others would be in extents";
    let advice = "Read the file, change the bytes, and write the whole file with if_lsn";
    let refusal = operation.refuse(Code::State, why).advice(advice);
    Err(refusal.because(v1::StateCause::NeedsExtents))
}

/// Computes the checksum of a file after bytes were replaced by the same number of other bytes. Uses the old checksum
/// of the file, and the checksums of the extents if they are replaced completely.
pub(super) fn crc32c_exchanged(
    entry: &EntryValue,
    range: &Range<u64>,
    replaced: &[v1::ExtentRef],
    given: &v1::Content,
) -> u32 {
    let whole = entry.content.as_ref().map_or(0, |content| content.crc32c);
    let Some(before) = checksum_of(replaced, range.start, patches(entry)) else {
        return 0;
    };
    if whole == 0 || given.crc32c == 0 {
        return 0;
    }
    // Checksums are linear: the difference between the two ranges, moved to the end of the file, is the difference
    // between the two files.
    combine(before ^ given.crc32c, whole, size_of(entry) - range.end)
}

/// Refuses to replace more extents before the end of a file than one record releases (FOLD-W4). Also refuses to
/// divide an extent before the format is in force that counts the places at which a file refers to an extent
/// (FOLD-W3).
fn check_middle(
    plan: &Plan<'_>,
    operation: Operation<'_>,
    at: &Located,
    entry: &EntryValue,
    change: &Change,
) -> Result<(), Unplanned> {
    let end = change.offset + change.length;
    if end == size_of(entry) {
        return Ok(());
    }
    let left = replace_patches(patches(entry), change.offset..end, &[]);
    ranges::check_patches(plan, operation, patches(entry), &left)?;
    let touched = plan.planning.stretch(at.tree, entry, change.offset, end)?;
    let extents = touched.extents_in_rows();
    if extents > EXTENTS_PER_RECORD {
        let why = format!(
            "the replaced range has {extents} extents, and at most {EXTENTS_PER_RECORD} are allowed"
        );
        let advice = "Write fewer bytes at a time";
        return Err(operation.refuse(Code::Invalid, why).advice(advice).into());
    }
    let in_force = plan.planning.format()?;
    #[cfg(test)]
    let in_force = match crate::mutants::on(crate::mutants::Mutant::DividedUncounted) {
        true => SPLICED,
        false => in_force,
    };
    if in_force >= SPLICED || !is_within_one(&touched, change.offset, end) {
        return Ok(());
    }
    let why = format!("this write needs data format {SPLICED}, and the cluster uses {in_force}");
    let advice = "Run the new build on all processes of the cluster; `dfsctl status` names those that run an older one";
    Err(operation.refuse(Code::State, why).advice(advice).into())
}

/// Returns whether one extent contains bytes on both sides of a range.
fn is_within_one(touched: &Stretch, from: u64, to: u64) -> bool {
    let mut begins = touched.offset;
    touched.extents.iter().any(|extent| {
        let ends = begins + u64::from(extent.length);
        let is_around = extent.extent.is_some() && begins < from && to < ends;
        begins = ends;
        is_around
    })
}

fn check_extents(
    plan: &Plan<'_>,
    operation: Operation<'_>,
    at: &Located,
    entry: &EntryValue,
    change: &Change,
) -> Result<(), Unplanned> {
    let last = entry.content.as_ref().map_or(0, |it| it.extents.len());
    let before = entry.chunked_extents as usize + last;
    let given = &change.content.extents;
    if given.is_empty() || before + given.len() <= EXTENTS_PER_FILE {
        return Ok(());
    }
    // The replaced extents are counted only now, because it is not needed before.
    let (offset, length) = (change.offset, change.length);
    let touched = plan
        .planning
        .stretch(at.tree, entry, offset, offset + length)?;
    let after = replace(&touched.extents, offset - touched.offset, length, given);
    let extents = before - touched.extents.len() + after.len();
    if extents <= EXTENTS_PER_FILE.max(before) {
        return Ok(());
    }
    let why =
        format!("it would have {extents} extents, and at most {EXTENTS_PER_FILE} are allowed");
    let refusal = operation.refuse(Code::Invalid, why);
    let extent_bytes = size_of(entry) / before.max(1) as u64;
    let refusal = match extent_bytes < EXTENT_BYTES_MAX as u64 / 2 {
        true => refusal.advice("Read the file and write it again: it will then have fewer extents"),
        false => refusal,
    };
    Err(refusal.into())
}
