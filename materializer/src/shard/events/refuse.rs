//! A refusal is sent when it is certainly true (FOLD-P3), or it becomes the result of its slot (FOLD-S3).
use crate::plan::{self, Planned};
use crate::shard::records::PendingAnswer;
use crate::shard::requests::{Answered, OpId};
use crate::shard::{Shard, Task};
use dfs_wire::v1::answer::Body;
use dfs_wire::{Code, Refusal, v1};

/// A replica that has started late is behind in the expiry time (FOLD-C3). Less than this is not worth a lock.
const EXPIRY_BEHIND_US: u64 = 1_000_000;

impl<A> Shard<A> {
    /// FOLD-S3: if the attempt is not the first, the refusal is recorded in the slot. All other refusals are answered
    /// like reads. This also applies to all refusals of a new client, because it has no slot before its session is
    /// open.
    pub(super) fn refuse(&mut self, id: OpId, mut refusal: Refusal) {
        let planned = self.record_of_refusal(id, &refusal);
        if planned.is_some() && refusal.code() == Code::SessionGone {
            refusal = refusal.because(v1::StateCause::NotMade); // only the session of its extents has ended
        }
        match planned {
            Some(planned) => self.append(id, planned, PendingAnswer::Refusal(refusal), true),
            None if self.leads_any_shard() && self.requests.get(id).is_some() => {
                self.refuse_later(id, refusal);
            }
            None => {}
        }
    }

    fn record_of_refusal(&self, id: OpId, refusal: &Refusal) -> Option<Planned> {
        let (primary, op) = (self.node_role.primary()?, self.requests.get(id)?);
        let slot = op.work.slot()?;
        // FOLD-L9: clients do not repeat NO_SPACE, and an earlier attempt may still wait at another primary.
        let is_final =
            !refusal.is_retryable() || (self.division.is_some() && refusal.code() == Code::NoSpace);
        if slot.attempt <= 1 || slot.newcomer.is_some() || !is_final || self.may_be_early(refusal) {
            return None;
        }
        let (shard, term) = (primary.shard, primary.term);
        let term = v1::TermGuard { shard, term };
        Some(plan::refused(slot, term, op.caller.name(), refusal))
    }

    /// FOLD-L9: returns true if this node may only lack a new session or group, or the end of a retention.
    /// The primary of the cluster knows.
    fn may_be_early(&self, refusal: &Refusal) -> bool {
        let may_have_ended = refusal.state_cause() == v1::StateCause::ObjectLocked
            && self.external.expiry.held_us >= EXPIRY_BEHIND_US;
        self.leads_other_shard()
            && (may_have_ended || matches!(refusal.code(), Code::SessionGone | Code::NotYet))
    }

    pub(super) fn refuse_later(&mut self, id: OpId, refusal: Refusal) {
        match self.may_be_early(&refusal) {
            true => self.pass_on(id),
            false => self.answer_later(id, Err(refusal)),
        }
    }

    /// FOLD-P0: refuses a record for which there is no space. The primary of the cluster may still have some.
    pub(super) fn refuse_for_room(&mut self, id: OpId, refusal: Refusal) {
        if self.leads_other_shard() {
            return self.pass_on(id);
        }
        match self.record_of_refusal(id, &refusal) {
            Some(planned) => self.append(id, planned, PendingAnswer::Refusal(refusal), true),
            None => self.refuse_by_term(id, refusal),
        }
    }

    /// Answers with the result of a plan that is not appended. The answer waits in the same way as a refusal.
    pub(super) fn answer_later(&mut self, id: OpId, outcome: Result<Body, Refusal>) {
        self.answer_after(id, outcome, self.records.last_ticket());
    }

    /// Answers with a refusal that does not depend on records in flight. An example is missing space, because these
    /// records may be waiting for space too.
    pub(super) fn refuse_by_term(&mut self, id: OpId, refusal: Refusal) {
        self.answer_after(id, Err(refusal), 0);
    }

    fn answer_after(&mut self, id: OpId, outcome: Result<Body, Refusal>, after: u64) {
        let round = self.refusals.add(id, outcome, after);
        self.ask_end(round);
    }

    fn ask_end(&mut self, round: Option<u64>) {
        if let Some(round) = round {
            self.begin(Task::AskEnd { round });
        }
    }

    pub(crate) fn heard_end(&mut self, round: u64, next_lsn: u64) {
        let again = self.refusals.heard_end(round, next_lsn);
        self.ask_end(again);
        self.answer_refusals();
    }

    /// Answers the refusals that are true now. This node's term is still the current one, because otherwise no
    /// refusal would wait here.
    pub(super) fn answer_refusals(&mut self) {
        if self.is_in_doubt() {
            return; // FOLD-X4b: they may be based on a wrong state
        }
        let applied_lsn = self.folded.stamp.lsn;
        let folded_ticket = self.records.folded_ticket();
        for waiting in self.refusals.take_true(applied_lsn, folded_ticket) {
            let lsn = waiting.lsn.unwrap_or(applied_lsn);
            let outcome = match waiting.outcome {
                Ok(body) => Ok(Answered {
                    lsn,
                    log_time_us: 0,
                    body,
                }),
                Err(refusal) if refusal.get().lsn == 0 => Err(refusal.at(lsn)),
                Err(refusal) => Err(refusal),
            };
            self.finish(waiting.op, outcome);
        }
    }
}
