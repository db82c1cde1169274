//! Requests that concern the whole cluster: sessions, placement, clocks, and the work that control requests itself.
use super::arrive::session_gone;
use crate::control::Duty;
use crate::control::groups::Offer;
use crate::control::placing;
use crate::failure::Failure;
use crate::plan::control::{self, SessionPlan};
use crate::plan::{Planned, Planning, Unplanned, safe_mode};
use crate::shard::Shard;
use crate::shard::records::PendingAnswer;
use crate::shard::requests::{OpId, Work};
use crate::state;
use dfs_rpc::caller::Authentication;
use dfs_wire::format::ONE_COMMIT;
use dfs_wire::jobs::GarbageKept;
use dfs_wire::v1::answer::Body;
use dfs_wire::{Code, Refusal, v1};

/// A smaller difference needs no confirmation, because every start takes a moment.
const HELD_FROM_US: u64 = 60_000_000;

impl<A> Shard<A> {
    pub(super) fn open_session(&mut self, id: OpId) -> Result<(), Failure> {
        let folded = self.folded.clone();
        let nonce = match self.requests.get(id).map(|op| &op.work) {
            Some(Work::OpenSession(open)) => open.client_nonce.clone(),
            _ => return Ok(()),
        };
        // The client may already have sent changes in this session that were refused.
        let known = self.newcomers.known(&nonce);
        let planned = self.planned(id, |op, primary, context| {
            let Work::OpenSession(open) = &op.work else {
                return None;
            };
            let planning = Planning {
                overlay: &primary.overlay,
                folded: &folded,
            };
            let session = || known.unwrap_or_else(|| primary.ids.allocate());
            let planned = control::open_session(planning, open, context, session);
            Some(planned)
        });
        match planned.flatten() {
            Some(Ok(SessionPlan::Open(session))) => {
                let op = self.requests.get(id);
                let refused = op.map(|op| self.refuse_stranger(&op.caller, session));
                match refused.transpose()?.flatten() {
                    Some(refusal) => self.refuse_later(id, refusal),
                    None => self.keep_session(id, session),
                }
            }
            Some(Ok(SessionPlan::Planned { session, planned })) => {
                // This record has the same privilege as the deletions for which the session is opened (FOLD-T5).
                self.append(id, *planned, PendingAnswer::Session(session), true);
            }
            Some(Err(Unplanned::Blocked(ticket))) => self.wait_for_plan(id, ticket),
            Some(Err(Unplanned::Refused(refusal))) => self.refuse_later(id, refusal),
            None => {}
        }
        Ok(())
    }

    pub(super) fn keep_session(&mut self, id: OpId, session: u64) {
        if self.control.leases.keep(session, self.now()) {
            let body = Body::Session(self.granted(session));
            self.finish_now(id, body);
        } else {
            self.refuse_later(id, session_gone(session));
        }
    }

    pub(super) fn granted(&self, session: u64) -> v1::SessionGranted {
        let (term, settings) = match self.node_role.primary() {
            Some(primary) => (primary.term, self.control.settings),
            None => (0, v1::Settings::default()),
        };
        v1::SessionGranted {
            session,
            shard: self.own.shard,
            term,
            lease_us: settings.lease_us,
            slots: dfs_wire::limits::SESSION_SLOTS,
            settings: Some(settings),
        }
    }

    /// FOLD-S1: ends a session, but only if none of its requests is in flight.
    pub(super) fn end_session(&mut self, id: OpId, session: u64) -> Result<(), Failure> {
        if self.slots.is_busy(session) {
            let why = "some of its requests are not finished";
            let busy = Refusal::new(Code::Busy, format!("session {session}"), why);
            self.finish(id, Err(busy));
            return Ok(());
        }
        if !self.control.leases.has(session) {
            self.refuse_later(id, session_gone(session));
            return Ok(());
        }
        if state::format(&self.folded)? >= ONE_COMMIT {
            // The session ends together with others.
            self.control.leases.left(session, self.now());
            self.finish_now(id, Body::Done(v1::Done::default()));
            return Ok(());
        }
        let planned = self.planned(id, |_, _, context| {
            control::expire_session(context, session)
        });
        if let Some(planned) = planned {
            self.control.leases.set_ending(session, true);
            self.append_privileged(id, planned);
        }
        Ok(())
    }

    pub(super) fn do_duty(&mut self, id: OpId) -> Result<(), Failure> {
        enum Step {
            EndSession(u64),
            Append(Box<Planned>),
        }
        let work = self.requests.get(id).map(|op| &op.work);
        if let Some(Work::Control(Duty::MoveFloor(_))) = work
            && let Err(refusal) = self.check_deletion()
        {
            self.refuse(id, refusal);
            return Ok(());
        }
        let step = self.planned(id, |op, primary, context| match &op.work {
            Work::Control(Duty::Expire(session)) => Some(Step::EndSession(*session)),
            Work::Control(duty) => {
                let planned = duty.plan(context, &mut primary.ids);
                Some(Step::Append(Box::new(planned)))
            }
            _ => None,
        });
        match step.flatten() {
            Some(Step::EndSession(session)) => self.end_session(id, session),
            Some(Step::Append(planned)) => {
                self.append_privileged(id, *planned);
                Ok(())
            }
            None => Ok(()),
        }
    }

    /// Refuses to delete history in safe mode and during a pause, also if a person requests it (FOLD-B6, B6b, B15).
    fn check_deletion(&self) -> Result<(), Refusal> {
        let external = &self.external;
        match GarbageKept::find(&self.control.settings, external.awaits_units) {
            Some(kept) => Err(kept.refusal()),
            None if external.is_starting => {
                let why = "the log units have not reported to the new primary yet";
                Err(Refusal::new(Code::Busy, "cannot delete history", why))
            }
            None => Ok(()),
        }
    }

    /// FOLD-B0: offers groups to a writer.
    pub(super) fn place(&mut self, id: OpId) -> Result<(), Failure> {
        let groups = state::groups(&self.folded)?;
        let op = self.requests.get(id).map(|op| (&op.work, &op.caller));
        let Some((Work::Place(place), caller)) = op else {
            return Ok(());
        };
        // FOLD-B20: the answer gets a capability for this session.
        if place.session != 0 && caller.confined().is_some() {
            let refusal = match self.control.leases.has(place.session) {
                true => self.refuse_stranger(caller, place.session)?,
                false => Some(session_gone(place.session)),
            };
            if let Some(refusal) = refusal {
                self.refuse_later(id, refusal);
                return Ok(());
            }
        }
        let format = state::format(&self.folded)?;
        let (settings, members) = (&self.control.settings, &self.external.members);
        // Snapshots of the tree are written in safe mode too.
        let is_own = caller.authentication() == Authentication::OwnProcess;
        let writer = caller.address().map(|address| address.ip());
        let allowed = match is_own {
            true => Ok(()),
            false => safe_mode::check_place(settings),
        };
        let offer = allowed
            .and_then(|()| placing::check_format(place.redundancy.as_ref(), format))
            .and_then(|()| {
                self.control
                    .groups
                    .offer(place, settings, &groups, members, writer)
            });
        match offer {
            Ok(Offer::Groups(placement, more)) => {
                if let Some(group) = more
                    && !self.requests.open_a_group()
                {
                    self.submit(Work::Control(Duty::OpenGroup(group)));
                }
                self.finish_now(id, Body::Placement(placement));
            }
            Ok(Offer::Awaited(ticket)) => self.requests.block(id, ticket),
            Ok(Offer::New(group)) => {
                let planned = self.planned(id, |_, primary, context| {
                    control::open_group(context, &mut primary.ids, group).1
                });
                if let Some(planned) = planned {
                    // A snapshot that frees space may need this group (FOLD-T5).
                    self.append(id, planned, PendingAnswer::Again, true);
                }
            }
            Err(refusal) => self.finish(id, Err(refusal)),
        }
        Ok(())
    }

    /// A person confirms that the clocks are right. Then all time that has passed by the clocks counts (FOLD-C3).
    pub(super) fn confirm_time(&mut self, id: OpId) {
        if self.external.expiry.held_us < HELD_FROM_US {
            let why = "all time that has passed already counts for the retention";
            self.refuse(id, Refusal::new(Code::State, "the clocks", why));
            return;
        }
        let own_us = self.clocks.wall_us;
        let planned = self.planned(id, |_, _, context| control::expiry_noted(context, own_us));
        if let Some(planned) = planned {
            self.append_privileged(id, planned);
        }
    }
}
