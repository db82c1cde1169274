//! The model of locks, splits and merges of shards (FOLD-L2, FOLD-L3, FOLD-L6, FOLD-L7, FOLD-L9), for stateright.
//!
//! | file | contents |
//! |---|---|
//! | `shards/names.rs` | the tree, the operations, and the shards that they need |
//! | `shards/state.rs`, `shards/fold.rs` | the state of the model; frames and guards |
//! | `shards/primaries.rs` | the steps of the primaries |
//! | `shards/property.rs` | the properties to check |
//! | `shards/scenario.rs`, `shards/mutant.rs` | the sizes of a search; rules that are left out |
//!
//! Each shard has a *host*, which stands for its successive primaries. A host acts in its old term until it has folded the
//! new one, and then forgets everything but the log. Any attempt of a request may reach any host.
//! The model has no reads, no refusals and no time, so it checks neither FOLD-L5 nor FOLD-L10.

use stateright::{Model, Property};

use crate::shards::mutant::Mutant;
use crate::shards::scenario::Scenario;
use crate::shards::state::State;

pub mod mutant;
pub mod names;
pub mod scenario;
pub mod state;

mod fold;
mod primaries;
mod property;

/// A bounded world that follows the rules, or all but one of them.
#[derive(Clone, Debug)]
pub struct ShardsModel {
    pub scenario: Scenario,
    pub mutant: Option<Mutant>,
}

/// A step of one participant. Requests are counted in the order of the scenario's operations, and hosts by their shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Plan { request: usize, host: usize },
    Lock { request: usize },
    Unlock,
    Cut { host: usize },
    Fold { host: usize },
    StartTerm { host: usize },
}

impl ShardsModel {
    pub(crate) fn is(&self, mutant: Mutant) -> bool {
        self.mutant == Some(mutant)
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

    fn actions(&self, _: &State, actions: &mut Vec<Action>) {
        let requests = || 0..self.scenario.operations.len();
        for host in 0..self.scenario.hosts() {
            actions.extend(requests().map(|request| Action::Plan { request, host }));
            actions.extend([
                Action::Cut { host },
                Action::Fold { host },
                Action::StartTerm { host },
            ]);
        }
        actions.extend(requests().map(|request| Action::Lock { request }));
        actions.push(Action::Unlock);
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut next = state.clone();
        match action {
            Action::Plan { request, host } => self.plan(&mut next, request, host)?,
            Action::Lock { request } => self.lock(&mut next, request)?,
            Action::Unlock => self.unlock(&mut next)?,
            Action::Cut { host } => next.cut(host)?,
            Action::Fold { host } => next.fold_next(host)?,
            Action::StartTerm { host } => next.start_term(host)?,
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        property::all()
    }
}
