//! Counts the calls of a mount, and serves its figures as Prometheus text.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use dfs_metrics::mount as table;
use dfs_rpc::metrics::{Figure, Sample, Samples};
use parking_lot::Mutex;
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
    let env = mount.env.clone();
    dfs_metrics::serve(env, listener, table::METRICS, move || samples(&mount)).await;
}

fn samples(mount: &Mount) -> Vec<Sample> {
    let (metrics, mut samples) = (&mount.metrics, Samples::default());
    let calls = metrics.calls.lock().clone();
    for (kind, calls) in calls {
        for (metric, figure) in [
            (table::CALLS, Figure::Count(calls.count)),
            (table::CALL_ERRORS, Figure::Count(calls.errors)),
            (table::CALL_SECONDS, Figure::Level(calls.us as f64 / 1e6)),
        ] {
            samples.add(metric.name, &[("call", kind.name())], figure);
        }
    }
    for (metric, total) in [
        (table::READ_BYTES, &metrics.read_bytes),
        (table::WRITTEN_BYTES, &metrics.written_bytes),
        (table::LOST_FILES, &metrics.lost_files),
    ] {
        samples.count(metric.name, total.load(Ordering::Relaxed));
    }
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
        samples.level(metric.name, level);
    }
    samples.all
}
