//! Tests replication streams between two systems.
mod ended;
mod losses;
mod owners;
mod peers;
mod ring;

use crate::consumers::rows;
use crate::mirrors::{require_security, signed_in_as};
use crate::system::{System, lsn, until};
use crate::terminal::answered;
use serde_json::json;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::process::{Child, Command, Stdio};

/// Two systems. The first one has the profiles `dev` for itself, and `other` for the second one.
fn two_systems() -> (System, System) {
    let (first, second) = (System::up(), System::new());
    let up = second.start("");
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

fn arrives(system: &System, path: &str, bytes: &str) {
    until("has the file arrived", || {
        (system.run(["cat", path]).stdout == bytes.as_bytes()).then_some(())
    });
}

fn has_state(system: &System, state: &str) {
    until(&format!("was the stream {state}"), || {
        (system.json("repl get demo")["state"] == state).then_some(())
    });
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
    let said = system.refused(3, "repl create stream demo /demo other:/no".split(' '));
    assert!(said.contains("cannot replicate other:/no"), "{said}");
    let large = "0123456789".repeat(10_000);
    put(&system, "/demo/large", &large);
    put(&system, "other:/demo/f", "old");
    ok(&system, "setfacl -m user:1234:r /demo/large");
    let tried = system.run("repl create stream demo /demo other:/demo --dry-run".split(' '));
    let (warning, diff) = tried.stderr.split_once(": dfsctl ").expect(&tried.stderr);
    assert!(warning.contains("even newer ones"), "{warning}");
    assert_eq!(system.run(diff.trim().split(' ')).stdout, b"+ f\n- large\n");
    let declined = answered(&system, "repl create stream demo /demo other:/demo", || "n");
    assert!(declined.is_none_or(|(code, _)| code == 2));
    ok(
        &system,
        "repl create stream demo /demo other:/demo --two-way --paused",
    );
    let said = system.refused(4, "repl create stream back other:/demo /demo".split(' '));
    assert!(said.contains("repl delete demo --profile other"), "{said}");
    let behind = || system.json("repl get demo")["lag_records"].clone();
    assert_ne!(behind(), 0, "the entries that exist are not sent");
    let idle = ok(&system, "repl run demo --until-idle");
    assert_eq!(behind(), 0);
    assert_eq!(
        idle,
        "stream/demo is idle after 2 changes and 0 conflicts\n"
    );
    assert_eq!(ok(&system, "cat other:/demo/large"), large);
    assert!(ok(&system, "getfacl other:/demo/large").contains("user:1234:r"));

    let earlier = put(&system, "/demo/f", "earlier");
    assert_ne!(behind(), 0);
    put(&system, "other:/demo/f", "later");
    ok(&system, "mv /demo/f /demo/g");
    // It also runs from the other end.
    let idle = system.json("--profile other repl run demo --until-idle");
    assert_eq!(idle["conflicts"], 1);
    assert_eq!(ok(&system, "cat /demo/g other:/demo/g"), "laterlater");
    assert_eq!(ok(&system, &format!("cat /demo/f@{earlier}")), "earlier");
    let said = system.refused(11, "repl verify demo".split(' '));
    assert!(said.contains("dfsctl diff"), "{said}");
    let shown = system.json("repl get stream/demo");
    assert_eq!(shown["peer"], "other:/demo");
    assert_eq!(shown["conflicts"], 1);
    assert_eq!(shown["lag_us"], 0);

    ok(&system, "repl delete stream/demo -y");
    assert_eq!(ok(&system, "--profile other repl list -o name"), "");
    assert_eq!(ok(&system, "ls other:/demo"), "g\nlarge\n");
}

#[test]
fn a_stream_that_is_made_again_during_the_question_is_not_deleted() {
    let (system, _other) = two_systems();
    let create = "repl create stream demo /demo other:/demo --paused";
    ok(&system, create);
    let ended = answered(&system, "repl delete demo", || {
        ok(&system, "repl delete demo -y");
        ok(&system, create);
        "y"
    });
    let Some((code, said)) = ended else { return };
    assert_eq!(code, 4, "{said}");
    ok(&system, "repl run demo --until-idle");
}

/// Writes the local file `image`, which has holes between its first blocks and after them.
fn write_image(system: &System, size: u64, blocks: u64) {
    let image = std::fs::File::create(system.path("image")).expect("made");
    image.set_len(size).expect("it grows");
    for block in 0..blocks {
        image.write_all_at(b"block", block << 21).expect("written");
    }
}

#[test]
fn a_put_with_long_pieces_and_many_holes_is_stored_once_in_the_target() {
    let (system, other) = two_systems();
    ok(
        &system,
        "repl create stream demo /demo other:/demo --paused",
    );
    write_image(&system, 72 << 30, 1150);
    ok(&system, "put image /demo/image");
    ok(&system, "repl run demo --until-idle");
    let of_file = |it: &System| it.json("stat /demo/image")["crc32c"].clone();
    assert!(!of_file(&system).is_null() && of_file(&system) == of_file(&other));
    let extents = |it: &System| it.json("status")["units"][0]["status"]["extents"].as_u64();
    assert_eq!(
        extents(&other).expect("counted"),
        extents(&system).expect("counted")
    );
}

#[test]
fn a_put_in_pieces_needs_its_quota_only_once() {
    let (system, other) = two_systems();
    ok(
        &system,
        "repl create stream demo /demo other:/demo --paused",
    );
    for cluster in [&system, &other] {
        ok(cluster, "quota set /demo --bytes 50MiB");
    }
    write_image(&system, 40 << 20, 20);
    ok(&system, "put image /demo/image");
    ok(&system, "put image /copied");
    let (renamed, copied) = (system.json("stat /demo/image"), system.json("stat /copied"));
    for field in ["mode", "uid", "mtime_ns", "crc32c"] {
        assert!(
            !copied[field].is_null() && renamed[field] == copied[field],
            "{field}: {renamed}"
        );
    }
    let said = system.refused(10, "put image /demo/second".split(' '));
    assert!(said.contains("put /demo/second"), "{said}");
    ok(&system, "repl run demo --until-idle");
    assert_eq!(ok(&other, "ls -a /demo"), ok(&system, "ls -a /demo"));
    assert!(
        other.run(["cat", "/demo/image"]).stdout
            == std::fs::read(system.path("image")).expect("read")
    );
}

#[test]
fn a_put_in_pieces_replaces_a_file_and_inherits_an_acl_within_its_quota() {
    let (system, other) = two_systems();
    ok(
        &system,
        "repl create stream demo /demo other:/demo --paused",
    );
    ok(&system, "mkdir /demo/plain /demo/shared /brief");
    for directory in ["/demo/plain", "/demo/shared", "/brief"] {
        ok(&system, &format!("quota set {directory} --bytes 50MiB"));
    }
    ok(&system, "setfacl -m default:user:1234:r /demo/shared");
    put(&system, "/demo/plain/image", "old");
    let inode = || {
        system.json("stat /demo/plain/image")["inode"]
            .as_u64()
            .expect("a number")
    };
    let before = inode();
    write_image(&system, 40 << 20, 3);
    let image = std::fs::read(system.path("image")).expect("read");
    let said = system.run(["put", "image", "/demo/plain/image"]).stderr;
    let (_, undo) = said.trim().split_once("to undo: dfsctl ").expect(&said);
    ok(&system, &format!("{undo} -y"));
    assert_eq!(ok(&system, "cat /demo/plain/image"), "old");
    for directory in ["/demo/plain", "/demo/shared"] {
        let path = format!("{directory}/image");
        system.ok(["put", "image", &path]);
        ok(&system, "repl run demo --until-idle");
        for cluster in [&system, &other] {
            assert_eq!(cluster.ok(["ls", "-a", directory]), "image\n");
            assert!(cluster.run(["cat", &path]).stdout == image);
        }
    }
    assert_eq!(inode(), before);
    assert!(ok(&system, "getfacl /demo/shared/image").contains("user:1234:r"));

    // The pin of the stream would keep the pieces.
    ok(&system, "repl delete demo -y");
    ok(&system, "retention set /brief --history off -y");
    put(&system, "/brief/image", "old");
    assert_eq!(system.run(["put", "image", "/brief/image"]).code, 10);
    assert_eq!(ok(&system, "ls -a /brief"), "image\n");
    assert_eq!(ok(&system, "cat /brief/image"), "old");
}

#[test]
fn opposite_streams_do_not_send_a_change_back() {
    let (system, _other) = two_systems();
    ok(
        &system,
        "repl create stream demo /demo other:/demo --paused",
    );
    let made = system.run("repl create stream back other:/demo /demo --paused".split(' '));
    assert!(
        made.code == 0 && made.stderr.contains("--two-way"),
        "{made:?}"
    );
    assert!(!made.stderr.contains("is not empty"), "{made:?}");
    let mut run = system.command(["repl", "run", "demo"]);
    let mut running = Running(run.stderr(Stdio::null()).spawn().expect("started"));
    let made = put(&system, "/demo/f", "bytes");
    arrives(&system, "other:/demo/f", "bytes");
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

#[test]
fn a_second_stream_for_the_same_entries_is_refused() {
    let (system, _other) = two_systems();
    ok(&system, "mkdir /demo/in /demo2");
    ok(&system, "mkdir other:/demo/in other:/demo2");
    let create = |rest: &str| format!("repl create stream {rest} --paused");
    ok(&system, &create("demo /demo other:/demo"));
    let said = system.refused(4, create("demo /demo other:/demo").split(' '));
    assert!(said.contains("dfsctl repl resume demo"), "{said}");
    for directories in [
        "/demo other:/demo",
        "/demo/in other:/demo2",
        "/ other:/demo2",
        "/demo2 other:/demo/in",
        "other:/demo /demo --two-way",
    ] {
        let said = system.refused(4, create(&format!("second {directories}")).split(' '));
        assert!(said.contains("stream/demo between the same"), "{said}");
    }
    assert_eq!(ok(&system, "--profile other repl list -o name"), "demo\n");
    ok(&system, &create("beside other:/demo2 /demo2 --two-way"));
    system.refused(4, create("second /demo2 other:/demo2").split(' '));
    ok(&system, "repl delete demo -y");
    ok(&system, &create("second /demo/in other:/demo/in"));
    system.refused(4, "repl delete second -y --if-lsn 1".split(' '));
    // The refusal has kept the other end. An interrupted deletion removes only that one.
    ok(&system, "--profile other pin delete stream/second -y");
    ok(&system, "repl delete second -y");
    ok(&system, &create("second /demo/in other:/demo/in"));
}

#[test]
fn the_primary_runs_a_stream_unless_it_is_paused() {
    let (system, other) = two_systems();
    ok(
        &system,
        "repl create stream demo /demo other:/demo --two-way",
    );
    put(&system, "other:/demo/f", "back");
    arrives(&system, "/demo/f", "back");
    let said = system.refused(11, "repl run demo --until-idle".split(' '));
    assert!(said.contains("dfsctl repl pause demo"), "{said}");
    let said = other.refused(11, "repl pause demo".split(' '));
    assert!(said.contains("this cluster is its target"), "{said}");

    ok(&system, "repl pause demo");
    assert_eq!(system.json("repl get demo")["state"], "paused");
    put(&system, "/demo/g", "by hand");
    assert_eq!(system.json("repl run demo --until-idle")["changes"], 1);
    ok(&system, "repl resume demo");
    ok(&other, "dev down");
    ok(&system, "dev down");
    ok(&system, "dev up");
    assert_ne!(system.json("repl get demo")["state"], "active");
    has_state(&system, "failing");
    let trouble = system.json("repl get demo")["trouble"].to_string();
    assert!(trouble.contains("the source can reach it"), "{trouble}");
    ok(&other, "dev up");
    put(&system, "/demo/h", "again");
    arrives(&system, "other:/demo/h", "again");
    ok(&system, "dev down");
    put(&other, "/demo/h", "changed");
    ok(&system, "dev up");
    arrives(&system, "/demo/h", "changed");

    ok(&other, "safemode enter");
    put(&system, "/demo/i", "later");
    until("has the status named the stream", || {
        let problems = system.json_with_any_code("status")["problems"].to_string();
        problems.contains("stream/demo fails").then_some(())
    });
    let trouble = system.json("repl get demo")["trouble"].to_string();
    assert!(trouble.contains("/demo/i in the target"), "{trouble}");
    ok(&other, "safemode leave");
    ok(&system, "repl resume demo");
    arrives(&system, "other:/demo/i", "later");

    ok(&system, "repl pause demo");
    ok(&system, "mv /demo /moved");
    let said = system.refused(11, "repl resume demo".split(' '));
    assert!(
        said.contains("/demo was moved or removed in the source"),
        "{said}"
    );
    has_state(&other, "failing");
    let problems = system.json_with_any_code("status")["problems"].to_string();
    for said in [said, problems] {
        assert_eq!(said.matches("dfsctl repl delete demo").count(), 1, "{said}");
        assert!(said.contains("dfsctl diff"), "{said}");
        assert!(said.contains("in the old direction"), "{said}");
        assert!(!said.contains("repl resume"), "{said}");
    }
    ok(&system, "diff /moved other:/demo");
    ok(&system, "repl delete demo -y");
    ok(&system, "repl create stream demo /moved other:/demo");
    put(&system, "/moved/j", "new");
    arrives(&system, "other:/demo/j", "new");
}

#[test]
fn a_stream_is_not_resumed_while_a_quota_refuses_its_next_file() {
    let (system, other) = two_systems();
    ok(&other, "quota set /demo --bytes 1KiB");
    ok(&system, "repl create stream demo /demo other:/demo");
    let large = "0123456789".repeat(10_000);
    put(&system, "/demo/large", &large);
    has_state(&other, "failing");
    let problems = other.json_with_any_code("status")["problems"].to_string();
    assert!(problems.contains("See why in its source"), "{problems}");
    let said = system.refused(10, "repl resume demo".split(' '));
    assert!(said.contains("Raise the quota in the target"), "{said}");
    ok(&other, "quota set /demo --bytes 1MiB");
    ok(&system, "repl resume demo");
    assert_eq!(ok(&other, "cat /demo/large"), large);
    assert_eq!(system.json("repl get demo")["state"], "active");
    has_state(&other, "active");
}

#[test]
fn a_stream_between_secured_clusters_needs_administrators_and_keeps_permissions() {
    let (system, other) = two_systems();
    let at = ok(&other, "dev up -o name");
    require_security(&system);
    require_security(&other);
    let (admin, alice) = (signed_in_as(&other, "admin"), signed_in_as(&other, "alice"));
    for (name, flags) in [("boss", &admin), ("alice", &alice)] {
        let flags = flags.replace("--peer-", "--");
        ok(
            &system,
            &format!("profile add {name} {} {flags}", at.trim()),
        );
    }
    for refused in [format!("alice:/demo {admin}"), "boss:/demo".to_owned()] {
        let create = format!("repl create stream demo /demo {refused}");
        system.refused(5, create.split(' '));
    }
    assert_eq!(ok(&system, "repl list -o name"), "");

    let large = "0123456789".repeat(10_000);
    put(&system, "/demo/closed", &large);
    ok(&system, "chmod 600 /demo/closed");
    ok(&system, "chown 54321 /demo/closed");
    ok(
        &system,
        &format!("repl create stream demo /demo boss:/demo --two-way {admin}"),
    );
    arrives(&system, "boss:/demo/closed", &large);
    system.refused(5, ["cat", "alice:/demo/closed"]);
    put(&system, "boss:/demo/back", &large);
    arrives(&system, "/demo/back", &large);

    ok(&system, "repl pause demo");
    other.write("admin", "wrong");
    let said = system.refused(5, "repl resume demo".split(' '));
    assert!(said.contains("repl resume demo --peer-ca FILE"), "{said}");
    assert!(ok(&system, "repl get demo").contains(&admin));
    let said = system.run("repl delete demo -y".split(' ')).stderr;
    assert!(
        said.contains(&format!("boss:/demo --two-way {admin}")),
        "{said}"
    );
}

#[test]
fn a_stream_with_a_dropped_pin_is_one_problem_and_can_be_created_again() {
    let (system, other) = two_systems();
    system.ok(["mkdir", "/me@@my place"]);
    let create = "repl create stream demo --two-way --budget 100KiB".split(' ');
    system.ok(create.chain(["/me@@my place", "other:/demo"]));
    ok(&system, "repl pause demo");
    for letter in ["a", "b"] {
        put(&system, "/me@@my place/f", &letter.repeat(200_000));
    }
    ok(&system, "gc run --keep 0s -y");
    has_state(&system, "dropped");
    system.refused(12, "repl resume demo".split(' '));
    has_state(&other, "failing");
    let problems = system.json_with_any_code("status")["problems"].to_string();
    assert_eq!(
        problems.matches("repl delete demo").count(),
        1,
        "{problems}"
    );

    ok(&system, "repl pause demo");
    let said = system.run("repl delete demo -y".split(' ')).stderr;
    assert!(said.contains("with a budget of 100.0 KiB"), "{said}");
    let (_, again) = said.trim().rsplit_once(": dfsctl ").expect(&said);
    // It works from any profile.
    ok(&system, "profile use other");
    let mut shell = Command::new("sh");
    system.settle(&mut shell);
    shell.args([
        "-c",
        &format!("\"$0\" {again}"),
        env!("CARGO_BIN_EXE_dfsctl"),
    ]);
    assert!(shell.output().expect("it runs").status.success(), "{again}");
    let shown = system.json("--profile dev repl get demo");
    let expected = json!({ "path": "/me@my place", "direction": "both", "state": "paused", "budget_bytes": 102_400 });
    for (field, value) in expected.as_object().expect("it is") {
        assert_eq!(&shown[field], value, "{shown}");
    }
}

#[test]
fn the_advice_for_a_cluster_that_was_set_back_keeps_the_files_of_both() {
    let (system, other) = two_systems();
    let run = "repl run demo --until-idle -q";
    put(&system, "/demo/f", "old");
    system.steps("repl create stream demo /demo other:/demo --paused");
    ok(&system, run);
    system.exchange_disks();
    other.exchange_disks();
    put(&system, "/demo/f", "newer");
    ok(&system, run);
    let check_advice = |stale: &str, good: &str| {
        let said = system.run(run.split(' ')).stderr;
        for part in [
            format!("why: the {stale} has lost records"),
            format!("from the {good} to the {stale}"),
            "dfsctl diff /demo other:/demo".to_owned(),
        ] {
            assert!(said.contains(&part) && !said.contains("repl get"), "{said}");
        }
        system.json("repl delete demo --dry-run")["create_again"].clone()
    };
    other.exchange_disks();
    assert!(check_advice("target", "source").is_string());
    other.exchange_disks();
    system.exchange_disks();
    assert!(check_advice("source", "target").is_null());

    put(&system, "/demo/f", "written since");
    // With a wrong profile, it cannot see that the source has lost records.
    let said = system.run("repl delete demo --peer dev --dry-run".split(' '));
    let snapshot = said.stderr.find("dfsctl snapshot create");
    let create = said.stderr.find("repl create stream");
    assert!(snapshot.is_some() && snapshot < create, "{said:?}");
    assert!(said.stderr.contains("could not check"), "{said:?}");

    let said = system.run("repl delete demo -y".split(' ')).stderr;
    assert!(!said.contains("could not check"), "{said}");
    for (_, command) in said.lines().filter_map(|it| it.split_once(": dfsctl ")) {
        let ended = system.run(command.split(' ').chain(["-y"]));
        assert!(
            ended.code == 0 || command.starts_with("diff "),
            "{command}: {ended:?}"
        );
    }
    assert_eq!(system.json("repl get demo")["direction"], "out");
    ok(&system, run);
    assert_eq!(ok(&system, "cat /demo/f other:/demo/f"), "newernewer");
    let snapshot = ok(&system, "snapshot list -o name");
    let kept = format!("cat /demo/f@snap/{}", snapshot.trim());
    assert_eq!(ok(&system, &kept), "written since");
}

#[test]
fn the_command_for_a_deleted_stream_has_the_exact_path_of_the_target() {
    let (system, _other) = two_systems();
    let target = OsStr::from_bytes(b"other:/caf\xe9");
    system.ok([OsStr::new("mkdir"), target]);
    let create = "repl create stream demo --paused /demo".split(' ');
    system.ok(create.map(OsStr::new).chain([target]));
    for line in ["repl delete demo --dry-run", "repl delete demo -y"] {
        assert_eq!(
            system.json(line)["create_again"],
            r"dfsctl --profile dev repl create stream demo /demo $'other:/caf\xe9' --paused"
        );
    }
}

#[test]
fn a_deletion_says_if_the_stored_profile_is_its_own_cluster() {
    let (system, other) = two_systems();
    ok(
        &system,
        "repl create stream demo /demo other:/demo --paused",
    );
    // Each system calls its own profile `dev`.
    let said = other.run(["repl", "delete", "demo", "-y"]);
    assert!(
        said.code != 0 && said.stderr.contains("dfsctl pin delete stream/demo"),
        "{}",
        said.stderr
    );
    assert!(said.stderr.contains("dfsctl snapshot create"), "{said:?}");
    ok(&system, "pin delete stream/demo -y");
    assert_eq!(ok(&system, "repl list -o name"), "");
}

#[test]
fn a_restored_copy_does_not_delete_the_stream_of_its_original() {
    let ((system, other), copy) = (two_systems(), System::new());
    ok(
        &system,
        "repl create stream demo /demo other:/demo --paused",
    );
    ok(
        &system,
        &format!("backup create {}", copy.path("archive").display()),
    );
    ok(&copy, "backup restore archive --to-dir dev");
    ok(&copy, "dev up --port 0");
    copy.ok([
        "profile",
        "add",
        "other",
        ok(&other, "dev up -o name").trim(),
    ]);
    let version = || {
        other.json("repl get demo")["version"]
            .as_u64()
            .expect("a number")
    };
    let before = version();
    copy.refused(12, "repl run demo --until-idle".split(' '));
    assert_eq!(
        version(),
        before,
        "the copy has changed the pin of the target"
    );
    let said = copy.run("repl delete demo -y".split(' ')).stderr;
    assert_eq!(ok(&copy, "repl list -o name"), "");
    ok(&system, "repl run demo --until-idle");
    system.refused(11, "repl resume demo --peer dev".split(' '));

    let mut lines = said.lines();
    let advice = lines.find_map(|it| it.split_once("in the other cluster: dfsctl "));
    ok(&other, &format!("{} -y", advice.expect(&said).1));
    let said = system.refused(3, "repl run demo --until-idle".split(' '));
    assert!(said.contains("does not have its other end"), "{said}");
}

#[test]
fn entries_that_an_undo_brings_back_in_a_target_still_follow_the_source() {
    let (system, other) = two_systems();
    ok(&system, "mkdir /demo/d");
    ok(&system, "touch /demo/d/removed /demo/d/old");
    ok(
        &system,
        "repl create stream demo /demo other:/demo --paused",
    );
    let send = || ok(&system, "repl run demo --until-idle");
    send();
    let removed = lsn(&ok(&other, "rm -r -y /demo/d"));
    send();
    ok(&other, &format!("undo {removed}..{removed} -y"));
    send();
    ok(&system, "rm /demo/d/removed");
    ok(&system, "mv /demo/d/old /demo/d/new");
    send();
    assert_eq!(ok(&other, "ls /demo/d"), "new\n");

    // Only the restore in the target does not reach the other cluster.
    for (cluster, warns) in [(&other, true), (&system, false)] {
        let now = lsn(&ok(cluster, "mkdir /elsewhere"));
        for (path, warns) in [("/", warns), ("/demo/d", warns), ("/elsewhere", false)] {
            let ended = cluster.run(["restore", path, "--at", &now.to_string()]);
            let said = ended.stderr;
            assert_eq!(
                (ended.code, said.contains("one-way stream/")),
                (0, warns),
                "{said}"
            );
        }
    }
}

#[test]
fn an_undo_that_replaces_a_directory_by_a_file_is_sent() {
    let (system, other) = two_systems();
    ok(
        &system,
        "repl create stream demo /demo other:/demo --paused",
    );
    put(&system, "/demo/name", "file");
    let first = lsn(&ok(&system, "mv /demo/name /demo/aside"));
    let last = lsn(&ok(&system, "mkdir /demo/name"));
    ok(&system, &format!("undo {first}..{last} --path /demo -y"));
    ok(&system, "repl run demo --until-idle");
    assert_eq!(ok(&other, "ls /demo"), "name\n");
    assert_eq!(ok(&other, "cat /demo/name"), "file");
}

#[test]
fn the_history_names_the_stream_and_not_the_user_who_runs_it() {
    let (system, _other) = two_systems();
    system.steps("touch /demo/here; touch other:/demo/there");
    system.steps("repl create stream demo /demo other:/demo --two-way --paused");
    system.steps("repl run demo --until-idle");
    for (path, by) in [
        ("/demo/here", "tester"),
        ("other:/demo/here", "stream"),
        ("/demo/there", "stream"),
    ] {
        let versions = system.json(&format!("history {path}"));
        assert_eq!(versions["items"][0]["by"], by, "{path}");
    }
}
