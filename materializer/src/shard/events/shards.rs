//! Follows the map of shards, and writes the records about shards (FOLD-L3, FOLD-L5 to FOLD-L8).
use crate::control::sharding;
use crate::control::terms::Claim;
use crate::failure::Failure;
use crate::plan::{Planning, Unplanned, shards};
use crate::shard::division::Division;
use crate::shard::node_role::{Lock, NodeRole};
use crate::shard::records::Lane;
use crate::shard::requests::{Arrival, OpId, ShardDuty, Work};
use crate::shard::rounds::Next;
use crate::shard::{Shard, Task};
use crate::state;
use crate::view::Keyspace;
use dfs_rpc::caller::Caller;
use dfs_wire::v1;
use dfs_wire::v1::answer::Body;

impl<A> Shard<A> {
    /// Reads the map again. The primary of another shard than 0 learns here that it is locked, unlocked or replaced.
    pub(super) fn follow_map(&mut self) -> Result<(), Failure> {
        self.division = Division::read(&self.folded, &self.external.members)?;
        let (Some(division), NodeRole::Primary(primary)) = (&self.division, &mut self.node_role)
        else {
            return Ok(());
        };
        let all = &division.map.shards;
        self.borrowed.note_shards(all.len());
        let node_id = self.own.owner.node_id;
        // FOLD-X4b: only replicas compare their digests, so no other node may plan.
        let is_replica = state::is_replica(&self.folded, self.own.shard, node_id)?;
        let is_own = |it: &v1::Shard| {
            it.id == primary.shard
                && (it.id == self.own.shard || (is_replica && it.node_id == node_id))
        };
        let Some(place) = all.iter().position(is_own) else {
            self.leave();
            return Ok(());
        };
        primary.ids.interleave(&self.folded, place, all.len())?;
        let (leases, now_us) = (&division.map.read_leases, self.clocks.now_us);
        for id in self.read_leases.follow(leases, now_us) {
            self.requests.queue_again(id);
        }
        let lsn = all[place].unlocked_lsn;
        match primary.lock {
            Lock::Never => return Ok(()),
            Lock::Locked { .. } if lsn == 0 => return Ok(()),
            Lock::Unlocked { lsn: known, .. } if lsn == known => return Ok(()),
            Lock::Locked { .. } | Lock::Unlocked { .. } => {}
        }
        primary.lock = match lsn {
            0 => Lock::Locked {
                since_us: self.clocks.now_us,
            },
            lsn => Lock::Unlocked {
                lsn,
                guard: shards::unlocked_guard(primary.shard, lsn),
            },
        };
        // FOLD-L3: all frames in flight are void, and the refusals that wait may be based on them.
        primary.overlay.clear();
        for id in self.refusals.take_all() {
            self.pass_on(id);
        }
        Ok(())
    }

    /// FOLD-L6: returns the claim for the shard that the map gives to this node.
    pub(super) fn claim_of_other_shard(&self) -> Result<Claim, Failure> {
        let mut all = self.division.iter().flat_map(|it| &it.map.shards);
        let given = all.find(|it| it.id != self.own.shard && it.node_id == self.own.owner.node_id);
        let may = matches!(self.node_role, NodeRole::Replica) && self.has_caught_up();
        let Some(shard) = given.filter(|_| may).map(|it| it.id) else {
            return Ok(Claim::Wait);
        };
        // FOLD-T2: the first term of shard 0 after a promotion skips the ids of lost records.
        if !state::is_replica(&self.folded, self.own.shard, self.own.owner.node_id)?
            || self.predates_promotion(self.term.map_or(0, |term| term.lsn))?
        {
            return Ok(Claim::Wait);
        }
        let prev_term = state::term(&self.folded, shard)?.map_or(0, |term| term.lsn);
        Ok(Claim::OtherShard { shard, prev_term })
    }

    /// Notes a new term of another shard than 0. `lane` is the lane of this node that has the record.
    pub(super) fn observe_other_term(
        &mut self,
        shard: u64,
        lsn: u64,
        lane: Option<Lane>,
    ) -> Result<(), Failure> {
        match &self.node_role {
            NodeRole::Candidate(candidate) if lane == Some(*candidate) => {
                let candidate = *candidate;
                return self.become_primary(shard, lsn, candidate);
            }
            NodeRole::Primary(primary) if primary.shard == shard => self.leave(),
            _ => {}
        }
        self.follow_map()
    }

    /// Reports the load in every turn of a primary. That of the cluster also changes the map.
    pub(super) fn look_after_shards(&mut self) -> Result<(), Failure> {
        let (Some(division), Some(primary)) = (&self.division, self.node_role.primary()) else {
            return Ok(());
        };
        let (map, now_us) = (&division.map, self.clocks.now_us);
        let load = self.load.report(primary.shard, map.split_per_s, now_us);
        let duty = match primary.shard == self.own.shard {
            true => {
                if let Some(load) = &load {
                    self.control.sharding.heard(load, now_us);
                }
                let able = sharding::usable_nodes(&self.folded, map, &self.external.members)?;
                let change = self.control.sharding.look(map, &able, now_us);
                change.map(ShardDuty::Change)
            }
            false => load.map(ShardDuty::Report),
        };
        if let Some(duty) = duty {
            self.submit(Work::Shards(duty));
        }
        if self.is_primary() && self.read_leases.begin_change(now_us) {
            self.submit(Work::Shards(ShardDuty::ReadLeases));
        }
        Ok(())
    }

    /// FOLD-L5: begins the next step of a round. Its work goes to the front of the queue, so that locks are short.
    pub(crate) fn continue_round(&mut self) {
        let Some(division) = self.division.as_ref().filter(|_| self.is_primary()) else {
            return;
        };
        let is_due = !division.due().is_empty();
        let (duty, before) = match self.rounds.next(is_due, self.clocks.now_us) {
            None => return,
            Some(Next::Rest(us)) => return self.begin(Task::Rest { us }),
            Some(Next::Lock) => (ShardDuty::Lock, Vec::new()),
            Some(Next::Unlock(admitted)) => (ShardDuty::Unlock, admitted),
        };
        let id = self.requests.add(Arrival {
            work: Work::Shards(duty),
            caller: Caller::own().clone(),
            waiter: None,
        });
        self.rounds.op = Some(id);
        for id in before.into_iter().chain([id]).rev() {
            self.requests.put_back(id);
        }
    }

    pub(super) fn do_shard_duty(&mut self, id: OpId, duty: &ShardDuty) {
        if matches!(duty, ShardDuty::ReadLeases) && self.waits_for_map(id) {
            return;
        }
        let (Some(division), Some(primary)) = (&self.division, self.node_role.primary()) else {
            return self.finish_now(id, Body::Done(v1::Done::default()));
        };
        let (to_lock, to_unlock) = (self.rounds.wanted.within(division.unlocked), division.due());
        if let ShardDuty::Unlock = duty {
            // A new map decides which shards are due.
            let changing = primary
                .overlay
                .writer(Keyspace::Control, state::shards::KEY);
            let awaited = self.rounds.awaited(self.clocks.now_us);
            if let Some(ticket) = changing.or_else(|| self.requests.blocking(awaited)) {
                return self.requests.block(id, ticket);
            }
            if let Some(fetch) = self.requests.fetch_of(|other| awaited.contains(&other)) {
                return self.requests.await_fetch(id, fetch);
            }
            self.rounds.unlocking = to_unlock;
        }
        let advanced = match duty {
            ShardDuty::ReadLeases => self.read_leases.advanced(&division.map, self.clocks.now_us),
            _ => None,
        };
        let folded = self.folded.clone();
        let planned = self.planned(id, |_, primary, context| match duty {
            ShardDuty::Lock => Ok((!to_lock.is_empty()).then(|| shards::locked(context, to_lock))),
            ShardDuty::Unlock => {
                Ok((!to_unlock.is_empty()).then(|| shards::unlocked(context, to_unlock)))
            }
            ShardDuty::ReadLeases => Ok(advanced.map(|map| shards::set(context, map))),
            ShardDuty::Report(load) => Ok(Some(shards::load(context, load.clone()))),
            ShardDuty::Change(change) => {
                let planning = Planning {
                    overlay: &primary.overlay,
                    folded: &folded,
                };
                shards::change(planning, change, context)
            }
        });
        match planned {
            // A deletion may need these records (FOLD-T5).
            Some(Ok(Some(planned))) => self.append_privileged(id, planned),
            Some(Ok(None)) => self.finish_now(id, Body::Done(v1::Done::default())),
            Some(Err(Unplanned::Blocked(ticket))) => self.wait_for_plan(id, ticket),
            Some(Err(Unplanned::Refused(refusal))) => self.finish(id, Err(refusal)),
            None => {}
        }
    }
}
