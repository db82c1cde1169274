//! Collects the steps of one record (FOLD-U3).
//!
//! A record makes one version of each row. So it changes each inode once, and no directory together with a name in it.
//! Then the feed finds its paths, and the record can be undone itself.
use crate::plan::draft::RecordDraft;
use crate::read::{Inverse, Name, UndoStep};
use dfs_wire::v1;
use dfs_wire::v1::mutation::Kind;
use std::collections::BTreeSet;

#[derive(Default)]
pub(super) struct Batch {
    /// A record changes only one tree.
    tree: u64,
    draft: RecordDraft,
    undone: Vec<v1::UndoneChange>,
    inodes: BTreeSet<u64>,
    /// The directories of all names of the steps.
    parents: BTreeSet<u64>,
    /// The names that the steps have removed, and those that they have added.
    freed: BTreeSet<Name>,
    taken: BTreeSet<Name>,
    /// It has a step that changes the paths of a whole tree.
    is_closed: bool,
}

impl Batch {
    pub(super) fn admits(&self, step: &UndoStep) -> bool {
        let is_changed = |at: &Name| self.inodes.contains(&at.parent) || self.taken.contains(at);
        let depends = self.tree != step.tree
            || self.inodes.contains(&step.inode)
            || self.parents.contains(&step.inode)
            || step.inverse.names().any(is_changed);
        self.undone.is_empty() || !(self.is_closed || moves_tree(&step.inverse) || depends)
    }

    pub(super) fn has_reached(&self, at: &Name) -> bool {
        self.parents.contains(&at.parent)
    }

    pub(super) fn has_freed(&self, at: &Name) -> bool {
        self.freed.contains(at)
    }

    /// Adds a step that is undone by the mutations of `draft`.
    pub(super) fn add(&mut self, step: &UndoStep, draft: RecordDraft) {
        let (lsn, inode) = (step.lsn, step.inode);
        self.tree = step.tree;
        self.undone.push(v1::UndoneChange { lsn, inode });
        self.inodes.insert(inode);
        self.parents
            .extend(step.inverse.names().map(|it| it.parent));
        self.is_closed |= moves_tree(&step.inverse);
        let (freed, taken) = match &step.inverse {
            Inverse::Remove { made, .. } => (Some(&made.at), None),
            Inverse::Revive { at, .. } => (None, Some(at)),
            Inverse::Move { from, to, .. } => (Some(from), Some(to)),
            _ => (None, None),
        };
        self.freed.extend(freed.cloned());
        self.taken.extend(taken.cloned());
        self.draft.mutations.extend(draft.mutations);
        self.draft.buckets.extend(draft.buckets);
        self.draft.readable_lsns.extend(draft.readable_lsns);
    }

    pub(super) fn into_draft(self) -> RecordDraft {
        let (mut draft, changes) = (self.draft, self.undone);
        if let Some(oldest) = changes.last() {
            draft.readable_lsns.insert(oldest.lsn - 1);
            draft.push(Kind::Undone(v1::Undone { changes }));
        }
        draft
    }
}

fn moves_tree(inverse: &Inverse) -> bool {
    match inverse {
        Inverse::Remove { with_entries, .. } => *with_entries,
        Inverse::Revive { old, .. } => old.has_entries,
        Inverse::Move { is_directory, .. } => *is_directory,
        Inverse::Exchange { .. } => true,
        Inverse::Nothing | Inverse::Denied | Inverse::Forgotten | Inverse::Revert { .. } => false,
    }
}
