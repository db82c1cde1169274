//! Encrypts a system at rest, searches its disks for planted strings, and rotates its master key.
use crate::nodes::{Serving, first, free_address};
use crate::system::{System, local_tree, until};
use serde_json::Value;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::process::Stdio;

const PLANTED: &str = "planted-7f3a9c";
const KEY_FILES: [&str; 2] = ["KEYS", "KEYS.copy"];
const UP: [&str; 6] = ["dev", "up", "--port", "0", "--key-file", "master.key"];

/// Returns the files of units and sequencers that have the text.
fn files_with(system: &System, text: &str) -> Vec<String> {
    let mut found = Vec::new();
    for dir in ["dev/unit-1", "dev/sequencer-1"] {
        for (path, _, _, _, bytes) in local_tree(&system.path(dir)) {
            if String::from_utf8_lossy(&bytes).contains(text) {
                found.push(format!("{dir}/{}", path.display()));
            }
        }
    }
    found
}

fn json(system: &System, verb: &str) -> Value {
    serde_json::from_str(&system.ok(["encrypt", verb, "-o", "json"])).expect("JSON")
}

fn new_key(system: &System) -> String {
    let id = system.ok(["encrypt", "new-key", "--to", "master.key", "-o", "name"]);
    id.trim().to_owned()
}

fn mode(system: &System, name: &str) -> u32 {
    let found = std::fs::metadata(system.path(name)).expect("it exists");
    found.permissions().mode() & 0o777
}

/// Returns the finding of `doctor` about encryption.
fn warning(system: &System) -> Option<Value> {
    let found = system.json_with_any_code("doctor");
    let all = found["items"].as_array().expect("findings");
    all.iter().find(|it| it["check"] == "encryption").cloned()
}

/// Adds a unit without a key to an encrypted system, and then follows the advice of `doctor`.
fn assert_a_unit_without_a_key_is_named(system: &System) {
    let (dir, listen, known) = (system.path("unit"), free_address(), first(system));
    let serve = |more: &str| {
        let text = format!(
            "dir = {dir:?}\nlisten = {listen:?}\nroles = [\"unit\"]\nsequencers = [{known:?}]\n{more}"
        );
        system.write("unit.toml", text);
        let mut command = system.command(["serve", "--config", "unit.toml"]);
        command.stdout(Stdio::null()).stderr(Stdio::null());
        Serving(command.spawn().expect("it runs"))
    };
    let rotate = || {
        let ended = system.run(["encrypt", "rotate"]);
        (ended.code == 0).then_some(ended.stderr)
    };
    let in_clear = serve("");
    let found = until("warned", || warning(system));
    assert_eq!(found["of"], listen.as_str(), "{found}");
    assert_eq!(found["verdict"], "warn", "{found}");
    let skipped = format!("skipped the process at {listen}");
    assert!(until("rotated", rotate).contains(&skipped));
    drop(in_clear);

    // New data directories of `dev up` and `serve` are private, and an existing one keeps its mode.
    assert_eq!([mode(system, "dev"), mode(system, "unit")], [0o700; 2]);
    std::fs::set_permissions(&dir, Permissions::from_mode(0o750)).expect("set");

    let key_file = system.path("master.key");
    let _encrypting = serve(&format!("encryption.key_file = {key_file:?}\n"));
    assert!(!until("rotated again", rotate).contains(&skipped));
    assert_eq!(warning(system), None);
    assert_eq!(mode(system, "unit"), 0o750);
}

fn assert_a_mirror_without_a_key_is_named(source: &System) {
    let (mirror, peer) = (System::up(), first(source));
    let create = format!("repl create mirror west --peer {peer} --dry-run");
    let in_clear = format!("stores data in clear at {}", first(&mirror));
    until("named the mirror", || {
        let ended = mirror.run(create.split(' '));
        (ended.code == 0 && ended.stderr.contains(&in_clear)).then_some(())
    });
}

#[test]
fn disks_reveal_nothing_and_open_only_with_the_rotated_key() {
    let system = System::up();
    let before = "clear-51be02".repeat(2000);
    system.write("before", &before);
    system.ok(["put", "before", "/before"]);
    assert_eq!(json(&system, "status")["items"][0]["encrypted"], false);
    assert_eq!(warning(&system), None);
    system.ok(["dev", "down"]);

    let old = new_key(&system);
    system.ok(UP);
    // The files are stored in a record, in a short extent, and in a long extent.
    let files =
        [1, 2000, 100_000].map(|times| (format!("{PLANTED}-{times}"), PLANTED.repeat(times)));
    for (name, text) in &files {
        system.write(name, text);
        system.ok(["put", name.as_str(), format!("/{name}").as_str()]);
    }
    system.ok(["scrub", "--wait"]);
    assert_a_mirror_without_a_key_is_named(&system);
    let status = json(&system, "status");
    let extents = &status["items"][2];
    assert_eq!(extents["master_keys"][0], old.as_str(), "{status}");
    let clear = extents["clear_bytes"].as_u64().expect("it is known");
    assert!((24_000..100_000).contains(&clear), "{status}");

    let new = new_key(&system);
    let rotated = json(&system, "rotate");
    assert_eq!(rotated["master_keys"][0], new.as_str(), "{rotated}");
    assert_eq!(rotated["unneeded_keys"][0], old.as_str(), "{rotated}");
    let advice = system.ok(["encrypt", "rotate"]);
    assert!(advice.contains("or an archive of backups"), "{advice}");
    system.ok(["dev", "down"]);
    assert_eq!(files_with(&system, PLANTED), Vec::<String>::new());
    assert!(!files_with(&system, "clear-51be02").is_empty());

    let keys = std::fs::read_to_string(system.path("master.key")).expect("two lines");
    let (new_line, old_line) = keys.split_once('\n').expect("two lines");
    let unit = local_tree(&system.path("dev/unit-1"));
    let missing = system.refused(5, ["dev", "up", "--port", "0"]);
    assert!(missing.contains("no master key is given"), "{missing}");
    let missing = system.refused(5, ["offline", "log", "inspect", "dev"]);
    assert!(missing.contains("no master key is given"), "{missing}");
    system.write("master.key", old_line);
    let wrong = system.refused(5, UP);
    assert!(wrong.contains(&new) && wrong.contains(&old), "{wrong}");
    assert!(local_tree(&system.path("dev/unit-1")) == unit);

    system.write("master.key", new_line);
    system.ok([
        "offline",
        "log",
        "inspect",
        "dev",
        "--key-file",
        "master.key",
    ]);
    // The tree is computed again from the log.
    std::fs::remove_dir_all(system.path("dev/materializer-1")).expect("removed");
    system.ok(UP);
    assert!(system.ok(["cat", "/before"]) == before);
    for (name, text) in &files {
        assert!(system.ok(["cat", format!("/{name}").as_str()]) == *text);
    }
    assert_a_unit_without_a_key_is_named(&system);
}

/// Removes the master key, and follows the advice of `encrypt rotate`.
fn assert_a_new_master_key_replaces_a_lost_one(system: &System) {
    let row = || json(system, "status")["items"][0].clone();
    let old = row()["master_keys"][0].as_str().expect("an id").to_owned();
    std::fs::remove_file(system.path("master.key")).expect("removed");
    let problem = row()["problem"].to_string();
    assert!(problem.contains("master.key cannot be read"), "{problem}");
    let said = system.refused(2, ["encrypt", "rotate"]);
    for part in ["Do not stop this process", "dfsctl encrypt new-key"] {
        assert!(said.contains(part), "{said}");
    }
    new_key(system);
    let problem = row()["problem"].to_string();
    let lack = format!("master.key lacks the master key {old}");
    assert!(problem.contains(&lack), "{problem}");
    system.steps("encrypt rotate");
    assert_eq!(row()["problem"], Value::Null);
}

fn assert_a_stop_warns_and_asks(system: &System) {
    let said = system.run(["dev", "down", "--dry-run"]).stderr;
    assert!(said.contains("do not stop this process"), "{said}");
    let ended = system.run(["dev", "down", "-q"]);
    assert_eq!(ended.code, 2, "{}", ended.stderr);
    for part in ["warning: ", "all its data is lost", "add -y"] {
        assert!(ended.stderr.contains(part), "{}", ended.stderr);
    }
}

#[test]
fn lost_key_files_are_reported_while_the_process_can_write_them_again() {
    let system = System::new();
    new_key(&system);
    system.ok(UP);
    system.write("f", PLANTED.repeat(2000));
    system.steps("put f /f");
    let read = |name| std::fs::read(system.path(&format!("dev/sequencer-1/{name}")));
    let outdated = KEY_FILES.map(|name| read(name).expect("read"));
    assert_a_new_master_key_replaces_a_lost_one(&system);
    // A copy of the master key mends its loss.
    std::fs::rename(system.path("master.key"), system.path("copy.key")).expect("moved");
    let lost = until("found", || warning(&system));
    assert_eq!(lost["verdict"], "bad");
    assert_eq!(system.run(["doctor"]).code, 1);
    assert_a_stop_warns_and_asks(&system);
    std::fs::rename(system.path("copy.key"), system.path("master.key")).expect("moved");
    until("mended", || warning(&system).is_none().then_some(()));
    // The log loses its keys, and the extents get those of another directory.
    for name in KEY_FILES {
        let path = |dir: &str| system.path(&format!("dev/unit-1/{dir}/{name}"));
        std::fs::rename(path("log"), path("extents")).expect("moved");
    }
    // The sequencer gets intact files that need a master key which is gone.
    for (name, bytes) in KEY_FILES.into_iter().zip(outdated) {
        system.write(&format!("dev/sequencer-1/{name}"), bytes);
    }
    std::fs::remove_file(system.path("master.key")).expect("removed");
    let status = until("reported", || {
        let said = String::from_utf8(system.run(["status"]).stdout).expect("text");
        (said.contains("in 3 directories") && said.contains("encryption.key_file")).then_some(said)
    });
    for part in ["degraded", "do not stop", "encrypt new-key", "stays until"] {
        assert!(status.contains(part), "{status}");
    }
    assert_eq!(warning(&system).expect("a finding")["verdict"], "bad");
    let said = system.run(["log", "verify"]).stderr;
    assert!(said.contains("dfsctl encrypt rotate"), "{said}");
    new_key(&system);
    system.steps("encrypt rotate; status; log verify; dev down");
    system.ok(UP);
    assert!(system.steps("cat /f") == PLANTED.repeat(2000));
}

#[test]
fn a_unit_that_its_process_leaves_out_still_needs_the_old_key() {
    let system = System::new();
    new_key(&system);
    let (dir, key, listen) = (system.path("n"), system.path("master.key"), free_address());
    let serve = |units: usize| {
        system.write("n.toml", format!("dir = {dir:?}\nlisten = {listen:?}\nunits = {units}\nencryption.key_file = {key:?}\n"));
        let child = system
            .command(["serve", "--config", "n.toml"])
            .stderr(Stdio::null())
            .spawn();
        let serving = Serving(child.expect("it runs"));
        until("was it serving", || {
            (system.run(["ls", "/", "--sequencers", &listen]).code == 0).then_some(())
        });
        serving
    };
    drop(serve(4));
    let fewer = serve(3);
    new_key(&system);
    let rotate = ["encrypt", "rotate", "--sequencers", &listen];
    let said = system.refused(11, rotate);
    assert!(said.contains("is away"), "{said}");
    drop(fewer);
    let _all = serve(4);
    until("was the rotation complete", || {
        (system.run(rotate).code == 0).then_some(())
    });
}
