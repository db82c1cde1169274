//! Tests what `status` and `node drain` conclude about draining materializers.
use super::super::Seen;
use super::super::materializer_drains::{awaited, last_rack};
use super::super::materializer_troubles::with_troubles;
use super::super::problems::{problems, unmet_settings};
use super::super::slices::{Share, Slices};
use super::slices::{holding, kill};

/// Returns three replicas with two copies of each slice. Node 1 is the primary, and node 3 has left the set.
fn with_drained_fourth() -> Seen {
    let mut seen = holding([&[1], &[0, 1], &[0]]);
    let mut fourth = seen.status.materializers[0].clone();
    (fourth.0.node_id, fourth.0.draining, fourth.0.applied_lsn) = (3, true, 9);
    let report = fourth.1.as_mut().unwrap().slices.as_mut().unwrap();
    report.held.clear();
    seen.status.materializers.push(fourth);
    for (member, answer) in &mut seen.status.materializers {
        let answer = answer.as_mut().unwrap();
        answer.settings.get_or_insert_default().replicas = 4;
        member.replica_of = Vec::from_iter((member.node_id < 3).then_some(0));
        if member.node_id != 1 {
            answer.role = "replica".into();
        }
    }
    seen
}

#[test]
fn no_advice_makes_a_waiting_drain_give_up_copies() {
    let mut seen = with_drained_fourth();
    for node in [0, 2] {
        seen.status.materializers[node].0.draining = true;
    }
    let all = unmet_settings(&seen).into_iter().map(|it| it.act);
    let advice = Vec::from_iter(all.filter(|it| it.contains("materializer")));
    assert_eq!(advice.len(), 1, "{advice:?}");
    assert!(
        advice[0].ends_with("config set shard_replicas 3"),
        "{advice:?}"
    );
}

#[test]
fn a_stopped_materializer_is_drained_if_it_had_left_the_set() {
    let mut seen = with_drained_fourth();
    kill(&mut seen, 3);
    assert_eq!(awaited(&seen, 3), None);
    seen.status.materializers[3].0.replica_of = vec![0];
    assert!(awaited(&seen, 3).is_some());
    // A new leader of the sequencers has never heard it.
    let member = &mut seen.status.materializers[3].0;
    (member.replica_of, member.applied_lsn) = (Vec::new(), 0);
    assert!(awaited(&seen, 3).is_some());
}

#[test]
fn drained_members_that_were_switched_off_are_to_be_removed() {
    let mut seen = with_drained_fourth();
    kill(&mut seen, 3);
    super::with_units(&mut seen, 2);
    let unit = &mut seen.status.units[1].0;
    (unit.live, unit.drained) = (false, true);
    let advice = Vec::from_iter(problems(&seen).into_iter().map(|it| it.act));
    for end in ["unit/8", "materializer/3"] {
        let is_it = |it: &String| it.starts_with("it was drained") && it.ends_with(end);
        assert!(advice.iter().any(is_it), "{advice:?}");
    }
}

#[test]
fn only_the_drain_of_the_last_materializer_in_a_second_rack_leaves_one_rack() {
    let mut seen = with_drained_fourth();
    let all = seen.status.materializers.iter_mut();
    for ((member, _), rack) in all.zip(["a", "b", "b", "c"]) {
        member.rack = rack.into();
    }
    assert_eq!([0, 1].map(|id| last_rack(&seen, id)), [Some("b"), None]);
    seen.status.materializers[0].0.rack = "b".into();
    assert_eq!(last_rack(&seen, 0), None);
}

#[test]
fn slices_that_a_draining_materializer_still_has_are_counted() {
    let mut seen = with_drained_fourth();
    let answer = seen.status.materializers[3].1.as_mut().unwrap();
    answer.slices.as_mut().unwrap().held = vec![0, 1];
    kill(&mut seen, 2);
    let shares = Slices::all(&seen).next().unwrap().shares;
    let leaving = Vec::from_iter(shares.iter().map(Share::leaving));
    assert_eq!(leaving, [Some(0), Some(0), None, Some(2)]);
}

#[test]
fn a_wait_names_a_full_disk() {
    let mut seen = with_drained_fourth();
    seen.status.materializers[2].1.as_mut().unwrap().full = true;
    // No move waits for the drained one.
    kill(&mut seen, 3);
    let slices = Slices::all(&seen).next().unwrap();
    let line = with_troubles("moving".into(), &seen, |it| slices.involves(it.node_id));
    assert_eq!(line, "moving; materializer/2 has a full disk");
}
