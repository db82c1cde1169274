//! Tests what `status` says while some processes run an older build.
use super::super::{Health, health, to_json, to_text};
use super::{only, seen};
use dfs_wire::v1;

#[test]
fn an_upgrade_says_for_whom_it_waits_and_is_no_problem() {
    let mut seen = seen();
    let wait = |member: &str, away| v1::FormatWait {
        member: member.into(),
        away,
        format: 1,
    };
    seen.status.sequencer.formats = Some(v1::Formats {
        in_force: 1,
        understood: 2,
        waits_for: vec![wait("node/2", false), wait("node/5", true)],
    });
    let line = "upgrade: data format 2 is switched on when these processes run the new build: node/2 (older build), node/5 (away)";
    assert!(to_text(&seen, false).contains(line));
    assert_eq!(health(&seen), Health::Healthy);
    assert_eq!(to_json(&seen)["format"]["waits_for"][1]["member"], "node/5");
    seen.status.materializers[0].1.as_mut().unwrap().formats = Some(v1::Formats {
        in_force: 1,
        understood: 1,
        waits_for: Vec::new(),
    });
    assert_eq!(to_json(&seen)["format"]["understood"], 2);
    seen.status.sequencer.formats = Some(v1::Formats::default());
    assert!(!to_text(&seen, false).contains("upgrade"));
}

#[test]
fn the_first_release_is_named_and_no_repair_is_promised() {
    let mut seen = seen();
    seen.status.sequencer.formats = None;
    assert!(to_text(&seen, false).contains("upgrade: the leading sequencer runs an older build"));
    assert_eq!(health(&seen), Health::Healthy);
    seen.status.materializers[0]
        .1
        .as_mut()
        .unwrap()
        .short_groups = vec![3];
    assert!(only(&seen).act.starts_with("continue the upgrade"));
}
