//! Restores from the archive of a source that was rewound.
use super::{address, follows, pair, put};
use crate::backups::archived;
use crate::system::{System, lsn, until};
use std::fmt::Display;

/// Rewinds east, whose archive then has no sign of that. Returns the last common LSN.
fn rewind_with_advice(east: &System, west: &System) -> u64 {
    until("had the pin the first LSN of the archive", || {
        let pin = east.json_with_any_code("pin get archive/main");
        pin["first_lsn"].as_u64().filter(|lsn| *lsn > 0)
    });
    east.steps("backup create ./late");
    let peer = address(west);
    let rewind = format!("repl rewind east --peer {peer} --export ./diverged -y -q");
    let ended = east.run(rewind.split(' '));
    assert_eq!(ended.code, 0, "{}", ended.stderr);
    let mut lines = ended.stderr.lines();
    let advice = lines.find_map(|it| it.split_once("common one: dfsctl "));
    let (_, restore) = advice.expect(&ended.stderr);
    let fork = east.json(&format!("{restore} --dry-run"))["archived_lsn"].as_u64();
    let fork = fork.expect("an LSN");

    // Only the cluster that a restore writes to knows more.
    let archive = east.path("archive").display().to_string();
    let warns = |flags: &str| {
        let ended = west.run(format!("backup restore {archive} {flags} --dry-run -q").split(' '));
        assert_eq!(ended.code, 0, "{}", ended.stderr);
        ended.stderr.contains("that this cluster does not have")
    };
    assert!(warns("--path /abandoned") && warns("--branch old"));
    assert!(!warns(&format!("--path / --to /old --at {fork}")));
    let late = east.path("late").display().to_string();
    let restore = format!("backup restore {late} --path /abandoned --dry-run");
    let said = west.run(restore.split(' ')).stderr;
    assert!(said.contains("has no common moment"), "{said}");
    fork
}

#[test]
fn nothing_is_silently_restored_from_a_history_that_was_given_up() {
    let (east, west) = pair();
    let at_east = address(&east);
    let both = lsn(&east.steps("backup schedule ./archive; touch /both"));
    archived(&east, both);
    follows(&west, both);
    let good = lsn(&west.steps("repl promote west --force; touch /good"));
    west.steps("snapshot create / monday");
    let many: String = (0..40).map(|n| format!(" /{n}")).collect();
    let abandoned = lsn(&east.steps(&format!("mkdir{many}; touch /abandoned")));
    archived(
        &east,
        lsn(&east.steps("snapshot create / lost; touch /after")),
    );
    let time_us = east.json("stat /abandoned")["version_time_us"].as_u64();
    let time = dfs_cli::calendar::format(time_us.expect("a time"));
    let fork = rewind_with_advice(&east, &west);
    // The log of west is then the longer one, so the next backup follows a gap.
    let in_gap = lsn(&west.steps(&format!("mkdir{many}; rm{many}; touch /in-gap")));
    follows(&east, put(&west, "late"));
    west.steps(&format!("repl demote west --peer {at_east}"));
    archived(
        &east,
        lsn(&east.steps(&format!("repl promote east; mkdir{many}; touch /last"))),
    );
    let said = east.refused(
        12,
        "backup restore ./archive --at snap/monday --to-dir new".split(' '),
    );
    assert!(said.contains("no backup has the whole state"), "{said}");

    let given_up = "the records of backup 1 after lsn";
    assert!(
        east.run(["backup", "list", "./archive"])
            .stderr
            .contains(given_up)
    );
    let listed = east.json("backup list ./archive");
    assert_eq!(listed["items"][0]["given_up_after_lsn"], fork);
    assert!(listed["items"][1]["given_up_after_lsn"].is_null());
    let replay = |at: &dyn Display| format!("replay ./archive / --at {at} -o name");
    for line in [
        replay(&abandoned) + " --backup 1",
        replay(&time) + " -q",
        replay(&"snap/lost"),
    ] {
        let ended = east.run(line.split(' '));
        let names = String::from_utf8_lossy(&ended.stdout);
        assert!(
            names.contains("/abandoned") && ended.stderr.contains(given_up),
            "{ended:?}"
        );
    }
    let said = east.refused(12, replay(&in_gap).split(' '));
    let (_, advised) = said.split_once("before it, --at ").expect("advice");
    let (before_gap, _) = advised.split_once(',').expect("an LSN");
    let shared = east.run(replay(&before_gap).split(' '));
    assert!(
        shared.code == 0 && !shared.stderr.contains(given_up),
        "{shared:?}"
    );

    // The refusal comes before the replay, which would now fail.
    std::fs::remove_dir_all(east.path("archive/index/00000001")).expect("removed");
    let said = east.refused(12, replay(&good).split(' '));
    assert!(
        said.contains(given_up) && said.contains("add --backup 1"),
        "{said}"
    );
}
