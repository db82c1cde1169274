//! Groups change their units record by record, while units are lost, leave and return.
use super::repairs::{Absent, Finding, Repairs, due, is_to_change, joining, lacks_room};
use super::{ControlFacts, Duty, ExpiryTime, placing::Units, session_leases::Now};
use crate::alone::Alone;
use crate::mutants::Mutant;
use crate::plan::control;
use crate::state;
use dfs_wire::format::CHANGES_UNITS;
use dfs_wire::jobs::Kind;
use dfs_wire::v1;
use dfs_wire::v1::UnitState::{self, Active, Dead, Draining};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const SECOND_US: u64 = 1_000_000;

/// A cluster whose units copy only what the test allows.
struct World {
    alone: Alone,
    members: v1::Members,
    repairs: Repairs,
    settings: v1::Settings,
    now_us: u64,
    /// The units that have everything their groups contain.
    whole: BTreeSet<u64>,
    /// No group has an unfinished upload.
    is_quiet: bool,
    /// The bytes that each unit holds of each of its groups.
    unit_bytes: u64,
}

/// Returns a world with one live unit for each of these rack names. Their ids begin with 1.
fn world(format: u32, racks: &[&str]) -> World {
    let units = racks.iter().zip(1..).map(|(rack, unit_id)| v1::UnitRef {
        unit_id,
        state: Active.into(),
        live: true,
        rack: (*rack).into(),
        total_bytes: 1 << 40,
        available_bytes: 1 << 39,
        ..v1::UnitRef::default()
    });
    World {
        alone: Alone::in_format(format),
        members: v1::Members {
            units: units.collect(),
            ..v1::Members::default()
        },
        repairs: Repairs::default(),
        settings: v1::Settings::default(),
        now_us: SECOND_US,
        whole: (1..=racks.len() as u64).collect(),
        is_quiet: true,
        unit_bytes: 1 << 20,
    }
}

impl World {
    /// Adds a closed group of these units.
    fn group(&mut self, redundancy: &str, unit_ids: &[u64]) -> u64 {
        let mut ids = self.alone.ids.clone();
        let group = v1::Group {
            generation: 1,
            redundancy: Some(v1::Redundancy::by_name(redundancy).unwrap()),
            unit_ids: unit_ids.to_vec(),
            ..v1::Group::default()
        };
        let (id, opened) = control::open_group(&self.alone.context(), &mut ids, group);
        self.alone.ids = ids;
        self.alone.fly(opened);
        let closed = control::close_group(&self.alone.context(), id);
        self.alone.fly(closed);
        self.alone.land_all();
        id
    }

    fn unit(&mut self, unit: u64) -> &mut v1::UnitRef {
        &mut self.members.units[unit as usize - 1]
    }

    fn set(&mut self, unit: u64, state: UnitState) {
        self.unit(unit).state = state.into();
    }

    fn row(&self, group: u64) -> v1::Group {
        state::group(self.alone.snapshot(), group).unwrap().unwrap()
    }

    fn finding(&self, group: &v1::Group) -> Finding {
        let is_whole = joining(group).all(|unit| self.whole.contains(&unit));
        Finding {
            is_quiet: self.is_quiet,
            whole_since: if is_whole { group.chosen_lsn } else { 0 },
            unit_bytes: self.unit_bytes,
            bytes_to_copy: if is_whole { 0 } else { self.unit_bytes },
        }
    }

    fn lacks_room(&self, group: u64) -> bool {
        let row = self.row(group);
        lacks_room(&row, &Units::new(&self.members), &self.finding(&row))
    }

    /// Advances the time by a second. Returns the groups that took a step.
    fn turn(&mut self) -> Vec<u64> {
        self.now_us += SECOND_US;
        let units = Units::new(&self.members);
        let groups = state::groups(self.alone.snapshot()).unwrap();
        let changing = groups.iter().filter(|group| is_to_change(group, &units));
        let findings = changing.map(|group| (group.group, self.finding(group)));
        let (findings, members) = (findings.collect(), Arc::new(self.members.clone()));
        let facts = ControlFacts {
            node_id: 1,
            folded: self.alone.snapshot(),
            members: &members,
            findings: &findings,
            steps: &[],
            is_starting: false,
            expiry: ExpiryTime::default(),
            now: Now {
                own_us: self.now_us,
                log_time_us: 0,
            },
        };
        let mut duties = Vec::new();
        let looked = self.repairs.look(&facts, &self.settings, &mut duties);
        looked.unwrap();
        for duty in &duties {
            let planned = duty.plan(&self.alone.context(), &mut self.alone.ids.clone());
            self.alone.fly(planned);
            self.repairs.finished(duty.changed().unwrap());
        }
        self.alone.land_all();
        duties.iter().filter_map(Duty::changed).collect()
    }

    fn turns(&mut self, turns: usize) {
        (0..turns).for_each(|_| drop(self.turn()));
    }
}

#[test]
fn a_lost_unit_is_replaced_once_another_holds_everything() {
    let mut world = world(CHANGES_UNITS, &["a", "b", "c", "a", "c"]);
    let group = world.group("replicated-3", &[1, 2, 3]);
    assert!(world.turn().is_empty(), "all is well");
    (world.is_quiet, world.whole) = (false, [1, 2].into());
    world.set(3, Dead);
    world.turns(3);
    let chosen = world.row(group);
    // Unit 4 would be in the same rack as another copy.
    assert_eq!(chosen.next_unit_ids, [1, 2, 5]);
    assert_eq!((chosen.unit_ids, chosen.frozen), (vec![1, 2, 3], false));
    world.is_quiet = true;
    world.turns(3);
    let frozen = world.row(group);
    assert!(frozen.frozen && frozen.chosen_lsn > chosen.chosen_lsn);
    assert_eq!(frozen.unit_ids, [1, 2, 3], "unit 5 lacks something");
    world.whole.insert(5);
    world.turns(3);
    let changed = world.row(group);
    assert_eq!((changed.unit_ids, changed.generation), (vec![1, 2, 5], 3));
    assert!(changed.next_unit_ids.is_empty() && changed.changed_lsn > frozen.chosen_lsn);
    assert!(world.turn().is_empty(), "it is over");
}

/// Another primary learns from the records how far the change has come.
#[test]
fn another_primary_goes_on_with_the_same_units() {
    let mut world = world(CHANGES_UNITS, &["", "", "", "", ""]);
    let group = world.group("replicated-3", &[1, 2, 3]);
    (world.is_quiet, world.whole) = (false, [1, 2].into());
    world.set(3, Draining);
    world.turn();
    let chosen = world.row(group).next_unit_ids;
    assert_eq!(chosen, [1, 2, 4]);
    world.unit(5).available_bytes = 1 << 40; // it would be the better choice now
    world.repairs = Repairs::default();
    world.turns(5);
    assert_eq!(world.row(group).next_unit_ids, chosen);
}

#[test]
fn who_stays_after_all_keeps_its_place() {
    let mut world = world(CHANGES_UNITS, &["", "", "", ""]);
    let group = world.group("replicated-3", &[1, 2, 3]);
    world.whole = [1, 2, 3].into();
    world.set(1, Draining);
    world.turns(3);
    assert_eq!(world.row(group).next_unit_ids, [4, 2, 3]);
    world.set(1, Active);
    world.turns(3);
    let row = world.row(group);
    assert_eq!((row.unit_ids, row.next_unit_ids), (vec![1, 2, 3], vec![]));
}

/// A unit that is long away is replaced as a lost one. If it returns to stay while others still copy, it keeps its place.
#[test]
fn a_unit_that_is_long_away_is_replaced_until_it_returns() {
    let mut world = world(CHANGES_UNITS, &["", "", "", ""]);
    let group = world.group("replicated-3", &[1, 2, 3]);
    world.whole = [1, 2, 3].into();
    world.unit(2).live = false;
    world.turns(100);
    assert!(world.row(group).next_unit_ids.is_empty(), "it may return");
    world.unit(2).long_away = true;
    world.turns(3);
    assert_eq!(world.row(group).next_unit_ids, [1, 4, 3]);
    // A new leader of the sequencers has to watch it again.
    world.unit(2).long_away = false;
    world.turns(100);
    assert_eq!(world.row(group).next_unit_ids, [1, 4, 3]);
    // It answers for less than a minute, again and again.
    for _ in 0..5 {
        world.unit(2).live = true;
        world.turns(59);
        assert_eq!(world.row(group).next_unit_ids, [1, 4, 3]);
        world.unit(2).live = false;
        world.turns(1);
    }
    world.unit(2).live = true;
    world.turns(60);
    let row = world.row(group);
    assert_eq!((row.unit_ids, row.next_unit_ids), (vec![1, 2, 3], vec![]));
    (world.unit(2).live, world.unit(2).long_away) = (false, true);
    world.whole.insert(4);
    world.turns(5);
    assert_eq!(world.row(group).unit_ids, [1, 4, 3]);
    (world.unit(2).live, world.unit(2).long_away) = (true, false);
    world.turns(5);
    assert_eq!(
        world.row(group).unit_ids,
        [1, 4, 3],
        "it is free for others"
    );
}

/// After a change of the leader, nothing else says that it is a repair.
#[test]
fn a_move_to_an_emptier_disk_that_becomes_a_repair_stays_one() {
    let mut world = world(CHANGES_UNITS, &[""; 5]);
    let id = world.group("replicated-3", &[1, 2, 3]);
    (world.is_quiet, world.whole) = (false, [1, 2, 3].into());
    let group = v1::Group {
        next_unit_ids: vec![4, 2, 3],
        chosen_lsn: 9,
        balances: true,
        ..world.row(id)
    };
    let findings = [(id, world.finding(&group))].into();
    let mut chosen = |lost: Option<u64>| {
        for unit in &mut world.members.units {
            unit.long_away = lost == Some(unit.unit_id);
            unit.live = !unit.long_away;
        }
        let units = Units::new(&world.members);
        let duties = due(
            std::slice::from_ref(&group),
            &units,
            &findings,
            &Absent::default(),
        );
        let chosen = duties.into_iter().map(|duty| match duty {
            Duty::ChooseUnits(chosen) => (chosen.unit_ids, chosen.balances),
            _ => panic!("the copies are not complete"),
        });
        chosen.collect::<Vec<_>>()
    };
    assert_eq!(chosen(None), []);
    assert_eq!(chosen(Some(1)), [(vec![4, 2, 3], false)]);
    assert_eq!(chosen(Some(2)), [(vec![4, 5, 3], false)]);
}

/// The only copy may be on the unit that is away.
#[test]
fn a_group_that_cannot_be_read_waits_for_its_unit() {
    let mut world = world(CHANGES_UNITS, &["", "", "", "", ""]);
    let groups = [("replicated-1", &[1][..]), ("rs-2-1", &[1, 2, 3][..])];
    let groups = groups.map(|(rule, units)| world.group(rule, units));
    for unit in [1, 2] {
        (world.unit(unit).live, world.unit(unit).long_away) = (false, true);
    }
    world.whole.clear();
    world.turns(100);
    let chosen = groups.map(|group| world.row(group).next_unit_ids);
    assert_eq!(chosen, [Vec::<u64>::new(), Vec::new()]);
}

/// A group takes no step of a paused job, also in the middle of a change. Other jobs go on.
#[test]
fn paused_jobs_change_no_groups() {
    let mut world = world(CHANGES_UNITS, &[""; 6]);
    let drained = world.group("replicated-2", &[1, 2]);
    let lost = world.group("replicated-2", &[2, 3]);
    let joins = |world: &World, group| joining(&world.row(group)).count();
    world.whole.clear();
    let (_, drains) = Kind::DrainUnit.with_pause(&world.settings, true);
    let (_, repairs) = Kind::Repair.with_pause(&world.settings, true);
    world.settings.paused_jobs = drains;
    world.set(1, Draining);
    world.set(3, Dead);
    world.turns(3);
    assert_eq!((joins(&world, drained), joins(&world, lost)), (0, 1));
    world.settings.paused_jobs = repairs;
    world.whole = (1..=6).collect();
    world.turns(5);
    assert_eq!(joins(&world, lost), 1, "it stays as it was");
    assert!(!world.row(drained).unit_ids.contains(&1));
    world.settings.paused_jobs = 0;
    world.turns(5);
    assert!(!world.row(lost).unit_ids.contains(&3));
}

/// A unit that fails while it copies is replaced in its place, because shards are numbered by the places of units.
#[test]
fn units_that_fail_while_they_copy_are_exchanged_in_their_places() {
    let mut world = world(CHANGES_UNITS, &[""; 7]);
    let group = world.group("rs-2-2", &[1, 2, 3, 4]);
    world.whole = (1..=4).collect();
    world.set(2, Dead);
    world.set(4, Draining);
    world.turns(2);
    assert_eq!(world.row(group).next_unit_ids, [1, 5, 3, 6]);
    world.set(5, Dead);
    world.turns(2);
    assert_eq!(world.row(group).next_unit_ids, [1, 7, 3, 6]);
    // The group waits for a unit that is away, but not indefinitely.
    world.unit(6).live = false;
    world.set(5, Active);
    world.turns(30);
    assert_eq!(world.row(group).next_unit_ids, [1, 7, 3, 6]);
    world.turns(40);
    assert_eq!(world.row(group).next_unit_ids, [1, 7, 3, 5]);
}

#[test]
fn groups_get_no_more_than_there_is() {
    let mut world = world(CHANGES_UNITS, &["", "", "", ""]);
    let small = world.group("replicated-3", &[1, 2]);
    let lost = world.group("replicated-2", &[3]);
    world.set(3, Dead);
    world.unit(4).full = true;
    world.turns(5);
    assert!(world.row(small).next_unit_ids.is_empty(), "nobody has room");
    world.unit(4).full = false;
    world.turns(5);
    let grown = world.row(small);
    assert_eq!(
        (grown.unit_ids, grown.under_replicated),
        (vec![1, 2, 4], false)
    );
    let row = world.row(lost);
    assert_eq!((row.unit_ids, row.next_unit_ids), (vec![3], vec![]));
}

/// Otherwise one lost unit could fill all others, one after the other.
#[test]
fn only_units_with_room_for_the_whole_group_are_chosen() {
    let mut world = world(CHANGES_UNITS, &[""; 5]);
    let groups = [[1, 2], [1, 3]].map(|units| world.group("replicated-2", &units));
    world.whole.clear();
    world.unit_bytes = 3 << 37;
    for unit in [2, 3, 5] {
        world.unit(unit).available_bytes = 1 << 38;
    }
    world.set(1, Dead);
    world.turns(70);
    let chosen = groups.map(|group| joining(&world.row(group)).collect::<Vec<u64>>());
    // Unit 4 has room for one of them.
    assert_eq!(chosen.concat(), [4], "{chosen:?}");
    world.unit(4).available_bytes = 1 << 38;
    let waits = groups.map(|group| world.lacks_room(group));
    assert_eq!(waits.iter().filter(|waits| **waits).count(), 1);
    world.unit(5).available_bytes = 1 << 39;
    world.turns(2);
    let chosen = groups.map(|group| joining(&world.row(group)).collect::<Vec<u64>>());
    assert_eq!(chosen.concat().iter().sum::<u64>(), 4 + 5, "{chosen:?}");
}

#[test]
fn a_chosen_unit_that_gets_full_stays_chosen() {
    let mut world = world(CHANGES_UNITS, &[""; 5]);
    let group = world.group("replicated-3", &[1, 2, 3]);
    (world.is_quiet, world.whole) = (false, [1, 2].into());
    world.set(3, Dead);
    world.turns(2);
    assert_eq!(world.row(group).next_unit_ids, [1, 2, 4]);
    assert!(!world.lacks_room(group));
    world.unit(4).full = true;
    world.turns(200);
    assert_eq!(world.row(group).next_unit_ids, [1, 2, 4]);
    assert!(world.lacks_room(group), "it cannot copy the rest");
    // It has everything, and waits for uploads.
    world.whole.insert(4);
    assert!(!world.lacks_room(group));
    world.turns(200);
    assert_eq!(world.row(group).next_unit_ids, [1, 2, 4]);
    world.is_quiet = true;
    world.turns(5);
    assert_eq!(world.row(group).unit_ids, [1, 2, 4]);
}

#[test]
fn the_most_endangered_group_comes_first_and_load_is_spread() {
    let mut world = world(CHANGES_UNITS, &[""; 6]);
    let safe = world.group("replicated-3", &[1, 2, 3]);
    let endangered = world.group("replicated-2", &[2, 3]);
    world.whole.clear();
    world.set(3, Dead);
    assert_eq!(world.turn(), [endangered, safe]);
    let joins = [safe, endangered].map(|group| joining(&world.row(group)).next());
    assert_ne!(joins[0], joins[1]);
}

#[test]
fn an_older_format_changes_no_group() {
    let mut world = world(CHANGES_UNITS - 1, &[""; 4]);
    let group = world.group("replicated-3", &[1, 2, 3]);
    world.set(3, Dead);
    world.turns(5);
    assert!(world.row(group).next_unit_ids.is_empty());
}

/// Loses, drains and restores random units, one at a time. Returns whether each group always had a unit with its
/// files.
fn files_stay_readable() -> bool {
    let mut world = world(CHANGES_UNITS, &[""; 6]);
    let groups = [[1, 2], [3, 4], [5, 6]].map(|units| world.group("replicated-2", &units));
    let mut holders: BTreeMap<u64, BTreeSet<u64>> = BTreeMap::new();
    for (group, unit) in groups.iter().zip([1, 3, 5]) {
        holders.insert(*group, [unit, unit + 1].into());
    }
    for (round, lost) in [1, 2, 3, 4].into_iter().enumerate() {
        world.set(lost, Dead);
        for units in holders.values_mut() {
            units.remove(&lost);
        }
        world.whole.clear();
        world.turns(10 + round);
        for group in groups {
            let row = world.row(group);
            let reads = |unit: &u64| row.unit_ids.contains(unit);
            if !holders[&group].iter().any(reads) {
                return false;
            }
            // Everything is copied only now.
            holders.get_mut(&group).unwrap().extend(joining(&row));
        }
        world.whole = (1..=6).collect();
        world.turns(10);
    }
    groups.iter().all(|group| {
        let row = world.row(*group);
        let mut units = row.unit_ids.iter();
        units.all(|unit| *unit > 4 && holders[group].contains(unit))
    })
}

#[test]
fn a_change_before_everything_is_copied_is_caught() {
    assert!(crate::mutants::under(None, files_stay_readable));
    let mutant = Some(Mutant::UnitsUnverified);
    assert!(!crate::mutants::under(mutant, files_stay_readable));
}

/// A materializer that begins with a snapshot asks the units that are listed for the snapshot.
#[test]
fn a_snapshot_is_old_once_a_unit_of_its_groups_has_left() {
    let mut world = world(CHANGES_UNITS, &["", "", "", ""]);
    let group = world.group("replicated-3", &[1, 2, 3]);
    let taken = |world: &World, group: u64| v1::SnapshotTaken {
        lsn: world.alone.snapshot().stamp.lsn,
        extents: vec![v1::ExtentRef {
            group,
            ..v1::ExtentRef::default()
        }],
        ..v1::SnapshotTaken::default()
    };
    let before = [taken(&world, group), taken(&world, group + 1_000)];
    let old = |world: &World, all: &[v1::SnapshotTaken]| {
        state::old_snapshots(world.alone.snapshot(), all).unwrap()
    };
    world.set(3, Dead);
    world.whole.clear();
    world.turns(4);
    assert_eq!(old(&world, &before), 0, "nobody has left yet");
    world.whole.insert(4);
    world.turns(2);
    assert_eq!(old(&world, &before), 1);
    assert_eq!(old(&world, &[taken(&world, group)]), 0);
}
