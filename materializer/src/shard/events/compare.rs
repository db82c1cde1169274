//! Replicas report their digests to each other through the log. Each replica uses them to check its own state
//! (FOLD-X4b).
use crate::failure::Failure;
use crate::plan::control;
use crate::shard::records::Lane;
use crate::shard::votes::{self, Held, Verdict, verdict};
use crate::shard::{Action, Appending, Note, Shard, Task};
use crate::state;
use crate::state::values::AgreedValue;
use crate::view::ViewError;
use dfs_log::Draft;
use dfs_wire::v1;

impl<A> Shard<A> {
    /// Reports the newest digest if this has not been done. Called in every turn, once this replica has caught up.
    pub(super) fn tell_digest(&mut self) -> Result<(), Failure> {
        let (shard, node_id) = (self.own.shard, self.own.owner.node_id);
        let newest = self.last_digest_lsn()?;
        if newest == 0 || self.digests.told_lsn == Some(newest) || self.is_stopping {
            return Ok(());
        }
        let replicas = state::replicas(&self.folded, shard)?;
        let digest = state::digest(&self.folded, newest)?;
        let Some(digest) = digest.filter(|_| replicas.len() > 1 && replicas.contains(&node_id))
        else {
            return Ok(());
        };
        // An earlier process may have reported it, or the state was folded again since. Then other replicas may be
        // waiting for the report of this one.
        let said = state::digests_told(&self.folded, shard)?;
        let begun_lsn = self.own.begun_lsn;
        let is_it = |report: &v1::DigestTold| {
            (report.lsn, report.digest, report.begun_lsn) == (newest, digest, begun_lsn)
        };
        if said
            .iter()
            .any(|report| report.node_id == node_id && is_it(report))
        {
            self.digests.told_lsn = Some(newest);
            return Ok(());
        }
        let lane = self.node_role.primary().map(|primary| primary.lane);
        let Some(lane) = lane.or(self.digests.lane) else {
            if !std::mem::replace(&mut self.digests.is_opening, true) {
                self.begin(Task::OpenDigestLane);
            }
            return Ok(());
        };
        let at = control::DigestAt {
            lsn: newest,
            digest,
        };
        let planned = control::digest_taken(shard, node_id, at, begun_lsn);
        let draft = Draft {
            tags: planned.tags,
            guards: planned.guards_encoded,
            order: None,
            record: planned.encoded,
            privileged: false,
            trace: None,
        };
        self.appending = Some(Appending::Digest { lane, lsn: newest });
        self.act(Action::Append {
            lane,
            beside: None,
            op: None,
            is_awaited: false,
            draft,
        });
        Ok(())
    }

    /// Returns the last folded LSN at which replicas compare their digests.
    fn last_digest_lsn(&self) -> Result<u64, ViewError> {
        let lsn = self.folded.stamp.lsn;
        Ok(lsn - lsn % state::digest_every(&self.folded)?)
    }

    pub(crate) fn take_digest_lane(&mut self, lane: Option<Lane>) -> Result<(), Failure> {
        self.digests.is_opening = false;
        self.digests.lane = lane;
        self.tell_digest()
    }

    /// Judges the state after new digests were reported, and in every turn while it is in doubt.
    pub(super) fn judge_digests(&mut self) -> Result<(), Failure> {
        if !std::mem::take(&mut self.digests.is_unjudged) && !self.is_in_doubt() {
            return Ok(());
        }
        #[cfg(test)]
        if crate::mutants::on(crate::mutants::Mutant::OddGoesOn) {
            return Ok(());
        }
        for (lsn, held, judged) in self.verdicts()? {
            match judged {
                Verdict::Open => continue,
                Verdict::Right { differing } => self.is_right(lsn, held, differing),
                // Records that are not folded yet may show that the difference no longer exists.
                Verdict::Odd | Verdict::Split { .. } if !self.has_caught_up() => {
                    self.digests.doubt(lsn, self.clocks.now_us);
                }
                Verdict::Odd => return Err(self.give_up_state(lsn, held, true)),
                Verdict::Split { waits } => self.split(lsn, held, waits)?,
            }
            break; // digests depend on earlier ones, so the newest decides
        }
        self.say_doubt();
        Ok(())
    }

    /// Returns (LSN, own digest, verdict from the digests of the others), the newest first.
    fn verdicts(&self) -> Result<Vec<(u64, u64, Verdict)>, ViewError> {
        let replicas = state::replicas(&self.folded, self.own.shard)?;
        let agreed_lsn = self.agreed()?.lsn;
        let mut judged = Vec::new();
        let mut lsns = self.digests.votes.lsns();
        if lsns.is_empty() && self.is_in_doubt() {
            lsns.push(self.last_digest_lsn()?); // there is only one replica
        }
        for lsn in lsns {
            if let Some(held) = state::digest(&self.folded, lsn)? {
                let own = Held {
                    node_id: self.own.owner.node_id,
                    digest: held,
                    begun_lsn: self.own.begun_lsn,
                };
                let report = self.digests.votes.at(lsn);
                judged.push((lsn, held, verdict(own, &report, &replicas, agreed_lsn)));
            }
        }
        Ok(judged)
    }

    /// Returns the last digest on which all replicas agreed.
    pub(super) fn agreed(&self) -> Result<AgreedValue, ViewError> {
        state::agreed(&self.folded, self.own.shard)
    }

    fn is_right(&mut self, lsn: u64, held: u64, differing: Vec<u64>) {
        if !differing.is_empty() && lsn > self.digests.reported_lsn && self.has_caught_up() {
            self.digests.reported_lsn = lsn;
            let report = votes::listed(&self.digests.votes.at(lsn));
            self.say(Note::OthersDiffer {
                lsn,
                held,
                report,
                differing,
            });
        }
        self.digests.votes.forget_below(lsn);
        if self.digests.doubted.as_ref().is_some_and(|d| d.lsn <= lsn) {
            self.end_doubt(lsn);
        }
    }
}
