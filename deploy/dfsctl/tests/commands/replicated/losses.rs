//! Tests streams whose clusters have lost bytes of files.
use super::{ok, put, two_systems};
use crate::backups::damage;
use crate::lost_bytes::lose_extents;

#[test]
fn a_stream_passes_an_unreadable_version_once_it_is_replaced_or_removed() {
    let (system, _other) = two_systems();
    ok(
        &system,
        "repl create stream demo /demo other:/demo --paused",
    );
    let names = ["replaced", "removed"];
    for name in names {
        put(&system, &format!("/demo/{name}"), &name.repeat(10_000));
    }
    put(&system, "/demo/later", "later");
    ok(&system, "dev down");
    for name in names {
        damage(&system.path("dev"), &name.repeat(2));
    }
    ok(&system, "dev up");
    for mend in ["put local /demo/replaced", "rm /demo/removed"] {
        let said = system.refused(8, "repl run demo --until-idle -q".split(' '));
        let (_, path) = mend.rsplit_once(' ').expect("a path");
        assert!(said.contains(&format!("{path} in the source")), "{said}");
        ok(&system, mend);
    }
    ok(&system, "repl run demo --until-idle");
    assert_eq!(ok(&system, "ls other:/demo"), "later\nreplaced\n");
    assert_eq!(ok(&system, "cat other:/demo/replaced"), "later");
}

#[test]
fn files_that_the_target_has_lost_come_with_a_write_or_with_a_new_stream() {
    let (system, other) = two_systems();
    let create = "repl create stream demo /demo other:/demo --paused -y";
    let (run, bytes) = ("repl run demo --until-idle", "0123456789".repeat(30_000));
    ok(&system, create);
    for path in ["/demo/appended", "/demo/untouched"] {
        put(&system, path, &bytes);
    }
    ok(&system, run);
    lose_extents(&other);
    system.write("end", "end");
    ok(&system, "append end /demo/appended");
    ok(&system, run);
    assert!(ok(&other, "cat /demo/appended") == format!("{bytes}end"));

    ok(&system, "repl delete demo -y");
    ok(&system, create);
    assert_eq!(system.json(run)["conflicts"], 0);
    assert!(ok(&other, "cat /demo/untouched") == bytes);
}
