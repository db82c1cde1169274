//! Materializers that store only some slices show one tree, also after one is lost or damaged (FOLD-D1 to D9).
#![allow(clippy::unwrap_used, reason = "a test fails by it")]

use bytes::Bytes;
use dfs_fs::{Address, Code, Fs, Refusal, UndoFilter, UndoTarget, When, WriteOptions, source_of};
use dfs_node::roles::view::{Keyspace, Read, View};
use dfs_sim::{FIRST_SEED_WITH_SLICES, Options, Processes, quiet_with, run};
use dfs_wire::v1;
use futures::future::join_all;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// This seed gives three materializers.
pub(crate) const SEED: u64 = 28;
pub(crate) const FILES: usize = 96;
/// The entries of all files do not fit into one record.
const BYTES: usize = 12_000;

pub(crate) fn at(path: &str) -> Address {
    Address::new(path).unwrap()
}

pub(crate) async fn put(fs: &Fs, file: usize, bytes: usize) -> Result<u64, Refusal> {
    let (path, source) = (at(&format!("d/file-{file:03}")), source_of(vec![7; bytes]));
    Ok(Box::pin(fs.write(&path, source, WriteOptions::default()))
        .await?
        .lsn)
}

/// Returns the last LSN.
async fn put_all(fs: &Fs, bytes: usize) -> u64 {
    let all = join_all((0..FILES).map(|file| put(fs, file, bytes))).await;
    all.into_iter().map(Result::unwrap).max().unwrap()
}

async fn assert_sizes(fs: &Fs, when: When, bytes: usize) {
    let listed = fs.list(&at("d"), when, b"", 0).await.unwrap().value;
    let sizes: Vec<_> = listed.entries.iter().map(|it| it.size as usize).collect();
    assert_eq!(sizes, [bytes; FILES]);
}

pub(crate) async fn divided(processes: &Processes, fs: &Fs, copies: u32) -> u64 {
    fs.mkdir(&at("d"), None, true).await.unwrap();
    let lsn = put_all(fs, BYTES).await;
    processes.slice(fs, copies).await;
    lsn
}

/// Returns the keys of the files that one store has.
fn files_in(processes: &Processes, name: &str) -> Vec<Bytes> {
    let state = processes.store(name).snapshot();
    let keys = state
        .scan(Keyspace::Head, &[], &[1])
        .map(|it| it.unwrap().0);
    keys.filter(|key| key[16..].starts_with(b"file-")).collect()
}

fn shares(processes: &Processes) -> Vec<usize> {
    let all = processes.materializers().iter();
    all.map(|name| files_in(processes, name).len()).collect()
}

pub(crate) async fn replicas(processes: &Processes) -> Vec<&'static str> {
    let primary = processes.primary().await;
    let all = processes.materializers().iter().copied();
    all.filter(|it| *it != primary).collect()
}

pub(crate) async fn a_replica(processes: &Processes) -> &'static str {
    replicas(processes).await[0]
}

pub(crate) async fn assert_same_digests(processes: &Processes) {
    processes.sleep(Duration::from_millis(550)).await;
    let all = processes.statuses().await;
    let digests: Vec<_> = all.iter().map(|it| (it.applied_lsn, it.digest)).collect();
    assert_eq!(digests, [digests[0]; 3]);
}

#[test]
fn seeds_with_slices_are_good() {
    for seed in [1, 3, 22, 28, 30] {
        if let Err(failure) = run(FIRST_SEED_WITH_SLICES + seed, &Options::default()) {
            panic!("{failure}");
        }
    }
}

#[test]
fn each_store_has_its_share_of_one_directory_and_the_history_moves_with_it() {
    quiet_with(SEED, |processes, [fs, ..]| async move {
        let first = divided(&processes, &fs, 1).await;
        put_all(&fs, BYTES + 1).await;
        for (copies, share) in [(1, FILES / 3), (2, FILES * 2 / 3), (0, FILES)] {
            processes.slice(&fs, copies).await;
            let shares = shares(&processes);
            assert_eq!(shares.iter().sum::<usize>(), 3 * share);
            assert!(
                shares.iter().all(|it| it.abs_diff(share) <= FILES / 12),
                "{shares:?}"
            );
            assert_sizes(&fs, When::Head, BYTES + 1).await;
            assert_sizes(&fs, When::Lsn(first), BYTES).await;
            fs.take_snapshot().await.unwrap();
        }
        assert_same_digests(&processes).await;
    });
}

#[test]
fn concurrent_changes_of_one_file_share_commits() {
    const WRITES: u8 = 20;
    quiet_with(SEED, |processes, [fs, ..]| async move {
        divided(&processes, &fs, 1).await;
        let (path, fs) = (&at("d/file-000"), &fs);
        put(fs, 0, 1).await.unwrap();
        // The short contents fit into one frame, and the long ones need several.
        for (bytes, commits) in [(10, 1..=2), (8000, 3..=5)] {
            let write = |byte| async move {
                let (source, options) = (source_of(vec![byte; bytes]), WriteOptions::default());
                Box::pin(fs.write(path, source, options)).await.unwrap()
            };
            let done = join_all((0..WRITES).map(write)).await;
            let times = BTreeSet::from_iter(done.iter().map(|it| it.log_time_us));
            assert!(commits.contains(&times.len()), "{done:?}");
            for (byte, committed) in (0..WRITES).zip(done) {
                let reading = fs.read(path, When::Lsn(committed.lsn), None).await.unwrap();
                assert_eq!(reading.collect().await.unwrap(), vec![byte; bytes]);
            }
        }
        assert_same_digests(&processes).await;
    });
}

#[test]
fn a_growing_tree_with_one_file_in_each_directory_is_divided() {
    quiet_with(SEED, |processes, [fs, ..]| async move {
        processes.slice(&fs, 1).await;
        for number in 0..FILES {
            fs.mkdir(&at(&number.to_string()), None, false)
                .await
                .unwrap();
            let (path, source) = (at(&format!("{number}/file-0")), source_of("text"));
            Box::pin(fs.write(&path, source, WriteOptions::default()))
                .await
                .unwrap();
        }
        processes.sleep(Duration::from_secs(5)).await;
        processes.slice(&fs, 1).await;
        let shares = shares(&processes);
        assert!(
            shares.iter().all(|it| (FILES / 4..FILES / 2).contains(it)),
            "{shares:?}"
        );
    });
}

#[test]
fn the_only_copy_of_a_slice_is_computed_again_and_a_new_store_takes_its_share() {
    quiet_with(SEED, |processes, [fs, ..]| async move {
        let first = divided(&processes, &fs, 1).await;
        for bytes in [1, 2] {
            fs.take_snapshot_and_trim().await.unwrap();
            put_all(&fs, bytes).await;
        }
        let lost = a_replica(&processes).await;
        processes.crash(lost);
        assert_sizes(&fs, When::Head, 2).await;
        assert_sizes(&fs, When::Lsn(first), BYTES).await;
        processes.start(lost);
        put_all(&fs, 3).await;
        processes.slice(&fs, 1).await;
        let shares = shares(&processes);
        assert_eq!(shares.iter().sum::<usize>(), FILES);
        assert!(shares.iter().all(|it| *it >= FILES / 4), "{shares:?}");
        assert_sizes(&fs, When::Lsn(first), BYTES).await;
        assert_same_digests(&processes).await;
    });
}

#[test]
fn with_two_copies_a_lost_materializer_delays_nobody_for_long() {
    quiet_with(SEED, |processes, [fs, ..]| async move {
        divided(&processes, &fs, 2).await;
        assert!(files_in(&processes, processes.primary().await).len() > FILES / 2);
        let begun = fs.env().now();
        processes.crash_primary().await;
        put_all(&fs, 1).await;
        assert_sizes(&fs, When::Head, 1).await;
        assert!(fs.env().now() - begun < Duration::from_secs(5));
    });
}

#[test]
fn with_two_copies_a_materializer_that_is_behind_delays_few_changes() {
    quiet_with(SEED, |processes, [fs, ..]| async move {
        divided(&processes, &fs, 2).await;
        let name = a_replica(&processes).await;
        // The second delay shows that it is asked again once it has caught up.
        for round in 0..2 {
            processes.cut_off_from_units(name, true);
            let mut delayed = 0;
            for file in (round..FILES).step_by(2) {
                let begun = fs.env().now();
                put(&fs, file, 1).await.unwrap();
                delayed += u32::from(fs.env().now() - begun > Duration::from_millis(900));
                processes.sleep(Duration::from_millis(400)).await;
            }
            assert_eq!(delayed, 1, "round {round}");
            processes.cut_off_from_units(name, false);
            processes.sleep(Duration::from_secs(30)).await;
        }
    });
}

#[test]
fn a_change_or_a_snapshot_finds_a_damaged_entry_and_only_its_store_is_replaced() {
    for copies in [2, 1] {
        quiet_with(SEED, |processes, [fs, ..]| async move {
            divided(&processes, &fs, copies).await;
            let name = a_replica(&processes).await;
            let primary = processes.primary().await;
            let (store, healthy) = (processes.store(name), processes.store(primary));
            store.flip(Keyspace::Head, &files_in(&processes, name)[0]);
            // Only the states after the next record have the damage.
            fs.mkdir(&at("next"), None, false).await.unwrap();
            if copies == 1 {
                // The first attempt finds the damage.
                let _ = fs.take_snapshot().await;
                processes.slice(&fs, copies).await;
            }
            put_all(&fs, 1).await;
            processes.slice(&fs, copies).await;
            assert!(Arc::ptr_eq(&healthy, &processes.store(primary)));
            assert!(!Arc::ptr_eq(&store, &processes.store(name)));
            fs.take_snapshot().await.unwrap();
            assert_same_digests(&processes).await;
        });
    }
}

/// Returns the number of slices whose copies differ. Each must have from two to `copies_max` copies.
async fn differing(fs: &Fs, copies_max: usize) -> usize {
    let slices = fs.slice_digests().await.unwrap().slices;
    assert!(
        slices
            .iter()
            .all(|it| (2..=copies_max).contains(&it.copies.len()) && it.missing_node_ids.is_empty()),
        "{slices:?}"
    );
    let most = |it: &v1::SliceCopies| it.copies.iter().map(|it| it.digest.unwrap().entries).max();
    assert_eq!(slices.iter().filter_map(most).sum::<u64>(), FILES as u64);
    slices.iter().filter(|it| it.differ()).count()
}

#[test]
fn digests_find_a_damaged_or_lost_entry_that_nobody_changes() {
    for is_requested in [true, false] {
        quiet_with(SEED, |processes, [fs, ..]| async move {
            divided(&processes, &fs, 2).await;
            let (found, _) = futures::join!(differing(&fs, 2), put_all(&fs, BYTES));
            assert_eq!(found, 0, "writes are no difference");
            let (name, primary) = (a_replica(&processes).await, processes.primary().await);
            let (store, healthy) = (processes.store(name), processes.store(primary));
            let key = files_in(&processes, name).remove(0);
            match is_requested {
                true => store.flip(Keyspace::Head, &key),
                false => store.forget(vec![(Keyspace::Head, key)]).unwrap(),
            }
            fs.mkdir(&at("next"), None, false).await.unwrap();
            match is_requested {
                true => assert_eq!(differing(&fs, 2).await, 1),
                false => processes.sleep(Duration::from_secs(60)).await,
            }
            processes.sleep(Duration::from_secs(5)).await;
            processes.slice(&fs, 2).await;
            assert!(Arc::ptr_eq(&healthy, &processes.store(primary)));
            assert!(!Arc::ptr_eq(&store, &processes.store(name)));
            assert_eq!(differing(&fs, 2).await, 0);
        });
    }
}

#[test]
fn all_copies_are_compared_while_slices_are_merged_and_moved() {
    quiet_with(SEED, |processes, [fs, ..]| async move {
        divided(&processes, &fs, 2).await;
        for file in 0..FILES / 2 {
            put(&fs, file, 1).await.unwrap();
            assert_eq!(differing(&fs, 4).await, 0); // both copies may be moving
        }
    });
}

#[test]
fn a_holder_that_cannot_decode_an_entry_for_its_digest_is_replaced() {
    /// This byte of a row names its format.
    const FORMAT_BYTE: usize = 0;
    quiet_with(SEED, |processes, [fs, ..]| async move {
        divided(&processes, &fs, 2).await;
        let name = a_replica(&processes).await;
        let store = processes.store(name);
        store.flip_at(Keyspace::Head, &files_in(&processes, name)[0], |_| {
            Some(FORMAT_BYTE)
        });
        fs.mkdir(&at("next"), None, false).await.unwrap();
        let slices = fs.slice_digests().await.unwrap().slices;
        assert_eq!(slices.iter().flat_map(|it| &it.missing_node_ids).count(), 1);
        processes.sleep(Duration::from_secs(5)).await;
        assert!(!Arc::ptr_eq(&store, &processes.store(name)));
    });
}

#[test]
fn copies_can_be_lowered_on_full_disks() {
    quiet_with(SEED, |processes, [fs, ..]| async move {
        divided(&processes, &fs, 2).await;
        processes.fill_disks();
        processes.sleep(Duration::from_secs(3)).await;
        let mut puts = 0..100; // a lane may learn of full disks only from its next records
        while puts.next().is_some() && put(&fs, 0, BYTES).await.is_ok() {}
        assert_eq!(put(&fs, 0, 1).await.unwrap_err().code(), Code::NoSpace);
        processes.slice(&fs, 1).await;
    });
}

#[test]
fn small_files_do_not_use_up_the_reserve_of_full_disks() {
    quiet_with(SEED, |processes, [fs, ..]| async move {
        divided(&processes, &fs, 2).await;
        put(&fs, FILES, 1 << 20).await.unwrap();
        processes.fill_disks();
        processes.sleep(Duration::from_secs(3)).await;
        let mut puts = 0..100; // a lane may learn of full disks only from its next records
        while puts.next().is_some() && put(&fs, 0, BYTES).await.is_ok() {}
        processes.sleep(Duration::from_secs(3)).await;
        let refusal = fs.remove(&at("d/file-001"), false).await.unwrap_err();
        assert_eq!(refusal.code(), Code::NoSpace, "{refusal}");

        let removed = fs.remove(&at("d"), true).await.unwrap();
        fs.forget_history(removed.lsn).await.unwrap();
        processes.sleep(Duration::from_secs(10)).await;
        let stored = || shares(&processes).iter().sum::<usize>();
        assert_eq!(stored(), 2 * FILES, "only the large file is collected");
        processes.empty_disks();
        processes.sleep(Duration::from_secs(30)).await;
        assert_eq!(stored(), 0);
    });
}

#[test]
fn records_for_many_entries_have_space_to_carry_them() {
    quiet_with(SEED, |processes, [fs, ..]| async move {
        divided(&processes, &fs, 1).await;
        let entries_max = Some(FILES as u64);
        let quota = v1::QuotaChange {
            entries_max,
            ..v1::QuotaChange::default()
        };
        let directory = at("d");
        let (counted, _) = futures::join!(fs.set_quota(&directory, quota), put_all(&fs, 1));
        counted.unwrap();
        assert_eq!(put(&fs, FILES, 1).await.unwrap_err().code(), Code::NoSpace);

        let operation = fs.new_operation();
        put_all(&fs.with_operation(Some(&operation)), BYTES).await;
        let mut undo = fs.undo(
            &UndoTarget::Operation(operation.id()),
            &UndoFilter::default(),
        );
        while Box::pin(undo.next_steps()).await.unwrap().is_some() {}
        assert_sizes(&fs, When::Head, 1).await;

        put_all(&fs, 16 << 10).await;
        let removed = fs.remove(&directory, true).await.unwrap();
        fs.forget_history(removed.lsn).await.unwrap();
        processes.sleep(Duration::from_secs(10)).await;
        assert_eq!(shares(&processes), [0; 3]);
        assert_same_digests(&processes).await;
    });
}

/// FOLD-B5. Other nodes get the lost slices only after 10 s.
#[test]
fn a_removed_directory_whose_slice_is_away_does_not_delay_later_ones() {
    quiet_with(SEED, |processes, [fs, ..]| async move {
        divided(&processes, &fs, 1).await;
        fs.mkdir(&at("later"), None, false).await.unwrap();
        let (path, source) = (at("later/file-later"), source_of("text"));
        Box::pin(fs.write(&path, source, WriteOptions::default()))
            .await
            .unwrap();
        processes.slice(&fs, 1).await;
        let has_later = |name: &str| {
            let files = files_in(&processes, name);
            files.iter().any(|key| key.ends_with(b"file-later"))
        };
        let (all, primary) = (processes.materializers(), processes.primary().await);
        let holder = *all.iter().find(|it| has_later(it)).unwrap();
        let lost = *all
            .iter()
            .find(|it| ![primary, holder].contains(it))
            .unwrap();
        assert!(!files_in(&processes, lost).is_empty());
        fs.remove(&at("d"), true).await.unwrap();
        let removed = fs.remove(&at("later"), true).await.unwrap();
        processes.crash(lost);
        fs.forget_history(removed.lsn).await.unwrap();
        processes.sleep(Duration::from_secs(9)).await;
        assert!(!has_later(holder));
        processes.start(lost);
        processes.sleep(Duration::from_secs(20)).await;
        assert_eq!(shares(&processes), [0; 3]);
    });
}

/// Each new attempt of a plan gives its directories other inodes, so it must not ask for their entries.
#[test]
fn a_branch_changes_inherited_files_and_makes_nested_directories() {
    quiet_with(SEED, |processes, [fs, ..]| async move {
        divided(&processes, &fs, 1).await;
        fs.create_branch("trial", When::Head, false).await.unwrap();
        put_all(&fs, 1).await;
        let tree = fs.branch("trial").await.unwrap().tree;
        let within = |path: String| Address::in_tree(tree, &path).unwrap();
        fs.mkdir(&within("x/y/z".into()), None, true).await.unwrap();
        for file in (0..FILES).step_by(4) {
            let [from, to] = ["d", "x/y/z"].map(|it| within(format!("{it}/file-{file:03}")));
            fs.rename(&from, &to, false).await.unwrap();
            assert_eq!(
                fs.stat(&to, When::Head).await.unwrap().value.size,
                BYTES as u64
            );
        }
        assert_sizes(&fs, When::Head, 1).await;
        assert_same_digests(&processes).await;
    });
}

#[test]
fn earlier_damage_does_not_delay_the_next_repair() {
    quiet_with(SEED, |processes, [fs, ..]| async move {
        divided(&processes, &fs, 2).await;
        for round in 0..3 {
            let name = a_replica(&processes).await;
            processes
                .store(name)
                .flip(Keyspace::Head, &files_in(&processes, name)[0]);
            fs.mkdir(&at(&format!("next-{round}")), None, false)
                .await
                .unwrap();
            assert_eq!(differing(&fs, 2).await, 1);
            processes.sleep(Duration::from_secs(11)).await;
            processes.slice(&fs, 2).await;
            assert_eq!(differing(&fs, 2).await, 0);
        }
    });
}

/// FOLD-R5. The later files are more than one request may read.
#[test]
fn a_page_of_the_past_is_full_although_many_later_files_lie_between_its_entries() {
    quiet_with(SEED, |processes, [fs, ..]| async move {
        let lsn = divided(&processes, &fs, 1).await;
        let later = async |file: usize| {
            let (path, source) = (
                at(&format!("d/file-040-{file}")),
                source_of(vec![7; 16_000]),
            );
            Box::pin(fs.write(&path, source, WriteOptions::default()))
                .await
                .unwrap();
        };
        join_all((0..1100).map(later)).await;
        assert_sizes(&fs, When::Lsn(lsn), BYTES).await;
        let page = fs
            .list(&at("d"), When::Lsn(lsn), b"file-038", 3)
            .await
            .unwrap()
            .value;
        assert!(
            page.more
                && page
                    .entries
                    .iter()
                    .map(|it| &it.name)
                    .eq(["file-039", "file-040", "file-041"])
        );
    });
}
