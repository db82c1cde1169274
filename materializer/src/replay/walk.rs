//! Walks through the tree of a state, depth first and in the order of names.
use bytes::Bytes;
use dfs_wire::{Refusal, v1};

use crate::read::{At, entries_after, entry_at};
use crate::state::walk::store_failed;
use crate::view::Snapshot;

/// An entry of a tree.
#[derive(Clone, Debug, PartialEq)]
pub struct Walked {
    /// The names below the top of the walk, with slashes between them. Empty for the top itself.
    pub path: Vec<u8>,
    /// It has all extended attributes, also the policies of a directory. A file has its whole content: the bytes, or
    /// the references to all its extents, holes and patches. Names of one file have the same `inode`.
    pub entry: v1::Entry,
}

/// Returns each directory before its entries. An error is the last item.
pub struct Walk {
    snapshot: Snapshot,
    lsn: u64,
    tree: u64,
    top: Option<v1::Entry>,
    /// The directories above the next entry, the deepest last.
    open: Vec<Directory>,
}

struct Directory {
    path: Vec<u8>,
    inode: u64,
    /// The last name that was returned.
    after: Bytes,
    page: std::vec::IntoIter<v1::Entry>,
}

impl Walk {
    pub(super) fn new(snapshot: Snapshot, top: &v1::Path, lsn: u64) -> Result<Walk, Refusal> {
        let entry = entry_at(At::lsn(&snapshot, lsn)?, top)?;
        Ok(Walk {
            snapshot,
            lsn,
            tree: top.tree,
            top: Some(entry),
            open: Vec::new(),
        })
    }

    fn step(&mut self) -> Result<Option<Walked>, Refusal> {
        if let Some(entry) = self.top.take() {
            return Ok(Some(self.enter(Vec::new(), entry)));
        }
        while let Some(directory) = self.open.last_mut() {
            if directory.page.as_slice().is_empty() {
                let at = At::lsn(&self.snapshot, self.lsn)?;
                let page = entries_after(at, self.tree, directory.inode, &directory.after);
                directory.page = page.map_err(store_failed)?.into_iter();
            }
            let Some(entry) = directory.page.next() else {
                self.open.pop();
                continue;
            };
            directory.after = entry.name.clone();
            let path = match directory.path.is_empty() {
                true => entry.name.to_vec(),
                false => [&directory.path[..], &entry.name[..]].join(&b'/'),
            };
            return Ok(Some(self.enter(path, entry)));
        }
        Ok(None)
    }

    fn enter(&mut self, path: Vec<u8>, entry: v1::Entry) -> Walked {
        if entry.kind() == v1::Kind::Directory {
            self.open.push(Directory {
                path: path.clone(),
                inode: entry.inode,
                after: Bytes::new(),
                page: Vec::new().into_iter(),
            });
        }
        Walked { path, entry }
    }
}

impl Iterator for Walk {
    type Item = Result<Walked, Refusal>;

    fn next(&mut self) -> Option<Self::Item> {
        let next = self.step();
        if next.is_err() {
            self.open.clear();
        }
        next.transpose()
    }
}
