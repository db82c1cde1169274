//! Describes the metrics of `dfsctl mount --metrics`. Released programs find them here, and in `dfs_metrics`.
use super::{Kind, Metric};

pub const CALLS: Metric = Metric::of(
    "dfs_mount_calls_total",
    Kind::Counter,
    &["call"],
    "Requests of the kernel.",
);
pub const CALL_ERRORS: Metric = Metric::of(
    "dfs_mount_call_errors_total",
    Kind::Counter,
    &["call"],
    "Requests that were answered with an error; a missing name counts as one.",
);
pub const CALL_SECONDS: Metric = Metric::of(
    "dfs_mount_call_seconds_total",
    Kind::Counter,
    &["call"],
    "Time from requests to their answers.",
);
pub const WAITING_CALLS: Metric = Metric::of(
    "dfs_mount_waiting_calls",
    Kind::Gauge,
    &[],
    "Requests that are not answered yet, including those that wait for a lock.",
);
pub const READ_BYTES: Metric = Metric::of(
    "dfs_mount_read_bytes_total",
    Kind::Counter,
    &[],
    "Bytes that the kernel has read.",
);
pub const WRITTEN_BYTES: Metric = Metric::of(
    "dfs_mount_written_bytes_total",
    Kind::Counter,
    &[],
    "Bytes that the kernel has written.",
);
pub const UNSAVED_BYTES: Metric = Metric::of(
    "dfs_mount_unsaved_bytes",
    Kind::Gauge,
    &[],
    "Memory of writes that are not stored yet.",
);
pub const LOST_FILES: Metric = Metric::of(
    "dfs_mount_lost_files_total",
    Kind::Counter,
    &[],
    "Times that the descriptors of a file began to answer EIO, because bytes or locks were lost.",
);
pub const INODES: Metric = Metric::of(
    "dfs_mount_inodes",
    Kind::Gauge,
    &[],
    "Inodes that the kernel knows.",
);
pub const OPEN_FILES: Metric = Metric::of(
    "dfs_mount_open_files",
    Kind::Gauge,
    &[],
    "Files that programs have open.",
);
pub const HAS_STREAM: Metric = Metric::of(
    "dfs_mount_has_stream",
    Kind::Gauge,
    &[],
    "0 while the stream of changes is down, and almost nothing is cached; always 1 for a mount of a moment.",
);

pub const METRICS: &[Metric] = &[
    CALLS,
    CALL_ERRORS,
    CALL_SECONDS,
    WAITING_CALLS,
    READ_BYTES,
    WRITTEN_BYTES,
    UNSAVED_BYTES,
    LOST_FILES,
    INODES,
    OPEN_FILES,
    HAS_STREAM,
];
