//! `dfsctl log snapshot`, `dfsctl log usage`: take a snapshot, so that the log can be trimmed, and show how far it is
//! trimmed.
use crate::dry_runs;
use crate::status::history;
use dfs_cli::call::Call;
use dfs_cli::failure::Outcome;
use dfs_cli::figures;
use dfs_wire::v1;
use serde_json::json;

pub(crate) async fn take(call: &Call, keeps_log: bool) -> Outcome {
    let fs = call.connections.cluster().await?.fs;
    if call.options.dry_run {
        call.warn_if_mirror(&fs).await;
        dry_runs::warn_without(call, v1::UserRole::Operate).await;
        let line = match keeps_log {
            true => "would take a snapshot",
            false => "would take a snapshot, and trim the log",
        };
        let fields = json!({ "dry_run": true });
        return call.output.result("Snapshot", 0, fields, b"", line);
    }
    let made = match keeps_log {
        true => fs.take_snapshot().await?,
        false => fs.take_snapshot_and_trim().await?,
    };
    let v1::SnapshotMade {
        shard,
        lsn,
        digest,
        bytes,
        extents,
    } = made;
    let digest = format!("{digest:016x}");
    let fields = json!({ "shard": shard, "digest": digest, "bytes": bytes, "extents": extents });
    let size = figures::bytes(bytes);
    let line = format!("snapshot of shard {shard} at lsn {lsn}: {size} in {extents} extents");
    call.output
        .result("Snapshot", lsn, fields, lsn.to_string().as_bytes(), &line)
}

/// Shows where the log begins, and what prevents it from being trimmed.
pub(crate) async fn usage(call: &Call) -> Outcome {
    let history = call.connections.cluster().await?.log().history().await?;
    super::log::note_if_mirror(call, &history);
    let first = history.trim_lsn.max(1);
    let last = history.next_lsn.saturating_sub(1);
    let fields = history::json(&history);
    let mut text = match last {
        0 => "log           no record yet\n".into(),
        last => format!("log           lsn {first} to {last}\n"),
    };
    history::lines(&mut text, &history);
    let name = first.to_string();
    call.output
        .data("LogUsage", last, fields, name.as_bytes(), text.trim_end())
}
