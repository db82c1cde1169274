//! Tests commands on trees that others change while they run.
use crate::system::{Ended, Paused, System, until};
use std::process::Stdio;

/// Runs `before`, starts a command, and runs `steps` as soon as `/to` has an entry. The last directory of `/from` has a file.
fn interrupted(before: &str, line: &str, steps: &str) -> (System, Ended) {
    let system = System::up();
    let many = (0..300).map(|number| format!("/from/{number}"));
    system.ok(["mkdir", "-p", "/from/z"]
        .map(String::from)
        .into_iter()
        .chain(many));
    system.steps("touch /from/z/f; mkdir -p /theirs/z; touch /theirs/z/own; chmod 700 /theirs");
    system.steps(before);
    let has_begun = || !system.run(["ls", "/to"]).stdout.is_empty();
    let ended = with_pause(&system, line, has_begun, || drop(system.steps(steps)));
    (system, ended)
}

/// Runs a command, and stops it for `change` as soon as `has_begun` is true.
fn with_pause(
    system: &System,
    line: &str,
    has_begun: impl Fn() -> bool,
    change: impl FnOnce(),
) -> Ended {
    let mut command = system.command(line.split(' '));
    let running = command.stderr(Stdio::piped()).spawn().expect("it runs");
    // The command stays stopped during the pauses of the loop, in which it could end.
    let mut paused = Some(Paused::new(running.id()));
    until("began", || {
        paused = None;
        dfs_env::hold_thread(std::time::Duration::from_millis(30));
        paused = Some(Paused::new(running.id()));
        has_begun().then_some(())
    });
    change();
    drop(paused);
    Ended::of(running.wait_with_output().expect("it ends"))
}

#[test]
fn a_copy_does_not_make_its_moved_target_again() {
    let (system, ended) = interrupted("chmod 700 /from", "cp -q -r /from /to", "mv /to /moved");
    assert_eq!(ended.code, 3, "{}", ended.stderr);
    assert_eq!(
        ended.stderr.matches("error: ").count(),
        1,
        "{}",
        ended.stderr
    );
    assert_eq!(system.run(["test", "-e", "/to"]).code, 1);
}

#[test]
fn a_sync_fills_a_directory_that_somebody_else_has_made() {
    let (system, ended) = interrupted("chmod 700 /from", "sync -q /from /to", "mkdir /to/z");
    assert_eq!(ended.code, 0, "{}", ended.stderr);
    system.steps("test -e /to/z/f");
}

#[test]
fn a_restore_leaves_a_directory_alone_that_takes_the_place_of_its_target() {
    let (before, line) = ("snapshot create / s", "restore -q /from@snap/s --to /to");
    let (system, ended) = interrupted(before, line, "mv /to /moved; mv /theirs /to");
    assert_ne!(ended.code, 0);
    assert!(
        ended.stderr.contains("has taken its place"),
        "{}",
        ended.stderr
    );
    system.steps("test -e /to/z/own");
    assert!(system.steps("ls -ld /to").contains("drwx------"));
}

#[test]
fn a_put_notices_that_its_target_was_replaced() {
    let (before, line) = ("get /from local", "put -q -j 1 local /to");
    let (system, ended) = interrupted(before, line, "mv /to /moved; mv /theirs /to");
    assert_eq!(ended.code, 9, "{}", ended.stderr);
    assert!(system.steps("ls -ld /to").contains("drwx------"));
}

#[test]
fn a_get_and_a_getmerge_keep_to_their_directories() {
    let system = System::up();
    for number in 0..300 {
        system.write(&format!("old/{number}"), "old\n");
    }
    system.write("new/299", "new\n");
    system.steps("put old /from; put new /new; chmod 700 /from");
    let [to, moved, theirs, merged] = ["to", "moved", "new", "merged"].map(|it| system.path(it));
    let mode = std::fs::metadata(&theirs).unwrap().permissions();
    let replace = || {
        std::fs::rename(&to, moved).unwrap();
        std::fs::rename(theirs, &to).unwrap();
    };
    let has_begun = || to.read_dir().is_ok_and(|mut it| it.next().is_some());
    let ended = with_pause(&system, "get -q -j 1 /from to", has_begun, replace);
    assert_eq!(ended.code, 9, "{}", ended.stderr);
    assert_eq!(std::fs::metadata(&to).unwrap().permissions(), mode);

    let replace = || drop(system.steps("mv /from /moved; mv /new /from"));
    let has_begun = || merged.metadata().is_ok_and(|it| it.len() > 0);
    let line = "hdfs dfs -getmerge /from merged";
    let ended = with_pause(&system, line, has_begun, replace);
    assert_eq!(ended.code, 0, "{}", ended.stderr);
    assert_eq!(
        std::fs::read_to_string(merged).unwrap(),
        "old\n".repeat(300)
    );
}

/// The command stays within its tree.
#[test]
fn a_symlink_that_appears_is_not_followed() {
    let system = System::up();
    for number in 0..400 {
        system.write(&format!("t/{number}"), "");
    }
    system.write("t/z/key", "");
    system.write("less/z/new", "");
    system.steps("put t /t; mkdir /other; touch /other/key");
    let mode = |path: &str| system.json(&format!("stat {path}"))["mode"].clone();
    let (outside, first) = (system.steps("ls -l /other"), mode("/t/0"));
    let run = |line: &str, has_begun: &dyn Fn() -> bool| {
        let mut running = system.command(line.split(' ')).spawn().expect("it runs");
        until("began", || has_begun().then_some(()));
        let paused = Paused::new(running.id());
        system.steps("mv /t/z /t/y; ln -s /other /t/z");
        drop(paused);
        let ended = running.wait().expect("it ends");
        assert_eq!(system.steps("ls -l /other"), outside, "{line}");
        system.steps("rm /t/z; mv /t/y /t/z");
        ended
    };
    assert!(run("chmod -q -R 777 /t", &|| mode("/t/0") != first).success());
    assert_eq!(mode("/t/z/key"), mode("/t/0"));
    run("sync -q -j 4 --delete -y ./less /t", &|| {
        system.run(["stat", "/t/0"]).code == 3
    });
}
