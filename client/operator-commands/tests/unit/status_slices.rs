//! Tests which reports of slices are a problem.
use super::super::problems::problems;
use super::super::problems::removal::{self, Irreplaceable};
use super::super::problems::slices::{irreplaceable, unreadable};
use super::super::slices::{Divided, Slices};
use super::super::{Health, Seen, health};
use super::{closed_stripe, seen, whats};
use dfs_wire::roles::ShardRole;
use dfs_wire::{Code, Refusal, v1};
use prost::Message;

/// Returns a cluster with three materializers, which hold these of two slices. Node 0 is to store only the second.
pub(super) fn holding(held: [&[u32]; 3]) -> Seen {
    let slices = [[1, 2], [0, 1]].map(|nodes| v1::Slice {
        node_ids: nodes.to_vec(),
        ..Default::default()
    });
    let mut seen = seen();
    let first = seen.status.materializers.remove(0);
    for (node_id, held) in (0..).zip(held) {
        let (mut member, mut answer) = first.clone();
        member.node_id = node_id;
        let map = v1::SliceMap {
            copies: 2,
            slices: slices.to_vec(),
            lsn: 9,
            first_lsn: 1,
        };
        let report = v1::SliceReport {
            map: Some(map),
            held: held.to_vec(),
            is_settled: true,
            partly_held: Vec::new(),
        };
        answer.as_mut().unwrap().slices = Some(Box::new(report));
        seen.status.materializers.push((member, answer));
    }
    seen
}

fn entries(seen: &Seen) -> Slices<'_> {
    Slices::of(seen, Divided::Entries).unwrap()
}

pub(super) fn kill(seen: &mut Seen, node: usize) {
    let (member, answer) = &mut seen.status.materializers[node];
    member.gone = true;
    *answer = Err(Refusal::new(Code::Unavailable, "the node", "it is down"));
}

#[test]
fn each_lost_holder_makes_the_health_worse() {
    let mut seen = holding([&[1], &[0, 1], &[0]]);
    assert!(entries(&seen).are_settled());
    kill(&mut seen, 2);
    assert!(whats(&seen).iter().any(|it| it.ends_with("store 1 slice")));
    assert_eq!(health(&seen), Health::Degraded);
    let slices = entries(&seen);
    assert!(!slices.are_settled());
    assert_eq!(
        [0, 1, 2, 3].map(|id| slices.shared_with(id, 0)),
        [0, 1, 0, 0]
    );
    assert_eq!(
        [0, 1, 2, 3].map(|id| slices.shared_with(id, 1)),
        [1, 1, 1, 0]
    );
    assert_eq!(unreadable(&seen), None);
    assert!(slices.line().ends_with("1 with fewer complete copies"));
    kill(&mut seen, 1);
    assert!(
        entries(&seen)
            .line()
            .ends_with("complete copies, 1 with none")
    );
    assert_eq!(health(&seen), Health::Unavailable);
    let advice = unreadable(&seen).unwrap().act;
    assert!(advice.contains("materializer/1, materializer/2"));
}

#[test]
fn a_move_and_a_merge_are_no_problem() {
    let mut merged = holding([&[1], &[1], &[]]);
    assert_eq!(
        health(&merged),
        Health::Unavailable,
        "nobody has any part of the first slice"
    );
    let answer = merged.status.materializers[2].1.as_mut().unwrap();
    answer.slices.as_mut().unwrap().partly_held = vec![0];
    for seen in [holding([&[0, 1], &[0, 1], &[]]), merged] {
        assert_eq!(health(&seen), Health::Healthy);
        assert!(!entries(&seen).are_settled());
    }
}

#[test]
fn a_copy_that_a_full_disk_cannot_load_is_a_problem() {
    let mut seen = holding([&[1], &[0, 1], &[]]);
    seen.status.materializers[2].1.as_mut().unwrap().full = true;
    let act = advice(&seen, "too few materializers store 1 slice, because");
    assert!(act.ends_with("dfsctl node drain materializer/2"), "{act}");

    // Its role has failed and is opened again, so it has no report yet.
    let answer = seen.status.materializers[2].1.as_mut().unwrap();
    (answer.role, answer.slices) = (ShardRole::CatchingUp.as_str().into(), None);
    assert_eq!(entries(&seen).short(), [0]);
}

#[test]
fn nobody_is_advised_to_wait_for_replicas_whose_disks_are_full() {
    let mut seen = without_primary(1);
    seen.status.materializers = holding([&[1], &[0, 1], &[0]]).status.materializers;
    for (member, answer) in &mut seen.status.materializers {
        let answer = answer.as_mut().unwrap();
        (member.replica_of, answer.role) = (vec![0], "replica".into());
        answer.full = member.node_id > 0;
    }
    let act = advice(&seen, "no materializer is the primary");
    assert!(
        act.contains("disks of materializer/1, materializer/2"),
        "{act}"
    );
}

#[test]
fn a_spare_with_space_can_take_over_from_a_full_primary() {
    let mut seen = holding([&[1], &[0, 1], &[0]]);
    for (member, answer) in &mut seen.status.materializers {
        let answer = answer.as_mut().unwrap();
        answer.settings.get_or_insert_default().replicas = 2;
        answer.full = member.node_id < 2;
        member.replica_of = Vec::from_iter(answer.full.then_some(0));
        answer.role = ["primary", "replica", "replica"][member.node_id as usize].into();
    }
    let full = "the disk of the materializer of node 0";
    assert!(advice(&seen, full).ends_with("shard_replicas 3"));
    seen.status.materializers[2].1.as_mut().unwrap().full = true;
    assert!(!advice(&seen, full).contains("spare"));
}

#[test]
fn places_in_an_older_map_are_not_counted_as_missing() {
    let mut seen = holding([&[1], &[0, 1], &[5]]);
    let answer = seen.status.materializers[2].1.as_mut().unwrap();
    answer.slices.as_mut().unwrap().map.as_mut().unwrap().lsn = 8;
    let slices = entries(&seen);
    assert!(slices.short().is_empty() && !slices.are_settled());
}

#[test]
fn copies_in_one_rack_are_counted_if_there_is_another_rack() {
    let mut seen = holding([&[1], &[0, 1], &[0]]);
    for (racks, count) in [("aaa", 0), ("aab", 1), ("aba", 0)] {
        for ((member, _), rack) in seen.status.materializers.iter_mut().zip(racks.chars()) {
            member.rack = rack.into();
        }
        assert_eq!(entries(&seen).in_one_rack(), count, "{racks}");
    }
}

#[test]
fn a_bucket_without_a_holder_stops_repairs_but_not_the_files() {
    let mut seen = holding([&[1], &[0, 1], &[0]]);
    for answer in seen
        .status
        .materializers
        .iter_mut()
        .flat_map(|it| &mut it.1)
    {
        answer.buckets = answer.slices.take();
    }
    kill(&mut seen, 1);
    kill(&mut seen, 2);
    assert!(
        whats(&seen)
            .iter()
            .any(|it| it.contains("stores 1 bucket of the block map: repairs"))
    );
    assert_eq!(health(&seen), Health::Degraded);
}

#[test]
fn the_line_says_if_there_are_fewer_replicas_than_copies() {
    let mut seen = holding([&[1], &[0, 1], &[0]]);
    assert!(entries(&seen).line().ends_with("settled"));
    seen.status.materializers.truncate(1);
    assert!(entries(&seen).line().ends_with("only 1 replica"));
}

#[test]
fn fewer_replicas_than_copies_are_a_problem() {
    for (there, allowed) in [(1, 1), (1, 2), (2, 1), (2, 2)] {
        let mut seen = holding([&[0, 1]; 3]);
        seen.status.materializers.truncate(there);
        for (_, answer) in &mut seen.status.materializers {
            let settings = answer.as_mut().unwrap().settings.get_or_insert_default();
            settings.replicas = allowed;
        }
        let is_healthy = health(&seen) == Health::Healthy;
        assert_eq!(is_healthy, (there, allowed) == (2, 2), "{:?}", whats(&seen));
        let status = super::super::to_json(&seen).to_string();
        assert_eq!(status.contains("start more materializers"), there == 1);
        assert_eq!(status.contains("allow more replicas"), allowed == 1);
    }
}

#[test]
fn nobody_is_advised_to_start_a_replaced_holder() {
    let mut seen = holding([&[1], &[0, 1], &[0]]);
    let advises = |seen: &Seen, advice| super::super::to_json(seen).to_string().contains(advice);
    kill(&mut seen, 2);
    assert!(advises(&seen, "start or repair"));
    seen.status.materializers[2].1 =
        Err(Refusal::new(Code::Absent, "node 2", "it has been replaced"));
    assert!(!advises(&seen, "start or repair") && advises(&seen, "node remove materializer/2"));
}

#[test]
fn nobody_is_advised_to_wait_if_only_spares_run() {
    let mut seen = holding([&[], &[0, 1], &[0]]);
    let waits = |seen: &Seen| {
        super::super::to_json(seen)
            .to_string()
            .contains("shard copies --wait")
    };
    kill(&mut seen, 1);
    kill(&mut seen, 2);
    assert!(waits(&seen));
    let spare = &mut seen.status.materializers[0].0;
    spare.node_id = 9;
    spare.replica_of.clear();
    assert!(!waits(&seen));
}

#[test]
fn the_last_holder_is_needed_until_a_snapshot_replaces_the_unreadable_log() {
    // The map has already given the first slice of node 0 to others. Only node 1 reports the second.
    let mut seen = holding([&[0], &[1], &[]]);
    kill(&mut seen, 0);
    let needed = |seen: &Seen| [0, 1, 2].map(|id| irreplaceable(seen, id).is_some());
    assert_eq!(needed(&seen), [false; 3]);
    seen.status.sequencer.stripes = vec![closed_stripe(v1::StripeReach::Away)];
    for (lsn, is_needed) in [(5, true), (10, false)] {
        let snapshot = v1::SnapshotRow {
            lsn,
            ..Default::default()
        };
        seen.status.sequencer.history = Some(v1::HistoryAnswer {
            snapshots: vec![snapshot],
            ..Default::default()
        });
        assert_eq!(needed(&seen), [is_needed, is_needed, false]);
        let status = super::super::to_json(&seen).to_string();
        assert_eq!(status.contains("node remove materializer/0"), !is_needed);
    }
}

/// Returns a history whose only snapshot is stored on this unit.
pub(super) fn history_with_snapshot(trim_lsn: u64, unit: u64) -> v1::HistoryAnswer {
    let group = v1::Group {
        unit_ids: vec![unit],
        ..Default::default()
    };
    let location = v1::SnapshotLocation {
        groups: vec![group],
        ..Default::default()
    };
    let snapshot = v1::SnapshotRow {
        lsn: 10,
        location: location.encode_to_vec().into(),
        ..Default::default()
    };
    v1::HistoryAnswer {
        trim_lsn,
        snapshots: vec![snapshot],
        ..Default::default()
    }
}

#[test]
fn the_last_holder_is_needed_while_the_snapshot_of_a_trimmed_log_is_unreadable() {
    // Only unit 7 is in the cluster.
    for (trim_lsn, unit, lost, is_needed) in [
        (5, 7, 0, false),
        (5, 7, 1, true),
        (5, 8, 0, true),
        (1, 8, 1, false),
    ] {
        let mut seen = holding([&[1], &[1], &[0]]);
        kill(&mut seen, 2);
        seen.status.sequencer.history = Some(history_with_snapshot(trim_lsn, unit));
        seen.status.materializers[0].1.as_mut().unwrap().holdings = vec![v1::UnitHoldings {
            snapshot_lost: Some(v1::Amount {
                extents: lost,
                bytes: lost,
            }),
            ..Default::default()
        }];
        assert_eq!(irreplaceable(&seen, 2).is_some(), is_needed);
    }
}

/// Returns a cluster whose two holders are away. Node 0 runs outside the replica set, and the snapshot seems readable.
fn without_primary(trim_lsn: u64) -> Seen {
    let mut seen = holding([&[], &[0, 1], &[0]]);
    seen.status.materializers[0].1.as_mut().unwrap().role = "replica".into();
    kill(&mut seen, 1);
    kill(&mut seen, 2);
    seen.status.sequencer.stripes = vec![v1::StripeState {
        units: vec![seen.status.units[0].0.clone()],
        write_quorum: 1,
        ..Default::default()
    }];
    seen.status.sequencer.history = Some(history_with_snapshot(trim_lsn, 7));
    seen
}

fn advice(seen: &Seen, what: &str) -> String {
    let mut found = problems(seen).into_iter();
    found.find(|it| it.what.starts_with(what)).unwrap().act
}

#[test]
fn without_a_primary_the_last_holder_of_a_trimmed_log_must_be_given_up() {
    let risk = |seen: &Seen, id| removal::irreplaceable(seen, id);
    assert_eq!(risk(&without_primary(1), 1), None);
    let mut seen = without_primary(5);
    assert!(matches!(risk(&seen, 1), Some(Irreplaceable::Unchecked(_))));
    assert_eq!(risk(&seen, 0), None);
    let way_out = "directory is lost: dfsctl node remove materializer/1 --give-up shard:0";
    assert!(advice(&seen, "materializer of node 1").ends_with(way_out));
    seen.status.materializers[1].1 = Err(Refusal::new(Code::Absent, "node 1", "it is replaced"));
    assert!(advice(&seen, "materializer of node 1").ends_with(way_out));
    seen.status.materializers[0].1.as_mut().unwrap().role = "primary".into();
    assert_eq!(risk(&seen, 1), None);

    // Without slices, the materializer that runs has the whole tree.
    let mut seen = without_primary(5);
    seen.status.materializers[0].1.as_mut().unwrap().slices = None;
    assert_eq!(risk(&seen, 1), None);
}

#[test]
fn a_spare_can_take_over_from_lost_holders() {
    let missing = "no materializer is the primary";
    for (trim_lsn, flag) in [(1, ""), (5, " --give-up shard:0")] {
        let remove = |id: u64| format!("dfsctl node remove materializer/{id}{flag}");
        let both = format!("{} && {}", remove(1), remove(2));
        let mut seen = without_primary(trim_lsn);
        let act = advice(&seen, missing);
        assert!(act.ends_with(&format!("spare take over: {both}")), "{act}");

        // A replica takes over by itself, and then checks the snapshot.
        seen.status.materializers[0].0.replica_of = vec![0];
        assert!(advice(&seen, missing).starts_with("wait some seconds"));

        seen.status.materializers[0].0.replica_of.clear();
        for (_, answer) in &mut seen.status.materializers[1..] {
            *answer = Err(Refusal::new(Code::Absent, "a node", "it is replaced"));
        }
        let act = advice(&seen, missing);
        assert!(act.ends_with(&both), "{act}");
        assert_eq!(act.contains("only if these are lost"), trim_lsn > 1);
    }
}
