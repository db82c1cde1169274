//! Gives versions of objects a retention or a legal hold (FOLD-Q7). `plan/ops/rules` enforces them.
use super::edit::Edit;
use crate::objects;
use crate::plan::Unplanned;
use crate::plan::ops::rules::locked;
use crate::plan::totals::Bound;
use crate::state::totals;
use dfs_wire::objects::ObjectDone;
use dfs_wire::v1::RetentionMode;
use dfs_wire::v1::lock_object::Change;
use dfs_wire::{Code, Refusal, v1};

/// Returns the lock rule of the bucket. In a cluster without rules, this reads no row.
pub(super) fn rule(edit: &Edit<'_, '_>) -> Result<Option<v1::LockRule>, Unplanned> {
    let (overlay, folded) = (edit.plan.planning.overlay, edit.plan.planning.folded);
    if !overlay.totals.are_used(folded)? {
        return Ok(None);
    }
    let seen = overlay.bounded(folded, Bound::Most);
    Ok(totals::lock_rule(&seen, edit.bucket.root.inode())?)
}

/// Checks a lock that a request names.
pub(super) fn check(edit: &Edit<'_, '_>, asked: v1::ObjectLock) -> Result<(), Unplanned> {
    let why = match (rule(edit)?, asked.is_valid()) {
        (None, _) => "the bucket has no object lock",
        (_, false) => "a retention has a mode, and a time before the year 10000",
        (Some(_), true) => return Ok(()),
    };
    Err(edit.refuse(Code::Invalid, why))
}

/// Returns the lock of a new version. If the request names no retention, that of the bucket applies.
pub(super) fn of_new(
    edit: &mut Edit<'_, '_>,
    asked: Option<v1::ObjectLock>,
) -> Result<Option<v1::ObjectLock>, Unplanned> {
    if let Some(asked) = asked {
        check(edit, asked)?;
    }
    let Some(rule) = rule(edit)? else {
        return Ok(None);
    };
    let mut lock = asked.unwrap_or_default();
    if lock.mode() == RetentionMode::None && rule.mode() != RetentionMode::None {
        // Clients see whole milliseconds, and must be able to set the time that they have read.
        let now_us = u64::try_from(edit.plan.context.now_ns / 1_000_000 * 1000).unwrap_or(0);
        (lock.mode, lock.until_us) = (rule.mode, now_us.saturating_add(rule.period_us()));
    }
    edit.draft.exempt.sets_lock = true;
    Ok((lock != v1::ObjectLock::default()).then_some(lock))
}

/// Refuses unless the caller owns the bucket, or permissions do not limit it.
pub(super) fn need_bucket(edit: &Edit<'_, '_>, action: &str) -> Result<(), Refusal> {
    let (rights, bucket) = (edit.bucket.rights.as_ref(), edit.bucket.root.entry());
    rights.map_or(Ok(()), |rights| rights.need_bucket(bucket, action))
}

pub(super) fn change(
    edit: &mut Edit<'_, '_>,
    op: &v1::LockObject,
) -> Result<ObjectDone, Unplanned> {
    let found = edit.bucket.version(edit.path, &edit.above, op.version)?;
    let Some(found) = found.filter(|found| !found.info.is_delete_marker) else {
        return Err(edit.refuse(Code::NotFound, "there is no such object"));
    };
    if let Some(rights) = &edit.bucket.rights
        && need_bucket(edit, "lock").is_err()
    {
        rights.need_tags(found.spot.entry())?;
    }
    let old = found.info.lock.unwrap_or_default();
    let new = match op.change {
        Some(Change::Retention(asked)) => v1::ObjectLock {
            has_legal_hold: old.has_legal_hold,
            ..asked
        },
        Some(Change::LegalHold(has_legal_hold)) => v1::ObjectLock {
            has_legal_hold,
            ..old
        },
        None => return Err(edit.refuse(Code::Invalid, "this build does not know the change")),
    };
    check(edit, new)?;
    if found.spot.is_directory() {
        let why = "it is a directory, and only objects that are files can be locked";
        return Err(edit.refuse(Code::Invalid, why));
    }
    // Another name may be in a bucket of another owner, or in a directory of a user who has never chosen a lock.
    if found.spot.entry().links > 1 && new != v1::ObjectLock::default() {
        let why = "it has several hard links, and only a file with one name can be locked";
        let refusal = edit.bucket.operation.refuse(Code::Invalid, why);
        return Err(refusal.advice("Copy the object, and lock the copy").into());
    }
    if old.has_legal_hold && !new.has_legal_hold {
        need_bucket(edit, "end a legal hold in the bucket that has")?;
    }
    if new.mode != old.mode || new.until_us < old.until_us {
        check_weaker(edit, old, op.bypasses_governance)?;
    }
    let info = v1::ObjectInfo {
        lock: Some(new),
        ..objects::info_of(found.spot.entry()).unwrap_or_default()
    };
    edit.draft.exempt.sets_lock = true;
    edit.set_info(&found.spot, &info)?;
    Ok(ObjectDone {
        number: found.info.version,
        ..ObjectDone::default()
    })
}

/// Checks that a retention may become shorter, or get another mode.
fn check_weaker(edit: &Edit<'_, '_>, old: v1::ObjectLock, bypasses: bool) -> Result<(), Refusal> {
    let why = match old.mode_at(edit.plan.context.expiry_us) {
        RetentionMode::None => return Ok(()),
        RetentionMode::Governance if bypasses => {
            return need_bucket(edit, "bypass governance mode in the bucket that has");
        }
        RetentionMode::Governance => {
            "a retention in governance mode can only become longer, unless the request bypasses it"
        }
        RetentionMode::Compliance => "a retention in compliance mode can only become longer",
    };
    Err(locked(why).naming(edit.bucket.operation.to_string()))
}
