//! Decides whether a file still has the bytes of an earlier version (FOLD-U3).
//!
//! Checksums cannot decide this: some are unknown, and files whose blocks end with their own CRC32C all have the same one.
//! Extents never change, so the references to them are compared.
use super::At;
use super::version::{Name, Version};
use crate::state::content::{self, EXTENTS_PER_RECORD, Wanted, is_in_extents};
use crate::state::floor;
use crate::state::rows::Row;
use crate::state::values::EntryValue;
use crate::state::walk::{Names, store_failed};
use crate::view::ViewError;
use dfs_wire::contents::{divide, extents_in};
use dfs_wire::crc32c::crc32c;
use dfs_wire::{Refusal, v1};
use std::ops::Range;

/// The result of comparing chunk rows, which is too much work for a plan (FOLD-P5). It holds for one version of one file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Compared {
    inode: u64,
    row_lsn: u64,
    is_same: bool,
    /// The number of extents that were read.
    pub(super) extents: usize,
}

impl Version {
    /// Returns whether a present entry of a tree has the bytes of this version. `None`: only its chunk rows can show it,
    /// and it has changed since [`Version::compared_with`].
    pub(crate) fn has_bytes_of(&self, tree: u64, present: &Row<EntryValue>) -> Option<bool> {
        match (self.is_stored_like(tree, present), &self.settled) {
            (Some(false), Some(settled)) => settled.is_stored_like(tree, present),
            (is_same, _) => is_same,
        }
    }

    fn is_stored_like(&self, tree: u64, present: &Row<EntryValue>) -> Option<bool> {
        let (one, other) = (&self.entry, &present.value);
        if sum_of(one) != sum_of(other) {
            return Some(false);
        }
        if (self.at.tree, one.inode) == (tree, other.inode) && present.lsn <= self.lsn {
            return Some(true);
        }
        let empty = v1::Content::default();
        let first = one.content.as_ref().unwrap_or(&empty);
        let second = other.content.as_ref().unwrap_or(&empty);
        if is_in_extents(one) != is_in_extents(other)
            || first.inline != second.inline
            || !has_same_patches(first, second)
        {
            return Some(false);
        }
        if one.chunked_extents == 0 && other.chunked_extents == 0 {
            return Some(origins(&first.extents) == origins(&second.extents));
        }
        let is_current = |it: &Compared| (it.inode, it.row_lsn) == (other.inode, present.lsn);
        let is_same = self.compared.filter(is_current).map(|it| it.is_same);
        // A file that is written all the time must get an answer too.
        if one.attr.map(|it| it.mtime_ns) != other.attr.map(|it| it.mtime_ns) {
            return is_same.or(Some(false));
        }
        is_same
    }

    /// Compares the chunk rows with those of the entry at this name, if that may be a copy with another time (FOLD-J6).
    pub(crate) fn compared_with_copy(
        mut self,
        head: At<'_>,
        at: &Name,
    ) -> Result<Version, Refusal> {
        if self.entry.chunked_extents > 0
            && self.compared.is_none()
            && let Some(present) = head.entry(at.tree, at.parent, &at.name)?
            && is_in_extents(&present.value)
            && sum_of(&self.entry) == sum_of(&present.value)
        {
            let compared = self.compare(head, at.tree, &present);
            self.compared = Some(compared.map_err(store_failed)?);
        }
        Ok(self)
    }

    /// Compares the chunk rows with those of the entry at this name, if nothing else shows whether the bytes are the same.
    pub(crate) fn compared_exactly_with(
        mut self,
        head: At<'_>,
        at: &Name,
    ) -> Result<Version, Refusal> {
        self.compare_with_present(head, at)?;
        Ok(self)
    }

    /// Does the same, but patches that have moved to extents since also count as the same bytes.
    pub(crate) fn compared_with(mut self, head: At<'_>, at: &Name) -> Result<Version, Refusal> {
        if self.compare_with_present(head, at)?
            && let Some(settled) = self.after_settling(head, at)?
        {
            self.settled = Some(Box::new(settled.compared_exactly_with(head, at)?));
        }
        Ok(self)
    }

    /// Returns true if the present entry has the same size and checksum, but shows that it is stored in another way.
    fn compare_with_present(&mut self, head: At<'_>, at: &Name) -> Result<bool, Refusal> {
        if !is_in_extents(&self.entry) {
            return Ok(false);
        }
        let Some(present) = head.entry(at.tree, at.parent, &at.name)? else {
            return Ok(false);
        };
        let is_same = self.is_stored_like(at.tree, &present);
        if is_same.is_none() {
            let compared = self.compare(head, at.tree, &present);
            self.compared = Some(compared.map_err(store_failed)?);
        }
        Ok(is_same == Some(false) && sum_of(&self.entry) == sum_of(&present.value))
    }

    /// Returns the version that a later record has made by only moving the patches to extents, as a mount does at
    /// `close` (FOLD-W6). That record keeps the time, the checksum, and the places of all other bytes.
    fn after_settling(&self, head: At<'_>, at: &Name) -> Result<Option<Version>, Refusal> {
        let patches = patches_of(&self.entry);
        if patches.is_empty() {
            return Ok(None);
        }
        let row_at = |lsn| -> Result<_, Refusal> {
            let row = At::unchecked(head.snapshot, lsn).entry(at.tree, at.parent, &at.name)?;
            Ok(row.filter(|it| it.value.inode == self.entry.inode))
        };
        let unsettled_at = |lsn| -> Result<_, Refusal> {
            Ok(row_at(lsn)?.filter(|it| it.value.content == self.entry.content))
        };
        let (mut last, mut next) = (
            self.lsn.max(floor(head.snapshot).map_err(store_failed)?),
            head.lsn,
        );
        while last + 1 < next {
            let middle = last.midpoint(next);
            match unsettled_at(middle)? {
                Some(_) => last = middle,
                None => next = middle,
            }
        }
        let (Some(before), Some(after)) = (unsettled_at(last)?, row_at(next)?) else {
            return Ok(None);
        };
        let is_kept =
            (before.value.attr, sum_of(&before.value)) == (after.value.attr, sum_of(&after.value));
        if !is_kept || !is_in_extents(&after.value) || !patches_of(&after.value).is_empty() {
            return Ok(None);
        }
        let state = At::unchecked(head.snapshot, next);
        if !has_extent_of(state, at.tree, &after.value, patches).map_err(store_failed)? {
            return Ok(None);
        }
        let starts = patches.iter().map(|it| it.range().end);
        let ends = patches
            .iter()
            .map(|it| it.offset)
            .chain([sum_of(&self.entry).0]);
        for (start, end) in std::iter::once(0).chain(starts).zip(ends) {
            let between = self.compare_range(state, at.tree, &after, start..end);
            if !between.map_err(store_failed)?.is_same {
                return Ok(None);
            }
        }
        Version::read(state, at.clone()).map(Some)
    }

    /// Returns whether the entry that has this name in any state has the bytes of this version.
    pub(crate) fn has_bytes_in(&self, state: At<'_>, at: &Name) -> Result<bool, Refusal> {
        let Some(row) = state.entry(at.tree, at.parent, &at.name)? else {
            return Ok(false);
        };
        let plain = Version {
            compared: None,
            settled: None,
            ..self.clone()
        };
        match plain.has_bytes_of(at.tree, &row) {
            Some(is_same) => Ok(is_same),
            None => Ok(self
                .compare(state, at.tree, &row)
                .map_err(store_failed)?
                .is_same),
        }
    }

    /// Both files have the same size.
    fn compare(
        &self,
        state: At<'_>,
        tree: u64,
        present: &Row<EntryValue>,
    ) -> Result<Compared, ViewError> {
        self.compare_range(state, tree, present, 0..sum_of(&self.entry).0)
    }

    /// Has one part of each file in memory.
    fn compare_range(
        &self,
        state: At<'_>,
        tree: u64,
        present: &Row<EntryValue>,
        range: Range<u64>,
    ) -> Result<Compared, ViewError> {
        let lsn = Some(state.lsn).filter(|lsn| *lsn < state.snapshot.stamp.lsn);
        let (mut offset, mut is_same, mut extents) = (range.start, true, 0);
        while is_same && offset < range.end {
            let one = extents_from(state, self.at.tree, &self.entry, Some(self.lsn), offset)?;
            let other = extents_from(state, tree, &present.value, lsn, offset)?;
            let length = content::length(&one).min(content::length(&other));
            let length = length.min(range.end - offset);
            let shared = |all: &[v1::ExtentRef]| origins(&extents_in(all, 0..length));
            is_same = length > 0 && shared(&one) == shared(&other);
            offset += length;
            extents += one.len();
        }
        Ok(Compared {
            inode: present.value.inode,
            row_lsn: present.lsn,
            is_same,
            extents,
        })
    }
}

/// Returns the size and the checksum of a file.
pub(crate) fn sum_of(entry: &EntryValue) -> (u64, u32) {
    let content = entry.content.as_ref();
    content.map_or((0, 0), |content| (content.size, content.crc32c))
}

fn patches_of(entry: &EntryValue) -> &[v1::Patch] {
    entry.content.as_ref().map_or(&[], v1::Content::patches)
}

/// Returns whether the ranges of the patches lie in an extent that has their bytes and no others.
fn has_extent_of(
    state: At<'_>,
    tree: u64,
    file: &EntryValue,
    patches: &[v1::Patch],
) -> Result<bool, ViewError> {
    let mut references = Vec::new();
    for patch in patches {
        let from = extents_from(state, tree, file, Some(state.lsn), patch.offset)?;
        references.extend(extents_in(&from, 0..patch.data.len() as u64));
    }
    let bytes: Vec<u8> = patches
        .iter()
        .flat_map(|it| it.data.iter().copied())
        .collect();
    let expected = (bytes.len() as u32, crc32c(&bytes));
    let has_them = |it: &v1::ExtentRef| (it.content_length(), it.content_crc32c()) == expected;
    Ok(origins(&references).len() == 1 && references.iter().all(has_them))
}

fn extents_from(
    state: At<'_>,
    tree: u64,
    file: &EntryValue,
    lsn: Option<u64>,
    offset: u64,
) -> Result<Vec<v1::ExtentRef>, ViewError> {
    let wanted = Wanted {
        offset,
        extents: EXTENTS_PER_RECORD,
    };
    let part = content::part(state.snapshot, tree, file, lsn, wanted)?;
    Ok(divide(&part.extents, offset.saturating_sub(part.offset)).1)
}

/// Patches that touch are always joined (FOLD-W6), so equal bytes give equal lists.
fn has_same_patches(one: &v1::Content, other: &v1::Content) -> bool {
    let (one, other) = (one.patches(), other.patches());
    let mut pairs = one.iter().zip(other);
    one.len() == other.len() && pairs.all(|(a, b)| a.offset == b.offset && a.data == b.data)
}

/// Successive bytes of one extent, of holes, or of patches.
#[derive(PartialEq)]
struct Origin {
    extent: Option<v1::ExtentId>,
    is_patch: bool,
    skip: u64,
    length: u64,
}

/// Joins the references that splices have divided, and leaves out their groups (FOLD-B7).
fn origins(extents: &[v1::ExtentRef]) -> Vec<Origin> {
    let origin = |it: &v1::ExtentRef| Origin {
        extent: it.extent,
        is_patch: it.is_patch(),
        skip: it.extent.map_or(0, |_| u64::from(it.skip)),
        length: u64::from(it.length),
    };
    let mut all: Vec<Origin> = extents.iter().map(origin).collect();
    all.dedup_by(|next, last| {
        let continues = (last.extent, last.is_patch) == (next.extent, next.is_patch)
            && (last.extent.is_none() || last.skip + last.length == next.skip);
        if continues {
            last.length += next.length;
        }
        continues
    });
    all
}
