//! The data that the tasks of a unit's log share: the state, the newest frames, and the signals for waiting tasks.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use dfs_rpc::trace::FRAMES_FOLLOWED_MAX;
use dfs_segment::Reader;
use dfs_wire::{Code, Refusal, v1};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};

use crate::config::UnitConfig;
use crate::failure::Failure;
use crate::log::cache::Cache;
use crate::metrics::Metrics;
use crate::unit::Unit;

/// The number of bytes of received frames that are not durable yet, for all lanes together. One fdatasync covers a
/// fraction of it. Beyond this limit, appenders wait.
pub(crate) const STAGED_BYTES_MAX: usize = 64 << 20;

pub(crate) struct Ledger {
    pub(crate) config: UnitConfig,
    /// The owner task changes the state. Scans read it and mark the damage that they find. The conversation records
    /// what it has reported.
    pub(crate) state: Mutex<Unit>,
    pub(crate) cache: Cache,
    pub(crate) reader: Reader,
    pub(crate) room: Arc<Semaphore>,
    pub(crate) metrics: Metrics,
    pub(crate) failure: Failure,
    /// Why the sequencer refuses this unit permanently.
    refused: Mutex<Option<Refusal>>,
    /// Durable frames of sampled requests that were not reported to the sequencer yet.
    traces: Mutex<Vec<v1::FrameTrace>>,
    /// True if a materializer has received a complete list of the extents since the start.
    pub(crate) has_listed: AtomicBool,
    /// The damage that `verify.rs` has reported: the position of the segment, and the range of offsets in its file.
    pub(crate) reported_flaws: Mutex<BTreeSet<[u64; 3]>>,
    /// Notified when something has changed that a scan may wait for.
    readable: watch::Sender<u64>,
    /// Notified when there is something new to report to the sequencer.
    tellable: watch::Sender<u64>,
    stopping: watch::Sender<bool>,
}

impl Ledger {
    pub(crate) fn new(config: UnitConfig, state: Unit, reader: Reader, failure: Failure) -> Ledger {
        Ledger {
            cache: Cache::new(config.cache_bytes),
            config,
            state: Mutex::new(state),
            reader,
            room: Arc::new(Semaphore::new(STAGED_BYTES_MAX)),
            metrics: Metrics::default(),
            failure,
            refused: Mutex::default(),
            traces: Mutex::default(),
            has_listed: AtomicBool::new(false),
            reported_flaws: Mutex::default(),
            readable: watch::Sender::new(0),
            tellable: watch::Sender::new(0),
            stopping: watch::Sender::new(false),
        }
    }

    pub(crate) fn set_refused(&self, why: Option<Refusal>) {
        *self.refused.lock() = why;
    }

    pub(crate) fn refused(&self) -> Option<Refusal> {
        self.refused.lock().clone()
    }

    /// Returns why this unit accepts no new extents, so that clients store them on other units.
    pub(crate) fn no_new_extents(&self) -> Option<Refusal> {
        let Some(refused) = self.refused() else {
            return self.held_back();
        };
        let what = format!("unit {}", self.config.unit_id);
        let why = format!(
            "it accepts no extents, because the sequencer refuses it: {}",
            refused.get().why
        );
        // Clients that hear `Busy` use another unit at once, and do not send the extent again.
        Some(Refusal::new(Code::Busy, what, why))
    }

    /// LOG-U10: returns why this unit accepts nothing new, if it is outdated.
    pub(crate) fn held_back(&self) -> Option<Refusal> {
        if !self.state.lock().is_held_back() {
            return None;
        }
        let what = format!("unit {}", self.config.unit_id);
        let why = "it accepts no new data: its directory is older than the cluster's records of it, and no other unit has the missing data";
        let advice = "`dfsctl status` shows the choices";
        Some(Refusal::new(Code::NoSpace, what, why).advice(advice))
    }

    /// Records a frame. Ignores it if too many are waiting, because the sequencer is away.
    pub(crate) fn trace(&self, frame: v1::FrameTrace) {
        let mut traces = self.traces.lock();
        if traces.len() < FRAMES_FOLLOWED_MAX {
            traces.push(frame);
        }
    }

    pub(crate) fn take_traces(&self) -> Vec<v1::FrameTrace> {
        std::mem::take(&mut self.traces.lock())
    }

    pub(crate) fn now_readable(&self) {
        self.readable.send_modify(|times| *times += 1);
    }

    pub(crate) fn watch_readable(&self) -> watch::Receiver<u64> {
        self.readable.subscribe()
    }

    pub(crate) fn now_tellable(&self) {
        self.tellable.send_modify(|times| *times += 1);
    }

    pub(crate) fn watch_tellable(&self) -> watch::Receiver<u64> {
        self.tellable.subscribe()
    }

    pub(crate) fn stop(&self) {
        self.stopping.send_replace(true);
        self.now_readable();
        self.now_tellable();
    }

    pub(crate) fn is_stopping(&self) -> bool {
        *self.stopping.borrow() || self.failure.is_set()
    }

    /// Waits until the role stops or has failed.
    pub(crate) async fn stopped(&self) {
        let mut stopping = self.stopping.subscribe();
        tokio::select! {
            biased;
            _ = stopping.wait_for(|stopping| *stopping) => {}
            _ = self.failure.wait() => {}
        }
    }

    pub(crate) fn log_bytes(&self) -> u64 {
        self.reader.end().0 - self.reader.start().0
    }
}
