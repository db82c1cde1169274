//! Makes the changes of a branch in the main tree, by reference (FOLD-J6).
//!
//! The primary compares each entry with the fork when it plans the step, so a concurrent change of the main tree is
//! never lost. Nothing is remembered: a repeated merge finds that the entries already are as in the branch.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use dfs_wire::branches::interim_name;
use dfs_wire::v1::answer::Body;
use dfs_wire::v1::request::Op;
use dfs_wire::v1::{UndoOutcome, mutate};
use dfs_wire::{Code, Refusal, v1};
use futures::future::join_all;

use super::Branch;
use super::left_open::LeftOpen;
use super::old_names;
use super::order::Order;
use super::renames::Renames;
use super::steps::{MergeAction, Slot, Step, Steps};
use crate::address::{Address, MAIN_TREE};
use crate::entry::Committed;
use crate::fs::Fs;
use crate::when::When;

const WHAT: &str = "cannot continue the merge";
/// The most steps that are under way at a time.
const AT_ONCE: usize = 64;

/// The outcome of one change. All but the first two are conflicts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MergeOutcome {
    Merged,
    /// The main tree already has the change.
    Already,
    /// The main tree has changed the entry in another way.
    Changed,
    /// The main tree has moved or removed the entry.
    Gone,
    NameTaken,
    /// The main tree lacks the directory for the entry, or leaves it open to more users than the branch does.
    NoDirectory,
    /// The directory to remove has entries that stay.
    NotEmpty,
    /// The main tree has moved the new place of a directory below that directory.
    IntoItself,
    /// A directory had to make room, and then found neither its new place nor its old one. It has the name
    /// `.dfs-merge-INODE`, from which a repeated merge takes it.
    Parked,
    /// The branch has renamed the file, and its new name has a conflict. So it keeps the old one.
    NotRenamed,
    /// An object lock protects the entry, or an object below it.
    Locked,
    /// The branch has renamed the file, and the main tree has moved or removed it. So it does not get its new name.
    OldNameGone,
}

impl MergeOutcome {
    pub fn is_conflict(self) -> bool {
        !matches!(self, MergeOutcome::Merged | MergeOutcome::Already)
    }
}

/// A step of a merge, with its outcome.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MergedEntry {
    /// In the branch, with a leading slash. Empty for a file that is only known by its inode.
    /// A skipped change of a file that has lost all its old names in the branch may have a path of the main tree.
    pub path: Bytes,
    /// The entry at the fork, or 0.
    pub inode: u64,
    pub action: MergeAction,
    pub outcome: MergeOutcome,
}

/// A merge that is under way. It has all changes of the branch in memory.
pub struct BranchMerge {
    fs: Fs,
    tree: u64,
    branch_lsn: u64,
    last_lsn: u64,
    steps: Steps,
    order: Order,
    /// The directories that the branch has made, by their inodes there.
    made: BTreeMap<u64, Made>,
    /// The moves whose directories have an interim name.
    parked: BTreeSet<usize>,
    /// The files that did not get a new name.
    not_renamed: BTreeSet<u64>,
    /// The result of [`old_names::only_in_main`]. It is searched when a conflict first needs it.
    only_in_main: Option<BTreeMap<u64, Bytes>>,
    left_open: LeftOpen,
    renames: Renames,
    /// Only in a dry run: the names that would be free by now, by their directories.
    freed: BTreeMap<u64, BTreeSet<Bytes>>,
}

/// The counterpart in the main tree of a new directory of the branch.
#[derive(Clone, Copy)]
enum Made {
    As(u64),
    /// A dry run would have made it.
    Foreseen,
    Not,
}

/// The result of a step.
#[derive(Clone, Copy)]
struct Tried {
    outcome: MergeOutcome,
    /// The entry that is in its place afterwards, or 0.
    inode: u64,
    /// Its last record, or 0.
    lsn: u64,
    /// A directory has its new place, but this conflict keeps it from getting its attributes.
    of_attributes: Option<MergeOutcome>,
}

impl Tried {
    fn without_record(outcome: MergeOutcome) -> Tried {
        Tried {
            outcome,
            inode: 0,
            lsn: 0,
            of_attributes: None,
        }
    }
}

impl Fs {
    /// Begins to make the changes that a branch has at `when` in the main tree. With [`Fs::with_operation`], the merge can
    /// be undone by its id. A dry run foresees the outcomes. The branch and its fork do not change.
    pub async fn merge_branch(&self, branch: &Branch, when: When) -> Result<BranchMerge, Refusal> {
        let changes = self.branch_changes(branch, when).await?;
        let mut steps = Steps::of(self, branch.fork_lsn, changes.value).await?;
        let search = old_names::add(self, branch.tree, changes.lsn, &mut steps.all);
        Box::pin(search).await?;
        let renames = Box::pin(Renames::of(self, branch.fork_lsn, &steps)).await?;
        Ok(BranchMerge {
            fs: self.with_if_lsn(None),
            tree: branch.tree,
            branch_lsn: changes.lsn,
            last_lsn: 0,
            not_renamed: BTreeSet::new(),
            only_in_main: None,
            left_open: LeftOpen::new(self, branch, changes.lsn, &steps.all),
            renames,
            order: Order::of(&steps.all),
            steps,
            made: BTreeMap::new(),
            parked: BTreeSet::new(),
            freed: BTreeMap::new(),
        })
    }
}

/// Names the entry that does not fit by its path. The cluster knows only the inode of its directory.
fn with_path(refusal: Refusal, path: &[u8]) -> Refusal {
    if path.is_empty() || refusal.state_cause() != v1::StateCause::QuotaExceeded {
        return refusal;
    }
    refusal.naming(String::from_utf8_lossy(path))
}

impl BranchMerge {
    /// Returns the LSN at which the branch is read.
    pub fn branch_lsn(&self) -> u64 {
        self.branch_lsn
    }

    /// Returns the last record of the merge so far, or 0.
    pub fn last_lsn(&self) -> u64 {
        self.last_lsn
    }

    /// Makes or skips the next changes. Returns `None` after the last one. After an error, begin a new merge.
    pub async fn next_steps(&mut self) -> Result<Option<Vec<MergedEntry>>, Refusal> {
        let mut ready = self.order.take_ready(AT_ONCE);
        if ready.is_empty() {
            while let Some(index) = self.order.break_circle() {
                self.park(index).await?;
            }
            ready = self.order.take_ready(AT_ONCE);
        }
        if ready.is_empty() {
            let why = "its remaining changes wait for each other";
            let stuck = || Refusal::new(Code::Conflict, "cannot complete the merge", why);
            return self.order.is_complete().then_some(None).ok_or_else(stuck);
        }
        let mut under_way = Vec::with_capacity(ready.len());
        for index in &ready {
            under_way.push(self.run(*index));
        }
        let results = join_all(under_way).await;
        let lsns = results.iter().flatten().map(|tried| tried.lsn);
        self.last_lsn = lsns.fold(self.last_lsn, u64::max);
        let mut entries = Vec::with_capacity(ready.len());
        for (index, tried) in ready.into_iter().zip(results) {
            let path = &self.steps.all[index].path;
            let mut tried = tried.map_err(|refusal| with_path(refusal, path))?;
            let step = &self.steps.all[index];
            match tried.outcome {
                MergeOutcome::Merged => self
                    .left_open
                    .note_made(step, tried.of_attributes.is_none()),
                _ => self.left_open.note_unchanged(step),
            }
            if tried.outcome == MergeOutcome::Gone && step.lacks_old_name() {
                let inode = step.old_inode;
                match Box::pin(self.path_in_main(inode)).await? {
                    Some(path) => self.steps.all[index].path = path,
                    None => tried.outcome = MergeOutcome::Already,
                }
            }
            entries.push(self.note(index, tried));
            entries.extend(tried.of_attributes.map(|outcome| MergedEntry {
                path: self.steps.all[index].path.clone(),
                inode: tried.inode,
                action: MergeAction::Change,
                outcome,
            }));
        }
        Ok(Some(entries))
    }

    /// Returns a path under which the main tree keeps a file without its change.
    async fn path_in_main(&mut self, inode: u64) -> Result<Option<Bytes>, Refusal> {
        if self.only_in_main.is_none() {
            self.only_in_main = Some(old_names::only_in_main(&self.fs, &self.steps.all).await?);
        }
        let paths = self.only_in_main.as_ref();
        Ok(paths.and_then(|paths| paths.get(&inode).cloned()))
    }

    /// Gives a directory an interim name, so that the steps that wait for its place can go on.
    async fn park(&mut self, index: usize) -> Result<(), Refusal> {
        let step = &self.steps.all[index];
        let tried = self.send(step, &self.interim_place(step)).await?;
        self.last_lsn = self.last_lsn.max(tried.lsn);
        if tried.inode == step.old_inode || tried.outcome == MergeOutcome::Merged {
            self.parked.insert(index);
            self.free(index);
        }
        self.order.left(index);
        Ok(())
    }

    /// Returns a place in the nearest directory above the old place that the merge does not remove.
    fn interim_place(&self, step: &Step) -> Slot {
        let mut parent = step.before.as_ref().map_or(0, |it| it.parent);
        while let Some(above) = self.steps.parents.get(&parent) {
            parent = *above;
        }
        let name = interim_name(step.old_inode);
        Slot { parent, name }
    }

    fn free(&mut self, index: usize) {
        if let Some(slot) = &self.steps.all[index].before
            && self.fs.dry_run
        {
            let names = self.freed.entry(slot.parent).or_default();
            names.insert(slot.name.clone());
        }
    }

    fn note(&mut self, index: usize, tried: Tried) -> MergedEntry {
        let (step, outcome) = (&self.steps.all[index], tried.outcome);
        let entry = MergedEntry {
            path: step.path.clone(),
            inode: step.old_inode,
            action: step.action,
            outcome,
        };
        let made = match outcome {
            MergeOutcome::Merged if self.fs.dry_run => Made::Foreseen,
            MergeOutcome::Merged | MergeOutcome::Already => Made::As(tried.inode),
            _ => Made::Not,
        };
        self.made.extend(step.makes.map(|inode| (inode, made)));
        self.not_renamed
            .extend(step.names.filter(|_| outcome.is_conflict()));
        let leaves = matches!(entry.action, MergeAction::Move | MergeAction::Remove);
        if leaves && outcome == MergeOutcome::Merged {
            self.free(index);
        }
        self.order.done(index);
        entry
    }

    async fn run(&self, index: usize) -> Result<Tried, Refusal> {
        let step = &self.steps.all[index];
        let tried = self.arrive(step).await?;
        if matches!(
            tried.outcome,
            MergeOutcome::Gone | MergeOutcome::OldNameGone | MergeOutcome::NoDirectory
        ) && let Some(settled) = Box::pin(self.find_copy(step)).await?
        {
            return Ok(settled);
        }
        let is_there = tried.inode == step.old_inode || !tried.outcome.is_conflict();
        let origin = step
            .before
            .as_ref()
            .filter(|_| !is_there && !self.fs.dry_run);
        let Some(origin) = origin.filter(|_| self.parked.contains(&index)) else {
            return Ok(tried);
        };
        let back = self.send(step, origin).await?;
        let outcome = match back.inode == step.old_inode {
            true => tried.outcome,
            false => MergeOutcome::Parked,
        };
        Ok(Tried { outcome, ..back })
    }

    /// Looks for the entry by its path, because a user may have settled the conflict by copying its directory to the main
    /// tree. Writes nothing.
    async fn find_copy(&self, step: &Step) -> Result<Option<Tried>, Refusal> {
        if step.after.is_none() || step.action == MergeAction::Move || step.path.is_empty() {
            return Ok(None);
        }
        let Ok(at) = Address::in_tree(MAIN_TREE, &step.path) else {
            return Ok(None);
        };
        let found = match self.fs.find(&at, When::Head).await {
            Err(refusal) if matches!(refusal.code(), Code::WrongKind | Code::Invalid) => None,
            found => found?,
        };
        let Some(found) = found.filter(|it| it.name == step.to.name) else {
            return Ok(None);
        };
        let to = Slot {
            parent: found.parent,
            name: found.name.clone(),
        };
        self.already_at(step, &to).await
    }

    /// Returns the result of a step whose change the main tree has at this place. Writes nothing.
    async fn already_at(&self, step: &Step, to: &Slot) -> Result<Option<Tried>, Refusal> {
        let done = self.plan(self.op_of(step, to)).await?;
        let already = Tried {
            inode: done.inode,
            ..Tried::without_record(MergeOutcome::Already)
        };
        Ok((self.judge(step, &done) == MergeOutcome::Already).then_some(already))
    }

    /// Makes the change at its place in the main tree.
    async fn arrive(&self, step: &Step) -> Result<Tried, Refusal> {
        // Taking permissions away is safe under all names that the file has in the main tree.
        let itself = Slot::of_inode(step.old_inode);
        if step.is_by_inode && Box::pin(self.left_open.only_closes(step)).await? {
            return self.send(step, &itself).await;
        }
        let is_move = step.action == MergeAction::Move;
        let unlinks = matches!(step.action, MergeAction::Remove | MergeAction::Replace);
        // A change by the inode would show under the old name, which stays.
        if (unlinks || step.is_by_inode) && self.not_renamed.contains(&step.old_inode) {
            let already = match unlinks {
                true => Box::pin(self.already_at(step, &step.to)).await?,
                false => None,
            };
            return Ok(already.unwrap_or(Tried::without_record(MergeOutcome::NotRenamed)));
        }
        // The change would show only under names that the branch does not have. New names bring it with their own steps.
        if step.lacks_old_name() {
            let already = Box::pin(self.already_at(step, &itself)).await?;
            return Ok(already.unwrap_or(Tried::without_record(MergeOutcome::Gone)));
        }
        let in_directory = |parent| Slot {
            parent,
            name: step.to.name.clone(),
        };
        let made = self.made.get(&step.to.parent).copied();
        let to = match made {
            _ if step.is_elsewhere => return Ok(Tried::without_record(MergeOutcome::Gone)),
            None => step.to.clone(),
            Some(Made::As(inode)) => in_directory(inode),
            Some(Made::Not) => return Ok(Tried::without_record(MergeOutcome::NoDirectory)),
            // Any free place shows whether the directory can leave.
            Some(Made::Foreseen) if is_move => self.interim_place(step),
            Some(Made::Foreseen) if self.renames.lacks_source(step).await? => {
                return Ok(Tried::without_record(MergeOutcome::OldNameGone));
            }
            Some(Made::Foreseen) => return Ok(Tried::without_record(MergeOutcome::Merged)),
        };
        // A new directory has passed this check itself, and hides as much as in the branch.
        let is_checked = matches!(made, Some(Made::Foreseen));
        if !is_checked && Box::pin(self.left_open.keeps_out(step, &to)).await? {
            let already = Box::pin(self.already_at(step, &to)).await?;
            return Ok(already.unwrap_or(Tried::without_record(MergeOutcome::NoDirectory)));
        }
        if self.renames.lacks_source(step).await? {
            let done = Box::pin(self.plan(self.op_of(step, &to))).await?;
            return Ok(Tried::without_record(
                match self.foresee(step, &to, &done) {
                    MergeOutcome::Merged => MergeOutcome::OldNameGone,
                    outcome => outcome,
                },
            ));
        }
        let tried = self.send(step, &to).await?;
        match is_move {
            true => Box::pin(self.complete_move(step, tried)).await,
            false => Ok(tried),
        }
    }

    /// Gives a directory its attributes after it was moved.
    async fn complete_move(&self, step: &Step, tried: Tried) -> Result<Tried, Refusal> {
        let is_in_place = tried.inode == step.old_inode;
        let (outcome, changed) = match tried.outcome {
            MergeOutcome::Merged => {
                let itself = Slot::of_inode(step.old_inode);
                (MergeOutcome::Merged, self.send(step, &itself).await?)
            }
            // An earlier merge has moved it, so the request was about its attributes.
            MergeOutcome::Changed if is_in_place => (MergeOutcome::Already, tried),
            _ => return Ok(tried),
        };
        let is_skipped =
            |it: &MergeOutcome| matches!(it, MergeOutcome::Changed | MergeOutcome::Locked);
        Ok(Tried {
            outcome,
            inode: step.old_inode,
            lsn: tried.lsn.max(changed.lsn),
            of_attributes: Some(changed.outcome).filter(is_skipped),
        })
    }

    fn op_of(&self, step: &Step, to: &Slot) -> mutate::Op {
        mutate::Op::MergeEntry(Box::new(v1::MergeEntry {
            tree: self.tree,
            lsn: self.branch_lsn,
            before: step.before.as_ref().map(Slot::to_wire),
            after: step.after.as_ref().map(Slot::to_wire),
            to: Some(to.to_wire()),
        }))
    }

    async fn send(&self, step: &Step, to: &Slot) -> Result<Tried, Refusal> {
        let op = self.op_of(step, to);
        let done = match self.fs.dry_run {
            true => Box::pin(self.plan(op)).await?,
            false => Box::pin(self.fs.mutate_there(&WHAT, op)).await?,
        };
        let is_made = done.undo_outcome == UndoOutcome::Undone;
        Ok(Tried {
            outcome: self.foresee(step, to, &done),
            inode: done.inode,
            lsn: if is_made { done.lsn } else { 0 },
            of_attributes: None,
        })
    }

    /// Other dry runs return no inode.
    async fn plan(&self, op: mutate::Op) -> Result<Committed, Refusal> {
        let mutate = Box::new(v1::Mutate {
            op: Some(op),
            ..v1::Mutate::default()
        });
        let planned = self.fs.ask(WHAT, Op::Plan(mutate), |body| match body {
            Body::Done(done) => Some(done),
            _ => None,
        });
        let done = planned.await?.value;
        Ok(Committed {
            inode: done.inode,
            entries: done.entries,
            undo_outcome: done.undo_outcome(),
            ..Committed::default()
        })
    }

    /// Returns the outcome. In a dry run, it takes into account what the earlier steps would have done.
    fn foresee(&self, step: &Step, to: &Slot, done: &Committed) -> MergeOutcome {
        let outcome = self.judge(step, done);
        let freed = |directory: u64| self.freed.get(&directory);
        let would_merge = match outcome {
            MergeOutcome::NameTaken => freed(to.parent).is_some_and(|it| it.contains(&to.name)),
            MergeOutcome::NotEmpty => {
                freed(step.old_inode).is_some_and(|it| it.len() as u64 == done.entries)
            }
            MergeOutcome::IntoItself => !self.freed.is_empty(),
            _ => false,
        };
        match would_merge {
            true => MergeOutcome::Merged,
            false => outcome,
        }
    }

    fn judge(&self, step: &Step, done: &Committed) -> MergeOutcome {
        let finds_moved = self.steps.moved.contains(&done.inode);
        match done.undo_outcome {
            UndoOutcome::Undone => MergeOutcome::Merged,
            // The directory that should have left is not the new one.
            UndoOutcome::Already if finds_moved && step.makes.is_some() => MergeOutcome::NameTaken,
            UndoOutcome::Already => MergeOutcome::Already,
            // An earlier merge has removed the entry, and moved a directory to its place.
            _ if finds_moved && step.action == MergeAction::Remove => MergeOutcome::Already,
            // No conflict if the branch has no old name for the file either.
            UndoOutcome::Moved if step.lacks_old_name() => MergeOutcome::Already,
            UndoOutcome::Moved => MergeOutcome::Gone,
            UndoOutcome::Denied => MergeOutcome::Locked,
            UndoOutcome::NameTaken => MergeOutcome::NameTaken,
            UndoOutcome::NoDirectory => MergeOutcome::NoDirectory,
            UndoOutcome::NotEmpty if step.action == MergeAction::Move => MergeOutcome::IntoItself,
            UndoOutcome::NotEmpty => MergeOutcome::NotEmpty,
            _ => MergeOutcome::Changed,
        }
    }
}
