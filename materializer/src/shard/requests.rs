//! The requests of the shard, from arrival to answer. Each has one entry. The others are in a queue, or wait for a
//! record.
use crate::control::Duty;
use crate::plan::moves::Move;
use crate::plan::pins::PinDuty;
use crate::plan::reap::Reaping;
use crate::plan::slices::MapOf;
use crate::plan::{Earlier, Merged, PlanId};
use crate::view::Snapshot;
use dfs_rpc::caller::Caller;
use dfs_rpc::trace::TraceContext;
use dfs_wire::v1::answer::Body;
use dfs_wire::{Code, Refusal, v1};
use std::collections::{BTreeMap, VecDeque};

/// If this many requests are admitted but not planned, no more are accepted.
pub(crate) const QUEUE_FULL: usize = 4096;

/// A request with more fetches has a long plan. A few of these could otherwise be at the front of the queue all the time.
const FETCHES_IN_FRONT_MAX: u32 = 8;

/// Ids are assigned in the order of arrival.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct OpId(pub(crate) u64);

/// Work that somebody requests from the shard's primary, or that the primary requests itself.
#[derive(Debug)]
pub(crate) enum Work {
    Mutate {
        request: Box<v1::Mutate>,
        /// For a change that needs the past: what was read there, or why it could not be read.
        source: Option<Result<Box<Earlier>, Refusal>>,
        /// If there is no slot, the change is only planned.
        slot: Option<v1::SlotUse>,
    },
    OpenSession(v1::OpenSession),
    KeepSession(u64),
    CloseSession(u64),
    Place(v1::Place),
    ConfirmTime,
    Control(Duty),
    ReleaseContent,
    /// Removes garbage from the state.
    Reap(Reaping),
    /// Applies the policy of a pin, or carries out a schedule.
    Pin(PinDuty),
    Shards(ShardDuty),
    /// Records another map of slices or of buckets.
    Slices(MapOf, v1::SliceMap),
    /// Records that extents are in another group now.
    Move(Move),
    /// Replaces short extents of a file by the one that has their bytes now.
    Merge(Box<Merged>),
    TakeSnapshot(v1::TakeSnapshot),
    /// The session in which the snapshot was stored.
    SnapshotTaken(Box<v1::SnapshotTaken>, u64),
}

/// A record about shards that a primary requests itself.
#[derive(Clone, Debug)]
pub(crate) enum ShardDuty {
    /// Locks the shards that requests wait for.
    Lock,
    /// Unlocks all shards that have a primary of their own.
    Unlock,
    Change(v1::change_shards::Change),
    /// Gives leases for reads the states that are due.
    ReadLeases,
    Report(v1::ShardLoad),
}

impl Work {
    /// Returns the slot of a change. Changes that are only planned have none.
    pub(crate) fn slot(&self) -> Option<v1::SlotUse> {
        match self {
            Work::Mutate { slot, .. } => *slot,
            _ => None,
        }
    }

    /// Returns true for an attempt without an operation, which only ends the earlier attempts of its request.
    pub(crate) fn is_empty(&self) -> bool {
        matches!(self, Work::Mutate { request, .. } if request.op.is_none())
    }

    pub(crate) fn step(&self) -> Option<&v1::StreamStep> {
        match self {
            Work::Mutate { request, .. } => request.stream.as_deref(),
            _ => None,
        }
    }

    /// FOLD-L4: returns whether only the shard with CONTROL may do this work.
    pub(crate) fn is_for_control(&self) -> bool {
        match self {
            // The change of a new client opens its session.
            Work::Mutate { request, slot, .. } => {
                request.is_for_control() || slot.is_some_and(|slot| slot.newcomer.is_some())
            }
            Work::Control(Duty::Tick) | Work::TakeSnapshot(_) | Work::SnapshotTaken(..) => false,
            Work::OpenSession(_)
            | Work::KeepSession(_)
            | Work::CloseSession(_)
            | Work::Place(_)
            | Work::ConfirmTime
            | Work::Control(_)
            | Work::ReleaseContent
            | Work::Reap(_)
            | Work::Pin(_)
            | Work::Shards(_)
            | Work::Slices(..)
            | Work::Move(_)
            | Work::Merge(_) => true,
        }
    }
}

/// A true answer, with the LSN and the log time that it applies to.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Answered {
    pub(crate) lsn: u64,
    pub(crate) log_time_us: u64,
    pub(crate) body: Body,
}

impl Answered {
    /// Returns an answer that is true for the folded state.
    pub(crate) fn at(folded: &Snapshot, body: Body) -> Answered {
        Answered {
            lsn: folded.stamp.lsn,
            log_time_us: folded.stamp.log_time_us,
            body,
        }
    }
}

/// Identifies who waits for an answer. `A` is returned with the answer, and the rules never use it.
#[derive(Debug)]
pub(crate) struct Waiter<A> {
    pub(crate) requester: A,
    /// The time of the monotonic clock.
    pub(crate) deadline_us: u64,
    /// Set for a sampled request.
    pub(crate) trace: Option<TraceContext>,
}

/// A request that arrives.
#[derive(Debug)]
pub(crate) struct Arrival<A> {
    pub(crate) work: Work,
    pub(crate) caller: Caller,
    pub(crate) waiter: Option<Waiter<A>>,
}

pub(crate) struct Op<A> {
    pub(crate) work: Work,
    pub(crate) caller: Caller,
    pub(crate) waiters: Vec<Waiter<A>>,
    /// The record is appended. From here on, only the fold decides on the result (FOLD-G4).
    pub(crate) appended: bool,
    /// A frame with its record was void, and it is planned again.
    pub(crate) was_void: bool,
    /// Its plan has met a file with several names (FOLD-L2).
    pub(crate) needs_all_shards: bool,
    /// How often its plans have lacked entries (FOLD-D4).
    pub(crate) fetches: u32,
    /// How often it has waited for the record of a newer request (FOLD-P6).
    pub(crate) overtaken: u32,
    /// The sampled request that caused this op.
    pub(crate) trace: Option<TraceContext>,
}

/// All requests that are not answered yet.
pub(crate) struct Requests<A> {
    by_id: BTreeMap<OpId, Op<A>>,
    last: u64,
    /// No waiter has an earlier deadline.
    next_deadline_us: Option<u64>,
    /// Requests that are admitted but not planned.
    queue: VecDeque<OpId>,
    /// This request is planned before all requests in the queue.
    first: Option<OpId>,
    /// FOLD-P1: requests that wait for a plan to be folded, by this plan.
    blocked: BTreeMap<PlanId, Vec<OpId>>,
    /// FOLD-D4: requests that wait for entries, by their fetch.
    fetching: BTreeMap<u64, Vec<OpId>>,
    /// A tick in flight is enough for all that need log time to advance.
    tick: Option<OpId>,
}

/// Waiters whose time is over, and requests that nobody waits for any more.
pub(crate) struct Expired<A> {
    pub(crate) waiters: Vec<(A, Refusal)>,
    pub(crate) given_up: Vec<OpId>,
}

impl<A> Requests<A> {
    pub(crate) fn new() -> Requests<A> {
        Requests {
            by_id: BTreeMap::new(),
            last: 0,
            next_deadline_us: None,
            queue: VecDeque::new(),
            first: None,
            blocked: BTreeMap::new(),
            fetching: BTreeMap::new(),
            tick: None,
        }
    }

    pub(crate) fn add(&mut self, arrival: Arrival<A>) -> OpId {
        self.last += 1;
        let id = OpId(self.last);
        let Arrival {
            work,
            caller,
            waiter,
        } = arrival;
        let mut op = Op {
            work,
            caller,
            waiters: Vec::with_capacity(1),
            appended: false,
            was_void: false,
            needs_all_shards: false,
            fetches: 0,
            overtaken: 0,
            trace: waiter.as_ref().and_then(|waiter| waiter.trace),
        };
        self.wait_in(&mut op, waiter);
        self.by_id.insert(id, op);
        id
    }

    /// Adds a request at the end of the queue.
    pub(crate) fn submit(&mut self, arrival: Arrival<A>) -> OpId {
        let id = self.add(arrival);
        self.queue.push_back(id);
        id
    }

    /// FOLD-P4: lets a retry wait for the same request in flight.
    pub(crate) fn attach(&mut self, id: OpId, waiter: Option<Waiter<A>>) {
        if let Some(mut op) = self.by_id.remove(&id) {
            self.wait_in(&mut op, waiter);
            self.by_id.insert(id, op);
        }
    }

    /// FOLD-C1: adds a tick. If there is already one, the waiter waits for that tick.
    pub(crate) fn submit_tick(&mut self, arrival: Arrival<A>) {
        match self.tick.filter(|id| self.by_id.contains_key(id)) {
            Some(id) => self.attach(id, arrival.waiter),
            None => self.tick = Some(self.submit(arrival)),
        }
    }

    fn wait_in(&mut self, op: &mut Op<A>, waiter: Option<Waiter<A>>) {
        if let Some(waiter) = &waiter {
            let next = self.next_deadline_us.get_or_insert(waiter.deadline_us);
            *next = (*next).min(waiter.deadline_us);
        }
        op.waiters.extend(waiter);
    }

    pub(crate) fn get(&self, id: OpId) -> Option<&Op<A>> {
        self.by_id.get(&id)
    }

    pub(crate) fn get_mut(&mut self, id: OpId) -> Option<&mut Op<A>> {
        self.by_id.get_mut(&id)
    }

    pub(crate) fn remove(&mut self, id: OpId) -> Option<Op<A>> {
        self.by_id.remove(&id)
    }

    /// Returns the requests that have no record in flight.
    pub(crate) fn not_appended(&self) -> Vec<OpId> {
        let waits = self.by_id.iter().filter(|(_, op)| !op.appended);
        waits.map(|(id, _)| *id).collect()
    }

    /// Returns whether one of the requests is to open a group. Many writers that ask at the same time need only one more.
    pub(crate) fn open_a_group(&self) -> bool {
        let opens = |op: &Op<A>| matches!(op.work, Work::Control(Duty::OpenGroup(_)));
        self.by_id.values().any(opens)
    }

    pub(crate) fn queued(&self) -> usize {
        self.queue.len() + usize::from(self.first.is_some())
    }

    pub(crate) fn next(&mut self) -> Option<OpId> {
        self.first.take().or_else(|| self.queue.pop_front())
    }

    /// Lets no other request pass this one.
    pub(crate) fn put_first(&mut self, id: OpId) {
        match self.first {
            Some(_) => self.put_back(id),
            None => self.first = Some(id),
        }
    }

    /// Puts a request at the beginning of the queue.
    pub(crate) fn put_back(&mut self, id: OpId) {
        self.queue.push_front(id);
    }

    /// Puts a request whose record is folded at the end of the queue.
    pub(crate) fn queue_again(&mut self, id: OpId) {
        if let Some(op) = self.by_id.get_mut(&id) {
            (op.appended, op.overtaken, op.fetches) = (false, 0, 0);
            self.queue.push_back(id);
        }
    }

    pub(crate) fn block(&mut self, id: OpId, ticket: PlanId) {
        self.blocked.entry(ticket).or_default().push(id);
    }

    /// Returns the newest plan for which one of these requests waits.
    pub(crate) fn blocking(&self, ids: &[OpId]) -> Option<PlanId> {
        let mut newest_first = self.blocked.iter().rev();
        let found = newest_first.find(|(_, blocked)| blocked.iter().any(|id| ids.contains(id)));
        found.map(|(ticket, _)| *ticket)
    }

    /// The record of the plan is folded. Requests that waited for it are planned next, in the order of arrival. They do not
    /// pass older ones at the front of the queue, which may have waited for an earlier record of the same frame.
    pub(crate) fn unblock(&mut self, ticket: PlanId) {
        let mut waiting = self.blocked.remove(&ticket).unwrap_or_default();
        waiting.sort_unstable();
        let mut place = 0;
        for id in waiting {
            place += self.queue.range(place..).take_while(|it| **it < id).count();
            self.queue.insert(place, id);
        }
    }

    pub(crate) fn await_fetch(&mut self, id: OpId, fetch: u64) {
        self.fetching.entry(fetch).or_default().push(id);
    }

    pub(crate) fn is_fetching(&self) -> bool {
        !self.fetching.is_empty()
    }

    /// Returns the newest fetch for which such a request waits.
    pub(crate) fn fetch_of(&self, is_it: impl Fn(OpId) -> bool) -> Option<u64> {
        let mut newest_first = self.fetching.iter().rev();
        let found = newest_first.find(|(_, waiting)| waiting.iter().copied().any(&is_it));
        found.map(|(fetch, _)| *fetch)
    }

    /// The requests that waited for a fetch are planned next, or last after many fetches if none is urgent. Returns them.
    pub(crate) fn end_fetch(&mut self, fetch: u64, is_urgent: impl Fn(&OpId) -> bool) -> Vec<OpId> {
        let waiting = self.fetching.remove(&fetch).unwrap_or_default();
        // FOLD-V2: the queue may have the next step of a stream.
        match waiting.first().and_then(|id| self.get(*id)) {
            Some(op)
                if op.fetches > FETCHES_IN_FRONT_MAX
                    && op.work.step().is_none()
                    && !waiting.iter().any(is_urgent) =>
            {
                self.queue.extend(&waiting)
            }
            _ => waiting.iter().rev().for_each(|id| self.put_back(*id)),
        }
        waiting
    }

    /// If this request waits for a fetch, it is planned next instead.
    pub(crate) fn leave_fetch(&mut self, id: OpId) {
        if let Some(waiting) = self.fetching.values_mut().find(|it| it.contains(&id)) {
            waiting.retain(|other| *other != id);
            self.put_back(id);
        }
    }

    /// The term is over, so no request waits for a record any more.
    pub(crate) fn leave(&mut self) {
        self.blocked.clear();
        self.fetching.clear();
        self.tick = None;
    }

    pub(crate) fn expire(&mut self, now_us: u64) -> Option<Expired<A>> {
        if self.next_deadline_us.is_none_or(|next| now_us < next) {
            return None;
        }
        let mut expired = Expired {
            waiters: Vec::new(),
            given_up: Vec::new(),
        };
        let mut next_deadline_us = None::<u64>;
        for (id, op) in &mut self.by_id {
            let had_some = !op.waiters.is_empty();
            for waiter in op
                .waiters
                .extract_if(.., |waiter| waiter.deadline_us <= now_us)
            {
                expired
                    .waiters
                    .push((waiter.requester, too_late(op.appended)));
            }
            let next = op.waiters.iter().map(|waiter| waiter.deadline_us).min();
            next_deadline_us = [next_deadline_us, next].into_iter().flatten().min();
            if had_some && op.waiters.is_empty() && !op.appended {
                expired.given_up.push(*id);
            }
        }
        self.next_deadline_us = next_deadline_us;
        Some(expired)
    }
}

/// Returns the refusal after a deadline. Only a change that was appended may still take effect.
pub(crate) fn too_late(appended: bool) -> Refusal {
    if appended {
        Refusal::new(
            Code::TimedOut,
            "the request took too long",
            "its record was not folded by the deadline",
        )
    } else {
        Refusal::new(
            Code::Unavailable,
            "the request took too long",
            "it was still in the queue at its deadline",
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn arrival() -> Arrival<()> {
        Arrival {
            work: Work::ConfirmTime,
            caller: Caller::own().clone(),
            waiter: None,
        }
    }

    #[test]
    fn blocked_requests_continue_in_the_order_of_their_arrival() {
        let mut requests = Requests::new();
        let all = [
            requests.add(arrival()),
            requests.add(arrival()),
            requests.submit(arrival()),
        ];
        requests.block(all[1], PlanId(1));
        requests.block(all[0], PlanId(1));
        requests.unblock(PlanId(1));
        assert!(std::iter::from_fn(|| requests.next()).eq(all));
    }

    #[test]
    fn requests_keep_their_order_if_they_wait_for_different_records_of_a_frame() {
        let mut requests = Requests::new();
        let blocked = [1, 2, 1, 3, 2].map(|ticket| {
            let id = requests.add(arrival());
            requests.block(id, PlanId(ticket));
            id
        });
        let newest = requests.submit(arrival());
        (1..=3).for_each(|ticket| requests.unblock(PlanId(ticket)));
        let planned = std::iter::from_fn(|| requests.next());
        assert!(planned.eq(blocked.into_iter().chain([newest])));
    }

    #[test]
    fn a_request_with_many_fetches_lets_the_others_pass() {
        let mut requests = Requests::<()>::new();
        let (long, other) = (requests.add(arrival()), requests.submit(arrival()));
        for (fetches, is_urgent, next) in [
            (FETCHES_IN_FRONT_MAX, false, long),
            (FETCHES_IN_FRONT_MAX + 1, true, long),
            (FETCHES_IN_FRONT_MAX + 1, false, other),
        ] {
            requests.get_mut(long).unwrap().fetches = fetches;
            requests.await_fetch(long, 1);
            requests.end_fetch(1, |_| is_urgent);
            assert_eq!(requests.next(), Some(next));
        }
        assert_eq!(requests.next(), Some(long));
    }
}
