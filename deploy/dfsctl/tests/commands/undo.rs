//! Tests undo: a command that has replaced or removed something prints the command that restores it, and the test
//! types that.
use crate::system::{Ended, System, assert_equal_trees, lsn, pause};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::collections::BTreeMap;
use std::net::TcpListener;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

fn undo_of(ended: &Ended) -> Option<&str> {
    let mut lines = ended.stderr.lines();
    let line = lines.find(|line| line.starts_with("to undo"))?;
    line.split_once(": ").map(|(_, command)| command)
}

fn type_in(system: &System, line: &str) {
    let dfsctl = PathBuf::from(env!("CARGO_BIN_EXE_dfsctl"));
    let directory = dfsctl.parent().expect("a directory").display();
    let mut sh = Command::new("/bin/sh");
    sh.args(["-c", line]).env_clear();
    sh.env("PATH", format!("{directory}:/usr/bin:/bin"));
    system.settle(&mut sh);
    let ended = Ended::of(sh.stdin(Stdio::null()).output().expect("it runs"));
    assert_eq!(ended.code, 0, "{line}: {}", ended.stderr);
}

#[test]
fn the_last_line_brings_back_what_was_there() {
    let system = System::up();
    for (name, bytes) in [
        ("tree/a", "a"),
        ("tree/it's b", "b"),
        ("tree/below/c", "c"),
        ("other/a", "A"),
        ("other/d", "d"),
    ] {
        system.write(name, bytes);
    }
    system.ok(["put", "tree", "/d"]);
    system.ok(["put", "other", "/e"]);
    system.ok(["xattr", "set", "/d/a", "user.from=camera"]);
    system.ok(["setfacl", "-m", "u:4242:rw", "/d/below"]);
    for line in [
        "rm /d/a",
        "rm /d/it's\u{a0}b",
        "rm -r /d",
        "rm -r /d/a /d/below",
        "put other/a /d/a",
        "put other /d",
        "cp /e/a /d/a",
        "cp -r /e /d",
        "mv /e/a /d/a",
        "sync --delete other /d",
        "sync --delete /e /d",
        "truncate -s 0 /d/a",
        "chmod -R 700 /d",
    ] {
        let before = lsn(&system.ok(["touch", "/marker"]));
        // This space does not separate words here.
        let words = line.split(' ').map(|word| word.replace('\u{a0}', " "));
        let ended = system.run(words);
        assert_eq!(ended.code, 0, "{line}: {}", ended.stderr);
        let undo = undo_of(&ended).unwrap_or_else(|| panic!("{line}: {}", ended.stderr));
        type_in(&system, undo);
        for tree in ["/d", "/e"] {
            let was = format!("{tree}@{before}");
            let printed = system.run(["diff", "-a", &was, tree]);
            let (code, said) = (printed.code, String::from_utf8_lossy(&printed.stdout));
            assert_eq!(code, 0, "{line}, {undo}: {said}{}", printed.stderr);
        }
        let kept = system.ok(["xattr", "get", "/d/a", "user.from"]);
        assert!(kept.contains("camera"), "{line}, {undo}: {kept}");
        let kept = system.ok(["getfacl", "/d/below"]);
        assert!(kept.contains("4242"), "{line}, {undo}: {kept}");
    }
}

#[test]
fn what_replaces_nothing_says_nothing_and_quiet_is_quiet() {
    let system = System::up();
    system.write("a", "a");
    for line in [
        "put a /a",
        "put a /a",
        "cp /a /b",
        "mv /b /c",
        "mkdir /d",
        "--dry-run rm /a",
        "rm -q /a",
    ] {
        let ended = system.run(line.split(' '));
        assert_eq!((ended.code, undo_of(&ended)), (0, None), "{line}");
    }
}

fn objects(system: &System, words: &[&str]) -> Vec<Value> {
    let printed = system.ok(words.iter().chain(&["-o", "jsonl"]));
    let parse = |line: &str| serde_json::from_str(line).expect("JSON");
    printed.lines().map(parse).collect()
}

#[test]
fn each_line_of_a_batch_is_an_operation_that_all_commands_show() {
    let system = System::up();
    system.write("batch", "touch /a /b\ntouch /c\n");
    let lines = objects(&system, &["run", "batch"]);
    let id = lines[0]["operation"].as_str().expect("an id");
    assert_ne!(lines[1]["operation"], id);
    let record = objects(&system, &["history", "/b"])[0]["version_lsn"].to_string();
    for words in [
        &["history", "/b"][..],
        &["feed", "tail", "/", "--from", "1"],
        &["log", "show", &record],
        &["why", &record],
    ] {
        assert_eq!(objects(&system, words)[0]["operation"], id, "{words:?}");
    }
    let selected = objects(&system, &["undo", id, "--path", "/a", "--only", "creates"]);
    assert_eq!(selected[0]["undone"], 1);
    system.refused(3, ["undo", id, "--by", "somebody"]);
    system.ok(["undo", id]);
    assert_eq!(system.ok(["ls", "/"]), "c\n");
}

#[test]
fn the_advised_restore_works_after_the_log_was_trimmed() {
    let system = System::up();
    system.write("tree/a", "a");
    system.ok(["put", "tree", "/d"]);
    let removed = objects(&system, &["rm", "-r", "/d"]).remove(0);
    for name in ["/one", "/two"] {
        system.ok(["mkdir", name]);
        system.ok(["log", "snapshot"]);
    }
    let (begun, record) = (Instant::now(), removed["lsn"].to_string());
    while system.run(["log", "show", &record]).code == 0 {
        assert!(begun.elapsed() < Duration::from_secs(60), "never trimmed");
        pause(begun);
    }
    let said = system.refused(12, ["undo", removed["operation"].as_str().expect("an id")]);
    let (_, advice) = said.split_once(": dfsctl restore PATH").expect(&said);
    let options = advice.lines().next().expect("a line");
    type_in(&system, &format!("dfsctl restore /d{options}"));
    assert_eq!(system.ok(["cat", "/d/a"]), "a");
}

/// Returns a system with the small local files `a` and `b`, and the large ones `many/N/f`.
fn with_files() -> System {
    let system = System::up();
    system.write("a", "a");
    system.write("b", "b");
    for n in 10..70 {
        system.write(&format!("many/{n}/f"), n.to_string().repeat(35_000));
    }
    system
}

/// Counts the operations since an LSN whose first record makes a snapshot, and whose last record deletes it.
fn safeguarded(system: &System, since: u64) -> usize {
    let log = system.steps(&format!("log tail --from {since} --limit 10000 -o jsonl"));
    let mut operations: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for line in log.lines() {
        let record: serde_json::Value = serde_json::from_str(line).expect("JSON");
        if let Some(id) = record["operation"].as_str() {
            operations.entry(id.to_owned()).or_default().push(line);
        }
    }
    let is_safeguarded = |records: &Vec<&str>| {
        let deleted = records.iter().position(|it| it.contains("PinRemoved"));
        records[0].contains("PinSet") && deleted == Some(records.len() - 1)
    };
    operations.into_values().filter(is_safeguarded).count()
}

#[test]
fn renamed_files_survive_a_restore_and_its_undo_where_history_is_off() {
    let system = with_files();
    let before =
        lsn(&system.steps("mkdir /db; retention set /db --history off; put many /db/tables"));
    system.steps("mv /db/tables /db/oops; gc run");
    let restored = system.run(format!("restore /db --at {before}").split(' '));
    assert_eq!(restored.code, 0, "{}", restored.stderr);
    system.steps("gc run; get /db/tables restored");
    type_in(&system, undo_of(&restored).expect("printed"));
    assert_eq!(
        system.steps("gc run; get /db/oops undone; snapshot list -o name"),
        ""
    );
    system.steps(&format!(
        "sync --delete /db@{before} /db; gc run; get /db/tables synced"
    ));
    // The first source replaces the file that the last one needs.
    let last = lsn(&system.steps("put many/10/f /db/a; put many/11/f /db/z; put many /other"));
    system.steps("mv /db/a /db/old; mv /db/z /db/a; gc run");
    system.steps(&format!("cp /db/a@{last} /other@{last} /db/z@{last} /db/"));
    assert!(system.steps("cat /db/z") == "11".repeat(35_000));
    // The restore, the undo, the sync and the copy may end before the cluster would have freed anything.
    assert_eq!(safeguarded(&system, before), 4);
    assert_ne!(
        system.run(format!("cp -n /db@{last} /db").split(' ')).code,
        0
    );
    assert_eq!(system.steps("snapshot list -o name"), "");
    for copy in ["restored", "undone", "synced"] {
        assert_equal_trees(&system.path("many"), &system.path(copy));
    }
}

#[test]
fn renamed_files_survive_a_copy_of_hdfs_where_history_is_off() {
    let system = with_files();
    let copy = |at: u64, sources: &str| {
        system.run(format!("--at {at} hdfs dfs -cp -f {sources} /db/").split(' '))
    };
    system.steps("mkdir /db; retention set /db --history off; put a /other/f");
    let before = lsn(&system.steps("put many/10/f /db/a; put many/11/f /db/z"));
    // The first source replaces the file that the last one needs.
    system.steps("mv /db/a /db/old; mv /db/z /db/a");
    let copied = copy(before, "/db/a /other /db/z");
    assert_eq!(copied.code, 0, "{}", copied.stderr);
    assert_eq!(safeguarded(&system, before), 1);
    assert!(system.steps("gc run; cat /db/z") == "11".repeat(35_000));
    // A mistyped source keeps the snapshot, so the corrected command finds its bytes.
    system.steps("mv -f /db/z /db/a");
    assert_eq!(copy(before, "/db/a /db/zz").code, 1);
    let name = system.steps("gc run; snapshot list -o name");
    assert_eq!(copy(before, "/db/z").code, 0);
    assert!(system.steps("cat /db/z") == "11".repeat(35_000));
    system.steps(&format!("snapshot delete {}", name.trim()));
    // So does a failure below a directory.
    system.steps("rm /db/other/f; mkdir /db/other/f; put many/12/f /db/a");
    let copied = copy(before, "/db/a /other");
    assert_eq!(copied.code, 1, "{}", copied.stderr);
    let name = system.steps("gc run; snapshot list -o name");
    let kept = system.steps(&format!("cat /db/a@snap/{}", name.trim()));
    assert!(kept == "12".repeat(35_000));
}

#[test]
fn renamed_files_survive_a_copy_if_history_is_off_below_its_target_or_behind_a_link() {
    let system = with_files();
    system.steps("mkdir -p /top/db; ln -s /top/db /link; put many/10/f /top/db/a");
    let before = lsn(&system.steps("put many/11/f /top/db/tables/z"));
    let sync = format!("sync --delete /top@{before} /top");
    let rename = "mv /top/db/tables /top/db/oops";
    system.steps(&format!("{rename}; {sync}"));
    assert_eq!(safeguarded(&system, before), 0);
    system.steps(&format!(
        "retention set /top/db --history off; {rename}; {sync}"
    ));
    assert_eq!(safeguarded(&system, before), 1);
    let last = lsn(&system.steps("cp /top/db/a /top/db/old"));
    for copy in [
        format!("cp /top@{last} /top"),
        format!("cp /top/db/a@{last} /top/db/tables@{last} /link/"),
    ] {
        system.steps(&format!("mv -f /top/db/tables/z /top/db/a; {copy}"));
        assert!(system.steps("gc run; cat /top/db/tables/z") == "11".repeat(35_000));
    }
    assert_eq!(safeguarded(&system, before), 3);
}

#[test]
fn a_partial_undo_keeps_what_it_removes_where_history_is_off() {
    let system = with_files();
    let first =
        lsn(&system
            .steps("mkdir /db; retention set /db --history off; put many/10/f /db/f; rm /db/f"));
    let last = lsn(&system.steps("put many/11/f /db/f"));
    system.steps("gc run; mv /db /moved");
    let undone = system.run(["undo", &format!("{first}..{last}"), "-o", "json"]);
    let (_, rest) = undone
        .stderr
        .split_once("read it as PATH")
        .expect(&undone.stderr);
    let (moment, _) = rest.split_once(',').expect("a comma");
    let result: serde_json::Value = serde_json::from_slice(&undone.stdout).expect("JSON");
    assert_eq!(result["snapshot"].as_str(), moment.strip_prefix("@snap/"));
    assert_eq!(undone.code, 12);
    assert!(system.steps(&format!("gc run; cat /moved/f{moment}")) == "11".repeat(35_000));
}

#[test]
fn a_restore_does_not_write_through_a_link_that_it_has_made() {
    let system = with_files();
    // The file `z` is listed before the directories are restored, and changed after the first of them.
    system.steps("put many /t; put a /t/0; ln /t/0 /t/00");
    let before = lsn(&system.steps("put b /t/z"));
    system.steps(&format!(
        "rm /t/00; mv -f /t/0 /t/z; restore /t --at {before}"
    ));
    assert_eq!(system.steps("cat /t/0 /t/00 /t/z"), "aab");
}

#[test]
fn an_undo_from_a_snapshot_fills_no_other_directory() {
    let system = with_files();
    system.steps(
        "put a /private/f; chmod 700 /private; put a /moved/f; put a /open/f; snapshot create / s",
    );
    let removals = ["rm -r /private", "mv /moved /old; rm /old/f", "rm -r /open"]
        .map(|it| lsn(&system.steps(it)));
    system.steps("mkdir /private /moved; put b /open/f; gc run --keep 0s");
    for removal in removals {
        assert_eq!(
            system.run(["undo", &removal.to_string()]).code,
            4,
            "{removal}"
        );
    }
    assert_eq!(system.steps("find / --type f -o name"), "/open/f\n");
}

#[test]
fn a_merge_reports_a_write_to_a_linked_file_that_is_gone() {
    let system = with_files();
    system.steps("put a /a; ln /a /b; branch create x; append b x:/b; rm x:/b; rm /a; put b /a");
    assert_eq!(system.run(["branch", "merge", "x", "-y"]).code, 4);
    // It is no conflict if the branch has no name for the file either.
    system.steps("put a /d/c; ln /d/c /c; branch create y; append b y:/c; rm y:/c; rm -r y:/d");
    system.steps("branch merge y; branch merge y");
}

/// Otherwise a pipe into `rm` would remove the files of the main tree.
#[test]
fn names_for_other_commands_keep_their_profile_and_branch() {
    let system = with_files();
    system.steps("put a /f; branch create x");
    for command in ["find", "ls", "stat", "du", "checksum", "getfacl", "touch"] {
        for address in ["/f", "x:/f", "dev:x:/f"] {
            let printed = system.ok([command, address, "-o", "name"]);
            assert_eq!(printed.trim(), address, "{command}");
        }
    }
    for address in ["/f", "dev:/f", "x:/f", "dev:x:/f"] {
        let printed = system.ok(["audit", address, "--limit", "1", "-o", "name"]);
        assert_eq!(printed.trim(), address);
    }
    // Without a path, the audit has the rows of all trees.
    let made = lsn(&system.steps("mkdir x:/d"));
    let audit = format!("audit --since {made} --until {made} -o name");
    assert_eq!(system.steps(&audit), "dev:x:/d\n");
    system.steps("branch delete x");
    assert_eq!(system.steps(&audit), format!("{made}\n"));
}

#[test]
fn a_merge_puts_nothing_into_a_directory_that_it_could_not_close() {
    let system = with_files();
    for (old, new) in [("/stays", "/stays"), ("/moves", "/moved")] {
        system.steps(&format!(
            "mkdir -p {old}/sub; put a {old}/sub/f; put a {old}/closed"
        ));
        system.steps(&format!(
            "branch create x; chmod 700 x:{old}; chmod 775 {old}"
        ));
        if old != new {
            system.steps(&format!("mv x:{old} x:{new}"));
        }
        system.steps(&format!(
            "put b x:{new}/sub/f; put b x:{new}/new; chmod 600 x:{new}/closed"
        ));
        for (line, says) in [
            ("x --dry-run", "would skip"),
            ("x", "skipped"),
            ("x", "skipped"),
        ] {
            let merged = system.run(format!("branch merge {line}").split(' '));
            let printed = String::from_utf8_lossy(&merged.stdout);
            assert!(
                printed.contains(&format!("{says} change {new}: ")),
                "{printed}"
            );
            assert_eq!(merged.code, 4);
        }
        assert_eq!(system.steps(&format!("cat {new}/sub/f")), "a");
        system.refused(3, ["stat", &format!("{new}/new")]);
        assert!(
            system
                .steps(&format!("ls -l {new}/closed"))
                .contains("rw-------")
        );
        let settled = format!("chmod 700 {new}; branch merge x; cat {new}/sub/f {new}/new");
        assert_eq!(system.steps(&settled), "bb");
        system.steps("branch delete x");
    }
}

#[test]
fn a_merge_puts_nothing_into_a_directory_that_it_could_not_move_below_a_closed_one() {
    let system = with_files();
    system.steps("mkdir -p /work /home/work; chmod 700 /home; branch create x");
    for (old, new, in_main) in [
        ("/work", "/home/new", "/open"),
        ("/home/work", "/home/x", "/home/y"),
    ] {
        system.steps(&format!(
            "mv x:{old} x:{new}; put a x:{new}/f; mv {old} {in_main}"
        ));
    }
    assert_eq!(system.run(["branch", "merge", "x"]).code, 4);
    system.refused(3, ["stat", "/open/f"]);
    assert_eq!(system.steps("cat /home/y/f"), "a");
    assert_eq!(
        system.steps("mv /open /home/new; mv /home/y /home/x; branch merge x; cat /home/new/f"),
        "a"
    );
}

#[test]
fn a_merge_moves_a_directory_that_waits_for_its_own_entry() {
    let system = with_files();
    system.steps("mkdir /old /new; put a /old/f; branch create x");
    system.steps("mv x:/old/f x:/new/f; rm -r x:/old; mv x:/new x:/old; branch merge x");
    assert_eq!(system.steps("cat /old/f"), "a");
    system.refused(3, ["stat", "/new"]);
}

#[test]
fn a_directory_that_came_back_stays_for_a_file_that_was_added_while_its_parent_was_outside() {
    let system = System::up();
    let undo = |lsn: u64| format!("undo {lsn}..{lsn} -y");
    let removed = lsn(&system.steps("mkdir -p /d/sub; rm -r /d"));
    system.ok(undo(removed).split(' '));
    let back = system.json("stat /d")["lsn"].as_u64().expect("an LSN");
    let moved = lsn(&system.steps("mv /d/sub /x"));
    system.steps("touch /x/new");
    system.ok(undo(moved).split(' '));
    let ended = system.run(format!("undo {}..{back} -y", removed + 1).split(' '));
    assert_eq!(ended.code, 4, "{ended:?}");
    system.steps("stat /d/sub/new");
}

#[test]
fn a_copy_in_a_renamed_directory_makes_way_for_its_original() {
    let system = with_files();
    let inode = || {
        system.json("stat /moved/f")["inode"]
            .as_u64()
            .expect("an inode")
    };
    system.steps("mkdir /moved; put a /moved/f");
    let original = inode();
    let first = lsn(&system.steps("rm /moved/f"));
    let last = lsn(&system.steps("mv /moved /renamed; put a /renamed/f"));
    system.steps(&format!("undo {first}..{last}"));
    assert_eq!(inode(), original);
}

#[test]
fn a_restore_makes_the_names_of_a_file_one_file_again() {
    let system = with_files();
    let changes = [
        "put b /o; mv -f /o /t/y/b",
        "rm /t/y/b; cp -p /t/x/a /t/y/b",
        // The missing name is listed before the one that has the changed file.
        "append b /t/y/b; rm /t/x/a",
        "rm /t/x/a /t/y/b; put b /t/x/a; put b /t/y/b",
        // The file is now where another one was.
        "rm /t/y/b; mv -f /t/x/a /t/c",
    ];
    let before = lsn(&system.steps("put b /t/c; put a /t/x/a; mkdir /t/y; ln /t/x/a /t/y/b"));
    let restore = format!("restore /t --at {before}");
    let inodes = || ["x/a", "y/b"].map(|it| system.json(&format!("stat /t/{it}"))["inode"].clone());
    let linked = inodes();
    assert!(linked[0].is_number() && linked[0] == linked[1]);
    for change in changes {
        system.steps(change);
        let planned = system.json(&format!("{restore} --dry-run"));
        let done = system.json(&restore);
        assert_eq!(planned["restored"], done["restored"], "{change}");
        assert_eq!(inodes(), linked, "{change}");
        let then = format!("diff --attributes /t@{before} /t@{}", done["lsn"]);
        system.steps(&then);
        assert_eq!(system.steps("cat /t/x/a /t/y/b /t/c"), "aab", "{change}");
        // This includes the times of the directories.
        assert_eq!(system.json(&restore)["restored"], 0, "{change}");
    }

    // The link needs no room in a quota.
    system.steps(&format!("{}; quota set /t/y --bytes 0", changes[1]));
    system.steps(&format!("{restore}; quota clear /t/y"));
    assert_eq!(inodes(), linked);

    // An undo of the restore separates them again.
    system.steps(changes[0]);
    let restored = system.run(restore.split(' '));
    type_in(
        &system,
        &format!("{} -y", undo_of(&restored).expect("it says how")),
    );
    assert_eq!(system.steps("cat /t/x/a /t/y/b"), "ab");

    // A changed file outside the path is not touched, and a second restore makes no new copy.
    let inner = format!("restore /t/y --at {before}");
    system.steps(&format!("append b /t/x/a; {inner}"));
    assert_eq!(system.steps("cat /t/x/a /t/y/b"), "aba");
    assert_eq!(system.json(&inner)["restored"], 0);
    system.steps(&format!(
        "{restore}; rm /t/y/b; xattr set /t/x/a user.q=1; {inner}"
    ));
    assert_eq!(system.json(&inner)["restored"], 0);
}

#[test]
fn a_restore_that_a_quota_has_stopped_says_how_to_finish_it() {
    let system = with_files();
    let before = lsn(&system.steps("put a /w/a/f; mkdir /w/z; quota set /w --bytes 1"));
    system.steps("mv /w/a/f /w/z/f");
    let restore = format!("restore /w --at {before}");
    let said = system.refused(10, restore.split(' '));
    assert!(said.contains("The restore is incomplete"), "{said}");
    system.steps(&format!("quota set /w --bytes 2; {restore}"));
    assert_eq!(system.steps("find /w --type f -o name"), "/w/a/f\n");
}

/// Interrupts a command when it begins with its last source, which names a cluster that never answers.
fn interrupted_at_last(system: &System, words: [&str; 2], target: Option<&str>) -> Ended {
    let listener = TcpListener::bind("127.0.0.1:0").expect("bound");
    let address = listener.local_addr().expect("an address").to_string();
    system.ok(["profile", "add", words[0], &address]);
    let mut command = system.command(words);
    command.arg(format!("{}:/x", words[0])).args(target);
    let piped = command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let child = piped.spawn().expect("it runs");
    let _connection = listener.accept().expect("accepted");
    kill_process(Pid::from_child(&child), Signal::INT).expect("it is there");
    let ended = Ended::of(child.wait_with_output().expect("it ends"));
    assert_eq!(ended.code, 130, "{}", ended.stderr);
    ended
}

#[test]
fn an_interrupted_command_says_how_to_undo_it_and_which_moment_it_has_read() {
    let system = System::up();
    let made = lsn(&system.ok(["touch", "/a"]));
    let ended = interrupted_at_last(&system, ["rm", "/a"], None);
    type_in(&system, undo_of(&ended).expect(&ended.stderr));
    system.ok(["stat", "/a"]);

    let said = interrupted_at_last(&system, ["cat", "/a@-0s"], None).stderr;
    let (_, rest) = said.split_once("the rest, with ").expect(&said);
    let read = rest.split(' ').next().and_then(|it| it.parse::<u64>().ok());
    assert!(read > Some(made), "{said}");

    // After SIGKILL, only a note at the start is there.
    let ended = system.run(["restore", "/a", "--at", "-0s", "-o", "json"]);
    let result: Value = serde_json::from_slice(&ended.stdout).expect("JSON");
    let note = format!(" is lsn {} now", result["from_lsn"]);
    assert!(ended.stderr.contains(&note), "{}", ended.stderr);
}

#[test]
fn where_history_is_off_a_restore_counts_lost_files_and_an_interrupted_copy_names_its_snapshot() {
    let system = System::up();
    system.write("large", "x".repeat(100_000));
    let steps = "mkdir /db; retention set /db --history off; put large /db/a; put large /db/b; put large /b";
    let before = lsn(&system.steps(steps));
    system.steps("rm /db/a; gc run");
    let ended = system.run(format!("restore /db --at {before}").split(' '));
    assert!(String::from_utf8_lossy(&ended.stdout).contains("0 removed, 1 skipped"));

    let said = interrupted_at_last(&system, ["cp", &format!("/b@{before}")], Some("/db/")).stderr;
    let snapshots = system.steps("snapshot list -o name");
    let name = snapshots.trim().trim_start_matches("snapshot/");
    assert!(said.contains(&format!("PATH@snap/{name},")), "{said}");
}
