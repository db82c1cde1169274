//! Changes records in the files of log units. `log verify`, `log prove` and the check of a proof must notice it, also if all
//! checksums are valid.
use crate::host::{Host, live_units};
use crate::system::System;
use dfs_env::hex;
use serde_json::{Value, json};
use std::fs::File;
use std::io::Read;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

const CONTENT: &str = "pay 100 to ada";
/// The polynomial of CRC-32/ISCSI. Adding it to any bytes changes no checksum that covers them, so afterwards the checksums
/// of the content, the frame, the entry and the batch are what a forger would compute, and so is the chain of the lane.
const KEEPS_CHECKSUMS: [u8; 5] = [0xf1, 0x76, 0xec, 0x05, 0x01];

fn changed(mask: &[u8]) -> Vec<u8> {
    let mut bytes = CONTENT.as_bytes().to_vec();
    for (byte, mask) in bytes.iter_mut().zip(mask) {
        *byte ^= mask;
    }
    bytes
}

/// Stores a file with the content, and returns the LSN of its record.
fn put(system: &System) -> u64 {
    system.write("order.txt", CONTENT);
    system.ok(["put", "order.txt", "/order.txt"]);
    let records = system.ok(["log", "tail", "--from", "1", "-o", "jsonl"]);
    let line = records.lines().find(|line| line.contains("14 B inline"));
    let record: Value = serde_json::from_str(line.expect("its record")).expect("JSON");
    record["record_lsn"].as_u64().expect("an LSN")
}

/// Overwrites the content in the log of the unit in this directory. Returns the file and the offset.
fn overwrite(unit: &Path, bytes: &[u8]) -> Option<(PathBuf, u64)> {
    for entry in std::fs::read_dir(unit.join("log/stream")).expect("listed") {
        let path = entry.expect("read").path();
        let file = File::options().read(true).write(true).open(&path);
        let (file, mut front) = (file.expect("opened"), Vec::new());
        let read = (&file).take(256 << 10).read_to_end(&mut front);
        read.expect("read");
        let mut places = front.windows(CONTENT.len());
        if let Some(at) = places.position(|it| it == CONTENT.as_bytes()) {
            file.write_all_at(bytes, at as u64).expect("written");
            file.sync_data().expect("synced");
            return Some((path.canonicalize().expect("it exists"), at as u64));
        }
    }
    None
}

/// Runs `log verify`, which must end with this code. Returns its findings.
fn verify(system: &System, code: i32) -> Vec<Value> {
    let ended = system.run(["log", "verify", "--key", "cluster.key", "-o", "json"]);
    let printed = String::from_utf8_lossy(&ended.stdout);
    assert_eq!(ended.code, code, "{printed}{}", ended.stderr);
    let answer: Value = serde_json::from_str(&printed).expect("JSON");
    assert!(answer["signed_records"].as_u64() > Some(0), "{answer}");
    answer["findings"].as_array().expect("a list").clone()
}

fn assert_names(finding: &Value, problem: &str, file: &Path, lsn: u64) {
    assert_eq!(finding["problem"], problem, "{finding}");
    assert_eq!(finding["file"], json!(file), "{finding}");
    let number = |name: &str| finding[name].as_u64().expect("a number");
    let lsns = number("first_lsn")..=number("last_lsn");
    assert!(lsns.contains(&lsn), "{finding}");
    assert!(number("node_id") > 0 && number("lane") > 0, "{finding}");
}

#[test]
fn a_key_confirms_no_records_that_are_not_signed() {
    let system = System::up();
    system.write("cluster.key", system.ok(["log", "key"]));
    let lsn = put(&system);
    let line = format!("log verify --key cluster.key --from {lsn} --to {lsn}");
    let ended = system.run(line.split(' '));
    assert_eq!(ended.code, 9, "{}", ended.stderr);
    let advised = format!("log prove {lsn}");
    assert!(ended.stderr.contains(&advised), "{}", ended.stderr);
    system.ok(advised.split(' '));
    system.ok(line.split(' '));
}

#[test]
fn a_record_that_is_altered_with_valid_checksums_is_refused_everywhere() {
    let system = System::up();
    let lsn = put(&system);
    let prove = ["log".to_owned(), "prove".to_owned(), lsn.to_string()];
    let proof = system.ok(&prove);
    system.write("record.proof", &proof);
    system.write("cluster.key", system.ok(["log", "key"]));
    assert!(verify(&system, 0).is_empty());
    system.ok(["dev", "down"]);

    let check = |file| ["offline", "proof", "check", file, "--key", "cluster.key"];
    let shown = system.ok(check("record.proof"));
    assert!(shown.contains("order.txt"), "{shown}");
    let altered = changed(&KEEPS_CHECKSUMS);
    let forged = proof.replace(&hex::encode(CONTENT.as_bytes()), &hex::encode(&altered));
    system.write("forged.proof", forged);
    let said = system.refused(8, check("forged.proof"));
    assert!(said.contains("not the one that was signed"), "{said}");

    let (file, _) = overwrite(&system.path("dev/unit-1"), &altered).unwrap();
    system.ok(["dev", "up", "--port", "0"]);
    // The unit sees nothing wrong, and serves the record.
    system.ok(["log", "show", &lsn.to_string()]);
    let said = system.refused(8, &prove);
    assert!(
        said.contains("is not what checkpoint 1 has signed"),
        "{said}"
    );
    let findings = verify(&system, 8);
    assert_eq!(findings.len(), 1, "{findings:?}");
    assert_names(&findings[0], "altered", &file, lsn);
}

#[test]
fn a_damaged_copy_is_named_and_repaired_and_an_altered_one_is_named() {
    let mut host = Host::with_copies("\"sequencer\", \"materializer\"", 3);
    host.units(&["one", "two", "three"]);
    host.until("three units", |status| live_units(status) == 3);
    let system = &host.system;
    let lsn = put(system);
    system.ok(["log", "prove", &lsn.to_string()]);
    system.write("cluster.key", system.ok(["log", "key"]));
    assert!(verify(system, 0).is_empty());

    // The record may be in a stripe that was opened before the third unit came.
    let units = ["one", "two", "three"].map(|name| system.path(name).join("unit-1"));
    let mut units = units.iter();
    let flipped = changed(&[4]);
    let (file, at) = units.find_map(|unit| overwrite(unit, &flipped)).unwrap();
    let findings = verify(system, 8);
    assert_names(&findings[0], "damaged", &file, lsn);
    let number = |name: &str| findings[0][name].as_u64().unwrap();
    assert!((number("offset")..number("offset") + number("length")).contains(&at));
    let findings = verify(system, 0);
    assert_eq!(findings.len(), 1, "{findings:?}");
    assert_eq!(findings[0]["problem"], "known");

    let altered = changed(&KEEPS_CHECKSUMS);
    let (file, _) = units.find_map(|unit| overwrite(unit, &altered)).unwrap();
    let mut findings = verify(system, 8);
    findings.retain(|finding| finding["problem"] != "known");
    assert_eq!(findings.len(), 1, "{findings:?}");
    assert_names(&findings[0], "altered", &file, lsn);
}
