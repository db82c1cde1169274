//! Tests a sync that is killed in the middle: a second run transfers what is missing, and nothing twice.
use crate::system::{System, assert_equal_trees, lsn, until};
use std::process::Stdio;

const FILES: usize = 3000;

fn there(system: &System) -> usize {
    let found = system.run(["find", "/t", "--type", "f", "-o", "name"]);
    String::from_utf8_lossy(&found.stdout).lines().count()
}

fn synced(printed: &str) -> serde_json::Value {
    serde_json::from_str(printed).expect("JSON")
}

#[test]
fn what_a_killed_sync_has_moved_is_not_moved_again() {
    let system = System::up();
    for i in 0..FILES {
        system.write(&format!("t/{}/{i}", i % 7), format!("file {i}"));
    }
    // On a busy machine, the sync may end before it is killed.
    let before = until("killed in the middle", || {
        let mut first = system.command(["sync", "t", "/t"]);
        let mut first = first.stderr(Stdio::null()).spawn().expect("it runs");
        while there(&system) == 0 {
            std::thread::yield_now();
        }
        first.kill().expect("killed");
        first.wait().expect("it ends");
        // The restart ends the requests that were sent before the kill.
        system.steps("dev down; dev up");
        let before = there(&system);
        if before == FILES {
            system.steps("rm -r -y /t");
        }
        (before < FILES).then_some(before)
    });
    let second = synced(&system.ok(["sync", "t", "/t", "-o", "json"]));
    assert_eq!(second["files"], FILES - before, "{second}");
    assert_eq!(second["skipped_files"], before, "{second}");
    let third = synced(&system.ok(["sync", "t", "/t", "-o", "json"]));
    assert_eq!((&third["files"], &third["bytes"]), (&0.into(), &0.into()));
    system.ok(["get", "/t", "back"]);
    assert_equal_trees(&system.path("t"), &system.path("back"));
}

#[test]
fn a_sync_spares_its_own_source() {
    let system = System::up();
    system.write("a", "a");
    system.steps("put a /data/x/new/f; ln -s data /link; mkdir /app; ln -s /data /app/link");
    for line in [
        "sync --delete /data/x/new /link/x",
        "sync --delete /link/x/new /data/x",
        "sync --delete /app/link/x /app",
        "cp /data/x /link/x/new",
        "cp /link/x /data/x/new",
    ] {
        system.refused(4, line.split(' '));
    }
    assert_eq!(
        system
            .run("hdfs dfs -cp /data/x /link/x/new".split(' '))
            .code,
        1
    );
    system.steps("mkdir /links; ln -s /data/x/new /links/x");
    assert_ne!(system.run("sync --delete /links /data".split(' ')).code, 0);
    assert_eq!(
        system.steps("find /data --type f -o name"),
        "/data/x/new/f\n"
    );
    // The directory that a link leads into may have had another place, and the source of a copy may be gone.
    system.steps("branch create b; mv b:/data/x b:/data/real; ln -s real/new b:/data/x");
    let moment = lsn(&system.steps("mkdir /later")).to_string();
    system.steps("sync --delete b:/data /data; stat /data/real/new/f; rm -r /data");
    system.ok(["--at", &moment, "hdfs", "dfs", "-cp", "/link/x", "/back"]);
    system.steps("stat /back/new/f");
}

#[test]
fn a_merge_of_hdfs_separates_the_names_of_a_linked_file() {
    let system = System::up();
    system.write("d/a", "a");
    system.write("d/b", "b");
    system.steps("put d /s/d; ln -s a /s/d/link");
    for (top, copy) in [("/t", "-cp -f /s/d"), ("/u", "-put -f d")] {
        system.steps(&format!("put d/a {top}/d/a; ln {top}/d/a {top}/d/b"));
        system.ok(format!("hdfs dfs {copy} {top}").split(' '));
        assert_eq!(system.steps(&format!("cat {top}/d/a {top}/d/b")), "ab");
    }
}

#[test]
fn versions_with_equal_checksums_are_transferred() {
    let system = System::up();
    let [first, second] = [1, 2].map(|version: u8| {
        let mut bytes = vec![version; 100_000];
        bytes.extend(dfs_wire::crc32c::crc32c(&bytes).to_le_bytes());
        let file = std::fs::File::open(system.write(&format!("v{version}"), &bytes));
        let time =
            std::time::UNIX_EPOCH + std::time::Duration::from_secs(1000 * u64::from(version));
        file.and_then(|it| it.set_modified(time))
            .expect("it is set");
        bytes
    });
    system.steps("put v1 /a/f; put v1 /b/f; put v2 /a/f");
    assert_eq!(
        system.json("stat /a/f")["crc32c"],
        system.json("stat /b/f")["crc32c"]
    );
    assert!(!system.steps("get --dry-run /a/f v1").contains("unchanged"));
    system.steps("sync /a /b; get /b/f v1");
    assert!(std::fs::read(system.path("v1")).expect("it is there") == second);
    system.steps("put v2 /separate/f");
    for line in [
        "put v2 /a/f",
        "get /a/f v1",
        "sync /a /b",
        "sync /a /separate",
    ] {
        assert!(
            system
                .steps(&format!("touch /a/f; {line}"))
                .contains("1 unchanged"),
            "{line}"
        );
    }
    system.steps("put v2 /new/f; get /new new");
    for line in [
        "sync --checksum /new /old",
        "sync --checksum new /old",
        "put --skip checksum new /old",
        "sync --checksum /new old",
        "get --skip checksum /new old",
    ] {
        system.write("old/f", &first);
        system.steps(&format!("put old/f /old/f; {line}"));
        let bytes = match line.ends_with("/old") {
            true => system.run(["cat", "/old/f"]).stdout,
            false => std::fs::read(system.path("old/f")).expect("it is there"),
        };
        assert!(bytes == second, "{line}");
    }
}

#[test]
fn a_new_target_with_the_path_of_a_local_directory_gets_a_warning() {
    let system = System::up();
    let file = system.write("backup/kept", "");
    let local = file.parent().and_then(|it| it.to_str()).expect("a path");
    system.steps("mkdir /photos");
    for (line, warns) in [
        (format!("sync /photos {local} --dry-run"), true),
        (format!("sync /photos {local}/new --dry-run"), false),
        (format!("sync /photos file:{local}"), false),
        ("sync /photos /tmp --dry-run".to_owned(), false),
        (format!("sync backup {local}"), false),
        (format!("sync /photos {local}"), false),
    ] {
        let ended = system.run(line.split(' '));
        let is_warned = ended.stderr.contains(&format!("write file:{local}"));
        assert_eq!((ended.code, is_warned), (0, warns), "{line}: {ended:?}");
    }
}

#[test]
fn a_checksum_that_is_not_stored_is_not_shown_as_a_difference_in_bytes() {
    let system = System::up();
    system.write("f", "bytes".repeat(20_000));
    system.steps("put f /a; put f /b; truncate -s 80000 /a; truncate -s 80000 /b");
    let ended = system.run(["diff", "/a", "/b"]);
    assert!(ended.stderr.contains("--checksum compares"), "{ended:?}");
    system.steps("diff /a /b --checksum");
    let shown = system.steps("stat /a");
    assert!(shown.contains("not stored; dfsctl checksum"), "{shown}");
}
