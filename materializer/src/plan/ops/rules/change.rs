//! Sets the quota or the lock rule of a directory, and the reservations of a session (FOLD-Q5, FOLD-Q6).
use super::{await_unseen, count};
use crate::control::placing;
use crate::objects::is_implied;
use crate::plan::draft::RecordDraft;
use crate::plan::ops::hold::session;
use crate::plan::ops::ranges::File;
use crate::plan::ops::{Plan, kind_in_words, path_of};
use crate::plan::totals::Bound;
use crate::plan::{Planned, Unplanned};
use crate::state::totals;
use crate::state::values::EntryValue;
use crate::state::walk::{self, Located, Operation};
use crate::view::ViewError;
use dfs_wire::format::QUOTAS;
use dfs_wire::objects::{ENABLED, VERSIONING};
use dfs_wire::quotas::{NO_LIMIT, RETENTION_DAYS_MAX, RETENTION_YEARS_MAX};
use dfs_wire::v1::change_rules::Change;
use dfs_wire::v1::mutation::Kind;
use dfs_wire::{Code, Refusal, v1};

/// A reservation takes at most this part of the room beyond what it needs, so that other writers find room too.
const SHARES_OF_ROOM: u64 = 4;

pub(crate) fn plan(plan: &mut Plan<'_>, op: &v1::ChangeRules) -> Result<Planned, Unplanned> {
    let (verb, path) = (op.verb(), &path_of(&op.path));
    let operation = Operation { verb, path };
    placing::require_format(&operation.to_string(), QUOTAS, plan.planning.format()?)?;
    match op.change {
        Some(Change::Quota(quota)) => set(plan, operation, |old, _| {
            let changed = |old, new: Option<u64>| new.or(old).filter(|max| *max != NO_LIMIT);
            Ok(v1::DirectoryRules {
                bytes_max: changed(old.bytes_max, quota.bytes_max),
                entries_max: changed(old.entries_max, quota.entries_max),
                ..old
            })
        }),
        Some(Change::LockRule(rule)) => set(plan, operation, |old, bucket| {
            check_lock_rule(operation, rule, bucket)?;
            let object_lock = Some(rule);
            Ok(v1::DirectoryRules { object_lock, ..old })
        }),
        Some(Change::Reserve(asked)) => reserve(plan, operation, asked),
        Some(Change::Release(directory)) => {
            let mut draft = RecordDraft::default();
            draft.push(reserved(plan, directory, 0));
            plan.finish(operation, draft)
        }
        None => {
            let why = "this build does not know the change";
            Err(operation.refuse(Code::Invalid, why).into())
        }
    }
}

fn check_lock_rule(
    operation: Operation<'_>,
    rule: v1::LockRule,
    bucket: &EntryValue,
) -> Result<(), Refusal> {
    if !rule.is_valid() {
        let why = format!(
            "a default retention has a mode, and either 1 to {RETENTION_DAYS_MAX} days or 1 to {RETENTION_YEARS_MAX} years"
        );
        return Err(operation.refuse(Code::Invalid, why));
    }
    let mut xattrs = bucket.xattrs.iter();
    if xattrs.any(|it| it.name == VERSIONING && it.value == ENABLED) {
        return Ok(());
    }
    let refusal = operation.refuse(Code::Conflict, "the bucket does not keep versions");
    Err(refusal.advice("Enable versioning for the bucket first"))
}

fn set(
    plan: &Plan<'_>,
    operation: Operation<'_>,
    change: impl FnOnce(v1::DirectoryRules, &EntryValue) -> Result<v1::DirectoryRules, Refusal>,
) -> Result<Planned, Unplanned> {
    if operation.path.tree != 0 {
        let why = "only directories of the main tree have quotas and object lock";
        return Err(operation.refuse(Code::Invalid, why).into());
    }
    let at = plan.locate(operation)?;
    let entry = &at
        .entry
        .as_ref()
        .ok_or_else(|| operation.not_found())?
        .value;
    if entry.kind() != v1::Kind::Directory {
        let why = format!("it is {}, not a directory", kind_in_words(entry));
        let refusal = operation.refuse(Code::WrongKind, why);
        return Err(refusal.found(entry.kind()).into());
    }
    let (directory, planning) = (entry.inode, plan.planning);
    let row = totals::of(
        &planning.overlay.bounded(planning.folded, Bound::Most),
        directory,
    )?;
    let old = row.as_ref().map(|row| row.rules).unwrap_or_default();
    let (new, mut draft) = (change(old, entry)?, RecordDraft::default());
    draft.done.inode = directory;
    if new == old {
        return plan.finish(operation, draft);
    }
    if !row.is_some_and(|row| row.is_exact()) {
        return count(plan, directory, draft.done);
    }
    if old.is_empty() {
        await_unseen(plan)?;
    }
    if is_implied(entry) {
        // FOLD-O2: otherwise it would be removed with its last key.
        draft.push(Kind::XattrSet(v1::XattrSet {
            parent: at.parent,
            name: at.name.clone(),
            inode: directory,
            ..v1::XattrSet::default()
        }));
    }
    draft.push(Kind::RulesSet(v1::RulesSet {
        directory,
        rules: Some(new),
        path: walk::show(operation.path),
    }));
    plan.finish(operation, draft)
}

fn reserved(plan: &Plan<'_>, directory: u64, bytes: u64) -> Kind {
    Kind::Reserved(v1::Reserved {
        session: session(plan),
        directory,
        bytes,
        is_spent: false,
    })
}

/// The quotas of bytes above a file.
struct Room {
    /// The nearest directory with such a quota.
    directory: u64,
    /// The bytes that the session has reserved there.
    reserved: u64,
    /// The bytes that the tightest quota still allows.
    left: u64,
}

fn room(plan: &Plan<'_>, file: &Located) -> Result<Option<Room>, ViewError> {
    let (overlay, folded) = (plan.planning.overlay, plan.planning.folded);
    if file.tree != 0 || !overlay.totals.are_used(folded)? {
        return Ok(None);
    }
    let seen = overlay.bounded(folded, Bound::Most);
    let ruled = totals::ruled(&seen, file.parent, 0)?;
    let mut quotas = (ruled.iter()).filter_map(|it| Some((it.inode, it.bytes_left()?)));
    let Some((directory, left)) = quotas.next() else {
        return Ok(None);
    };
    Ok(Some(Room {
        directory,
        reserved: totals::reservation(&seen, session(plan), directory)?,
        left: quotas.map(|(_, left)| left).fold(left, u64::min),
    }))
}

/// Returns the directory at which a writer of this file reserves, or 0 if no quota of bytes applies.
pub(crate) fn reserving_directory(plan: &Plan<'_>, file: &Located) -> Result<u64, ViewError> {
    Ok(room(plan, file)?.map_or(0, |room| room.directory))
}

fn reserve(
    plan: &Plan<'_>,
    operation: Operation<'_>,
    asked: v1::Reserve,
) -> Result<Planned, Unplanned> {
    let file = File::find(plan, operation, asked.inode)?;
    let mut draft = RecordDraft::default();
    if let Some(room) = room(plan, &file.at)? {
        let least = asked.least_bytes;
        let spare = (room.left.saturating_add(room.reserved)).saturating_sub(least);
        let most = least + spare / SHARES_OF_ROOM;
        let bytes = asked.wanted_bytes.clamp(least, most);
        (draft.done.inode, draft.done.entries) = (room.directory, bytes);
        draft.push(reserved(plan, room.directory, bytes));
    }
    plan.finish(operation, draft)
}

/// Lets the bytes that a write adds to a file take the place of bytes that its session has reserved.
pub(crate) fn spend(
    plan: &Plan<'_>,
    file: &Located,
    mut bytes: u64,
    draft: &mut RecordDraft,
) -> Result<(), ViewError> {
    let (overlay, folded) = (plan.planning.overlay, plan.planning.folded);
    if bytes == 0 || file.tree != 0 || !overlay.totals.are_used(folded)? {
        return Ok(());
    }
    let seen = overlay.bounded(folded, Bound::Most);
    // A directory below the nearest quota has reservations if its own quota was just cleared.
    for (directory, row) in totals::chain(&seen, file.parent)? {
        let has_quota = row.rules.bytes_max.is_some();
        if (has_quota || row.reserved_here > 0)
            && let reserved @ 1.. = totals::reservation(&seen, session(plan), directory)?
        {
            draft.push(Kind::Reserved(v1::Reserved {
                session: session(plan),
                directory,
                bytes,
                is_spent: true,
            }));
            bytes = bytes.saturating_sub(reserved);
        }
        if has_quota || bytes == 0 {
            break;
        }
    }
    Ok(())
}
