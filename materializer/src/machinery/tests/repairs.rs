//! The units of groups are replaced. The new copies are made first, and the change waits for unfinished uploads.
use std::collections::BTreeSet;

use dfs_wire::format::FORMAT;
use dfs_wire::jobs::reported;
use dfs_wire::v1::ExtentState::Held;
use dfs_wire::v1::UnitState::{Dead, Draining};

use super::formats::{in_force, says, uses};
use super::inventory::{Depot, LENGTH, of_extent};
use super::*;

async fn depot(world: &SimWorld) -> Depot {
    let depot = Depot::with(world, replicated(2), 4).await;
    says(&depot.cluster, 1, FORMAT);
    in_force(&depot.cluster, FORMAT);
    uses(&depot.node, FORMAT).await;
    depot
}

async fn groups_of(depot: &Depot) -> Vec<v1::Group> {
    depot.node.role.status().await.unwrap().groups
}

/// Waits until no group names the unit, and every extent has two copies on units of its group.
async fn is_left(depot: &Depot, unit: u64) {
    let left = async |depot: &Depot| {
        let mut groups = groups_of(depot).await.into_iter();
        !groups.any(|group| group.unit_ids.contains(&unit))
    };
    depot.until("left", left).await;
    let pairs: BTreeSet<Vec<u64>> = groups_of(depot)
        .await
        .into_iter()
        .map(|it| it.unit_ids)
        .collect();
    for id in depot.stored.keys() {
        let holds = |unit: &u64| depot.stocks.held(*unit).get(id) == Some(&(LENGTH, Held));
        let is_whole = pairs.iter().any(|units| units.iter().all(holds));
        assert!(is_whole, "{id:?}");
    }
}

#[test]
fn files_leave_a_drained_unit_and_get_whole_after_a_loss() {
    SimWorld::run(766, |world| async move {
        let mut depot = depot(&world).await;
        for _ in 0..12 {
            depot.put().await;
        }
        depot.is_compared().await;
        depot.set_state(1, Draining, 70);
        let report = async |depot: &Depot| {
            let report = depot.node.role.progress();
            let left = report.leaving.first().is_some_and(|left| left.extents > 0);
            left && report.last_copies_index == 70
        };
        depot.until("the departure is reported", report).await;
        is_left(&depot, 1).await;
        let ended = async |depot: &Depot| {
            let report = depot.node.role.progress().leaving;
            report.len() == 1 && (report[0].unit_id, report[0].parts) == (1, 0)
        };
        depot.until("ended", ended).await;
        assert_eq!(depot.node.role.progress().last_copies, []);
        depot.set_state(1, Dead, 71);
        for _ in 0..5 {
            depot.put().await;
        }
        assert_eq!(*depot.stocks.speeds.lock(), [32 << 20].into());
        set(&mut depot, 1, v1::Setting::RepairMibPerS, 5).await;
        depot.set_state(2, Dead, 72);
        is_left(&depot, 2).await;
        assert!(depot.stocks.speeds.lock().contains(&(5 << 20)));
    });
}

/// Stores a file, and an extent that is not committed yet. Returns that extent with its group.
async fn begin_upload(depot: &mut Depot) -> (v1::Group, (u64, u64)) {
    depot.put().await;
    let group = depot.groups().await.remove(0);
    let id = (depot.client.session.session, 900);
    for unit in &group.unit_ids {
        depot.stocks.set_group(*unit, id, group.group);
        depot.stocks.set(*unit, id, LENGTH, Held);
    }
    (group, id)
}

#[test]
fn the_last_copies_do_not_wait_for_an_upload() {
    SimWorld::run(767, |world| async move {
        let mut depot = depot(&world).await;
        let (group, _) = begin_upload(&mut depot).await;
        depot.set_state(group.unit_ids[0], Dead, 70);
        let minute = std::time::Duration::from_secs(60);
        depot.node.env.sleep(minute).await;
        let groups = groups_of(&depot).await;
        let row = groups.iter().find(|row| row.group == group.group);
        assert!(row.is_some_and(|it| it.frozen), "{row:?}");
        is_left(&depot, group.unit_ids[0]).await;
    });
}

#[test]
fn an_upload_that_is_under_way_is_committed_where_it_was_stored() {
    SimWorld::run(767, |world| async move {
        let mut depot = depot(&world).await;
        let (group, id) = begin_upload(&mut depot).await;
        let unit = group.unit_ids[0];
        depot.set_state(unit, Draining, 70);
        depot
            .node
            .env
            .sleep(std::time::Duration::from_secs(60))
            .await;
        let groups = groups_of(&depot).await;
        let row = groups.iter().find(|row| row.group == group.group).unwrap();
        assert!(!row.frozen && !row.next_unit_ids.is_empty(), "{row:?}");
        depot.seq += 1;
        let (seq, file) = (depot.seq, of_extent("late", id, group.group));
        depot.client.mutate(0, seq, file).await.unwrap();
        depot.stored.insert(id, group.unit_ids);
        is_left(&depot, unit).await;
    });
}

/// Changes a setting. `slot`: a new one for each request.
async fn set(depot: &mut Depot, slot: u32, setting: v1::Setting, value: u64) {
    let change = v1::SettingChanged {
        setting: setting as u32,
        value: Some(value),
    };
    let changes = vec![change];
    let set = v1::mutate::Op::SetSettings(v1::SetSettings { changes });
    depot.client.mutate(slot, 1, set).await.unwrap();
}

/// FOLD-B6.
#[test]
fn safe_mode_stops_a_drain_that_has_begun_but_no_repair() {
    SimWorld::run(768, |world| async move {
        let mut depot = depot(&world).await;
        let id = depot.put().await;
        let [leaves, stays] = depot.stored[&id][..] else {
            panic!("two copies")
        };
        *depot.stocks.mends.lock() = false;
        depot.set_state(leaves, Draining, 70);
        let is_chosen = async |depot: &Depot| {
            let mut groups = groups_of(depot).await.into_iter();
            groups.all(|it| !it.unit_ids.contains(&leaves) || !it.next_unit_ids.is_empty())
        };
        depot.until("chosen", is_chosen).await;
        set(&mut depot, 1, v1::Setting::SafeMode, 1).await;
        depot.stocks.restart(stays, Default::default());
        let minutes = std::time::Duration::from_secs(120);
        depot.node.env.sleep(minutes).await;
        *depot.stocks.mends.lock() = true;
        depot.node.env.sleep(minutes * 5).await;
        let holders = (1..=4).filter(|unit| depot.stocks.held(*unit).contains_key(&id));
        assert_eq!(BTreeSet::from_iter(holders), [leaves, stays].into());
        set(&mut depot, 2, v1::Setting::SafeMode, 0).await;
        is_left(&depot, leaves).await;
    });
}

#[test]
fn a_pause_of_the_repair_holds_on_the_next_primary() {
    SimWorld::run(771, |world| async move {
        let mut depot = Depot::with(&world, replicated(2), 4).await;
        let second = depot.cluster.start(2).await;
        for node_id in [1, 2] {
            says(&depot.cluster, node_id, FORMAT);
        }
        in_force(&depot.cluster, FORMAT);
        uses(&depot.node, FORMAT).await;
        for _ in 0..12 {
            depot.put().await;
        }
        depot.is_compared().await;
        let minute = std::time::Duration::from_secs(60);
        set(&mut depot, 1, v1::Setting::PausedJobs, 1).await;
        depot.set_state(1, Dead, 70);
        let waits = async |depot: &Depot| {
            depot.node.env.sleep(minute).await;
            let status = depot.node.role.status().await.unwrap();
            let mut groups = status.groups.iter();
            assert!(groups.any(|group| group.unit_ids.contains(&1)));
            let jobs = reported(&status).expect("known");
            assert_eq!(jobs.len(), 1, "{jobs:?}");
            assert!(jobs[0].is_paused && jobs[0].progress.total_bytes > 0);
        };
        waits(&depot).await;
        depot.node.role.stop().await;
        depot.cluster.set_gone(1, true);
        second.is("primary").await;
        depot.client = second.client().await;
        depot.client.open_session(8).await;
        depot.node = second;
        waits(&depot).await;
        set(&mut depot, 2, v1::Setting::PausedJobs, 0).await;
        is_left(&depot, 1).await;
    });
}
