//! Puts, deletes and tags objects, and keeps their earlier versions (FOLD-O4).
use super::edit::Edit;
use super::sources::{self, Found};
use super::{locks, uploads};
use crate::objects::names::{Area, Ending};
use crate::objects::{self, Version};
use crate::plan::Unplanned;
use crate::state::pins;
use dfs_wire::objects::ObjectDone;
use dfs_wire::v1::Versioning;
use dfs_wire::v1::put_object::Source;
use dfs_wire::{Code, v1};

/// All ids are below this. So a number stays unique if a multiple of it is added.
const ID_SPAN: u64 = dfs_wire::shards::id_base(1);
/// No cluster gives such numbers, and higher ones stand for implied markers.
const NUMBER_MAX: u64 = 1 << 61;

/// The entries that a new version of a key ends.
struct Standing {
    at_path: Option<Version>,
    /// It is current unless there is an object at the path.
    hidden: Option<Version>,
    /// An earlier version "null", if the new version has that name too.
    null: Option<Version>,
}

impl Standing {
    /// Also checks that the caller may end them.
    fn find(edit: &Edit<'_, '_>) -> Result<Standing, Unplanned> {
        let (bucket, key) = (edit.bucket, edit.path.key);
        bucket.need_change(&edit.above, None)?;
        let at_path = bucket.at_path(edit.path, &edit.above)?;
        let hidden = bucket.displaced(key)?;
        let null = match bucket.versioning() {
            Versioning::Suspended => bucket.in_area(Area::Versions, key, Ending::Null)?,
            Versioning::Off | Versioning::Enabled => None,
        };
        for ended in at_path.iter().chain(&hidden).chain(&null) {
            bucket.need_change(&edit.above, Some(&ended.spot))?;
        }
        Ok(Standing {
            at_path,
            hidden,
            null,
        })
    }

    fn current(&self) -> Option<&Version> {
        self.at_path.as_ref().or(self.hidden.as_ref())
    }

    /// Ends them, and returns an info that has only the numbers of the new version.
    fn end(&self, edit: &mut Edit<'_, '_>) -> Result<v1::ObjectInfo, Unplanned> {
        let versioning = edit.bucket.versioning();
        if let Some(null) = &self.null {
            edit.remove_version(null)?;
        }
        let ended = || self.hidden.iter().chain(&self.at_path);
        // A stream may have brought an earlier version with a higher number than the current one has.
        let earlier = match versioning {
            Versioning::Off => 0,
            _ => newest_number(edit, ended().map(|it| !it.order()).min().unwrap_or(0))?,
        };
        let mut newest = earlier;
        for version in ended() {
            match (versioning, version.info.version) {
                (Versioning::Enabled, _) | (Versioning::Suspended, 1..) => {
                    newest = newest.max(keep(edit, version, earlier)?);
                }
                _ => remove(edit, version)?,
            }
        }
        if versioning != Versioning::Off {
            newest = newest.max(self.current().map_or(0, |it| !it.order()));
        }
        // FOLD-O4: the record of a numbered version makes an inode after this, so that number is never assigned again.
        let (number, mut info) = (number_above(edit, newest), v1::ObjectInfo::default());
        match versioning {
            Versioning::Enabled => info.version = number,
            Versioning::Off | Versioning::Suspended => info.null_number = number,
        }
        Ok(info)
    }
}

/// Returns the number by which the newest earlier version is sorted, but at least `least`.
fn newest_number(edit: &Edit<'_, '_>, least: u64) -> Result<u64, Unplanned> {
    let earlier = edit.bucket.earlier_above(edit.path.key, least)?;
    Ok(earlier.first().map_or(0, |it| !it.order()).max(least))
}

/// Returns a new number. The next id is too low only if versions were copied from a cluster that has used more ids.
fn number_above(edit: &mut Edit<'_, '_>, newest: u64) -> u64 {
    let id = edit.plan.ids.allocate();
    match (id..NUMBER_MAX).contains(&newest) {
        true => id + (newest + 1 - id).next_multiple_of(ID_SPAN),
        false => id,
    }
}

/// Makes a current version an earlier one, and returns its number. No earlier one has a number above `newest`.
fn keep(edit: &mut Edit<'_, '_>, version: &Version, newest: u64) -> Result<u64, Unplanned> {
    let number = kept_number(edit, version, newest)?;
    let (key, ending) = (edit.path.key, Ending::of_version(number));
    let mut target = edit.numbered_target(Area::Versions, ending)?;
    // An entry that somebody has put there must not be replaced.
    if ending == Ending::Null && edit.get(target.directory, &target.name)?.is_some() {
        let numbered = Ending::of_version(version.spot.inode());
        target = edit.hidden_target(Area::Versions, key, numbered)?;
    }
    if version.spot.is_directory() {
        edit.make_file(target, v1::Content::default().into(), &version.info)?;
        remove(edit, version)?;
    } else {
        edit.move_version(version, target)?;
    }
    Ok(number)
}

/// Returns the number with which a version is kept. A file from another interface, or an object from another key, may be older
/// than the versions before it. It then gets a new number, or lifecycle rules would take it for the oldest one.
fn kept_number(edit: &mut Edit<'_, '_>, version: &Version, newest: u64) -> Result<u64, Unplanned> {
    let stored = objects::info_of(version.spot.entry()).unwrap_or_default();
    let is_put = !stored.etag.is_empty() && stored.version == version.info.version;
    let stays = newest <= !version.order() || stored.lock.is_some();
    // A stream also brings higher numbers. The other cluster may have locked the object, which could then not be moved.
    if stays || is_put && (!is_older(edit, version)? || has_streams(edit)?) {
        return Ok(version.info.version);
    }
    Ok(number_above(edit, newest))
}

/// Returns whether the newest earlier version was made after this one.
fn is_older(edit: &Edit<'_, '_>, version: &Version) -> Result<bool, Unplanned> {
    let earlier = edit.bucket.newest_earlier(edit.path.key)?;
    let made_us = version.age().created_us;
    Ok(earlier
        .first()
        .is_some_and(|it| it.age().created_us > made_us))
}

fn has_streams(edit: &Edit<'_, '_>) -> Result<bool, Unplanned> {
    let is_stream = |kind| kind == v1::NamedPinKind::Stream;
    Ok(!pins::of_kinds(edit.plan.planning.folded, is_stream)?.is_empty())
}

/// Stores the number that a version shows, so that it keeps this number when the reason for it ends.
fn store_number(edit: &mut Edit<'_, '_>, version: &Version) -> Result<(), Unplanned> {
    let mut info = objects::info_of(version.spot.entry()).unwrap_or_default();
    if info.version == version.info.version {
        return Ok(());
    }
    info.version = version.info.version;
    // The lock stays the same, and must not refuse this.
    edit.draft.exempt.sets_lock = true;
    edit.set_info(&version.spot, &info)
}

/// Must come before the removal of a version. Otherwise the current file could get the number of that version, and a
/// repeated deletion would remove the file.
pub(super) fn store_numbers(edit: &mut Edit<'_, '_>, ended: &Version) -> Result<(), Unplanned> {
    if ended.area.is_none() {
        return Ok(());
    }
    let at_path = edit.bucket.at_path(edit.path, &edit.above)?;
    let hidden = edit.bucket.displaced(edit.path.key)?;
    for version in at_path.iter().chain(&hidden) {
        let stored = objects::info_of(version.spot.entry()).unwrap_or_default();
        if stored.version == ended.info.version && !version.is_at(ended) {
            store_number(edit, version)?;
        }
    }
    Ok(())
}

/// Makes an earlier version the current one.
fn bring_back(edit: &mut Edit<'_, '_>, version: &Version) -> Result<(), Unplanned> {
    store_number(edit, version)?;
    let target = edit.current_target()?;
    edit.move_version(version, target)
}

/// A directory that has entries only stops being an object.
fn remove(edit: &mut Edit<'_, '_>, version: &Version) -> Result<(), Unplanned> {
    let spot = &version.spot;
    match spot.is_directory() && !edit.is_empty(spot.inode(), &[])? {
        true => edit.set_implied(spot),
        false => edit.remove_version(version),
    }
}

fn check(edit: &Edit<'_, '_>, op: &v1::ChangeObject, found: &Version) -> Result<(), Unplanned> {
    let Some(condition) = &op.condition else {
        return Ok(());
    };
    if condition.if_order.is_some_and(|it| it != found.order()) {
        return Err(edit.refuse(Code::NotFound, "it was replaced"));
    }
    let etags = [&condition.if_match, &condition.if_none_match];
    if condition.if_tags.is_some() || etags.into_iter().flatten().any(|etag| etag != "*") {
        edit.bucket.need_read(&found.spot)?;
    }
    check_tags(edit, op, found)?;
    let matches = |etag: &String| etag == "*" || *etag == found.info.etag;
    if condition.if_none_match.as_ref().is_some_and(matches) {
        return Err(edit.refuse(Code::Exists, "it already exists"));
    }
    let mtime_s = found.spot.attr().mtime_ns.div_euclid(1_000_000_000);
    let holds = condition.if_match.as_ref().is_none_or(matches)
        && condition
            .if_size
            .is_none_or(|size| size == found.spot.size())
        && condition.if_mtime_s.is_none_or(|asked| asked == mtime_s);
    match holds {
        true => Ok(()),
        false => Err(edit.refuse(Code::Conflict, "it does not meet the condition")),
    }
}

fn check_tags(
    edit: &Edit<'_, '_>,
    op: &v1::ChangeObject,
    found: &Version,
) -> Result<(), Unplanned> {
    match op.condition.as_ref().and_then(|it| it.if_tags.as_ref()) {
        Some(tags) if *tags != found.info.tags => {
            Err(edit.refuse(Code::NotFound, "its tags have changed"))
        }
        _ => Ok(()),
    }
}

fn done(number: u64, is_delete_marker: bool) -> ObjectDone {
    ObjectDone {
        number,
        is_delete_marker,
        ..ObjectDone::default()
    }
}

pub(super) fn put(
    edit: &mut Edit<'_, '_>,
    op: &v1::ChangeObject,
    put: &v1::PutObject,
) -> Result<ObjectDone, Unplanned> {
    let mut standing = Standing::find(edit)?;
    match standing.current() {
        Some(current) => check(edit, op, current)?,
        None if op
            .condition
            .as_ref()
            .is_some_and(|it| it.if_match.is_some()) =>
        {
            return Err(edit.refuse(Code::NotFound, "there is no such object"));
        }
        None => {}
    }
    let asked = match &put.source {
        Some(Source::PartsOf(from)) => put.lock.or(uploads::find(edit, from.upload)?.info.lock),
        _ => put.lock,
    };
    let lock = locks::of_new(edit, asked)?;
    let given = match sources::content(edit, op, put)? {
        Found::Content(given) => given,
        Found::Step { joined_bytes } => {
            return Ok(ObjectDone {
                number: joined_bytes,
                is_unfinished: true,
                ..ObjectDone::default()
            });
        }
    };
    let path = edit.path;
    // A directory cannot have bytes or earlier versions.
    let may_be_directory =
        path.is_directory && given.content.size == 0 && edit.bucket.versioning() == Versioning::Off;
    let directory = path.name.filter(|_| may_be_directory);
    if directory.is_some() {
        standing.at_path = None;
    }
    let info = v1::ObjectInfo {
        etag: put.etag.clone(),
        tags: put.tags.clone(),
        details: put.details.clone(),
        lock,
        put_us: edit.plan.context.now_ns.max(0).cast_unsigned() / 1000,
        ..standing.end(edit)?
    };
    if let Some(name) = directory
        && let Some(spot) = edit.directories(&[&path.directories[..], &[name]].concat())?
    {
        let (at, now_ns) = (spot.located(edit.bucket.tree()), edit.plan.context.now_ns);
        (edit.plan).set_attr(&mut edit.draft, &at, spot.inode(), None, now_ns);
        edit.set_info(&spot, &info)?;
    } else {
        let target = edit.current_target()?;
        edit.make_file(target, given, &info)?;
    }
    Ok(done(info.version, false))
}

pub(super) fn delete(
    edit: &mut Edit<'_, '_>,
    op: &v1::ChangeObject,
    version: Option<u64>,
) -> Result<ObjectDone, Unplanned> {
    if let Some(number) = version {
        return delete_version(edit, op, number);
    }
    let standing = Standing::find(edit)?;
    if let Some(current) = standing.current() {
        check(edit, op, current)?;
    } else if op.condition.is_some() {
        // The condition is about the latest version, which is a delete marker or does not exist.
        match edit.bucket.version(edit.path, &edit.above, None)? {
            Some(marker) => check(edit, op, &marker)?,
            None => return Ok(ObjectDone::default()),
        }
    }
    let numbers = standing.end(edit)?;
    if edit.bucket.versioning() == Versioning::Off {
        return Ok(ObjectDone::default());
    }
    let marker = v1::ObjectInfo {
        is_delete_marker: true,
        ..numbers
    };
    let target = edit.numbered_target(Area::Versions, Ending::of_version(marker.version))?;
    edit.make_file(target, v1::Content::default().into(), &marker)?;
    Ok(done(marker.version, true))
}

/// If it was the latest version, the one before it becomes current.
fn delete_version(
    edit: &mut Edit<'_, '_>,
    op: &v1::ChangeObject,
    number: u64,
) -> Result<ObjectDone, Unplanned> {
    let (bucket, path) = (edit.bucket, edit.path);
    let found = bucket.version(path, &edit.above, Some(number))?;
    bucket.need_change(&edit.above, found.as_ref().map(|found| &found.spot))?;
    edit.draft.exempt.frees_room = true;
    let Some(found) = found else {
        let Some(behind) = bucket.behind_marker(path, &edit.above, number)? else {
            return Ok(done(number, false));
        };
        bucket.need_change(&edit.above, Some(&behind.spot))?;
        bring_back(edit, &behind)?;
        return Ok(done(number, true));
    };
    if !found.info.is_delete_marker {
        check(edit, op, &found)?;
    }
    let is_found = |other: &Version| other.is_at(&found);
    let latest = bucket.version(path, &edit.above, None)?;
    let hidden = bucket.in_area(Area::Keys, path.key, Ending::Plain)?;
    store_numbers(edit, &found)?;
    remove(edit, &found)?;
    if latest.as_ref().is_some_and(is_found) && hidden.as_ref().is_none_or(is_found) {
        let mut earlier = bucket.newest_earlier(path.key)?.into_iter();
        let next = earlier.find(|version| !is_found(version));
        if let Some(next) = next.filter(|next| !next.info.is_delete_marker) {
            bring_back(edit, &next)?;
        }
    }
    Ok(done(number, found.info.is_delete_marker))
}

pub(super) fn tag(
    edit: &mut Edit<'_, '_>,
    op: &v1::ChangeObject,
    tag: &v1::TagObject,
) -> Result<ObjectDone, Unplanned> {
    let found = edit.bucket.version(edit.path, &edit.above, tag.version)?;
    let Some(found) = found.filter(|found| !found.info.is_delete_marker) else {
        return Err(edit.refuse(Code::NotFound, "there is no such object"));
    };
    if let Some(rights) = &edit.bucket.rights {
        rights.need_tags(found.spot.entry())?;
    }
    check_tags(edit, op, &found)?;
    let info = v1::ObjectInfo {
        tags: tag.tags.clone(),
        ..objects::info_of(found.spot.entry()).unwrap_or_default()
    };
    edit.set_info(&found.spot, &info)?;
    Ok(done(found.info.version, false))
}
