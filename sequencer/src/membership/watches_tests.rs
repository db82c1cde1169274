//! Tests which lanes the leader seals and which stripes it closes, when it does so, and when it has to wait.
use super::placement_tests::{Cluster, R3};
use super::watches::{BLOCKED_US, GONE_US, SETTLE_US, WEAK_US, Watches};
use crate::order::command::{CloseStripe, Kind, OpenStripe, Register, RegisterUnit, SealLane};
use dfs_wire::v1;

/// The time after which all members have been heard.
const SETTLED_US: u64 = SETTLE_US + WEAK_US;

fn open(units: &[u64]) -> Kind {
    let (units, write_quorum) = (units.to_vec(), 2);
    Kind::OpenStripe(OpenStripe {
        units,
        write_quorum,
    })
}

fn look(watches: &mut Watches, cluster: &Cluster, now_us: u64) -> Vec<Kind> {
    watches.look(&cluster.sight(), R3, now_us)
}

/// Returns two sets of three units, with lanes on the first set.
fn six() -> (Cluster, Watches) {
    let mut cluster = Cluster::of(&["", "", "", "", "", ""]);
    cluster.open_lane(1, &[1, 2, 3]);
    cluster.open_lane(2, &[1, 2, 3]);
    let mut watches = Watches::default();
    assert_eq!(look(&mut watches, &cluster, 0), []);
    assert_eq!(look(&mut watches, &cluster, SETTLED_US), []);
    (cluster, watches)
}

/// LOG-D6
#[test]
fn a_stripe_that_stays_below_w_is_closed_when_another_set_lives() {
    let (mut cluster, mut watches) = six();
    cluster.holdings.closed(2, 2);
    assert_eq!(look(&mut watches, &cluster, SETTLED_US), [], "W are left");
    cluster.holdings.closed(3, 3);
    let gone_us = SETTLED_US + 1;
    assert_eq!(look(&mut watches, &cluster, gone_us), []);
    assert_eq!(look(&mut watches, &cluster, gone_us + WEAK_US - 1), []);
    let close = Kind::CloseStripe(CloseStripe { stripe: 1 });
    let verdicts = look(&mut watches, &cluster, gone_us + WEAK_US);
    assert_eq!(verdicts, [open(&[4, 5, 6]), close]);
    verdicts
        .into_iter()
        .for_each(|kind| drop(cluster.apply(kind)));
    assert_eq!(look(&mut watches, &cluster, gone_us + WEAK_US), []);
}

#[test]
fn a_stripe_waits_for_its_units_when_there_are_no_others() {
    let (mut cluster, mut watches) = six();
    for unit in [2, 3, 4, 5, 6] {
        cluster.holdings.closed(unit, unit);
    }
    let now_us = SETTLED_US + WEAK_US;
    assert_eq!(look(&mut watches, &cluster, SETTLED_US), []);
    assert_eq!(look(&mut watches, &cluster, now_us), []);
    cluster.lives(4, 100, false);
    let verdicts = look(&mut watches, &cluster, now_us);
    assert_eq!(verdicts, [], "one and one are two");
    cluster.lives(5, 100, true);
    assert_eq!(look(&mut watches, &cluster, now_us), [], "it is full");
    cluster.lives(5, 100, false);
    assert_eq!(look(&mut watches, &cluster, now_us)[0], open(&[1, 4, 5]));
}

#[test]
fn a_unit_that_came_back_in_time_and_a_leader_that_stood_still_close_nothing() {
    let (mut cluster, mut watches) = six();
    for unit in [2, 3] {
        cluster.holdings.closed(unit, unit);
    }
    assert_eq!(look(&mut watches, &cluster, SETTLED_US), []);
    watches.restart();
    let (stood_us, settled_us) = (SETTLED_US + WEAK_US, 2 * SETTLED_US + WEAK_US);
    assert_eq!(look(&mut watches, &cluster, stood_us), []);
    cluster.lives(2, 100, false);
    assert_eq!(look(&mut watches, &cluster, settled_us), []);
    cluster.holdings.closed(2, 2);
    assert_eq!(look(&mut watches, &cluster, settled_us + 1), []);
    assert_eq!(look(&mut watches, &cluster, settled_us + WEAK_US), []);
    assert_eq!(
        look(&mut watches, &cluster, settled_us + WEAK_US + 1).len(),
        2
    );
}

/// LOG-D6
#[test]
fn a_stripe_with_a_dead_unit_is_closed_though_it_has_its_quorum() {
    let (mut cluster, mut watches) = six();
    let unit = RegisterUnit {
        slot: 1,
        nonce: vec![77; 16],
    };
    cluster.apply(Kind::Register(Register {
        node_nonce: vec![3; 16],
        node_id: 3,
        incarnation: 7,
        units: vec![unit],
        ..Register::default()
    }));
    let verdicts = look(&mut watches, &cluster, SETTLED_US);
    assert_eq!(verdicts[1], Kind::CloseStripe(CloseStripe { stripe: 1 }));
    // In a small cluster, an emptied unit replaces its former self.
    let mut three = Cluster::of(&["", "", ""]);
    three.open_lane(1, &[1, 2, 3]);
    three.apply(Kind::Register(Register {
        node_nonce: vec![3; 16],
        incarnation: 7,
        units: vec![RegisterUnit {
            slot: 1,
            nonce: vec![77; 16],
        }],
        ..Register::default()
    }));
    let mut watches = Watches::default();
    assert_eq!(look(&mut watches, &three, 0), []);
    assert_eq!(look(&mut watches, &three, SETTLED_US), [], "two live");
    three.says_hello(4);
    assert_eq!(look(&mut watches, &three, SETTLED_US)[0], open(&[1, 2, 4]));
}

/// LOG-D5
#[test]
fn lanes_of_an_owner_that_is_gone_are_sealed_and_those_of_an_idle_one_are_not() {
    let (mut cluster, mut watches) = six();
    cluster.pulses.broke(1, 1);
    assert_eq!(look(&mut watches, &cluster, SETTLED_US), []);
    let gone_us = SETTLED_US + GONE_US;
    assert_eq!(look(&mut watches, &cluster, gone_us - 1), []);
    let seal = |lane| Kind::SealLane(SealLane { lane });
    assert_eq!(look(&mut watches, &cluster, gone_us), [seal(1), seal(2)]);
    cluster.apply(seal(1));
    assert_eq!(look(&mut watches, &cluster, gone_us), [seal(2)]);
    cluster.lives(1, 100, false);
    // The process beats again, with the same stream number: nothing is sealed, and the timer restarts.
    assert_eq!(look(&mut watches, &cluster, 2 * gone_us), []);
    cluster.pulses.broke(1, 1);
    assert_eq!(look(&mut watches, &cluster, 2 * gone_us), []);
}

/// Restarts a unit that holds lane 1 up to `end_idx`. If it is `damaged`, the next record is bad.
fn restart(cluster: &mut Cluster, unit_id: u64, end_idx: u64, damaged: bool) {
    let bad = v1::LaneRange {
        lane: 1,
        first_idx: end_idx,
        end_idx: end_idx + 1,
    };
    let hello = v1::UnitHello {
        unit_id,
        ends: vec![v1::FrameEnd {
            lane: 1,
            end_idx,
            ..v1::FrameEnd::default()
        }],
        bad_ranges: damaged.then_some(bad).into_iter().collect(),
        ..v1::UnitHello::default()
    };
    cluster.holdings.hello(&cluster.order, &hello, unit_id, 0);
}

/// LOG-D8: damage below the cut, a lost end, and damage above the cut.
#[test]
fn a_lane_that_damage_keeps_from_its_quorum_is_sealed_once() {
    for (end_idx, damaged) in [(4, true), (8, false), (9, true)] {
        let (mut cluster, mut watches) = six();
        cluster.order.lanes.get_mut(&1).expect("lane 1").length = 9;
        let mut now_us = SETTLED_US;
        let mut later = |cluster: &Cluster| {
            now_us += BLOCKED_US;
            look(&mut watches, cluster, now_us)
        };
        restart(&mut cluster, 1, end_idx, damaged);
        restart(&mut cluster, 2, end_idx, damaged);
        restart(&mut cluster, 3, 9, false);
        assert_eq!(later(&cluster), [], "a peer may repair it");
        restart(&mut cluster, 2, 9, false);
        assert_eq!(later(&cluster), [], "W units are intact");
        cluster.lives(2, 100, true);
        assert_eq!(later(&cluster), []);
        assert_eq!(later(&cluster), [], "a full unit may be outdated");
        restart(&mut cluster, 3, end_idx, damaged);
        assert_eq!(later(&cluster), [], "the timer begins again");
        let seal = || Kind::SealLane(SealLane { lane: 1 });
        assert_eq!(later(&cluster), [seal()]);
        cluster.apply(seal());
        cluster.open_lane(3, &[1, 2, 3]);
        assert_eq!(later(&cluster), []);
        assert_eq!(later(&cluster), [], "the new lane stays open");
    }
}

/// LOG-D8: no peer repairs damage above the cut.
#[test]
fn damage_on_one_unit_blocks_a_lane_while_another_is_away() {
    let (mut cluster, mut watches) = six();
    restart(&mut cluster, 1, 0, true);
    cluster.holdings.closed(3, 3);
    assert_eq!(look(&mut watches, &cluster, SETTLED_US), []);
    let verdicts = look(&mut watches, &cluster, SETTLED_US + BLOCKED_US);
    assert_eq!(verdicts, [Kind::SealLane(SealLane { lane: 1 })]);
}

/// LOG-D8: the records that free space need a lane, too.
#[test]
fn damage_on_full_units_blocks_a_lane_unless_they_may_be_outdated() {
    for only_full in [false, true] {
        let (mut cluster, mut watches) = six();
        let full = v1::Durable {
            full: true,
            only_full,
            ..v1::Durable::default()
        };
        for unit in [1, 2] {
            restart(&mut cluster, unit, 0, true);
            let order = &cluster.order;
            assert!(cluster.holdings.durable(order, unit, unit, &full, 0));
        }
        look(&mut watches, &cluster, SETTLED_US);
        let verdicts = look(&mut watches, &cluster, SETTLED_US + BLOCKED_US);
        let seal = Kind::SealLane(SealLane { lane: 1 });
        assert_eq!(verdicts.contains(&seal), only_full);
    }
}
