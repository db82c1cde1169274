//! Makes one change of a branch in the main tree. It compares three versions of the entry: that of the fork, that of the
//! branch, and the present one (FOLD-J6).
use super::bring_back::Subject;
use super::parts::{Changed, has_no_conflicting_attributes, with_time_of};
use super::{Stop, check_cluster, has_bytes_of, is_unchanged, with_own_time};
use crate::plan::draft::RecordDraft;
use crate::plan::ops::{Plan, is_regular, place, rules};
use crate::plan::{Planned, Unplanned};
use crate::read::{Name, Version};
use crate::state::values::EntryValue;
use crate::state::walk::{self, Located, Names, Operation};
use dfs_wire::branches::interim_name;
use dfs_wire::v1::UndoOutcome;
use dfs_wire::v1::mutation::Kind;
use dfs_wire::{Code, v1};

/// The entry at the fork, and the one in the branch.
#[derive(Clone, Debug)]
pub(crate) struct Versions {
    pub(crate) before: Option<Version>,
    pub(crate) after: Option<Version>,
    /// Both exist, and they have different bytes.
    pub(crate) is_written: bool,
}

/// A change that is being planned.
struct Merging<'a, 'p> {
    plan: &'a mut Plan<'p>,
    operation: Operation<'a>,
    /// The place in the main tree.
    to: Located,
    draft: RecordDraft,
}

pub(crate) fn plan(
    plan: &mut Plan<'_>,
    op: &v1::MergeEntry,
    versions: &Versions,
) -> Result<Planned, Unplanned> {
    let (verb, to) = ("merge into", op.to.clone().unwrap_or_default());
    let (path, in_branch) = (&to.path_in(0), &to.path_in(op.tree));
    let operation = Operation { verb, path };
    check_cluster(plan, "cannot merge the branch")?;
    // The extents of a deleted branch may be gone.
    let path = in_branch;
    walk::check_tree(&plan.planning, Operation { verb, path })?;
    let (merged, mut draft) = match plan.locate(operation) {
        Ok(to) => {
            let mut merging = Merging {
                plan: &mut *plan,
                operation,
                to,
                draft: RecordDraft::default(),
            };
            let merged = merging.run(versions).and_then(|()| merging.check_locks());
            (merged, merging.draft)
        }
        Err(Unplanned::Refused(refusal)) if refusal.code() == Code::NotFound => {
            let outcome = match &versions.after {
                None => UndoOutcome::Already,
                Some(_) if to.name.is_empty() => UndoOutcome::Moved,
                Some(_) => UndoOutcome::NoDirectory,
            };
            (Err(outcome.into()), RecordDraft::default())
        }
        Err(unplanned) => return Err(unplanned),
    };
    draft.done.undo_outcome = match merged {
        Ok(()) => UndoOutcome::Undone as i32,
        Err(Stop::Skipped(outcome)) => outcome as i32,
        Err(Stop::Unplanned(unplanned)) => return Err(unplanned),
    };
    plan.finish(operation, draft)
}

fn is_directory(entry: &EntryValue) -> bool {
    entry.kind() == v1::Kind::Directory
}

/// Returns whether one entry can become the other one without being made again.
fn is_same_sort(one: &EntryValue, other: &EntryValue) -> bool {
    (one.kind, one.special, &one.link_target) == (other.kind, other.special, &other.link_target)
}

impl Merging<'_, '_> {
    /// The entries of directories do not count, because they are merged separately.
    fn is_like(&self, present: &EntryValue, version: &Version) -> Result<bool, Unplanned> {
        let at = Name::of(&self.to);
        Ok(is_same_sort(present, &version.entry)
            && match is_directory(present) {
                true => has_no_conflicting_attributes(present, &version.entry),
                false => is_unchanged(self.plan, &at, present, version)?,
            })
    }

    /// Returns whether a user has settled a conflict: the entry is a copy of that in the branch, with another time.
    fn is_settled(
        &self,
        present: &EntryValue,
        before: Option<&Version>,
        after: &Version,
    ) -> Result<bool, Unplanned> {
        if let Some(before) = before
            && self.is_like(present, before)?
        {
            return Ok(false);
        }
        self.is_like(&with_time_of(present, &after.entry), after)
    }

    /// Such a name must be replaced even by an equal file. Otherwise it would get the changes of its other names.
    fn is_link_of_fork(
        &self,
        present: &EntryValue,
        before: Option<&Version>,
    ) -> Result<bool, Unplanned> {
        let linked = before.filter(|it| present.links > 1 && it.entry.inode == present.inode);
        linked.map_or(Ok(false), |before| self.is_like(present, before))
    }

    /// Adds no mutation if the change is skipped.
    fn run(&mut self, versions: &Versions) -> Result<(), Stop> {
        let present = self.to.entry.clone().map(|row| row.value);
        self.draft.done.inode = present.as_ref().map_or(0, |it| it.inode);
        let (before, after) = (versions.before.as_ref(), versions.after.as_ref());
        let Some((old, new)) = before.zip(after) else {
            return self.replace(present.as_ref(), before, after);
        };
        let is_same = old.entry.inode == new.entry.inode;
        let are_directories = is_directory(&old.entry) && is_directory(&new.entry);
        if are_directories && is_same && self.draft.done.inode != old.entry.inode {
            return self.move_directory(old);
        }
        match present {
            Some(present) if is_same || are_directories => {
                self.change(present, old, new, versions.is_written)
            }
            None if old.entry.kind == new.entry.kind => Err(UndoOutcome::Moved.into()),
            present => self.replace(present.as_ref(), before, after),
        }
    }

    /// FOLD-Q8: skips a change that a lock refuses. A refusal would end the merge at this step each time it is run.
    fn check_locks(&mut self) -> Result<(), Stop> {
        if !rules::is_locked(self.plan, &self.draft)? {
            return Ok(());
        }
        self.draft = RecordDraft::default();
        self.draft.done.inode = self.to.entry.as_ref().map_or(0, |row| row.value.inode);
        Err(UndoOutcome::Denied.into())
    }

    /// Gives an entry the bytes and the attributes that the branch has changed, and keeps the others.
    fn change(
        &mut self,
        present: EntryValue,
        old: &Version,
        new: &Version,
        is_written: bool,
    ) -> Result<(), Stop> {
        let is_other = is_directory(&present) && present.inode != old.entry.inode;
        if is_other || !is_same_sort(&present, &old.entry) {
            return Err(UndoOutcome::Changed.into());
        }
        let present = with_own_time(self.plan, 0, present)?;
        let (at, writes) = (&Name::of(&self.to), is_written && is_regular(&present));
        // The change is made in the same way as the opposite one would be undone.
        let opposite = Changed {
            old: &new.entry,
            new: &old.entry,
            writes,
            has_old_bytes: writes && has_bytes_of(self.plan, at, new)?,
            has_new_bytes: has_bytes_of(self.plan, at, old)?,
        };
        let wanted = opposite.reverted(&present);
        // A user has settled the conflict with a copy, which has the time of copying.
        if wanted == Err(UndoOutcome::Changed)
            && opposite.reverted(&with_time_of(&present, &new.entry)) == Err(UndoOutcome::Already)
            && has_bytes_of(self.plan, at, new)?
        {
            return Err(UndoOutcome::Already.into());
        }
        let wanted = wanted?;
        // The other names of another file must not get the change.
        if present.inode != old.entry.inode && present.links > 1 && (writes || wanted != present) {
            return Err(UndoOutcome::Changed.into());
        }
        let subject = Subject { at, old: new };
        if writes {
            return subject.write(self.plan, &mut self.draft, &present, &wanted);
        }
        if wanted == present {
            return Err(UndoOutcome::Already.into());
        }
        // The permissions that were chosen for one file must not open another one that has taken its name.
        if present.inode != old.entry.inode && !opposite.has_new_bytes {
            return Err(UndoOutcome::Changed.into());
        }
        subject.set_attributes(&mut self.draft, &present, &wanted);
        Ok(())
    }

    /// Removes the entry of the fork, adds that of the branch, or does both.
    fn replace(
        &mut self,
        present: Option<&EntryValue>,
        before: Option<&Version>,
        after: Option<&Version>,
    ) -> Result<(), Stop> {
        let is_merged = match (present, after) {
            (Some(present), _) if self.is_link_of_fork(present, before)? => false,
            (Some(present), Some(after)) => {
                self.is_like(present, after)? || self.is_settled(present, before, after)?
            }
            (present, after) => present.is_none() && after.is_none(),
        };
        if is_merged {
            return Err(UndoOutcome::Already.into());
        }
        if let Some(why) = self.to.stays() {
            let refusal = self.operation.refuse(Code::Invalid, why);
            return Err(Unplanned::Refused(refusal).into());
        }
        match (present, before) {
            (None, _) => place::check(self.plan, self.operation, &self.to)?,
            (Some(present), Some(before)) => self.remove(present, before)?,
            (Some(_), None) => return Err(UndoOutcome::NameTaken.into()),
        }
        self.draft.done.inode = 0;
        if let Some(old) = after {
            let (at, inode) = (&Name::of(&self.to), self.plan.ids.allocate());
            let subject = Subject { at, old };
            let made = subject.made(inode, old.entry.attr);
            subject.make(self.plan, &mut self.draft, made)?;
            self.draft.done.inode = inode;
        }
        let children = i32::from(after.is_some()) - i32::from(present.is_some());
        let now_ns = self.plan.context.now_ns;
        self.draft.touch(0, self.to.parent, now_ns, children);
        Ok(())
    }

    /// Removes an entry, if no change of the main tree is lost by that.
    fn remove(&mut self, present: &EntryValue, old: &Version) -> Result<(), Stop> {
        let is_other = is_directory(present) && present.inode != old.entry.inode;
        if is_other || !self.is_like(present, old)? {
            return Err(UndoOutcome::Changed.into());
        }
        let planning = self.plan.planning;
        if is_directory(present) && !planning.is_empty(0, present.inode)? {
            self.draft.done.entries = planning.children(0, present.inode)?;
            return Err(UndoOutcome::NotEmpty.into());
        }
        Ok(self.plan.unmake(&mut self.draft, &self.to, present)?)
    }

    /// Moves a directory that still has its place of the fork, or its interim name.
    fn move_directory(&mut self, old: &Version) -> Result<(), Stop> {
        let (planning, inode) = (self.plan.planning, old.entry.inode);
        let is_connected = walk::above(&planning, 0, inode)?.is_some();
        let from = planning.place(0, inode)?.filter(|it| {
            let stays = (it.parent, &it.name) == (old.at.parent, &old.at.name);
            is_connected && (stays || it.name == interim_name(inode))
        });
        let from = from.ok_or(UndoOutcome::Moved)?;
        if self.to.entry.is_some() {
            return Err(UndoOutcome::NameTaken.into());
        }
        let above = walk::above(&planning, 0, self.to.parent)?;
        if above.is_none_or(|above| above.contains(&inode)) {
            return Err(UndoOutcome::NotEmpty.into());
        }
        let (parent, now_ns) = (self.to.parent, self.plan.context.now_ns);
        place::check_name(self.plan, self.operation, &self.to).map_err(Unplanned::Refused)?;
        if parent != from.parent {
            place::check_entries(self.plan, self.operation, &self.to)?;
        }
        self.draft.push(Kind::Moved(v1::Moved {
            tree: 0,
            from_parent: from.parent,
            from_name: from.name,
            to_parent: parent,
            to_name: self.to.name.clone(),
            inode,
            kind: old.entry.kind,
        }));
        if parent == from.parent {
            self.draft.touch(0, parent, now_ns, 0);
        } else {
            self.draft.touch(0, from.parent, now_ns, -1);
            self.draft.touch(0, parent, now_ns, 1);
        }
        self.draft.done.inode = inode;
        Ok(())
    }
}
