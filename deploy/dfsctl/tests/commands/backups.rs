//! Archives a system into a local directory, and restores it with the commands of the help texts.
use crate::system::{System, assert_equal_trees, lsn, pause};
use serde_json::Value;
use std::time::{Duration, Instant};

fn ok(system: &System, line: &str) -> String {
    system.ok(line.split(' '))
}

fn json(system: &System, line: &str) -> Value {
    let ended = system.run(line.split(' ').chain(["-o", "json"]));
    serde_json::from_slice(&ended.stdout).expect(&ended.stderr)
}

/// Waits until the status of the archive is as expected, and returns it.
fn archive(system: &System, is_reached: impl Fn(&Value) -> bool) -> Value {
    let begun = Instant::now();
    loop {
        let report = json(system, "status")["history"]["archives"][0].clone();
        if is_reached(&report) {
            return report;
        }
        assert!(begun.elapsed() < Duration::from_secs(120), "{report}");
        pause(begun);
    }
}

fn archived(system: &System, lsn: u64) {
    archive(system, |it| {
        it["archived_lsn"].as_u64() >= Some(lsn) && it["trouble"].is_null()
    });
}

fn fill(system: &System) -> u64 {
    system.write("demo/large", "large".repeat(30_000));
    system.write("demo/in/small", "small");
    ok(system, "put demo /demo");
    ok(system, "ln -s large /demo/latest");
    ok(system, "xattr set /demo/large user.origin=camera");
    lsn(&ok(system, "setfacl -m d:u:43210:rwx,u:43210:rwx /demo/in"))
}

#[test]
fn a_schedule_archives_every_change_through_an_outage_and_a_restart() {
    let system = System::up();
    ok(&system, "backup schedule ./archive --every 1day --keep 7");
    archive(&system, |it| it["verified_us"].is_u64());
    let filled = fill(&system);
    ok(&system, "get /demo before");
    archived(&system, filled);

    // The pin passes the last change once, and not its own record after it.
    let pinned = |system: &System| json(system, "pin get archive/main");
    archive(&system, |it| {
        let pin = pinned(&system);
        pin["first_lsn"].as_u64() > Some(0)
            && pin["pinned_lsn"].as_u64() >= Some(filled)
            && it["archived_lsn"].as_u64() >= pin["version"].as_u64()
    });
    let version = pinned(&system)["version"].clone();

    ok(&system, "dev down");
    std::fs::rename(system.path("archive"), system.path("away")).expect("moved");
    ok(&system, "dev up");
    let removed = lsn(&ok(&system, "rm -r -y /demo"));
    archive(&system, |it| it["trouble"].is_string());
    assert_eq!(pinned(&system)["version"], version);
    assert!(!system.path("archive").exists());
    std::fs::rename(system.path("away"), system.path("archive")).expect("moved");
    archived(&system, removed);
    assert_eq!(
        json(&system, "backup list ./archive")["items"]
            .as_array()
            .map(Vec::len),
        Some(1)
    );

    ok(
        &system,
        &format!("backup restore ./archive --at {filled} --path /demo"),
    );
    ok(&system, "get /demo after");
    assert_equal_trees(&system.path("before/in"), &system.path("after/in"));
    assert_eq!(ok(&system, "xattr get /demo/large user.origin"), "camera");
    assert_eq!(
        ok(&system, "getfacl /demo/in").matches("43210:rwx").count(),
        2
    );
    system.refused(
        2,
        "backup restore ./archive --at 1000000 --to-dir x".split(' '),
    );
    system.refused(12, "backup restore ./archive --at 1 --to-dir x".split(' '));
    ok(&system, "backup schedule --off -y");
}

#[test]
fn a_backup_is_restored_as_a_path_and_as_a_cluster_without_its_source() {
    let system = System::up();
    system.refused(3, "backup list ./archive".split(' '));
    fill(&system);
    system.refused(4, "backup create ./demo".split(' '));
    ok(&system, "backup create ./archive");
    let made = json(&system, "backup create ./archive");
    assert!(ok(&system, "backup prune ./archive --keep 1 -y").starts_with("deleted backup 1"));
    assert!(ok(&system, "backup verify ./archive").starts_with("verified 1 backup"));
    let digest = json(&system, &format!("verify digest --at {}", made["lsn"]))["digest"].clone();
    assert!(ok(&system, "replay ./archive").contains(digest.as_str().expect("a digest")));
    assert_eq!(
        ok(&system, "replay ./archive /demo -o jsonl")
            .lines()
            .count(),
        5
    );
    ok(
        &system,
        "backup restore ./archive --path /demo --to /demo-before",
    );
    assert_eq!(
        system
            .run("backup restore ./archive --path /demo".split(' '))
            .code,
        4
    );
    assert_eq!(
        ok(&system, "cat /demo-before/latest"),
        "large".repeat(30_000)
    );
    ok(&system, "dev down");
    std::fs::remove_dir_all(system.path("dev")).expect("removed");

    ok(&system, "backup restore ./archive --to-dir ./restored");
    std::fs::rename(system.path("restored"), system.path("dev")).expect("moved");
    ok(&system, "dev up --port 0");
    assert_eq!(ok(&system, "cat /demo/large"), "large".repeat(30_000));
    let refused = system.refused(2, "backup create ./archive".split(' '));
    assert!(
        refused.contains("it is the archive of cluster"),
        "{refused}"
    );

    std::fs::write(system.path("archive/bases/00000002"), "other").expect("written");
    let damaged = system.run("backup verify ./archive".split(' '));
    assert_eq!(damaged.code, 13, "{}", damaged.stderr);
    assert!(String::from_utf8_lossy(&damaged.stdout).contains("bases/00000002: at offset 0"));
}
