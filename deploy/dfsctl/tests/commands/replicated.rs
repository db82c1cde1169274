//! Tests replication streams between two systems.
use crate::consumers::rows;
use crate::system::{System, lsn, until};
use std::process::{Child, Stdio};

/// Two systems. The first one has the profiles `dev` for itself, and `other` for the second one.
fn two_systems() -> (System, System) {
    let (first, second) = (System::up(), System::new());
    let up = second.json("dev up --port 0");
    let address = up["address"].as_str().expect("an address");
    first.ok(["profile", "add", "other", address]);
    first.ok(["mkdir", "/demo"]);
    first.ok(["mkdir", "other:/demo"]);
    (first, second)
}

fn put(system: &System, path: &str, bytes: &str) -> u64 {
    system.write("local", bytes);
    lsn(&system.ok(["put", "local", path]))
}

fn ok(system: &System, line: &str) -> String {
    system.ok(line.split(' '))
}

/// Ends `repl run`, even if the test fails.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill(); // it may have ended
        let _ = self.0.wait();
    }
}

#[test]
fn a_two_way_stream_settles_conflicts_and_keeps_the_other_version() {
    let (system, _other) = two_systems();
    let said = system.refused(2, "repl create stream demo /demo /".split(' '));
    assert!(said.contains("in the same cluster"), "{said}");
    let large = "0123456789".repeat(10_000);
    put(&system, "/demo/large", &large);
    put(&system, "other:/demo/f", "old");
    ok(&system, "setfacl -m user:1234:r /demo/large");
    ok(
        &system,
        "repl create stream demo /demo other:/demo --two-way",
    );
    let idle = ok(&system, "repl run demo --until-idle");
    assert_eq!(
        idle,
        "stream/demo is idle after 2 changes and 0 conflicts\n"
    );
    assert_eq!(ok(&system, "cat other:/demo/large"), large);
    assert!(ok(&system, "getfacl other:/demo/large").contains("user:1234:r"));

    let earlier = put(&system, "/demo/f", "earlier");
    put(&system, "other:/demo/f", "later");
    ok(&system, "mv /demo/f /demo/g");
    // It also runs from the other end.
    let idle = system.json("--profile other repl run demo --until-idle");
    assert_eq!(idle["conflicts"], 1);
    assert_eq!(ok(&system, "cat /demo/g other:/demo/g"), "laterlater");
    assert_eq!(ok(&system, &format!("cat /demo/f@{earlier}")), "earlier");
    let shown = system.json("repl get demo");
    assert_eq!(shown["peer"], "other:/demo");
    assert_eq!(shown["conflicts"], 1);

    ok(&system, "repl delete demo -y");
    assert_eq!(ok(&system, "--profile other repl list -o name"), "");
    assert_eq!(ok(&system, "ls other:/demo"), "g\nlarge\n");
}

#[test]
fn opposite_streams_do_not_send_a_change_back() {
    let (system, _other) = two_systems();
    ok(&system, "repl create stream demo /demo other:/demo");
    ok(&system, "repl create stream back other:/demo /demo");
    let mut run = system.command(["repl", "run", "demo"]);
    let mut running = Running(run.stderr(Stdio::null()).spawn().expect("started"));
    let made = put(&system, "/demo/f", "bytes");
    until("the file has arrived", || {
        (system.run(["cat", "other:/demo/f"]).stdout == b"bytes").then_some(())
    });
    let events = rows(&ok(&system, "feed tail other:/demo/f --from 1 -o jsonl"));
    assert_eq!(events.len(), 1);
    assert_eq!(events[0]["origin"]["record_lsn"], made);
    assert_eq!(system.json("repl run back --until-idle")["changes"], 0);

    // A second process takes the stream over.
    ok(&system, "repl run demo --until-idle");
    put(&system, "/demo/g", "more");
    let ended = until("the first process ends", || {
        running.0.try_wait().expect("asked")
    });
    assert_eq!(ended.code(), Some(4));
    assert_eq!(system.json("repl run demo --until-idle")["changes"], 1);
    assert_eq!(ok(&system, "ls other:/demo"), "f\ng\n");
}
