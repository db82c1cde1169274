//! Makes a hard link: an existing file or symlink gets another name.
use super::{Plan, kind_in_words, path_of, place};
use crate::plan::draft::RecordDraft;
use crate::plan::{Planned, Unplanned};
use crate::state::walk::Operation;
use dfs_wire::v1::mutation::Kind;
use dfs_wire::{Code, v1};

/// Does the same as `linkat` without AT_SYMLINK_FOLLOW: if the entry is a symlink, the symlink itself gets the name.
pub(crate) fn plan(plan: &mut Plan<'_>, op: &v1::Link) -> Result<Planned, Unplanned> {
    let (from_path, to_path) = (path_of(&op.from), path_of(&op.to));
    let from_operation = Operation {
        verb: "link",
        path: &from_path,
    };
    let operation = Operation {
        verb: "link to",
        path: &to_path,
    };
    super::branch::check_same_tree(&from_path, operation)?;
    let from = plan.locate(from_operation)?;
    let Some(entry) = &from.entry else {
        return Err(from_operation.not_found().into());
    };
    if entry.value.kind() == v1::Kind::Directory {
        let why = "it is a directory, and directories cannot have hard links";
        return Err(from_operation.refuse(Code::WrongKind, why).into());
    }
    let to = plan.locate(operation)?;
    if let Some(there) = &to.entry {
        let why = format!("it already exists, and is {}", kind_in_words(&there.value));
        return Err(operation.refuse(Code::Exists, why).into());
    }
    place::check(plan, operation, &to)?;
    let mut draft = RecordDraft::default();
    draft.done.inode = entry.value.inode;
    draft.push(Kind::Linked(v1::Linked {
        tree: from.tree,
        from_parent: from.parent,
        from_name: from.name.clone(),
        to_parent: to.parent,
        to_name: to.name.clone(),
        inode: entry.value.inode,
        kind: entry.value.kind,
    }));
    draft.touch(to.tree, to.parent, plan.context.now_ns, 1);
    plan.finish(operation, draft)
}
