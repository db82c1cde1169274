//! This node's records that are appended but not folded, in the order of their lane and its successors (FOLD-T2).
use super::requests::OpId;
use crate::plan::PlanId;
use dfs_wire::{Refusal, v1};
use std::collections::VecDeque;

/// The maximum number of such records. This is enough for two seconds of full load.
pub(crate) const IN_FLIGHT_MAX: usize = 16_384;
/// How long the records of a former term are kept after its end.
const FORMER_MAX_US: u64 = 1_000_000;

/// A lane with its successors, in the machinery's numbering.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Lane(pub(crate) u64);

/// The answer after the record has taken effect.
#[derive(Clone, Debug)]
pub(crate) enum PendingAnswer {
    Done(v1::Done),
    Refusal(Refusal),
    Session(u64),
    /// The request is planned again.
    Again,
    /// The same after all other requests, because it may need many such records (FOLD-Q2).
    Prepared,
}

#[derive(Debug)]
pub(crate) struct InFlight {
    /// The number of the record among all records of the lane.
    pub(crate) nth: u64,
    pub(crate) ticket: PlanId,
    pub(crate) op: OpId,
    pub(crate) pending_answer: PendingAnswer,
    pub(crate) since_us: u64,
}

#[derive(Default)]
pub(crate) struct Records {
    /// The records of the current term.
    in_flight: VecDeque<InFlight>,
    former: Option<Former>,
    last_ticket: u64,
    folded_ticket: u64,
    /// True if the window is full, or if a request must not be passed. Planning continues after something was folded.
    pub(crate) is_held: bool,
}

/// The records of a former term. Their requests are answered when they are folded.
struct Former {
    lane: Lane,
    in_flight: VecDeque<InFlight>,
    since_us: u64,
}

impl Records {
    pub(crate) fn in_flight(&self) -> usize {
        self.in_flight.len()
    }

    /// Returns the oldest record of the term.
    pub(crate) fn first(&self) -> Option<&InFlight> {
        self.in_flight.front()
    }

    fn of(&self, ticket: PlanId) -> Option<&InFlight> {
        let place = self.in_flight.binary_search_by_key(&ticket, |it| it.ticket);
        self.in_flight.get(place.ok()?)
    }

    /// Returns the request whose plan this is, while it is in flight.
    pub(crate) fn op_of(&self, ticket: PlanId) -> Option<OpId> {
        self.of(ticket).map(|it| it.op)
    }

    /// Returns the number of the record of a plan that the overlay has.
    pub(crate) fn nth_of(&self, ticket: PlanId) -> u64 {
        self.of(ticket)
            .expect("FOLD-P1: the overlay has only plans in flight")
            .nth
    }

    /// Returns the newest plan whose record was appended.
    pub(crate) fn last_ticket(&self) -> u64 {
        self.last_ticket
    }

    pub(crate) fn folded_ticket(&self) -> u64 {
        self.folded_ticket
    }

    pub(crate) fn next_ticket(&mut self) -> PlanId {
        self.last_ticket += 1;
        PlanId(self.last_ticket)
    }

    pub(crate) fn appended(&mut self, record: InFlight) {
        self.in_flight.push_back(record);
    }

    /// Removes the oldest record below `end` in the lane, and returns it. `current` is the lane of the term.
    pub(crate) fn land(&mut self, current: Option<Lane>, lane: Lane, end: u64) -> Option<InFlight> {
        let in_flight = match &mut self.former {
            _ if current == Some(lane) => &mut self.in_flight,
            Some(former) if former.lane == lane => &mut former.in_flight,
            _ => return None,
        };
        let landed = in_flight.pop_front_if(|first| first.nth < end)?;
        self.folded_ticket = self.folded_ticket.max(landed.ticket.0);
        self.is_held = false;
        Some(landed)
    }

    /// Notes that the term and its lane have ended.
    pub(crate) fn leave(&mut self, lane: Lane, now_us: u64) {
        self.former = Some(Former {
            lane,
            in_flight: std::mem::take(&mut self.in_flight),
            since_us: now_us,
        });
        (self.is_held, self.folded_ticket) = (false, self.last_ticket);
    }

    pub(crate) fn is_former_old(&self, now_us: u64) -> bool {
        let former = self.former.as_ref();
        former.is_some_and(|former| now_us - former.since_us > FORMER_MAX_US)
    }

    /// Gives up the former term, because nothing more will be learned about it. Returns its lane, and the records
    /// that were in flight there.
    pub(crate) fn give_up_former(&mut self) -> Option<(Lane, VecDeque<InFlight>)> {
        let former = self.former.take();
        former.map(|former| (former.lane, former.in_flight))
    }
}
