//! Finds out what the loss of one rack or process could take away. Pure.
use super::Seen;
use super::problems::log::has_records;
use dfs_wire::v1;
use std::collections::{BTreeMap, BTreeSet};

/// Follows each text of [`crowded_log`].
pub(crate) const COPIED_SOON: &str = "it is copied in about a minute, if a unit elsewhere has room";

/// LOG-D9: names each rack or process that has all copies of a part of the log, although there are others.
pub(crate) fn crowded_log(seen: &Seen) -> impl Iterator<Item = String> {
    let units = seen.members().units;
    let is_active = |it: &&v1::UnitRef| it.state() == v1::UnitState::Active;
    let place_of = |stripe: &v1::StripeState| {
        let holders = units
            .iter()
            .filter(|it| stripe.holders.contains(&it.unit_id));
        let first = holders.clone().nth(1)?;
        let is_only = |is_there: &dyn Fn(&v1::UnitRef) -> bool| {
            holders.clone().all(is_there) && !units.iter().filter(is_active).all(is_there)
        };
        match is_only(&|it| it.node_id == first.node_id) {
            true => Some(format!("node/{}", first.node_id)),
            false => {
                is_only(&|it| it.rack == first.rack).then(|| dfs_cli::racks::name(&first.rack))
            }
        }
    };
    let stripes = seen.status.sequencer.stripes.iter();
    let kept = stripes.filter(|it| !it.closed || has_records(seen, it));
    let places = BTreeSet::from_iter(kept.filter_map(place_of)).into_iter();
    places.map(|place| format!("a part of the log is only on {place}"))
}

/// Returns each redundancy that a group of files has.
pub(crate) fn redundancies(seen: &Seen) -> impl Iterator<Item = v1::Redundancy> {
    let groups = seen.primary().into_iter().flat_map(|(_, it)| &it.groups);
    let rules = groups.filter_map(|group| group.redundancy);
    BTreeMap::from_iter(rules.map(|rule| (rule.name(), rule))).into_values()
}
