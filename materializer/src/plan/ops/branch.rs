//! Checks a new branch, and the operations that branches do not have (FOLD-J1, FOLD-J4).
use super::Plan;
use crate::plan::Unplanned;
use crate::state;
use crate::state::values::Pass;
use crate::state::walk::Operation;
use dfs_wire::branches::MAIN_TREE_NAME;
use dfs_wire::v1::{NamedPinKind, UserRole};
use dfs_wire::{Code, Refusal, v1};

/// Checks what a new pin has to do with branches. Refusals call the operation `what`.
pub(super) fn check_pin(
    plan: &Plan<'_>,
    what: &str,
    id: &v1::PinId,
    create: &v1::CreatePin,
) -> Result<(), Unplanned> {
    let refuse = |code: Code, why: &str, advice: &'static str| -> Result<(), Unplanned> {
        Err(Refusal::new(code, what, why).advice(advice).into())
    };
    if create.tree != 0 && !id.kind().is_range() {
        let why = "only the main tree can have snapshots and branches";
        return refuse(Code::Invalid, why, "Name a path in the main tree");
    }
    if id.kind() != NamedPinKind::Branch {
        return Ok(());
    }
    let caller = plan.context.caller;
    caller.require(UserRole::Administer, "make a branch")?;
    if id.name == MAIN_TREE_NAME {
        let why = "this is the name of the main tree";
        return refuse(Code::Invalid, why, "Choose another name");
    }
    // FOLD-N4: the passes change rows without a new version, so the fork would not stay the same.
    let counting = state::counting(plan.planning.folded)?;
    if counting.is_some_and(|it| it.pass() != Pass::Done) {
        let why = "the cluster is still counting the directories of an older data format";
        return refuse(Code::Busy, why, "Try again in a moment");
    }
    if create.lsn != 0 && !has_all_contents(plan, create.lsn)? {
        let why = "directories without history have lost contents since that moment";
        let advice = "Branch the present, or a snapshot that was made of the present";
        return refuse(Code::Trimmed, why, advice);
    }
    Ok(())
}

/// FOLD-K8: reads of the present do not ask whether extents are kept, so a fork must have all of them.
fn has_all_contents(plan: &Plan<'_>, lsn: u64) -> Result<bool, Unplanned> {
    let history_off = state::history_off(plan.planning.folded)?;
    if history_off.is_none_or(|it| it.forgotten_lsn <= lsn) {
        return Ok(true);
    }
    let points = plan.planning.pins(NamedPinKind::is_point)?;
    Ok(points
        .iter()
        .any(|pin| pin.lsn == lsn && pin.created_lsn == lsn))
}

/// Refuses to move or link an entry into another tree.
pub(super) fn check_same_tree(from: &v1::Path, operation: Operation<'_>) -> Result<(), Refusal> {
    if from.tree == operation.path.tree {
        return Ok(());
    }
    let why = "the two names are in different trees, and an entry belongs to one";
    let refusal = operation.refuse(Code::Invalid, why);
    Err(refusal.advice("Copy it instead; this moves no bytes"))
}

/// Refuses a conversion or a merge of extents in a branch. It would find only some of the files that use an extent.
pub(super) fn check_main_tree(operation: Operation<'_>) -> Result<(), Refusal> {
    if operation.path.tree == 0 {
        return Ok(());
    }
    let why = "it is in a branch, which shares its stored bytes with the main tree";
    let refusal = operation.refuse(Code::Invalid, why);
    Err(refusal.advice("Do this in the main tree, after the branch is merged"))
}
