//! Limits the change feed to the names that listings of the past would show (FOLD-M5, FOLD-R6).
use super::bits::{Node, READ, SEARCH};
use super::way::{Reached, WHOLE_PATH, Way};
use super::who::Who;
use crate::read::{At, FeedSight};
use crate::state::values::EntryValue;
use crate::state::walk::{self, Names, Operation};
use dfs_wire::{Code, Refusal, v1};

impl FeedSight for Who<'_> {
    fn check_top(&self, head: At<'_>, operation: Operation<'_>) -> Result<(), Refusal> {
        let way = Way {
            state: &head,
            today: None,
            who: without_grants(*self),
            operation,
        };
        let Reached { located, depth, .. } = match way.descend() {
            // A file is in the middle of the path. A directory may have been there earlier.
            Err(refusal) if refusal.code() == Code::WrongKind => return Ok(()),
            reached => reached?,
        };
        let entry = located.entry.map(|row| row.value);
        let directory = entry.filter(|entry| entry.kind() == v1::Kind::Directory);
        match (directory, located.above) {
            (Some(directory), _) => way.need(&directory, READ | SEARCH, WHOLE_PATH, None),
            (None, Some(above)) => way.need(&above, READ | SEARCH, depth, None),
            (None, None) => Ok(()),
        }
    }

    fn sees_path(
        &self,
        at: At<'_>,
        tree: u64,
        directories: &[u64],
        known: usize,
    ) -> Result<bool, Refusal> {
        let head = At::head(at.snapshot);
        let root = v1::Path {
            tree,
            ..v1::Path::default()
        };
        let way = Way {
            state: &at,
            today: Some(&head),
            who: without_grants(*self),
            // The words of a refusal are not used.
            operation: Operation {
                verb: "list",
                path: &root,
            },
        };
        let nearest = nearest_remaining(head, tree, directories)?;
        let mut above = None;
        for (depth, inode) in directories.iter().copied().enumerate() {
            let mut row = walk::entry_of(&at, tree, inode)?.filter(|row| row.value.inode == inode);
            // The record may have removed the directory too (FOLD-O2).
            if row.is_none()
                && let Some(before) = at.before()
            {
                row = walk::entry_of(&before, tree, inode)?.filter(|row| row.value.inode == inode);
            }
            let Some(row) = row else {
                return Ok(false);
            };
            let is_listed = depth >= known || depth == nearest || depth + 1 == directories.len();
            let wanted = if is_listed { READ | SEARCH } else { SEARCH };
            match way.need(&row.value, wanted, depth, above) {
                Err(refusal) if refusal.code() == Code::Denied => return Ok(false),
                needed => needed?,
            }
            above = Some(inode);
        }
        Ok(true)
    }

    fn sees_checksum(
        &self,
        at: At<'_>,
        tree: u64,
        parent: u64,
        name: &[u8],
        file: &EntryValue,
    ) -> Result<bool, Refusal> {
        // As in a listing, a file that has left its name is not followed.
        let today = At::head(at.snapshot).entry(tree, parent, name)?;
        let today = today.filter(|row| row.value.inode == file.inode);
        let may_read = |file: &EntryValue| self.may(Node::from(file), READ);
        Ok(may_read(file) && today.is_some_and(|row| may_read(&row.value)))
    }
}

/// A grant opens one inode, but an event has the whole path.
fn without_grants(who: Who<'_>) -> Who<'_> {
    Who { grants: &[], ..who }
}

/// Returns the depth of the last of these directories that is connected to the root today.
fn nearest_remaining(head: At<'_>, tree: u64, directories: &[u64]) -> Result<usize, Refusal> {
    let mut nearest = 0;
    for (depth, inode) in directories.iter().copied().enumerate().skip(1) {
        let remains = match head.place(tree, inode)?.filter(|place| !place.detached) {
            Some(place) if place.parent == directories[depth - 1] => nearest == depth - 1,
            Some(_) => walk::above(&head, tree, inode)?.is_some(),
            None => false,
        };
        if remains {
            nearest = depth;
        }
    }
    Ok(nearest)
}
