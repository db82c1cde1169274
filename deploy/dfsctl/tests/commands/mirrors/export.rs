//! Checks the directory that a rewind has written.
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
