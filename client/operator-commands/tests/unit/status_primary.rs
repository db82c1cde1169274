//! Tests what `status` says when no primary answers: it was replaced, it is out of reach, or a spare could take over.
use super::super::problems::removal::{Irreplaceable, irreplaceable};
use super::super::problems::{possible_replicas, problems};
use super::super::{Seen, to_text};
use super::slices::history_with_snapshot;
use super::{closed_stripe, seen, whats};
use dfs_fs::Refusal;
use dfs_wire::{Code, v1};

fn with_writable_log() -> Seen {
    let mut seen = seen();
    seen.status.sequencer.stripes = vec![v1::StripeState {
        units: vec![seen.status.units[0].0.clone()],
        write_quorum: 1,
        ..Default::default()
    }];
    seen
}

/// A materializer whose directory was emptied joins as a new one, which does not take over by itself.
#[test]
fn where_the_only_primary_was_replaced_the_way_to_another_is_told() {
    let mut seen = with_writable_log();
    let mut other = seen.status.materializers[0].clone();
    other.0.node_id = 5;
    other.1.as_mut().unwrap().role = "replica".into();
    seen.status.materializers[0].1 = Err(Refusal::new(Code::Absent, "node 0", "it has gone"));
    seen.status.materializers.push(other);
    let found = problems(&seen);
    let what = "no materializer is the primary: nothing can be written";
    assert_eq!(found[0].what, what);
    assert!(
        found[0].act.ends_with("dfsctl node remove materializer/0"),
        "{found:?}"
    );
    // Both had lost their directories, and the second removal was advised only after the first.
    let mut second = seen.status.materializers[0].clone();
    second.0.node_id = 1;
    seen.status.materializers.insert(1, second);
    let both = "dfsctl node remove materializer/0 && dfsctl node remove materializer/1";
    assert!(problems(&seen)[0].act.ends_with(both), "{seen:?}");
}

#[test]
fn a_primary_behind_a_full_link_is_not_called_missing() {
    let mut seen = with_writable_log();
    let mut other = seen.status.materializers[0].clone();
    (other.0.node_id, other.1.as_mut().unwrap().role) = (5, "replica".into());
    seen.status.materializers.push(other);
    let (primary, answer) = &mut seen.status.materializers[0];
    primary.primary_of = vec![dfs_wire::CONTROL_SHARD];
    *answer = Err(Refusal::new(Code::Unavailable, "node 0", "it is silent"));
    assert!(whats(&seen)[0].ends_with("although the sequencer hears it"));
    seen.status.materializers[0].0.gone = true;
    assert!(whats(&seen)[0].starts_with("no materializer is the primary"));
}

#[test]
fn a_spare_is_named_and_nobody_is_told_to_wait_for_it() {
    let mut seen = with_writable_log();
    let mut spare = seen.status.materializers[0].clone();
    let answer = spare.1.as_mut().unwrap();
    (spare.0.node_id, answer.role) = (5, "replica".into());
    answer.settings.get_or_insert_default().replicas = 1;
    seen.status.materializers.push(spare);
    let text = to_text(&seen, false);
    assert!(text.contains("\nspare: materializer/5; "), "{text}");
    assert!(text.contains("\nmaterializer/5  spare  "), "{text}");
    let (primary, answer) = &mut seen.status.materializers[0];
    primary.gone = true;
    *answer = Err(Refusal::new(Code::Unavailable, "node 0", "it is down"));
    let advice = "let a spare take over: dfsctl node remove materializer/0";
    assert!(problems(&seen).iter().any(|it| it.act.ends_with(advice)));
    assert!(to_text(&seen, false).contains("\nspare: materializer/5\n"));
    seen.status.materializers[1].0.replica_of = vec![0];
    assert!(!to_text(&seen, false).contains("spare"));
    assert_eq!(possible_replicas(&seen), 1, "the setting allows only one");
}

#[test]
fn a_new_materializer_needs_the_removal_of_all_lost_replicas() {
    let mut seen = with_writable_log();
    let mut new = seen.status.materializers.remove(0);
    let lost = |node_id, code| {
        let member = v1::Member {
            node_id,
            gone: true,
            ..new.0.clone()
        };
        (member, Err(Refusal::new(code, "a node", "it is down")))
    };
    seen.status.materializers = vec![lost(3, Code::Absent), lost(4, Code::Unavailable)];
    (new.0.node_id, new.1.as_mut().unwrap().role) = (5, "replica".into());
    seen.status.materializers.push(new);
    let advises = |seen: &_, end| problems(seen).iter().any(|it| it.act.ends_with(end));
    let both = "take over: dfsctl node remove materializer/3 && dfsctl node remove materializer/4";
    assert!(advises(&seen, both));
    seen.status.materializers.retain(|(it, _)| it.node_id != 3);
    assert!(advises(
        &seen,
        "take over: dfsctl node remove materializer/4"
    ));
}

#[test]
fn a_successor_that_waits_for_the_log_does_not_replace_the_last_tree() {
    for code in [Code::Absent, Code::Unavailable] {
        let mut seen = with_writable_log();
        let gap = closed_stripe(v1::StripeReach::Away);
        seen.status.sequencer.stripes.insert(0, gap);
        let mut other = seen.status.materializers[0].clone();
        (other.0.node_id, other.1.as_mut().unwrap().role) = (5, "replica".into());
        seen.status.materializers.push(other);
        seen.status.materializers[0].0.gone = true;
        seen.status.materializers[0].1 = Err(Refusal::new(code, "node 0", "it is down"));
        assert_eq!(irreplaceable(&seen, 0), None);
        let answer = seen.status.materializers[1].1.as_mut().unwrap();
        (answer.applied_lsn, answer.awaits_log) = (3, true);
        answer.halted = "log at LSN 4".into();
        assert!(irreplaceable(&seen, 0).is_some());
        let text = to_text(&seen, false);
        assert!(!text.contains("node remove materializer/0"), "{text}");
    }
}

#[test]
fn a_successor_that_cannot_load_the_snapshot_does_not_replace_the_last_tree() {
    // Only unit 7 is in the cluster. Without a primary, it may lack extents of the snapshot.
    for (trim_lsn, unit, flag) in [
        (5, 7, Some(" --give-up shard:0")),
        (5, 8, None),
        (1, 8, Some("")),
    ] {
        let mut seen = with_writable_log();
        seen.status.sequencer.history = Some(history_with_snapshot(trim_lsn, unit));
        let mut other = seen.status.materializers[0].clone();
        let answer = other.1.as_mut().unwrap();
        (other.0.node_id, answer.applied_lsn) = (5, 0);
        answer.role = "catching up".into();
        seen.status.materializers.push(other);
        let (member, answer) = &mut seen.status.materializers[0];
        member.gone = true;
        *answer = Err(Refusal::new(Code::Unavailable, "node 0", "it is down"));
        let risk = irreplaceable(&seen, 0);
        assert_eq!(risk.is_some(), trim_lsn > 1);
        let is_known = matches!(risk, Some(Irreplaceable::Known(_)));
        assert_eq!(is_known, flag.is_none());
        let text = to_text(&seen, false);
        let mut offers = text
            .lines()
            .filter_map(|it| it.split_once("node remove materializer/0"));
        assert_eq!(offers.next().map(|(_, rest)| rest), flag, "{text}");
    }
}
