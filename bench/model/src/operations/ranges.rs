//! Operations on ranges of files. Writes and copies of ranges are made byte by byte, so the model has a reference for each
//! byte of such a file, and a patch for each byte that it knows. Compare such contents with [`bytes_of`].
use super::{Doing, path};
use dfs_wire::limits::HOLE_BYTES_MAX;
use dfs_wire::{Code, v1};
use std::ops::Range;

/// A byte of a file.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Byte {
    Known(u8),
    /// The byte at this offset of an extent.
    Stored(v1::ExtentId, u32),
}

/// Returns all bytes of a content, however it is stored.
pub fn bytes_of(content: &v1::Content) -> Vec<Byte> {
    let mut bytes: Vec<Byte> = content.inline.iter().copied().map(Byte::Known).collect();
    for extent in &content.extents {
        for at in extent.skip..extent.skip + extent.length {
            let offset = bytes.len() as u64;
            bytes.push(match extent.extent {
                Some(id) => Byte::Stored(id, at),
                None if extent.is_hole() => Byte::Known(0),
                None => {
                    let patches = content.patches();
                    let patch = &patches[patches.partition_point(|it| it.range().end <= offset)];
                    Byte::Known(patch.data[(offset - patch.offset) as usize])
                }
            });
        }
    }
    bytes
}

/// Returns a content in extents, unless `may_be_inline` and all bytes are known.
fn content_of(bytes: &[Byte], may_be_inline: bool) -> v1::Content {
    let (mut extents, mut patches) = (Vec::new(), Vec::new());
    for (offset, byte) in (0..).zip(bytes) {
        extents.push(match *byte {
            Byte::Known(byte) => {
                patches.push(v1::Patch::new(offset, vec![byte].into()));
                v1::ExtentRef::of_patch(1)
            }
            Byte::Stored(id, skip) => v1::ExtentRef {
                extent: Some(id),
                skip,
                length: 1,
                ..v1::ExtentRef::default()
            },
        });
    }
    if may_be_inline && patches.len() == bytes.len() {
        return v1::Content::of_bytes(patches.iter().map(|patch| patch.data[0]).collect());
    }
    let mut content = v1::Content {
        size: bytes.len() as u64,
        extents,
        ..v1::Content::default()
    };
    content.set_patches(patches);
    content
}

/// Writes bytes at an offset, and adds zeros before them if the file is shorter.
fn write(file: &mut Vec<Byte>, offset: usize, bytes: &[Byte]) {
    if !bytes.is_empty() {
        file.resize(file.len().max(offset + bytes.len()), Byte::Known(0));
        file[offset..offset + bytes.len()].copy_from_slice(bytes);
    }
}

/// Removes the patches in a range. Each patch of the model has one byte.
pub(super) fn without_patches(
    mut all: Option<Box<v1::Patches>>,
    range: Range<u64>,
) -> Option<Box<v1::Patches>> {
    if let Some(all) = &mut all {
        all.patches.retain(|patch| !range.contains(&patch.offset));
    }
    all
}

impl Doing<'_> {
    /// The model knows neither inodes nor the limits of entries and records.
    pub(super) fn write_ranges(&mut self, op: &v1::WriteRanges) -> Result<(), Code> {
        let at = path(&op.path);
        let before = self.file(&at)?.content.clone();
        let given = bytes_of(&op.content.clone().unwrap_or_default());
        let (mut file, mut is_written) = (bytes_of(&before), false);
        let mut position = given.len() - op.moved.iter().map(|it| it.data.len()).sum::<usize>();
        for patch in &op.moved {
            let (offset, length) = (patch.offset as usize, patch.data.len());
            let there = file.iter().skip(offset).take(length).copied();
            if there.eq(patch.data.iter().copied().map(Byte::Known)) {
                write(&mut file, offset, &given[position..position + length]);
            }
            position += length;
        }
        for range in &op.ranges {
            let offset = range.offset.map_or(file.len(), |offset| offset as usize);
            let bytes = match range.position {
                Some(from) => given[from as usize..(from + range.length) as usize].to_vec(),
                None => {
                    let zeros = file.len().saturating_sub(offset).min(range.length as usize);
                    vec![Byte::Known(0); zeros]
                }
            };
            write(&mut file, offset, &bytes);
            is_written |= !bytes.is_empty();
        }
        is_written |= op.min_size > file.len() as u64;
        file.resize(file.len().max(op.min_size as usize), Byte::Known(0));
        let content = content_of(&file, before.extents.is_empty());
        let mtime_ns = op.mtime_ns.or(is_written.then_some(self.who.now_ns));
        let is_set = op.mode.is_some() || op.atime_ns.or(mtime_ns).is_some();
        if !is_set && file == bytes_of(&before) {
            return Ok(());
        }
        let lsn = self.lsn;
        let node = self.file(&at)?;
        node.attr.mode = op.mode.unwrap_or(node.attr.mode);
        node.attr.mtime_ns = mtime_ns.unwrap_or(node.attr.mtime_ns);
        node.atime_ns = op.atime_ns.or(node.atime_ns);
        (node.content, node.lsn) = (content, lsn);
        node.content.crc32c = 0;
        let node = node.clone();
        self.tree.spread(&node);
        Ok(())
    }

    /// Copies the whole range. If the cluster has copied less, apply the request with that length.
    pub(super) fn copy_range(&mut self, op: &v1::CopyRange) -> Result<(), Code> {
        let from = bytes_of(&self.file(&path(&op.from))?.content);
        let from = from.into_iter().skip(op.from_offset as usize);
        let copied: Vec<Byte> = from.take(op.length as usize).collect();
        let before = self.file(&path(&op.to))?.content.clone();
        if copied.is_empty() {
            return Ok(());
        }
        let mut file = bytes_of(&before);
        write(&mut file, op.to_offset as usize, &copied);
        self.changed(&path(&op.to), content_of(&file, before.extents.is_empty()))
    }
}

/// Returns a range of a content. It consists of parts of the same extents.
pub(super) fn part(whole: &v1::Content, range: Range<u64>) -> v1::Content {
    let inline = match whole.extents.is_empty() {
        true => whole.inline.slice(range.start as usize..range.end as usize),
        false => whole.inline.clone(),
    };
    let (mut extents, mut begins) = (Vec::new(), 0);
    for extent in &whole.extents {
        let ends = begins + u64::from(extent.length);
        let (from, to) = (range.start.max(begins), range.end.min(ends));
        if from < to {
            let skipped = match extent.extent {
                Some(_) => (from - begins) as u32,
                None => 0,
            };
            extents.push(v1::ExtentRef {
                skip: extent.skip + skipped,
                length: (to - from) as u32,
                ..*extent
            });
        }
        begins = ends;
    }
    v1::Content {
        size: range.end - range.start,
        crc32c: 0,
        inline,
        extents,
        patches: None,
    }
}

/// Appends zeros: inline bytes, or holes after extents. The model does not know how many bytes fit into a record.
pub(super) fn longer(mut content: v1::Content, size: u64) -> v1::Content {
    let mut hole = size - content.size;
    content.size = size;
    if content.extents.is_empty() {
        let mut inline = content.inline.to_vec();
        inline.resize(size as usize, 0);
        content.inline = inline.into();
        return content;
    }
    if let Some(last) = content.extents.pop_if(|last| last.is_hole()) {
        hole += u64::from(last.length);
    }
    while hole > 0 {
        let length = hole.min(HOLE_BYTES_MAX);
        content.extents.push(v1::ExtentRef {
            length: length as u32,
            ..v1::ExtentRef::default()
        });
        hole -= length;
    }
    content
}
