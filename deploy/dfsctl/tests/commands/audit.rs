//! Tests `dfsctl audit`: the changes in the log, and those of the cluster that have no record.
use crate::system::{System, lsn};
use serde_json::Value;

/// Returns each change as `action path [to]`.
fn audit(system: &System, words: &[&str]) -> Vec<String> {
    let printed = system.ok([&["audit", "--json"][..], words].concat());
    let row = |line: &str| {
        let row: Value = serde_json::from_str(line).expect("JSON");
        assert_eq!(row["by"], "tester", "{row}");
        assert_eq!(row["proof"], "claimed", "{row}");
        assert_eq!(row["effect_known"], true, "{row}");
        let parts = ["action", "path", "to"].map(|key| row[key].as_str());
        parts.into_iter().flatten().collect::<Vec<_>>().join(" ")
    };
    printed.lines().map(row).collect()
}

#[test]
fn changes_have_the_paths_of_their_moment() {
    let system = System::up();
    system.write("f", "small");
    system.ok(["mkdir", "-p", "/a/b"]);
    system.ok(["put", "f", "/a/b/f"]);
    let chmod = lsn(&system.ok(["chmod", "600", "/a/b/f"])).to_string();
    system.ok(["mv", "/a", "/c"]);
    system.ok(["mv", "/c/b/f", "/c/b/g"]);
    let removed = lsn(&system.ok(["rm", "-r", "/c"])).to_string();
    system.ok(["mkdir", "/ab"]);
    let all = [
        "create /a",
        "create /a/b",
        "create /a/b/f",
        "set attributes /a/b/f",
        "rename /a /c",
        "rename /c/b/f /c/b/g",
        "remove /c",
        "create /ab",
    ];
    assert_eq!(audit(&system, &["--since", "1h"]), all);
    // These directories were made before the start, and no longer exist.
    let period = ["--since", chmod.as_str(), "--until", removed.as_str()];
    assert_eq!(audit(&system, &period), all[3..7]);
    assert_eq!(audit(&system, &["/a"]), all[..5]);
    assert_eq!(audit(&system, &["--path", "/c/b/g"]), all[4..7]);
    assert_eq!(audit(&system, &["--limit", "3"]), all[..3]);
    assert!(audit(&system, &["--by", "bob"]).is_empty());
    assert!(audit(&system, &["--until", "1h"]).is_empty());
    system.refused(2, ["audit", "/a@5"]);
    system.refused(2, ["audit", "--since", "1h", "--until", "2h"]);

    let refused = system.run(["audit", "--refused"]);
    assert_eq!(refused.code, 0, "{}", refused.stderr);
    assert!(refused.stderr.contains("security is off"));
    assert!(refused.stdout.is_empty() && !system.path("dev/audit").exists());

    system.ok(["gc", "run", "--keep", "0s", "-y"]);
    let later = system.run(["audit", "/a", "--since", "1h"]);
    assert!(later.stdout.is_empty());
    let said = later.stderr;
    assert!(said.contains("the history begins at LSN"), "{said}");
}

#[test]
fn quotas_shards_and_reads_of_branches_have_their_rows() {
    let system = System::up();
    system.steps("mkdir /q; quota set /q --entries 5; shard split /q");
    assert_eq!(audit(&system, &["/q"]), ["create /q", "set rules /q"]);
    assert_eq!(audit(&system, &[])[2..], ["shards"]);
    system.steps("branch create y; mv /q /main; mkdir y:/q/a; mv y:/q y:/r; mv /main /q");
    system.steps("mkdir y:/r/a/b; branch delete y");
    let rows = audit(&system, &[]);
    let of_deleted_branch = [&rows[5], &rows[6], &rows[8]];
    assert_eq!(
        of_deleted_branch,
        ["create /q/a", "rename /q /r", "create /r/a/b"]
    );
    system.steps("branch create x; security on; audit reads on; ls x:/q");
    assert!(system.steps("audit --reads x:/q").contains("in the branch"));
    assert_eq!(system.steps("audit --reads /q -o name"), "");
    system.steps("mkdir x:/a@@b; ls x:/a@@b");
    for (words, name) in [("x:/a@@b", "x:/a@@b"), ("/", "dev:x:/a@@b")] {
        let printed = system.steps(&format!("audit --reads {words} -o name"));
        assert!(printed.lines().any(|line| line == name), "{printed}");
    }
}

#[test]
fn changes_of_members_and_issued_tokens_are_in_the_stream() {
    let system = System::new();
    system.ok(["dev", "up", "--port", "0", "--units", "4"]);
    system.ok(["security", "on"]);
    system.ok(["user", "add", "alice"]);
    let token = system.ok(["token", "issue", "alice"]);
    // A dry run issues no token, so it has no row.
    system.steps("token issue alice --dry-run; token issue --dry-run");
    system.refused(3, ["token", "issue", "bob", "--dry-run"]);
    system.refused(2, ["token", "issue", "--lifetime", "2days", "--dry-run"]);
    system.ok(["node", "drain", "unit/4", "--no-wait"]);
    system.ok(["node", "drain", "unit/4", "--undo"]);
    let printed = system.ok(["audit", "--cluster", "--json"]);
    let signature = token.trim().rsplit('.').next().expect("a token");
    assert!(!printed.contains(signature), "{printed}");
    let row = |line: &str| serde_json::from_str::<Value>(line).expect("JSON");
    let rows: Vec<Value> = printed.lines().map(row).collect();
    let Some([issued, drained, cancelled]) = rows.last_chunk::<3>() else {
        panic!("too few rows: {printed}");
    };
    assert_eq!(issued["action"], "issue token", "{printed}");
    let tokens = rows.iter().filter(|row| row["action"] == "issue token");
    assert_eq!(tokens.count(), 1, "{printed}");
    let object = issued["object"].as_str().expect("text");
    assert!(object.ends_with(" for alice"), "{object}");
    for (row, action) in [(drained, "drain"), (cancelled, "cancel drain")] {
        assert_eq!(row["action"], action, "{printed}");
        assert_eq!(row["object"], "unit/4", "{printed}");
        assert_eq!(row["verified"], true, "{printed}");
    }
}
