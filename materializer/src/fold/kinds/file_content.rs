//! The content of a file as rows: its extents are in the entry or in chunks.
use super::extent_groups;
use super::history_off;
use super::holds::{self, Holder};
use crate::fold::Stage;
use crate::state::content::{self, EXTENTS_PER_ROW};
use crate::state::copying;
use crate::state::rows::{self, Versioned};
use crate::state::values::{ChunkValue, CopyingValue, EntryValue, RemainsValue};
use crate::state::{keys, scan_at};
use crate::view::{Keyspace, ViewError};
use dfs_wire::v1;
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of extents in the entry of a file that has chunk rows, because each append writes them again.
pub(super) const LAST_EXTENTS: usize = 16;

/// Replaces the content of the entry with this one. The caller writes the entry.
pub(crate) fn set(
    stage: &mut Stage<'_>,
    tree: u64,
    entry: &mut EntryValue,
    content: &v1::Content,
) -> Result<(), ViewError> {
    let before = extents_before(stage, tree, entry)?;
    let inode = entry.content_key();
    let mut kept = content.clone();
    extent_groups::note(stage, &mut kept.extents)?;
    holds::set(stage, Holder { tree, inode }, &before, &kept.extents)?;
    let chunked = kept.extents.len() > EXTENTS_PER_ROW;
    if chunked || entry.chunked_extents > 0 {
        let chunks = if chunked { &kept.extents[..] } else { &[] };
        write_chunks(stage, tree, inode, chunks)?;
    }
    entry.chunked_extents = 0;
    if chunked {
        entry.chunked_extents = kept.extents.len() as u32;
        kept.extents.clear();
    }
    entry.content = Some(kept);
    Ok(())
}

/// Gives the entry a new content. The old content is released later (FOLD-W4).
pub(crate) fn replace(
    stage: &mut Stage<'_>,
    tree: u64,
    entry: &mut EntryValue,
    content: &v1::Content,
    content_id: u64,
) -> Result<(), ViewError> {
    drop_all(stage, tree, entry)?;
    stage.count_id(content_id)?;
    (entry.content_id, entry.chunked_extents, entry.content) = (content_id, 0, None);
    set(stage, tree, entry, content)
}

/// Gives the entry a content that begins with extents of another content. They are copied later (FOLD-W5).
pub(crate) fn set_from(
    stage: &mut Stage<'_>,
    tree: u64,
    entry: &mut EntryValue,
    content: &v1::Content,
    content_id: u64,
    source: v1::ContentSource,
) -> Result<(), ViewError> {
    drop_all(stage, tree, entry)?;
    stage.count_id(content_id)?;
    let of = Holder {
        tree,
        inode: content_id,
    };
    let mut kept = content.clone();
    extent_groups::note(stage, &mut kept.extents)?;
    holds::change(stage, of, &[], &kept.extents)?;
    (entry.content_id, entry.chunked_extents) = (content_id, source.extents);
    if kept.extents.len() > LAST_EXTENTS {
        let extents = std::mem::take(&mut kept.extents);
        entry.chunked_extents += extents.len() as u32;
        replace_rows(stage, of, &BTreeMap::new(), source.bytes, &extents)?;
    }
    entry.content = Some(kept);
    // If this record also changes the source, that change comes after the copied state.
    let lsn = match source.lsn {
        0 if stage.is_overlay() => stage.lsn,
        0 => stage.lsn - 1,
        lsn => lsn,
    };
    let copying = CopyingValue {
        source: Some(v1::ContentSource { lsn, ..source }),
        copied_bytes: 0,
        since: stage.lsn,
        since_log_time_us: stage.log_time_us,
    };
    let key = copying::key(tree, content_id);
    stage.put(Keyspace::Control, &key, Some(&copying))
}

/// Removes the content of the entry: its chunks, and its holds on extents. If there are many, this happens later.
pub(crate) fn drop_all(
    stage: &mut Stage<'_>,
    tree: u64,
    entry: &EntryValue,
) -> Result<(), ViewError> {
    if content::is_released_later(&stage.read(), entry)? {
        return leave(stage, tree, entry);
    }
    let before = extents_before(stage, tree, entry)?;
    let inode = entry.content_key();
    holds::set(stage, Holder { tree, inode }, &before, &[])?;
    if entry.chunked_extents > 0 {
        write_chunks(stage, tree, inode, &[])?;
    }
    Ok(())
}

/// Releases only the extents in the entry. The chunk rows remain until `ContentReleased` removes them.
fn leave(stage: &mut Stage<'_>, tree: u64, entry: &EntryValue) -> Result<(), ViewError> {
    if stage.is_overlay() {
        return Ok(());
    }
    let inode = entry.content_key();
    if let Some(content) = &entry.content {
        holds::change(stage, Holder { tree, inode }, &content.extents, &[])?;
    }
    let key = keys::control(keys::letter::REMAINS, &[tree, inode]);
    let remains = RemainsValue {
        since: stage.lsn,
        is_forgotten: history_off::forgets(stage)?,
    };
    stage.put(Keyspace::Control, &key, Some(&remains))
}

fn extents_before(
    stage: &Stage<'_>,
    tree: u64,
    entry: &EntryValue,
) -> Result<Vec<v1::ExtentRef>, ViewError> {
    if entry.chunked_extents == 0 {
        let extents = entry
            .content
            .as_ref()
            .map(|content| content.extents.clone());
        return Ok(extents.unwrap_or_default());
    }
    Ok(content::current(&stage.read(), tree, entry)?.extents)
}

/// Writes rows of 64 extents. Rows that do not change keep their version.
fn write_chunks(
    stage: &mut Stage<'_>,
    tree: u64,
    inode: u64,
    extents: &[v1::ExtentRef],
) -> Result<(), ViewError> {
    let mut before = BTreeMap::new();
    let (from, to) = keys::chunks(tree, inode);
    for row in scan_at::now(&stage.read(), &from, &to) {
        let (key, row) = row?;
        before.insert(key.to_vec(), rows::value_of::<ChunkValue>(row.value)?);
    }
    replace_rows(stage, Holder { tree, inode }, &before, 0, extents)
}

/// Writes extents that begin at `offset` into chunk rows, and replaces the rows that were there.
pub(crate) fn replace_rows(
    stage: &mut Stage<'_>,
    of: Holder,
    before: &BTreeMap<Vec<u8>, ChunkValue>,
    mut offset: u64,
    extents: &[v1::ExtentRef],
) -> Result<(), ViewError> {
    let mut gone: BTreeSet<&[u8]> = before.keys().map(Vec::as_slice).collect();
    for run in extents.chunks(EXTENTS_PER_ROW) {
        let key = keys::chunk(of.tree, of.inode, offset);
        let chunk = ChunkValue {
            extents: run.to_vec(),
        };
        if before.get(&key) != Some(&chunk) {
            stage.put_row(Versioned::Namespace, &key, Some(&chunk))?;
        }
        gone.remove(&key[..]);
        offset += content::length(run);
    }
    for key in gone {
        stage.put_row::<ChunkValue>(Versioned::Namespace, key, None)?;
    }
    Ok(())
}
