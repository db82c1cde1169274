//! Sets one cluster back to a copy of its disks, so that only the other one has the last file.
use super::{address, assert_has, follows, mirror, ok, pair, put};
use crate::system::{System, lsn};

/// Returns the source, its mirror, and the last LSN of the mirror.
fn set_back() -> (System, System, u64) {
    let (east, west) = pair();
    east.exchange_disks();
    for name in ["a", "b", "c", "d"] {
        ok(&east, &format!("mkdir /{name}"));
    }
    follows(&west, put(&east, "precious"));
    ok(&east, "dev down");
    let last = mirror(&west, |it| it["state"] == "failing")["mirrored_lsn"].as_u64();
    east.exchange_disks();
    (east, west, last.expect("an LSN"))
}

fn assert_stopped(west: &System, why: &str) {
    mirror(west, |it| it["trouble"].to_string().contains(why));
    let said = west.refused(13, ["repl", "verify", "west"]);
    assert!(said.contains("which its source lacks"), "{said}");
}

#[test]
fn a_rewind_of_the_mirror_exports_what_its_source_has_lost() {
    let (east, west, _) = set_back();
    assert_stopped(&west, "dfsctl repl promote west --force");
    let demote = format!("repl demote east --peer {} --dry-run", address(&west));
    let said = east.run(demote.split(' ')).stderr;
    assert!(said.contains("warning: the mirror is failing"), "{said}");
    let said = west.run("repl promote west --force -y".split(' ')).stderr;
    let rewind = format!("repl rewind west --peer {} --export", address(&east));
    assert!(said.contains(&rewind), "{said}");
    ok(&west, "snapshot create / late");
    ok(&east, "pin delete mirror/west -y");

    // A mirror has the states of its source, but not its records.
    let ended = west.run(format!("{rewind} ./diverged -y").split(' '));
    assert_eq!(ended.code, 9, "{}", ended.stderr);
    assert!(ended.stderr.contains("snapshot/late"), "{}", ended.stderr);
    let exported = |name: &str| std::fs::read_to_string(west.path("diverged/files").join(name));
    assert!(exported("precious").expect("exported") == "precious".repeat(50_000));
    assert!(exported("first").is_err());
    follows(&west, put(&east, "second"));
    assert_has(&west, "second");
}

#[test]
fn a_rewind_of_the_source_exports_what_it_has_written_at_the_same_lsns() {
    let (east, west, last) = set_back();
    assert!(put(&east, "instead") < last);
    let mut number = 0;
    while lsn(&ok(&east, &format!("mkdir /new{number}"))) <= last {
        number += 1;
    }
    assert_stopped(&west, "as if it ran from a copy of its disks");
    ok(&west, "repl promote west --force -y");

    let peer = address(&west);
    ok(
        &east,
        &format!("repl rewind east --peer {peer} --export ./diverged -y"),
    );
    let exported = |name: &str| std::fs::read_to_string(east.path("diverged").join(name));
    assert!(exported("files/instead").expect("exported") == "instead".repeat(50_000));
    assert!(
        exported("changes.jsonl")
            .expect("exported")
            .contains("/new0")
    );
    assert!(exported("files/first").is_err());
    follows(&east, put(&west, "second"));
    assert_has(&east, "precious");
}

#[test]
fn a_demoted_cluster_keeps_the_files_that_its_peer_has_lost() {
    let (east, west) = pair();
    west.exchange_disks();
    put(&east, "precious");
    let peer = address(&west);
    ok(&east, &format!("repl demote east --peer {peer} -y"));
    west.exchange_disks();
    ok(&west, "repl promote west -y");
    mirror(&east, |it| {
        let trouble = it["trouble"].to_string();
        trouble.contains("take it back with dfsctl repl promote east --force")
    });
    ok(&east, "repl promote east --force -y");
    ok(
        &east,
        &format!("repl rewind east --peer {peer} --export ./diverged -y"),
    );
    let exported = std::fs::read_to_string(east.path("diverged/files/precious"));
    assert!(exported.expect("exported") == "precious".repeat(50_000));
    follows(&east, put(&west, "second"));
}
