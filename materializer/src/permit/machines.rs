//! Limits a trusted machine to files, and to users who may sign in (FOLD-M8).
use dfs_rpc::caller::Caller;
use dfs_wire::v1::UserRole::{Administer, Machine};
use dfs_wire::v1::mutate::Op;
use dfs_wire::v1::request::Op as Asked;
use dfs_wire::{Code, Refusal, v1};

/// `user` is the caller of this request, from [`Caller::of_request`].
pub(crate) fn check_machine(user: &Caller, request: &v1::Request) -> Result<(), Refusal> {
    let Some(verified) = user.verified() else {
        return Ok(());
    };
    let change = match &request.op {
        Some(Asked::Mutate(mutate) | Asked::Plan(mutate)) => mutate.op.as_ref(),
        _ => None,
    };
    if request.acting_for.is_none() {
        // Permissions do not limit a machine, so its plans do not check the roles that other changes need.
        let needs_role = |op: &Op| !(is_about_files(op) || matches!(op, Op::ChangeAccess(_)));
        return match verified.user.role() == Machine && change.is_some_and(needs_role) {
            true => user.require(Administer, "change more than files from a machine"),
            false => Ok(()),
        };
    }
    user.signed_in().require(Machine, "act for another user")?;
    let denied = |why: &str, advice: &str| {
        let what = format!("cannot act for {}", user.name());
        Err(Refusal::new(Code::Denied, what, why).advice(advice))
    };
    if verified.user.is_disabled {
        let advice = "Ask an administrator to add or to enable the user";
        return denied("the cluster has no such user who is enabled", advice);
    }
    if !(matches!(request.op, Some(Asked::Stat(_))) || change.is_some_and(is_about_files)) {
        let why = "a machine may only open and change files for a user";
        return denied(why, "Sign in as that user");
    }
    Ok(())
}

fn is_about_files(op: &Op) -> bool {
    if let Op::ChangeRules(rules) = op {
        return rules.is_reservation();
    }
    matches!(
        op,
        Op::MakeDirectory(_)
            | Op::Commit(_)
            | Op::MakeSymlink(_)
            | Op::MakeSpecial(_)
            | Op::MakeUnnamed(_)
            | Op::MakeHeld(_)
            | Op::Remove(_)
            | Op::Rename(_)
            | Op::Exchange(_)
            | Op::Link(_)
            | Op::Copy(_)
            | Op::Append(_)
            | Op::Splice(_)
            | Op::Truncate(_)
            | Op::WriteRanges(_)
            | Op::CopyRange(_)
            | Op::SetAttr(_)
            | Op::SetTimes(_)
            | Op::SetXattr(_)
            | Op::SetAcl(_)
            | Op::Hold(_)
            | Op::Release(_)
            | Op::SetLock(_)
    )
}
