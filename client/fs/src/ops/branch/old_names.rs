//! Finds out whether a branch still has a name of the fork for a file that it has changed by its inode (FOLD-J6).
//!
//! The count of names does not show this, because those below removed directories count too.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use dfs_wire::Refusal;
use futures::TryStreamExt;

use super::steps::{MergeAction, Step};
use crate::address::Address;
use crate::fs::Fs;
use crate::when::When;

/// Returns one such path for each file that has one. It may read the whole branch.
pub(super) async fn search(
    fs: &Fs,
    tree: u64,
    lsn: u64,
    steps: &[Step],
) -> Result<BTreeMap<u64, Bytes>, Refusal> {
    let by_inode = steps.iter().filter(|it| it.is_by_inode);
    let mut wanted: BTreeSet<u64> = by_inode.map(|it| it.old_inode).collect();
    // New names have steps of their own, which bring the changed file.
    let new = steps
        .iter()
        .filter(|it| matches!(it.action, MergeAction::Add | MergeAction::Replace));
    let new: BTreeSet<&Bytes> = new.map(|it| &it.path).collect();
    let mut paths = BTreeMap::new();
    let mut walk = fs.walk(&Address::root(tree), When::Lsn(lsn));
    while !wanted.is_empty()
        && let Some(found) = walk.try_next().await?
    {
        let path = Bytes::from([b"/", found.address.path()].concat());
        if !new.contains(&path) && wanted.remove(&found.entry.inode) {
            paths.insert(found.entry.inode, path);
        }
    }
    Ok(paths)
}
