//! Requests continue soon if a machine hangs (FOLD-R11, FOLD-D3, FOLD-T4, EXTENTS-W3).
#![allow(clippy::unwrap_used, reason = "a test fails by it")]

use crate::shards::{divide, until_served};
use crate::slices::{FILES, SEED, at, divided, put, replicas};
use crate::slow_materializers::time_of;
use dfs_fs::{Fs, MAIN_TREE, News, When};
use dfs_sim::{Processes, quiet_with};
use futures::future::{join, join_all};
use std::time::Duration;

/// Less than the limit of a fetch, and half that of a client's attempt.
const PAUSE_MAX: Duration = Duration::from_millis(1400);
/// Long enough for a materializer to return and to lead a shard again.
const RECOVERY: Duration = Duration::from_secs(15);

/// Returns the time of `work`, which begins when the process hangs.
async fn pause(processes: &Processes, fs: &Fs, name: &str, work: impl Future) -> Duration {
    processes.cut_off(name, true);
    let time = time_of(fs, work).await;
    processes.cut_off(name, false);
    processes.sleep(RECOVERY).await;
    time
}

#[test]
fn clients_leave_a_primary_that_hangs() {
    quiet_with(SEED, |processes, [writer, reader, _]| async move {
        // The other materializers join the replica set.
        processes.sleep(RECOVERY).await;
        let newcomer = processes.client().await;
        writer.mkdir(&at("d"), None, false).await.unwrap();
        reader.session().await.unwrap();
        let work = async {
            // Requests that begin together also suspect the primary together.
            let write = async |file| put([&writer, &newcomer][file % 2], file, 10).await.unwrap();
            let read = async |_| reader.stat(&at("d"), When::Head).await.unwrap();
            join(join_all((0..32).map(write)), join_all((0..32).map(read))).await
        };
        let time = pause(&processes, &writer, processes.primary().await, work).await;
        assert!(time < PAUSE_MAX, "{time:?}");
    });
}

#[test]
fn a_long_read_leaves_a_materializer_that_hangs() {
    quiet_with(SEED, |processes, [fs, ..]| async move {
        processes.sleep(RECOVERY).await;
        let lsn = fs.mkdir(&at("d"), None, false).await.unwrap().lsn;
        let refold = async { fs.digest(Some(lsn)).await.unwrap() };
        let time = pause(&processes, &fs, processes.primary().await, refold).await;
        assert!(time < PAUSE_MAX, "{time:?}");

        fs.mkdir(&at("e"), None, false).await.unwrap();
        let snapshot = async { fs.take_snapshot().await.unwrap() };
        let time = pause(&processes, &fs, processes.primary().await, snapshot).await;
        assert!(time < 2 * PAUSE_MAX, "{time:?}");
    });
}

#[test]
fn a_cache_leaves_a_materializer_that_hangs() {
    // A caller that also waits for other events drops the future again and again.
    for patience in [RECOVERY, Duration::from_millis(100)] {
        quiet_with(SEED, move |processes, [fs, ..]| async move {
            processes.sleep(RECOVERY).await;
            fs.session().await.unwrap();
            let (_watcher, mut notices) = fs.watch(MAIN_TREE);
            assert_eq!(notices.next().await, News::Reset);
            let mut next = async || fs.env().timeout(patience, notices.next()).await.ok();
            let next_stream = async { while next().await != Some(News::Reset) {} };
            let time = pause(&processes, &fs, processes.primary().await, next_stream).await;
            // A sign of life is due only after a second.
            assert!(time < PAUSE_MAX + Duration::from_secs(1), "{time:?}");
        });
    }
}

#[test]
fn a_client_leaves_the_primary_of_a_shard_that_hangs() {
    quiet_with(SEED, |processes, [fs, ..]| async move {
        divide(&processes, &fs).await;
        let make_in_each_shard = async |name: &str| {
            for prefix in ["d/a", "d/i", "d/r"] {
                let path = at(&format!("{prefix}-{name}"));
                fs.mkdir(&path, None, false).await.unwrap();
            }
        };
        for name in replicas(&processes).await {
            until_served(&fs, 3).await;
            make_in_each_shard(&format!("before-{name}")).await;
            let time = pause(&processes, &fs, name, make_in_each_shard(name)).await;
            assert!(time < PAUSE_MAX, "{time:?} for {name}");
        }
    });
}

#[test]
fn a_fetch_leaves_a_holder_that_hangs() {
    quiet_with(SEED, |processes, [fs, ..]| async move {
        divided(&processes, &fs, 2).await;
        for name in replicas(&processes).await {
            let overwrite = async |file| put(&fs, file, 10).await.unwrap();
            let work = join_all((0..FILES).step_by(8).map(overwrite));
            let time = pause(&processes, &fs, name, work).await;
            assert!(time < PAUSE_MAX, "{time:?} for {name}");
        }
    });
}

#[test]
fn a_writer_leaves_a_unit_that_hangs() {
    quiet_with(SEED, |processes, [fs, ..]| async move {
        fs.mkdir(&at("d"), None, false).await.unwrap();
        for name in ["u1", "u2", "u3", "u4", "u5", "u6"] {
            let write = async |file| put(&fs, file, 100_000).await.unwrap();
            join_all((0..8).map(write)).await;
            let time = pause(&processes, &fs, name, join_all((0..8).map(write))).await;
            assert!(time < PAUSE_MAX, "{time:?} for {name}");
        }
    });
}

#[test]
fn the_free_space_is_known_soon_while_members_hang() {
    quiet_with(SEED, |processes, [fs, ..]| async move {
        processes.sleep(RECOVERY).await;
        processes.cut_off("u1", true);
        processes.cut_off(processes.primary().await, true);
        processes.sleep(RECOVERY).await;
        let time = time_of(&fs, async {
            let answers = fs.status_of_units().await.unwrap();
            assert_eq!(answers.iter().filter(|it| it.is_err()).count(), 1);
        });
        assert!(time.await < PAUSE_MAX / 4);
        let time = time_of(&fs, async {
            let all = fs.quick_status().await.unwrap().materializers;
            assert_eq!(all.iter().filter(|it| it.1.is_err()).count(), 1);
        });
        assert!(time.await < PAUSE_MAX / 4);
        // A promotion or a pause must hear a member that is only cut off from the sequencer.
        assert!(time_of(&fs, fs.status()).await >= fs.config().attempt_timeout);
    });
}

#[test]
fn the_primary_keeps_its_term_while_the_only_sequencer_hangs() {
    quiet_with(SEED, |processes, [fs, ..]| async move {
        fs.mkdir(&at("d"), None, false).await.unwrap();
        processes.until_newest_format().await;
        let terms = async || Vec::from_iter(processes.statuses().await.iter().map(|it| it.term));
        let before = terms().await;
        for (file, outage_ms) in (1500..5000).step_by(450).enumerate() {
            processes.cut_off(processes.sequencer(), true);
            let heal = async {
                processes.sleep(Duration::from_millis(outage_ms)).await;
                processes.cut_off(processes.sequencer(), false);
            };
            join(put(&fs, file, 10), heal).await.0.unwrap();
            processes.sleep(RECOVERY).await;
            assert_eq!(terms().await, before, "after {outage_ms} ms");
        }
    });
}
