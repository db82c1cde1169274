//! Decides who plans a request in a cluster with several shards: this node now, this node after a lock, or another node
//! (FOLD-L2, FOLD-L9).
use super::arrive::{behind, stored};
use crate::control::Duty;
use crate::failure::Failure;
use crate::plan::reap::Reaping;
use crate::plan::{Planning, Reach, Unplanned};
use crate::shard::Shard;
use crate::shard::node_role::Lock;
use crate::shard::requests::{Arrival, OpId, ShardDuty, Work};
use crate::state;
use crate::view::Keyspace;
use dfs_wire::shards::ShardSet;
use dfs_wire::v1::answer::Body;
use dfs_wire::v1::mutate::Op;
use dfs_wire::{CONTROL_SHARD, v1};

impl<A> Shard<A> {
    /// Admits a request on the primary of another shard than 0. It names an LSN instead of a term (FOLD-L9).
    pub(super) fn admit_routed(&mut self, mut arrival: Arrival<A>) -> Result<(), Failure> {
        if let (
            Some(primary),
            Work::Mutate {
                slot: Some(slot), ..
            },
        ) = (self.node_role.primary(), &mut arrival.work)
            && slot.shard == primary.shard
            && slot.term >= primary.term
            && slot.follows_redirects
            && slot.newcomer.is_none()
        {
            if slot.term > self.folded.stamp.lsn {
                self.early.push(arrival);
                return Ok(());
            }
            // FOLD-S2: the next attempt may go to any other primary.
            slot.shard = self.own.shard;
            let slot = *slot;
            return self.admit_to_slot(arrival, slot, false);
        }
        let moved = self.moved();
        self.tell(arrival, Err(moved));
        Ok(())
    }

    /// Returns the reach of the request if this node may plan it now. Otherwise the request waits, or has its answer.
    pub(super) fn route(&mut self, id: OpId) -> Result<Option<Reach>, Failure> {
        if self.division.is_none() {
            return Ok(Some(Reach::default()));
        }
        let reach = self.reach_of(id);
        if self.waits_for_entries(id) {
            return Ok(None);
        }
        let reach = match reach {
            Ok(reach) => reach,
            Err(Unplanned::Blocked(ticket)) => {
                self.wait_for_plan(id, ticket);
                return Ok(None);
            }
            Err(Unplanned::Refused(refusal)) => {
                self.finish(id, Err(refusal));
                return Ok(None);
            }
        };
        if self.waits_for_lock(id) {
            return Ok(None);
        }
        let slot = self.requests.get(id).and_then(|op| op.work.slot());
        let is_routed = slot.is_some_and(|it| it.follows_redirects && it.newcomer.is_none());
        let only = reach.shards.only().filter(|_| is_routed);
        let lacking = self.lacking(reach.shards);
        if self.leads_other_shard() {
            // FOLD-L9: this node may have admitted the request before it knew of an acknowledged change of users.
            let may_have_ended = self
                .requests
                .get(id)
                .is_some_and(|op| op.caller.is_of_older_table())
                || slot.is_some_and(|slot| !self.control.leases.has(slot.session));
            if may_have_ended || !lacking.is_empty() {
                match only.filter(|_| !may_have_ended && lacking != ShardSet::ALL) {
                    Some(shard) => self.redirect(id, shard, false),
                    None => self.pass_on(id),
                }
                return Ok(None);
            }
        } else if !lacking.is_empty() {
            let served = self.division.as_ref().map(|it| it.served);
            match only.filter(|shard| served.is_some_and(|it| it.has(*shard))) {
                Some(shard) => self.redirect(id, shard, false),
                None => self.rounds.wait(id, reach.shards),
            }
            return Ok(None);
        } else if self.follows_waiting_step(id) {
            self.rounds.wait(id, reach.shards);
            return Ok(None);
        }
        if only.is_some() && only == self.node_role.primary().map(|it| it.shard) {
            self.load.note(&reach.paths);
        }
        match slot {
            Some(slot) if !self.is_undecided(id, slot)? => Ok(None),
            _ => Ok(Some(reach)),
        }
    }

    /// FOLD-V2: a step of a stream that overtook the one before it would be refused.
    fn follows_waiting_step(&self, id: OpId) -> bool {
        let mut waiting = self.rounds.waiting().iter().rev();
        self.step_of(id)
            .is_some_and(|step| waiting.any(|other| self.precedes(*other, step)))
    }

    pub(super) fn step_of(&self, id: OpId) -> Option<&v1::StreamStep> {
        self.requests.get(id)?.work.step()
    }

    /// Returns whether a request is the step immediately before this one.
    pub(super) fn precedes(&self, id: OpId, step: &v1::StreamStep) -> bool {
        let to = self.step_of(id).and_then(|it| it.to.as_ref());
        to.is_some_and(|to| to.position == step.follows)
    }

    /// FOLD-L3: a release changes the holders or locks of a file without having its shard. If it followed a lock that is
    /// not folded, its rows in the overlay would hide the last changes of that shard from the plans under the lock.
    fn waits_for_lock(&mut self, id: OpId) -> bool {
        let op = self.requests.get(id).filter(|_| self.rounds.is_locking());
        let is_release = op.is_some_and(|op| match &op.work {
            Work::Mutate { request, .. } => matches!(request.op, Some(Op::Release(_))),
            work => matches!(work, Work::ReleaseContent),
        });
        is_release && self.waits_for_map(id)
    }

    /// Lets the request wait if a record in flight changes the map. Returns false if there is none.
    pub(super) fn waits_for_map(&mut self, id: OpId) -> bool {
        let overlay = self.node_role.primary().map(|primary| &primary.overlay);
        let Some(ticket) = overlay.and_then(|it| it.writer(Keyspace::Control, state::shards::KEY))
        else {
            return false;
        };
        self.requests.block(id, ticket);
        true
    }

    fn reach_of(&self, id: OpId) -> Result<Reach, Unplanned> {
        let (Some(division), Some(primary), Some(op)) = (
            &self.division,
            self.node_role.primary(),
            self.requests.get(id),
        ) else {
            return Ok(Reach::default());
        };
        primary.overlay.take_shared_read();
        match &op.work {
            _ if op.needs_all_shards => Ok(Reach::everything()),
            Work::Mutate { request, .. } => {
                let planning = Planning {
                    overlay: &primary.overlay,
                    folded: &self.folded,
                };
                Reach::of(planning, &division.map, request)
            }
            // Plans of all shards rely on their sessions (FOLD-N8) and on the format.
            Work::Control(Duty::EndSessions(_) | Duty::RaiseFormat(_))
            | Work::Merge(_)
            | Work::Shards(ShardDuty::Change(_) | ShardDuty::ReadLeases) => Ok(Reach::everything()),
            // Such a file may have further names in any directory.
            Work::Reap(Reaping::Entries(_, all)) if all.iter().any(|it| it.value.linked) => {
                Ok(Reach::everything())
            }
            _ => Ok(Reach::default()),
        }
    }

    /// Returns those of these shards for which this node may not plan now. While its own shard is locked, these are all.
    fn lacking(&self, shards: ShardSet) -> ShardSet {
        let (Some(division), Some(primary)) = (&self.division, self.node_role.primary()) else {
            return ShardSet::default();
        };
        match primary.lock {
            Lock::Never => shards.within(division.unlocked.with(self.rounds.unlocking)),
            Lock::Unlocked { .. } => shards.without(ShardSet::of(primary.shard)),
            Lock::Locked { .. } => ShardSet::ALL,
        }
    }

    /// FOLD-L9: another primary may have answered another attempt since this one arrived. Then that answer counts.
    fn is_undecided(&mut self, id: OpId, slot: v1::SlotUse) -> Result<bool, Failure> {
        let folded = state::slot(&self.folded, slot.session, slot.shard, slot.slot)?;
        let outcome = match folded {
            Some(folded) if folded.seq == slot.seq => stored(folded),
            Some(folded) if folded.seq > slot.seq => Err(behind(slot.slot, slot.seq)),
            _ => return Ok(true),
        };
        self.finish(id, outcome);
        Ok(false)
    }

    /// Returns true if the last plan has relied on a row that any shard may change, and must be made again with all shards.
    pub(super) fn plans_again_with_all(&mut self, id: OpId) -> bool {
        let Some(primary) = self.node_role.primary().filter(|_| self.division.is_some()) else {
            return false;
        };
        if !primary.overlay.take_shared_read() {
            return false;
        }
        match self.requests.get_mut(id) {
            Some(op) if !op.needs_all_shards => op.needs_all_shards = true,
            _ => return false,
        }
        self.requests.put_back(id);
        true
    }

    /// Plans a request again whose frame was void, usually because of a lock. After a second one the primary of the
    /// cluster takes it, so frequent locks do not keep it waiting.
    pub(super) fn plan_after_void(&mut self, id: OpId) {
        match self.requests.get_mut(id) {
            Some(op) if !op.was_void && !op.waiters.is_empty() => {
                op.was_void = true;
                self.requests.queue_again(id);
            }
            _ => self.pass_on(id),
        }
    }

    /// Sends the client to the primary of the cluster, which can plan everything.
    pub(super) fn pass_on(&mut self, id: OpId) {
        self.redirect(id, CONTROL_SHARD, true);
    }

    fn redirect(&mut self, id: OpId, shard: u64, is_final: bool) {
        // FOLD-M1: a shard may begin at a name in a closed directory.
        let op = self.requests.get(id);
        let sees_all = op.is_some_and(|op| op.caller.restricted().is_none());
        let shards = self.division.as_ref().map(|division| v1::ShardList {
            map: sees_all.then(|| division.map.clone()),
            primaries: division.primaries.clone(),
        });
        let redirect = v1::Redirect {
            shards,
            shard,
            is_final,
        };
        self.finish_now(id, Body::Redirect(Box::new(redirect)));
    }
}
