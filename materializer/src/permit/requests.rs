//! The rules for a request that need no state: the role that it needs (FOLD-M7), and who owns what an administrator makes.
use dfs_rpc::caller::Caller;
use dfs_wire::v1::UserRole::{Administer, Observe, Operate};
use dfs_wire::v1::mutate::Op;
use dfs_wire::v1::request::Op as Asked;
use dfs_wire::{Code, Refusal, v1};

pub(crate) fn check_role(caller: &Caller, asked: &Asked) -> Result<(), Refusal> {
    let (role, action) = match asked {
        // Permissions of files decide.
        Asked::Feed(_) => return Ok(()),
        Asked::Stat(_) | Asked::List(_) | Asked::Mutate(_) | Asked::Plan(_) => return Ok(()),
        Asked::PathHistory(_) | Asked::UndoList(_) => return Ok(()),
        Asked::TestLock(_) => return Ok(()),
        // The answer has only what the user may see (FOLD-K7).
        Asked::Pins(_) => return Ok(()),
        Asked::Objects(_) => return Ok(()),
        // The primary checks whose session it is.
        Asked::OpenSession(_) | Asked::KeepSession(_) | Asked::CloseSession(_) => return Ok(()),
        // Every client needs these to read and write.
        Asked::Resolve(_) | Asked::Settings(_) | Asked::Groups(_) | Asked::Place(_) => {
            return Ok(());
        }
        // `machinery/access.rs` checks the role for each question.
        Asked::Access(_) => return Ok(()),
        Asked::Can(can) if can.user == caller.name() => return Ok(()),
        Asked::Can(_) => (Administer, "ask about the permissions of another user"),
        Asked::SettingHistory(_) => (Observe, "read the history of settings"),
        Asked::Space(_) => (Observe, "read what the space is used for"),
        Asked::Voids(_) => (Observe, "list void frames"),
        Asked::Shards(_) => (Observe, "list shards"),
        Asked::Checkpoints(_) => (Observe, "list checkpoints"),
        Asked::SignLog(sign) if sign.through_lsn == 0 => (Observe, "read the key of checkpoints"),
        Asked::SignLog(_) => (Operate, "make a checkpoint"),
        Asked::Digest(digest) if digest.at_lsn == 0 => (Observe, "read a digest"),
        Asked::Digest(_) => (Operate, "fold the log again"),
        Asked::Slices(asked) if asked.is_for_digests() => (Operate, "compare the slices"),
        Asked::TakeSnapshot(_) => (Operate, "take a snapshot"),
        Asked::ConfirmTime(_) => (Operate, "confirm the time"),
        Asked::ForgetHistory(_) => (Operate, "delete history"),
        // Their answers have the names or the extents of all users.
        Asked::Search(_) => (Administer, "search all files by their extents"),
        Asked::References(_) => (Administer, "list the references to extents"),
        Asked::BranchChanges(_) => (Administer, "list the changes of a branch"),
        Asked::Known(_) => (Administer, "ask which extents are needed"),
        Asked::Slices(_) => (Administer, "read the rows of a slice"),
    };
    caller.require(role, action)
}

/// FOLD-M6: refuses the use of another user's session.
pub(crate) fn foreign_session(user: &v1::User, session: u64) -> Refusal {
    let why = format!("{} did not open it", user.name);
    Refusal::new(Code::Denied, format!("session {session}"), why)
        .advice("Open a session of your own")
}

/// Clients name the user of their own machine as the owner of new entries. This puts the verified user in that place. An
/// administrator can still name any other owner, and copy every owner of a stored entry, as a stream does.
pub(crate) fn own_by_default(user: &v1::User, request: &mut v1::Request) {
    let Some(Asked::Mutate(mutate) | Asked::Plan(mutate)) = &mut request.op else {
        return;
    };
    if (mutate.owner_is_copied || mutate.stream.is_some()) && user.role().has_all_files() {
        return;
    }
    let attr = match &mut mutate.op {
        Some(Op::MakeDirectory(op)) => &mut op.attr,
        Some(Op::Commit(op)) => &mut op.attr,
        Some(Op::MakeSymlink(op)) => &mut op.attr,
        Some(Op::MakeSpecial(op)) => &mut op.attr,
        Some(Op::MakeUnnamed(op)) => &mut op.attr,
        Some(Op::MakeHeld(op)) => &mut op.attr,
        Some(Op::Copy(op)) => &mut op.attr,
        _ => return,
    };
    if let Some(attr) = attr
        && (attr.uid, attr.gid) == (request.uid, request.gid)
    {
        attr.uid = user.uid;
        attr.gid = user.gids.first().copied().unwrap_or_default();
    }
}

/// Returns true if an administrator names no other owner. Then a set-gid directory gives its group, as for all
/// users. A stream copies owners exactly.
pub(crate) fn has_default_owner(caller: &Caller, request: &v1::Mutate) -> bool {
    let attr = match &request.op {
        Some(Op::MakeDirectory(op)) => op.attr,
        Some(Op::Commit(op)) => op.attr,
        Some(Op::MakeSymlink(op)) => op.attr,
        Some(Op::MakeSpecial(op)) => op.attr,
        Some(Op::Copy(op)) if op.attr.is_some() => op.attr,
        _ => return false,
    };
    let is_administrator = caller.verified().is_some() && caller.confined().is_none();
    let is_own = attr.is_none_or(|attr| (attr.uid, attr.gid) == (caller.uid(), caller.gid()));
    is_administrator && is_own && request.stream.is_none()
}
