//! The metrics of a mirror. Every process with a materializer exports them, also in other clusters.
use dfs_rpc::metrics::Kind::{Counter, Gauge};
use dfs_rpc::metrics::{Figure, Metric, Sample, Samples};
use dfs_wire::v1;

#[rustfmt::skip]
pub const METRICS: &[Metric] = &[
    Metric::of("dfs_mirror_active", Gauge, &["node"], "1 if the cluster mirrors another one. Otherwise this and the other metrics here are 0."),
    Metric::of("dfs_mirror_failing", Gauge, &["node"], "1 if this materializer cannot reach the source, copy from it, or fold the journal."),
    Metric::of("dfs_mirror_without_state", Gauge, &["node"], "1 if this materializer has no state to read: before the first copy, and while it loads after a restart."),
    Metric::of("dfs_mirror_lag_records", Gauge, &["node"], "Records that the source is known to have, and that cannot be read here yet."),
    Metric::of("dfs_mirror_lag_seconds", Gauge, &["node"], "The state has everything that the source had acknowledged this long ago; 0 before the first copy."),
    Metric::of("dfs_mirror_lost_extents", Gauge, &["node"], "Extents that were lost before they could be copied."),
    Metric::of("dfs_mirror_fetched_bytes_total", Counter, &["node"], "Bytes of frames, extents and snapshots that this process has fetched from the source."),
];

/// `report` is absent unless the cluster is a mirror.
pub fn samples(node_id: u64, report: Option<v1::MirrorReport>) -> Vec<Sample> {
    let mut samples = Samples::of("node", node_id);
    samples.level("dfs_mirror_active", u64::from(report.is_some()));
    let is_empty = report.as_ref().is_some_and(|it| it.lsn == 0);
    samples.level("dfs_mirror_without_state", u64::from(is_empty));
    let report = report.unwrap_or_default();
    samples.level("dfs_mirror_failing", u64::from(!report.trouble.is_empty()));
    samples.level("dfs_mirror_lag_records", report.lag_records());
    let seconds = Figure::Level(report.lag_us as f64 / 1e6);
    samples.add("dfs_mirror_lag_seconds", &[], seconds);
    samples.level("dfs_mirror_lost_extents", report.lost_extents);
    samples.count("dfs_mirror_fetched_bytes_total", report.fetched_bytes);
    samples.all
}
