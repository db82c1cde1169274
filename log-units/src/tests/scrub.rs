//! Tests the scrub of extents: damage is found and reported although nobody reads it, and a restart forgets neither the
//! damage nor the place of a pass.

use std::time::Duration;

use bytes::Bytes;
use dfs_env::sim::{SimDisk, SimWorld};
use dfs_rpc::caller::Caller;
use dfs_rpc::roles::LogUnit;
use dfs_wire::v1::ExtentState::{Damaged, Held};
use dfs_wire::{limits::PART_BYTES_MAX, v1};

use super::reports::{Id, Listener, load, mend, store};
use super::rig::{encrypt, find, noise, run};
use super::trio::{Trio, name, small};
use crate::UnitConfig;

/// More than a unit reads at once.
const BYTES: usize = 2 * PART_BYTES_MAX + 77;

fn scheduled(config: &mut UnitConfig) {
    small(config);
    config.extent_scrub_every = Duration::from_secs(200);
}

fn on_request(config: &mut UnitConfig) {
    small(config);
    config.extent_scrub_every = Duration::ZERO;
}

/// Stores extents on three units. Returns them, and the disk of the first one.
async fn stored(world: &SimWorld, change: fn(&mut UnitConfig)) -> (Trio, Vec<Bytes>, SimDisk) {
    let trio = Trio::new(world, change).await;
    let contents: Vec<Bytes> = (0..6).map(|at| noise(at + 90, BYTES)).collect();
    for (at, data) in contents.iter().enumerate() {
        for unit in [1, 2, 3] {
            store(&trio, unit, id(at), data).await.expect("stored");
        }
    }
    (trio, contents, world.disk(name(1), "extents"))
}

fn id(at: usize) -> Id {
    (3, at as u64)
}

async fn scrub(trio: &Trio) -> v1::ScrubStarted {
    order(trio, v1::ScrubOrder::Unspecified).await
}

async fn order(trio: &Trio, order: v1::ScrubOrder) -> v1::ScrubStarted {
    let order = order.into();
    let request = v1::ScrubRequest { unit_id: 1, order };
    let started = trio.role(1).scrub_extents(Caller::own(), request).await;
    started.expect("a pass")
}

async fn status(trio: &Trio) -> (v1::ExtentScrub, v1::ScrubPass) {
    let scrub = trio.status(1).await.extent_scrub.expect("a status");
    let pass = scrub.pass.unwrap_or_default();
    (scrub, pass)
}

/// Waits until a pass has ended.
async fn ended(trio: &Trio, pass: u64) -> (v1::ExtentScrub, v1::ScrubPass) {
    loop {
        let status = status(trio).await;
        if status.1.pass == pass && status.1.ended_us > 0 {
            return status;
        }
        dfs_env::current().sleep(Duration::from_secs(1)).await;
    }
}

/// Damages the first extents: a block, the last byte, the checksums, the header, and a sector that cannot be read.
async fn damage(disk: &SimDisk, contents: &[Bytes]) {
    let length = BYTES as i64;
    for (at, offset) in [(0, 1_500_000), (1, length - 1), (2, length + 5), (3, -20)] {
        let (file, begin) = find(disk, &contents[at][..100]).await;
        disk.flip_bit(&file, begin.saturating_add_signed(offset), 1);
    }
    let (file, begin) = find(disk, &contents[4][..100]).await;
    disk.make_sector_unreadable(&file, (begin + 9000) / 512);
}

#[test]
fn damage_that_nobody_reads_is_found_reported_and_repaired() {
    run(60, |world| async move {
        let (mut trio, contents, disk) = stored(&world, scheduled).await;
        let mut listener = Listener::default();
        listener.catch_up(&trio, 1).await;
        damage(&disk, &contents).await;
        dfs_env::current().sleep(Duration::from_secs(300)).await;
        let (state, pass) = status(&trio).await;
        assert!(pass.ended_us > 0 && !pass.requested, "{state:?}");
        assert_eq!((pass.extents, pass.bytes), (6, 6 * BYTES as u64));
        assert_eq!((pass.damaged, pass.left_damaged), (5, 5));
        assert_eq!(state.refused_reads, 1);
        let error = "Input/output error";
        assert!(state.last_refused_read.contains(error), "{state:?}");
        listener.catch_up(&trio, 1).await;
        for at in 0..6 {
            let expected = if at < 5 { Damaged } else { Held };
            assert_eq!(listener.state(id(at)), Some(expected), "{at}");
        }
        let ids: Vec<Id> = (0..6).map(id).collect();
        let mended = mend(&trio, &ids, BYTES, &[2, 3]).await;
        assert!(mended.iter().all(|mended| mended.refusal.is_none()));
        assert_eq!(status(&trio).await.1.left_damaged, 0);
        trio.stop(1, true);
        trio.start(1).await;
        for (at, data) in contents.iter().enumerate() {
            assert_eq!(load(&trio, 1, id(at)).await.expect("whole"), data);
        }
        // The new copies lie in other places, so the disk counts as healthy after the next pass.
        // The start may have met the bad sector again while it looked for the next header.
        assert!(status(&trio).await.0.refused_reads >= 1);
        let next = scrub(&trio).await.pass;
        let (state, pass) = ended(&trio, next).await;
        assert_eq!((pass.damaged, state.refused_reads), (0, 0), "{state:?}");
    });
}

/// The check above would notice a scrub that believes what it reads.
#[test]
fn a_scrub_that_believes_what_it_reads_finds_nothing() {
    let believes = |config: &mut UnitConfig| {
        on_request(config);
        config.scrub_believes = true;
    };
    run(61, |world| async move {
        let (trio, contents, disk) = stored(&world, believes).await;
        let (file, begin) = find(&disk, &contents[0][..100]).await;
        disk.flip_bit(&file, begin + 7, 1);
        let pass = scrub(&trio).await.pass;
        assert_eq!(ended(&trio, pass).await.1.damaged, 0);
        load(&trio, 1, id(0)).await.expect_err("damaged");
    });
}

#[test]
fn damage_in_an_encrypted_copy_is_found_and_repaired() {
    run(70, |world| async move {
        let encrypted = |config: &mut UnitConfig| {
            on_request(config);
            encrypt(config);
        };
        let (trio, contents, disk) = stored(&world, encrypted).await;
        disk.flip_bit("extents-00000001", 100_000, 1);
        let first = scrub(&trio).await.pass;
        assert_eq!(ended(&trio, first).await.1.damaged, 1);
        let mended = mend(&trio, &[id(0)], BYTES, &[2, 3]).await;
        assert!(mended.iter().all(|mended| mended.refusal.is_none()));
        assert_eq!(load(&trio, 1, id(0)).await.expect("whole"), contents[0]);
    });
}

fn slow(config: &mut UnitConfig) {
    on_request(config);
    config.extent_scrub_bytes_per_s = 100_000; // twenty seconds for an extent
}

#[test]
fn a_pass_continues_after_a_restart_and_damage_stays_known() {
    run(62, |world| async move {
        let (mut trio, contents, disk) = stored(&world, slow).await;
        for at in [0, 5] {
            let (file, begin) = find(&disk, &contents[at][..100]).await;
            disk.flip_bit(&file, begin + 7, 1);
        }
        let first = scrub(&trio).await;
        assert_eq!((first.pass, first.was_running), (1, false));
        assert!(scrub(&trio).await.was_running, "one pass for both");
        dfs_env::current().sleep(Duration::from_secs(100)).await;
        let (_, before) = status(&trio).await;
        trio.stop(1, true);
        trio.start(1).await;
        let (_, after) = status(&trio).await;
        let range = 1..=before.extents;
        assert!(range.contains(&after.extents) && after.extents < 6);
        assert_eq!((after.damaged, after.left_damaged), (1, 1));
        assert_eq!(trio.status(1).await.damaged_extents, 1);
        let (_, end) = ended(&trio, 1).await;
        assert_eq!((end.extents, end.damaged, end.left_damaged), (6, 2, 2));
    });
}

#[test]
fn a_paused_pass_waits_and_a_cancelled_one_ends() {
    run(65, |world| async move {
        let (trio, _, _) = stored(&world, slow).await;
        let wait = async |seconds| dfs_env::current().sleep(Duration::from_secs(seconds)).await;
        scrub(&trio).await;
        wait(50).await;
        order(&trio, v1::ScrubOrder::Pause).await;
        wait(50).await; // the extent that was being read
        let (state, before) = status(&trio).await;
        assert!(state.paused && before.extents > 0 && before.ended_us == 0);
        wait(100).await;
        assert_eq!(status(&trio).await.1, before);
        order(&trio, v1::ScrubOrder::Resume).await;
        wait(25).await;
        let (state, after) = status(&trio).await;
        assert!(!state.paused && after.extents > before.extents, "{after:?}");
        order(&trio, v1::ScrubOrder::Cancel).await;
        wait(100).await;
        let (state, end) = status(&trio).await;
        assert!(end.cancelled && end.ended_us > 0 && end.extents < 6);
        assert_eq!(state.last_ended_us, 0, "it was no full pass");
        assert_eq!(scrub(&trio).await.pass, 2);
        assert!(!ended(&trio, 2).await.1.cancelled);
    });
}

/// Without its header, all extents of a file would be lost at the next start.
#[test]
fn the_damaged_header_of_a_file_is_written_again() {
    run(63, |world| async move {
        let (mut trio, contents, disk) = stored(&world, on_request).await;
        let file = "extents-00000001";
        disk.flip_bit(file, 9, 1);
        let pass = scrub(&trio).await.pass;
        assert_eq!(ended(&trio, pass).await.1.damaged, 0);
        trio.stop(1, true);
        trio.start(1).await;
        assert_eq!(trio.status(1).await.extents, contents.len() as u64);
        assert_eq!(trio.status(1).await.nameless_damage, 0);
    });
}

/// A bad sector damages only the extents on it.
#[test]
fn a_unit_starts_although_the_disk_refuses_some_reads() {
    run(64, |world| async move {
        let (mut trio, contents, disk) = stored(&world, on_request).await;
        trio.stop(1, false);
        let mut sectors = Vec::new();
        for (at, offset) in [(1, -64), (3, BYTES as i64 + 5)] {
            let (file, begin) = find(&disk, &contents[at][..100]).await;
            sectors.push((file, begin.saturating_add_signed(offset) / 512));
        }
        for (file, sector) in sectors {
            disk.make_sector_unreadable(&file, sector);
        }
        trio.start(1).await;
        let status = trio.status(1).await;
        assert_eq!((status.extents, status.damaged_extents), (4, 1));
        assert!(status.nameless_damage > 0);
        assert!(status.extent_scrub.expect("a status").refused_reads >= 2);
        for at in [0, 2, 4, 5] {
            assert_eq!(load(&trio, 1, id(at)).await.expect("whole"), contents[at]);
        }
    });
}
