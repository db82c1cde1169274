//! Tests the problems of `status` about missing extents and full disks.
use super::super::problems::problems;
use super::super::{Health, Seen, health, stop};
use super::{only, seen, whats, with_units};
use dfs_wire::v1;

/// Holdings of unit 7. `lost`: the part that no other unit has.
fn lacking(missing: u64, damaged: u64, lost: u64) -> v1::UnitHoldings {
    let of = |extents| {
        let bytes = extents << 20;
        Some(v1::Amount { extents, bytes })
    };
    v1::UnitHoldings {
        unit_id: 7,
        missing: of(missing),
        damaged: of(damaged),
        lost: of(lost),
        ..Default::default()
    }
}

fn with_holdings(holdings: v1::UnitHoldings) -> Seen {
    let mut seen = seen();
    seen.status.units[0].0.slot = 1;
    seen.status.units[0].0.address = "h7:1".into();
    let primary = seen.status.materializers[0].1.as_mut().unwrap();
    primary.holdings = vec![holdings];
    seen
}

#[test]
fn what_is_fetched_needs_nobody_and_says_why_it_fails() {
    assert_eq!(whats(&with_holdings(lacking(0, 0, 0))), [""; 0]);
    let mut holdings = lacking(2, 1, 0);
    let problem = only(&with_holdings(holdings.clone()));
    let what = "unit 7 lacks 3 extents (3.0 MiB) of files, and fetches them from other units";
    assert_eq!((problem.what.as_str(), problem.stops), (what, false));
    holdings.fetch_failed = "the disk is full".into();
    let problem = only(&with_holdings(holdings));
    let why = "; the last attempt failed: the disk is full";
    assert_eq!(problem.what, format!("{what}{why}"));
}

/// To write files again was advised where the newer directory was still there.
#[test]
fn a_newer_copy_of_the_directory_is_asked_for_before_files_are_written_again() {
    let mut seen = with_holdings(lacking(1, 0, 1));
    let problem = only(&seen);
    let what = "unit 7 lacks 1 extent (1.0 MiB) of files, and no other unit has them";
    assert!(problem.what.starts_with(what) && problem.stops);
    let steps = [
        "only if the directory unit-1 was put back from a copy: look for a newer copy",
        "first copy the files that were written since",
        "stop the process at h7:1, move unit-1 aside and keep it",
        "In all other cases: copy these files",
    ];
    let places: Vec<_> = steps.iter().map(|step| problem.act.find(step)).collect();
    assert!(places.iter().all(Option::is_some), "{problem:?}");
    assert!(places.is_sorted(), "{problem:?}");
    // Other units have all that was written since.
    seen.losses.insert(7, v1::Loss::default());
    assert!(!only(&seen).act.contains("first copy"));
    // Damage is no sign of an older copy.
    let damaged = only(&with_holdings(lacking(0, 1, 1)));
    assert!(
        damaged
            .act
            .starts_with("copy these files from their originals")
    );
}

/// Copies that are damaged in different blocks are enough for the repair.
#[test]
fn a_paused_repair_is_resumed_before_files_are_written_again() {
    let mut seen = with_holdings(lacking(0, 1, 1));
    let primary = seen.status.materializers[0].1.as_mut().unwrap();
    primary.settings = Some(v1::Settings {
        paused_jobs: 1, // the flag of job/repair
        ..Default::default()
    });
    let mut found = problems(&seen).into_iter();
    let act = found.find(|it| it.loses).unwrap().act;
    assert!(act.starts_with("first resume the repair"), "{act}");
    let rest = "dfsctl job resume job/repair. If the problem remains: copy these files";
    assert!(act.contains(rest), "{act}");
}

/// The old version still has the extent, and nobody can write that again.
#[test]
fn lost_versions_of_files_that_were_written_again_stop_nothing() {
    let mut holdings = lacking(0, 1, 1);
    holdings.lost_groups = vec![15, 16];
    let seen = with_holdings(holdings.clone());
    let fsck = "dfsctl fsck --unreadable";
    assert!(only(&seen).act.ends_with(fsck), "{:?}", only(&seen));
    assert_eq!(health(&seen), Health::Unavailable);
    // A command that does not read these files waits for something else.
    assert_eq!(stop(&seen), None);

    holdings.past_lost = holdings.lost.take();
    holdings.past_lost_groups = vec![v1::PastGroup {
        group: 15,
        last_lsn: 40,
    }];
    let seen = with_holdings(holdings);
    let problem = only(&seen);
    let act = "current files do not need these extents; the problem ends when these versions are older than the retention, \
               and no snapshot, branch or other pin has them";
    assert_eq!(problem.act, act);
    let find = "up to LSN 40. This command lists files that may be affected: dfsctl find /@40 --stored-in 15";
    assert!(problem.what.ends_with(find), "{problem:?}");
    assert_eq!(health(&seen), Health::Degraded);
}

#[test]
fn what_else_fills_a_disk_is_named_where_it_is_the_most() {
    let mut seen = seen();
    let answer = seen.status.units[0].1.as_mut().unwrap();
    (answer.total_bytes, answer.available_bytes, answer.disk) = (750 << 20, 50 << 20, 5);
    (answer.log_bytes, answer.extent_bytes) = (91 << 20, 100 << 20);
    let reply = "log units use 191.0 MiB of this disk, and other files 509.0 MiB: delete files of other programs; or make";
    let problem = only(&seen);
    assert!(problem.act.starts_with(reply), "{problem:?}");
    // Two more units on the same disk have most of it.
    with_units(&mut seen, 3);
    let found = problems(&seen);
    assert!(found.iter().all(|it| !it.act.contains("something else")));
    assert!(
        found[0].act.starts_with("make the disk larger"),
        "{found:?}"
    );
}

/// Another unit has taken its place in the group, but it is still a source.
#[test]
fn a_removed_unit_is_tried_before_files_are_written_again() {
    let mut seen = with_holdings(lacking(0, 2, 2));
    with_units(&mut seen, 3);
    let act = |seen: &Seen| {
        let mut found = problems(seen).into_iter();
        found.find(|it| it.what.contains("lacks")).unwrap().act
    };
    assert!(!act(&seen).contains("node restore"));
    seen.status.units[2].0.set_state(v1::UnitState::Dead);
    let advice = act(&seen);
    let steps = ["units [9] may have", "node restore", "fsck --unreadable"];
    let places = steps.map(|step| advice.find(step).expect(step));
    assert!(places.is_sorted(), "{advice}");
    seen.status.units[2].0.returned = true;
    let restore = "unit 9 is back with its data: dfsctl node restore unit/9.";
    assert!(act(&seen).starts_with(restore));
}

#[test]
fn an_unreadable_encoded_group_names_only_the_units_that_are_away() {
    let mut seen = seen();
    for unit_id in [8, 9] {
        let mut away = seen.status.units[0].clone();
        (away.0.unit_id, away.0.live) = (unit_id, false);
        seen.status.units.push(away);
    }
    let answer = seen.status.materializers[0].1.as_mut().unwrap();
    answer.groups.push(v1::Group {
        group: 4,
        unit_ids: vec![7, 8, 9],
        redundancy: v1::Redundancy::by_name("rs-2-1").ok(),
        ..Default::default()
    });
    let first = problems(&seen).remove(0);
    let what = "group 4 cannot be read: too few shards are left while units [8, 9] are away";
    assert_eq!(first.what, what);
    assert!(first.act.starts_with("start the units [8, 9] again"));
    assert!(stop(&seen).is_some_and(|it| it.is_partial && it.what == what));
}
