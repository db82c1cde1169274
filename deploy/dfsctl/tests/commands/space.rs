//! Tests that the space of deleted files is returned to the disk, and that existing files keep all bytes.
use crate::host::{Host, live_units};
use crate::system::{System, pause, until};
use serde_json::Value;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};

const MIB: usize = 1 << 20;
/// The time for freeing space. Sessions end together after ten seconds, and units are compared once a minute.
const WITHIN: Duration = Duration::from_secs(180);

/// Returns the disk space of the extent files.
pub(crate) fn used(dir: &Path) -> u64 {
    let entries = std::fs::read_dir(dir).expect("a directory");
    let used = entries.map(|entry| {
        let entry = entry.expect("an entry");
        // A file may be removed between the two calls.
        let Ok(metadata) = entry.metadata() else {
            return 0;
        };
        let is_of_extents = entry.file_name().to_string_lossy().starts_with("extents-");
        match metadata.is_dir() {
            true => used(&entry.path()),
            false if is_of_extents => metadata.blocks() * 512,
            false => 0,
        }
    });
    used.sum()
}

fn noise(seed: u64, len: usize) -> Vec<u8> {
    let word = |at: u64| {
        (seed << 32 | at)
            .wrapping_mul(0x9E37_79B9_7F4A_7C15)
            .to_be_bytes()
    };
    (0..len as u64 / 8).flat_map(word).collect()
}

#[test]
fn deleted_files_give_their_space_back() {
    let system = System::up();
    let (gone, kept) = (noise(1, 40 * MIB), noise(2, 10 * MIB));
    system.write("gone", &gone);
    system.write("kept", &kept);
    system.ok(["put", "gone", "/gone"]);
    system.ok(["put", "kept", "/kept"]);
    let stat = system.ok(["stat", "/gone", "-o", "json"]);
    let stat: Value = serde_json::from_str(&stat).expect("JSON");
    let past = format!("/gone@{}", stat["lsn"]);
    system.ok(["rm", "/gone"]);
    assert!(used(&system.path("dev")) >= 50 * MIB as u64);
    assert_eq!(system.run(["cat", &past]).stdout, gone, "the past is kept");

    let json = |words: [&str; 4]| serde_json::from_str::<Value>(&system.ok(words)).expect("JSON");
    let du = &json(["du", "--contents", "-o", "json"])["items"][0];
    let df = &json(["df", "--contents", "-o", "json"])["items"];
    let expected = [
        ("live_bytes", 10 * MIB),
        ("redundancy_bytes", 0),
        ("history_bytes", 40 * MIB),
    ];
    for (row, (field, bytes)) in expected.into_iter().enumerate() {
        assert_eq!(du[field], bytes, "{du:#}");
        assert_eq!(df[row]["bytes"], bytes, "{df:#}");
    }
    assert_eq!(system.run(["du", "--contents", &past]).code, 2);

    let garbage = |keep| {
        let sums = system.ok(["gc", "run", "--keep", keep, "--dry-run", "-o", "json"]);
        serde_json::from_str::<Value>(&sums).expect("JSON")
    };
    assert_eq!(garbage("1h")["garbage"]["bytes"], 0, "it is younger");
    let begun = Instant::now();
    while garbage("1s")["garbage"]["bytes"] != 40 * MIB {
        assert!(begun.elapsed() < WITHIN, "it is more than a second old");
        pause(begun);
    }
    let sums = garbage("0s");
    assert_eq!(sums["garbage"]["bytes"], 40 * MIB, "{sums:#}");
    assert_eq!(sums["live"]["bytes"], 10 * MIB, "{sums:#}");
    assert_eq!(system.run(["cat", &past]).stdout, gone, "nothing was done");

    system.ok(["gc", "run", "--keep", "0s", "-y"]);
    assert_ne!(system.run(["cat", &past]).code, 0, "it was given up");
    let most = 10 * MIB as u64 * 101 / 100;
    let begun = Instant::now();
    while used(&system.path("dev")) > most {
        let sums = system.ok(["gc", "run", "--dry-run"]);
        assert!(begun.elapsed() < WITHIN, "the disk is still full: {sums}");
        pause(begun);
    }
    assert_eq!(system.run(["cat", "/kept"]).stdout, kept);
    system.ok(["dev", "down"]);
    system.ok(["dev", "up", "--port", "0"]);
    assert_eq!(system.run(["cat", "/kept"]).stdout, kept);
}

#[test]
fn the_note_about_removed_directories_leads_to_free_space() {
    let system = System::up();
    system.write("tree/f", noise(3, MIB));
    system.steps("put tree /tree; rm -r /tree");
    let is_noted = || {
        let said = system.run("gc run --keep 0s -y".split(' ')).stderr;
        said.contains("repeat this command")
    };
    assert!(is_noted());
    until("is the note gone", || (!is_noted()).then_some(()));
    let sums = system.json("gc run");
    for kept in ["live", "history", "below_removed_directories"] {
        assert_eq!(sums[kept]["bytes"], 0, "{sums:#}");
    }
}

/// The primary asks the units for their disks only every ten seconds.
#[test]
fn balance_waits_for_the_disk_of_a_new_unit() {
    let mut host = Host::new();
    host.units(&["one", "two", "three"]);
    host.until("three units", |status| {
        status["health"] == "healthy" && live_units(status) == 3
    });
    let balanced = |host: &Host| -> Vec<Value> {
        let text = host.system.ok(["balance", "--wait", "-o", "json"]);
        let balance: Value = serde_json::from_str(&text).expect("JSON");
        let disks = balance["disks"].as_array().into_iter().flatten();
        let units = disks.flat_map(|disk| disk["units"].as_array().into_iter().flatten());
        units.cloned().collect()
    };
    assert_eq!(balanced(&host).len(), 3);
    host.units(&["four"]);
    host.until("four units", |status| live_units(status) == 4);
    assert_eq!(balanced(&host).len(), 4);
}
