//! Gives entries versions that were read earlier: for an undo, a restore, or the merge of a branch.
//!
//! This file checks the steps of an undo against the present state, and plans their inverses in one record (FOLD-U3).
//!
//! - `batch.rs`: decides which steps may share a record
//! - `parts.rs`: compares and merges versions of an entry
//! - `bring_back.rs`: the mutations that give an entry an earlier version
//! - `restore_entry.rs`: does the same for one entry of a restore
//! - `merge_entry.rs`: gives an entry the version that it has in a branch
mod batch;
mod bring_back;
pub(crate) mod merge_entry;
mod parts;
pub(crate) mod restore_entry;

use super::{Plan, rules, safe_mode};
use crate::control::placing;
use crate::permit::Who;
use crate::plan::carry;
use crate::plan::draft::RecordDraft;
use crate::plan::{Planned, Unplanned};
use crate::read::{Inverse, Name, UndoStep, Version};
use crate::state::totals::lock_in;
use crate::state::values::{DirectoryValue, EntryValue};
use crate::state::walk::{self, Names};
use crate::state::{keys, rows, undone};
use crate::view::{Keyspace, ViewError};
use batch::Batch;
use bring_back::Subject;
use dfs_wire::format::UNDO;
use dfs_wire::v1::mutation::Kind;
use dfs_wire::v1::{self, UndoOutcome};
use dfs_wire::{Code, Refusal};
use parts::Changed;

/// The reason why a step has no mutations.
enum Stop {
    Skipped(UndoOutcome),
    Unplanned(Unplanned),
}

impl From<UndoOutcome> for Stop {
    fn from(outcome: UndoOutcome) -> Stop {
        Stop::Skipped(outcome)
    }
}

impl From<Unplanned> for Stop {
    fn from(unplanned: Unplanned) -> Stop {
        Stop::Unplanned(unplanned)
    }
}

impl From<ViewError> for Stop {
    fn from(error: ViewError) -> Stop {
        Stop::Unplanned(error.into())
    }
}

/// Plans the first steps, as far as they have the same outcome and may share a record.
pub(crate) fn plan_undo(plan: &mut Plan<'_>, steps: &[UndoStep]) -> Result<Planned, Unplanned> {
    const WHAT: &str = "cannot undo changes";
    check_cluster(plan, WHAT)?;
    let (mut batch, mut first, mut count) = (Batch::default(), None, 0);
    let (carries, mut bytes) = (carry::is_due(plan.planning)?, 0);
    for (place, step) in steps.iter().enumerate() {
        if !batch.admits(step) || bytes >= carry::BATCH_BYTES {
            break;
        }
        if carries {
            borrow_entries(plan, &steps[place..])?;
        }
        let mut inverting = Inverting {
            plan: &mut *plan,
            batch: &batch,
            step,
            draft: RecordDraft::default(),
        };
        let outcome = match inverting.run().and_then(|()| inverting.check_locks()) {
            Ok(()) => UndoOutcome::Undone,
            Err(Stop::Skipped(outcome)) => outcome,
            Err(Stop::Unplanned(unplanned)) if count == 0 => return Err(unplanned),
            Err(Stop::Unplanned(_)) => break,
        };
        let draft = inverting.draft;
        if *first.get_or_insert(outcome) != outcome {
            break;
        }
        if outcome == UndoOutcome::Undone {
            if carries {
                bytes += carry::bytes(plan.planning, &draft.mutations)?;
            }
            batch.add(step, draft);
        }
        count += 1;
    }
    let mut draft = batch.into_draft();
    draft.done = v1::Done {
        entries: count,
        undo_outcome: first.unwrap_or_default() as i32,
        ..v1::Done::default()
    };
    plan.finish_as(WHAT, draft)
}

/// FOLD-D4: if the first step lacks an entry, the same fetch also brings those of the following steps.
fn borrow_entries(plan: &Plan<'_>, steps: &[UndoStep]) -> Result<(), ViewError> {
    /// Even the largest entries of this many steps fit into the memory for borrowed entries.
    const STEPS_AHEAD: usize = 96;
    let look_up = |at: &Name| {
        let key = keys::entry(at.tree, at.parent, &at.name);
        plan.planning.folded.get(Keyspace::Head, &key).map(drop)
    };
    let names = |count| steps.iter().take(count).flat_map(|it| it.inverse.names());
    let first = names(1).try_for_each(look_up);
    first.inspect_err(|_| names(STEPS_AHEAD).for_each(|at| drop(look_up(at))))
}

fn check_cluster(plan: &Plan<'_>, what: &str) -> Result<(), Unplanned> {
    placing::require_format(what, UNDO, plan.planning.format()?)?;
    let checked = safe_mode::check_place(plan.context.settings);
    Ok(checked.map_err(|refusal| refusal.naming(what))?)
}

/// Skips the step unless the rule allows it, or permissions do not limit the caller.
fn need(
    plan: &Plan<'_>,
    rule: impl FnOnce(Who<'_>) -> Result<bool, Unplanned>,
) -> Result<(), Stop> {
    match Who::of(plan.context.caller).map_or(Ok(true), rule)? {
        true => Ok(()),
        false => Err(UndoOutcome::Denied.into()),
    }
}

/// Gives a directory the mtime of its own row. Plans in flight do not count, because a directory may change all the
/// time (FOLD-P1).
fn with_own_time(
    plan: &Plan<'_>,
    tree: u64,
    mut entry: EntryValue,
) -> Result<EntryValue, ViewError> {
    if entry.kind() == v1::Kind::Directory {
        let (folded, key) = (plan.planning.folded, keys::own(tree, entry.inode));
        if let Some(own) = rows::current::<DirectoryValue>(folded, Keyspace::Head, &key)? {
            entry.attr.get_or_insert_default().mtime_ns = own.value.mtime_ns;
        }
    }
    Ok(entry)
}

/// Returns whether the entry at a name has the bytes of a version. Refuses if it was changed while a task compared its
/// chunk rows; the client then retries.
fn has_bytes_of(plan: &Plan<'_>, at: &Name, version: &Version) -> Result<bool, Unplanned> {
    let Some(present) = plan.planning.entry(at.tree, at.parent, &at.name)? else {
        return Ok(false);
    };
    let why = "it was changed while it was compared with an earlier version";
    let busy = || Unplanned::Refused(Refusal::new(Code::Busy, "the file", why));
    version.has_bytes_of(at.tree, &present).ok_or_else(busy)
}

/// Returns whether nothing has changed since a version that could be a conflict. `present` is the entry at the name.
fn is_unchanged(
    plan: &Plan<'_>,
    at: &Name,
    present: &EntryValue,
    version: &Version,
) -> Result<bool, Unplanned> {
    Ok(
        parts::has_no_conflicting_attributes(present, &version.entry)
            && has_bytes_of(plan, at, version)?,
    )
}

/// The state of planning a single step of an undo.
struct Inverting<'a, 'p> {
    plan: &'a mut Plan<'p>,
    /// The steps before it in the record.
    batch: &'a Batch,
    step: &'a UndoStep,
    draft: RecordDraft,
}

impl Inverting<'_, '_> {
    fn run(&mut self) -> Result<(), Stop> {
        let step = self.step;
        if step.tree != 0 && self.plan.planning.branch(step.tree)?.is_none() {
            return Err(UndoOutcome::NoDirectory.into());
        }
        if undone::is_undone(self.plan.planning.folded, step.lsn, step.inode)? {
            return Err(UndoOutcome::Already.into());
        }
        for at in step.inverse.names() {
            self.reach(at)?;
        }
        match &step.inverse {
            Inverse::Nothing => Ok(()),
            Inverse::Denied => Err(UndoOutcome::Denied.into()),
            Inverse::Forgotten => Err(UndoOutcome::Collected.into()),
            Inverse::Remove {
                made,
                with_entries,
                source,
            } => self.remove(made, source.as_ref(), *with_entries),
            Inverse::Revive { at, old } => self.revive(at, old),
            Inverse::Move { from, to, .. } => self.move_back(from, to),
            Inverse::Exchange {
                from,
                to,
                other_inode,
            } => self.exchange(from, to, *other_inode),
            Inverse::Revert { old, new, writes } => self.revert(old, new, *writes),
        }
    }

    /// FOLD-Q8: skips a step that would change a locked object.
    fn check_locks(&self) -> Result<(), Stop> {
        match rules::is_locked(self.plan, &self.draft)? {
            true => Err(UndoOutcome::Denied.into()),
            false => Ok(()),
        }
    }

    /// FOLD-P0b, FOLD-M1: checks the way to a name, unless an earlier step of the record has done so.
    fn reach(&self, at: &Name) -> Result<(), Stop> {
        if self.batch.has_reached(at) {
            return Ok(());
        }
        let planning = &self.plan.planning;
        if !at.name.is_empty() && walk::above(planning, self.step.tree, at.parent)?.is_none() {
            return Err(UndoOutcome::NoDirectory.into());
        }
        need(self.plan, |who| who.may_reach(planning, at))
    }

    /// Returns the entry that has a name after the earlier steps of the record.
    fn standing(&self, at: &Name) -> Result<Option<EntryValue>, Stop> {
        if self.batch.has_freed(at) {
            return Ok(None);
        }
        let row = self
            .plan
            .planning
            .entry(self.step.tree, at.parent, &at.name)?;
        Ok(row.map(|row| row.value))
    }

    /// Returns the entry of the step, which must still have this name.
    fn own(&self, at: &Name) -> Result<EntryValue, Stop> {
        let entry = self.standing(at)?.filter(|it| it.inode == self.step.inode);
        entry.ok_or(Stop::Skipped(UndoOutcome::Moved))
    }

    fn has_own(&self, at: &Name) -> Result<bool, Stop> {
        let entry = self.standing(at)?;
        Ok(entry.is_some_and(|it| it.inode == self.step.inode))
    }

    fn touch(&mut self, inode: u64, children: i32) {
        let mut times = self.step.times.iter();
        self.draft.push(Kind::ParentTouched(v1::ParentTouched {
            tree: self.step.tree,
            inode,
            mtime_ns: self.plan.context.now_ns,
            children,
            rewind: times.find(|it| it.0 == inode).map(|it| it.1),
        }));
    }

    fn remove(
        &mut self,
        made: &Version,
        source: Option<&Name>,
        with_entries: bool,
    ) -> Result<(), Stop> {
        let (at, planning) = (&made.at, self.plan.planning);
        let present = self.own(at)?;
        need(self.plan, |who| who.may_name(&planning, at, &present))?;
        // A further name can be removed if the file has another one. Names below removed directories count too
        // (FOLD-B5), so a file that has changed needs a name that is known to have a path.
        let is_further = made.entry.links > 1;
        let has_path = match source {
            Some(source) if self.has_own(source)? => {
                walk::above(&planning, source.tree, source.parent)?.is_some()
            }
            _ => false,
        };
        let loses_nothing = (!is_further || present.links > 1)
            && (has_path || is_unchanged(self.plan, at, &present, made)?);
        if !loses_nothing {
            return Err(UndoOutcome::Changed.into());
        }
        if with_entries {
            need(self.plan, |who| who.may_empty(planning, &present))?;
        } else if present.kind() == v1::Kind::Directory
            && !planning.is_empty(self.step.tree, present.inode)?
        {
            return Err(UndoOutcome::NotEmpty.into());
        }
        self.plan.unmake(&mut self.draft, &at.located(), &present)?;
        self.touch(at.parent, -1);
        Ok(())
    }

    fn revive(&mut self, at: &Name, old: &Version) -> Result<(), Stop> {
        match self.standing(at)? {
            Some(it) if it.inode == self.step.inode => return Err(UndoOutcome::Already.into()),
            Some(_) => return Err(UndoOutcome::NameTaken.into()),
            None => {}
        }
        // The step removed the last name. If the file is back under another one, it may be in another version.
        let own = Name::of_inode(self.step.tree, self.step.inode);
        if old.entry.kind() != v1::Kind::Directory
            && old.entry.links <= 1
            && let Some(live) = self.standing(&own)?
            && !live.is_unnamed
            && !is_unchanged(self.plan, &own, &live, old)?
        {
            return Err(UndoOutcome::Changed.into());
        }
        Subject { at, old }.revive(self.plan, &mut self.draft)?;
        self.touch(at.parent, 1);
        Ok(())
    }

    /// Checks that an entry may leave one name for another one, and does not end up below itself (FOLD-L4).
    fn check_move(&self, entry: &EntryValue, from: &Name, to: &Name) -> Result<(), Stop> {
        let (planning, stays) = (&self.plan.planning, from.parent == to.parent);
        need(self.plan, |who| {
            Ok(who.may_name(planning, from, entry)?
                && who.may_name(planning, to, entry)?
                && (stays || who.may_move(entry)))
        })?;
        if entry.kind() == v1::Kind::Directory
            && walk::above(planning, self.step.tree, to.parent)?
                .is_none_or(|it| it.contains(&entry.inode))
        {
            return Err(UndoOutcome::NoDirectory.into());
        }
        Ok(())
    }

    fn move_back(&mut self, from: &Name, to: &Name) -> Result<(), Stop> {
        if self.has_own(to)? && !self.has_own(from)? {
            return Err(UndoOutcome::Already.into());
        }
        let present = self.own(from)?;
        if self.standing(to)?.is_some() {
            return Err(UndoOutcome::NameTaken.into());
        }
        self.check_move(&present, from, to)?;
        self.draft.push(Kind::Moved(v1::Moved {
            tree: self.step.tree,
            from_parent: from.parent,
            from_name: from.name.clone(),
            to_parent: to.parent,
            to_name: to.name.clone(),
            inode: present.inode,
            kind: present.kind,
        }));
        if from.parent == to.parent {
            self.touch(from.parent, 0);
        } else {
            self.touch(from.parent, -1);
            self.touch(to.parent, 1);
        }
        Ok(())
    }

    fn exchange(&mut self, from: &Name, to: &Name, other_inode: u64) -> Result<(), Stop> {
        if self.has_own(to)? && !self.has_own(from)? {
            return Err(UndoOutcome::Already.into());
        }
        let present = self.own(from)?;
        let other = self.standing(to)?.filter(|it| it.inode == other_inode);
        let other = other.ok_or(Stop::Skipped(UndoOutcome::Moved))?;
        self.check_move(&present, from, to)?;
        self.check_move(&other, to, from)?;
        self.draft.push(Kind::Exchanged(v1::Exchanged {
            tree: self.step.tree,
            first_parent: from.parent,
            first_name: from.name.clone(),
            second_parent: to.parent,
            second_name: to.name.clone(),
            first_inode: present.inode,
            first_kind: present.kind,
            second_inode: other.inode,
            second_kind: other.kind,
        }));
        self.touch(from.parent, 0);
        if to.parent != from.parent {
            self.touch(to.parent, 0);
        }
        Ok(())
    }

    fn revert(&mut self, old: &Version, new: &Version, writes: bool) -> Result<(), Stop> {
        let present = with_own_time(self.plan, old.at.tree, self.own(&old.at)?)?;
        let changed = Changed {
            old: &old.entry,
            new: &new.entry,
            writes,
            has_old_bytes: writes && has_bytes_of(self.plan, &old.at, old)?,
            has_new_bytes: has_bytes_of(self.plan, &old.at, new)?,
        };
        let wanted = changed.reverted(&present)?;
        if !writes && wanted == present {
            return Ok(());
        }
        // FOLD-Q7: the version would stay without the lock that this step has ended.
        let lock = lock_in(&wanted.xattrs)
            .filter(|it| it.has_legal_hold || it.until_us > self.plan.context.expiry_us);
        if !writes && lock.is_some() && lock != lock_in(&present.xattrs) {
            return Err(UndoOutcome::Denied.into());
        }
        need(self.plan, |who| Ok(who.may_change(&present, &wanted)))?;
        let subject = Subject { at: &old.at, old };
        subject.write(self.plan, &mut self.draft, &present, &wanted)
    }
}
