//! Appends a record to the lane of the term, if there is space for it (FOLD-P0, P1).
use super::borrow::Complete;
use crate::control::Duty;
use crate::failure::Failure;
use crate::plan::{PlanId, Planned, carry};
use crate::shard::node_role::{Lock, NodeRole};
use crate::shard::records::{IN_FLIGHT_MAX, InFlight, PendingAnswer};
use crate::shard::requests::{OpId, Work};
use crate::shard::{Action, Appended, Appending, Note, Shard};
use dfs_log::Draft;
use dfs_rpc::room::has_spent_reserve;
use dfs_wire::{Code, Refusal};

/// After this many waits for newer requests, all other plans wait with a request. That costs them about one commit.
const OVERTAKEN_MAX: u32 = 8;

impl<A> Shard<A> {
    /// FOLD-P0: returns a refusal if there is no space for the record.
    pub(super) fn want_of_room(&self, is_privileged: bool) -> Option<Refusal> {
        if is_privileged || !self.leads_any_shard() {
            return None;
        }
        match self.external.store.is_full {
            true => Some(self.store_is_full()),
            false => self.external.lane_is_full.then(no_space),
        }
    }

    /// FOLD-T5: returns whether the log needs the rest of its headroom for records that can free space.
    fn is_reserve_spent(&self) -> bool {
        let mut units = self.external.members.units.iter();
        self.external.lane_is_full
            && units.any(|it| it.live && has_spent_reserve(it.total_bytes, it.available_bytes))
    }

    /// Appends a planned record. If the window is full, the request waits in the queue.
    pub(super) fn append(
        &mut self,
        id: OpId,
        mut planned: Planned,
        pending_answer: PendingAnswer,
        is_privileged: bool,
    ) {
        if let Some(no_room) = self.want_of_room(is_privileged) {
            return self.refuse_for_room(id, no_room);
        }
        let own_bytes = planned.encoded.len();
        let Some(Complete { beside }) = self.add_entries(id, &mut planned) else {
            return;
        };
        if self.is_reserve_spent() && carry::repeats_small_file(&planned.encoded[own_bytes..]) {
            return self.refuse_for_room(id, no_space_to_carry());
        }
        let Some(primary) = self.node_role.primary() else {
            return;
        };
        if self.records.in_flight() >= IN_FLIGHT_MAX {
            return self.hold(id);
        }
        let trace = self.requests.get(id).and_then(|op| op.trace);
        // FOLD-L3: a lock makes all later frames void together, so the overlay may still show them until then.
        let guards = match &primary.lock {
            Lock::Unlocked { guard, .. } => {
                [&planned.guards_encoded[..], &guard[..]].concat().into()
            }
            Lock::Never | Lock::Locked { .. } => planned.guards_encoded.clone(),
        };
        assert!(
            !matches!(primary.lock, Lock::Locked { .. }),
            "FOLD-L3: nothing is planned in a locked shard"
        );
        let draft = Draft {
            tags: std::mem::take(&mut planned.tags),
            guards,
            order: planned.ordered.then_some((primary.shard, primary.term)),
            record: planned.encoded.clone(),
            privileged: is_privileged,
            trace: None,
        };
        let lane = primary.lane;
        self.appending = Some(Appending::Record {
            op: id,
            planned,
            pending_answer,
            beside,
        });
        self.act(Action::Append {
            lane,
            beside: beside.map(|ticket| self.records.nth_of(ticket)),
            op: Some((id, trace)),
            is_awaited: true,
            draft,
        });
    }

    /// Plans nothing more until a record is folded, and then this request first.
    pub(super) fn hold(&mut self, id: OpId) {
        self.records.is_held = true;
        self.requests.put_first(id);
    }

    /// FOLD-P6: plans a change again when this plan is folded.
    pub(super) fn wait_for_plan(&mut self, id: OpId, ticket: PlanId) {
        if self.records.op_of(ticket).is_some_and(|other| other > id)
            && let Some(op) = self.requests.get_mut(id)
        {
            op.overtaken += 1;
            if op.overtaken > OVERTAKEN_MAX {
                return self.hold(id);
            }
        }
        self.requests.block(id, ticket);
    }

    pub(crate) fn appended(&mut self, outcome: Appended) -> Result<(), Failure> {
        match self.appending.take() {
            Some(Appending::Record {
                op,
                planned,
                pending_answer,
                beside,
            }) => match (outcome, beside) {
                (Appended::Full, Some(ticket)) => {
                    self.wait_for_version(op, &planned, ticket);
                    Ok(())
                }
                (outcome, _) => self.record_appended(op, &planned, pending_answer, outcome),
            },
            Some(Appending::TermStarted(lane)) => {
                match outcome {
                    Appended::Taken { .. } => self.node_role = NodeRole::Candidate(lane),
                    Appended::Full | Appended::Refused(_) => self.act(Action::ForgetLane(lane)),
                }
                Ok(())
            }
            Some(Appending::Digest { lane, lsn }) => {
                match outcome {
                    Appended::Taken { .. } => self.digests.told_lsn = Some(lsn),
                    Appended::Full => {}
                    Appended::Refused(_) if self.digests.lane == Some(lane) => {
                        self.digests.lane = None; // it is lost, and the next turn opens another
                        self.act(Action::ForgetLane(lane));
                    }
                    Appended::Refused(_) => {}
                }
                Ok(())
            }
            None => Ok(()),
        }
    }

    fn record_appended(
        &mut self,
        id: OpId,
        planned: &Planned,
        pending_answer: PendingAnswer,
        outcome: Appended,
    ) -> Result<(), Failure> {
        let nth = match outcome {
            Appended::Taken { nth } => nth,
            Appended::Full => {
                self.hold(id);
                return Ok(());
            }
            Appended::Refused(refusal) if refusal.code() == Code::State => {
                self.lose_lane(refusal);
                return Ok(());
            }
            Appended::Refused(refusal) => {
                self.finish(id, Err(refusal));
                return Ok(());
            }
        };
        let NodeRole::Primary(primary) = &mut self.node_role else {
            return Ok(());
        };
        let ticket = self.records.next_ticket();
        primary.overlay.add(ticket, planned, &self.folded)?;
        self.records.appended(InFlight {
            nth,
            ticket,
            op: id,
            pending_answer,
            since_us: self.clocks.now_us,
        });
        if let Some(op) = self.requests.get_mut(id) {
            op.appended = true;
            if let Work::Place(_) | Work::Control(Duty::OpenGroup(_)) = op.work {
                self.control.groups.opening = Some(ticket);
            }
        }
        Ok(())
    }

    /// The lane accepts no more records. This node must begin another term to continue (FOLD-T3).
    pub(super) fn lose_lane(&mut self, why: Refusal) {
        self.say(Note::LaneLost(why));
        self.leave();
    }
}

fn no_space_to_carry() -> Refusal {
    let why = "the log units are full, and with slices that would copy its bytes into the log";
    let advice =
        "Remove large files first, enlarge the disks, or add log units; dfsctl status says how";
    Refusal::new(Code::NoSpace, "cannot remove or change a small file", why).advice(advice)
}

fn no_space() -> Refusal {
    let advice = "See why they accept no new data: dfsctl status. If their disks are full, enlarge them, or add log units; \
                  writes then continue automatically";
    Refusal::new(
        Code::NoSpace,
        "nothing can be written",
        "too few log units accept new records",
    )
    .advice(advice)
}
