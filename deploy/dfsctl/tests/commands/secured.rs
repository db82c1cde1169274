//! Follows `deploy/docs/security.md` with real processes: turns security on under load, and founds a cluster with TLS.
use crate::nodes::{Serving, free_address};
use crate::system::{Ended, System, local_tree, pause, until};
use serde_json::Value;
use std::process::Stdio;
use std::sync::mpsc::{TrySendError, sync_channel};
use std::time::{Duration, Instant};

const WITHIN: Duration = Duration::from_secs(60);

fn configure(system: &System, name: &str, listen: &str, more: &str) -> String {
    let file = format!("{name}.toml");
    let text = format!("dir = {name:?}\nlisten = {listen:?}\n{more}\n");
    system.write(&file, text);
    file
}

/// An empty token counts as none.
fn serve(system: &System, config: &str, token: &str) -> Serving {
    let mut command = system.command(["serve", "--config", config]);
    command.env("DFS_JOIN_TOKEN", token);
    command.stdout(Stdio::null()).stderr(Stdio::null());
    Serving(command.spawn().expect("it runs"))
}

/// Repeats a command until it succeeds and prints this text.
fn until_it_says(system: &System, command: &str, text: &str) {
    let began = Instant::now();
    loop {
        let ended = system.run(command.split(' '));
        if ended.code == 0 && String::from_utf8_lossy(&ended.stdout).contains(text) {
            return;
        }
        assert!(began.elapsed() < WITHIN, "{command}: {ended:?}");
        pause(began);
    }
}

#[test]
fn security_is_turned_on_while_files_are_written() {
    let system = System::new();
    let all = [free_address(), free_address(), free_address()];
    let listed = format!("sequencers = {all:?}");
    let start = |(name, at): (&str, &String)| {
        let config = configure(&system, name, at, &listed);
        serve(&system, &config, "")
    };
    let _serving: Vec<_> = ["a", "b", "c"].into_iter().zip(&all).map(start).collect();
    until_it_says(&system, &format!("connect {}", all[0]), "materializers 3");
    system.write("large", vec![7; 100_000]);
    until_it_says(&system, "put large /first", "");
    // Three founders begin with the first data format, and switch to the one with users when all have reported.
    until_it_says(&system, "user add admin --dry-run", "");
    let refused = system.refused(11, ["security", "require"]);
    assert!(refused.contains("has no certificate"), "{refused}");

    std::thread::scope(|scope| {
        // The load ends when `written` is dropped, also if the test fails.
        let (wrote, written) = sync_channel(1);
        let system = &system;
        scope.spawn(move || {
            for number in 0..u32::MAX {
                system.ok(["put", "large", format!("/{number}").as_str()]);
                if wrote.try_send(()) == Err(TrySendError::Disconnected(())) {
                    return;
                }
            }
        });
        for step in [
            "security on",
            "security on",
            "cert rotate",
            "security require",
        ] {
            system.ok(step.split(' '));
            // The first two writes may be older than the end of the step.
            for _ in 0..3 {
                written.recv_timeout(WITHIN).expect(step);
            }
        }
    });
    let status = system.ok(["security", "status"]);
    for line in ["is required", "3 of 3 members", " 0 connections"] {
        assert!(status.contains(line), "{status}");
    }
    assert_eq!(system.run(["cat", "/0"]).stdout, vec![7; 100_000]);
    let stranger = system.run(["--sequencers", &all[0], "ls", "/"]);
    assert_eq!(stranger.code, 5);
    assert!(stranger.stderr.contains("DFSCTL_CA"), "{stranger:?}");
    let unit = format!("roles = [\"unit\"]\nsequencers = [{:?}]", all[0]);
    let config = configure(&system, "late", &free_address(), &unit);
    let late = system.run(["serve", "--config", &config]);
    assert!(late.stderr.contains("Get a join token"), "{late:?}");

    std::fs::remove_file(system.path("config.toml")).expect("the key is lost");
    system.ok(["security", "recover", "admin", "--dir", "b"]);
    system.ok(["mkdir", "/again"]);
    let other = system.run("security recover admin --dir b --name other".split(' '));
    assert!(other.stderr.contains("profile use other"), "{other:?}");
}

#[test]
fn a_cluster_is_founded_with_tls_and_one_process_for_each_role() {
    let system = System::new();
    let first = free_address();
    let configured = |name: &str, role: &str, listen: &str| {
        let more = format!(
            "roles = [{role:?}]\nsequencers = [{first:?}]\ntls.enabled = true\ncluster.log_replicas = 1"
        );
        configure(&system, name, listen, &more)
    };
    let _sequencer = serve(&system, &configured("s", "sequencer", &first), "");
    until_it_says(&system, "node add --dir s", "dfsctl serve");
    let token = || system.ok(["node", "add", "--dir", "s", "-o", "name"]);
    let used = token();
    let _unit = serve(&system, &configured("u", "unit", &free_address()), &used);
    let config = configured("m", "materializer", &free_address());
    let _materializer = serve(&system, &config, &token());
    let status = format!("--sequencers {first} security status");
    until_it_says(&system, &status, "3 of 3 members");
    until_it_says(&system, "security on --dir s", "security is optional");
    system.ok(["security", "require"]);
    system.ok(["mkdir", "/secured"]);

    let config = configured("late", "unit", &free_address());
    let without = system.run(["serve", "--config", &config]);
    assert!(without.stderr.contains("no join token"), "{without:?}");
    let again = system.run(["serve", "--config", &config, "--token", &used]);
    assert!(again.stderr.contains("has used it"), "{again:?}");
}

/// Runs a command with the most verbose log and with these variables. It must end with this code.
fn verbosely(system: &System, code: i32, line: &str, variables: &[(&str, &str)]) -> Ended {
    let mut command = system.command(line.split(' '));
    command.env("DFSCTL_LOG", "trace");
    command.envs(variables.iter().copied());
    let ended = Ended::of(command.output().expect("it runs"));
    let last: Vec<&str> = ended.stderr.lines().rev().take(30).collect();
    assert_eq!(ended.code, code, "{line}, the last line first: {last:#?}");
    ended
}

/// Returns a field of the JSON that a command has printed.
fn field(ended: &Ended, name: &str) -> String {
    let printed: Value = serde_json::from_slice(&ended.stdout).expect("JSON");
    printed[name].as_str().expect(name).to_owned()
}

/// Uses the key of the administrator and a new key of alice. Then stops the system, and searches for both secrets.
fn assert_secrets_appear_nowhere(system: &System, turned_on: Ended) {
    let created = verbosely(system, 0, "key create alice -o json", &[]);
    let (id, secret) = (field(&created, "access_key"), field(&created, "secret_key"));
    let too_long = format!("{secret}0");
    let [alice, wrong] = [secret.as_str(), too_long.as_str()].map(|it| {
        [
            ("DFSCTL_ACCESS_KEY", id.as_str()),
            ("DFSCTL_SECRET_KEY", it),
        ]
    });
    system.write("large", vec![7; 100_000]);
    system.write("node.toml", "dir = \"d\"\n");

    // Each place has a name and its bytes.
    let mut places = vec![
        ("security on".to_owned(), turned_on.stdout),
        (
            "log of security on".to_owned(),
            turned_on.stderr.into_bytes(),
        ),
    ];
    let mut run = |code: i32, line: &str, variables: &[(&str, &str)]| {
        let ended = verbosely(system, code, line, variables);
        places.push((line.to_owned(), ended.stdout.clone()));
        places.push((format!("log of {line}"), ended.stderr.clone().into_bytes()));
        ended
    };
    let whoami = run(0, "whoami", &alice);
    assert!(whoami.stdout.starts_with(b"alice ") && whoami.stderr.contains("TRACE"));
    run(5, "ls /", &wrong);
    run(0, "config view node.toml", &alice);
    let put = run(0, "put large /large -o json", &[]);
    for traced in [&created, &put] {
        let request = field(traced, "request_id");
        run(0, &format!("why {request} -o json"), &[]);
    }
    run(0, "key list -o json", &[]);
    run(0, "profile list -o json", &[]);
    run(0, "log tail --from 1 -o json", &[]);
    run(0, "audit --refused --json", &[]);
    places.push(("log of key create".to_owned(), created.stderr.into_bytes()));

    let profiles = std::fs::read_to_string(system.path("config.toml")).expect("a profile");
    let (_, rest) = profiles.split_once("secret_key = \"").expect("a key");
    let (of_administrator, _) = rest.split_once('"').expect("its end");
    system.ok(["dev", "down"]);
    for (path, _, _, _, bytes) in local_tree(&system.path("dev")) {
        places.push((format!("dev/{}", path.display()), bytes));
    }
    let places_with = |text: &str| {
        let found = places
            .iter()
            .filter(|(_, bytes)| String::from_utf8_lossy(bytes).contains(text));
        found.map(|(name, _)| name.as_str()).collect::<Vec<_>>()
    };
    // The search works: it finds the verbose log of the server, and the id of the key on its disk.
    assert!(places_with("TRACE").contains(&"dev/dev.log"));
    assert!(places_with(&id).contains(&"dev/ACCESS"));
    assert_eq!(places_with(&secret), Vec::<&str>::new());
    assert_eq!(places_with(of_administrator), Vec::<&str>::new());
}

/// Both checks share one system, because starting and securing it takes most of the time.
#[test]
fn a_certificate_in_a_variable_has_priority_and_secrets_of_keys_appear_nowhere() {
    let system = System::new();
    // The server inherits the level of the log.
    verbosely(&system, 0, "dev up --port 0", &[]);
    let turned_on = verbosely(&system, 0, "security on", &[]);
    system.ok(["user", "add", "alice"]);
    until_it_says(&system, "cert issue alice", "alice.pem");
    let mut whoami = system.command(["whoami"]);
    whoami.env("DFSCTL_CERTIFICATE", system.path("alice.pem"));
    let ended = whoami.output().expect("it runs");
    assert!(ended.stdout.starts_with(b"alice "), "{ended:?}");
    assert_secrets_appear_nowhere(&system, turned_on);
}

#[test]
fn keys_that_have_ended_do_not_lock_the_administrator_out() {
    let system = System::up();
    for line in [
        "security on",
        "security off",
        "user revoke admin -y",
        "security on",
        "security require",
    ] {
        system.ok(line.split(' '));
    }
    let working = system.ok(["key", "list", "-o", "name"]);
    system.ok(["key", "create", "admin", "--lifetime", "1s"]);
    until("has the second key expired", || {
        let deleted = system.run(["key", "delete", working.trim(), "--dry-run"]);
        deleted.stderr.contains("it is the last key").then_some(())
    });
}
