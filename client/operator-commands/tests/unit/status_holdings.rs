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
        "look for a newer copy of unit-1",
        "first copy the files that were written since",
        "stop the process at h7:1, move unit-1 aside and keep it",
        "If there is none: copy these files",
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
    assert!(problem.act.is_empty(), "{problem:?}");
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
