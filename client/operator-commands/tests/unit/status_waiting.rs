//! Tests that `status` distinguishes states that end by themselves from those that need a person: members that open their
//! data, a drained unit, and sequencers that cannot elect a leader.
use super::super::gather::Unheard;
use super::super::problems::problems;
use super::super::{Health, health};
use super::{only, seen, with_units};
use dfs_fs::Refusal;
use dfs_wire::{Code, v1};

fn opening<T>() -> Result<T, Refusal> {
    let why = "it is opening its data";
    Err(Refusal::new(Code::NotYet, "a role", why))
}

#[test]
fn members_that_open_their_data_need_nobody() {
    let mut seen = seen();
    let stripe = v1::StripeState {
        units: vec![seen.status.units[0].0.clone()],
        write_quorum: 1,
        ..Default::default()
    };
    seen.status.sequencer.stripes = vec![stripe];
    seen.status.units[0].0.live = false;
    seen.status.units[0].1 = opening();
    seen.status.materializers[0].1 = opening();
    let found = problems(&seen);
    assert!(found.iter().all(|it| it.act.is_empty()), "{found:?}");
    for what in [
        "unit 7 is opening its data",
        "the materializer of node 0 is opening its data",
    ] {
        assert!(found.iter().any(|it| it.what == what), "{found:?}");
    }
    assert_eq!(health(&seen), Health::Unavailable);
}

/// Its machine may be switched off, so nobody is asked to keep it running.
#[test]
fn damage_on_a_drained_unit_is_no_problem() {
    let mut seen = seen();
    with_units(&mut seen, 2);
    let (unit, answer) = &mut seen.status.units[1];
    unit.set_state(v1::UnitState::Draining);
    answer.as_mut().unwrap().damaged_extents = 2;
    assert!(only(&seen).what.contains("2 damaged extents"));
    seen.status.units[1].0.drained = true;
    assert_eq!(problems(&seen), []);
}

/// Older copies of two directories were put back: the sequencers never elect a leader, and none may be removed.
#[test]
fn sequencers_with_old_directories_go_on_from_the_one_that_has_the_most() {
    let mut seen = seen();
    let third = v1::GroupMember {
        id: 6,
        address: "h6:1".into(),
        ..seen.group.group[1].clone()
    };
    seen.group.group.push(third);
    let unheard = |voter, last_index, halted: &str| Unheard {
        group: v1::GroupStatus {
            voter,
            last_index,
            ..Default::default()
        },
        halted: halted.into(),
        units_hold_more: false,
    };
    let older = "its directory is older: run dfsctl node remove sequencer/1";
    let sequencer = &mut seen.status.sequencer;
    (sequencer.role, sequencer.halted) = ("follower".into(), older.into());
    seen.unheard = vec![unheard(2, 90, older), unheard(6, 140, "")];
    let problem = only(&seen);
    let what = "2 of 3 sequencers have old directories: nothing can be written";
    assert_eq!(problem.what, what);
    for part in [
        "remove none",
        "Sequencer 6 at h6:1 has the most: continue from it",
        "DfsSequencerHalted",
    ] {
        assert!(problem.act.contains(part), "{part}: {problem:?}");
    }
    assert!(!problem.act.contains("node remove"), "{problem:?}");
    // With one old directory, the other two elect a leader.
    seen.unheard = vec![unheard(2, 140, ""), unheard(6, 140, "")];
    assert!(only(&seen).what.starts_with("no sequencer leads"));
    // Sequencer 2 is away, and its directory may have more entries.
    (seen.silent, seen.unheard) = (vec![2], vec![unheard(6, 140, "")]);
    let problem = only(&seen);
    assert!(problem.what.contains("1 cannot take part"), "{problem:?}");
    assert_eq!(problem.act, "start 1 of them: sequencer 2 at h2:1");
    // The others have lost what this one has.
    seen.unheard = vec![unheard(6, 140, "the group has lost entries")];
    let problem = only(&seen);
    assert!(problem.what.starts_with("1 of 3 sequencers has an old"));
    assert!(problem.act.contains("has the most of those that answer"));
}

/// `dev up` has started three in one process, and cannot start the removed one again.
#[test]
fn a_removed_sequencer_of_one_process_is_replaced_by_another_process() {
    let mut seen = seen();
    assert_eq!(problems(&seen), []);
    seen.group.group[1].address = "h1:1".into();
    let problem = only(&seen);
    assert_eq!(
        problem.what,
        "2 sequencers tolerate no more failures than 1"
    );
    assert!(
        problem.act.contains("sequencers = [\"h1:1\"]"),
        "{problem:?}"
    );
}

/// It ends by itself, and refuses no change.
#[test]
fn safe_mode_after_a_cold_start_needs_nobody() {
    let mut seen = seen();
    let primary = seen.status.materializers[0].1.as_mut().unwrap();
    primary.start_up = Some(v1::StartUp {
        extents: 1_204,
        reported: 812,
        awaited_units: vec![3, 4],
    });
    let problem = only(&seen);
    assert_eq!(
        problem.what,
        "the cluster has just started: log units have reported 812 of 1,204 extents; unit 3 and unit 4 have not reported \
         all of their extents; until 99 % are reported, nothing is deleted, repaired or balanced"
    );
    assert_eq!((problem.act.as_str(), problem.stops), ("", false));
    // The mode that an operator has entered is more important.
    let primary = seen.status.materializers[0].1.as_mut().unwrap();
    primary.settings = Some(v1::Settings {
        safe_mode: true,
        ..v1::Settings::default()
    });
    let found = problems(&seen);
    assert!(found[0].stops && found[0].act.contains("safemode leave"));
}

#[test]
fn the_rule_of_hdfs_needs_two_racks() {
    let mut seen = seen();
    with_units(&mut seen, 3);
    let primary = seen.status.materializers[0].1.as_mut().unwrap();
    primary.settings = Some(v1::Settings {
        hdfs_racks: true,
        ..v1::Settings::default()
    });
    for (unit, _) in &mut seen.status.units {
        unit.rack = "r1".into();
    }
    let problem = only(&seen);
    assert!(problem.what.ends_with("all log units are in r1"));
    assert!(problem.act.contains("dfsctl rack set"));
    seen.status.units[0].0.rack = "r2".into();
    assert_eq!(problems(&seen), []);
}

/// The manual lets a script stop the next process as soon as the cluster is healthy.
#[test]
fn a_member_that_is_not_back_yet_keeps_the_cluster_degraded() {
    let mut restarted = seen();
    let mut replica = restarted.status.materializers[0].clone();
    replica.0.node_id = 2;
    replica.1.as_mut().unwrap().role = "catching up".into();
    restarted.status.materializers.push(replica);
    let behind = |seen: &super::Seen| {
        let found = problems(seen).into_iter();
        found.filter(|it| it.what.contains("catching up")).count()
    };
    assert_eq!(behind(&restarted), 0);
    restarted.status.sequencer.next_lsn = 5_000;
    assert_eq!(behind(&restarted), 1);

    let mut stopped = seen();
    stopped.processes.push(crate::tellers::ProcessAnswer {
        address: "h2:1".into(),
        answer: Err(Refusal::new(Code::Unavailable, "h2:1", "refused")),
        at: dfs_env::Env::real().now(),
        took_us: 0,
        here_us: 0,
    });
    assert_eq!(only(&stopped).what, "sequencer 2 does not answer");
}
