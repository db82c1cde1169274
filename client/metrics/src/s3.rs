//! Describes the metrics of `dfsctl gateway s3 --metrics`.
use dfs_rpc::metrics::{Kind, Metric};

pub const REQUESTS: Metric = Metric::of(
    "dfs_s3_requests_total",
    Kind::Counter,
    &["operation", "status"],
    "Requests that were answered.",
);
pub const REQUEST_SECONDS: Metric = Metric::of(
    "dfs_s3_request_seconds",
    Kind::Histogram,
    &["operation"],
    "The time until an answer begins.",
);
pub const RECEIVED_BYTES: Metric = Metric::of(
    "dfs_s3_received_bytes_total",
    Kind::Counter,
    &[],
    "Bytes in bodies of requests.",
);
pub const SENT_BYTES: Metric = Metric::of(
    "dfs_s3_sent_bytes_total",
    Kind::Counter,
    &[],
    "Bytes of objects that were sent.",
);
pub const CONNECTIONS: Metric = Metric::of(
    "dfs_s3_connections",
    Kind::Gauge,
    &[],
    "Open connections of clients.",
);
pub const EXPIRIES: Metric = Metric::of(
    "dfs_s3_expiries_total",
    Kind::Counter,
    &["outcome"],
    "Deletions by lifecycle rules: done, refused, or changed if a client or another gateway was faster.",
);

pub const METRICS: &[Metric] = &[
    REQUESTS,
    REQUEST_SECONDS,
    RECEIVED_BYTES,
    SENT_BYTES,
    CONNECTIONS,
    EXPIRIES,
];
