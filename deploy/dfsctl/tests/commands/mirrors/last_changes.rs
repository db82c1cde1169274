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
