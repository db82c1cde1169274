//! Checks the directory that a rewind has written.
use super::{address, follows, ok, pair, put};
use crate::s3::wire::Client;
use crate::system::System;
use serde_json::{Value, json};
use std::os::unix::fs::MetadataExt;

/// `west` has diverged as in [`super::roles_are_exchanged_and_a_former_source_is_rewound`].
pub(super) fn assert_complete(west: &System) {
    let exported = |name: &str| std::fs::read_to_string(west.path("diverged").join(name));
    assert!(exported("files/late").expect("exported") == "late".repeat(50_000));
    assert!(
        exported("changes.jsonl")
            .expect("exported")
            .contains("/late")
    );
    assert!(exported("files/third").is_err());
    let sparse = std::fs::metadata(west.path("diverged/files/sparse")).expect("exported");
    assert!(
        sparse.len() == 1 << 30 && sparse.blocks() < 100,
        "{sparse:?}"
    );
    for (name, is_exported) in [("own", true), ("gone", true), ("late", false)] {
        let found = exported(&format!("branches/trial/{name}"));
        assert_eq!(found.is_ok(), is_exported, "{name}");
    }
    let lines = exported("entries.jsonl").expect("exported");
    let entry = |path: &str| {
        let parse = |it| serde_json::from_str::<Value>(it).expect("JSON");
        lines.lines().map(parse).find(|it| it["path"] == path)
    };
    let [first, link, own] = ["/first", "/link", "/own"].map(|it| entry(it).expect(it));
    assert_eq!(first["xattrs"][0]["value"], "kept");
    assert_eq!(first["acl"]["access"][1]["id"], 1234);
    assert_eq!([&link["target"], &own["branch"]], ["late", "trial"]);
    assert_eq!(first["object"], Value::Null);
    assert_eq!(entry("/third"), None);
}

#[test]
fn a_rewind_names_its_streams_and_exports_the_changes_that_are_left() {
    let ((east, west), north) = (pair(), System::up());
    west.steps("repl promote west --force");
    east.steps("mkdir /early; pin delete mirror/west; gc run --keep 0s; rm /first");
    east.steps(&format!("profile add north {}", address(&north)));
    north.steps("mkdir /s /again");
    east.steps("repl create stream s /early north:/s --paused --two-way");
    // The promoted cluster has taken this stream over, so its other end must stay.
    let create = "mkdir /again; repl create stream again /again north:/again --paused";
    east.steps(create);
    north.steps("pin delete stream/again");
    west.steps(&format!("profile add north {}; {create}", address(&north)));
    let rewind = format!("repl rewind east --peer {} --export out -y", address(&west));
    let ended = east.run(rewind.split(' '));
    assert_eq!(ended.code, 9, "{ended:?}");
    let changes = std::fs::read_to_string(east.path("out/changes.jsonl")).expect("exported");
    assert!(
        changes.contains("/first") && !changes.contains("/early"),
        "{changes}"
    );

    for line in ended.stderr.lines() {
        if let Some((_, advice)) = line.split_once("all files stay: dfsctl ") {
            north.steps(advice);
        }
    }
    let left = ok(&north, "repl list -o name");
    assert!(
        left.lines().count() == 1 && left.contains("again"),
        "{left}"
    );
    follows(&east, put(&west, "second"));
}

#[test]
fn a_rewind_warns_of_locked_objects_and_exports_their_locks() {
    let ((east, s3), west) = (Client::up(), System::up());
    let enabled = [("x-amz-bucket-object-lock-enabled", "true")];
    assert_eq!(s3.with("PUT /vault", &enabled, "").status, 200);
    west.steps(&format!(
        "repl create mirror west --peer {}",
        address(&east)
    ));
    follows(&west, put(&east, "first"));
    west.steps("repl promote west --force");
    let until = "2999-01-01T00:00:00Z";
    let headers = [
        ("x-amz-object-lock-mode", "COMPLIANCE"),
        ("x-amz-object-lock-retain-until-date", until),
        ("x-amz-meta-from", "camera"),
        ("x-amz-tagging", "year=2020"),
    ];
    let locked = s3.with("PUT /vault/k", &headers, "late");
    s3.ok("PUT /vault/k", "later");

    let rewind = format!("repl rewind east --peer {} --export out -y", address(&west));
    let ended = east.run(rewind.split(' '));
    assert!(
        ended.code == 0 && ended.stderr.contains("of 1 locked object"),
        "{ended:?}"
    );
    let lines = std::fs::read_to_string(east.path("out/entries.jsonl")).expect("exported");
    let id = locked.header("x-amz-version-id");
    let mut entries = lines.lines().flat_map(serde_json::from_str::<Value>);
    let entry = entries
        .find(|it| it["object"]["version_id"] == id)
        .expect(&lines);
    let (object, retention) = (
        &entry["object"],
        json!({"mode": "compliance", "until": until}),
    );
    assert_eq!(
        [&object["retention"], &entry["xattrs"]],
        [&retention, &json!([])]
    );
    assert_eq!(object["hidden_key"], "k");
    assert_eq!(
        [&object["metadata"]["from"], &object["tags"]["year"]],
        ["camera", "2020"]
    );
}
