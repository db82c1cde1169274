//! Plans the changes that bring back earlier states. A task has read these states before (FOLD-P5).
use super::ops::earlier_versions;
use super::ops::earlier_versions::merge_entry::{self, Versions};
use super::ops::earlier_versions::restore_entry::{self, Restored};
use super::{Context, CopySource, Ids, Planned, Planning, Unplanned, ops};
use crate::permit::{self, Who};
use crate::read::{self, At, Inverse, Name, UndoStep, Version, Window};
use crate::state::walk::{self, Names, Operation};
use crate::view::Snapshot;
use dfs_rpc::caller::Caller;
use dfs_wire::v1::mutate::Op;
use dfs_wire::{Refusal, v1};

/// The earlier versions that a change needs.
#[derive(Clone, Debug)]
pub(crate) enum Earlier {
    Copy(Box<CopySource>),
    Undo(Vec<UndoStep>),
    Restore(Box<Restored>),
    Merge(Box<Versions>),
}

impl Earlier {
    /// Reads the first steps of an undo. `window` ends with the record of the first one.
    pub(crate) fn of_undo(
        snapshot: &Snapshot,
        window: &Window,
        op: &v1::Undo,
        caller: &Caller,
    ) -> Result<Earlier, Refusal> {
        let mut steps = read::undo_steps(snapshot, window, &op.steps)?;
        let Some(who) = Who::of(caller) else {
            return Ok(Earlier::Undo(steps));
        };
        for step in &mut steps {
            let shows_data = match &step.inverse {
                Inverse::Revert { old, new, writes } => {
                    *writes || old.entry.xattrs != new.entry.xattrs
                }
                _ => false,
            };
            let is_of_other = matches!(step.inverse, Inverse::Revive { .. })
                && !window.is_of_user(step.lsn, caller.name());
            if let Some(old) = step.inverse.old()
                && (!who.may_use_past(snapshot, old, shows_data)?
                    || (is_of_other && !who.may_bring_back(&old.entry)))
            {
                step.inverse = Inverse::Denied;
            }
        }
        Ok(Earlier::Undo(steps))
    }

    /// Reads the source of a restore. The caller has checked that the user may read it (FOLD-M5).
    pub(crate) fn of_restore(
        at: At<'_>,
        op: &v1::RestoreEntry,
        caller: &Caller,
    ) -> Result<Earlier, Refusal> {
        let (old, head) = (Version::of_path(at, &op.source())?, At::head(at.snapshot));
        // The plan refuses a target that has no directory.
        let (verb, path) = ("restore", &op.target());
        let target = walk::locate(&head, Operation { verb, path }).ok();
        let target = target.filter(|it| it.entry.is_some() && !op.only_link);
        let own = || Name::of_inode(path.tree, old.entry.inode);
        let present = target.as_ref().map_or_else(own, Name::of);
        let mut once_linked = None;
        if let Some(other) = target.and_then(|it| it.entry).map(|it| it.value)
            && op.from == op.to
            && other.inode != old.entry.inode
            && other.kind() != v1::Kind::Directory
            && let Some(then) = at.entry(path.tree, other.inode, &[])?
        {
            once_linked = (then.value.links > 1).then_some(other.inode);
        }
        // A restore can always write the bytes again, so it does not rely on the checksum of moved patches.
        let mut old = old.compared_exactly_with(head, &present)?;
        if op.from != op.to {
            // They would delete the rescued objects again.
            old.entry
                .xattrs
                .retain(|it| it.name != dfs_wire::objects::LIFECYCLE);
        }
        let mut removed = old.before_removal(at.snapshot)?;
        if let (Some(who), Some(last)) = (Who::of(caller), &removed)
            && !(who.may_bring_back(&last.entry) && who.may_use_past(at.snapshot, last, false)?)
        {
            removed = None;
        }
        Ok(Earlier::Restore(Box::new(Restored {
            old,
            removed,
            once_linked,
        })))
    }

    /// Reads the versions that a merge compares with the present (FOLD-J6).
    pub(crate) fn of_merge(
        at: At<'_>,
        op: &v1::MergeEntry,
        caller: &Caller,
    ) -> Result<Earlier, Refusal> {
        caller.require(v1::UserRole::Administer, "merge a branch")?;
        let fork = read::fork_of(at, "merge", op.tree)?;
        let (head, to) = (At::head(at.snapshot), op.to.clone().unwrap_or_default());
        let (verb, path) = ("merge into", &to.path_in(0));
        // The plan finds out why a place is missing.
        let present = walk::locate(&head, Operation { verb, path }).ok();
        let read = |state: At<'_>, path: v1::Path| -> Result<Version, Refusal> {
            let version = Version::of_path(state, &path)?;
            match &present {
                Some(present) => version.compared_with(head, &Name::of(present)),
                None => Ok(version),
            }
        };
        let before = op.before.as_ref().map(|it| read(fork, it.path_in(0)));
        let after = op.after.as_ref().map(|it| read(at, it.path_in(op.tree)));
        let before = before.transpose()?;
        let after = match (after.transpose()?, &present) {
            (Some(after), Some(present)) => {
                Some(after.compared_with_copy(head, &Name::of(present))?)
            }
            (after, _) => after,
        };
        let is_written = match (&before, &after) {
            (Some(before), Some(after)) => !before.has_bytes_in(at, &after.at)?,
            _ => false,
        };
        Ok(Earlier::Merge(Box::new(Versions {
            before,
            after,
            is_written,
        })))
    }

    pub(crate) fn plan(
        &self,
        planning: Planning<'_>,
        request: &v1::Mutate,
        context: &Context<'_>,
        ids: &mut Ids,
    ) -> Result<Planned, Unplanned> {
        if let Earlier::Copy(source) = self {
            return super::mutate(planning, request, Some(source), context, ids);
        }
        let permitted = permit::change(planning, request, None, context)?;
        let plan = &mut ops::Plan {
            planning,
            context,
            ids,
            permitted: permitted.as_ref(),
            mode_not_chosen: false,
            has_default_owner: false,
            operation_id: request.operation,
            stream: request.stream.as_deref(),
        };
        match (self, &request.op) {
            (Earlier::Undo(steps), _) => earlier_versions::plan_undo(plan, steps),
            (Earlier::Restore(restored), Some(Op::RestoreEntry(op))) => {
                restore_entry::plan(plan, op, request.if_lsn, restored)
            }
            (Earlier::Merge(versions), Some(Op::MergeEntry(op))) => {
                merge_entry::plan(plan, op, versions)
            }
            _ => ops::plan(plan, request, None),
        }
    }
}
