//! Finds the content of a new object. A copy and an upload give their extents, so no byte is moved (FOLD-B3).
use super::edit::Edit;
use super::joining;
use crate::objects::Bucket;
use crate::objects::names::KeyPath;
use crate::permit::{Rights, Who};
use crate::plan::Unplanned;
use crate::plan::ops::content::{self, Given};
use crate::plan::ops::{copy, lost};
use crate::state::walk::Operation;
use dfs_wire::objects::{self, KEY_BYTES_MAX};
use dfs_wire::v1::put_object::Source;
use dfs_wire::{Code, v1};

pub(super) enum Found {
    Content(Given),
    /// The record only joins more parts of an upload, and makes no object.
    Step {
        joined_bytes: u64,
    },
}

pub(super) fn content(
    edit: &mut Edit<'_, '_>,
    op: &v1::ChangeObject,
    put: &v1::PutObject,
) -> Result<Found, Unplanned> {
    match &put.source {
        None => sent(edit, op).map(Found::Content),
        Some(Source::CopyOf(from)) => copied(edit, from).map(Found::Content),
        Some(Source::PartsOf(from)) => joining::join(edit, from),
    }
}

/// Returns the content in the request.
pub(super) fn sent(edit: &mut Edit<'_, '_>, op: &v1::ChangeObject) -> Result<Given, Unplanned> {
    let sent = op.content.clone().unwrap_or_default();
    content::take(edit.plan, edit.bucket.operation, &sent, &mut edit.draft)?;
    Ok(sent.into())
}

fn copied(edit: &Edit<'_, '_>, from: &v1::CopiedObject) -> Result<Given, Unplanned> {
    if from.key.len() > KEY_BYTES_MAX {
        return Err(edit.refuse(Code::Invalid, "the key of its source is too long"));
    }
    let directory = v1::Path {
        path: from.bucket.clone(),
        ..v1::Path::default()
    };
    let path = &objects::shown_path(Some(&directory), &from.key);
    let (operation, planning) = (Operation { verb: "copy", path }, edit.plan.planning);
    let who = Who::of(edit.plan.context.caller);
    let rights = who.map(|who| Rights::new(&planning, who, operation));
    let bucket = Bucket::open(&planning, rights, operation, Some(&directory))?;
    let key = KeyPath::of(&from.key);
    let found = bucket.version(&key, &bucket.descend(&key)?, from.version)?;
    let found = found.filter(|found| !found.info.is_delete_marker);
    let found = found.ok_or_else(|| operation.not_found())?;
    bucket.need_read(&found.spot)?;
    if found.info.etag != from.etag {
        let why = "it no longer has this ETag";
        return Err(operation.refuse(Code::NotFound, why).into());
    }
    let given = copy::what_stands(edit.plan, directory.tree, found.spot.entry())?;
    lost::check_copied(edit.plan, operation, &given.content.extents, given.source)?;
    Ok(given)
}
