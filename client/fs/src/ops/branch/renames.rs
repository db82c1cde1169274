//! Notices that the main tree has moved or removed a file that a branch has renamed (FOLD-J6).
//!
//! A merge usually frees the old name only after it has given the new one. So if both are missing, a user has freed it.
//! The exceptions follow from the branch alone, so a dry run and a repeated merge get the same answers.

use std::collections::BTreeMap;

use bytes::Bytes;
use dfs_wire::Refusal;
use futures::TryStreamExt;

use super::steps::{MergeAction, Slot, Step, Steps};
use crate::address::{Address, MAIN_TREE};
use crate::fs::Fs;
use crate::ops::restore_path::may_be_copy;
use crate::ops::safeguard::unless_refused;
use crate::when::When;

pub(super) struct Renames {
    fs: Fs,
    fork: When,
    /// For each file that gets a name, by its inode: the names of the fork that it has lost in the branch.
    old_names: BTreeMap<u64, Vec<(Slot, Bytes)>>,
}

impl Renames {
    /// Lists the directories of [`Steps::gone`], as they were at the fork.
    pub(super) async fn of(fs: &Fs, fork_lsn: u64, steps: &Steps) -> Result<Renames, Refusal> {
        let named = steps.all.iter().filter_map(|it| it.names);
        let mut renames = Renames {
            fs: fs.clone(),
            fork: When::Lsn(fork_lsn),
            old_names: named.map(|inode| (inode, Vec::new())).collect(),
        };
        for step in &steps.all {
            if step.changes_kind {
                // It fills the old name even if that is free, so nobody can tell later who has freed it.
                renames.old_names.remove(&step.old_inode);
            } else if let (MergeAction::Remove | MergeAction::Replace, Some(slot)) =
                (step.action, &step.before)
                && let Some(names) = renames.old_names.get_mut(&step.old_inode)
            {
                names.push((slot.clone(), step.path.clone()));
            }
        }
        if !renames.old_names.is_empty() {
            renames.add_gone(steps).await?;
        }
        Ok(renames)
    }

    async fn add_gone(&mut self, steps: &Steps) -> Result<(), Refusal> {
        let mut directories = steps.gone.clone();
        while let Some((parent, above)) = directories.pop() {
            let at = Address::below(MAIN_TREE, parent, "")?;
            let mut entries = self.fs.list_all(&at, self.fork);
            while let Some(entry) = entries.try_next().await? {
                let path = || Bytes::from([&above[..], b"/", &entry.name[..]].concat());
                if let Some(names) = self.old_names.get_mut(&entry.inode) {
                    let name = entry.name.clone();
                    names.push((Slot { parent, name }, path()));
                } else if entry.is_directory() && !steps.moved.contains(&entry.inode) {
                    directories.push((entry.inode, path()));
                }
            }
        }
        Ok(())
    }

    /// Returns whether a step renames a file, and the main tree has no file under any of its old names.
    pub(super) async fn lacks_source(&self, step: &Step) -> Result<bool, Refusal> {
        // An earlier merge may have freed the old name to empty that directory.
        let inode = step.names.filter(|_| !step.replaces_directory);
        let Some(names) = inode.and_then(|it| self.old_names.get(&it)) else {
            return Ok(false);
        };
        for (slot, path) in names {
            if Box::pin(self.has_file(slot, path)).await? {
                return Ok(false);
            }
        }
        Ok(!names.is_empty())
    }

    async fn has_file(&self, slot: &Slot, path: &[u8]) -> Result<bool, Refusal> {
        let at = Address::below(MAIN_TREE, slot.parent, &slot.name)?;
        if let Some(present) = self.fs.find(&at, When::Head).await? {
            return Ok(!present.is_directory());
        }
        // A restore may have made its directory again, with another inode.
        let Ok(by_path) = Address::in_tree(MAIN_TREE, path) else {
            return Ok(false);
        };
        match unless_refused(self.fs.stat(&by_path, When::Head).await)? {
            Some(present) => Ok(may_be_copy(&present, &*self.fs.stat(&at, self.fork).await?)),
            None => Ok(false),
        }
    }
}
