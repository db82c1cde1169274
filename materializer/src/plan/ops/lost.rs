//! Refuses to give a file extents that are known to be lost (FOLD-B21). Such a version could replace a readable file.
use super::Plan;
use crate::plan::Unplanned;
use crate::state::copying;
use crate::state::extent_groups::ExtentGroups;
use crate::state::values::EntryValue;
use crate::state::walk::Operation;
use dfs_wire::{Code, v1};
use std::collections::BTreeSet;

const RESTORE_OR_STORE: &str = "If the directory of that unit still exists, start it, and see dfsctl node restore. \
    Otherwise store the file again from its original";

/// Refuses a copy of lost bytes. `source` has the extents before these.
/// The step of a stream is not refused, because that would stop the stream.
pub(super) fn check_copied(
    plan: &Plan<'_>,
    operation: Operation<'_>,
    extents: &[v1::ExtentRef],
    source: Option<v1::ContentSource>,
) -> Result<(), Unplanned> {
    if plan.stream.is_none()
        && let Some(why) = among_stored(plan, extents, source)?
    {
        let refusal = operation.refuse(Code::Lost, why);
        return Err(refusal.advice(RESTORE_OR_STORE).into());
    }
    Ok(())
}

/// Says why some extents of this file are lost.
pub(super) fn of_file(
    plan: &Plan<'_>,
    tree: u64,
    entry: &EntryValue,
) -> Result<Option<String>, Unplanned> {
    let last = entry.content.as_ref().map_or(&[][..], |it| &it.extents);
    let rows = (entry.chunked_extents > 0).then(|| copying::source(tree, entry, 0));
    among_stored(plan, last, rows)
}

/// Says why some extents of a file are lost. Of a `source`, it reads only the first rows: a large file takes turns among
/// its groups, and a plan must be quick.
fn among_stored(
    plan: &Plan<'_>,
    extents: &[v1::ExtentRef],
    source: Option<v1::ContentSource>,
) -> Result<Option<String>, Unplanned> {
    if !plan.context.units.iter().any(is_dead) {
        return Ok(None);
    }
    let seen = plan.planning.overlay.over(plan.planning.folded);
    let mut rows = Vec::new();
    if let Some(source) = source {
        let lsn = if source.lsn == 0 {
            u64::MAX
        } else {
            source.lsn
        };
        rows = copying::rows_from(&seen, v1::ContentSource { lsn, ..source }, 0)?;
    }
    let (mut places, mut groups) = (ExtentGroups::new(&seen), BTreeSet::new());
    for extent in rows.iter().flat_map(|(_, row)| &row.extents).chain(extents) {
        if let Some(id) = extent.extent {
            let place = places.get((id.session, id.counter))?;
            groups.insert(place.map_or(extent.group, |it| it.group));
        }
    }
    for group in groups {
        if let Some(why) = plan
            .planning
            .group(group)?
            .and_then(|it| of_group(plan, &it))
        {
            return Ok(Some(why));
        }
    }
    Ok(None)
}

/// Says why the extents of a group are lost. Only Dead units count: repairs also begin for units that are long away,
/// but these may return, and a refusal must be certain.
pub(super) fn of_group(plan: &Plan<'_>, group: &v1::Group) -> Option<String> {
    let dead = plan.context.units.iter().filter(|it| is_dead(it));
    let dead = dead.filter(|it| group.unit_ids.contains(&it.unit_id));
    let dead = Vec::from_iter(dead.map(|it| format!("unit/{}", it.unit_id)));
    let is_lost = !dead.is_empty() && group.unit_ids.len() - dead.len() < group.to_read();
    is_lost.then(|| format!("some of its bytes were lost with {}", dead.join(", ")))
}

fn is_dead(unit: &v1::UnitRef) -> bool {
    unit.state() == v1::UnitState::Dead
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::alone::{Alone, op, path, put};
    use crate::plan::CopySource;
    use crate::plan::merge_tests::content;
    use dfs_wire::format::FORMAT;
    use v1::mutate::Op;

    #[test]
    fn no_file_gets_extents_of_a_group_whose_units_are_dead() {
        let mut alone = Alone::in_format(FORMAT);
        let of = |alone: &Alone, counters: std::ops::Range<u64>| {
            content(counters.map(|it| alone.extent(it, 1 << 20)).collect())
        };
        alone.act(put("small", of(&alone, 1..2))).unwrap();
        alone.act(put("large", of(&alone, 256..1280))).unwrap();
        let mut changes = vec![(put("new", of(&alone, 2..3)), None)];
        for name in ["small", "large"] {
            let copy = Op::Copy(v1::Copy {
                from: path(name),
                to: path("copy"),
                mode: v1::CommitMode::Replace as i32,
                ..v1::Copy::default()
            });
            let past = CopySource::read(alone.head(), &path(name).unwrap()).unwrap();
            changes.extend([(copy.clone(), None), (copy, Some(past))]);
        }
        for (state, expected) in [
            (v1::UnitState::Active, None),
            (v1::UnitState::Dead, Some(Code::Lost)),
        ] {
            let unit = |unit_id, state| v1::UnitRef {
                unit_id,
                state: state as i32,
                ..v1::UnitRef::default()
            };
            alone.units = vec![unit(1, state), unit(2, v1::UnitState::Dead)];
            for (change, past) in &changes {
                let code = match alone.plan(&op(change.clone()), past.as_ref(), None) {
                    Ok(_) => None,
                    Err(Unplanned::Refused(refusal)) => Some(refusal.code()),
                    Err(other) => panic!("{other:?}"),
                };
                assert_eq!(code, expected, "{change:?}");
            }
        }
        let beside = v1::Copy {
            from: path("small"),
            to: path("beside"),
            mode: v1::CommitMode::Create as i32,
            ..v1::Copy::default()
        };
        alone.act(Op::Copy(beside)).unwrap();
    }
}
