//! The holds of a file on its extents. An inode has one hold on each extent. The hold is valid in
//! [made, released) (FOLD-B3).
use super::history_off;
use crate::buckets::{BucketChange, HoldChange};
use crate::fold::Stage;
use crate::state::content::SPLICED;
use crate::state::values::HoldValue;
use crate::state::{self, branches, keys};
use crate::view::{Keyspace, ViewError};
use dfs_wire::v1;
use std::collections::{BTreeMap, BTreeSet};

/// The content that has holds on extents.
#[derive(Clone, Copy)]
pub(crate) struct Holder {
    pub(crate) tree: u64,
    pub(crate) inode: u64,
}

impl Holder {
    fn key(self, extent: &v1::ExtentRef) -> Vec<u8> {
        keys::hold(&extent.extent.unwrap_or_default(), self.tree, self.inode)
    }
}

/// Returns the extents that are stored. Holes are left out, because they need no hold.
fn stored(extents: &[v1::ExtentRef]) -> impl Iterator<Item = &v1::ExtentRef> {
    extents.iter().filter(|extent| extent.extent.is_some())
}

/// Holds new extents and releases removed ones when all extents of a file are replaced.
pub(crate) fn set(
    stage: &mut Stage<'_>,
    holder: Holder,
    before: &[v1::ExtentRef],
    after: &[v1::ExtentRef],
) -> Result<(), ViewError> {
    if stage.is_overlay() || (before.is_empty() && after.is_empty()) {
        return Ok(());
    }
    let held: BTreeSet<Vec<u8>> = stored(before).map(|extent| holder.key(extent)).collect();
    let mut wanted = BTreeSet::new();
    for extent in stored(after) {
        let key = holder.key(extent);
        if !held.contains(&key) && !wanted.contains(&key) {
            apply(stage, &key, HoldChange::Take(new(extent, stage.lsn)))?;
        }
        wanted.insert(key);
    }
    for key in held.difference(&wanted) {
        apply(stage, key, HoldChange::Release)?;
    }
    let repeats = held.len() < stored(before).count() || wanted.len() < stored(after).count();
    if repeats && state::format(&stage.read())? >= SPLICED {
        count_all(stage, holder, after)?;
    }
    Ok(())
}

/// Counts at how many places of a file each of its extents is used.
fn count_all(
    stage: &mut Stage<'_>,
    holder: Holder,
    extents: &[v1::ExtentRef],
) -> Result<(), ViewError> {
    let mut places: BTreeMap<Vec<u8>, u32> = BTreeMap::new();
    for extent in stored(extents) {
        *places.entry(holder.key(extent)).or_default() += 1;
    }
    for (key, places) in places {
        apply(stage, &key, HoldChange::Count(places - 1))?;
    }
    Ok(())
}

/// Updates the holds after a part of a file has changed. The rest of the file may refer to the same extents, so the
/// places are counted (FOLD-W3).
pub(crate) fn change(
    stage: &mut Stage<'_>,
    holder: Holder,
    before: &[v1::ExtentRef],
    after: &[v1::ExtentRef],
) -> Result<(), ViewError> {
    change_since(stage, holder, before, after, stage.lsn)
}

/// Does the same if the file has referred to the extents since an earlier record (FOLD-W5).
pub(crate) fn change_since(
    stage: &mut Stage<'_>,
    holder: Holder,
    before: &[v1::ExtentRef],
    after: &[v1::ExtentRef],
    since: u64,
) -> Result<(), ViewError> {
    #[cfg(test)]
    if crate::mutants::on(crate::mutants::Mutant::AddedExtentsUnheld) {
        return Ok(());
    }
    if stage.is_overlay() {
        return Ok(());
    }
    let (before, after) = differing(before, after);
    let mut places: BTreeMap<Vec<u8>, (i64, &v1::ExtentRef)> = BTreeMap::new();
    for (extents, by) in [(before, -1), (after, 1)] {
        for extent in stored(extents) {
            places.entry(holder.key(extent)).or_insert((0, extent)).0 += by;
        }
    }
    for (key, (more, extent)) in places.iter().filter(|(_, (more, _))| *more != 0) {
        apply(stage, key, HoldChange::Add(new(extent, since), *more))?;
    }
    Ok(())
}

/// Leaves out the extents that are the same at the beginning and at the end. These are usually most of them.
fn differing<'a>(
    mut before: &'a [v1::ExtentRef],
    mut after: &'a [v1::ExtentRef],
) -> (&'a [v1::ExtentRef], &'a [v1::ExtentRef]) {
    while let ([a, before_rest @ ..], [b, after_rest @ ..]) = (before, after)
        && a == b
    {
        (before, after) = (before_rest, after_rest);
    }
    while let ([before_rest @ .., a], [after_rest @ .., b]) = (before, after)
        && a == b
    {
        (before, after) = (before_rest, after_rest);
    }
    (before, after)
}

/// Returns a hold that begins at this LSN.
pub(super) fn new(extent: &v1::ExtentRef, made: u64) -> HoldValue {
    HoldValue {
        group: extent.group,
        generation: extent.generation,
        stored_length: extent.stored_length,
        made,
        ..HoldValue::default()
    }
}

pub(super) fn apply(
    stage: &mut Stage<'_>,
    key: &[u8],
    change: HoldChange,
) -> Result<(), ViewError> {
    if stage.has_buckets {
        return leave_to_bucket(stage, key, change);
    }
    let before: Option<HoldValue> = stage.value(Keyspace::Blocks, key)?;
    if before.is_none() && change.may_begin() {
        list(stage, key)?;
    }
    let Some(mut hold) = change.after(before, stage.lsn) else {
        return Ok(());
    };
    if change.has_released(&hold) {
        hold.is_forgotten = history_off::forgets(stage)?;
    }
    stage.put(Keyspace::Blocks, key, Some(&hold))
}

/// FOLD-H2: the other rows are written whenever the change may need that, because the hold itself is not known.
fn leave_to_bucket(stage: &mut Stage<'_>, key: &[u8], change: HoldChange) -> Result<(), ViewError> {
    if change.may_begin() {
        list(stage, key)?;
    }
    let is_forgotten = change.may_release() && history_off::forgets(stage)?;
    stage.effect(
        Keyspace::Blocks,
        key,
        None,
        Some(&change.encode(is_forgotten)),
    );
    let key = key.to_vec();
    stage.for_buckets.push(BucketChange::Hold {
        key,
        change,
        is_forgotten,
    });
    Ok(())
}

/// Lists a new hold, if it belongs to a branch.
fn list(stage: &mut Stage<'_>, hold: &[u8]) -> Result<(), ViewError> {
    branches::listed(hold).map_or(Ok(()), |key| stage.put(Keyspace::Control, &key, Some(&())))
}

pub(super) fn unlist(stage: &mut Stage<'_>, hold: &[u8]) -> Result<(), ViewError> {
    branches::listed(hold).map_or(Ok(()), |key| stage.put::<()>(Keyspace::Control, &key, None))
}
