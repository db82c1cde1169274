//! Existing files get another redundancy, and no extent moves before every unit there has its copy (FOLD-B13).
use std::time::Duration;

use dfs_wire::format::{FORMAT, MERGES};
use dfs_wire::jobs::{Kind, reported};

use super::formats::{in_force, says, uses};
use super::inventory::{Depot, LENGTH};
use super::*;

/// Returns the group in which the extent of this file lies.
async fn group_of(depot: &mut Depot, file: &str) -> v1::Group {
    let entry = depot.client.stat(file, None).await.unwrap();
    let group = entry.content.unwrap().extents[0].group;
    let groups = depot.node.role.status().await.unwrap().groups;
    let mut groups = groups.into_iter();
    groups.find(|row| row.group == group).unwrap()
}

/// Copying takes minutes, so a unit may have lost its first copies when the last ones are made.
#[test]
fn an_extent_moves_only_after_its_new_copies_were_confirmed_again() {
    SimWorld::run(790, |world| async move {
        let mut depot = Depot::with(&world, replicated(1), 4).await;
        switch_to(&depot, FORMAT).await;
        let id = depot.put().await;
        depot.is_compared().await;
        let before = group_of(&mut depot, "f1").await;
        *depot.stocks.forgets.lock() = true;
        let convert = v1::mutate::Op::Convert(v1::Convert {
            path: Some(at("f1")),
            redundancy: Some(replicated(2)),
            only_copies: false,
        });
        depot.client.mutate(3, 1, convert).await.unwrap();
        let mut now = before.clone();
        for _ in 0..10_000 {
            now = group_of(&mut depot, "f1").await;
            if now.group != before.group {
                break;
            }
            depot.node.env.sleep(Duration::from_millis(50)).await;
        }
        assert_eq!(now.unit_ids.len(), 2, "it has moved: {now:?}");
        for unit in now.unit_ids {
            assert!(depot.stocks.has_copy(unit, id, now.group), "unit {unit}");
        }
    });
}

#[test]
fn a_conversion_says_how_many_units_it_waits_for() {
    SimWorld::run(792, |world| async move {
        let mut depot = Depot::with(&world, replicated(1), 4).await;
        switch_to(&depot, FORMAT).await;
        depot.put().await;
        depot.is_compared().await;
        depot.set_state(4, v1::UnitState::ReadOnly, 9);
        let convert = v1::mutate::Op::Convert(v1::Convert {
            path: Some(at("f1")),
            redundancy: Some(replicated(4)),
            only_copies: false,
        });
        depot.client.mutate(3, 1, convert).await.unwrap();
        let waits_for = "1 more log unit (replicated-4 needs 4, and 3 can take files now)";
        let is_said = async |depot: &Depot| {
            let status = depot.node.role.status().await.unwrap();
            let mut conversions = status.conversions.iter();
            conversions.any(|conversion| conversion.waits_for == waits_for)
        };
        depot.until("said", is_said).await;
    });
}

/// The last check cannot tell that such a file is still below the directory, so it fails in every round.
#[test]
fn a_conversion_ends_although_a_very_deep_file_keeps_its_redundancy() {
    SimWorld::run(793, |world| async move {
        let mut depot = Depot::with(&world, replicated(2), 4).await;
        switch_to(&depot, FORMAT).await;
        depot.put().await;
        depot.is_compared().await;
        let mut changes = Vec::new();
        for (moved, top) in [("f1", "a"), ("a", "b"), ("b", "c")] {
            let deepest = format!("{top}{}", "/d".repeat(1400));
            changes.push(crate::alone::make(&deepest));
            changes.push(rename(moved, &format!("{deepest}/{moved}")));
        }
        changes.push(v1::mutate::Op::Convert(v1::Convert {
            path: Some(at("c")),
            redundancy: Some(replicated(1)),
            only_copies: false,
        }));
        for (seq, change) in (1..).zip(changes) {
            depot.client.mutate(3, seq, change).await.unwrap();
        }
        let has_ended = async |depot: &Depot| {
            let status = depot.node.role.status().await.unwrap();
            let kept = Vec::from_iter(status.kept_extents.iter().map(|it| it.extents));
            status.conversions.is_empty() && kept == [1]
        };
        depot.until("ended", has_ended).await;
    });
}

/// The primary fails after units have made copies, and before it records the move.
#[test]
fn copies_in_a_group_that_the_extent_never_reached_are_deleted() {
    SimWorld::run(791, |world| async move {
        let mut depot = Depot::with(&world, replicated(1), 4).await;
        switch_to(&depot, FORMAT).await;
        let id = depot.put().await;
        depot.is_compared().await;
        let own = group_of(&mut depot, "f1").await;
        let mut groups = depot.groups().await.into_iter();
        let other = groups.find(|group| group.unit_ids != own.unit_ids).unwrap();
        let unit = other.unit_ids[0];
        depot.stocks.copy_to(unit, id, LENGTH, other.group);
        depot.stocks.restart(unit, depot.stocks.held(unit));
        let is_work = async |depot: &Depot| {
            let jobs = reported(&depot.node.role.status().await.unwrap()).unwrap_or_default();
            jobs.iter()
                .any(|job| job.name.kind == Kind::Collect && job.progress.total_bytes > 0)
        };
        depot.until("shown as work", is_work).await;
        assert!(depot.stocks.has_copy(unit, id, other.group));
        let is_deleted = async |depot: &Depot| !depot.stocks.has_copy(unit, id, other.group);
        depot.until("deleted", is_deleted).await;
        assert!(depot.stocks.has_copy(own.unit_ids[0], id, own.group));
        depot.node.env.sleep(Duration::from_secs(30)).await;
        assert!(!is_work(&depot).await);
        let groups = depot.node.role.status().await.unwrap().groups;
        let frozen = groups.iter().filter(|group| group.frozen);
        assert!(frozen.map(|group| group.group).eq([other.group]));
    });
}

async fn switch_to(depot: &Depot, format: u32) {
    says(&depot.cluster, 1, format);
    in_force(&depot.cluster, format);
    uses(&depot.node, format).await;
}

async fn set_paused_jobs(depot: &mut Depot, seq: u64, value: u64) {
    let changes = vec![v1::SettingChanged {
        setting: v1::Setting::PausedJobs as u32,
        value: Some(value),
    }];
    let set = v1::mutate::Op::SetSettings(v1::SetSettings { changes });
    depot.client.mutate(9, seq, set).await.unwrap();
}

/// Begins a paused conversion of a file in the last format that cannot cancel it, and renames the file. Returns the LSNs
/// of the request and of the rename.
async fn convert_and_rename(depot: &mut Depot) -> (u64, u64) {
    switch_to(depot, MERGES - 1).await;
    depot.put().await;
    depot.is_compared().await;
    let (_, paused) = Kind::Convert.with_pause(&v1::Settings::default(), true);
    set_paused_jobs(depot, 1, paused).await;
    let convert = v1::mutate::Op::Convert(v1::Convert {
        path: Some(at("f1")),
        redundancy: Some(replicated(2)),
        only_copies: false,
    });
    let begun = depot.client.mutate(3, 1, convert).await.unwrap();
    let renamed = depot.client.mutate(3, 2, rename("f1", "g")).await.unwrap();
    (begun.lsn, renamed.lsn)
}

/// Waits until no conversion is left, and returns the cancelled ones.
async fn cancelled_at_the_end(depot: &Depot) -> Vec<u64> {
    let is_over = async |depot: &Depot| {
        let status = depot.node.role.status().await.unwrap();
        status.conversions.is_empty()
    };
    depot.until("over", is_over).await;
    depot.node.role.status().await.unwrap().cancelled_lsns
}

#[test]
fn a_job_whose_rename_was_trimmed_waits_for_a_format_that_can_cancel_it() {
    SimWorld::run(793, |world| async move {
        let mut depot = Depot::with(&world, replicated(1), 4).await;
        let (begun_lsn, renamed_lsn) = convert_and_rename(&mut depot).await;
        depot.node.applied(renamed_lsn).await;
        depot.cluster.log.trim(renamed_lsn + 1);
        set_paused_jobs(&mut depot, 2, 0).await;
        let waits = async |depot: &Depot| {
            let status = depot.node.role.status().await.unwrap();
            let mut conversions = status.conversions.iter();
            conversions.any(|conversion| conversion.waits_for.starts_with("another attempt"))
        };
        depot.until("waiting", waits).await;
        switch_to(&depot, MERGES).await;
        assert_eq!(cancelled_at_the_end(&depot).await, [begun_lsn]);
    });
}

/// An older build would not remember the cancellation, so its state would differ.
#[test]
fn a_job_whose_rename_is_below_the_floor_is_not_cancelled_in_an_older_format() {
    SimWorld::run(794, |world| async move {
        let mut depot = Depot::with(&world, replicated(1), 4).await;
        let (_, until_lsn) = convert_and_rename(&mut depot).await;
        // FOLD-B6b: history is kept until the start is over.
        let forget = || request(Op::ForgetHistory(v1::ForgetHistory { until_lsn }));
        let mut attempts = 0;
        while let Err(refusal) = depot.client.ask(forget()).await {
            attempts += 1;
            assert!(attempts < 600, "{refusal}");
            depot.node.env.sleep(Duration::from_millis(100)).await;
        }
        set_paused_jobs(&mut depot, 2, 0).await;
        assert!(cancelled_at_the_end(&depot).await.is_empty());
        assert_eq!(group_of(&mut depot, "g").await.unit_ids.len(), 1);
    });
}
