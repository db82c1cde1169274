//! Tests that a mirror has the right bytes for extents that its units or its first state do not show as missing.
use super::{address, assert_has, follows, ok, put};
use crate::nodes::Serving;
use crate::system::{System, lsn, until};
use std::io::Write;
use std::process::Stdio;

pub(super) fn with_three_units() -> System {
    let system = System::new();
    ok(&system, "dev up --port 0 --units 3");
    system
}

pub(super) fn create(east: &System, west: &System) {
    ok(
        west,
        &format!("repl create mirror west --peer {} -y", address(east)),
    );
    follows(west, lsn(&ok(east, "chmod 755 /")));
}

/// MIRROR-M9: new clusters give the same ids.
#[test]
fn shards_that_the_cluster_has_written_itself_are_replaced() {
    let (east, west) = (with_three_units(), with_three_units());
    for (system, name) in [(&east, "of-the-source"), (&west, "of-the-mirror")] {
        ok(system, "ec set / rs-2-1");
        put(system, name);
    }
    ok(&west, "rm /of-the-mirror");
    create(&east, &west);
    assert_has(&west, "of-the-source");
}

#[test]
fn former_extents_are_deleted_before_the_source_gives_their_ids() {
    let (east, west) = (System::up(), System::up());
    for number in 0..10 {
        put(&west, &format!("old{number}"));
    }
    ok(&west, "rm -r -y /old*");
    create(&east, &west);
    until("were the former extents deleted", || {
        (west.json_with_any_code("status")["units"][0]["status"]["extents"] == 0).then_some(())
    });
}

/// FOLD-K8
#[test]
fn a_mirror_and_a_backup_have_what_a_snapshot_of_the_past_brings_back() {
    let (east, west) = (System::up(), System::up());
    ok(&east, "retention set / --history off -y");
    east.write("saved", "saved".repeat(50_000));
    // The open session of the writer keeps the extent in the block map.
    let mut writer = east.command(["run", "-"]);
    writer.stdout(Stdio::null());
    let mut writer = Serving(writer.stdin(Stdio::piped()).spawn().expect("it runs"));
    writeln!(writer.0.stdin.as_mut().expect("piped"), "put saved /file").expect("written");
    until("was the file stored", || {
        (east.run(["stat", "/file"]).code == 0).then_some(())
    });
    let before = lsn(&ok(&east, "rm /file")) - 1;
    create(&east, &west);
    ok(&east, "backup schedule ./archive");
    crate::backups::archived(&east, before);

    let pinned = lsn(&ok(&east, &format!("snapshot create /@{before} past")));
    crate::backups::archived(&east, pinned);
    ok(&east, "backup verify ./archive");
    follows(&west, lsn(&ok(&east, "cp /file@snap/past /saved")));
    assert_has(&west, "saved");
}

#[test]
fn a_small_mirror_reports_the_redundancy_that_its_promotion_lacks() {
    let (east, west) = (with_three_units(), System::up());
    ok(&east, "ec set / rs-2-1");
    put(&east, "coded");
    create(&east, &west);
    let said = west.run("repl promote west --force -y".split(' ')).stderr;
    assert!(said.contains("dfsctl config get replication"), "{said}");
    assert!(ok(&west, "config get replication").contains("VALUE  1\n"));
    assert_has(&west, "coded");
    until("was the file reported", || {
        String::from_utf8_lossy(&west.run(["fsck"]).stdout)
            .contains("/coded")
            .then_some(())
    });
}

#[test]
fn a_new_unit_gets_its_copies_from_the_mirror_itself() {
    let (east, west) = (with_three_units(), System::new());
    ok(&west, "dev up --port 0 --units 2");
    east.write(
        "large",
        Vec::from_iter((0..3_000_000u32).map(|it| (it % 251) as u8)),
    );
    ok(&east, "put large /large");
    create(&east, &west);
    west.steps("dev down; dev up --port 0 --units 3");
    until("did the new unit get its copies", || {
        let counts = super::extents(&west.json_with_any_code("status"));
        (counts.len() == 3 && counts.iter().all(|it| *it == counts[0])).then_some(())
    });
    follows(&west, put(&east, "later"));
    let fetched = super::mirror(&west, |_| true)["fetched_bytes"].as_u64();
    assert!(fetched.is_some_and(|it| it < 1_000_000), "{fetched:?}");
}
