//! Lists a page of a directory.
use super::At;
use super::entry::{Wanted, check_without_patches, entry, extents, for_client};
use super::forgotten::is_forgotten;
use super::limited::Limited;
use super::stat::check_whole;
use crate::state::inherited::Inheriting;
use crate::state::keys;
use crate::state::rows::{self, Row};
use crate::state::scan_at::ScanAt;
use crate::state::values::EntryValue;
use crate::state::walk::{self, Located, Operation, store_failed};
use bytes::Bytes;
use dfs_wire::limits::{LIST_ENTRIES_DEFAULT, LIST_ENTRIES_MAX, PART_EXTENTS};
use dfs_wire::{Code, Refusal, v1};

/// The number of entries that memory is allocated for at the beginning. Entries are large, and most directories have
/// fewer.
const ENTRIES_USUAL: u32 = 128;
/// The maximum size of all contents and link targets in one listing. A client asks another replica after 3 s,
/// and a link of 3 Mbit/s carries this much in half of that time.
const CONTENT_BYTES_MAX: usize = 512 << 10;

/// Lists the names after `after_name`, in ascending order of their bytes. `view` is not used, because `at` is already
/// the requested state.
pub fn list(at: At<'_>, request: &v1::ListRequest) -> Result<v1::Listing, Refusal> {
    let path = request.path.clone().unwrap_or_default();
    let operation = Operation {
        verb: "list",
        path: &path,
    };
    let located = walk::locate(&at, operation).map_err(|refusal| refusal.at(at.lsn))?;
    list_located(at, operation, request, located, &|_, _| Ok(true))
}

/// Does the same for a directory that was already found. If `is_readable` is false for a name and its file, the entry has
/// neither content nor checksum.
pub(crate) fn list_located(
    at: At<'_>,
    operation: Operation<'_>,
    request: &v1::ListRequest,
    located: Located,
    is_readable: &impl Fn(&[u8], &EntryValue) -> Result<bool, Refusal>,
) -> Result<v1::Listing, Refusal> {
    let path = operation.path;
    let Some(row) = located.entry else {
        return Err(operation.not_found().at(at.lsn));
    };
    if row.value.kind() != v1::Kind::Directory {
        return Err(operation
            .refuse(Code::WrongKind, "it is not a directory")
            .found(row.value.kind())
            .at(at.lsn));
    }
    let inode = row.value.inode;
    // This is the smallest name after the other one. No name contains a zero byte, which ends a name in the history.
    let after = match &request.after_name[..] {
        [] => Vec::new(),
        name => [name, keys::FIRST_NAME].concat(),
    };
    let (from, to) = keys::names_from(path.tree, inode, &after);
    let page_of = |entries: ScanAt<'_>| page(at, operation, entries, request, is_readable);
    let mut listing = match request.may_end_early && (path.tree != 0 || !at.is_head()) {
        true => limited_page(at, &from, &to, page_of)?,
        false => page_of(at.scan(&from, &to))?,
    };
    let none = Wanted::Nothing;
    let directory = entry(at, path.tree, located.parent, located.name, row, none);
    listing.directory = Some(directory.map_err(store_failed)?);
    Ok(listing)
}

/// Returns a page that ends early if it reads too many rows.
fn limited_page(
    at: At<'_>,
    from: &[u8],
    to: &[u8],
    page_of: impl FnOnce(ScanAt<'_>) -> Result<v1::Listing, Refusal>,
) -> Result<v1::Listing, Refusal> {
    let read = Inheriting {
        stored: Limited::new(at.snapshot.stored()),
        adds: true,
    };
    let is_beyond = |key: &[u8]| {
        read.stored
            .last_name()
            .is_some_and(|last| keys::name_of(key) > &last[..])
    };
    let entries = at
        .scan_in(&read, from, to)
        .take_while(|it| !it.as_ref().is_ok_and(|(key, _)| is_beyond(key)));
    let mut listing = page_of(Box::new(entries))?;
    if let Some(name) = read.stored.last_name().filter(|_| !listing.more) {
        let name = listing
            .entries
            .last()
            .map_or(&name, |last| (&name).max(&last.name));
        (listing.searched_name, listing.more) = (name.clone(), true);
    }
    Ok(listing)
}

fn page(
    at: At<'_>,
    operation: Operation<'_>,
    entries: ScanAt<'_>,
    request: &v1::ListRequest,
    is_readable: &impl Fn(&[u8], &EntryValue) -> Result<bool, Refusal>,
) -> Result<v1::Listing, Refusal> {
    let tree = operation.path.tree;
    let limit = match request.limit {
        0 => LIST_ENTRIES_DEFAULT,
        asked => asked.min(LIST_ENTRIES_MAX),
    };
    let mut listing = v1::Listing {
        entries: Vec::with_capacity(limit.min(ENTRIES_USUAL) as usize),
        ..v1::Listing::default()
    };
    let mut content_bytes = 0;
    for item in entries {
        let (key, row) = item.map_err(store_failed)?;
        let is_slow =
            request.with_content && !listing.entries.is_empty() && at.snapshot.has_waited_long();
        if listing.entries.len() >= limit as usize || content_bytes >= CONTENT_BYTES_MAX || is_slow
        {
            listing.more = true;
            break;
        }
        let row = Row {
            lsn: row.lsn,
            log_time_us: row.log_time_us,
            value: rows::value_of::<EntryValue>(row.value).map_err(store_failed)?,
        };
        let row = at.whole(tree, row).map_err(store_failed)?;
        let name = Bytes::copy_from_slice(keys::name_of(&key));
        let is_left_out = match extents(&row.value) {
            0 => request.without_inline,
            extents => request.without_large && extents > PART_EXTENTS,
        };
        let is_shown = row.value.kind() != v1::Kind::File || is_readable(&name, &row.value)?;
        let wanted = Wanted::all_if(request.with_content && is_shown && !is_left_out);
        if wanted == Wanted::All && extents(&row.value) > PART_EXTENTS {
            let path = [&operation.path.path[..], b"/", &name].concat().into();
            let path = &v1::Path {
                path,
                ..*operation.path
            };
            check_whole(&row.value, Operation { verb: "read", path }, at)?;
        }
        let mut entry =
            entry(at, tree, keys::parent_of(&key), name, row, wanted).map_err(store_failed)?;
        if !request.reads_patches && !request.without_inline {
            check_without_patches(at, &entry)?;
        }
        // A client that needs the content asks for it, and learns the reason.
        if is_forgotten(at, &entry).map_err(store_failed)? {
            entry.content = None;
        }
        for_client(&mut entry, request.codecs);
        entry.crc32c = if is_shown { entry.crc32c } else { 0 };
        let content = entry.content.as_ref();
        content_bytes += content.map_or(entry.link_target.len(), prost::Message::encoded_len);
        listing.entries.push(entry);
    }
    Ok(listing)
}
