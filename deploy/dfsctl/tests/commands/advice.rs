//! Tests all advice: each command in `status`, `doctor`, refusals and runbooks is typed in the state in which it is
//! advised.
use crate::host::{Host, live_units, problem};
use crate::system::System;
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

enum Tried {
    /// The command changes nothing.
    Looks,
    /// This test creates the state, types the command, and checks the result.
    By(&'static str),
}
use Tried::{By, Looks};

const ADVICE: &[(&str, Tried)] = &[
    (
        "backup",
        By("a_failing_schedule_is_ended_and_a_damaged_backup_replaced_by_the_advice"),
    ),
    ("balance", Looks),
    ("block", By("a_merge_moves_patches_to_extents")),
    ("branch", Looks),
    ("cert", By("security")),
    ("chown", By("a_hidden_directory_is_mended_by_the_advice")),
    ("compress get", Looks),
    ("config history", Looks),
    ("config set", By("advice_about_members_works")),
    ("config validate", Looks),
    ("config view", Looks),
    ("dev up", By("units_are_added_by_a_later_start")),
    ("df", Looks),
    ("doctor", Looks),
    ("ec get", Looks),
    ("ec list", Looks),
    ("ec set", By("policies")),
    (
        "encrypt",
        By("disks_reveal_nothing_and_open_only_with_the_rotated_key"),
    ),
    (
        "feed",
        By("a_dropped_consumer_is_refused_until_the_advice_is_followed"),
    ),
    ("find", By("files_that_are_lost_are_named_by_the_advice")),
    ("fsck", By("files_that_are_lost_are_named_by_the_advice")),
    ("get", By("a_file_is_stored_again_as_it_is_or_not_at_all")),
    ("gc run", By("deleted_files_give_their_space_back")),
    ("group list", Looks),
    ("history", Looks),
    ("job cancel", By("a_drain_is_paused_cancelled_and_followed")),
    ("job get", Looks),
    ("job list", Looks),
    ("job resume", By("jobs")),
    ("key", By("users")),
    ("log confirm-clocks", By("examples")),
    ("log show", Looks),
    (
        "log snapshot",
        By("a_part_of_the_log_is_given_up_by_its_name_and_the_tree_is_kept"),
    ),
    ("mv", By("a_hidden_directory_is_mended_by_the_advice")),
    (
        "node add",
        By("a_group_grows_moves_its_leadership_and_shrinks"),
    ),
    ("node drain", By("a_unit_is_drained_and_removed")),
    ("node list", Looks),
    ("node remove", By("advice_about_members_works")),
    (
        "node restore",
        By("a_removed_unit_is_taken_back_beside_the_one_that_replaced_it"),
    ),
    (
        "node transfer-leader",
        By("a_group_grows_moves_its_leadership_and_shrinks"),
    ),
    ("node wait", Looks),
    (
        "offline",
        By("a_lost_sequencer_is_made_anew_from_the_log_units"),
    ),
    (
        "pin",
        By("a_pin_beyond_its_budget_blocks_writers_until_the_advice_is_followed"),
    ),
    ("policy", Looks),
    ("put", By("files_that_are_lost_are_named_by_the_advice")),
    ("quota", Looks),
    ("rack set", By("racks")),
    ("repl", By("a_mirror_outlives_its_source")),
    (
        "restore",
        By("the_advised_restore_works_after_the_log_was_trimmed"),
    ),
    ("retention", Looks),
    ("role", By("users")),
    ("safemode", By("safemode")),
    (
        "serve",
        By("each_step_is_refused_or_safe_and_the_printed_advice_makes_all_whole"),
    ),
    ("scrub", By("bits_that_nobody_reads_are_found_and_repaired")),
    ("setrep", By("policies")),
    ("shard", By("shards")),
    ("snapshot", Looks),
    ("stat", Looks),
    ("status", Looks),
    ("sync", By("files_that_are_lost_are_named_by_the_advice")),
    ("token", By("users")),
    ("top", Looks),
    ("user", By("users")),
    ("verify digest", Looks),
    (
        "verify slices",
        By("slices_outlive_a_materializer_and_all_stores"),
    ),
    ("whoami", Looks),
    ("xattr list", Looks),
];

/// The directories with messages that give advice.
const TELLERS: &[&str] = &[
    "client/operator-commands/src/status",
    "client/operator-commands/src/doctor",
    "client/operator-commands/src/commands/node",
    "sequencer/src",
    "log-units/src",
    "materializer/src",
    "deploy/node/src",
    "deploy/runbook",
];
const GROUPS: &[&str] = &[
    "compress", "config", "dev", "ec", "gc", "group", "job", "log", "node", "rack", "verify",
    "xattr",
];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn files(dir: &Path, found: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(dir).expect("a directory") {
        let path = entry.expect("read").path();
        match path.is_dir() {
            true => files(&path, found),
            false => found.push(path),
        }
    }
}

/// Returns `node remove` for `dfsctl node remove unit/3`. Ignores comments, because they are no advice.
fn commands(text: &str) -> BTreeSet<String> {
    let lines = text
        .lines()
        .filter(|line| !line.trim_start().starts_with("//"));
    let text: Vec<&str> = lines.collect();
    let text = text.join("\n");
    let output = text.split("dfsctl ").skip(1).filter_map(|rest| {
        let is_of_a_word = |c: char| c.is_ascii_lowercase() || c == '-';
        let mut words = rest
            .split(|c: char| !is_of_a_word(c))
            .filter(|word| !word.is_empty());
        let first = words.next().filter(|_| rest.starts_with(is_of_a_word))?;
        Some(match GROUPS.contains(&first) {
            true => format!("{first} {}", words.next()?),
            false => first.to_owned(),
        })
    });
    output.collect()
}

#[test]
fn every_command_that_is_advised_is_on_the_list() {
    let mut all = Vec::new();
    TELLERS
        .iter()
        .for_each(|dir| files(&root().join(dir), &mut all));
    let advised: BTreeSet<String> = all
        .iter()
        .flat_map(|path| commands(&std::fs::read_to_string(path).expect("text")))
        .collect();
    let listed: BTreeSet<String> = ADVICE.iter().map(|(name, _)| (*name).to_owned()).collect();
    assert_eq!(advised, listed);
    let mut tests = Vec::new();
    files(&root().join("deploy/dfsctl/tests/commands"), &mut tests);
    let tests: String = tests
        .iter()
        .map(|path| std::fs::read_to_string(path).expect("text"))
        .collect();
    for (name, tried) in ADVICE {
        match tried {
            By(test) => assert!(tests.contains(&format!("fn {test}()")), "{name}: no {test}"),
            Looks => {}
        }
    }
}

/// A directory may hold the last copy of something, so no message may advise to empty it.
#[test]
fn no_advice_is_to_empty_a_directory() {
    let mut all = Vec::new();
    TELLERS
        .iter()
        .for_each(|dir| files(&root().join(dir), &mut all));
    for path in all {
        let text = std::fs::read_to_string(&path).expect("text").to_lowercase();
        for destroys in [
            "empty its directory",
            "empty the directory",
            "delete its directory",
            "set its directory aside",
        ] {
            assert!(!text.contains(destroys), "{}: {destroys}", path.display());
        }
    }
}

#[test]
fn advice_about_members_works() {
    let mut host = Host::new();
    host.units(&["one", "two", "three"]);
    host.until("three units", |status| {
        status["health"] == "healthy" && live_units(status) == 3
    });
    host.system.ok(["mkdir", "/d"]);

    host.system.ok(["config", "set", "replication", "5", "-y"]);
    host.follow("new files get 3 copies instead of 5");
    host.until("the number of copies is no longer too large", |status| {
        status["health"] == "healthy"
    });

    // The directory of the materializer was removed, so a new process answers at its address.
    host.serve("other", "\"materializer\"");
    let folds = |status: &Value, count: usize| {
        let all = status["materializers"].as_array().into_iter().flatten();
        all.filter(|it| it["status"]["lag_records"] == 0).count() == count
    };
    host.until("two materializers", |status| folds(status, 2));
    host.stop(&["other"]);
    std::fs::rename(host.system.path("other"), host.system.path("kept")).expect("moved");
    host.serve("other", "\"materializer\"");
    let status = host.until("it was replaced", |status| {
        problem(status, "was replaced").is_some() && folds(status, 2)
    });
    assert_eq!(status["materializers"].as_array().map(Vec::len), Some(3));
    host.follow("was replaced");
    host.until("the ghost has gone", |status| status["health"] == "healthy");

    // The disk of a unit is lost, but other units have all of its data. It can be removed, and a fourth unit replaces
    // it.
    host.units(&["four"]);
    host.until("four units", |status| live_units(status) == 4);
    let lost = host.unit("one");
    host.stop(&["one"]);
    host.follow(&format!("{} is away", lost.replace('/', " ")));
    let has_three = |stripe: &Value| {
        stripe["reach"] == "empty" || stripe["live_holders"].as_array().map(Vec::len) == Some(3)
    };
    host.until("three copies again", |status| {
        let mut stripes = status["stripes"].as_array().into_iter().flatten();
        status["health"] == "healthy" && stripes.all(has_three)
    });
    // The process of the removed unit is started again, for example by a reboot. Its data is kept, and the log says
    // how to restore it.
    host.units(&["one"]);
    let log = host.system.path("one.log");
    let output = || std::fs::read_to_string(&log).expect("a log");
    let back = format!("`dfsctl node restore {lost}` brings it back");
    host.until("the advice is shown", |_| output().contains(&back));
    assert_eq!(host.system.ok(["ls", "-o", "name", "/"]), "/d\n");
}

/// The only materializer has lost its directory. Another one folds the log, and takes over when the old one is
/// removed from the list.
#[test]
fn an_emptied_materializer_is_replaced_by_the_advice() {
    let mut host = Host::with("\"sequencer\"");
    host.units(&["one", "two", "three"]);
    host.serve("tree", "\"materializer\"");
    host.until("it serves", |status| status["health"] == "healthy");
    host.system.ok(["mkdir", "/d"]);
    host.stop(&["tree"]);
    std::fs::rename(host.system.path("tree"), host.system.path("kept")).expect("moved");
    host.serve("tree", "\"materializer\"");
    host.until("it has folded the log", |status| {
        let all = status["materializers"].as_array().into_iter().flatten();
        let is_new = |it: &&Value| it["status"]["lag_records"] == 0;
        problem(status, "was replaced").is_some() && all.filter(is_new).count() == 1
    });
    host.follow("was replaced");
    host.until("the new one serves", |status| status["health"] == "healthy");
    assert_eq!(host.system.ok(["ls", "-o", "name", "/"]), "/d\n");
}

/// Files have one copy here, and the unit with this copy is lost.
#[test]
fn files_that_are_lost_are_named_by_the_advice() {
    let mut host = Host::new();
    host.units(&["one", "two", "three", "four"]);
    host.until("four units", |status| {
        status["health"] == "healthy" && live_units(status) == 4
    });
    let bytes = vec![b'x'; 100_000];
    let file = host
        .system
        .write("file", &bytes)
        .to_str()
        .expect("text")
        .to_owned();
    host.system.ok(["put", &file, "/one/gone"]);
    // This copies by reference, so both files lose the same extent.
    host.system.ok(["sync", "/one", "/two"]);
    let status = host.until("a unit has it", |status| {
        let mut units = status["units"].as_array().into_iter().flatten();
        units.any(|unit| unit["status"]["extents"] == 1)
    });
    let mut units = status["units"].as_array().expect("units").iter();
    let holder = units
        .find(|unit| unit["status"]["extents"] == 1)
        .expect("it was there");
    let unit = format!("unit/{}", holder["unit_id"]);
    let names = ["one", "two", "three", "four"];
    let name = names
        .into_iter()
        .find(|name| host.unit(name) == unit)
        .expect("one of them");
    // The unit's process reports its extents to the sequencer once a second.
    let asked = ["node", "remove", &unit, "--lost", "--dry-run"];
    host.until("the cluster knows", |_| {
        host.system.ok(asked).contains("extents:1")
    });
    host.stop(&[name]);
    host.until("it is away", |status| live_units(status) == 3);
    let output = host
        .system
        .refused(11, ["node", "remove", &unit, "--lost", "-y"]);
    assert!(output.contains("its name is extents:1"), "{output}");
    host.system
        .ok(["node", "remove", &unit, "--lost", "--give-up", "extents:1"]);
    let advice = host.advice("is lost: units");
    let (_, fsck) = advice
        .rsplit_once("this command lists the lost ones: ")
        .expect("a command");
    lost_files_are_listed(&host, fsck);
    // Their sizes, times and checksums are still equal, and both are copied all the same.
    let foreseen = host.system.ok(["put", "--dry-run", &file, "/one/gone"]);
    assert!(!foreseen.contains("skip"), "{foreseen}");
    host.system.ok(["put", &file, "/one/gone"]);
    assert_eq!(host.system.ok(["cat", "/one/gone"]).len(), bytes.len());
    let originals = host.system.path("originals");
    std::fs::create_dir(&originals).expect("made");
    std::fs::hard_link(&file, originals.join("gone")).expect("linked");
    let foreseen = host.system.run(["sync", "--dry-run", "originals", "/two"]);
    assert!(String::from_utf8_lossy(&foreseen.stdout).contains("gone (content"));
    a_lost_file_is_no_equal_of_a_whole_one(&host, &unit);
    // A second name keeps the old version, which the repair copies first.
    host.system.ok(["ln", "/two/gone", "/second"]);
    host.system.ok(["sync", "originals", "/two"]);
    host.system.ok(["rm", "/second"]);
    assert_eq!(host.system.ok(["cat", "/two/gone"]).len(), bytes.len());
    host.system.ok(["fsck"]);
}

/// `/two/gone` was lost with `unit`, and `/one/gone` was written again.
fn a_lost_file_is_no_equal_of_a_whole_one(host: &Host, unit: &str) {
    for [left, right, lost] in [["/two", "/one", "A"], ["/one", "/two", "B"]] {
        let ended = host.system.run(["diff", left, right]);
        let said = String::from_utf8_lossy(&ended.stdout);
        assert_eq!(ended.code, 1);
        assert!(
            said.contains(&format!("gone (content, lost in {lost})")),
            "{said}"
        );
    }
    let copied = host.system.run(["cp", "/two/gone", "/one/gone"]).stderr;
    assert!(
        copied.contains(&format!("were lost with {unit}")),
        "{copied}"
    );
}

/// Types the advised command, and the one that `group get` names for the lost group.
fn lost_files_are_listed(host: &Host, fsck: &str) {
    let lost = "/one/gone\n/two/gone\n";
    let names = || {
        host.system
            .run(fsck.split(' ').skip(1).chain(["-o", "name"]))
    };
    host.until("the primary knows", |_| names().stdout == lost.as_bytes());
    assert_eq!(names().code, 6);
    let json = |words: &[&str]| -> Value {
        let output = host.system.run(words.iter().chain(&["-o", "json"]));
        serde_json::from_slice(&output.stdout).expect("JSON")
    };
    let checked = json(&["fsck", "/two"]);
    assert_eq!(checked["unreadable_files"], 1, "{checked}");
    assert_eq!(checked["items"][0]["path"], "/two/gone");
    let group = json(&[
        "group",
        "get",
        &checked["items"][0]["groups"][0].to_string(),
    ]);
    assert_eq!(group["health"], "unreadable", "{group}");
    let find = group["files_command"].as_str().expect("a command");
    assert_eq!(host.system.ok(find.split(' ').skip(1)), lost);
}

/// The advice for files with too few copies, which are read from the cluster itself.
#[test]
fn a_file_is_stored_again_as_it_is_or_not_at_all() {
    let system = System::up();
    system.write("original", vec![b'x'; 100_000]);
    system.ok(["put", "original", "/d/file"]);
    system.ok(["chmod", "4751", "/d/file"]);
    let looked = || -> Value {
        let output = system.ok(["stat", "/d/file", "-o", "json"]);
        serde_json::from_str(&output).expect("JSON")
    };
    let before = looked();
    let lsn = before["version_lsn"].to_string();
    system.ok(["get", "/d/file", "copy"]);
    let again = ["put", "--if-lsn", &lsn, "copy", "/d/file"];
    system.ok(again);
    let after = looked();
    for kept in ["mode", "uid", "gid", "mtime_ns", "size"] {
        assert_eq!(before[kept], after[kept], "{kept}");
        assert!(!before[kept].is_null(), "{kept}");
    }
    assert_ne!(before["version_lsn"], after["version_lsn"]);
    // Somebody has written it since.
    system.refused(4, again);
}

/// The second host has another address of this machine.
#[test]
fn a_cluster_on_several_hosts_gets_three_sequencers_by_the_advice() {
    let mut host = Host::with("\"sequencer\", \"materializer\"");
    host.place("one", "127.0.0.2");
    host.units(&["one", "two", "three"]);
    let advice = host.advice("has only one sequencer");
    assert!(advice.starts_with("add two more"), "{advice}");
    for (name, at) in [("second", "127.0.0.2"), ("third", "127.0.0.3")] {
        let address = host.place(name, at);
        host.serve_with(name, "\"sequencer\"", "join = true\n");
        host.until("it is added", |_| {
            host.system.run(["node", "add", &address]).code == 0
        });
        if name == "second" {
            assert!(
                host.advice("2 sequencers tolerate")
                    .starts_with("add one more")
            );
        }
    }
    host.until("all is well", |status| status["health"] == "healthy");
}
