//! Judges over which racks the units of a group are spread, and finds units that spread it better (FOLD-B0).
use super::{Loads, Units};
use core::net::{IpAddr, SocketAddr};
use dfs_wire::v1;
use dfs_wire::v1::redundancy::Rule;
use std::collections::{BTreeMap, BTreeSet};

/// The rule of HDFS has one copy near the writer, and the others together in another rack.
const HDFS_RACKS: usize = 2;

/// A rack can take away all of its units at once. The smallest value is the best: the number of racks beyond those that the
/// rule allows, then the number of pairs of units in the same rack.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Crowding {
    too_many: usize,
    pairs: usize,
}

/// The replacement of a unit of a group by a unit in another rack or process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Exchange {
    pub(crate) from: u64,
    pub(crate) to: u64,
}

impl Units<'_> {
    /// Follows the setting `hdfs_racks`.
    pub(crate) fn with_racks(self, settings: &v1::Settings) -> Self {
        Units {
            as_hdfs: settings.hdfs_racks,
            ..self
        }
    }

    /// Returns the largest number of racks for the copies of a file. Shards are always spread over all racks, as in HDFS.
    pub(crate) fn most_racks(&self, rule: Option<&v1::Redundancy>) -> usize {
        let copies = match rule.and_then(|rule| rule.rule) {
            Some(Rule::Replicated(copies)) => copies as usize,
            _ => 0,
        };
        match self.as_hdfs && copies > HDFS_RACKS {
            true => HDFS_RACKS,
            false => usize::MAX,
        }
    }

    pub(crate) fn crowding(&self, ids: &[u64], most_racks: usize) -> Crowding {
        let mut racks = BTreeMap::<&str, usize>::new();
        for unit in ids.iter().filter_map(|id| self.by_id.get(id)) {
            *racks.entry(&unit.rack).or_default() += 1;
        }
        let pairs = racks.values().map(|units| units * (units - 1) / 2);
        Crowding {
            too_many: racks.len().saturating_sub(most_racks),
            pairs: pairs.sum(),
        }
    }

    /// Returns how many units would have to leave their processes, so that none has more than the group may lose.
    fn beyond(&self, ids: &[u64], spare: usize) -> usize {
        let is_beyond = |at: &usize| self.beside(ids[*at], &ids[..*at]) >= spare.max(1);
        (0..ids.len()).filter(is_beyond).count()
    }

    /// Returns the exchange that spreads the group best, if there is one that spreads it better than now. The new unit has
    /// space for these bytes.
    pub(crate) fn better_spread(&self, group: &v1::Group, bytes: u64) -> Option<Exchange> {
        let most_racks = self.most_racks(group.redundancy.as_ref());
        let spare = group.unit_ids.len().saturating_sub(group.to_read());
        let judge = |ids: &[u64]| (self.crowding(ids, most_racks), self.beyond(ids, spare));
        let now = judge(&group.unit_ids);
        if (now.0.too_many, now.0.pairs) == (0, 0) {
            return None;
        }
        let exchanges = group.unit_ids.iter().filter_map(|from| {
            let units = group.unit_ids.iter().copied();
            let mut next: Vec<u64> = units.filter(|unit| unit != from).collect();
            let loads = Loads::new();
            let to = self.best_beside(&next, &group.unit_ids, bytes, &loads, most_racks)?;
            next.push(to);
            let exchange = Exchange { from: *from, to };
            Some((judge(&next), exchange))
        });
        let best = exchanges.min_by_key(|(crowding, _)| *crowding)?;
        (best.0 < now).then_some(best.1)
    }

    /// Keeps the groups that are nearest to a writer at this address: those with a unit on its machine, or else with one
    /// in its rack. Addresses with host names are not compared.
    pub(crate) fn nearest(&self, groups: Vec<v1::Group>, writer: IpAddr) -> Vec<v1::Group> {
        let is_there = |unit: &&&v1::UnitRef| {
            let address = unit.address.parse::<SocketAddr>();
            address.is_ok_and(|address| address.ip() == writer)
        };
        let there: Vec<&&v1::UnitRef> = self.by_id.values().filter(is_there).collect();
        let racks: BTreeSet<&str> = there.iter().map(|unit| unit.rack.as_str()).collect();
        let distance = |group: &v1::Group| {
            let units = group.unit_ids.iter().filter_map(|id| self.by_id.get(id));
            let distances = units.map(|unit| {
                let is_there = there.iter().any(|other| other.unit_id == unit.unit_id);
                match (is_there, racks.contains(unit.rack.as_str())) {
                    (true, _) => 0,
                    (false, true) => 1,
                    (false, false) => 2,
                }
            });
            distances.min()
        };
        let least = groups.iter().map(distance).min().flatten();
        let nearest = groups.into_iter();
        nearest.filter(|group| distance(group) == least).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::super::new_group;
    use super::*;

    /// Returns one unit for each of these racks. Their ids begin with 1, and each is on a machine of its own.
    fn members(racks: &[&str]) -> v1::Members {
        let units = racks.iter().zip(1..).map(|(rack, unit_id)| v1::UnitRef {
            unit_id,
            node_id: unit_id,
            rack: (*rack).into(),
            live: true,
            state: v1::UnitState::Active.into(),
            address: format!("10.0.0.{unit_id}:9010"),
            ..v1::UnitRef::default()
        });
        v1::Members {
            units: units.collect(),
            ..v1::Members::default()
        }
    }

    fn settings(hdfs_racks: bool) -> v1::Settings {
        v1::Settings {
            hdfs_racks,
            ..v1::Settings::default()
        }
    }

    fn group(rule: &str, unit_ids: &[u64]) -> v1::Group {
        v1::Group {
            unit_ids: unit_ids.to_vec(),
            redundancy: v1::Redundancy::by_name(rule).ok(),
            ..v1::Group::default()
        }
    }

    /// Exchanges units until nothing is better. Returns the number of units in each rack, the smallest first.
    fn spread(racks: &[&str], as_hdfs: bool, mut group: v1::Group) -> Vec<usize> {
        let members = members(racks);
        let units = Units::new(&members).with_racks(&settings(as_hdfs));
        let mut steps = 0;
        while let Some(Exchange { from, to }) = units.better_spread(&group, 0) {
            assert!(!group.unit_ids.contains(&to));
            let mut own = group.unit_ids.iter_mut();
            *own.find(|unit| **unit == from).unwrap() = to;
            steps += 1;
            assert!(steps <= group.unit_ids.len(), "{group:?}");
        }
        let mut counts = BTreeMap::<&str, usize>::new();
        for unit in &group.unit_ids {
            *counts.entry(racks[*unit as usize - 1]).or_default() += 1;
        }
        let mut counts: Vec<usize> = counts.into_values().collect();
        counts.sort_unstable();
        counts
    }

    #[test]
    fn groups_move_to_as_many_racks_as_there_are() {
        let racks = ["a", "a", "a", "b", "b", "c"];
        let three = |ids: &[u64]| group("replicated-3", ids);
        assert_eq!(spread(&racks, false, three(&[1, 2, 3])), [1, 1, 1]);
        assert_eq!(spread(&racks, false, three(&[1, 4, 5])), [1, 1, 1]);
        assert_eq!(spread(&["a", "a", "a", "a"], false, three(&[1, 2, 3])), [3]);
        let shards = group("rs-3-1", &[1, 2, 3, 4]);
        assert_eq!(spread(&racks, false, shards), [1, 1, 2]);
    }

    #[test]
    fn the_rule_of_hdfs_uses_two_racks() {
        let racks = ["a", "a", "b", "b", "c", "c"];
        let three = |ids: &[u64]| group("replicated-3", ids);
        for ids in [[1, 3, 5], [1, 2, 3], [2, 4, 6]] {
            assert_eq!(spread(&racks, true, three(&ids)), [1, 2], "{ids:?}");
        }
        // Each rack has a single unit, so no rack can have a second copy.
        assert_eq!(spread(&["a", "b", "c"], true, three(&[1, 2, 3])), [1, 1, 1]);
        let shards = group("rs-2-1", &[1, 2, 3]);
        assert_eq!(spread(&racks, true, shards), [1, 1, 1]);
    }

    /// Otherwise it would be closed at once, and opened again.
    #[test]
    fn a_new_group_cannot_be_spread_better() {
        let shapes: [&[&str]; 4] = [
            &["a", "b", "c", "c"],
            &["a", "a", "b", "c", "c"],
            &["a", "b", "c"],
            &["a", "a", "a", "b"],
        ];
        for (racks, as_hdfs) in shapes
            .iter()
            .flat_map(|racks| [(racks, true), (racks, false)])
        {
            let members = members(racks);
            let units = Units::new(&members).with_racks(&settings(as_hdfs));
            for rule in ["replicated-3", "replicated-2", "rs-2-1"] {
                let rule = v1::Redundancy::by_name(rule).unwrap();
                let new = new_group(&[], &rule, &units).unwrap();
                assert_eq!(units.better_spread(&new, 0), None, "{racks:?} {new:?}");
            }
        }
    }

    /// A machine takes all units of its process away at once.
    #[test]
    fn copies_are_in_distinct_processes() {
        let mut members = members(&[""; 6]);
        for unit in &mut members.units {
            unit.node_id = unit.unit_id.div_ceil(2);
        }
        let units = Units::new(&members);
        let rule = v1::Redundancy::by_name("replicated-3").unwrap();
        let new = new_group(&[], &rule, &units).unwrap();
        assert_eq!(new.unit_ids, [1, 3, 5]);
        let best = units.best_beside(&[1, 3], &[5], 0, &Loads::new(), usize::MAX);
        assert_eq!(best, Some(6));
    }

    #[test]
    fn a_group_leaves_the_one_process_that_has_all_its_copies() {
        let mut members = members(&[""; 5]);
        members.units[..3].iter_mut().for_each(|it| it.node_id = 1);
        let units = Units::new(&members);
        let to = |rule, ids: &[u64]| units.better_spread(&group(rule, ids), 0).map(|it| it.to);
        assert_eq!(to("replicated-3", &[1, 2, 3]), Some(4));
        assert_eq!(to("replicated-3", &[1, 2, 4]), None);
        assert_eq!(to("rs-2-1", &[1, 2, 4]), Some(5));
        assert_eq!(to("replicated-1", &[1]), None);
    }

    #[test]
    fn writers_get_a_group_near_them() {
        let members = members(&["a", "a", "b", "b", "c"]);
        let units = Units::new(&members);
        let groups = [[1, 3, 4], [2, 3, 4], [3, 4, 5]].map(|ids| group("replicated-3", &ids));
        let near = |writer: &str| {
            let found = units.nearest(groups.to_vec(), writer.parse().unwrap());
            found.iter().map(|it| it.unit_ids[0]).collect::<Vec<_>>()
        };
        assert_eq!(near("10.0.0.2"), [2]);
        assert_eq!(near("10.0.0.5"), [3]);
        assert_eq!(near("10.9.9.9"), [1, 2, 3]);
    }
}
