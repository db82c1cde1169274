//! Safe mode: the cluster refuses changes of files until an operator ends it (FOLD-B6).
use super::{condition, path_of};
use crate::state::walk::Operation;
use dfs_wire::v1::mutate::Op;
use dfs_wire::{Code, Refusal, v1};

const WHY: &str = "the cluster is in safe mode, and refuses changes until an operator ends it";
const ADVICE: &str =
    "Run `dfsctl safemode get` to see who entered it and when; `dfsctl safemode leave` ends it";

/// Refuses the operation if safe mode is on.
pub(crate) fn check(settings: &v1::Settings, op: &Op) -> Result<(), Refusal> {
    if !settings.safe_mode || !changes_files(op) {
        return Ok(());
    }
    let (verb, path) = condition::judged(op);
    let path = path_of(path);
    let operation = Operation { verb, path: &path };
    Err(explained(operation.refuse(Code::State, WHY)))
}

/// Returns whether an operation changes files. Readers hold and lock files that they have open, and settings, jobs, users
/// and pins are no files.
pub(crate) fn changes_files(op: &Op) -> bool {
    if let Op::ChangeRules(op) = op {
        return !op.is_release();
    }
    !matches!(
        op,
        Op::SetSettings(_)
            | Op::Hold(_)
            | Op::Release(_)
            | Op::SetLock(_)
            | Op::CancelJob(_)
            | Op::ChangeAccess(_)
            | Op::ChangeShards(_)
            | Op::ChangePin(_)
    )
}

/// Refuses space for new extents, so that a client does not send bytes that it cannot commit.
pub(crate) fn check_place(settings: &v1::Settings) -> Result<(), Refusal> {
    match settings.safe_mode {
        true => Err(explained(Refusal::new(Code::State, "placement", WHY))),
        false => Ok(()),
    }
}

pub(super) fn explained(refusal: Refusal) -> Refusal {
    refusal.because(v1::StateCause::SafeMode).advice(ADVICE)
}
