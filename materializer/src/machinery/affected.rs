//! Judges which copies and shards of an extent can be read now, for searches for affected files (FOLD-B19). This module does
//! no I/O.
use std::collections::{BTreeMap, BTreeSet};

use dfs_wire::v1;

use super::hub::Damage;
use super::inventory::incarnation;
use crate::read::Sought;
use crate::state::ExtentKey;

/// Finds the files that lack copies or shards.
pub(super) struct Affected<'a> {
    /// The groups in which something is lacking or not known.
    groups: BTreeMap<u64, Suspect<'a>>,
    /// Says what is not known, for people.
    pub(super) doubts: BTreeSet<String>,
    /// Some of this will be known soon.
    pub(super) is_comparing: bool,
}

struct Suspect<'a> {
    wanted: u32,
    to_read: u32,
    units: Vec<(u64, Holder<'a>)>,
}

/// A unit of a group.
enum Holder<'a> {
    Dead,
    Away,
    Live {
        /// As in `UnitDamage`.
        lacks: &'a [(ExtentKey, bool)],
        /// The unit has all other extents of the group.
        is_known: bool,
    },
}

impl Holder<'_> {
    fn has_all(&self) -> bool {
        matches!(
            self,
            Holder::Live {
                lacks: [],
                is_known: true
            }
        )
    }
}

impl<'a> Affected<'a> {
    pub(super) fn new(groups: &[v1::Group], members: &v1::Members, damage: &'a Damage) -> Self {
        let mut affected = Affected {
            groups: BTreeMap::new(),
            doubts: BTreeSet::new(),
            is_comparing: false,
        };
        for group in groups {
            let units = group.unit_ids.iter();
            let units = units.map(|id| (*id, affected.holder(*id, group.group, members, damage)));
            let units: Vec<_> = units.collect();
            let needs = group.redundancy.and_then(|rule| rule.needs().ok());
            let wanted = needs.map_or(1, |needs| needs.units);
            if units.len() < wanted as usize || !units.iter().all(|(_, it)| it.has_all()) {
                let suspect = Suspect {
                    wanted: wanted.max(units.len() as u32),
                    to_read: group.to_read() as u32,
                    units,
                };
                affected.groups.insert(group.group, suspect);
            }
        }
        affected
    }

    /// Returns what is known about a unit of a group, and notes what is not.
    fn holder(
        &mut self,
        id: u64,
        group: u64,
        members: &v1::Members,
        damage: &'a Damage,
    ) -> Holder<'a> {
        let unit = members.units.iter().find(|unit| unit.unit_id == id);
        match unit.filter(|unit| unit.state() != v1::UnitState::Dead) {
            None => return Holder::Dead,
            Some(unit) if !unit.live => return Holder::Away,
            Some(_) => {}
        }
        // A process that has restarted may have other files than those that were reported.
        let found = damage.units.get(&id);
        let found = found.filter(|found| found.incarnation == incarnation(members, id));
        let doubt = match found.map(|found| (found.state, found)) {
            Some((v1::HoldingsState::Silent, _)) => Some(format!(
                "unit {id} runs an older build, which does not report its extents"
            )),
            Some((v1::HoldingsState::Compared, found)) if found.unlisted_groups.contains(&group) => {
                Some(format!(
                    "unit {id} lacks {} more extents than the primary can name at once; they are named as the repair goes on",
                    found.unlisted
                ))
            }
            Some((v1::HoldingsState::Compared, _)) if !damage.is_summed => {
                self.is_comparing = true;
                Some("the primary is checking copies whose checksums differ".into())
            }
            Some((v1::HoldingsState::Compared, _)) => damage.disputed.contains(&group).then(|| {
                format!("units of group {group} have different bytes, and it is not known which are correct")
            }),
            _ => {
                self.is_comparing = true;
                Some(format!("the extents of unit {id} have not been compared yet"))
            }
        };
        let found = found.filter(|found| found.state == v1::HoldingsState::Compared);
        let lacks = found.and_then(|found| found.lacks.get(&group));
        let is_known = doubt.is_none();
        self.doubts.extend(doubt);
        Holder::Live {
            lacks: lacks.map_or(&[][..], Vec::as_slice),
            is_known,
        }
    }
}

impl Sought for Affected<'_> {
    fn note(&self, id: ExtentKey, group: u64, file: &mut v1::FoundFile) {
        let Some(suspect) = self.groups.get(&group) else {
            return;
        };
        let mut intact = 0;
        for (unit, holder) in &suspect.units {
            let named = match holder {
                Holder::Dead => &mut file.dead_units,
                Holder::Away => &mut file.away_units,
                Holder::Live { lacks, is_known } => {
                    match lacks.binary_search_by_key(&id, |it| it.0) {
                        Ok(at) if lacks[at].1 => &mut file.damaged_units,
                        Ok(_) => &mut file.missing_units,
                        Err(_) => {
                            intact += 1;
                            if *is_known {
                                continue;
                            }
                            &mut file.unknown_units
                        }
                    }
                }
            };
            insert(named, *unit);
        }
        if intact >= suspect.wanted {
            return;
        }
        let spare = |intact: u32, to_read: u32| i64::from(intact) - i64::from(to_read);
        if file.extents == 0 || spare(intact, suspect.to_read) < spare(file.intact, file.to_read) {
            (file.intact, file.wanted, file.to_read) = (intact, suspect.wanted, suspect.to_read);
        }
        file.extents = file.extents.saturating_add(1);
        insert(&mut file.groups, group);
    }

    /// Sets the numbers too, so that older clients list the file as unreadable.
    fn note_missing_patch(&self, file: &mut v1::FoundFile) {
        (file.intact, file.wanted, file.to_read) = (0, 1, 1);
        file.extents = file.extents.saturating_add(1);
        file.lacks_patch = true;
    }

    fn may_exist(&self) -> bool {
        !self.groups.is_empty()
    }
}

fn insert(sorted: &mut Vec<u64>, id: u64) {
    if let Err(at) = sorted.binary_search(&id) {
        sorted.insert(at, id);
    }
}

#[cfg(test)]
mod tests {
    use super::{Affected, Damage, Sought, v1};
    use crate::machinery::hub::UnitDamage;

    /// Unit 1 was compared and lacks nothing. The result is for a file with two copies in a group of these units.
    fn judged(units: &[u64], second: Option<UnitDamage>) -> (v1::FoundFile, bool) {
        let group = v1::Group {
            group: 7,
            redundancy: v1::Redundancy::by_name("replicated-2").ok(),
            unit_ids: units.to_vec(),
            ..v1::Group::default()
        };
        let live = [1, 2].map(|unit_id| v1::UnitRef {
            unit_id,
            live: true,
            ..v1::UnitRef::default()
        });
        let members = v1::Members {
            units: live.into(),
            ..v1::Members::default()
        };
        let first = (1, reported(v1::HoldingsState::Compared, 0));
        let damage = Damage {
            units: second
                .map(|it| (2, it))
                .into_iter()
                .chain([first])
                .collect(),
            is_summed: true,
            ..Damage::default()
        };
        let (affected, mut file) = (
            Affected::new(&[group], &members, &damage),
            v1::FoundFile::default(),
        );
        affected.note((1, 1), 7, &mut file);
        (file, affected.is_comparing)
    }

    fn reported(state: v1::HoldingsState, incarnation: u64) -> UnitDamage {
        UnitDamage {
            state,
            incarnation,
            ..UnitDamage::default()
        }
    }

    #[test]
    fn only_a_compared_unit_is_known_to_have_its_copies() {
        use v1::HoldingsState::{Compared, Comparing, Silent};
        let healthy = judged(&[1, 2], Some(reported(Compared, 0)));
        assert_eq!(healthy, (v1::FoundFile::default(), false));
        for (second, is_soon_known) in [
            (None, true),
            (Some(reported(Comparing, 0)), true),
            (Some(reported(Compared, 9)), true),
            (Some(reported(Silent, 0)), false),
        ] {
            let (file, is_comparing) = judged(&[1, 2], second);
            assert_eq!((file.extents, file.unknown_units), (0, vec![2]));
            assert_eq!(is_comparing, is_soon_known);
        }
    }

    #[test]
    fn a_group_with_too_few_units_lacks_copies() {
        for (units, dead) in [(&[1][..], &[][..]), (&[1, 3], &[3])] {
            let (file, _) = judged(units, None);
            assert_eq!((file.extents, file.intact, file.wanted), (1, 1, 2));
            assert_eq!(file.dead_units, dead);
        }
    }
}
