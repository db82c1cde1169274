//! Decides whether a file still has the bytes of an earlier version (FOLD-U3).
//!
//! Checksums cannot decide this: some are unknown, and files whose blocks end with their own CRC32C all have the same one.
//! Extents never change, so the references to them are compared.
use super::At;
use super::version::{Name, Version};
use crate::state::content::{self, EXTENTS_PER_RECORD, Wanted, is_in_extents};
use crate::state::rows::Row;
use crate::state::values::EntryValue;
use crate::state::walk::{Names, store_failed};
use crate::view::ViewError;
use dfs_wire::contents::{divide, extents_in};
use dfs_wire::{Refusal, v1};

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
    pub(crate) fn compared_with(mut self, head: At<'_>, at: &Name) -> Result<Version, Refusal> {
        if is_in_extents(&self.entry)
            && let Some(present) = head.entry(at.tree, at.parent, &at.name)?
            && self.has_bytes_of(at.tree, &present).is_none()
        {
            let compared = self.compare(head, at.tree, &present);
            self.compared = Some(compared.map_err(store_failed)?);
        }
        Ok(self)
    }

    /// Returns whether the entry that has this name in any state has the bytes of this version.
    pub(crate) fn has_bytes_in(&self, state: At<'_>, at: &Name) -> Result<bool, Refusal> {
        let Some(row) = state.entry(at.tree, at.parent, &at.name)? else {
            return Ok(false);
        };
        let plain = Version {
            compared: None,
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

    /// Has one part of each file in memory. Both have the same size.
    fn compare(
        &self,
        state: At<'_>,
        tree: u64,
        present: &Row<EntryValue>,
    ) -> Result<Compared, ViewError> {
        let size = self.entry.content.as_ref().map_or(0, |it| it.size);
        let lsn = Some(state.lsn).filter(|lsn| *lsn < state.snapshot.stamp.lsn);
        let (mut offset, mut is_same, mut extents) = (0, true, 0);
        while is_same && offset < size {
            let one = extents_from(state, self.at.tree, &self.entry, Some(self.lsn), offset)?;
            let other = extents_from(state, tree, &present.value, lsn, offset)?;
            let length = content::length(&one).min(content::length(&other));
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
