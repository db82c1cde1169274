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

    // A removal has no address, so it is not printed and does not count.
    let names = system.ok(["history", "/demo/a.txt", "--limit", "2", "-o", "name"]);
    let read: Vec<String> = names.lines().map(|it| system.ok(["cat", it])).collect();
    assert_eq!(read, ["another file", "second"]);

    assert_a_name_that_is_not_followed_is_reported(&system);
}

/// A materializer follows 64 names, and the path of the request is one of them.
fn assert_a_name_that_is_not_followed_is_reported(system: &System) {
    let names: Vec<String> = (0..64).map(|number| format!("/f{number}")).collect();
    system.ok(["touch"]
        .into_iter()
        .chain(names.iter().map(String::as_str)));
    for name in &names {
        system.ok(["mv", name.as_str(), "/last"]);
    }
    let said = system.run(["history", "/last"]).stderr;
    let (_, advised) = said.split_once("run dfsctl history ").expect(&said);
    let earlier = versions(system, &[advised.trim()]);
    assert_eq!(earlier[0]["path"], "/f0");
}
