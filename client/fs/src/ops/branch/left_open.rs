//! Keeps the entries of a branch out of directories that a conflict leaves open to more users than the branch does (FOLD-J6).

use std::collections::BTreeSet;

use bytes::Bytes;
use dfs_wire::Refusal;

use super::steps::{MergeAction, Slot, Step};
use crate::address::{Address, MAIN_TREE};
use crate::entry::Entry;
use crate::fs::Fs;
use crate::when::When;

/// The directories that a merge could not close, or could not move below a closed one.
pub(super) struct LeftOpen {
    fs: Fs,
    tree: u64,
    branch_lsn: u64,
    /// Their paths in the branch.
    paths: BTreeSet<Bytes>,
}

impl LeftOpen {
    pub(super) fn new(fs: &Fs, tree: u64, branch_lsn: u64) -> LeftOpen {
        LeftOpen {
            fs: fs.clone(),
            tree,
            branch_lsn,
            paths: BTreeSet::new(),
        }
    }

    /// Notes the directory of a step with a conflict, if a directory on its path hides more in the branch than any does now.
    pub(super) async fn note_skipped(&mut self, step: &Step) -> Result<(), Refusal> {
        let may_close = step.may_close() && step.path.len() > 1;
        let Some(place) = step.after.as_ref().filter(|_| may_close) else {
            return Ok(());
        };
        let in_main = Address::below(MAIN_TREE, step.old_inode, "")?;
        let Some(present) = self.fs.find(&in_main, When::Head).await? else {
            return Ok(());
        };
        let present = self.upwards(MAIN_TREE, present.lsn, present.value).await?;
        let wanted = self.in_branch(place).await?;
        let wanted = self.upwards(self.tree, self.branch_lsn, wanted).await?;
        let hides_more = |one: &Entry| present.iter().all(|it| one.may_hide_more_than(it));
        if wanted.iter().any(hides_more) {
            self.paths.insert(step.path.clone());
        }
        Ok(())
    }

    /// Returns whether a step would show something in such a directory. One that only takes permissions away does not.
    pub(super) async fn keeps_out(&self, step: &Step) -> Result<bool, Refusal> {
        let is_below = step.above().any(|it| self.paths.contains(it));
        let Some(place) = step.after.as_ref().filter(|_| is_below) else {
            return Ok(false);
        };
        let in_main = Address::below(MAIN_TREE, place.parent, &place.name)?;
        let present = match step.action {
            MergeAction::Change => self.fs.find(&in_main, When::Head).await?,
            _ => None,
        };
        let Some(present) = present else {
            return Ok(true);
        };
        let wanted = self.in_branch(place).await?;
        let has_same_bytes = wanted.is_directory() || wanted.is_copy_of(&present);
        let opens = !wanted.has_users_of(&present) || wanted.mode & !present.mode != 0;
        Ok(opens || !has_same_bytes)
    }

    async fn in_branch(&self, place: &Slot) -> Result<Entry, Refusal> {
        let at = Address::below(self.tree, place.parent, &place.name)?;
        Ok(self.fs.stat(&at, When::Lsn(self.branch_lsn)).await?.value)
    }

    /// Returns a directory and all those above it.
    async fn upwards(&self, tree: u64, lsn: u64, directory: Entry) -> Result<Vec<Entry>, Refusal> {
        let mut all = vec![directory];
        while let Some(parent @ 1..) = all.last().map(|it| it.parent) {
            let at = Address::below(tree, parent, "")?;
            all.push(self.fs.stat(&at, When::Lsn(lsn)).await?.value);
        }
        Ok(all)
    }
}
