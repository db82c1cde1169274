//! Tests the commands of a stream when they name a wrong or a silent cluster.
use super::{arrives, ok, put, two_systems};
use crate::mirrors::{require_security, signed_in_as};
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

#[test]
fn a_key_that_expires_gets_a_warning() {
    let (system, other) = two_systems();
    let at = ok(&other, "dev up -o name");
    require_security(&system);
    require_security(&other);
    let lasting = signed_in_as(&other, "admin");
    let flags = lasting.replace("--peer-", "--");
    ok(&system, &format!("profile add boss {} {flags}", at.trim()));
    let key = other.json("key create --lifetime 1h");
    let secret = other.write("short", key["secret_key"].as_str().expect("a secret"));
    let ca = lasting.split(" --peer-access-key").next().expect("a CA");
    let id = key["access_key"].as_str().expect("an id");
    let short = format!(
        "{ca} --peer-access-key {id} --peer-secret-key-file {}",
        secret.display()
    );
    for command in [
        format!("repl create mirror west --peer {} --dry-run", at.trim()),
        "repl create stream demo /demo boss:/demo --dry-run".to_owned(),
    ] {
        for (flags, warns) in [(&short, true), (&lasting, false)] {
            let said = system.run(format!("{command} {flags}").split(' ')).stderr;
            assert_eq!(
                said.contains(&format!("key {id} expires at")),
                warns,
                "{said}"
            );
        }
    }
}
