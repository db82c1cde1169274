//! Takes ranges of the contents of files: of their extents, their holes and their patches (FOLD-W6).
//!
//! A patch has a few bytes of a file that otherwise lies in extents. In the list of extents, a reference without an id stands
//! for these bytes. So code that only looks for stored extents skips it like a hole. Code that reads bytes must not.

use std::ops::Range;

use bytes::Bytes;

use crate::crc32c::{combine, crc32c, of_zeros};
use crate::limits::HOLE_BYTES_MAX;
use crate::v1::{Content, ExtentRef, Patch, Patches};

/// The storage class of a reference whose bytes are in a patch.
const IN_PATCH: u32 = 150;

impl ExtentRef {
    /// Returns the reference that stands for this many bytes of a patch.
    pub fn of_patch(length: u32) -> ExtentRef {
        ExtentRef {
            length,
            storage_class: IN_PATCH,
            ..ExtentRef::default()
        }
    }

    pub fn is_patch(&self) -> bool {
        self.extent.is_none() && self.storage_class == IN_PATCH
    }

    pub fn is_hole(&self) -> bool {
        self.extent.is_none() && !self.is_patch()
    }
}

impl Patch {
    pub fn new(offset: u64, data: Bytes) -> Patch {
        Patch {
            offset,
            crc32c: crc32c(&data),
            data,
        }
    }

    /// Returns the bytes of the file that it has.
    pub fn range(&self) -> Range<u64> {
        self.offset..self.offset.saturating_add(self.data.len() as u64)
    }
}

impl Content {
    /// Returns a content whose bytes are in the record.
    pub fn of_bytes(inline: Bytes) -> Content {
        Content {
            size: inline.len() as u64,
            crc32c: crc32c(&inline),
            inline,
            ..Content::default()
        }
    }

    /// Returns a content that consists of holes of the maximum length, and one for the rest.
    pub fn of_holes(size: u64) -> Content {
        let hole = |number: u64| ExtentRef {
            length: (size - number * HOLE_BYTES_MAX).min(HOLE_BYTES_MAX) as u32,
            ..ExtentRef::default()
        };
        Content {
            size,
            crc32c: of_zeros(size),
            extents: (0..size.div_ceil(HOLE_BYTES_MAX)).map(hole).collect(),
            ..Content::default()
        }
    }

    pub fn patches(&self) -> &[Patch] {
        match &self.patches {
            Some(all) => &all.patches,
            None => &[],
        }
    }

    pub fn set_patches(&mut self, patches: Vec<Patch>) {
        self.patches = (!patches.is_empty()).then(|| Box::new(Patches { patches }));
    }

    /// Turns inline bytes into a patch, so that extents can be put beside them.
    pub fn with_inline_as_patch(mut self) -> Content {
        if !self.inline.is_empty() {
            let patch = Patch {
                offset: 0,
                data: std::mem::take(&mut self.inline),
                crc32c: self.crc32c,
            };
            self.extents = vec![ExtentRef::of_patch(patch.data.len() as u32)];
            self.set_patches(vec![patch]);
        }
        self
    }
}

/// Divides extents at a byte. If an extent has bytes on both sides, both results refer to it.
pub fn divide(extents: &[ExtentRef], at: u64) -> (Vec<ExtentRef>, Vec<ExtentRef>) {
    let (mut before, mut after) = (Vec::with_capacity(extents.len()), Vec::new());
    let mut left = at;
    for extent in extents {
        let kept = u64::from(extent.length).min(left) as u32;
        left -= u64::from(kept);
        if kept > 0 {
            before.push(ExtentRef {
                length: kept,
                ..*extent
            });
        }
        if kept < extent.length {
            let is_stored = extent.extent.is_some();
            after.push(ExtentRef {
                skip: if is_stored { extent.skip + kept } else { 0 },
                length: extent.length - kept,
                ..*extent
            });
        }
    }
    (before, after)
}

/// Returns the parts of extents that have a range, which is counted from the first extent.
pub fn extents_in(extents: &[ExtentRef], range: Range<u64>) -> Vec<ExtentRef> {
    let (before_end, _) = divide(extents, range.end);
    divide(&before_end, range.start).1
}

/// Returns the parts of patches that lie in a range of their file.
pub fn patches_in(patches: &[Patch], range: Range<u64>) -> Vec<Patch> {
    let part = |patch: &Patch| {
        let whole = patch.range();
        let kept = whole.start.max(range.start)..whole.end.min(range.end);
        if kept == whole {
            return Some(patch.clone());
        }
        let data = patched(std::slice::from_ref(patch), kept.clone())?;
        Some(Patch::new(kept.start, data))
    };
    patches.iter().filter_map(part).collect()
}

/// Returns the bytes of a range. `None` if the range is empty, or if no patch has all of it.
pub fn patched(patches: &[Patch], range: Range<u64>) -> Option<Bytes> {
    let has_all = |patch: &&Patch| patch.offset <= range.start && range.end <= patch.range().end;
    let patch = patches.iter().find(has_all).filter(|_| !range.is_empty())?;
    let (from, to) = (range.start - patch.offset, range.end - patch.offset);
    Some(patch.data.slice(from as usize..to as usize))
}

/// Returns the patches of a file after a splice, and joins those that touch. The offsets in `put` count from the
/// beginning of the replaced range.
pub fn replace_patches(patches: &[Patch], replaced: Range<u64>, put: &[Patch]) -> Vec<Patch> {
    let mut all = patches_in(patches, 0..replaced.start);
    all.extend(put.iter().map(|patch| Patch {
        offset: replaced.start.saturating_add(patch.offset),
        ..patch.clone()
    }));
    all.extend(patches_in(patches, replaced.end..u64::MAX));
    all.dedup_by(|next, last| {
        let touches = last.range().end == next.offset;
        if touches {
            last.crc32c = combine(last.crc32c, next.crc32c, next.data.len() as u64);
            last.data = [&last.data[..], &next.data[..]].concat().into();
        }
        touches
    });
    all
}

/// Combines the checksums of extents that begin at `offset` in a file with these patches. `None`: the file uses one of
/// the extents only in part.
pub fn checksum_of(extents: &[ExtentRef], mut offset: u64, patches: &[Patch]) -> Option<u32> {
    let mut sum = 0;
    for extent in extents {
        let length = u64::from(extent.length);
        let own = match extent.extent {
            None if extent.is_patch() => crc32c(&patched(patches, offset..offset + length)?),
            None => of_zeros(length),
            Some(_) if extent.length == extent.content_length() => extent.content_crc32c(),
            Some(_) => return None,
        };
        (sum, offset) = (combine(sum, own, length), offset + length);
    }
    Some(sum)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn patch(offset: u64, data: &'static str) -> Patch {
        Patch::new(offset, data.into())
    }

    #[test]
    fn a_splice_cuts_and_joins_patches() {
        let patches = [patch(2, "abcd"), patch(8, "ef")];
        let divided = [patch(2, "a"), patch(5, "d"), patch(8, "ef")];
        assert_eq!(replace_patches(&patches, 3..5, &[]), divided);
        let joined = replace_patches(&patches, 5..8, &[patch(0, "XYZ")]);
        assert_eq!(joined, [patch(2, "abcXYZef")]);
        let appended = replace_patches(&patches, 10..10, &[patch(0, "gh")]);
        assert_eq!(appended, [patch(2, "abcd"), patch(8, "efgh")]);
        assert!(replace_patches(&patches, 0..10, &[]).is_empty());
        assert_eq!(patched(&patches, 3..6), Some("bcd".into()));
        assert_eq!(patched(&patches, 3..9), None);
    }

    #[test]
    fn patches_and_holes_have_the_checksum_of_their_bytes() {
        let mut extents = Content::of_holes(2).extents;
        extents.push(ExtentRef::of_patch(3));
        let patches = [patch(12, "abc")];
        let sum = checksum_of(&extents, 10, &patches);
        assert_eq!(sum, Some(crc32c(b"\0\0abc")));
        assert_eq!(checksum_of(&extents, 10, &[]), None);
        assert_eq!(Content::of_holes(2 * HOLE_BYTES_MAX + 1).extents.len(), 3);
    }
}
