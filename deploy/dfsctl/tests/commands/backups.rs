//! Archives a system into a local directory, and restores it with the commands of the help texts.
use crate::host::problem;
use crate::system::{System, assert_equal_trees, lsn, pause, until};
use serde_json::Value;
use std::time::{Duration, Instant};

fn ok(system: &System, line: &str) -> String {
    system.ok(line.split(' '))
}

/// Waits until the status of the archive is as expected, and returns it.
fn archive(system: &System, is_reached: impl Fn(&Value) -> bool) -> Value {
    let begun = Instant::now();
    loop {
        let report = system.json_with_any_code("status")["history"]["archives"][0].clone();
        if is_reached(&report) {
            return report;
        }
        assert!(begun.elapsed() < Duration::from_secs(120), "{report}");
        pause(begun);
    }
}

pub(crate) fn archived(system: &System, lsn: u64) {
    archive(system, |it| {
        it["archived_lsn"].as_u64() >= Some(lsn) && it["trouble"].is_null()
    });
}

/// Returns the pack of the first backup in `./archive` that has this text.
pub(crate) fn pack_with(system: &System, text: &str) -> std::path::PathBuf {
    let packs = std::fs::read_dir(system.path("archive/packs/00000001")).expect("listed");
    let mut packs = packs.map(|entry| entry.expect("read").path());
    let has_text = |bytes: Vec<u8>| bytes.windows(text.len()).any(|it| it == text.as_bytes());
    let pack = packs.find(|path| has_text(std::fs::read(path).expect("read")));
    pack.expect("a pack")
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
fn a_cluster_that_was_set_back_adds_no_backup_to_its_archive() {
    let system = System::up();
    system.steps("touch /first");
    system.exchange_disks();
    system.steps("touch /lost; touch /too");
    let lost = system.json("backup create ./archive")["lsn"].as_u64();
    system.exchange_disks();
    // Its log is shorter at first, and then has other records.
    for _ in 0..2 {
        let said = system.refused(2, ["backup", "create", "./archive"]);
        assert!(said.contains("from a copy of its disks"), "{said}");
        while Some(lsn(&system.steps("touch /first"))) <= lost {}
    }
    system.steps("backup create ./other; touch /first; backup create ./other");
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
    let pinned = |system: &System| system.json_with_any_code("pin get archive/main");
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
        system.json_with_any_code("backup list ./archive")["items"]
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
fn a_failing_schedule_is_ended_and_a_damaged_backup_replaced_by_the_advice() {
    let system = System::up();
    ok(&system, "backup schedule ./archive");
    archive(&system, |it| it["verified_us"].is_u64());
    ok(&system, "dev down");
    std::fs::rename(system.path("archive"), system.path("away")).expect("moved");
    ok(&system, "dev up");
    ok(&system, "mkdir /demo");
    archive(&system, |it| it["trouble"].is_string());
    let status = system.json_with_any_code("status");
    let advice = problem(&status, "and fails").expect("a problem")["do"].as_str();
    let (_, command) = advice
        .and_then(|it| it.rsplit_once("dfsctl "))
        .expect("a command");
    ok(&system, &format!("{command} -y"));
    archive(&system, Value::is_null);

    std::fs::rename(system.path("away"), system.path("archive")).expect("moved");
    std::fs::write(system.path("archive/bases/00000001"), "other").expect("written");
    let damaged = system.run("backup verify ./archive".split(' '));
    assert_eq!(damaged.code, 13);
    assert!(damaged.stderr.contains("--keep 1"), "{}", damaged.stderr);
    let advice = "dfsctl --profile dev backup create";
    assert!(damaged.stderr.contains(advice), "{}", damaged.stderr);
    let (archive, elsewhere) = (system.path("archive"), System::new());
    let said = elsewhere.run(["backup", "verify", &archive.display().to_string()]);
    let id = system.json("dev up")["cluster_id"].clone();
    assert!(
        said.stderr.contains(id.as_str().expect("an id")),
        "{said:?}"
    );
    let made = system.json("backup create ./archive --full");
    ok(
        &system,
        &format!("backup verify ./archive --backup {}", made["backup"]),
    );
}

#[test]
fn a_backup_is_restored_as_a_path_and_as_a_cluster_without_its_source() {
    let system = System::up();
    system.refused(3, "backup list ./archive".split(' '));
    fill(&system);
    system.refused(4, "backup create ./demo".split(' '));
    ok(&system, "feed consumer create /demo backup-20261119");
    ok(&system, "backup create ./archive");
    let made = system.json("backup create ./archive");
    assert!(ok(&system, "backup prune ./archive --keep 1 -y").starts_with("deleted backup 1"));
    assert!(ok(&system, "backup verify ./archive").starts_with("verified 1 backup"));
    let digest = system.json(&format!("verify digest --at {}", made["lsn"]))["digest"].clone();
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
    // The pin of the backup itself is gone, and that of the user stays.
    let pins = system.json_with_any_code("pin list")["items"].clone();
    assert_eq!(pins.as_array().map(Vec::len), Some(1), "{pins}");
    ok(&system, "feed consumer delete backup-20261119 -y");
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

/// Flips a bit in each stored copy of the extents that have this text.
pub(crate) fn damage(dir: &std::path::Path, text: &str) {
    for entry in std::fs::read_dir(dir).expect("listed") {
        let path = entry.expect("read").path();
        if path.is_dir() {
            damage(&path, text);
        } else if path.to_string_lossy().contains("extents") {
            let mut bytes = std::fs::read(&path).expect("read");
            let mut windows = bytes.windows(text.len());
            if let Some(at) = windows.position(|it| it == text.as_bytes()) {
                bytes[at] ^= 4;
                std::fs::write(&path, bytes).expect("written");
            }
        }
    }
}

#[test]
fn a_pack_that_the_archive_has_lost_stops_a_prune_and_is_not_shared() {
    let system = System::up();
    system.write("file", "bytes".repeat(20_000));
    ok(&system, "put file /file");
    ok(&system, "backup create ./archive");
    for (number, is_deleted) in [(2, true), (4, false)] {
        ok(&system, "backup create ./archive --full");
        let packs = system.path(&format!("archive/packs/{number:08}"));
        for pack in std::fs::read_dir(packs).expect("listed") {
            let pack = pack.expect("read").path();
            std::fs::remove_file(&pack).expect("removed");
            if !is_deleted {
                std::fs::write(&pack, "short").expect("written");
            }
        }
        for flag in ["--dry-run", "-y", "--quiet"] {
            let said = system.refused(8, ["backup", "prune", "./archive", "--keep", "1", flag]);
            assert!(said.contains("first: dfsctl backup create"), "{said}");
        }
        ok(&system, "backup create ./archive");
        ok(&system, "backup prune ./archive --keep 1 -y");
        ok(&system, "backup verify ./archive");
    }

    // A schedule makes the new backup itself, although nothing has changed.
    ok(&system, "backup create ./archive --full");
    std::fs::remove_dir_all(system.path("archive/packs/00000006")).expect("removed");
    ok(
        &system,
        "backup schedule ./archive --keep 1 --verify-every 0s",
    );
    let report = archive(&system, |it| {
        let is_pruned = system.path("archive/pruned/00000006").exists();
        is_pruned && it["backup"].as_u64() > Some(6) && it["trouble"].is_null()
    });
    assert_eq!(report["backup"], 7);
    ok(&system, "backup verify ./archive --backup 7");
}

#[test]
fn a_schedule_deletes_no_backup_in_safe_mode() {
    let system = System::up();
    system.steps("backup create ./archive; touch /new; backup create ./archive; safemode enter");
    system.steps("backup schedule ./archive --keep 1 --verify-every 0s");
    // The schedule stores this after each prune.
    let begun = Instant::now();
    while system.json("pin get archive/main")["first_lsn"].as_u64() <= Some(0) {
        assert!(begun.elapsed() < Duration::from_secs(120), "no prune");
        pause(begun);
    }
    system.steps("backup verify ./archive --backup 1");
    system.steps("safemode leave");
    archive(&system, |_| system.path("archive/pruned/00000001").exists());
}

#[test]
fn the_last_copy_in_an_older_backup_is_saved_before_a_prune() {
    let system = System::up();
    system.write("file", "saved".repeat(20_000));
    ok(&system, "put file /file");
    ok(&system, "backup create ./archive");
    ok(&system, "backup create ./archive --full");
    std::fs::remove_dir_all(system.path("archive/packs/00000002")).expect("removed");
    ok(&system, "dev down");
    damage(&system.path("dev"), "savedsaved");
    ok(&system, "dev up --port 0");
    ok(&system, "backup create ./archive");
    ok(&system, "backup prune ./archive --keep 1 -y");
    ok(&system, "backup restore ./archive --path / --to /back");
    assert!(ok(&system, "cat /back/file") == "saved".repeat(20_000));
}

#[test]
fn a_lost_extent_stops_no_backup_and_its_file_is_given_up_only_on_request() {
    let system = System::up();
    system.write("saved", "saved".repeat(20_000));
    system.write("gone", "vanish".repeat(20_000));
    ok(&system, "put saved /saved");
    ok(&system, "backup create ./archive");
    ok(&system, "put gone /gone");
    ok(&system, "dev down");
    damage(&system.path("dev"), "savedsaved");
    damage(&system.path("dev"), "vanishvanish");
    ok(&system, "dev up --port 0");

    // The backup before it has the last intact copy of /saved.
    let made = system.run("backup create ./archive --full".split(' '));
    assert_eq!(made.code, 9, "{}", made.stderr);
    assert!(made.stderr.contains("lacks 1 extent"), "{}", made.stderr);
    ok(&system, "backup prune ./archive --keep 1 -y");
    let verified = system.json_with_any_code("backup verify ./archive");
    assert_eq!(verified["lost_files"], serde_json::json!(["/gone"]));
    assert_eq!(verified["damage"], serde_json::json!([]));

    for to in ["--to-dir ./restored", "--path / --to /back"] {
        let restore = format!("backup restore ./archive {to}");
        let refused = system.run(restore.split(' '));
        assert_eq!(refused.code, 8, "{}", refused.stderr);
        assert!(refused.stderr.contains("/gone") && refused.stderr.contains("--give-up-lost"));
        let ended = system.run(restore.split(' ').chain(["--give-up-lost"]));
        assert_eq!(ended.code, 9, "{}", ended.stderr);
        let restored = String::from_utf8_lossy(&ended.stdout);
        assert!(restored.starts_with("lost: /gone\nrestored"), "{restored}");
    }
    assert_eq!(ok(&system, "cat /back/saved"), "saved".repeat(20_000));
    system.refused(3, "stat /back/gone".split(' '));

    system.steps("snapshot create / s; rm /gone");
    system.run("backup create ./archive".split(' '));
    let restore = "backup restore ./archive --to-dir ./again --give-up-lost";
    for (line, code) in [("backup verify ./archive", 13), (restore, 9)] {
        let ended = system.run(line.split(' '));
        assert!(
            ended.code == code && ended.stdout.starts_with(b"lost: /gone@snap/s\n"),
            "{ended:?}"
        );
        assert!(
            line == restore || ended.stderr.contains("backup 2 lacks bytes"),
            "{ended:?}"
        );
    }
}

#[test]
fn a_snapshot_is_restored_by_its_name_also_if_it_is_deleted_or_older_than_the_archive() {
    let system = System::up();
    let snapshot = |name: &str| {
        system.write("a", name);
        ok(&system, "put --skip never a /a");
        ok(&system, &format!("snapshot create / {name}"));
    };
    system.steps("branch create old; mkdir old:/only");
    snapshot("early");
    system.steps("rm /a; rm -r old:/only; branch create new");
    ok(&system, "backup schedule ./archive");
    archive(&system, |it| it["backup"] == 1);
    snapshot("brief");
    ok(&system, "snapshot delete brief -y");
    archived(&system, lsn(&ok(&system, "rm -y /a")));

    for name in ["early", "brief"] {
        let restore = format!("backup restore ./archive --at snap/{name} --path /a --to /{name}");
        ok(&system, &restore);
        assert_eq!(ok(&system, &format!("cat /{name}")), name);
    }
    let restore =
        |path| format!("backup restore ./archive --at snap/early --path {path} --to /back");
    system.refused(3, restore("new:/").split(' '));
    system.steps(&format!("{}; test -d /back", restore("old:/only")));
    assert!(ok(&system, "replay ./archive --at snap/brief").contains("digest"));
    system.refused(12, "replay ./archive --at snap/early".split(' '));
    system.refused(3, "replay ./archive --at snap/never".split(' '));
    let late = system.refused(2, "replay ./archive --at 2200-01-01".split(' '));
    assert!(late.contains("omit --at"), "{late}");
}

#[test]
fn a_restored_branch_cannot_be_used_until_it_is_whole() {
    let system = System::up();
    fill(&system);
    ok(&system, "backup create ./archive");
    ok(&system, "rm -y /demo/large");
    ok(&system, "mkdir /later");
    ok(&system, "xattr set / user.later=yes");

    // The restore stops at the damaged file.
    let pack = pack_with(&system, "largelarge");
    std::fs::rename(&pack, system.path("away")).expect("moved");
    let failed = system.run("backup restore ./archive --path /demo --to /part".split(' '));
    let left = "The unfinished tree stays in /.dfs-restoring-";
    assert!(
        failed.code == 8 && failed.stderr.contains(left),
        "{failed:?}"
    );
    let restore = "backup restore ./archive --branch before";
    assert_eq!(system.run(restore.split(' ')).code, 8);
    assert!(ok(&system, "branch list").contains("before (restoring)"));
    system.refused(11, "ls before:/".split(' '));
    system.refused(11, "branch merge before".split(' '));

    std::fs::rename(system.path("away"), &pack).expect("moved");
    ok(&system, restore);
    assert_eq!(
        ok(&system, "cat before:/demo/large"),
        "large".repeat(30_000)
    );
    system.refused(3, "stat before:/later".split(' '));
    assert!(!ok(&system, "xattr list before:/").contains("later"));
    system.refused(3, "stat /demo/large".split(' '));
    assert_eq!(system.run(restore.split(' ')).code, 4);
}

#[test]
fn branches_are_archived_with_their_own_and_their_inherited_files() {
    let system = System::up();
    let put = |word: &str, to: &str| {
        system.write(word, word.repeat(20_000));
        lsn(&ok(&system, &format!("put {word} {to}")))
    };
    put("inherited", "/inherited");
    ok(&system, "branch create trial");
    ok(&system, "rm -y /inherited");
    put("based", "trial:/based");
    ok(&system, "backup schedule ./archive");
    archive(&system, |it| it["backup"] == 1);
    archived(&system, put("logged", "trial:/logged"));
    ok(&system, "backup verify ./archive");
    ok(
        &system,
        "backup restore ./archive --path trial:/ --to trial:/back",
    );
    assert_eq!(
        ok(&system, "cat trial:/back/logged"),
        "logged".repeat(20_000)
    );
    ok(&system, "dev down");
    std::fs::remove_dir_all(system.path("dev")).expect("removed");

    ok(&system, "backup restore ./archive --to-dir ./dev");
    ok(&system, "dev up --port 0");
    for word in ["inherited", "based", "logged"] {
        assert_eq!(
            ok(&system, &format!("cat trial:/{word}")),
            word.repeat(20_000)
        );
    }
}

#[test]
fn a_key_that_has_left_its_file_is_reported_and_the_advice_starts_an_encrypted_copy() {
    let system = System::up();
    for file in ["first.key", "second.key"] {
        ok(&system, &format!("encrypt new-key --to {file}"));
    }
    let copy = |from| std::fs::copy(system.path(from), system.path("used.key")).expect("copied");
    copy("first.key");
    ok(
        &system,
        "backup schedule ./archive --key-file used.key --verify-every 1s",
    );
    archive(&system, |it| it["verified_us"].is_u64());
    copy("second.key");
    archive(&system, |it| {
        it["trouble"].as_str().is_some_and(|it| it.contains("key"))
    });

    system.steps("profile add again 127.0.0.1:1; profile use again");
    let said = system.run(["--profile", "dev", "status"]).stderr;
    assert!(said.contains("add --profile dev"), "{said}");
    system.steps("profile use dev");
    for (line, advice) in [
        ("backup schedule ./other --dry-run", "used.key"),
        (
            "backup restore ./archive --key-file first.key --to-dir plain --dry-run",
            "--to-key-file",
        ),
    ] {
        let ended = system.run(line.split(' '));
        assert!(
            ended.code == 0 && ended.stderr.contains(advice),
            "{ended:?}"
        );
    }

    ok(&system, "dev down");
    std::fs::remove_dir_all(system.path("dev")).expect("lost");
    let restore =
        "backup restore ./archive --key-file first.key --to-dir dev --to-key-file second.key";
    let said = system.run(restore.split(' ')).stderr;
    let start = said
        .lines()
        .find_map(|it| it.strip_prefix("start it: dfsctl "));
    ok(&system, &format!("{} --port 0", start.expect(&said)));
}

#[test]
fn a_restored_path_fits_its_cluster_and_is_as_private_as_before() {
    let (large, small) = (System::new(), System::up());
    large.write("f", "f".repeat(100_000));
    large.steps("dev up --port 0 --units 5; mkdir -p /home/alice/d; chmod 750 /home/alice; chown 4242:4243 /home/alice");
    large.steps("ec set /home/alice/d rs-3-2; put f /home/alice/d/f; backup create ./archive");
    let restore = format!("backup restore {}", large.path("archive").display());
    let restored = small.run(format!("{restore} --path /home/alice/d").split(' '));
    assert!(
        restored.code == 0 && restored.stderr.contains("too few log units for rs-3-2"),
        "{}",
        restored.stderr
    );
    assert_eq!(
        small.steps("getfacl /home/alice"),
        large.steps("getfacl /home/alice")
    );
    large.steps("ec set /home rs-2-1; mkdir /home/bob; put f /home/bob/f; backup create ./archive");
    large.steps(&format!("mv /home /old; {restore} --path /home/bob"));
    assert!(large.steps("ec get /home/bob/f").contains("rs-2-1"));

    small.steps(&format!(
        "retention set / --history off; {restore} --branch x"
    ));
    let is_off = |at: &str| small.ok(["retention", "get", at]).contains("off");
    assert!(is_off("/") && !is_off("x:/"));
}

#[test]
fn paths_that_a_rename_has_made_too_long_are_restored() {
    let system = System::up();
    let chain = vec!["n".repeat(250); 9].join("/");
    let deep = format!("/e/{chain}");
    system.write("far", "far".repeat(30_000));
    system.steps(&format!(
        "mkdir -p /d/{chain} {deep}; put far {deep}/far; ln {deep}/far {deep}/hard; ln -s far {deep}/soft; \
         chmod 750 {deep}; mv /e /d/{chain}/e; backup create ./archive"
    ));
    for (flags, tree, top) in [
        ("--path /d --to /back", "", "back"),
        ("--branch b", "b:", "d"),
    ] {
        system.steps(&format!(
            "backup restore ./archive {flags}; mv {tree}/{top}/{chain}/e {tree}/e"
        ));
        assert!(ok(&system, &format!("cat {tree}{deep}/soft")) == "far".repeat(30_000));
        assert_eq!(system.json(&format!("stat {tree}{deep}/hard"))["links"], 2);
        assert_eq!(system.json(&format!("stat {tree}{deep}"))["mode"], 0o750);
    }
}

#[test]
fn a_schedule_with_omitted_options_ends_no_protection_silently() {
    let system = System::up();
    system.steps("backup schedule ./a; backup schedule ./b --name far --keep 30");
    for (flags, keep) in [
        ("--name far", 30),
        ("--dry-run", 30),
        ("--name far --keep 2", 2),
    ] {
        assert_eq!(
            system.json(&format!("backup schedule ./b {flags}"))["keep"],
            keep
        );
    }
    for (to, told) in [("./b", "--name far"), ("./c", "ends the backups")] {
        let said = system.run(["backup", "schedule", to, "--dry-run"]).stderr;
        assert!(said.contains(told), "{said}");
    }
}

#[test]
fn a_restored_system_reports_its_archive_once_and_warns_of_no_setting() {
    let system = System::new();
    system.start("--materializers 2 --retention 3600");
    archived(
        &system,
        lsn(&system.steps("backup schedule ./archive; mkdir /x")),
    );
    system.steps("dev down");
    std::fs::remove_dir_all(system.path("dev")).expect("removed");
    system.steps("backup restore ./archive --to-dir ./dev");
    // The second start uses the numbers that the first one has noted.
    for _ in 0..2 {
        system.start("");
        archive(&system, |it| it["trouble"].is_string());
        let status = system.json_with_any_code("status");
        let all = status["problems"].as_array().expect("a list").iter();
        let named = Vec::from_iter(
            all.map(Value::to_string)
                .filter(|it| it.contains("archive/main")),
        );
        assert!(
            named.len() == 1 && named[0].contains("its schedule fails"),
            "{named:?}"
        );
        system.steps("dev down");
        let log = std::fs::read_to_string(system.path("dev/dev.log")).expect("read");
        assert!(!log.contains("is ignored"), "{log}");
    }
}

#[test]
fn a_restored_system_says_how_to_change_its_retention() {
    let system = System::up();
    let last = lsn(&system.steps("backup schedule ./archive; mkdir /x"));
    archived(&system, last);
    system.steps("dev down");
    std::fs::remove_dir_all(system.path("dev")).expect("removed");
    system.steps("backup restore ./archive --to-dir ./dev");
    for seconds in ["60", "120"] {
        let up = format!("dev up --profile restored --port 0 --retention {seconds}");
        let up = system.run(up.split(' '));
        let advice = format!("--profile restored config set retention_seconds {seconds}");
        assert!(up.code == 0 && up.stderr.contains(&advice), "{up:?}");
        until("had a history of a second", || {
            (system.run(["--profile", "restored", "ls", "/x@-1s"]).code == 0).then_some(())
        });
        let shorten = "--profile restored config set retention_seconds 1";
        let question = system.refused(2, shorten.split(' '));
        assert!(question.contains("of the profile restored"), "{question}");
        system.steps("dev down");
        let log = std::fs::read_to_string(system.path("dev/dev.log")).expect("read");
        assert!(!log.contains("is ignored"), "{log}");
    }
}
