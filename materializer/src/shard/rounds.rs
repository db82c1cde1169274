//! The rounds in which the primary of the cluster locks other shards, plans for them, and unlocks them (FOLD-L5).
use super::requests::OpId;
use dfs_wire::shards::ShardSet;

/// The longest pause between two rounds. A slow lock must not delay the next round by as much again.
const REST_MAX_US: u64 = 20_000;
/// Shards stay locked for this long while a request of the round waits for another record.
const HOLD_MAX_US: u64 = 100_000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Idle,
    Locking,
    Locked,
    Unlocking,
    Unlocked,
    Resting,
}

/// The next step of a round.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Next {
    Lock,
    /// These requests are planned first, and then the shards are unlocked.
    Unlock(Vec<OpId>),
    /// The other primaries get as much time as a record needs, in µs. Otherwise all their frames could be void.
    Rest(u64),
}

#[derive(Default)]
pub(crate) struct Rounds {
    phase: Phase,
    /// When the phase `Locking` or `Unlocking` began.
    since_us: u64,
    rest_us: u64,
    /// The requests of the next round.
    waiting: Vec<OpId>,
    /// The shards that they need.
    pub(crate) wanted: ShardSet,
    /// The requests of this round.
    admitted: Vec<OpId>,
    /// The work that locks or unlocks.
    pub(crate) op: Option<OpId>,
    /// The shards that a record in flight unlocks. No plan may follow it (FOLD-L3).
    pub(crate) unlocking: ShardSet,
}

impl Rounds {
    pub(crate) fn wait(&mut self, id: OpId, shards: ShardSet) {
        self.waiting.push(id);
        self.wanted = self.wanted.with(shards);
    }

    pub(crate) fn waiting(&self) -> &[OpId] {
        &self.waiting
    }

    /// `is_due`: a locked shard has a primary of its own.
    pub(crate) fn next(&mut self, is_due: bool, now_us: u64) -> Option<Next> {
        if self.phase == Phase::Unlocked && self.rest_us == 0 {
            self.phase = Phase::Idle;
        }
        let (phase, next) = match self.phase {
            Phase::Idle if is_due => {
                (self.rest_us, self.admitted) = (0, Vec::new());
                (Phase::Unlocking, Next::Unlock(Vec::new()))
            }
            Phase::Idle if !self.waiting.is_empty() => (Phase::Locking, Next::Lock),
            Phase::Locked => {
                self.rest_us = now_us.saturating_sub(self.since_us).min(REST_MAX_US);
                self.admitted = std::mem::take(&mut self.waiting);
                // Requests from the last round may be behind newer ones in this list.
                self.admitted.sort_unstable();
                self.wanted = ShardSet::default();
                (Phase::Unlocking, Next::Unlock(self.admitted.clone()))
            }
            Phase::Unlocked => (Phase::Resting, Next::Rest(self.rest_us)),
            Phase::Idle | Phase::Locking | Phase::Unlocking | Phase::Resting => return None,
        };
        (self.phase, self.since_us) = (phase, now_us);
        Some(next)
    }

    pub(crate) fn is_locking(&self) -> bool {
        self.phase == Phase::Locking
    }

    /// Returns the requests for which the shards may stay locked.
    pub(crate) fn awaited(&self, now_us: u64) -> &[OpId] {
        match now_us.saturating_sub(self.since_us) < HOLD_MAX_US {
            true => &self.admitted,
            false => &[],
        }
    }

    /// Notes that work has ended. Work of an earlier term has no effect here.
    pub(crate) fn finished(&mut self, id: OpId) {
        if self.op.take_if(|op| *op == id).is_none() {
            return;
        }
        self.unlocking = ShardSet::default();
        self.phase = match self.phase {
            Phase::Locking => Phase::Locked,
            _ => Phase::Unlocked,
        };
    }

    pub(crate) fn rested(&mut self) {
        if self.phase == Phase::Resting {
            self.phase = Phase::Idle;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Next, OpId, Rounds, ShardSet};

    #[test]
    fn requests_share_a_round_and_the_next_one_follows_a_rest() {
        let mut rounds = Rounds::default();
        assert_eq!(rounds.next(false, 0), None);
        rounds.wait(OpId(1), ShardSet::of(1));
        assert_eq!(rounds.next(false, 100), Some(Next::Lock));
        rounds.op = Some(OpId(2));
        rounds.wait(OpId(3), ShardSet::of(2));
        rounds.finished(OpId(9));
        assert_eq!(rounds.next(false, 200), None);
        assert!(rounds.is_locking());
        rounds.finished(OpId(2));
        assert!(!rounds.is_locking());
        let both = vec![OpId(1), OpId(3)];
        assert_eq!(rounds.next(true, 400), Some(Next::Unlock(both)));
        rounds.op = Some(OpId(4));
        rounds.wait(OpId(3), ShardSet::of(2));
        rounds.finished(OpId(4));
        assert_eq!(rounds.next(false, 700), Some(Next::Rest(300)));
        assert_eq!(rounds.next(false, 800), None);
        rounds.rested();
        assert_eq!(rounds.next(false, 1000), Some(Next::Lock));
        assert_eq!(rounds.wanted, ShardSet::of(2));
    }
}
