//! Changes the mode, owner or mtime of an entry.
use super::{Plan, check_mode, path_of};
use crate::plan::draft::RecordDraft;
use crate::plan::{Planned, Unplanned};
use crate::state::walk::Operation;
use dfs_wire::v1;
use dfs_wire::v1::mutation::Kind;

pub(crate) fn plan(plan: &mut Plan<'_>, op: &v1::SetAttr) -> Result<Planned, Unplanned> {
    let path = path_of(&op.path);
    let operation = Operation {
        verb: "set attributes of",
        path: &path,
    };
    check_mode(operation, op.mode.unwrap_or_default())?;
    let located = plan.locate(operation)?;
    let Some(entry) = &located.entry else {
        return Err(operation.not_found().into());
    };
    let mut draft = RecordDraft::default();
    draft.done.inode = entry.value.inode;
    draft.push(Kind::AttrSet(v1::AttrSet {
        tree: located.tree,
        parent: located.parent,
        name: located.name.clone(),
        inode: entry.value.inode,
        mode: op.mode,
        uid: op.uid,
        gid: op.gid,
        mtime_ns: op.mtime_ns,
        atime_ns: None,
        clears_atime: false,
    }));
    plan.finish(operation, draft)
}
