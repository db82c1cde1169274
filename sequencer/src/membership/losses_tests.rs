//! Tests which units count as holders when another one leaves, and which materializers judge its files.
use super::leaving::LeavingMember;
use super::losses::{Judged, Losses, Since, last_extents};
use super::placement_tests::Cluster;
use super::touched::Touched;
use crate::board::Seen;
use crate::order::command::{CloseStripe, Kind, OpenStripe, Register};
use dfs_wire::v1;

const MATERIALIZER: u64 = 4;
const UNIT: u64 = 1;

fn seen_of(cluster: Cluster) -> Seen {
    let mut seen = Seen::default();
    seen.touched = Touched::begin(&cluster.order);
    (seen.order, seen.memory.holdings, seen.memory.pulses) =
        (cluster.order, cluster.holdings, cluster.pulses);
    seen
}

fn losses(seen: &Seen, unit: u64) -> Losses {
    Losses::with(seen, unit, &Since::now(seen, 0))
}

#[test]
fn a_unit_that_is_being_removed_counts_for_nobody_though_it_came_back() {
    let mut cluster = Cluster::of(&["a", "b", "c"]);
    let (units, write_quorum) = (vec![1, 2, 3], 2);
    cluster.apply(Kind::OpenStripe(OpenStripe {
        units,
        write_quorum,
    }));
    cluster.open_lane(1, &[1, 2, 3]);
    cluster.order.next_lsn += 10;
    if let Some(lane) = cluster.order.lanes.get_mut(&1) {
        lane.length = 10;
    }
    cluster.apply(Kind::CloseStripe(CloseStripe { stripe: 1 }));
    let whole = v1::Durable {
        whole_stripes: vec![1],
        ..v1::Durable::default()
    };
    assert!(cluster.holdings.durable(&cluster.order, 1, 1, &whole, 0));
    let mut seen = seen_of(cluster);
    assert!(losses(&seen, 2).is_nothing());
    let removal = seen.memory.leaving.begin(LeavingMember::Unit(1));
    assert_eq!(losses(&seen, 2).ranges, [(1, 10)]);
    seen.memory.leaving.end(removal);
    assert!(losses(&seen, 2).is_nothing());
}

/// Lets the only materializer beat.
fn beats(seen: &mut Seen, format: u32, last_copies_index: u64) {
    let last = v1::LastCopies {
        unit_id: UNIT,
        extents: 3,
        bytes: 9,
    };
    let beat = v1::Beat {
        node_id: MATERIALIZER,
        incarnation: 7,
        format,
        last_copies: vec![last],
        last_copies_index,
        ..v1::Beat::default()
    };
    seen.memory.pulses.beat(beat, 77, 0);
}

#[test]
fn files_are_judged_by_a_materializer_that_is_there_and_new_enough() {
    let mut cluster = Cluster::of(&["a", "b", "c"]);
    cluster.apply(Kind::Register(Register {
        node_nonce: vec![99; 16],
        incarnation: 7,
        roles: vec!["materializer".into()],
        ..Register::default()
    }));
    let mut seen = seen_of(cluster);
    seen.members_index = 5;
    let judged = |seen: &Seen| losses(seen, UNIT).judged;
    assert_eq!(judged(&seen), Judged::No);
    beats(&mut seen, 1, 0);
    assert_eq!(judged(&seen), Judged::No, "an older build never says it");
    beats(&mut seen, 2, 0);
    assert_eq!(judged(&seen), Judged::Soon, "it is still comparing");
    beats(&mut seen, 2, 4);
    assert_eq!(judged(&seen), Judged::Soon, "with older members");
    beats(&mut seen, 2, 5);
    assert_eq!(judged(&seen), Judged::Yes);
    assert_eq!(losses(&seen, UNIT).extents, Some(3));
    assert_eq!(last_extents(&seen), [(UNIT, 3)].into());
    seen.order.mirror = Some(v1::Mirror::default());
    assert_eq!(judged(&seen), Judged::Soon, "LOG-M4");
    seen.memory.leaving.begin(LeavingMember::Unit(UNIT));
    assert_eq!(judged(&seen), Judged::Yes);
    seen.memory.pulses.broke(MATERIALIZER, 77);
    assert_eq!(judged(&seen), Judged::No);
    assert!(last_extents(&seen).is_empty());
}
