//! Tests the commands of a stream when they name a wrong or a silent cluster.
use super::{arrives, ok, put, two_systems};
use crate::system::{System, until};

#[test]
fn a_wrong_peer_neither_breaks_a_stream_nor_hides_its_other_end() {
    let ((system, other), third) = (two_systems(), System::new());
    let up = third.start("");
    let address = up["address"].as_str().expect("an address");
    system.ok(["profile", "add", "third", address]);
    ok(&system, "repl create stream demo /demo other:/demo");
    let addresses = || system.json("repl get demo")["peer_sequencers"].clone();
    let before = addresses();
    assert_eq!(before[0], other.json("dev up")["address"]);

    for flags in ["", " --dry-run"] {
        let line = format!("repl resume demo --peer third{flags}");
        let said = system.refused(3, line.split(' '));
        assert!(said.contains("it was created with `other`"), "{said}");
    }
    assert_eq!(addresses(), before);
    put(&system, "/demo/f", "sent");
    arrives(&system, "other:/demo/f", "sent");

    let said = system.run("repl delete demo --peer third -y".split(' '));
    let mut lines = said.stderr.lines();
    let advice = lines.find_map(|it| it.split_once("in that cluster: dfsctl "));
    other.steps(advice.expect(&said.stderr).1);
    assert_eq!(ok(&other, "repl list -o name"), "");
}

#[test]
fn a_resume_warns_if_the_target_is_silent() {
    let (system, other) = two_systems();
    system.steps("repl create stream demo /demo other:/demo; repl pause demo");
    let _silent = other.paused();
    // On a busy machine, the primary may begin to wait too late for this command.
    until("has the command warned", || {
        let said = system.run("repl resume demo --timeout 7s".split(' '));
        let warning = "sends nothing yet: the target at";
        (said.code == 0 && said.stderr.contains(warning)).then_some(())
    });
}
