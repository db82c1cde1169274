//! Reads avoid a slow materializer if others can serve them (FOLD-D3, FOLD-R10).
#![allow(clippy::unwrap_used, reason = "a test fails by it")]

use crate::slices::{FILES, SEED, at, divided, put, replicas};
use crate::watches::catch_up;
use dfs_fs::{Consistency, Fs, MAIN_TREE, News, When};
use dfs_sim::{Processes, quiet_with};
use std::time::Duration;

const SLOWER: Duration = Duration::from_millis(100);
/// Enough rounds to try each materializer.
const ROUNDS: usize = 40;

pub(crate) async fn time_of(fs: &Fs, work: impl Future) -> Duration {
    let begun = fs.env().now();
    work.await;
    fs.env().now() - begun
}

async fn stat(fs: &Fs, path: &str) {
    fs.stat(&at(path), When::Head).await.unwrap();
}

/// The simulated network delays a few messages by chance.
fn assert_fast(times: &[Duration], name: &str) {
    let slow = times.iter().filter(|it| **it > SLOWER).count();
    assert!(slow <= 1, "{slow} waits for {name}: {times:?}");
}

/// Returns a client that reads from the primary.
async fn writer(processes: &Processes) -> Fs {
    let fs = processes.client().await;
    fs.session().await.unwrap();
    fs
}

#[test]
fn a_client_leaves_a_slow_materializer() {
    quiet_with(SEED, |processes, [fs, ..]| async move {
        fs.mkdir(&at("d"), None, true).await.unwrap();
        for name in processes.materializers() {
            processes.slow_process(name, SLOWER);
            for (fs, has_session) in [
                (writer(&processes).await, true),
                (processes.client().await, false),
            ] {
                let mut times = Vec::new();
                for _ in 0..ROUNDS {
                    times.push(time_of(&fs, stat(&fs, "d")).await);
                }
                assert_fast(&times[10..], name);
                // Neither a refusal nor the place of an extent, which only the primary gives, leads the reads back.
                fs.stat(&at("missing"), When::Head).await.unwrap_err();
                fs.reveal_key("missing").await.unwrap_err();
                put(&fs, 0, 100_000).await.unwrap();
                let mut times = Vec::new();
                for _ in 0..ROUNDS {
                    times.push(time_of(&fs, stat(&fs, "d/file-000")).await);
                    // Commands show the names of the owners too.
                    times.push(time_of(&fs, async { fs.access_so_far().await.unwrap() }).await);
                }
                // A client that has just opened its session may read from the primary for the first time.
                assert_fast(&times[if has_session { 0 } else { 20 }..], name);
            }
        }
    });
}

/// Opens a file again and again as a mount does. Returns the times, and how often the cache was emptied.
async fn open_often(fs: &Fs) -> (Vec<Duration>, usize) {
    let (watcher, mut notices) = fs.watch(MAIN_TREE);
    assert_eq!(notices.next().await, News::Reset);
    let (mut times, mut resets) = (Vec::new(), 0);
    for _ in 0..ROUNDS {
        let open = async {
            if catch_up(&watcher, &mut notices).await.is_none() {
                assert_eq!(notices.next().await, News::Reset);
                resets += 1;
            }
            stat(fs, "").await;
        };
        times.push(time_of(fs, open).await);
    }
    (times, resets)
}

#[test]
fn a_cache_follows_its_reads_to_a_faster_materializer() {
    quiet_with(SEED, |processes, _| async move {
        let (fs, name) = (writer(&processes).await, processes.primary().await);
        processes.slow_process(name, SLOWER);
        let (times, resets) = open_often(&fs).await;
        assert_fast(&times[20..], name);
        assert_eq!(resets, 1);
    });
}

#[test]
fn a_client_whose_faster_materializer_fails_still_reads() {
    quiet_with(SEED, |processes, _| async move {
        let (fs, primary) = (writer(&processes).await, processes.primary().await);
        processes.slow_process(primary, SLOWER);
        for _ in 0..ROUNDS {
            stat(&fs, "").await;
        }
        for name in replicas(&processes).await {
            processes.crash(name);
        }
        let mut times = Vec::new();
        for _ in 0..ROUNDS {
            times.push(time_of(&fs, stat(&fs, "")).await);
        }
        assert!(times[1..].iter().all(|it| *it < 10 * SLOWER), "{times:?}");
    });
}

#[test]
fn a_client_that_accepts_old_states_still_sees_its_own_changes() {
    quiet_with(SEED, |processes, _| async move {
        let (fs, primary) = (writer(&processes).await, processes.primary().await);
        processes.slow_process(primary, SLOWER / 4);
        for _ in 0..ROUNDS {
            stat(&fs, "").await;
        }
        assert!(time_of(&fs, stat(&fs, "")).await < SLOWER / 4);
        for name in replicas(&processes).await {
            processes.cut_off_from_units(name, true);
        }
        let weak = fs.with_consistency(Consistency::AtLeast(1));
        for number in 0..ROUNDS {
            let path = number.to_string();
            let made = fs.mkdir(&at(&path), None, false).await.unwrap();
            assert!(weak.access_seen().await.unwrap().lsn >= made.lsn);
            stat(&weak, &path).await;
        }
        assert_eq!(fs.older_answers(), 0);
    });
}

#[test]
fn the_faster_materializer_refuses_unknown_keys() {
    quiet_with(SEED, |processes, _| async move {
        let (fs, primary) = (writer(&processes).await, processes.primary().await);
        processes.slow_process(primary, SLOWER);
        for _ in 0..ROUNDS {
            stat(&fs, "").await;
        }
        let mut times = Vec::new();
        for _ in 0..ROUNDS {
            let refused = async { fs.reveal_key("missing").await.unwrap_err() };
            times.push(time_of(&fs, refused).await);
        }
        assert_fast(&times, primary);
    });
}

#[test]
fn a_distant_client_keeps_its_cache() {
    quiet_with(SEED, |processes, [fs, ..]| async move {
        processes.move_away(0, SLOWER);
        let (times, resets) = open_often(&fs).await;
        assert!(times.iter().all(|it| *it > SLOWER));
        assert_eq!(resets, 0);
    });
}

#[test]
fn entries_are_fetched_from_the_faster_holder() {
    for replica in 0..2 {
        quiet_with(SEED, |processes, [fs, ..]| async move {
            divided(&processes, &fs, 2).await;
            let name = replicas(&processes).await[replica];
            processes.slow_process(name, SLOWER);
            let mut times = Vec::new();
            for file in 0..3 * FILES {
                // This order mixes the slices, so the client never has a reason to leave the primary.
                let path = format!("d/file-{:03}", file * 37 % FILES);
                times.push(time_of(&fs, stat(&fs, &path)).await);
            }
            assert_fast(&times[FILES..], name);
        });
    }
}
