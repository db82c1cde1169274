//! The holds of a file on its extents. An inode has one hold on each extent. The hold is valid in
//! [made, released) (FOLD-B3).
use super::{branches, history_off};
use crate::fold::Stage;
use crate::state::content::SPLICED;
use crate::state::values::HoldValue;
use crate::state::{self, keys};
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
            take(stage, &key, extent, 0, stage.lsn)?;
        }
        wanted.insert(key);
    }
    for key in held.difference(&wanted) {
        release(stage, key)?;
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
        let further = places - 1;
        let hold = of(stage, &key)?.filter(|hold| hold.further != further);
        if let Some(hold) = hold {
            let counted = HoldValue { further, ..hold };
            stage.put(Keyspace::Blocks, &key, Some(&counted))?;
        }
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
        let living = of(stage, key)?.filter(|hold| hold.released == 0);
        let known = living.map_or(0, |hold| 1 + i64::from(hold.further));
        #[cfg(test)]
        let known = match crate::mutants::on(crate::mutants::Mutant::PlacesUncounted) {
            true => known.min(1),
            false => known,
        };
        match u32::try_from(known + more - 1) {
            Ok(further) => take(stage, key, extent, further, since)?,
            Err(_) if known > 0 => release(stage, key)?,
            Err(_) => {}
        }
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

fn take(
    stage: &mut Stage<'_>,
    key: &[u8],
    extent: &v1::ExtentRef,
    further: u32,
    since: u64,
) -> Result<(), ViewError> {
    // The extent was held before and released. One longer hold covers the same time as two, and never lets bytes be
    // deleted too early.
    let before = of(stage, key)?;
    if before.is_none() {
        branches::list(stage, key)?;
    }
    let made = before.map_or(since, |hold| hold.made.min(since));
    let hold = HoldValue {
        group: extent.group,
        generation: extent.generation,
        stored_length: extent.stored_length,
        made,
        released: 0,
        further,
        is_forgotten: false,
    };
    stage.put(Keyspace::Blocks, key, Some(&hold))
}

fn release(stage: &mut Stage<'_>, key: &[u8]) -> Result<(), ViewError> {
    let Some(hold) = of(stage, key)? else {
        return Ok(());
    };
    let released = HoldValue {
        released: stage.lsn,
        further: 0,
        is_forgotten: history_off::forgets(stage)?,
        ..hold
    };
    stage.put(Keyspace::Blocks, key, Some(&released))
}

fn of(stage: &mut Stage<'_>, key: &[u8]) -> Result<Option<HoldValue>, ViewError> {
    stage.value(Keyspace::Blocks, key)
}
