//! Finds the progress of the units that are to join groups (FOLD-B9): what they lack, and whose lists are needed to
//! know this. This module does no I/O.
use std::collections::{BTreeMap, BTreeSet};

use dfs_extents::coding::Scheme;
use dfs_wire::limits::disk_bytes;
use dfs_wire::v1;

use super::comparisons::{Comparison, Comparisons, Coverage};
use super::copies::add;
use super::groups::Groups;
use super::holders::Holders;
use crate::control::placing::Units;
use crate::control::repairs::{
    Finding, Findings, has_no_successor, is_to_change, joining, lacks_room,
};
use crate::state::Extent;

/// The maximum time that writers continue to store extents in a closed group. They ask for open groups every ten
/// seconds, and storing an extent takes less than ten more seconds.
const WRITERS_LEAVE_US: u64 = 20_000_000;

/// An upload that is abandoned leaves extents until its session ends, and clients may run for months. So a change of
/// units waits for uploads no longer than this. A client that commits later has to store its extents again (FOLD-B1).
const UPLOADS_END_US: u64 = 3_600_000_000;

/// The totals of the extents in each group whose units are to change.
#[derive(Clone, Debug, Default)]
pub(super) struct Held {
    totals: BTreeMap<u64, Total>,
    /// The number of snapshots of the tree whose lists name units that have left their groups.
    pub(super) old_snapshots: u64,
}

#[derive(Clone, Copy, Debug, Default)]
struct Total {
    /// The scheme of erasure-coded groups; `None` if each unit has complete copies.
    scheme: Option<Scheme>,
    amount: v1::Amount,
    /// The space that they take on the disk of each unit.
    unit_bytes: u64,
}

impl Total {
    fn of(group: &v1::Group) -> Total {
        Total {
            scheme: Scheme::of(group).ok().flatten(),
            ..Total::default()
        }
    }

    fn add(&mut self, length: u32) {
        add(&mut self.amount, length);
        self.unit_bytes += disk_bytes(Scheme::copy_length(self.scheme, length));
    }
}

impl Held {
    pub(super) fn new(groups: &Groups, members: &v1::Members) -> Held {
        let units = Units::new(members);
        let changing = groups.iter().filter(|group| is_to_change(group, &units));
        Held {
            totals: changing.map(|it| (it.group, Total::of(it))).collect(),
            old_snapshots: 0,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.totals.is_empty()
    }

    pub(super) fn count(&mut self, extents: &[Extent]) {
        for extent in extents.iter().filter(|extent| extent.is_needed) {
            if let Some(total) = self.totals.get_mut(&extent.group) {
                total.add(extent.length);
            }
        }
    }
}

/// The facts from which the progress follows.
pub(super) struct Seen<'a> {
    pub(super) comparisons: &'a Comparisons,
    /// `comparisons` list all units whose bytes differ from the checksums in the records. Before that, no unit counts as
    /// complete. Otherwise, a group could lose the only unit with the correct bytes.
    pub(super) is_summed: bool,
    pub(super) groups: &'a Groups,
    pub(super) held: &'a Held,
    pub(super) members: &'a v1::Members,
    /// The groups that extents are to leave. Their units may stay the same.
    pub(super) left: &'a BTreeSet<u64>,
}

/// The result of one check.
#[derive(Debug, Default)]
pub(super) struct Known {
    pub(super) findings: Findings,
    /// The units whose lists are too old to decide.
    pub(super) wanted: BTreeSet<u64>,
    /// The units whose checksums have to be compared with each other before a group changes.
    pub(super) unsummed: BTreeSet<u64>,
    /// The closed groups that no open session can commit extents into, as far as this was asked.
    pub(super) quiet: BTreeSet<u64>,
}

/// The times of groups, in µs. Replicas note when groups are closed, too. So a job that waits for writers does not begin to
/// wait again when one of them becomes the primary.
#[derive(Default)]
pub(super) struct Repairing {
    /// When each closed group was first seen.
    closed_us: BTreeMap<u64, u64>,
    /// When it was first seen that a closed group is to change, or that extents are to leave it.
    changing_us: BTreeMap<u64, u64>,
}

impl Repairing {
    /// Notes which groups are closed.
    pub(super) fn note(&mut self, now_us: u64, groups: &Groups) {
        let before = std::mem::take(&mut self.closed_us);
        let closed = groups.iter().filter(|group| group.closed);
        let since_us = |id: u64| (id, before.get(&id).copied().unwrap_or(now_us));
        self.closed_us = closed.map(|group| since_us(group.group)).collect();
    }

    /// Checks the progress.
    pub(super) fn look(&mut self, now_us: u64, seen: &Seen<'_>) -> Known {
        let Seen {
            comparisons,
            groups,
            held,
            members,
            ..
        } = *seen;
        let changing: BTreeSet<u64> = held.totals.keys().chain(seen.left).copied().collect();
        let changing = changing.iter().filter_map(|id| groups.get(*id));
        let closed: Vec<&v1::Group> = changing.filter(|group| group.closed).collect();
        let ids: BTreeSet<u64> = closed.iter().map(|group| group.group).collect();
        self.changing_us.retain(|group, _| ids.contains(group));
        self.note(now_us, groups);
        let (lacking, mut known) = (Lacking::new(comparisons, groups, members), Known::default());
        let units = Units::new(members);
        for group in closed {
            let changing_us = *self.changing_us.entry(group.group).or_insert(now_us);
            let closed_us = self.closed_us.get(&group.group).copied();
            let quiet_us = closed_us.unwrap_or(now_us) + WRITERS_LEAVE_US;
            let has_left = now_us >= quiet_us;
            let total = held.totals.get(&group.group);
            let is_copied = total.is_some_and(|total| {
                is_whole(group, comparisons, &lacking, &mut known)
                    && !lacking.is_all_lost(group, total, &units)
            });
            // The new copies count only after the change, so stored files must not wait for an upload then.
            let is_urgent = has_left && is_copied && units.is_endangered(group);
            let is_over = group.frozen || is_urgent || now_us >= changing_us + UPLOADS_END_US;
            let is_quiet =
                is_over || has_left && is_quiet(group, quiet_us, comparisons, members, &mut known);
            if is_quiet {
                known.quiet.insert(group.group);
            }
            let Some(total) = total else {
                continue;
            };
            let is_whole = is_copied
                && are_summed(group, comparisons, members, &mut known)
                && !comparisons.disputed.contains(&group.group);
            let whole_since = match is_whole && seen.is_summed {
                true => group.chosen_lsn,
                false => 0,
            };
            let unit_bytes = total.unit_bytes;
            let finding = Finding {
                is_quiet,
                whole_since,
                unit_bytes,
                bytes_to_copy: lacking.to_copy(group, comparisons, unit_bytes),
            };
            known.findings.insert(group.group, finding);
        }
        known
    }
}

/// Returns true if every available unit has listed its extents since the writers left, and none of these extents may
/// still be committed.
fn is_quiet(
    group: &v1::Group,
    quiet_us: u64,
    comparisons: &Comparisons,
    members: &v1::Members,
    known: &mut Known,
) -> bool {
    let is_live = |id: &&u64| {
        let mut units = members.units.iter();
        units.any(|it| it.unit_id == **id && it.live && it.state() != v1::UnitState::Dead)
    };
    let says_so = |listed: &Comparison| {
        listed.listed_us >= quiet_us && !listed.open_groups.contains(&group.group)
    };
    let live = group.unit_ids.iter().filter(is_live);
    let late = live.filter(|unit| !comparisons.units.get(*unit).is_some_and(says_so));
    let late: Vec<u64> = late.copied().collect();
    let is_quiet = late.is_empty();
    known.wanted.extend(late);
    is_quiet
}

/// Returns true if the units that are to join have listed everything since they were chosen.
fn is_whole(
    group: &v1::Group,
    comparisons: &Comparisons,
    lacking: &Lacking,
    known: &mut Known,
) -> bool {
    let mut is_whole = !group.next_unit_ids.is_empty();
    for unit in joining(group) {
        let listed = listed_since(comparisons, unit, group.chosen_lsn);
        if listed.is_none() {
            known.wanted.insert(unit);
        }
        let is_known = listed.is_some_and(|listed| listed.unlisted.extents == 0);
        is_whole &= is_known && lacking.of(unit, group.group).amount.extents == 0;
    }
    is_whole
}

/// Returns true if the checksums of the units that are to join were compared with those of the units that the group has. Two
/// units can have different bytes although each finds its own copy intact. Shards have different checksums anyway.
fn are_summed(
    group: &v1::Group,
    comparisons: &Comparisons,
    members: &v1::Members,
    known: &mut Known,
) -> bool {
    if Scheme::of(group).ok().flatten().is_some() {
        return true;
    }
    let live = members.units.iter().filter(|unit| unit.live);
    let live: BTreeSet<u64> = live.map(|unit| unit.unit_id).collect();
    let own = group.unit_ids.iter().copied();
    let units = own.filter(|unit| live.contains(unit)).chain(joining(group));
    let reports = |unit: &u64| {
        let listed = comparisons.units.get(unit);
        listed.is_some_and(|listed| listed.coverage != Coverage::Silent)
    };
    let mut units: BTreeSet<u64> = units.filter(reports).collect();
    let are_summed = comparisons.are_summed(&units, group.chosen_lsn);
    if !are_summed {
        known.unsummed.append(&mut units);
    }
    are_summed
}

/// Returns the comparison of a unit, if the unit began its list at or after this LSN.
fn listed_since(comparisons: &Comparisons, unit: u64, lsn: u64) -> Option<&Comparison> {
    let listed = comparisons.units.get(&unit);
    listed.filter(|listed| listed.coverage == Coverage::Compared && listed.since >= lsn)
}

/// The total of the extents of a group that a joining unit lacks.
#[derive(Clone, Copy, Debug, Default)]
struct Left {
    amount: v1::Amount,
    /// The space that it takes on the disk.
    disk_bytes: u64,
    /// The number of further extents, which cannot be copied.
    lost: u64,
}

/// The totals of the extents that joining units lack, by unit and group.
struct Lacking(BTreeMap<(u64, u64), Left>);

impl Lacking {
    fn new(comparisons: &Comparisons, groups: &Groups, members: &v1::Members) -> Lacking {
        let units = Units::new(members);
        // Waiting for a Dead unit would delay the repair of all files of the group. If it is restored, its copies are still
        // fetched (FOLD-B11).
        let is_awaited = |unit: u64| !units.is_gone(unit);
        let holders = Holders::new(comparisons, groups);
        let mut lacking = BTreeMap::<_, Left>::new();
        for (unit, compared) in &comparisons.units {
            for (id, lack) in &compared.lacks {
                let group = groups.get(lack.group);
                let Some(group) = group.filter(|it| groups.is_joining(it.group, *unit)) else {
                    continue;
                };
                let can_copy = || {
                    let others = holders.others(*id, lack.group, *unit);
                    others.filter(|it| is_awaited(it.unit)).count() >= group.to_read()
                };
                let may_have = || {
                    let own_doubt = lack.is_damaged && !lack.is_surely_damaged(group.chosen_lsn);
                    own_doubt || holders.in_doubt(*id, lack.group).any(is_awaited)
                };
                let left = lacking.entry((*unit, lack.group)).or_default();
                if can_copy() || may_have() {
                    add(&mut left.amount, lack.copy.length);
                    left.disk_bytes += disk_bytes(lack.copy.length);
                } else {
                    left.lost += 1;
                }
            }
        }
        Lacking(lacking)
    }

    fn of(&self, unit: u64, group: u64) -> Left {
        self.0.get(&(unit, group)).copied().unwrap_or_default()
    }

    /// Returns whether a group cannot be read, and its chosen units would not change that. Plans know such a loss only by
    /// its Dead units (FOLD-B21).
    fn is_all_lost(&self, group: &v1::Group, total: &Total, units: &Units<'_>) -> bool {
        let has_nothing = |unit| self.of(unit, group.group).lost >= total.amount.extents;
        total.amount.extents > 0 && units.to_spare(group) < 0 && joining(group).all(has_nothing)
    }

    /// Returns the most bytes that a chosen unit still has to copy: all of them until it has listed what it has.
    fn to_copy(&self, group: &v1::Group, comparisons: &Comparisons, unit_bytes: u64) -> u64 {
        let left = joining(group).map(|unit| {
            let listed = listed_since(comparisons, unit, group.chosen_lsn);
            match listed.is_some_and(|listed| listed.unlisted.extents == 0) {
                true => self.of(unit, group.group).disk_bytes,
                false => unit_bytes,
            }
        });
        left.max().unwrap_or(0)
    }
}

/// Keeps the published progress from going backwards. An upload that ends may add some extents, and nothing is known
/// until a new list has arrived. `before` is the progress that was published last.
pub(super) fn no_more_than(before: &[v1::LeavingUnit], leaving: &mut [v1::LeavingUnit]) {
    for now in leaving {
        let mut before = before.iter();
        let before = before.find(|it| it.unit_id == now.unit_id && it.parts > 0);
        if let Some(before) = before.filter(|before| before.extents < now.extents) {
            (now.extents, now.bytes) = (before.extents, before.bytes);
        }
    }
}

/// Returns the progress of every unit that is being drained.
pub(super) fn leaving(
    comparisons: &Comparisons,
    groups: &Groups,
    held: &Held,
    members: &v1::Members,
) -> Vec<v1::LeavingUnit> {
    let (lacking, units) = (
        Lacking::new(comparisons, groups, members),
        Units::new(members),
    );
    let left_of = |unit: u64, group: &v1::Group, amount: v1::Amount| {
        let place = group.unit_ids.iter().position(|own| *own == unit)?;
        let next = group.next_unit_ids.get(place).filter(|next| **next != unit);
        let listed = next.and_then(|next| listed_since(comparisons, *next, group.chosen_lsn));
        let is_known = listed.is_some_and(|listed| listed.unlisted.extents == 0);
        let next = next.filter(|_| is_known);
        Some(next.map_or(amount, |next| lacking.of(*next, group.group).amount))
    };
    let drained = members.units.iter();
    let drained = drained.filter(|unit| unit.state() == v1::UnitState::Draining);
    let report = drained.map(|unit| {
        let changing = held.totals.iter();
        let left = changing.filter_map(|(id, total)| {
            let group = groups.get(*id)?;
            let left = left_of(unit.unit_id, group, total.amount)?;
            Some((group, total.unit_bytes, left))
        });
        let mut report = v1::LeavingUnit {
            unit_id: unit.unit_id,
            parts: held.old_snapshots,
            ..v1::LeavingUnit::default()
        };
        for (group, unit_bytes, left) in left {
            report.parts += 1;
            let is_stuck = has_no_successor(group, unit.unit_id, &units, unit_bytes);
            report.parts_without_place += u64::from(is_stuck);
            report.extents += left.extents;
            report.bytes += left.bytes;
        }
        report
    });
    report.collect()
}

/// Returns the groups whose repair waits for room on units, with the bytes that each unit needs for them.
pub(super) fn without_room(
    findings: &Findings,
    groups: &[v1::Group],
    members: &v1::Members,
) -> Vec<v1::RoomNeeded> {
    let units = Units::new(members);
    let waiting = groups.iter().filter_map(|group| {
        let finding = findings.get(&group.group)?;
        lacks_room(group, &units, finding).then_some(v1::RoomNeeded {
            group: group.group,
            unit_bytes: finding.unit_bytes,
        })
    });
    waiting.collect()
}
