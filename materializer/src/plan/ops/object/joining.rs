//! Joins the parts of an upload by reference. Extents that do not fit one record are first collected in a hidden file
//! of the upload, with one record for each request (FOLD-O4).
use super::edit::{Edit, Target};
use super::sources::Found;
use super::uploads;
use crate::objects::names::{self, Area};
use crate::objects::{Spot, Version, info_of};
use crate::plan::Unplanned;
use crate::plan::ops::splice::{self, Change, EXTENTS_PER_FILE};
use crate::plan::ops::{copy, lost, place};
use crate::state::content::{self, Wanted, is_in_extents, patches};
use bytes::Bytes;
use dfs_wire::contents::extents_in;
use dfs_wire::crc32c::combine;
use dfs_wire::objects::{JOINED_EXTENTS_MAX, PARTS_MAX};
use dfs_wire::{Code, v1};
use xxhash_rust::xxh3::Xxh3;

/// The approximate number of extents in one step. They fill about half of a record if they are compressed. Tests use a
/// smaller number, which they can reach.
const EXTENTS_PER_STEP: usize = if cfg!(test) { 200 } else { 8192 };

/// The parts that a request names, and the facts about the object that they make.
#[derive(Default)]
struct Parts {
    spots: Vec<Spot>,
    size: u64,
    /// It is 0 if the checksum of a part is not known.
    crc32c: u32,
    extents: usize,
    /// Identifies these parts in this order. A part that is uploaded again has another inode.
    fingerprint: String,
}

/// Returns the content of the object and removes the upload with all its parts, or takes one step towards this.
pub(super) fn join(edit: &mut Edit<'_, '_>, from: &v1::UploadedParts) -> Result<Found, Unplanned> {
    let upload = uploads::find(edit, from.upload)?;
    let parts = find_parts(edit, &upload.spot, from)?;
    place::check_size(edit.plan, edit.bucket.operation, parts.size)?;
    let most = match from.may_take_steps {
        true => EXTENTS_PER_FILE,
        false => JOINED_EXTENTS_MAX,
    };
    if parts.extents > most {
        let why = format!("its parts have more than {most} extents");
        return Err(edit.refuse(Code::Invalid, why));
    }
    let tree = edit.bucket.tree();
    let mut given = if from.may_take_steps && parts.extents > EXTENTS_PER_STEP {
        match find_collected(edit, &upload.spot, &parts)? {
            Some(all) if all.size() == parts.size => {
                copy::what_stands(edit.plan, tree, all.entry())?
            }
            collected => return step(edit, &upload.spot, &parts, collected.as_ref()),
        }
    } else {
        let mut whole = v1::Content::default();
        for part in &parts.spots {
            let content = edit.plan.planning.content(tree, part.entry())?;
            whole.extents.extend(content.extents);
        }
        whole.into()
    };
    for (spot, part) in parts.spots.iter().zip(&from.parts) {
        check_not_lost(edit, spot, part.number)?;
    }
    (given.content.size, given.content.crc32c) = (parts.size, parts.crc32c);
    edit.remove_version(&upload)?;
    Ok(Found::Content(given))
}

fn has_only_extents(file: &Spot) -> bool {
    let entry = file.entry();
    file.is_regular() && (file.size() == 0 || (is_in_extents(entry) && patches(entry).is_empty()))
}

fn find_parts(
    edit: &Edit<'_, '_>,
    upload: &Spot,
    from: &v1::UploadedParts,
) -> Result<Parts, Unplanned> {
    if from.parts.len() > PARTS_MAX as usize {
        return Err(edit.refuse(Code::Invalid, "it has too many parts"));
    }
    // Quotas do not limit a step, so it must not name a part twice.
    if from.may_take_steps && !from.parts.is_sorted_by(|a, b| a.number < b.number) {
        return Err(edit.refuse(Code::Invalid, "its parts are not in ascending order"));
    }
    let (mut parts, mut hash, mut is_checksum_known) = (Parts::default(), Xxh3::new(), true);
    for part in &from.parts {
        let spot = edit.get(upload.inode(), &names::part(part.number))?;
        let spot = spot.filter(has_only_extents);
        let found = spot.map(|spot| Version::new(Vec::new(), spot, Some(Area::Uploads)));
        let Some(found) = found.filter(|found| found.info.etag == part.etag) else {
            let why = format!("its upload has no part {} with this ETag", part.number);
            return Err(edit.refuse(Code::NotFound, why));
        };
        // Anybody who can write into the directory of the upload may have moved a file there.
        edit.bucket.need_read(&found.spot)?;
        let entry = found.spot.entry();
        if let Some(content) = &entry.content {
            is_checksum_known &= content.size == 0 || content.crc32c != 0;
            parts.crc32c = combine(parts.crc32c, content.crc32c, content.size);
            parts.size += content.size;
            parts.extents += entry.chunked_extents as usize + content.extents.len();
        }
        hash.update(&entry.inode.to_le_bytes());
        hash.update(part.etag.as_bytes());
        parts.spots.push(found.spot);
    }
    if !is_checksum_known {
        parts.crc32c = 0;
    }
    parts.fingerprint = format!("{:032x}", hash.digest128());
    Ok(parts)
}

/// The code is not LOST, because clients of S3 would only repeat the request.
fn check_not_lost(edit: &Edit<'_, '_>, part: &Spot, number: u32) -> Result<(), Unplanned> {
    let Some(why) = lost::of_file(edit.plan, edit.bucket.tree(), part.entry())? else {
        return Ok(());
    };
    let why = format!("part {number} must be uploaded again: {why}");
    Err(edit.refuse(Code::Invalid, why))
}

/// Finds the file in which earlier steps have collected the first extents of exactly these parts.
fn find_collected(
    edit: &Edit<'_, '_>,
    upload: &Spot,
    parts: &Parts,
) -> Result<Option<Spot>, Unplanned> {
    let found = edit.get(upload.inode(), names::JOINED)?.filter(|file| {
        has_only_extents(file)
            && file.entry().links <= 1
            && file.size() <= parts.size
            && info_of(file.entry()).is_some_and(|info| info.etag == parts.fingerprint)
    });
    if let Some(file) = &found {
        edit.bucket.need_read(file)?;
    }
    Ok(found)
}

/// Adds the next extents to the collected ones. The first step replaces a file that was collected from other parts.
fn step(
    edit: &mut Edit<'_, '_>,
    upload: &Spot,
    parts: &Parts,
    collected: Option<&Spot>,
) -> Result<Found, Unplanned> {
    let offset = collected.map_or(0, Spot::size);
    let content = next_extents(edit, parts, offset)?;
    let joined_bytes = offset + content.size;
    let info = v1::ObjectInfo {
        etag: parts.fingerprint.clone(),
        ..v1::ObjectInfo::default()
    };
    // The parts already count for quotas, and the last record removes them together with this file.
    edit.draft.exempt.frees_room = true;
    if let Some(file) = collected {
        let change = Change {
            offset,
            length: 0,
            content,
            crc32c: 0,
        };
        let at = file.located(edit.bucket.tree());
        splice::push(edit.plan, &mut edit.draft, &at, file.entry(), change)?;
        edit.set_info(file, &info)?;
    } else {
        let target = Target::new(upload.inode(), Bytes::from_static(names::JOINED));
        edit.make_file(target, content.into(), &info)?;
    }
    Ok(Found::Step { joined_bytes })
}

/// Returns the extents for one step, from this offset in the object on. The parts have holds on them until the record
/// adds the new ones, so no guard is needed (FOLD-S4).
fn next_extents(
    edit: &Edit<'_, '_>,
    parts: &Parts,
    mut offset: u64,
) -> Result<v1::Content, Unplanned> {
    let (tree, planning) = (edit.bucket.tree(), edit.plan.planning);
    let seen = planning.overlay.over(planning.folded);
    let mut next = v1::Content::default();
    for part in &parts.spots {
        if offset >= part.size() {
            offset -= part.size();
            continue;
        }
        planning.check_copied(tree, part.entry().content_key(), offset)?;
        let wanted = Wanted {
            offset,
            extents: EXTENTS_PER_STEP - next.extents.len(),
        };
        let found = content::part(&seen, tree, part.entry(), None, wanted)?;
        let rest = offset - found.offset..part.size() - found.offset;
        next.extents.extend(extents_in(&found.extents, rest));
        // Rows are read whole, and the first one may begin with extents that an earlier step has taken.
        let is_read = found.offset + content::length(&found.extents) == part.size();
        if !is_read || next.extents.len() >= EXTENTS_PER_STEP {
            break;
        }
        offset = 0;
    }
    next.size = content::length(&next.extents);
    Ok(next)
}
