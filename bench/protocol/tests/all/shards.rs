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
fn a_lock_that_does_not_void_the_frames_in_flight() {
    caught(Mutant::LockVoidsNothing, "what its plan relied on");
}

#[test]
fn a_check_for_cycles_before_the_lock_is_folded() {
    caught(Mutant::PlanBeforeLockIsFolded, "below itself");
}

#[test]
fn a_plan_after_the_unlock() {
    caught(Mutant::PlanAfterUnlock, "what its plan relied on");
}

#[test]
fn a_split_without_a_lock() {
    caught(Mutant::SplitWithoutLock, "what its plan relied on");
}

#[test]
fn a_removal_without_the_shards_below() {
    caught(Mutant::RemovalWithoutShardsBelow, "what its plan relied on");
}

#[test]
fn void_frames_that_stay_in_the_overlay() {
    caught(Mutant::OverlayKept, "what its plan relied on");
}

#[test]
fn a_slot_that_is_not_read_again() {
    caught(Mutant::SlotNotReadAgain, "at most once");
}

#[test]
fn a_release_while_a_lock_is_in_flight() {
    caught(Mutant::ReleaseDuringLock, "what its plan relied on");
}

#[test]
fn every_mutant_is_tested_above() {
    assert_eq!(Mutant::all().len(), 8, "a new one needs its test");
}
