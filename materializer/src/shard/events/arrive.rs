//! A request arrives. It is admitted, joined to the same request in flight, or sent to another node (FOLD-S3, P4).
use crate::control::Duty;
use crate::failure::{Failure, stopped};
use crate::permit;
use crate::shard::node_role::NodeRole;
use crate::shard::requests::{Answered, Arrival, OpId, Work, too_late};
use crate::shard::slots::Slot;
use crate::shard::{Action, Shard, Step};
use crate::state;
use bytes::Bytes;
use dfs_rpc::caller::Caller;
use dfs_wire::format::ONE_COMMIT;
use dfs_wire::limits::SESSION_SLOTS;
use dfs_wire::{CONTROL_SHARD, Code, Refusal, v1};

impl<A> Shard<A> {
    pub(crate) fn admit(&mut self, arrival: Arrival<A>) -> Result<(), Failure> {
        let away = match &self.node_role {
            _ if !self.has_control() && arrival.work.is_for_control() => self.moved_to_control()?,
            _ if self.log.is_unreadable => self.away(),
            _ if self.is_stopping => stopped(),
            NodeRole::Primary(_) if self.is_in_doubt() => self.doubted_why(),
            NodeRole::Candidate(_) => {
                let why = "this materializer is about to become its primary";
                Refusal::new(Code::Unavailable, self.name(), why)
            }
            NodeRole::Replica => self.moved(),
            NodeRole::Primary(_) if self.leads_other_shard() => return self.admit_routed(arrival),
            NodeRole::Primary(primary) => match &arrival.work {
                Work::Mutate {
                    slot: Some(slot), ..
                } => match slot.newcomer {
                    _ if slot.shard != self.own.shard => self.moved(),
                    Some(_) if slot.term > self.folded.stamp.lsn => {
                        self.early.push(arrival);
                        return Ok(());
                    }
                    Some(newcomer) if slot.term >= primary.term => {
                        return self.admit_newcomer(arrival, newcomer);
                    }
                    None if slot.term == primary.term => {
                        let slot = *slot;
                        return self.admit_to_slot(arrival, slot, false);
                    }
                    _ => self.moved(), // FOLD-S3: another term has routed it
                },
                Work::Control(Duty::Tick) => {
                    self.requests.submit_tick(arrival);
                    return Ok(());
                }
                _ => {
                    self.enqueue(arrival);
                    return Ok(());
                }
            },
        };
        self.tell(arrival, Err(away));
        Ok(())
    }

    /// FOLD-S3: a request names the LSN that it was routed by. Only a node that has folded this LSN knows whose term
    /// it was.
    pub(super) fn admit_early(&mut self) -> Result<(), Failure> {
        let now_us = self.clocks.now_us;
        for arrival in std::mem::take(&mut self.early) {
            let waiter = arrival.waiter.as_ref();
            match waiter.is_some_and(|waiter| waiter.deadline_us > now_us) {
                true => self.admit(arrival)?,
                false => self.tell(arrival, Err(too_late(false))),
            }
        }
        Ok(())
    }

    /// FOLD-S1: finds the session of a new client by its nonce. If there is none, the client's first change opens
    /// one.
    fn admit_newcomer(
        &mut self,
        mut arrival: Arrival<A>,
        newcomer: v1::Newcomer,
    ) -> Result<(), Failure> {
        // FOLD-X6: below format 4, the results of its requests would be forgotten with its session. The client knows
        // that format 4 is announced, so the record that switches it on is near.
        if state::format(&self.folded)? < ONE_COMMIT {
            let why = "the record that allows a change to open it is not folded yet";
            let early = Refusal::new(Code::NotYet, "the session", why);
            self.tell(arrival, Err(early));
            return Ok(());
        }
        if newcomer.since_lsn < state::forgotten_lsn(&self.folded)? {
            let why = "its first change may have been made more than an hour ago";
            let gone = Refusal::new(Code::SessionGone, "the session", why);
            self.tell(arrival, Err(gone));
            return Ok(());
        }
        let nonce = newcomer.client_nonce();
        let open = state::session_of_nonce(&self.folded, &nonce)?;
        let Work::Mutate {
            slot: Some(slot), ..
        } = &mut arrival.work
        else {
            return Ok(());
        };
        let session = match open {
            Some(_) => open,
            None => self.new_session(&nonce, slot.term)?,
        };
        let Some(session) = session else {
            let moved = self.moved();
            self.tell(arrival, Err(moved));
            return Ok(());
        };
        slot.session = session;
        let slot = *slot;
        self.admit_to_slot(arrival, slot, open.is_none())
    }

    /// Returns the session for a client that has none in CONTROL.
    fn new_session(&mut self, nonce: &Bytes, routed_lsn: u64) -> Result<Option<u64>, Failure> {
        let NodeRole::Primary(primary) = &mut self.node_role else {
            return Ok(None);
        };
        // A record in flight may open it. With a second session, a retry would not find the slot of its change.
        let opening = state::session_of_nonce(&primary.overlay.over(&self.folded), nonce)?;
        let session = || opening.unwrap_or_else(|| primary.ids.allocate());
        Ok(self
            .newcomers
            .session(nonce, routed_lsn, self.clocks.now_us, session))
    }

    pub(super) fn admit_to_slot(
        &mut self,
        arrival: Arrival<A>,
        slot: v1::SlotUse,
        is_new: bool,
    ) -> Result<(), Failure> {
        let v1::SlotUse {
            session,
            slot: at,
            seq,
            attempt,
            ..
        } = slot;
        if at >= SESSION_SLOTS {
            let why = "a session has 64 slots, from 0";
            let beyond = Refusal::new(Code::Invalid, format!("slot {at}"), why);
            self.tell(arrival, Err(beyond));
            return Ok(());
        }
        if !is_new && let Some(refusal) = self.refuse_stranger(&arrival.caller, session)? {
            let id = self.requests.add(arrival);
            self.refuse_later(id, refusal);
            return Ok(());
        }
        let is_open = is_new || self.control.leases.keep(session, self.now());
        let folded = match is_open && self.slots.has_earlier(session, at, seq) {
            true => None,
            false => state::slot(&self.folded, session, self.own.shard, at)?,
        };
        let folded_seq = folded.as_ref().map(|folded| folded.seq);
        if !is_open && folded_seq != Some(seq) {
            let refusal = self.refusal_after_session(slot, folded_seq)?;
            let id = self.requests.add(arrival);
            self.refuse_later(id, refusal);
            return Ok(());
        }
        let answered = match self.slots.look(session, at, seq, attempt, folded_seq) {
            Slot::New => {
                let id = self.enqueue(arrival);
                self.slots.seen(session, at, seq, attempt, id);
                return Ok(());
            }
            Slot::Attach(id) => {
                self.requests.attach(id, arrival.waiter);
                self.slots.seen(session, at, seq, attempt, id);
                return Ok(());
            }
            Slot::Done => folded.map_or_else(|| Err(repeated()), stored),
            Slot::Repeated => Err(repeated()),
            // FOLD-N6: the primary of another shard would still plan an earlier attempt, unless a record ends it.
            Slot::Behind
                if self.division.is_some() && folded_seq < Some(seq) && arrival.work.is_empty() =>
            {
                let id = self.enqueue(arrival);
                self.slots.note_busy(session, id);
                return Ok(());
            }
            Slot::Behind => Err(behind(at, seq)),
        };
        self.tell(arrival, answered);
        Ok(())
    }

    /// FOLD-S1: refuses a change whose session is not open. A retry learns if its earlier attempts had no effect.
    fn refusal_after_session(
        &self,
        slot: v1::SlotUse,
        folded_seq: Option<u64>,
    ) -> Result<Refusal, Failure> {
        let session = slot.session;
        let gone = session_gone(session);
        if slot.attempt <= 1 || slot.newcomer.is_some() || folded_seq > Some(slot.seq) {
            return Ok(gone);
        }
        // Other primaries still take its changes.
        if state::session(&self.folded, session)?.is_some() {
            return Ok(Refusal::new(
                Code::NotYet,
                format!("session {session}"),
                "it is about to end",
            ));
        }
        Ok(match state::has_results(&self.folded, session)? {
            true => gone.because(v1::StateCause::NotMade),
            false => gone,
        })
    }

    /// FOLD-M6: returns the refusal for a user to whom the session does not belong.
    pub(super) fn refuse_stranger(
        &self,
        caller: &Caller,
        session: u64,
    ) -> Result<Option<Refusal>, Failure> {
        let Some(verified) = caller.signed_in().confined() else {
            return Ok(None);
        };
        Ok(match state::session_user(&self.folded, session)? {
            Some(uid) if uid == verified.user.uid => None,
            None if !self.control.leases.has(session) => Some(session_gone(session)),
            _ => Some(permit::foreign_session(&verified.user, session)),
        })
    }

    /// Adds the request to the queue.
    fn enqueue(&mut self, arrival: Arrival<A>) -> OpId {
        let trace = arrival.waiter.as_ref().and_then(|waiter| waiter.trace);
        let id = self.requests.submit(arrival);
        if let Some(trace) = trace {
            self.act(Action::Trace(id, Step::Queued(trace)));
        }
        id
    }

    /// Submits work that the shard itself requests.
    pub(super) fn submit(&mut self, work: Work) {
        let arrival = Arrival {
            work,
            caller: Caller::own().clone(),
            waiter: None,
        };
        match &arrival.work {
            Work::Control(Duty::Tick) => self.requests.submit_tick(arrival),
            _ => _ = self.requests.submit(arrival),
        }
    }

    pub(super) fn tell(&mut self, arrival: Arrival<A>, answered: Result<Answered, Refusal>) {
        if let Some(waiter) = arrival.waiter {
            self.act(Action::Answer(waiter.requester, answered));
        }
    }

    fn doubted_why(&self) -> Refusal {
        let doubt = self.doubt_now();
        doubt.map_or_else(stopped, |doubt| doubt.why)
    }

    /// Names a materializer that can serve. The term that is folded here may have ended long ago.
    fn elsewhere(&self) -> Option<Refusal> {
        let shard = &self.own.shard;
        let members = self.external.members.members.iter();
        let mut others = members.filter(|it| it.node_id != self.own.owner.node_id);
        let ready = others.find(|it| !it.gone && !it.removed && it.ready_for.contains(shard))?;
        let why = "this materializer has not caught up with the log, but another one has";
        let moved = Refusal::new(Code::Moved, self.name(), why);
        Some(moved.primary(ready.address.clone()))
    }

    /// Returns the refusal while the log cannot be read. It names a materializer that can serve, or the lost range if
    /// there is none.
    fn away(&self) -> Refusal {
        self.elsewhere().unwrap_or_else(|| self.lost_or_moved())
    }

    fn lost_or_moved(&self) -> Refusal {
        let moved = self.moved();
        let owner = self.term.map(|term| term.owner.node_id);
        let is_gone = |node: u64| {
            let mut all = self.external.members.members.iter();
            all.any(|member| member.node_id == node && member.gone)
        };
        match &self.external.stuck {
            Some(lost) if moved.code() != Code::Moved || owner.is_some_and(is_gone) => lost.clone(),
            _ => moved,
        }
    }

    /// Returns a refusal which says that another node can answer, or that this node can answer a little later.
    pub(super) fn moved(&self) -> Refusal {
        match self.term {
            Some(term) if self.is_primary() || term.owner.node_id != self.own.owner.node_id => {
                let why = "another materializer is its primary, or a new term has begun";
                Refusal::new(Code::Moved, self.name(), why)
                    .primary(self.address_of(term.owner.node_id))
                    .at(self.folded.stamp.lsn)
            }
            _ => match &self.external.stuck {
                Some(stuck) => self.elsewhere().unwrap_or_else(|| stuck.clone()),
                None => Refusal::new(Code::Unavailable, self.name(), "it has no primary yet"),
            },
        }
    }

    /// FOLD-L4: returns a refusal that names the primary of the shard with CONTROL.
    fn moved_to_control(&self) -> Result<Refusal, Failure> {
        let term = state::term(&self.folded, CONTROL_SHARD)?;
        let primary = term.map_or_else(String::new, |term| self.address_of(term.owner.node_id));
        let why = format!("only the primary of shard {CONTROL_SHARD} answers this request");
        let moved = Refusal::new(Code::Moved, self.name(), why);
        Ok(moved.primary(primary).at(self.folded.stamp.lsn))
    }

    /// Returns the address of a node, or an empty text if the node has not registered one.
    pub(super) fn address_of(&self, node_id: u64) -> String {
        let member = self.external.members.get(node_id);
        member.map_or_else(String::new, |member| member.address.clone())
    }
}

/// Returns the result in the slot. Every retry gets this result.
pub(super) fn stored(slot: state::Slot) -> Result<Answered, Refusal> {
    match slot.result.outcome {
        Some(v1::slot_result::Outcome::Done(done)) => Ok(Answered {
            lsn: slot.lsn,
            log_time_us: slot.log_time_us,
            body: v1::answer::Body::Done(done),
        }),
        Some(v1::slot_result::Outcome::Refusal(refusal)) => {
            Err(Refusal::from(refusal).at(slot.lsn))
        }
        None => Err(repeated()),
    }
}

/// FOLD-S3: refuses a duplicate of a request that was already answered. If the client still waits, its next attempt
/// gets the result.
fn repeated() -> Refusal {
    Refusal::new(
        Code::TimedOut,
        "request",
        "this attempt has already been answered",
    )
    .advice("Repeat the request with the next attempt number")
}

pub(super) fn behind(slot: u32, seq: u64) -> Refusal {
    let why = "a later request in this slot has already arrived";
    Refusal::new(Code::Invalid, format!("slot {slot}, request {seq}"), why)
}

pub(crate) fn session_gone(session: u64) -> Refusal {
    Refusal::new(
        Code::SessionGone,
        format!("session {session}"),
        "it is not open",
    )
}
