//! Tests that a new cluster is made from the directories of log units whose log has a hole.
use crate::nodes::{Serving, free_address};
use crate::system::{System, local_tree, lsn};
use serde_json::Value;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

const SALVAGE: [&str; 4] = ["offline", "log", "salvage", "data"];

/// Stops the system, and moves its directory to `data`. Its profile is lost.
fn lose(system: &System) {
    system.ok(["dev", "down"]);
    std::fs::rename(system.path("dev"), system.path("data")).expect("moved");
    std::fs::remove_file(system.path("config.toml")).expect("removed");
}

/// Changes one byte of the first `text` in each file of the directory. `grep` is fast in every build of the tests.
fn damage(dir: &Path, text: &str) {
    let mut grep = Command::new("grep");
    grep.env("LC_ALL", "C")
        .args(["-rabHoF", "-m1", text])
        .arg(dir);
    let found = String::from_utf8(grep.output().expect("it runs").stdout).expect("text");
    let mut damaged = std::collections::BTreeSet::new();
    for line in found.lines() {
        let mut parts = line.rsplitn(3, ':').skip(1);
        let offset = parts
            .next()
            .and_then(|it| it.parse().ok())
            .expect("an offset");
        let path = parts.next().expect("a file");
        if damaged.insert(path) {
            let file = std::fs::File::options().write(true).open(path);
            file.expect("opened")
                .write_all_at(b"?", offset)
                .expect("written");
        }
    }
    assert!(!damaged.is_empty(), "{text} is not in {}", dir.display());
}

fn salvage(system: &System, more: &[&str]) -> String {
    system.ok(SALVAGE.iter().chain(more))
}

/// Checks the dry run of the next test, and returns the last LSN that it would keep.
fn planned_lsn(system: &System, expected: std::ops::Range<u64>) -> u64 {
    let said = salvage(system, &["--to", "dev", "--dry-run"]);
    assert!(said.contains("does not look for lost bytes"), "{said}");
    let plan = salvage(system, &["--to", "dev", "--dry-run", "-o", "json"]);
    let plan: Value = serde_json::from_str(&plan).expect("JSON");
    let last = plan["last_lsn"].as_u64().expect("an LSN");
    assert!(
        expected.contains(&last) && plan["snapshot_lsn"] != 0,
        "{plan}"
    );
    assert_eq!(plan["unreadable"][0]["first"], last + 1, "{plan}");
    let listed = |key: &str| plan[key].to_string();
    assert!(
        listed("lost_changes").contains("/dir/later") && !listed("lost_changes").contains("bob")
    );
    assert!(listed("other_lost_changes").contains(r#""subject":"user bob changed""#));
    assert!(!system.path("dev").exists());
    last
}

#[test]
fn the_records_before_a_hole_become_a_new_cluster_and_the_rest_is_named() {
    let system = System::up();
    let (kept, harmed) = ("kept bytes ".repeat(3000), "harmed bytes ".repeat(3000));
    system.write("kept", &kept);
    system.write("harmed", &harmed);
    system.ok(["put", "kept", "/kept"]);
    system.ok(["log", "snapshot"]);
    system.ok(["put", "harmed", "/harmed"]);
    system.steps("branch create x");
    let safe = lsn(&system.ok(["mkdir", "/dir"]));
    // The damage may also take the stamp of the record before it.
    system.ok(["mkdir", "/beside"]);
    let hole = lsn(&system.ok(["mkdir", "/in-the-hole"]));
    system.ok(["mkdir", "/behind"]);
    system.steps("mkdir /dir/later x:/other; snapshot create / s; user add bob; branch create y; mkdir y:/dir/new");
    lose(&system);
    damage(&system.path("data/unit-1/log"), "in-the-hole");
    damage(&system.path("data/unit-1/extents"), "harmed bytes");
    // A unit without a log has the only copies.
    std::fs::create_dir(system.path("data/unit-2")).expect("made");
    std::fs::rename(
        system.path("data/unit-1/extents"),
        system.path("data/unit-2/extents"),
    )
    .expect("moved");
    let said = system.refused(3, "offline log inspect data/unit-2".split(' '));
    assert!(said.contains("it has extents, but no log"), "{said}");
    // Another one cannot be read.
    system.write("data/unit-3/extents/KEYS", "damaged");
    let before = local_tree(&system.path("data"));
    let said = system.refused(
        11,
        "offline log promote data --to new/sequencer-1".split(' '),
    );
    assert!(said.contains("use dfsctl offline log salvage"), "{said}");

    let last = planned_lsn(&system, safe..hole);
    let to = ["--to", "dev", "--to-units", "2", "--work-dir", "work"];
    let ended = system.run(SALVAGE.iter().chain(&to));
    assert_eq!(ended.code, 9, "{}", ended.stderr);
    let said = String::from_utf8_lossy(&ended.stdout);
    for part in [
        "on 2 log units",
        "extents are left out",
        "unit-3/extents",
        " of /harmed",
        " of x:/harmed",
        ":/other",
        ":/dir/new",
        "pin  snapshot/s",
        "user bob changed",
        "cannot be read",
        "create  /dir/later",
    ] {
        assert!(said.contains(part), "{part}: {said}");
    }
    let again = system.run(SALVAGE.iter().chain(&["--to", "dev"]));
    assert!(again.stderr.contains("it is not empty"), "{again:?}");
    assert!(
        local_tree(&system.path("data")) == before,
        "the source has changed"
    );

    system.refused(11, "dev up --port 0 --units 1".split(' '));
    assert!(system.ok(["dev", "up", "--port", "0"]).contains("units 2"));
    assert_eq!(system.ok(["cat", "/kept"]), kept);
    assert_eq!(system.ok(["ls", "/dir"]), "");
    assert!(lsn(&system.ok(["mkdir", "/in-the-hole"])) > last + 1);
    system.ok(["verify", "digest", "--refold"]);
}

/// FOLD-Y4.
#[test]
fn a_cluster_that_requires_credentials_stays_closed_and_lets_an_administrator_in() {
    let system = System::up();
    system.ok(["mkdir", "/dir"]);
    system.ok(["security", "on"]);
    system.ok(["security", "require"]);
    lose(&system);

    let address = free_address();
    let config = format!("dir = 'open'\nlisten = '{address}'\ncluster.awaits_restore = true");
    system.write("open.toml", config);
    let mut serve = system.command(["serve", "--config", "open.toml"]);
    serve.stdout(Stdio::null()).stderr(Stdio::null());
    let _serving = Serving(serve.spawn().expect("it runs"));
    let (into, begun) = (
        ["--into-cluster", "--sequencers", address.as_str()],
        Instant::now(),
    );
    loop {
        let refused = system.run(SALVAGE.iter().chain(&into));
        if refused.stderr.contains("tls.enabled = true") {
            break;
        }
        let waits = refused.code != 0 && begun.elapsed() < Duration::from_secs(60);
        assert!(waits, "{refused:?}");
    }

    let said = salvage(&system, &["--to", "dev"]);
    assert!(
        said.contains("no record of these directories is lost"),
        "{said}"
    );
    system.refused(11, "dev up --port 0 --sequencers 3".split(' '));
    let said = system.ok("dev up --port 0 --units 3".split(' '));
    assert!(said.contains("config get replication"), "{said}");
    assert_eq!(system.run(["ls", "/"]).code, 5);
    system.ok(["security", "recover", "admin", "--dir", "dev"]);
    assert!(system.ok(["ls", "/"]).contains("dir"));
}
