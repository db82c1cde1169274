//! The model of locks and splits between shards, for stateright.
//!
//! A cluster has one shard. This model checks a protocol for several before any code depends on it, so its rules are
//! written here and not in FOLD.md:
//!
//! 1. An operation on several shards is one frame, which is guarded by the terms of all of them.
//! 2. The shard of the first key coordinates. It prepares the keys in the order of their shards, shard 0 last.
//! 3. A participant locks the key, waits until its own frames in flight are folded, checks its state, and answers with
//!    its term and the LSN `at` of that state. The coordinator folds up to the largest `at`, and appends the frame.
//! 4. Shard 0 prepares every change of the skeleton, and checks for cycles in its state at `at`.
//! 5. The removal of a directory with content locks everything below it.
//! 6. A lock ends with `Unlock`, when its frame is folded, or when a term that it names is superseded. There is no
//!    record of an abort: a participant that wants to leave starts a new term.
//! 7. A coordinator that has sent `Unlock` never appends the frame.
//! 8. A split is guarded by the term of the parent, and starts the terms of both children in the same process. The pins
//!    of the children exist before it is appended.
//!
//! | file | contents |
//! |---|---|
//! | `shards/names.rs` | keys, their shards, and the operations |
//! | `shards/state.rs`, `shards/fold.rs` | the state of the model; frames and guards |
//! | `shards/locks.rs` | rules 1 to 7 |
//! | `shards/split.rs` | rule 8, snapshots and the trim |
//! | `shards/property.rs` | the properties to check |
//! | `shards/scenario.rs`, `shards/mutant.rs` | the sizes of a search; rules that are left out |
//!
//! A host stands for the successive primaries of its shards. It acts in its old term until it has folded the new one,
//! and then forgets everything but the log. The model has no merges of shards, no retries and no reads.

use stateright::{Model, Property};

use crate::shards::fold::SHARDS;
use crate::shards::mutant::Mutant;
use crate::shards::names::{HOSTS, Key};
use crate::shards::scenario::Scenario;
use crate::shards::state::State;

pub mod mutant;
pub mod names;
pub mod scenario;
pub mod state;

mod fold;
mod locks;
mod property;
mod split;

/// A bounded world that follows these rules, or all but one of them.
#[derive(Clone, Debug)]
pub struct ShardsModel {
    pub scenario: Scenario,
    pub mutant: Option<Mutant>,
}

/// A step of one participant. Requests are counted in the order of the scenario's operations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    PlanAlone { request: usize },
    PrepareArrives { request: usize },
    Lock { request: usize },
    AnswerPrepare { request: usize },
    Append { request: usize },
    GiveUp { request: usize },
    Cut { request: usize },
    UnlockArrives { key: Key },
    Fold { host: usize },
    StartTerm { shard: usize },
    PinChildren,
    AppendSplit,
    CutSplit,
    UnpinParent,
    Snapshot { child: usize },
    Trim,
}

impl ShardsModel {
    pub(crate) fn is(&self, mutant: Mutant) -> bool {
        self.mutant == Some(mutant)
    }

    /// Returns `None` if the step is not possible now.
    fn take(&self, state: &mut State, action: Action) -> Option<()> {
        match action {
            Action::PlanAlone { request } => self.plan_alone(state, request),
            Action::PrepareArrives { request } => self.prepare_arrives(state, request),
            Action::Lock { request } => self.lock(state, request),
            Action::AnswerPrepare { request } => self.answer_prepare(state, request),
            Action::Append { request } => self.append(state, request),
            Action::GiveUp { request } => self.give_up(state, request),
            Action::Cut { request } => state.cut(request),
            Action::UnlockArrives { key } => state.unlock_arrives(key),
            Action::Fold { host } => self.fold_next(state, host),
            Action::StartTerm { shard } => self.start_term(state, shard),
            Action::PinChildren => self.pin_children(state),
            Action::AppendSplit => self.append_split(state),
            Action::CutSplit => state.cut_split(),
            Action::UnpinParent => self.unpin_parent(state),
            Action::Snapshot { child } => self.snapshot(state, child),
            Action::Trim => state.trim(),
        }
    }
}

/// Lets a step continue only if the condition holds.
fn only_if(condition: bool) -> Option<()> {
    condition.then_some(())
}

impl Model for ShardsModel {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State::at_start(&self.scenario)]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        for request in 0..state.requests.len() {
            actions.extend([
                Action::PlanAlone { request },
                Action::PrepareArrives { request },
                Action::Lock { request },
                Action::AnswerPrepare { request },
                Action::Append { request },
                Action::GiveUp { request },
                Action::Cut { request },
            ]);
        }
        actions.extend(Key::ALL.map(|key| Action::UnlockArrives { key }));
        actions.extend((0..HOSTS).map(|host| Action::Fold { host }));
        actions.extend((0..SHARDS).map(|shard| Action::StartTerm { shard }));
        if self.scenario.splits {
            actions.extend([
                Action::PinChildren,
                Action::AppendSplit,
                Action::CutSplit,
                Action::UnpinParent,
                Action::Snapshot { child: 0 },
                Action::Snapshot { child: 1 },
                Action::Trim,
            ]);
        }
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut next = state.clone();
        self.take(&mut next, action)?;
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        property::all(&self.scenario)
    }
}
