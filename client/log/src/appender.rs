//! The writing end of a lane. It takes drafts and returns tickets, which are answered when the record is cut.
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use dfs_wire::limits::{FRAME_GUARDS_BYTES_MAX, FRAME_TAGS_MAX, RECORD_BYTES_MAX};
use dfs_wire::{Code, Refusal};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::outcome::{Outcome, Wait};
use crate::shared_log::{Committed, Draft};

/// Uncut bytes of one lane: what 25 MB/s write in a third of a second. Further callers wait.
const WINDOW_BYTES: usize = 8 << 20;
/// The cost of a record in addition to its bytes, so that the number of empty records is bounded too.
const RECORD_COST_BYTES: usize = 64;

/// The place of a frame in the log, or the reason why it will never have one.
pub(crate) type FrameOutcome = Outcome<Result<FramePlace, Refusal>>;

/// The place of a whole frame in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FramePlace {
    pub(crate) first_lsn: u64,
    pub(crate) log_time_us: u64,
    pub(crate) cut_seq: u64,
}

/// The part of an appender that depends on the kind of log.
pub(crate) trait LaneWriter: Send + Sync {
    fn trail(&self) -> &Trail;
    /// Appends a checked draft. `cost` bytes of the window are reserved for it until it is cut.
    /// `beside` is as in [`Appender::try_append_beside`].
    fn push(&self, draft: Draft, beside: Option<u64>) -> Result<Ticket, Refusal>;
    fn in_flight(&self) -> InFlight;
    fn units_with_space(&self) -> UnitsWithSpace;
    /// The last appender was dropped. Records that are not cut yet are still completed.
    fn close(&self);
}

/// Limits the bytes that may be in flight. A cut gives the space of many records back at once.
#[derive(Clone)]
pub(crate) struct Window(Arc<Semaphore>);

impl Window {
    pub(crate) fn new() -> Window {
        Window(Arc::new(Semaphore::new(WINDOW_BYTES)))
    }

    pub(crate) fn give_back(&self, bytes: usize) {
        self.0.add_permits(bytes);
    }

    /// Wakes everybody who waits for space, because the lane has ended. The next push returns the reason.
    pub(crate) fn close(&self) {
        self.0.close();
    }
}

/// The space that a record takes in the window.
pub(crate) fn cost(record: &bytes::Bytes) -> usize {
    record.len() + RECORD_COST_BYTES
}

/// The records of a lane that are not cut yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct InFlight {
    pub records: u64,
    pub bytes: u64,
}

/// Counts the units of a stripe that accept ordinary frames (LOG-U8, FOLD-P0).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnitsWithSpace {
    pub units: u32,
    /// Full units. If there is any, units that are away count as well.
    pub full: u32,
    pub write_quorum: u32,
}

impl UnitsWithSpace {
    /// If false, the caller answers NoSpace and appends nothing (FOLD-P0).
    pub fn is_enough(&self) -> bool {
        self.units - self.full >= self.write_quorum
    }
}

/// The records of an appender, which lie in one lane after the other. It stays usable after the appender is dropped.
#[derive(Clone)]
pub struct Trail(Arc<Mutex<Vec<Section>>>);

/// The part of a trail that lies in one lane.
#[derive(Clone, Copy)]
struct Section {
    lane: u64,
    /// The number of records in the lanes before this one.
    before: u64,
}

impl Trail {
    pub(crate) fn new(lane: u64) -> Trail {
        Trail(Arc::new(Mutex::new(vec![Section { lane, before: 0 }])))
    }

    /// Notes that the last lane was sealed at this length and `lane` continues it.
    pub(crate) fn continue_in(&self, final_length: u64, lane: u64) {
        let mut sections = self.0.lock();
        let before = sections.last().map_or(0, |last| last.before) + final_length;
        // A lane moves only after units were lost, so there are few sections.
        sections.push(Section { lane, before });
    }

    /// Returns the number of the record at (lane, idx), counted over the whole trail; `None` if another appender
    /// wrote it.
    pub fn nth(&self, lane: u64, idx: u64) -> Option<u64> {
        let sections = self.0.lock();
        let section = sections.iter().rev().find(|section| section.lane == lane)?;
        Some(section.before + idx)
    }

    pub fn has(&self, lane: u64) -> bool {
        self.nth(lane, 0).is_some()
    }

    pub(crate) fn last(&self) -> u64 {
        self.0.lock().last().map_or(0, |section| section.lane)
    }
}

/// The writing end of a lane and its successors. Records get their places in the order of the calls.
pub struct Appender {
    writer: Arc<dyn LaneWriter>,
    window: Window,
}

impl Appender {
    pub(crate) fn new(writer: Arc<dyn LaneWriter>, window: Window) -> Appender {
        Appender { writer, window }
    }

    /// Appends a record. Waits only for space in the window, in the order of the callers. If the future is dropped
    /// while it waits, nothing is appended.
    pub async fn append(&self, draft: Draft) -> Result<Ticket, Refusal> {
        check(&draft)?;
        let permit = self.window.0.acquire_many(cost(&draft.record) as u32).await;
        let Ok(permit) = permit else {
            return self.writer.push(draft, None);
        };
        let ticket = self.writer.push(draft, None)?;
        permit.forget();
        Ok(ticket)
    }

    /// Like `append`, but returns the draft instead of waiting.
    pub fn try_append(&self, draft: Draft) -> Result<Result<Ticket, Draft>, Refusal> {
        self.try_append_beside(draft, None)
    }

    /// Like `try_append`, but the record must share a frame with the record whose [`Ticket::nth`] is `beside` (LOG-A7).
    ///
    /// # Errors
    /// CONFLICT: that frame is frozen, or cannot take the draft. Nothing is appended.
    pub fn try_append_beside(
        &self,
        draft: Draft,
        beside: Option<u64>,
    ) -> Result<Result<Ticket, Draft>, Refusal> {
        check(&draft)?;
        let Ok(permit) = self.window.0.try_acquire_many(cost(&draft.record) as u32) else {
            let ended = self.window.0.is_closed();
            return if ended {
                self.writer.push(draft, beside).map(Ok)
            } else {
                Ok(Err(draft))
            };
        };
        let ticket = self.writer.push(draft, beside)?;
        permit.forget();
        Ok(Ok(ticket))
    }

    /// Returns the lane that is written to now. It may be replaced by a successor (LOG-A4).
    pub fn lane(&self) -> u64 {
        self.writer.trail().last()
    }

    /// Returns the lanes of this appender, including later successors.
    pub fn trail(&self) -> &Trail {
        self.writer.trail()
    }

    pub fn in_flight(&self) -> InFlight {
        self.writer.in_flight()
    }

    pub fn units_with_space(&self) -> UnitsWithSpace {
        self.writer.units_with_space()
    }
}

impl Drop for Appender {
    fn drop(&mut self) {
        self.writer.close();
    }
}

fn check(draft: &Draft) -> Result<(), Refusal> {
    let why = if draft.record.len() > RECORD_BYTES_MAX {
        format!(
            "{} bytes, and a record has at most {RECORD_BYTES_MAX}",
            draft.record.len()
        )
    } else if draft.tags.len() > FRAME_TAGS_MAX {
        format!(
            "{} tags, and a frame has at most {FRAME_TAGS_MAX}",
            draft.tags.len()
        )
    } else if draft.guards.len() > FRAME_GUARDS_BYTES_MAX {
        format!(
            "{} bytes of guards, at most {FRAME_GUARDS_BYTES_MAX}",
            draft.guards.len()
        )
    } else {
        return Ok(());
    };
    Err(Refusal::new(Code::Invalid, "record", why))
}

/// A record in flight. Only the cut stream answers it (LOG-A6). Dropping the ticket does not cancel the record.
pub struct Ticket {
    wait: Wait<Result<FramePlace, Refusal>>,
    nth: u64,
    offset: u64,
}

impl Ticket {
    pub(crate) fn new(outcome: &Arc<FrameOutcome>, nth: u64, offset: u64) -> Ticket {
        Ticket {
            wait: outcome.wait(),
            nth,
            offset,
        }
    }

    /// Returns how many records its appender took before this one. [`Trail::nth`] returns the same number for a place
    /// in the log.
    pub fn nth(&self) -> u64 {
        self.nth
    }

    /// Waits until the record is cut. If a refusal has `not_done`, the record will never be in the log; otherwise it
    /// still may be.
    pub async fn committed(self) -> Result<Committed, Refusal> {
        self.await
    }
}

impl Future for Ticket {
    type Output = Result<Committed, Refusal>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let offset = self.offset;
        let place = Pin::new(&mut self.wait).poll(cx);
        place.map(|place| {
            place.map(
                |FramePlace {
                     first_lsn,
                     log_time_us,
                     cut_seq,
                 }| Committed {
                    lsn: first_lsn + offset,
                    log_time_us,
                    cut_seq,
                },
            )
        })
    }
}
