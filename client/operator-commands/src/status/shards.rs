//! Shows the shards of a cluster that has several.
use super::Seen;
use dfs_wire::v1;
use serde_json::{Value, json};
use std::fmt::Write;

/// Returns the shards as the materializer that has folded most knows them.
pub(super) fn all(seen: &Seen) -> &[v1::ShardPrimary] {
    let answers = seen.status.materializers.iter();
    let answers = answers.filter_map(|(_, answer)| answer.as_ref().ok());
    match answers.max_by_key(|answer| answer.applied_lsn) {
        Some(newest) => &newest.shards,
        None => &[],
    }
}

pub(super) fn to_text(text: &mut String, all: &[v1::ShardPrimary]) {
    if all.is_empty() {
        return;
    }
    let without = all.iter().filter(|it| it.node_id == 0).count();
    let primaries = match without {
        0 => "each with its own primary".to_owned(),
        _ => format!("{without} of them planned by the primary of shard 0"),
    };
    let _ = writeln!(text, "shards        {}, {primaries}", all.len());
}

pub(super) fn to_json(all: &[v1::ShardPrimary]) -> Value {
    let one = |it: &v1::ShardPrimary| {
        let node_id = (it.node_id != 0).then_some(it.node_id);
        json!({ "shard": it.shard, "node_id": node_id, "has_own_primary": node_id.is_some() })
    };
    all.iter().map(one).collect()
}
