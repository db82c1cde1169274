//! Tests what `doctor` finds in made-up answers of processes.
#![allow(clippy::unwrap_used, reason = "tests")]
use super::{Finding, Verdict, local};
use crate::status::Seen;
use crate::status::problems::problems;
use crate::tellers::ProcessAnswer;
use dfs_env::Env;
use dfs_fs::{Refusal, Status};
use dfs_wire::v1::figure::Value;
use dfs_wire::{Code, v1};

fn examine(seen: &Seen, answers: &[ProcessAnswer], own_version: &str) -> Vec<Finding> {
    super::examine(seen, answers, Vec::new(), own_version)
}

fn seen() -> Seen {
    let primary = v1::MaterializerStatusAnswer {
        role: "primary".into(),
        ..Default::default()
    };
    let unit = v1::UnitRef {
        unit_id: 1,
        live: true,
        state: v1::UnitState::Active as i32,
        ..Default::default()
    };
    let status = Status {
        sequencer: v1::SequencerStatusAnswer {
            role: "leader".into(),
            ..Default::default()
        },
        units: vec![(unit, Ok(v1::UnitStatusAnswer::default()))],
        materializers: vec![(v1::Member::default(), Ok(primary))],
    };
    Seen {
        status,
        group: v1::GroupStatus::default(),
        silent: Vec::new(),
        unheard: Vec::new(),
        losses: Default::default(),
        processes: Vec::new(),
    }
}

fn level(name: &str, level: f64) -> v1::Figure {
    v1::Figure {
        name: name.into(),
        value: Some(Value::Level(level)),
        ..Default::default()
    }
}

/// A unit whose fsyncs take `ms` on average.
fn fsyncs(unit: u64, ms: f64) -> v1::Figure {
    fsyncs_of(unit, ms, 100)
}

fn fsyncs_of(unit: u64, ms: f64, count: u64) -> v1::Figure {
    let label = v1::FigureLabel {
        name: "unit".into(),
        value: unit.to_string(),
    };
    let spread = v1::FigureSpread {
        bounds: vec![0.001, 1.0],
        counts: vec![0, count],
        count,
        sum: ms * count as f64 / 1e3,
    };
    v1::Figure {
        name: "dfs_unit_fsync_seconds".into(),
        labels: vec![label],
        value: Some(Value::Spread(spread)),
    }
}

fn reply(address: &str, figures: Vec<v1::Figure>) -> ProcessAnswer {
    let env = Env::real();
    ProcessAnswer {
        address: address.into(),
        answer: Ok(v1::FiguresAnswer {
            version: "1".into(),
            wall_us: 1_000_000_000,
            figures,
            ..Default::default()
        }),
        at: env.now(),
        took_us: 1_000,
        here_us: 1_000_000_000,
    }
}

fn verdict(findings: &[Finding], check: &str, of: &str) -> Verdict {
    let mut all = findings.iter();
    let found = all.find(|finding| (finding.check, finding.of.as_str()) == (check, of));
    found
        .unwrap_or_else(|| panic!("{check} {of}: {findings:?}"))
        .verdict
}

#[test]
fn a_slow_disk_is_named_and_the_others_are_not() {
    let all = [
        reply("a:1", vec![fsyncs(1, 1.0)]),
        reply("b:1", vec![fsyncs(2, 12.0)]),
        reply("c:1", vec![fsyncs(3, 1.5)]),
        reply("d:1", vec![fsyncs(4, 300.0)]),
        reply("e:1", vec![fsyncs(5, 1.0)]),
    ];
    let findings = examine(&seen(), &all, "1");
    let of = |unit: &str| verdict(&findings, "disk", unit);
    assert_eq!((of("unit/1"), of("unit/3")), (Verdict::Ok, Verdict::Ok));
    assert_eq!((of("unit/2"), of("unit/4")), (Verdict::Warn, Verdict::Bad));
    assert_eq!(findings[0].of, "unit/4", "the worst finding comes first");
    assert!(findings[0].act.contains("unit/4"), "{}", findings[0].act);
}

#[test]
fn a_process_that_has_just_started_has_no_slow_disk() {
    let all = [
        reply("a:1", vec![fsyncs_of(1, 300.0, 1)]),
        reply("b:1", vec![fsyncs(2, 12.0)]),
    ];
    let findings = examine(&seen(), &all, "1");
    assert_eq!(verdict(&findings, "disk", "unit/1"), Verdict::Ok);
    assert_eq!(verdict(&findings, "disk", "unit/2"), Verdict::Ok);
}

#[test]
fn each_problem_has_a_row_with_its_own_advice() {
    let mut seen = seen();
    for (unit, reply) in &mut seen.status.units {
        (unit.live, unit.address) = (false, "u:1".into());
        *reply = Err(Refusal::new(Code::Unavailable, "it", "nothing answers"));
    }
    seen.status.materializers.clear();
    let findings = examine(&seen, &[], "1");
    let health = findings.iter().filter(|finding| finding.check == "health");
    let health: Vec<_> = health.collect();
    assert!(health.len() > 1, "{health:?}");
    let about = |word: &str| {
        health
            .iter()
            .any(|it| it.seen.contains(word) && !it.act.is_empty())
    };
    assert!(
        about("unit 1 is away") && about("materializer"),
        "{health:?}"
    );
}

#[test]
fn a_log_that_is_stored_once_beside_three_units_is_a_warning() {
    let mut seen = seen();
    let unit = seen.status.units[0].0.clone();
    seen.status.sequencer.stripes = vec![v1::StripeState {
        units: vec![unit.clone()],
        ..Default::default()
    }];
    let warnings = |seen: &Seen| super::copies::findings(&seen.status).len();
    for _ in 0..2 {
        assert_eq!(warnings(&seen), 0);
        let answer = Ok(v1::UnitStatusAnswer::default());
        seen.status.units.push((unit.clone(), answer));
    }
    assert_eq!(warnings(&seen), 1);
    seen.status.sequencer.replicas_to_come = 3;
    assert_eq!(warnings(&seen), 0, "the advice was followed");
}

#[test]
fn a_log_in_one_rack_and_racks_that_are_too_uneven_are_warnings() {
    let warnings = |racks: &str, holders: &[u64]| {
        let mut seen = seen();
        let unit = |(rack, id): (char, u64)| v1::UnitRef {
            unit_id: id,
            node_id: id,
            rack: rack.into(),
            ..seen.status.units[0].0.clone()
        };
        let units = racks.chars().zip(1..).map(unit).collect();
        seen.status.sequencer.members.get_or_insert_default().units = units;
        seen.status.sequencer.stripes = vec![v1::StripeState {
            holders: holders.into(),
            ..Default::default()
        }];
        seen.status.materializers[0].1.as_mut().unwrap().groups = vec![v1::Group {
            redundancy: Some(v1::Redundancy::by_name("rs-2-1").unwrap()),
            ..Default::default()
        }];
        Vec::from_iter(super::racks::findings(&seen).into_iter().map(|it| it.seen))
    };
    assert_eq!(warnings("aaa", &[1, 2]), [""; 0]);
    assert_eq!(warnings("aabc", &[1, 3]), [""; 0]);
    assert_eq!(
        warnings("aabc", &[1, 2]),
        ["a part of the log is only on the rack a"]
    );
    let uneven = warnings("aab", &[1, 3]).concat();
    assert!(uneven.starts_with("files with rs-2-1 may not survive the loss of the rack a"));
}

#[test]
fn clocks_versions_and_ways_are_looked_at() {
    let mut late = reply("late:1", Vec::new());
    late.here_us -= 2_000_000;
    let mut older = reply("older:1", Vec::new());
    older.answer.as_mut().unwrap().version = "0".into();
    let mut silent = reply("silent:1", Vec::new());
    silent.answer = Err(Refusal::new(Code::Unavailable, "it", "nothing answers"));
    // It may be that far off by the way there and back alone.
    let mut slow = reply("slow:1", Vec::new());
    (slow.here_us, slow.took_us) = (slow.here_us - 2_000_000, 4_000_000);
    let findings = examine(&seen(), &[late, older, silent, slow], "1");
    assert_eq!(verdict(&findings, "clock", "late:1"), Verdict::Warn);
    assert_eq!(verdict(&findings, "clock", "older:1"), Verdict::Ok);
    assert_eq!(verdict(&findings, "clock", "slow:1"), Verdict::Ok);
    assert_eq!(verdict(&findings, "reach", "slow:1"), Verdict::Bad);
    assert_eq!(verdict(&findings, "version", "cluster"), Verdict::Warn);
    assert_eq!(verdict(&findings, "reach", "silent:1"), Verdict::Bad);
    assert_eq!(verdict(&findings, "reach", "late:1"), Verdict::Ok);
    assert_eq!(verdict(&findings, "health", "cluster"), Verdict::Ok);
}

/// The clock of the primary says that a year has passed since it stopped.
#[test]
fn a_clock_that_the_retention_does_not_believe_is_the_problem_of_status() {
    let mut seen = seen();
    let primary = seen.status.materializers[0].1.as_mut().unwrap();
    primary.expiry_held_us = 365 * 86_400_000_000;
    let problems = problems(&seen);
    let [problem] = problems.as_slice() else {
        panic!("{problems:?}");
    };
    let findings = examine(&seen, &[], "1");
    let mut about = findings
        .iter()
        .filter(|it| it.seen.contains("the system has counted"));
    let found = about.next().unwrap();
    assert_eq!((&found.seen, &found.act), (&problem.what, &problem.act));
    assert_eq!(about.next(), None, "it is said once");
}

#[test]
fn limits_memory_and_space_are_looked_at() {
    let figures = vec![
        level("dfs_node_open_files", 900.0),
        level("dfs_node_open_files_max", 1_000.0),
        level("dfs_node_resident_bytes", 1e9),
        level("dfs_node_memory_total_bytes", 100e9),
        level("dfs_node_memory_available_bytes", 5e9),
        level("dfs_node_disk_total_bytes", 100e9),
        level("dfs_node_disk_available_bytes", 50e9),
    ];
    let findings = examine(&seen(), &[reply("a:1", figures)], "1");
    let of = |check: &str| verdict(&findings, check, "a:1");
    assert_eq!((of("limits"), of("memory")), (Verdict::Bad, Verdict::Warn));
    assert_eq!(of("space"), Verdict::Ok);
    assert!(
        findings
            .iter()
            .all(|it| (it.verdict == Verdict::Ok) == it.act.is_empty())
    );
    let full = vec![
        level("dfs_node_disk_total_bytes", 100e9),
        level("dfs_node_disk_available_bytes", 0.0),
    ];
    let findings = examine(&seen(), &[reply("a:1", full)], "1");
    let mut findings = findings.iter();
    let space = findings.find(|it| it.check == "space").unwrap();
    assert!(
        !space.act.contains("log unit"),
        "it has none: {}",
        space.act
    );
}

/// Doctor calls a disk bad exactly where status has a problem with it.
#[test]
fn the_full_disk_of_a_sequencer_is_a_problem_of_status() {
    for (free, verdict_of_both) in [
        (0.9e9, Verdict::Bad),
        (2e9, Verdict::Warn),
        (5e9, Verdict::Ok),
    ] {
        let figures = vec![
            level("dfs_node_disk_total_bytes", 20e9),
            level("dfs_node_disk_available_bytes", free),
        ];
        let mut sequencer = reply("s:1", figures);
        sequencer.answer.as_mut().unwrap().roles = vec!["sequencer".into()];
        let mut seen = seen();
        seen.processes = vec![sequencer.clone()];
        let findings = examine(&seen, &[sequencer], "1");
        assert_eq!(verdict(&findings, "space", "s:1"), verdict_of_both);
        let problems = problems(&seen);
        let is_told = problems
            .iter()
            .any(|it| it.what.contains("sequencer at s:1 is full"));
        assert_eq!(is_told, verdict_of_both == Verdict::Bad, "{problems:?}");
    }
}

#[test]
fn a_machine_is_looked_at_before_anything_runs() {
    let dir = tempfile::tempdir().unwrap();
    let findings = local::examine(&Env::real(), dir.path()).unwrap();
    let mut checks: Vec<&str> = findings.iter().map(|finding| finding.check).collect();
    checks.sort_unstable();
    assert_eq!(checks, ["clock", "disk", "limits", "memory", "space"]);
    assert_eq!(
        std::fs::read_dir(dir.path()).unwrap().count(),
        0,
        "nothing is left"
    );
    assert!(local::examine(&Env::real(), &dir.path().join("none")).is_err());
}

#[test]
fn lost_keys_come_before_all_other_problems_and_are_found_once() {
    use super::encryption::damaged_keys;
    let mut seen = seen();
    seen.status.units.clear();
    seen.status.materializers.clear();
    let figures = vec![
        level("dfs_node_master_key_missing", 1.0),
        level("dfs_node_damaged_key_directories", 1.0),
    ];
    seen.processes = vec![reply("h1:1", figures)];
    let found = problems(&seen);
    assert!(found[0].what.contains("encryption.key_file"), "{found:?}");
    assert!(
        found[1].what.contains("KEYS.copy") && found[2].stops,
        "{found:?}"
    );

    for known in [Vec::new(), vec![damaged_keys("h1:1", "/log")]] {
        let findings = super::examine(&seen, &[], known, "1");
        let (of_keys, others) = findings.split_at(2);
        let is_lost_key = |it: &Finding| (it.check, it.verdict) == ("encryption", Verdict::Bad);
        assert!(of_keys.iter().all(is_lost_key), "{findings:?}");
        assert_eq!(others[0].verdict, Verdict::Bad);
        assert!(others.iter().all(|it| !it.act.contains("encrypt")));
    }
}

#[test]
fn a_cluster_with_lost_keys_is_not_called_healthy() {
    let mut seen = seen();
    let mut process = reply("h1:1", vec![level("dfs_node_master_key_missing", 1.0)]);
    // A clock in 1970 would be another problem.
    process.here_us = 1_800_000_000_000_000;
    process.answer.as_mut().unwrap().wall_us = process.here_us;
    seen.processes = vec![process];
    let findings = examine(&seen, &[], "1");
    assert_eq!(verdict(&findings, "encryption", "h1:1"), Verdict::Bad);
    assert!(
        findings.iter().all(|it| it.check != "health"),
        "{findings:?}"
    );
}
