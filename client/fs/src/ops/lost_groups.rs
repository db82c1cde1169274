//! Finds the groups whose extents are lost. One request answers this for any number of files.
use crate::{Address, Fs, When};
use dfs_wire::Refusal;
use dfs_wire::v1::{self, UnitState};
use futures::TryStreamExt;
use std::collections::BTreeSet;

/// Groups from which contents cannot be read any more. A group whose units are only away is not among them, because
/// they will return. Units that are long away, or that were replaced by another process at their address, are not expected back.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LostGroups {
    /// Groups with too few units left to read any extent.
    pub whole: BTreeSet<u64>,
    /// Groups with a unit that lacks extents which no other unit holds.
    pub partly: BTreeSet<u64>,
}

impl LostGroups {
    pub fn is_empty(&self) -> bool {
        self.whole.is_empty() && self.partly.is_empty()
    }

    fn of(units: &[v1::UnitRef], answer: &v1::MaterializerStatusAnswer) -> LostGroups {
        let left = units.iter().filter(|unit| !is_gone(unit, units));
        let left: BTreeSet<u64> = left.map(|unit| unit.unit_id).collect();
        let is_left = |id: &&u64| left.contains(id);
        let holdings = answer.holdings.iter();
        let torn = holdings.filter(|own| own.lost.is_some_and(|lost| lost.extents > 0));
        let torn: BTreeSet<u64> = torn.map(|own| own.unit_id).collect();
        let mut lost = LostGroups::default();
        for group in &answer.groups {
            if group.unit_ids.iter().filter(is_left).count() < group.to_read() {
                lost.whole.insert(group.group);
            } else if group.unit_ids.iter().any(|unit| torn.contains(unit)) {
                lost.partly.insert(group.group);
            }
        }
        lost
    }
}

fn is_gone(unit: &v1::UnitRef, all: &[v1::UnitRef]) -> bool {
    let replaces = |other: &v1::UnitRef| other.live && unit.has_address_taken_by(other);
    let stays_away = !unit.live && (unit.long_away || all.iter().any(replaces));
    unit.state() == UnitState::Dead || stays_away
}

impl Fs {
    /// Uses the answer of the first materializer. Only the primary knows which units lack extents.
    ///
    /// # Errors
    /// When no sequencer or no materializer answers.
    pub async fn lost_groups(&self) -> Result<LostGroups, Refusal> {
        let (members, answer) = self.status_of_primary("lost groups").await?;
        Ok(LostGroups::of(&members.units, &answer))
    }

    /// Returns whether some bytes of a file are lost. It is read only if one of its groups is partly lost.
    pub async fn is_lost(
        &self,
        at: &Address,
        when: When,
        lost: &LostGroups,
    ) -> Result<bool, Refusal> {
        if lost.is_empty() {
            return Ok(false);
        }
        let seen = self.stat_with_content(at, when).await?;
        let extents = seen.content.iter().flat_map(|content| &content.extents);
        let groups = extents.filter(|it| it.extent.is_some()).map(|it| it.group);
        let groups: BTreeSet<u64> = groups.collect();
        if !groups.is_disjoint(&lost.whole) {
            return Ok(true);
        }
        if groups.is_disjoint(&lost.partly) {
            return Ok(false);
        }
        match self.read_through(at, when).await {
            Err(refusal) if refusal.is_data_loss() => Ok(true),
            read => read.map(|()| false),
        }
    }

    async fn read_through(&self, at: &Address, when: When) -> Result<(), Refusal> {
        let mut reading = self.read(at, when, None).await?;
        while reading.bytes.try_next().await?.is_some() {}
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dfs_wire::v1::redundancy::Rule;

    #[test]
    fn a_group_is_lost_once_fewer_units_are_left_than_a_read_needs() {
        let unit = |unit_id, state| v1::UnitRef {
            unit_id,
            state: state as i32,
            ..Default::default()
        };
        let away = unit(1, UnitState::Active); // not live: it comes back
        let units = [away, unit(2, UnitState::Dead), unit(3, UnitState::Active)];
        let group = |group, rule, unit_ids: &[u64]| v1::Group {
            group,
            redundancy: Some(v1::Redundancy { rule: Some(rule) }),
            unit_ids: unit_ids.to_vec(),
            ..Default::default()
        };
        let rs = || Rule::Rs(v1::ReedSolomon { data: 2, parity: 1 });
        let answer = |lost| v1::MaterializerStatusAnswer {
            groups: vec![
                group(1, Rule::Replicated(2), &[1, 2]),
                group(2, Rule::Replicated(1), &[2]),
                group(3, rs(), &[1, 2, 3]),
                group(4, rs(), &[2, 3, 9]),
            ],
            holdings: vec![v1::UnitHoldings {
                unit_id: 3,
                lost: Some(v1::Amount {
                    extents: lost,
                    bytes: 0,
                }),
                ..Default::default()
            }],
            ..Default::default()
        };
        let lost = LostGroups::of(&units, &answer(0));
        assert_eq!((lost.whole, lost.partly), ([2, 4].into(), [].into()));
        let lost = LostGroups::of(&units, &answer(1));
        assert_eq!((lost.whole, lost.partly), ([2, 4].into(), [3].into()));
    }

    /// A unit whose disk was lost is started again with an empty directory, and gets another id.
    #[test]
    fn a_unit_that_was_replaced_or_is_long_away_is_not_expected_back() {
        let unit = |unit_id, address: &str, live| v1::UnitRef {
            unit_id,
            node_id: if unit_id == 5 { 2 } else { unit_id },
            address: address.into(),
            live,
            state: UnitState::Active as i32,
            long_away: unit_id == 3,
            ..Default::default()
        };
        let units = [
            unit(1, "a", false),
            unit(2, "b", false),
            unit(3, "c", false),
            unit(4, "a", true),
            unit(5, "b", true), // another disk of the process of unit 2
        ];
        assert_eq!(
            units.each_ref().map(|unit| is_gone(unit, &units)),
            [true, false, true, false, false]
        );
    }
}
