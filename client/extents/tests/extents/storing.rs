//! Tests that a store writes the same bytes to every member, even if one of them fails.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::fake::{Cluster, Fault};
use bytes::Bytes;
use dfs_extents::{Extents, ExtentsConfig, Stored, crc32c};
use dfs_wire::{Code, Refusal, limits, v1};
use futures::TryStreamExt;

const MIB: usize = 1 << 20;

pub(crate) async fn store(
    extents: &Extents,
    bytes: &Bytes,
    piece: usize,
) -> Result<Stored, Refusal> {
    let mut writer = extents.writer(Some(bytes.len() as u64), None);
    for at in (0..bytes.len()).step_by(piece) {
        writer
            .push(bytes.slice(at..bytes.len().min(at + piece)))
            .await?;
    }
    writer.finish().await
}

pub(crate) async fn load(extents: &Extents, stored: &Stored) -> Result<Bytes, Refusal> {
    let parts: Vec<Bytes> = extents
        .read(&stored.extents, 0..stored.size)
        .try_collect()
        .await?;
    Ok(parts.concat().into())
}

#[tokio::test]
async fn every_length_comes_back_with_its_checksum() {
    let cluster = Cluster::new(&[&[1, 2, 3]]);
    let extents = cluster.extents(ExtentsConfig::default());
    let extent = limits::EXTENT_BYTES_MAX;
    for (length, piece) in [
        (0, 1),
        (1, 1),
        (70_000, 999),
        (extent - 1, MIB),
        (extent, extent),
        (extent + 1, 3 * MIB),
        (3 * extent + 5, 100_000),
    ] {
        let bytes = crate::fake::bytes(length);
        let stored = store(&extents, &bytes, piece).await.unwrap();
        assert_eq!(stored.size, length as u64);
        assert_eq!(stored.crc32c, crc32c(&bytes), "length {length}");
        assert_eq!(stored.extents.len(), length.div_ceil(extent));
        assert!(
            load(&extents, &stored).await.unwrap() == bytes,
            "length {length}"
        );
    }
    let counts: Vec<usize> = cluster
        .units
        .values()
        .map(|u| u.extents.lock().len())
        .collect();
    assert!(
        counts.iter().all(|count| *count == counts[0]),
        "all members hold all: {counts:?}"
    );
}

/// A mebibyte of zeros is a hole, and consecutive holes are joined.
#[tokio::test]
async fn zeros_are_not_stored() {
    let cluster = Cluster::new(&[&[1, 2]]);
    let extents = cluster.extents(ExtentsConfig::default());
    let (data, zeros) = (crate::fake::bytes(MIB), vec![0; 3 * MIB]);
    let whole: Bytes = [&data[..], &zeros, &data[..9], &zeros].concat().into();
    let stored = store(&extents, &whole, MIB).await.unwrap();
    assert_eq!(
        (stored.size, stored.crc32c),
        (whole.len() as u64, crc32c(&whole))
    );
    assert!(load(&extents, &stored).await.unwrap() == whole);
    let is_hole = |extent: &v1::ExtentRef| extent.extent.is_none();
    let lengths: Vec<_> = stored
        .extents
        .iter()
        .map(|e| (is_hole(e), e.length as usize))
        .collect();
    // The piece with the nine bytes is no hole. Nor is the last piece, which is shorter.
    assert_eq!(
        lengths,
        [
            (false, MIB),
            (true, 3 * MIB),
            (false, MIB),
            (true, 2 * MIB),
            (false, 9)
        ]
    );
}

async fn stored_elsewhere(fault: Fault) {
    let cluster = Cluster::new(&[&[1, 2, 3], &[4, 5, 6]]);
    cluster.set(2, fault);
    let extents = cluster.extents(ExtentsConfig::default());
    let bytes = crate::fake::bytes(100_000);
    let stored = store(&extents, &bytes, MIB).await.unwrap();
    assert_eq!(stored.extents[0].group, 2, "{fault:?}");
    assert_eq!(*cluster.reported.lock(), [1], "{fault:?}");
    for unit in [4, 5, 6] {
        assert_eq!(cluster.units[&unit].extents.lock().len(), 1, "{fault:?}");
    }
    assert!(load(&extents, &stored).await.unwrap() == bytes);
}

#[tokio::test(start_paused = true)]
async fn a_member_that_fails_drags_or_stores_other_bytes_costs_no_copy() {
    stored_elsewhere(Fault::RefusesStores).await;
    stored_elsewhere(Fault::Hangs).await;
    stored_elsewhere(Fault::StoresOther).await;
}

/// Bytes may be damaged on the way, and so may the header, the answer or the connection. The unit gets the extent once
/// more. If it refuses it again, another group gets it.
#[tokio::test(start_paused = true)]
async fn what_was_damaged_on_the_way_is_stored_again() {
    use Code::{Conflict, Corrupt, Invalid, Mismatch, TimedOut};
    let bytes = crate::fake::bytes(100_000);
    for code in [Corrupt, Invalid, Mismatch, Conflict, TimedOut] {
        for (times, group) in [(1, 1), (2, 2)] {
            let cluster = Cluster::new(&[&[1, 2, 3], &[4, 5, 6]]);
            cluster.set(2, Fault::RefusesNext(times, code));
            let extents = cluster.extents(ExtentsConfig::default());
            let stored = store(&extents, &bytes, MIB).await.unwrap();
            assert_eq!(stored.extents[0].group, group, "{times} times {code:?}");
            assert!(load(&extents, &stored).await.unwrap() == bytes);
        }
    }
}

/// A unit of a newer build may refuse every store for a reason that does not pass. The writer says which one, and does
/// not use up its time.
#[tokio::test(start_paused = true)]
async fn a_refusal_that_stays_is_returned_soon() {
    let cluster = Cluster::new(&[&[1], &[2]]);
    let forever = Fault::RefusesNext(u32::MAX, Code::Invalid);
    cluster.set_all(forever);
    let extents = cluster.extents(ExtentsConfig::default());
    let bytes = crate::fake::bytes(50_000);
    let env = dfs_env::Env::real();
    let storing = env.timeout(Duration::from_secs(10), store(&extents, &bytes, MIB));
    let refusal = storing.await.expect("in time").unwrap_err();
    assert_eq!(refusal.code(), Code::Invalid);
}

/// A slow unit gets no new extents while another group is open, and gets some again once it is as fast as the others.
#[tokio::test(start_paused = true)]
async fn writers_avoid_a_slow_unit() {
    let cluster = Cluster::new(&[&[1, 2], &[2, 3], &[3, 1]]);
    cluster.offered.store(3, Ordering::SeqCst);
    let extents = cluster.extents(ExtentsConfig::default());
    let bytes = crate::fake::bytes(50_000);
    let (takes, slower) = (
        Duration::from_millis(5)..Duration::from_millis(9),
        Duration::from_millis(500),
    );
    let count = |unit: u64| cluster.units[&unit].extents.lock().len();
    cluster.set_times(takes.clone(), (2, slower));
    for _ in 0..100 {
        store(&extents, &bytes, MIB).await.unwrap();
    }
    assert!(count(2) < 10, "{} of 100", count(2));
    cluster.set_times(takes, (2, Duration::ZERO));
    let before = count(2);
    for _ in 0..1000 {
        store(&extents, &bytes, MIB).await.unwrap();
    }
    let since = count(2) - before;
    assert!(since > 300, "{since} of 1000");
}

/// Returns the group of an extent and the time of its store, if unit 2 gets this fault after the group was offered.
async fn store_at_fault(cluster: &Arc<Cluster>, fault: Fault) -> (u64, Duration) {
    let (env, bytes) = (dfs_env::Env::real(), crate::fake::bytes(50_000));
    let extents = cluster.extents(ExtentsConfig::default());
    store(&extents, &bytes, MIB).await.unwrap();
    cluster.set(2, fault);
    let begun = env.now();
    let stored = store(&extents, &bytes, MIB).await.unwrap();
    (stored.extents[0].group, env.now() - begun)
}

#[tokio::test(start_paused = true)]
async fn a_writer_leaves_a_silent_unit_early_only_if_it_is_gone() {
    let timeout = ExtentsConfig::default().store_timeout;
    let copies = || Cluster::new(&[&[1, 2], &[1, 3]]);
    let (group, time) = store_at_fault(&copies(), Fault::MachineHangs).await;
    assert!(group == 2 && time < timeout / 8, "{group} after {time:?}");
    let (group, time) = store_at_fault(&copies(), Fault::Hangs).await;
    assert!(group == 2 && time >= timeout, "{group} after {time:?}");

    // Only a code with two parity shards can do without the unit.
    for (code, groups, expected) in [
        ("rs-2-1", [&[1, 2, 3][..], &[1, 3, 4]], 2),
        ("rs-2-2", [&[1, 2, 3, 4], &[1, 3, 4, 5]], 1),
    ] {
        let cluster = Cluster::with(&groups, Some(v1::Redundancy::by_name(code).unwrap()));
        let (group, time) = store_at_fault(&cluster, Fault::MachineHangs).await;
        assert!(
            group == expected && time < timeout / 8,
            "{code}: {group} after {time:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_short_hang_of_the_only_unit_with_space_fails_no_store() {
    let cluster = Cluster::new(&[&[2], &[1]]);
    cluster.set(1, Fault::Full);
    let heal = async {
        dfs_env::Env::real().sleep(Duration::from_secs(8)).await;
        cluster.set(2, Fault::None);
    };
    let ((group, time), ()) = tokio::join!(store_at_fault(&cluster, Fault::MachineHangs), heal);
    assert!(
        group == 1 && time >= Duration::from_secs(7),
        "{group} after {time:?}"
    );
}

/// Each attempt on such a unit costs the whole time-out.
#[tokio::test(start_paused = true)]
async fn writers_seldom_try_a_unit_that_hangs() {
    let cluster = Cluster::new(&[&[1, 2], &[2, 3], &[3, 1]]);
    cluster.offered.store(3, Ordering::SeqCst);
    let (extents, env) = (
        cluster.extents(ExtentsConfig::default()),
        dfs_env::Env::real(),
    );
    let bytes = crate::fake::bytes(1_000);
    cluster.set(2, Fault::Hangs);
    let (begun, mut stored) = (env.now(), 0);
    while env.now() - begun < Duration::from_secs(300) {
        store(&extents, &bytes, MIB).await.unwrap();
        stored += 1;
        env.sleep(Duration::from_secs(1)).await;
    }
    assert!(stored > 200, "{stored} in 300 seconds");
    cluster.set(2, Fault::None);
    env.sleep(Duration::from_secs(60)).await;
    for _ in 0..10 {
        store(&extents, &bytes, MIB).await.unwrap();
    }
    assert!(!cluster.units[&2].extents.lock().is_empty());
}

#[tokio::test(start_paused = true)]
async fn an_extent_goes_where_there_is_room_however_many_units_are_full() {
    let cluster = Cluster::new(&[&[1], &[2], &[3], &[4], &[5], &[6]]);
    cluster.set_all(Fault::Full);
    cluster.set(6, Fault::None);
    let extents = cluster.extents(ExtentsConfig::default());
    let bytes = crate::fake::bytes(50_000);
    let stored = store(&extents, &bytes, MIB).await.unwrap();
    assert_eq!(stored.extents[0].group, 6);
    // If no unit has space, the error comes long before the time-out.
    cluster.set(6, Fault::Full);
    let env = dfs_env::Env::real();
    let storing = store(&extents, &bytes, MIB);
    let refused = env.timeout(Duration::from_secs(10), storing).await;
    let refusal = refused.expect("in time").unwrap_err();
    assert_eq!(refusal.code(), Code::NoSpace);
}

#[tokio::test(start_paused = true)]
async fn a_group_that_is_well_again_is_used_when_there_is_no_other() {
    let cluster = Cluster::new(&[&[1]]);
    cluster.set(1, Fault::RefusesStores);
    let extents = cluster.extents(ExtentsConfig::default());
    let bytes = crate::fake::bytes(50_000);
    let storing = store(&extents, &bytes, MIB);
    let healing = async {
        while cluster.reported.lock().is_empty() {
            // Time is paused: this sleep ends when all other tasks wait.
            dfs_env::Env::real().sleep(Duration::from_millis(1)).await;
        }
        cluster.set(1, Fault::None);
    };
    let (stored, ()) = futures::join!(storing, healing);
    assert_eq!(stored.unwrap().extents[0].group, 1);
}

#[tokio::test(start_paused = true)]
async fn nobody_to_store_on_is_refused_in_time() {
    let cluster = Cluster::new(&[&[1]]);
    cluster.set(1, Fault::RefusesStores);
    let config = ExtentsConfig {
        timeout: Duration::from_secs(5),
        ..ExtentsConfig::default()
    };
    let extents = cluster.extents(config);
    let refusal = store(&extents, &crate::fake::bytes(50_000), MIB)
        .await
        .unwrap_err();
    assert_eq!(refusal.code(), Code::Unavailable);
}

/// Tests EXTENTS-W2 with writers that hold partial extents at the same time.
#[tokio::test(start_paused = true)]
async fn bytes_in_flight_are_bounded_over_all_writers() {
    let cluster = Cluster::new(&[&[1]]);
    cluster.set(1, Fault::Holds);
    let config = ExtentsConfig {
        write_bytes: 2 * MIB as u64,
        ..ExtentsConfig::default()
    };
    let extents = cluster.extents(config);
    let unit = cluster.units[&1].clone();
    let bytes = crate::fake::bytes(500_000);
    let writers = (0..16).map(|_| store(&extents, &bytes, 10_000));
    let release = async {
        let mut most = 0;
        loop {
            // Paused time advances only when every writer waits.
            dfs_env::Env::real().sleep(Duration::from_millis(1)).await;
            let held = unit.held_bytes.swap(0, Ordering::SeqCst);
            most = most.max(held);
            if held == 0 {
                return most;
            }
            unit.released.notify_waiters();
        }
    };
    let (stored, most) = futures::join!(futures::future::join_all(writers), release);
    assert!(stored.into_iter().all(|stored| stored.is_ok()));
    assert!(
        most > 500_000 && most <= 2 * MIB as u64,
        "{most} bytes were in flight"
    );
}

#[tokio::test]
async fn a_reference_to_a_part_of_an_extent_reads_that_part() {
    let cluster = Cluster::new(&[&[1, 2]]);
    let extents = cluster.extents(ExtentsConfig::default());
    let bytes = crate::fake::bytes(100_000);
    let stored = store(&extents, &bytes, MIB).await.unwrap();
    let part = |skip, length| v1::ExtentRef {
        skip,
        length,
        ..stored.extents[0]
    };
    let refs = [part(90_000, 10_000), part(5, 7), part(0, 100_000)];
    let read: Vec<Bytes> = extents
        .read(&refs, 9_000..10_020)
        .try_collect()
        .await
        .unwrap();
    let expected = [&bytes[99_000..100_000], &bytes[5..12], &bytes[..13]].concat();
    assert_eq!(read.concat(), expected);
}

/// FOLD-B1: the bytes come from the units that have them, although these accept no others.
#[tokio::test]
async fn extents_of_a_frozen_group_are_stored_in_another() {
    let cluster = Cluster::new(&[&[1, 2], &[3, 4]]);
    let extents = cluster.extents(ExtentsConfig::default());
    let bytes = crate::fake::bytes(3 * limits::EXTENT_BYTES_MAX / 2);
    let stored = store(&extents, &bytes, MIB).await.unwrap();
    let elsewhere = v1::ExtentRef {
        group: 3,
        ..stored.extents[0]
    };
    let hole = v1::ExtentRef {
        length: 7,
        ..v1::ExtentRef::default()
    };
    cluster.set(2, Fault::RefusesStores);
    let before = [&[elsewhere, hole], &stored.extents[..]].concat();
    let after = extents.store_again(&before, &[1]).await.unwrap();
    assert_eq!(after[..2], before[..2]);
    assert!(after[2..].iter().all(|extent| extent.group == 2));
    let stored = Stored {
        extents: after[2..].to_vec(),
        ..stored
    };
    assert!(load(&extents, &stored).await.unwrap() == bytes);
}
