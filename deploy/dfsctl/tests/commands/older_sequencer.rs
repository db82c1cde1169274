//! Tests LOG-U9 with commands: the only sequencer is started with an older copy of its directory. The advice changes no
//! log unit, and with the newest copy everything works again.
use crate::host::{Host, live_units, problem};
use crate::system::{System, copy_directory};
use serde_json::Value;
use std::time::Duration;

const UNITS: [&str; 3] = ["one", "two", "three"];
const OLDER: &str = "its directory is older than the log on the log units";

fn is_well(status: &Value) -> bool {
    status["health"] == "healthy" && live_units(status) == 3
}

impl Host {
    /// Puts another data directory in the place of the sequencer's, which is kept.
    fn exchange(&mut self, kept: &str, other: &str) {
        self.stop(&["main"]);
        let (main, path) = (self.system.path("main"), |name| self.system.path(name));
        std::fs::rename(&main, path(kept)).expect("moved aside");
        copy_directory(&path(other), &main);
        self.serve("main", "\"sequencer\"");
    }
}

#[test]
fn an_older_copy_of_the_only_sequencer_is_named_and_the_newest_one_helps() {
    let mut host = Host::with("\"sequencer\"");
    host.units(&UNITS);
    host.serve("tree", "\"materializer\"");
    host.until("a primary", is_well);
    host.system.ok(["mkdir", "/first"]);
    host.stop(&["main"]);
    copy_directory(&host.system.path("main"), &host.system.path("older"));
    host.serve("main", "\"sequencer\"");
    host.until("a primary", is_well);
    for path in ["/second", "/third"] {
        host.system.ok(["mkdir", path, "--timeout", "60s"]);
    }
    host.exchange("newest", "older");

    let is_named = |status: &Value| problem(status, OLDER).is_some();
    let status = host.until("it is named", is_named);
    let problems = status["problems"].as_array().expect("problems");
    assert_eq!(problems.len(), 1, "{problems:?}");
    let advice = host.advice(OLDER);
    assert!(advice.contains("put the newest copy"), "{advice}");
    assert!(advice.contains("dfsctl offline log promote"), "{advice}");
    let doctor = String::from_utf8(host.system.run(["doctor"]).stdout).expect("text");
    assert!(doctor.contains(OLDER), "{doctor}");
    let log = |name: &str| {
        let log = host.system.path(&format!("{name}.log"));
        std::fs::read_to_string(log).expect("a log")
    };
    assert!(log("main").contains(OLDER), "{}", log("main"));
    host.until("the units say the same", |_| log("one").contains(OLDER));

    // If somebody starts units nevertheless, even new ones, this does no harm.
    host.stop(&["one"]);
    host.units(&["one", "four"]);
    let output = |name: &str| {
        let log = host.system.path(&format!("{name}.log"));
        let text = std::fs::read_to_string(log).expect("a log");
        text.contains("error: the cluster refuses this process") && text.contains(OLDER)
    };
    host.until("they end, and say why", |_| output("one") && output("four"));

    host.exchange("useless", "newest");
    host.stop(&["one", "four"]);
    host.units(&["one"]);
    host.until("all is well", is_well);
    host.system.ok(["mkdir", "/fourth"]);
    let listed = host.system.ok(["ls", "-o", "name", "/"]);
    assert_eq!(listed, "/first\n/fourth\n/second\n/third\n");
}

/// A snapshot of a running machine has the run that the other processes know, so they follow it until it halts.
#[test]
fn the_newest_copy_is_accepted_after_a_snapshot_of_the_same_run() {
    let mut host = Host::with("\"sequencer\"");
    host.units(&UNITS);
    host.serve("tree", "\"materializer\"");
    host.until("a primary", is_well);
    let signal = |name: &str| {
        let line = format!("kill -{name} {}", host.process("main"));
        let sent = std::process::Command::new("sh")
            .args(["-c", &line])
            .status();
        assert!(sent.expect("sh runs").success());
    };
    signal("STOP");
    copy_directory(&host.system.path("main"), &host.system.path("older"));
    signal("CONT");
    for path in ["/first", "/second"] {
        host.system.ok(["mkdir", path, "--timeout", "60s"]);
    }
    host.exchange("newest", "older");
    host.until("it is named", |status| problem(status, OLDER).is_some());
    let has_heard = |name: &&str| {
        let log = std::fs::read_to_string(host.system.path(&format!("{name}.log")));
        log.expect("a log").contains(OLDER)
    };
    host.until("all have heard it", |_| UNITS.iter().all(has_heard));
    // People take longer than the pause after which each process looks for the leader again.
    dfs_env::hold_thread(Duration::from_secs(2));
    host.exchange("useless", "newest");
    host.until("all is well", is_well);
    let listed = host.system.ok(["ls", "-o", "name", "/"]);
    assert_eq!(listed, "/first\n/second\n");
}

/// All roles in one process, which knows itself that the sequencer had more.
#[test]
fn a_system_of_one_process_names_the_older_copy_when_it_starts() {
    let system = System::up();
    system.ok(["dev", "down"]);
    let (dir, older) = (system.path("dev/sequencer-1"), system.path("older"));
    copy_directory(&dir, &older);
    system.ok(["dev", "up", "--port", "0"]);
    system.ok(["mkdir", "/d"]);
    // It writes down within a second which run it has followed.
    let (run, before) = (system.path("dev/RUN"), "1 ");
    // The first one may have ended within that second, and have written nothing.
    while std::fs::read_to_string(&run).map_or(true, |run| run.starts_with(before)) {
        system.ok(["ls", "/"]);
    }
    system.ok(["dev", "down"]);
    std::fs::rename(&dir, system.path("newest")).expect("moved");
    std::fs::rename(&older, &dir).expect("moved");
    let output = system.run(["dev", "up", "--port", "0"]).stderr;
    assert!(output.contains("it has an older state than"), "{output}");
    assert!(output.contains("Put the newest copy"), "{output}");
    std::fs::rename(&dir, system.path("useless")).expect("moved");
    std::fs::rename(system.path("newest"), &dir).expect("moved");
    system.ok(["dev", "up", "--port", "0"]);
    assert_eq!(system.ok(["ls", "-o", "name", "/"]), "/d\n");
}

#[test]
fn a_single_process_names_the_command_that_replaces_its_sequencer() {
    let system = System::up();
    let own = system.path("dev/sequencer-1");
    system.steps("mkdir /first; dev down");
    copy_directory(&own, &system.path("older"));
    system.steps("dev up --port 0; mkdir /second; mkdir /third; dev down");
    // With this file, the process notices the older copy earlier, as in the test above. A short run has not written it.
    let run = system.path("dev/RUN");
    if run.exists() {
        std::fs::remove_file(run).expect("removed");
    }
    for left in [Some(system.path("older")), None] {
        std::fs::remove_dir_all(&own).expect("removed");
        if let Some(older) = left {
            copy_directory(&older, &own);
        }
        let ended = system.run("dev up --port 0".split(' '));
        assert_eq!(ended.code, 8, "{ended:?}");
        assert!(
            ended.stderr.contains("dfsctl offline log promote"),
            "{ended:?}"
        );
    }
    system.steps("offline log promote dev --to dev/sequencer-1; dev up --port 0; test -d /third");
}
