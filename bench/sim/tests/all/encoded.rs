//! Tests reads and writes of erasure-coded files while units crash and lose their disks.
#![allow(clippy::unwrap_used, reason = "a test fails by it")]

use std::time::Duration;

use dfs_fs::v1::{self, Redundancy};
use dfs_fs::{Address, Fs, When, WriteOptions, source_of};
use dfs_sim::{Processes, quiet_with};

/// This seed gives six units.
const SEED: u64 = 14;
const BYTES: usize = 1_000_003;

fn at(path: &str) -> Address {
    Address::new(path).unwrap()
}

fn contents(of: usize) -> Vec<u8> {
    let period = Vec::from_iter((0..251).map(|byte| (byte * of % 251) as u8));
    let mut bytes = period.repeat(BYTES.div_ceil(251));
    bytes.truncate(BYTES);
    bytes
}

async fn put(fs: &Fs, path: &str, of: usize) {
    let options = WriteOptions::default();
    let source = source_of(contents(of));
    fs.write(&at(path), source, options).await.unwrap();
}

async fn holds(fs: &Fs, path: &str, of: usize) {
    let reading = fs.read(&at(path), When::Head, None).await.unwrap();
    let read = reading.collect().await.unwrap();
    assert!(read == contents(of), "{path}");
}

/// Waits until each unit holds all extents that it should hold.
async fn until_whole(processes: &Processes) {
    // Until the primary has received reports from the restarted units, it shows what they held before.
    processes.sleep(Duration::from_secs(5)).await;
    let lacks = |held: &v1::UnitHoldings| {
        let of = |amount: Option<v1::Amount>| amount.unwrap_or_default().extents;
        let is_compared = held.state() == v1::HoldingsState::Compared;
        !is_compared || of(held.missing) + of(held.damaged) > 0
    };
    for _ in 0..600 {
        let statuses = processes.statuses().await;
        let held = statuses.iter().flat_map(|status| &status.holdings);
        let held: Vec<_> = held.collect();
        if held.len() == 6 && !held.into_iter().any(lacks) {
            return;
        }
        processes.sleep(Duration::from_millis(500)).await;
    }
    panic!("units lack extents: {:?}", processes.statuses().await);
}

#[test]
fn any_two_of_five_units_may_be_lost_and_lost_shards_come_back() {
    quiet_with(SEED, |processes, [fs, other, _]| async move {
        processes.until_newest_format().await;
        fs.mkdir(&at("/e"), None, false).await.unwrap();
        let policy = Redundancy::by_name("rs-3-2").unwrap();
        fs.set_policy(&at("/e"), Some(&policy)).await.unwrap();
        put(&fs, "/e/1", 1).await;
        for away in [[0, 1], [2, 3], [4, 5]] {
            processes.crash_units(&away);
            holds(&other, "/e/1", 1).await;
            // Four units are enough for a write.
            let path = format!("/e/without-{}", away[0]);
            put(&other, &path, 3).await;
            holds(&fs, &path, 3).await;
            processes.start_units(&away);
            until_whole(&processes).await;
        }
        for unit in 0..6 {
            processes.lose_extents(unit);
            until_whole(&processes).await;
        }
        holds(&fs, "/e/1", 1).await;
        for away in [0, 2, 4] {
            holds(&other, &format!("/e/without-{away}"), 3).await;
        }
    });
}

/// Parity shards are not read while all units are live. Without a scrub, the loss of one more unit would lose the file.
#[test]
fn shards_that_rot_unseen_are_repaired_before_they_are_needed() {
    quiet_with(SEED, |processes, [fs, other, _]| async move {
        processes.until_newest_format().await;
        fs.mkdir(&at("/e"), None, false).await.unwrap();
        let policy = Redundancy::by_name("rs-3-2").unwrap();
        fs.set_policy(&at("/e"), Some(&policy)).await.unwrap();
        for of in [1, 2, 3] {
            put(&fs, &format!("/e/{of}"), of).await;
        }
        let (mut holding, mut met) = (Vec::new(), 0);
        for units in [[0, 1], [2, 3], [4, 5]] {
            for unit in units {
                let flipped = processes.flip_bits(unit).await;
                holding.extend((flipped > 0).then_some(unit));
            }
            for unit in units {
                met += processes.scrub(unit).await.damaged;
            }
        }
        // Some were met first by units that needed them for their own repairs.
        assert!(holding.len() >= 5 && met >= 5, "{holding:?}, {met}");
        for unit in 0..6 {
            assert_eq!(processes.scrub(unit).await.damaged, 0);
        }
        processes.crash_units(&[holding[0], holding[4]]);
        for of in [1, 2, 3] {
            holds(&other, &format!("/e/{of}"), of).await;
        }
    });
}
