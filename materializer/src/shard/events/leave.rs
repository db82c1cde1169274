//! This node leaves the shard, because another node owns it, its lane is lost, or it cannot serve (FOLD-T4, T6).
use crate::control::Control;
use crate::failure::Failure;
use crate::plan::PlanId;
use crate::shard::load::Load;
use crate::shard::newcomers::Newcomers;
use crate::shard::node_role::{NodeRole, Standing};
use crate::shard::read_leases::ReadLeases;
use crate::shard::release::Release;
use crate::shard::rounds::Rounds;
use crate::shard::slots::Slots;
use crate::shard::{Action, Note, Shard, Task};
use dfs_wire::roles::ShardRole;
use dfs_wire::{Code, Refusal};

/// FOLD-T4: the maximum time that a record may be in flight while the sequencer answers.
const UNFOLDED_MAX_US: u64 = 2_000_000;
/// The sequencer is asked from this time on, so that an outage is noticed even if it ends shortly before the maximum.
const PROBED_FROM_US: u64 = UNFOLDED_MAX_US / 2;

impl<A> Shard<A> {
    /// Ends this node's term or candidacy. Requests in flight are answered when their records are folded.
    pub(super) fn leave(&mut self) {
        match std::mem::take(&mut self.node_role) {
            NodeRole::Replica => {}
            NodeRole::Candidate(lane) => self.act(Action::ForgetLane(lane)),
            NodeRole::Primary(primary) => {
                self.say(Note::Leaves { term: primary.term });
                self.give_up_former();
                self.records.leave(primary.lane, self.clocks.now_us);
                self.act(Action::CloseLane(primary.lane));
                self.slots = Slots::default();
                self.newcomers = Newcomers::default();
                self.control = Control::default();
                self.release = Release::default();
                (self.rounds, self.load) = (Rounds::default(), Load::default());
                self.read_leases = ReadLeases::default();
                self.requests.leave();
                self.refusals.clear();
                self.stand();
                for id in self.requests.not_appended() {
                    self.finish(id, Err(self.moved()));
                }
            }
        }
        self.stand();
    }

    /// FOLD-G4: gives up the records of the former term. They were not folded, so clients do not get the answer that
    /// they are void.
    pub(super) fn give_up_former(&mut self) {
        let Some((lane, in_flight)) = self.records.give_up_former() else {
            return;
        };
        self.act(Action::ForgetLane(lane));
        for lost in in_flight {
            let why = "its record was being written when this materializer gave up the shard";
            let interrupted = Refusal::new(Code::TimedOut, "the request was interrupted", why);
            self.finish(lost.op, Err(interrupted));
        }
    }

    /// FOLD-T4: a primary that cannot fold cannot serve. Another replica may have folded more.
    pub(crate) fn stand_still(&mut self) {
        self.log.is_unreadable = true;
        if self.is_primary() {
            self.step_down(true);
        }
        self.leave();
        self.give_up_former();
    }

    /// FOLD-T4: asks whether the sequencer answers if none of this node's records is cut or folded. A full disk is
    /// handled separately.
    pub(super) fn suspect_own_lane(&mut self) -> Result<(), Failure> {
        let Some(first) = self.records.first() else {
            return Ok(());
        };
        let ticket = first.ticket;
        let is_delayed = self.clocks.now_us.saturating_sub(first.since_us) > PROBED_FROM_US;
        let may_probe = !self.candidacy.is_probing && !self.external.lane_is_full;
        if is_delayed && may_probe && self.has_heir()? {
            self.candidacy.is_probing = true;
            self.begin(Task::Probe(ticket));
        }
        Ok(())
    }

    /// Notes whether the sequencer answered while the plan of this ticket was delayed.
    pub(crate) fn probed(&mut self, ticket: PlanId, answers: bool) {
        self.candidacy.is_probing = false;
        let Some(first) = self.records.first().filter(|it| it.ticket == ticket) else {
            return;
        };
        let (now_us, outage) = (self.clocks.now_us, &mut self.candidacy.outage);
        match answers {
            true => outage.end(),
            false => outage.prolong(now_us, first.since_us),
        }
        let is_stuck = answers && outage.delay_us(now_us, first.since_us) > UNFOLDED_MAX_US;
        let Some(primary) = self.node_role.primary().filter(|_| is_stuck) else {
            return;
        };
        self.say(Note::StepsDown { term: primary.term });
        self.step_down(true);
        self.leave();
    }

    pub(super) fn step_down(&mut self, stepped_down: bool) {
        if self.candidacy.stepped_down != stepped_down {
            self.candidacy.stepped_down = stepped_down;
            self.act(Action::StepDown(stepped_down));
        }
    }

    /// FOLD-P0, T6: returns the refusal for a full store. Clients retry a write until another replica has had time to
    /// take the shard.
    pub(super) fn store_is_full(&self) -> Refusal {
        if self.external.store.is_newly_full && self.has_heir().unwrap_or(false) {
            let why =
                "the disk of its primary is full, and another materializer is about to take over";
            return Refusal::new(Code::Busy, self.name(), why);
        }
        let why = "the disk of the materializer's store is full";
        let node_id = self.own.owner.node_id;
        let place = match &self.own.dir {
            Some(dir) => format!("{} at {}", dir.display(), self.address_of(node_id)),
            None => format!("node {node_id}"),
        };
        Refusal::new(Code::NoSpace, "nothing can be written", why).advice(format!(
            "Free some space on the disk of the materializer in {place}, or enlarge that disk; writes then continue"
        ))
    }

    /// Publishes the current role of this node, if it has changed.
    pub(super) fn stand(&mut self) {
        let own_node = self.own.owner.node_id;
        let may_answer = self.has_caught_up() && !self.is_in_doubt();
        let role = match (&self.node_role, self.term) {
            (NodeRole::Primary(_), _) if self.is_primary() => ShardRole::Primary,
            // If the owner is an earlier process of this node, it cannot be asked. This process is about to campaign
            // again.
            (_, Some(term)) if term.owner.node_id != own_node && may_answer => ShardRole::Replica,
            _ => ShardRole::CatchingUp,
        };
        let term = self.term;
        let standing = Standing { role, term };
        if self.standing != standing {
            self.standing = standing;
            self.act(Action::Stand(standing));
        }
    }
}
