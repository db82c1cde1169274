//! Names the dfsctl commands that replace those commands of HDFS that `hdfs dfs` does not have here.

const INSTEAD: &[(&str, &str)] = &[
    (
        "balancer",
        "Use dfsctl balance: it shows how full the disks are, and which files move",
    ),
    ("createSnapshot", MOMENTS),
    ("deleteSnapshot", MOMENTS),
    (
        "ec",
        "Use dfsctl ec: dfsctl ec list, dfsctl ec get /a, dfsctl ec set /a rs-6-3, dfsctl ec unset /a",
    ),
    (
        "expunge",
        "There is no trash. Removed files stay readable for the retention: dfsctl config get retention_seconds",
    ),
    (
        "fsck",
        "Use dfsctl fsck /a: it lists the files that cannot be read, or that lack copies or shards",
    ),
    ("getconf", "Use dfsctl config get"),
    ("renameSnapshot", MOMENTS),
    ("snapshotDiff", "Use dfsctl diff /a@-1h /a"),
    ("version", "Use dfsctl version"),
];

const MOMENTS: &str =
    "Every moment can be read without a snapshot: dfsctl --at -1h hdfs dfs -ls /a";

pub(super) fn instead_of(name: &str) -> Option<&'static str> {
    let found = INSTEAD.iter().find(|(known, _)| *known == name);
    found.map(|(_, advice)| *advice)
}
