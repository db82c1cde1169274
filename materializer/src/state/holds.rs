//! Reads the block map, and returns for each extent its group and who needs it.
use super::Kept;
use super::control::format;
use super::extent_groups::ExtentGroups;
use super::garbage::REAPED;
use super::keys::{self, HOLDS_END};
use super::rows::value_of;
use super::values::HoldValue;
use crate::view::{Keyspace, Read, Scan, ViewError};
use dfs_wire::v1;
use std::collections::{BTreeMap, BTreeSet};

/// The session and the counter in the id of an extent, in the order of the block map.
pub(crate) type ExtentKey = (u64, u64);

/// Joins successive extents of a session.
pub(crate) fn runs_of(ids: impl IntoIterator<Item = ExtentKey>) -> Vec<v1::ExtentRun> {
    let mut runs: Vec<v1::ExtentRun> = Vec::new();
    for (session, counter) in ids {
        let is_next = |run: &&mut v1::ExtentRun| {
            run.session == session
                && run.first_counter.checked_add(run.extents.into()) == Some(counter)
        };
        match runs.last_mut().filter(is_next) {
            Some(run) => run.extents += 1,
            None => runs.push(run_of((session, counter))),
        }
    }
    runs
}

fn run_of(id: ExtentKey) -> v1::ExtentRun {
    v1::ExtentRun {
        session: id.0,
        first_counter: id.1,
        extents: 1,
    }
}

pub(crate) fn ids_in(run: &v1::ExtentRun) -> impl Iterator<Item = ExtentKey> {
    let counters = (run.first_counter..=u64::MAX).take(run.extents as usize);
    counters.map(|counter| (run.session, counter))
}

/// Returns the holds on one extent. They are all in one bucket.
pub(super) fn holds_on(read: &dyn Read, id: ExtentKey) -> Scan<'_> {
    let keys = keys::holds(&run_of(id));
    read.scan(Keyspace::Blocks, &keys.start, &keys.end)
}

/// An extent that the block map names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Extent {
    pub(crate) id: ExtentKey,
    pub(crate) group: u64,
    pub(crate) length: u32,
    /// The first record that referred to the extent.
    pub(crate) made: u64,
    /// True if a state that can be read refers to the extent: the current state, or a past one that is kept.
    pub(crate) is_needed: bool,
}

/// Reads about this many rows, and returns the extents from an id on, in order. Also returns the id to continue from
/// (`None` at the end).
pub(crate) fn extents(
    read: &dyn Read,
    from: ExtentKey,
    rows: usize,
) -> Result<(Vec<Extent>, Option<ExtentKey>), ViewError> {
    let from = [from.0.to_be_bytes(), from.1.to_be_bytes()].concat();
    extents_in(read, read.scan(Keyspace::Blocks, &from, HOLDS_END), rows)
}

fn extents_in(
    read: &dyn Read,
    scan: Scan<'_>,
    rows: usize,
) -> Result<(Vec<Extent>, Option<ExtentKey>), ViewError> {
    let kept = Kept::of(read)?;
    // The sequencer names a snapshot for a while after another has replaced it, and it may be the only whole one.
    let are_reaped = format(read)? >= REAPED;
    let mut found: Vec<Extent> = Vec::new();
    let mut groups = ExtentGroups::new(read);
    for (count, row) in scan.enumerate() {
        let (key, row) = row?;
        let id = id_of(&key)?;
        let hold: HoldValue = value_of(row)?;
        let is_snapshot = are_reaped && keys::is_of_snapshot(&key);
        let is_needed = kept.needs(&hold) || is_snapshot;
        match found.last_mut().filter(|last| last.id == id) {
            // Other inodes refer to the extent too.
            Some(last) => {
                last.made = last.made.min(hold.made);
                last.is_needed |= is_needed;
            }
            None if count >= rows => return Ok((found, Some(id))),
            None => found.push(Extent {
                id,
                group: group_of(&mut groups, id, &hold)?,
                length: hold.stored_length,
                made: hold.made,
                is_needed,
            }),
        }
    }
    Ok((found, None))
}

/// Returns `None` if no folded record has ever referred to the extent.
pub(crate) fn extent(read: &dyn Read, id: ExtentKey) -> Result<Option<Extent>, ViewError> {
    Ok(extents_in(read, holds_on(read, id), 1)?.0.pop())
}

/// Returns the group from a hold of an older format, which names the group in which the extent was stored.
fn group_of(
    groups: &mut ExtentGroups<'_>,
    id: ExtentKey,
    hold: &HoldValue,
) -> Result<u64, ViewError> {
    let known = groups.get(id)?;
    Ok(known.map_or(hold.group, |at| at.group))
}

pub(super) fn id_of(key: &[u8]) -> Result<ExtentKey, ViewError> {
    let id = keys::held_extent(key);
    let id = id.ok_or_else(|| ViewError::Format("a key of the block map".to_owned()))?;
    Ok((id.session, id.counter))
}

/// The kind of entry that refers to an extent, the weakest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reference {
    /// The extent is not needed by any entry that can still be read.
    None,
    /// Only earlier versions of files refer to the extent. The last of them was current at this LSN.
    Past(u64),
    Snapshot,
    File,
}

impl Reference {
    fn of(key: &[u8], hold: &HoldValue, kept: &Kept) -> Reference {
        match (hold.released, keys::is_of_snapshot(key)) {
            (0, true) => Reference::Snapshot,
            (0, false) => Reference::File,
            (_, false) => kept
                .last_need(hold)
                .map_or(Reference::None, Reference::Past),
            (_, true) => Reference::None,
        }
    }
}

/// Finds the strongest reference to an extent.
pub(crate) fn reference(read: &dyn Read, id: ExtentKey) -> Result<Reference, ViewError> {
    let kept = Kept::of(read)?;
    let mut found = Reference::None;
    for row in holds_on(read, id) {
        let (key, row) = row?;
        found = found.max(Reference::of(&key, &value_of(row)?, &kept));
    }
    Ok(found)
}

/// Returns whether more than one current file refers to an extent. The branch with the newest fork may have inherited one.
pub(super) fn is_shared(read: &dyn Read, id: ExtentKey, fork_lsn: u64) -> Result<bool, ViewError> {
    let mut files = 0;
    for row in holds_on(read, id) {
        let (_, row) = row?;
        if files > 1 {
            break;
        }
        let hold = value_of::<HoldValue>(row)?;
        if hold.released == 0 {
            files += 1 + usize::from(hold.made <= fork_lsn);
        }
    }
    Ok(files > 1)
}

/// The groups that contain files, snapshots, or earlier versions of files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct GroupsInUse {
    /// Groups with extents of current files.
    pub(crate) files: BTreeSet<u64>,
    /// Groups with extents of snapshots.
    pub(crate) snapshots: BTreeSet<u64>,
    /// Groups with extents of earlier versions of files that can still be read, with the last LSN of these versions.
    pub(crate) past: BTreeMap<u64, u64>,
}

impl GroupsInUse {
    pub(crate) fn add(&mut self, other: GroupsInUse) {
        self.files.extend(other.files);
        self.snapshots.extend(other.snapshots);
        for (group, lsn) in other.past {
            let last = self.past.entry(group).or_default();
            *last = lsn.max(*last);
        }
    }
}

/// Reads the next `rows` of the block map, from a key on. Returns the groups that they name, and the key to continue
/// from (`None` at the end).
pub(crate) fn groups_in_use(
    read: &dyn Read,
    from: &[u8],
    rows: usize,
) -> Result<(GroupsInUse, Option<Vec<u8>>), ViewError> {
    let kept = Kept::of(read)?;
    let (mut found, mut last, mut count) = (GroupsInUse::default(), None, 0);
    let mut of_extents = ExtentGroups::new(read);
    for row in read.scan(Keyspace::Blocks, from, HOLDS_END).take(rows) {
        let (key, row) = row?;
        let hold: HoldValue = value_of(row)?;
        let reference = Reference::of(&key, &hold, &kept);
        if reference != Reference::None {
            let group = group_of(&mut of_extents, id_of(&key)?, &hold)?;
            match reference {
                Reference::None => {}
                Reference::Past(last_lsn) => found.add(GroupsInUse {
                    past: [(group, last_lsn)].into(),
                    ..GroupsInUse::default()
                }),
                Reference::Snapshot => drop(found.snapshots.insert(group)),
                Reference::File => drop(found.files.insert(group)),
            }
        }
        (last, count) = (Some(key), count + 1);
    }
    let next = last.filter(|_| count == rows).map(|key| {
        let mut next = key.to_vec();
        next.push(0);
        next
    });
    Ok((found, next))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::alone::Alone;
    use crate::plan::control;
    use dfs_wire::v1;

    /// The sequencer may still name the snapshot, and other replicas may load it.
    #[test]
    fn a_replaced_snapshot_is_needed_until_it_is_reaped() {
        let of_oldest = |format| {
            let mut alone = Alone::in_format(format);
            for counter in 1..=3 {
                let taken = v1::SnapshotTaken {
                    lsn: alone.next_lsn - 1,
                    extents: vec![alone.extent(counter, 10)],
                    ..v1::SnapshotTaken::default()
                };
                let taken = control::snapshot_taken(&alone.context(), alone.session, taken);
                alone.fly(taken.unwrap());
                alone.land_all();
            }
            let moved = control::floor_moved(&alone.context(), alone.next_lsn - 1);
            alone.fly(moved);
            alone.land_all();
            let oldest = extent(alone.snapshot(), (alone.session, 1)).unwrap();
            oldest.unwrap().is_needed
        };
        assert!(of_oldest(REAPED));
        assert!(!of_oldest(REAPED - 1), "nobody reaps it");
    }
}
