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
        _ if op.only_link => {
            if op.from == op.to {
                draft = link(plan, &located, restored)?.unwrap_or_default();
            }
            Ok(())
        }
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
            match replace(plan, &located, restored)? {
                Some(replaced) => {
                    draft = replaced;
                    Ok(())
                }
                None => change(plan, &mut draft, &subject, &present),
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

/// Makes the entry with a new inode, if the present file must stay unchanged for its earlier names.
fn replace(
    plan: &mut Plan<'_>,
    located: &Located,
    restored: &Restored,
) -> Result<Option<RecordDraft>, Unplanned> {
    let is_needed = |it: &&EntryValue| restored.once_linked == Some(it.inode);
    let Some(present) = located.entry.as_ref().map(|it| &it.value).filter(is_needed) else {
        return Ok(None);
    };
    let (at, old) = (&Name::of(located), &restored.old);
    replacing(plan, located, present, |plan, draft| {
        add_new(plan, draft, &Subject { at, old })
    })
}

/// Replaces another file by the earlier inode, if that had several names.
fn link(
    plan: &mut Plan<'_>,
    located: &Located,
    restored: &Restored,
) -> Result<Option<RecordDraft>, Unplanned> {
    let earlier = &restored.old.entry;
    let was_linked = earlier.links > 1 && earlier.kind() != v1::Kind::Directory;
    let fits =
        |it: &&EntryValue| was_linked && it.inode != earlier.inode && it.kind == earlier.kind;
    let Some(present) = located.entry.as_ref().map(|it| &it.value).filter(fits) else {
        return Ok(None);
    };
    let at = &Name::of(located);
    replacing(plan, located, present, |plan, draft| {
        let old = same_inode(plan, restored)?.ok_or(UndoOutcome::Changed)?;
        Subject { at, old }.revive(plan, draft)?;
        Ok(earlier.inode)
    })
}

/// Replaces the present entry by the inode that `make` adds. This is one record, so that no refusal can leave the name
/// missing. Returns `None` if a step is not possible or not allowed.
fn replacing(
    plan: &mut Plan<'_>,
    located: &Located,
    present: &EntryValue,
    make: impl FnOnce(&mut Plan<'_>, &mut RecordDraft) -> Result<u64, Stop>,
) -> Result<Option<RecordDraft>, Unplanned> {
    let (at, mut draft) = (Name::of(located), RecordDraft::default());
    let made = need(plan, |who| who.may_name(&plan.planning, &at, present)).and_then(|()| {
        plan.unmake(&mut draft, located, present)?;
        make(plan, &mut draft)
    });
    draft.done.inode = match made {
        Ok(inode) => inode,
        Err(Stop::Skipped(_)) => return Ok(None),
        Err(Stop::Unplanned(unplanned)) => return Err(unplanned),
    };
    draft.touch(at.tree, at.parent, plan.context.now_ns, 0);
    Ok((!rules::is_locked(plan, &draft)?).then_some(draft))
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
