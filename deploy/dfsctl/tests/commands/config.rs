//! Tests `dfsctl config`, and the errors of `serve` for an invalid configuration.
use crate::system::{System, pause};
use std::time::{Duration, Instant};

const PATIENCE: Duration = Duration::from_secs(60);

/// The reference of settings in the manual must equal the output of the program.
#[test]
fn the_reference_of_settings_is_the_table() {
    let reference = include_str!("../../../config/settings.txt");
    assert_eq!(System::new().ok(["config", "settings"]), reference);
}

#[test]
fn a_wrong_configuration_is_refused_at_start_and_all_its_mistakes_are_listed() {
    let system = System::new();
    let text = "dir = \"d\"\nunits = 0\nrankk = 1\n";
    system.write("bad.toml", text);
    system.write("good.toml", "dir = \"d\"\n");
    let said = system.refused(2, ["serve", "--config", "bad.toml"]);
    let first = "bad.toml:2:9: units = 0: allowed is a whole number, 1 to 64 (slots) (and 1 more)";
    assert!(said.contains(first), "{said}");
    system.refused(3, ["serve", "--config", "none.toml"]);
    assert!(!system.path("d").exists(), "the command made no directory");

    let listed = system.run(["config", "validate", "good.toml", "bad.toml"]);
    assert_eq!(listed.code, 2, "{}", listed.stderr);
    let expected = "bad.toml:2:9: units = 0: allowed is a whole number, 1 to 64 (slots)\n\
                    bad.toml:3:1: rankk: no such key; `rank` is one\n";
    assert_eq!(String::from_utf8(listed.stdout).expect("text"), expected);
    assert_eq!(system.ok(["config", "validate", "good.toml"]), "");
}

#[test]
fn validate_reads_the_files_from_an_external_ca() {
    let system = System::new();
    let text = "dir = 'd'\n[tls]\nca_file = 'ca.pem'\ncertificate_file = 'own.der'\n";
    system.write("node.toml", text);
    system.write("own.der", [0x30, 0x82, 0x01, 0xff]);
    let listed = system.run(["config", "validate", "node.toml"]);
    assert_eq!(listed.code, 2, "{}", listed.stderr);
    let said = String::from_utf8(listed.stdout).expect("text");
    assert!(said.contains("own.der: it is binary, not PEM"), "{said}");
}

#[test]
fn a_mistake_in_the_environment_names_the_variable() {
    let system = System::new();
    system.write("node.toml", "dir = \"d\"\n");
    let mut serve = system.command(["serve", "--config", "node.toml"]);
    let ended = serve.env("DFS_RETENTION__SECONDS", "soon").output();
    let said = String::from_utf8(ended.expect("it runs").stderr).expect("text");
    let expected = "DFS_RETENTION__SECONDS: retention.seconds = soon: allowed is a whole number";
    assert!(said.contains(expected), "{said}");
}

#[test]
fn what_is_in_force_says_where_it_comes_from() {
    let system = System::new();
    system.write("a.toml", "dir = \"d\"\nunits = 3\n");
    system.write("b.toml", "dir = \"d\"\n[retention]\nseconds = 60\n");
    let mut view = system.command(["config", "view", "a.toml", "--set", "rank=2"]);
    let shown = view.env("DFS_RACK", "r1").output().expect("it runs").stdout;
    let shown = String::from_utf8(shown).expect("text");
    for (line, from) in [
        ("units = 3", "a.toml:2:9"),
        ("rank = 2", "--set rank"),
        ("rack = \"r1\"", "DFS_RACK"),
        ("voters = 1", "default"),
    ] {
        let found = shown.lines().find(|shown| shown.starts_with(line));
        let found = found.unwrap_or_else(|| panic!("{line} is not in {shown}"));
        assert!(found.ends_with(&format!("# {from}")), "{found}");
    }
    let differs = |words: &[&str]| {
        let listed = system.ok(["config", "diff", "-o", "name"].iter().chain(words));
        listed.lines().map(str::to_string).collect::<Vec<_>>()
    };
    let keys = [
        "units",
        "cluster.log_replicas",
        "cluster.log_write_quorum",
        "cluster.file_copies",
        "retention.seconds",
    ];
    assert_eq!(differs(&["a.toml", "b.toml"]), keys);
    assert_eq!(differs(&["b.toml"]), ["dir", "retention.seconds"]);
    let all = system.ok(["config", "view", "--defaults"]);
    system.write("all.toml", &all);
    assert_eq!(differs(&["all.toml"]), Vec::<String>::new());
}

/// A setting that one process has changed applies to the next one. Keys of processes are not affected.
#[test]
fn settings_of_the_cluster_are_changed_while_it_runs() {
    let system = System::up();
    let set = system.run(["config", "set", "name_bytes_max", "32", "replication", "3"]);
    let did = String::from_utf8(set.stdout).expect("text");
    assert!(did.starts_with("set name_bytes_max = 32 bytes, replication = 3 copies  lsn "));
    // A single unit cannot keep three copies. `status` also reports this until it is solved.
    let expected = "refused: the setting replication requires 3 copies, and there is 1 log unit";
    assert!(set.stderr.contains(expected), "{}", set.stderr);
    let status = system.run(["status"]);
    assert_eq!(
        status.code,
        6,
        "{}",
        String::from_utf8_lossy(&status.stdout)
    );
    let said = system.refused(2, ["mkdir", "/a-name-of-more-than-thirty-two-bytes"]);
    assert!(
        said.contains("at most 32 are allowed (setting name_bytes_max)"),
        "{said}"
    );
    let refused = [
        (
            2,
            vec!["replication", "8"],
            "8 is not allowed: a whole number, 1 to 7 (copies)",
        ),
        (
            2,
            vec!["replicaton", "2"],
            "the settings are shard_replicas, replication,",
        ),
        (
            2,
            vec!["snapshots.every_records", "5"],
            "Write [snapshots] every_records = …",
        ),
        (
            2,
            vec!["cluster.file_copies", "2"],
            "dfsctl config set replication VALUE",
        ),
        (
            4,
            vec!["--if-lsn", "0", "replication", "2"],
            "it was changed at LSN",
        ),
    ];
    for (code, words, expected) in refused {
        let said = system.refused(code, [&["config", "set"][..], &words].concat());
        assert!(said.contains(expected), "{said}");
    }
    let got = system.ok(["config", "get", "replication", "-o", "json"]);
    assert!(
        got.contains("\"value\": 3") && got.contains("\"least\": 1"),
        "{got}"
    );
    let before = system.ok(["config", "get", "replication", "--at", "1", "-o", "json"]);
    assert!(before.contains("\"value\": 1"), "{before}");
    system.ok(["config", "unset", "name_bytes_max"]);
    system.ok(["mkdir", "/a-name-of-more-than-thirty-two-bytes"]);
    let history = system.ok(["config", "history", "name_bytes_max"]);
    assert_eq!(history.lines().count(), 3, "{history}");
    system.write("node.toml", "dir = \"d\"\n[cluster]\nreplication = 2\n");
    let wrong = system.run(["config", "validate", "node.toml"]);
    let wrong = String::from_utf8(wrong.stdout).expect("text");
    assert!(
        wrong.contains("`replication` is a setting of the cluster"),
        "{wrong}"
    );
}

/// A typing mistake could delete a week of history.
#[test]
fn a_shorter_past_is_asked_for_twice() {
    let system = System::up();
    system.ok(["mkdir", "/d"]);
    // This waits until there is history that is more than a second old.
    let begun = Instant::now();
    while system.run(["stat", "/d@-1s"]).code != 0 {
        assert!(begun.elapsed() < PATIENCE, "there is none");
        pause(begun);
    }
    let set = ["config", "set", "retention_seconds"];
    let said = system.refused(2, set.into_iter().chain(["1"]));
    assert!(said.contains("delete everything before "), "{said}");
    system.ok(set.into_iter().chain(["86400"]));
    let printed = system.ok(set.into_iter().chain(["1", "--dry-run"]));
    assert!(
        printed.contains("have deleted everything before"),
        "{printed}"
    );
    system.ok(set.into_iter().chain(["1", "-y"]));
    // The value does not change, so there is no question.
    system.ok(set.into_iter().chain(["1"]));
    system.ok(set.into_iter().chain(["0"]));
}
