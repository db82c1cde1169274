//! Finds what a path names at one LSN, and since when. The history of a path consists of such look-ups (FOLD-R7).
use super::At;
use crate::state::keys;
use crate::state::rows::{self, Row};
use crate::state::values::EntryValue;
use crate::state::walk::{self, Names, Operation, store_failed};
use crate::view::{Keyspace, Read};
use bytes::Bytes;
use dfs_wire::limits::PATH_BYTES_MAX;
use dfs_wire::{Code, Refusal, v1};

pub(super) const VERB: &str = "read the history of";
/// The number of known names for a path that the reader has named.
pub(super) const ALL_NAMES: usize = usize::MAX;

/// The permissions of a reader.
pub(crate) trait Sight {
    /// Refuses with DENIED if the reader may not look up the next name. All directories above have passed this check.
    fn check(&self, at: At<'_>, passage: Passage<'_>) -> Result<(), Refusal>;
}

/// A directory in which the next name of a path is to be looked up.
#[derive(Clone, Copy)]
pub(crate) struct Passage<'a> {
    pub(crate) operation: Operation<'a>,
    pub(crate) directory: &'a EntryValue,
    /// The number of names that lead to the directory.
    pub(crate) depth: usize,
    /// The inode of its parent; `None` for the root.
    pub(crate) above: Option<u64>,
    /// A reader who does not know the next name also needs the permission to list.
    pub(crate) knows_name: bool,
}

/// An entry with its place.
#[derive(Debug)]
pub(super) struct Placed {
    pub(super) parent: u64,
    pub(super) name: Bytes,
    /// The last record that wrote its row.
    pub(super) lsn: u64,
    pub(super) value: EntryValue,
}

/// The state of a path at one LSN.
#[derive(Debug)]
pub(super) struct Standing {
    /// The last record that changed a row on the way, or 0. Rows that the reader may not see do not count.
    pub(super) since_lsn: u64,
    /// `None` if there is no entry, or if the path is hidden.
    pub(super) entry: Option<Placed>,
    /// The reason why the path is hidden from the reader.
    pub(super) denial: Option<Refusal>,
}

/// Returns the checked names of a path from the root.
pub(super) fn names_of(path: &v1::Path) -> Result<Vec<Bytes>, Refusal> {
    walk::names(Operation { verb: VERB, path })
}

pub(super) fn path_of(tree: u64, names: &[Bytes]) -> v1::Path {
    let names: Vec<&[u8]> = names.iter().map(|name| &name[..]).collect();
    v1::Path {
        tree,
        base_inode: 0,
        path: names.join(&b'/').into(),
    }
}

/// Follows a path from the root, as far as it exists and the reader may see it. The reader knows its first `known` names.
pub(super) fn standing(
    at: At<'_>,
    sight: &dyn Sight,
    path: &v1::Path,
    known: usize,
) -> Result<Standing, Refusal> {
    let (tree, names) = (path.tree, names_of(path)?);
    let mut standing = Standing {
        since_lsn: 0,
        entry: None,
        denial: None,
    };
    let (mut parent, count) = (0, names.len());
    // The root has the empty name in the directory 0.
    for (depth, name) in std::iter::once(Bytes::new()).chain(names).enumerate() {
        let Some(Row { lsn, value, .. }) = at.entry(tree, parent, &name)? else {
            let ended = ended_lsn(at, &keys::entry(tree, parent, &name))?;
            standing.since_lsn = standing.since_lsn.max(ended);
            break;
        };
        standing.since_lsn = standing.since_lsn.max(lsn);
        if depth == count {
            standing.entry = Some(Placed {
                parent,
                name,
                lsn,
                value,
            });
            break;
        }
        if value.kind() != v1::Kind::Directory {
            break;
        }
        let passage = Passage {
            operation: Operation { verb: VERB, path },
            directory: &value,
            depth,
            above: (depth > 0).then_some(parent),
            knows_name: depth < known,
        };
        match sight.check(at, passage) {
            Ok(()) => parent = value.inode,
            Err(refusal) if refusal.code() == Code::Denied => {
                standing.denial = Some(refusal);
                break;
            }
            Err(refusal) => return Err(refusal),
        }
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

/// The place of an entry at another LSN.
pub(super) enum Elsewhere {
    /// The names from the root.
    At(Vec<Bytes>),
    Nowhere,
    /// Only the trimmed record could name the place.
    Unknown,
}

/// Looks for an entry at its old place, at the places that `record` names, and in the skeleton.
pub(super) fn find(
    at: At<'_>,
    tree: u64,
    entry: &Placed,
    record: Option<&v1::Record>,
) -> Result<Elsewhere, Refusal> {
    let of_directory = at.place(tree, entry.value.inode)?;
    let mut places = vec![(entry.parent, &entry.name)];
    if let Some(place) = &of_directory {
        places.push((place.parent, &place.name));
    }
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
            let Some(mut names) = walk::names_to(parent, |inode| at.place(tree, inode))? else {
                return Ok(Elsewhere::Nowhere);
            };
            names.push(name.clone());
            return Ok(Elsewhere::At(names));
        }
    }
    if record.is_some() || entry.value.kind() == v1::Kind::Directory {
        return Ok(Elsewhere::Nowhere);
    }
    Ok(Elsewhere::Unknown)
}

/// Returns the path with these names, if a request can name it and the reader could find it by listings. The names that
/// it shares with the beginning of `known` need no listing.
pub(super) fn shown(
    at: At<'_>,
    sight: &dyn Sight,
    known: &v1::Path,
    names: &[Bytes],
) -> Result<Option<Bytes>, Refusal> {
    let path = path_of(known.tree, names);
    if path.path.len() > PATH_BYTES_MAX {
        return Ok(None);
    }
    let known = names_of(known)?;
    let pairs = known.iter().zip(names);
    let shared = pairs.take_while(|(one, other)| one == other).count();
    let found = standing(at, sight, &path, shared)?;
    Ok(found.entry.map(|_| path.path))
}
