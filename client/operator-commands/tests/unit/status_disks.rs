//! Tests the problems of full disks that only the figures of a process show.
use super::{Seen, seen, whats};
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
