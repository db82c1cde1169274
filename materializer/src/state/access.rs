//! The rows of the table of users (FOLD-A1).
//!
//! The value of each row is a `v1::Access` with one entry. The table is the merge of all rows, in the order of keys.
use super::keys::{self, letter};
use super::value;
use crate::view::{Keyspace, Read, ViewError};
use dfs_wire::v1;
use prost::Message;

/// Names a row.
#[derive(Clone, Copy)]
pub(crate) enum AccessRow<'a> {
    /// The LSN of the last change, the mode, and whether reads are audited.
    Head,
    /// A user, or the note that the user was removed.
    User(u32),
    /// A group, or the note that it was removed.
    Group(u32),
    Key(&'a str),
    SigningKey(u32),
    RevokedToken(&'a str),
    Issuer(&'a str),
}

impl AccessRow<'_> {
    pub(crate) fn key(self) -> Vec<u8> {
        let key = |kind: u8, id: &[u8]| [&[letter::ACCESS, kind][..], id].concat();
        match self {
            AccessRow::Head => key(b'h', &[]),
            AccessRow::User(uid) => key(b'u', &uid.to_be_bytes()),
            AccessRow::Group(gid) => key(b'g', &gid.to_be_bytes()),
            AccessRow::Key(id) => key(b'k', id.as_bytes()),
            AccessRow::SigningKey(id) => key(b's', &id.to_be_bytes()),
            AccessRow::RevokedToken(id) => key(b't', id.as_bytes()),
            AccessRow::Issuer(url) => key(b'i', url.as_bytes()),
        }
    }
}

/// Returns the LSN of the last change of the table; 0: it was never changed.
pub(crate) fn lsn(read: &dyn Read) -> Result<u64, ViewError> {
    let head = value::<v1::Access>(read, &AccessRow::Head.key())?;
    Ok(head.map_or(0, |head| head.lsn))
}

/// Reads the whole table.
pub(crate) fn table(read: &dyn Read) -> Result<v1::Access, ViewError> {
    let (from, to) = keys::all(letter::ACCESS);
    let mut table = v1::Access::default();
    for row in read.scan(Keyspace::Control, &from, &to) {
        // Copies from a slice, so that the table does not keep pages of the store in memory.
        let merged = table.merge(&row?.1[..]);
        merged.map_err(|error| ViewError::Format(error.to_string()))?;
    }
    Ok(table)
}
