//! Finds snapshots that the primary has to replace (SNAPSHOT.md). A repair cannot help if no copy is left, and a conversion
//! moves only files.
use crate::control::placing::Units;
use crate::state::{self, ExtentKey};
use crate::view::{Snapshot, ViewError};
use dfs_wire::v1;
use std::collections::BTreeSet;

/// Returns whether one of the snapshots cannot be read, survives fewer lost units than a new one would with `rule`, or lists
/// units that have left their group (FOLD-B9).
pub(crate) fn is_any_weak(
    folded: &Snapshot,
    known: &[v1::SnapshotTaken],
    members: &v1::Members,
    lost: &BTreeSet<ExtentKey>,
    rule: Option<&v1::Redundancy>,
) -> Result<bool, ViewError> {
    let extents = || known.iter().flat_map(|taken| &taken.extents);
    let mut ids = extents().filter_map(|it| it.extent);
    if ids.any(|id| lost.contains(&(id.session, id.counter)))
        || state::old_snapshots(folded, known)? > 0
    {
        return Ok(true);
    }
    let survives = |rule: Option<&v1::Redundancy>| {
        let needs = rule.and_then(|it| it.needs().ok());
        needs.map_or(0, |it| it.units - it.to_read)
    };
    let units = Units::new(members);
    // With too few units, a new snapshot would not get its whole redundancy either.
    let wanted = survives(rule.filter(|it| units.allow_complete(it)));
    for id in BTreeSet::from_iter(extents().map(|it| it.group)) {
        let Some(group) = state::group(folded, id)? else {
            continue;
        };
        let is_lost = !members.units.is_empty() && units.to_spare(&group) < 0;
        if is_lost || survives(group.redundancy.as_ref()) < wanted {
            return Ok(true);
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::alone::Alone;

    #[test]
    fn a_snapshot_is_weak_if_it_is_damaged_or_has_fewer_copies_than_files_get() {
        let alone = Alone::new();
        let extent = alone.extent(1, 100);
        let id = extent.extent.unwrap();
        let known = [v1::SnapshotTaken {
            extents: vec![extent],
            ..v1::SnapshotTaken::default()
        }];
        let unit = |unit_id| v1::UnitRef {
            unit_id,
            live: true,
            state: v1::UnitState::Active.into(),
            ..v1::UnitRef::default()
        };
        let members = v1::Members {
            units: (1..=4).map(unit).collect(),
            ..v1::Members::default()
        };
        let is_weak = |lost: &[ExtentKey], rule| {
            let rule = v1::Redundancy::by_name(rule).ok();
            let lost = lost.iter().copied().collect();
            is_any_weak(alone.snapshot(), &known, &members, &lost, rule.as_ref()).unwrap()
        };
        assert!(!is_weak(&[(id.session, id.counter + 1)], "replicated-1"));
        assert!(is_weak(&[(id.session, id.counter)], "replicated-1"));
        assert!(is_weak(&[], "replicated-4"));
        assert!(!is_weak(&[], "replicated-5"));
    }
}
