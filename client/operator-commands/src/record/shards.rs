//! Formats the records about shards.
use dfs_cli::quote;
use dfs_wire::v1;

/// Returns text such as `ShardsSet: 0 from /, 1 from /home on node 3`.
pub(super) fn set(map: &v1::ShardMap) -> String {
    let shown = |shard: &v1::Shard| {
        let from = format!("{} from {}", shard.id, path(&shard.first_path));
        match shard.node_id {
            0 => from,
            node_id => format!("{from} on node {node_id}"),
        }
    };
    let shards: Vec<String> = map.shards.iter().map(shown).collect();
    let mut parts = vec![shards.join(", ")];
    if map.split_per_s > 0 {
        parts.push(format!("split from {} changes/s", map.split_per_s));
    }
    for lease in &map.read_leases {
        let (leased, state) = (path(&lease.path), lease.state_word());
        parts.push(format!("lease of {leased} {state}"));
    }
    format!("ShardsSet: {}", parts.join("; "))
}

pub(super) fn load(load: &v1::ShardLoad) -> String {
    let line = format!(
        "ShardLoad of shard {}: {} changes/s",
        load.shard, load.per_s
    );
    match load.split_path.is_empty() {
        true => line,
        false => format!("{line}, to be split at {}", path(&load.split_path)),
    }
}

pub(super) fn slices(map: &v1::SliceMap) -> String {
    match map.copies {
        0 => "SlicesSet: all materializers store all entries".to_owned(),
        copies => format!("SlicesSet: slices {}, copies {copies}", map.slices.len()),
    }
}

pub(super) fn buckets(map: &v1::SliceMap) -> String {
    match map.copies {
        0 => "BucketsSet: all materializers store the whole block map".to_owned(),
        copies => format!("BucketsSet: copies {copies}"),
    }
}

fn path(from_root: &[u8]) -> String {
    quote::shown(&[&b"/"[..], from_root].concat())
}
