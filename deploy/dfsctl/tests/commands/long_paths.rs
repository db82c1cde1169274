//! Tests commands on a tree in which a rename has made paths that are too long for an address.
use crate::system::System;

#[test]
fn such_a_tree_can_be_searched_measured_and_removed() {
    let system = System::up();
    let chain = vec!["n".repeat(250); 9].join("/");
    let (join, deep) = (format!("mv /e /d/{chain}/e"), format!("/d/{chain}/e"));
    let bytes = "deep".repeat(5000);
    system.write("f", &bytes);
    system.steps(&format!("mkdir -p /d/{chain}; put f /e/{chain}/f"));
    let checksum =
        |path: &str| system.json(&format!("checksum {path}"))["items"][0]["crc32c"].clone();
    let before = checksum("/e");
    system.steps(&join);

    assert_eq!(checksum(&deep), before);
    let found = system.steps("find /d --min-depth 20 -o name");
    assert_eq!(found, format!("{deep}/{chain}/f\n"));
    let groups = system.steps("group list -o name");
    let stored = format!(
        "find /d --stored-in {} -o name",
        Vec::from_iter(groups.lines()).join(",")
    );
    assert_eq!(system.steps(&stored), found);
    let usage = &system.json("du -s /d")["items"][0];
    assert_eq!([&usage["directories"], &usage["bytes"]], [20, 20_000]);
    assert_eq!(
        system.ok("hdfs dfs -du -s /d".split(' ')),
        "20000  20000  /d\n"
    );

    let said = system.refused(2, ["cat", found.trim()]);
    assert!(said.contains("move a directory above it"), "{said}");
    let read = system.steps(&format!("mv {deep} /e; cat /e/{chain}/f"));
    assert!(read == bytes);
    system.steps(&format!("{join}; rm -r /d --dry-run; rm -r /d"));
}
