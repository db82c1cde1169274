//! Tests the problems of a cluster, the advice for a person, its health and the exit code.
#![allow(clippy::unwrap_used, reason = "tests")]
use super::problems::{Drain, Problem, damage, problems};
use super::{Health, Seen, health, to_json, to_text};
use dfs_cli::exit::Exit;
use dfs_fs::{Refusal, Status};
use dfs_wire::format::FORMAT;
use dfs_wire::{Code, v1};

#[path = "status_advice.rs"]
mod advice;
#[path = "status_disks.rs"]
mod disks;
#[path = "status_drains.rs"]
mod drains;
#[path = "status_holdings.rs"]
mod holdings;
#[path = "status_primary.rs"]
mod primary;
#[path = "status_repairs.rs"]
mod repairs;
#[path = "status_scrubs.rs"]
mod scrubs;
#[path = "status_slices.rs"]
mod slices;
#[path = "status_upgrade.rs"]
mod upgrade;
#[path = "status_waiting.rs"]
mod waiting;

/// A healthy cluster with one voter, one unit and one materializer.
fn seen() -> Seen {
    let unit = v1::UnitRef {
        unit_id: 7,
        state: v1::UnitState::Active as i32,
        live: true,
        ..Default::default()
    };
    let group = v1::Group {
        group: 3,
        unit_ids: vec![7],
        ..Default::default()
    };
    let served = v1::MaterializerStatusAnswer {
        role: "primary".into(),
        applied_lsn: 41,
        groups: vec![group],
        ..Default::default()
    };
    let status = Status {
        sequencer: v1::SequencerStatusAnswer {
            cluster_id: vec![0xab].into(),
            formats: Some(v1::Formats {
                in_force: FORMAT,
                understood: FORMAT,
                waits_for: Vec::new(),
            }),
            role: "leader".into(),
            next_lsn: 42,
            ..Default::default()
        },
        units: vec![(unit, Ok(v1::UnitStatusAnswer::default()))],
        materializers: vec![(v1::Member::default(), Ok(served))],
    };
    let voter = |id: u64, leads: bool| v1::GroupMember {
        id,
        address: format!("h{id}:1"),
        is_voter: true,
        leads,
        live: true,
        matched_index: 90,
        ..Default::default()
    };
    let group = v1::GroupStatus {
        voter: 1,
        last_index: 100,
        group: vec![voter(1, true), voter(2, false)],
        ..Default::default()
    };
    Seen {
        status,
        group,
        silent: Vec::new(),
        unheard: Vec::new(),
        losses: Default::default(),
        processes: Vec::new(),
    }
}

fn whats(seen: &Seen) -> Vec<String> {
    let problems = problems(seen).into_iter();
    problems.map(|problem| problem.what).collect()
}

fn only(seen: &Seen) -> Problem {
    let [problem] = problems(seen).try_into().unwrap();
    problem
}

#[test]
fn a_cluster_without_problems_is_healthy() {
    let seen = seen();
    assert_eq!(
        (health(&seen), health(&seen).exit()),
        (Health::Healthy, Exit::Done)
    );
    let text = to_text(&seen, false);
    let begin = "health        healthy\ncluster       ab\nlog           lsn 41";
    assert!(text.starts_with(begin), "{text}");
    for line in [
        "sequencer/1     leader    yes   100    0     -     -  h1:1",
        "sequencer/2     follower  yes    90   10     -     -  h2:1",
        "unit/7          active    yes     -    0   0 B   0 B",
        "materializer/0  primary   yes    41    0     -     -",
    ] {
        assert!(text.contains(line), "{line}\n{text}");
    }
    assert!(text.ends_with("no problem is known; stored bytes are verified when they are read"));
    let json = to_json(&seen);
    assert_eq!(json["health"], "healthy");
    assert_eq!(json["sequencer"]["voters"][1]["lag_entries"], 10);
}

#[test]
fn a_voter_that_is_away_needs_a_person_and_stops_nothing() {
    let mut seen = seen();
    seen.group.group[1].live = false;
    assert_eq!(
        (health(&seen), health(&seen).exit()),
        (Health::Degraded, Exit::Other)
    );
    let problem = only(&seen);
    assert!(
        problem.act.contains("dfsctl node remove sequencer/2"),
        "{}",
        problem.act
    );
    let text = to_text(&seen, false);
    assert!(
        text.starts_with("health        degraded  1 problem; 1 needs a person"),
        "{text}"
    );
    assert!(
        text.contains("problem: sequencer 2 is away\n  do: start its process at h2:1"),
        "{text}"
    );
}

#[test]
fn without_a_leader_a_primary_or_units_nothing_is_served() {
    let stops = |seen: &Seen, what: &str| {
        assert_eq!(
            (health(seen), health(seen).exit()),
            (Health::Unavailable, Exit::Unavailable)
        );
        let first = problems(seen).remove(0);
        assert!(
            first.stops && !first.act.is_empty() && first.what.contains(what),
            "{first:?}"
        );
    };
    let mut leaderless = seen();
    leaderless.status.sequencer.role = "follower".into();
    stops(&leaderless, "no sequencer leads");
    let mut silent = seen();
    silent.status.materializers[0].1 = Err(Refusal::new(Code::Unavailable, "it", "is silent"));
    stops(&silent, "no materializer answers");
    let mut replica = seen();
    replica.status.materializers[0].1.as_mut().unwrap().role = "replica".into();
    stops(&replica, "nothing can be written yet: 1 log unit runs");
    let stripe = v1::StripeState {
        units: vec![replica.status.units[0].0.clone()],
        write_quorum: 1,
        ..Default::default()
    };
    replica.status.sequencer.stripes = vec![stripe];
    stops(&replica, "no materializer is the primary");
    replica.status.sequencer.stripes[0].closed = true;
    stops(&replica, "no materializer is the primary");
    let mut none = seen();
    none.status.materializers.clear();
    stops(&none, "the cluster has no materializer");
    let mut away = seen();
    away.status.units[0].0.live = false;
    stops(&away, "no log unit runs");
}

/// A sequencer that does not lead hears from no other member, so its list of absent members must be ignored.
#[test]
fn without_most_sequencers_there_is_one_problem_that_names_them() {
    let mut seen = seen();
    let third = v1::GroupMember {
        id: 3,
        address: "h3:1".into(),
        ..seen.group.group[1].clone()
    };
    seen.group.group.push(third);
    seen.status.sequencer.role = "candidate".into();
    seen.status.units[0].0.live = false;
    seen.status.materializers[0].0.gone = true;
    seen.silent = vec![2, 3];
    let problem = only(&seen);
    assert!(
        problem.what.starts_with("2 of 3 sequencers do not answer"),
        "{problem:?}"
    );
    let act = "start 1 of them: sequencer 2 at h2:1, sequencer 3 at h3:1";
    assert_eq!(
        (problem.act.as_str(), health(&seen)),
        (act, Health::Unavailable)
    );
    assert!(
        to_text(&seen, false).contains("unit/7          active    -   "),
        "{}",
        to_text(&seen, false)
    );
    let json = to_json(&seen);
    assert!(json["units"][0]["live"].is_null() && json["materializers"][0]["gone"].is_null());
    seen.silent = vec![2];
    assert!(only(&seen).what.starts_with("no sequencer leads"));
}

/// Its own state is right: a new one would have to fold what cannot be read.
#[test]
fn a_materializer_that_waits_for_units_keeps_its_directory() {
    let mut seen = seen();
    let mut other = seen.status.materializers[0].clone();
    other.0.node_id = 5;
    let answer = other.1.as_mut().unwrap();
    answer.halted = "log at LSN 484: stripe 3: unit 3: it is down".into();
    answer.awaits_log = true;
    seen.status.materializers.push(other);
    let problem = only(&seen);
    let what = "materializer of node 5 waits for the log at LSN 484: stripe 3: unit 3: it is down";
    assert_eq!(problem.what, what);
    assert!(!problem.act.contains("data directory"), "{problem:?}");
    let answer = seen.status.materializers[1].1.as_mut().unwrap();
    answer.halted = "the fold: its state is damaged".into();
    answer.awaits_log = false;
    let problem = only(&seen);
    let replace = "start it with an empty data directory, and keep the old one";
    assert!(problem.act.contains(replace), "{problem:?}");
    // No other materializer could fold the log again: this state may be the only one.
    seen.status.sequencer.stripes = vec![closed_stripe(v1::StripeReach::Away)];
    let found = problems(&seen);
    let own = found.iter().find(|it| it.what.contains("has halted"));
    let own = own.unwrap();
    assert!(
        own.act.contains("keep its directory: LSNs 1 to 9"),
        "{own:?}"
    );
}

/// A stripe over three units; 8 and 9 hold all of it.
fn closed_stripe(reach: v1::StripeReach) -> v1::StripeState {
    let unit = |unit_id| v1::UnitRef {
        unit_id,
        ..Default::default()
    };
    let is_away = reach == v1::StripeReach::Away;
    v1::StripeState {
        stripe: 1,
        units: vec![unit(8), unit(9), unit(10)],
        write_quorum: 2,
        first_lsn: 1,
        last_lsn: 9,
        closed: true,
        reach: reach as i32,
        holders: vec![8, 9],
        awaited: if is_away { vec![8, 9] } else { vec![] },
        ..Default::default()
    }
}

#[test]
fn what_nobody_can_read_of_the_log_is_told_with_who_has_it() {
    let mut seen = seen();
    with_units(&mut seen, 3);
    for (unit, _) in &mut seen.status.units[1..] {
        (unit.live, unit.address) = (false, format!("h{}:1", unit.unit_id));
    }
    seen.status.sequencer.stripes = vec![closed_stripe(v1::StripeReach::Away)];
    let text = to_text(&seen, true);
    for reply in [
        "log from lsn 1, of which LSNs 1 to 9 cannot be read",
        "closed, LSNs 1 to 9  2 copies, 0 live",
        "LSNs 1 to 9 of the log cannot be read: only units [8, 9] have them, and they are away",
        "unit 8 at h8:1, unit 9 at h9:1",
        "keep its directory, because no other unit that answers has all of its data",
    ] {
        assert!(text.contains(reply), "{reply}: {text}");
    }
    assert!(!text.contains("--lost"), "{text}");
    assert_eq!(to_json(&seen)["stripes"][0]["reach"], "away");

    seen.status.units.truncate(1);
    let mut one = closed_stripe(v1::StripeReach::Readable);
    one.live_holders = vec![8];
    seen.status.sequencer.stripes = vec![one];
    let reply = problems(&seen).remove(0);
    assert_eq!(
        reply.what,
        "only one copy is left of LSNs 1 to 9 of the log: unit 8 has it"
    );

    // Removed, and back: its data are the way out. Else the tree is.
    seen.status.sequencer.stripes = vec![closed_stripe(v1::StripeReach::Lost)];
    let lost = |seen: &Seen| {
        let reply = problems(seen).into_iter();
        let mut lost = reply.filter(|problem| problem.what.contains("are lost"));
        lost.next().unwrap().act
    };
    assert!(
        lost(&seen).contains("dfsctl log snapshot"),
        "{}",
        lost(&seen)
    );
    let mut back = seen.status.units[0].clone();
    (back.0.unit_id, back.0.returned) = (9, true);
    (back.0.state, back.0.live) = (v1::UnitState::Dead as i32, false);
    seen.status.units.push(back);
    assert!(
        lost(&seen).ends_with("dfsctl node restore unit/9"),
        "{}",
        lost(&seen)
    );
}

/// So many like the first.
fn with_units(seen: &mut Seen, count: u64) {
    let one = seen.status.units[0].clone();
    let others = (1..count).map(|number| {
        let mut other = one.clone();
        other.0.unit_id = 7 + number;
        other
    });
    seen.status.units.extend(others.collect::<Vec<_>>());
}

fn settings(seen: &mut Seen, copies: u32, replicas: u32) {
    let redundancy = v1::Redundancy {
        rule: Some(v1::redundancy::Rule::Replicated(copies)),
    };
    let answer = seen.status.materializers[0].1.as_mut().unwrap();
    answer.settings = Some(v1::Settings {
        replicas,
        redundancy: Some(redundancy),
        ..Default::default()
    });
}

#[test]
fn settings_that_the_members_cannot_meet_are_problems() {
    let mut one = seen();
    settings(&mut one, 3, 2);
    let problem = only(&one);
    let what = "files of more than a few KiB are refused: the setting replication requires 3 copies, and there is 1 log unit";
    assert_eq!((problem.what.as_str(), problem.stops), (what, true));
    assert!(
        problem.act.ends_with("dfsctl config set replication 1"),
        "{problem:?}"
    );
    // Two of three copies are taken; and of two copies both are needed.
    with_units(&mut one, 2);
    let problem = only(&one);
    assert_eq!(
        (problem.what.as_str(), problem.stops),
        (
            "new files get 2 copies instead of 3: there are only 2 log units",
            false
        )
    );
    settings(&mut one, 2, 2);
    assert_eq!(health(&one), Health::Healthy);
    one.status.units[1].0.live = false;
    assert!(only_stop(&one).contains("of 2 log units 1 live"));

    let mut replicas = seen();
    settings(&mut replicas, 1, 3);
    assert!(
        only(&replicas)
            .what
            .contains("only 1 materializer has the tree"),
        "{:?}",
        only(&replicas)
    );
}

fn only_stop(seen: &Seen) -> String {
    let stops = problems(seen).into_iter().filter(|problem| problem.stops);
    let [problem] = stops.collect::<Vec<_>>().try_into().unwrap();
    problem.what
}

#[test]
fn under_replicated_groups_are_listed() {
    let mut seen = seen();
    // With what it was opened says nothing of now.
    seen.status.materializers[0].1.as_mut().unwrap().groups[0].under_replicated = true;
    assert_eq!(health(&seen), Health::Healthy);
    let answer = seen.status.materializers[0].1.as_mut().unwrap();
    answer.short_groups = vec![3];
    let text = to_text(&seen, false);
    assert!(
        text.contains("problem: group 3 is under-replicated: only units [7] have it; no further unit may fail\n  do: "),
        "{text}"
    );
    assert!(text.contains("other units copy the files"), "{text}");
    assert_eq!(to_json(&seen)["units"][0]["live"], true);
    // A restart of a unit leaves many of them.
    let answer = seen.status.materializers[0].1.as_mut().unwrap();
    let groups = (4..10).map(|group| v1::Group {
        group,
        ..answer.groups[0].clone()
    });
    answer.groups.extend(groups.collect::<Vec<_>>());
    answer.short_groups.extend(4..10);
    let what = "7 groups (3, 4, 5, 6, 7, …) are under-replicated: only units [7] have them; no further unit may fail";
    assert_eq!(only(&seen).what, what);
    // Each begins with another unit, so that readers take turns.
    with_units(&mut seen, 2);
    let answer = seen.status.materializers[0].1.as_mut().unwrap();
    for group in &mut answer.groups {
        group.unit_ids = vec![7, 8];
        group.unit_ids.rotate_left(group.group as usize % 2);
    }
    let spare = what
        .replace("[7]", "[7, 8]")
        .replace("no further", "one further");
    assert_eq!(only(&seen).what, spare);
}

#[test]
fn groups_without_units_stop_something_only_where_something_lies_in_them() {
    let mut seen = seen();
    let group = |group, unit_ids| v1::Group {
        group,
        unit_ids,
        ..Default::default()
    };
    let answer = seen.status.materializers[0].1.as_mut().unwrap();
    answer.groups.extend([group(4, vec![8]), group(5, vec![9])]);
    let mut away = seen.status.units[0].clone();
    (away.0.unit_id, away.0.live) = (8, false);
    seen.status.units.push(away);
    let expected = [
        "group 4 cannot be read: all of its units [8] are away",
        "group 5 is lost: units [9] had it",
        "unit 8 is away",
    ];
    let mut found = whats(&seen);
    found.sort();
    assert_eq!(
        (found.as_slice(), health(&seen)),
        (&expected.map(String::from)[..], Health::Unavailable)
    );
    let answer = seen.status.materializers[0].1.as_mut().unwrap();
    answer.empty_groups = vec![4, 5];
    assert_eq!(only(&seen).what, "unit 8 is away");
    assert_eq!(health(&seen), Health::Degraded);
}

#[test]
fn a_unit_that_is_away_is_a_problem_and_a_dead_one_is_not() {
    let mut seen = seen();
    let other = seen.status.units[0].clone();
    seen.status.units.push(other);
    (seen.status.units[1].0.unit_id, seen.status.units[1].0.live) = (8, false);
    let problem = only(&seen);
    assert_eq!(
        (problem.what.as_str(), problem.stops),
        ("unit 8 is away", false)
    );
    assert!(
        problem
            .act
            .ends_with("only if its disk is lost: dfsctl node remove unit/8 --lost"),
        "{}",
        problem.act
    );
    seen.status.units[1].0.state = v1::UnitState::Dead as i32;
    assert_eq!(health(&seen), Health::Healthy);
}

#[test]
fn what_mends_itself_needs_nobody() {
    let mut seen = seen();
    let lag = v1::UnitLag {
        unit_id: 7,
        lane: 2,
        durable_idx: 10,
        cut_idx: 110,
    };
    seen.status.sequencer.lagging = vec![lag];
    let answer = seen.status.units[0].1.as_mut().unwrap();
    (answer.records_behind, answer.lanes_behind) = (100, 1);
    let problem = only(&seen);
    assert!(
        problem
            .what
            .contains("unit 7 has missed 100 records of lane 2"),
        "{problem:?}"
    );
    assert!(problem.act.is_empty(), "{problem:?}");
    let text = to_text(&seen, false);
    assert!(
        text.contains("repair: unit 7 fetches records that it missed: 100 records in 1 lane"),
        "{text}"
    );
    assert!(
        text.starts_with("health        degraded  1 problem; 0 need a person"),
        "{text}"
    );
}

#[test]
fn copies_of_the_log_that_are_to_come_are_told() {
    let mut seen = seen();
    seen.status.sequencer.replicas_to_come = 3;
    let text = to_text(&seen, false);
    let line = "repair: cluster.log_replicas = 3 applies as soon as 3 log units run";
    assert!(text.contains(line), "{text}");
    assert_eq!(health(&seen), Health::Healthy);
}

#[test]
fn the_copy_of_a_trimmed_stripe_is_no_repair() {
    let mut seen = seen();
    seen.status.sequencer.stripes.push(v1::StripeState {
        closed: true,
        last_lsn: 5,
        copies: vec![v1::UnitRef::default()],
        ..Default::default()
    });
    for (trim_lsn, is_shown) in [(5, true), (6, false)] {
        let history = seen.status.sequencer.history.get_or_insert_default();
        history.trim_lsn = trim_lsn;
        assert_eq!(to_text(&seen, false).contains("is copied to"), is_shown);
    }
}

#[test]
fn damage_to_extents_is_told() {
    let mut answer = v1::UnitStatusAnswer {
        damaged_extents: 2,
        ..Default::default()
    };
    let reply = |answer: &v1::UnitStatusAnswer| {
        damage(7, Drain::Possible, answer).map(|problem| problem.what)
    };
    let act = |drain| damage(7, drain, &answer).unwrap().act;
    assert!(act(Drain::Possible).contains("dfsctl node drain unit/7"));
    // The drain would be refused, or was done.
    assert!(act(Drain::NeedsAnother).contains("start a log unit on another disk"));
    assert_eq!(act(Drain::Begun), "");
    assert_eq!(reply(&answer).unwrap(), "unit 7 has 2 damaged extents");
    // A unit that scrubs its files repairs single bits by itself.
    answer.extent_scrub = Some(v1::ExtentScrub::default());
    assert_eq!(damage(7, Drain::Possible, &answer).unwrap().act, "");
    (answer.damaged_extents, answer.nameless_damage) = (0, 1);
    let nameless = "unit 7 has 1 damaged place that may hold extents";
    assert_eq!(reply(&answer).unwrap(), nameless);
    assert_eq!(reply(&v1::UnitStatusAnswer::default()), None);
}

#[test]
fn open_and_closed_stripes_and_sealed_lanes_are_told() {
    let mut seen = seen();
    seen.status.units[0].0.live = false;
    let stripe = |stripe, closed| v1::StripeState {
        stripe,
        closed,
        write_quorum: 1,
        first_lsn: 1,
        last_lsn: if closed { 9 } else { 0 },
        units: vec![v1::UnitRef {
            unit_id: 7,
            ..Default::default()
        }],
        ..Default::default()
    };
    let lane = |lane, stripe, sealed| v1::LaneState {
        lane,
        stripe,
        sealed,
        ..Default::default()
    };
    let sequencer = &mut seen.status.sequencer;
    sequencer.stripes = (1..=5).map(|id| stripe(id, id < 5)).collect();
    sequencer.lanes = vec![lane(1, 4, true), lane(2, 5, false)];
    let text = to_text(&seen, true);
    for reply in [
        "stripe 5      units [7]  R 1  W 1  open  1 lane\n",
        "stripe 2      units [7]  R 1  W 1  closed, LSNs 1 to 9\n",
        "\n1 closed stripe more\n",
        "\nlanes         1 open, 1 sealed\n",
        "problem: stripe 5 of the log has 0 live units and needs 1",
    ] {
        assert!(text.contains(reply), "{reply}: {text}");
    }
    assert!(!to_text(&seen, false).contains("closed, LSNs"));
    assert_eq!(to_json(&seen)["stripes"][0]["closed"], true);
    assert_eq!(
        whats(&seen)[0],
        "stripe 5 of the log has 0 live units and needs 1: writes wait until other units are available"
    );
}

#[test]
fn a_sequencer_outside_of_the_group_is_told_once_all_voters_are_known() {
    let mut seen = seen();
    let waits = v1::Member {
        node_id: 9,
        roles: vec!["sequencer".into()],
        address: "h9:1".into(),
        ..Default::default()
    };
    let members = vec![waits];
    seen.status.sequencer.members = Some(v1::Members {
        members,
        ..Default::default()
    });
    assert_eq!(health(&seen), Health::Healthy);
    (seen.group.group[0].node_id, seen.group.group[1].node_id) = (1, 2);
    let problem = only(&seen);
    assert_eq!(
        problem.what,
        "the sequencer of node 9 runs outside of the group"
    );
    assert_eq!(
        problem.act,
        "add it to the group: dfsctl node add h9:1; if you have removed it, stop its process"
    );
    seen.group.group[1].node_id = 9;
    assert_eq!(health(&seen), Health::Healthy);
}
