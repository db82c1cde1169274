//! Recognizes the copies of removed files that an undo cannot bring back (FOLD-U11).
//!
//! A merge and a restore rename a file by making a new one and removing the old one. No record connects these two steps, so
//! the contents must.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use dfs_wire::Refusal;
use dfs_wire::v1::{UndoKind, UndoListRequest, UndoOutcome, UndoStep};
use futures::TryStreamExt;
use futures::future::try_join_all;

use super::{only_of_kinds, releases};
use crate::address::{Address, directories_above};
use crate::entry::Entry;
use crate::fs::Fs;
use crate::ops::safeguard::unless_refused;
use crate::when::When;

/// The removals that are read at the same time.
const AT_ONCE: usize = 64;

/// A summary that is equal for a file and its copies. If another file has it too, that file only stays without need.
///
/// [`Entry::is_copy_of`] must err in the other direction: it also compares the times, and needs a checksum.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Summary {
    size: u64,
    crc32c: u32,
    link_target: Bytes,
    /// Only without a checksum, as for an empty file. Otherwise 0.
    mtime_ns: i64,
}

impl Summary {
    fn of(entry: &Entry) -> Summary {
        Summary {
            size: entry.size,
            crc32c: entry.crc32c,
            link_target: entry.link_target.clone(),
            mtime_ns: if entry.crc32c == 0 { entry.mtime_ns } else { 0 },
        }
    }
}

/// The files whose removals were skipped, or will be.
#[derive(Clone)]
pub(super) struct Missing {
    /// Asks for the first page of the undo.
    selection: UndoListRequest,
    /// The inodes that did not exist before the selected steps. The undo would remove these anyway, so they are never missing.
    created: Option<BTreeSet<u64>>,
    /// They are read only when a step could remove a copy.
    unread: Vec<UndoStep>,
    /// The files of each removal, by its LSN and index.
    removals: BTreeMap<(u64, u32), Vec<Summary>>,
    /// The number of files with each summary.
    files: BTreeMap<Summary, usize>,
}

impl Missing {
    pub(super) fn new(selection: UndoListRequest) -> Missing {
        Missing {
            selection,
            created: None,
            unread: Vec::new(),
            removals: BTreeMap::new(),
            files: BTreeMap::new(),
        }
    }

    pub(super) fn note(&mut self, step: &UndoStep, outcome: UndoOutcome) {
        match outcome {
            UndoOutcome::Depends => {}
            // A dry run may have foreseen a conflict that is none.
            UndoOutcome::Undone | UndoOutcome::Already => {
                for file in self.removals.remove(&place_of(step)).unwrap_or_default() {
                    self.files.entry(file).and_modify(|count| *count -= 1);
                }
            }
            _ if is_removal(step) && !self.removals.contains_key(&place_of(step)) => {
                self.unread.push(step.clone());
            }
            _ => {}
        }
    }

    /// Reads the files of the noted removals.
    pub(super) async fn read(&mut self, fs: &Fs) -> Result<(), Refusal> {
        if self.unread.is_empty() {
            return Ok(());
        }
        if self.created.is_none() {
            self.created = Some(Box::pin(created_by(fs, self.selection.clone())).await?);
        }
        while !self.unread.is_empty() {
            let first = self.unread.len().saturating_sub(AT_ONCE);
            let mut asked = Vec::new();
            for step in &self.unread[first..] {
                let lsn = match step.kept_lsn {
                    0 => place_of(step).0.saturating_sub(1),
                    kept_lsn => kept_lsn,
                };
                asked.push(files_at(fs, step.tree, &step.path_before, lsn));
            }
            let found = try_join_all(asked).await?;
            for (step, files) in self.unread.split_off(first).iter().zip(found) {
                self.add(step, files);
            }
        }
        Ok(())
    }

    fn add(&mut self, removal: &UndoStep, files: Vec<(u64, Summary)>) {
        let mut missing = Vec::new();
        for (inode, file) in files {
            if self.created.as_ref().is_none_or(|it| !it.contains(&inode)) {
                *self.files.entry(file.clone()).or_default() += 1;
                missing.push(file);
            }
        }
        self.removals.insert(place_of(removal), missing);
    }

    /// Returns the number of removals that were read.
    pub(super) fn known(&self) -> usize {
        self.removals.len()
    }

    /// Returns the position of the first step that has made or written a copy of a missing file.
    pub(super) async fn first_copy(
        &mut self,
        fs: &Fs,
        steps: &[&UndoStep],
    ) -> Result<Option<usize>, Refusal> {
        if steps.iter().any(|step| releases(step)) {
            self.read(fs).await?;
        }
        let Some(first) = steps.first().filter(|_| !self.files.is_empty()) else {
            return Ok(None);
        };
        // Copies often follow each other, and the other steps would then be read again for each.
        if self.is_copy(fs, first).await? {
            return Ok(Some(0));
        }
        let mut asked = Vec::new();
        for step in &steps[1..] {
            asked.push(self.is_copy(fs, step));
        }
        let found = try_join_all(asked).await?;
        Ok(found.iter().position(|it| *it).map(|at| at + 1))
    }

    async fn is_copy(&self, fs: &Fs, step: &UndoStep) -> Result<bool, Refusal> {
        if !releases(step) {
            return Ok(false);
        }
        let made = files_at(fs, step.tree, &step.path_after, place_of(step).0).await?;
        let is_missing = |file: &Summary| self.files.get(file).is_some_and(|count| *count > 0);
        Ok(made.iter().any(|(_, file)| is_missing(file)))
    }
}

/// The copies that stay, and the directories above them. An older step may have closed or moved one, to hide such a copy.
#[derive(Clone, Default)]
pub(super) struct Hiding(BTreeSet<u64>);

impl Hiding {
    pub(super) async fn add(&mut self, fs: &Fs, copy: &UndoStep) -> Result<(), Refusal> {
        self.0.insert(copy.inode);
        let when = When::Lsn(place_of(copy).0);
        let Some(mut at) = address_of(fs, copy.tree, &copy.path_after, when).await? else {
            return Ok(());
        };
        while let Some(found) = unless_refused(Box::pin(fs.stat(&at, when)).await)?
            && found.parent != 0
            && self.0.insert(found.parent)
        {
            at = Address::below(copy.tree, found.parent, "")?;
        }
        Ok(())
    }

    /// Returns false if [`Hiding::needs`] is certain to. It needs no request.
    pub(super) fn may_need(&self, step: &UndoStep) -> bool {
        let hides = self.0.contains(&step.inode);
        let other_may_hide = match step.other_inode {
            Some(other) => self.0.contains(&other),
            None => !self.0.is_empty(),
        };
        let (before, after) = (&step.path_before, &step.path_after);
        match step.kind() {
            UndoKind::Attributes => hides,
            UndoKind::Rename => {
                (hides || other_may_hide)
                    && directories_above(before).last() != directories_above(after).last()
            }
            _ => false,
        }
    }

    /// Returns whether undoing a step could show a copy to more users.
    pub(super) async fn needs(&self, fs: &Fs, step: &UndoStep) -> Result<bool, Refusal> {
        if !self.may_need(step) {
            return Ok(false);
        }
        let entry_at = |path: &Bytes, lsn: u64| {
            let (path, when) = (path.clone(), When::Lsn(lsn));
            async move {
                match address_of(fs, step.tree, &path, when).await? {
                    Some(at) => unless_refused(Box::pin(fs.stat(&at, when)).await),
                    None => Ok(None),
                }
            }
        };
        let lsn = place_of(step).0;
        if step.kind() == UndoKind::Rename {
            if step.other_inode.is_some() || self.0.contains(&step.inode) {
                return Ok(true);
            }
            // An older materializer names only one entry of an exchange.
            let other = entry_at(&step.path_before, lsn).await?;
            return Ok(other.is_some_and(|it| self.0.contains(&it.inode)));
        }
        let old = entry_at(&step.path_after, lsn.saturating_sub(1)).await?;
        let new = entry_at(&step.path_after, lsn).await?;
        let both = old
            .zip(new)
            .filter(|(old, new)| old.inode == step.inode && new.inode == step.inode);
        Ok(both.is_none_or(|(old, new)| new.may_hide_more_than(&old)))
    }
}

fn place_of(step: &UndoStep) -> (u64, u32) {
    step.id.map_or((0, 0), |id| (id.lsn, id.index))
}

/// Returns the inodes that the selected steps have made, without those that they have removed first and then brought back.
async fn created_by(fs: &Fs, selection: UndoListRequest) -> Result<BTreeSet<u64>, Refusal> {
    let mut inodes = BTreeSet::new();
    let mut next = only_of_kinds(selection, &[UndoKind::Create, UndoKind::Delete]);
    while let Some(request) = next {
        let (page, following) = fs.undo_page(request).await?;
        // The oldest step comes last, and decides. A further name has a path before its step.
        for step in &page.steps {
            if is_removal(step) {
                inodes.remove(&step.inode);
            } else if step.path_before.is_empty() {
                inodes.insert(step.inode);
            }
        }
        next = following;
    }
    Ok(inodes)
}

pub(super) fn is_removal(step: &UndoStep) -> bool {
    step.kind() == UndoKind::Delete
}

/// Returns an address for the path of a step. `None`: the path is too long, and the user cannot find a directory on it.
pub(super) async fn address_of(
    fs: &Fs,
    tree: u64,
    path: &[u8],
    when: When,
) -> Result<Option<Address>, Refusal> {
    unless_refused(fs.address_below(&Address::root(tree), path, when).await)
}

/// Returns the files at and below a path with their inodes, as far as the user can still read them.
async fn files_at(
    fs: &Fs,
    tree: u64,
    path: &[u8],
    lsn: u64,
) -> Result<Vec<(u64, Summary)>, Refusal> {
    let mut files = Vec::new();
    // A file that was written by its inode has no path.
    if path.is_empty() {
        return Ok(files);
    }
    let when = When::Lsn(lsn);
    let Some(at) = address_of(fs, tree, path, when).await? else {
        return Ok(files);
    };
    let Some(top) = unless_refused(Box::pin(fs.stat(&at, when)).await)? else {
        return Ok(files);
    };
    if !top.is_directory() {
        return Ok(vec![(top.inode, Summary::of(&top))]);
    }
    let mut walk = fs.walk_deep(&at, when, usize::MAX);
    while let Some(found) = unless_refused(walk.try_next().await)?.flatten() {
        let entry = &found.walked.entry;
        if !entry.is_directory() {
            files.push((entry.inode, Summary::of(entry)));
        }
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::{BTreeSet, Bytes, Hiding, UndoKind, UndoStep};

    #[test]
    fn a_rename_from_an_older_materializer_may_be_an_exchange_that_hides_a_copy() {
        let hiding = Hiding(BTreeSet::from([7]));
        for (other_inode, may_need) in [(None, true), (Some(7), true), (Some(0), false)] {
            let step = UndoStep {
                kind: UndoKind::Rename as i32,
                path_before: Bytes::from("/c/d"),
                path_after: Bytes::from("/e"),
                inode: 8,
                other_inode,
                ..UndoStep::default()
            };
            assert_eq!(hiding.may_need(&step), may_need, "{other_inode:?}");
            assert!(!Hiding::default().may_need(&step));
        }
    }
}
