//! Moves an entry to another place, and replaces an existing entry if POSIX allows it.
use super::{Plan, kind_in_words, path_of, place, stream_version};
use crate::plan::draft::RecordDraft;
use crate::plan::{Planned, Unplanned};
use crate::state::values::EntryValue;
use crate::state::walk::{self, Located, Operation};
use dfs_wire::v1::mutation::Kind;
use dfs_wire::{Code, v1};

pub(crate) fn plan(plan: &mut Plan<'_>, op: &v1::Rename) -> Result<Planned, Unplanned> {
    let (from_path, to_path) = (path_of(&op.from), path_of(&op.to));
    let from_operation = Operation {
        verb: "move",
        path: &from_path,
    };
    let operation = Operation {
        verb: "move to",
        path: &to_path,
    };
    super::branch::check_same_tree(&from_path, operation)?;
    let from = plan.locate(from_operation)?;
    if let Some(why) = from.stays() {
        return Err(from_operation.refuse(Code::Invalid, why).into());
    }
    let Some(entry) = from.entry.as_ref().map(|entry| entry.value.clone()) else {
        return Err(from_operation.not_found().into());
    };
    let to = plan.locate(operation)?;
    let mut draft = RecordDraft::default();
    draft.done.inode = entry.inode;
    if is_same(&to, &entry) {
        // POSIX requires that nothing changes, and the slot records a success. But if the client forbids replacing,
        // it gets a refusal.
        if op.no_replace {
            return Err(operation
                .refuse(Code::Exists, "both are the same entry")
                .into());
        }
        return plan.finish(operation, draft);
    }
    if let Some(why) = to.stays() {
        return Err(operation.refuse(Code::Exists, why).into());
    }
    check_cycle(plan, operation, &to, &entry)?;
    let replaced = to.entry.as_ref().map(|replaced| &replaced.value);
    if let Some(replaced) = replaced {
        check_replaced(plan, operation, op, &entry, &to, replaced)?;
        plan.unmake(&mut draft, &to, replaced)?;
    } else {
        place::check_name(plan, operation, &to)?;
        if to.parent != from.parent {
            place::check_entries(plan, operation, &to)?;
        }
    }
    add_move(plan, &mut draft, &entry, &from, &to)?;
    plan.finish(operation, draft)
}

/// Adds the move of an entry. The draft must already remove the entry at `to`, if there is one.
pub(super) fn add_move(
    plan: &Plan<'_>,
    draft: &mut RecordDraft,
    entry: &EntryValue,
    from: &Located,
    to: &Located,
) -> Result<(), Unplanned> {
    draft.exempt.moves_versions = stream_version::is_kept(plan, entry, from, to)?;
    draft.push(Kind::Moved(moved(from, to, entry)));
    touch_parents(plan, draft, from, to, to.entry.is_some());
    Ok(())
}

/// Returns whether this is the same place, or another name of the same inode.
fn is_same(to: &Located, entry: &EntryValue) -> bool {
    to.entry
        .as_ref()
        .is_some_and(|there| there.value.inode == entry.inode)
}

fn moved(from: &Located, to: &Located, entry: &EntryValue) -> v1::Moved {
    v1::Moved {
        tree: from.tree,
        from_parent: from.parent,
        from_name: from.name.clone(),
        to_parent: to.parent,
        to_name: to.name.clone(),
        inode: entry.inode,
        kind: entry.kind,
    }
}

/// FOLD-L4: ensures that a directory does not end up below itself, either in folded state or in the plans in flight.
pub(crate) fn check_cycle(
    plan: &Plan<'_>,
    operation: Operation<'_>,
    to: &Located,
    entry: &EntryValue,
) -> Result<(), Unplanned> {
    if entry.kind() != v1::Kind::Directory {
        return Ok(());
    }
    let Some(above) = walk::above(&plan.planning, to.tree, to.parent)? else {
        return Err(operation.not_found().into());
    };
    if above.contains(&entry.inode) {
        let why = "a directory cannot be moved into itself";
        let advice = "Choose a target outside of this directory";
        return Err(operation.refuse(Code::WrongKind, why).advice(advice).into());
    }
    Ok(())
}

fn check_replaced(
    plan: &Plan<'_>,
    operation: Operation<'_>,
    op: &v1::Rename,
    entry: &EntryValue,
    to: &Located,
    replaced: &EntryValue,
) -> Result<(), Unplanned> {
    let words = kind_in_words(replaced);
    if op.no_replace {
        return Err(operation
            .refuse(Code::Exists, format!("it already exists, and is {words}"))
            .into());
    }
    let directory = v1::Kind::Directory;
    if (entry.kind() == directory) != (replaced.kind() == directory) {
        let why = format!("{} cannot replace {words}", kind_in_words(entry));
        let refusal = operation.refuse(Code::WrongKind, why);
        return Err(refusal.found(replaced.kind()).into());
    }
    if replaced.kind() == directory && !plan.planning.is_empty(to.tree, replaced.inode)? {
        return Err(operation
            .refuse(Code::NotEmpty, "it is a directory that is not empty")
            .into());
    }
    Ok(())
}

fn touch_parents(
    plan: &Plan<'_>,
    draft: &mut RecordDraft,
    from: &Located,
    to: &Located,
    replaced: bool,
) {
    let now_ns = plan.context.now_ns;
    let gained = if replaced { 0 } else { 1 };
    if from.parent == to.parent {
        return draft.touch(from.tree, from.parent, now_ns, gained - 1);
    }
    draft.touch(from.tree, from.parent, now_ns, -1);
    draft.touch(to.tree, to.parent, now_ns, gained);
}
