//! Assembles the content of a file: extents in chunk rows, followed by those in its entry (FOLD-W2).
use super::copying;
use super::keys;
use super::rows;
use super::scan_at::{self, ScanAt};
use super::values::{ChunkValue, EntryValue};
use crate::state;
use crate::view::{Keyspace, Read, ViewError};
use bytes::Bytes;
use dfs_wire::contents::divide;
use dfs_wire::v1;
use std::collections::BTreeMap;
use std::ops::Range;

/// The maximum number of extents in a chunk row, and in the entry of a file without chunk rows.
pub(crate) const EXTENTS_PER_ROW: usize = 64;

/// The maximum number of extents in chunk rows that one record releases immediately. If a content has more, they are
/// released later (FOLD-W4).
pub(crate) const RELEASED_AT_ONCE: u32 = 128;
/// The number of chunk rows of a large content that one record releases or copies.
pub(crate) const ROWS_PER_RECORD: usize = 16;
/// The number of extents in these rows.
pub(crate) const EXTENTS_PER_RECORD: usize = ROWS_PER_RECORD * EXTENTS_PER_ROW;
/// The first format in which a record contains only the changed part of a content, and in which several records
/// release a large content.
pub(crate) const SPLICED: u32 = 3;

/// Returns the current content with all its extents.
pub(crate) fn current(
    read: &dyn Read,
    tree: u64,
    entry: &EntryValue,
) -> Result<v1::Content, ViewError> {
    whole(read, tree, entry, None)
}

/// Does the same for an entry as it was at `lsn`.
pub(crate) fn at(
    read: &dyn Read,
    tree: u64,
    entry: &EntryValue,
    lsn: u64,
) -> Result<v1::Content, ViewError> {
    whole(read, tree, entry, Some(lsn))
}

/// Returns whether the bytes of a file are stored in extents instead of its entry.
pub(crate) fn is_in_extents(entry: &EntryValue) -> bool {
    let content = entry.content.as_ref();
    entry.chunked_extents > 0 || content.is_some_and(|content| !content.extents.is_empty())
}

fn whole(
    read: &dyn Read,
    tree: u64,
    entry: &EntryValue,
    lsn: Option<u64>,
) -> Result<v1::Content, ViewError> {
    let mut content = entry.content.clone().unwrap_or_default();
    if entry.chunked_extents == 0 {
        return Ok(content);
    }
    let last = std::mem::take(&mut content.extents);
    for run in runs(read, tree, entry, lsn)? {
        for row in run.scan(read) {
            content
                .extents
                .extend(rows::value_of::<ChunkValue>(row?.1.value)?.extents);
        }
    }
    if content.extents.len() == entry.chunked_extents as usize {
        content.extents.extend(last);
        return Ok(content);
    }
    Err(lacks_rows(entry))
}

/// Chunk rows that contain a range of a file.
struct Run {
    tree: u64,
    content_id: u64,
    bytes: Range<u64>,
    /// `None` means the current rows.
    lsn: Option<u64>,
}

impl Run {
    fn scan<'a>(&self, read: &'a dyn Read) -> ScanAt<'a> {
        let chunk = |offset| keys::chunk(self.tree, self.content_id, offset);
        let (from, to) = (chunk(self.bytes.start), chunk(self.bytes.end));
        match self.lsn {
            None => scan_at::now(read, &from, &to),
            Some(lsn) => scan_at::past(read, &from, &to, lsn),
        }
    }

    /// Finds the beginning of the row that contains a byte.
    fn row_of(&self, read: &dyn Read, offset: u64) -> Result<u64, ViewError> {
        let chunk = |offset| keys::chunk(self.tree, self.content_id, offset);
        let (from, mut below) = (chunk(self.bytes.start), offset + 1);
        loop {
            let to = chunk(below);
            let current = read.last(Keyspace::Head, &from, &to)?;
            let current = current.map(|(key, _)| keys::last_number(&key));
            let Some(lsn) = self.lsn else {
                return Ok(current.unwrap_or(self.bytes.start));
            };
            let past = read.last(Keyspace::History, &from, &to)?;
            let past = past.and_then(|(key, _)| {
                keys::split_history(&key).map(|(head, _)| keys::last_number(head))
            });
            // The row may belong to a later or earlier state, and may not have existed at this LSN.
            let Some(begins) = current.max(past) else {
                return Ok(self.bytes.start);
            };
            if rows::at(read, rows::Versioned::Namespace, &chunk(begins), lsn)?.is_some() {
                return Ok(begins);
            }
            below = begins;
        }
    }
}

/// Some extents of a file.
pub(crate) struct Part {
    /// The position of the first extent in the file.
    pub(crate) offset: u64,
    pub(crate) extents: Vec<v1::ExtentRef>,
}

/// The part of a file that is searched.
#[derive(Clone, Copy)]
pub(crate) struct Wanted {
    /// The part begins with the extent that contains this byte,
    pub(crate) offset: u64,
    /// and ends with the row that brings the number of extents to at least this.
    pub(crate) extents: usize,
}

/// Finds extents of a file at `lsn`, or the current ones.
pub(crate) fn part(
    read: &dyn Read,
    tree: u64,
    entry: &EntryValue,
    lsn: Option<u64>,
    wanted: Wanted,
) -> Result<Part, ViewError> {
    let (offset, most) = (wanted.offset, wanted.extents);
    let mut part = Part {
        offset: bytes_in_rows(entry),
        extents: Vec::new(),
    };
    if offset < part.offset {
        for mut run in runs(read, tree, entry, lsn)? {
            if run.bytes.end <= offset {
                continue;
            }
            if part.extents.is_empty() {
                run.bytes.start = run.row_of(read, offset)?;
                part.offset = run.bytes.start;
            }
            for row in run.scan(read) {
                if part.extents.len() >= most {
                    return Ok(part);
                }
                let chunk: ChunkValue = rows::value_of(row?.1.value)?;
                part.extents.extend(chunk.extents);
            }
        }
    }
    if let Some(content) = &entry.content
        && part.extents.len() < most
    {
        part.extents.extend_from_slice(&content.extents);
    }
    Ok(part)
}

/// The number of chunk rows that are returned together with the extents in the entry.
const LAST_ROWS: usize = 4;

/// Finds the extents at the end of a file.
pub(crate) fn last_part(
    read: &dyn Read,
    tree: u64,
    entry: &EntryValue,
    lsn: Option<u64>,
) -> Result<Part, ViewError> {
    let mut offset = bytes_in_rows(entry);
    let runs = runs(read, tree, entry, lsn)?;
    for _ in 0..LAST_ROWS {
        let before = runs.iter().rfind(|run| run.bytes.start < offset);
        let Some(run) = before.filter(|_| offset > 0) else {
            break;
        };
        offset = run.row_of(read, offset - 1)?;
    }
    let extents = usize::MAX;
    part(read, tree, entry, lsn, Wanted { offset, extents })
}

/// Finds the chunk rows of a file: first those that are still being copied (FOLD-W5), then its own. Rows after these
/// belong to a later state, so reads of the past are not slower if much was appended since.
fn runs(
    read: &dyn Read,
    tree: u64,
    entry: &EntryValue,
    lsn: Option<u64>,
) -> Result<Vec<Run>, ViewError> {
    let copying = match entry.content_id {
        0 => None,
        id => copying::into(read, tree, id)?,
    };
    let source = copying.and_then(|copying| copying.source);
    let copied = source.map(|source| Run {
        tree: source.tree,
        content_id: source.content_id,
        bytes: 0..source.bytes,
        lsn: Some(source.lsn),
    });
    let own = Run {
        tree,
        content_id: entry.content_key(),
        bytes: source.map_or(0, |source| source.bytes)..bytes_in_rows(entry),
        lsn,
    };
    Ok(copied.into_iter().chain([own]).collect())
}

/// Returns the number of bytes of a file whose extents are in chunk rows.
pub(crate) fn bytes_in_rows(entry: &EntryValue) -> u64 {
    match (entry.chunked_extents, &entry.content) {
        (1.., Some(content)) => content.size.saturating_sub(length(&content.extents)),
        _ => 0,
    }
}

fn lacks_rows(entry: &EntryValue) -> ViewError {
    ViewError::Format(format!("inode {} lacks chunk rows", entry.inode))
}

/// The extents that contain a range of a file, and the extents that are in the same rows.
pub(crate) struct Stretch {
    /// Their position in the file.
    pub(crate) offset: u64,
    pub(crate) extents: Vec<v1::ExtentRef>,
    /// The chunk rows that contain the extents, by key.
    pub(crate) rows: BTreeMap<Vec<u8>, ChunkValue>,
    /// True if the extents continue to the end of the file, so that those in the entry are included.
    pub(crate) is_last: bool,
}

impl Stretch {
    pub(crate) fn extents_in_rows(&self) -> usize {
        self.rows.values().map(|row| row.extents.len()).sum()
    }
}

/// Finds the extents that contain the bytes from `offset` to `end`.
pub(crate) fn stretch(
    read: &dyn Read,
    tree: u64,
    entry: &EntryValue,
    offset: u64,
    end: u64,
) -> Result<Stretch, ViewError> {
    let nothing = v1::Content::default();
    let content = entry.content.as_ref().unwrap_or(&nothing);
    let in_rows = bytes_in_rows(entry);
    let mut stretch = Stretch {
        offset: in_rows,
        extents: Vec::new(),
        rows: BTreeMap::new(),
        is_last: end > in_rows || end == content.size,
    };
    if offset < in_rows {
        let chunk = |offset| keys::chunk(tree, entry.content_key(), offset);
        let first = read.last(Keyspace::Head, &chunk(0), &chunk(offset + 1))?;
        let (first, _) = first.ok_or_else(|| lacks_rows(entry))?;
        stretch.offset = keys::last_number(&first);
        for row in scan_at::now(read, &first, &chunk(end)) {
            let (key, row) = row?;
            let chunk: ChunkValue = rows::value_of(row.value)?;
            stretch.extents.extend_from_slice(&chunk.extents);
            stretch.rows.insert(key.to_vec(), chunk);
        }
    }
    if stretch.is_last {
        stretch.extents.extend_from_slice(&content.extents);
    }
    Ok(stretch)
}

/// Counts the extents of the chunk rows that begin within a range, after its first byte. Stops when there are more than
/// `most`.
pub(crate) fn count_within(
    read: &dyn Read,
    tree: u64,
    entry: &EntryValue,
    range: &Range<u64>,
    most: usize,
) -> Result<usize, ViewError> {
    let (from, to) = (range.start + 1, range.end.min(bytes_in_rows(entry)));
    if from >= to {
        return Ok(0);
    }
    let chunk = |offset| keys::chunk(tree, entry.content_key(), offset);
    let mut extents = 0;
    for row in scan_at::now(read, &chunk(from), &chunk(to)) {
        extents += rows::value_of::<ChunkValue>(row?.1.value)?.extents.len();
        if extents > most {
            break;
        }
    }
    Ok(extents)
}

/// Returns the patches of a file (FOLD-W6).
pub(crate) fn patches(entry: &EntryValue) -> &[v1::Patch] {
    match &entry.content {
        Some(content) => content.patches(),
        None => &[],
    }
}

/// Returns the total length of the extents.
pub(crate) fn length(extents: &[v1::ExtentRef]) -> u64 {
    extents.iter().map(|extent| u64::from(extent.length)).sum()
}

/// Replaces `length` bytes from `offset` on. Both are counted from the first extent.
pub(crate) fn replace(
    extents: &[v1::ExtentRef],
    offset: u64,
    length: u64,
    put: &[v1::ExtentRef],
) -> Vec<v1::ExtentRef> {
    let (mut whole, rest) = divide(extents, offset);
    let (_, after) = divide(&rest, length);
    whole.extend_from_slice(put);
    whole.extend(after);
    whole
}

/// Replaces `length` bytes from `offset` on. Bytes that do not exist are ignored.
pub(crate) fn replace_bytes(bytes: &Bytes, offset: u64, length: u64, put: &Bytes) -> Bytes {
    let at = |offset: u64| offset.min(bytes.len() as u64) as usize;
    if bytes.is_empty() {
        return put.clone();
    }
    let end = at(offset.saturating_add(length));
    [&bytes[..at(offset)], put, &bytes[end..]].concat().into()
}

/// Returns whether the extents of a content are released after the record that removes or replaces it (FOLD-W4).
pub(crate) fn is_released_later(read: &dyn Read, entry: &EntryValue) -> Result<bool, ViewError> {
    let is_large = entry.chunked_extents > RELEASED_AT_ONCE;
    Ok(is_large && state::format(read)? >= SPLICED)
}

/// Chunk rows of a content that nothing refers to.
pub(crate) struct Remains {
    pub(crate) rows: BTreeMap<Vec<u8>, ChunkValue>,
    /// True if there are more rows than these.
    pub(crate) more: bool,
}

/// Finds the part of a content that the next record releases.
pub(crate) fn remains(read: &dyn Read, tree: u64, content_id: u64) -> Result<Remains, ViewError> {
    let (from, to) = keys::chunks(tree, content_id);
    let (mut rows, mut more) = (BTreeMap::new(), false);
    // A branch has no holds for the rows that it inherits, so it leaves them as they are (FOLD-J3).
    let end = match tree {
        0 => to.clone(),
        _ => super::inherited::end_of(tree),
    };
    for row in scan_at::now(read, &from, &end) {
        let (key, row) = row?;
        let is_past = key[..] >= to[..];
        more = !is_past && rows.len() == ROWS_PER_RECORD;
        if more || is_past {
            break;
        }
        rows.insert(key.to_vec(), rows::value_of::<ChunkValue>(row.value)?);
    }
    Ok(Remains { rows, more })
}

/// Returns the tree and the id of a content whose extents still have to be copied or released. Copies come first, so
/// that the old content keeps its holds until the copy has its own.
pub(crate) fn next_remains(read: &dyn Read) -> Result<Option<(u64, u64)>, ViewError> {
    let first = |letter| {
        let (from, to) = keys::all(letter);
        let mut rows = read.scan(Keyspace::Control, &from, &to);
        rows.next().transpose()
    };
    let next = match first(keys::letter::COPYING)? {
        None => first(keys::letter::REMAINS)?,
        copying => copying,
    };
    let numbers = next.map(|(key, _)| {
        let id = keys::last_number(&key);
        (keys::last_number(&key[..key.len() - 8]), id)
    });
    Ok(numbers)
}
