//! Counts the calls of a mount, and serves its figures as Prometheus text. deploy/METRICS.md describes them, from a table
//! in deploy/node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use axum::Router;
use axum::routing::get;
use parking_lot::Mutex;
use tokio::net::TcpListener;

use crate::mount::Mount;
use crate::rules::table::ROOT;

#[derive(Clone, Copy, Default)]
struct Calls {
    count: u64,
    errors: u64,
    us: u64,
}

#[derive(Default)]
pub(crate) struct Metrics {
    calls: Mutex<BTreeMap<&'static str, Calls>>,
    pub(crate) read_bytes: AtomicU64,
    pub(crate) written_bytes: AtomicU64,
    pub(crate) lost_files: AtomicU64,
}

impl Metrics {
    pub(crate) fn count(&self, call: &'static str, us: u64, has_failed: bool) {
        let mut all = self.calls.lock();
        let calls = all.entry(call).or_default();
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

fn heading(name: &str) -> String {
    let is_counter = name.ends_with("_total");
    let kind = if is_counter { "counter" } else { "gauge" };
    format!("# TYPE dfs_mount_{name} {kind}\n")
}

fn text(mount: &Mount) -> String {
    let (metrics, mut text) = (&mount.metrics, String::new());
    let calls = metrics.calls.lock().clone();
    let mut by_call = |name: &str, figure: fn(&Calls) -> f64| {
        text.push_str(&heading(name));
        for (call, calls) in &calls {
            let line = format!("dfs_mount_{name}{{call=\"{call}\"}} {}\n", figure(calls));
            text.push_str(&line);
        }
    };
    by_call("calls_total", |calls| calls.count as f64);
    by_call("call_errors_total", |calls| calls.errors as f64);
    by_call("call_seconds_total", |calls| calls.us as f64 / 1e6);
    let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
    let waiting = mount.calls.lock().len() as u64;
    let figures = mount.with(|state| {
        let is_past = state.node(ROOT).is_ok_and(|root| root.past.is_some());
        [
            ("read_bytes_total", load(&metrics.read_bytes)),
            ("written_bytes_total", load(&metrics.written_bytes)),
            ("lost_files_total", load(&metrics.lost_files)),
            ("waiting_calls", waiting),
            ("inodes", state.table.count() as u64),
            ("open_files", state.files.len() as u64),
            ("unsaved_bytes", state.unsaved_bytes),
            ("has_stream", u64::from(is_past || state.table.has_stream())),
        ]
    });
    for (name, figure) in figures {
        text.push_str(&format!("{}dfs_mount_{name} {figure}\n", heading(name)));
    }
    text
}
