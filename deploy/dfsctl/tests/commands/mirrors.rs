//! Mirrors one system in another one, with the commands of the help texts.
use crate::system::{System, assert_equal_trees, lsn, until};
use serde_json::Value;

fn ok(system: &System, line: &str) -> String {
    system.ok(line.split(' '))
}

fn address(system: &System) -> String {
    ok(system, "dev up -o name").trim().to_owned()
}

/// Stores a file that is too large for its record, and returns the LSN.
fn put(system: &System, name: &str) -> u64 {
    system.write(name, name.repeat(50_000));
    lsn(&ok(system, &format!("put {name} /{name}")))
}

fn assert_has(system: &System, name: &str) {
    let read = ok(system, &format!("cat /{name}"));
    assert!(read == name.repeat(50_000), "/{name} has other bytes");
}

/// Waits until the state of the mirror is as expected, and returns it.
fn mirror(system: &System, is_reached: impl Fn(&Value) -> bool) -> Value {
    until("had the mirror the expected state", || {
        let listed = system.run(["repl", "list", "-o", "json"]);
        let list: Value = serde_json::from_slice(&listed.stdout).ok()?;
        Some(list["items"][0].clone()).filter(&is_reached)
    })
}

fn follows(system: &System, lsn: u64) {
    mirror(system, |it| {
        it["state"] == "following" && it["mirrored_lsn"].as_u64() >= Some(lsn)
    });
}

/// Returns a source with the file `/first`, and its mirror.
fn pair() -> (System, System) {
    let (east, west) = (System::up(), System::up());
    let (first, peer) = (put(&east, "first"), address(&east));
    ok(
        &west,
        &format!("repl create mirror west --peer {peer} --bandwidth 50MiB"),
    );
    follows(&west, first);
    (east, west)
}

#[test]
fn a_mirror_outlives_its_source() {
    let (east, west) = pair();
    assert_eq!(east.json("repl list")["items"][0]["name"], "west");
    let create = format!("repl create mirror east --peer {}", address(&west));
    assert!(
        east.refused(11, create.split(' '))
            .contains("it is a mirror itself")
    );
    assert!(
        west.refused(11, ["mkdir", "/new"])
            .contains("it is a mirror")
    );

    east.write("demo/large", "large".repeat(30_000));
    east.write("demo/in/small", "small");
    ok(&east, "put demo /demo");
    let before = lsn(&ok(&east, "ln -s large /demo/latest"));
    ok(&east, "get /demo copy");
    ok(
        &west,
        &format!("stat /demo/latest --consistency at-least:{before}"),
    );

    ok(&west, "dev down");
    ok(&east, "rm /first");
    let last = put(&east, "second");
    ok(&west, "dev up");
    follows(&west, last);
    assert!(ok(&west, "repl get west").contains("50.0 MiB/s"));
    let verified = west.json("repl verify west");
    assert!(
        verified["equal_lsns"][0].as_u64() >= Some(last),
        "{verified}"
    );
    assert_eq!(verified["contents"]["files"], 3);

    ok(&east, "dev down");
    mirror(&west, |it| it["state"] == "failing");
    let stale = west.run("ls / --consistency bounded:1ms --timeout 1s".split(' '));
    assert_ne!(stale.code, 0, "a mirror without its source is older");
    ok(&west, "get /demo copy");
    assert_equal_trees(&east.path("copy"), &west.path("copy"));

    let promoted = west.json("repl promote west -y");
    assert!(
        promoted["mirrored_lsn"].as_u64() >= Some(last),
        "{promoted}"
    );
    assert!(put(&west, "third") > last);
    ok(&west, "dev down");
    ok(&west, "dev up");
    assert_has(&west, "second");
    assert_has(&west, "third");
    assert!(ok(&west, &format!("cat /first@{before}")) == "first".repeat(50_000));
    assert_eq!(ok(&west, "repl list -o name"), "");
}

#[test]
fn roles_are_exchanged_and_a_former_source_is_rewound() {
    let (east, west) = pair();
    let (at_east, at_west) = (address(&east), address(&west));
    put(&east, "second");
    ok(&east, &format!("repl demote east --peer {at_west} -y"));
    ok(&west, "repl promote west -y");
    assert_has(&west, "second");
    follows(&east, put(&west, "third"));

    // Both clusters accept changes now.
    ok(&east, "repl promote east -y");
    put(&west, "late");
    let last = put(&east, "fourth");
    let create = format!("repl create mirror west --peer {at_east}");
    assert!(west.refused(11, create.split(' ')).contains("it has files"));
    ok(
        &west,
        &format!("repl rewind west --peer {at_east} --export ./diverged -y"),
    );
    let exported = |name: &str| std::fs::read_to_string(west.path("diverged").join(name));
    assert!(exported("files/late").expect("exported") == "late".repeat(50_000));
    assert!(
        exported("changes.jsonl")
            .expect("exported")
            .contains("/late")
    );
    assert!(exported("files/third").is_err());

    follows(&west, last);
    assert_eq!(ok(&west, "ls /"), ok(&east, "ls /"));
    assert_eq!(west.json("repl verify west")["contents"]["files"], 4);
    assert_has(&west, "fourth");
}
