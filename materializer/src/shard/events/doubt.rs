//! Handles a difference between replicas until it is clear which one is wrong. Until then, nothing is answered. The
//! wrong replica begins again with an empty store (FOLD-X4b).
use crate::failure::Failure;
use crate::shard::digests::{Doubt, Refold, Suspect};
use crate::shard::votes;
use crate::shard::{Action, Note, Shard, Task};
use crate::state;
use dfs_wire::{Code, Refusal};

impl<A> Shard<A> {
    pub(super) fn end_doubt(&mut self, lsn: u64) {
        self.say(Note::DigestsAgree { lsn });
        (self.digests.doubted, self.digests.suspect) = (None, None);
        self.act(Action::Doubt(None));
        self.act(Action::Proved);
        self.stand();
        self.answer_refusals();
    }

    /// It is unknown which side is right. Both stop answering, and the log is folded again in a separate store.
    pub(super) fn split(&mut self, lsn: u64, held: u64, waits: bool) -> Result<(), Failure> {
        let now_us = self.clocks.now_us;
        let was_known = self.digests.doubted.as_ref().is_some_and(|d| d.differs);
        self.digests.doubt(lsn, now_us);
        if !was_known {
            let report = votes::listed(&self.digests.votes.at(lsn));
            self.say(Note::DigestsDiffer { lsn, held, report });
        }
        let agreed = self.agreed()?;
        if let Some(doubted) = &mut self.digests.doubted
            && doubted.wants_refold(waits, now_us)
        {
            doubted.refold = Refold::Running;
            self.begin(Task::Refold { lsn, agreed });
        }
        Ok(())
    }

    /// A replica that differs from its own refold is wrong. If this replica does not differ, the other one may be
    /// wrong.
    pub(crate) fn refolded(
        &mut self,
        lsn: u64,
        outcome: Result<u64, Refusal>,
    ) -> Result<(), Failure> {
        let held = state::digest(&self.folded, lsn)?;
        let report = votes::listed(&self.digests.votes.at(lsn));
        let Some(doubted) = &mut self.digests.doubted else {
            return Ok(()); // others have reported since
        };
        match (outcome, held) {
            (Ok(refolded), Some(held)) if refolded != held => {
                return Err(self.give_up_state(lsn, held, false));
            }
            (Ok(_), _) => {
                doubted.refold = Refold::Same;
                self.say(Note::RefoldAgrees { lsn, report });
            }
            (Err(why), _) => {
                doubted.refold = Refold::Failed(self.clocks.now_us);
                self.say(Note::RefoldFailed { lsn, why });
            }
        }
        Ok(())
    }

    /// Gives up the state. The role ends, and is opened again with a state that is folded from the beginning.
    pub(super) fn give_up_state(&mut self, lsn: u64, held: u64, by_majority: bool) -> Failure {
        let report = votes::listed(&self.digests.votes.at(lsn));
        let agreed_lsn = match self.agreed() {
            Ok(agreed) => agreed.lsn,
            Err(unreadable) => return unreadable.into(),
        };
        let attempt = self.digests.suspect.map_or(0, |suspect| suspect.attempt) + 1;
        self.act(Action::GiveUp(Suspect {
            lsn,
            agreed_lsn,
            by_majority,
            attempt,
        }));
        let what = format!("the state at LSN {lsn}");
        let why = format!(
            "digests differ: it is {held:016x} here, and the replicas have reported {report}"
        );
        let refusal = Refusal::new(Code::Corrupt, what, why).advice(
            "This replica moves its state aside, and computes it again from the log by itself; check the disk and memory \
             of this machine",
        );
        refusal.into()
    }

    pub(super) fn doubt_now(&self) -> Option<Doubt> {
        let doubted = self.digests.doubted.as_ref()?;
        let why = match doubted.differs {
            true => "another replica has another digest for it",
            false => {
                "it replaces a wrong state, and has not been compared with the other replicas yet"
            }
        };
        let what = format!("the state at LSN {}", doubted.lsn);
        let why = Refusal::new(Code::Unavailable, what, why)
            .advice("Ask another replica; the log file of this process has the details");
        Some(Doubt {
            why,
            is_young: doubted.is_young(self.clocks.now_us),
        })
    }

    /// Tells clients about the doubt, unless it is very recent.
    pub(super) fn say_doubt(&mut self) {
        let Some(doubt) = self.doubt_now() else {
            return;
        };
        if !doubt.is_young && self.leads_any_shard() {
            // A change that was not appended has had no effect, so the client can repeat it.
            for id in self.requests.not_appended() {
                self.finish(id, Err(doubt.why.clone()));
            }
        }
        self.act(Action::Doubt(Some(doubt)));
        self.stand();
    }
}
