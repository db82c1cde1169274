//! The steps of coordinators and participants (rules 1 to 7).

use crate::shards::fold::{Frame, Guards};
use crate::shards::mutant::Mutant;
use crate::shards::names::Key;
use crate::shards::state::{Lock, Phase, State};
use crate::shards::{ShardsModel, only_if};

impl ShardsModel {
    /// Plans an operation of a single shard. It takes no lock, but waits while another operation has one.
    pub(crate) fn plan_alone(&self, state: &mut State, number: usize) -> Option<()> {
        let operation = self.scenario.operations[number];
        let &[key] = operation.keys() else {
            return None;
        };
        only_if(state.requests[number].phase == Phase::Sent && state.holder(key).is_none())?;
        let folded = self.folded(state, key.host());
        let request = &mut state.requests[number];
        if folded.names.allows(operation, key) {
            let shard = key.shard(folded.is_split);
            request.guards.0[shard] = Some(folded.terms[shard]);
            request.phase = Phase::InFlight;
        } else {
            request.end(Phase::Refused);
        }
        Some(())
    }

    /// Returns the key that an operation of several shards prepares now, if it is in this phase.
    fn key_in(&self, state: &State, number: usize, phase: Phase) -> Option<Key> {
        let keys = self.scenario.operations[number].keys();
        let request = &state.requests[number];
        only_if(keys.len() > 1 && request.phase == phase)?;
        keys.get(request.prepared).copied()
    }

    /// Rule 4: only shard 0 checks for cycles.
    fn finds_cycle(&self, state: &State, number: usize, key: Key) -> bool {
        let names = self.folded(state, key.host()).names;
        key == Key::Skeleton && names.after(self.scenario.operations[number]).has_cycle()
    }

    pub(crate) fn prepare_arrives(&self, state: &mut State, number: usize) -> Option<()> {
        let key = self.key_in(state, number, Phase::Sent)?;
        if self.is(Mutant::CycleCheckBeforeAt) {
            let has_cycle = self.finds_cycle(state, number, key);
            state.requests[number].early_cycle = Some(has_cycle);
        }
        state.requests[number].phase = Phase::Queued;
        Some(())
    }

    pub(crate) fn lock(&self, state: &mut State, number: usize) -> Option<()> {
        let key = self.key_in(state, number, Phase::Queued)?;
        let folded = self.folded(state, key.host());
        only_if(state.holder(key).is_none())?;
        let request = &mut state.requests[number];
        // Rule 6 would end this lock at once.
        only_if(!folded.supersedes(request.guards))?;
        let shard = key.shard(folded.is_split);
        request.guards.0[shard] = Some(folded.terms[shard]);
        request.phase = Phase::Locked;
        let guards = request.guards;
        state.locks.push(Lock {
            key,
            request: number,
            guards,
        });
        state.locks.sort_by_key(|lock| lock.key as usize);
        Some(())
    }

    /// Returns true if the host has appended a frame that it has not folded, and that may still take effect.
    fn has_frames_in_flight(&self, state: &State, host: usize) -> bool {
        let folded = self.folded(state, host);
        let known = &state.log[..usize::from(state.applied[host])];
        state.requests.iter().enumerate().any(|(number, request)| {
            self.scenario.operations[number].coordinator() == host
                && matches!(request.phase, Phase::InFlight | Phase::Cut)
                && !known.contains(&Frame::Change(number))
                && !folded.supersedes(request.guards)
        })
    }

    /// Rule 3. After a refusal the coordinator sends `Unlock`.
    pub(crate) fn answer_prepare(&self, state: &mut State, number: usize) -> Option<()> {
        let key = self.key_in(state, number, Phase::Locked)?;
        let (operation, host) = (self.scenario.operations[number], key.host());
        only_if(state.holder(key) == Some(number))?;
        let waits = !self.is(Mutant::PrepareWithoutWaiting);
        only_if(!(waits && self.has_frames_in_flight(state, host)))?;
        let is_allowed = self.folded(state, host).names.allows(operation, key);
        let has_cycle = self.finds_cycle(state, number, key);
        let request = &mut state.requests[number];
        let has_cycle = request.early_cycle.take().unwrap_or(has_cycle);
        if has_cycle || !is_allowed {
            request.has_unlocked = true;
            request.end(Phase::Refused);
            return Some(());
        }
        request.at = request.at.max(state.applied[host]);
        request.prepared += 1;
        request.phase = match request.prepared == operation.keys().len() {
            true => Phase::Ready,
            false => Phase::Sent,
        };
        Some(())
    }

    pub(crate) fn append(&self, state: &mut State, number: usize) -> Option<()> {
        let applied = state.applied[self.scenario.operations[number].coordinator()];
        let request = &mut state.requests[number];
        only_if(request.phase == Phase::Ready && applied >= request.at)?;
        (request.phase, request.at) = (Phase::InFlight, 0);
        Some(())
    }

    /// The coordinator sends `Unlock`, because a participant is busy or its answer is late (rule 7).
    pub(crate) fn give_up(&self, state: &mut State, number: usize) -> Option<()> {
        let request = &mut state.requests[number];
        let has_locked = request.guards != Guards::default();
        only_if(request.is_preparing() && has_locked && !request.has_unlocked)?;
        request.has_unlocked = true;
        if !(self.is(Mutant::AppendAfterUnlock) && request.phase == Phase::Ready) {
            request.end(Phase::Abandoned);
        }
        Some(())
    }
}

impl State {
    /// Gives a frame its LSN. Frames of different lanes are cut in any order, however late.
    pub(crate) fn cut(&mut self, number: usize) -> Option<()> {
        only_if(self.requests[number].phase == Phase::InFlight)?;
        self.requests[number].phase = Phase::Cut;
        self.log.push(Frame::Change(number));
        Some(())
    }

    pub(crate) fn unlock_arrives(&mut self, key: Key) -> Option<()> {
        let holder = self.holder(key)?;
        only_if(self.requests[holder].has_unlocked)?;
        self.locks.retain(|lock| lock.key != key);
        Some(())
    }
}
