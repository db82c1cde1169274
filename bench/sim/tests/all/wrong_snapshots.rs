//! A primary with a wrong state records no snapshot, because new stores would inherit its mistake (FOLD-X4c, X4d).
#![allow(clippy::unwrap_used, reason = "a test fails by it")]

use crate::buckets::{is_replaced, pass_a_digest};
use crate::slices::{SEED, a_replica, at};
use bytes::Bytes;
use dfs_fs::{Address, Code, Fs, When};
use dfs_node::roles::view::{Keyspace, Read, View};
use dfs_sim::{Processes, quiet_with};
use std::time::Duration;

/// Returns the key of the row that has the place of the directory `victim`.
fn victim(store: &impl View) -> Bytes {
    let state = store.snapshot();
    let mut rows = state
        .scan(Keyspace::Control, &[], &[0xff])
        .map(Result::unwrap);
    rows.find(|(_, row)| row.ends_with(b"victim")).unwrap().0
}

/// Lets one fold copy a row into a branch while its memory has a wrong bit. The sum of its rows stays right.
async fn fold_wrongly(processes: &Processes, fs: &Fs, name: &str) {
    fs.mkdir(&at("victim"), None, false).await.unwrap();
    fs.create_branch("b", When::Head, false).await.unwrap();
    let tree = fs.branch("b").await.unwrap().tree;
    pass_a_digest(fs).await;
    let store = processes.store(name);
    let key = victim(&*store);
    store.flip(Keyspace::Control, &key);
    // Each flip reaches the fold after the next record.
    fs.mkdir(&at("next"), None, false).await.unwrap();
    processes.sleep(Duration::from_millis(100)).await;
    store.flip(Keyspace::Control, &key);
    let [from, to] = ["victim", "moved"].map(|path| Address::in_tree(tree, path).unwrap());
    fs.rename(&from, &to, false).await.unwrap();
    processes.sleep(Duration::from_millis(100)).await;
    let all = processes.statuses().await;
    assert!(all.iter().all(|it| it.applied_lsn == all[0].applied_lsn));
    assert!(all.iter().any(|it| it.digest != all[0].digest));
}

#[test]
fn a_damaged_row_of_control_is_not_passed_on() {
    for is_divided in [false, true] {
        quiet_with(SEED, |processes, [fs, ..]| async move {
            if is_divided {
                processes.divide_block_map(&fs, 2).await;
            }
            fs.mkdir(&at("victim"), None, false).await.unwrap();
            let name = processes.primary().await;
            let store = processes.store(name);
            store.flip(Keyspace::Control, &victim(&*store));
            fs.mkdir(&at("next"), None, false).await.unwrap();
            let _ = fs.take_snapshot().await; // the first attempt finds the damage
            processes.sleep(Duration::from_secs(5)).await;
            assert!(is_replaced(&processes, name, &store));
            fs.take_snapshot().await.unwrap();
        });
    }
}

#[test]
fn a_difference_of_digests_gives_a_right_snapshot_and_replaces_the_wrong_store() {
    for (is_primary, has_third) in [(false, true), (true, true), (false, false), (true, false)] {
        quiet_with(SEED, |processes, [fs, ..]| async move {
            let name = match is_primary {
                true => processes.primary().await,
                false => a_replica(&processes).await,
            };
            let store = processes.store(name);
            fold_wrongly(&processes, &fs, name).await;
            if !has_third {
                let kept = [name, processes.primary().await];
                processes.crash(
                    processes
                        .materializers()
                        .iter()
                        .find(|it| !kept.contains(it))
                        .unwrap(),
                );
            }
            let made = fs.take_snapshot().await.unwrap();
            processes.sleep(Duration::from_secs(5)).await;
            assert_eq!(made.digest, fs.digest(Some(made.lsn)).await.unwrap().digest);
            assert!(is_replaced(&processes, name, &store));
        });
    }
}

/// While one replica is away, the log is trimmed past the last digest on which all have agreed.
#[test]
fn a_difference_that_nothing_can_decide_stops_only_the_snapshots() {
    quiet_with(SEED, |processes, [fs, ..]| async move {
        processes.sleep(Duration::from_secs(2)).await; // all become replicas
        processes.crash(a_replica(&processes).await);
        for _ in 0..2 {
            fs.take_snapshot_and_trim().await.unwrap();
        }
        processes.sleep(Duration::from_secs(15)).await;
        fold_wrongly(&processes, &fs, processes.primary().await).await;
        let refusal = fs.take_snapshot().await.unwrap_err();
        assert_eq!(refusal.code(), Code::Unavailable, "{refusal}");
        fs.mkdir(&at("later"), None, false).await.unwrap();
    });
}
