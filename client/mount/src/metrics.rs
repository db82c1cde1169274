//! Counts the calls of a mount, and serves its figures as Prometheus text.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use axum::Router;
use axum::routing::get;
use dfs_rpc::metrics::{Metric, mount as table};
use parking_lot::Mutex;
use prometheus::{CounterVec, Gauge, IntCounter, Opts, Registry, TextEncoder};
use tokio::net::TcpListener;

use crate::mount::Mount;
use crate::rules::calls::CallKind;
use crate::rules::table::ROOT;

#[derive(Clone, Copy, Default)]
struct Calls {
    count: u64,
    errors: u64,
    us: u64,
}

#[derive(Default)]
pub(crate) struct Metrics {
    calls: Mutex<BTreeMap<CallKind, Calls>>,
    pub(crate) read_bytes: AtomicU64,
    pub(crate) written_bytes: AtomicU64,
    pub(crate) lost_files: AtomicU64,
}

impl Metrics {
    pub(crate) fn count(&self, kind: CallKind, us: u64, has_failed: bool) {
        let mut all = self.calls.lock();
        let calls = all.entry(kind).or_default();
        calls.count += 1;
        calls.errors += u64::from(has_failed);
        calls.us += us;
    }
}

pub(crate) async fn serve(mount: Arc<Mount>, listener: TcpListener) {
    let scrape = move || std::future::ready(text(&mount));
    let routes: Router = Router::new().route("/metrics", get(scrape));
    if let Err(error) = axum::serve(listener, routes).await {
        tracing::warn!(%error, "metrics are no longer served");
    }
}

fn described(metric: Metric) -> Opts {
    Opts::new(metric.name, metric.help)
}

fn text(mount: &Mount) -> String {
    let encoded = collect(mount).and_then(|all| TextEncoder::new().encode_to_string(&all.gather()));
    encoded.expect("each metric has its own valid name")
}

fn collect(mount: &Mount) -> prometheus::Result<Registry> {
    let (metrics, registry) = (&mount.metrics, Registry::new());
    let calls = metrics.calls.lock().clone();
    let by_call = |metric: Metric, figure: fn(&Calls) -> f64| -> prometheus::Result<()> {
        let counters = CounterVec::new(described(metric), metric.labels)?;
        for (kind, calls) in &calls {
            counters
                .with_label_values(&[kind.name()])
                .inc_by(figure(calls));
        }
        registry.register(Box::new(counters))
    };
    by_call(table::CALLS, |it| it.count as f64)?;
    by_call(table::CALL_ERRORS, |it| it.errors as f64)?;
    by_call(table::CALL_SECONDS, |it| it.us as f64 / 1e6)?;
    for (metric, total) in [
        (table::READ_BYTES, &metrics.read_bytes),
        (table::WRITTEN_BYTES, &metrics.written_bytes),
        (table::LOST_FILES, &metrics.lost_files),
    ] {
        let counter = IntCounter::with_opts(described(metric))?;
        counter.inc_by(total.load(Ordering::Relaxed));
        registry.register(Box::new(counter))?;
    }
    add_levels(mount, &registry)?;
    Ok(registry)
}

fn add_levels(mount: &Mount, registry: &Registry) -> prometheus::Result<()> {
    let waiting = mount.calls.lock().len() as u64;
    let levels = mount.with(|state| {
        let is_past = state.node(ROOT).is_ok_and(|root| root.past.is_some());
        let has_stream = is_past || state.table.has_stream();
        [
            (table::WAITING_CALLS, waiting),
            (table::INODES, state.table.count() as u64),
            (table::OPEN_FILES, state.files.len() as u64),
            (table::UNSAVED_BYTES, state.unsaved_bytes),
            (table::HAS_STREAM, u64::from(has_stream)),
        ]
    });
    for (metric, level) in levels {
        let gauge = Gauge::with_opts(described(metric))?;
        gauge.set(level as f64);
        registry.register(Box::new(gauge))?;
    }
    Ok(())
}
