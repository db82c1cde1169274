//! Finds a file or symlink by its inode, from a name that it had.
//!
//! Only directories have a row that contains their place. For all other entries, the client names the place where it
//! saw the entry. If the entry is not there at the requested LSN, the versions of that name lead to the record that
//! moved the entry, and this record contains the other place. So this causes no cost until it is needed, and requires
//! no additional row.
use super::At;
use super::entry::{Wanted, accepts_patches, check_without_patches, entry, for_client};
use super::forgotten;
use super::stat::check_whole;
use crate::state::keys;
use crate::state::rows::{Row, Versioned};
use crate::state::values::EntryValue;
use crate::state::walk::{self, Operation, show, store_failed};
use crate::state::{ROOT_INODE, floor, held};
use crate::view::Snapshot;
use bytes::Bytes;
use dfs_wire::v1::mutation::Kind;
use dfs_wire::{Code, Refusal, v1};

/// The maximum number of moves of one entry that are followed, because each requires a read of the log. A mount
/// looks for an open file once a second, and another machine can rename it hundreds of times in between.
pub(crate) const MOVES_MAX: usize = 1_024;

/// A name that the entry had at an LSN.
#[derive(Clone, Debug)]
pub(crate) struct Trail {
    request: v1::StatRequest,
    path: v1::Path,
    parent: u64,
    name: Bytes,
    lsn: u64,
    /// The LSN at which the entry is requested.
    wanted_lsn: u64,
}

#[derive(Debug)]
pub(crate) enum Step {
    Found(Box<v1::Entry>),
    /// This record gave the entry its name, or removed the name. Continue with [`Trail::follow`].
    Changed(u64),
}

impl Trail {
    pub(crate) fn begin(request: &v1::StatRequest, wanted_lsn: u64) -> Result<Trail, Refusal> {
        let path = request.path.clone().unwrap_or_default();
        let parent = match path.base_inode {
            0 => ROOT_INODE,
            inode => inode,
        };
        let trail = Trail {
            request: request.clone(),
            parent,
            name: path.path.clone(),
            path,
            lsn: request.seen_lsn,
            wanted_lsn,
        };
        // If the client saw a file without a name, the file counts as its own parent.
        let is_name = !trail.name.is_empty() || trail.parent == request.inode;
        if !is_name || trail.name.contains(&b'/') {
            return Err(trail.refuse(
                Code::Invalid,
                "the request needs one name under which the inode was seen",
            ));
        }
        Ok(trail)
    }

    fn refuse(&self, code: Code, why: impl Into<String>) -> Refusal {
        let what = format!("inode {}, seen at {}", self.request.inode, show(&self.path));
        Refusal::new(code, what, why).at(self.wanted_lsn)
    }

    /// Returns the entry, if it has the name at this LSN.
    fn named(&self, at: At<'_>) -> Result<Option<Row<EntryValue>>, Refusal> {
        let key = keys::entry(self.path.tree, self.parent, &self.name);
        let row = at.row::<EntryValue>(Versioned::Namespace, &key);
        let row = row.map_err(store_failed)?;
        Ok(row.filter(|row| row.value.inode == self.request.inode))
    }

    /// Looks for the entry at its last known name. If it is not there, finds the record that ended or began that
    /// name.
    pub(crate) fn step(&self, snapshot: &Snapshot) -> Result<Step, Refusal> {
        let at = At::lsn(snapshot, self.wanted_lsn)?;
        let (verb, path) = ("stat", &self.path);
        walk::check_tree(&at, Operation { verb, path })?;
        if let Some(row) = self.named(at)? {
            let attached = walk::above(&at, self.path.tree, self.parent)?.is_some();
            // FOLD-P0b refuses changes through this name, but the file may have others.
            if !attached
                && row.value.linked
                && let Some(shared) = self.shared(at)?
            {
                return Ok(shared);
            }
            return self.found(at, row, attached);
        }
        // FOLD-N5: a file that is held may outlive the history and the record of its removal.
        if held::holders(snapshot, self.path.tree, self.request.inode).map_err(store_failed)? > 0
            && let Some(Step::Found(file)) = self.shared(at)?
            && file.links == 0
        {
            return Ok(Step::Found(file));
        }
        let floor = floor(snapshot).map_err(store_failed)?;
        let (mut with, mut without) = (
            self.lsn.clamp(floor, snapshot.stamp.lsn.max(floor)),
            self.wanted_lsn,
        );
        if self.named(At::lsn(snapshot, with)?)?.is_none() {
            let why =
                "it no longer has that name, and the retained history does not include the change";
            return Err(self.refuse(Code::NotFound, why));
        }
        // Any change between the two LSNs is useful, because it leads nearer to the requested LSN.
        while with.abs_diff(without) > 1 {
            let middle = with.midpoint(without);
            match self.named(At::lsn(snapshot, middle)?)? {
                Some(_) => with = middle,
                None => without = middle,
            }
        }
        Ok(Step::Changed(with.max(without)))
    }

    fn found(&self, at: At<'_>, row: Row<EntryValue>, named: bool) -> Result<Step, Refusal> {
        let tree = self.path.tree;
        let row = at.whole(tree, row).map_err(store_failed)?;
        let (xattrs, linked) = (row.value.xattrs.clone(), row.value.linked);
        let wanted = Wanted::by(&self.request);
        if wanted == Wanted::All {
            let (verb, path) = ("read", &self.path);
            check_whole(&row.value, Operation { verb, path }, at)?;
        }
        let found = entry(at, tree, self.parent, self.name.clone(), row, wanted);
        let mut found = found.map_err(store_failed)?;
        forgotten::check(at, &self.path, &found)?;
        if !accepts_patches(&self.request) {
            check_without_patches(at, &found)?;
        }
        for_client(&mut found, self.request.codecs);
        if self.request.with_xattrs {
            found.xattrs = xattrs;
            found.xattrs.retain(|it| it.name != dfs_wire::objects::INFO);
        }
        if !named && !linked {
            found.links = 0;
        }
        Ok(Step::Found(Box::new(found)))
    }

    /// Continues at the place that the record at `lsn` names. If the record removed the entry, returns the entry
    /// itself.
    pub(crate) fn follow(
        &mut self,
        snapshot: &Snapshot,
        lsn: u64,
        record: &v1::Record,
    ) -> Result<Option<Step>, Refusal> {
        let kinds = record.mutations.iter();
        let kinds = kinds.filter_map(|mutation| mutation.kind.as_ref());
        let name = self.name.clone();
        let here = (self.parent, &name);
        if lsn > self.wanted_lsn {
            let before = kinds.filter_map(|kind| match kind {
                Kind::Moved(moved) => Some((
                    (moved.to_parent, &moved.to_name),
                    (moved.from_parent, &moved.from_name),
                )),
                Kind::Linked(link) if self.is_own(link.inode) => {
                    Some((here, (link.from_parent, &link.from_name)))
                }
                Kind::Linked(link) => Some((
                    (link.to_parent, &link.to_name),
                    (link.from_parent, &link.from_name),
                )),
                Kind::Removed(removed) if self.is_own(removed.inode) => {
                    Some((here, (removed.parent, &removed.name)))
                }
                _ => None,
            });
            let before = before.filter(|(to, _)| *to == here);
            let Some((parent, name)) = before.map(|(_, from)| from).last() else {
                return Err(self.refuse(Code::NotFound, "it did not exist yet"));
            };
            (self.parent, self.name, self.lsn) = (parent, name.clone(), lsn - 1);
            return Ok(None);
        }
        let mut moves = kinds.filter_map(|kind| match kind {
            Kind::Moved(moved) if (moved.from_parent, &moved.from_name) == here => {
                Some((moved.to_parent, moved.to_name.clone()))
            }
            Kind::Exchanged(both) if (both.first_parent, &both.first_name) == here => {
                Some((both.second_parent, both.second_name.clone()))
            }
            Kind::Exchanged(both) if (both.second_parent, &both.second_name) == here => {
                Some((both.first_parent, both.first_name.clone()))
            }
            _ => None,
        });
        if let Some((parent, name)) = moves.next() {
            (self.parent, self.name, self.lsn) = (parent, name, lsn);
            return Ok(None);
        }
        self.removed(snapshot, lsn).map(Some)
    }

    /// Returns whether the last known name is the row of the inode itself. This row exists after the file was linked,
    /// or after its last name was removed (FOLD-N5).
    fn is_own(&self, inode: u64) -> bool {
        self.name.is_empty() && self.parent == inode
    }

    /// Returns the row that the names of the file share, if there is one.
    fn shared(&self, at: At<'_>) -> Result<Option<Step>, Refusal> {
        let own = keys::own(self.path.tree, self.request.inode);
        let own = at.row::<EntryValue>(Versioned::Namespace, &own);
        let unnamed = Trail {
            parent: self.request.inode,
            name: Bytes::new(),
            ..self.clone()
        };
        own.map_err(store_failed)?
            .map(|row| unnamed.found(at, row, true))
            .transpose()
    }

    /// The record at `lsn` removed the name. If the file has other names, this returns what they share. Otherwise it
    /// returns the file as it was before the record.
    fn removed(&self, snapshot: &Snapshot, lsn: u64) -> Result<Step, Refusal> {
        if let Some(shared) = self.shared(At::lsn(snapshot, self.wanted_lsn)?)? {
            return Ok(shared);
        }
        let before = At::lsn(snapshot, lsn - 1)?;
        let row = self.named(before)?;
        let row = row.ok_or_else(|| self.refuse(Code::NotFound, "it was removed"))?;
        let Step::Found(mut found) = self.found(before, row, false)? else {
            return Err(self.refuse(Code::NotFound, "it was removed"));
        };
        found.links = 0;
        Ok(Step::Found(found))
    }
}
