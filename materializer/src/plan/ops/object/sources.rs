//! Finds the content of a new object. A copy and an upload give their extents, so no byte is moved (FOLD-B3).
use super::edit::Edit;
use super::uploads;
use crate::objects::names::{self, Area, KeyPath};
use crate::objects::{Bucket, Spot, Version};
use crate::permit::{Rights, Who};
use crate::plan::Unplanned;
use crate::plan::ops::content::{self, Given};
use crate::plan::ops::copy;
use crate::state::content::{is_in_extents, patches};
use crate::state::walk::Operation;
use dfs_wire::crc32c::combine;
use dfs_wire::objects::{self, JOINED_EXTENTS_MAX, KEY_BYTES_MAX, PARTS_MAX};
use dfs_wire::v1::put_object::Source;
use dfs_wire::{Code, v1};

pub(super) fn content(
    edit: &mut Edit<'_, '_>,
    op: &v1::ChangeObject,
    put: &v1::PutObject,
) -> Result<Given, Unplanned> {
    match &put.source {
        None => sent(edit, op),
        Some(Source::CopyOf(from)) => copied(edit, from),
        Some(Source::PartsOf(from)) => joined(edit, from),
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
    copy::what_stands(edit.plan, directory.tree, found.spot.entry())
}

fn has_only_extents(part: &Spot) -> bool {
    part.size() == 0 || (is_in_extents(part.entry()) && patches(part.entry()).is_empty())
}

/// Joins the parts, and removes the upload with all its parts.
fn joined(edit: &mut Edit<'_, '_>, from: &v1::UploadedParts) -> Result<Given, Unplanned> {
    let upload = uploads::find(edit, from.upload)?;
    if from.parts.len() > PARTS_MAX as usize {
        return Err(edit.refuse(Code::Invalid, "it has too many parts"));
    }
    let (mut whole, mut is_checksum_known) = (v1::Content::default(), true);
    for part in &from.parts {
        let spot = edit.get(upload.spot.inode(), &names::part(part.number))?;
        let spot = spot.filter(|it| it.is_regular() && has_only_extents(it));
        let found = spot.map(|spot| Version::new(Vec::new(), spot, Some(Area::Uploads)));
        let Some(found) = found.filter(|found| found.info.etag == part.etag) else {
            let why = format!("its upload has no part {} with this ETag", part.number);
            return Err(edit.refuse(Code::NotFound, why));
        };
        // Anybody who can write into the directory of the upload may have moved a file there.
        edit.bucket.need_read(&found.spot)?;
        let entry = found.spot.entry();
        if whole.extents.len() + entry.chunked_extents as usize > JOINED_EXTENTS_MAX {
            let why = format!("its parts have more than {JOINED_EXTENTS_MAX} extents");
            return Err(edit.refuse(Code::Invalid, why));
        }
        let content = edit.plan.planning.content(edit.bucket.tree(), entry)?;
        is_checksum_known &= content.size == 0 || content.crc32c != 0;
        whole.crc32c = combine(whole.crc32c, content.crc32c, content.size);
        whole.size += content.size;
        whole.extents.extend(content.extents);
    }
    if !is_checksum_known {
        whole.crc32c = 0;
    }
    edit.remove_version(&upload)?;
    Ok(whole.into())
}
