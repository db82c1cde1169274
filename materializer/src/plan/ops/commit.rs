//! Gives a file its content. The file is made or replaced.
use super::content::Given;
use super::{
    FILE_MODE, Plan, condition, content, is_regular, kind_in_words, path_of, place, stream_step,
};
use crate::permit::SET_IDS;
use crate::plan::draft::RecordDraft;
use crate::plan::{Planned, Unplanned};
use crate::state::values::EntryValue;
use crate::state::walk::{Located, Operation};
use dfs_wire::{Code, Refusal, v1};

pub(crate) fn plan(plan: &mut Plan<'_>, op: &v1::Commit) -> Result<Planned, Unplanned> {
    let path = path_of(&op.path);
    let operation = Operation {
        verb: "put",
        path: &path,
    };
    let (mut located, mut draft) = (plan.locate(operation)?, RecordDraft::default());
    stream_step::vacate(plan, op.mode(), &mut located, &mut draft)?;
    check_target(operation, op.mode(), &located)?;
    if let Some(if_lsn) = op.if_lsn {
        condition::check_at(plan, operation, &located, if_lsn)?;
    }
    let given = op.content.clone().unwrap_or_default();
    content::take(plan, operation, &given, &mut draft)?;
    put(plan, operation, &located, &mut draft, op.attr, given.into())?;
    plan.finish(operation, draft)
}

/// Writes a file at a place that is empty or already contains a file.
pub(crate) fn put(
    plan: &mut Plan<'_>,
    operation: Operation<'_>,
    at: &Located,
    draft: &mut RecordDraft,
    asked: Option<v1::Attr>,
    given: Given,
) -> Result<(), Unplanned> {
    place::check_size(plan, operation, given.content.size)?;
    let attr = plan.attr(operation, asked, FILE_MODE)?;
    let Some(entry) = &at.entry else {
        let (content, rest) = match given.source {
            None => (given.content, None),
            Some(_) => (v1::Content::default(), Some(given)),
        };
        let mut entry = EntryValue {
            kind: v1::Kind::File as i32,
            attr: Some(attr),
            content: Some(content),
            ..EntryValue::default()
        };
        plan.make(operation, draft, at, entry.clone())?;
        let Some(given) = rest else {
            return Ok(());
        };
        entry.inode = draft.done.inode;
        return plan.set_content(draft, at, &entry, given);
    };
    plan.set_content(draft, at, &entry.value, given)?;
    let attr = replacing(plan, entry.value.attr.unwrap_or(attr), attr);
    let sets_owner = asked.is_some() || plan.permitted.is_some();
    let owner = sets_owner.then_some((attr.mode, attr.uid, attr.gid));
    plan.set_attr(draft, at, entry.value.inode, owner, attr.mtime_ns);
    Ok(())
}

/// Keeps what a user who has signed in has not chosen, so that new contents do not open a private file.
fn replacing(plan: &Plan<'_>, old: v1::Attr, mut new: v1::Attr) -> v1::Attr {
    if plan.mode_not_chosen && plan.context.caller.verified().is_some() {
        new.mode = old.mode & !SET_IDS;
        // A chosen mode was meant for the new owner, so the old one stays only with the old mode.
        if plan.has_default_owner {
            (new.uid, new.gid) = (old.uid, old.gid);
        }
    }
    new
}

/// Checks whether a file may be written at this place.
pub(crate) fn check_target(
    operation: Operation<'_>,
    mode: v1::CommitMode,
    at: &Located,
) -> Result<(), Refusal> {
    if mode == v1::CommitMode::Unspecified {
        return Err(operation.refuse(Code::Invalid, "it does not say whether to replace a file"));
    }
    match &at.entry {
        None => Ok(()),
        Some(entry) if entry.value.kind() == v1::Kind::Directory => {
            let refusal = operation.refuse(Code::WrongKind, "it is a directory");
            Err(refusal.found(v1::Kind::Directory))
        }
        Some(entry) if mode == v1::CommitMode::Create => {
            let why = format!("it already exists, and is {}", kind_in_words(&entry.value));
            Err(operation.refuse(Code::Exists, why))
        }
        Some(entry) if !is_regular(&entry.value) => {
            let why = format!("it is {}", kind_in_words(&entry.value));
            Err(operation.refuse(Code::WrongKind, why))
        }
        Some(_) => Ok(()),
    }
}
