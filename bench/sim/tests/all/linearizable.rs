//! The checker for linearizability catches four unsafe builds, and accepts the correct build in the same situations
//! (SIM-M3).

use dfs_sim::{Broken, Options, run};

/// Each run stages its situation, so a further seed is needed only if a record was in flight at the cut.
const SEEDS: u64 = 8;

fn caught(broken: Broken) {
    let options = Options {
        broken: Some(broken),
        ..Options::default()
    };
    let mut missed = Vec::new();
    for seed in 0..SEEDS {
        let Err(failure) = run(seed, &options) else {
            continue;
        };
        let is_found = |fault: &String| fault.contains("not linearizable: no order explains `list");
        if !failure.faults.iter().any(is_found) {
            missed.push(failure.faults);
            continue;
        }
        let timeline = failure.timeline.unwrap_or_default();
        assert!(timeline.contains("rename /a/x to /b/x"), "{timeline}");
        let control = Options {
            is_control: true,
            ..options
        };
        if let Err(failure) = run(seed, &control) {
            panic!("{failure}");
        }
        return;
    }
    panic!("none of {SEEDS} seeds catches {broken:?}; other faults: {missed:?}");
}

#[test]
fn learners_that_vote_before_their_promotion_are_caught() {
    caught(Broken::VotingLearners);
}

#[test]
fn a_change_of_voters_without_joint_consensus_is_caught() {
    caught(Broken::NoJointConsensus);
}

/// LOG-I10
#[test]
fn a_read_from_a_deposed_leader_is_caught() {
    caught(Broken::DeposedReads);
}

#[test]
fn a_rename_in_two_steps_is_caught() {
    caught(Broken::TwoStepRename);
}
