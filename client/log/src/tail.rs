//! The growing end of a lane. It decides which records share a frame, and when the bytes of the frame are frozen.
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use dfs_rpc::trace::{FRAME_REQUESTS_MAX, TraceContext};
use dfs_wire::frame::{Frame, FrameDraft, Order};
use dfs_wire::limits::{FRAME_BODY_BYTES, FRAME_RECORDS_MAX};
use dfs_wire::{Code, Refusal, v1};

use crate::appender::{FrameOutcome, Ticket, cost};
use crate::outcome::Outcome;
use crate::shared_log::Draft;

/// The length prefix of a record in a frame's body.
const RECORD_PREFIX_BYTES: usize = 4;

/// A frame whose bytes never change again (LOG-A2), and the result that its callers wait for.
#[derive(Clone)]
pub(crate) struct Frozen {
    pub(crate) frame: Frame,
    pub(crate) outcome: Arc<FrameOutcome>,
    /// The space that the frame takes in the window.
    pub(crate) cost: usize,
    /// The sampled requests that caused its records, at most [`FRAME_REQUESTS_MAX`].
    pub(crate) traces: Vec<TraceContext>,
}

impl Frozen {
    /// Returns the trace of the frame if any of its requests is sampled.
    pub(crate) fn trace(&self) -> Option<v1::FrameTrace> {
        let header = &self.frame.header;
        (!self.traces.is_empty()).then(|| v1::FrameTrace {
            lane: header.lane,
            end_idx: self.frame.end_idx(),
            requests: self.traces.iter().map(|trace| trace.to_wire()).collect(),
            others: header.count - self.traces.len() as u32,
        })
    }
}

pub(crate) struct Tail {
    lane: u64,
    /// The number of records that the appender put into earlier lanes.
    before: u64,
    /// The idx after the last frozen record.
    end_idx: u64,
    chain: u128,
    open: Option<Open>,
    /// The number of frozen frames for each (shard, term). There is one entry for each term that this lane has
    /// served.
    orders: BTreeMap<(u64, u64), u64>,
}

struct Open {
    draft: FrameDraft,
    order: Option<(u64, u64)>,
    body_bytes: usize,
    cost: usize,
    outcome: Arc<FrameOutcome>,
    traces: Vec<TraceContext>,
}

impl Tail {
    pub(crate) fn new(lane: u64, chain: u128) -> Tail {
        Tail {
            lane,
            before: 0,
            end_idx: 0,
            chain,
            open: None,
            orders: BTreeMap::new(),
        }
    }

    pub(crate) fn lane(&self) -> u64 {
        self.lane
    }

    /// Returns the idx after the last frozen record.
    pub(crate) fn end_idx(&self) -> u64 {
        self.end_idx
    }

    /// Returns the idx after the last record that was added.
    pub(crate) fn pushed_idx(&self) -> u64 {
        self.end_idx + self.open_cost().0
    }

    pub(crate) fn has_open(&self) -> bool {
        self.open.is_some()
    }

    /// LOG-A7: refuses if the next push would not put the draft into the frame of the record with this number.
    pub(crate) fn check_beside(&self, draft: &Draft, beside: Option<u64>) -> Result<(), Refusal> {
        let Some(nth) = beside else {
            return Ok(());
        };
        let open_records = self.before + self.end_idx..self.before + self.pushed_idx();
        if open_records.contains(&nth) && self.open.as_ref().is_some_and(|it| it.takes(draft)) {
            return Ok(());
        }
        let why = "the frame of the earlier record cannot take it";
        Err(Refusal::new(Code::Conflict, "record", why))
    }

    /// Adds the draft at the end. Frames that cannot take it are frozen first.
    pub(crate) fn push(&mut self, draft: Draft, frozen: &mut Vec<Frozen>) -> Ticket {
        if self.open.as_ref().is_some_and(|open| !open.takes(&draft)) {
            frozen.extend(self.freeze());
        }
        let Draft {
            tags,
            guards,
            order,
            record,
            privileged,
            trace,
        } = draft;
        let open = self.open.get_or_insert_with(|| Open {
            draft: FrameDraft {
                tags,
                guards,
                order: None,
                privileged,
                records: Vec::new(),
            },
            order,
            body_bytes: 0,
            cost: 0,
            outcome: Outcome::new(),
            traces: Vec::new(),
        });
        if open.traces.len() < FRAME_REQUESTS_MAX {
            open.traces.extend(trace);
        }
        let offset = open.draft.records.len() as u64;
        let nth = self.before + self.end_idx + offset;
        let ticket = Ticket::new(&open.outcome, nth, offset);
        open.add(record);
        if open.is_full() {
            frozen.extend(self.freeze());
        }
        ticket
    }

    /// Freezes the open frame, even if it is small.
    pub(crate) fn freeze(&mut self) -> Option<Frozen> {
        let mut open = self.open.take()?;
        open.draft.order = open.order.map(|(shard, term)| {
            let n = self.orders.entry((shard, term)).or_insert(0);
            *n += 1;
            Order { shard, term, n: *n }
        });
        let frame = open.draft.freeze(self.lane, self.end_idx, self.chain);
        self.end_idx = frame.end_idx();
        self.chain = frame.chain_after();
        Some(Frozen {
            frame,
            outcome: open.outcome,
            cost: open.cost,
            traces: open.traces,
        })
    }

    /// Ends the lane at `final_length` (LOG-A4). The open frame and the counts of frames move to the next lane.
    pub(crate) fn hand_over(&mut self, final_length: u64) -> Tail {
        let (before, open) = (self.before + final_length, self.open.take());
        self.end_idx = final_length;
        let orders = std::mem::take(&mut self.orders);
        Tail {
            lane: 0,
            before,
            end_idx: 0,
            chain: 0,
            open,
            orders,
        }
    }

    /// Sets the lane in which the records that were handed over continue.
    pub(crate) fn begin(&mut self, lane: u64, chain: u128) {
        assert_eq!((self.lane, self.end_idx), (0, 0), "a lane begins empty");
        (self.lane, self.chain) = (lane, chain);
    }

    /// Gives a frame of the previous lane the next place in this one. Its records stay the same.
    pub(crate) fn take_over(&mut self, frozen: &Frozen) -> Frozen {
        let frame = frozen.frame.moved(self.lane, self.end_idx, self.chain);
        self.end_idx = frame.end_idx();
        self.chain = frame.chain_after();
        Frozen {
            frame,
            ..frozen.clone()
        }
    }

    /// Returns the number of records in the open frame, and their cost.
    pub(crate) fn open_cost(&self) -> (u64, u64) {
        let open = self.open.as_ref();
        open.map_or((0, 0), |open| {
            (open.draft.records.len() as u64, open.cost as u64)
        })
    }

    /// Drops the open frame, which will never be sent. Returns the result that its callers wait for.
    pub(crate) fn abandon(&mut self) -> Option<Arc<FrameOutcome>> {
        self.open.take().map(|open| open.outcome)
    }
}

impl Open {
    /// Only records with equal guards and tags share a frame (LOG-A5).
    fn takes(&self, draft: &Draft) -> bool {
        let bytes = self.body_bytes + draft.record.len() + RECORD_PREFIX_BYTES;
        bytes <= FRAME_BODY_BYTES
            && self.draft.privileged == draft.privileged
            && self.order == draft.order
            && self.draft.guards == draft.guards
            && self.draft.tags == draft.tags
    }

    fn add(&mut self, record: Bytes) {
        self.body_bytes += record.len() + RECORD_PREFIX_BYTES;
        self.cost += cost(&record);
        self.draft.records.push(record);
    }

    fn is_full(&self) -> bool {
        self.draft.records.len() >= FRAME_RECORDS_MAX || self.body_bytes >= FRAME_BODY_BYTES
    }
}
