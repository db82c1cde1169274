//! A divided block map keeps what files need and frees the rest, also after a store is lost or damaged (FOLD-H1 to H6).
#![allow(clippy::unwrap_used, reason = "a test fails by it")]

use crate::slices::{SEED, a_replica, assert_same_digests, at};
use bytes::Bytes;
use dfs_fs::{Code, Fs, When, WriteOptions, source_of};
use dfs_node::roles::view::{Keyspace, Read, View};
use dfs_sim::{
    FIRST_SEED_WITH_BUCKETS, FIRST_SEED_WITH_DRAINS, Options, Processes, quiet_with, run,
};
use dfs_wire::v1;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

const FILES: usize = 24;
const SESSIONS_ENDED: Duration = Duration::from_secs(11);
/// Garbage is deleted within this time.
const COLLECTED: Duration = Duration::from_secs(25);

/// Each file has one extent and its own session, so they are in different buckets.
async fn put(processes: &Processes, file: usize) {
    let (fs, path) = (processes.client().await, at(&file.to_string()));
    Box::pin(fs.write(&path, source_of(vec![7; 70_000]), WriteOptions::default()))
        .await
        .unwrap();
    fs.close().await.unwrap();
}

async fn divided(processes: &Processes, fs: &Fs) {
    for file in 0..FILES {
        if file == FILES / 2 {
            processes.divide_block_map(fs, 2).await;
        }
        put(processes, file).await;
    }
    processes.sleep(SESSIONS_ENDED).await;
}

/// Returns the keys of the holds of files in one store.
fn holds_in(processes: &Processes, name: &str) -> Vec<Bytes> {
    let state = processes.store(name).snapshot();
    let keys = state
        .scan(Keyspace::Blocks, &[], &[0xff])
        .map(|it| it.unwrap().0);
    keys.filter(|key| key[16..24] == [0; 8]).collect()
}

fn assert_copies(processes: &Processes, copies: usize, files: usize) {
    let shares = Vec::from_iter(
        processes
            .materializers()
            .iter()
            .map(|it| holds_in(processes, it)),
    );
    assert_eq!(shares.concat().len(), copies * files);
    assert_eq!(BTreeSet::from_iter(shares.concat()).len(), files);
    assert!(copies == 3 || shares.iter().all(|it| it.len() < files));
}

async fn remove_half(processes: &Processes, fs: &Fs) {
    for file in (0..FILES).step_by(2) {
        let removed = fs.remove(&at(&file.to_string()), false).await.unwrap();
        fs.forget_history(removed.lsn).await.unwrap();
    }
    processes.sleep(COLLECTED).await;
}

async fn assert_stored(processes: &Processes, fs: &Fs, files: impl Iterator<Item = usize>) {
    for path in files.map(|it| it.to_string()) {
        // `lacking` accepts a file without extents.
        assert_eq!(
            fs.locate(&at(&path), When::Head).await.unwrap().value.len(),
            1
        );
        assert_eq!(processes.lacking(fs, &path).await, None);
    }
}

async fn assert_other_half(processes: &Processes, fs: &Fs) {
    assert_stored(processes, fs, (1..FILES).step_by(2)).await;
    assert!(processes.lacking(fs, "0").await.is_some(), "it is removed");
    assert_eq!(processes.deleted().len(), FILES / 2);
}

/// Returns the store, which has then lost all holds of files.
async fn lose_holds(processes: &Processes, fs: &Fs, name: &str) -> Arc<impl View + use<>> {
    let (store, holds) = (processes.store(name), holds_in(processes, name).into_iter());
    store
        .forget(holds.map(|key| (Keyspace::Blocks, key)).collect())
        .unwrap();
    // Only the states after the next record have the damage.
    fs.mkdir(&at("next"), None, false).await.unwrap();
    store
}

pub(crate) fn is_replaced(processes: &Processes, name: &str, store: &Arc<impl View>) -> bool {
    !std::ptr::addr_eq(Arc::as_ptr(store), Arc::as_ptr(&processes.store(name)))
}

/// Digests are compared after each 16 records. Afterwards, at least ten records fit before the next comparison.
pub(crate) async fn pass_a_digest(fs: &Fs) {
    for directory in 0.. {
        let made = fs.mkdir(&at(&format!("d{directory}")), None, false).await;
        if made.unwrap().lsn % 16 < 5 && directory > 16 {
            break;
        }
    }
}

/// Some buckets are then away for 20 s.
async fn crash_replicas(processes: &Processes) {
    let primary = processes.primary().await;
    let others = processes
        .materializers()
        .iter()
        .filter(|it| **it != primary);
    others.for_each(|it| processes.crash(it));
}

async fn collection_waits(processes: &Processes) -> bool {
    let mut jobs = processes
        .statuses()
        .await
        .into_iter()
        .flat_map(|it| it.jobs)
        .flat_map(|it| it.jobs);
    jobs.any(|it| it.name == "collect" && it.waits_for.contains("materializers"))
}

#[test]
fn seeds_with_buckets_are_good() {
    for seed in [3, 28, 30, 1121] {
        if let Err(failure) = run(FIRST_SEED_WITH_BUCKETS + seed, &Options::default()) {
            panic!("{failure}");
        }
    }
}

#[test]
fn seeds_with_drains_are_good() {
    for seed in [3, 30] {
        if let Err(failure) = run(FIRST_SEED_WITH_DRAINS + seed, &Options::default()) {
            panic!("{failure}");
        }
    }
}

#[test]
fn each_store_has_its_share_and_units_are_repaired_and_freed() {
    quiet_with(SEED, |processes, [fs, ..]| async move {
        divided(&processes, &fs).await;
        for copies in [3, 2] {
            processes.divide_block_map(&fs, copies).await;
            assert_copies(&processes, copies as usize, FILES);
            fs.take_snapshot().await.unwrap();
        }
        processes.lose_extents(0);
        remove_half(&processes, &fs).await;
        assert_copies(&processes, 2, FILES / 2);
        assert_other_half(&processes, &fs).await;
        assert_same_digests(&processes).await;
    });
}

#[test]
fn deletions_wait_for_a_second_holder_which_loads_its_share_from_a_snapshot() {
    quiet_with(SEED, |processes, [fs, ..]| async move {
        divided(&processes, &fs).await;
        let lost = processes.primary().await;
        processes.crash(lost);
        remove_half(&processes, &fs).await;
        fs.take_snapshot().await.unwrap();
        assert!(processes.deleted().is_empty());
        assert!(collection_waits(&processes).await);
        processes.start(lost);
        processes.sleep(COLLECTED).await;
        assert!(!collection_waits(&processes).await);
        assert_copies(&processes, 2, FILES / 2);
        assert_other_half(&processes, &fs).await;
    });
}

#[test]
fn a_store_that_has_lost_holds_destroys_no_file_and_is_replaced() {
    for is_primary in [true, false] {
        quiet_with(SEED, |processes, [fs, ..]| async move {
            divided(&processes, &fs).await;
            let mut names = [a_replica(&processes).await, processes.primary().await];
            names.rotate_left(is_primary.into());
            let (damaged, healthy) = (
                lose_holds(&processes, &fs, names[0]).await,
                processes.store(names[1]),
            );
            remove_half(&processes, &fs).await;
            processes.sleep(2 * COLLECTED).await;
            assert!(is_replaced(&processes, names[0], &damaged));
            assert!(!is_replaced(&processes, names[1], &healthy));
            assert_copies(&processes, 2, FILES / 2);
            assert_other_half(&processes, &fs).await;
        });
    }
}

/// Both running replicas read some buckets from the damaged store, so their majority proves nothing.
#[test]
fn the_only_running_holder_of_a_bucket_lets_nothing_be_deleted() {
    quiet_with(SEED, |processes, [fs, ..]| async move {
        divided(&processes, &fs).await;
        let (primary, away) = (processes.primary().await, a_replica(&processes).await);
        let [own, shared] = [primary, away].map(|it| holds_in(&processes, it));
        let lost = own.into_iter().filter(|it| shared.contains(it));
        processes.crash(away);
        processes
            .store(primary)
            .forget(lost.map(|it| (Keyspace::Blocks, it)).collect())
            .unwrap();
        remove_half(&processes, &fs).await;
        assert_stored(&processes, &fs, (1..FILES).step_by(2)).await;
    });
}

/// The new list of the unit lacks these extents, so only the other holder of their buckets shows that they are needed.
#[test]
fn a_repair_does_not_rely_on_one_holder() {
    quiet_with(SEED, |processes, [fs, ..]| async move {
        divided(&processes, &fs).await;
        lose_holds(&processes, &fs, processes.primary().await).await;
        processes.lose_extents(0);
        processes.sleep(COLLECTED).await;
        assert_stored(&processes, &fs, 0..FILES).await;
    });
}

#[test]
fn a_snapshot_finds_lost_holds() {
    quiet_with(SEED, |processes, [fs, ..]| async move {
        divided(&processes, &fs).await;
        let name = processes.primary().await;
        let damaged = lose_holds(&processes, &fs, name).await;
        let _ = fs.take_snapshot().await; // the first attempt finds the damage
        processes.divide_block_map(&fs, 2).await;
        assert!(is_replaced(&processes, name, &damaged));
        fs.take_snapshot().await.unwrap();
    });
}

#[test]
fn a_bucket_with_one_holder_is_computed_from_the_log_and_not_copied() {
    quiet_with(SEED, |processes, [fs, ..]| async move {
        divided(&processes, &fs).await;
        let primary = processes.primary().await;
        let others = Vec::from_iter(
            processes
                .materializers()
                .iter()
                .filter(|it| **it != primary),
        );
        processes.crash(others[0]);
        lose_holds(&processes, &fs, others[1]).await;
        fs.change_shards(v1::change_shards::Change::BucketCopies(0))
            .await
            .unwrap();
        for file in FILES..2 * FILES {
            put(&processes, file).await;
            processes.sleep(Duration::from_millis(800)).await;
        }
        assert_eq!(holds_in(&processes, primary).len(), 2 * FILES);
    });
}

#[test]
fn files_are_served_while_buckets_are_away_and_are_repaired_afterwards() {
    quiet_with(SEED, |processes, [fs, ..]| async move {
        divided(&processes, &fs).await;
        let begun = fs.env().now();
        crash_replicas(&processes).await;
        put(&processes, FILES).await;
        assert_stored(&processes, &fs, 0..FILES).await;
        assert!(fs.env().now() - begun < Duration::from_secs(10));
        processes.lose_extents(0);
        processes.sleep(2 * COLLECTED).await;
        assert_stored(&processes, &fs, 0..FILES).await;
        assert!(processes.deleted().is_empty());
    });
}

#[test]
fn a_pin_that_has_caught_up_lets_writers_continue_while_buckets_are_away() {
    quiet_with(SEED, |processes, [fs, ..]| async move {
        divided(&processes, &fs).await;
        let [slow, blocking] = ["consumer/slow", "consumer/blocking"].map(|it| it.parse().unwrap());
        for (id, budget) in [(&slow, 1 << 30), (&blocking, 10_000)] {
            let options = v1::PinOptions {
                budget_bytes: Some(budget),
                policy: Some(v1::PinPolicy::Block.into()),
                ..v1::PinOptions::default()
            };
            fs.create_pin(id, &at("/"), When::Head, options)
                .await
                .unwrap();
        }
        let removed = fs.remove(&at("0"), false).await.unwrap();
        fs.forget_history(removed.lsn).await.unwrap();
        processes.sleep(Duration::from_secs(3)).await;
        crash_replicas(&processes).await;
        processes.sleep(Duration::from_secs(3)).await;
        let refusal = fs.mkdir(&at("new"), None, false).await.unwrap_err();
        assert_eq!(refusal.code(), Code::NoSpace);
        let seen = fs.pin(&blocking).await.unwrap();
        let to = v1::MovePin {
            lsn: seen.lsn,
            position: Bytes::new(),
        };
        fs.advance_pin(&blocking, seen.value.pin.unwrap().version, to)
            .await
            .unwrap();
        processes.sleep(Duration::from_secs(3)).await;
        fs.mkdir(&at("new"), None, false).await.unwrap();
    });
}

#[test]
fn the_status_stays_current_while_the_buckets_of_lost_extents_are_away() {
    quiet_with(SEED, |processes, [fs, ..]| async move {
        divided(&processes, &fs).await;
        let holdings = async || {
            Vec::from_iter(
                processes
                    .statuses()
                    .await
                    .into_iter()
                    .flat_map(|it| it.holdings),
            )
        };
        (0..holdings().await.len()).for_each(|unit| processes.lose_extents(unit));
        processes.sleep(COLLECTED).await;
        crash_replicas(&processes).await;
        let removed = fs.remove(&at("0"), false).await.unwrap();
        processes.sleep(Duration::from_secs(5)).await;
        fs.forget_history(removed.lsn).await.unwrap();
        processes.sleep(Duration::from_secs(8)).await;
        assert!(collection_waits(&processes).await);
        assert!(
            holdings()
                .await
                .iter()
                .any(|it| it.lost.unwrap().extents > 0)
        );
    });
}

/// FOLD-B10. The block map is not divided here.
#[test]
fn a_difference_that_blocks_deletions_is_settled_on_an_idle_log() {
    quiet_with(SEED, |processes, [fs, ..]| async move {
        put(&processes, 0).await;
        processes.sleep(SESSIONS_ENDED).await;
        let name = a_replica(&processes).await;
        let store = processes.store(name);
        store.flip(Keyspace::Blocks, &holds_in(&processes, name)[0]);
        pass_a_digest(&fs).await;
        let removed = fs.remove(&at("0"), false).await.unwrap();
        fs.forget_history(removed.lsn).await.unwrap();
        let deadline = fs.env().now() + COLLECTED;
        while !is_replaced(&processes, name, &store) {
            assert!(processes.deleted().is_empty() && fs.env().now() < deadline);
            processes.sleep(Duration::from_millis(10)).await;
        }
        processes.sleep(deadline - fs.env().now()).await;
        assert_eq!(processes.deleted().len(), 1);
    });
}

/// FOLD-B10. The block map is not divided here either.
#[test]
fn the_collection_says_that_it_waits_for_a_majority() {
    quiet_with(SEED, |processes, [fs, ..]| async move {
        put(&processes, 0).await;
        processes.sleep(SESSIONS_ENDED).await;
        let primary = processes.primary().await;
        let others = || {
            processes
                .materializers()
                .iter()
                .filter(|it| **it != primary)
        };
        others().for_each(|it| processes.crash(it));
        let removed = fs.remove(&at("0"), false).await.unwrap();
        fs.forget_history(removed.lsn).await.unwrap();
        processes.sleep(COLLECTED).await;
        assert!(collection_waits(&processes).await && processes.deleted().is_empty());
        others().for_each(|it| processes.start(it));
        processes.sleep(COLLECTED).await;
        assert!(!collection_waits(&processes).await && processes.deleted().len() == 1);
    });
}
