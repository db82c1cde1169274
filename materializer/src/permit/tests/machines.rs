//! Tests what a trusted machine may do, for itself and for users (FOLD-M8).
use super::commands::{USERS, change, user};
use super::{Rig, letter};
use crate::alone::{op, path};
use crate::permit::{Who, check_machine, stat};
use dfs_rpc::access::Gate;
use dfs_rpc::caller::{Caller, Proof, Verified};
use dfs_wire::v1::request::Op as Asked;
use dfs_wire::{Refusal, v1};

/// The columns of machines.txt.
const CALLERS: [&str; 8] = [
    "box",
    "box:alice",
    "box:bob",
    "box:bob:101",
    "box:dave:103:100",
    "box:root",
    "box:dave:opened",
    "box:nobody",
];

fn machine(gate: &Gate) -> Caller {
    let user = v1::User {
        name: "box".to_owned(),
        uid: 2000,
        gids: vec![2000],
        role: v1::UserRole::Machine as i32,
        ..v1::User::default()
    };
    let verified = Verified {
        user,
        proof: Proof::Certificate { expires_us: 0 },
        gate: gate.clone(),
        lsn: gate.lsn(),
    };
    Caller::of_user(verified, None)
}

fn request(gate: &Gate, name: &str, opens: u32) -> v1::Request {
    let words: Vec<&str> = name.split(':').collect();
    let acting_for = words.get(1).map(|name| v1::ActingFor {
        uid: gate.access().user_named(name).map_or(77, |user| user.uid),
        gids: words.iter().filter_map(|word| word.parse().ok()).collect(),
        has_opened: words.contains(&"opened"),
        opens,
    });
    v1::Request {
        acting_for: acting_for.map(Box::new),
        ..v1::Request::default()
    }
}

/// Parses `box`, `box:USER`, `box:USER:GID:GID` or `box:USER:opened`.
pub(super) fn caller(gate: &Gate, name: &str) -> Caller {
    machine(gate).of_request(&request(gate, name, 0))
}

/// Asks as the server does: the request is admitted first.
fn ask(rig: &mut Rig, name: &str, command: &str) -> Result<(), Refusal> {
    let words: Vec<&str> = command.split(' ').collect();
    if words[0] == "open" {
        return open(rig, name, path(words[1]), words[2].parse().unwrap());
    }
    let mut request = request(&rig.gate, name, 0);
    request.op = Some(Asked::Plan(Box::new(op(change(command)))));
    check_machine(&caller(&rig.gate, name), &request)?;
    rig.ask(name, command)
}

fn open(rig: &Rig, name: &str, path: Option<v1::Path>, opens: u32) -> Result<(), Refusal> {
    let asked = v1::StatRequest {
        path,
        ..v1::StatRequest::default()
    };
    let mut request = request(&rig.gate, name, opens);
    request.op = Some(Asked::Stat(asked.clone()));
    let caller = machine(&rig.gate).of_request(&request);
    check_machine(&caller, &request)?;
    Who::of(&caller).map_or(Ok(()), |who| stat(rig.alone.head(), who, &asked).map(drop))
}

fn rows(table: &str) -> impl Iterator<Item = (&str, &str)> {
    let lines = table.lines().filter(|line| !line.starts_with('#'));
    lines.filter_map(|line| line.split_once("  "))
}

#[test]
fn a_machine_gets_the_answers_of_its_table() {
    let mut rig = Rig::new();
    for (expected, command) in rows(include_str!("machines.txt")) {
        let answers = CALLERS.map(|name| letter(&ask(&mut rig, name, command)));
        assert_eq!(answers.join(" "), expected, "{command}");
    }
}

#[test]
fn a_user_without_a_role_gets_the_same_answers_through_a_machine() {
    let mut rig = Rig::new();
    for (expected, command) in rows(include_str!("table.txt")) {
        for (name, expected) in USERS.into_iter().zip(expected.split(' ')).take(4) {
            let answer = rig.ask(&format!("box:{name}"), command);
            assert_eq!(letter(&answer), expected, "{name}: {command}");
        }
    }
}

#[test]
fn the_machine_answers_for_the_way_to_an_inode_but_not_for_the_inode() {
    let rig = Rig::new();
    let file = |directory: &str| v1::Path {
        base_inode: rig.alone.stat(directory).unwrap().inode,
        path: "f".into(),
        ..v1::Path::default()
    };
    let answer = |path, opens| letter(&open(&rig, "box:dave", path, opens));
    assert_eq!(answer(path("/closed/f"), 6), "D");
    assert_eq!(answer(Some(file("/closed")), 6), "+");
    assert_eq!(answer(Some(file("/team")), 4), "+");
    assert_eq!(answer(Some(file("/team")), 6), "D");
}

#[test]
fn a_new_entry_belongs_to_the_user_and_the_session_to_the_machine() {
    let mut rig = Rig::new();
    rig.run("box:bob:55:100", "put /tmp/new 640");
    assert_eq!(rig.attr("/tmp/new"), "640 1002 55");
    let bob = caller(&rig.gate, "box:bob");
    let actor = dfs_rpc::audit::verified_actor(&bob).unwrap();
    assert_eq!((bob.name(), actor.key_id.as_str()), ("bob", "machine:box"));
    let owner = bob.signed_in();
    assert!(owner.restricted().is_none());
    assert_eq!(owner.confined().unwrap().user.uid, 2000);
}

#[test]
fn other_users_cannot_act_for_anybody() {
    let rig = Rig::new();
    let mut request = request(&rig.gate, "box:alice", 0);
    request.op = Some(Asked::Stat(v1::StatRequest::default()));
    let operator = user(&rig.gate, "olga").of_request(&request);
    assert_eq!(operator.name(), "olga");
    assert_eq!(letter(&check_machine(&operator, &request)), "D");
}
