//! Says which inodes and names an effect changes, for the watches of caches (FOLD-R9).
use crate::state::{ROOT_INODE, keys};
use bytes::Bytes;
use prost::Message;

/// A change of an inode, or of a name in a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Changed {
    pub(crate) lsn: u64,
    pub(crate) tree: u64,
    pub(crate) inode: u64,
    /// Empty if the inode itself has changed. Otherwise `inode` is the directory.
    pub(crate) name: Bytes,
}

/// The first field of an entry. Decoding it skips all others.
#[derive(Clone, PartialEq, Message)]
struct Named {
    #[prost(uint64, tag = "1")]
    inode: u64,
}

/// Adds the changes of an effect on a row of head. Chunk rows have none, because a content never changes without the row of
/// its file.
pub(super) fn note(
    all: &mut Vec<Changed>,
    lsn: u64,
    key: &[u8],
    old: Option<&[u8]>,
    new: Option<&[u8]>,
) {
    let [tree, parent, ..] = key.as_chunks::<8>().0 else {
        return;
    };
    let (tree, parent) = (u64::from_be_bytes(*tree), u64::from_be_bytes(*parent));
    let mut add = |inode: u64, name: &[u8]| {
        let name = Bytes::copy_from_slice(name);
        all.push(Changed {
            lsn,
            tree,
            inode,
            name,
        });
    };
    if keys::is_own(key) {
        // The entry of the root has the parent 0.
        add(parent.max(ROOT_INODE), &[]);
    } else if keys::is_entry(key) {
        let (old, new) = (old.and_then(inode_of), new.and_then(inode_of));
        if old != new {
            add(parent, keys::name_of(key));
        }
        for inode in [old, new.filter(|_| old != new)].into_iter().flatten() {
            add(inode, &[]);
        }
    }
}

fn inode_of(entry: &[u8]) -> Option<u64> {
    Named::decode(entry).ok().map(|named| named.inode)
}
