//! Tests shards of extents: they are stored beside whole copies, assembled for older clients, and restored from other
//! shards.

use std::time::Duration;

use bytes::Bytes;
use dfs_env::sim::SimWorld;
use dfs_extents::coding::{Encoded, Scheme, encode};
use dfs_extents::compression::compress;
use dfs_rpc::caller::Caller;
use dfs_rpc::roles::{Answers, LogUnit};
use dfs_wire::frame::crc32c;
use dfs_wire::v1::Codec;
use dfs_wire::v1::load_part::Part as Loaded;
use dfs_wire::v1::store_part::Part;
use dfs_wire::{Code, Refusal, v1};
use futures::{StreamExt, stream};
use prost::Message;

use super::rig::{find, noise, run};
use super::trio::{Trio, UNITS, name, small};

const EXTENT: v1::ExtentId = v1::ExtentId {
    session: 3,
    counter: 1,
};

fn encoded(data: &Bytes) -> (Encoded, Bytes) {
    encoded_as(Scheme::new(2, 1).expect("possible"), &UNITS, data)
}

/// Returns the shards, and the label that belongs to them.
fn encoded_as(scheme: Scheme, units: &[u64], data: &Bytes) -> (Encoded, Bytes) {
    let encoded = encode(scheme, std::slice::from_ref(data)).expect("encoded");
    let label = v1::ShardLabel {
        data: scheme.data(),
        parity: scheme.parity(),
        extent_length: data.len() as u32,
        crc32c: crc32c(data),
        cell_crc32c: encoded.cells.clone(),
        unit_ids: units.to_vec(),
    };
    (encoded, label.encode_to_vec().into())
}

/// `shard`: 0 for the whole extent.
async fn store(trio: &Trio, unit_id: u64, shard: u32, data: &Bytes, label: &Bytes) {
    let header = v1::StoreHeader {
        unit_id,
        extent: Some(EXTENT),
        group: 4,
        length: data.len() as u32,
        shard,
        generation: shard.min(1),
        label: label.clone(),
        ..v1::StoreHeader::default()
    };
    let crc32c = crc32c(data);
    let parts = [
        Part::Header(header),
        Part::Data(data.clone()),
        Part::Trailer(v1::StoreTrailer { crc32c }),
    ];
    let parts = parts.map(|part| v1::StorePart { part: Some(part) });
    let stored = trio
        .role(unit_id)
        .store(Caller::own(), stream::iter(parts).boxed())
        .await;
    assert_eq!(stored.expect("stored").crc32c, crc32c);
}

/// Stores the shards on units 1 to 3, except for those in `except`.
async fn store_shards(trio: &Trio, data: &Bytes, except: &[u64]) -> Encoded {
    let (encoded, label) = encoded(data);
    for (unit, shard) in UNITS.into_iter().zip(&encoded.shards) {
        if !except.contains(&unit) {
            let bytes: Bytes = shard.parts.concat().into();
            store(trio, unit, unit as u32, &bytes, &label).await;
        }
    }
    encoded
}

async fn begin_load(
    trio: &Trio,
    unit_id: u64,
    shard: u32,
    offset: u32,
) -> Result<Answers<v1::LoadPart>, Refusal> {
    let request = v1::LoadRequest {
        unit_id,
        extent: Some(EXTENT),
        offset,
        shard,
        ..v1::LoadRequest::default()
    };
    trio.role(unit_id).load(Caller::own(), request).await
}

async fn load(
    trio: &Trio,
    unit_id: u64,
    shard: u32,
    offset: u32,
) -> Result<(v1::LoadHeader, Bytes), Refusal> {
    all_of(begin_load(trio, unit_id, shard, offset).await?).await
}

async fn all_of(mut parts: Answers<v1::LoadPart>) -> Result<(v1::LoadHeader, Bytes), Refusal> {
    let (mut header, mut data) = (v1::LoadHeader::default(), Vec::new());
    while let Some(part) = parts.next().await {
        match part?.part.expect("a part") {
            Loaded::Header(first) => header = first,
            Loaded::Data(more) => data.extend_from_slice(&more),
        }
    }
    Ok((header, data.into()))
}

/// Asks a unit to fetch or make a copy.
async fn mend(trio: &Trio, unit_id: u64, lacking: &v1::LackingExtent) -> v1::Mended {
    let unit = |unit_id| v1::UnitRef {
        unit_id,
        ..v1::UnitRef::default()
    };
    let request = v1::MendRequest {
        unit_id,
        extents: vec![lacking.clone()],
        units: UNITS.map(unit).to_vec(),
        whole_in_run: 0,
    };
    let role = trio.role(unit_id);
    let mut mended = role
        .mend_extents(Caller::own(), request)
        .await
        .expect("asked");
    mended.next().await.expect("an answer").expect("no refusal")
}

async fn restart(trio: &mut Trio, unit: u64) {
    trio.stop(unit, true);
    trio.start(unit).await;
}

#[test]
fn a_unit_keeps_a_shard_beside_a_whole_copy() {
    run(61, |world: SimWorld| async move {
        let mut trio = Trio::new(&world, small).await;
        let data = noise(1, 300_000);
        let encoded = store_shards(&trio, &data, &[]).await;
        for _ in 0..2 {
            let (header, shard) = load(&trio, 2, 2, 0).await.expect("loaded");
            assert_eq!(shard, encoded.shards[1].parts.concat());
            let label = v1::ShardLabel::decode(header.label).expect("a label");
            assert_eq!(label.unit_ids, UNITS);
            let absent = load(&trio, 2, 1, 0).await.expect_err("another unit's");
            assert_eq!(absent.code(), Code::Absent);
            restart(&mut trio, 2).await;
        }
        store(&trio, 2, 0, &data, &Bytes::new()).await;
        restart(&mut trio, 2).await;
        for unit in [1, 3] {
            trio.cut_off(unit); // so the answer must come from its own copy
        }
        assert_eq!(load(&trio, 2, 0, 0).await.expect("loaded").1, data);
        assert_eq!(trio.status(2).await.extents, 2);
        assert_eq!(load(&trio, 2, 2, 0).await.expect("loaded").1.len(), 150_016);
    });
}

#[test]
fn a_load_can_refuse_the_copies_and_shards_of_other_groups() {
    run(63, |world: SimWorld| async move {
        let (trio, data) = (Trio::new(&world, small).await, noise(1, 300_000));
        store_shards(&trio, &data, &[3]).await;
        store(&trio, 3, 0, &data, &Bytes::new()).await;
        for unit_id in [1, 3] {
            let of_group = async |group| {
                let request = v1::LoadRequest {
                    unit_id,
                    extent: Some(EXTENT),
                    group,
                    only_of_group: true,
                    ..v1::LoadRequest::default()
                };
                all_of(trio.role(unit_id).load(Caller::own(), request).await?).await
            };
            assert_eq!(of_group(4).await.expect("loaded").1, data);
            for other in [3, 5] {
                assert_eq!(
                    of_group(other).await.expect_err("absent").code(),
                    Code::Absent
                );
            }
        }
    });
}

/// Clients of 6be0b8f ask without the number of a shard.
#[test]
fn whoever_asks_for_the_extent_gets_it_whole() {
    run(62, |world: SimWorld| async move {
        let trio = Trio::new(&world, small).await;
        let data = noise(2, 500_001);
        store_shards(&trio, &data, &[]).await;
        for unit in UNITS {
            let (header, whole) = load(&trio, unit, 0, 0).await.expect("loaded");
            assert_eq!((header.extent_length, header.data_offset), (500_001, 0));
            assert_eq!(header.block_crc32c.len(), 8);
            assert_eq!(whole, data);
            let (header, rest) = load(&trio, unit, 0, 400_000).await.expect("loaded");
            assert_eq!(header.data_offset, 393_216);
            assert_eq!(rest, data[393_216..]);
        }
        trio.cut_off(1);
        assert_eq!(load(&trio, 2, 0, 0).await.expect("loaded").1, data);
        trio.cut_off(2);
        let refused = load(&trio, 3, 0, 0).await.expect_err("two are away");
        assert_eq!(refused.code(), Code::Unavailable);
    });
}

/// Materializers give another id to clients that do not know the codec (`dfs_wire::compression`).
#[test]
fn a_client_without_the_codec_gets_the_bytes_of_the_file() {
    run(65, |world: SimWorld| async move {
        let trio = Trio::new(&world, small).await;
        let data: Bytes = (0..90_000u32).flat_map(|n| (n / 3).to_le_bytes()).collect();
        let stored = compress(Codec::Zstd, std::slice::from_ref(&data)).expect("smaller");
        let extent = v1::ExtentRef {
            extent: Some(EXTENT),
            codec: Codec::Zstd as i32,
            ..v1::ExtentRef::default()
        };
        let seen = extent.for_client(0).extent;
        let load_seen = async |unit_id, offset| {
            let request = v1::LoadRequest {
                unit_id,
                extent: seen,
                offset,
                ..v1::LoadRequest::default()
            };
            all_of(trio.role(unit_id).load(Caller::own(), request).await?).await
        };
        let absent = load_seen(1, 0).await.expect_err("nothing is stored");
        assert_eq!(absent.code(), Code::Absent);
        store_shards(&trio, &stored, &[]).await;
        // Newer clients ask for shards of what they take for an extent without compression.
        let (shards, label) = encoded(&data);
        let load_shard = async |unit_id| {
            let request = v1::LoadRequest {
                unit_id,
                extent: seen,
                shard: unit_id as u32,
                ..v1::LoadRequest::default()
            };
            let answer = trio.role(unit_id).load(Caller::own(), request).await;
            all_of(answer.expect("an answer")).await.expect("loaded")
        };
        for (unit_id, shard) in UNITS.into_iter().zip(&shards.shards) {
            let (header, bytes) = load_shard(unit_id).await;
            assert_eq!(
                (header.extent_length, &header.label),
                (shard.length, &label)
            );
            assert_eq!(bytes, shard.parts.concat());
        }
        for has_copy in [false, true] {
            if has_copy {
                store(&trio, 2, 0, &stored, &Bytes::new()).await;
                trio.cut_off(1);
                trio.cut_off(3);
            }
            let (header, whole) = load_seen(2, 0).await.expect("loaded");
            assert_eq!((header.extent_length, whole), (360_000, data.clone()));
            let (header, rest) = load_seen(2, 200_000).await.expect("loaded");
            assert_eq!(header.data_offset, 196_608);
            assert_eq!(rest, data[196_608..]);
            assert_eq!(load(&trio, 2, 0, 0).await.expect("loaded").1, stored);
            assert_eq!(load_shard(2).await.1, shards.shards[1].parts.concat());
        }
    });
}

/// Repairs and drains do not change the labels of the shards that stay.
#[test]
fn shards_are_found_after_more_units_were_replaced_than_an_extent_may_lose() {
    run(66, |world: SimWorld| async move {
        let mut trio = Trio::new(&world, small).await;
        for unit in 4..=9 {
            trio.start(unit).await;
        }
        let data: Bytes = (0..90_000u32).flat_map(|n| (n / 3).to_le_bytes()).collect();
        let stored = compress(Codec::Zstd, std::slice::from_ref(&data)).expect("smaller");
        let scheme = Scheme::new(4, 2).expect("possible");
        let (encoded, label) = encoded_as(scheme, &[1, 2, 3, 4, 5, 6], &stored);
        let holders = [1, 2, 3, 7, 8, 9];
        for ((unit, shard), made) in holders.into_iter().zip(1..).zip(&encoded.shards) {
            let bytes = made.parts.concat().into();
            store(&trio, unit, shard, &bytes, &label).await;
        }
        let extent = v1::ExtentRef {
            extent: Some(EXTENT),
            codec: Codec::Zstd as i32,
            ..v1::ExtentRef::default()
        };
        let ask = async |unit_id, extent| {
            let request = v1::LoadRequest {
                unit_id,
                extent,
                ..v1::LoadRequest::default()
            };
            let answer = trio.role(unit_id).load(Caller::own(), request).await?;
            Ok::<_, Refusal>(all_of(answer).await?.1)
        };
        // First the replaced units are still members, and then they have left the cluster.
        for (units, unit_id) in [((1..=9).collect(), 1), (holders.to_vec(), 8)] {
            trio.fake.known.lock().units = units;
            let seen = extent.for_client(0).extent;
            assert_eq!(ask(unit_id, seen).await, Ok(data.clone()));
            assert_eq!(ask(unit_id, Some(EXTENT)).await, Ok(stored.clone()));
        }
        // The bytes are kept for the next request, but only the clients without the codec need them.
        holders.into_iter().for_each(|unit| trio.cut_off(unit));
        assert_eq!(ask(8, extent.for_client(0).extent).await, Ok(data));
        let refused = ask(8, Some(EXTENT)).await.expect_err("the others are away");
        assert_eq!(refused.code(), Code::Unavailable);
    });
}

#[test]
fn slow_clients_keep_others_waiting_for_seconds_at_most() {
    run(64, |world: SimWorld| async move {
        let trio = Trio::new(&world, small).await;
        let data = noise(4, 900_000);
        store_shards(&trio, &data, &[]).await;
        let mut slow = Vec::new();
        for _ in 0..8 {
            let mut parts = begin_load(&trio, 1, 0, 0).await.expect("a turn");
            parts.next().await.expect("a header").expect("no refusal");
            slow.push(parts);
        }
        let refused = load(&trio, 1, 0, 0).await.expect_err("no turn is free");
        assert_eq!(refused.code(), Code::Busy);
        assert_eq!(load(&trio, 2, 0, 0).await.expect("loaded").1, data);
        dfs_env::current().sleep(Duration::from_secs(17)).await;
        assert_eq!(load(&trio, 1, 0, 0).await.expect("loaded").1, data);
        let mut ended = 0;
        for parts in slow {
            let rest: Vec<_> = parts.collect().await;
            match rest.into_iter().collect::<Result<Vec<_>, Refusal>>() {
                Ok(_) => {}
                Err(refusal) => {
                    assert_eq!(refusal.code(), Code::Busy);
                    ended += 1;
                }
            }
        }
        assert!((1..8).contains(&ended), "{ended} of 8 turns were ended");
    });
}

#[test]
fn a_missing_shard_is_made_anew() {
    run(63, |world: SimWorld| async move {
        let mut trio = Trio::new(&world, small).await;
        let data = noise(3, 1_900_000);
        let encoded = store_shards(&trio, &data, &[1, 3]).await;
        let shard: Bytes = encoded.shards[2].parts.concat().into();
        let lacking = v1::LackingExtent {
            extent: Some(EXTENT),
            group: 4,
            length: shard.len() as u32,
            crc32c: crc32c(&data),
            from: vec![1, 2],
            shard: 3,
            generation: 1,
            group_units: UNITS.to_vec(),
            next_group_units: vec![1, 2, 4],
            is_urgent: true,
            ..v1::LackingExtent::default()
        };
        let refused = mend(&trio, 3, &lacking).await.refusal;
        assert!(refused.is_some(), "one shard is not enough");
        store_shards(&trio, &data, &[2, 3]).await;
        let mended = mend(&trio, 3, &lacking).await;
        assert_eq!(mended.refusal, None);
        assert_eq!(mended.fetched_bytes as usize, shard.len());
        restart(&mut trio, 3).await;
        assert_eq!(load(&trio, 3, 3, 0).await.expect("loaded").1, shard);
    });
}

/// No shard is whole, but each row has two intact cells.
#[test]
fn intact_rows_of_damaged_shards_are_enough() {
    run(67, |world: SimWorld| async move {
        let trio = Trio::new(&world, small).await;
        let data = noise(6, 900_000);
        let encoded = store_shards(&trio, &data, &[]).await;
        let shard_on =
            |unit: u64| -> Bytes { encoded.shards[unit as usize - 1].parts.concat().into() };
        for (unit, at) in [(1u64, 10_000u64), (2, 80_000), (3, 150_000)] {
            let (disk, shard) = (world.disk(name(unit), "extents"), shard_on(unit));
            let (file, begin) = find(&disk, &shard[..100]).await;
            disk.flip_bit(&file, begin + at, 1);
            let loaded = load(&trio, unit, unit as u32, 0).await;
            assert_eq!(loaded.expect_err("damaged").code(), Code::Corrupt);
        }
        // The units read their shards again in the background.
        dfs_env::current().sleep(Duration::from_secs(1)).await;
        for unit in UNITS {
            let shard = shard_on(unit);
            let lacking = v1::LackingExtent {
                extent: Some(EXTENT),
                group: 4,
                length: shard.len() as u32,
                crc32c: crc32c(&data),
                from: UNITS.into_iter().filter(|other| *other != unit).collect(),
                shard: unit as u32,
                generation: 1,
                group_units: UNITS.to_vec(),
                is_urgent: true,
                ..v1::LackingExtent::default()
            };
            let mended = mend(&trio, unit, &lacking).await;
            assert_eq!(mended.refusal, None);
            assert_eq!(mended.fetched_bytes as usize, shard.len());
            let loaded = load(&trio, unit, unit as u32, 0).await;
            assert_eq!(loaded.expect("whole").1, shard);
        }
    });
}

/// FOLD-B13: the extent gets another redundancy, so there are no other shards yet.
#[test]
fn the_first_shards_are_made_of_a_whole_copy_in_another_group() {
    run(65, |world: SimWorld| async move {
        let trio = Trio::new(&world, small).await;
        let data = noise(5, 700_001);
        store(&trio, 1, 0, &data, &Bytes::new()).await;
        let (encoded, label) = encoded(&data);
        let new_label = v1::ShardLabel {
            cell_crc32c: Vec::new(),
            ..v1::ShardLabel::decode(label.clone()).expect("a label")
        };
        for (unit, shard) in UNITS.into_iter().zip(&encoded.shards) {
            let lacking = v1::LackingExtent {
                extent: Some(EXTENT),
                group: 5,
                length: shard.length,
                crc32c: crc32c(&data),
                from: vec![1],
                shard: unit as u32,
                generation: 1,
                is_urgent: true,
                from_group: 4,
                new_label: Some(new_label.clone()),
                ..v1::LackingExtent::default()
            };
            let other_bytes = v1::LackingExtent {
                crc32c: 1,
                ..lacking.clone()
            };
            assert!(mend(&trio, unit, &other_bytes).await.refusal.is_some());
            assert_eq!(mend(&trio, unit, &lacking).await.refusal, None);
            let (header, bytes) = load(&trio, unit, unit as u32, 0).await.expect("loaded");
            assert_eq!(header.label, label);
            assert_eq!(bytes, shard.parts.concat());
        }
    });
}

/// FOLD-B13: the old copies are deleted after this answer.
#[test]
fn a_shard_of_another_extent_with_the_same_id_is_replaced() {
    run(68, |world: SimWorld| async move {
        let (mut trio, data) = (Trio::new(&world, small).await, noise(5, 50_000));
        store_shards(&trio, &noise(8, 50_000), &[1, 3]).await;
        store(&trio, 1, 0, &data, &Bytes::new()).await;
        let (encoded, label) = encoded(&data);
        let shard = &encoded.shards[1];
        let lacking = v1::LackingExtent {
            extent: Some(EXTENT),
            group: 4,
            length: shard.length,
            crc32c: crc32c(&data),
            from: vec![1],
            shard: 2,
            generation: 1,
            is_urgent: true,
            new_label: Some(v1::ShardLabel::decode(label).expect("a label")),
            ..v1::LackingExtent::default()
        };
        for bytes in [shard.length, 0] {
            let mended = mend(&trio, 2, &lacking).await;
            assert_eq!((mended.refusal, mended.fetched_bytes), (None, bytes));
        }
        restart(&mut trio, 2).await;
        let (_, bytes) = load(&trio, 2, 2, 0).await.expect("loaded");
        assert_eq!(bytes, shard.parts.concat());
    });
}
