//! Tests that members can leave and return: a dry run refuses in the same cases as the command, and each command does
//! what it reports.
use crate::host::{Host, live_units};
use crate::system::System;
use serde_json::Value;

fn why(output: &str) -> &str {
    let mut lines = output.lines();
    let line = lines.find(|line| line.starts_with("  why: "));
    line.expect("a reason")
}

/// Returns the state of a member from `node list`.
fn state(system: &System, name: &str) -> Value {
    let listed = system.ok(["node", "list", "-o", "jsonl"]);
    let rows = listed.lines().map(serde_json::from_str);
    let mut rows = rows.map(|row: Result<Value, _>| row.expect("JSON"));
    let row = rows.find(|row| row["name"] == name);
    row.expect("it is listed")["state"].clone()
}

#[test]
fn a_dry_run_of_a_member_command_makes_the_same_checks() {
    let mut host = Host::new();
    host.units(&["one", "two", "three"]);
    host.until("three units", |status| {
        status["health"] == "healthy" && live_units(status) == 3
    });
    host.system.ok(["mkdir", "/d"]);
    let unit = host.unit("one");
    for words in [
        &["node", "drain", &unit][..],
        &["node", "remove", "sequencer/1"],
        &["node", "transfer-leader"],
        &["node", "remove", &unit],
    ] {
        let dry = || words.iter().chain(&["--dry-run"]);
        // It takes some time until it is known which data only this unit has, and the dry run first reports that.
        host.until("it is refused", |_| host.system.run(dry()).code != 0);
        let foreseen = host.system.refused(11, dry());
        let output = host.system.refused(11, words);
        assert_eq!(why(&foreseen), why(&output), "{words:?}");
    }
    // This asks what would be lost, even while the unit is live.
    let lost = ["node", "remove", &unit, "--lost"];
    let foreseen = host.system.ok(lost.iter().chain(&["--dry-run"]));
    assert!(foreseen.contains("would not be removed"), "{foreseen}");
    host.system.refused(11, lost);

    // Both commands give the same advice for a unit that is away.
    host.stop(&["one"]);
    host.until("it is away", |status| live_units(status) == 2);
    let words = ["node", "remove", &unit];
    let dry = host.system.refused(11, words.iter().chain(&["--dry-run"]));
    let output = host.system.refused(11, words);
    let without_id = |output: &str| {
        output
            .lines()
            .take(3)
            .map(str::to_owned)
            .collect::<Vec<_>>()
    };
    assert_eq!(without_id(&dry), without_id(&output));
    assert!(
        output.contains(&format!("dfsctl node remove {unit} --lost")),
        "{output}"
    );
}

#[test]
fn a_drained_unit_is_taken_back_and_an_empty_one_that_is_gone_is_removed() {
    let mut host = Host::new();
    host.units(&["one", "two", "three"]);
    host.until("three units", |status| {
        status["health"] == "healthy" && live_units(status) == 3
    });
    host.system.ok(["mkdir", "/d"]);
    host.units(&["four"]);
    host.until("four units", |status| live_units(status) == 4);
    let unit = host.unit("four");
    host.system.ok(["node", "drain", &unit, "--dry-run"]);
    host.system.ok(["node", "drain", &unit]);
    assert_ne!(state(&host.system, &unit), "active");
    let output = host.system.ok(["node", "recommission", &unit]);
    assert!(output.contains("is no longer drained"), "{output}");
    assert_eq!(state(&host.system, &unit), "active");
    let output = host.system.ok(["node", "restore", &unit]);
    assert!(output.contains("nothing was changed"), "{output}");

    let output = host.system.refused(11, ["node", "remove", &unit]);
    assert!(output.contains("it is not drained"), "{output}");
    host.stop(&["four"]);
    host.until("it is away", |status| live_units(status) == 3);
    host.until("it can be removed", |_| {
        host.system.run(["node", "remove", &unit]).code == 0
    });

    // The process of the removed unit is no longer expected, so four remain.
    host.system.write("table", "127.0.0.1 /a\n");
    host.until("its process needs no rack", |_| {
        let planned = host.system.json("rack set --file table --dry-run");
        planned["changes"].as_array().map(Vec::len) == Some(4)
    });
    host.system.ok(["security", "on"]);
}

#[test]
fn a_drain_saves_the_only_copies_from_a_removed_directory() {
    let (mut host, names) = (Host::new(), ["one", "two", "three", "four"]);
    host.units(&names);
    host.until("four units", |status| {
        status["health"] == "healthy" && live_units(status) == 4
    });
    let text = "a line\n".repeat(10_000);
    host.system.write("file", &text);
    host.system.ok(["put", "file", "/file"]);
    let located = host.system.json("block locate /file").to_string();
    let holder = names
        .into_iter()
        .find(|name| located.contains(&format!("/{name}/unit-1")));
    let holder = holder.expect(&located);
    // After a restart, no sync of the file is due.
    host.stop(&[holder]);
    host.units(&[holder]);
    host.until("it serves again", |_| {
        host.system.run(["cat", "/file"]).code == 0
    });
    std::fs::remove_dir_all(host.system.path(holder).join("unit-1/extents")).expect("removed");
    let log = host.system.path(&format!("{holder}.log"));
    host.until("the advice", |_| {
        std::fs::read_to_string(&log).is_ok_and(|log| log.contains("drain this unit"))
    });
    host.system.ok(["node", "drain", &host.unit(holder)]);
    host.stop(&[holder]);
    assert!(host.system.run(["cat", "/file"]).stdout == text.as_bytes());
}

/// LOG-D9
#[test]
fn commands_say_what_would_be_lost_with_one_rack() {
    let (mut host, first) = (Host::new(), ["one", "two", "three"]);
    for name in first {
        host.serve_with(name, "\"unit\"", "rack = \"a\"\n");
    }
    host.until("three units", |status| {
        status["health"] == "healthy" && live_units(status) == 3
    });
    host.system.ok(["mkdir", "/early"]);
    host.serve_with("four", "\"unit\"", "rack = \"b\"\n");
    host.until("four units", |status| live_units(status) == 4);
    let set = host.system.run(["ec", "set", "/early", "rs-2-1"]);
    assert!(
        set.stderr.contains("the loss of the rack a"),
        "{}",
        set.stderr
    );
    let listed = host.system.run(["rack", "list"]);
    assert!(
        listed.stderr.contains("log is only on the rack a"),
        "{}",
        listed.stderr
    );
}
