//! Tests the advice of `status` in states with special causes: a new log, a refused unit, no unit.
use super::super::drains::shortage;
use super::super::gather::Unheard;
use super::super::problems::problems;
use super::super::{Health, Seen, health, to_json, to_text};
use super::{only, seen, whats, with_units};
use dfs_fs::Refusal;
use dfs_wire::{Code, v1};

#[test]
fn a_log_without_records_has_no_time() {
    let mut new = seen();
    new.status.sequencer.next_lsn = 1;
    let text = to_text(&new, false);
    assert!(
        text.contains("\nlog           no record yet  cut 0"),
        "{text}"
    );
    assert!(!text.contains("1970"), "{text}");
}

#[test]
fn a_unit_that_the_sequencer_does_not_take_says_why() {
    let refused = |state: v1::UnitState| {
        let mut seen = seen();
        let (unit, answer) = &mut seen.status.units[0];
        unit.set_state(state);
        unit.address = "h7:1".into();
        unit.live = false;
        answer.as_mut().unwrap().refused = "unit 7: it has another nonce".into();
        seen
    };
    let known = refused(v1::UnitState::Active);
    let expected = "the sequencer refuses unit 7, whose process runs: unit 7: it has another nonce";
    assert!(
        whats(&known).contains(&expected.into()),
        "{:?}",
        whats(&known)
    );
    assert!(!whats(&known).iter().any(|what| what.contains("is away")));
    // A removed unit is not a problem, but its data can be taken back.
    let removed = refused(v1::UnitState::Dead);
    let expected = "\nunit 7 was removed, but its process at h7:1 still runs; the sequencer refuses it: unit 7: it has another nonce\n";
    assert!(to_text(&removed, false).contains(expected));
    assert_eq!(to_json(&removed)["removed_units"][0]["unit_id"], 7);
    assert!(
        !whats(&removed)
            .iter()
            .any(|what| what.contains("does not take"))
    );
}

#[test]
fn without_units_nobody_is_advised_to_ask_for_fewer_copies() {
    let mut seen = seen();
    seen.status.units.clear();
    let found = problems(&seen).into_iter();
    let mut found = found.filter(|problem| problem.what.contains("replication requires"));
    let problem = found.next().unwrap();
    assert!(
        problem.what.ends_with("there is no log unit"),
        "{problem:?}"
    );
    assert!(!problem.act.contains("config set"), "{problem:?}");
}

/// Its data are there: advice to give them up would lose them.
#[test]
fn a_unit_that_its_process_leaves_out_is_not_given_up() {
    let mut seen = seen();
    with_units(&mut seen, 2);
    let unit = &mut seen.status.units[1].0;
    (unit.live, unit.node_id, unit.slot) = (false, 4, 2);
    let absent = Refusal::new(Code::Absent, "unit 8", "it does not run here");
    let answered = std::mem::replace(&mut seen.status.units[1].1, Err(absent.clone()));
    let mut process = v1::Member {
        node_id: 4,
        roles: vec!["unit".into()],
        ..Default::default()
    };
    let run_by = |seen: &mut Seen, process: &v1::Member| {
        seen.status.sequencer.members = Some(v1::Members {
            members: vec![process.clone()],
            ..Default::default()
        });
        only(seen)
    };
    let problem = run_by(&mut seen, &process);
    assert!(problem.what.ends_with("runs without it"), "{problem:?}");
    assert!(
        problem.act.contains("units = 2") && !problem.act.contains("--lost"),
        "{problem:?}"
    );
    // It has just started, or was just restored.
    seen.status.units[1].1 = answered;
    let what = "unit 8 answers, but does not report to the sequencer";
    assert_eq!(run_by(&mut seen, &process).what, what);
    seen.status.units[1].1 = Err(absent);
    process.gone = true;
    assert!(run_by(&mut seen, &process).act.contains("--lost"));
}

/// Its configuration is right, and its data are there.
#[test]
fn a_disk_that_fails_is_named_with_what_the_system_said() {
    let mut seen = seen();
    with_units(&mut seen, 2);
    let unit = &mut seen.status.units[1].0;
    (unit.live, unit.node_id, unit.slot) = (false, 4, 2);
    unit.address = "h:9010".into();
    let why = "write the log: Input/output error (os error 5)";
    let refusal = Refusal::new(Code::State, "/d/unit-2", why).advice("Look at its disk");
    seen.status.units[1].1 = Err(refusal);
    let process = v1::Member {
        node_id: 4,
        roles: vec!["unit".into()],
        ..Default::default()
    };
    seen.status.sequencer.members = Some(v1::Members {
        members: vec![process],
        ..Default::default()
    });
    let problem = only(&seen);
    let what = format!("unit 8 at h:9010 does not run: /d/unit-2: {why}");
    assert_eq!(
        (problem.what, problem.act),
        (what, "Look at its disk".into())
    );
}

/// A cluster whose only unit lacks some LSNs of the only stripe.
fn alone_and_missing(lsns: std::ops::Range<u64>) -> Seen {
    let mut seen = seen();
    let (unit, answer) = &mut seen.status.units[0];
    let stripe = v1::StripeState {
        stripe: 1,
        units: vec![unit.clone()],
        write_quorum: 1,
        first_lsn: 1,
        reach: v1::StripeReach::Readable as i32,
        ..Default::default()
    };
    seen.status.sequencer.stripes = vec![stripe];
    let range = |lane, lsns: &std::ops::Range<u64>| v1::LaneRange {
        lane,
        first_idx: lsns.start,
        end_idx: lsns.end,
    };
    let answer = answer.as_mut().unwrap();
    answer.bad_ranges = vec![range(4, &(0..5)), range(0, &lsns)];
    (answer.records_behind, answer.lanes_behind) = (5, 1);
    seen
}

#[test]
fn records_that_are_in_no_unit_need_a_person_until_a_snapshot_has_their_result() {
    let mut seen = alone_and_missing(13..18);
    let reply = only(&seen);
    assert!(
        reply.what.starts_with("LSNs 13 to 17 of the log are lost"),
        "{reply:?}"
    );
    assert!(
        reply.what.contains("no unit of the cluster has them"),
        "{reply:?}"
    );
    let save = "save the tree: dfsctl log snapshot. Until then, do not delete the directory of any materializer";
    assert!(reply.act.starts_with(save), "{reply:?}");
    assert!(!to_text(&seen, false).contains("fetches records that it missed"));
    let snapshot = |lsn| v1::SnapshotRow {
        lsn,
        ..Default::default()
    };
    let history = |lsn| v1::HistoryAnswer {
        snapshots: vec![snapshot(lsn)],
        ..Default::default()
    };
    seen.status.sequencer.history = Some(history(17));
    assert!(!only(&seen).act.is_empty());
    seen.status.sequencer.history = Some(history(18));
    let reply = only(&seen);
    assert!(reply.act.is_empty() && reply.what.contains("the snapshot of LSN 18"));
    // If a whole stripe is reported as lost, only the LSNs that cannot be read are named.
    seen.status.sequencer.stripes[0].set_reach(v1::StripeReach::Lost);
    assert!(only(&seen).what.starts_with("LSNs 13 to 17 of the log"));
    seen.status.units[0].1.as_mut().unwrap().bad_ranges.clear();
    let whats = whats(&seen);
    let reply = whats.iter().find(|what| what.contains("are lost"));
    assert!(reply.unwrap().starts_with("some of LSNs 1 to 41"));
}

#[test]
fn an_outdated_unit_leaves_the_choice_to_a_person() {
    let mut seen = alone_and_missing(13..18);
    let (unit, answer) = &mut seen.status.units[0];
    (unit.full, unit.slot, unit.address) = (true, 1, "h7:1".into());
    answer.as_mut().unwrap().refused = "it accepts no new data".into();
    let member = v1::Member {
        address: "h7:1".into(),
        directory: "/data/dfs".into(),
        ..Default::default()
    };
    let members = v1::Members {
        members: vec![member],
        ..Default::default()
    };
    seen.status.sequencer.members = Some(members);
    // The newer directory may be back: nobody is asked before the primary has compared it.
    let found = problems(&seen);
    let reply = found
        .iter()
        .find(|it| it.what.contains("accepts no new data"));
    assert!(reply.unwrap().act.is_empty(), "{found:?}");
    let lost = v1::Amount {
        extents: 2,
        bytes: 2 << 20,
    };
    let mut holdings = v1::UnitHoldings {
        unit_id: 7,
        missing: Some(lost),
        lost: Some(lost),
        ..Default::default()
    };
    holdings.set_state(v1::HoldingsState::Compared);
    let primary = seen.status.materializers[0].1.as_mut().unwrap();
    primary.holdings = vec![holdings];
    let found = problems(&seen);
    let reply = &found[0];
    assert!(reply.what.contains("is an older copy") && reply.stops);
    assert!(reply.what.contains("lacks 2 extents"), "{reply:?}");
    for part in [
        "keep this directory and all other copies",
        "stop the process at h7:1, move /data/dfs/unit-1 aside",
        "touch /data/dfs/unit-1/log/ACCEPT-LOSS",
    ] {
        assert!(reply.act.contains(part), "{part}: {reply:?}");
    }
    assert!(!whats(&seen).iter().any(|what| what.contains("is full")));
    let lost = found.iter().find(|it| it.what.contains("are lost"));
    let act = &lost.unwrap().act;
    assert!(act.contains("first do what is advised for unit 7"), "{act}");
}

/// Its own log was the only one that said so, and starting it again was advised.
#[test]
fn a_sequencer_with_an_empty_directory_is_not_called_away() {
    let mut seen = seen();
    seen.group.group[1].live = false;
    let answer = |last_index: u64, halted: &str| Unheard {
        group: v1::GroupStatus {
            voter: 2,
            last_index,
            ..Default::default()
        },
        halted: halted.into(),
        units_hold_more: false,
    };
    seen.unheard = vec![answer(0, "")];
    let problem = only(&seen);
    assert_eq!(
        problem.what,
        "sequencer 2 runs with an empty directory, and is excluded from the group"
    );
    for step in [
        "dfsctl node remove sequencer/2",
        "join = true",
        "dfsctl node add h2:1",
    ] {
        assert!(problem.act.contains(step), "{problem:?}");
    }
    seen.unheard = vec![answer(90, "")];
    let what = "sequencer 2 runs, but takes no part in the group";
    assert_eq!(only(&seen).what, what);
    // Restored from a copy: what it says itself.
    seen.unheard = vec![answer(90, "its directory is older")];
    let what = "the sequencer at h2:1 is excluded from the group: its directory is older";
    assert_eq!(only(&seen).what, what);
}

/// Two of three units were lost and replaced: what was written since has copies enough.
#[test]
fn the_last_copy_of_earlier_versions_is_told() {
    let mut seen = seen();
    with_units(&mut seen, 3);
    let mut dead = seen.status.units[0].clone();
    (dead.0.unit_id, dead.0.state) = (1, v1::UnitState::Dead as i32);
    seen.status.units.push(dead);
    let group = |group, unit_ids| v1::Group {
        group,
        unit_ids,
        ..Default::default()
    };
    let answer = seen.status.materializers[0].1.as_mut().unwrap();
    answer.groups = vec![group(3, vec![1, 7]), group(4, vec![7, 8, 9])];
    answer.empty_groups = vec![3];
    assert_eq!(health(&seen), Health::Healthy);
    let loss = v1::Loss {
        extents: 27,
        extent_bytes: 115 << 20,
        ..Default::default()
    };
    seen.losses = [(7, loss.clone())].into();
    let problem = only(&seen);
    assert_eq!(
        problem.what,
        "only one copy is left of 115.0 MiB of earlier versions: unit 7 has it"
    );
    assert!(problem.act.ends_with("dfsctl node restore unit/1"));
    // No materializer has compared the units yet.
    let unjudged = v1::Loss {
        unjudged: true,
        ..loss.clone()
    };
    seen.losses = [(7, unjudged)].into();
    assert_eq!(health(&seen), Health::Healthy);
    seen.losses = [(7, loss)].into();
    let answer = seen.status.materializers[0].1.as_mut().unwrap();
    answer.groups[0].unit_ids = vec![7];
    assert_eq!(health(&seen), Health::Healthy);
}

#[test]
fn a_removal_says_whose_copy_is_the_last_then() {
    use crate::status::problems::groups::alone_without;
    let mut seen = seen();
    with_units(&mut seen, 2);
    let answer = seen.status.materializers[0].1.as_mut().unwrap();
    answer.groups[0].unit_ids = vec![7, 8];
    assert!(alone_without(&seen, 8).is_empty(), "it holds nothing");
    seen.status.units[0].1.as_mut().unwrap().extent_bytes = 5;
    assert_eq!(alone_without(&seen, 8), [7].into());
}

/// A restart needs nobody for some seconds.
#[test]
fn a_unit_of_a_process_that_has_just_started_needs_nobody() {
    use crate::tellers::ProcessAnswer;
    let mut seen = seen();
    with_units(&mut seen, 2);
    let unit = &mut seen.status.units[1].0;
    (unit.live, unit.slot, unit.address) = (false, 2, "h4:1".into());
    let uptime = |seconds| ProcessAnswer {
        address: "h4:1".into(),
        answer: Ok(v1::FiguresAnswer {
            figures: vec![v1::Figure {
                name: "dfs_node_uptime_seconds".into(),
                value: Some(v1::figure::Value::Level(seconds)),
                ..Default::default()
            }],
            ..Default::default()
        }),
        at: dfs_env::Env::real().now(),
        took_us: 0,
        here_us: 0,
    };
    seen.processes = vec![uptime(2.0)];
    let reply = |seen: &Seen| {
        let problems = problems(seen).into_iter();
        let own = problems.filter(|it| it.what.starts_with("unit 8"));
        own.collect::<Vec<_>>()
    };
    let found = reply(&seen);
    assert!(found[0].what.contains("has just started"), "{found:?}");
    assert_eq!(found[0].act, "");
    seen.processes = vec![uptime(20.0)];
    assert_ne!(reply(&seen)[0].act, "");
    // Another process has its address, with a unit of its own.
    let mut other = seen.status.units[0].clone();
    (other.0.unit_id, other.0.node_id, other.0.address) = (9, 5, "h4:1".into());
    seen.status.units.push(other);
    let found = reply(&seen);
    assert_eq!(
        found[0].what,
        "unit 8 was replaced: unit 9 answers at its address"
    );
    assert!(found[0].act.ends_with("dfsctl node remove unit/8 --lost"));
    seen.status.sequencer.stripes = vec![v1::StripeState {
        stripe: 1,
        units: vec![seen.status.units[1].0.clone()],
        write_quorum: 1,
        first_lsn: 1,
        last_lsn: 9,
        closed: true,
        reach: v1::StripeReach::Away as i32,
        holders: vec![8],
        awaited: vec![8],
        ..Default::default()
    }];
    let (all, place) = (problems(&seen), "unit 8 at a new address (unit 9 has h4:1)");
    assert!(all.iter().any(|it| it.act.contains(place)), "{all:?}");
}

/// Its directory is an older copy: what it says of units and materializers is as old.
#[test]
fn a_sequencer_that_the_units_have_outrun_is_the_only_problem() {
    let mut seen = seen();
    let why = "sequencer 1: its directory is older than the log on the log units";
    let reply = &mut seen.status.sequencer;
    (reply.role, reply.units_hold_more, reply.halted) = ("candidate".into(), true, why.into());
    seen.status.units[0].0.live = false;
    let several = only(&seen);
    assert_eq!(several.what, format!("no request can be served: {why}"));
    assert!(several.act.contains("DfsSequencerHalted"), "{several:?}");
    seen.group.group.truncate(1);
    let act = only(&seen).act;
    assert!(act.starts_with("keep the log units unchanged"), "{act}");
    assert!(act.contains("put the newest copy"), "{act}");
    // A sequencer that follows says nothing of it itself.
    let reply = &mut seen.status.sequencer;
    (reply.role, reply.units_hold_more, reply.halted) = ("follower".into(), false, String::new());
    seen.unheard = vec![Unheard {
        group: v1::GroupStatus::default(),
        halted: why.into(),
        units_hold_more: true,
    }];
    assert_eq!(only(&seen).what, several.what);
}

/// Its process runs, so nobody is advised to start or remove it.
#[test]
fn a_process_that_ignores_the_sequencer_is_named_with_both_reasons() {
    let mut seen = seen();
    let (unit, answer) = &mut seen.status.units[0];
    (unit.live, unit.node_id) = (false, 4);
    answer.as_mut().unwrap().refused = "its directory is older".into();
    let stray = v1::Stray {
        node_id: 4,
        run: 99,
    };
    seen.status.sequencer.strays = vec![stray];
    let found = problems(&seen);
    let problem = &found[0];
    assert!(
        problem.what.starts_with("node 4 at ") && problem.stops,
        "{found:?}"
    );
    assert!(
        problem.what.contains(" ignores the sequencer: "),
        "{problem:?}"
    );
    assert!(
        problem.act.contains("put the newest copy back"),
        "{problem:?}"
    );
    let aside = "stop that copy. Then move the data directory of node 4 aside";
    assert!(problem.act.contains(aside), "{problem:?}");
    let others = found.iter().map(|it| &it.act);
    assert!(!others.clone().any(|act| act.contains("node remove")));
}

#[test]
fn a_repair_that_waits_for_room_says_how_much() {
    let mut seen = seen();
    with_units(&mut seen, 2);
    let answer = seen.status.materializers[0].1.as_mut().unwrap();
    answer.short_groups = vec![3];
    answer.room_needed = vec![v1::RoomNeeded {
        group: 3,
        unit_bytes: 5 << 40,
    }];
    let problem = only(&seen);
    assert_eq!(
        problem.what,
        "units of group 3 cannot be replaced: no other log unit has space for 5.0 TiB of files"
    );
    assert!(
        problem.act.starts_with("start a log unit on a disk"),
        "{problem:?}"
    );
    // The unit that was chosen is full now.
    let answer = seen.status.materializers[0].1.as_mut().unwrap();
    answer.groups[0].next_unit_ids = vec![8];
    seen.status.units[1].0.full = true;
    let found = problems(&seen);
    let what =
        "units of group 3 cannot be replaced: units [8], which copy the files, have no space left";
    let problem = found.iter().find(|it| it.what == what);
    assert!(
        problem.is_some_and(|it| it.act.contains("gc run")),
        "{found:?}"
    );
}

/// Deleted files cannot be copied from their originals again.
#[test]
fn a_lost_group_without_current_files_says_what_lay_there() {
    let mut seen = seen();
    let answer = seen.status.materializers[0].1.as_mut().unwrap();
    answer.groups.push(v1::Group {
        group: 5,
        unit_ids: vec![9],
        ..Default::default()
    });
    answer.snapshot_groups = vec![5];
    let problem = only(&seen);
    assert!(
        problem
            .what
            .ends_with("(the saved state of a materializer), but no current file")
    );
    assert!(problem.act.contains("dfsctl log snapshot") && !problem.stops);
    let answer = seen.status.materializers[0].1.as_mut().unwrap();
    answer.snapshot_groups.clear();
    answer.empty_groups = vec![5];
    assert_eq!(health(&seen), Health::Healthy);
    let answer = seen.status.materializers[0].1.as_mut().unwrap();
    answer.past_groups = vec![v1::PastGroup {
        group: 5,
        last_lsn: 40,
    }];
    let problem = only(&seen);
    assert!(
        problem.what.contains("Current files are complete"),
        "{problem:?}"
    );
    assert!(problem.what.contains("up to LSN 40. ") && !problem.stops);
}

#[test]
fn a_last_copy_needs_somebody_to_start_the_others() {
    let mut seen = seen();
    with_units(&mut seen, 2);
    (seen.status.units[1].0.live, seen.status.units[1].0.address) = (false, "h8:1".into());
    let answer = seen.status.materializers[0].1.as_mut().unwrap();
    answer.groups[0].unit_ids = vec![7, 8];
    let found = problems(&seen);
    let last = found
        .iter()
        .find(|it| it.what.contains("no further unit may fail"));
    assert!(last.unwrap().act.contains("unit 8 at h8:1"), "{found:?}");
    // With two data shards and one parity shard, two are needed.
    let rule = Some(v1::redundancy::Rule::Rs(v1::ReedSolomon {
        data: 2,
        parity: 1,
    }));
    let answer = seen.status.materializers[0].1.as_mut().unwrap();
    answer.groups[0].redundancy = Some(v1::Redundancy { rule });
    answer.groups[0].unit_ids = vec![7, 8, 9];
    assert!(problems(&seen)[0].what.contains("cannot be read"));
}

/// How many copies are there does not say whether another unit may fail: files of `rs-3-2` need three.
#[test]
fn units_that_are_away_are_named_with_what_may_still_fail() {
    let mut seen = seen();
    with_units(&mut seen, 5);
    let rule = Some(v1::redundancy::Rule::Rs(v1::ReedSolomon {
        data: 3,
        parity: 2,
    }));
    let group = &mut seen.status.materializers[0].1.as_mut().unwrap().groups[0];
    group.redundancy = Some(v1::Redundancy { rule });
    group.unit_ids = vec![9, 8, 7, 10, 11];
    for (away, what) in [
        (
            8,
            "group 3 (rs-3-2): unit 8 is away; one further unit may fail",
        ),
        (
            9,
            "group 3 (rs-3-2): units 8 and 9 are away; no further unit may fail",
        ),
    ] {
        let mut units = seen.status.units.iter_mut();
        let unit = units.find(|(unit, _)| unit.unit_id == away);
        unit.unwrap().0.live = false;
        assert!(whats(&seen).contains(&what.into()), "{:?}", whats(&seen));
    }
}

/// Returns a cluster with the units 7 to 11 in a group of `rs-3-2`, and further units up to `count`.
fn with_wide_group(count: u64) -> Seen {
    let mut seen = seen();
    with_units(&mut seen, count);
    let answer = seen.status.materializers[0].1.as_mut().unwrap();
    answer.formats = Some(v1::Formats {
        in_force: 5,
        ..Default::default()
    });
    answer.groups.push(v1::Group {
        group: 4,
        redundancy: v1::Redundancy::by_name("rs-3-2").ok(),
        unit_ids: vec![7, 8, 9, 10, 11],
        ..Default::default()
    });
    seen
}

#[test]
fn the_widest_group_of_a_unit_decides_whether_it_can_be_drained() {
    let mut seen = with_wide_group(6);
    assert!(shortage(&seen, 7).is_none(), "five would remain");
    seen.status.units[1].0.set_state(v1::UnitState::Draining);
    let short = shortage(&seen, 7).unwrap();
    assert_eq!((short.group.group, short.others), (4, 4));
    assert!(shortage(&seen, 8).is_none(), "it is already draining");
    assert!(shortage(&seen, 12).is_none(), "it is not in that group");
}

#[test]
fn a_drain_that_would_be_refused_is_advised_only_after_another_unit() {
    for (count, advice) in [(5, "so start a log unit"), (6, "so drain the unit")] {
        let mut seen = with_wide_group(count);
        seen.status.units[0].1.as_mut().unwrap().damaged_extents = 2;
        let found = problems(&seen);
        assert!(found.iter().any(|it| it.act.contains(advice)), "{found:?}");
    }
}

/// A single host fails as a whole, so there is no advice to run three sequencers there.
#[test]
fn a_cluster_on_several_hosts_is_told_to_have_three_sequencers() {
    let mut seen = seen();
    seen.group.group.truncate(1);
    assert_eq!(health(&seen), Health::Healthy);
    let member = |node_id, address: &str| v1::Member {
        node_id,
        address: address.into(),
        roles: vec!["unit".into()],
        ..Default::default()
    };
    let members = |members| {
        Some(v1::Members {
            members,
            ..Default::default()
        })
    };
    seen.status.sequencer.members = members(vec![member(1, "h1:1"), member(2, "h1:2")]);
    assert_eq!(health(&seen), Health::Healthy);
    seen.status.sequencer.members = members(vec![member(1, "h1:1"), member(2, "h4:1")]);
    let problem = only(&seen);
    assert!(problem.what.contains("on 2 hosts has only one sequencer"));
    assert!(problem.act.starts_with("add two more") && !problem.stops);
    for (count, is_told) in [(2, true), (3, false), (4, true), (5, false)] {
        seen.group.group.push(v1::GroupMember {
            id: count,
            ..seen.group.group[0].clone()
        });
        assert_eq!(health(&seen) == Health::Degraded, is_told, "{count}");
    }
}

#[test]
fn the_reserve_of_a_small_disk_is_no_room() {
    let mut seen = seen();
    let answer = seen.status.units[0].1.as_mut().unwrap();
    (answer.total_bytes, answer.available_bytes) = (200 << 20, 50 << 20);
    let text = to_text(&seen, false);
    let line = "free 0 B of 200.0 MiB on the disk of 1 unit; 50.0 MiB more are reserved";
    assert!(text.contains(line), "{text}");
}

#[test]
fn a_materializer_that_runs_on_a_full_disk_needs_no_restart() {
    let mut full = seen();
    let refusal = Refusal::new(Code::State, "/data", "no space is left").advice("Free some space");
    full.status.materializers[0].1 = Err(refusal);
    let first = problems(&full).remove(0);
    assert!(
        first.what.starts_with("no materializer answers"),
        "{first:?}"
    );
    assert!(first.act.ends_with(": Free some space"), "{first:?}");
}
