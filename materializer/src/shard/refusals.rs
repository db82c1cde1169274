//! Refusals are treated as reads: each waits until it is certainly true before it is sent (FOLD-P3). The same applies
//! to requests that only ask for a plan.
use super::requests::OpId;
use dfs_wire::Refusal;
use dfs_wire::v1::answer::Body;

#[derive(Default)]
pub(crate) struct Refusals {
    waiting: Vec<Waiting>,
    /// The last round of `End` that was requested.
    round: u64,
    is_asking: bool,
}

pub(crate) struct Waiting {
    pub(crate) op: OpId,
    pub(crate) outcome: Result<Body, Refusal>,
    /// All plans up to this one must be folded.
    after: u64,
    /// FOLD-P3: the LSN before the next plan, once that is folded.
    pub(crate) lsn: Option<u64>,
    /// An `End` of this round was requested after the request had arrived.
    round: u64,
    /// The next LSN that this `End` returned.
    next_lsn: Option<u64>,
}

impl Refusals {
    /// Adds a refusal. Returns the round of the `End` to request, if one is needed.
    pub(crate) fn add(
        &mut self,
        op: OpId,
        outcome: Result<Body, Refusal>,
        after: u64,
    ) -> Option<u64> {
        self.waiting.push(Waiting {
            op,
            outcome,
            after,
            lsn: None,
            round: self.round + 1,
            next_lsn: None,
        });
        self.ask()
    }

    /// An `End` in flight is enough for all refusals that arrived before it was requested.
    fn ask(&mut self) -> Option<u64> {
        if self.is_asking {
            return None;
        }
        self.is_asking = true;
        self.round += 1;
        Some(self.round)
    }

    /// Returns the next round to request, for refusals that have arrived in the meantime.
    pub(crate) fn heard_end(&mut self, round: u64, next_lsn: u64) -> Option<u64> {
        self.is_asking = false;
        let mut is_unheard = false;
        for waiting in &mut self.waiting {
            if waiting.round <= round {
                waiting.next_lsn.get_or_insert(next_lsn);
            } else {
                is_unheard = true;
            }
        }
        is_unheard.then(|| self.ask()).flatten()
    }

    /// Notes that a plan is folded at this LSN.
    pub(crate) fn landed(&mut self, ticket: u64, lsn: u64) {
        for waiting in self.waiting.iter_mut().filter(|it| it.after < ticket) {
            waiting.lsn.get_or_insert(lsn - 1);
        }
    }

    /// Returns the refusals that are true now, if this node's term is still current.
    pub(crate) fn take_true(&mut self, applied_lsn: u64, folded_ticket: u64) -> Vec<Waiting> {
        let is_true = |waiting: &mut Waiting| {
            waiting.after <= folded_ticket
                && waiting
                    .next_lsn
                    .is_some_and(|next_lsn| applied_lsn + 1 >= next_lsn)
        };
        self.waiting.extract_if(.., is_true).collect()
    }

    /// Removes all refusals, and returns their requests.
    pub(crate) fn take_all(&mut self) -> Vec<OpId> {
        self.waiting.drain(..).map(|waiting| waiting.op).collect()
    }

    /// Removes all refusals, because the term is over.
    pub(crate) fn clear(&mut self) {
        self.waiting.clear();
    }
}
