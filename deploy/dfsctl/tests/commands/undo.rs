//! Tests undo: a command that has replaced or removed something prints the command that restores it, and the test
//! types that.
use crate::system::{Ended, System, lsn, pause};
use serde_json::Value;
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
    let mut sh = Command::new("sh");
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
