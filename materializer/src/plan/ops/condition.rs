//! Compare-and-set: an operation is planned only if the entry still has the version that the client has seen.
use super::{Plan, change_access, change_pin, path_of, set_settings};
use crate::plan::Unplanned;
use crate::state::walk::{Located, Operation};
use dfs_wire::v1::mutate::Op;
use dfs_wire::{Code, Refusal, v1};

/// Checks the condition before everything else, so that a client whose version is old learns this, and not a
/// consequence of the other change.
pub(crate) fn check(plan: &Plan<'_>, op: &Op, if_lsn: u64) -> Result<(), Unplanned> {
    if let Op::SetSettings(op) = op {
        let version = set_settings::version(plan, op)?;
        return Ok(compare_settings(version, if_lsn)?);
    }
    if let Op::ChangeAccess(_) = op {
        return change_access::check_version(plan, if_lsn);
    }
    if let Op::ChangePin(op) = op {
        return change_pin::check_version(plan, op, if_lsn);
    }
    let (verb, path) = judged(op);
    let path = path_of(path);
    let operation = Operation { verb, path: &path };
    let version = match plan.locate(operation) {
        Ok(located) => plan.planning.version(&located, if_lsn)?,
        // If a directory on the path is missing, the entry does not exist either.
        Err(Unplanned::Refused(refusal)) if refusal.code() == Code::NotFound => 0,
        Err(unplanned) => return Err(unplanned),
    };
    Ok(compare(operation, version, if_lsn)?)
}

/// Does the same for an entry that was already found.
pub(crate) fn check_at(
    plan: &Plan<'_>,
    operation: Operation<'_>,
    at: &Located,
    if_lsn: u64,
) -> Result<(), Unplanned> {
    Ok(compare(
        operation,
        plan.planning.version(at, if_lsn)?,
        if_lsn,
    )?)
}

fn compare(operation: Operation<'_>, version: u64, if_lsn: u64) -> Result<(), Refusal> {
    let why = match (version, if_lsn) {
        (version, if_lsn) if version == if_lsn => return Ok(()),
        (0, _) => format!("it does not exist, so its version is not LSN {if_lsn}"),
        (_, 0) => format!("it already exists, and its version is LSN {version}"),
        (version, if_lsn) if version > if_lsn => {
            format!("it was changed at LSN {version}, after {if_lsn}")
        }
        _ => format!("its version is LSN {version}, not {if_lsn}"),
    };
    Err(operation.refuse(Code::Conflict, why))
}

/// Compares the version of settings. Unlike an entry, settings can be read at any LSN, so the condition is that none
/// was changed after that LSN.
fn compare_settings(version: u64, if_lsn: u64) -> Result<(), Refusal> {
    let why = match (version, if_lsn) {
        (version, if_lsn) if version <= if_lsn => return Ok(()),
        (_, 0) => format!("it was changed at LSN {version}"),
        _ => format!("the last change was at LSN {version}, after {if_lsn}"),
    };
    Err(Refusal::new(Code::Conflict, "settings", why))
}

/// Returns which entry the condition applies to. This matters for operations that name two entries.
pub(super) fn judged(op: &Op) -> (&'static str, &Option<v1::Path>) {
    match op {
        Op::MakeDirectory(op) => ("make directory", &op.path),
        Op::Commit(op) => ("put", &op.path),
        Op::MakeSymlink(op) => ("make symlink", &op.path),
        Op::MakeSpecial(op) => ("make", &op.path),
        Op::Remove(op) => ("remove", &op.path),
        Op::Rename(op) => ("move", &op.from),
        Op::SetAttr(op) => ("set attributes of", &op.path),
        Op::Append(op) => ("append to", &op.path),
        Op::Truncate(op) => ("truncate", &op.path),
        Op::Splice(op) => ("write into", &op.path),
        Op::Copy(op) => ("copy to", &op.to),
        Op::Exchange(op) => ("exchange", &op.first),
        Op::Hold(op) => ("hold", &op.path),
        Op::MakeHeld(op) => ("create", &op.path),
        Op::WriteRanges(op) => ("write into", &op.path),
        Op::CopyRange(op) => ("copy into", &op.to),
        Op::SetLock(op) => ("lock", &op.path),
        Op::MakeUnnamed(op) => ("make a file in", &op.path),
        // The operation names an inode, which has no version of its own.
        Op::Release(_) => ("release", &None),
        Op::Link(op) => ("link", &op.from),
        Op::ChangeObject(op) => ("change an object in", &op.bucket),
        Op::SetTimes(op) => ("set times of", &op.path),
        Op::SetXattr(op) => ("set attributes of", &op.path),
        Op::SetAcl(op) => ("set the ACL of", &op.path),
        Op::ChangeRules(op) => (op.verb(), &op.path),
        Op::Convert(op) => ("convert", &op.path),
        Op::ConvertCold(op) => ("convert", op.convert.as_ref().map_or(&None, |op| &op.path)),
        Op::Merge(op) => ("merge the extents of", &op.path),
        Op::ChangeShards(_) => ("change the shards of", &None),
        Op::CancelJob(_) => ("cancel", &None),
        Op::Undo(_) | Op::RestoreEntry(_) => ("restore", &None),
        Op::MergeEntry(_) => ("merge", &None),
        // The operation has no path, and was checked before.
        Op::SetSettings(_) | Op::ChangeAccess(_) | Op::ChangePin(_) => ("set", &None),
    }
}
