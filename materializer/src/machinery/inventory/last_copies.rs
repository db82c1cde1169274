//! Finds the units that have last copies of extents. This module does no I/O.
use std::collections::{BTreeMap, BTreeSet};

use dfs_wire::v1;

use super::comparisons::Comparisons;
use super::copies::add;
use super::groups::Groups;
use super::holders::{Holder, Holders};
use crate::state::{Extent, ExtentKey};

/// Counts extents of which a unit has the last copy, because no other unit that is `counted` has them.
pub(crate) struct LastCopies<'a> {
    pub(crate) comparisons: &'a Comparisons,
    pub(crate) groups: &'a Groups,
    pub(crate) counted: BTreeSet<u64>,
    holders: Holders<'a>,
    found: BTreeMap<u64, v1::Amount>,
    doubted: BTreeSet<u64>,
}

/// The result of the search for last copies.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Judgement {
    pub(crate) last_copies: Vec<v1::LastCopies>,
    /// Units that may lack shards of extents that are newer than their lists, so that other units have last copies.
    /// While there are any such units, the judgement does not count.
    pub(crate) doubted: BTreeSet<u64>,
}

impl<'a> LastCopies<'a> {
    pub(crate) fn new(
        comparisons: &'a Comparisons,
        groups: &'a Groups,
        members: &v1::Members,
    ) -> Self {
        LastCopies {
            comparisons,
            groups,
            counted: comparisons.counted(members),
            holders: Holders::new(comparisons, groups),
            found: BTreeMap::new(),
            doubted: BTreeSet::new(),
        }
    }

    /// Returns true if, judging by the counted units, no unit of the group may be missing. Then each of its extents
    /// has to be judged. If shards may be missing, a committed extent remains readable without one unit, but not
    /// without two.
    pub(crate) fn is_in_question(&self, group: u64) -> bool {
        let units = self.groups.units(group);
        let counted = units.filter(|unit| self.counted.contains(unit)).count();
        let is_partial = counted < self.groups.units(group).count();
        counted <= self.groups.to_read(group) || is_partial && self.groups.may_lack_shards(group)
    }

    /// Judges an extent that is needed. `made` is the first record that referred to it.
    pub(crate) fn judge(&mut self, id: ExtentKey, made: u64, group: u64, length: u32) {
        let (comparisons, groups, counted) = (self.comparisons, self.groups, &self.counted);
        let (to_read, may_lack) = (groups.to_read(group), groups.may_lack_shards(group));
        let is_sure = |other: &Holder| {
            !may_lack || other.outside.is_some() || comparisons.has_listed(other.unit, made)
        };
        let chosen_lsn = groups.get(group).map_or(0, |group| group.chosen_lsn);
        let may_have = |unit: &u64| {
            let lack = comparisons.lack(*unit, id);
            lack.is_none_or(|lack| lack.is_damaged && !lack.is_surely_damaged(chosen_lsn))
        };
        let own = groups.units(group).filter(may_have);
        let outside = self.holders.outside(id, group).map(|it| it.unit);
        for unit in own.chain(outside) {
            let others = || {
                // Clients do not read from a unit before it has joined the group.
                let is_read =
                    |unit: u64| counted.contains(&unit) && !groups.is_joining(group, unit);
                let others = self.holders.others(id, group, unit);
                others.filter(move |other| is_read(other.unit))
            };
            if others().filter(is_sure).count() >= to_read {
                continue;
            }
            if others().count() < to_read {
                add(self.found.entry(unit).or_default(), length);
            } else {
                let unsure = others().filter(|other| !is_sure(other));
                self.doubted.extend(unsure.map(|other| other.unit));
            }
        }
        // Copies in a group that the extent has left may be the last ones (FOLD-B13).
        let is_read =
            |it: &Holder| counted.contains(&it.unit) && !groups.is_joining(group, it.unit);
        let present = self.holders.others(id, group, 0).filter(is_read);
        if present.count() >= to_read {
            return;
        }
        for (unit, found) in &comparisons.units {
            let left = &found.left_behind;
            let has = |old: u64| old != group && left.intact(old, id).is_some();
            if left.groups().any(has) {
                add(self.found.entry(*unit).or_default(), length);
            }
        }
    }

    /// Judges the extents that some unit lacks, in groups that are not in question. The extents of the other groups
    /// were already judged one by one.
    pub(crate) fn judge_lacks(&mut self) {
        let comparisons = self.comparisons;
        for (unit, found) in &comparisons.units {
            for (id, lack) in &found.lacks {
                let mut before = comparisons.units.range(..*unit);
                let is_judged = before.any(|(_, other)| other.lacks.contains_key(id));
                if !is_judged && !self.is_in_question(lack.group) {
                    self.judge(*id, lack.made, lack.group, lack.copy.length);
                }
            }
        }
    }

    pub(crate) fn judge_all(&mut self, extents: &[Extent]) {
        let needed = extents.iter().filter(|extent| extent.is_needed);
        for extent in needed {
            if self.is_in_question(extent.group) {
                self.judge(extent.id, extent.made, extent.group, extent.length);
            }
        }
    }

    pub(crate) fn finish(self) -> Judgement {
        let report = self
            .found
            .into_iter()
            .map(|(unit_id, amount)| v1::LastCopies {
                unit_id,
                extents: amount.extents,
                bytes: amount.bytes,
            });
        Judgement {
            last_copies: report.collect(),
            doubted: self.doubted,
        }
    }
}
