//! Finds the units that have an intact copy of an extent: those of its group, those that have left the group and still have
//! their copies (FOLD-B11), and those that are about to join it. This module does no I/O.
use std::collections::BTreeMap;

use dfs_extents::coding::Scheme;

use super::comparisons::Comparisons;
use super::copies::Lack;
use super::groups::Groups;
use crate::state::ExtentKey;

/// An intact copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Holder {
    pub(crate) unit: u64,
    /// Set if the unit is not in the group now: the shard that it has (0: a whole copy).
    pub(crate) outside: Option<u32>,
}

/// A unit that is not in a group, and has copies of it.
struct Outsider {
    unit: u64,
    /// The shard that it has of all extents that it does not lack, if it is about to join the group.
    joins_with: Option<u32>,
}

pub(crate) struct Holders<'a> {
    comparisons: &'a Comparisons,
    groups: &'a Groups,
    outsiders: BTreeMap<u64, Vec<Outsider>>,
}

impl<'a> Holders<'a> {
    pub(crate) fn new(comparisons: &'a Comparisons, groups: &'a Groups) -> Holders<'a> {
        let mut outsiders = BTreeMap::<u64, Vec<Outsider>>::new();
        for (unit, found) in &comparisons.units {
            for group in found.left_behind.groups() {
                outsiders.entry(group).or_default().push(Outsider {
                    unit: *unit,
                    joins_with: None,
                });
            }
        }
        // A frozen group gets no more extents, so a list that is newer shows all that such a unit lacks.
        let changing = groups.iter().filter(|group| group.frozen);
        for group in changing {
            let is_coded = Scheme::of(group).ok().flatten().is_some();
            for (unit, shard) in group.next_unit_ids.iter().zip(1..) {
                if !group.unit_ids.contains(unit) && comparisons.knows(*unit, group.chosen_lsn) {
                    outsiders.entry(group.group).or_default().push(Outsider {
                        unit: *unit,
                        joins_with: Some(if is_coded { shard } else { 0 }),
                    });
                }
            }
        }
        Holders {
            comparisons,
            groups,
            outsiders,
        }
    }

    /// Returns the units that are known to have an extent, except one. Each shard counts once.
    pub(crate) fn others(
        &self,
        id: ExtentKey,
        group: u64,
        unit: u64,
    ) -> impl Iterator<Item = Holder> {
        let lacks =
            move |other: &u64| *other == unit || self.comparisons.lack(*other, id).is_some();
        let own = self.groups.units(group).filter(move |other| !lacks(other));
        let own = own.map(|unit| Holder {
            unit,
            outside: None,
        });
        let outside = self.outside(id, group).filter(move |holder| {
            let place = holder.outside.and_then(|shard| shard.checked_sub(1));
            let mut of_place = self.groups.units(group).skip(place.unwrap_or(0) as usize);
            let is_spare = place.is_none() || of_place.next().is_none_or(|own| lacks(&own));
            holder.unit != unit && is_spare
        });
        own.chain(outside)
    }

    /// Returns the intact copies on units that are not in the group; one of each shard.
    pub(crate) fn outside(&self, id: ExtentKey, group: u64) -> impl Iterator<Item = Holder> {
        let units = self.outsiders.get(&group).map_or(&[][..], Vec::as_slice);
        let shard_on = move |other: &Outsider| match other.joins_with {
            Some(shard) => self
                .comparisons
                .lack(other.unit, id)
                .is_none()
                .then_some(shard),
            None => {
                let found = self.comparisons.units.get(&other.unit)?;
                Some(found.left_behind.intact(group, id)?.shard)
            }
        };
        units.iter().enumerate().filter_map(move |(at, other)| {
            let shard = shard_on(other)?;
            let mut before = units[..at].iter();
            let is_twice = shard > 0 && before.any(|other| shard_on(other) == Some(shard));
            (!is_twice).then_some(Holder {
                unit: other.unit,
                outside: Some(shard),
            })
        })
    }

    /// Returns the units of the group with a damaged copy that they have not read again since the units of the group were
    /// chosen. Such a copy may be whole.
    pub(crate) fn in_doubt(&self, id: ExtentKey, group: u64) -> impl Iterator<Item = u64> {
        let chosen_lsn = self.groups.get(group).map_or(0, |group| group.chosen_lsn);
        self.damaged(id, group)
            .filter(move |(_, lack)| !lack.is_surely_damaged(chosen_lsn))
            .map(|(unit, _)| unit)
    }

    /// Returns the units of the group whose copies are damaged.
    pub(crate) fn damaged(&self, id: ExtentKey, group: u64) -> impl Iterator<Item = (u64, &Lack)> {
        let units = self.groups.units(group);
        let lacks = units.filter_map(move |unit| Some((unit, self.comparisons.lack(unit, id)?)));
        lacks.filter(|(_, lack)| lack.is_damaged)
    }
}
