//! Reads the conversions that are under way, and finds the extents that they still have to move (FOLD-B13).
use super::control::value;
use super::extent_groups::ExtentGroups;
use super::fetched_holds::with_holds;
use super::holds::{ExtentKey, extent};
use super::job_files::{FileName, JobFiles};
use super::keys::{self, letter};
use super::named_extents::NamedExtents;
use super::rows::value_of;
use super::sharing::{ContentKey, Sharing, Users};
use super::values::CancelledValue;
use crate::slices::read_all;
use crate::view::{Keyspace, Read, Snapshot, ViewError};
use dfs_wire::v1;
use dfs_wire::v1::redundancy::Rule;
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

/// Returns the conversions and merges in the order in which they began, each with the LSN of its record.
pub(crate) fn conversions(read: &dyn Read) -> Result<Vec<(u64, v1::ConversionBegun)>, ViewError> {
    let (from, to) = keys::all(letter::CONVERSION);
    let rows = read.scan(Keyspace::Control, &from, &to);
    rows.map(|row| {
        let (key, row) = row?;
        Ok((keys::last_number(&key), value_of(row)?))
    })
    .collect()
}

/// Returns the conversion or merge that began at this LSN, unless it is over.
pub(crate) fn conversion(
    read: &dyn Read,
    lsn: u64,
) -> Result<Option<v1::ConversionBegun>, ViewError> {
    value(read, &keys::control(letter::CONVERSION, &[lsn]))
}

/// Returns whether some files are to get another redundancy.
pub(crate) fn is_converting(read: &dyn Read) -> Result<bool, ViewError> {
    Ok(conversions(read)?.iter().any(|(_, begun)| !begun.merges))
}

/// Returns the LSNs of the last conversions and merges that were cancelled.
pub(crate) fn cancelled(read: &dyn Read) -> Result<Vec<u64>, ViewError> {
    let row = value::<CancelledValue>(read, &keys::control(letter::CANCELLED, &[]))?;
    Ok(row.unwrap_or_default().begun_lsns)
}

/// An extent in a group whose redundancy is not the wanted one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Convertible {
    pub(crate) id: ExtentKey,
    pub(crate) group: u64,
    pub(crate) length: u32,
    pub(crate) crc32c: u32,
    /// The file in which the search has found it. `None` if the move does not lower its redundancy.
    pub(crate) lowered_for: Option<ContentKey>,
}

/// The result of one step.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Found {
    pub(crate) extents: Vec<Convertible>,
    /// The bytes of the files that were searched, and the part of them that has the wanted redundancy.
    pub(crate) total_bytes: u64,
    pub(crate) done_bytes: u64,
    /// The extents that keep their redundancy because other files use them, in the whole search. The last step has the
    /// final number.
    pub(crate) kept_extents: u64,
    /// The search is over.
    pub(crate) is_last: bool,
}

/// Goes through the files of a conversion. The current content counts. Extents that were first used after the
/// conversion began stay as they were written, so that a conversion ends even if clients go on writing.
#[derive(Clone, Debug)]
pub(crate) struct Search {
    pub(crate) begun_lsn: u64,
    pub(crate) begun: v1::ConversionBegun,
    files: JobFiles,
    sharing: Sharing,
    /// Takes the place of the files if the conversion raises the redundancy of everything.
    all: Option<NamedExtents>,
}

impl Search {
    pub(crate) fn new(begun_lsn: u64, begun: v1::ConversionBegun, files: JobFiles) -> Search {
        // A request for the root needs the role `operate`.
        let is_of_root = (begun.tree, begun.inode) == (0, super::ROOT_INODE);
        Search {
            all: (begun.raises() && is_of_root).then(NamedExtents::new),
            begun_lsn,
            begun,
            files,
            sharing: Sharing::default(),
        }
    }

    /// Searches the next entries and extents.
    pub(crate) fn next(&mut self, read: &Snapshot) -> Result<Found, ViewError> {
        if let Some(all) = &mut self.all {
            return less_safe(read, all, self.begun_lsn, &self.begun);
        }
        let (mut found, mut judge) = (Found::default(), Judge::new(read, &self.begun));
        let tree = self.files.tree;
        let limit_ns = self.begun.modified_before_ns;
        let sharing = &mut self.sharing;
        sharing.begin_step();
        found.is_last = self.files.next(read, |file, part, _| {
            let mtime_ns = file.value.attr.unwrap_or_default().mtime_ns;
            if limit_ns.is_some_and(|limit_ns| mtime_ns >= limit_ns) {
                return Ok(());
            }
            let content = (tree, file.value.content_key());
            // This includes files that were renamed during the search. Their extents fail the last check, so another search follows.
            sharing.visit(content, FileName::of(file));
            let mut extents = part.extents.iter();
            extents.try_for_each(|extent| judge.add(content, extent, &mut found))
        })?;
        let candidates = judge.candidates;
        let read = &with_holds(read, candidates.iter().map(|it| it.extent.id));
        let users = Users::new(read)?;
        for candidate in candidates {
            self.add(read, &users, candidate, &mut found)?;
        }
        found.kept_extents = self.sharing.kept_extents();
        Ok(found)
    }

    /// Returns those extents of the last step that may still move. It leaves out the extents that would lose redundancy
    /// while a file uses them that the search has not met, or that has left its place since. It also leaves out those that
    /// were reaped since, because a move would give them a group again (FOLD-H2).
    pub(crate) fn still_movable(
        &self,
        read: &Snapshot,
        extents: &[Convertible],
    ) -> Result<Vec<Convertible>, ViewError> {
        let holds = &with_holds(read, extents.iter().map(|it| it.id));
        let users = Users::new(holds)?;
        let (mut included, mut movable) = (BTreeMap::new(), Vec::new());
        for extent in extents {
            if let Some(file) = extent.lowered_for {
                let mut files = users.of(extent.id)?;
                files.insert(file);
                if !self.includes_all(read, &files, &mut included)? {
                    continue;
                }
            }
            if self::extent(holds, extent.id)?.is_some() {
                movable.push(*extent);
            }
        }
        Ok(movable)
    }

    /// Returns whether the conversion still includes all these files. `included` keeps the answer for each file.
    fn includes_all(
        &self,
        read: &Snapshot,
        files: &BTreeSet<ContentKey>,
        included: &mut BTreeMap<ContentKey, bool>,
    ) -> Result<bool, ViewError> {
        let new = files.iter().filter(|file| !included.contains_key(*file));
        let new: Vec<ContentKey> = new.copied().collect();
        let answers = read_all(read, &new, |read, file| match self.sharing.name_of(*file) {
            Some(name) => self.files.still_has(read, name),
            None => Ok(false),
        })?;
        included.extend(new.into_iter().zip(answers));
        Ok(files.iter().all(|file| included[file]))
    }

    /// Adds an extent if its holds allow the move.
    fn add(
        &mut self,
        read: &dyn Read,
        users: &Users<'_>,
        mut candidate: Candidate,
        found: &mut Found,
    ) -> Result<(), ViewError> {
        let (id, file) = (candidate.extent.id, candidate.file);
        let is_less_safe = candidate.change == Change::LessSafe;
        if is_less_safe && self.sharing.awaits_more_users(id, file) {
            return Ok(());
        }
        if extent(read, id)?.is_none_or(|extent| extent.made > self.begun_lsn) {
            return Ok(());
        }
        if is_less_safe {
            let all = users.of(id)?;
            if !self.sharing.may_lower(id, file, &all) {
                return Ok(());
            }
            candidate.extent.lowered_for = Some(file);
        }
        found.total_bytes += candidate.bytes;
        found.extents.push(candidate.extent);
        Ok(())
    }
}

/// Finds the next extents that become safer, and that any readable state needs.
fn less_safe(
    read: &Snapshot,
    named: &mut NamedExtents,
    begun_lsn: u64,
    begun: &v1::ConversionBegun,
) -> Result<Found, ViewError> {
    let (mut judge, mut safer) = (Judge::new(read, begun), BTreeMap::new());
    for named in named.next(read)? {
        if let Some((extent, Change::Safer)) = judge.judge(&named)? {
            safer.insert(extent.id, extent);
        }
    }
    let holds = &with_holds(read, safer.keys().copied());
    let mut found = Found {
        is_last: named.is_ended(),
        ..Found::default()
    };
    for (id, convertible) in safer {
        if extent(holds, id)?.is_some_and(|it| it.is_needed && it.made <= begun_lsn) {
            found.total_bytes += u64::from(convertible.length);
            found.extents.push(convertible);
        }
    }
    Ok(found)
}

/// An extent whose group has another redundancy than the wanted one.
struct Candidate {
    file: ContentKey,
    extent: Convertible,
    change: Change,
    bytes: u64,
}

/// The effect of a conversion on the extents of a group.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Change {
    /// They stay in the group.
    Nothing,
    /// They survive the loss of more units than before.
    Safer,
    AsSafe,
    LessSafe,
}

impl Change {
    fn of(group: &v1::Group, begun: &v1::ConversionBegun) -> Change {
        let redundancy = group.redundancy;
        let is_encoded = matches!(redundancy.and_then(|it| it.rule), Some(Rule::Rs(_)));
        if redundancy == begun.redundancy || begun.only_copies && is_encoded {
            return Change::Nothing;
        }
        // Groups of data formats below 4 name no redundancy. Each of their units has a copy.
        let before = may_be_lost(redundancy).unwrap_or(group.unit_ids.len().saturating_sub(1));
        match may_be_lost(begun.redundancy).unwrap_or(0).cmp(&before) {
            Ordering::Greater => Change::Safer,
            Ordering::Equal => Change::AsSafe,
            Ordering::Less => Change::LessSafe,
        }
    }
}

/// Returns the number of units that may be lost. `None` if the rule is absent or unknown.
fn may_be_lost(redundancy: Option<v1::Redundancy>) -> Option<usize> {
    let needs = redundancy?.needs().ok()?;
    Some((needs.units - needs.to_read) as usize)
}

/// Finds the candidates by their groups. It reads no holds.
struct Judge<'a> {
    read: &'a dyn Read,
    begun: &'a v1::ConversionBegun,
    groups: ExtentGroups<'a>,
    candidates: Vec<Candidate>,
    changes: BTreeMap<u64, Change>,
}

impl<'a> Judge<'a> {
    fn new(read: &'a dyn Read, begun: &'a v1::ConversionBegun) -> Judge<'a> {
        Judge {
            read,
            begun,
            groups: ExtentGroups::new(read),
            candidates: Vec::new(),
            changes: BTreeMap::new(),
        }
    }

    fn add(
        &mut self,
        file: ContentKey,
        named: &v1::ExtentRef,
        found: &mut Found,
    ) -> Result<(), ViewError> {
        let bytes = named.stored_share();
        match self.judge(named)? {
            None => {}
            Some((_, Change::Nothing)) => {
                found.done_bytes += bytes;
                found.total_bytes += bytes;
            }
            Some((extent, change)) => self.candidates.push(Candidate {
                file,
                extent,
                change,
                bytes,
            }),
        }
        Ok(())
    }

    /// Returns `None` for a hole.
    fn judge(&mut self, named: &v1::ExtentRef) -> Result<Option<(Convertible, Change)>, ViewError> {
        let Some(id) = named.extent else {
            return Ok(None);
        };
        let id = (id.session, id.counter);
        let group = self.groups.get(id)?.map_or(named.group, |at| at.group);
        let extent = Convertible {
            id,
            group,
            length: named.stored_length,
            crc32c: named.crc32c,
            lowered_for: None,
        };
        Ok(Some((extent, self.change(group)?)))
    }

    fn change(&mut self, group: u64) -> Result<Change, ViewError> {
        if let Some(change) = self.changes.get(&group) {
            return Ok(*change);
        }
        let row = super::group(self.read, group)?.unwrap_or_default();
        let change = Change::of(&row, self.begun);
        self.changes.insert(group, change);
        Ok(change)
    }
}

#[cfg(test)]
mod tests;
