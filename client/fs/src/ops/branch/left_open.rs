//! Keeps the entries of a branch out of directories that the main tree leaves open to more users than the branch does (FOLD-J6).
//!
//! It compares the directories above an entry in both trees. Those of the main tree count as they are after the steps that have
//! not been skipped, so a dry run gets the same answers.

use std::collections::BTreeMap;
use std::sync::Arc;

use dfs_wire::Refusal;
use parking_lot::Mutex;

use super::Branch;
use super::steps::{MergeAction, Slot, Step};
use crate::address::{Address, MAIN_TREE};
use crate::entry::Entry;
use crate::fs::Fs;
use crate::when::When;

/// A directory in one of both trees.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    tree: u64,
    inode: u64,
}

impl Key {
    fn new(tree: u64, inode: u64) -> Key {
        Key { tree, inode }
    }
}

struct Directory {
    /// It has the attributes of its step, even if that is still to come.
    entry: Entry,
    /// A directory that the merge has moved has its parent in the branch, because that move was checked itself.
    parent: Key,
    /// Only while its step is still to come: the directory with its present attributes.
    present: Option<Entry>,
    /// Only while its move is still to come: its parent in the branch.
    next_parent: Option<Key>,
}

/// The changes that the merge makes to a directory of the main tree.
struct Expected {
    /// Its place in the branch.
    place: Slot,
    moves: bool,
    gets_attributes: bool,
    is_made: bool,
}

pub(super) struct LeftOpen {
    fs: Fs,
    tree: u64,
    fork_lsn: u64,
    branch_lsn: u64,
    expected: BTreeMap<u64, Expected>,
    /// The directories that were read. `None`: the main tree has removed it.
    known: Mutex<BTreeMap<Key, Option<Arc<Directory>>>>,
}

impl LeftOpen {
    pub(super) fn new(fs: &Fs, branch: &Branch, branch_lsn: u64, steps: &[Step]) -> LeftOpen {
        let expected = steps.iter().filter(|it| it.may_close()).filter_map(|step| {
            let expected = Expected {
                place: step.after.clone()?,
                moves: step.action == MergeAction::Move,
                gets_attributes: true,
                is_made: false,
            };
            Some((step.old_inode, expected))
        });
        LeftOpen {
            fs: fs.clone(),
            tree: branch.tree,
            fork_lsn: branch.fork_lsn,
            branch_lsn,
            expected: expected.collect(),
            known: Mutex::default(),
        }
    }

    /// Notes that a step has not changed its directory.
    pub(super) fn note_unchanged(&mut self, step: &Step) {
        if step.may_close() {
            self.expected.remove(&step.old_inode);
            self.forget(step.old_inode);
        }
    }

    /// Notes that a step has changed its directory. It may have moved it without its attributes.
    pub(super) fn note_made(&mut self, step: &Step, has_attributes: bool) {
        if step.may_close()
            && let Some(expected) = self.expected.get_mut(&step.old_inode)
        {
            (expected.is_made, expected.gets_attributes) = (true, has_attributes);
            self.forget(step.old_inode);
        }
    }

    fn forget(&mut self, inode: u64) {
        self.known.get_mut().remove(&Key::new(MAIN_TREE, inode));
    }

    /// Returns whether a step would show something at `to` that the branch hides. One that only takes permissions away does not.
    pub(super) async fn keeps_out(&self, step: &Step, to: &Slot) -> Result<bool, Refusal> {
        let Some(place) = &step.after else {
            return Ok(false);
        };
        let in_branch = self.upwards(Key::new(self.tree, place.parent));
        let in_branch = in_branch.await?.unwrap_or_default();
        let is_open = self.is_more_open(to, &in_branch).await?;
        Ok(is_open && !self.only_closes(step).await?)
    }

    /// Returns whether one of the directories of the branch hides more than each one above a place of the main tree.
    async fn is_more_open(&self, to: &Slot, in_branch: &[Arc<Directory>]) -> Result<bool, Refusal> {
        // No step waits for the permissions of the root.
        let below_root = &in_branch[..in_branch.len().saturating_sub(1)];
        let mut lacking: Vec<&Entry> = below_root.iter().map(|it| &it.entry).collect();
        lacking.retain(|it| it.may_hide());
        if lacking.is_empty() {
            return Ok(false);
        }
        // The step itself reports a missing directory.
        let Some(all) = self.upwards(Key::new(MAIN_TREE, to.parent)).await? else {
            return Ok(false);
        };
        // A place without a name is the directory itself.
        for directory in all.iter().skip(usize::from(to.name.is_empty())) {
            // A step does not wait for a directory that is above it only in the main tree. That one may still meet a conflict.
            let entry = &directory.entry;
            let is_awaited = in_branch.iter().any(|it| it.entry.inode == entry.inode);
            let if_skipped = directory
                .present
                .as_ref()
                .filter(|_| !is_awaited)
                .unwrap_or(entry);
            lacking.retain(|it| it.may_hide_more_than(entry) || it.may_hide_more_than(if_skipped));
            if let Some(next_parent) = directory.next_parent {
                let there = self.upwards(next_parent).await?.unwrap_or_default();
                let is_open = lacking
                    .iter()
                    .any(|one| there.iter().all(|it| one.may_hide_more_than(&it.entry)));
                if is_open || is_awaited {
                    return Ok(is_open);
                }
            }
        }
        Ok(!lacking.is_empty())
    }

    /// Returns whether the branch has changed nothing of an entry but its mode, and has added no permission.
    /// A step makes only the changes since the fork, so the present entry does not matter.
    pub(super) async fn only_closes(&self, step: &Step) -> Result<bool, Refusal> {
        let (MergeAction::Change, false, Some(before), Some(after)) =
            (step.action, step.is_written, &step.before, &step.after)
        else {
            return Ok(false);
        };
        let old = Box::pin(self.entry_at(MAIN_TREE, before, self.fork_lsn)).await?;
        let new = Box::pin(self.entry_at(self.tree, after, self.branch_lsn)).await?;
        Ok(new.mode & !old.mode == 0
            && new.has_users_of(&old)
            && (&new.xattrs, &new.default_acl) == (&old.xattrs, &old.default_acl)
            && (new.is_directory() || new.mtime_ns == old.mtime_ns))
    }

    /// Returns a directory and all those above it, or `None` if one of them was removed.
    async fn upwards(&self, mut key: Key) -> Result<Option<Vec<Arc<Directory>>>, Refusal> {
        let mut all: Vec<Arc<Directory>> = Vec::new();
        let mut way = Vec::new();
        // The directories were read at different times, so concurrent moves can make them form a circle.
        while key.inode != 0 && !way.contains(&key) {
            let Some(directory) = self.directory(key).await? else {
                return Ok(None);
            };
            way.push(key);
            key = directory.parent;
            all.push(directory);
        }
        Ok(Some(all))
    }

    async fn directory(&self, key: Key) -> Result<Option<Arc<Directory>>, Refusal> {
        let known = self.known.lock().get(&key).cloned();
        if let Some(directory) = known {
            return Ok(directory);
        }
        let directory = Box::pin(self.read(key)).await?.map(Arc::new);
        self.known.lock().insert(key, directory.clone());
        Ok(directory)
    }

    async fn read(&self, key: Key) -> Result<Option<Directory>, Refusal> {
        let (at, is_main) = (
            Address::below(key.tree, key.inode, "")?,
            key.tree == MAIN_TREE,
        );
        let when = match is_main {
            true => When::Head,
            false => When::Lsn(self.branch_lsn),
        };
        let Some(found) = self.fs.find(&at, when).await? else {
            return Ok(None);
        };
        let mut directory = Directory {
            parent: Key::new(key.tree, found.parent),
            entry: found.value,
            present: None,
            next_parent: None,
        };
        let Some(expected) = self.expected.get(&key.inode).filter(|_| is_main) else {
            return Ok(Some(directory));
        };
        let next_parent = Key::new(self.tree, expected.place.parent);
        if !expected.is_made {
            directory.present = Some(directory.entry.clone());
            directory.next_parent = expected.moves.then_some(next_parent);
        } else if expected.moves {
            directory.parent = next_parent;
        }
        if expected.gets_attributes {
            let old = self.fs.stat(&at, When::Lsn(self.fork_lsn)).await?;
            let new = self.entry_at(self.tree, &expected.place, self.branch_lsn);
            take_changes(&mut directory.entry, &old, new.await?);
        }
        Ok(Some(directory))
    }

    async fn entry_at(&self, tree: u64, place: &Slot, lsn: u64) -> Result<Entry, Refusal> {
        let at = Address::below(tree, place.parent, &place.name)?;
        Ok(self.fs.stat_with_xattrs(&at, When::Lsn(lsn)).await?.value)
    }
}

/// Gives a directory the permissions and the owner of the branch, as far as that has changed them.
fn take_changes(present: &mut Entry, old: &Entry, new: Entry) {
    if (new.uid, new.gid) != (old.uid, old.gid) {
        (present.uid, present.gid) = (new.uid, new.gid);
    }
    if (new.mode, &new.acl) != (old.mode, &old.acl) {
        (present.mode, present.acl) = (new.mode, new.acl);
    }
}
