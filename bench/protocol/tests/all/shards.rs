//! Checks that the rules for locks and splits hold in every state of the small scenarios, and that the search finds a
//! fault if a rule is left out.

use crate::judge::went_wrong;
use dfs_protocol::shards::ShardsModel;
use dfs_protocol::shards::mutant::Mutant;
use dfs_protocol::shards::scenario::Scenario;
use dfs_protocol::verdict::{Search, Size, search};

fn caught(mutant: Mutant, property: &str) {
    let model = ShardsModel {
        scenario: Scenario::of_mutant(mutant),
        mutant: Some(mutant),
    };
    went_wrong(mutant, search(model, Search::ToFirstFault), property);
}

#[test]
fn the_rules_hold() {
    for scenario in Scenario::all(Size::Small) {
        let (name, mutant) = (scenario.name, None);
        let model = ShardsModel { scenario, mutant };
        let verdict = search(model, Search::Exhaustive { threads: 1 });
        println!("{name}: {verdict}");
        assert!(verdict.is_good(), "{name}: {verdict}");
    }
}

#[test]
fn prepare_without_waiting_for_frames_in_flight() {
    caught(Mutant::PrepareWithoutWaiting, "what its plan relied on");
}

#[test]
fn cycle_check_before_at() {
    caught(Mutant::CycleCheckBeforeAt, "below itself");
}

#[test]
fn append_after_unlock() {
    caught(Mutant::AppendAfterUnlock, "what its plan relied on");
}

#[test]
fn split_without_the_pins_of_the_children() {
    caught(Mutant::SplitWithoutPins, "can be rebuilt");
}

#[test]
fn every_mutant_is_tested_above() {
    assert_eq!(Mutant::all().len(), 4, "a new one needs its test");
}
