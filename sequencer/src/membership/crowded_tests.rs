//! Tests that the log does not stay in one rack or process once there are others (LOG-D9).
use super::copies_tests::says_whole;
use super::crowded::CROWDED_US;
use super::placement_tests::{Cluster, R3};
use super::watches::{SETTLE_US, Watches};
use crate::order::command::{CloseStripe, Kind, StripeAndUnit};

/// Looks at the cluster each second for this time, applies the verdicts, and returns them.
fn watch(cluster: &mut Cluster, watches: &mut Watches, now_us: &mut u64, us: u64) -> Vec<Kind> {
    let mut all = Vec::new();
    for _ in 0..us / SETTLE_US {
        for kind in watches.look(&cluster.sight(), R3, *now_us) {
            cluster.apply(kind.clone());
            all.push(kind);
        }
        *now_us += SETTLE_US;
    }
    all
}

fn open_units(cluster: &Cluster) -> Vec<&[u64]> {
    let open = cluster.order.stripes.values().filter(|it| !it.closed);
    open.map(|it| &it.units[..]).collect()
}

/// Returns two clusters whose first three units fail together: in a rack, and in a process.
fn together() -> [Cluster; 2] {
    let mut one_process = Cluster::of(&[""; 5]);
    for unit in [2, 3] {
        one_process.order.units.get_mut(&unit).unwrap().node_id = 1;
    }
    [Cluster::of(&["a", "a", "a", "b", "c"]), one_process]
}

#[test]
fn a_crowded_stripe_is_replaced_and_gets_one_copy_elsewhere() {
    for mut cluster in together() {
        cluster.open_lane(1, &[1, 2, 3]);
        cluster.order.next_lsn += 10;
        let (watches, now_us) = (&mut Watches::default(), &mut 0);
        assert_eq!(watch(&mut cluster, watches, now_us, CROWDED_US), []);
        watch(&mut cluster, watches, now_us, 2 * SETTLE_US);
        assert_eq!(open_units(&cluster), [[1, 4, 5]]);
        assert_eq!(cluster.place(), Ok(vec![1, 4, 5]));

        let later = watch(&mut cluster, watches, now_us, 2 * CROWDED_US);
        assert_eq!(later, [], "no unit is known to have all of it");
        (1..=3).for_each(|unit| says_whole(&mut cluster, unit, &[1]));
        let later = watch(&mut cluster, watches, now_us, 4 * CROWDED_US);
        let copy = StripeAndUnit { stripe: 1, unit: 4 };
        assert_eq!(later[3..], [Kind::CopyStripe(copy.clone())]);
        says_whole(&mut cluster, 4, &[1]);
        let later = watch(&mut cluster, watches, now_us, 4 * CROWDED_US);
        assert_eq!(later, [Kind::AddLocation(copy)]);
    }
}

#[test]
fn a_unit_with_little_room_makes_no_further_copy() {
    let [mut cluster, _] = together();
    cluster.open_lane(1, &[1, 2, 3]);
    cluster.order.next_lsn += 10;
    cluster.apply(Kind::CloseStripe(CloseStripe { stripe: 1 }));
    (1..=3).for_each(|unit| says_whole(&mut cluster, unit, &[1]));
    (4..=5).for_each(|unit| cluster.lives(unit, 40, false));
    watch(
        &mut cluster,
        &mut Watches::default(),
        &mut 0,
        2 * CROWDED_US,
    );
    assert_eq!(cluster.order.stripes[&1].locations, [1, 2, 3]);
    assert!(cluster.order.stripes[&1].copies.is_empty());
}

#[test]
fn units_that_are_left_over_get_no_stripe_in_one_rack() {
    let mut cluster = Cluster::of(&["a", "a", "a", "a", "b", "c"]);
    cluster.open_lane(1, &[1, 5, 6]);
    assert_eq!(cluster.place(), Ok(vec![1, 5, 6]));
}

#[test]
fn a_stripe_stays_while_no_usable_units_are_better() {
    let mut cluster = Cluster::of(&["a", "a", "b", "b", "c"]);
    cluster.open_lane(1, &[1, 2, 3]);
    cluster.lives(5, 0, true);
    let (watches, now_us) = (&mut Watches::default(), &mut 0);
    assert_eq!(watch(&mut cluster, watches, now_us, 4 * CROWDED_US), []);
}

#[test]
fn an_appender_that_keeps_leaving_a_unit_is_sent_back_less_and_less_often() {
    let [mut cluster, _] = together();
    let (watches, now_us) = (&mut Watches::default(), &mut 0);
    for request in 0..100 {
        cluster.open_lane(request, &[1, 2, 4]);
        watch(&mut cluster, watches, now_us, CROWDED_US);
    }
    let closed = cluster.order.stripes.values().filter(|it| it.closed);
    assert!((5..10).contains(&closed.count()));
}
