//! Reads entries with everything that they have, for programs that copy a tree out of a state.
use super::At;
use super::entry::{Wanted, entry};
use crate::state::keys;
use crate::state::rows::{self, Row};
use crate::state::values::EntryValue;
use crate::state::walk::{self, Operation, store_failed};
use crate::view::ViewError;
use bytes::Bytes;
use dfs_wire::{Refusal, v1};
use prost::Message;

/// A page ends after this many bytes, because a walk keeps one page for each directory above its position.
const PAGE_BYTES: usize = 256 << 10;

/// Returns the entry at a path.
pub(crate) fn entry_at(at: At<'_>, path: &v1::Path) -> Result<v1::Entry, Refusal> {
    let operation = Operation { verb: "read", path };
    let located = walk::locate(&at, operation)?;
    let row = located.entry.ok_or_else(|| operation.not_found())?;
    complete(at, located.tree, located.parent, located.name, row).map_err(store_failed)
}

/// Returns the next entries of a directory after the name `after`. There are none at its end.
pub(crate) fn entries_after(
    at: At<'_>,
    tree: u64,
    directory: u64,
    after: &[u8],
) -> Result<Vec<v1::Entry>, ViewError> {
    let (from, to) = keys::names_from(tree, directory, &[after, keys::FIRST_NAME].concat());
    let (mut entries, mut bytes) = (Vec::new(), 0);
    for item in at.scan(&from, &to) {
        let (key, row) = item?;
        let row = Row {
            lsn: row.lsn,
            log_time_us: row.log_time_us,
            value: rows::value_of::<EntryValue>(row.value)?,
        };
        let name = Bytes::copy_from_slice(keys::name_of(&key));
        let entry = complete(at, tree, directory, name, at.whole(tree, row)?)?;
        bytes += entry.encoded_len();
        entries.push(entry);
        if bytes >= PAGE_BYTES {
            break;
        }
    }
    Ok(entries)
}

fn complete(
    at: At<'_>,
    tree: u64,
    parent: u64,
    name: Bytes,
    row: Row<EntryValue>,
) -> Result<v1::Entry, ViewError> {
    let mut xattrs = row.value.xattrs.clone();
    // A copy of a file does not get it (FOLD-O3).
    xattrs.retain(|xattr| xattr.name != dfs_wire::objects::INFO);
    let found = entry(at, tree, parent, name, row, Wanted::All)?;
    Ok(v1::Entry { xattrs, ..found })
}
