//! The queue of cuts for one follower, with the frames that this process has written.
use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Context, Waker};

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::shared_log::{FrameAt, Lsn};

/// The most cuts that a follower may be behind. Beyond that, it reads the missed records from units.
const CUTS_MAX: usize = 4096;
/// The most bytes of own frames that wait for one follower. Beyond that, it reads them from units.
const OWN_BYTES_MAX: usize = 32 << 20;

/// An applied cut in the form that followers need.
pub(super) struct CutEvent {
    pub(super) log_time_us: u64,
    /// When it arrived in this process.
    pub(super) heard_at: Instant,
    /// In rising order of LSNs, without gaps.
    pub(super) segments: Vec<Segment>,
    own_bytes: usize,
}

/// The records of one lane in a cut.
pub(super) struct Segment {
    pub(super) lane: u64,
    pub(super) stripe: u64,
    pub(super) from_idx: u64,
    pub(super) first_lsn: Lsn,
    /// Inclusive.
    pub(super) last_lsn: Lsn,
    /// Present if the lane belongs to this process.
    pub(super) own: Option<Vec<FrameAt>>,
}

impl CutEvent {
    pub(super) fn new(log_time_us: u64, heard_at: Instant, segments: Vec<Segment>) -> CutEvent {
        let own = segments
            .iter()
            .flat_map(|segment| segment.own.iter().flatten());
        let own_bytes = own.map(|frame| frame.frame.bytes().len()).sum();
        CutEvent {
            log_time_us,
            heard_at,
            segments,
            own_bytes,
        }
    }
}

impl Segment {
    pub(super) fn count(&self) -> u64 {
        self.last_lsn - self.first_lsn + 1
    }
}

#[derive(Default)]
pub(super) struct CutQueue {
    state: Mutex<Queue>,
}

#[derive(Default)]
struct Queue {
    cuts: VecDeque<Arc<CutEvent>>,
    own_bytes: usize,
    lagged: bool,
    waker: Option<Waker>,
}

impl CutQueue {
    pub(super) fn push(&self, cut: &Arc<CutEvent>) {
        let mut queue = self.state.lock();
        if !queue.lagged {
            queue.own_bytes += cut.own_bytes;
            queue.cuts.push_back(cut.clone());
        }
        if queue.cuts.len() > CUTS_MAX || queue.own_bytes > OWN_BYTES_MAX {
            queue.lag();
        }
        queue.wake();
    }

    /// Makes the follower join again, because cuts are missing here.
    pub(super) fn lag(&self) {
        let mut queue = self.state.lock();
        queue.lag();
        queue.wake();
    }

    pub(super) fn has_lagged(&self) -> bool {
        self.state.lock().lagged
    }

    /// Empties the queue for a new start. The caller must hold the hub's lock, so that no cut is missed.
    pub(super) fn reset(&self) {
        let waker = self.state.lock().waker.take();
        *self.state.lock() = Queue {
            waker,
            ..Queue::default()
        };
    }

    /// Returns all waiting cuts. If there are none, the next cut or a lag wakes `cx`.
    pub(super) fn take(&self, cx: &Context<'_>) -> VecDeque<Arc<CutEvent>> {
        let mut queue = self.state.lock();
        queue.own_bytes = 0;
        if queue.cuts.is_empty() {
            queue.waker = Some(cx.waker().clone());
        }
        std::mem::take(&mut queue.cuts)
    }
}

impl Queue {
    fn lag(&mut self) {
        self.lagged = true;
        self.own_bytes = 0;
        self.cuts.clear();
    }

    fn wake(&mut self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }
}
