//! Tests what new users do: typing mistakes, unusual files, interrupted commands, signals, and two systems at once.
use crate::system::{Ended, System, lsn, meanwhile, until};
use dfs_env::Env;
use rustix::process::{Pid, Signal, kill_process};
use std::fs;
use std::os::unix::fs::{FileExt, symlink};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

fn fifo(path: &Path) {
    let made = Command::new("mkfifo").arg(path).status();
    assert!(made.expect("it runs").success());
}

#[test]
fn mistakes_on_the_command_line_are_told_in_three_lines() {
    let system = System::new();
    assert!(system.refused(2, ["stta", "/a"]).contains("'stat'"));
    system.refused(2, ["ls", "--frob"]);
    system.refused(2, ["put"]);
    system.refused(2, ["ls", "--consistency", "stale"]);
    system.refused(2, ["dev", "up", "--units", "0"]);
    let json = system.run(["-o", "json", "ls", "--at", "yesterday"]);
    let json: serde_json::Value = serde_json::from_str(&json.stderr).expect("JSON");
    assert_eq!(json["exit"], 2);
    assert_eq!(system.run(["ls", "--help"]).code, 0);
    assert_eq!(system.run(["--version"]).code, 0);
}

#[test]
fn a_pipe_in_a_tree_is_skipped_and_alone_is_a_conflict() {
    let system = System::up();
    system.write("tree/a", "a");
    fifo(&system.path("tree/pipe"));
    for line in [
        "put --dry-run tree /tree",
        "put tree /tree",
        "sync --dry-run tree /tree",
        "sync --delete tree /tree",
        "sync tree /new",
        "diff tree /tree",
    ] {
        let ended = system.run(line.split(' '));
        assert_eq!(ended.code, 0, "{line}: {}", ended.stderr);
        let said = String::from_utf8_lossy(&ended.stdout).into_owned() + &ended.stderr;
        assert!(said.contains("1 pipe skipped"), "{line}: {said}");
    }
    assert_eq!(system.ok(["ls", "/tree"]), "a\n");
    let removed = system.steps("sync --delete --dry-run /tree tree");
    assert!(removed.contains("- pipe\n"), "{removed}");

    for words in [vec!["put"], vec!["put", "--no-replace"]] {
        let words = words.iter().chain(["tree/pipe", "/x"].iter());
        let alone = system.refused(4, words);
        assert!(alone.contains("dfsctl put - /x < tree/pipe"), "{alone}");
    }
}

/// Flips a bit in the middle of every file of this size or more.
fn damage(directory: &Path, size: u64) -> usize {
    let mut damaged = 0;
    for entry in fs::read_dir(directory).expect("listed") {
        let path = entry.expect("read").path();
        if path.is_dir() {
            damaged += damage(&path, size);
        } else if path.to_string_lossy().contains("extents") {
            let mut bytes = fs::read(&path).expect("read");
            if bytes.len() as u64 >= size {
                let middle = bytes.len() / 2;
                bytes[middle] ^= 4;
                fs::write(&path, bytes).expect("written");
                damaged += 1;
            }
        }
    }
    damaged
}

#[test]
fn damage_is_told_once_and_never_as_success() {
    let system = System::up();
    system.write("f", vec![7; 200_000]);
    system.ok(["put", "f", "/d/f"]);
    system.ok(["dev", "down"]);
    assert!(
        damage(&system.path("dev"), 200_000) > 0,
        "no extent is there"
    );
    system.ok(["dev", "up", "--port", "0"]);
    let refused = system.refused(8, ["get", "/d/f", "back"]);
    assert!(!system.path("back").exists());
    let tree = system.run(["get", "/d", "tree"]);
    assert_eq!((tree.code, tree.stdout.len()), (8, 0), "{}", tree.stderr);
    assert!(!tree.stderr.contains("WARN"), "{}", tree.stderr);
    let verbose = system.run(["-v", "get", "/d/f", "back"]);
    assert!(verbose.stderr.contains("WARN"), "{}", verbose.stderr);

    let (_, advised) = refused.split_once(": dfsctl ").expect("a command");
    let advised = advised
        .lines()
        .next()
        .expect("a line")
        .replace("LOCAL ADDRESS", "f /d/f");
    assert_eq!(advised, "put --skip never f /d/f");
    system.ok(advised.split(' '));
    system.ok(["get", "/d/f", "back"]);
}

#[test]
fn a_moment_that_is_not_there_says_why() {
    let system = System::up();
    let before = system.refused(3, ["ls", "/@-100y"]);
    assert!(
        before.contains("the cluster did not exist then"),
        "{before}"
    );
    system.refused(3, ["--at", "2001-01-01T00:00Z", "ls", "/"]);
    let (env, began) = (Env::real(), Env::real().now());
    let words = "--consistency at-least:99999999 --timeout 10m ls /";
    let future = system.refused(2, words.split(' '));
    assert!(future.contains("lies in the future"), "{future}");
    assert!(
        env.now() - began < Duration::from_secs(120),
        "it waits for nothing"
    );
    let made = lsn(&system.ok(["mkdir", "/made"]));
    let listed = system.ok(["ls", "/", "--consistency", &format!("at-least:{made}")]);
    assert_eq!(listed, "made/\n");
}

#[test]
fn names_are_lines_or_end_with_nul() {
    let system = System::up();
    system.write("odd/a\nb\x1b[31m", "x");
    system.ok(["put", "odd", "/odd"]);
    assert_eq!(
        system.ok(["ls", "-o", "name", "/odd"]),
        "/odd/a\\nb\\u{1b}[31m\n"
    );
    assert_eq!(system.ok(["ls", "-0", "/odd"]), "/odd/a\nb\x1b[31m\0");
    assert_eq!(system.ok(["cat", "/odd/a\nb\x1b[31m"]), "x");
    let gone = system.refused(3, ["cat", "/odd/\x1b[31m"]);
    assert!(!gone.contains('\x1b'), "{gone:?}");
}

#[test]
fn the_mode_of_what_a_symlink_points_to_is_changed() {
    let system = System::up();
    system.write("t/f", "x");
    symlink("f", system.path("t/link")).expect("made");
    symlink("nowhere", system.path("t/broken")).expect("made");
    symlink("loop", system.path("t/loop")).expect("made");
    system.ok(["put", "t", "/t"]);
    let changed = system.ok(["chmod", "600", "/t/link"]);
    assert!(changed.starts_with("changed /t/f to 0600"), "{changed}");
    assert!(system.ok(["ls", "-l", "/t/f"]).contains("-rw------- "));
    system.refused(3, ["chmod", "600", "/t/broken"]);
    system.refused(4, ["chmod", "600", "/t/loop"]);
}

#[test]
fn a_time_that_cannot_be_kept_is_said() {
    let system = System::up();
    let late = fs::File::create(system.path("late")).expect("made");
    let year_2300 = std::time::UNIX_EPOCH + Duration::from_secs(10_413_792_000);
    late.set_modified(year_2300).expect("set");
    for words in [vec!["put"], vec!["put", "--no-replace"]] {
        let to = format!("/{}", words.len());
        let put = system.run(words.into_iter().chain(["late", &to]));
        assert_eq!(put.code, 0, "{}", put.stderr);
        assert!(put.stderr.starts_with("warning: "), "{}", put.stderr);
        let stat = system.ok(["stat", &to]);
        assert!(stat.contains("2262-04-11 23:47:16"), "{stat}");
    }
}

/// Unpacked and reproducibly built files have the same time, regardless of their content.
#[test]
fn a_file_that_is_named_is_known_by_its_bytes() {
    let system = System::up();
    let write = |text: &str| {
        let file = fs::File::create(system.write("f", text)).expect("opened");
        std::io::Write::write_all(&mut &file, text.as_bytes()).expect("written");
        file.set_modified(std::time::UNIX_EPOCH).expect("set");
    };
    for text in ["one", "two"] {
        write(text);
        system.ok(["put", "f", "/f"]);
        assert_eq!(system.ok(["cat", "/f"]), text);
    }
    let again = system.ok(["put", "f", "/f"]);
    assert!(again.contains("1 unchanged"), "{again}");
    write("six");
    system.ok(["get", "/f", "f"]);
    assert_eq!(fs::read(system.path("f")).expect("read"), b"two");
    let again = system.ok(["get", "/f", "f"]);
    assert!(again.contains("0 files 0 B"), "{again}");
}

#[test]
fn of_a_file_that_is_never_still_no_mixture_is_put() {
    let system = System::up();
    system.write("old", "old");
    system.ok(["put", "old", "/old"]);
    system.write("large", vec![7; 30 << 20]);
    for put in [
        &["put", "--no-replace", "large", "/new"][..],
        &["put", "large", "/new"],
        &["put", "large", "/old"],
    ] {
        let write = |large: &fs::File, times: u64| large.write_all_at(&times.to_le_bytes(), 0);
        let put = until("was the file changed during a put", || {
            let put = meanwhile(&system.path("large"), write, || system.run(put));
            // A writer that waits for a busy disk leaves the file still.
            if put.code == 0 {
                system.steps("rm -f /new; put old /old");
            }
            (put.code != 0).then_some(put)
        });
        assert_eq!(put.code, 4, "{}", put.stderr);
        assert!(put.stderr.contains("it changes while it is read"));
    }
    system.refused(3, ["stat", "/new"]);
    assert_eq!(system.ok(["cat", "/old"]), "old");
}

/// The put stores what the file had when it was opened. The next put stores the rest.
#[test]
fn a_log_that_grows_is_put_as_far_as_it_was() {
    let system = System::up();
    // These are stored in one record, in one stream, and in pieces.
    for size in [1 << 10, 3 << 20, 40 << 20] {
        let log = system.path("log");
        fs::write(&log, vec![b'a'; size]).expect("written");
        let grow = |log: &fs::File, times| log.write_all_at(b"b", size as u64 + times);
        meanwhile(&log, grow, || system.ok(["put", "log", "/log"]));
        system.ok(["get", "/log", "stored"]);
        let [whole, stored] = ["log", "stored"].map(|name| fs::read(system.path(name)));
        let (whole, stored) = (whole.expect("read"), stored.expect("read"));
        assert!(stored.len() >= size && whole.starts_with(&stored));
        system.ok(["put", "log", "/log"]);
        assert!(system.ok(["diff", "log", "/log"]).is_empty());
    }
}

#[test]
fn nobody_at_the_address_is_known_soon() {
    let system = System::new();
    let (env, began) = (Env::real(), Env::real().now());
    let refused = system.refused(6, ["--sequencers", "127.0.0.1:1", "ls", "/"]);
    assert!(
        refused.contains("no cluster answers at 127.0.0.1:1"),
        "{refused}"
    );
    assert!(
        env.now() - began < Duration::from_secs(30),
        "below the time of a request"
    );
}

#[test]
fn an_interrupted_get_of_a_large_file_is_gone_on_with() {
    let system = System::up();
    const BYTES: usize = 200 << 20;
    system.write("large", vec![7; BYTES]);
    system.ok(["put", "large", "/large"]);
    fs::create_dir(system.path("into")).expect("made");
    let names = || -> Vec<String> {
        let into = fs::read_dir(system.path("into")).expect("listed");
        let name = |entry: fs::DirEntry| entry.file_name().to_string_lossy().into_owned();
        into.map(|entry| name(entry.expect("read"))).collect()
    };
    for signal in [Signal::TERM, Signal::INT] {
        let mut get = system.command(["get", "/large", "into/"]);
        let get = get
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("it runs");
        while names().is_empty() {
            std::thread::yield_now();
        }
        kill_process(Pid::from_child(&get), signal).expect("sent");
        let ended = Ended::of(get.wait_with_output().expect("it ends"));
        assert_eq!(ended.code, 130, "{}", ended.stderr);
        let left = names();
        let is_unfinished = |name: &String| name.starts_with(".dfs-unfinished-");
        assert!(left.iter().all(is_unfinished), "{signal:?}: {left:?}");
        if signal == Signal::TERM {
            // Removes the unfinished files, so that the test can wait for those of the next get.
            for name in left {
                fs::remove_file(system.path("into").join(name)).expect("removed");
            }
        }
    }
    system.ok(["get", "/large", "into/"]);
    assert_eq!(names(), ["large"]);
    let got = fs::metadata(system.path("into/large")).expect("there");
    assert_eq!(got.len(), BYTES as u64);
}

#[test]
fn a_start_that_fails_leaves_nothing_behind() {
    let system = System::up();
    let first = system.ok(["dev", "up", "-o", "name"]);
    let port = first.trim_end().rsplit_once(':').expect("host:port").1;
    let up = |words: &[&str]| {
        let named = ["--profile", "other", "dev", "up", "--port", port];
        system.refused(4, named.iter().chain(words));
    };
    up(&["--dir", "other"]);
    assert!(!system.path("other").exists());
    system.write("mine/file", "mine");
    up(&["--dir", "mine"]);
    up(&["--foreground", "--dir", "mine"]);
    let names: Vec<_> = fs::read_dir(system.path("mine")).expect("listed").collect();
    assert_eq!(names.len(), 1, "{names:?}");
    let asked = {
        system.ok(["dev", "down"]);
        system.refused(2, ["dev", "reset"])
    };
    assert!(asked.contains("add --name dev to confirm it"), "{asked}");
}
