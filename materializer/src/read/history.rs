//! Lists the versions of a path, newest first, from the versions of its rows (FOLD-R7).
//!
//! [`History::step`] finds the next change. The caller fetches its record from the log, and passes both to
//! [`History::describe`].
use super::entry::extents;
use super::standing::{self, ALL_NAMES, Elsewhere, Placed, Sight, Standing, VERB};
use super::{At, moment_of};
use crate::state::content::{is_in_extents, patches};
use crate::state::floor;
use crate::state::values::EntryValue;
use crate::state::walk::{self, Operation, store_failed};
use crate::view::Snapshot;
use bytes::Bytes;
use dfs_wire::v1::PathChange;
use dfs_wire::v1::mutation::Kind;
use dfs_wire::{Code, Refusal, v1};

/// The maximum number of names that are followed at the same time, because every page carries them.
const NAMES_MAX: usize = 64;
/// The maximum number of versions in a page, because each requires a read of the log.
const VERSIONS_MAX: usize = 64;
/// A page ends after paths with this many names in total, because a path may be deep, and may have many changes that are
/// no versions.
const LOOKUPS_MAX: usize = 2048;

/// A page of the history that is being collected.
#[derive(Debug)]
pub(crate) struct History {
    /// The path of the request, without empty names.
    path: v1::Path,
    limit: usize,
    lookups: usize,
    /// Its `next` has the names that remain to be followed.
    page: v1::PathHistory,
}

/// A change of a path that the reader can see.
#[derive(Debug)]
pub(crate) struct Changed {
    /// The name, with the LSN of the change.
    name: v1::FollowedName,
    before: Option<Placed>,
    after: Option<Placed>,
    /// The state before it is below the floor, or hidden from the reader.
    is_oldest: bool,
}

impl Changed {
    /// Returns the LSN of the record that describes the change, if there is one.
    pub(crate) fn record_lsn(&self) -> Option<u64> {
        (!self.is_oldest).then_some(self.name.lsn)
    }
}

impl History {
    pub(crate) fn begin(
        at: At<'_>,
        sight: &dyn Sight,
        request: &v1::PathHistoryRequest,
    ) -> Result<History, Refusal> {
        let path = &request.path.clone().unwrap_or_default();
        let operation = Operation { verb: VERB, path };
        if path.base_inode != 0 {
            return Err(operation.refuse(Code::Invalid, "the path must begin at the root"));
        }
        if request.from.len() > NAMES_MAX {
            let why = format!("a page can continue at most {NAMES_MAX} names");
            return Err(operation.refuse(Code::Invalid, why));
        }
        walk::base(&at, operation)?;
        let path = standing::path_of(path.tree, &standing::names_of(path)?);
        if let Some(denial) = standing::standing(at, sight, &path, ALL_NAMES)?.denial {
            return Err(denial);
        }
        let mut next = request.from.clone();
        if next.is_empty() {
            next.push(v1::FollowedName {
                path: path.path.clone(),
                inode: 0,
                lsn: at.lsn,
            });
        }
        for name in &mut next {
            name.lsn = name.lsn.min(at.lsn);
        }
        // The history ends at a pinned LSN below the floor.
        let floor_lsn = floor(at.snapshot).map_err(store_failed)?.min(at.lsn);
        Ok(History {
            path,
            limit: match request.limit {
                0 => VERSIONS_MAX,
                limit => VERSIONS_MAX.min(limit as usize),
            },
            lookups: 0,
            page: v1::PathHistory {
                versions: Vec::new(),
                next,
                floor_lsn,
                floor_log_time_us: moment_of(at.snapshot, floor_lsn)?.log_time_us,
            },
        })
    }

    pub(crate) fn into_page(self) -> v1::PathHistory {
        self.page
    }

    /// Returns the next change, or `None` if the page is complete.
    pub(crate) fn step(
        &mut self,
        snapshot: &Snapshot,
        sight: &dyn Sight,
    ) -> Result<Option<Changed>, Refusal> {
        while self.page.versions.len() < self.limit && self.lookups < LOOKUPS_MAX {
            self.page.next.sort_by_key(|name| name.lsn);
            let Some(name) = self.page.next.pop() else {
                break;
            };
            self.lookups += name.path.split(|byte| *byte == b'/').count();
            if let Some(changed) = self.go_back(snapshot, sight, name)? {
                return Ok(Some(changed));
            }
        }
        Ok(None)
    }

    /// Moves a name back to its last change, or across this change. A name without earlier changes is dropped.
    fn go_back(
        &mut self,
        snapshot: &Snapshot,
        sight: &dyn Sight,
        name: v1::FollowedName,
    ) -> Result<Option<Changed>, Refusal> {
        let floor_lsn = self.page.floor_lsn;
        if name.lsn < floor_lsn.max(1) {
            return Ok(None);
        }
        let path = self.path_of(&name);
        let look = |lsn: u64| -> Result<Standing, Refusal> {
            standing::standing(At::lsn(snapshot, lsn)?, sight, &path, ALL_NAMES)
        };
        let followed = name.inode;
        let is_followed = |it: &Standing| {
            followed == 0 || it.entry.as_ref().map(|entry| entry.value.inode) == Some(followed)
        };
        let after = look(name.lsn)?;
        if !is_followed(&after) {
            return Ok(None);
        }
        let lsn = after.since_lsn.max(floor_lsn);
        if lsn < name.lsn {
            // Another name may have a newer change.
            self.page.next.push(v1::FollowedName { lsn, ..name });
            return Ok(None);
        }
        let before = (name.lsn > floor_lsn).then(|| look(name.lsn - 1));
        let before = before.transpose()?;
        if before.as_ref().is_some_and(is_followed) {
            self.page.next.push(v1::FollowedName {
                lsn: name.lsn - 1,
                ..name.clone()
            });
        }
        let is_oldest = before.as_ref().is_none_or(|before| before.denial.is_some());
        let before = before.and_then(|before| before.entry);
        let is_version = match (&before, &after.entry) {
            (Some(before), Some(after)) => {
                differs(&before.value, &after.value) || may_be_rewritten(before, after)
            }
            (None, None) => false,
            _ => after.denial.is_none(),
        };
        Ok(is_version.then_some(Changed {
            name,
            before,
            after: after.entry,
            is_oldest,
        }))
    }

    /// Adds the change to the page if it is a version. `record` is `None` if the log no longer has it.
    pub(crate) fn describe(
        &mut self,
        snapshot: &Snapshot,
        sight: &dyn Sight,
        changed: &Changed,
        record: Option<&v1::Record>,
    ) -> Result<(), Refusal> {
        let lsn = changed.name.lsn;
        let Some(entry) = changed.after.as_ref().or(changed.before.as_ref()) else {
            return Ok(());
        };
        let value = &entry.value;
        let (change, other_path) = match (&changed.before, &changed.after) {
            _ if changed.is_oldest => (PathChange::Existed, None),
            (Some(before), Some(_)) if before.value.inode == value.inode => {
                match change_in_place(&before.value, value, record) {
                    Some(change) => (change, None),
                    None => return Ok(()),
                }
            }
            (before, after) => {
                let (tree, has_come) = (self.path.tree, after.is_some());
                let other = At::lsn(snapshot, if has_come { lsn - 1 } else { lsn })?;
                match (standing::find(other, tree, entry, record)?, has_come) {
                    (Elsewhere::At(names), _) => {
                        self.lookups += names.len();
                        let known = self.path_of(&changed.name);
                        let shown = standing::shown(other, sight, &known, &names)?;
                        match has_come {
                            true => (PathChange::MovedHere, shown),
                            false => (PathChange::MovedAway, shown),
                        }
                    }
                    (Elsewhere::Nowhere, true) if before.is_some() => (PathChange::Replaced, None),
                    (Elsewhere::Nowhere, true) => (PathChange::Created, None),
                    (Elsewhere::Nowhere, false) => (PathChange::Removed, None),
                    (Elsewhere::Unknown, true) => (PathChange::Appeared, None),
                    (Elsewhere::Unknown, false) => (PathChange::Disappeared, None),
                }
            }
        };
        let mut is_not_followed = false;
        if let (PathChange::MovedHere, Some(path)) = (change, &other_path) {
            if *path == self.path.path {
                // The path of the request is always followed, so it lists this record itself.
                return Ok(());
            }
            is_not_followed = !self.follow(path, value.inode, lsn - 1);
        }
        let size = content_of(value).map_or(value.link_target.len() as u64, |(size, _)| size);
        self.page.versions.push(v1::PathVersion {
            lsn,
            log_time_us: moment_of(snapshot, lsn)?.log_time_us,
            change: change as i32,
            path: changed.name.path.clone(),
            other_path,
            inode: value.inode,
            kind: value.kind,
            size: changed.after.is_some().then_some(size),
            actor: record.map(|record| record.actor.clone()),
            is_not_followed,
            operation: record.and_then(|record| record.operation),
        });
        Ok(())
    }

    fn path_of(&self, name: &v1::FollowedName) -> v1::Path {
        v1::Path {
            path: name.path.clone(),
            ..self.path.clone()
        }
    }

    /// Follows an entry under its earlier name. Returns false if too many names are being followed.
    fn follow(&mut self, path: &Bytes, inode: u64, lsn: u64) -> bool {
        let has_room = self.page.next.len() < NAMES_MAX;
        if has_room {
            let path = path.clone();
            self.page.next.push(v1::FollowedName { path, inode, lsn });
        }
        has_room
    }
}

/// Returns the size and the checksum of a file.
fn content_of(entry: &EntryValue) -> Option<(u64, u32)> {
    entry.content.as_ref().map(|it| (it.size, it.crc32c))
}

fn has_other_bytes(before: &EntryValue, after: &EntryValue) -> bool {
    let [one, other] = [before, after].map(|it| it.content.as_ref().map(|it| &it.inline));
    let are_inline = !is_in_extents(before) && !is_in_extents(after);
    content_of(before) != content_of(after)
        || before.link_target != after.link_target
        || (are_inline && one != other)
}

/// Compares what users can see. Extents do not count, because merges and conversions change them.
fn differs(before: &EntryValue, after: &EntryValue) -> bool {
    before.inode != after.inode
        || has_other_bytes(before, after)
        || before.attr != after.attr
        || before.atime_ns != after.atime_ns
        || before.xattrs != after.xattrs
        || before.acl != after.acl
        || before.default_acl != after.default_acl
}

/// Returns whether a file may have other extents or patches. Its entry does not show changes of chunk rows.
fn may_be_rewritten(before: &Placed, after: &Placed) -> bool {
    let (one, other) = (&before.value, &after.value);
    let is_relinked = one.links != other.links;
    one.content != other.content
        || (other.chunked_extents > 0 && before.lsn != after.lsn && !is_relinked)
}

/// Describes a change of one inode. Returns `None` if the same bytes were only stored in another way.
fn change_in_place(
    before: &EntryValue,
    after: &EntryValue,
    record: Option<&v1::Record>,
) -> Option<PathChange> {
    let is_written = has_other_bytes(before, after) || writes(record, after.inode);
    let pieces = |it: &EntryValue| extents(it) as usize + patches(it).len();
    match (differs(before, after), record) {
        (true, _) if is_written => Some(PathChange::Written),
        (true, _) => Some(PathChange::Attributes),
        // The record of a merge looks like a write, but answers no client (FOLD-B17).
        (false, Some(record)) => {
            (is_written && record.slot.is_some()).then_some(PathChange::Written)
        }
        // Merges and moves of patches leave fewer pieces.
        (false, None) => (pieces(after) >= pieces(before)).then_some(PathChange::Unspecified),
    }
}

/// Returns whether the record writes to the file. The rows do not show this if the checksum is unknown.
fn writes(record: Option<&v1::Record>, inode: u64) -> bool {
    let mut mutations = record.into_iter().flat_map(|record| &record.mutations);
    mutations.any(|mutation| match &mutation.kind {
        Some(Kind::Spliced(spliced)) => spliced.inode == inode && !spliced.keeps_bytes,
        Some(Kind::ContentSet(set)) => set.inode == inode,
        _ => false,
    })
}
