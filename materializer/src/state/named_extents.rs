//! Goes through the extents that any row of a file names, in all trees and in the history. Only these rows have checksums.
use super::keys;
use super::rows::{self, value_of};
use super::values::{ChunkValue, EntryValue};
use crate::view::{Keyspace, Read, STAMP_KEY, ViewError};
use bytes::Bytes;
use dfs_wire::v1;

/// The number of rows that are read at a time. Each row of a file has at most 64 extents.
const ROWS: usize = 1024;

/// The current rows come first, so a row that is replaced meanwhile is found in the history.
#[derive(Clone, Debug)]
pub(crate) struct NamedExtents {
    /// The next row to read.
    next: Option<(Keyspace, Vec<u8>)>,
}

impl NamedExtents {
    pub(crate) fn new() -> NamedExtents {
        NamedExtents {
            next: Some((Keyspace::Head, Vec::new())),
        }
    }

    pub(crate) fn is_ended(&self) -> bool {
        self.next.is_none()
    }

    /// Returns the extents of the next rows. Many extents are named more than once. An error ends the pass.
    pub(crate) fn next(&mut self, read: &dyn Read) -> Result<Vec<v1::ExtentRef>, ViewError> {
        let mut found = Vec::new();
        let Some((space, from)) = self.next.take() else {
            return Ok(found);
        };
        let mut next = (space == Keyspace::Head).then(|| (Keyspace::History, Vec::new()));
        for (count, row) in read.scan(space, &from, STAMP_KEY).enumerate() {
            let (key, row) = row?;
            if count == ROWS {
                next = Some((space, key.to_vec()));
                break;
            }
            found.extend(extents_in(space, &key, row)?);
        }
        self.next = next;
        Ok(found)
    }
}

/// Returns the extents in a current or superseded row of the namespace.
fn extents_in(space: Keyspace, key: &[u8], row: Bytes) -> Result<Vec<v1::ExtentRef>, ViewError> {
    let (key, row) = match keys::split_history(key).filter(|_| space == Keyspace::History) {
        Some((head, _)) => (head, rows::split_superseded(&row)?.1),
        None => (key, row),
    };
    let value = rows::split(&row)?.value;
    if keys::is_entry(key) || keys::is_own(key) {
        // A directory's own row has no content.
        let content = value_of::<EntryValue>(value)?.content;
        return Ok(content.unwrap_or_default().extents);
    }
    Ok(value_of::<ChunkValue>(value)?.extents)
}
