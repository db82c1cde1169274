//! Finds the entries below directories that were removed with everything in them (FOLD-B5).
use super::keys::{self, letter};
use super::rows::{self, Row};
use super::values::{EntryValue, PlaceValue};
use super::walk;
use crate::view::{Keyspace, Read, ViewError};
use bytes::Bytes;
use dfs_wire::v1;
use std::collections::BTreeMap;

/// A directory, identified by its inode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Directory {
    pub(crate) tree: u64,
    pub(crate) inode: u64,
}

impl Directory {
    /// Returns whether a directory of the same tree is this one, or lies below it.
    pub(super) fn contains(self, read: &dyn Read, inode: u64) -> Result<bool, ViewError> {
        let way = walk::current_way_up(read, self.tree, inode)?;
        Ok(way.iter().any(|it| it.0 == self.inode))
    }
}

/// Returns whether the entries of a removed directory may be collected. That stays true, so none is collected before.
/// Pins keep the versions of the entries, so they need not delay this. Their budgets then count the extents.
pub(crate) fn is_due(place: &Row<PlaceValue>, retention_lsn: u64) -> bool {
    place.value.detached && (place.lsn <= retention_lsn || place.value.is_forgotten)
}

/// Reads this many rows of the skeleton. Returns the removed directories whose entries are due (FOLD-B5), and the key
/// to continue from (`None` at the end).
pub(crate) fn detached(
    read: &dyn Read,
    from: &[u8],
    rows: usize,
) -> Result<(Vec<Directory>, Option<Vec<u8>>), ViewError> {
    let due_lsn = super::retention_lsn(read)?;
    let (first, end) = keys::all(letter::PLACE);
    let from: &[u8] = if from.is_empty() { &first } else { from };
    let (mut found, mut last, mut count) = (Vec::new(), None, 0);
    for row in read.scan(Keyspace::Control, from, &end).take(rows) {
        let (key, row) = row?;
        let place = rows::decode::<PlaceValue>(&row)?;
        if is_due(&place, due_lsn) {
            let numbers = key.get(1..).unwrap_or_default().as_chunks::<8>().0;
            if let [tree, inode] = numbers {
                let (tree, inode) = (u64::from_be_bytes(*tree), u64::from_be_bytes(*inode));
                if super::branches::exists(read, tree)? {
                    found.push(Directory { tree, inode });
                }
            }
        }
        (last, count) = (Some(key), count + 1);
    }
    let next = last.filter(|_| count == rows).map(|key| {
        let mut next = key.to_vec();
        next.push(0);
        next
    });
    Ok((found, next))
}

/// An entry that was found below a removed directory.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Below {
    pub(crate) parent: u64,
    pub(crate) name: Bytes,
    pub(crate) value: EntryValue,
}

/// Goes through all entries below a directory. Each entry follows those below it.
#[derive(Clone, Debug)]
pub(crate) struct Descent {
    tree: u64,
    /// The directories between the first one and the current position, each with the last entry that was read in it.
    way: Vec<(u64, Option<Below>)>,
}

impl Descent {
    pub(crate) fn new(directory: Directory) -> Descent {
        Descent {
            tree: directory.tree,
            way: vec![(directory.inode, None)],
        }
    }

    /// Skips the rest of each directory that is no longer below the first one.
    pub(crate) fn leave_moved(&mut self, read: &dyn Read) -> Result<(), ViewError> {
        for depth in 1..self.way.len() {
            let (top, parent, inode) = (self.way[0].0, self.way[depth - 1].0, self.way[depth].0);
            let top = Directory {
                tree: self.tree,
                inode: top,
            };
            let place = walk::current_place(read, self.tree, inode)?;
            if place.is_none_or(|it| it.detached || it.parent != parent)
                && !top.contains(read, inode)?
            {
                self.way.truncate(depth);
                break;
            }
        }
        Ok(())
    }

    /// Returns the next entries, but at most `most`. Returns none at the end.
    pub(crate) fn next(&mut self, read: &dyn Read, most: usize) -> Result<Vec<Below>, ViewError> {
        // In a branch, each new scan may have to pass all names that the main tree has gained.
        let (mut found, mut scans) = (Vec::new(), BTreeMap::new());
        while found.len() < most {
            let Some((inode, last)) = self.way.last_mut() else {
                break;
            };
            let scan = scans.entry(*inode).or_insert_with(|| {
                // No name has a zero byte.
                let after = last
                    .as_ref()
                    .map_or(Vec::new(), |last| [&last.name[..], &[0]].concat());
                let (from, to) = keys::names_from(self.tree, *inode, &after);
                read.scan(Keyspace::Head, &from, &to)
            });
            let Some(row) = scan.next() else {
                scans.remove(inode);
                self.way.pop();
                let above = self.way.last();
                found.extend(above.and_then(|(_, directory)| directory.clone()));
                continue;
            };
            let (key, row) = row?;
            let entry = Below {
                parent: *inode,
                name: Bytes::copy_from_slice(keys::name_of(&key)),
                value: rows::decode::<EntryValue>(&row)?.value,
            };
            *last = Some(entry.clone());
            match entry.value.kind() {
                v1::Kind::Directory => self.way.push((entry.value.inode, None)),
                _ => found.push(entry),
            }
        }
        Ok(found)
    }
}
