//! Checks that crates depend on each other only in the allowed directions. Adding an arrow needs a commit of its own.

use crate::manifests::{Dependency, Kind, Member, Workspace};
use crate::{Fault, Tree};

const BELOW_FS: &[&str] = &[
    "client/log",
    "client/extents",
    "client/rpc",
    "client/wire",
    "client/keys",
    "client/env",
];
const BELOW_RPC: &[&str] = &["client/wire", "client/keys", "client/env"];
const RPC: &[&str] = &["client/rpc"];
const EXTENTS: &[&str] = &["client/extents"];
const FS: &[&str] = &["client/fs"];
const METRICS: &[&str] = &["client/metrics"];
const POLICY: &[&str] = &["client/policy"];
const TRANSFER: &[&str] = &["client/transfer"];
const SEGMENT: &[&str] = &["log-units/segment"];
const SERVERS: &[&str] = &["sequencer", "log-units", "materializer"];
const CLI: &[&str] = &["client/cli"];
const FILE_COMMANDS: &[&str] = &["client/file-commands"];
/// The crates with commands of dfsctl that connect to a cluster.
const COMMANDS: &[&str] = &[
    "client/cli",
    "client/file-commands",
    "client/hdfs-shell",
    "client/operator-commands",
    "client/bridges",
    "client/gateways/s3",
    "client/mount",
];
const NODE: &[&str] = &["deploy/node"];
const BACKUP: &[&str] = &["deploy/backup"];
const LOAD: &[&str] = &["bench/load"];
const MODEL: &[&str] = &["bench/model"];
const CHECKER: &[&str] = &["bench/linearizability"];

/// Each crate with the crates that its code may import. Only deploy/node imports all servers, because it combines them.
/// deploy/backup and deploy/mirror fold with the materializer's rules. Nothing imports dfsctl. A crate that is not listed does
/// not belong to the workspace.
const ARROWS: [(&str, &[&[&str]]); 33] = [
    ("client/wire", &[]),
    ("client/env", &[]),
    ("client/keys", &[&["client/env"]]),
    ("client/policy", &[&["client/wire"]]),
    ("client/rpc", &[BELOW_RPC]),
    ("client/metrics", &[RPC, BELOW_RPC]),
    ("client/log", &[RPC, BELOW_RPC]),
    ("client/extents", &[RPC, BELOW_RPC]),
    ("client/fs", &[BELOW_FS]),
    ("client/transfer", &[FS, BELOW_FS]),
    ("client/cli", &[FS, BELOW_FS]),
    (
        "client/file-commands",
        &[CLI, POLICY, TRANSFER, FS, BELOW_FS],
    ),
    (
        "client/hdfs-shell",
        &[FILE_COMMANDS, CLI, TRANSFER, FS, BELOW_FS],
    ),
    (
        "client/operator-commands",
        &[&["client/bridges"], CLI, FS, BELOW_FS],
    ),
    ("client/bridges", &[CLI, FS, BELOW_FS]),
    ("client/gateways/s3", &[CLI, POLICY, METRICS, FS, BELOW_FS]),
    ("client/mount", &[CLI, METRICS, FS, BELOW_FS]),
    ("log-units/segment", &[&["client/keys", "client/env"]]),
    ("log-units", &[SEGMENT, EXTENTS, RPC, BELOW_RPC]),
    ("sequencer", &[SEGMENT, RPC, BELOW_RPC]),
    ("materializer", &[BELOW_FS]),
    ("deploy/mirror", &[&["materializer"], FS, BELOW_FS]),
    (
        "deploy/node",
        &[SERVERS, &["deploy/mirror"], METRICS, FS, BELOW_FS],
    ),
    (
        "deploy/backup",
        &[NODE, &["materializer"], CLI, FS, BELOW_FS],
    ),
    (
        "deploy/dfsctl",
        &[NODE, BACKUP, LOAD, COMMANDS, FS, BELOW_FS],
    ),
    ("bench/tidy", &[]),
    ("bench/model", &[&["client/wire"]]),
    ("bench/linearizability", &[MODEL, &["client/wire"]]),
    ("bench/protocol", &[]),
    ("bench/load", &[FS, BELOW_FS]),
    ("bench/sim", &[NODE, MODEL, CHECKER, TRANSFER, FS, BELOW_FS]),
    ("bench/seeing", &[FS, BELOW_FS]),
    ("bench/chaos", &[NODE, MODEL, CHECKER, CLI, FS, BELOW_FS]),
];

/// The tests of every crate may also use the reference model and simulated environments.
const TESTS_MAY_ALSO: [&str; 2] = ["bench/model", "client/env"];

/// Features of client/env that servers must not enable.
const FOR_TESTS: [&str; 2] = ["sim", "testing"];

pub fn check(tree: &Tree) -> Vec<Fault> {
    let workspace = match Workspace::read(tree) {
        Ok(workspace) => workspace,
        Err(fault) => return vec![fault],
    };
    let stray = |path: &String| {
        let what = "is not a member of the workspace: list it in the root's Cargo.toml";
        Fault::new(path, 1, what)
    };
    let mut faults = Vec::new();
    for member in &workspace.members {
        faults.extend(check_package(member));
        if allowed(&member.directory).is_none() {
            let what = format!(
                "{} has no row in the table of arrows: give it one",
                member.directory
            );
            faults.push(Fault::new(&member.path, 1, what));
        }
        faults.extend(
            member
                .dependencies(&workspace)
                .iter()
                .filter_map(|to| check_arrow(member, to)),
        );
    }
    faults.extend(workspace.strays.iter().map(stray));
    faults
}

/// Checks that a package is named `dfs-` and its directory. The exception is the binary, whose name people type.
fn check_package(member: &Member) -> Option<Fault> {
    let last = member.directory.rsplit('/').next().unwrap_or_default();
    let expected = if last == "dfsctl" {
        last.to_owned()
    } else {
        format!("dfs-{last}")
    };
    let what = format!(
        "package `{}` lies in {}: call it `{expected}`",
        member.package, member.directory
    );
    (member.package != expected).then(|| Fault::new(&member.path, 1, what))
}

fn check_arrow(from: &Member, to: &Dependency) -> Option<Fault> {
    let directory = to.directory.as_deref()?;
    let allowed = allowed(&from.directory)?;
    let for_tests = to.kind == Kind::Dev;
    let itself = for_tests && directory == from.directory;
    let judged = for_tests && TESTS_MAY_ALSO.contains(&directory);
    if !(itself || judged || allowed.contains(&directory)) {
        let what = format!(
            "{} may not stand on {directory}: let it be given what it needs, or change the table of \
             arrows in a commit of its own",
            from.directory
        );
        return Some(Fault::new(&from.path, to.line, what));
    }
    let simulates = directory == "client/env"
        && to
            .features
            .iter()
            .any(|feature| FOR_TESTS.contains(&feature.as_str()));
    if simulates && !for_tests && !from.directory.starts_with("bench/") {
        let what = "`sim` and `testing` are for tests: ask for them under [dev-dependencies]";
        return Some(Fault::new(&from.path, to.line, what));
    }
    None
}

fn allowed(directory: &str) -> Option<Vec<&'static str>> {
    let row = ARROWS.iter().find(|(from, _)| *from == directory)?;
    Some(row.1.concat())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifests::ROOT;

    const MEMBERS: [&str; 6] = [
        "client/env",
        "client/wire",
        "client/fs",
        "log-units",
        "sequencer",
        "bench/model",
    ];

    /// Checks a workspace of `MEMBERS` in which the Cargo.toml of `directory` also has these lines.
    fn faults_with(directory: &str, lines: &str) -> Vec<Fault> {
        let root = format!(
            "[workspace]\nmembers = {MEMBERS:?}\n[workspace.dependencies]\n\
             dfs-env = {{ path = \"client/env\" }}\nunits = {{ package = \"dfs-log-units\", path = \"\" }}\n"
        );
        let manifest = |member: &str| {
            let last = member.rsplit('/').next().unwrap();
            let more = if member == directory { lines } else { "" };
            format!("[package]\nname = \"dfs-{last}\"\n{more}")
        };
        let texts = MEMBERS.map(|member| (format!("{member}/Cargo.toml"), manifest(member)));
        let mut files: Vec<(&str, &str)> = vec![(ROOT, &root)];
        files.extend(
            texts
                .iter()
                .map(|(path, text)| (path.as_str(), text.as_str())),
        );
        check(&Tree::of(&files))
    }

    #[test]
    fn an_arrow_of_the_table_passes() {
        assert_eq!(
            faults_with("sequencer", "[dependencies]\ndfs-env.workspace = true\n"),
            []
        );
        assert_eq!(
            faults_with("client/fs", "[dependencies]\ndfs-wire = { path = \"\" }\n"),
            []
        );
    }

    #[test]
    fn a_server_that_imports_a_server_is_refused() {
        let faults = faults_with(
            "sequencer",
            "[dependencies]\nbytes = \"1\"\ndfs-log-units.workspace = true\n",
        );
        assert_eq!(faults.len(), 1);
        assert_eq!(
            (faults[0].path.as_str(), faults[0].line),
            ("sequencer/Cargo.toml", 5)
        );
        assert!(
            faults[0]
                .what
                .contains("sequencer may not stand on log-units")
        );
    }

    #[test]
    fn no_detour_helps() {
        for detour in [
            "[dependencies]\nunits = { workspace = true }\n",
            "[dev-dependencies]\ndfs-log-units = { path = \"../log-units\" }\n",
            "[build-dependencies]\nanything = { package = \"dfs-log-units\", path = \"\" }\n",
            "[target.'cfg(unix)'.dependencies]\ndfs-log-units.workspace = true\n",
        ] {
            assert_eq!(faults_with("sequencer", detour).len(), 1, "{detour}");
        }
    }

    #[test]
    fn tests_may_use_the_model_and_the_simulated_world() {
        let sim = "dfs-env = { workspace = true, features = [\"sim\"] }\n";
        assert_eq!(
            faults_with("client/wire", &format!("[dev-dependencies]\n{sim}")),
            []
        );
        assert_eq!(
            faults_with(
                "client/wire",
                "[dev-dependencies]\ndfs-model.workspace = true\n"
            ),
            []
        );
        assert_eq!(
            faults_with(
                "client/wire",
                "[dependencies]\ndfs-model.workspace = true\n"
            )
            .len(),
            1
        );
        let faults = faults_with("sequencer", &format!("[dependencies]\n{sim}"));
        assert_eq!(faults.len(), 1);
        assert!(faults[0].what.contains("[dev-dependencies]"));
    }

    #[test]
    fn an_unknown_crate_is_refused() {
        let root = "[workspace]\nmembers = [\"client/shiny\"]\n";
        let tree = Tree::of(&[
            (ROOT, root),
            (
                "client/shiny/Cargo.toml",
                "[package]\nname = \"dfs-shiny\"\n",
            ),
            (
                "client/stray/Cargo.toml",
                "[package]\nname = \"dfs-stray\"\n",
            ),
        ]);
        let faults = check(&tree);
        assert_eq!(faults.len(), 2);
        assert!(
            faults[0].what.contains("has no row") && faults[1].what.contains("is not a member")
        );
    }

    #[test]
    fn a_package_is_called_after_its_directory() {
        let tree = Tree::of(&[
            (ROOT, "[workspace]\nmembers = [\"client/log\"]\n"),
            ("client/log/Cargo.toml", "[package]\nname = \"log\"\n"),
        ]);
        let faults = check(&tree);
        assert_eq!(faults.len(), 1);
        assert!(faults[0].what.contains("`dfs-log`"));
    }

    #[test]
    fn the_table_has_no_circle() {
        for (from, _) in ARROWS {
            let mut reached = allowed(from).unwrap();
            let mut next = 0;
            while let Some(at) = reached.get(next).copied() {
                assert_ne!(at, from);
                let further = allowed(at).unwrap();
                let new: Vec<_> = further
                    .into_iter()
                    .filter(|to| !reached.contains(to))
                    .collect();
                reached.extend(new);
                next += 1;
            }
        }
    }
}
