//! The figures of the process itself: memory, time, disks, and keys.
use crate::encryption::KeysAtRisk;
use dfs_env::{memory, space_of};
use dfs_rpc::metrics::Kind::{Counter, Gauge};
use dfs_rpc::metrics::{Figure, Metric, Sample, Samples};
use dfs_rpc::serve::refused_calls;
use dfs_rpc::trace::ring;
use std::path::Path;
use std::time::Duration;

const NODE: &[&str] = &["node"];

const fn of(name: &'static str, labels: &'static [&'static str], help: &'static str) -> Metric {
    Metric {
        name,
        kind: Gauge,
        labels,
        help,
    }
}

const fn counter(name: &'static str, help: &'static str) -> Metric {
    Metric::of(name, Counter, NODE, help)
}

#[rustfmt::skip]
pub(super) const METRICS: &[Metric] = &[
    of("dfs_node_info", &["node", "version", "roles"], "Always 1; the labels say which version and roles the process runs."),
    of("dfs_node_uptime_seconds", NODE, "Time since the process began to serve."),
    of("dfs_node_resident_bytes", NODE, "Memory of the process that is in RAM."),
    of("dfs_node_memory_total_bytes", NODE, "Memory of the machine."),
    of("dfs_node_memory_available_bytes", NODE, "Memory of the machine that is available."),
    of("dfs_node_open_files", NODE, "Files and connections that the process has open."),
    of("dfs_node_open_files_max", NODE, "Largest number of files and connections that the process may have open."),
    of("dfs_node_disk_total_bytes", NODE, "Size of the disk with the data directory."),
    of("dfs_node_disk_available_bytes", NODE, "Free space on the disk with the data directory."),
    of("dfs_node_damaged_key_directories", NODE, "Directories whose files KEYS and KEYS.copy are not both intact and current."),
    of("dfs_node_master_key_missing", NODE, "1 if the file `encryption.key_file` cannot be read, or lacks a master key that a directory needs."),
    counter("dfs_node_calls_refused_total", "Calls that were refused because of their credentials or the role of their user."),
    counter("dfs_node_spans_left_out_total", "Spans of sampled requests that were not recorded, because there were too many."),
    counter("dfs_node_spans_dropped_total", "Spans that could not be sent to the collector of traces."),
];

/// The data of a process for its samples.
pub(crate) struct Own<'a> {
    pub(crate) node_id: u64,
    pub(crate) roles: &'a str,
    pub(crate) dir: &'a Path,
    pub(crate) uptime: Duration,
    pub(crate) keys: KeysAtRisk,
}

pub(crate) fn own_samples(own: &Own<'_>) -> Vec<Sample> {
    let mut samples = Samples::of("node", own.node_id);
    let labels = [("version", env!("CARGO_PKG_VERSION")), ("roles", own.roles)];
    samples.add("dfs_node_info", &labels, Figure::Level(1.0));
    let uptime = Figure::Level(own.uptime.as_secs_f64());
    samples.add("dfs_node_uptime_seconds", &[], uptime);
    samples.level("dfs_node_damaged_key_directories", own.keys.directories);
    let is_missing = u64::from(own.keys.lacks_master_key);
    samples.level("dfs_node_master_key_missing", is_missing);
    samples.count("dfs_node_calls_refused_total", refused_calls());
    samples.count("dfs_node_spans_left_out_total", ring::left_out());
    samples.count("dfs_node_spans_dropped_total", crate::traces::dropped());
    if let Some(bytes) = resident_bytes() {
        samples.level("dfs_node_resident_bytes", bytes);
    }
    for (name, figure) in [
        ("dfs_node_memory_total_bytes", memory::total_bytes()),
        ("dfs_node_memory_available_bytes", memory::available_bytes()),
        ("dfs_node_open_files", open_files()),
        ("dfs_node_open_files_max", open_files_max()),
    ] {
        if let Some(figure) = figure {
            samples.level(name, figure);
        }
    }
    if let Ok(space) = space_of(own.dir) {
        samples.level("dfs_node_disk_total_bytes", space.total);
        samples.level("dfs_node_disk_available_bytes", space.available);
    }
    samples.all
}

/// Returns the resident memory. The second word of statm counts pages.
fn resident_bytes() -> Option<u64> {
    let statm = std::fs::read_to_string("/proc/self/statm").ok()?;
    let pages: u64 = statm.split_whitespace().nth(1)?.parse().ok()?;
    Some(pages.saturating_mul(rustix::param::page_size() as u64))
}

fn open_files() -> Option<u64> {
    let open = std::fs::read_dir("/proc/self/fd").ok()?;
    Some(open.count() as u64)
}

/// Returns the limit for open files. If there is none, returns the limit of the kernel.
fn open_files_max() -> Option<u64> {
    let bound = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
    bound.or(Some(1 << 30))
}
