//! Converts an entry to the form that answers contain.
use super::At;
use crate::state::content::bytes_in_rows;
use crate::state::keys;
use crate::state::rows::{Row, Versioned};
use crate::state::values::{DirectoryValue, EntryValue};
use crate::view::ViewError;
use bytes::Bytes;
use dfs_wire::limits::EXTENT_BYTES_MAX;
use dfs_wire::{Code, Refusal, v1};

/// How much of a file's content the answer contains.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Wanted<'a> {
    Nothing,
    All,
    Part(&'a v1::ContentPart),
}

impl<'a> Wanted<'a> {
    pub(crate) fn by(request: &'a v1::StatRequest) -> Wanted<'a> {
        match &request.part {
            Some(part) if request.with_content => Wanted::Part(part),
            _ => Wanted::all_if(request.with_content),
        }
    }

    pub(crate) fn all_if(is_wanted: bool) -> Self {
        match is_wanted {
            true => Wanted::All,
            false => Wanted::Nothing,
        }
    }
}

/// Counts the extents of a file.
pub(crate) fn extents(value: &EntryValue) -> u32 {
    let content = value.content.as_ref();
    value.chunked_extents + content.map_or(0, |content| content.extents.len() as u32)
}

/// Returns a lower bound, because it reads no chunk rows: their extents count as full ones.
fn hole_bytes(value: &EntryValue) -> u64 {
    let last = value.content.iter().flat_map(|content| &content.extents);
    let holes = last
        .filter(|it| it.is_hole())
        .map(|it| u64::from(it.length));
    let full = u64::from(value.chunked_extents) * EXTENT_BYTES_MAX as u64;
    holes.sum::<u64>() + bytes_in_rows(value).saturating_sub(full)
}

pub(crate) fn entry(
    at: At<'_>,
    tree: u64,
    parent: u64,
    name: Bytes,
    row: Row<EntryValue>,
    wanted: Wanted<'_>,
) -> Result<v1::Entry, ViewError> {
    let value = &row.value;
    let content = value.content.as_ref();
    let mut entry = v1::Entry {
        inode: value.inode,
        parent,
        name,
        kind: value.kind,
        attr: value.attr,
        size: content.map_or(value.link_target.len() as u64, |content| content.size),
        lsn: row.lsn,
        log_time_us: row.log_time_us,
        content: None,
        capabilities: Vec::new(),
        // The target is copied, because it may be a part of a page, which an answer must not keep in memory.
        link_target: Bytes::copy_from_slice(&value.link_target),
        children: 0,
        crc32c: content.map_or(0, |content| content.crc32c),
        extents: extents(value),
        links: if value.is_unnamed {
            0
        } else {
            value.links.max(1)
        },
        acl: value.acl.clone(),
        default_acl: value.default_acl.clone(),
        xattrs: Vec::new(),
        grants: Vec::new(),
        special: value.special,
        atime_ns: value.atime_ns,
        content_offset: 0,
        subdirectories: None,
        policy: None,
        compression: None,
        history: None,
        was_history_never_off: false,
        ruled: None,
        hole_bytes: hole_bytes(value),
    };
    match (value.kind(), wanted) {
        (v1::Kind::Directory, _) => add_own(at, tree, &mut entry)?,
        (v1::Kind::File, Wanted::All) => entry.content = Some(at.content(tree, value)?),
        (v1::Kind::File, Wanted::Part(asked)) => {
            let part = at.content_part(tree, value, asked)?;
            entry.content_offset = part.offset;
            entry.content = Some(v1::Content {
                extents: part.extents,
                ..value.content.clone().unwrap_or_default()
            });
        }
        _ => {}
    }
    Ok(entry)
}

/// Changes the references to extents to those that the client understands (`StatRequest.codecs`).
pub(crate) fn for_client(entry: &mut v1::Entry, codecs: u32) {
    let extents = entry.content.iter_mut().flat_map(|it| &mut it.extents);
    extents.for_each(|extent| *extent = extent.for_client(codecs));
}

/// Returns whether the client of a stat may get references to patches. No client reads the bytes of a last part.
pub(crate) fn accepts_patches(request: &v1::StatRequest) -> bool {
    request.reads_patches || request.part.is_some_and(|part| part.last)
}

/// Refuses an entry whose patches an older client would read as zeros (FOLD-W6).
pub(crate) fn check_without_patches(at: At<'_>, entry: &v1::Entry) -> Result<(), Refusal> {
    let patched = entry.content.as_ref().filter(|it| it.patches.is_some());
    if !patched.is_some_and(|it| it.extents.iter().any(v1::ExtentRef::is_patch)) {
        return Ok(());
    }
    let what = format!("read `{}`", String::from_utf8_lossy(&entry.name));
    let why = "some of its bytes are stored in its entry beside its extents, and this client is too old to read them";
    let advice = "Use a newer client. For the present version of the file, `dfsctl block merge` moves these bytes to extents";
    Err(Refusal::new(Code::Invalid, what, why)
        .advice(advice)
        .at(at.lsn))
}

/// Adds a directory's mtime, number of entries and newest version, which are stored in its own row (FOLD-X8).
fn add_own(at: At<'_>, tree: u64, entry: &mut v1::Entry) -> Result<(), ViewError> {
    let key = keys::own(tree, entry.inode);
    let Some(own) = at.row::<DirectoryValue>(Versioned::Namespace, &key)? else {
        return Ok(());
    };
    entry.children = own.value.children;
    entry.subdirectories = own.value.is_counted.then_some(own.value.subdirectories);
    entry.attr.get_or_insert_default().mtime_ns = own.value.mtime_ns;
    if own.lsn > entry.lsn {
        (entry.lsn, entry.log_time_us) = (own.lsn, own.log_time_us);
    }
    Ok(())
}
