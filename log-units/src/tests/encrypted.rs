//! Tests a unit that is encrypted from some start on: old and new data, damage, and keys that do not fit.

use std::path::Path;

use bytes::Bytes;
use dfs_env::OpenMode;
use dfs_env::sim::SimDisk;
use dfs_keys::KeyError;
use dfs_wire::Code;
use dfs_wire::limits::BLOCK_BYTES;

use super::extents::{load, store};
use super::fake::UNIT;
use super::rig::{NODE, Rig, encrypt, noise, one_lane, ring, run, start_unit};
use crate::extents::layout::{ALIGN_BYTES, BEGIN_BYTES};
use crate::extents::open::file_name;
use crate::{RecoverError, UnitConfig, clear_bytes, survey};

async fn holds(disk: &SimDisk, needle: &[u8]) -> bool {
    for info in disk.files() {
        let file = disk.open_disk().open(&info.name, OpenMode::Existing).await;
        let read = file.expect("a file").read_at(0, info.len as usize).await;
        let bytes = read.expect("readable");
        if bytes.windows(needle.len()).any(|window| window == needle) {
            return true;
        }
    }
    false
}

async fn assert_loads(rig: &Rig, counter: u64, data: &Bytes) {
    let (header, loaded) = load(rig, counter, 0, 0).await.expect("loaded");
    assert!(loaded == *data && header.label.is_empty());
    let sums = data.chunks(BLOCK_BYTES).map(dfs_wire::frame::crc32c);
    assert_eq!(header.block_crc32c, sums.collect::<Vec<u32>>());
}

#[test]
fn old_extents_stay_in_clear_and_new_ones_are_not_on_the_disk() {
    run(1, |world| async move {
        let mut rig = Rig::new(&world).await;
        let all = [noise(0, 5000), noise(1, 100), noise(2, (1 << 20) + 77)];
        store(&rig, 0, &all[0]).await.expect("stored");
        let before = rig.extents_disk().files();
        let old = before.iter().find(|info| info.name == file_name(1));
        world.crash(NODE);
        rig.restart_with(encrypt).await;
        let short = store(&rig, 1, &all[1]).await.expect("stored");
        store(&rig, 2, &all[2]).await.expect("stored");
        world.power_loss(NODE);
        rig.restart_with(encrypt).await;
        for (counter, data) in (0..).zip(&all) {
            assert_loads(&rig, counter, data).await;
            assert_eq!(holds(&rig.extents_disk(), &data[..32]).await, counter == 0);
        }
        let (_, last) = load(&rig, 2, 1 << 20, 1).await.expect("loaded");
        assert_eq!(last, all[2][1 << 20..]);
        assert_eq!(store(&rig, 1, &all[1]).await.expect("the same"), short);
        let clear = clear_bytes(&*rig.extents_disk().open_disk()).await;
        assert_eq!(clear.expect("read"), old.expect("the first file").len);
    });
}

#[test]
fn frames_are_not_on_the_disk() {
    run(2, |world| async move {
        let small = |config: &mut UnitConfig| {
            encrypt(config);
            (config.segment_bytes_min, config.segment_bytes_max) = (64 << 10, 64 << 10);
        };
        let (rig, mut appender) = one_lane(&world, small).await;
        appender.append(1, 500).await;
        appender.durable().await;
        let frame = appender.frames.last().expect("a frame").bytes();
        assert!(!holds(&rig.log_disk(), &frame[200..232]).await);
    });
}

#[test]
fn a_log_without_its_key_is_not_called_damaged() {
    run(4, |world| async move {
        let (rig, _appender) = one_lane(&world, encrypt).await;
        rig.role.stop().await;
        let cases = [
            (None, KeyError::NoMasterKey),
            (Some(ring(9)), KeyError::UnknownDataKey),
        ];
        for (keys, missing) in cases {
            let disk = world.node(NODE).disk(Path::new("log")).expect("free");
            let Err(RecoverError::Read(error)) = survey(&*disk, keys.clone()).await else {
                panic!("it was not refused for its key");
            };
            assert_eq!(KeyError::behind(&error), Some(&missing));
            drop(disk);
            let change = |config: &mut UnitConfig| {
                encrypt(config);
                config.log_keys = keys;
            };
            let started = start_unit(&world, NODE, UNIT, &rig.fake, change).await;
            let refusal = started.map(drop).expect_err("a key is missing");
            assert_eq!(refusal.get().advice, missing.advice());
        }
    });
}

#[test]
fn damage_stays_in_its_block_and_a_missing_key_is_no_damage() {
    run(3, |world| async move {
        let mut rig = Rig::with(&world, encrypt).await;
        let data = noise(1, 2 * BLOCK_BYTES);
        store(&rig, 1, &data).await.expect("stored");
        rig.role.stop().await;

        for keys in [None, Some(ring(9))] {
            let change = |config: &mut UnitConfig| {
                encrypt(config);
                config.extent_keys = keys;
            };
            let started = start_unit(&world, NODE, UNIT, &rig.fake, change).await;
            let refusal = started.map(drop).expect_err("a key is missing");
            assert!(refusal.get().why.contains("encrypted"), "{refusal}");
            assert!(refusal.get().advice.contains("Keep the directory"));
        }
        rig.restart_with(encrypt).await;
        assert_loads(&rig, 1, &data).await;
        assert_eq!(rig.damage_told().await, (0, 0));

        let second = ALIGN_BYTES + BEGIN_BYTES + BLOCK_BYTES as u64;
        rig.extents_disk().flip_bit(&file_name(1), second, 3);
        let (_, first) = load(&rig, 1, 0, 1).await.expect("it is intact");
        assert_eq!(first, data[..BLOCK_BYTES]);
        let refusal = load(&rig, 1, 0, 0).await.map(drop).expect_err("damaged");
        assert_eq!(refusal.code(), Code::Corrupt);
    });
}
