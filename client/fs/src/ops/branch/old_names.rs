//! Finds the remaining names of a file that a branch has changed by its inode (FOLD-J6).
//!
//! The count of names can only show that there is none, because those below removed directories count too.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use dfs_wire::Refusal;
use futures::TryStreamExt;

use super::steps::{MergeAction, Slot, Step};
use crate::address::{Address, MAIN_TREE};
use crate::fs::Fs;
use crate::ops::safeguard::unless_refused;
use crate::when::When;

/// Makes the step of each such file an ordinary change through a name of the fork that the branch still has.
/// It may read the whole branch.
pub(super) async fn add(fs: &Fs, tree: u64, lsn: u64, steps: &mut [Step]) -> Result<(), Refusal> {
    let mut wanted = candidates(fs, tree, lsn, steps).await?;
    if wanted.is_empty() {
        return Ok(());
    }
    // New names have steps of their own, which bring the changed file.
    let new: BTreeSet<Bytes> = steps
        .iter()
        .filter(|it| matches!(it.action, MergeAction::Add | MergeAction::Replace))
        .map(|it| it.path.clone())
        .collect();
    let mut walk = fs.walk_deep(&Address::root(tree), When::Lsn(lsn), usize::MAX);
    while !wanted.is_empty()
        && let Some(reached) = walk.try_next().await?
    {
        let path = Bytes::from([b"/", &reached.shared_path()[..]].concat());
        let found = reached.walked;
        if !new.contains(&path)
            && let Some(index) = wanted.remove(&found.entry.inode)
        {
            let (parent, name) = (found.entry.parent, found.entry.name);
            let (step, place) = (&mut steps[index], Slot { parent, name });
            (step.before, step.after) = (Some(place.clone()), Some(place.clone()));
            (step.to, step.path) = (place, path);
        }
    }
    Ok(())
}

/// Returns a path in the main tree for each file that has no old name in the branch. Names that other steps remove or give do
/// not count, because those steps report their own conflicts. It may read the whole main tree.
pub(super) async fn only_in_main(fs: &Fs, steps: &[Step]) -> Result<BTreeMap<u64, Bytes>, Refusal> {
    let (mut wanted, mut with_steps) = (BTreeSet::new(), BTreeSet::new());
    for step in steps {
        if step.lacks_old_name() {
            wanted.insert(step.old_inode);
        } else if matches!(
            step.action,
            MergeAction::Add | MergeAction::Remove | MergeAction::Replace
        ) {
            with_steps.insert(&step.to);
        }
    }
    let mut paths = BTreeMap::new();
    let mut walk = fs.walk_deep(&Address::root(MAIN_TREE), When::Head, usize::MAX);
    while !wanted.is_empty()
        && let Some(reached) = walk.try_next().await?
    {
        let entry = &reached.walked.entry;
        let (parent, name) = (entry.parent, entry.name.clone());
        if !with_steps.contains(&Slot { parent, name }) && wanted.remove(&entry.inode) {
            let path = Bytes::from([b"/", &reached.shared_path()[..]].concat());
            paths.insert(entry.inode, path);
        }
    }
    Ok(paths)
}

/// Returns the positions of the steps whose files have more names than the branch has given them, by their inodes.
async fn candidates(
    fs: &Fs,
    tree: u64,
    lsn: u64,
    steps: &[Step],
) -> Result<BTreeMap<u64, usize>, Refusal> {
    let mut new_names: BTreeMap<u64, u64> = BTreeMap::new();
    for inode in steps.iter().filter_map(|it| it.names) {
        *new_names.entry(inode).or_default() += 1;
    }
    let mut candidates = BTreeMap::new();
    for (index, step) in steps.iter().enumerate() {
        if step.is_by_inode {
            let at = Address::below(tree, step.old_inode, "")?;
            let file = unless_refused(Box::pin(fs.stat(&at, When::Lsn(lsn))).await)?;
            if file.is_none_or(|it| new_names.get(&step.old_inode) != Some(&it.links)) {
                candidates.insert(step.old_inode, index);
            }
        }
    }
    Ok(candidates)
}
