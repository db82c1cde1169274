//! Tests commands on a tree in which a rename has made paths that are too long for an address.
use crate::system::System;

#[test]
fn such_a_tree_can_be_searched_changed_copied_and_removed() {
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

    system.steps("put f /d/z");
    check_lists_and_changes(&system, found.trim());
    check_copies(&system, &deep, &chain);

    let said = system.refused(2, ["cat", found.trim()]);
    assert!(said.contains("move a directory above it"), "{said}");
    let read = system.steps(&format!("mv {deep} /e; cat /e/{chain}/f"));
    assert!(read == bytes);
    system.steps(&format!("{join}; rm -r /d --dry-run; rm -r /d"));
}

fn check_lists_and_changes(system: &System, file: &str) {
    system.steps("feed consumer create /d c --from-snapshot");
    for line in [
        "ls -R /d -o name",
        "tree /d -o name",
        "getfacl -R /d -o name",
        "hdfs dfs -ls -R /d",
        "hdfs dfs -find /d",
        "hdfs dfs -getfacl -R /d",
        "feed tail --consumer c -o jsonl",
    ] {
        let printed = system.ok(line.split(' '));
        assert!(printed.contains(file) && printed.contains("/d/z"), "{line}");
    }
    system.steps("chmod -R 750 /d; setfacl -R -m u:7777:r-x /d");
    system.ok("hdfs dfs -setfacl -R -m user:7778:r-x /d".split(' '));
    let acls = system.steps("getfacl -R /d");
    let (_, acl) = acls.split_once(file).expect("it is listed");
    let acl = acl.split("# file").next().unwrap_or_default();
    for entry in ["user::rwx", "user:7777:r-x", "user:7778:r-x"] {
        assert!(acl.contains(entry), "{acl}");
    }
}

fn check_copies(system: &System, deep: &str, chain: &str) {
    // Below a short target, the paths fit again.
    system.steps(&format!("cp {deep} /short; get {deep} short"));
    let bytes = system.steps(&format!("cat /short/{chain}/f"));
    let local = std::fs::read(system.path(&format!("short/{chain}/f")));
    assert!(bytes.len() == 20_000 && local.expect("it is there") == bytes.as_bytes());
    let first = format!("{deep}/{}", &chain[..8 * 251 - 1]);
    for (verb, target) in [("cp", "/c"), ("sync", "/s")] {
        let ended = system.run([verb, "/d", target]);
        assert_eq!(ended.code, 9, "{}", ended.stderr);
        assert_eq!(ended.stderr.matches("error: ").count(), 1, "{verb}");
        assert!(ended.stderr.contains(&first), "{}", ended.stderr);
        assert!(system.steps(&format!("cat {target}/z")) == bytes);
    }
    system.steps("mkdir /empty; sync /empty /d --dry-run; sync /empty /d");
    system.steps(&format!(
        "diff {deep} /short --checksum; diff {deep} short --checksum"
    ));
    system.steps(&format!(
        "sync {deep} /synced; sync {deep} synced --exclude x"
    ));
    system.steps("diff /short /synced; diff /synced synced");
    system.steps(&format!("rm -r /s/{chain}/e"));
    system.steps(&format!("mv /synced /s/{chain}/e"));
    system.steps("diff /d /s; sync /d /s");
    let moved = format!("/s/{chain}/e");
    system.steps(&format!(
        "mv {moved} /t; mkdir /t/{chain}/more; mv /t {moved}"
    ));
    let tried = system.run("sync /s /d --dry-run".split(' '));
    assert!(
        tried.code != 0 && tried.stderr.contains("1 entry would fail"),
        "{tried:?}"
    );
    system.steps("sync /d /s --delete; diff /d /s --attributes");
    assert_eq!(system.json("sync /empty /s --delete")["removed"], 21);

    // A file needs no address to be compared.
    let (name, upper) = ("f".repeat(250), &chain[..7 * 251 - 1]);
    for top in ["/a", "/b"] {
        system.steps(&format!("mkdir -p {top}/{chain}; put f /t/{upper}/{name}"));
        system.steps(&format!("mv /t {top}/{chain}/t"));
    }
    let found = system.steps("find /a --min-depth 18 -o name");
    assert!(found.len() > 4097, "{}", found.len());
    system.steps("diff /a /b; sync /a /b");
    system.write("g", "changed");
    let (at, changed) = (format!("/a/{chain}/t"), format!("/t/{upper}/{name}"));
    system.steps(&format!(
        "mv {at} /t; put g {changed}; mv /t {at}; put g /a/z"
    ));
    let ended = system.run(["sync", "/a", "/b"]);
    assert_eq!(ended.code, 9, "{}", ended.stderr);
    assert_eq!(system.steps("cat /b/z"), "changed");
}
