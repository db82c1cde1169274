//! Tests the rules of permissions (FOLD-M1 to FOLD-M6): a table of answers, and the effects that POSIX prescribes.
pub(crate) mod commands;
mod machines;

use self::commands::{USERS, by_inode, change, gate, user};
use super::subtree::ENTRIES_MAX;
use super::{Who, explain, list, stat};
use crate::alone::{Alone, op, path, put};
use crate::plan::Unplanned;
use crate::read::{self, At};
use dfs_rpc::access::Gate;
use dfs_wire::{Code, Refusal, format, v1};

/// Kind, path, mode, owner and group.
const TREE: &str = "
    mkdir /a 755 1001 100,     put /a/f 644 1001 100,     put /a/g 660 1001 100,     put /a/p 600 1001 100,
    put /a/ro 444 1001 100,    put /a/w 622 1001 100,     put /a/odd 046 1001 100,   put /a/acl 600 1001 100,
    put /a/masked 660 1001 100,                           put /a/except 644 1001 100,
    mkdir /closed 700 1001 100,                           put /closed/f 666 1001 100,
    mkdir /x 711 1001 100,     put /x/f 644 1001 100,     mkdir /x/d 755 1001 100,
    mkdir /r 744 1001 100,     put /r/f 644 1001 100,
    mkdir /team 2770 1001 100, put /team/f 644 1001 100,  mkdir /team/empty 700 1001 100,
    mkdir /team/d 755 1001 100,                           put /team/d/f 666 1001 100,
    mkdir /tmp 1777 1006 105,  put /tmp/a 666 1001 100,   put /tmp/b 666 1002 101,
    mkdir /shared 1777 1001 100,                          put /shared/b 600 1002 101,
    mkdir /pub 777 1006 105,   put /pub/f 644 1001 100,   mkdir /pub/gid 2777 1001 100,
    mkdir /pub/sticky 1777 1006 105,                      put /pub/sticky/a 666 1001 100,
    mkdir /pub/outer 777 1006 105,  mkdir /pub/outer/d 755 1001 100,  put /pub/outer/d/f 666 1001 100";

struct Rig {
    alone: Alone,
    gate: Gate,
}

fn refusal(unplanned: Unplanned) -> Refusal {
    match unplanned {
        Unplanned::Refused(refusal) => refusal,
        Unplanned::Blocked(_) => panic!("nothing is in flight"),
    }
}

impl Rig {
    fn new() -> Rig {
        let mut rig = Rig {
            alone: Alone::in_format(format::PATCHES),
            gate: gate(dfs_env::Env::real()),
        };
        for entry in TREE.split(',') {
            let words: Vec<&str> = entry.split_whitespace().collect();
            let at = words[1];
            rig.run("root", &words[..3].join(" "));
            rig.run("root", &format!("chown {at} {}", words[3]));
            rig.run("root", &format!("chgrp {at} {}", words[4]));
        }
        rig.run("root", "acl /a/acl u:1003:6 g:103:4");
        rig.run("root", "acl /a/masked u:1003:6 m:0:4");
        rig.run("root", "acl /a/except u:1003:0 g:103:0");
        rig
    }

    /// Carries out a change, and returns its LSN.
    fn run(&mut self, name: &str, command: &str) -> u64 {
        self.alone.caller = user(&self.gate, name);
        self.alone.act(change(command)).expect(command)
    }

    /// Reads, or plans a change without making it.
    fn ask(&mut self, name: &str, command: &str) -> Result<(), Refusal> {
        let (verb, at) = command.split_once(' ').unwrap();
        if ["stat", "read", "getxattr", "ls"].contains(&verb) {
            return self.look(name, verb, path(at), self.alone.head());
        }
        self.alone.caller = user(&self.gate, name);
        let (request, slot) = match by_inode(&self.alone, command) {
            Some(request) => (request, Some(self.alone.slot())),
            None => (change(command), None),
        };
        let planned = self.alone.plan(&op(request), None, slot);
        planned.map(drop).map_err(refusal)
    }

    fn look(
        &self,
        name: &str,
        verb: &str,
        path: Option<v1::Path>,
        at: At<'_>,
    ) -> Result<(), Refusal> {
        let listing = v1::ListRequest {
            path: path.clone(),
            ..v1::ListRequest::default()
        };
        let request = v1::StatRequest {
            path,
            with_content: verb == "read",
            with_xattrs: verb == "getxattr",
            ..v1::StatRequest::default()
        };
        let caller = user(&self.gate, name);
        match (Who::of(&caller), verb) {
            (Some(who), "ls") => list(at, who, &listing).map(drop),
            (Some(who), _) => stat(at, who, &request).map(drop),
            (None, "ls") => read::list(at, &listing).map(drop),
            (None, _) => read::answer_stat(at, &request).map(drop),
        }
    }

    /// Returns mode, owner and group.
    fn attr(&self, at: &str) -> String {
        let attr = self.alone.stat(at).unwrap().attr.unwrap();
        format!("{:o} {} {}", attr.mode, attr.uid, attr.gid)
    }
}

fn letter(answer: &Result<(), Refusal>) -> &'static str {
    match answer.as_ref().map_err(Refusal::code) {
        Ok(()) => "+",
        Err(Code::Denied) => "D",
        Err(Code::NotFound) => "N",
        Err(Code::Exists) => "E",
        Err(_) => "?",
    }
}

#[test]
fn every_user_gets_the_answer_of_the_table() {
    let (mut rig, mut rows, mut wrong) = (Rig::new(), 0, Vec::new());
    let lines = include_str!("tests/table.txt").lines();
    for line in lines.filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (expected, command) = line.split_once("  ").unwrap();
        for (name, expected) in USERS.into_iter().zip(expected.split(' ')) {
            let answer = rig.ask(name, command);
            if letter(&answer) != expected {
                wrong.push(format!("{name}: {command}: {answer:?}, not {expected}"));
            }
            rows += 1;
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
    assert!(rows >= 500, "{rows}");
}

#[test]
fn changes_leave_the_owners_and_bits_that_posix_prescribes() {
    let mut rig = Rig::new();
    for (name, command, at, expected) in [
        // A new entry belongs to the user, even if the request names another one.
        ("bob", "put /tmp/n 640", "/tmp/n", "640 1002 101"),
        ("bob", "mkdir-p /tmp/d/e 500", "/tmp/d", "700 1002 101"),
        ("bob", "cp /a/f /tmp/c", "/tmp/c", "644 1002 101"),
        // A set-gid directory gives its group to new entries, and its bit to new directories.
        ("bob", "put /team/n 2755", "/team/n", "2755 1002 100"),
        ("bob", "mkdir-p /team/m/n", "/team/m/n", "2755 1002 100"),
        ("dave", "put /pub/gid/n 2755", "/pub/gid/n", "755 1004 100"),
        // Only a member of the group of a file keeps set-gid with a new ACL.
        ("bob", "acl /team/n u:1003:5", "/team/n", "2755 1002 100"),
        ("dave", "put /pub/gid/a 644", "/pub/gid/a", "644 1004 100"),
        (
            "root",
            "chmod /pub/gid/a 2755",
            "/pub/gid/a",
            "2755 1004 100",
        ),
        (
            "dave",
            "acl /pub/gid/a u:1003:5",
            "/pub/gid/a",
            "755 1004 100",
        ),
        // Only a member of the group of a file can set set-gid.
        (
            "dave",
            "chmod /pub/gid/n 6755",
            "/pub/gid/n",
            "4755 1004 100",
        ),
        ("bob", "chmod /tmp/b 6777", "/tmp/b", "6777 1002 101"),
        // A copy, a new group and each kind of write clear both bits.
        ("dave", "cp /tmp/b /tmp/s", "/tmp/s", "777 1004 103"),
        ("bob", "chgrp /tmp/b 100", "/tmp/b", "777 1002 100"),
        ("bob", "chmod /tmp/b 6777", "/tmp/b", "6777 1002 100"),
        ("dave", "append /tmp/b", "/tmp/b", "777 1002 100"),
        ("bob", "chmod /tmp/b 6777", "/tmp/b", "6777 1002 100"),
        ("dave", "truncate /tmp/b", "/tmp/b", "777 1002 100"),
        ("bob", "chmod /tmp/b 6777", "/tmp/b", "6777 1002 100"),
        ("root", "append /tmp/b", "/tmp/b", "6777 1002 100"),
        // Replacing the content of a file of another user changes neither its owner nor its permissions.
        ("dave", "put /tmp/b 600", "/tmp/b", "777 1002 100"),
        ("dave", "cp /a/acl /tmp/a", "/tmp/a", "666 1001 100"),
        ("alice", "put /tmp/a 640", "/tmp/a", "640 1001 100"),
    ] {
        rig.run(name, command);
        assert_eq!(rig.attr(at), expected, "{name}: {command}");
    }
    assert_eq!(rig.alone.stat("/tmp/a").unwrap().acl, None);
    rig.run("bob", "touch /a/g 60");
    let touched = rig.alone.stat("/a/g").unwrap().attr.unwrap();
    assert_eq!(touched.mtime_ns, rig.alone.now_ns, "a writer cannot choose");
}

/// Makes a change of the caller, whose uid and gid on its own machine are 77.
fn land_as_local_user(rig: &mut Rig, mutate: v1::Mutate) {
    let mut request = v1::Request {
        uid: 77,
        gid: 77,
        op: Some(v1::request::Op::Mutate(mutate.into())),
        ..v1::Request::default()
    };
    super::own_by_default(&rig.alone.caller.verified().unwrap().user, &mut request);
    let Some(v1::request::Op::Mutate(mutate)) = request.op else {
        panic!("it is a change")
    };
    let planned = rig.alone.plan(&mutate, None, None).unwrap();
    rig.alone.fly(planned);
    rig.alone.land_all();
}

#[test]
fn a_mode_and_an_owner_that_nobody_chose_replace_nothing() {
    let mut rig = Rig::new();
    for (name, command, expected) in [
        ("alice", "put /a/p", "600 1001 100"),
        ("root", "put /a/p", "600 1001 100"),
        ("root", "put /a/new", "644 1006 105"),
        ("root", "put /team/new", "644 1006 100"),
        ("root", "mkdir-p /team/m/n", "2755 1006 100"),
    ] {
        rig.alone.caller = user(&rig.gate, name);
        let mutate = v1::Mutate {
            mode_not_chosen: true,
            ..op(change(command))
        };
        land_as_local_user(&mut rig, mutate);
        let (_, at) = command.split_once(' ').unwrap();
        assert_eq!(rig.attr(at), expected, "{name}: {command}");
    }
    for at in ["/a/p", "/team/chosen"] {
        rig.run("root", &format!("put {at} 640"));
        assert_eq!(rig.attr(at), "640 77 77");
    }
}

#[test]
fn only_an_administrator_copies_an_owner() {
    let mut rig = Rig::new();
    for (name, uid) in [("alice", 1001), ("root", 77)] {
        rig.alone.caller = user(&rig.gate, name);
        let mutate = v1::Mutate {
            owner_is_copied: true,
            ..op(change(&format!("put /a/by-{name} 640")))
        };
        land_as_local_user(&mut rig, mutate);
        let stored = rig.alone.stat(&format!("/a/by-{name}")).unwrap();
        assert_eq!(stored.attr.unwrap().uid, uid, "{name}");
    }
}

#[test]
fn a_plan_sees_a_chmod_that_is_in_flight() {
    let mut rig = Rig::new();
    rig.alone.caller = user(&rig.gate, "alice");
    let planned = rig.alone.plan(&op(change("chmod /team 700")), None, None);
    rig.alone.fly(planned.unwrap());
    assert_eq!(letter(&rig.ask("bob", "put /team/new")), "D");
}

#[test]
fn a_refusal_and_an_explanation_name_the_rule_and_the_owner() {
    let mut rig = Rig::new();
    let denied = rig.ask("bob", "put /a/new").unwrap_err().into_wire();
    let rule = "directory mode 0755, owner alice, group staff";
    assert_eq!(denied.why, format!("bob may not write to /a: {rule}"));
    assert!(denied.advice.starts_with("Ask alice or an administrator"));
    let can = |name: &str| {
        let request = v1::CanRequest {
            user: name.to_owned(),
            action: v1::FileAction::Create as i32,
            path: path("/a/new"),
        };
        let verdict = explain(rig.alone.head(), Some(&rig.gate), &request).unwrap();
        (verdict.is_allowed, verdict.why)
    };
    assert_eq!(can("bob"), (false, denied.why));
    let why = format!("on /a, alice has the permissions of its owner: {rule}");
    assert_eq!(can("alice"), (true, why));
}

#[test]
fn a_listing_has_no_content_and_no_checksum_of_unreadable_files() {
    let rig = Rig::new();
    let request = v1::ListRequest {
        path: path("/a"),
        with_content: true,
        ..v1::ListRequest::default()
    };
    let dave = user(&rig.gate, "dave");
    let listing = list(rig.alone.head(), Who::of(&dave).unwrap(), &request).unwrap();
    let shown = |name: &str| {
        let entry = listing.entries.iter().find(|it| it.name == name).unwrap();
        (entry.size, entry.content.is_some(), entry.crc32c != 0)
    };
    assert_eq!(
        (shown("f"), shown("p")),
        ((4, true, true), (4, false, false))
    );
}

#[test]
fn a_guessed_inode_leads_only_where_listings_lead() {
    let rig = Rig::new();
    for (directory, expected) in [("/a", "+"), ("/x/d", "D"), ("/team/d", "D")] {
        let by_inode = v1::Path {
            base_inode: rig.alone.stat(directory).unwrap().inode,
            ..v1::Path::default()
        };
        let answer = rig.look("dave", "ls", Some(by_inode), rig.alone.head());
        assert_eq!(letter(&answer), expected, "{directory}");
    }
}

#[test]
fn the_past_needs_the_permissions_of_then_and_of_today() {
    let mut rig = Rig::new();
    let then = rig.run("alice", "put /a/other");
    for command in [
        "chmod /a/p 644",
        "chmod /a/f 600",
        "chmod /x 700",
        "chmod /closed 755",
    ] {
        rig.run("alice", command);
    }
    let at = At::lsn(rig.alone.snapshot(), then).unwrap();
    for (file, expected) in [
        ("/a/other", "+"),
        ("/a/p", "D"),
        ("/a/f", "D"),
        ("/x/f", "D"),
        ("/x/none", "D"),
        ("/closed/f", "D"),
    ] {
        let answer = rig.look("dave", "read", path(file), at);
        assert_eq!(letter(&answer), expected, "{file}");
    }
}

#[test]
fn a_tree_beyond_the_bound_has_to_be_removed_in_parts() {
    let mut rig = Rig::new();
    for number in 0..ENTRIES_MAX {
        rig.run("bob", &format!("mkdir-p /tmp/tree/{number}"));
    }
    assert_eq!(rig.ask("bob", "rm-r /tmp/tree"), Ok(()));
    rig.run("bob", "mkdir /tmp/tree/last");
    let refused = rig.ask("bob", "rm-r /tmp/tree").unwrap_err();
    assert_eq!(refused.code(), Code::NotEmpty);
    assert_eq!(rig.ask("root", "rm-r /tmp/tree"), Ok(()));
}

#[test]
fn a_commit_names_only_own_extents_and_those_of_the_file() {
    let mut rig = Rig::new();
    rig.alone.caller = user(&rig.gate, "alice");
    rig.alone.session = rig.alone.open_session(2);
    let content = v1::Content {
        size: 9,
        extents: vec![rig.alone.extent(1, 9)],
        ..v1::Content::default()
    };
    let mut commit = |name, at| {
        rig.alone.caller = user(&rig.gate, name);
        let done = rig.alone.act(put(at, content.clone()));
        letter(&done.map(drop).map_err(refusal))
    };
    assert_eq!(commit("bob", "/tmp/a"), "D");
    assert_eq!(commit("alice", "/tmp/a"), "+");
    assert_eq!(commit("bob", "/tmp/new"), "D");
    assert_eq!(commit("bob", "/tmp/a"), "+");
}

#[test]
fn a_listing_of_the_past_shows_no_name_of_another_moment() {
    let mut rig = Rig::new();
    let lsn = rig.run("root", "mkdir /past 755");
    (0..20).for_each(|file| _ = rig.run("root", &format!("put /past/{file}")));
    let request = v1::ListRequest {
        path: path("past"),
        may_end_early: true,
        ..v1::ListRequest::default()
    };
    let (at, bob) = (
        At::lsn(rig.alone.snapshot(), lsn).unwrap(),
        user(&rig.gate, "bob"),
    );
    assert_ne!(read::list(at, &request).unwrap().searched_name, "");
    assert_eq!(
        list(at, Who::of(&bob).unwrap(), &request)
            .unwrap()
            .searched_name,
        ""
    );
}
