//! Chooses the units of the mirror that hold the extents of each group of the source. Pure.
//!
//! Extents keep their ids and groups, so a promotion only has to say which units each group has.
use std::cmp::Reverse;
use std::collections::BTreeMap;

use dfs_materializer::restore::fitted;
use dfs_rpc::room::takes_extents;
use dfs_wire::v1::redundancy::Rule;
use dfs_wire::{Code, Refusal, v1};

/// The number of copies of a group that each unit holds, by the unit and the shard; 0 stands for whole copies.
pub(crate) type Counts = BTreeMap<(u64, u32), u64>;

#[derive(Clone, Debug, Default)]
pub(crate) struct Placement {
    /// The groups by their ids, with their units and their redundancy in the mirror.
    pub(crate) groups: BTreeMap<u64, v1::Group>,
}

/// Returns the units that are expected to hold their extents.
pub(crate) fn usable(members: &v1::Members) -> Vec<v1::UnitRef> {
    let is_usable = |unit: &&v1::UnitRef| unit.state() == v1::UnitState::Active && !unit.long_away;
    members.units.iter().filter(is_usable).cloned().collect()
}

/// Returns the copy that the unit at this place of a group holds.
pub(crate) fn shard_at(group: &v1::Group, place: usize) -> u32 {
    match group.redundancy.and_then(|it| it.rule) {
        Some(Rule::Rs(_)) => place as u32 + 1,
        _ => 0,
    }
}

/// Takes the units that are away out of a group of whole copies, if enough others are left (MIRROR-M1). A group with shards
/// stays, because its places are the numbers of the shards, and its writer needs only some of them.
pub(crate) fn leave_out(group: &mut v1::Group, away: &[u64]) {
    let least = group.redundancy.and_then(|it| it.needs().ok());
    let left = group
        .unit_ids
        .iter()
        .filter(|id| !away.contains(id))
        .count();
    if shard_at(group, 0) == 0 && least.is_some_and(|it| left >= it.least as usize) {
        group.unit_ids.retain(|id| !away.contains(id));
    }
}

/// Returns the number of failed units that a group survives, if there are this many units.
fn losses(redundancy: v1::Redundancy, units: usize) -> u32 {
    let needs = redundancy.needs();
    needs.map_or(0, |it| {
        it.units.min(units as u32).saturating_sub(it.to_read)
    })
}

/// Returns the number of units of a group in the source if it is safer there, and else 0.
pub(crate) fn units_wanted(own: &v1::Group, theirs: &v1::Group) -> u32 {
    let of = |it: &v1::Group| losses(it.redundancy.unwrap_or_default(), it.unit_ids.len());
    match of(own) < of(theirs) {
        true => theirs.unit_ids.len() as u32,
        false => 0,
    }
}

impl Placement {
    /// Gives a group of the source its units, and returns it. Units that hold its extents already come first.
    pub(crate) fn place(
        &mut self,
        theirs: &v1::Group,
        units: &[v1::UnitRef],
        held: &Counts,
    ) -> Result<v1::Group, Refusal> {
        if units.is_empty() {
            let (what, why) = ("cannot store files", "the mirror has no active log unit");
            return Err(Refusal::new(Code::Unavailable, what, why).advice("Start a log unit"));
        }
        let rule = Some(Rule::Replicated(1));
        let had = theirs.redundancy.unwrap_or(v1::Redundancy { rule });
        let redundancy = fitted(had, units.len() as u32);
        let mut group = v1::Group {
            group: theirs.group,
            generation: theirs.generation,
            redundancy: Some(redundancy),
            ..v1::Group::default()
        };
        let (mut chosen, loads) = (Vec::<&v1::UnitRef>::new(), self.loads());
        for place in 0..redundancy.needs()?.units as usize {
            let shard = shard_at(&group, place);
            let free = units
                .iter()
                .filter(|it| !group.unit_ids.contains(&it.unit_id));
            let best = free.min_by_key(|unit| {
                let id = unit.unit_id;
                (
                    Reverse(held.get(&(id, shard)).copied()),
                    !unit.live
                        || unit.full
                        || !takes_extents(unit.total_bytes, unit.available_bytes),
                    held.keys().any(|(holder, _)| *holder == id),
                    chosen.iter().filter(|it| it.rack == unit.rack).count(),
                    chosen
                        .iter()
                        .filter(|it| it.node_id == unit.node_id)
                        .count(),
                    loads.get(&id).copied(),
                    id,
                )
            });
            let Some(best) = best else { break };
            group.unit_ids.push(best.unit_id);
            chosen.push(best);
        }
        self.groups.insert(group.group, group.clone());
        Ok(group)
    }

    /// Returns the number of groups of each unit.
    fn loads(&self) -> BTreeMap<u64, u64> {
        let mut loads = BTreeMap::new();
        for unit in self.groups.values().flat_map(|group| &group.unit_ids) {
            *loads.entry(*unit).or_default() += 1;
        }
        loads
    }

    /// Returns whether a group has lost a unit, or could have more of them.
    pub(crate) fn is_outdated(&self, units: &[v1::UnitRef]) -> bool {
        let is_usable = |id: &u64| units.iter().any(|unit| unit.unit_id == *id);
        self.groups.values().any(|group| {
            let needs = group.redundancy.and_then(|it| it.needs().ok());
            let possible = units.len().min(needs.map_or(0, |it| it.units as usize));
            group.unit_ids.len() < possible || !group.unit_ids.iter().all(is_usable)
        })
    }

    /// Returns whether a group that got whole copies for lack of units could survive more losses with this many.
    pub(crate) fn could_be_safer(
        &self,
        units: usize,
        of_source: impl Fn(u64) -> Result<Option<v1::Group>, Refusal>,
    ) -> Result<bool, Refusal> {
        for group in self.groups.values() {
            let theirs = of_source(group.group)?.and_then(|it| it.redundancy);
            if let Some((own, theirs)) = group.redundancy.zip(theirs)
                && losses(fitted(theirs, units as u32), units) > losses(own, units)
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the shard of the extents of a group that the unit is to hold, if any.
    pub(crate) fn shard_of(&self, group: u64, unit: u64) -> Option<u32> {
        let group = self.groups.get(&group)?;
        let place = group.unit_ids.iter().position(|it| *it == unit)?;
        Some(shard_at(group, place))
    }

    /// Returns whether the unit is to hold this shard of the extents of a group.
    pub(crate) fn has_place(&self, group: u64, unit: u64, shard: u32) -> bool {
        self.shard_of(group, unit) == Some(shard)
    }

    /// Answers a request for groups.
    pub(crate) fn answer(&self, ids: &[u64], members: &v1::Members) -> v1::Placement {
        let groups = ids.iter().filter_map(|id| self.groups.get(id));
        let groups: Vec<v1::Group> = groups.cloned().collect();
        let mut units = members.units.clone();
        units.retain(|unit| groups.iter().any(|it| it.unit_ids.contains(&unit.unit_id)));
        v1::Placement {
            groups,
            units,
            ..v1::Placement::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each rack has two units.
    fn units(ids: &[u64]) -> Vec<v1::UnitRef> {
        let unit = |id: &u64| v1::UnitRef {
            unit_id: *id,
            node_id: *id,
            rack: id.div_ceil(2).to_string(),
            live: true,
            ..v1::UnitRef::default()
        };
        ids.iter().map(unit).collect()
    }

    fn group(id: u64, redundancy: &str) -> v1::Group {
        v1::Group {
            group: id,
            redundancy: Some(v1::Redundancy::by_name(redundancy).unwrap()),
            ..v1::Group::default()
        }
    }

    #[test]
    fn groups_spread_over_racks_and_units() {
        let (mut placement, all) = (Placement::default(), units(&[1, 2, 3, 4, 5, 6]));
        for (id, expected) in [(1, [1, 3, 5]), (2, [2, 4, 6])] {
            let placed = placement.place(&group(id, "replicated-3"), &all, &Counts::new());
            assert_eq!(placed.unwrap().unit_ids, expected);
        }
        assert!(!placement.is_outdated(&all) && placement.is_outdated(&all[1..]));
        assert!(placement.has_place(1, 3, 0) && !placement.has_place(2, 3, 0));
    }

    #[test]
    fn units_keep_their_shards_when_another_one_is_replaced() {
        let (mut placement, held) = (
            Placement::default(),
            Counts::from([((1, 3), 9), ((3, 2), 9)]),
        );
        let placed = placement.place(&group(1, "rs-2-1"), &units(&[1, 3, 4]), &held);
        assert_eq!(placed.unwrap().unit_ids, [4, 3, 1]);
        assert!(placement.has_place(1, 1, 3) && !placement.has_place(1, 1, 1));
    }

    #[test]
    fn a_unit_that_is_away_is_left_out_only_if_two_copies_remain() {
        let left = |redundancy: &str, away: &[u64]| {
            let mut group = group(1, redundancy);
            group.unit_ids = vec![1, 2, 3];
            leave_out(&mut group, away);
            group.unit_ids
        };
        assert_eq!(left("replicated-3", &[2]), [1, 3]);
        assert_eq!(left("replicated-3", &[2, 3]), [1, 2, 3]);
        assert_eq!(left("rs-1-2", &[2]), [1, 2, 3]);
    }

    #[test]
    fn copies_become_shards_again_only_if_that_is_safer() {
        let theirs = group(1, "rs-4-2");
        for (had, has, is_safer) in [
            (1, 1, false),
            (1, 2, true),
            (2, 5, false),
            (2, 6, true),
            (3, 5, false),
            (6, 9, false),
        ] {
            let (mut placement, units) = (Placement::default(), units(&Vec::from_iter(1..=had)));
            placement.place(&theirs, &units, &Counts::new()).unwrap();
            let found = placement.could_be_safer(has, |_| Ok(Some(theirs.clone())));
            assert_eq!(found, Ok(is_safer), "{had} units, then {has}");
        }
    }

    #[test]
    fn more_units_are_wanted_only_if_the_source_is_safer() {
        let placed = |redundancy: &str, count: u64| {
            let (theirs, units) = (group(1, redundancy), units(&Vec::from_iter(1..=count)));
            Placement::default()
                .place(&theirs, &units, &Counts::new())
                .unwrap()
        };
        for (redundancy, in_source, in_mirror, wanted) in [
            ("replicated-3", 9, 2, 3),
            ("replicated-3", 9, 3, 0),
            ("replicated-3", 2, 2, 0),
            ("rs-4-2", 6, 3, 0),
            ("rs-4-2", 6, 5, 6),
        ] {
            let found = units_wanted(
                &placed(redundancy, in_mirror),
                &placed(redundancy, in_source),
            );
            assert_eq!(found, wanted, "{redundancy} on {in_mirror} units");
        }
    }

    #[test]
    fn a_small_mirror_has_fewer_copies_until_it_grows() {
        let (mut placement, none) = (Placement::default(), Counts::new());
        let placed = placement.place(&group(1, "rs-6-3"), &units(&[1]), &none);
        assert_eq!(placed.unwrap().redundancy.unwrap().name(), "replicated-1");
        let placed = placement.place(&group(2, "replicated-3"), &units(&[1]), &none);
        assert_eq!(placed.unwrap().unit_ids, [1]);
        assert!(!placement.is_outdated(&units(&[1])) && placement.is_outdated(&units(&[1, 2])));
        assert!(
            placement
                .place(&group(3, "replicated-3"), &[], &none)
                .is_err()
        );
    }
}
