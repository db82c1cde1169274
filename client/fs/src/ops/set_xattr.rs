//! Sets and removes extended attributes. All changes of a call are in one record.

use bytes::Bytes;
use dfs_wire::v1::mutate;
use dfs_wire::{Refusal, v1};

use crate::address::Address;
use crate::entry::Committed;
use crate::fs::Fs;

impl Fs {
    /// Sets some attributes and removes others, of the entry itself, also if it is a symlink. Names begin with
    /// `user.` and have at most [`dfs_wire::limits::XATTR_NAME_BYTES_MAX`] bytes. All attributes of an inode have at
    /// most [`dfs_wire::limits::XATTR_BYTES_MAX`] bytes together, without the longest name. `NotFound` if an
    /// attribute to remove does not exist.
    pub async fn set_xattrs(
        &self,
        at: &Address,
        set: Vec<v1::Xattr>,
        remove: Vec<Bytes>,
    ) -> Result<Committed, Refusal> {
        let set = v1::SetXattr {
            path: Some(at.to_wire()),
            set,
            remove,
        };
        self.mutate(at, mutate::Op::SetXattr(set)).await
    }
}
