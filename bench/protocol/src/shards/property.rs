//! Properties of the model of shards that must hold in every state, and states that must be reachable.

use stateright::Property;

use crate::shards::ShardsModel;
use crate::shards::state::State;

pub(crate) fn all() -> Vec<Property<ShardsModel>> {
    vec![
        Property::always("no directory lies below itself", no_cycle),
        Property::always("a request takes effect at most once", nothing_doubled),
        Property::always("an effect meets what its plan relied on", nothing_broken),
        Property::sometimes("the primary of the cluster makes a change", has_planned),
        Property::sometimes("another primary continues after an unlock", has_continued),
        Property::sometimes("a frame is void", has_voided),
    ]
}

fn no_cycle(model: &ShardsModel, state: &State) -> bool {
    !model.fold(&state.log).names.has_cycle()
}

fn nothing_doubled(model: &ShardsModel, state: &State) -> bool {
    !model.fold(&state.log).is_doubled
}

fn nothing_broken(model: &ShardsModel, state: &State) -> bool {
    !model.fold(&state.log).is_broken
}

fn has_planned(model: &ShardsModel, state: &State) -> bool {
    model.fold(&state.log).done_by.contains(&Some(0))
}

fn has_continued(model: &ShardsModel, state: &State) -> bool {
    model.fold(&state.log).has_continued
}

fn has_voided(model: &ShardsModel, state: &State) -> bool {
    model.fold(&state.log).has_voided
}
