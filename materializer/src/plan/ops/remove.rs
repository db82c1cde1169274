//! Removes an entry. A directory is removed with everything below it, in one record.
use super::{Plan, path_of};
use crate::plan::draft::RecordDraft;
use crate::plan::{Planned, Unplanned};
use crate::state::walk::Operation;
use dfs_wire::{Code, v1};

pub(crate) fn plan(plan: &mut Plan<'_>, op: &v1::Remove) -> Result<Planned, Unplanned> {
    let path = path_of(&op.path);
    let operation = Operation {
        verb: "remove",
        path: &path,
    };
    let located = plan.locate(operation)?;
    if let Some(why) = located.stays() {
        return Err(operation.refuse(Code::Invalid, why).into());
    }
    let Some(entry) = &located.entry else {
        return Err(operation.not_found().into());
    };
    let mut draft = RecordDraft::default();
    draft.done.inode = entry.value.inode;
    let is_directory = entry.value.kind() == v1::Kind::Directory;
    if is_directory && !plan.planning.is_empty(path.tree, entry.value.inode)? {
        if !op.recursive {
            return Err(operation
                .refuse(Code::NotEmpty, "the directory is not empty")
                .into());
        }
        draft.done.entries = plan.planning.children(path.tree, entry.value.inode)?;
    }
    plan.unmake(&mut draft, &located, &entry.value)?;
    draft.touch(located.tree, located.parent, plan.context.now_ns, -1);
    plan.finish(operation, draft)
}
