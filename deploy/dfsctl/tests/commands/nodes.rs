//! Tests that one sequencer becomes three with the commands that people type, and that invalid requests are refused.
use crate::host::{Host, live_units};
use crate::system::{System, pause, until};
use std::process::{Child, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};
use tokio::net::TcpSocket;

/// The maximum time in which a leader notices that it has no majority.
const WITHIN: Duration = Duration::from_secs(60);

/// A running `dfsctl serve`, which is killed at the end of the test.
pub(crate) struct Serving(pub(crate) Child);

impl Drop for Serving {
    fn drop(&mut self) {
        let _ = self.0.kill(); // the process may already have ended
        let _ = self.0.wait();
    }
}

/// Returns an address that no other program gets before a process listens there. The kernel uses higher ports for
/// connections, and the other tests open thousands of them.
pub(crate) fn free_address() -> String {
    const PORTS: std::ops::Range<u32> = 12_000..32_000;
    static GIVEN: AtomicU32 = AtomicU32::new(0);
    // Each test process begins at another port.
    let first = std::process::id().wrapping_mul(97);
    loop {
        let next = first.wrapping_add(GIVEN.fetch_add(1, Ordering::Relaxed));
        let port = PORTS.start + next % (PORTS.end - PORTS.start);
        let address = format!("127.0.0.1:{port}");
        // A child of another test holds a copy of the probe until its program starts. A listener would block the port.
        let probe = TcpSocket::new_v4().expect("a socket");
        probe.set_reuseaddr(true).expect("set");
        if probe.bind(address.parse().expect("an address")).is_ok() {
            return address;
        }
    }
}

/// Returns the address of `dev up` from its profile.
pub(crate) fn first(system: &System) -> String {
    let listed = system.ok(["profile", "list", "-o", "json"]);
    let listed: serde_json::Value = serde_json::from_str(&listed).expect("JSON");
    let address = listed["items"][0]["sequencers"][0].as_str();
    address.expect("an address").to_owned()
}

/// Starts a sequencer that joins, in a separate process.
pub(crate) fn serve(system: &System, name: &str, known: &str) -> (Serving, String) {
    serve_roles(system, name, known, "\"sequencer\"")
}

/// Does the same for a process with these roles.
fn serve_roles(system: &System, name: &str, known: &str, roles: &str) -> (Serving, String) {
    let (dir, address) = (system.path(name), free_address());
    let text = format!(
        "dir = {dir:?}\nlisten = {address:?}\nroles = [{roles}]\njoin = true\nsequencers = [{known:?}]\n"
    );
    let config = system.write(&format!("{name}.toml"), text);
    let mut command = system.command(["serve", "--config"]);
    command
        .arg(config)
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    (Serving(command.spawn().expect("it runs")), address)
}

fn names(system: &System) -> Vec<String> {
    let listed = system.ok(["node", "list", "-o", "name"]);
    listed.lines().map(str::to_owned).collect()
}

/// Checks that the profile has all these sequencers.
fn remembers(system: &System, profile: &str, all: [&String; 3]) {
    let listed = system.ok(["profile", "list", "-o", "jsonl"]);
    let name = format!("\"{profile}\"");
    let known = listed.lines().find(|line| line.contains(&name));
    let known = known.unwrap_or_default();
    assert!(all.iter().all(|at| known.contains(*at)), "{listed}");
}

#[test]
fn a_group_grows_moves_its_leadership_and_shrinks() {
    let system = System::up();
    let one = first(&system);
    assert!(names(&system).contains(&"sequencer/1".to_owned()));
    system.refused(11, ["node", "remove", "sequencer/1", "--force"]);
    system.refused(11, ["node", "remove", "unit/1"]);
    system.refused(11, ["node", "drain", "unit/1"]);
    system.refused(3, ["node", "drain", "unit/9"]);
    system.refused(2, ["node", "drain", "sequencer/1"]);
    system.refused(3, ["node", "drain", "node/9"]);
    system.refused(2, ["node", "remove", "sequencer/1", "--lost"]);
    system.refused(3, ["node", "get", "sequencer/2"]);
    system.refused(6, ["node", "add", &free_address(), "--timeout", "2s"]);
    // A server that accepts connections and sends nothing must not block the command.
    let mute = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let at = mute.local_addr().expect("it has one").to_string();
    let output = system.refused_by_cluster(6, &["node", "add", &at, "--timeout", "2s"]);
    assert!(output.contains("it did not answer in time"), "{output}");
    let (second, two) = serve(&system, "two", &one);
    let added = system.ok(["node", "add", &two]);
    assert_eq!(
        added,
        format!("sequencer/2 at {two} is a voter  voters 2\n")
    );
    system.refused(4, ["node", "add", &two]);
    system.refused(11, ["node", "remove", "sequencer/2"]);
    let (_third, three) = serve(&system, "three", &two);
    let added = system.ok(["node", "add", &three, "--learner", "-o", "json"]);
    assert!(added.contains("sequencer/3"), "{added}");
    system.ok(["node", "wait", "sequencer/3", "--for", "learner"]);
    system.ok(["node", "wait", "sequencer/3", "--for", "caught-up"]);
    let wait = "node wait sequencer/3 --for voter --deadline 200ms";
    system.refused(7, wait.split(' '));
    system.refused(2, ["node", "wait", "unit/1", "--for", "leader"]);
    system.ok(["node", "add", &three]);
    system.ok(["node", "wait", "sequencer/3", "--for", "voter"]);
    let moved = system.ok(["node", "transfer-leader", "--to", "3"]);
    assert!(moved.starts_with("sequencer/3 leads"), "{moved}");
    // The members have not reported to the new leader yet, and are not away.
    let status = system.run(["status"]);
    let status = String::from_utf8(status.stdout).expect("text");
    assert!(!status.contains("is away"), "{status}");
    system.ok(["node", "wait", "sequencer/3", "--for", "leader"]);
    system.refused(3, ["node", "transfer-leader", "--to", "9"]);
    let moved = system.ok(["node", "transfer-leader"]);
    let taken = ["sequencer/1 leads", "sequencer/2 leads"];
    assert!(taken.iter().any(|by| moved.starts_with(by)), "{moved}");
    system.ok(["node", "transfer-leader", "--to", "3"]);
    // All of this works while another sequencer leads, and the profile has all three.
    system.ok(["mkdir", "/d"]);
    remembers(&system, "dev", [&one, &two, &three]);
    // A command that gets only one address stores all of them.
    system.ok(["connect", &one, "--name", "again"]);
    remembers(&system, "again", [&one, &two, &three]);
    drop(second);
    system.ok(["node", "wait", "sequencer/2", "--for", "gone"]);
    system.refused(11, ["node", "remove", "sequencer/1"]);
    let removed = system.ok(["node", "remove", &two.replace("127.0.0.1", "localhost")]);
    assert!(removed.contains("its process can be stopped"), "{removed}");
    system.ok(["node", "wait", "sequencer/2", "--for", "removed"]);
    system.refused(3, ["node", "remove", "sequencer/2"]);
    let row = system.ok(["node", "get", "sequencer/3", "-o", "jsonl"]);
    let row: serde_json::Value = serde_json::from_str(&row).expect("JSON");
    assert_eq!(
        (&row["state"], &row["live"]),
        (&"leader".into(), &true.into())
    );
    system.ok(["mkdir", "/e"]);
}

#[test]
fn a_wait_for_a_process_covers_all_its_members() {
    let system = System::up();
    let address = first(&system);
    let by_name = address.replace("127.0.0.1", "localhost");
    for name in ["node/1", &address, &by_name] {
        for state in ["live", "caught-up"] {
            system.ok(["node", "wait", name, "--for", state]);
        }
        for state in ["gone", "removed"] {
            until("has the leader answered in time", || {
                let wait = ["node", "wait", name, "--for", state, "--deadline", "200ms"];
                system.refused(7, wait).contains("/1 is live").then_some(())
            });
        }
    }
    system.ok(["node", "wait", &address, "--for", "leader"]);
}

#[test]
fn a_process_with_a_unit_is_removed_by_the_advice() {
    let mut host = Host::new();
    let address = host.place("a", "127.0.0.1");
    host.units(&["a", "b", "c"]);
    host.until("three units", |status| live_units(status) == 3);
    host.system.ok(["mkdir", "/d"]);
    host.serve("both", "\"unit\", \"materializer\"");
    host.until("four units", |status| live_units(status) == 4);
    let last = until("were there two materializers", || {
        names(&host.system)
            .into_iter()
            .filter(|it| it.starts_with("materializer/"))
            .nth(1)
    });
    let said = host.system.refused(11, ["node", "remove", &last]);
    let advice = said
        .lines()
        .find_map(|line| line.split_once("first: dfsctl "));
    for command in advice.expect(&said).1.split(" && dfsctl ") {
        host.system.ok(command.split(' '));
    }
    host.system.ok(["node", "remove", &last]);

    // A log unit is never caught up, but the next process at its address can be.
    let wait = ["node", "wait", &address, "--for", "caught-up"];
    let said = host.system.refused(2, wait);
    assert!(said.contains("has roles = [\"unit\"]"), "{said}");
    host.stop(&["a"]);
    host.serve("a", "\"unit\", \"materializer\"");
    host.system.ok(wait);
}

#[test]
fn a_process_with_a_sequencer_is_removed_by_the_advice() {
    let system = System::up();
    let roles = "\"sequencer\", \"materializer\"";
    let (_both, address) = serve_roles(&system, "both", &first(&system), roles);
    system.ok(["node", "add", &address]);
    let advice = "dfsctl node remove sequencer/2; then repeat this command";
    until("named the sequencer", || {
        let said = system.run(["node", "remove", "materializer/2", "--dry-run"]);
        said.stderr.contains(advice).then_some(())
    });
    let remove = ["node", "remove", "materializer/2"];
    let said = system.refused(11, remove);
    assert!(said.contains(advice), "{said}");
    // Only one sequencer is left afterwards.
    let said = system.ok(["node", "remove", "sequencer/2", "--force"]);
    assert!(said.contains("keep its process running"), "{said}");
    let said = system.ok(remove);
    assert!(said.contains("its process can be stopped"), "{said}");
}

#[test]
fn a_repeated_addition_or_removal_finishes_the_job() {
    let system = System::up();
    let before = std::fs::read(system.path("config.toml")).expect("read");
    let (_second, two) = serve(&system, "two", &first(&system));
    system.ok(["node", "add", &two]);
    // This is the state after an interruption that follows the promotion.
    system.write("config.toml", before);
    assert_eq!(system.run(["node", "add", &two]).code, 4);
    assert!(system.ok(["profile", "list"]).contains(&two));

    // An interrupted removal leaves a seat outside the group. So does a sequencer that was never added.
    for (number, by_address) in [(3, false), (4, true)] {
        let name = format!("sequencer/{number}");
        let (_outside, address) = serve(&system, &name.replace('/', "-"), &two);
        until("outside", || {
            let row = system.run(["node", "get", &address, "-o", "json"]).stdout;
            let row: serde_json::Value = serde_json::from_slice(&row).ok()?;
            (row["live"] == true).then_some(())
        });
        // Neither a mistyped number nor a dry run changes anything.
        for (more, part) in [
            ("", "no member with this name"),
            ("--force --dry-run", "would be retired"),
        ] {
            let ended = system.run(format!("node remove {name} {more}").split_whitespace());
            assert!(ended.code == 3 && ended.stderr.contains(part), "{ended:?}");
        }
        if by_address {
            system.ok(["node", "remove", &address]);
        } else {
            let ended = system.run(["node", "remove", &name, "--force"]);
            assert!(
                ended.code == 3 && ended.stderr.contains("now retired"),
                "{ended:?}"
            );
        }
        let said = system.refused(11, ["node", "add", &address]);
        assert!(said.contains("it was removed permanently"), "{said}");
    }
    let ended = system.run("node remove sequencer/99 --force".split(' '));
    assert!(
        ended.code == 3 && ended.stderr.contains("never given out"),
        "{ended:?}"
    );

    // The profile still has the address of a dead sequencer that has left the group.
    let (dead, address) = serve(&system, "dead", &two);
    system.ok(["node", "add", &address]);
    let before = std::fs::read(system.path("config.toml")).expect("read");
    drop(dead);
    system.ok(["node", "remove", &address, "--force"]);
    system.write("config.toml", before);
    let ended = until("removed", || {
        Some(system.run(["node", "remove", &address])).filter(|it| it.code == 0)
    });
    assert!(ended.stderr.contains("sequencer/N --force"), "{ended:?}");
    assert!(!system.ok(["profile", "list"]).contains(&address));
}

/// Three of the sequencers run in one process.
#[test]
fn a_profile_names_an_address_once() {
    let system = System::new();
    system.ok(["dev", "up", "--port", "0", "--sequencers", "3"]);
    let one = first(&system);
    let (_fourth, four) = serve(&system, "four", &one);
    system.ok(["node", "add", &four]);
    let listed = system.ok(["profile", "list", "-o", "json"]);
    let listed: serde_json::Value = serde_json::from_str(&listed).expect("JSON");
    assert_eq!(
        listed["items"][0]["sequencers"],
        serde_json::json!([one, four])
    );
}

/// Three sequencers run in one process, and one of them has lost its directory.
#[test]
fn a_lost_sequencer_of_a_development_system_is_replaced_by_the_advice() {
    let system = System::new();
    system.ok(["dev", "up", "--port", "0", "--sequencers", "3"]);
    system.ok(["dev", "down"]);
    std::fs::remove_dir_all(system.path("dev/sequencer-3")).expect("removed");
    system.ok(["dev", "up", "--port", "0"]);
    let until = |what: &str| {
        let begun = std::time::Instant::now();
        loop {
            let status = system.run(["status"]);
            let status = String::from_utf8(status.stdout).expect("text");
            if status.contains(what) {
                return;
            }
            assert!(begun.elapsed().as_secs() < 60, "{what}: {status}");
            pause(begun);
        }
    };
    until("dfsctl node remove sequencer/3");
    system.ok(["node", "remove", "sequencer/3"]);
    until("add one more: start it with roles = [\"sequencer\"], join = true");
    let (_another, address) = serve(&system, "another", &first(&system));
    system.ok(["node", "add", &address]);
    until("no problem is known");
}

/// The runbook's way leads there if the configuration still has the addresses of the former group.
#[test]
fn a_sequencer_that_finds_no_cluster_says_so() {
    let system = System::up();
    let (_joining, address) = serve(&system, "joining", &free_address());
    let said = system.refused(6, ["node", "add", &address, "--timeout", "10s"]);
    assert!(
        said.contains("it finds no sequencer of the cluster"),
        "{said}"
    );
    let advice = format!("Set sequencers = [\"{}\"]", first(&system));
    assert!(said.contains(&advice), "{said}");
}

#[test]
fn a_unit_is_drained_and_removed() {
    let system = System::new();
    system.ok(["dev", "up", "--port", "0", "--units", "4"]);
    system.ok(["mkdir", "/before"]);
    let drained = system.ok(["node", "drain", "unit/1"]);
    assert!(
        drained.contains("unit/1 is drained; it can be removed, and its machine switched off"),
        "{drained}"
    );
    system.ok(["mkdir", "/during"]);
    let removed = system.ok(["node", "remove", "unit/1"]);
    assert!(removed.contains("keep its process running"), "{removed}");
    system.ok(["node", "wait", "unit/1", "--for", "removed"]);
    // The log needs three units, and only three are left.
    system.refused(11, ["node", "drain", "unit/2"]);
    system.ok(["mkdir", "/after"]);
    let listed = system.ok(["ls", "-o", "name", "/"]);
    assert_eq!(listed.lines().count(), 3, "{listed}");
}

/// The command asks only the sequencers, and still finds out why they do not answer.
#[test]
fn a_removal_without_a_majority_names_the_sequencer_that_is_missing() {
    let system = System::up();
    let (second, two) = serve(&system, "two", &first(&system));
    system.ok(["node", "add", &two]);
    drop(second);
    // A leader that has not noticed it yet takes the request, whose outcome is then unknown.
    let begun = Instant::now();
    let remove = ["node", "remove", "sequencer/2", "--timeout", "5s"];
    let refused = loop {
        let ended = system.run(remove);
        if ended.code != 7 {
            assert_eq!(ended.code, 6, "{}", ended.stderr);
            break ended.stderr;
        }
        assert!(begun.elapsed() < WITHIN, "it still leads");
    };
    let advice = format!("start 1 of them: sequencer 2 at {two}");
    assert!(refused.contains(&advice), "{refused}");
}
