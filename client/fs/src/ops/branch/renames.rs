//! Notices that the main tree has moved or removed a file that a branch has renamed (FOLD-J6).
//!
//! A merge frees the old name only after it has given the new one. So if both are missing, someone else has freed it.

use std::collections::BTreeMap;

use dfs_wire::Refusal;
use futures::TryStreamExt;

use super::steps::{MergeAction, Slot, Step, Steps};
use crate::address::{Address, MAIN_TREE};
use crate::fs::Fs;
use crate::when::When;

/// For each file that gets a name, by its inode: the names of the fork that it has lost in the branch.
pub(super) struct Renames(BTreeMap<u64, Vec<Slot>>);

impl Renames {
    /// Lists the directories that both trees have removed, as they were at the fork.
    pub(super) async fn of(fs: &Fs, fork_lsn: u64, steps: &Steps) -> Result<Renames, Refusal> {
        let named = steps.all.iter().filter_map(|it| it.names);
        let mut renames = Renames(named.map(|inode| (inode, Vec::new())).collect());
        if renames.0.is_empty() {
            return Ok(renames);
        }
        for step in &steps.all {
            if let (MergeAction::Remove | MergeAction::Replace, Some(slot)) =
                (step.action, &step.before)
            {
                renames.note_lost(step.old_inode, slot.clone());
            }
        }
        let mut directories = steps.gone.clone();
        while let Some(parent) = directories.pop() {
            let at = Address::below(MAIN_TREE, parent, "")?;
            let mut entries = fs.list_all(&at, When::Lsn(fork_lsn));
            while let Some(entry) = entries.try_next().await? {
                if !entry.is_directory() {
                    let name = entry.name.clone();
                    renames.note_lost(entry.inode, Slot { parent, name });
                } else if !steps.moved.contains(&entry.inode) {
                    directories.push(entry.inode);
                }
            }
        }
        Ok(renames)
    }

    fn note_lost(&mut self, inode: u64, slot: Slot) {
        if let Some(slots) = self.0.get_mut(&inode) {
            slots.push(slot);
        }
    }

    /// Returns whether a step renames a file, and all its old names are free in the main tree.
    pub(super) async fn lacks_source(&self, fs: &Fs, step: &Step) -> Result<bool, Refusal> {
        // An interrupted merge may have freed the old name to empty that directory.
        let inode = step.names.filter(|_| !step.replaces_directory);
        let Some(slots) = inode.and_then(|it| self.0.get(&it)) else {
            return Ok(false);
        };
        for slot in slots {
            let at = Address::below(MAIN_TREE, slot.parent, &slot.name)?;
            if Box::pin(fs.find(&at, When::Head)).await?.is_some() {
                return Ok(false);
            }
        }
        Ok(!slots.is_empty())
    }
}
