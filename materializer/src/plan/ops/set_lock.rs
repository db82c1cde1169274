//! Locks or unlocks a range of a file for the session of the request (FOLD-N6).
use super::ranges::{self, File};
use super::{Plan, hold, path_of};
use crate::plan::draft::RecordDraft;
use crate::plan::{Planned, Unplanned};
use crate::state::locks;
use crate::state::walk::Operation;
use dfs_wire::limits::{FILE_LOCKS_MAX, SESSION_LOCKS_MAX};
use dfs_wire::v1::mutation::Kind;
use dfs_wire::{Code, v1};

/// Tests use smaller limits, which they can reach.
const PER_FILE: usize = if cfg!(test) { 16 } else { FILE_LOCKS_MAX };
const PER_SESSION: u64 = if cfg!(test) { 24 } else { SESSION_LOCKS_MAX };

/// No guard for the session is needed. If the session ends first, its lock never counts.
pub(crate) fn plan(plan: &mut Plan<'_>, op: &v1::SetLock) -> Result<Planned, Unplanned> {
    let path = path_of(&op.path);
    let asked = v1::FileLock {
        session: hold::session(plan),
        ..op.lock.unwrap_or_default()
    };
    let unlocks = asked.mode() == v1::LockMode::None;
    let operation = Operation {
        verb: if unlocks { "unlock" } else { "lock" },
        path: &path,
    };
    let lock = locks::checked(operation, asked)?;
    // A file can be unlocked even after it was removed.
    match unlocks {
        true => ranges::require_format(plan, operation)?,
        false => drop(File::find(plan, operation, op.inode)?),
    }
    let seen = plan.planning.overlay.over(plan.planning.folded);
    let before = locks::of_file(&seen, path.tree, op.inode)?;
    if let Some(other) = locks::in_the_way(&seen, &before, &lock)? {
        let why = format!(
            "process {} of session {} has locked it",
            other.pid, other.session
        );
        let refusal = operation.refuse(Code::Conflict, why);
        return Err(refusal.advice("Wait until that lock ends").into());
    }
    let after = locks::after(&before, &lock);
    if unlocks && after == before {
        let why = "this owner has no lock there";
        return Err(operation.refuse(Code::NotFound, why).into());
    }
    let added = after.len().saturating_sub(before.len()) as u64;
    let of_session = locks::count(&seen, lock.session)? + added;
    if added > 0 && (after.len() > PER_FILE || of_session > PER_SESSION) {
        let why = format!(
            "the file would have {} of at most {PER_FILE} locks, and the session {of_session} of at most {PER_SESSION}",
            after.len()
        );
        let refusal = operation.refuse(Code::State, why);
        let refusal = refusal.because(v1::StateCause::TooManyLocks);
        return Err(refusal.advice("Release some whole locks first").into());
    }
    let mut draft = RecordDraft::default();
    draft.done.inode = op.inode;
    draft.push(Kind::Locked(v1::Locked {
        tree: path.tree,
        inode: op.inode,
        lock: Some(lock),
        ends_all: false,
    }));
    plan.finish(operation, draft)
}
