//! Lists the versions of a path, and reads each of them by its address.
use crate::system::System;
use serde_json::Value;

fn versions(system: &System, words: &[&str]) -> Vec<Value> {
    let printed = system.ok(["history", "-o", "jsonl"].iter().chain(words));
    let parse = |line: &str| serde_json::from_str::<Value>(line).expect("JSON");
    printed.lines().map(parse).collect()
}

#[test]
fn every_listed_version_is_read_by_its_address() {
    let system = System::up();
    let put = |bytes: &str, to: &str| {
        let local = system.write("local", bytes);
        system.ok(["put", local.to_str().expect("text"), to]);
    };
    system.ok(["mkdir", "/demo"]);
    put("one", "/draft");
    put("second", "/draft");
    system.ok(["mv", "/draft", "/demo/a.txt"]);
    system.ok(["chmod", "751", "/demo/a.txt"]);
    system.ok(["rm", "-r", "-y", "/demo"]);
    system.ok(["mkdir", "/demo"]);
    put("another file", "/demo/a.txt");

    let expected = [
        ("created", Some("another file")),
        ("removed", None),
        ("attributes", Some("second")),
        ("moved-here", Some("second")),
        ("written", Some("second")),
        ("created", Some("one")),
    ];
    let all = versions(&system, &["/demo/a.txt"]);
    assert_eq!(all.len(), expected.len(), "{all:?}");
    for (version, (change, bytes)) in all.iter().zip(expected) {
        assert_eq!(version["change"], change, "{version}");
        assert!(version["by"].is_string(), "{version}");
        assert_eq!(version["size"].as_u64(), bytes.map(|it| it.len() as u64));
        let read = version["address"].as_str().map(|it| system.ok(["cat", it]));
        assert_eq!(read.as_deref(), bytes, "{version}");
    }
    assert_eq!(all[3]["other_path"], "/draft");

    assert_eq!(versions(&system, &["/demo/a.txt", "--limit", "3"]).len(), 3);
    let table = system.ok(["history", "/demo/a.txt"]);
    assert_eq!(table.lines().count(), 1 + expected.len(), "{table}");
    system.refused(3, ["history", "/never"]);
}
