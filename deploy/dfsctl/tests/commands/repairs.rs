//! Tests that other units copy the files of a lost or drained unit without a command.
use crate::encoded::noise;
use crate::host::{Host, live_units};
use serde_json::Value;

const UNITS: [&str; 5] = ["one", "two", "three", "four", "five"];
const LENGTHS: [usize; 5] = [100, 20_000, 70_000, 1_000_003, 20 << 20];

/// Starts units with files of several sizes. Each file lies on two of them, or is erasure-coded on three.
fn with_files(units: &[&str]) -> Host {
    let mut host = Host::with_copies("\"sequencer\", \"materializer\"", 2);
    host.units(units);
    host.until("the units", |status| {
        status["health"] == "healthy" && live_units(status) == units.len()
    });
    host.system.ok(["mkdir", "/copied", "/encoded"]);
    host.system.ok(["ec", "set", "/encoded", "rs-2-1"]);
    for length in LENGTHS {
        let local = host.system.write(&format!("local/{length}"), noise(length));
        for directory in ["/copied", "/encoded"] {
            let to = format!("{directory}/{length}");
            host.system.ok(["put", local.to_str().expect("text"), &to]);
        }
    }
    host
}

/// Reads every file while these units are away.
fn all_are_equal_without(host: &mut Host, away: &[&str]) {
    host.stop(away);
    for directory in ["/copied", "/encoded"] {
        let to = format!("back-{}{}", away.join("-"), directory.replace('/', "-"));
        host.system.ok(["get", directory, &to]);
        for length in LENGTHS {
            let read = std::fs::read(host.system.path(&format!("{to}/{length}")));
            assert!(
                read.expect("it is there") == noise(length),
                "{directory}/{length} without {away:?}"
            );
        }
    }
    host.units(away);
}

/// Returns whether no group with files has the unit.
fn is_left(status: &Value, unit: &str) -> bool {
    let id: u64 = unit.trim_start_matches("unit/").parse().expect("a number");
    let output = status["materializers"].as_array().into_iter().flatten();
    let groups = output.flat_map(|it| it["status"]["groups"].as_array().into_iter().flatten());
    let units = groups.flat_map(|group| group["units"].as_array().into_iter().flatten());
    let units: Vec<u64> = units.filter_map(Value::as_u64).collect();
    assert!(!units.is_empty(), "no group with units: {status}");
    !units.contains(&id)
}

#[test]
fn files_get_whole_after_a_disk_is_lost_and_after_a_machine_is() {
    let mut host = with_files(&UNITS[..4]);
    let lost = host.unit("one");
    host.stop(&["one"]);
    std::fs::remove_dir_all(host.system.path("one/unit-1")).expect("it goes");
    // A new disk in its place becomes another unit.
    host.units(&["one"]);
    host.until("all is whole", |status| {
        status["health"] == "healthy" && live_units(status) == 4 && is_left(status, &lost)
    });
    for away in ["three", "four"] {
        all_are_equal_without(&mut host, &[away]);
        host.until("it is back", |status| live_units(status) == 4);
    }
    let lost = host.unit("two");
    host.stop(&["two"]);
    host.until("it is away", |status| live_units(status) == 3);
    host.until("it can be removed", |_| {
        host.system.run(["node", "remove", &lost, "--lost"]).code == 0
    });
    host.until("all is whole again", |status| {
        status["health"] == "healthy" && is_left(status, &lost)
    });
    all_are_equal_without(&mut host, &["three"]);
}

#[test]
fn a_drain_that_leaves_too_few_units_for_a_policy_names_the_missing_ones() {
    let mut host = with_files(&UNITS[..4]);
    host.system.ok(["mkdir", "/wide"]);
    host.system.ok(["ec", "set", "/wide", "rs-3-1"]);
    let local = host.system.write("local/wide", noise(1_000_003));
    host.system
        .ok(["put", local.to_str().expect("text"), "/wide/file"]);
    let unit = host.unit("two");
    let drain = ["node", "drain", &unit];
    let with = |flag| drain.into_iter().chain([flag]);
    let names_them = |output: &str| {
        let advice = "Start 1 more log unit: dfsctl serve unit";
        assert!(output.contains("rs-3-1 needs 4 units"), "{output}");
        assert!(output.contains(advice), "{output}");
    };
    names_them(&host.system.refused(11, with("--dry-run")));
    let refused = host.system.refused(11, drain);
    names_them(&refused);
    let urgent = format!("dfsctl node drain {unit} --no-wait");
    assert!(refused.contains(&urgent), "{refused}");
    let shown = host.system.ok(["node", "get", &unit]);
    assert!(!shown.contains("draining"), "{shown}");

    let warned = host.system.run(with("--no-wait"));
    assert_eq!(warned.code, 0, "{warned:?}");
    names_them(&warned.stderr);
    host.units(&["five"]);
    let output = host.system.ok(drain);
    assert!(output.contains("it can be removed"), "{output}");
}

#[test]
fn a_drain_moves_files_and_then_the_machine_may_be_switched_off() {
    let mut host = with_files(&UNITS);
    let unit = host.unit("two");
    let output = host.system.ok(["node", "drain", &unit]);
    assert!(
        output.contains("it can be removed, and its machine switched off"),
        "{output}"
    );
    host.system.ok(["node", "remove", &unit]);
    host.stop(&["two"]);
    let status = host.until("all is whole", |status| status["health"] == "healthy");
    assert!(is_left(&status, &unit), "{status}");
    all_are_equal_without(&mut host, &["three"]);
}
