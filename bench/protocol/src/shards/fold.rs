//! Folds the log: a frame takes effect only if all terms that guard it are current.

use crate::shards::names::{CHILDREN, Names, PARENT, host_of};
use crate::shards::state::{Phase, State};
use crate::shards::{ShardsModel, only_if};

/// Three shards, and the children of the last one.
pub(crate) const SHARDS: usize = 5;

/// The first frame has LSN 1. A term is the LSN of the frame that started it, and 0 at the start.
pub(crate) type Lsn = u8;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Frame {
    /// The mutations of the request with this number, with its guards.
    Change(usize),
    /// Starts a term of this shard.
    TermStarted(usize),
    /// Guarded by this term of the parent.
    Split(Lsn),
}

/// The terms that a frame or a lock names, by shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Guards(pub(crate) [Option<Lsn>; SHARDS]);

/// The result of folding a beginning of the log.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Folded {
    pub(crate) names: Names,
    pub(crate) terms: [Lsn; SHARDS],
    pub(crate) is_split: bool,
    /// A frame has taken effect in a tree that its checks would have refused.
    pub(crate) is_broken: bool,
    /// A frame of several shards has taken effect.
    pub(crate) has_crossed: bool,
    /// A frame of several shards was void.
    pub(crate) has_voided: bool,
}

impl Folded {
    /// A host that lags may not know a named term yet. Such a term is not superseded.
    pub(crate) fn supersedes_term(&self, guards: Guards, shard: usize) -> bool {
        guards.0[shard].is_some_and(|term| term < self.terms[shard])
    }

    pub(crate) fn supersedes(&self, guards: Guards) -> bool {
        (0..SHARDS).any(|shard| self.supersedes_term(guards, shard))
    }

    fn has_shard(&self, shard: usize) -> bool {
        match self.is_split {
            true => shard != PARENT,
            false => shard <= PARENT,
        }
    }
}

impl ShardsModel {
    pub(crate) fn truth(&self, state: &State) -> Folded {
        self.fold(state, state.end())
    }

    pub(crate) fn folded(&self, state: &State, host: usize) -> Folded {
        self.fold(state, state.applied[host])
    }

    fn fold(&self, state: &State, through: Lsn) -> Folded {
        let mut folded = Folded::default();
        for (frame, lsn) in state.log.iter().zip(1..=through) {
            match *frame {
                Frame::Change(request) => self.fold_change(&mut folded, state, request),
                Frame::TermStarted(shard) => folded.terms[shard] = lsn,
                Frame::Split(term) if term == folded.terms[PARENT] => {
                    folded.is_split = true;
                    for shard in [PARENT, CHILDREN[0], CHILDREN[1]] {
                        folded.terms[shard] = lsn;
                    }
                }
                Frame::Split(_) => {}
            }
        }
        folded
    }

    fn fold_change(&self, folded: &mut Folded, state: &State, request: usize) {
        let operation = self.scenario.operations[request];
        let (keys, names) = (operation.keys(), folded.names);
        if folded.supersedes(state.requests[request].guards) {
            folded.has_voided |= keys.len() > 1;
            return;
        }
        folded.has_crossed |= keys.len() > 1;
        folded.is_broken |= !keys.iter().all(|key| names.allows(operation, *key));
        folded.names = names.after(operation);
    }

    /// Another replica takes the shard, or its primary leaves the operations that it has prepared (rule 6).
    pub(crate) fn start_term(&self, state: &mut State, shard: usize) -> Option<()> {
        state.terms_left = state.terms_left.checked_sub(1)?;
        only_if(self.scenario.uses(host_of(shard)) && self.truth(state).has_shard(shard))?;
        state.log.push(Frame::TermStarted(shard));
        Some(())
    }

    /// Folds one frame, and ends locks (rule 6). A coordinator that loses its term sends nothing more.
    pub(crate) fn fold_next(&self, state: &mut State, host: usize) -> Option<()> {
        only_if(self.scenario.uses(host))?;
        let frame = *state.log.get(usize::from(state.applied[host]))?;
        state.applied[host] += 1;
        let folded = self.folded(state, host);
        state.locks.retain(|lock| {
            let ends = frame == Frame::Change(lock.request) || folded.supersedes(lock.guards);
            lock.key.host() != host || !ends
        });
        for (request, operation) in state.requests.iter_mut().zip(self.scenario.operations) {
            let mut own = (0..SHARDS).filter(|shard| host_of(*shard) == host);
            let is_deposed = own.any(|shard| folded.supersedes_term(request.guards, shard));
            if operation.coordinator() == host && request.is_preparing() && is_deposed {
                request.end(Phase::Abandoned);
            }
        }
        Some(())
    }
}
