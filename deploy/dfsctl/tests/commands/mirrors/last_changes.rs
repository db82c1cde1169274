//! A former source exports or names the changes that others lack.
use super::{address, follows, ok, pair};
use crate::system::{lsn, until};

#[test]
fn a_rewind_exports_the_files_that_an_undo_has_brought_back() {
    let (east, west) = pair();
    east.steps("mkdir -p /d/deep /d/out /common; cp /first /d/deep/a; cp /first /d/out/b; cp /first /common/c");
    let removed = lsn(&ok(&east, "rm -r /d -y"));
    follows(&west, removed);
    ok(&west, "repl promote west -y --force");
    east.steps(&format!(
        "undo {removed}..{removed}; mv /d/out /out; mv /common /d/common; branch create b"
    ));
    ok(
        &east,
        &format!("repl rewind east --peer {} -y --export x", address(&west)),
    );
    let paths = [
        "files/d/deep/a",
        "files/out/b",
        "files/d/common",
        "branches",
    ];
    assert_eq!(
        paths.map(|it| east.path("x").join(it).exists()),
        [true, true, false, false]
    );
}

#[test]
fn a_verification_and_a_rewind_reach_paths_that_a_rename_has_made_too_long() {
    let (east, west) = pair();
    let chain = vec!["n".repeat(250); 9].join("/");
    // The path of `near` has 4,096 bytes. That fits into an address, but not into the export.
    let near = format!("d/{chain}/e/{}/{}", &chain[..7 * 251 - 1], "f".repeat(76));
    let far = format!("d/{chain}/e/{chain}/far");
    assert_eq!(near.len(), 4096);
    let before_move = |path: &str| path[chain.len() + 2..].to_owned();
    east.steps(&format!(
        "mkdir -p /d/{chain} /e/{chain}; cp /first /e/{chain}/common"
    ));
    let moved = lsn(&ok(&east, &format!("mv /e /d/{chain}/e")));
    follows(&west, moved);
    assert_eq!(west.json("repl verify west")["contents"]["files"], 2);

    ok(&west, "repl promote west -y --force");
    east.steps(&format!(
        "mv /d/{chain}/e /e; cp /first {}; cp /first {}; mv /e /d/{chain}/e",
        before_move(&near),
        before_move(&far)
    ));
    let rewind = format!("repl rewind east --peer {} -y --export x", address(&west));
    let ended = east.run(rewind.split(' '));
    assert_eq!(ended.code, 0, "{}", ended.stderr);
    for note in ["x/long has 2 files", "now name other changes"] {
        assert!(ended.stderr.contains(note), "{}", ended.stderr);
    }
    let read = |name: String| std::fs::read_to_string(east.path(&name)).expect("exported");
    for (number, path) in [(1, near), (2, far)] {
        assert_eq!(
            read(format!("x/long/{number}.path")),
            format!("files/{path}")
        );
        assert!(read(format!("x/long/{number}")) == "first".repeat(50_000));
    }
}

#[test]
fn a_demotion_names_an_archive_that_lacks_a_change_of_a_branch() {
    let (east, west) = pair();
    let archive = east.path("archive");
    east.steps(&format!(
        "branch create b; backup schedule {}",
        archive.display()
    ));
    let demote = format!("repl demote east --peer {} --dry-run", address(&west));
    let is_named = || east.run(demote.split(' ')).stderr.contains("archive/");
    until("archived", || (!is_named()).then_some(()));
    std::fs::rename(&archive, east.path("away")).expect("moved");
    ok(&east, "mkdir b:/late");
    assert!(is_named());
}
