//! Makes a symlink, which contains a path. The cluster does not follow it.
use super::{Plan, SYMLINK_MODE, kind_in_words, path_of};
use crate::plan::draft::RecordDraft;
use crate::plan::{Planned, Unplanned};
use crate::state::values::EntryValue;
use crate::state::walk::{Located, Operation};
use dfs_wire::limits::PATH_BYTES_MAX;
use dfs_wire::{Code, Refusal, v1};

pub(crate) fn plan(plan: &mut Plan<'_>, op: &v1::MakeSymlink) -> Result<Planned, Unplanned> {
    let path = path_of(&op.path);
    let operation = Operation {
        verb: "make symlink",
        path: &path,
    };
    check_link(operation, &op.target)?;
    let located = plan.locate(operation)?;
    let attr = plan.attr(operation, op.attr, SYMLINK_MODE)?;
    let mut draft = RecordDraft::default();
    if let Some(entry) = &located.entry {
        check_replaced(operation, op, &located, &entry.value)?;
        plan.unmake(&mut draft, &located, &entry.value)?;
        draft.touch(located.tree, located.parent, plan.context.now_ns, -1);
    }
    let entry = EntryValue {
        kind: v1::Kind::Symlink as i32,
        attr: Some(attr),
        link_target: op.target.clone(),
        ..EntryValue::default()
    };
    plan.make(operation, &mut draft, &located, entry)?;
    plan.finish(operation, draft)
}

fn check_link(operation: Operation<'_>, target: &[u8]) -> Result<(), Refusal> {
    let why = match target.len() {
        0 => "its target is empty".to_owned(),
        length if length > PATH_BYTES_MAX => {
            format!("its target has {length} bytes, and at most {PATH_BYTES_MAX} are allowed")
        }
        _ if target.contains(&0) => "its target contains a zero byte".to_owned(),
        _ => return Ok(()),
    };
    Err(operation.refuse(Code::Invalid, why))
}

fn check_replaced(
    operation: Operation<'_>,
    op: &v1::MakeSymlink,
    located: &Located,
    entry: &EntryValue,
) -> Result<(), Refusal> {
    let is_directory = entry.kind() == v1::Kind::Directory;
    if op.replace && !is_directory && located.stays().is_none() {
        return Ok(());
    }
    let code = if op.replace {
        Code::WrongKind
    } else {
        Code::Exists
    };
    Err(operation.refuse(
        code,
        format!("it already exists, and is {}", kind_in_words(entry)),
    ))
}
