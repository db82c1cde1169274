//! Begins and ends uploads. An upload is a hidden directory, and each part is a file in it (FOLD-O4).
use super::edit::{Edit, Target};
use super::{locks, sources};
use crate::objects::Version;
use crate::objects::names::{self, Area, Ending};
use crate::plan::Unplanned;
use dfs_wire::objects::{HIDDEN_MODE, ObjectDone, PARTS_MAX};
use dfs_wire::{Code, v1};

pub(super) fn find(edit: &Edit<'_, '_>, number: u64) -> Result<Version, Unplanned> {
    let upload = edit.bucket.upload(edit.path.key, number)?;
    upload.ok_or_else(|| edit.refuse(Code::NotFound, "there is no such upload"))
}

pub(super) fn begin(
    edit: &mut Edit<'_, '_>,
    begin: &v1::BeginUpload,
) -> Result<ObjectDone, Unplanned> {
    edit.bucket.need_change(&edit.above, None)?;
    if let Some(asked) = begin.lock {
        locks::check(edit, asked)?;
    }
    // The record makes an inode after this, so the number is never assigned again.
    let number = edit.plan.ids.allocate();
    let target = edit.numbered_target(Area::Uploads, Ending::Order(number))?;
    if edit.get(target.directory, &target.name)?.is_some() {
        return Err(edit.refuse(Code::Busy, "an entry has the name of the new upload"));
    }
    let attr = edit.attr_in(&edit.bucket.root, HIDDEN_MODE);
    let directory = edit.make_directory(target, attr, None)?;
    let info = v1::ObjectInfo {
        tags: begin.tags.clone(),
        details: begin.details.clone(),
        lock: begin.lock,
        ..v1::ObjectInfo::default()
    };
    edit.set_info(&directory, &info)?;
    Ok(ObjectDone {
        number,
        ..ObjectDone::default()
    })
}

pub(super) fn put_part(
    edit: &mut Edit<'_, '_>,
    op: &v1::ChangeObject,
    part: &v1::PutPart,
) -> Result<ObjectDone, Unplanned> {
    edit.bucket.need_change(&edit.above, None)?;
    let upload = find(edit, part.upload)?;
    let given = sources::sent(edit, op)?;
    if !(1..=PARTS_MAX).contains(&part.number) || !given.content.inline.is_empty() {
        let why = format!("a part needs a number from 1 to {PARTS_MAX}, and its bytes in extents");
        return Err(edit.refuse(Code::Invalid, why));
    }
    let target = Target::new(upload.spot.inode(), names::part(part.number));
    let info = v1::ObjectInfo {
        etag: part.etag.clone(),
        details: part.details.clone(),
        ..v1::ObjectInfo::default()
    };
    edit.make_file(target, given, &info)?;
    Ok(ObjectDone::default())
}

pub(super) fn abort(edit: &mut Edit<'_, '_>, number: u64) -> Result<ObjectDone, Unplanned> {
    let upload = find(edit, number)?;
    edit.remove_version(&upload)?;
    Ok(ObjectDone::default())
}
