//! Finds crates whose integration tests are more than one program, and unit tests that are in no program.
//!
//! Each program is linked and run on its own, which takes longer than most of its tests.

use std::cmp::Reverse;

use crate::manifests::{Member, Workspace};
use crate::{Fault, Tree};

pub fn check(tree: &Tree) -> Vec<Fault> {
    // A broken manifest is a fault of its own.
    let Ok(workspace) = Workspace::read(tree) else {
        return Vec::new();
    };
    let mut faults = Vec::new();
    for member in &workspace.members {
        if member.skips_unit_tests() {
            faults.extend(skipped_tests(tree, member));
        }
        let paths = tree.files.iter().map(|file| file.path.as_str());
        let mut programs: Vec<&str> = paths
            .filter(|path| member.inside(path).is_some_and(is_program))
            .collect();
        programs.sort_by_key(|path| Reverse(path.ends_with("/main.rs")));
        let Some((first, others)) = programs.split_first() else {
            continue;
        };
        let what = format!("is a program of its own: make it a module of the tests in {first}");
        faults.extend(others.iter().map(|path| Fault::new(path, 1, what.clone())));
    }
    faults
}

fn skipped_tests(tree: &Tree, member: &Member) -> Vec<Fault> {
    let what =
        "has tests that never run, because its crate sets `test = false`: move them to tests/";
    let sources = format!("{}/src/", member.directory);
    tree.files
        .iter()
        .filter(|file| file.path.starts_with(&sources))
        .filter(|file| file.text.contains("cfg(test)") || file.text.contains("test]"))
        .map(|file| Fault::new(&file.path, 1, what))
        .collect()
}

/// Says if Cargo makes a program of integration tests of this file of a crate.
fn is_program(inside: &str) -> bool {
    let parts: Vec<&str> = inside.split('/').collect();
    match parts[..] {
        ["tests", file] => file.ends_with(".rs"),
        ["tests", _, file] => file == "main.rs",
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_unit_test_that_never_runs_is_found() {
        let tree = Tree::of(&[
            ("Cargo.toml", "[workspace]\nmembers = [\"log\"]\n"),
            ("log/Cargo.toml", "[lib]\ntest = false\n"),
            ("log/src/lib.rs", "#[cfg(test)]\nmod tests {}"),
            ("log/tests/all/main.rs", "#[test]\nfn runs() {}"),
        ]);
        let places = Vec::from_iter(check(&tree).into_iter().map(|fault| fault.path));
        assert_eq!(places, ["log/src/lib.rs"]);
    }

    #[test]
    fn a_second_program_is_found() {
        let tree = Tree::of(&[
            (
                "Cargo.toml",
                "[workspace]\nmembers = [\"log\", \"log/segment\"]\n",
            ),
            ("log/Cargo.toml", ""),
            ("log/src/main.rs", ""),
            ("log/tests/all/main.rs", "mod moves;"),
            ("log/tests/all/moves.rs", ""),
            ("log/tests/faults.rs", ""),
            ("log/tests/golden/v1/main.rs", ""),
            ("log/tests/wrong.txt", ""),
            ("log/segment/Cargo.toml", ""),
            ("log/segment/tests/damage.rs", ""),
        ]);
        let faults = check(&tree);
        let places: Vec<&str> = faults.iter().map(|fault| fault.path.as_str()).collect();
        assert_eq!(places, ["log/tests/faults.rs"]);
        assert!(faults[0].what.contains("log/tests/all/main.rs"));
    }
}
