//! Properties of the model of shards that must hold in every state, and states that must be reachable.

use stateright::Property;

use crate::shards::ShardsModel;
use crate::shards::scenario::Scenario;
use crate::shards::state::{Phase, State};

pub(crate) fn all(scenario: &Scenario) -> Vec<Property<ShardsModel>> {
    let mut properties = vec![
        Property::always("an effect meets what its plan relied on", nothing_broken),
        Property::always("no directory lies below itself", no_cycle),
        Property::always("no lock outlives its operation", no_lock_is_left),
        Property::always("every shard can be rebuilt", can_be_rebuilt),
        Property::sometimes("a frame of several shards takes effect", has_crossed),
        Property::sometimes("a frame of several shards is void", has_voided),
        Property::sometimes("a request is refused", is_refused),
    ];
    if scenario.splits {
        let name = "the log is trimmed after a split";
        properties.push(Property::sometimes(name, is_trimmed));
    }
    properties
}

fn nothing_broken(model: &ShardsModel, state: &State) -> bool {
    !model.truth(state).is_broken
}

fn no_cycle(model: &ShardsModel, state: &State) -> bool {
    !model.truth(state).names.has_cycle()
}

/// A host that has folded the whole log keeps a lock only while its operation continues or `Unlock` is on its way.
fn no_lock_is_left(_: &ShardsModel, state: &State) -> bool {
    state.locks.iter().all(|lock| {
        let request = &state.requests[lock.request];
        let continues = request.is_preparing() || request.phase == Phase::InFlight;
        continues || request.has_unlocked || state.applied[lock.key.host()] < state.end()
    })
}

fn can_be_rebuilt(_: &ShardsModel, state: &State) -> bool {
    let mut snapshots = state.splitting.snapshots.iter();
    snapshots.all(|lsn| *lsn >= state.splitting.trimmed)
}

fn has_crossed(model: &ShardsModel, state: &State) -> bool {
    model.truth(state).has_crossed
}

fn has_voided(model: &ShardsModel, state: &State) -> bool {
    model.truth(state).has_voided
}

fn is_refused(_: &ShardsModel, state: &State) -> bool {
    let mut requests = state.requests.iter();
    requests.any(|request| request.phase == Phase::Refused)
}

fn is_trimmed(_: &ShardsModel, state: &State) -> bool {
    state.splitting.trimmed > 0
}
