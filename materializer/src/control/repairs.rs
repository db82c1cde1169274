//! Replaces the units of a group that leave, are lost, or were missing from the beginning (FOLD-B9).
//!
//! Each step is a record, so another primary can continue where this one stopped. Copying needs no record: the
//! comparison of the units with the block map finds what the chosen units lack, and [`Finding`] reports the result.
use super::balancing::Step;
use super::placing::{Loads, Units};
use super::{ControlFacts, Duty};
use crate::state;
use crate::view::ViewError;
use dfs_wire::format::CHANGES_UNITS;
use dfs_wire::jobs::Kind;
use dfs_wire::v1;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

/// The first format in which the units of a group change only because other units have more space.
pub(crate) const BALANCES: u32 = 6;
/// How often the groups are checked.
const LOOK_EVERY_US: u64 = 1_000_000;
/// A chosen unit that is away for this long is replaced. A unit that restarts is away for a shorter time. A full unit
/// is not replaced, because the next one would also be filled with copies that are then of no use. A unit that returns
/// gets its place back after the same time. Otherwise copies would be made without end for one that restarts again and
/// again.
const PATIENCE_US: u64 = 60_000_000;
/// The maximum number of records that one check plans. Each group needs three.
const DUTIES_MAX: usize = 256;

/// The result of comparing the units of a group with the block map.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Finding {
    /// No open session has extents in the group that it can still commit.
    pub(crate) is_quiet: bool,
    /// The `Group.chosen_lsn` of the choice whose units have since listed all extents of the group. 0 if they have
    /// not.
    pub(crate) whole_since: u64,
    /// The bytes that each unit of the group has to hold.
    pub(crate) unit_bytes: u64,
    /// The part of `unit_bytes` that a chosen unit does not have yet. If there are several, the largest part counts.
    pub(crate) bytes_to_copy: u64,
}

/// The findings, by group, for groups whose units are to change.
pub(crate) type Findings = BTreeMap<u64, Finding>;

#[derive(Default)]
pub(crate) struct Repairs {
    under_way: BTreeSet<u64>,
    /// The chosen units that are away, and when this began, in µs.
    away_since: BTreeMap<u64, u64>,
    /// The units of groups that were away within the last `PATIENCE_US`, and when they last were, in µs.
    last_away: BTreeMap<u64, u64>,
    looked_us: Option<u64>,
}

/// The units that do not keep or get back their places because of their absences.
#[derive(Debug, Default)]
pub(super) struct Absent {
    /// The chosen units that have been away for `PATIENCE_US`.
    chosen: BTreeSet<u64>,
    /// The units of groups that have not been there for `PATIENCE_US` without a break.
    own: BTreeSet<u64>,
}

impl Repairs {
    /// `settings` say which jobs are paused. Their groups take no further step.
    pub(crate) fn look(
        &mut self,
        facts: &ControlFacts<'_>,
        settings: &v1::Settings,
        duties: &mut Vec<Duty>,
    ) -> Result<(), ViewError> {
        let now_us = facts.now.own_us;
        let is_early = |at_us| now_us - at_us < LOOK_EVERY_US;
        let has_nothing = facts.findings.is_empty() && facts.steps.is_empty();
        if has_nothing || self.looked_us.is_some_and(is_early) {
            return Ok(());
        }
        self.looked_us = Some(now_us);
        if state::format(facts.folded)? < CHANGES_UNITS {
            return Ok(());
        }
        let units = Units::new(facts.members).with_racks(settings);
        let groups = state::groups(facts.folded)?;
        let absent = self.absent(&groups, &units, now_us);
        let waits = |group: &v1::Group| !self.under_way.contains(&group.group);
        let groups: Vec<v1::Group> = groups.into_iter().filter(waits).collect();
        let mut findings = Cow::Borrowed(facts.findings);
        if Kind::ALL.iter().any(|kind| kind.is_paused(settings)) {
            let goes_on = |group: &&v1::Group| !job_of(group, &units).is_paused(settings);
            let going_on = groups.iter().filter(goes_on).map(|group| group.group);
            let going_on: BTreeSet<u64> = going_on.collect();
            findings
                .to_mut()
                .retain(|group, _| going_on.contains(group));
        }
        let mut due = due(&groups, &units, &findings, &absent);
        if state::format(facts.folded)? >= BALANCES {
            due.extend(facts.steps.iter().filter_map(|step| begin(step, &groups)));
        }
        self.under_way.extend(due.iter().filter_map(Duty::changed));
        duties.extend(due);
        Ok(())
    }

    /// Notes that the record of a step is folded, or that it was refused.
    pub(crate) fn finished(&mut self, group: u64) {
        self.under_way.remove(&group);
    }

    /// Notes who is away now.
    fn absent(&mut self, groups: &[v1::Group], units: &Units<'_>, now_us: u64) -> Absent {
        let chosen = groups.iter().flat_map(joining);
        let away: BTreeSet<u64> = chosen.filter(|unit| !units.is_well(*unit)).collect();
        self.away_since.retain(|unit, _| away.contains(unit));
        for unit in away {
            self.away_since.entry(unit).or_insert(now_us);
        }
        let is_over = |since_us: u64| now_us - since_us >= PATIENCE_US;
        let all = self.away_since.iter();
        let over = all.filter(|(_, since_us)| is_over(**since_us));
        let own = groups.iter().flat_map(|group| group.unit_ids.iter());
        let away = own.filter(|unit| !units.is_there(**unit));
        self.last_away.extend(away.map(|unit| (*unit, now_us)));
        self.last_away.retain(|_, at_us| !is_over(*at_us));
        Absent {
            chosen: over.map(|(unit, _)| *unit).collect(),
            own: self.last_away.keys().copied().collect(),
        }
    }
}

/// Returns the units that are to join the group.
pub(crate) fn joining(group: &v1::Group) -> impl Iterator<Item = u64> {
    let next = group.next_unit_ids.iter().copied();
    next.filter(|unit| !group.unit_ids.contains(unit))
}

/// Returns true if the units of the group change only because others have more space. All of them are well, so this can
/// wait for repairs.
pub(crate) fn only_balances(group: &v1::Group, units: &Units<'_>) -> bool {
    group.balances && group.unit_ids.iter().all(|unit| units.stays(*unit))
}

/// Returns the job that changes the units of this group.
pub(crate) fn job_of(group: &v1::Group, units: &Units<'_>) -> Kind {
    if only_balances(group, units) {
        return Kind::Balance;
    }
    let is_drained = |unit: &u64| units.is_draining(*unit);
    match !units.is_short(group) && group.unit_ids.iter().any(is_drained) {
        true => Kind::DrainUnit,
        false => Kind::Repair,
    }
}

/// Returns the job that copies extents of this group to a unit which lacks them.
pub(crate) fn job_of_copies(group: &v1::Group, unit: u64, units: &Units<'_>) -> Kind {
    match joining(group).any(|next| next == unit) {
        true => job_of(group, units),
        false => Kind::Repair,
    }
}

/// Returns the record that begins a change, unless the group has changed since it was planned. An open group is closed
/// before it moves.
fn begin(step: &Step, groups: &[v1::Group]) -> Option<Duty> {
    let find = |id: u64| groups.iter().find(|group| group.group == id);
    let planned = match step {
        Step::Close(id) => {
            let group = find(*id).filter(|group| !group.closed)?;
            return Some(Duty::CloseGroup(group.group));
        }
        Step::Move(planned) => planned,
    };
    let group = find(planned.group).filter(|group| group.generation == planned.generation)?;
    if !group.closed {
        return Some(Duty::CloseGroup(group.group));
    }
    let place = group
        .unit_ids
        .iter()
        .position(|unit| *unit == planned.from)?;
    let is_free = group.next_unit_ids.is_empty() && !group.unit_ids.contains(&planned.to);
    let mut unit_ids = group.unit_ids.clone();
    unit_ids[place] = planned.to;
    is_free.then_some(Duty::ChooseUnits(v1::UnitsChosen {
        group: group.group,
        generation: group.generation,
        unit_ids,
        balances: true,
    }))
}

/// Returns true if units of the group are to be replaced or are to leave.
pub(crate) fn is_to_change(group: &v1::Group, units: &Units<'_>) -> bool {
    let mut own = group.unit_ids.iter();
    let is_drained = own.any(|unit| units.is_draining(*unit));
    is_drained || !group.next_unit_ids.is_empty() || next_alone(group, units, 0) != group.unit_ids
}

/// Returns true if no other unit can replace this one, because each would have to hold this many bytes of the group.
pub(crate) fn has_no_successor(
    group: &v1::Group,
    unit: u64,
    units: &Units<'_>,
    unit_bytes: u64,
) -> bool {
    next_alone(group, units, unit_bytes).contains(&unit)
}

/// Returns true if the group keeps lost or leaving units, or gets too few, only because no other unit has room for
/// this many bytes, or because a chosen unit is full.
pub(crate) fn lacks_room(group: &v1::Group, units: &Units<'_>, finding: &Finding) -> bool {
    let staying = |bytes: u64| {
        let next = next_alone(group, units, bytes).into_iter();
        next.filter(|unit| units.stays(*unit)).count()
    };
    let is_stuck = finding.bytes_to_copy > 0 && joining(group).any(|unit| units.is_full(unit));
    is_stuck || staying(finding.unit_bytes) < staying(0)
}

/// Returns the next units of the group as if no other group changed.
fn next_alone(group: &v1::Group, units: &Units<'_>, unit_bytes: u64) -> Vec<u64> {
    next_units(
        group,
        units,
        &Absent::default(),
        unit_bytes,
        &mut Loads::new(),
    )
}

/// Returns the next step of each group. The groups that are most at risk come first.
pub(super) fn due(
    groups: &[v1::Group],
    units: &Units<'_>,
    findings: &Findings,
    absent: &Absent,
) -> Vec<Duty> {
    let mut loads = Loads::new();
    for group in groups {
        let finding = findings.get(&group.group);
        for unit in joining(group) {
            let load = loads.entry(unit).or_default();
            load.groups += 1;
            load.bytes += finding.map_or(0, |finding| finding.bytes_to_copy);
        }
    }
    let known = groups.iter().filter(|group| group.closed);
    let known = known.filter_map(|group| Some((group, findings.get(&group.group)?)));
    // Unreadable extents cannot be copied either. But units that were chosen earlier may have them.
    let is_readable = |(group, finding): &(&v1::Group, &Finding)| {
        let is_whole = group.chosen_lsn > 0 && finding.whole_since == group.chosen_lsn;
        is_whole || units.to_spare(group) >= 0
    };
    let mut known: Vec<_> = known.filter(is_readable).collect();
    known.sort_by_key(|(group, _)| units.to_spare(group));
    let due = known.into_iter().filter_map(|(group, finding)| {
        let next = next_units(group, units, absent, finding.unit_bytes, &mut loads);
        step(group, next, units, finding)
    });
    due.take(DUTIES_MAX).collect()
}

/// Returns the units that the group should have. A unit that stays keeps its place, because shards are numbered by
/// places. A unit that was chosen stays chosen, so that no copying is wasted, until the one that it replaces is there
/// again to stay. This is also true if the leader of the sequencers has changed, and the new one does not know yet that
/// a unit is long away.
fn next_units(
    group: &v1::Group,
    units: &Units<'_>,
    absent: &Absent,
    unit_bytes: u64,
    loads: &mut Loads,
) -> Vec<u64> {
    let own = |place: usize| group.unit_ids.get(place).copied();
    let needs = group.redundancy.and_then(|rule| rule.needs().ok());
    let places = needs.map_or(0, |needs| needs.units as usize);
    let chosen = |place: usize| {
        let chosen = group.next_unit_ids.get(place).copied();
        chosen.filter(|unit| !group.unit_ids.contains(unit) && units.stays(*unit))
    };
    let places = 0..places.max(group.unit_ids.len());
    let known = places.map(|place| {
        let patient = || chosen(place).filter(|unit| !absent.chosen.contains(unit));
        let moved = patient().filter(|unit| group.balances && !units.is_full(*unit));
        let staying = || own(place).filter(|unit| units.stays(*unit));
        let is_settled = |unit: &u64| units.is_there(*unit) && !absent.own.contains(unit);
        moved
            .or_else(|| staying().filter(is_settled))
            .or_else(patient)
            .or_else(staying)
    });
    let mut next: Vec<Option<u64>> = known.collect();
    for place in 0..next.len() {
        if next[place].is_some() {
            continue;
        }
        let beside: Vec<u64> = next.iter().flatten().copied().collect();
        let most_racks = units.most_racks(group.redundancy.as_ref());
        let best = units.best_beside(&beside, &group.unit_ids, unit_bytes, loads, most_racks);
        if let Some(unit) = best {
            let load = loads.entry(unit).or_default();
            load.groups += 1;
            load.bytes += unit_bytes;
        }
        // Without a replacement, the chosen unit stays chosen, or the old one keeps its place.
        next[place] = best.or_else(|| chosen(place)).or(own(place));
    }
    next.into_iter().map_while(|unit| unit).collect()
}

fn step(group: &v1::Group, next: Vec<u64>, units: &Units<'_>, finding: &Finding) -> Option<Duty> {
    let (id, generation) = (group.group, group.generation);
    let unit_ids = match next == group.unit_ids {
        true => Vec::new(),
        false => next,
    };
    // A change that also replaces a lost or leaving unit, or adds one, is a repair. The record says so, because a new
    // leader of the sequencers does not know at first that a unit is long away.
    let mut replaced = group.unit_ids.iter().filter(|it| !unit_ids.contains(it));
    let balances = group.balances
        && unit_ids.len() == group.unit_ids.len()
        && replaced.all(|unit| units.stays(*unit));
    if unit_ids != group.next_unit_ids || balances != group.balances {
        return Some(Duty::ChooseUnits(v1::UnitsChosen {
            group: id,
            generation,
            unit_ids,
            balances,
        }));
    }
    if unit_ids.is_empty() {
        return None;
    }
    if !group.frozen {
        return finding
            .is_quiet
            .then_some(Duty::FreezeGroup(v1::GroupFrozen {
                group: id,
                generation: generation + 1,
            }));
    }
    let is_whole = finding.whole_since == group.chosen_lsn;
    #[cfg(test)]
    let is_whole = is_whole || crate::mutants::on(crate::mutants::Mutant::UnitsUnverified);
    is_whole.then_some(Duty::ChangeUnits(v1::UnitsChanged {
        group: id,
        generation,
        unit_ids,
    }))
}
