//! Sets when an entry was last read and changed, as `utimensat` does. Reads do not update these times (FOLD-N3).
use super::{Plan, path_of};
use crate::plan::draft::RecordDraft;
use crate::plan::{Planned, Unplanned};
use crate::state::walk::Operation;
use dfs_wire::v1;
use dfs_wire::v1::mutation::Kind;

pub(crate) fn plan(plan: &mut Plan<'_>, op: &v1::SetTimes) -> Result<Planned, Unplanned> {
    let path = path_of(&op.path);
    let operation = Operation {
        verb: "set times of",
        path: &path,
    };
    plan.check_posix(operation)?;
    let located = plan.locate(operation)?;
    let Some(entry) = &located.entry else {
        return Err(operation.not_found().into());
    };
    let entry = &entry.value;
    let mut atime_ns = op.atime_ns;
    if atime_ns.or(entry.atime_ns).is_none() && op.mtime_ns.is_some() {
        // Until now, the atime was equal to the mtime. It must not change with the mtime now.
        atime_ns = Some(plan.planning.mtime_ns(located.tree, entry)?);
    }
    let mut draft = RecordDraft::default();
    draft.done.inode = entry.inode;
    draft.push(Kind::AttrSet(v1::AttrSet {
        tree: located.tree,
        parent: located.parent,
        name: located.name.clone(),
        inode: entry.inode,
        mtime_ns: op.mtime_ns,
        atime_ns,
        ..v1::AttrSet::default()
    }));
    plan.finish(operation, draft)
}
