//! Adds bytes at the end of a file.
use super::{Plan, file, path_of, splice};
use crate::plan::{Planned, Unplanned};
use crate::state::walk::Operation;
use dfs_wire::{Code, v1};

pub(crate) fn plan(plan: &mut Plan<'_>, op: &v1::Append) -> Result<Planned, Unplanned> {
    let path = path_of(&op.path);
    let operation = Operation {
        verb: "append to",
        path: &path,
    };
    let located = plan.locate(operation)?;
    let entry = file(operation, &located)?.value;
    let size = splice::size_of(&entry);
    if let Some(if_size) = op.if_size
        && if_size != size
    {
        let why = format!("it has {size} bytes, not {if_size}");
        return Err(operation.refuse(Code::Conflict, why).into());
    }
    let given = op.content.clone().unwrap_or_default();
    splice::write(plan, operation, &located, &entry, size..size, given)
}
