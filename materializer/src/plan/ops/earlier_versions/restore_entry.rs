//! Makes one entry as it was at an earlier LSN (FOLD-U8).
use super::bring_back::Subject;
use super::{Stop, check_cluster, has_bytes_of, is_unchanged, need, parts, with_own_time};
use crate::permit::Who;
use crate::plan::draft::RecordDraft;
use crate::plan::ops::{Plan, condition, is_regular, kind_in_words, place, rules};
use crate::plan::{Planned, Unplanned};
use crate::read::{Name, Version};
use crate::state::values::EntryValue;
use crate::state::walk::{self, Located, Names, Operation};
use dfs_wire::pins::HISTORY_ATTRIBUTE;
use dfs_wire::v1::UndoOutcome;
use dfs_wire::{Code, v1};

/// The versions that a restore has read.
#[derive(Clone, Debug)]
pub(crate) struct Restored {
    pub(crate) old: Version,
    /// For a directory that is detached now: its version before the removal.
    pub(crate) removed: Option<Version>,
    /// The inode of another file in its place, if that had several names at the earlier LSN.
    pub(crate) once_linked: Option<u64>,
}

pub(crate) fn plan(
    plan: &mut Plan<'_>,
    op: &v1::RestoreEntry,
    if_lsn: Option<u64>,
    restored: &Restored,
) -> Result<Planned, Unplanned> {
    let (verb, path) = ("restore", &op.target());
    let operation = Operation { verb, path };
    check_cluster(plan, &format!("cannot restore {}", walk::show(path)))?;
    let located = plan.locate(operation)?;
    if let Some(if_lsn) = if_lsn {
        condition::check_at(plan, operation, &located, if_lsn)?;
    }
    let mut draft = RecordDraft::default();
    let planned = match &located.entry {
        _ if op.only_link => match link(plan, op, &located, restored) {
            Err(Stop::Skipped(_)) => Ok(()),
            linked => linked.map(|linked| draft = linked),
        },
        Some(present) => {
            let old = &restored.old.entry;
            let present = with_own_time(plan, located.tree, present.value.clone())?;
            let sort = |it: &EntryValue| (it.kind, it.special, it.link_target.clone());
            if sort(&present) != sort(old) {
                let why = format!("{} is in its place", kind_in_words(&present));
                return Err(operation.refuse(Code::Exists, why).into());
            }
            if present.links > 1 && present.inode != old.inode {
                let why = "another file with several names is in its place";
                return Err(operation.refuse(Code::Exists, why).into());
            }
            let subject = Subject {
                at: &Name::of(&located),
                old: &restored.old,
            };
            match replace(plan, &located, &present, restored) {
                Err(Stop::Skipped(_)) => change(plan, &mut draft, &subject, &present),
                replaced => replaced.map(|replaced| draft = replaced),
            }
        }
        None => {
            place::check(plan, operation, &located)?;
            add(plan, &mut draft, op, &located, restored)
        }
    };
    match planned {
        Ok(()) => {}
        Err(Stop::Unplanned(unplanned)) => return Err(unplanned),
        Err(Stop::Skipped(_)) => {
            let name = plan.context.caller.name();
            let why = format!("{name} may not make it, or may not give it its earlier attributes");
            let refusal = operation.refuse(Code::Denied, why);
            return Err(refusal
                .advice("Ask its owner or an administrator to do it")
                .into());
        }
    }
    if !draft.mutations.is_empty() {
        draft.readable_lsns.insert(restored.old.lsn);
        draft.done.entries = 1;
    }
    plan.finish(operation, draft)
}

/// Gives an existing entry the bytes and the attributes of the version.
fn change(
    plan: &mut Plan<'_>,
    draft: &mut RecordDraft,
    subject: &Subject<'_>,
    present: &EntryValue,
) -> Result<(), Stop> {
    let old = &subject.old.entry;
    let mut wanted = parts::with_attributes_of(present, old);
    if let Some(who) = Who::of(plan.context.caller)
        && present.inode != old.inode
    {
        wanted.attr = Some(who.attr_kept(present, old));
    }
    keep_history(plan, &present.xattrs, &mut wanted);
    let writes = is_regular(old) && !has_bytes_of(plan, subject.at, subject.old)?;
    if writes || wanted != *present {
        need(plan, |who| Ok(who.may_change(present, &wanted)))?;
    }
    draft.done.inode = present.inode;
    if writes {
        return subject.write(plan, draft, present, &wanted);
    }
    subject.set_attributes(draft, present, &wanted);
    Ok(())
}

/// Keeps the present policy for the history if the user may not change it. A refusal would leave out the whole directory.
fn keep_history(plan: &Plan<'_>, present: &[v1::Xattr], wanted: &mut EntryValue) {
    let (who, xattrs) = (Who::of(plan.context.caller), &mut wanted.xattrs);
    if who.is_some_and(|who| !who.may_set_history(present, xattrs)) {
        xattrs.retain(|it| it.name != HISTORY_ATTRIBUTE);
        xattrs.extend(
            present
                .iter()
                .find(|it| it.name == HISTORY_ATTRIBUTE)
                .cloned(),
        );
        xattrs.sort_by(|one, other| one.name.cmp(&other.name));
    }
}

/// Makes the entry under a name that is free.
fn add(
    plan: &mut Plan<'_>,
    draft: &mut RecordDraft,
    op: &v1::RestoreEntry,
    located: &Located,
    restored: &Restored,
) -> Result<(), Stop> {
    let (at, old) = (&Name::of(located), &restored.old);
    let revived = match same_inode(plan, restored)?.filter(|_| op.from == op.to) {
        Some(old) => Subject { at, old }.revive(plan, draft),
        None => Err(UndoOutcome::Moved.into()),
    };
    draft.done.inode = match revived {
        Ok(()) => old.entry.inode,
        Err(Stop::Skipped(_)) => add_new(plan, draft, &Subject { at, old })?,
        Err(stop) => return Err(stop),
    };
    draft.touch(at.tree, at.parent, plan.context.now_ns, 1);
    Ok(())
}

/// Makes the entry with a new inode, so that the present file stays unchanged for its earlier names.
fn replace(
    plan: &mut Plan<'_>,
    located: &Located,
    present: &EntryValue,
    restored: &Restored,
) -> Result<RecordDraft, Stop> {
    if restored.once_linked != Some(present.inode) {
        return Err(UndoOutcome::Moved.into());
    }
    let (at, old) = (&Name::of(located), &restored.old);
    let mut draft = without_present(plan, located)?;
    draft.done.inode = add_new(plan, &mut draft, &Subject { at, old })?;
    finish_replacing(plan, at, draft)
}

/// Begins a record that replaces the entry at a name.
fn without_present(plan: &Plan<'_>, located: &Located) -> Result<RecordDraft, Stop> {
    let present = &located.entry.as_ref().ok_or(UndoOutcome::Moved)?.value;
    need(plan, |who| {
        who.may_name(&plan.planning, &Name::of(located), present)
    })?;
    let mut draft = RecordDraft::default();
    plan.unmake(&mut draft, located, present)?;
    Ok(draft)
}

fn finish_replacing(
    plan: &Plan<'_>,
    at: &Name,
    mut draft: RecordDraft,
) -> Result<RecordDraft, Stop> {
    draft.touch(at.tree, at.parent, plan.context.now_ns, 0);
    match rules::is_locked(plan, &draft)? {
        true => Err(UndoOutcome::Denied.into()),
        false => Ok(draft),
    }
}

/// Replaces another file by the earlier inode. This is one record, so that no refusal can leave the name missing.
fn link(
    plan: &mut Plan<'_>,
    op: &v1::RestoreEntry,
    located: &Located,
    restored: &Restored,
) -> Result<RecordDraft, Stop> {
    let (at, old) = (&Name::of(located), &restored.old);
    let present = &located.entry.as_ref().ok_or(UndoOutcome::Moved)?.value;
    let was_linked = old.entry.links > 1 && old.entry.kind() != v1::Kind::Directory;
    let is_other = present.inode != old.entry.inode && present.kind == old.entry.kind;
    if op.from != op.to || !was_linked || !is_other || same_inode(plan, restored)?.is_none() {
        return Err(UndoOutcome::Changed.into());
    }
    let mut draft = without_present(plan, located)?;
    Subject { at, old }.revive(plan, &mut draft)?;
    draft.done.inode = old.entry.inode;
    finish_replacing(plan, at, draft)
}

/// Returns the version to bring back with its inode, if the state alone proves that this makes no second entry with
/// the same inode (FOLD-U5). A file that still exists under another name must not have changed.
fn same_inode<'a>(plan: &Plan<'_>, restored: &'a Restored) -> Result<Option<&'a Version>, Stop> {
    let old = &restored.old.entry;
    if old.links <= 1 {
        return Ok(restored.removed.as_ref());
    }
    let own = Name::of_inode(restored.old.at.tree, old.inode);
    let fits = match plan.planning.entry(own.tree, own.parent, &[])? {
        Some(live) => is_unchanged(plan, &own, &live.value, &restored.old)?,
        None => true,
    };
    Ok(fits.then_some(&restored.old))
}

/// Returns the new inode.
fn add_new(
    plan: &mut Plan<'_>,
    draft: &mut RecordDraft,
    subject: &Subject<'_>,
) -> Result<u64, Stop> {
    let (at, mut old) = (subject.at, subject.old.clone());
    keep_history(plan, &[], &mut old.entry);
    let (subject, mut entry) = (Subject { at, old: &old }, old.entry.clone());
    if let Some(who) = Who::of(plan.context.caller)
        && let Some(directory) = walk::entry_of(&plan.planning, at.tree, at.parent)?
    {
        entry.attr = Some(who.attr_of_copy(&directory.value, &entry));
    }
    need(plan, |who| {
        Ok(who.may_revive(&entry) && who.may_name(&plan.planning, at, &entry)?)
    })?;
    let inode = plan.ids.allocate();
    subject.make(plan, draft, subject.made(inode, entry.attr))?;
    Ok(inode)
}
