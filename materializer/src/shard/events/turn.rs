//! Regular turns check deadlines, the node's own lane and leases, and do all work that control and the shard request
//! themselves.
use crate::control::{ControlFacts, Duty};
use crate::failure::Failure;
use crate::shard::node_role::NodeRole;
use crate::shard::records::Lane;
use crate::shard::requests::Work;
use crate::shard::{Action, Note, Shard};
use dfs_wire::{Code, Refusal};

/// If a process had no turn for longer than this, it was suspended. Then the leases are restarted (FOLD-C2).
const STALL_US: u64 = 1_000_000;

impl<A> Shard<A> {
    pub(crate) fn turn(&mut self, lost: Option<(Lane, Refusal)>) -> Result<(), Failure> {
        let now_us = self.clocks.now_us;
        self.expire_requests();
        if !self.requests.is_fetching() {
            self.borrowed.turn(now_us);
        }
        self.admit_early()?;
        if let Some(unlock) = self.rounds.op {
            self.requests.leave_fetch(unlock); // it checks again how long the shards have been locked
        }
        self.records.is_held = false; // the window may have space a little after the fold
        let stalled = now_us.saturating_sub(self.turned_us) > STALL_US;
        // While the log makes no progress, the window fills, and renewals of leases wait behind it. Then a missing
        // renewal does not mean that the client is silent.
        let first = self.records.first();
        let stands = first.is_some_and(|it| now_us.saturating_sub(it.since_us) > STALL_US);
        self.turned_us = now_us;
        if self.records.is_former_old(now_us) {
            self.give_up_former();
        }
        if let Some((lane, why)) = lost
            && self.node_role.lane() == Some(lane)
        {
            self.lose_lane(why);
        }
        if self.division.is_some() {
            self.follow_map()?; // the members may have changed
        }
        match &self.node_role {
            NodeRole::Replica => self.consider_claim()?,
            NodeRole::Candidate(_) => {}
            NodeRole::Primary(_) if self.is_stopping => {}
            // In this case too, a missing renewal does not mean that the client is silent, because renewals wait for
            // the verdict.
            NodeRole::Primary(_) if self.is_in_doubt() => {
                self.control.leases.restart_all(self.now())
            }
            NodeRole::Primary(_) if self.leads_other_shard() => {
                self.consider_claim()?;
                self.look_after_shards()?;
            }
            NodeRole::Primary(_) => {
                if stalled || stands {
                    self.control.leases.restart_all(self.now());
                }
                self.forget_newcomers();
                self.suspect_own_lane()?;
                self.look_after_cluster()?;
                self.look_after_shards()?;
                self.look_for_snapshots()?;
                if self.has_control() && self.release.look(&self.folded, now_us)? {
                    self.submit(Work::ReleaseContent);
                }
            }
        }
        if self.has_caught_up() {
            self.judge_digests()?;
            self.tell_digest()?;
        }
        self.stand();
        Ok(())
    }

    fn look_after_cluster(&mut self) -> Result<(), Failure> {
        if !self.has_control() {
            return Ok(());
        }
        let now = self.now();
        let facts = ControlFacts {
            node_id: self.own.owner.node_id,
            folded: &self.folded,
            members: &self.external.members,
            findings: &self.external.findings,
            steps: &self.external.steps,
            is_starting: self.external.is_starting,
            expiry: self.external.expiry,
            now,
        };
        let (slots, mut duties) = (&self.slots, Vec::new());
        let is_busy = |session| slots.is_busy(session);
        self.control.look(&facts, is_busy, &mut duties)?;
        for duty in duties {
            if let Duty::RaiseFormat(format) = duty {
                self.say(Note::RaisesFormat(format));
            }
            self.submit(Work::Control(duty));
        }
        Ok(())
    }

    fn forget_newcomers(&mut self) {
        let (now_us, folded_lsn) = (self.clocks.now_us, self.folded.stamp.lsn);
        let is_busy = |session| self.slots.is_busy(session);
        for session in self.newcomers.forget(now_us, folded_lsn, is_busy) {
            self.slots.forget(session);
        }
        if self.newcomers.wants_tick() {
            self.submit(Work::Control(Duty::Tick));
        }
    }

    /// Answers waiters whose deadline has passed. Work that nobody waits for any more is not started.
    fn expire_requests(&mut self) {
        let Some(expired) = self.requests.expire(self.clocks.now_us) else {
            return;
        };
        for (requester, too_late) in expired.waiters {
            self.act(Action::Answer(requester, Err(too_late)));
        }
        for id in expired.given_up {
            let gone = Refusal::new(
                Code::Unavailable,
                "request",
                "the caller no longer waits for it",
            );
            self.finish(id, Err(gone));
        }
    }
}
