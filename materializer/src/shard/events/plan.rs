//! Turns the next request into a record or a refusal (FOLD P).
use crate::control::sharding;
use crate::failure::Failure;
use crate::plan::{self, Context, Planned, Planning, Reach, Unplanned};
use crate::shard::input::Clocks;
use crate::shard::node_role::{NodeRole, Primary};
use crate::shard::records::PendingAnswer;
use crate::shard::requests::{Op, OpId, Work, too_late};
use crate::shard::{Answered, Shard};
use dfs_wire::v1;
use dfs_wire::v1::answer::Body;

/// The facts about a request that decide what happens to its plan.
#[derive(Clone, Copy)]
struct Wanted {
    is_asked_only: bool,
    is_awaited: bool,
    is_privileged: bool,
}

impl<A> Shard<A> {
    pub(crate) fn plan_next(&mut self) -> Result<(), Failure> {
        if !self.has_plans() {
            return Ok(());
        }
        let Some(id) = self.requests.next() else {
            return Ok(());
        };
        if self.follows_fetching_step(id) {
            return Ok(());
        }
        let Some(reach) = self.route(id)? else {
            return Ok(());
        };
        if self.duty_waits_for_read_leases(id, &reach) {
            return Ok(());
        }
        let Some(op) = self.requests.get(id) else {
            return Ok(()); // the request was given up
        };
        if let Work::KeepSession(session) | Work::CloseSession(session) = &op.work
            && let Some(refusal) = self.refuse_stranger(&op.caller, *session)?
        {
            self.refuse_later(id, refusal);
            return Ok(());
        }
        if let Some(refusal) = self.blocked_by_pin(&op.work) {
            match self.leads_other_shard() {
                true => self.pass_on(id), // FOLD-L9: a change of a pin locks no shard
                false => self.refuse(id, refusal),
            }
            return Ok(());
        }
        match &op.work {
            Work::Mutate { .. } => self.plan_mutation(id, &reach),
            Work::OpenSession(_) => self.open_session(id)?,
            Work::Place(_) => self.place(id)?,
            Work::KeepSession(session) => self.keep_session(id, *session),
            Work::CloseSession(session) => self.end_session(id, *session)?,
            Work::ConfirmTime => self.confirm_time(id),
            Work::Control(_) => self.do_duty(id)?,
            Work::ReleaseContent => self.release_content(id)?,
            Work::Reap(_) => self.reap(id)?,
            Work::Pin(_) => self.do_pin_duty(id),
            Work::Shards(duty) => self.do_shard_duty(id, &duty.clone()),
            Work::Slices(..) => self.arrange_slices(id),
            Work::Move(_) | Work::Merge(_) => self.record_stored(id)?,
            Work::TakeSnapshot(asked) => self.wants_snapshot(id, asked.keeps_log)?,
            Work::SnapshotTaken(..) => self.plan_snapshot_taken(id)?,
        }
        Ok(())
    }

    fn plan_mutation(&mut self, id: OpId, reach: &Reach) {
        let (NodeRole::Primary(primary), Some(op)) = (&mut self.node_role, self.requests.get(id))
        else {
            return;
        };
        let Work::Mutate {
            request,
            source,
            slot,
        } = &op.work
        else {
            return;
        };
        if let Err(refusal) = sharding::check_move(request, &self.external.members) {
            return self.refuse(id, refusal);
        }
        let source = match source {
            Some(Err(refusal)) => {
                let refusal = refusal.clone();
                return self.refuse(id, refusal);
            }
            Some(Ok(source)) => Some(&**source),
            None => None,
        };
        let planning = Planning {
            overlay: &primary.overlay,
            folded: &self.folded,
        };
        let context = Context {
            now_ns: i64::try_from(time_us(self.clocks, request) * 1000).unwrap_or(i64::MAX),
            expiry_us: time_of_locks(self.clocks, self.external.expiry.by_clocks_us),
            units: &self.external.members.units,
            ..context(op, primary, &self.control.settings)
        };
        let (is_asked_only, is_awaited) = (slot.is_none(), !op.waiters.is_empty());
        let is_privileged = makes_room(planning, request);
        let mut ids = primary.ids.clone();
        let planned = match source {
            Some(earlier) => earlier.plan(planning, request, &context, &mut ids),
            None => plan::mutate(planning, request, None, &context, &mut ids),
        };
        if !is_asked_only {
            primary.ids = ids;
        }
        if self.waits_for_entries(id) || self.plans_again_with_all(id) {
            return;
        }
        if let Ok(planned) = &planned
            && self.plan_waits_for_read_leases(id, reach, planned)
        {
            return;
        }
        let wanted = Wanted {
            is_asked_only,
            is_awaited,
            is_privileged,
        };
        self.use_plan(id, planned, wanted);
    }

    fn use_plan(&mut self, id: OpId, planned: Result<Planned, Unplanned>, wanted: Wanted) {
        let Wanted {
            is_asked_only,
            is_awaited,
            is_privileged,
        } = wanted;
        match planned {
            Ok(planned) if is_asked_only => {
                match self.want_of_room(is_privileged) {
                    // Records in flight may also be waiting for space.
                    Some(no_room) => self.refuse_by_term(id, no_room),
                    None => self.answer_later(id, Ok(Body::Done(planned.done))),
                }
            }
            // The next attempt continues where this one ends.
            Ok(planned) if planned.prepares && !is_awaited => self.finish(id, Err(too_late(false))),
            Ok(planned) => {
                let pending_answer = answer_after(&planned);
                self.append(id, planned, pending_answer, is_privileged);
            }
            Err(Unplanned::Blocked(ticket)) => self.wait_for_plan(id, ticket),
            Err(Unplanned::Refused(refusal)) => self.refuse(id, refusal),
        }
    }

    /// Plans for an op of the primary. Returns `None` if the op does not exist, or if this node is not the primary.
    pub(super) fn planned<T>(
        &mut self,
        id: OpId,
        plan: impl FnOnce(&Op<A>, &mut Primary, &Context<'_>) -> T,
    ) -> Option<T> {
        let (NodeRole::Primary(primary), Some(op)) = (&mut self.node_role, self.requests.get(id))
        else {
            return None;
        };
        let context = context(op, primary, &self.control.settings);
        Some(plan(op, primary, &context))
    }

    /// Appends a record that frees space, or that is needed for this, and answers when it is folded (FOLD-T5).
    pub(super) fn append_privileged(&mut self, id: OpId, planned: Planned) {
        self.append(id, planned, PendingAnswer::Done(v1::Done::default()), true);
    }

    fn release_content(&mut self, id: OpId) -> Result<(), Failure> {
        let folded = self.folded.clone();
        let planned = self.planned(id, |_, _, context| plan::do_leftover(&folded, context));
        match planned.transpose()?.flatten() {
            Some(planned) => self.append_privileged(id, planned),
            None => self.finish_now(id, Body::Done(v1::Done::default())),
        }
        Ok(())
    }

    pub(super) fn finish_now(&mut self, id: OpId, body: Body) {
        self.finish(id, Ok(Answered::at(&self.folded, body)));
    }
}

fn answer_after(planned: &Planned) -> PendingAnswer {
    match planned.prepares {
        true => PendingAnswer::Prepared,
        false => PendingAnswer::Done(planned.done),
    }
}

fn context<'a, A>(op: &'a Op<A>, primary: &Primary, settings: &'a v1::Settings) -> Context<'a> {
    Context {
        shard: primary.shard,
        term: primary.term,
        caller: &op.caller,
        now_ns: 0,
        expiry_us: 0,
        slot: op.work.slot(),
        settings,
        units: &[],
    }
}

/// FOLD-C2: the expiry time follows the own clock after a day, so the sequencer must agree that a lock has ended. It sends
/// its time only once the cluster has users.
fn time_of_locks(clocks: Clocks, expiry_us: u64) -> u64 {
    clocks
        .sequencer_us
        .map_or(expiry_us, |it| it.min(expiry_us))
}

/// Returns the time of a request. All processes compare the times in the table of users with that of the sequencer
/// (FOLD-A4), so these must come from the same clock.
fn time_us(clocks: Clocks, request: &v1::Mutate) -> u64 {
    match (&request.op, clocks.sequencer_us) {
        (Some(v1::mutate::Op::ChangeAccess(_)), Some(sequencer_us)) => sequencer_us,
        _ => clocks.wall_us,
    }
}

/// FOLD-T5: returns whether the request frees space, as a shorter retention does. Such a request is accepted even if
/// there is no space. So is a change of users: full disks must not keep a stolen key valid.
fn makes_room(planning: Planning<'_>, request: &v1::Mutate) -> bool {
    use v1::change_object::Change;
    use v1::mutate::Op;
    if let Some(Op::SetLock(op)) = &request.op {
        // Others may need the lock before they can delete anything.
        return op.lock.unwrap_or_default().mode() == v1::LockMode::None;
    }
    if let Some(Op::ChangeRules(op)) = &request.op {
        return op.is_release();
    }
    if let Some(Op::ChangeShards(op)) = &request.op {
        return plan::slices::lowers_copies(planning, op);
    }
    if let Some(Op::ChangePin(op)) = &request.op {
        return !matches!(op.change, Some(v1::change_pin::Change::Create(_)));
    }
    if let Some(Op::ChangeObject(op)) = &request.op {
        return match &op.change {
            Some(Change::Delete(_) | Change::AbortUpload(_) | Change::Expire(_)) => true,
            Some(Change::Lock(op)) => op.change == Some(v1::lock_object::Change::LegalHold(false)),
            _ => false,
        };
    }
    matches!(
        request.op,
        Some(
            Op::Remove(_)
                | Op::Release(_)
                | Op::CancelJob(_)
                | Op::SetSettings(_)
                | Op::ChangeAccess(_)
        )
    )
}

#[cfg(test)]
mod tests {
    use super::{Clocks, Planning, time_us};
    use crate::alone::Alone;
    use dfs_wire::v1::{self, mutate::Op};

    #[test]
    fn jobs_and_legal_holds_can_be_ended_on_full_disks() {
        let alone = Alone::new();
        let planning = Planning {
            overlay: &alone.overlay,
            folded: alone.snapshot(),
        };
        let makes_room = |op| {
            let request = v1::Mutate {
                op: Some(op),
                ..v1::Mutate::default()
            };
            super::makes_room(planning, &request)
        };
        assert!(makes_room(Op::CancelJob(v1::CancelJob::default())));
        for is_set in [false, true] {
            let lock = v1::LockObject {
                change: Some(v1::lock_object::Change::LegalHold(is_set)),
                ..v1::LockObject::default()
            };
            let change = v1::ChangeObject {
                change: Some(v1::change_object::Change::Lock(lock)),
                ..v1::ChangeObject::default()
            };
            assert_eq!(makes_room(Op::ChangeObject(change.into())), !is_set);
        }
    }

    #[test]
    fn one_clock_that_is_ahead_ends_no_lock() {
        let clocks = Clocks {
            now_us: 0,
            wall_us: 9,
            sequencer_us: Some(5),
        };
        assert_eq!([3, 9].map(|it| super::time_of_locks(clocks, it)), [3, 5]);
    }

    #[test]
    fn only_a_change_of_users_has_the_time_of_the_sequencer() {
        let clocks = Clocks {
            now_us: 0,
            wall_us: 1,
            sequencer_us: Some(2),
        };
        let time_of = |op| {
            let (op, if_lsn) = (Some(op), None);
            time_us(
                clocks,
                &v1::Mutate {
                    op,
                    if_lsn,
                    mode_not_chosen: false,
                    owner_is_copied: false,
                    operation: None,
                    stream: None,
                },
            )
        };
        assert_eq!(time_of(Op::Remove(v1::Remove::default())), 1);
        assert_eq!(time_of(Op::ChangeAccess(v1::ChangeAccess::default())), 2);
    }
}
