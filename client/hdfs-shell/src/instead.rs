//! Names the dfsctl commands that replace those commands of HDFS that `hdfs dfs` does not have here.

const INSTEAD: &[(&str, &str)] = &[
    (
        "balancer",
        "Use dfsctl balance: it shows how full the disks are, and which files move",
    ),
    (
        "concat",
        "Use dfsctl cat /a /b | dfsctl append - /target, and then remove the sources",
    ),
    ("createSnapshot", "Use dfsctl snapshot create /a NAME"),
    ("deleteSnapshot", "Use dfsctl snapshot delete NAME"),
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
    (
        "renameSnapshot",
        "Use dfsctl snapshot create /a@snap/OLD NEW, and then dfsctl snapshot delete OLD",
    ),
    (
        "snapshotDiff",
        "Use dfsctl snapshot diff NAME, or dfsctl diff /a@-1h /a",
    ),
    ("version", "Use dfsctl version"),
];

pub(super) fn instead_of(name: &str) -> Option<&'static str> {
    let found = INSTEAD.iter().find(|(known, _)| *known == name);
    found.map(|(_, advice)| *advice)
}
