//! Tests orders that are rebuilt from units with more or less of the log.
#![allow(
    clippy::single_range_in_vec_init,
    reason = "a log without gaps is the usual case"
)]

use crate::world::subscribe;
use dfs_env::sim::SimWorld;
use dfs_rpc::caller::Caller;
use dfs_rpc::roles::{Requests, Sequencer};
use dfs_sequencer::order::{Lane, Member, Order, Stripe, Unit};
use dfs_sequencer::promotion::{self, Findings, LaneFound, UnitFound, judge};
use dfs_sequencer::{NoPeers, SequencerConfig, SequencerRole};
use dfs_wire::Code;
use dfs_wire::format::FORMAT;
use dfs_wire::v1::{self, UnitState};
use futures::{StreamExt, stream};
use std::sync::Arc;
use std::time::Duration;

const DAY_US: u64 = 24 * 3_600_000_000;
const MARK: u64 = 77;

/// Returns an order with three units, W = 2, and lane 1 on all of them.
fn order() -> Order {
    let mut order = Order {
        cluster_id: vec![7; 16],
        format: 4,
        next_lsn: 1,
        applied_index: 20,
        ..Order::default()
    };
    order.redundancy.units = 3;
    order.redundancy.write_quorum = 2;
    for id in 1..=3 {
        let mut unit = Unit {
            node_id: id,
            nonce: vec![id as u8; 16],
            ..Unit::default()
        };
        unit.set_state(UnitState::Active);
        order.units.insert(id, unit);
    }
    let stripe = Stripe {
        units: vec![1, 2, 3],
        write_quorum: 2,
        first_lsn: 1,
        ..Stripe::default()
    };
    order.stripes.insert(1, stripe);
    let lane = Lane {
        stripe: 1,
        ..Lane::default()
    };
    order.lanes.insert(1, lane);
    order
}

/// Returns a unit with stamped LSNs up to `stamped` in lane 1. After them, it has frames up to each of these records.
fn unit(id: u8, stamped: u64, ends: &[u64]) -> UnitFound {
    let lane = LaneFound {
        lane: 1,
        stripe: 1,
        cut_idx: stamped,
        cut_chain: Some(u128::from(stamped)),
        ends: ends.iter().map(|idx| (*idx, u128::from(*idx))).collect(),
        ..LaneFound::default()
    };
    UnitFound {
        nonce: vec![id; 16],
        lsns: vec![1..stamped + 1],
        lanes: vec![lane],
        newest: v1::Stamp {
            lsn: stamped,
            cut_seq: stamped,
            raft_index: 2 * stamped,
        },
        log_time_us: 1_000,
        ..UnitFound::default()
    }
}

fn judged(units: &[UnitFound]) -> Findings {
    judge(&order(), units).expect("they belong together")
}

/// (first unstamped LSN, end, what would be lost)
fn told(units: &[UnitFound]) -> (u64, u64, Vec<String>) {
    let found = judged(units);
    (found.stamped_end, found.next_lsn(), found.losses())
}

#[test]
fn records_that_may_have_been_acknowledged_are_kept() {
    let nothing = Vec::<String>::new();
    let cases = [
        // All units are given, and two of them must have a record.
        (
            vec![unit(1, 10, &[12]), unit(2, 10, &[12, 15]), unit(3, 10, &[])],
            13,
        ),
        // A missing unit may have been the second one.
        (vec![unit(1, 10, &[12]), unit(2, 10, &[12, 15])], 16),
        // A unit that lags counts if its frames lead to the cut.
        (
            vec![
                unit(1, 10, &[12]),
                unit(2, 8, &[9, 10, 12]),
                unit(3, 10, &[]),
            ],
            13,
        ),
        (
            vec![unit(1, 10, &[12]), unit(2, 8, &[9, 12]), unit(3, 10, &[])],
            11,
        ),
        (
            vec![unit(1, 10, &[]), unit(2, 10, &[]), unit(3, 10, &[])],
            11,
        ),
    ];
    for (units, next_lsn) in cases {
        assert_eq!(told(&units), (11, next_lsn, nothing.clone()), "{units:?}");
    }
}

#[test]
fn what_would_be_lost_has_a_name() {
    assert_eq!(told(&[unit(1, 10, &[12])]).2, ["unit/2", "unit/3"]);
    let mut torn = [unit(1, 10, &[]), unit(2, 10, &[]), unit(3, 10, &[])];
    torn.iter_mut()
        .for_each(|unit| unit.lsns = vec![1..4, 6..11]);
    assert_eq!(told(&torn).2, ["lsn:4-5"]);
    torn[1].lsns = vec![3..7];
    assert!(told(&torn).2.is_empty());
    // The oldest records were trimmed, or a missing unit has the only copies.
    torn.iter_mut()
        .for_each(|unit| (unit.lsns, unit.is_trimmed) = (vec![5..11], true));
    assert_eq!(told(&torn).2, ["lsn:1-4"]);
    assert_eq!(judged(&torn).first_lsn, 5);
    let mut trimmed = order();
    trimmed.history.trim_lsn = 5;
    let found = judge(&trimmed, &torn).expect("judged");
    assert!(found.losses().is_empty(), "{found:?}");
    // The sequencer had given more LSNs than any unit knows.
    let order = Order {
        next_lsn: 14,
        ..order()
    };
    let found = judge(
        &order,
        &[unit(1, 10, &[12]), unit(2, 10, &[12]), unit(3, 10, &[])],
    );
    assert_eq!(found.expect("judged").losses(), ["lsn:13-13"]);
}

#[test]
fn a_gap_is_a_hole_unless_a_kept_snapshot_follows_it() {
    let mut torn = [1, 2, 3].map(|id| unit(id, 10, &[12]));
    for unit in &mut torn {
        unit.lsns = vec![1..4, 6..11];
    }
    for (lsn, is_hole) in [(4, true), (5, false), (10, false), (11, true)] {
        let mut order = order();
        let row = v1::SnapshotRow {
            lsn,
            ..v1::SnapshotRow::default()
        };
        order.history.snapshots.entry(0).or_default().rows.push(row);
        assert_eq!(judged(&torn).has_hole(&order), is_hole, "LSN {lsn}");
    }
}

#[test]
fn records_whose_lsns_only_the_order_has_count_if_a_unit_has_them() {
    let mut order = order();
    let run = v1::StampedRun {
        lane: 1,
        from_idx: 10,
        to_idx: 12,
        first_lsn: 11,
        chain_low: 12,
        ..v1::StampedRun::default()
    };
    let waiting = v1::WaitingRuns {
        stripe: 1,
        from_lsn: 11,
        to_lsn: 13,
        runs: vec![run],
    };
    let stripe = order.stripes.get_mut(&1).expect("it is there");
    stripe.waiting = Some(waiting);
    let with = |ends: &[u64]| {
        let units = [unit(1, 10, ends), unit(2, 10, ends), unit(3, 10, &[])];
        let found = judge(&order, &units).expect("judged");
        (found.stamped_end, found.tail_records(), found.losses())
    };
    assert_eq!(with(&[12]), (13, 0, vec![]));
    assert_eq!(with(&[]), (13, 0, vec!["lsn:11-12".into()]));
}

#[test]
fn a_closed_stripe_reaches_to_its_records_whose_lsns_were_given_up() {
    let mut order = order();
    let stripe = order.stripes.get_mut(&1).expect("it is there");
    (stripe.closed, stripe.last_lsn) = (true, 12);
    let lane = order.lanes.get_mut(&1).expect("it is there");
    (lane.sealed, lane.length, lane.chain_low, lane.end_lsn) = (true, 12, 12, 13);
    let mut units = [1, 2, 3].map(|id| unit(id, 10, &[12]));
    units[2].lsns.push(13..20);
    units[2].newest.lsn = 19;
    let found = judge(&order, &units).expect("judged");
    assert_eq!(found.losses(), ["lsn:11-12"]);
    let new = found.rebuild(&order, &units, DAY_US, MARK).expect("made");
    assert_eq!((new.stripes[&1].last_lsn, new.lanes[&1].end_lsn), (21, 22));
}

/// Returns a unit that also has lane 2 with records up to `end`, on a stripe that the order does not have.
fn with_newer_stripe(id: u8, end: u64) -> UnitFound {
    let mut unit = unit(id, 10, &[]);
    unit.lanes.push(LaneFound {
        lane: 2,
        stripe: 2,
        owner: Some(v1::Owner::default()),
        ends: vec![(end, u128::from(end))],
        ..LaneFound::default()
    });
    unit
}

#[test]
fn a_stripe_that_was_opened_after_the_copy_is_kept() {
    let units = [
        with_newer_stripe(1, 4),
        with_newer_stripe(2, 4),
        unit(3, 10, &[]),
    ];
    assert_eq!(told(&units), (11, 15, vec![]));
    let new = judged(&units).rebuild(&order(), &units, DAY_US, MARK);
    let new = new.expect("made");
    let (stripe, lane) = (&new.stripes[&2], &new.lanes[&2]);
    assert_eq!((&stripe.units[..], stripe.last_lsn), (&[1, 2][..], 14));
    assert!(
        stripe.closed && lane.sealed,
        "its other units are not known"
    );
    assert_eq!((lane.stripe, lane.length, lane.end_lsn), (2, 4, 15));
    // The missing unit may be the second one that has a record.
    assert_eq!(told(&[units[0].clone(), units[2].clone()]).1, 15);
    let alone = [units[0].clone()];
    assert_eq!(told(&alone).2, ["unit/2", "unit/3"]);
    let mut unknown = units;
    unknown.iter_mut().for_each(|unit| {
        let newer = unit.lanes.iter_mut().filter(|lane| lane.lane == 2);
        newer.for_each(|lane| lane.stripe = 0);
    });
    let refused = judge(&order(), &unknown).expect_err("nobody knows where it belongs");
    assert_eq!(refused.code(), Code::State);
}

/// Returns a log whose lane 2 has three records on unit 4 alone, without stamps. Unit 1 has witnessed these LSNs of
/// them. Lane 1 has the LSNs up to 10, except 6, and two more records.
fn with_idle_stripe(lsns: &[u64]) -> (Order, Vec<UnitFound>) {
    let mut order = order();
    let (mut row, mut stripe) = (order.units[&1].clone(), order.stripes[&1].clone());
    (row.nonce, stripe.units, stripe.write_quorum) = (vec![4; 16], vec![4], 1);
    order.units.insert(4, row);
    order.stripes.insert(2, stripe);
    order.lanes.entry(2).or_default().stripe = 2;
    let mut units: Vec<_> = (1..=3).map(|id| unit(id, 10, &[12])).collect();
    for unit in &mut units {
        unit.lsns = vec![1..6, 7..11];
    }
    let runs = (0..).zip(lsns).map(|(from_idx, lsn)| v1::StampedRun {
        lane: 2,
        from_idx,
        to_idx: from_idx + 1,
        first_lsn: *lsn,
        chain_low: from_idx + 1,
        ..v1::StampedRun::default()
    });
    units[0].witnessed = runs.collect();
    let mut idle = unit(4, 0, &[1, 2, 3]);
    let lane = &mut idle.lanes[0];
    (lane.lane, lane.stripe, lane.shard) = (2, 2, 1);
    units.push(idle);
    (order, units)
}

#[test]
fn witnessed_runs_keep_their_lsns() {
    let with = |lsns: &[u64], renewed_from| {
        let (mut order, units) = with_idle_stripe(lsns);
        order.renewals.push(v1::Renewal {
            from_lsn: renewed_from,
            log_time_us: 1,
            ..v1::Renewal::default()
        });
        let found = judge(&order, &units).expect("judged");
        (found.stamped_end, found.tail_records(), found.losses())
    };
    assert_eq!(with(&[], 99), (11, 5, vec!["lsn:6-6".into()]));
    assert_eq!(with(&[6], 99), (11, 4, vec![]));
    assert_eq!(with(&[6, 11, 12], 99), (13, 2, vec![]));
    assert_eq!(with(&[6, 11, 13], 99), (12, 3, vec![]), "12 is not known");
    assert_eq!(with(&[6, 11, 12], 11), (11, 4, vec![]), "an earlier order");
}

#[test]
fn each_stripe_is_told_what_it_has_above_its_stamps() {
    let (order, units) = with_idle_stripe(&[6, 11]);
    let found = judge(&order, &units).expect("judged");
    let mut new = found.rebuild(&order, &units, DAY_US, MARK).expect("made");
    let rows = new.stripes.values().flat_map(|it| &it.waiting);
    let rows: Vec<_> = rows
        .map(|it| (it.stripe, it.from_lsn..it.to_lsn, it.runs.len()))
        .collect();
    assert_eq!(rows, [(1, 11..12, 0), (2, 1..12, 2)]);
    // A second promotion knows less, and gives these LSNs again.
    let (mut order, units) = with_idle_stripe(&[6]);
    order.stripes.insert(1, new.stripes[&1].clone());
    let found = judge(&order, &units).expect("judged");
    let second = found.rebuild(&order, &units, DAY_US, MARK).expect("made");
    assert_eq!(
        second.stripes[&1].waiting.as_ref().map(|it| it.to_lsn),
        Some(11)
    );
    // The stripe has had other records when its runs are set aside again.
    let stripe = new.stripes.get_mut(&2).expect("it is there");
    assert_eq!(stripe.waiting_from(2, 12).from_lsn, 1);
    let later = stripe.waiting_from(2, 50);
    assert_eq!((later.from_lsn, later.runs.len()), (50, 2));
}

#[test]
fn the_tail_of_shard_0_follows_those_of_other_shards() {
    let (order, units) = with_idle_stripe(&[6]);
    let found = judge(&order, &units).expect("judged");
    let new = found.rebuild(&order, &units, DAY_US, MARK).expect("made");
    let cuts = new.cuts.iter().map(|it| (it.first_lsn, it.lanes[0].lane));
    assert_eq!(cuts.collect::<Vec<_>>(), [(11, 2), (13, 1)]);
    assert_eq!(new.next_lsn, 15);
}

/// The term of a primary is the LSN of its first record.
#[test]
fn records_of_a_term_that_may_begin_elsewhere_are_named() {
    let mut order = order();
    let mut lane = order.lanes[&1].clone();
    order.lanes.insert(3, lane.clone());
    lane.owner_node = 2;
    order.lanes.insert(2, lane);
    let with = |others: &[u64]| {
        [1, 2, 3].map(|id| {
            let mut unit = unit(id, 10, &[11, 13, 15]);
            unit.lanes[0].terms = [(3, 0), (12, 13)].into();
            let ends = others.iter().map(|idx| (*idx, u128::from(*idx)));
            let other = LaneFound {
                lane: 2,
                stripe: 1,
                ends: ends.collect(),
                ..LaneFound::default()
            };
            unit.lanes.push(other.clone());
            unit.lanes.push(LaneFound { lane: 3, ..other });
            unit
        })
    };
    let alone = judge(&order, &with(&[])).expect("judged");
    assert_eq!((alone.next_lsn(), alone.losses()), (16, vec![]));
    let units = with(&[2]);
    let found = judge(&order, &units).expect("judged");
    assert_eq!(
        (found.next_lsn(), found.losses()),
        (16, vec!["lsn:16-19".into()])
    );
    let new = found.rebuild(&order, &units, DAY_US, MARK).expect("made");
    let (ended, other, later) = (&new.lanes[&1], &new.lanes[&2], &new.lanes[&3]);
    assert_eq!((ended.length, ended.sealed), (13, true));
    assert_eq!((other.length, other.sealed), (2, false));
    assert_eq!((later.length, later.sealed), (0, true));
}

/// The frames of a primary are counted, over all of its lanes.
#[test]
fn what_follows_lost_records_is_given_up_with_them() {
    let mut order = order();
    let lane = order.lanes.get_mut(&1).expect("it is there");
    (lane.sealed, lane.length, lane.end_lsn) = (true, 14, 15);
    order.next_lsn = 15;
    order.lanes.insert(
        2,
        Lane {
            stripe: 1,
            ..Lane::default()
        },
    );
    let with = |ends: &[u64]| {
        let mut units = [1, 2, 3].map(|id| unit(id, 10, ends));
        for unit in &mut units {
            unit.lanes.push(LaneFound {
                lane: 2,
                stripe: 1,
                ends: vec![(3, 3)],
                ..LaneFound::default()
            });
        }
        let found = judge(&order, &units).expect("judged");
        (found.next_lsn(), found.losses())
    };
    assert_eq!(with(&[12, 14]), (18, vec![]));
    assert_eq!(with(&[12]), (13, vec!["lsn:13-15".into()]));
}

#[test]
fn directories_that_do_not_belong_together_are_refused() {
    let refused = |units: &[UnitFound]| judge(&order(), units).expect_err("refused").code();
    let (one, mut other) = (unit(1, 10, &[]), unit(2, 10, &[]));
    assert_eq!(refused(&[one.clone(), one.clone()]), Code::Invalid);
    assert_eq!(refused(&[one.clone(), unit(9, 10, &[])]), Code::State);
    other.lanes[0].cut_chain = Some(5);
    assert_eq!(refused(&[one, other]), Code::Corrupt);
}

#[test]
fn nothing_is_taken_beyond_the_end_of_a_sealed_lane() {
    let mut order = order();
    let lane = order.lanes.get_mut(&1).expect("it is there");
    (lane.sealed, lane.length, lane.end_lsn) = (true, 12, 13);
    let units = [
        unit(1, 10, &[12, 15]),
        unit(2, 10, &[12, 15]),
        unit(3, 10, &[]),
    ];
    let found = judge(&order, &units).expect("judged");
    let new = found.rebuild(&order, &units, DAY_US, MARK).expect("made");
    assert_eq!(
        (new.next_lsn, new.lanes[&1].length, new.lanes[&1].end_lsn),
        (13, 12, 13)
    );
}

#[test]
fn the_new_order_goes_on_above_all_that_was_seen() {
    let mut order = order();
    let pin = v1::Pin {
        lsn: 12,
        ..v1::Pin::default()
    };
    order.history.pins.insert("reader".into(), pin);
    let row = |lsn| v1::SnapshotRow {
        lsn,
        ..v1::SnapshotRow::default()
    };
    let snapshots = order.history.snapshots.entry(0).or_default();
    snapshots.rows = vec![row(5), row(11)];
    let units = [unit(1, 10, &[12]), unit(2, 10, &[12])];
    let found = judge(&order, &units).expect("judged");
    let new = found.rebuild(&order, &units, DAY_US, MARK).expect("made");
    assert!(new.cut_seq > 1 << 20 && new.applied_index > 1 << 20);
    assert_eq!(
        (new.next_lsn, new.log_time_us, new.lanes[&1].length),
        (13, DAY_US, 12)
    );
    let cut = new.cuts.back().expect("the records without a stamp");
    assert_eq!(
        (cut.first_lsn, cut.log_time_us, cut.cut_seq),
        (11, DAY_US, new.cut_seq)
    );
    assert_eq!(new.format, FORMAT, "older builds are refused");
    // A member may have followed runs that no directory knows.
    assert!((1..100).all(|run| new.has_run(run, 5)));
    let renewal = &new.renewals[0];
    assert_eq!((renewal.from_lsn, renewal.log_time_us), (11, DAY_US));
    // The state at LSN 11 was folded in the old order.
    assert_eq!(new.history.snapshots[&0].rows, [row(5)]);
    assert_eq!(new.history.pins["reader"].lsn, 11);
    assert!(
        !new.units[&3].removed,
        "it is not needed, and may come back"
    );
    let alone = [unit(1, 10, &[12])];
    let found = judge(&order, &alone).expect("judged");
    let new = found.rebuild(&order, &alone, 10, MARK).expect("made");
    assert!(new.units[&2].removed && new.units[&3].removed);
    // Log time was ahead of the clock, and moves only a little, so that the history does not look older.
    let newest = alone[0].log_time_us.max(order.log_time_us);
    assert!((newest + 1..newest + 60_000_000).contains(&new.log_time_us));
}

/// Returns the first report of a unit whose last stamp is for LSN 50.
fn says(unit: u8, cut_seq: u64) -> Requests<v1::UnitReport> {
    let hello = v1::UnitHello {
        unit_id: unit.into(),
        nonce: vec![unit; 16].into(),
        node: Some(v1::Owner {
            node_id: unit.into(),
            incarnation: 0,
        }),
        last_stamp: Some(v1::Stamp {
            lsn: 50,
            cut_seq,
            raft_index: 50,
        }),
        ..v1::UnitHello::default()
    };
    let report = Some(v1::unit_report::Report::Hello(hello));
    stream::iter([v1::UnitReport { report }]).boxed()
}

#[test]
fn a_sequencer_starts_from_it_and_its_directory_is_read_again() {
    SimWorld::run(1, |world| async move {
        let env = world.node("n");
        let units = [unit(1, 10, &[12]), unit(2, 10, &[12])];
        let mut order = order();
        order.members.insert(3, Member::default());
        let found = judge(&order, &units).expect("judged");
        let new = found.rebuild(&order, &units, DAY_US, MARK).expect("made");
        let dirs = ["sequencer-1".into()];
        promotion::write_in_place(&env, &dirs, new.clone())
            .await
            .expect("written");
        let disk = env.disk(&dirs[0]).expect("free");
        let read = promotion::read(&*disk, None).await.expect("read");
        assert_eq!((read.next_lsn, &read.cuts), (13, &new.cuts));
        drop(disk);
        let mut config = SequencerConfig::single("here:1", 3, 2);
        config.voter = 1;
        let group = env.group("sequencer");
        let disk = group.disk(&dirs[0]).expect("free");
        let role = SequencerRole::start_on(group, disk, config, Arc::new(NoPeers)).await;
        let role = role.expect("it starts");
        while !role.leads() {
            env.sleep(Duration::from_millis(5)).await;
        }
        let (base, _) = subscribe(&role).await;
        assert_eq!(
            (base.next_lsn, base.cluster_id.to_vec()),
            (13, new.cluster_id)
        );
        assert!(base.raft_index > new.applied_index);
        // A unit that was given up had stamped more than the log has now, and was restored.
        let refused = role.unit(Caller::own(), says(3, 50)).await;
        assert_eq!(refused.err().map(|it| it.code()), Some(Code::Mismatch));
        assert_eq!(role.status().await.expect("it answers").halted, "");
        // If it knows newer cuts, the sequencer's directory is an older copy.
        let refused = role.unit(Caller::own(), says(3, 1 << 40)).await;
        assert_eq!(refused.err().map(|it| it.code()), Some(Code::LogWentBack));
        role.stop().await;
    });
}
