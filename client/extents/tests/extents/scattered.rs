//! Tests damage in different blocks of several copies or shards: a read succeeds if each block can be recovered.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dfs_extents::{ExtentsConfig, Stored};
use dfs_wire::{Code, Refusal, v1};
use futures::TryStreamExt;

use crate::fake::{Cluster, Fault, bytes};

const LENGTH: usize = 5_000_000;

/// Stores one extent on the units from 1 to `units`.
async fn stored(redundancy: &str, units: u64) -> (Arc<Cluster>, Stored) {
    let group: Vec<u64> = (1..=units).collect();
    let redundancy = v1::Redundancy::by_name(redundancy).unwrap();
    let cluster = Cluster::with(&[group.as_slice()], Some(redundancy));
    let extents = cluster.extents(ExtentsConfig::default());
    let mut writer = extents.writer(None, None);
    writer.push(bytes(LENGTH)).await.unwrap();
    let stored = writer.finish().await.unwrap();
    (cluster, stored)
}

/// Damages the copy or shard of unit 1 at the first offset, that of unit 2 at the second one, and so on.
fn damage(cluster: &Cluster, offsets: &[usize]) {
    cluster.set_all(Fault::None);
    for (unit, offset) in (1u64..).zip(offsets) {
        cluster.set(unit, Fault::FlipsBit(8 * *offset));
    }
}

async fn read(
    cluster: &Arc<Cluster>,
    stored: &Stored,
    range: Range<usize>,
) -> Result<Bytes, Refusal> {
    let extents = cluster.extents(ExtentsConfig::default());
    let range = range.start as u64..range.end as u64;
    let parts: Vec<Bytes> = extents.read(&stored.extents, range).try_collect().await?;
    Ok(parts.concat().into())
}

async fn assert_readable(cluster: &Arc<Cluster>, stored: &Stored) {
    let whole = bytes(LENGTH);
    for range in [0..LENGTH, 500..LENGTH - 7] {
        let loaded = read(cluster, stored, range.clone()).await.unwrap();
        assert!(loaded == whole.slice(range.clone()), "{range:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn intact_blocks_of_damaged_copies_are_enough() {
    let (cluster, stored) = stored("replicated-3", 3).await;
    for offsets in [[1000, 2_500_000, 4_990_000], [1000, 1000, 70_000]] {
        damage(&cluster, &offsets);
        assert_readable(&cluster, &stored).await;
    }
    for fault in [Fault::Away, Fault::Dead, Fault::Absent] {
        damage(&cluster, &[1000, 70_000]);
        cluster.set(3, fault);
        assert_readable(&cluster, &stored).await;
    }
}

#[tokio::test(start_paused = true)]
async fn intact_rows_of_damaged_shards_are_enough() {
    let (cluster, stored) = stored("rs-3-2", 5).await;
    damage(&cluster, &[1000, 800_000, 1_660_000]);
    assert_readable(&cluster, &stored).await;
    damage(&cluster, &[1000, 1000, 70_000, 70_000, 140_000]);
    assert_readable(&cluster, &stored).await;
    for fault in [Fault::Away, Fault::Dead, Fault::Absent] {
        damage(&cluster, &[1000, 70_000]);
        cluster.set(5, fault);
        assert_readable(&cluster, &stored).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_first_lost_block_ends_the_read() {
    for (redundancy, units) in [("replicated-3", 3), ("rs-3-2", 5)] {
        let (cluster, stored) = stored(redundancy, units).await;
        damage(&cluster, &[1000; 3]);
        let refusal = read(&cluster, &stored, 0..LENGTH).await.unwrap_err();
        assert_eq!(refusal.code(), Code::Lost, "{refusal}");
        // Each unit gets at most 8 requests, both with the cached list of holders and with a fresh one.
        assert!(cluster.loads() <= 2 * 8 * units, "{}", cluster.loads());
    }
}

#[tokio::test(start_paused = true)]
async fn a_read_that_runs_out_of_time_reports_no_loss() {
    let (cluster, stored) = stored("replicated-3", 3).await;
    damage(&cluster, &[1000, 70_000, 140_000]);
    let extents = cluster.extents(ExtentsConfig {
        timeout: Duration::ZERO,
        ..ExtentsConfig::default()
    });
    let mut parts = extents.read_parts(&stored.extents, 0..stored.size, Some("/f"));
    let refusal = parts.try_next().await.unwrap_err();
    assert_eq!(refusal.code(), Code::Unavailable, "{refusal}");
    assert!(!refusal.get().advice.contains("dfsctl put"), "{refusal}");
}
