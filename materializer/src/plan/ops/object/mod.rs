//! Changes one key of a bucket in one record (FOLD-O rules). All entries are found first, and then changed.
//!
//! - `edit`: the mutations, with the directories that they need and those that they leave empty
//! - `versions`: puts, deletions and tags; `sources`: the content of a copy or an upload; `uploads`: uploads and parts
//! - `joining`: joins the parts of an upload, in several records if they have many extents
//! - `expire`: what a lifecycle rule has judged
//! - `locks`: retentions and legal holds
mod edit;
mod expire;
mod joining;
mod locks;
mod sources;
mod uploads;
mod versions;

use self::edit::Edit;
use super::Plan;
use crate::control::placing;
use crate::objects::names::KeyPath;
use crate::objects::{Bucket, Entries};
use crate::permit::{Rights, Who};
use crate::plan::{Planned, Planning, Unplanned};
use crate::state::keys;
use crate::state::walk::Operation;
use crate::view::{Keyspace, Read};
use bytes::Bytes;
use dfs_wire::format::OBJECTS;
use dfs_wire::objects::{self, KEY_BYTES_MAX, ObjectDone};
use dfs_wire::v1::change_object::Change;
use dfs_wire::{Code, Refusal, v1};

impl Entries for Planning<'_> {
    fn names(&self, from: Vec<u8>, to: Vec<u8>, most: usize) -> Result<Vec<Bytes>, Unplanned> {
        let (seen, mut names) = (self.overlay.over(self.folded), Vec::new());
        for row in seen.scan(Keyspace::Head, &from, &to).take(most) {
            names.push(Bytes::copy_from_slice(keys::name_of(&row?.0)));
        }
        // A locked frame may add the names that are lacking.
        match self.overlay.lock_within(from, to) {
            Some(locking) if names.len() < most => Err(Unplanned::Blocked(locking)),
            _ => Ok(names),
        }
    }

    fn has_no_entries(&self, tree: u64, directory: u64) -> Result<bool, Unplanned> {
        self.is_empty(tree, directory)
    }
}

const ETAG_BYTES_MAX: usize = 64;
/// The details of a part are its checksum. One answer has those of all parts.
const PART_DETAILS_BYTES_MAX: usize = 256;

/// Any client can send a change, and gateways put its ETag into the listings of other users without escaping it.
fn check_request(op: &v1::ChangeObject, change: &Change) -> Result<(), Refusal> {
    let (etag, part_details) = match change {
        Change::Put(put) => (put.etag.as_str(), 0),
        Change::PutPart(part) => (part.etag.as_str(), part.details.len()),
        _ => ("", 0),
    };
    let is_plain = etag
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    let why = if op.bucket.as_ref().is_some_and(|bucket| bucket.tree != 0) {
        "objects can be changed only in the main tree".to_owned()
    } else if !is_plain || etag.len() > ETAG_BYTES_MAX {
        format!("an ETag has at most {ETAG_BYTES_MAX} letters, digits and dashes")
    } else if part_details > PART_DETAILS_BYTES_MAX {
        format!("the details of a part have at most {PART_DETAILS_BYTES_MAX} bytes")
    } else {
        return Ok(());
    };
    Err(Refusal::new(Code::Invalid, "the change of an object", why))
}

pub(crate) fn plan(plan: &mut Plan<'_>, op: &v1::ChangeObject) -> Result<Planned, Unplanned> {
    placing::require_format("writing objects", OBJECTS, plan.planning.format()?)?;
    let is_key = (1..=KEY_BYTES_MAX).contains(&op.key.len());
    let Some(change) = op.change.as_ref().filter(|_| is_key) else {
        let why = "the key is empty or too long, or this build does not know the change";
        return Err(Refusal::new(Code::Invalid, "the change of an object", why).into());
    };
    check_request(op, change)?;
    let verb = match change {
        Change::Put(_) => "put",
        Change::Delete(_) | Change::Expire(_) => "remove",
        Change::Tag(_) => "set the tags of",
        Change::Lock(_) => "change the lock of",
        Change::BeginUpload(_) | Change::PutPart(_) => "upload to",
        Change::AbortUpload(_) => "end an upload to",
    };
    let path = &objects::shown_path(op.bucket.as_ref(), &op.key);
    let (operation, planning) = (Operation { verb, path }, plan.planning);
    let rights = Who::of(plan.context.caller).map(|who| Rights::new(&planning, who, operation));
    let owner;
    let bucket = match change {
        Change::Expire(_) => {
            owner = expire::owner(plan, op, operation)?;
            expire::open(&planning, owner.as_ref(), op, operation)?
        }
        _ => Bucket::open(&planning, rights, operation, op.bucket.as_ref())?,
    };
    let key = KeyPath::of(&op.key);
    // Requests for objects have no mode.
    plan.mode_not_chosen = true;
    let mut edit = Edit::new(plan, &bucket, &key)?;
    edit.draft.exempt.moves_versions = locks::rule(&edit)?.is_some();
    if let Change::Delete(delete) = change {
        // The owner of another directory above the object must not count.
        edit.draft.exempt.bypasses_governance = delete.bypasses_governance
            && edit.draft.exempt.moves_versions
            && locks::need_bucket(&edit, "bypass").is_ok();
    }
    let done = match change {
        Change::Put(put) => versions::put(&mut edit, op, put)?,
        Change::Delete(delete) => versions::delete(&mut edit, op, delete.version)?,
        Change::Tag(tag) => versions::tag(&mut edit, op, tag)?,
        Change::Lock(lock) => locks::change(&mut edit, lock)?,
        Change::BeginUpload(begin) => uploads::begin(&mut edit, begin)?,
        Change::PutPart(part) => uploads::put_part(&mut edit, op, part)?,
        Change::AbortUpload(abort) => uploads::abort(&mut edit, abort.upload)?,
        Change::Expire(expire) => expire::expire(&mut edit, op, expire)?,
    };
    edit.finish(ObjectDone {
        is_versioned: bucket.versioning() != v1::Versioning::Off,
        ..done
    })
}
