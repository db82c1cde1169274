//! Turns the changes of a branch into the steps of a merge, each of which is one record (FOLD-J6).

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use dfs_wire::{Refusal, v1};
use futures::TryStreamExt;

use super::{is_by_inode, kept_inode};
use crate::address::{Address, MAIN_TREE};
use crate::fs::Fs;
use crate::when::When;

/// The effect of a step on an entry of the main tree.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MergeAction {
    #[default]
    Add,
    /// Removes it, and adds another entry under its name.
    Replace,
    /// Gives it other bytes or attributes.
    Change,
    /// Only for directories. A renamed file is removed and added.
    Move,
    Remove,
}

/// A name in a directory.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Slot {
    pub(super) parent: u64,
    pub(super) name: Bytes,
}

impl Slot {
    fn of(place: Option<&v1::BranchPlace>) -> Slot {
        place.map_or_else(Slot::default, |place| Slot {
            parent: place.parent,
            name: place.name.clone(),
        })
    }

    /// Returns the place of a directory, or of a file with hard links, wherever it is.
    pub(super) fn of_inode(inode: u64) -> Slot {
        Slot {
            parent: inode,
            name: Bytes::new(),
        }
    }

    pub(super) fn to_wire(&self) -> v1::BranchPlace {
        v1::BranchPlace {
            parent: self.parent,
            name: self.name.clone(),
        }
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Step {
    pub(super) action: MergeAction,
    pub(super) path: Bytes,
    /// The places of the entry at the fork and in the branch.
    pub(super) before: Option<Slot>,
    pub(super) after: Option<Slot>,
    /// The place in the main tree. Its directory has the inode of the branch, if another step makes it.
    pub(super) to: Slot,
    /// The entry at the fork, or 0.
    pub(super) old_inode: u64,
    /// The directory that this step makes, with its inode in the branch.
    pub(super) makes: Option<u64>,
    /// The file or symlink to which this step gives a name, with its inode in the branch.
    pub(super) names: Option<u64>,
    /// Its name belonged to a directory at the fork.
    pub(super) replaces_directory: bool,
    /// It replaces an entry with one of another kind.
    pub(super) changes_kind: bool,
    /// The branch has changed the file through a name that is gone, so the change is listed by the inode. The path and the
    /// places are those of another name of the fork, if the branch still has one.
    pub(super) is_by_inode: bool,
    /// It changes a file whose bytes in the branch may differ from those at the fork.
    pub(super) is_written: bool,
    /// The directory to remove has another place in the main tree, so it stays.
    pub(super) is_elsewhere: bool,
    /// It changes the attributes of a directory that keeps its place.
    pub(super) changes_directory: bool,
}

impl Step {
    /// Returns whether it may hide the entries of an existing directory, by other permissions or by another place.
    pub(super) fn may_close(&self) -> bool {
        self.changes_directory || self.action == MergeAction::Move
    }

    /// Returns whether it changes a file for which the branch has no name of the fork.
    pub(super) fn lacks_old_name(&self) -> bool {
        self.is_by_inode && self.to.name.is_empty()
    }
}

/// All steps of a merge.
#[derive(Debug, Default)]
pub(super) struct Steps {
    pub(super) all: Vec<Step>,
    /// The directories that the branch has moved.
    pub(super) moved: BTreeSet<u64>,
    /// The directories that the merge removes, each with its parent at the fork.
    pub(super) parents: BTreeMap<u64, u64>,
    /// The removed directories that the main tree has moved or removed, with their paths. Their entries have no steps.
    pub(super) gone: Vec<(u64, Bytes)>,
}

/// An entry of the fork that the branch no longer has in its place.
struct Old {
    path: Bytes,
    inode: u64,
    kind: v1::Kind,
}

impl Old {
    fn is_directory(&self) -> bool {
        self.kind == v1::Kind::Directory
    }
}

/// Where the main tree has a directory of the fork.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Found {
    InPlace,
    Elsewhere,
    Gone,
}

struct Builder<'a> {
    fs: &'a Fs,
    fork: When,
    steps: Steps,
    /// The entries to remove, unless a later change puts another entry in their place.
    removed: BTreeMap<Slot, Old>,
    /// Directories that the branch has made in the place of another one, each with that one. The main tree keeps the old
    /// directory, and its entries are merged one by one.
    remade: BTreeMap<u64, u64>,
}

impl Steps {
    /// The changes are sorted by path, so a directory comes before its entries.
    pub(super) async fn of(
        fs: &Fs,
        fork_lsn: u64,
        changes: Vec<v1::BranchChange>,
    ) -> Result<Steps, Refusal> {
        let moved = changes.iter().filter(|it| it.origin.is_some());
        let moved = moved.filter_map(|it| Some(it.after?.inode)).collect();
        let mut builder = Builder {
            fs,
            fork: When::Lsn(fork_lsn),
            steps: Steps {
                moved,
                ..Steps::default()
            },
            removed: BTreeMap::new(),
            remade: BTreeMap::new(),
        };
        for change in changes {
            match kept_inode(&change) {
                Some(inode) => builder.steps.all.push(in_place(&change, inode)),
                None => builder.add(&change).await?,
            }
        }
        while let Some((slot, old)) = builder.removed.pop_first() {
            let found = builder.remove_entries(&slot, &old).await?;
            builder.steps.all.push(Step {
                action: MergeAction::Remove,
                path: old.path,
                before: Some(slot.clone()),
                to: slot,
                old_inode: old.inode,
                is_elsewhere: found == Found::Elsewhere,
                ..Step::default()
            });
        }
        Ok(builder.steps)
    }
}

fn is_directory(entry: v1::BranchEntry) -> bool {
    entry.kind() == v1::Kind::Directory
}

/// Returns the step for an entry that has stayed in its place. A directory is found even if the main tree has moved it.
fn in_place(change: &v1::BranchChange, inode: u64) -> Step {
    let place = Slot::of(change.place.as_ref());
    let to = match change.after.is_some_and(is_directory) {
        true => Slot::of_inode(inode),
        false => place.clone(),
    };
    Step {
        action: MergeAction::Change,
        path: change.path.clone(),
        before: Some(place.clone()),
        after: Some(place),
        to,
        old_inode: inode,
        is_by_inode: is_by_inode(change),
        is_written: change.is_written,
        changes_directory: change.after.is_some_and(is_directory),
        ..Step::default()
    }
}

impl Builder<'_> {
    /// Adds the steps for a place that has another entry than at the fork, or none.
    async fn add(&mut self, change: &v1::BranchChange) -> Result<(), Refusal> {
        let place = Slot::of(change.place.as_ref());
        let to = Slot {
            parent: *self.remade.get(&place.parent).unwrap_or(&place.parent),
            name: place.name.clone(),
        };
        let before = change
            .before
            .filter(|it| !self.steps.moved.contains(&it.inode));
        if let Some(before) = before {
            let old = Old {
                path: change.path.clone(),
                inode: before.inode,
                kind: before.kind(),
            };
            self.removed.insert(to.clone(), old);
        }
        let Some(new) = change.after else {
            return Ok(());
        };
        let mut step = Step {
            path: change.path.clone(),
            after: Some(place),
            to: to.clone(),
            makes: is_directory(new).then_some(new.inode),
            names: (!is_directory(new)).then_some(new.inode),
            ..Step::default()
        };
        if change.origin.is_some() {
            (step.action, step.makes) = (MergeAction::Move, None);
            (step.before, step.old_inode) = (Some(Slot::of(change.origin.as_ref())), new.inode);
        } else if let Some(old) = self.removed.remove(&to) {
            step.replaces_directory = old.is_directory();
            match self.remove_entries(&to, &old).await? {
                Found::InPlace => {
                    (step.action, step.old_inode) = (MergeAction::Replace, old.inode);
                    step.before = Some(to);
                    step.changes_kind = old.kind != new.kind();
                    if old.is_directory() && is_directory(new) {
                        (step.action, step.makes) = (MergeAction::Change, None);
                        step.changes_directory = true;
                        self.remade.insert(new.inode, old.inode);
                        self.steps.parents.remove(&old.inode);
                    }
                }
                Found::Elsewhere => self.steps.all.push(Step {
                    action: MergeAction::Remove,
                    path: old.path,
                    to,
                    old_inode: old.inode,
                    is_elsewhere: true,
                    ..Step::default()
                }),
                Found::Gone => {}
            }
        }
        self.steps.all.push(step);
        Ok(())
    }

    /// Marks the entries that a directory had at the fork as removed, if the main tree still has it in its place. Any other
    /// entry counts as in its place: its step finds out.
    async fn remove_entries(&mut self, slot: &Slot, old: &Old) -> Result<Found, Refusal> {
        if !old.is_directory() {
            return Ok(Found::InPlace);
        }
        let at = Address::below(MAIN_TREE, old.inode, "")?;
        let found = match self.fs.find(&at, When::Head).await? {
            None => Found::Gone,
            Some(it) if (it.parent, &it.name) == (slot.parent, &slot.name) => Found::InPlace,
            Some(_) => Found::Elsewhere,
        };
        if found != Found::InPlace {
            self.steps.gone.push((old.inode, old.path.clone()));
            return Ok(found);
        }
        self.steps.parents.insert(old.inode, slot.parent);
        let mut entries = self.fs.list_all(&at, self.fork);
        while let Some(entry) = entries.try_next().await? {
            if self.steps.moved.contains(&entry.inode) {
                continue;
            }
            let child = Old {
                path: [&old.path[..], b"/", &entry.name[..]].concat().into(),
                inode: entry.inode,
                kind: entry.kind.into(),
            };
            let (parent, name) = (old.inode, entry.value.name);
            self.removed.insert(Slot { parent, name }, child);
        }
        Ok(Found::InPlace)
    }
}
