//! A change is made once although its client is cut off until its session has ended (FOLD-S1).
#![allow(clippy::unwrap_used, reason = "a test fails by it")]

use crate::shards::divide;
use dfs_fs::{Address, Fs, FsConfig, When, WriteOptions, source_of};
use dfs_sim::{Processes, quiet_with};
use dfs_wire::v1::{FileLock, LockMode};
use std::collections::BTreeSet;
use std::time::Duration;

/// This seed gives three materializers.
const SEED: u64 = 28;

async fn patient(processes: &Processes) -> Fs {
    let timeout = Duration::from_secs(600);
    processes
        .client_with(FsConfig {
            timeout,
            ..FsConfig::default()
        })
        .await
}

/// Makes directories while the network fails. Making one twice would be refused.
async fn outlast(processes: &Processes) {
    let fs = patient(processes).await;
    fs.mkdir(&Address::new("d/q/first").unwrap(), None, true)
        .await
        .unwrap();
    let mut were_early = BTreeSet::new();
    for after_ms in [0, 3] {
        let session = fs.session().await.unwrap();
        let at = |name| Address::new(format!("d/q/{name}-{session}")).unwrap();
        let (before, cut) = (
            fs.mkdir(&at("before"), None, false).await.unwrap(),
            at("cut"),
        );
        let cutting = async {
            if after_ms > 0 {
                processes.sleep(Duration::from_millis(after_ms)).await;
            }
            processes.cut_off_visitors(Duration::from_secs(60)).await;
        };
        let ((), made) = futures::join!(cutting, Box::pin(fs.mkdir(&cut, None, false)));
        let made = made.unwrap();
        assert_eq!(fs.stat(&cut, When::Head).await.unwrap().value.lsn, made.lsn);
        assert!(fs.has_session_ended(session), "{after_ms} ms");
        were_early.insert(made.log_time_us < before.log_time_us + 10_000_000);
    }
    assert_eq!(were_early.len(), 2, "requests and answers must get lost");
}

#[test]
fn a_change_outlasts_its_session() {
    quiet_with(SEED, |processes, _| async move {
        processes.until_newest_format().await;
        Box::pin(outlast(&processes)).await;
    });
}

#[test]
fn a_change_in_another_shard_outlasts_its_session() {
    quiet_with(SEED, |processes, [fs, ..]| async move {
        divide(&processes, &fs).await;
        Box::pin(outlast(&processes)).await;
    });
}

#[test]
fn a_lock_that_has_ended_before_its_answer_is_not_reported() {
    quiet_with(SEED, |processes, [other, ..]| async move {
        processes.until_newest_format().await;
        let (fs, file) = (patient(&processes).await, Address::new("f").unwrap());
        Box::pin(fs.write(&file, source_of(""), WriteOptions::default()))
            .await
            .unwrap();
        let file = Address::of_entry(0, &fs.stat(&file, When::Head).await.unwrap());
        let lock = FileLock {
            owner: 1,
            mode: LockMode::Exclusive.into(),
            is_flock: true,
            ..FileLock::default()
        };
        let cutting = async {
            processes.sleep(Duration::from_millis(3)).await;
            processes.cut_off_visitors(Duration::from_secs(60)).await;
        };
        let following = Box::pin(async {
            processes.sleep(Duration::from_secs(1)).await;
            assert!(other.try_lock(&file, lock).await.unwrap().is_none());
            other
                .lock(&file, lock, std::future::pending())
                .await
                .unwrap()
        });
        let (first, (), second) =
            futures::join!(Box::pin(fs.try_lock(&file, lock)), cutting, following);
        assert!(first.unwrap().is_none() && second.is_some());
    });
}
