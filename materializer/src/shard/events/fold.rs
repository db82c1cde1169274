//! Frames are folded. The shard notes the changes of CONTROL, and answers the requests whose records are folded.
use crate::control::session_leases::Now;
use crate::failure::Failure;
use crate::fold::Folded;
use crate::shard::node_role::NodeRole;
use crate::shard::records::{InFlight, Lane, PendingAnswer};
use crate::shard::requests::{Answered, OpId, ShardDuty, Work};
use crate::shard::{Action, Landed, Shard, Step};
use crate::state::{self, Term};
use crate::view::Snapshot;
use dfs_wire::v1::answer::Body;
use dfs_wire::v1::mutation::Kind;
use dfs_wire::{Code, Refusal, v1};

impl<A> Shard<A> {
    /// LOG-I9, I14: a batch is committed completely and published before any request is answered.
    pub(crate) fn fold(&mut self, newest: Snapshot, frames: Vec<Landed>) -> Result<(), Failure> {
        self.folded = newest;
        for frame in frames {
            self.settle(frame)?;
        }
        self.judge_digests()?;
        self.answer_refusals();
        self.admit_early()
    }

    fn settle(&mut self, frame: Landed) -> Result<(), Failure> {
        let Landed { own, bytes, folded } = frame;
        self.snapshots.folded(bytes);
        let lane = own.map(|(lane, _)| lane);
        for (lsn, mutation) in &folded.control {
            self.observe(*lsn, folded.log_time_us, lane, mutation)?;
        }
        for (taken, _) in &folded.digests {
            if taken.shard == self.own.shard {
                self.digests.tell(taken);
            }
        }
        if let NodeRole::Candidate(candidate) = self.node_role
            && lane == Some(candidate)
        {
            // The frame was not seen as a new term: it was void, because another node came first (FOLD-T0, T1).
            self.node_role = NodeRole::Replica;
            self.act(Action::ForgetLane(candidate));
            self.stand();
        }
        let Some((lane, first)) = own else {
            return Ok(());
        };
        let end = first + (folded.last_lsn + 1 - folded.first_lsn);
        while let Some(landed) = self.records.land(self.node_role.lane(), lane, end) {
            let lsn = folded.first_lsn + (landed.nth - first);
            self.land(landed, lane, lsn, &folded);
        }
        Ok(())
    }

    /// A record of this node is folded, so the request that waits for it is answered.
    fn land(&mut self, landed: InFlight, lane: Lane, lsn: u64, folded: &Folded) {
        let InFlight {
            ticket,
            op,
            pending_answer,
            ..
        } = landed;
        if let NodeRole::Primary(primary) = &mut self.node_role
            && primary.lane == lane
        {
            primary.overlay.folded(ticket);
        }
        if let Some(trace) = self.requests.get(op).and_then(|op| op.trace) {
            self.act(Action::Trace(op, Step::Folded { trace, lsn }));
        }
        self.control.groups.landed(ticket);
        self.refusals.landed(ticket.0, lsn);
        self.requests.unblock(ticket);
        if let Some(guard) = &folded.void {
            if self.leads_other_shard() && self.node_role.lane() == Some(lane) {
                return self.plan_after_void(op);
            }
            let why = format!("the frame at LSN {lsn} is void: {guard}");
            let void = Refusal::new(Code::Void, "the change was not made", why);
            return self.finish(op, Err(void.at(lsn)));
        }
        let outcome = match pending_answer {
            // Only a primary plans requests or grants sessions. If the request is repeated, the primary finds the
            // result of this record.
            PendingAnswer::Again | PendingAnswer::Session(_) if !self.is_primary() => {
                Err(self.moved())
            }
            PendingAnswer::Again => {
                if let Some(op) = self.requests.get_mut(op) {
                    op.appended = false;
                }
                return self.requests.put_back(op);
            }
            PendingAnswer::Prepared
                if !self.leads_any_shard() || self.node_role.lane() != Some(lane) =>
            {
                Err(self.moved())
            }
            PendingAnswer::Prepared => return self.requests.queue_again(op),
            PendingAnswer::Refusal(refusal) => Err(refusal.at(lsn)),
            PendingAnswer::Session(session) => Ok(Body::Session(self.granted(session))),
            PendingAnswer::Done(done) => Ok(self.done(op, done)),
        };
        let log_time_us = folded.log_time_us;
        let outcome = outcome.map(|body| Answered {
            lsn,
            log_time_us,
            body,
        });
        self.finish(op, outcome);
    }

    /// Returns the result. A new client also learns which session it has.
    fn done(&self, id: OpId, done: v1::Done) -> Body {
        let slot = self.requests.get(id).and_then(|op| op.work.slot());
        let newcomer = slot.filter(|slot| slot.newcomer.is_some() && self.is_primary());
        match newcomer.map(|slot| self.granted(slot.session)) {
            Some(session) => Body::Begun(v1::Begun {
                done: Some(done),
                session: Some(session),
            }),
            None => Body::Done(done),
        }
    }

    /// Ends a request. All requests end here.
    pub(super) fn finish(&mut self, id: OpId, outcome: Result<Answered, Refusal>) {
        let Some(op) = self.requests.remove(id) else {
            return;
        };
        match &op.work {
            Work::Mutate {
                slot: Some(slot), ..
            } => self.slots.finished(slot.session, slot.slot, id),
            // If the end of the session took effect, the session no longer exists.
            Work::CloseSession(session) => self.control.leases.set_ending(*session, false),
            Work::Control(duty) => self.control.finished(duty),
            Work::ReleaseContent => self.release.finished(),
            Work::Shards(ShardDuty::Change(_)) => self.control.sharding.finished(),
            Work::Shards(ShardDuty::ReadLeases) => self.read_leases.finished(),
            Work::Shards(_) => self.rounds.finished(id),
            _ => {}
        }
        let mut waiters = op.waiters.into_iter();
        let last = waiters.next_back();
        for waiter in waiters {
            self.act(Action::Answer(waiter.requester, outcome.clone()));
        }
        if let Some(last) = last {
            self.act(Action::Answer(last.requester, outcome));
        }
        if op.trace.is_some() {
            self.act(Action::Trace(id, Step::Ended));
        }
    }

    /// Notes the changes of CONTROL that the shard needs.
    fn observe(
        &mut self,
        lsn: u64,
        log_time_us: u64,
        lane: Option<Lane>,
        mutation: &v1::Mutation,
    ) -> Result<(), Failure> {
        match &mutation.kind {
            // This is the first term of the shard that contains CONTROL.
            Some(Kind::ClusterCreated(created)) if self.has_control() => {
                self.observe_term(lsn, created.owner, lane)
            }
            Some(Kind::TermStarted(started)) if started.shard == self.own.shard => {
                self.observe_term(lsn, started.owner, lane)
            }
            Some(Kind::TermStarted(started)) => self.observe_other_term(started.shard, lsn, lane),
            Some(
                Kind::ShardsSet(_)
                | Kind::ShardsLocked(_)
                | Kind::ShardsUnlocked(_)
                | Kind::LineageStarted(_),
            ) => self.follow_map(),
            Some(Kind::ShardLoad(load)) if self.is_primary() => {
                self.control.sharding.heard(load, self.clocks.now_us);
                Ok(())
            }
            Some(Kind::SessionOpened(opened)) => {
                self.newcomers.opened(&opened.client_nonce);
                if self.leads_any_shard() {
                    let now = Now {
                        log_time_us,
                        ..self.now()
                    };
                    self.control.leases.opened(opened.session, now);
                }
                Ok(())
            }
            Some(Kind::SessionExpired(expired)) => {
                self.control.leases.expired(expired.session);
                self.slots.forget(expired.session);
                Ok(())
            }
            Some(Kind::SessionsEnded(ended)) => {
                for session in &ended.sessions {
                    self.control.leases.expired(*session);
                    self.slots.forget(*session);
                }
                Ok(())
            }
            Some(Kind::SettingChanged(_)) => self.observe_settings(),
            Some(Kind::PinSet(_) | Kind::PinRemoved(_)) => self.observe_pins(),
            _ => Ok(()),
        }
    }

    fn observe_term(
        &mut self,
        lsn: u64,
        owner: Option<v1::Owner>,
        lane: Option<Lane>,
    ) -> Result<(), Failure> {
        self.term = Some(Term {
            lsn,
            owner: owner.unwrap_or_default(),
            frames: 0,
        });
        match &self.node_role {
            NodeRole::Candidate(candidate) if lane == Some(*candidate) => {
                let candidate = *candidate;
                self.become_primary(self.own.shard, lsn, candidate)?;
            }
            // The other shards continue under a new primary of the cluster.
            _ if self.leads_other_shard() => {}
            // Another node came first. If this node has written a `TermStarted`, it will be void.
            _ => self.leave(),
        }
        if !self.is_in_doubt() {
            self.step_down(false);
        }
        self.stand();
        Ok(())
    }

    /// Uses the new settings for planning from now on. Clients learn that the settings they have are out of date.
    fn observe_settings(&mut self) -> Result<(), Failure> {
        let lsn = state::settings_lsn(&self.folded)?;
        self.act(Action::SettingsChanged { lsn });
        if self.leads_any_shard() {
            self.control.settings = state::settings(&self.folded)?;
        }
        Ok(())
    }
}
