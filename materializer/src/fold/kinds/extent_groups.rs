//! `ExtentsMoved`, and the groups of extents that other records name (FOLD-B7, FOLD-B8).
use crate::fold::Stage;
use crate::state::extent_groups::{PLACED, index, without_group};
use crate::state::rows::value_of;
use crate::state::values::{ExtentGroupsValue, GroupAt, HoldValue};
use crate::state::{self, ExtentKey, keys};
use crate::view::{Keyspace, Read, ViewError};
use dfs_wire::v1;
use std::collections::BTreeMap;

/// Extents by their rows in the block map, each with the group that a record or a row names.
type Named = BTreeMap<Vec<u8>, Vec<(usize, GroupAt)>>;

fn name(named: &mut Named, id: v1::ExtentId, at: GroupAt) {
    let row = named.entry(keys::extent_groups(id.session, id.counter));
    row.or_default().push((index(id.counter), at));
}

/// Notes the groups that `extents` name, and changes the extents to the form in which rows name them.
pub(crate) fn note(stage: &mut Stage<'_>, extents: &mut [v1::ExtentRef]) -> Result<(), ViewError> {
    let is_named = |extent: &v1::ExtentRef| extent.group != 0;
    if !extents.iter().any(is_named) || state::format(&stage.read())? < PLACED {
        return Ok(());
    }
    let mut named = Named::new();
    for extent in extents.iter_mut().filter(|extent| is_named(extent)) {
        let id = extent.extent.unwrap_or_default();
        name(&mut named, id, GroupAt::of(extent));
        *extent = without_group(extent);
    }
    // Plans do not read groups.
    match stage.is_overlay() {
        true => Ok(()),
        false => write(stage, &named, |known| known),
    }
}

/// Holds do not change, because they name the extent and not its group.
pub(crate) fn moved(stage: &mut Stage<'_>, moved: &v1::ExtentsMoved) -> Result<(), ViewError> {
    if stage.is_overlay() {
        return Ok(());
    }
    let mut named = Named::new();
    for run in &moved.extents {
        match stage.has_buckets {
            true => all_in(run, moved.from_group, &mut named),
            false => held_in(&stage.read(), run, &mut named)?,
        }
    }
    let to = GroupAt {
        group: moved.to_group,
        generation: moved.to_generation,
    };
    write(stage, &named, |known| match known.group {
        group if group == moved.from_group => to,
        _ => known,
    })
}

/// Forgets the groups of extents that are no longer in the block map.
pub(super) fn forget(
    stage: &mut Stage<'_>,
    extents: impl Iterator<Item = ExtentKey>,
) -> Result<(), ViewError> {
    let mut rows: BTreeMap<Vec<u8>, Vec<usize>> = BTreeMap::new();
    for (session, counter) in extents {
        let row = rows.entry(keys::extent_groups(session, counter));
        row.or_default().push(index(counter));
    }
    for (key, forgotten) in rows {
        let Some(row) = stage.value::<ExtentGroupsValue>(Keyspace::Blocks, &key)? else {
            continue;
        };
        let mut groups = row.decode_runs();
        for index in forgotten {
            if let Some(at) = groups.get_mut(index) {
                *at = GroupAt::default();
            }
        }
        while groups.last().is_some_and(|at| at.group == 0) {
            groups.pop();
        }
        let row = (!groups.is_empty()).then(|| ExtentGroupsValue::encode_runs(&groups));
        stage.put(Keyspace::Blocks, &key, row.as_ref())?;
    }
    Ok(())
}

/// FOLD-H2: if only its holds name the group of an extent, it has never moved, so it is where the plan has found it.
fn all_in(run: &v1::ExtentRun, group: u64, named: &mut Named) {
    for (session, counter) in state::ids_in(run) {
        name(
            named,
            v1::ExtentId { session, counter },
            GroupAt {
                group,
                generation: 0,
            },
        );
    }
}

/// Finds the extents of a run that files refer to, or have referred to. Extents of snapshots are not moved.
fn held_in(read: &dyn Read, run: &v1::ExtentRun, named: &mut Named) -> Result<(), ViewError> {
    let first = |counter| {
        let session = run.session;
        keys::hold(&v1::ExtentId { session, counter }, 0, 0)
    };
    let end = run.first_counter.saturating_add(run.extents.into());
    for row in read.scan(Keyspace::Blocks, &first(run.first_counter), &first(end)) {
        let (key, hold) = row?;
        let HoldValue {
            group, generation, ..
        } = value_of(hold)?;
        let id = keys::held_extent(&key).filter(|_| !keys::is_of_snapshot(&key));
        if let Some(id) = id {
            name(named, id, GroupAt { group, generation });
        }
    }
    Ok(())
}

/// If a group is already known, it is kept even if a record names another, because the extent may have been moved
/// since the record was planned. `to` is the group that contains an extent from now on.
fn write(
    stage: &mut Stage<'_>,
    named: &Named,
    to: impl Fn(GroupAt) -> GroupAt,
) -> Result<(), ViewError> {
    for (key, named) in named {
        let known = stage.value::<ExtentGroupsValue>(Keyspace::Blocks, key)?;
        let known = known.map_or_else(Vec::new, |row| row.decode_runs());
        let mut groups = known.clone();
        for (index, at) in named {
            if groups.len() <= *index {
                groups.resize(index + 1, GroupAt::default());
            }
            let is_known = groups[*index].group != 0;
            #[cfg(test)]
            let is_known = is_known && !crate::mutants::on(crate::mutants::Mutant::OldGroupsNoted);
            if !is_known {
                groups[*index] = *at;
            }
            groups[*index] = to(groups[*index]);
        }
        if groups != known {
            let row = ExtentGroupsValue::encode_runs(&groups);
            stage.put(Keyspace::Blocks, key, Some(&row))?;
        }
    }
    Ok(())
}
