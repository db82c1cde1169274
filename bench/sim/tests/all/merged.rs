//! Short extents are merged while the primary crashes, and jobs of users are paused and cancelled (FOLD-B17).
#![allow(clippy::unwrap_used, reason = "a test fails by it")]

use dfs_fs::v1::{Redundancy, SettingChanged, Settings};
use dfs_fs::{Address, AppendOptions, Code, Fs, When, WriteOptions, source_of};
use dfs_sim::quiet_with;
use dfs_wire::jobs::Kind;
use std::time::Duration;

/// This seed gives six units and three materializers.
const SEED: u64 = 70;
const FILES: usize = 6;
/// Each part of a file is an extent.
const PARTS: usize = 5;
const PART_BYTES: usize = 20_011;

fn at(file: usize) -> Address {
    Address::new(format!("{file}")).unwrap()
}

fn bytes(file: usize) -> Vec<u8> {
    let byte = |at| (at * (file + 1) % 251) as u8;
    (0..PARTS * PART_BYTES).map(byte).collect()
}

fn policy(file: usize) -> Redundancy {
    Redundancy::by_name(["replicated-2", "rs-2-1"][file % 2]).unwrap()
}

async fn put(fs: &Fs, file: usize) {
    let (fs, bytes) = (fs.with_redundancy(policy(file)), bytes(file));
    let mut parts = bytes
        .chunks(PART_BYTES)
        .map(|part| source_of(part.to_vec()));
    let first = parts.next().unwrap();
    fs.write(&at(file), first, WriteOptions::default())
        .await
        .unwrap();
    for part in parts {
        fs.append(&at(file), part, AppendOptions::default())
            .await
            .unwrap();
    }
}

async fn extents(fs: &Fs, file: usize) -> usize {
    fs.stat(&at(file), When::Head).await.unwrap().extents as usize
}

async fn stored_as(fs: &Fs, file: usize) -> Option<Redundancy> {
    let entry = fs.stat(&at(file), When::Head).await.unwrap();
    fs.redundancy_of(&at(file), When::Head, &entry)
        .await
        .unwrap()
}

async fn pause(fs: &Fs, kind: Kind, is_paused: bool) {
    let (setting, value) = kind.with_pause(&Settings::default(), is_paused);
    let (setting, value) = (setting as u32, Some(value));
    fs.set_settings(vec![SettingChanged { setting, value }])
        .await
        .unwrap();
}

#[test]
fn another_primary_merges_the_extents_that_are_left() {
    quiet_with(SEED, |processes, [fs, reader, _]| async move {
        processes.until_newest_format().await;
        let mut before = Vec::new();
        for file in 0..FILES {
            put(&fs, file).await;
            before.push(fs.stat(&at(file), When::Head).await.unwrap());
        }
        let lsn = fs.merge_extents(&Address::root(0)).await.unwrap().lsn;
        // Files are merged from the last name to the first.
        for _ in 0..10_000 {
            if extents(&reader, FILES - 1).await == 1 {
                break;
            }
            processes.sleep(Duration::from_millis(1)).await;
        }
        assert_eq!(
            (extents(&reader, FILES - 1).await, extents(&reader, 0).await),
            (1, PARTS)
        );
        let first_merged = reader
            .stat(&at(FILES - 1), When::Head)
            .await
            .unwrap()
            .value
            .lsn;
        processes.crash_primary().await;
        reader.wait_for_conversion(lsn, |_| {}).await.unwrap();
        for (file, before) in before.iter().enumerate() {
            let after = reader.stat(&at(file), When::Head).await.unwrap();
            assert_eq!(
                (after.extents, after.mtime_ns, after.crc32c),
                (1, before.mtime_ns, before.crc32c)
            );
            assert_eq!(stored_as(&reader, file).await, Some(policy(file)));
            assert!(
                file < FILES - 1 || after.value.lsn == first_merged,
                "merged twice"
            );
            for when in [When::Head, When::Lsn(lsn)] {
                let reading = reader.read(&at(file), when, None).await.unwrap();
                assert!(
                    reading.collect().await.unwrap() == bytes(file),
                    "{file} {when:?}"
                );
            }
        }
    });
}

#[test]
fn paused_and_cancelled_jobs_change_no_file() {
    quiet_with(SEED, |processes, [fs, other, _]| async move {
        processes.until_newest_format().await;
        put(&fs, 0).await;
        fs.close().await.unwrap();
        for kind in [Kind::Merge, Kind::Convert] {
            pause(&other, kind, true).await;
            let begun = match kind {
                Kind::Merge => other.merge_extents(&at(0)).await,
                _ => other.convert(&at(0), &policy(1), false).await,
            };
            let lsn = begun.unwrap().lsn;
            processes.sleep(Duration::from_secs(60)).await;
            other.cancel_job(lsn).await.unwrap();
            let waited = other.wait_for_conversion(lsn, |_| {}).await;
            assert_eq!(waited.unwrap_err().code(), Code::State);
            pause(&other, kind, false).await;
            processes.sleep(Duration::from_secs(60)).await;
            assert_eq!(extents(&other, 0).await, PARTS, "{kind:?}");
            assert_eq!(stored_as(&other, 0).await, Some(policy(0)), "{kind:?}");
        }
    });
}

/// Otherwise one lost file would hold up all later merges.
#[test]
fn a_merge_ends_although_a_file_is_damaged() {
    quiet_with(SEED, |processes, [fs, other, _]| async move {
        processes.until_newest_format().await;
        put(&fs, 0).await;
        for unit in 0..6 {
            processes.flip_bits(unit).await;
        }
        put(&fs, 2).await;
        let lsn = other.merge_extents(&Address::root(0)).await.unwrap().lsn;
        let waited = other
            .env()
            .timeout(Duration::from_secs(600), other.wait_for_merge(lsn, |_| {}));
        let [left] = &waited.await.expect("it ends").unwrap()[..] else {
            panic!("there is one reason");
        };
        assert!(left.why.contains("could not be read"), "{left:?}");
        assert_eq!((left.files, left.paths.len()), (1, 1));
        assert_eq!(
            (extents(&other, 0).await, extents(&other, 2).await),
            (PARTS, 1)
        );
    });
}

#[test]
fn a_wait_for_a_replaced_conversion_succeeds_only_when_its_work_is_done() {
    quiet_with(SEED, |processes, [fs, other, _]| async move {
        processes.until_newest_format().await;
        put(&fs, 0).await;
        fs.close().await.unwrap();
        for (second, expected) in [(0, Err(Code::State)), (1, Ok(Some(policy(1))))] {
            pause(&other, Kind::Convert, true).await;
            let lsn = other.convert(&at(0), &policy(1), false).await.unwrap().lsn;
            let wait = async {
                let waited = other.wait_for_conversion(lsn, |_| {}).await;
                waited.map_err(|refusal| refusal.code())?;
                Ok(stored_as(&other, 0).await)
            };
            let replace = async {
                processes.sleep(Duration::from_secs(3)).await;
                other.convert(&at(0), &policy(second), false).await.unwrap();
                processes.sleep(Duration::from_secs(3)).await;
                pause(&other, Kind::Convert, false).await;
            };
            assert_eq!(futures::join!(wait, replace).0, expected);
        }
    });
}
