//! Objects: the keys of a bucket as entries below its directory (FOLD-O rules). `plan/ops/object` changes them.
//!
//! - `bucket`: finds the versions and uploads of a key, for plans and for reads
//! - `reads`: answers requests; `listing`: merges directories into the order of keys
mod bucket;
mod listing;
mod reads;

#[cfg(test)]
mod expiry_tests;
#[cfg(test)]
mod file_tests;
#[cfg(test)]
mod joining_tests;
#[cfg(test)]
mod lock_tests;
#[cfg(test)]
mod model_tests;
#[cfg(test)]
pub(crate) mod tests;

pub(crate) use bucket::{Bucket, Entries, Spot, Version};
pub(crate) use dfs_wire::objects::names;
pub(crate) use reads::{read, read_by, reads_few_rows};

use crate::state::totals::{info_in, lock_in};
use crate::state::values::EntryValue;
use bytes::Bytes;
use dfs_wire::objects::{INFO, INFO_BYTES_MAX};
use dfs_wire::v1;
use prost::Message;

/// Returns what the writer of an object has stored with it.
pub(crate) fn info_of(entry: &EntryValue) -> Option<v1::ObjectInfo> {
    info_in(&entry.xattrs)
}

/// Returns the attribute that stores this information, or the reason why it cannot be stored.
pub(crate) fn info_xattr(info: &v1::ObjectInfo) -> Result<v1::Xattr, String> {
    let (name, value) = (Bytes::from_static(INFO), Bytes::from(info.encode_to_vec()));
    match value.len() > INFO_BYTES_MAX {
        true => Err(format!("its metadata has more than {INFO_BYTES_MAX} bytes")),
        false => Ok(v1::Xattr { name, value }),
    }
}

/// Returns true for a directory that was only made for the keys below it.
pub(crate) fn is_implied(entry: &EntryValue) -> bool {
    entry.kind() == v1::Kind::Directory && info_of(entry).is_some_and(|info| info.is_implied)
}

/// FOLD-O3: the fold calls this when the bytes of a file change.
pub(crate) fn end_info(entry: &mut EntryValue) {
    entry.xattrs.retain(|xattr| xattr.name != INFO);
}

/// FOLD-O2: the fold calls this when somebody sets permissions or attributes. They must not be lost with the last key.
pub(crate) fn keep_directory(entry: &mut EntryValue) {
    if is_implied(entry) {
        end_info(entry);
    }
}

/// FOLD-Q8: returns the attributes with which an earlier version comes back. It keeps a lock only if the entry has it now.
pub(crate) fn without_other_lock(wanted: &[v1::Xattr], present: &[v1::Xattr]) -> Vec<v1::Xattr> {
    let mut xattrs = wanted.to_vec();
    if lock_in(wanted).is_some_and(|lock| Some(lock) != lock_in(present)) {
        for xattr in xattrs.iter_mut().filter(|xattr| xattr.name == INFO) {
            let info = v1::ObjectInfo::decode(xattr.value.clone()).unwrap_or_default();
            xattr.value = v1::ObjectInfo { lock: None, ..info }.encode_to_vec().into();
        }
    }
    xattrs
}
