//! Samples of the records of format 14 for shards, of format 16 for slices, and of format 17 for buckets.
use dfs_wire::v1;
use dfs_wire::v1::mutation::Kind;

pub(super) fn records() -> Vec<(&'static str, Kind)> {
    let second = v1::Shard {
        id: 1,
        first_path: "b".into(),
        node_id: 2,
        unlocked_lsn: 3,
        is_automatic: true,
    };
    let map = v1::ShardMap {
        shards: vec![v1::Shard::default(), second],
        lsn: 4,
        split_per_s: 5,
        read_leases: Vec::new(),
    };
    let leased = v1::ShardMap {
        read_leases: vec![v1::ReadLease {
            path: "d".into(),
            state: v1::ReadLeaseState::Held as i32,
        }],
        ..v1::ShardMap::default()
    };
    let named = v1::ShardIds { ids: vec![1, 2] };
    let load = v1::ShardLoad {
        shard: 1,
        per_s: 5,
        split_path: "c".into(),
    };
    let slices = v1::SliceMap {
        copies: 2,
        slices: vec![v1::Slice {
            first_key: "k".into(),
            node_ids: vec![3, 4],
            bytes: 5,
        }],
        lsn: 6,
        first_lsn: 7,
    };
    let ended = v1::ReapingEnded {
        reaped_lsn: 1,
        extents: vec![v1::ExtentRun {
            session: 2,
            first_counter: 3,
            extents: 4,
        }],
    };
    vec![
        ("shards_set", Kind::ShardsSet(map)),
        ("shards_locked", Kind::ShardsLocked(named.clone())),
        ("shards_unlocked", Kind::ShardsUnlocked(named)),
        ("shard_load", Kind::ShardLoad(load)),
        ("shards_leased", Kind::ShardsSet(leased)),
        ("slices_set", Kind::SlicesSet(slices.clone())),
        ("buckets_set", Kind::BucketsSet(slices)),
        ("reaping_ended", Kind::ReapingEnded(ended)),
    ]
}
