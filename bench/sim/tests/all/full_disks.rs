//! With full disks, writes are refused, but reads and deletions work, even after a restart of all processes.
#![allow(clippy::unwrap_used, reason = "a test fails by it")]

use bytes::Bytes;
use dfs_fs::v1::{NamedPinKind, PinId, PinOptions};
use dfs_fs::{Address, Code, Committed, Fs, Refusal, When, WriteOptions, source_of};
use dfs_sim::quiet_with;
use futures::future::join_all;
use std::time::Duration;

const SMALL: usize = 500;

async fn put(fs: &Fs, path: &str) -> Result<Committed, Refusal> {
    let bytes: Bytes = vec![7; SMALL].into();
    let at = Address::new(path).unwrap();
    fs.write(&at, source_of(bytes), WriteOptions::default())
        .await
}

/// Returns bytes that cannot be compressed and that fit into a record.
fn noise(seed: usize) -> Bytes {
    let mut state = seed as u64 + 1;
    let next = |_| {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (state >> 56) as u8
    };
    (0..16_000).map(next).collect()
}

async fn read(fs: &Fs, path: &str) -> Bytes {
    let at = Address::new(path).unwrap();
    let reading = fs.read(&at, When::Head, None).await.unwrap();
    reading.collect().await.unwrap()
}

/// A new primary appends a privileged record (FOLD-T5), so it must get a lane although the disks are full.
#[test]
fn what_starts_on_full_disks_is_read() {
    for seed in 0..4 {
        quiet_with(seed, |processes, [first, second, _]| async move {
            put(&first, "/f").await.unwrap();
            processes.fill_disks();
            processes.restart_all();
            assert_eq!(read(&second, "/f").await.len(), SMALL);
            let refused = put(&first, "/g").await.unwrap_err();
            assert_eq!(refused.code(), Code::NoSpace, "{refused}");
            processes.empty_disks();
            processes.sleep(Duration::from_secs(15)).await;
            put(&first, "/g").await.unwrap();
        });
    }
}

/// The log can be trimmed only after a snapshot. The snapshot itself needs space, which comes from the reserve
/// (FOLD-T5, LOG-U8).
#[test]
fn a_full_system_gets_room_by_itself_once_files_are_removed() {
    quiet_with(40, |processes, [first, second, _]| async move {
        let path = |number: usize| Address::new(format!("/{number}")).unwrap();
        for round in 0..20 {
            let puts = (0..32).map(|nth| {
                let (fs, at) = (first.clone(), path(round * 32 + nth));
                let source = source_of(noise(round * 32 + nth));
                async move { fs.write(&at, source, WriteOptions::default()).await }
            });
            for put in join_all(puts).await {
                put.unwrap();
            }
        }
        let held = first.hold(&path(0)).await.unwrap().inode;
        processes.fill_disks_but(1 << 20);
        processes.sleep(Duration::from_secs(3)).await;
        for number in 0..600 {
            first.remove(&path(number), false).await.unwrap();
        }
        let refused = put(&second, "/after").await.unwrap_err();
        assert_eq!(refused.code(), Code::NoSpace, "{refused}");
        first.release(0, held).await.unwrap();
        let retention = dfs_fs::v1::SettingChanged {
            setting: dfs_fs::v1::Setting::RetentionSeconds as u32,
            value: Some(60),
        };
        first.set_settings(vec![retention]).await.unwrap();
        for _ in 0..600 {
            if put(&second, "/after").await.is_ok() {
                break;
            }
            processes.sleep(Duration::from_secs(1)).await;
        }
        put(&second, "/after").await.unwrap();
        assert_eq!(read(&second, "/639").await, noise(639));
    });
}

/// Records that were in flight when the disks became full come before all later records in the log, so they must not
/// block deletions.
#[test]
fn writers_that_fill_the_disks_stop_no_deletion() {
    for seed in 24..30 {
        quiet_with(seed, |processes, [first, second, _]| async move {
            put(&first, "/f").await.unwrap();
            let writer = |number: usize| {
                let fs = first.clone();
                async move {
                    for round in 0.. {
                        if let Err(refusal) = put(&fs, &format!("/{number}-{round}")).await {
                            return refusal.code();
                        }
                    }
                    unreachable!("the disks fill")
                }
            };
            let writing = join_all((0..32).map(writer));
            let filling = async {
                processes.sleep(Duration::from_millis(300)).await;
                processes.fill_disks();
            };
            let (refused, ()) = futures::join!(writing, filling);
            assert_eq!(refused, [Code::NoSpace; 32]);
            second
                .remove(&Address::new("/f").unwrap(), false)
                .await
                .unwrap();
        });
    }
}

/// FOLD-K5: neither snapshot keeps the file alone, so neither has a cost.
#[test]
fn snapshots_that_fill_the_disks_are_named_one_by_one_and_can_be_deleted() {
    quiet_with(41, |processes, [fs, _, _]| async move {
        processes.until_newest_format().await;
        let [directory, file] = ["/db", "/db/f"].map(|path| Address::new(path).unwrap());
        Box::pin(fs.mkdir(&directory, None, false)).await.unwrap();
        Box::pin(fs.set_history(&directory, Some(false)))
            .await
            .unwrap();
        let bytes: Vec<u8> = (0..8).flat_map(noise).collect();
        let written = fs.write(&file, source_of(bytes), WriteOptions::default());
        Box::pin(written).await.unwrap();
        let ids = ["older", "newer"].map(|name| PinId::new(NamedPinKind::Snapshot, name));
        for id in &ids {
            let made = fs.create_pin(id, &directory, When::Head, PinOptions::default());
            Box::pin(made).await.unwrap();
        }
        Box::pin(fs.remove(&file, false)).await.unwrap();
        let named = async || {
            let statuses = processes.statuses().await.into_iter();
            Vec::from_iter(statuses.flat_map(|status| status.filling_pins))
        };
        let until_named = async |id: Option<PinId>| {
            for _ in 0..600 {
                if named().await.first().and_then(|share| share.id.clone()) == id {
                    return;
                }
                processes.sleep(Duration::from_millis(200)).await;
            }
            panic!("{id:?} is not named: {:?}", named().await);
        };
        processes.fill_disks_but(1 << 20);
        for id in &ids {
            until_named(Some(id.clone())).await;
            let shares = named().await;
            assert!(
                shares.len() == 1 && shares[0].stored_bytes >= 128_000,
                "{shares:?}"
            );
            Box::pin(fs.remove_pin(id)).await.unwrap();
        }
        until_named(None).await;
    });
}
