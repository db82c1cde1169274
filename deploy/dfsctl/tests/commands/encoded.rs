//! Tests erasure-coded files, with each unit in a separate process.
use crate::host::{Host, live_units};
use crate::space::used;
use crate::system::{System, pause};
use serde_json::Value;
use std::time::{Duration, Instant};

const UNITS: [&str; 9] = [
    "one", "two", "three", "four", "five", "six", "seven", "eight", "nine",
];

/// Returns random bytes, which do not repeat.
pub(crate) fn noise(length: usize) -> Vec<u8> {
    let mut state = 0x9e37_79b9_7f4a_7c15u64;
    // Without optimization, an iterator over single bytes takes several times as long.
    let mut bytes = Vec::with_capacity(length + 8);
    while bytes.len() < length {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        bytes.extend_from_slice(&state.to_le_bytes());
    }
    bytes.truncate(length);
    bytes
}

fn json(output: &str) -> Value {
    serde_json::from_str(output).expect("JSON")
}

#[test]
fn three_of_nine_units_may_be_lost() {
    let mut host = Host::new();
    host.units(&UNITS[..8]);
    host.until("eight units", |status| live_units(status) == 8);
    host.system.ok(["mkdir", "-p", "/archive/2026"]);
    let refused = host.system.refused(11, ["ec", "set", "/archive", "rs-6-3"]);
    assert!(
        refused.contains("no place for 9 shards (rs-6-3)"),
        "{refused}"
    );
    host.units(&UNITS[8..]);
    host.until("nine units", |status| live_units(status) == 9);
    host.system.ok(["ec", "set", "/archive", "rs-6-3"]);
    let output = host.system.ok(["ec", "get", "/archive/2026"]);
    assert_eq!(output, "rs-6-3  (set on /archive)\n");

    let files = [100, 20_000, 70_000, 1_000_003, 20 << 20].map(|length| {
        let name = format!("local/{length}");
        host.system.write(&name, noise(length));
        length
    });
    host.system.ok(["put", "local", "/archive/2026/all"]);
    let file = "/archive/2026/all/1000003";
    let output = host.system.ok(["ec", "get", "/archive", file]);
    assert_eq!(output, format!("/archive  rs-6-3\n{file}  rs-6-3\n"));
    host.system
        .ok(["put", "--ec", "rs-2-1", "local/1000003", "/other"]);
    assert_eq!(host.system.ok(["ec", "get", "/other"]), "rs-2-1\n");
    let shell = |words: &[&str]| {
        let words = [&["hdfs", "dfs"][..], words].concat();
        host.system.ok(words)
    };
    for words in [["-ls", "-e", file], ["-ls", "-e", "/archive"]] {
        let listed = shell(&words);
        assert!(listed.contains(" RS-6-3 "), "{listed}");
    }
    let count = shell(&["-count", "-e", "/archive"]);
    assert!(count.contains(" EC:RS-6-3 "), "{count}");
    assert_eq!(shell(&["-stat", "%r", file, "/other"]), "1\n1\n");
    let sizes = shell(&["-du", file]);
    let mut sizes = sizes.split_whitespace().map(str::parse::<u64>);
    let (size, space) = (sizes.next(), sizes.next());
    assert_eq!(size, Some(Ok(1_000_003)));
    let space = space.and_then(Result::ok).expect("a number");
    assert!((1_500_000..1_510_000).contains(&space), "{space}");
    let used = host.system.ok(["du", "--stored", "/archive", "-o", "json"]);
    let used = &json(&used)["items"][0];
    let (stored, bytes) = (&used["stored_bytes"], &used["bytes"]);
    let ratio = stored.as_f64().expect("a number") / bytes.as_f64().expect("a number");
    assert!((1.49..1.51).contains(&ratio), "{used}");

    for lost in [&UNITS[..3], &UNITS[3..6], &UNITS[6..]] {
        host.stop(lost);
        let back = format!("back-{}", lost[0]);
        host.system.ok(["get", "/archive/2026/all", &back]);
        for length in files {
            let read = std::fs::read(host.system.path(&format!("{back}/{length}")));
            assert!(
                read.expect("it is there") == noise(length),
                "{length} bytes without {lost:?}"
            );
        }
        host.units(lost);
        host.until("all are back", |status| live_units(status) == 9);
    }
}

#[test]
fn a_file_that_was_cut_within_an_extent_shows_no_checksum() {
    let system = System::up();
    system.write("file", noise(300_000));
    system.steps("put file /cut; truncate -s 290049 /cut");
    assert!(system.json("stat /cut")["crc32c"].is_null());
    assert!(system.ok(["ls", "-o", "wide", "/"]).contains(" - "));
}

#[test]
fn appended_bytes_are_stored_like_the_rest() {
    let system = System::new();
    system.ok(["dev", "up", "--port", "0", "--units", "3"]);
    system.write("file", noise(300_000));
    system.write("line", noise(100));
    system.ok(["mkdir", "/d"]);
    system.ok(["put", "file", "/d/file"]);
    system.ok(["put", "line", "/d/small"]);
    system.ok(["touch", "/d/empty"]);
    system.ok(["cp", "/d/file", "/d/copy"]);
    system.ok(["ec", "set", "/d", "replicated-1"]);
    for path in ["/d/file", "/d/copy"] {
        system.ok(["append", "line", path]);
        system.ok(["truncate", "-s", "400000", path]);
        system.ok(["append", "file", path]);
        assert_eq!(system.ok(["ec", "get", path]), "replicated-3\n");
    }
    // Without extents, there is nothing that the new bytes could be like.
    for path in ["/d/small", "/d/empty"] {
        system.ok(["append", "file", path]);
        assert_eq!(system.ok(["ec", "get", path]), "replicated-1\n");
    }
}

/// The old copies are listed and deleted within this time after a conversion. Lists are compared once a minute.
const DELETED_WITHIN: Duration = Duration::from_secs(180);

/// Reads the file, a range of it, and the file as it was before it grew.
fn is_there(host: &Host, before: &str, first: &[u8], second: &[u8]) {
    let whole = [first, second].concat();
    let read = |words: &[&str]| host.system.run(words).stdout;
    assert!(read(&["cat", "/d/file"]) == whole);
    assert!(read(&["tail", "-c", "1000", "/d/file"]) == whole[whole.len() - 1000..]);
    assert!(read(&["cat", before]) == first);
}

#[test]
fn existing_files_are_converted_and_back() {
    let mut host = Host::with_copies("\"sequencer\", \"materializer\"", 3);
    host.units(&UNITS[..4]);
    host.until("four units", |status| live_units(status) == 4);
    let (first, second) = (noise(20 << 20), noise(1_000_003));
    host.system.write("first", &first);
    host.system.write("second", &second);
    host.system.ok(["mkdir", "/d"]);
    host.system.ok(["put", "first", "/d/file"]);
    let stat = json(&host.system.ok(["stat", "/d/file", "-o", "json"]));
    let before = format!("/d/file@{}", stat["lsn"]);
    host.system.ok(["append", "second", "/d/file"]);
    assert_eq!(host.system.ok(["ec", "get", "/d/file"]), "replicated-3\n");

    host.system.ok(["setrep", "--wait", "rs-2-1", "/d"]);
    assert_eq!(host.system.ok(["ec", "get", "/d/file"]), "rs-2-1\n");
    let (begun, most) = (Instant::now(), (first.len() + second.len()) as u64 * 8 / 5);
    while used(&host.system.path("")) > most {
        assert!(
            begun.elapsed() < DELETED_WITHIN,
            "they stay: {}",
            host.status()
        );
        pause(begun);
    }
    is_there(&host, &before, &first, &second);

    let kept = host.system.ok(["hdfs", "dfs", "-setrep", "2", "/d/file"]);
    assert!(kept.contains("erasure coded"), "{kept}");
    host.system.ok(["setrep", "-w", "2", "/d/file"]);
    assert_eq!(host.system.ok(["ec", "get", "/d/file"]), "replicated-2\n");
    is_there(&host, &before, &first, &second);
    let set = ["hdfs", "dfs", "-setrep", "-w", "3", "/d"];
    let set = host.system.ok(set);
    assert_eq!(set, "Replication 3 set: /d\nWaiting for /d ... done\n");
    assert_eq!(host.system.ok(["ec", "get", "/d/file"]), "replicated-3\n");
}

#[test]
fn converting_a_copy_does_not_endanger_the_original() {
    let mut host = Host::with_copies("\"sequencer\", \"materializer\"", 3);
    host.units(&UNITS[..3]);
    host.until("three units", |status| live_units(status) == 3);
    host.system.write("file", noise(1_000_003));
    host.system.ok(["put", "file", "/important"]);
    host.system.ok(["cp", "/important", "/scratch"]);
    let ended = host.system.run(["setrep", "--wait", "1", "/scratch"]);
    let kept = "1 extent kept its redundancy";
    assert_eq!(ended.code, 0, "{}", ended.stderr);
    assert!(ended.stderr.contains(kept), "{}", ended.stderr);
    assert_eq!(
        host.system.ok(["ec", "get", "/important"]),
        "replicated-3\n"
    );

    let begun = json(&host.system.ok(["setrep", "1", "/scratch", "-o", "json"]));
    let job = begun["job"].as_str().expect("a name");
    let watched = host.system.ok(["job", "watch", job]);
    assert!(watched.contains(kept), "{watched}");
}
