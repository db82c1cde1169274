//! Other units take the place of one that is away for a long time, and it takes part again when it returns (LOG-D7,
//! FOLD-B16).
#![allow(clippy::unwrap_used, reason = "a test fails by it")]

use crate::stored::{
    COPIES, FILES, SEED, files_are_whole, files_can_be_read, is_used, put_all, until,
};
use dfs_fs::Fs;
use dfs_fs::v1::{Setting, SettingChanged};
use dfs_sim::{Processes, quiet_from};
use std::time::Duration;

/// The value of the setting `repair_after_seconds`. Its default would only add idle time.
const WAIT: Duration = Duration::from_secs(40);
/// A group has its units again within this time.
const BACK_WITHIN_S: u64 = 600;
/// A unit is away a little longer than the leader has watched it.
const A_WHILE: Duration = Duration::from_secs(10);
/// A unit that returns gets its place back after this time.
const A_MINUTE: Duration = Duration::from_secs(60);

/// Sets `repair_after_seconds`, and writes the files.
async fn prepare(processes: &Processes, writer: &Fs, wait: Duration) {
    processes.until_newest_format().await;
    let changed = SettingChanged {
        setting: Setting::RepairAfterSeconds as u32,
        value: Some(wait.as_secs()),
    };
    writer.set_settings(vec![changed]).await.unwrap();
    put_all(processes, writer).await;
}

/// Returns whether any group is to get other units.
async fn groups_change(processes: &Processes) -> bool {
    let statuses = processes.statuses().await;
    let mut groups = statuses.iter().flat_map(|status| &status.groups);
    groups.any(|group| !group.next_unit_ids.is_empty())
}

async fn has_all_copies(processes: &Processes) -> bool {
    !groups_change(processes).await && processes.extents().await == FILES * COPIES
}

/// A unit leaves for longer than [`WAIT`], so that a fourth one has to make its copies.
async fn leave(processes: &Processes, [writer, reader, next]: &[Fs; 3]) -> Result<(), String> {
    prepare(processes, writer, WAIT).await;
    let unit_id = processes.unit_id(0).unwrap();
    assert!(is_used(processes, unit_id).await);
    processes.crash_units(&[0]);
    processes.sleep(WAIT - A_WHILE).await;
    assert!(!groups_change(processes).await, "it may return");
    until(processes, reader, async || {
        !is_used(processes, unit_id).await
    })
    .await?;
    files_can_be_read(reader).await?;
    assert_eq!(processes.extents().await, FILES * COPIES);
    processes.start_units(&[0]);
    until(processes, reader, async || processes.unit_id(0).is_some()).await?;
    // Its old copies are not needed, and it can store new files.
    until(processes, reader, async || has_all_copies(processes).await).await?;
    put_all(processes, next).await;
    assert!(is_used(processes, unit_id).await, "it takes part again");
    files_can_be_read(reader).await
}

#[test]
fn files_get_the_copies_of_a_unit_that_is_away_from_others() {
    quiet_from(SEED, 4, |processes, clients| async move {
        leave(&processes, &clients).await.unwrap();
    });
}

/// Units delete copies as soon as others ask for them, and not after all new copies were verified.
#[test]
fn a_build_that_deletes_the_sources_of_a_repair_is_caught() {
    quiet_from(SEED, 4, |processes, clients| async move {
        processes.delete_early();
        let why = leave(&processes, &clients)
            .await
            .expect_err("nobody noticed");
        assert!(why.contains("lacks an extent"), "{why}");
    });
}

/// The unit returns while others copy its files, and has lost some of them.
async fn return_early(processes: &Processes, [writer, reader, _]: &[Fs; 3]) -> Result<(), String> {
    // The fourth unit is away for two minutes, and must not be replaced.
    let wait = 2 * A_MINUTE + A_WHILE;
    prepare(processes, writer, wait).await;
    let unit_id = processes.unit_id(0).unwrap();
    processes.crash_units(&[0]);
    processes.sleep(wait - A_WHILE).await;
    until(processes, reader, async || groups_change(processes).await).await?;
    // The only other unit cannot complete the copies before this one has been back for a minute.
    processes.crash_units(&[3]);
    processes.lose_extents(0);
    processes.sleep(2 * A_MINUTE).await;
    processes.start_units(&[3]);
    let is_back = async || is_used(processes, unit_id).await && has_all_copies(processes).await;
    for _ in 0..BACK_WITHIN_S {
        if is_back().await {
            break;
        }
        processes.sleep(Duration::from_secs(1)).await;
    }
    assert!(is_back().await, "the group has its units again");
    files_are_whole(processes, reader).await?;
    files_can_be_read(reader).await
}

#[test]
fn a_unit_that_returns_during_the_repair_keeps_its_place_and_fetches_what_it_lacks() {
    quiet_from(SEED, 4, |processes, clients| async move {
        return_early(&processes, &clients).await.unwrap();
    });
}

/// Only the removed unit has the files. Their groups change anyway, and get the files back after it is restored.
#[test]
fn a_removed_unit_is_a_source_after_others_have_taken_its_place() {
    quiet_from(SEED, 4, |processes, [writer, reader, _]| async move {
        let unit_id = processes.unit_id(0).unwrap();
        processes.crash_units(&[3]);
        processes.sleep(A_WHILE).await;
        put_all(&processes, &writer).await;
        processes.crash_units(&[0]);
        processes.lose_extents(1);
        processes.lose_extents(2);
        processes.start_units(&[3]);
        processes.sleep(A_WHILE).await;
        processes.give_up(unit_id).await;
        processes.sleep(A_MINUTE).await;
        assert!(!is_used(&processes, unit_id).await);
        assert!(files_can_be_read(&reader).await.is_err());
        processes.restore(unit_id).await;
        processes.start_units(&[0]);
        processes.sleep(A_MINUTE).await;
        files_are_whole(&processes, &reader).await.unwrap();
        files_can_be_read(&reader).await.unwrap();
    });
}

/// A switch has failed: units that leave together are not replaced.
#[test]
fn units_that_leave_together_keep_their_places() {
    quiet_from(SEED, 6, |processes, clients| async move {
        let [writer, reader, _] = &clients;
        prepare(&processes, writer, WAIT).await;
        processes.crash_units(&[0, 1, 2]);
        processes.sleep(WAIT + 6 * A_WHILE).await;
        assert!(!groups_change(&processes).await);
        processes.start_units(&[0, 1, 2]);
        processes.sleep(A_WHILE).await;
        files_are_whole(&processes, reader).await.unwrap();
        files_can_be_read(reader).await.unwrap();
    });
}
