//! Compares the answers that users get from `dfsctl` and from the gateway for S3 with the tables in `allowed/`.
use crate::s3::wire::Client;
use crate::system::{System, lsn, until};
use serde_json::Value;
use std::process::Stdio;
use std::time::Duration;

/// The columns of the tables.
const USERS: [&str; 5] = ["alice", "bob", "oscar", "olga", "admin"];

fn lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
}

/// Returns the expected answers and the requests of one user.
fn column(table: &str, place: usize) -> (Vec<&str>, Vec<String>) {
    let rows = lines(table).map(|line| {
        let (letters, request) = line.split_once("  ").expect("two parts");
        let letter = letters.split(' ').nth(place).expect("a letter");
        (letter, request.replace("$U", USERS[place]))
    });
    rows.unzip()
}

/// Runs all commands in one process with the key of a client. Returns the letters of their answers.
fn run(system: &System, user: &Client, commands: &[String]) -> Vec<String> {
    system.write("batch", commands.join("\n"));
    let mut command = system.command("run batch -y -o jsonl".split(' '));
    command.env("DFSCTL_ACCESS_KEY", &user.key);
    command.env("DFSCTL_SECRET_KEY", &user.secret);
    let ended = command.output().expect("it runs");
    let letter = |line: &str| {
        let row: Value = serde_json::from_str(line).expect("JSON");
        match row["exit"].as_u64().expect("a number") {
            0 => "+".to_owned(),
            3 => "N".to_owned(),
            5 => "D".to_owned(),
            other => other.to_string(),
        }
    };
    let printed = String::from_utf8_lossy(&ended.stdout);
    let letters: Vec<String> = printed.lines().map(letter).collect();
    assert_eq!(letters.len(), commands.len(), "{ended:?}");
    letters
}

/// Sends one request of the table to the gateway, and returns the letter of its answer.
fn send(user: &Client, request: &str) -> String {
    let words: Vec<&str> = request.split(' ').collect();
    let (line, last) = (words[..2].join(" "), words[2..].concat());
    let answer = match last.starts_with('/') {
        true => user.with(&line, &[("x-amz-copy-source", last.as_str())], ""),
        false => user.with(&line, &[], &last),
    };
    match answer.status {
        200 | 204 => "+".to_owned(),
        403 => "D".to_owned(),
        404 => "N".to_owned(),
        _ => answer.error(),
    }
}

/// Starts a system that requires credentials. Returns a client with a key for each user.
fn secured(system: &System) -> [Client; 5] {
    system.ok("encrypt new-key --to master.key".split(' '));
    let up = system.json("dev up --port 0 --key-file master.key");
    let steps = "security on, security require, config set pins_per_user 64, user add alice, user add bob, \
        user add oscar --role observe, user add olga --role operate";
    for step in steps.split(", ") {
        system.ok(step.split(' '));
    }
    USERS.map(|name| {
        let client = Client::of(&up["s3"], &system.json(&format!("key create {name}")));
        until("accepted the key", || {
            (client.ask("GET /").status == 200).then_some(())
        });
        client
    })
}

/// Makes the tree of each user. Returns the range of their LSNs.
fn make_trees(system: &System, users: &[Client]) -> String {
    system.write("large", vec![7; 20_000]);
    let first = lsn(&system.ok(["mkdir", "/first"]));
    let steps: Vec<(&str, &str)> = lines(include_str!("allowed/tree.txt"))
        .map(|line| line.split_once(' ').expect("a user"))
        .collect();
    for steps in steps.chunk_by(|one, next| one.0 == next.0) {
        let place = USERS.iter().position(|name| *name == steps[0].0);
        let commands: Vec<String> = steps
            .iter()
            .flat_map(|step| USERS.map(|name| step.1.replace("$U", name)))
            .collect();
        let letters = run(system, &users[place.expect("a user")], &commands);
        for (letter, command) in letters.iter().zip(&commands) {
            assert_eq!(letter, "+", "{command}");
        }
    }
    format!("{first}..{}", lsn(&system.ok(["mkdir", "/last"])))
}

fn assert_rotations_are_audited(system: &System) {
    let printed = system.ok(["audit", "--cluster", "--json"]);
    let row = |line: &str| serde_json::from_str::<Value>(line).expect("JSON");
    let rows: Vec<Value> = printed.lines().map(row).collect();
    let users_of = |action: &str| -> Vec<&str> {
        let found = rows.iter().filter(|row| row["action"] == action);
        found.filter_map(|row| row["by"].as_str()).collect()
    };
    assert_eq!(users_of("rotate certificate"), ["olga", "admin"]);
    assert_eq!(users_of("rotate master key"), ["admin"]);
}

#[test]
fn every_user_gets_the_answers_of_the_tables() {
    let system = System::new();
    let users = secured(&system);
    let lsns = make_trees(&system, &users);
    let of_commands = include_str!("allowed/commands.txt").replace("$LSNS", &lsns);
    let (mut rows, mut wrong) = (0, Vec::new());
    for (place, user) in users.iter().enumerate() {
        let (mut expected, mut requests) = column(&of_commands, place);
        let mut answers = run(&system, user, &requests);
        let (of_gateway, to_gateway) = column(include_str!("allowed/s3.txt"), place);
        answers.extend(to_gateway.iter().map(|request| send(user, request)));
        expected.extend(of_gateway);
        requests.extend(to_gateway);
        for ((answer, expected), request) in answers.iter().zip(expected).zip(requests) {
            if answer != expected {
                let name = USERS[place];
                wrong.push(format!("{name}: {request}: {answer}, not {expected}"));
            }
            rows += 1;
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
    assert!(rows >= 300, "{rows}");
    assert_rotations_are_audited(&system);
    let mut why = system.command(["why", "/"]);
    why.env("DFSCTL_ACCESS_KEY", &users[0].key)
        .env("DFSCTL_SECRET_KEY", &users[0].secret);
    let said = String::from_utf8(why.output().expect("it runs").stderr).expect("text");
    let error = "the status of the cluster\n  why: alice does not have the role `observe`";
    assert!(said.contains(error), "{said}");
}

#[test]
fn the_audit_has_no_refusals_of_requests_that_a_command_makes_by_itself() {
    let system = System::new();
    let [alice, bob, oscar, ..] = secured(&system);
    system.steps("mkdir /a; chown alice /a; snapshot create /a s");
    for user in [&alice, &oscar] {
        assert_eq!(run(&system, user, &["snapshot list".to_owned()]), ["+"]);
    }
    // After two seconds, a command looks for a problem of the cluster.
    let mut slow = system.command(["put", "-q", "-", "/a/f"]);
    slow.env("DFSCTL_ACCESS_KEY", &alice.key)
        .env("DFSCTL_SECRET_KEY", &alice.secret);
    let mut slow = slow.stdin(Stdio::piped()).spawn().expect("it runs");
    dfs_env::hold_thread(Duration::from_secs(3));
    assert!(slow.wait().expect("it ends").success());
    assert_eq!(run(&system, &bob, &["shard list".to_owned()]), ["D"]);
    let refused = until("audited a real refusal", || {
        Some(system.steps("audit --refused")).filter(|it| it.contains("bob does not"))
    });
    assert_eq!(
        refused.matches("does not have the role").count(),
        1,
        "{refused}"
    );
}
