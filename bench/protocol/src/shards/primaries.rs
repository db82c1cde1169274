//! The steps of the primaries: they plan requests, and that of the cluster locks and unlocks shards (FOLD-L3).

use crate::shards::fold::Folded;
use crate::shards::mutant::Mutant;
use crate::shards::names::{FIRST, Names, Operation, Shards, other_shards};
use crate::shards::state::{Frame, Record, State};
use crate::shards::{ShardsModel, only_if};

/// The knowledge of one host: its folded state, and the overlay of its frames in flight (FOLD-P1).
struct Known {
    host: usize,
    folded: Folded,
    /// The tree with the overlay.
    names: Names,
    requests: Vec<usize>,
    locking: Shards,
    unlocking: Shards,
    /// A frame in flight writes the map.
    changes_map: bool,
}

impl Known {
    fn append(&self, state: &mut State, record: Record) {
        state.lanes[self.host].push(Frame {
            host: self.host,
            term: self.folded.terms[self.host],
            unlocked: self.folded.unlocked[self.host],
            record,
        });
    }
}

impl ShardsModel {
    fn known(&self, state: &State, host: usize) -> Known {
        let (read, unread) = state.log.split_at(state.applied[host]);
        let folded = self.fold(read);
        let mut known = Known {
            host,
            folded,
            names: folded.names,
            requests: Vec::new(),
            locking: 0,
            unlocking: 0,
            changes_map: false,
        };
        // A new term empties the overlay, and so does a lock.
        let is_in_overlay = |frame: &&Frame| {
            let is_kept = frame.unlocked == folded.unlocked[host] || self.is(Mutant::OverlayKept);
            frame.host == host && frame.term == folded.terms[host] && is_kept
        };
        let frames = unread.iter().chain(&state.lanes[host]);
        for frame in frames.filter(is_in_overlay) {
            match frame.record {
                Record::TermStarted => {}
                Record::ShardsLocked(shards) => known.locking |= shards,
                Record::ShardsUnlocked(shards) => known.unlocking |= shards,
                Record::Change {
                    request,
                    saw_target,
                } => {
                    let operation = self.scenario.operations[request];
                    match operation {
                        Operation::Release => known.names.target_exists = saw_target,
                        _ => known.names.apply(operation),
                    }
                    known.changes_map |= operation.sets_map();
                    known.requests.push(request);
                }
            }
        }
        known.changes_map |= (known.locking | known.unlocking) != 0;
        known
    }

    fn needs(&self, known: &Known, operation: Operation) -> Shards {
        match operation {
            Operation::Remove if self.is(Mutant::RemovalWithoutShardsBelow) => FIRST,
            Operation::Split if self.is(Mutant::SplitWithoutLock) => FIRST,
            _ => operation.needs(known.folded.is_split),
        }
    }

    /// FOLD-L3: each shard has one planner at each LSN.
    fn has_shards(&self, known: &Known, needed: Shards) -> bool {
        let mut unlocked = known.folded.unlocked_shards();
        if known.host != 0 {
            return needed == 1 << known.host && needed & unlocked != 0;
        }
        if !self.is(Mutant::PlanAfterUnlock) {
            unlocked |= known.unlocking;
        }
        if self.is(Mutant::PlanBeforeLockIsFolded) {
            unlocked &= !known.locking;
        }
        needed & unlocked == 0
    }

    pub(crate) fn plan(&self, state: &mut State, request: usize, host: usize) -> Option<()> {
        state.attempts_left[request] = state.attempts_left[request].checked_sub(1)?;
        let (operation, known) = (self.scenario.operations[request], self.known(state, host));
        only_if(self.has_shards(&known, self.needs(&known, operation)))?;
        only_if(!operation.sets_map() || !known.changes_map)?;
        let is_release = operation == Operation::Release;
        only_if(!is_release || known.locking == 0 || self.is(Mutant::ReleaseDuringLock))?;
        // FOLD-P4, FOLD-L9: an attempt finds the record in flight, or the result in the slot.
        let is_seen = |planner: usize| planner == host || !self.is(Mutant::SlotNotReadAgain);
        let is_done = known.folded.done_by[request].is_some_and(is_seen);
        only_if(!is_done && !known.requests.contains(&request))?;
        only_if(known.names.allows(operation))?;
        let change = Record::Change {
            request,
            saw_target: is_release && known.names.target_exists,
        };
        known.append(state, change);
        Some(())
    }

    /// Locks the shards for which a request waits.
    pub(crate) fn lock(&self, state: &mut State, request: usize) -> Option<()> {
        state.locks_left = state.locks_left.checked_sub(1)?;
        let known = self.known(state, 0);
        let needed = self.needs(&known, self.scenario.operations[request]);
        let lacking = needed & known.folded.unlocked_shards();
        only_if(lacking != 0 && state.attempts_left[request] > 0 && !known.changes_map)?;
        known.append(state, Record::ShardsLocked(lacking));
        Some(())
    }

    /// Unlocks all shards, also those that an earlier primary has locked.
    pub(crate) fn unlock(&self, state: &mut State) -> Option<()> {
        let known = self.known(state, 0);
        let locked = other_shards(known.folded.is_split) & !known.folded.unlocked_shards();
        only_if(locked != 0 && !known.changes_map)?;
        known.append(state, Record::ShardsUnlocked(locked));
        Some(())
    }
}
