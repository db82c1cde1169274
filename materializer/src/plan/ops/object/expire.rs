//! Ends a version or an upload that a lifecycle rule has judged, unless the judgement no longer holds (FOLD-O4).
use super::edit::Edit;
use super::{uploads, versions};
use crate::objects::names::{Area, Ending, KeyPath};
use crate::objects::{Bucket, Version};
use crate::permit::{Rights, Who};
use crate::plan::ops::{Plan, lost};
use crate::plan::{Planning, Unplanned};
use crate::state::walk::Operation;
use dfs_rpc::caller::{Caller, Verified};
use dfs_wire::objects::{ENABLED, NEWER_VERSIONS_MAX, ObjectDone, VERSIONING};
use dfs_wire::v1::{Expiry, Versioning};
use dfs_wire::{Code, v1};

/// FOLD-O6: returns the owner of the bucket, whose permissions limit its rules. Returns `None` if nobody has signed in.
pub(super) fn owner(
    plan: &Plan<'_>,
    op: &v1::ChangeObject,
    operation: Operation<'_>,
) -> Result<Option<Caller>, Unplanned> {
    let caller = plan.context.caller;
    if let Some(who) = Who::of(caller) {
        who.need_gateway(operation)?;
    }
    let Some(verified) = caller.verified() else {
        return Ok(None);
    };
    let bucket = Bucket::open(&plan.planning, None, operation, op.bucket.as_ref())?;
    let uid = bucket.root.attr().uid;
    let known = verified.gate.access().user(uid).cloned();
    let user = known.unwrap_or_else(|| v1::User {
        name: format!("uid {uid}"),
        uid,
        ..v1::User::default()
    });
    let owner = Verified {
        user,
        ..verified.clone()
    };
    Ok(Some(Caller::of_user(owner, None)))
}

/// Opens the bucket for its owner.
pub(super) fn open<'a, 'p>(
    planning: &'a Planning<'p>,
    owner: Option<&'a Caller>,
    op: &v1::ChangeObject,
    operation: Operation<'a>,
) -> Result<Bucket<'a, Planning<'p>>, Unplanned> {
    let who = owner.and_then(Who::of);
    let rights = who.map(|who| Rights::new(planning, who, operation));
    let mut bucket = Bucket::open(planning, rights, operation, op.bucket.as_ref())?;
    bucket.need_rules()?;
    // While versioning is suspended, a deletion also ends other versions "null". No rule has judged them, so this one
    // is planned as if versioning were enabled.
    if bucket.versioning() == Versioning::Suspended && has_other_null(&bucket, &op.key)? {
        let xattrs = bucket.root.row.value.xattrs.iter_mut();
        for xattr in xattrs.filter(|xattr| xattr.name == VERSIONING) {
            xattr.value = ENABLED.into();
        }
    }
    Ok(bucket)
}

fn has_other_null(bucket: &Bucket<'_, Planning<'_>>, key: &str) -> Result<bool, Unplanned> {
    let path = KeyPath::of(key);
    let at_path = bucket.at_path(&path, &bucket.descend(&path)?)?;
    Ok(bucket.in_area(Area::Versions, key, Ending::Null)?.is_some()
        || (at_path.is_some() && bucket.in_area(Area::Keys, key, Ending::Plain)?.is_some()))
}

/// Returns this very version. Another file may have got its number since the listing.
fn find(edit: &Edit<'_, '_>, judged: v1::JudgedVersion) -> Result<Option<Version>, Unplanned> {
    let (bucket, number) = (edit.bucket, judged.number);
    let is_it = |found: &Version| found.spot.inode() == judged.inode;
    let found = bucket.version(edit.path, &edit.above, Some(number))?;
    if let Some(found) = found.filter(is_it) {
        return Ok(Some(found));
    }
    let earlier = bucket.in_area(Area::Versions, edit.path.key, Ending::of_version(number))?;
    Ok(earlier.filter(is_it))
}

/// Returns the judged version if everything that the rule has relied on is still true.
fn still_judged(
    edit: &Edit<'_, '_>,
    expire: &v1::ExpireObject,
) -> Result<Option<Version>, Unplanned> {
    let (bucket, judged) = (edit.bucket, expire.judged.unwrap_or_default());
    let found = match expire.expiry() {
        Expiry::Upload => bucket.upload(edit.path.key, judged.number)?,
        _ => find(edit, judged)?,
    };
    // A row that a plan in flight has changed has the largest LSN.
    let is_same = |it: &Version| it.spot.row.lsn.max(bucket.root.row.lsn) <= expire.seen_lsn;
    let Some(found) = found.filter(is_same) else {
        return Ok(None);
    };
    for newer in &expire.newer {
        if find(edit, *newer)?.is_none() {
            return Ok(None);
        }
    }
    let latest = bucket.version(edit.path, &edit.above, None)?;
    // FOLD-B21: it may be the last version that can be read.
    if expire.expiry() == Expiry::Earlier
        && let Some(latest) = &latest
        && let Some(why) = lost::of_file(edit.plan, bucket.tree(), latest.spot.entry())?
    {
        let why = format!("its latest version cannot be read: {why}");
        return Err(edit.refuse(Code::Lost, why));
    }
    let is_latest = latest.is_some_and(|latest| latest.spot.inode() == judged.inode);
    let is_marker = found.info.is_delete_marker;
    let holds = match expire.expiry() {
        Expiry::Current => is_latest && !is_marker,
        Expiry::Earlier => !is_latest,
        // Otherwise the version before it would come back.
        Expiry::Marker => {
            is_latest && is_marker && bucket.newest_earlier(edit.path.key)?.len() == 1
        }
        Expiry::Upload => true,
        Expiry::Unspecified => false,
    };
    Ok(holds.then_some(found))
}

pub(super) fn expire(
    edit: &mut Edit<'_, '_>,
    op: &v1::ChangeObject,
    expire: &v1::ExpireObject,
) -> Result<ObjectDone, Unplanned> {
    // Beside those that the rule keeps, it names the latest version and the next one.
    if expire.newer.len() > NEWER_VERSIONS_MAX + 2 {
        return Err(edit.refuse(Code::Invalid, "it names too many newer versions"));
    }
    if edit.plan.context.now_ns.max(0).cast_unsigned() / 1000 < expire.due_us {
        let why = "it has not expired yet by the clock of the primary";
        return Err(edit.refuse(Code::State, why));
    }
    let Some(found) = still_judged(edit, expire)? else {
        let why = "it has changed since the lifecycle rule judged it";
        return Err(edit.refuse(Code::Conflict, why));
    };
    let owner = edit.bucket.root.attr();
    (edit.uid, edit.gid) = (owner.uid, owner.gid);
    // FOLD-Q5: an object must get a delete marker before its version can expire.
    edit.draft.exempt.frees_room = true;
    match (expire.expiry(), edit.bucket.versioning()) {
        (Expiry::Upload, _) => uploads::abort(edit, expire.judged.unwrap_or_default().number),
        (Expiry::Current, Versioning::Off) => versions::delete(edit, op, Some(found.info.version)),
        (Expiry::Current, _) => versions::delete(edit, op, None),
        _ => {
            edit.bucket.need_change(&edit.above, Some(&found.spot))?;
            versions::store_numbers(edit, &found)?;
            edit.remove_version(&found)?;
            Ok(ObjectDone::default())
        }
    }
}
