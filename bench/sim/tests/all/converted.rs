//! Existing files get another redundancy while units and the primary crash (FOLD-B13).
#![allow(clippy::unwrap_used, reason = "a test fails by it")]

use dfs_fs::v1::Redundancy;
use dfs_fs::{Address, AppendOptions, Fs, When, WriteOptions, source_of};
use dfs_sim::{Processes, quiet_with};
use std::collections::BTreeSet;
use std::time::Duration;

/// This seed gives six units and three materializers.
const SEED: u64 = 70;
const FILES: usize = 5;
/// Each part of a file is an extent.
const PARTS: usize = 3;
const PART_BYTES: usize = 300_007;
/// Groups are closed, listed and frozen before files move, and the old copies are listed before they are deleted. The
/// primary looks at lists once a minute.
const PATIENCE_S: usize = 1_800;
/// A unit crashes this often, and comes back after half the time.
const CRASH_EVERY_S: usize = 30;

fn at(file: usize) -> Address {
    Address::new(format!("d/{file}")).unwrap()
}

fn part(file: usize, part: usize) -> Vec<u8> {
    let byte = |at| (at * (7 * file + part + 1) % 251) as u8;
    let mut bytes = Vec::from_iter((0..251).map(byte)).repeat(PART_BYTES.div_ceil(251));
    bytes.truncate(PART_BYTES);
    bytes
}

/// Writes the files, and returns the LSNs at which they had only their first part.
async fn put_all(fs: &Fs) -> Vec<u64> {
    fs.mkdir(&Address::new("d").unwrap(), None, false)
        .await
        .unwrap();
    let mut first = Vec::new();
    for file in 0..FILES {
        let source = source_of(part(file, 0));
        let written = fs.write(&at(file), source, WriteOptions::default()).await;
        first.push(written.unwrap().lsn);
        for number in 1..PARTS {
            let source = source_of(part(file, number));
            fs.append(&at(file), source, AppendOptions::default())
                .await
                .unwrap();
        }
    }
    fs.close().await.unwrap();
    first
}

/// Reads all files, a range of each, and each as it was after its first part.
async fn files_are_there(fs: &Fs, first: &[u64]) -> Result<(), String> {
    for (file, first) in first.iter().enumerate() {
        let whole = Vec::from_iter((0..PARTS).map(|number| part(file, number))).concat();
        let middle = PART_BYTES - 9..PART_BYTES + 9;
        let range = Some(middle.start as u64..middle.end as u64);
        for (when, range, wanted) in [
            (When::Head, None, &whole[..]),
            (When::Head, range, &whole[middle]),
            (When::Lsn(*first), None, &whole[..PART_BYTES]),
        ] {
            let why = |refusal| format!("/d/{file}: {refusal:?}");
            let reading = fs.read(&at(file), when, range).await.map_err(why)?;
            if reading.collect().await.map_err(why)? != wanted {
                return Err(format!("/d/{file} has other bytes"));
            }
        }
    }
    Ok(())
}

async fn stored_as(fs: &Fs) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for file in 0..FILES {
        let stretches = fs.locate(&at(file), When::Head).await.unwrap().value;
        let groups = stretches.into_iter().filter_map(|stretch| stretch.group);
        names.extend(groups.map(|group| group.redundancy.unwrap_or_default().name()));
    }
    names
}

/// Converts all files, and waits until only the new copies are left. Crashes one unit after the other.
async fn convert(
    processes: &Processes,
    fs: &Fs,
    first: &[u64],
    policy: &str,
) -> Result<(), String> {
    let redundancy = Redundancy::by_name(policy).unwrap();
    let copies = FILES * PARTS * redundancy.needs().unwrap().units as usize;
    let directory = Address::new("d").unwrap();
    fs.convert(&directory, &redundancy, false).await.unwrap();
    for second in 0..PATIENCE_S {
        let unit = second / CRASH_EVERY_S % 6;
        match second % CRASH_EVERY_S {
            0 => processes.crash_units(&[unit]),
            at if at == CRASH_EVERY_S / 2 => processes.start_units(&[unit]),
            _ => {}
        }
        processes.sleep(Duration::from_secs(1)).await;
        files_are_there(fs, first).await?;
        let is_over = matches!(fs.conversions().await, Ok(left) if left.is_empty());
        let are_all_up = second % CRASH_EVERY_S >= CRASH_EVERY_S / 2;
        if is_over && are_all_up && processes.extents().await == copies as u64 {
            assert_eq!(stored_as(fs).await, [policy.to_owned()].into());
            return Ok(());
        }
    }
    Err(format!(
        "it never ends: {} copies, {:?}",
        processes.extents().await,
        fs.conversions().await
    ))
}

async fn story(processes: &Processes, [writer, reader, _]: &[Fs; 3]) -> Result<(), String> {
    processes.until_newest_format().await;
    let first = put_all(writer).await;
    convert(processes, reader, &first, "rs-2-1").await?;
    processes.crash_primary().await;
    convert(processes, reader, &first, "replicated-2").await
}

#[test]
fn files_get_another_redundancy_while_units_crash() {
    quiet_with(SEED, |processes, clients| async move {
        story(&processes, &clients).await.unwrap();
    });
}

/// Units delete copies as soon as others ask for them, and not after all new copies were verified.
#[test]
fn a_build_that_deletes_before_it_verifies_is_caught() {
    quiet_with(SEED, |processes, clients| async move {
        processes.delete_early();
        let why = story(&processes, &clients)
            .await
            .expect_err("nobody noticed");
        assert!(why.starts_with("/d/"), "{why}");
    });
}
