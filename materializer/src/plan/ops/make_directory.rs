//! Makes a directory, and its missing parents if the client requests this.
use super::{DIRECTORY_MODE, Plan, kind_in_words, path_of};
use crate::plan::draft::RecordDraft;
use crate::plan::{Planned, Unplanned};
use crate::state::values::EntryValue;
use crate::state::walk::{self, Located, Names, Operation};
use dfs_wire::{Code, v1};
use std::sync::Arc;

/// The additional mode of missing parents. Their owner must be able to make entries in them, even if the requested mode
/// forbids this.
const ABOVE_MODE: u32 = 0o300;

const IF_IT_MAY_EXIST: &str =
    "Choose another name, or add -p: then a directory that exists is no error";

pub(crate) fn plan(plan: &mut Plan<'_>, op: &v1::MakeDirectory) -> Result<Planned, Unplanned> {
    let path = path_of(&op.path);
    let operation = Operation {
        verb: "make directory",
        path: &path,
    };
    let attr = plan.attr(operation, op.attr, DIRECTORY_MODE)?;
    let names = walk::names(operation)?;
    let mut draft = RecordDraft::default();
    let mut at = walk::base(&plan.planning, operation)?;
    // The entry of the directory `at`. New entries in it inherit from it.
    let mut above = None;
    let mut missing = false;
    let mut made = false;
    for (index, name) in names.iter().enumerate() {
        let is_last = index + 1 == names.len();
        let entry = if missing {
            None
        } else {
            plan.planning.entry(path.tree, at, name)?
        };
        if let Some(entry) = entry {
            if is_last {
                check_existing(operation, op, &entry.value)?;
            }
            at = walk::directory(operation, name, &entry.value)?;
            above = Some(Arc::new(entry.value));
            continue;
        }
        if !is_last && !op.parents {
            let why = "its parent directory does not exist";
            return Err(operation.refuse(Code::NotFound, why).into());
        }
        (missing, made) = (true, true);
        let mode = if is_last {
            attr.mode
        } else {
            attr.mode | ABOVE_MODE
        };
        let located = Located {
            tree: path.tree,
            parent: at,
            name: name.clone(),
            entry: None,
            above: above.clone(),
        };
        let entry = EntryValue {
            kind: v1::Kind::Directory as i32,
            attr: Some(v1::Attr { mode, ..attr }),
            ..EntryValue::default()
        };
        plan.make(operation, &mut draft, &located, entry)?;
        at = draft.done.inode;
        if !is_last && above.is_none() {
            // Entries in a new directory inherit from it.
            above = plan.of_directory(&located, |it| Some(Arc::new(it.clone())))?;
        }
    }
    if !made && names.is_empty() && !op.exist_ok {
        let exists = operation.refuse(Code::Exists, "it already exists");
        return Err(exists.advice(IF_IT_MAY_EXIST).into());
    }
    draft.done.inode = at;
    plan.finish(operation, draft)
}

fn check_existing(
    operation: Operation<'_>,
    op: &v1::MakeDirectory,
    entry: &EntryValue,
) -> Result<(), Unplanned> {
    if op.exist_ok && entry.kind() == v1::Kind::Directory {
        return Ok(());
    }
    let why = format!("it already exists, and is {}", kind_in_words(entry));
    let exists = operation.refuse(Code::Exists, why);
    Err(match entry.kind() {
        v1::Kind::Directory => exists.advice(IF_IT_MAY_EXIST).into(),
        _ => exists.into(),
    })
}
