//! Checks the directory that a rewind has written.
use super::{address, follows, ok, pair, put};
use crate::system::System;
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
        let parse = |it| serde_json::from_str::<serde_json::Value>(it).expect("JSON");
        lines.lines().map(parse).find(|it| it["path"] == path)
    };
    let [first, link, own] = ["/first", "/link", "/own"].map(|it| entry(it).expect(it));
    assert_eq!(first["xattrs"][0]["value"], "kept");
    assert_eq!(first["acl"]["access"][1]["id"], 1234);
    assert_eq!([&link["target"], &own["branch"]], ["late", "trial"]);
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
