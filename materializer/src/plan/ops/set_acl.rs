//! Changes the permissions of further users and groups on a file or directory, and on new entries in the directory.
use super::{Plan, kind_in_words, path_of};
use crate::plan::draft::RecordDraft;
use crate::plan::{Planned, Unplanned, acl};
use crate::state::walk::Operation;
use dfs_wire::v1::mutation::Kind;
use dfs_wire::{Code, v1};

pub(crate) fn plan(plan: &mut Plan<'_>, op: &v1::SetAcl) -> Result<Planned, Unplanned> {
    let path = path_of(&op.path);
    let operation = Operation {
        verb: "set the ACL of",
        path: &path,
    };
    let located = plan.locate(operation)?;
    let Some(entry) = located.entry.as_ref().map(|entry| &entry.value) else {
        return Err(operation.not_found().into());
    };
    let kind = entry.kind();
    let in_default = !op.modify_in_default.is_empty();
    if kind == v1::Kind::Symlink || (in_default && kind != v1::Kind::Directory) {
        let words = kind_in_words(entry);
        let why =
            format!("it is {words}: symlinks have no ACL, and only directories have a default ACL");
        return Err(operation.refuse(Code::WrongKind, why).into());
    }
    let before = entry.attr.unwrap_or_default();
    let acls = acl::changed(entry, op).map_err(|why| operation.refuse(Code::Invalid, why))?;
    let asked = v1::Attr {
        mode: acls.mode,
        ..before
    };
    let mode = plan.imposed(asked).unwrap_or(asked).mode;
    let mut draft = RecordDraft::default();
    draft.done.inode = entry.inode;
    if mode != before.mode {
        draft.push(Kind::AttrSet(v1::AttrSet {
            tree: located.tree,
            parent: located.parent,
            name: located.name.clone(),
            inode: entry.inode,
            mode: Some(mode),
            ..v1::AttrSet::default()
        }));
    }
    acls.push(&mut draft, &located, entry.inode);
    plan.finish(operation, draft)
}
