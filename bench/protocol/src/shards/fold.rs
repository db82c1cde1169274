//! Folds the log: a frame takes effect only in its term, and only if its shard has not been locked since (FOLD-L3).

use crate::shards::ShardsModel;
use crate::shards::mutant::Mutant;
use crate::shards::names::{Names, Operation, SHARDS, Shards};
use crate::shards::state::{Frame, Lsn, Record};

/// The most operations of a scenario.
const REQUESTS_MAX: usize = 4;

/// The result of folding a beginning of the log.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Folded {
    pub(crate) names: Names,
    pub(crate) terms: [Lsn; SHARDS],
    /// `None` for shard 0, and for a shard that is locked or does not exist.
    pub(crate) unlocked: [Option<Lsn>; SHARDS],
    pub(crate) is_split: bool,
    /// For each request with a result in its slot: the host that has planned it.
    pub(crate) done_by: [Option<usize>; REQUESTS_MAX],
    /// A change has taken effect in a tree that its checks would have refused.
    pub(crate) is_broken: bool,
    pub(crate) is_doubled: bool,
    pub(crate) has_voided: bool,
    /// A change of another primary has taken effect after an unlock.
    pub(crate) has_continued: bool,
}

impl Folded {
    pub(crate) fn unlocked_shards(&self) -> Shards {
        let unlocked = (0..SHARDS).filter(|shard| self.unlocked[*shard].is_some());
        unlocked.fold(0, |set, shard| set | (1 << shard))
    }

    fn set_unlocked(&mut self, shards: Shards, lsn: Option<Lsn>) {
        for (shard, unlocked) in self.unlocked.iter_mut().enumerate() {
            if shards & (1 << shard) != 0 {
                *unlocked = lsn;
            }
        }
    }
}

impl ShardsModel {
    pub(crate) fn fold(&self, frames: &[Frame]) -> Folded {
        let is_split = self.scenario.begins_split;
        let mut folded = Folded {
            is_split,
            unlocked: [None, Some(0), is_split.then_some(0)],
            ..Folded::default()
        };
        for (frame, lsn) in frames.iter().zip(1..) {
            match frame.record {
                Record::TermStarted => folded.terms[frame.host] = lsn,
                _ if !self.guards_hold(&folded, frame) => folded.has_voided = true,
                Record::ShardsLocked(shards) => folded.set_unlocked(shards, None),
                Record::ShardsUnlocked(shards) => folded.set_unlocked(shards, Some(lsn)),
                Record::Change { request, .. } => self.fold_change(&mut folded, frame, request),
            }
        }
        folded
    }

    fn guards_hold(&self, folded: &Folded, frame: &Frame) -> bool {
        let is_unlocked = frame.unlocked == folded.unlocked[frame.host];
        frame.term == folded.terms[frame.host] && (is_unlocked || self.is(Mutant::LockVoidsNothing))
    }

    fn fold_change(&self, folded: &mut Folded, frame: &Frame, request: usize) {
        let operation = self.scenario.operations[request];
        folded.is_broken |= !folded.names.allows(operation);
        folded.is_doubled |= folded.done_by[request].replace(frame.host).is_some();
        folded.has_continued |= frame.unlocked.is_some_and(|lsn| lsn > 0);
        folded.names.apply(operation);
        if operation.sets_map() {
            folded.is_split = operation == Operation::Split;
            if !self.is(Mutant::SplitWithoutLock) {
                folded.unlocked = [None; SHARDS];
            }
        }
    }
}
