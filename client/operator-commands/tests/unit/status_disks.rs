//! Tests the problems of full disks.
use super::{Health, Seen, health, only, seen, to_text, whats, with_units};
use crate::tellers::ProcessAnswer;
use dfs_env::Env;
use dfs_wire::v1::figure::Value;
use dfs_wire::{Code, Refusal, v1};

/// Returns a cluster whose materializer has so many free bytes.
fn with_free(bytes: f64) -> Seen {
    let level = |name: &str, level| v1::Figure {
        name: name.into(),
        value: Some(Value::Level(level)),
        ..Default::default()
    };
    let figures = vec![
        level("dfs_node_disk_total_bytes", 100e9),
        level("dfs_node_disk_available_bytes", bytes),
    ];
    let mut seen = seen();
    seen.status.materializers[0].0.address = "m:1".into();
    seen.processes.push(ProcessAnswer {
        address: "m:1".into(),
        answer: Ok(v1::FiguresAnswer {
            figures,
            ..Default::default()
        }),
        at: Env::real().now(),
        took_us: 0,
        here_us: 0,
    });
    seen
}

fn names_full_disk(seen: &Seen) -> bool {
    let full = "the disk of the materializer of node 0 is full";
    whats(seen).iter().any(|it| it.starts_with(full))
}

#[test]
fn the_full_disk_of_a_failed_store_is_named() {
    for (bytes, is_full) in [(1e6, true), (50e9, false)] {
        let mut seen = with_free(bytes);
        let failed = Refusal::new(Code::State, "the store", "it has failed");
        seen.status.materializers[0].1 = Err(failed);
        assert_eq!(names_full_disk(&seen), is_full);
    }
}

#[test]
fn the_full_disk_of_a_mirror_is_named_unless_a_unit_reports_it() {
    for (bytes, role, is_named) in [
        (1e6, "materializer", true),
        (50e9, "materializer", false),
        (1e6, "unit", false),
    ] {
        let mut seen = with_free(bytes);
        let members = seen.status.sequencer.members.get_or_insert_default();
        members.is_mirror = true;
        seen.status.materializers[0].0.roles = vec![role.into()];
        assert_eq!(names_full_disk(&seen), is_named, "{role}");
    }
}

#[test]
fn a_disk_that_refuses_files_stops_them_where_no_other_has_room() {
    let mut seen = seen();
    let fill = |seen: &mut Seen, free: u64| {
        let answer = seen.status.units[0].1.as_mut().unwrap();
        (answer.total_bytes, answer.available_bytes) = (300 << 20, free);
    };
    // 64 MiB are the headroom.
    fill(&mut seen, 200 << 20);
    assert_eq!(health(&seen), Health::Healthy);
    fill(&mut seen, 100 << 20);
    assert_eq!(
        only(&seen).what,
        "the disk of unit 7 is nearly full: 36.0 MiB are left for files"
    );
    assert_eq!(health(&seen), Health::Degraded);
    fill(&mut seen, 65 << 20);
    let problem = only(&seen);
    assert_eq!(
        problem.what,
        "the disk of unit 7 is full: it accepts only files up to 1.0 MiB"
    );
    assert!(!problem.act.contains("dfsctl rm"), "{problem:?}");
    assert_eq!(health(&seen), Health::Unavailable);
    fill(&mut seen, 10 << 20);
    assert!(only(&seen).what.contains("accepts only deletions"));
    // Another one has room.
    with_units(&mut seen, 2);
    seen.status.units[1].1 = Ok(v1::UnitStatusAnswer::default());
    assert_eq!(health(&seen), Health::Degraded);
}

#[test]
fn a_full_disk_of_the_primary_stops_writes() {
    let mut seen = seen();
    let answer = seen.status.materializers[0].1.as_mut().unwrap();
    (answer.full, answer.disk) = (true, 5);
    let problem = only(&seen);
    let what = "the disk of the materializer of node 0 is full: it accepts only deletions";
    assert_eq!((problem.what.as_str(), problem.stops), (what, true));
    // Its unit does not tell of it as long as that has no want of room itself.
    seen.status.units[0].1.as_mut().unwrap().disk = 5;
    assert!(only(&seen).stops);
    seen.status.units[0].1.as_mut().unwrap().full = true;
    let what = "the disk of unit 7 is full: it accepts only deletions";
    assert_eq!(only(&seen).what, what);
    // Another unit has room, and the primary refuses all the same.
    with_units(&mut seen, 2);
    seen.status.units[1].1 = Ok(v1::UnitStatusAnswer::default());
    assert_eq!(health(&seen), Health::Unavailable);
}

#[test]
fn a_disk_that_units_share_is_told_once() {
    let mut seen = seen();
    let answer = seen.status.units[0].1.as_mut().unwrap();
    (answer.total_bytes, answer.available_bytes, answer.disk) = (2 << 40, 1 << 40, 5);
    with_units(&mut seen, 3);
    let text = to_text(&seen, false);
    assert!(
        text.contains("free 1023.0 GiB of 2.0 TiB on the disk of 3 units"),
        "{text}"
    );
}
