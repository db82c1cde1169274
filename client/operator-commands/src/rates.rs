//! Compares two answers of a process, and computes rates, latencies and queues of each of its roles. Pure.
mod read;

use dfs_wire::roles::{RoleName, ShardRole};
use dfs_wire::v1;
pub(crate) use read::Book;
use read::Histogram;
use std::collections::BTreeMap;

/// A role and its work between the two answers.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Row {
    pub(crate) name: String,
    pub(crate) state: String,
    /// Requests per second.
    pub(crate) requests: f64,
    /// Requests per second by kind, the most frequent first.
    pub(crate) kinds: Vec<(String, f64)>,
    /// Refused requests per second.
    pub(crate) refused: f64,
    /// Bytes per second that were made durable, read or folded.
    pub(crate) bytes: Option<f64>,
    /// The 99th percentile of the latency in seconds; `None` if there were no requests.
    pub(crate) p99: Option<f64>,
    /// The average time of an fsync in seconds.
    pub(crate) fsync: Option<f64>,
    /// The level of the fullest queue, from 0 to 1.
    pub(crate) queue: f64,
    pub(crate) lag: Option<f64>,
    /// The memory of the whole process.
    pub(crate) memory: Option<f64>,
}

/// The names of a role's figures, and the label that separates roles of the same kind.
struct Role {
    name: RoleName,
    label: &'static str,
    fsync: &'static str,
    bytes: &'static [&'static str],
}

const ROLES: [Role; 3] = [
    Role {
        name: RoleName::Sequencer,
        label: "voter",
        fsync: "dfs_sequencer_fsync_seconds",
        bytes: &[],
    },
    Role {
        name: RoleName::Unit,
        label: "unit",
        fsync: "dfs_unit_fsync_seconds",
        bytes: &[
            "dfs_unit_appended_bytes_total",
            "dfs_unit_stored_bytes_total",
            "dfs_unit_loaded_bytes_total",
        ],
    },
    Role {
        name: RoleName::Materializer,
        label: "node",
        fsync: "dfs_materializer_fold_commit_seconds",
        bytes: &["dfs_materializer_folded_bytes_total"],
    },
];

/// Returns a row for each role of the process. `seconds`: the time between the two answers.
pub(crate) fn rows(before: &v1::FiguresAnswer, now: &v1::FiguresAnswer, seconds: f64) -> Vec<Row> {
    let (before, now) = (Book::of(before), Book::of(now));
    let seconds = seconds.max(1e-3);
    let of_role = |role: &'static Role| {
        let total = format!("dfs_{}_requests_total", role.name.as_str());
        let ids = now.values_of(&total, role.label);
        ids.into_iter()
            .map(|id| row(role, &id, &before, &now, seconds))
            .collect::<Vec<_>>()
    };
    ROLES.iter().flat_map(of_role).collect()
}

fn row(role: &Role, id: &str, before: &Book, now: &Book, seconds: f64) -> Row {
    let own = [(role.label, id)];
    let word = role.name.as_str();
    // If a counter has decreased, the role was restarted, and its counter began at 0.
    let grown = |name: &str, labels: &[(&str, &str)]| {
        let (was, is) = (before.sum(name, labels), now.sum(name, labels));
        (if is < was { is } else { is - was }) / seconds
    };
    let spread = |name: &str, labels: &[(&str, &str)]| {
        now.histogram(name, labels)
            .less(&before.histogram(name, labels))
    };
    // A request for the feed waits until something changes.
    let times = format!("dfs_{word}_request_seconds");
    let times = spread(&times, &own).less(&spread(&times, &[own[0], ("kind", "feed")]));
    let total = format!("dfs_{word}_requests_total");
    let mut kinds = Vec::new();
    for kind in now.values_of(&total, "kind") {
        let rate = grown(&total, &[own[0], ("kind", &kind)]);
        if rate > 0.0 {
            kinds.push((kind, rate));
        }
    }
    kinds.sort_by(|a, b| b.1.total_cmp(&a.1));
    let requests = grown(&total, &own);
    let bytes = role.bytes.iter().map(|name| grown(name, &own));
    Row {
        name: format!("{word}/{id}"),
        state: state(now, role, id),
        requests,
        kinds,
        refused: (requests - grown(&total, &[own[0], ("outcome", "ok")])).max(0.0),
        bytes: (!role.bytes.is_empty()).then(|| bytes.sum()),
        p99: times.quantile(0.99),
        fsync: spread(role.fsync, &own).mean(),
        queue: fullest(now, role, id),
        lag: (role.name == RoleName::Unit).then(|| now.sum("dfs_unit_records_behind", &own)),
        memory: now.one("dfs_node_resident_bytes", &[]),
    }
}

/// The metric for roles calls the primary of a further shard a replica, which it is for shard 0.
fn state(now: &Book, role: &Role, id: &str) -> String {
    let own = [(role.label, id)];
    let state = now.state(&format!("dfs_{}_role", role.name.as_str()), &own);
    let leads = now.sum("dfs_materializer_leads_shard", &own) > 0.0;
    match leads && state == ShardRole::Replica.as_str() {
        true => "leads a shard".to_owned(),
        false => state,
    }
}

fn fullest(now: &Book, role: &Role, id: &str) -> f64 {
    let word = role.name.as_str();
    let (depth, bound) = (
        format!("dfs_{word}_queue_depth"),
        format!("dfs_{word}_queue_bound"),
    );
    let queues = now.values_of(&depth, "queue").into_iter();
    let shares = queues.filter_map(|queue| {
        let labels = [(role.label, id), ("queue", queue.as_str())];
        Some(now.one(&depth, &labels)? / now.one(&bound, &labels)?.max(1.0))
    });
    shares.fold(0.0, f64::max)
}

/// Adds how far each role is behind the others. No process knows this about itself.
pub(crate) fn lags(rows: &mut [Row], answers: &[&v1::FiguresAnswer]) {
    let books: Vec<Book> = answers.iter().map(|answer| Book::of(answer)).collect();
    let by_id = |name: &str, label: &str| -> BTreeMap<String, f64> {
        let values = books.iter().flat_map(|book| {
            let ids = book.values_of(name, label).into_iter();
            ids.filter_map(|id| Some((id.clone(), book.one(name, &[(label, &id)])?)))
        });
        values.collect()
    };
    let ends = by_id("dfs_sequencer_next_lsn", "voter");
    let end = ends.values().copied().fold(0.0, f64::max) - 1.0;
    let applied = by_id("dfs_materializer_applied_lsn", "node");
    let indexes = by_id("dfs_sequencer_last_index", "voter");
    let last = indexes.values().copied().fold(0.0, f64::max);
    for row in rows {
        let (role, id) = row.name.split_once('/').unwrap_or_default();
        match role.parse() {
            Ok(RoleName::Materializer) => {
                row.lag = applied.get(id).map(|at| (end - at).max(0.0));
            }
            Ok(RoleName::Sequencer) => row.lag = indexes.get(id).map(|at| last - at),
            _ => {}
        }
    }
}

impl Histogram {
    /// Assumes that the values between two bounds are spread evenly.
    pub(crate) fn quantile(&self, q: f64) -> Option<f64> {
        if self.count <= 0.0 {
            return None;
        }
        let (wanted, mut low, mut below) = (self.count * q, 0.0, 0.0);
        for (bound, up_to) in &self.buckets {
            if *up_to >= wanted {
                let within = (up_to - below).max(f64::MIN_POSITIVE);
                return Some(low + (bound - low) * (wanted - below) / within);
            }
            (low, below) = (*bound, *up_to);
        }
        Some(low)
    }

    pub(crate) fn mean(&self) -> Option<f64> {
        (self.count > 0.0).then(|| self.sum / self.count)
    }
}

#[cfg(test)]
#[path = "../tests/unit/rates.rs"]
mod tests;
