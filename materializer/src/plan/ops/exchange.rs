//! Exchanges the places of two entries in one step, as `renameat2` does with RENAME_EXCHANGE.
use super::rename::check_cycle;
use super::{Plan, path_of};
use crate::plan::draft::RecordDraft;
use crate::plan::{Planned, Unplanned};
use crate::state::values::EntryValue;
use crate::state::walk::{Located, Operation};
use dfs_wire::v1::mutation::Kind;
use dfs_wire::{Code, v1};

pub(crate) fn plan(plan: &mut Plan<'_>, op: &v1::Exchange) -> Result<Planned, Unplanned> {
    let (first_path, second_path) = (path_of(&op.first), path_of(&op.second));
    let first_errand = Operation {
        verb: "exchange",
        path: &first_path,
    };
    let operation = Operation {
        verb: "exchange with",
        path: &second_path,
    };
    plan.check_posix(first_errand)?;
    super::branch::check_same_tree(&first_path, operation)?;
    let (first, first_entry) = standing(plan, first_errand)?;
    let (second, second_entry) = standing(plan, operation)?;
    let mut draft = RecordDraft::default();
    draft.done.inode = first_entry.inode;
    if first_entry.inode == second_entry.inode {
        // If both are the same entry, or two names of one inode, nothing changes. A rename behaves in the same way.
        return plan.finish(operation, draft);
    }
    check_cycle(plan, operation, &second, &first_entry)?;
    check_cycle(plan, first_errand, &first, &second_entry)?;
    draft.push(Kind::Exchanged(v1::Exchanged {
        tree: first.tree,
        first_parent: first.parent,
        first_name: first.name.clone(),
        second_parent: second.parent,
        second_name: second.name.clone(),
        first_inode: first_entry.inode,
        first_kind: first_entry.kind,
        second_inode: second_entry.inode,
        second_kind: second_entry.kind,
    }));
    let now_ns = plan.context.now_ns;
    draft.touch(first.tree, first.parent, now_ns, 0);
    if second.parent != first.parent {
        draft.touch(second.tree, second.parent, now_ns, 0);
    }
    plan.finish(operation, draft)
}

/// Finds an entry that can be moved to another place.
fn standing(plan: &Plan<'_>, operation: Operation<'_>) -> Result<(Located, EntryValue), Unplanned> {
    let located = plan.locate(operation)?;
    if let Some(why) = located.stays() {
        return Err(operation.refuse(Code::Invalid, why).into());
    }
    let entry = located.entry.clone().ok_or_else(|| operation.not_found())?;
    Ok((located, entry.value))
}
