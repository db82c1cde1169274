//! The parts of an entry that an undo compares and sets separately, so that it keeps later changes of other parts.
use crate::permit::SET_IDS;
use crate::read::sum_of;
use crate::state::values::EntryValue;
use dfs_wire::v1::{self, UndoOutcome};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Part {
    /// The size and the checksum. They only show that bytes differ; `Version::has_bytes_of` shows that they are equal.
    Bytes,
    Mtime,
    Atime,
    /// The mode with the ACL, whose mask it has.
    Permissions,
    Owner,
    DefaultAcl,
    Xattrs,
}

const ALL: [Part; 7] = [
    Part::Bytes,
    Part::Mtime,
    Part::Atime,
    Part::Permissions,
    Part::Owner,
    Part::DefaultAcl,
    Part::Xattrs,
];

impl Part {
    fn is_same(self, one: &EntryValue, other: &EntryValue) -> bool {
        let (a, b) = (one.attr.unwrap_or_default(), other.attr.unwrap_or_default());
        match self {
            Part::Bytes => sum_of(one) == sum_of(other),
            Part::Mtime => a.mtime_ns == b.mtime_ns,
            Part::Atime => one.atime_ns == other.atime_ns,
            Part::Permissions => a.mode == b.mode && one.acl == other.acl,
            Part::Owner => (a.uid, a.gid) == (b.uid, b.gid),
            Part::DefaultAcl => one.default_acl == other.default_acl,
            Part::Xattrs => one.xattrs == other.xattrs,
        }
    }

    /// The bytes are not copied, because they need mutations of their own.
    fn copy(self, from: &EntryValue, to: &mut EntryValue) {
        let (old, attr) = (
            from.attr.unwrap_or_default(),
            to.attr.get_or_insert_default(),
        );
        match self {
            Part::Bytes => {}
            Part::Mtime => attr.mtime_ns = old.mtime_ns,
            Part::Atime => to.atime_ns = from.atime_ns,
            Part::Permissions => (attr.mode, to.acl) = (old.mode, from.acl.clone()),
            Part::Owner => (attr.uid, attr.gid) = (old.uid, old.gid),
            Part::DefaultAcl => to.default_acl.clone_from(&from.default_acl),
            Part::Xattrs => to.xattrs.clone_from(&from.xattrs),
        }
    }

    /// Readers set access times, and every new entry sets the time of its directory. Neither is a conflict.
    fn can_conflict(self, entry: &EntryValue) -> bool {
        match self {
            Part::Atime => false,
            Part::Mtime => entry.kind() != v1::Kind::Directory,
            _ => true,
        }
    }
}

/// Returns whether no attribute has changed that could be a conflict. The caller compares the bytes.
pub(super) fn has_no_conflicting_attributes(present: &EntryValue, earlier: &EntryValue) -> bool {
    let mut parts = ALL.into_iter().filter(|part| part.can_conflict(present));
    parts.all(|part| part.is_same(present, earlier))
}

/// The versions of an entry before and after a change.
pub(super) struct Changed<'a> {
    pub(super) old: &'a EntryValue,
    pub(super) new: &'a EntryValue,
    /// The rows do not show a write if the checksum is not known.
    pub(super) writes: bool,
    /// The present entry has the bytes of `old`, and those of `new`.
    pub(super) has_old_bytes: bool,
    pub(super) has_new_bytes: bool,
}

impl Changed<'_> {
    /// Returns the present entry with the old attributes in all parts that the change has touched.
    pub(super) fn reverted(&self, present: &EntryValue) -> Result<EntryValue, UndoOutcome> {
        let is_touched = |part: &Part| {
            (self.writes && matches!(part, Part::Bytes | Part::Mtime))
                || !part.is_same(self.old, self.new)
        };
        let touched: Vec<Part> = ALL.into_iter().filter(is_touched).collect();
        let is_like = |version: &EntryValue| {
            let mut parts = touched.iter().filter(|part| part.can_conflict(present));
            parts.all(|part| part.is_same(present, version))
        };
        let like_new = is_like(self.new) && (!self.writes || self.has_new_bytes);
        if !like_new {
            return Err(
                match is_like(self.old) && (!self.writes || self.has_old_bytes) {
                    true => UndoOutcome::Already,
                    false => UndoOutcome::Changed,
                },
            );
        }
        let mut wanted = present.clone();
        for part in touched.iter().filter(|it| it.is_same(present, self.new)) {
            part.copy(self.old, &mut wanted);
        }
        // Parts of two versions could form a program that runs with the rights of a user who has never chosen it.
        let is_mixed = !(self.has_new_bytes && has_no_conflicting_attributes(present, self.new));
        let has_set_id = wanted.attr.is_some_and(|attr| attr.mode & SET_IDS != 0);
        if is_mixed && has_set_id && wanted.kind() == v1::Kind::File {
            return Err(UndoOutcome::Changed);
        }
        Ok(wanted)
    }
}

/// Returns the present entry with all attributes of a version.
pub(super) fn with_attributes_of(present: &EntryValue, old: &EntryValue) -> EntryValue {
    let mut wanted = present.clone();
    for part in ALL {
        part.copy(old, &mut wanted);
    }
    wanted
}

/// Returns the present entry with the modification time of a version.
pub(super) fn with_time_of(present: &EntryValue, version: &EntryValue) -> EntryValue {
    let mut timed = present.clone();
    Part::Mtime.copy(version, &mut timed);
    timed
}
