//! Lists every metric of every role, and writes the document that describes them.
use dfs_rpc::metrics::{Kind, Metric};
use std::fmt::Write;

/// The metrics of each role, and those of the process.
const TABLES: [(&str, &[Metric]); 4] = [
    ("Process", super::own::METRICS),
    ("Sequencer", dfs_sequencer::METRICS),
    ("Log unit", dfs_log_units::METRICS),
    ("Materializer", dfs_materializer::METRICS),
];

/// `dfsctl mount --metrics` exports these, and no node does. client/mount/tests/semantics.py compares them with a mount.
#[rustfmt::skip]
const OF_MOUNT: &[Metric] = &[
    Metric::of("dfs_mount_calls_total", Kind::Counter, &["call"], "Requests of the kernel."),
    Metric::of("dfs_mount_call_errors_total", Kind::Counter, &["call"], "Requests that were answered with an error; a missing name counts as one."),
    Metric::of("dfs_mount_call_seconds_total", Kind::Counter, &["call"], "Time from requests to their answers."),
    Metric::of("dfs_mount_waiting_calls", Kind::Gauge, &[], "Requests that are not answered yet, including those that wait for a lock."),
    Metric::of("dfs_mount_read_bytes_total", Kind::Counter, &[], "Bytes that the kernel has read."),
    Metric::of("dfs_mount_written_bytes_total", Kind::Counter, &[], "Bytes that the kernel has written."),
    Metric::of("dfs_mount_unsaved_bytes", Kind::Gauge, &[], "Memory of writes that are not stored yet."),
    Metric::of("dfs_mount_lost_files_total", Kind::Counter, &[], "Times that the descriptors of a file began to answer EIO, because bytes or locks were lost."),
    Metric::of("dfs_mount_inodes", Kind::Gauge, &[], "Inodes that the kernel knows."),
    Metric::of("dfs_mount_open_files", Kind::Gauge, &[], "Files that programs have open."),
    Metric::of("dfs_mount_has_stream", Kind::Gauge, &[], "0 while the stream of changes is down, and almost nothing is cached; always 1 for a mount of a moment."),
];

pub fn all() -> impl Iterator<Item = &'static Metric> {
    TABLES.iter().flat_map(|(_, metrics)| metrics.iter())
}

/// Returns the text of deploy/METRICS.md.
pub fn document() -> String {
    let mut text = String::from(
        "# Metrics\n\n`metrics = \"127.0.0.1:9090\"` in the configuration of a process opens a port of its own: `/metrics` (Prometheus), `/healthz`\n\
         (200 while the process works), `/readyz` (200 once it serves, else 503 with the reasons), `/raft` (JSON: role, term, commit of each voter here).\n\n\
         This file is written by a test from the tables in the code; another compares the tables with what a process exports.\n\
         A histogram `X` is exported as `X_bucket`, `X_sum` and `X_count`. Counters begin at 0 when their role is opened.\n",
    );
    for (who, metrics) in TABLES.into_iter().chain([("Mount", OF_MOUNT)]) {
        let _ = write!(
            text,
            "\n## {who}\n| name | kind | labels | what |\n|---|---|---|---|\n"
        );
        for metric in metrics {
            let kind = match metric.kind {
                Kind::Counter => "counter",
                Kind::Gauge => "gauge",
                Kind::Histogram => "histogram",
            };
            let labels = metric.labels.join(", ");
            let _ = writeln!(
                text,
                "| {} | {kind} | {labels} | {} |",
                metric.name, metric.help
            );
        }
    }
    text
}
