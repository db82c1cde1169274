//! Lists the entries that differ between a branch and its fork. It reads only the keys that the branch has written
//! (FOLD-J5).
use super::feed::changes::Spot;
use super::feed::route::{Places, Route};
use super::{At, Name, Version};
use crate::state::rows::Row;
use crate::state::values::EntryValue;
use crate::state::walk::{self, Names, Operation, store_failed};
use crate::state::{inherited, keys};
use crate::view::{Keyspace, Read, ViewError};
use bytes::Bytes;
use dfs_wire::limits::NAME_BYTES_MAX;
use dfs_wire::{Code, Refusal, v1};
use prost::Message;

/// The most keys that a page covers. Each takes about ten reads of the store.
const KEYS_MAX: usize = if cfg!(test) { 5 } else { 1024 };
/// A page ends after this many bytes, so that it fits into a message, and deep paths do not delay it for long.
const PAGE_BYTES_MAX: usize = 256 << 10;
/// A cursor is a key without its tree, and one more byte.
const CURSOR_BYTES_MAX: usize = 8 + NAME_BYTES_MAX + 1;

/// Returns the state that a branch inherits. Refuses unless it is a branch, and `at` is not before its fork.
pub(crate) fn fork_of<'a>(at: At<'a>, verb: &str, tree: u64) -> Result<At<'a>, Refusal> {
    let path = &v1::BranchPlace::default().path_in(tree);
    let operation = Operation { verb, path };
    walk::check_tree(&at, operation)?;
    let why = match at.branch(tree)?.map(|branch| branch.fork_lsn) {
        Some(lsn) if lsn <= at.lsn => return At::lsn(at.snapshot, lsn),
        Some(lsn) => format!("the branch begins at LSN {lsn}, after LSN {}", at.lsn),
        None => "the main tree is no branch".to_owned(),
    };
    Err(operation.refuse(Code::Invalid, why))
}

pub(crate) fn branch_changes(
    at: At<'_>,
    request: &v1::BranchChangesRequest,
) -> Result<v1::BranchChanges, Refusal> {
    if request.from.len() > CURSOR_BYTES_MAX {
        let why = "its cursor is longer than any key";
        return Err(Refusal::new(Code::Invalid, "the request is not valid", why));
    }
    let tree = request.tree;
    let mut comparing = Comparing {
        at,
        fork: fork_of(at, "compare", tree)?,
        tree,
        places: Places::default(),
        extents: 0,
    };
    let mut from = [&tree.to_be_bytes()[..], &request.from[..]].concat();
    let (mut page, mut bytes) = (v1::BranchChanges::default(), 0);
    for _ in 0..KEYS_MAX {
        let Some(key) = next_key(at.snapshot, tree, &from).map_err(store_failed)? else {
            return Ok(page);
        };
        let parent = keys::last_number(&key[..16]);
        if !keys::is_entry(&key) && !keys::is_own(&key) {
            // A content never changes without the row of its file.
            from = keys::chunks(tree, parent).1;
            continue;
        }
        let name = Bytes::copy_from_slice(keys::name_of(&key));
        let change = comparing.change(v1::BranchPlace { parent, name })?;
        bytes += change.as_ref().map_or(0, Message::encoded_len);
        page.changes.extend(change);
        from = [&key[..], keys::FIRST_NAME].concat();
        if bytes + comparing.extents >= PAGE_BYTES_MAX || at.snapshot.has_waited_long() {
            break;
        }
    }
    page.next = Bytes::copy_from_slice(&from[8..]);
    Ok(page)
}

/// Returns the next key of head of which the branch has a current or a superseded row.
fn next_key(read: &dyn Read, tree: u64, from: &[u8]) -> Result<Option<Bytes>, ViewError> {
    let end = inherited::end_of(tree);
    let first = |space: Keyspace| read.scan(space, from, &end).next().transpose();
    let current = first(Keyspace::Head)?.map(|(key, _)| key);
    let superseded = first(Keyspace::History)?
        .and_then(|(key, _)| Some(key.slice(..keys::split_history(&key)?.0.len())));
    Ok(current.into_iter().chain(superseded).min())
}

struct Comparing<'a> {
    at: At<'a>,
    fork: At<'a>,
    tree: u64,
    places: Places,
    /// The extents in chunk rows that were compared. Each counts as a byte of the page.
    extents: usize,
}

impl Comparing<'_> {
    /// Returns `None` if nothing differs at this place, or if its directory was removed.
    fn change(&mut self, place: v1::BranchPlace) -> Result<Option<v1::BranchChange>, Refusal> {
        let (tree, parent, name) = (self.tree, place.parent, &place.name);
        let is_own = name.is_empty() && parent != 0;
        if is_own && self.fork.place(0, parent)?.is_some() {
            return Ok(None); // the row only counts the entries of a directory
        }
        let before = self.fork.entry(0, parent, name)?;
        if is_own && before.as_ref().is_none_or(|row| row.value.is_unnamed) {
            return Ok(None);
        }
        let after = self.at.entry(tree, parent, name)?;
        let (is_written, is_same) = match (&before, &after) {
            (Some(old), Some(new)) if old.value.inode == new.value.inode => {
                let is_written = self.is_written(&place, &old.value, &new.value)?;
                let is_same = !is_written && has_same_attributes(&old.value, &new.value);
                (is_written, is_same)
            }
            (old, new) => (false, is_own || (old.is_none() && new.is_none())),
        };
        if is_same || after.as_ref().is_some_and(|row| row.value.is_unnamed) {
            return Ok(None);
        }
        let route = Route::existing(self.at, Spot { tree, parent, name }, &mut self.places)?;
        if route.is_none() && !is_own {
            return Ok(None);
        }
        let mut change = v1::BranchChange {
            path: route.as_ref().map(Route::path).unwrap_or_default(),
            before: before.as_ref().map(summary),
            after: after.as_ref().map(summary),
            is_written,
            place: Some(place),
            ..v1::BranchChange::default()
        };
        self.add_origin(&mut change)?;
        Ok(Some(change))
    }

    /// Equal checksums do not show that chunk rows are equal (FOLD-U3).
    fn is_written(
        &mut self,
        place: &v1::BranchPlace,
        old: &EntryValue,
        new: &EntryValue,
    ) -> Result<bool, Refusal> {
        let extents = old.chunked_extents.max(new.chunked_extents);
        if old.content != new.content || extents == 0 {
            return Ok(old.content != new.content);
        }
        self.extents += extents as usize;
        let name_in = |tree: u64| Name {
            tree,
            parent: place.parent,
            name: place.name.clone(),
        };
        let old = Version::read(self.fork, name_in(0))?;
        Ok(!old.has_bytes_in(self.at, &name_in(self.tree))?)
    }

    /// Adds where a directory was at the fork, if it has come from another place.
    fn add_origin(&mut self, change: &mut v1::BranchChange) -> Result<(), Refusal> {
        let stays = change.before.map(|it| it.inode) == change.after.map(|it| it.inode);
        let directory = change.after.filter(|it| it.kind() == v1::Kind::Directory);
        let Some(directory) = directory.filter(|_| !stays) else {
            return Ok(());
        };
        let Some(place) = self.fork.place(0, directory.inode)? else {
            return Ok(());
        };
        let spot = Spot {
            tree: 0,
            parent: place.parent,
            name: &place.name,
        };
        let route = Route::existing(self.fork, spot, &mut self.places)?;
        if let Some(route) = route.filter(|_| !place.detached) {
            change.origin_path = route.path();
            change.origin = Some(v1::BranchPlace {
                parent: place.parent,
                name: place.name,
            });
        }
        Ok(())
    }
}

fn summary(row: &Row<EntryValue>) -> v1::BranchEntry {
    let entry = &row.value;
    let content = entry.content.as_ref();
    v1::BranchEntry {
        inode: entry.inode,
        kind: entry.kind,
        size: content.map_or(entry.link_target.len() as u64, |content| content.size),
    }
}

/// Access times do not count, because readers set them.
fn has_same_attributes(old: &EntryValue, new: &EntryValue) -> bool {
    (old.attr, &old.xattrs, &old.acl, &old.default_acl)
        == (new.attr, &new.xattrs, &new.acl, &new.default_acl)
}
