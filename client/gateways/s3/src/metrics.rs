//! The metrics of a gateway, in the text format of Prometheus (deploy/docs/s3.md).
use hyper::StatusCode;
use prometheus::core::Collector;
use prometheus::{
    HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGauge, Opts, Registry, TextEncoder,
};
use std::time::Duration;

const SECONDS: [f64; 11] = [
    0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.1, 0.25, 1.0, 5.0, 30.0,
];

pub(crate) struct Metrics {
    registry: Registry,
    requests: IntCounterVec,
    seconds: HistogramVec,
    pub(crate) received_bytes: IntCounter,
    pub(crate) sent_bytes: IntCounter,
    pub(crate) connections: IntGauge,
    pub(crate) expiries: IntCounterVec,
}

fn registered<C: Collector + Clone + 'static>(
    registry: &Registry,
    made: prometheus::Result<C>,
) -> C {
    let metric = made.expect("the name of the metric is valid");
    let added = registry.register(Box::new(metric.clone()));
    added.expect("each metric has its own name");
    metric
}

impl Metrics {
    pub(crate) fn new() -> Metrics {
        let registry = Registry::new();
        let requests = Opts::new("dfs_s3_requests_total", "Requests that were answered.");
        let seconds =
            HistogramOpts::new("dfs_s3_request_seconds", "The time until an answer begins.");
        let seconds = HistogramVec::new(seconds.buckets(SECONDS.to_vec()), &["operation"]);
        let received = IntCounter::new(
            "dfs_s3_received_bytes_total",
            "Bytes in bodies of requests.",
        );
        let sent = IntCounter::new(
            "dfs_s3_sent_bytes_total",
            "Bytes of objects that were sent.",
        );
        let connections = IntGauge::new("dfs_s3_connections", "Open connections of clients.");
        let expiries = Opts::new(
            "dfs_s3_expiries_total",
            "Deletions that lifecycle rules have asked for.",
        );
        let expiries = IntCounterVec::new(expiries, &["outcome"]);
        Metrics {
            requests: registered(
                &registry,
                IntCounterVec::new(requests, &["operation", "status"]),
            ),
            seconds: registered(&registry, seconds),
            received_bytes: registered(&registry, received),
            sent_bytes: registered(&registry, sent),
            connections: registered(&registry, connections),
            expiries: registered(&registry, expiries),
            registry,
        }
    }

    pub(crate) fn answered(&self, operation: &str, status: StatusCode, took: Duration) {
        self.requests
            .with_label_values(&[operation, status.as_str()])
            .inc();
        self.seconds
            .with_label_values(&[operation])
            .observe(took.as_secs_f64());
    }

    pub(crate) fn text(&self) -> String {
        let text = TextEncoder::new().encode_to_string(&self.registry.gather());
        text.unwrap_or_default()
    }
}
