//! Sums up what each unit lacks, for the status and metrics. This module does no I/O.
use std::collections::{BTreeMap, BTreeSet};

use dfs_wire::v1;

use super::comparisons::{Comparison, Comparisons, Coverage};
use super::copies::{Lack, add};
use super::groups::Groups;
use super::holders::Holders;
use crate::state::{ExtentKey, Reference};

/// Returns the extents that have fewer intact copies than a read needs.
pub(crate) fn lost(
    comparisons: &Comparisons,
    groups: &Groups,
    members: &v1::Members,
) -> BTreeSet<ExtentKey> {
    let holders = Holders::new(comparisons, groups);
    let units = left(comparisons, members);
    let lacks = units.flat_map(|(unit, it, _)| it.lacks.iter().map(move |lack| (unit, lack)));
    let lost = lacks.filter(|(unit, (id, lack))| {
        if groups.is_joining(lack.group, *unit) {
            return false;
        }
        let others = holders.others(**id, lack.group, *unit);
        let left = others.filter(|it| is_left(members, it.unit, |_| true));
        left.count() < groups.to_read(lack.group)
    });
    lost.map(|(_, (id, _))| *id).collect()
}

/// Returns the totals for every unit. `lost` has the strongest reference to each lost extent. A unit that is leaving
/// need not have all its extents, so it appears only if it lacks lost ones.
pub(crate) fn report(
    comparisons: &Comparisons,
    groups: &Groups,
    members: &v1::Members,
    lost: &BTreeMap<ExtentKey, Reference>,
) -> Vec<v1::UnitHoldings> {
    let report = left(comparisons, members).filter_map(|(unit, found, is_leaving)| {
        let mut sum = Sum::default();
        for (id, lack) in &found.lacks {
            let lost = lost.get(id).copied();
            if is_leaving && lost.is_none() {
                continue;
            }
            if groups.is_joining(lack.group, unit) {
                add(&mut sum.joining, lack.copy.length);
            } else {
                sum.add(lack, lost);
            }
        }
        if is_leaving && sum.missing.extents + sum.damaged.extents == 0 {
            return None;
        }
        // The extents that are not listed are mostly of the same kind as the listed ones.
        let rest = match sum.joining.extents > 0 {
            true => &mut sum.joining,
            false => &mut sum.missing,
        };
        if !is_leaving {
            rest.extents += found.unlisted.extents;
            rest.bytes += found.unlisted.bytes;
        }
        let past = sum.past_groups.into_iter();
        let past = past.map(|(group, last_lsn)| v1::PastGroup { group, last_lsn });
        Some(v1::UnitHoldings {
            unit_id: unit,
            state: wire_coverage(found.coverage).into(),
            missing: Some(sum.missing),
            damaged: Some(sum.damaged),
            lost: Some(sum.lost),
            surplus: Some(found.surplus),
            misplaced: Some(found.misplaced),
            fetch_failed: String::new(),
            lost_groups: sum.lost_groups.into_iter().collect(),
            past_lost: Some(sum.past_lost),
            past_lost_groups: past.collect(),
            snapshot_lost: Some(sum.snapshot_lost),
            joining: Some(sum.joining),
        })
    });
    report.collect()
}

/// Returns the units that belong to the cluster, and whether each is leaving it.
fn left<'a>(
    comparisons: &'a Comparisons,
    members: &'a v1::Members,
) -> impl Iterator<Item = (u64, &'a Comparison, bool)> + 'a {
    let left = comparisons.units.iter();
    let left = left.filter(move |(id, _)| is_left(members, **id, |_| true));
    left.map(move |(id, found)| {
        let stays = is_left(members, *id, |state| state != v1::UnitState::Draining);
        (*id, found, !stays)
    })
}

/// Returns whether a unit belongs to the cluster, in a state that counts.
fn is_left(members: &v1::Members, id: u64, counts: impl Fn(v1::UnitState) -> bool) -> bool {
    let unit = members.units.iter().find(|unit| unit.unit_id == id);
    let state = unit.map(v1::UnitRef::state);
    state.is_some_and(|state| state != v1::UnitState::Dead && counts(state))
}

/// Sums up the extents that one unit lacks.
#[derive(Default)]
struct Sum {
    missing: v1::Amount,
    /// Extents that the unit does not have yet, in groups that it is to join.
    joining: v1::Amount,
    damaged: v1::Amount,
    lost: v1::Amount,
    lost_groups: BTreeSet<u64>,
    past_lost: v1::Amount,
    /// The groups of lost extents that only earlier versions of files need, with the last LSN of these versions.
    past_groups: BTreeMap<u64, u64>,
    snapshot_lost: v1::Amount,
}

impl Sum {
    /// `lost` has the strongest reference to the extent, if no other unit has a copy.
    fn add(&mut self, lack: &Lack, lost: Option<Reference>) {
        let length = lack.copy.length;
        match lost {
            // Since the comparison, the last version that referred to the extent has been deleted.
            Some(Reference::None) => return,
            Some(Reference::Past(lsn)) => {
                add(&mut self.past_lost, length);
                let last = self.past_groups.entry(lack.group).or_default();
                *last = lsn.max(*last);
            }
            Some(Reference::Snapshot) => add(&mut self.snapshot_lost, length),
            Some(Reference::File) => {
                add(&mut self.lost, length);
                self.lost_groups.insert(lack.group);
            }
            None => {}
        }
        let kind = match lack.is_damaged {
            true => &mut self.damaged,
            false => &mut self.missing,
        };
        add(kind, length);
    }
}

pub(super) fn wire_coverage(coverage: Coverage) -> v1::HoldingsState {
    match coverage {
        Coverage::Unknown => v1::HoldingsState::Unknown,
        Coverage::Comparing => v1::HoldingsState::Comparing,
        Coverage::Compared => v1::HoldingsState::Compared,
        Coverage::Silent => v1::HoldingsState::Silent,
    }
}
