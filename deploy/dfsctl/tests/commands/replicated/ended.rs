//! Tests that users learn of a stream that can never continue.
use super::{has_state, lsn, ok, put, two_systems};

const CREATE: &str = "repl create stream demo /demo other:/demo --two-way --paused";
const RUN: &str = "repl run demo --until-idle";

#[test]
fn the_target_shows_that_a_cluster_was_set_back() {
    for side in ["source", "target"] {
        let (system, other) = two_systems();
        let stale = if side == "source" { &system } else { &other };
        ok(&system, CREATE);
        ok(&system, RUN);
        stale.exchange_disks();
        put(&system, "/demo/f", "newer");
        ok(&system, RUN);
        stale.exchange_disks();
        // The next version of the target's pin is then above all that the source has seen.
        for number in 0..12 {
            ok(&other, &format!("mkdir /{number}"));
        }
        for line in [RUN, RUN, "repl resume demo"] {
            let said = system.refused(2, line.split(' '));
            assert!(said.contains(&format!("the {side} has lost")), "{said}");
            has_state(&other, "failing");
        }
        ok(&system, "repl pause demo");
        stale.exchange_disks();
        ok(&system, RUN);
        has_state(&other, "active");
    }
}

#[test]
fn a_command_that_takes_the_directory_of_a_stream_away_warns() {
    let (system, _other) = two_systems();
    ok(&system, "mkdir -p /a/top");
    ok(&system, "mkdir other:/new");
    ok(&system, "ln -s /a /link");
    ok(
        &system,
        "repl create stream demo /a/top other:/demo --paused",
    );
    for (line, warning) in [
        ("mv /a/top /a/moved --dry-run", Some("would end")),
        ("rm -r /a --dry-run", Some("would end")),
        ("--dry-run hdfs dfs -rm -r /a", Some("would end")),
        ("mv /a/top/in /a/top/renamed", None),
        ("rm -r /a/top/in", None),
        ("rm -r /a/to", None),
        ("rm -r /a/to/top", None),
        ("mv /a/top /a/moved", Some("ends")),
        ("mv /a /b", Some("ends")),
        ("rm -rf -y /missing /a/to /link/top", Some("ends")),
        ("mv other:/new other:/demo", Some("ends")),
        ("rm -r other:/demo", Some("ends")),
        ("sync --delete /demo /a --dry-run", Some("would end")),
        ("sync --delete /demo /a --exclude /top", None),
        ("sync --delete /demo /a/top", None),
        ("sync /demo /a", None),
        ("sync --delete /demo /a", Some("ends")),
        ("rm -r /link", None),
        ("rm -r -q /a", None),
        ("hdfs dfs -mv /a /c", Some("ends")),
        ("hdfs dfs -rm -r /a/top", Some("ends")),
    ] {
        ok(&system, "mkdir -p /a/top/in /a/to/top");
        let ended = system.run(line.split(' '));
        let is_right = match warning {
            Some(verb) => ended.stderr.contains(&format!("this {verb} stream/demo")),
            None => !ended.stderr.contains("stream/"),
        };
        assert!(ended.code == 0 && is_right, "{line}: {ended:?}");
    }
    let made = lsn(&ok(&system, "mkdir /a/top"));
    for (line, verb) in [
        (format!("undo {made} --dry-run"), "would end"),
        ("rm /a/top --dry-run".to_owned(), "would end"),
        (format!("undo {made}"), "ends"),
    ] {
        let said = system.run(line.split(' ')).stderr;
        assert!(
            said.contains(&format!("this {verb} stream/demo")),
            "{line}: {said}"
        );
    }
    let said = system.refused(3, "rm -r /a/top".split(' '));
    assert!(!said.contains("stream/"), "{said}");
    let said = system.run("rm -r /a".split(' ')).stderr;
    let (_, advice) = said.split_once("in its source: dfsctl ").expect(&said);
    let steps = system.run(advice.lines().take(1).flat_map(|it| it.split(' ')));
    assert!(steps.stderr.contains("repl create stream"), "{steps:?}");
}
