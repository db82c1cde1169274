//! Tests the copies of a stripe whose units are away, behind, removed, or restored from an older directory.
use super::holders::{Census, Holders};
use super::leaving::Leaving;
use super::placement_tests::Cluster;
use super::touched::Touched;
use crate::order::Outcome;
use crate::order::command::{CloseStripe, Kind, OpenStripe, SealLane, SetUnit, StripeAndUnit};
use dfs_wire::v1;
use dfs_wire::v1::{StripeReach, UnitState};

/// Returns a cluster with stripe 1 over the first three of six units, and ten records.
fn written() -> Cluster {
    let mut cluster = Cluster::of(&["a", "b", "c", "a", "b", "c"]);
    let (units, write_quorum) = (vec![1, 2, 3], 2);
    let opened = cluster.apply(Kind::OpenStripe(OpenStripe {
        units,
        write_quorum,
    }));
    assert_eq!(opened, Outcome::StripeOpened { stripe: 1 });
    cluster.open_lane(1, &[1, 2, 3]);
    cluster.order.next_lsn += 10;
    cluster.order.cut_seq = 4;
    if let Some(lane) = cluster.order.lanes.get_mut(&1) {
        lane.length = 10;
    }
    cluster
}

fn stamps(cluster: &mut Cluster, unit: u64, stamped_through: u64) {
    let durable = v1::Durable {
        stamped_through,
        ..v1::Durable::default()
    };
    let Cluster {
        order, holdings, ..
    } = cluster;
    assert!(holdings.durable(order, unit, unit, &durable, 0));
}

fn holders(cluster: &Cluster, now_us: u64) -> Holders {
    holders_after(cluster, &Touched::begin(&cluster.order), now_us)
}

fn holders_after(cluster: &Cluster, touched: &Touched, now_us: u64) -> Holders {
    let census = Census {
        sight: cluster.sight(),
        touched,
        leaving: &Leaving::default(),
        now_us,
    };
    census.holders(1, &cluster.order.stripes[&1])
}

fn told(cluster: &Cluster) -> (Vec<u64>, Vec<u64>, Vec<u64>, StripeReach) {
    let found = holders(cluster, 0);
    (found.all, found.live, found.awaited, found.reach)
}

fn close(cluster: &mut Cluster) {
    cluster.apply(Kind::CloseStripe(CloseStripe { stripe: 1 }));
}

fn note(cluster: &mut Cluster, unit: u64) {
    cluster.apply(Kind::AddLocation(StripeAndUnit { stripe: 1, unit }));
}

#[test]
fn an_open_stripe_is_held_by_those_that_have_stamped_all_of_it() {
    let mut cluster = written();
    // Any two of the three units together have every record.
    assert_eq!(
        told(&cluster),
        (vec![], vec![], vec![], StripeReach::Readable)
    );
    stamps(&mut cluster, 1, 4);
    stamps(&mut cluster, 2, 4);
    stamps(&mut cluster, 3, 2);
    assert_eq!(
        told(&cluster),
        (vec![1, 2], vec![1, 2], vec![], StripeReach::Readable)
    );
    cluster.holdings.closed(1, 1);
    let found = holders(&cluster, 0);
    assert!(found.is_last_copy(&cluster.order.stripes[&1]), "{found:?}");
    cluster.holdings.closed(2, 2);
    assert_eq!(
        told(&cluster),
        (vec![1, 2], vec![], vec![1, 2], StripeReach::Away)
    );
}

#[test]
fn a_closed_stripe_is_read_from_locations_that_answer_and_have_said_so() {
    let mut cluster = written();
    close(&mut cluster);
    for unit in [1, 2, 3] {
        cluster.holdings.closed(unit, unit);
    }
    // The units were stopped before they could report what they have.
    assert_eq!(
        told(&cluster),
        (vec![], vec![], vec![1, 2, 3], StripeReach::Away)
    );
    note(&mut cluster, 3);
    assert_eq!(
        told(&cluster),
        (vec![3], vec![], vec![3], StripeReach::Away)
    );
    // The unit has returned with an older directory, so it never reports a complete copy.
    cluster.says_hello(3);
    assert_eq!(holders(&cluster, 0).reach, StripeReach::Readable);
    assert_eq!(holders(&cluster, 6_000_000).reach, StripeReach::Away);
    for unit in [1, 2, 3] {
        cluster.apply(Kind::SetUnit(SetUnit {
            unit,
            state: UnitState::Dead as i32,
            lost: true,
        }));
    }
    assert_eq!(told(&cluster), (vec![], vec![], vec![], StripeReach::Lost));
    cluster.order.history.trim_lsn = 11;
    assert_eq!(told(&cluster).3, StripeReach::Empty);
}

/// The unit was removed as lost, and the others have not reported yet whether they hold all of the stripe.
#[test]
fn a_stripe_is_not_lost_because_it_was_just_closed() {
    let mut cluster = written();
    close(&mut cluster);
    cluster.apply(Kind::SetUnit(SetUnit {
        unit: 3,
        state: UnitState::Dead as i32,
        lost: true,
    }));
    let mut touched = Touched::begin(&cluster.order);
    touched.closed(1, 60_000_000);
    let reach = |now_us| holders_after(&cluster, &touched, now_us).reach;
    assert_eq!(reach(60_100_000), StripeReach::Readable);
    assert_eq!(reach(65_000_000), StripeReach::Lost);
}

/// LOG-U6: unit 3 cannot fetch past a damaged record, and reports its stamps without the rest of the lane.
#[test]
fn a_unit_without_the_end_of_a_sealed_lane_is_no_holder() {
    let mut cluster = written();
    cluster.apply(Kind::SealLane(SealLane { lane: 1 }));
    for (unit_id, end_idx) in [(1, 10), (2, 10), (3, 4)] {
        let hello = v1::UnitHello {
            unit_id,
            stamped_through: 4,
            ends: vec![v1::FrameEnd {
                lane: 1,
                end_idx,
                ..v1::FrameEnd::default()
            }],
            ..v1::UnitHello::default()
        };
        cluster.holdings.hello(&cluster.order, &hello, unit_id, 0);
    }
    assert_eq!(holders(&cluster, 0).all, [1, 2]);
}

/// LOG-U6: unit 3 has an older build, which names no short stripes.
#[test]
fn a_unit_without_any_frame_of_a_damaged_lane_is_no_holder() {
    let mut cluster = written();
    cluster.apply(Kind::SealLane(SealLane { lane: 1 }));
    let hello = v1::UnitHello {
        unit_id: 1,
        bad_ranges: vec![v1::LaneRange {
            lane: 1,
            first_idx: 0,
            end_idx: 1,
        }],
        ..v1::UnitHello::default()
    };
    cluster.holdings.hello(&cluster.order, &hello, 1, 0);
    stamps(&mut cluster, 3, 4);
    assert!(!holders(&cluster, 0).all.contains(&3));
}

/// LOG-U6: a unit reports no end of a lane if it has trimmed the lane, and also if it has no frame of it.
#[test]
fn a_unit_is_no_holder_while_it_reports_the_stripe_as_short() {
    let mut cluster = written();
    cluster.apply(Kind::SealLane(SealLane { lane: 1 }));
    let hello = v1::UnitHello {
        unit_id: 3,
        stamped_through: 4,
        short_stripes: vec![1],
        ..v1::UnitHello::default()
    };
    cluster.holdings.hello(&cluster.order, &hello, 3, 0);
    stamps(&mut cluster, 1, 4);
    assert_eq!(holders(&cluster, 0).all, [1]);
    stamps(&mut cluster, 3, 4);
    assert_eq!(holders(&cluster, 0).all, [1, 3]);
}
