//! Counts the requests and bytes of a gateway. `dfs_metrics::s3` describes these metrics.
use dfs_metrics::s3 as table;
use dfs_rpc::metrics::{Figure, Sample, Samples, Spread, Tally};
use hyper::StatusCode;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

#[derive(Default)]
pub(crate) struct Metrics {
    operations: Mutex<BTreeMap<String, Answers>>,
    expiries: Mutex<BTreeMap<&'static str, u64>>,
    pub(crate) received_bytes: Tally,
    pub(crate) sent_bytes: Arc<Tally>,
    pub(crate) connections: AtomicU64,
}

struct Answers {
    counts: BTreeMap<StatusCode, u64>,
    times: Spread,
}

impl Metrics {
    pub(crate) fn answered(&self, operation: &str, status: StatusCode, took: Duration) {
        let mut operations = self.operations.lock();
        let answers = match operations.get_mut(operation) {
            Some(answers) => answers,
            None => operations.entry(operation.to_owned()).or_insert(Answers {
                counts: BTreeMap::new(),
                times: Spread::durations(),
            }),
        };
        *answers.counts.entry(status).or_default() += 1;
        answers.times.took(took);
    }

    pub(crate) fn expired(&self, outcome: &'static str) {
        *self.expiries.lock().entry(outcome).or_default() += 1;
    }

    pub(crate) fn samples(&self) -> Vec<Sample> {
        let mut samples = Samples::default();
        for (operation, answers) in &*self.operations.lock() {
            let operation = ("operation", operation.as_str());
            for (status, count) in &answers.counts {
                let labels = [operation, ("status", status.as_str())];
                samples.add(table::REQUESTS.name, &labels, Figure::Count(*count));
            }
            let times = Figure::Spread(answers.times.read());
            samples.add(table::REQUEST_SECONDS.name, &[operation], times);
        }
        for (outcome, count) in &*self.expiries.lock() {
            let labels = [("outcome", *outcome)];
            samples.add(table::EXPIRIES.name, &labels, Figure::Count(*count));
        }
        samples.count(table::RECEIVED_BYTES.name, self.received_bytes.get());
        samples.count(table::SENT_BYTES.name, self.sent_bytes.get());
        let connections = self.connections.load(Ordering::Relaxed);
        samples.level(table::CONNECTIONS.name, connections);
        samples.all
    }
}

#[cfg(test)]
mod tests {
    use super::{Duration, Metrics, StatusCode, table};

    #[test]
    fn every_metric_is_exported_under_its_released_name() {
        let metrics = Metrics::default();
        for status in [StatusCode::OK, StatusCode::OK, StatusCode::NOT_FOUND] {
            metrics.answered("GetObject", status, Duration::from_millis(2));
        }
        metrics.expired("done");
        metrics.sent_bytes.add(7);
        let exporter = dfs_metrics::Exporter::new(table::METRICS);
        let text = exporter.text(metrics.samples());
        for expected in [
            r#"dfs_s3_requests_total{operation="GetObject",status="200"} 2"#,
            r#"dfs_s3_request_seconds_bucket{operation="GetObject",le="0.0025"} 3"#,
            r#"dfs_s3_expiries_total{outcome="done"} 1"#,
            "dfs_s3_received_bytes_total 0",
            "dfs_s3_sent_bytes_total 7",
            "dfs_s3_connections 0",
        ] {
            assert!(text.lines().any(|line| line == expected), "{text}");
        }
    }
}
