//! Finds crates that `.dockerignore` keeps out of the build of the container image.
//!
//! Cargo reads all members of the workspace, so that build fails without any one of them. No other test builds the image.

use crate::manifests::Workspace;
use crate::{Fault, Tree};

const IGNORED: &str = ".dockerignore";
/// Has flags and variables for the build.
const CARGO_CONFIG: &str = ".cargo";

pub fn check(tree: &Tree) -> Vec<Fault> {
    // A broken manifest is a fault of its own.
    let (Some(file), Ok(workspace)) = (tree.file(IGNORED), Workspace::read(tree)) else {
        return Vec::new();
    };
    let is_admitted = |directory: &str| {
        let mut admitted = file.text.lines().filter_map(|line| line.strip_prefix('!'));
        admitted.any(|it| format!("{directory}/").starts_with(&format!("{it}/")))
    };
    let members = workspace.members.iter().map(|it| it.directory.as_str());
    let missing = members.chain([CARGO_CONFIG]).filter(|it| !is_admitted(it));
    let what = |it| format!("leaves out {it}, which the build needs: add the line !{it}");
    missing.map(|it| Fault::new(IGNORED, 1, what(it))).collect()
}

#[cfg(test)]
mod tests {
    use super::{Tree, check};

    #[test]
    fn a_crate_that_is_left_out_is_found() {
        let members = r#"workspace.members = ["client/fs", "deploy/node", "deploy/nodes"]"#;
        let faults = check(&Tree::of(&[
            (".dockerignore", "*\n!.cargo\n!client\n!deploy/node\n"),
            ("Cargo.toml", members),
            ("client/fs/Cargo.toml", ""),
            ("deploy/node/Cargo.toml", ""),
            ("deploy/nodes/Cargo.toml", ""),
        ]));
        assert_eq!(faults.len(), 1, "{faults:?}");
        assert!(faults[0].what.ends_with("!deploy/nodes"));
    }
}
