//! Keeps the disks of log units about equally full, and the copies of files in enough racks (FOLD-B12): decides which groups
//! move next.
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use dfs_wire::limits::PLANNED_MOVES_MAX;
use dfs_wire::settings::of;
use dfs_wire::{Refusal, v1};
use tokio::time::Instant;

use super::comparisons::Comparisons;
use super::departures::Departures;
use super::groups::Groups;
use super::pass::Sizes;
use super::polling::Statuses;
use crate::control::balancing::{Disk, Move, Spread, Step, Whole};
use crate::control::placing::{Exchange, Units};
use crate::control::repairs::{
    BALANCES, Findings, is_to_change, joining, lacks_room, only_balances,
};
use crate::machinery::hub::RoleHub;
use crate::machinery::open::view_failed;
use crate::state;

/// The sizes of groups are counted again after this time, if records were folded since.
const SIZES_LAST: Duration = Duration::from_secs(1800);
/// The maximum number of groups that move at a time, and of those that concern one disk. The next ones are copied while
/// others wait for lists of their units.
const MOVES_MAX: usize = 16;
const MOVES_PER_DISK: usize = 4;
/// A group does not return to a unit that it has left for the space on its disk for this time. So moves end, even if groups
/// take more space than was counted.
const STAYS_AWAY: Duration = Duration::from_secs(24 * 3600);

pub(super) struct Spreading {
    hub: Arc<RoleHub>,
    sizes: Option<(Instant, Sizes)>,
    /// The groups that have left a unit for the space on its disk, and when.
    left: BTreeMap<(u64, u64), Instant>,
    /// The LSN that was folded when each closed group was first seen. Later counts have all of its files.
    closed_lsn: BTreeMap<u64, u64>,
    /// The sizes do not show yet if some group that would move has files.
    is_uncounted: bool,
}

/// The input of the decision.
pub(super) struct Seen<'a> {
    pub(super) comparisons: &'a Comparisons,
    pub(super) groups: &'a Groups,
    pub(super) members: &'a v1::Members,
    pub(super) departures: &'a Departures,
    pub(super) statuses: &'a Statuses,
    pub(super) settings: &'a v1::Settings,
}

impl Spreading {
    pub(super) fn new(hub: &Arc<RoleHub>) -> Spreading {
        Spreading {
            hub: hub.clone(),
            sizes: None,
            left: BTreeMap::new(),
            closed_lsn: BTreeMap::new(),
            is_uncounted: false,
        }
    }

    /// Returns the sizes of groups. `None` until they were counted.
    pub(super) fn sizes(&self) -> Option<&Sizes> {
        self.sizes.as_ref().map(|(_, sizes)| sizes)
    }

    pub(super) fn counted(&mut self, sizes: Sizes) {
        if sizes.is_complete {
            self.is_uncounted = false;
            self.sizes = Some((self.hub.env.now(), sizes));
        }
    }

    /// Returns true if the sizes of groups should be counted again.
    pub(super) fn wants_sizes(&self) -> bool {
        let sizes = self.sizes.as_ref();
        let is_old = sizes.is_some_and(|(at, sizes)| {
            self.hub.env.now() >= *at + SIZES_LAST && sizes.lsn < self.hub.published.applied_lsn()
        });
        is_old || self.is_uncounted
    }

    /// Publishes the moves that the answers of the units lead to.
    pub(super) async fn decide(&mut self, seen: &Seen<'_>) -> Result<(), Refusal> {
        self.note_moves(seen, self.hub.env.now());
        let Some((_, sizes)) = &self.sizes else {
            return Ok(());
        };
        let newest = self.hub.published.newest()?;
        let lsn = newest.stamp.lsn;
        let closed = seen.groups.iter().filter(|group| group.closed);
        let closed = closed.map(|group| {
            (
                group.group,
                *self.closed_lsn.get(&group.group).unwrap_or(&lsn),
            )
        });
        let closed_lsn: BTreeMap<u64, u64> = closed.collect();
        let format = self.hub.on_store(move || state::format(&*newest)).await?;
        let findings = self.hub.reports.findings.load_full();
        let survey = Survey {
            seen,
            sizes,
            findings: &findings,
            format: format.map_err(view_failed)?,
            left: &self.left,
            is_starting: self.hub.start_up.borrow().holds_back,
            closed_lsn: &closed_lsn,
        };
        let Judged {
            balance,
            steps,
            is_uncounted,
        } = survey.judge();
        (self.is_uncounted, self.closed_lsn) = (is_uncounted, closed_lsn);
        self.hub.reports.steps.store(Arc::new(steps));
        self.hub.reports.balance.store(Arc::new(Some(balance)));
        Ok(())
    }

    fn note_moves(&mut self, seen: &Seen<'_>, now: Instant) {
        self.left.retain(|_, left| now < *left + STAYS_AWAY);
        let moving = seen.groups.iter().filter(|group| group.balances);
        for group in moving {
            let next = &group.next_unit_ids;
            let leaving = group.unit_ids.iter().filter(|unit| !next.contains(unit));
            let leaving = leaving.map(|unit| ((group.group, *unit), now));
            self.left.extend(leaving);
        }
    }
}

struct Survey<'a> {
    seen: &'a Seen<'a>,
    sizes: &'a Sizes,
    findings: &'a Findings,
    format: u32,
    left: &'a BTreeMap<(u64, u64), Instant>,
    /// FOLD-B6b
    is_starting: bool,
    closed_lsn: &'a BTreeMap<u64, u64>,
}

struct Judged {
    balance: v1::Balance,
    /// The changes that are to begin now.
    steps: Vec<Step>,
    /// The sizes have to be counted again, before some groups can move to other racks.
    is_uncounted: bool,
}

/// The reason why no group begins to move.
enum Awaited {
    Format,
    /// The unit has not answered.
    Unit(u64),
    StartUp,
    Repair,
}

/// Completes the sentence "it waits for".
impl fmt::Display for Awaited {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Awaited::Format => write!(
                f,
                "data format {BALANCES}, because a process runs an older build"
            ),
            Awaited::Unit(id) => write!(f, "unit {id}, which does not say how full its disk is"),
            Awaited::StartUp => {
                f.write_str("the log units, which report their files after the start")
            }
            Awaited::Repair => f.write_str("the repair of files, or a drain"),
        }
    }
}

impl Survey<'_> {
    fn judge(&self) -> Judged {
        let Seen {
            comparisons,
            groups,
            members,
            statuses,
            settings,
            ..
        } = *self.seen;
        let units = Units::new(members).with_racks(settings);
        let mut disks = self.disks(&units, statuses);
        disks.sort_by(|a, b| b.share().total_cmp(&a.share()));
        let counted = comparisons.counted(members);
        let is_ready = |group: &&v1::Group| {
            group.next_unit_ids.is_empty() && comparisons.is_whole(group, &counted)
        };
        let whole = groups.iter().filter(is_ready).map(|group| Whole {
            group: group.clone(),
            unit_bytes: self.sizes.of(group.group),
        });
        let whole: Vec<Whole> = whole.collect();
        let racks = self.racks(&units, &whole);
        let left = self.left.keys().copied().collect();
        let spread = Spread::new(&units, disks.clone(), whole).without_returns(left);
        let (gap, too_large) = (spread.gap_percent(), spread.too_large());
        let planned = spread.plan(1.0, PLANNED_MOVES_MAX);
        let threshold = of(v1::Setting::BalancePercent).get(settings);
        let moving: Vec<&v1::Group> = groups
            .iter()
            .filter(|group| !group.next_unit_ids.is_empty() && only_balances(group, &units))
            .collect();
        let waits_for = self.waits_for(&units, statuses);
        let mut steps: Vec<Step> = too_large.into_iter().map(Step::Close).collect();
        if waits_for.is_none() && !settings.balance_paused {
            let due = planned.iter();
            let due = due.take_while(|next| next.gap_percent > threshold as f64);
            let is_free = |next: &&Move| racks.moves.iter().all(|other| other.group != next.group);
            let due = racks.moves.iter().chain(due.filter(is_free));
            steps.extend(few(due, &moving, &disks).into_iter().map(Step::Move));
        }
        let left = |group: &&v1::Group| {
            let finding = self.findings.get(&group.group);
            finding.map_or(0, |finding| finding.bytes_to_copy)
        };
        let balance = v1::Balance {
            rack_groups: racks.groups,
            gap_permille: permille(gap),
            threshold_percent: threshold as u32,
            paused: settings.balance_paused,
            waits_for: waits_for.map_or_else(String::new, |it| it.to_string()),
            disks: disks.into_iter().map(wire_disk).collect(),
            bytes_to_copy: moving.iter().map(left).sum(),
            under_way: moving.iter().filter_map(|it| self.under_way(it)).collect(),
            planned: planned.iter().map(wire_move).collect(),
        };
        Judged {
            balance,
            steps,
            is_uncounted: racks.is_uncounted,
        }
    }

    /// Finds the groups that units in other racks would spread better. Those in `whole` can move, the largest first. A
    /// closed group without files stays where it is.
    fn racks(&self, units: &Units<'_>, whole: &[Whole]) -> Racks {
        let whole: BTreeSet<u64> = whole.iter().map(|whole| whole.group.group).collect();
        let mut found = Racks::default();
        for group in self.seen.groups.iter() {
            let (id, unit_bytes) = (group.group, self.sizes.of(group.group));
            let closed_lsn = self.closed_lsn.get(&id).filter(|_| unit_bytes == 0);
            let is_empty = closed_lsn.is_some_and(|closed| *closed <= self.sizes.lsn);
            if is_empty || units.better_spread(group, 0).is_none() {
                continue;
            }
            found.groups += 1;
            if closed_lsn.is_some() {
                found.is_uncounted = true;
            } else if let Some(Exchange { from, to }) = units.better_spread(group, unit_bytes)
                && whole.contains(&id)
            {
                found.moves.push(Move {
                    group: id,
                    generation: group.generation,
                    from,
                    to,
                    unit_bytes,
                    gap_percent: 0.0,
                });
            }
        }
        found
            .moves
            .sort_by_key(|found| std::cmp::Reverse(found.unit_bytes));
        found
    }

    /// Returns the disks of units that stay, as full as they will be after all changes that are under way.
    fn disks(&self, units: &Units<'_>, statuses: &Statuses) -> Vec<Disk> {
        let mut disks = BTreeMap::<(u64, u64), Disk>::new();
        let (mut to_come, mut to_go) = (BTreeMap::new(), BTreeMap::new());
        for group in self.seen.groups.iter() {
            let bytes = self
                .findings
                .get(&group.group)
                .map_or(0, |it| it.bytes_to_copy);
            for unit in joining(group) {
                *to_come.entry(unit).or_insert(0) += bytes;
            }
            let next = &group.next_unit_ids;
            let leaving = group.unit_ids.iter().filter(|unit| !next.contains(unit));
            for unit in leaving.filter(|_| !next.is_empty()) {
                *to_go.entry(*unit).or_insert(0) += self.sizes.of(group.group);
            }
        }
        for (unit, status) in statuses.iter().filter(|(unit, _)| units.stays(**unit)) {
            // Units on one disk report the same number; 0: not known.
            let key = match status.extents_disk {
                0 => (0, *unit),
                disk => (disk, 0),
            };
            let (total_bytes, available) =
                (status.extents_total_bytes, status.extents_available_bytes);
            let disk = disks.entry(key).or_insert_with(|| Disk {
                total_bytes,
                used_bytes: total_bytes.saturating_sub(available),
                unit_ids: Vec::new(),
            });
            disk.unit_ids.push(*unit);
            let go = to_go.get(unit).copied().unwrap_or(0) + self.left_behind(*unit);
            let come = to_come.get(unit).copied().unwrap_or(0);
            disk.used_bytes = (disk.used_bytes + come).saturating_sub(go);
        }
        disks.into_values().collect()
    }

    /// Returns the bytes of groups that the unit has left and is about to delete.
    fn left_behind(&self, unit: u64) -> u64 {
        let listed = self.seen.comparisons.units.get(&unit);
        let listed = listed.map_or(0, |listed| listed.left_behind.bytes());
        let unlisted = self.seen.departures.groups(unit);
        listed + unlisted.map(|group| self.sizes.of(group)).sum::<u64>()
    }

    fn waits_for(&self, units: &Units<'_>, statuses: &Statuses) -> Option<Awaited> {
        // A repair that lacks space may even need the space that other groups leave.
        let is_stuck = |group: &v1::Group| {
            let finding = self.findings.get(&group.group);
            finding.is_some_and(|finding| lacks_room(group, units, finding))
        };
        let needs_repair = |group: &v1::Group| can_be_repaired(group, units) && !is_stuck(group);
        if self.format < BALANCES {
            return Some(Awaited::Format);
        }
        let is_counted = |unit: &&v1::UnitRef| unit.live && units.stays(unit.unit_id);
        let mut live = self.seen.members.units.iter().filter(is_counted);
        if let Some(silent) = live.find(|unit| !statuses.contains_key(&unit.unit_id)) {
            return Some(Awaited::Unit(silent.unit_id));
        }
        if self.is_starting {
            return Some(Awaited::StartUp);
        }
        let is_repairing = self.seen.groups.iter().any(needs_repair);
        is_repairing.then_some(Awaited::Repair)
    }

    fn under_way(&self, group: &v1::Group) -> Option<v1::GroupMove> {
        let places = group.unit_ids.iter().zip(&group.next_unit_ids);
        let (from, to) = places.into_iter().find(|(from, to)| from != to)?;
        Some(v1::GroupMove {
            group: group.group,
            from_unit: *from,
            to_unit: *to,
            bytes: self.sizes.of(group.group),
            gap_permille: 0,
        })
    }
}

#[derive(Default)]
struct Racks {
    /// The number of groups that are not in the best racks.
    groups: u64,
    moves: Vec<Move>,
    is_uncounted: bool,
}

/// Returns the first moves, so that not too many go on at a time.
fn few<'a>(
    due: impl Iterator<Item = &'a Move>,
    moving: &[&v1::Group],
    disks: &[Disk],
) -> Vec<Move> {
    let disk_of = |unit: u64| disks.iter().position(|disk| disk.unit_ids.contains(&unit));
    let mut busy = BTreeMap::<Option<usize>, usize>::new();
    for group in moving {
        let leaves = |unit: &&u64| !group.next_unit_ids.contains(unit);
        let leaving = group.unit_ids.iter().filter(leaves).copied();
        let touched: BTreeSet<_> = leaving.chain(joining(group)).map(disk_of).collect();
        touched
            .into_iter()
            .for_each(|disk| *busy.entry(disk).or_default() += 1);
    }
    let room = MOVES_MAX.saturating_sub(moving.len());
    let chosen = due.copied().filter(|next| {
        let touched = [next.from, next.to].map(disk_of);
        let is_free = |disk: &Option<usize>| busy.get(disk).is_none_or(|it| *it < MOVES_PER_DISK);
        let fits = touched.iter().all(is_free);
        if fits {
            touched
                .into_iter()
                .for_each(|disk| *busy.entry(disk).or_default() += 1);
        }
        fits
    });
    chosen.take(room).collect()
}

fn permille(percent: f64) -> u32 {
    (percent * 10.0).round() as u32
}

fn wire_move(planned: &Move) -> v1::GroupMove {
    v1::GroupMove {
        group: planned.group,
        from_unit: planned.from,
        to_unit: planned.to,
        bytes: planned.unit_bytes,
        gap_permille: permille(planned.gap_percent),
    }
}

fn wire_disk(disk: Disk) -> v1::DiskUse {
    v1::DiskUse {
        unit_ids: disk.unit_ids,
        total_bytes: disk.total_bytes,
        used_bytes: disk.used_bytes,
    }
}

/// Returns whether a repair or a drain changes the group. Neither can begin while the group is unreadable.
fn can_be_repaired(group: &v1::Group, units: &Units<'_>) -> bool {
    is_to_change(group, units) && !only_balances(group, units) && units.to_spare(group) >= 0
}

#[cfg(test)]
mod tests {
    use super::{Units, can_be_repaired, is_to_change, v1};

    #[test]
    fn balancing_does_not_wait_for_a_group_that_is_lost() {
        let unit = |unit_id| v1::UnitRef {
            unit_id,
            node_id: unit_id,
            live: true,
            state: v1::UnitState::Active as i32,
            ..v1::UnitRef::default()
        };
        let members = v1::Members {
            units: vec![unit(1), unit(2)],
            ..v1::Members::default()
        };
        let units = Units::new(&members);
        for (unit_ids, is_awaited) in [(vec![1, 8], true), (vec![8, 9], false)] {
            let redundancy = Some(v1::Redundancy::by_name("replicated-2").unwrap());
            let group = v1::Group {
                unit_ids,
                redundancy,
                closed: true,
                ..v1::Group::default()
            };
            assert!(is_to_change(&group, &units));
            assert_eq!(can_be_repaired(&group, &units), is_awaited);
        }
    }
}
