//! Contents that begin with extents of another content, until background records have copied these extents (FOLD-W5).
use super::content::{self, ROWS_PER_RECORD};
use super::keys::{self, letter};
use super::values::{ChunkValue, CopyingValue, EntryValue};
use super::{control, rows, scan_at};
use crate::view::{Keyspace, Read, ViewError};
use dfs_wire::v1;

pub(crate) fn key(tree: u64, content_id: u64) -> Vec<u8> {
    keys::control(letter::COPYING, &[tree, content_id])
}

/// Returns what still has to be copied into a content. A branch may have inherited it, and its id is unique in all trees.
pub(crate) fn into(
    read: &dyn Read,
    tree: u64,
    content_id: u64,
) -> Result<Option<CopyingValue>, ViewError> {
    match control::value(read, &key(tree, content_id))? {
        None if tree != 0 => control::value(read, &key(0, content_id)),
        copying => Ok(copying),
    }
}

/// Refers to the extents in chunk rows of a file as they are at `lsn`. If `lsn` is 0, this is the state that the
/// record finds.
pub(crate) fn source(tree: u64, entry: &EntryValue, lsn: u64) -> v1::ContentSource {
    v1::ContentSource {
        tree,
        content_id: entry.content_key(),
        lsn,
        bytes: content::bytes_in_rows(entry),
        extents: entry.chunked_extents,
    }
}

/// Finds the next chunk rows to copy, with the offsets of their first bytes. Returns none if everything is copied.
pub(crate) fn next_rows(
    read: &dyn Read,
    copying: &CopyingValue,
) -> Result<Vec<(u64, ChunkValue)>, ViewError> {
    let source = copying.source.unwrap_or_default();
    rows_from(read, source, copying.copied_bytes)
}

/// Returns as many chunk rows of a source as one record copies.
pub(crate) fn rows_from(
    read: &dyn Read,
    source: v1::ContentSource,
    offset: u64,
) -> Result<Vec<(u64, ChunkValue)>, ViewError> {
    let chunk = |offset| keys::chunk(source.tree, source.content_id, offset);
    let (from, to) = (chunk(offset), chunk(source.bytes));
    let next = scan_at::past(read, &from, &to, source.lsn).take(ROWS_PER_RECORD);
    let decoded = next.map(|row| {
        let (key, row) = row?;
        Ok((keys::last_number(&key), rows::value_of(row.value)?))
    });
    decoded.collect()
}

/// Returns the oldest LSN that is still needed for copying. The floor does not move above it.
pub(crate) fn oldest_lsn(read: &dyn Read) -> Result<Option<u64>, ViewError> {
    Ok(source_lsns(read)?.into_iter().min())
}

/// Returns the LSNs at which the sources of all incomplete copies are read.
pub(super) fn source_lsns(read: &dyn Read) -> Result<Vec<u64>, ViewError> {
    let (from, to) = keys::all(letter::COPYING);
    let lsns = read.scan(Keyspace::Control, &from, &to).map(|row| {
        let copying: CopyingValue = rows::value_of(row?.1)?;
        Ok(copying.source.unwrap_or_default().lsn)
    });
    lsns.collect()
}
