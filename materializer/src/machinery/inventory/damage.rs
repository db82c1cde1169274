//! Publishes the extents that each unit lacks, for searches for affected files (FOLD-B19).
use std::collections::BTreeMap;
use std::sync::Arc;

use dfs_wire::v1;
use tokio::time::Instant;

use super::comparisons::{Comparison, Comparisons, Coverage};
use super::listening::incarnation;
use crate::machinery::hub::{Damage, RoleHub, UnitDamage};
use crate::machinery::rest::Rest;

/// A change of these values is published immediately.
#[derive(PartialEq, Eq)]
struct Basis {
    /// Each unit with the incarnation of its process, its coverage, and the pass that compared it.
    units: Vec<(u64, u64, Coverage, u64)>,
    is_summed: bool,
}

#[derive(Default)]
pub(super) struct DamagePublisher {
    /// The basis of the last publication, its number of changes, and when changes of single extents may follow.
    last: Option<(Basis, u64, Instant)>,
}

impl DamagePublisher {
    /// `changes` is the number of changes of the comparisons. `is_summed` is false during a search for checksums.
    pub(super) fn turn(
        &mut self,
        hub: &RoleHub,
        comparisons: &Comparisons,
        members: &v1::Members,
        changes: u64,
        is_summed: bool,
    ) {
        let (begun, units) = (hub.env.now(), comparisons.units.iter());
        let units = units.map(|(id, it)| (*id, incarnation(members, *id), it.coverage, it.pass));
        let basis = Basis {
            units: units.collect(),
            is_summed,
        };
        if let Some((before, counted, again)) = &self.last
            && *before == basis
            && (*counted == changes || begun < *again)
        {
            return;
        }
        let units = comparisons.units.iter();
        let units = units.map(|(id, found)| (*id, of_unit(found, incarnation(members, *id))));
        hub.reports.damage.store(Arc::new(Damage {
            units: units.collect(),
            is_summed,
            disputed: comparisons.disputed.clone(),
        }));
        let now = hub.env.now();
        let again = now + Rest::REPORT.after(now - begun);
        self.last = Some((basis, changes, again));
    }
}

fn of_unit(found: &Comparison, incarnation: u64) -> UnitDamage {
    let mut lacks = BTreeMap::<u64, Vec<_>>::new();
    for (id, lack) in &found.lacks {
        let of_group = lacks.entry(lack.group).or_default();
        of_group.push((*id, lack.is_damaged));
    }
    UnitDamage {
        incarnation,
        state: super::holdings::wire_coverage(found.coverage),
        lacks,
        unlisted: found.unlisted.extents,
        unlisted_groups: found.unlisted_groups.clone(),
    }
}
