//! Finds what a path names at one LSN, and since when. The history of a path consists of such look-ups (FOLD-R7).
use super::At;
use crate::state::rows::{self, Row};
use crate::state::values::EntryValue;
use crate::state::walk::{self, Names, Operation, store_failed};
use crate::state::{ROOT_INODE, keys};
use crate::view::{Keyspace, Read};
use bytes::Bytes;
use dfs_wire::limits::PATH_BYTES_MAX;
use dfs_wire::{Code, Refusal, v1};

/// The permissions of a reader. Both checks refuse only with DENIED, or if the store fails.
pub(crate) trait Sight {
    fn check_stat(&self, at: At<'_>, path: &v1::Path) -> Result<(), Refusal>;
    fn check_list(&self, at: At<'_>, path: &v1::Path) -> Result<(), Refusal>;
}

/// An entry with its place.
#[derive(Debug)]
pub(super) struct Placed {
    pub(super) parent: u64,
    pub(super) name: Bytes,
    pub(super) value: EntryValue,
}

/// The state of a path at one LSN.
#[derive(Debug)]
pub(super) struct Standing {
    /// The last record that changed a row on the way, or 0. Rows that the reader may not see do not count.
    pub(super) since_lsn: u64,
    /// `None` if there is no entry, or if the path is hidden.
    pub(super) entry: Option<Placed>,
    pub(super) is_hidden: bool,
}

/// Returns the checked names of a path from the root.
pub(super) fn names_of(path: &v1::Path) -> Result<Vec<Bytes>, Refusal> {
    let verb = "read the history of";
    walk::names(Operation { verb, path })
}

pub(super) fn path_of(tree: u64, names: &[Bytes]) -> v1::Path {
    let names: Vec<&[u8]> = names.iter().map(|name| &name[..]).collect();
    v1::Path {
        tree,
        base_inode: 0,
        path: names.join(&b'/').into(),
    }
}

fn is_allowed(checked: Result<(), Refusal>) -> Result<bool, Refusal> {
    match checked {
        Err(refusal) if refusal.code() == Code::Denied => Ok(false),
        checked => checked.map(|()| true),
    }
}

/// Follows a path from the root, as far as it exists and the reader may see it.
pub(super) fn standing(
    at: At<'_>,
    sight: &dyn Sight,
    path: &v1::Path,
) -> Result<Standing, Refusal> {
    let (tree, mut names) = (path.tree, names_of(path)?);
    let mut standing = Standing {
        since_lsn: 0,
        entry: None,
        is_hidden: false,
    };
    while !names.is_empty() && !is_allowed(sight.check_stat(at, &path_of(tree, &names)))? {
        names.pop();
        standing.is_hidden = true;
    }
    // The root has the empty name in the directory 0.
    names.insert(0, Bytes::new());
    let (mut parent, count) = (0, names.len());
    for (depth, name) in names.into_iter().enumerate() {
        let Some(Row { lsn, value, .. }) = at.entry(tree, parent, &name)? else {
            let ended = ended_lsn(at, &keys::entry(tree, parent, &name))?;
            standing.since_lsn = standing.since_lsn.max(ended);
            break;
        };
        standing.since_lsn = standing.since_lsn.max(lsn);
        if depth + 1 == count && !standing.is_hidden {
            standing.entry = Some(Placed {
                parent,
                name,
                value,
            });
            break;
        }
        if value.kind() != v1::Kind::Directory {
            break;
        }
        parent = value.inode;
    }
    Ok(standing)
}

/// Returns the LSN at which an absent row was removed, or 0 if no earlier version of it is kept.
fn ended_lsn(at: At<'_>, key: &[u8]) -> Result<u64, Refusal> {
    let (from, to) = keys::history_until(key, at.lsn);
    let newest = at.snapshot.scan(Keyspace::History, &from, &to).next();
    match newest.transpose().map_err(store_failed)? {
        Some((_, row)) => rows::until(&row).map_err(store_failed),
        None => Ok(0),
    }
}

/// Returns the names from the root to an entry that is at its old place, or at one that `record` names. Returns `None`
/// if it is at none of them, or below a removed directory.
pub(super) fn find(
    at: At<'_>,
    tree: u64,
    entry: &Placed,
    record: Option<&v1::Record>,
) -> Result<Option<Vec<Bytes>>, Refusal> {
    let mut places = vec![(entry.parent, &entry.name)];
    for mutation in record.iter().flat_map(|record| &record.mutations) {
        match &mutation.kind {
            Some(v1::mutation::Kind::Moved(moved)) if moved.inode == entry.value.inode => {
                places.push((moved.from_parent, &moved.from_name));
                places.push((moved.to_parent, &moved.to_name));
            }
            Some(v1::mutation::Kind::Exchanged(both)) => {
                places.push((both.first_parent, &both.first_name));
                places.push((both.second_parent, &both.second_name));
            }
            _ => {}
        }
    }
    for (parent, name) in places {
        let row = at.entry(tree, parent, name)?;
        if row.is_some_and(|row| row.value.inode == entry.value.inode) {
            return names_to(at, tree, parent, name);
        }
    }
    Ok(None)
}

fn names_to(
    at: At<'_>,
    tree: u64,
    parent: u64,
    name: &Bytes,
) -> Result<Option<Vec<Bytes>>, Refusal> {
    let Some(above) = walk::above(&at, tree, parent)? else {
        return Ok(None);
    };
    let mut names = Vec::with_capacity(above.len());
    for inode in above.into_iter().rev().filter(|it| *it != ROOT_INODE) {
        names.extend(at.place(tree, inode)?.map(|place| place.name));
    }
    names.push(name.clone());
    Ok(Some(names))
}

/// Returns a path that the reader has not named, if listings from the root would show it and a request can name it.
pub(super) fn shown(
    at: At<'_>,
    sight: &dyn Sight,
    tree: u64,
    names: &[Bytes],
) -> Result<Option<Bytes>, Refusal> {
    let path = path_of(tree, names).path;
    if path.len() > PATH_BYTES_MAX {
        return Ok(None);
    }
    for depth in 0..names.len() {
        if !is_allowed(sight.check_list(at, &path_of(tree, &names[..depth])))? {
            return Ok(None);
        }
    }
    Ok(Some(path))
}
