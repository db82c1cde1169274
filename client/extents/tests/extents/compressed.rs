//! Tests compressed extents: ranges of them are read, damage is found, and little more is loaded than was asked for.

use std::ops::Range;
use std::sync::Arc;

use crate::fake::{Cluster, Fault};
use bytes::Bytes;
use dfs_extents::{Extents, ExtentsConfig, Part, Stored};
use dfs_wire::v1::{Codec, Redundancy};
use dfs_wire::{Code, Refusal, v1};
use futures::TryStreamExt;
use prost::Message;

/// Returns numbered lines.
fn lines(length: usize) -> Bytes {
    let mut lines = Vec::with_capacity(length + 64);
    let mut number = 0u64;
    while lines.len() < length {
        lines.extend_from_slice(format!("{number} {:x}\n", number * number).as_bytes());
        number += 1;
    }
    lines.truncate(length);
    lines.into()
}

async fn store(cluster: &Arc<Cluster>, codec: Codec, bytes: &Bytes) -> (Extents, Stored) {
    let extents = cluster.extents(ExtentsConfig::default());
    let mut writer = extents.writer(None, None).compressed(codec);
    writer.push(bytes.clone()).await.unwrap();
    let stored = writer.finish().await.unwrap();
    (extents, stored)
}

async fn read(extents: &Extents, stored: &Stored, range: Range<u64>) -> Result<Bytes, Refusal> {
    let parts: Vec<Bytes> = extents.read(&stored.extents, range).try_collect().await?;
    Ok(parts.concat().into())
}

#[tokio::test(start_paused = true)]
async fn ranges_are_read_from_copies_and_from_shards() {
    let bytes = lines(9_000_000);
    for redundancy in ["replicated-3", "rs-2-1"] {
        let redundancy = Redundancy::by_name(redundancy).unwrap();
        for codec in [Codec::Zstd, Codec::Lz4] {
            let cluster = Cluster::with(&[&[1, 2, 3]], Some(redundancy));
            let (extents, stored) = store(&cluster, codec, &bytes).await;
            assert_eq!(stored.crc32c, dfs_extents::crc32c(&bytes));
            for extent in &stored.extents {
                assert_eq!(extent.codec(), codec);
                assert!(extent.stored_length <= extent.length / 8 * 7 + 7);
            }
            for range in [
                0..9_000_000,
                0..1,
                5_000_000..5_000_001,
                131_071..131_073,
                2_000_000..4_000_000,
                8_388_600..8_400_000,
                8_999_999..9_000_000,
            ] {
                let expected = bytes.slice(range.start as usize..range.end as usize);
                let got = read(&extents, &stored, range.clone()).await.unwrap();
                assert!(got == expected, "{codec:?} {range:?}");
            }
        }
    }
}

/// The first short read of an extent loads its index, too. A whole extent is one load.
#[tokio::test(start_paused = true)]
async fn short_reads_take_one_load_after_the_first() {
    let bytes = lines(8_000_000);
    let cluster = Cluster::new(&[&[1]]);
    let (extents, stored) = store(&cluster, Codec::Zstd, &bytes).await;
    let mut before = cluster.loads();
    for (range, loads) in [
        (4_000_000..4_000_100, 2),
        (4_000_000..4_000_100, 1),
        (7_000_000..7_000_100, 1),
        (0..8_000_000, 1),
    ] {
        read(&extents, &stored, range.clone()).await.unwrap();
        assert_eq!(cluster.loads() - before, loads, "{range:?}");
        before = cluster.loads();
    }
}

#[tokio::test(start_paused = true)]
async fn damage_is_found_and_another_copy_is_read() {
    let bytes = lines(3_000_000);
    let cluster = Cluster::new(&[&[1, 2]]);
    let (extents, stored) = store(&cluster, Codec::Lz4, &bytes).await;
    for faulty in [1, 2] {
        cluster.set_all(Fault::None);
        cluster.set(faulty, Fault::FlipsBitAndChecksums(8 * 300_000 + 3));
        for range in [0..3_000_000, 1_000_000..1_100_000] {
            let expected = bytes.slice(range.start as usize..range.end as usize);
            assert!(read(&extents, &stored, range).await.unwrap() == expected);
        }
    }
    cluster.set_all(Fault::FlipsBit(8 * 300_000 + 3));
    let refusal = read(&extents, &stored, 0..3_000_000).await.unwrap_err();
    assert_eq!(refusal.code(), Code::Lost, "{refusal}");
}

#[tokio::test(start_paused = true)]
async fn damage_in_different_blocks_is_read_around() {
    let bytes = lines(3_000_000);
    for redundancy in ["replicated-3", "rs-2-1"] {
        let redundancy = Redundancy::by_name(redundancy).unwrap();
        let cluster = Cluster::with(&[&[1, 2, 3]], Some(redundancy));
        let (extents, stored) = store(&cluster, Codec::Lz4, &bytes).await;
        for (unit, offset) in [(1, 1000), (2, 70_000), (3, 140_000)] {
            cluster.set(unit, Fault::FlipsBit(8 * offset));
        }
        for range in [0..3_000_000, 10..1_000_000] {
            let expected = bytes.slice(range.start as usize..range.end as usize);
            assert!(read(&extents, &stored, range).await.unwrap() == expected);
        }
    }
}

/// A program that writes a record may make mistakes. These must not end the programs that read the file.
#[tokio::test(start_paused = true)]
async fn a_record_that_does_not_fit_the_extent_is_refused() {
    let bytes = lines(8_000_000);
    let cluster = Cluster::new(&[&[1]]);
    let (extents, mut stored) = store(&cluster, Codec::Zstd, &bytes).await;
    // From then on, the reader knows the index of the extent.
    read(&extents, &stored, 10..20).await.unwrap();
    stored.extents[0].whole_length += 300_000;
    stored.extents[0].length += 300_000;
    for range in [8_200_000..8_200_100, 10..20, 0..8_300_000] {
        let refusal = read(&extents, &stored, range).await.unwrap_err();
        assert_eq!(refusal.code(), Code::Corrupt, "{refusal}");
    }
    stored.extents[0].whole_length -= 300_000;
    let refusal = read(&extents, &stored, 8_200_000..8_200_100).await;
    assert_eq!(refusal.unwrap_err().code(), Code::Corrupt);
    stored.extents[0].codec = 99;
    let refusal = read(&extents, &stored, 10..20).await.unwrap_err();
    assert_eq!(refusal.code(), Code::Mismatch, "{refusal}");
}

#[tokio::test(start_paused = true)]
async fn noise_is_stored_as_without_compression() {
    let bytes = crate::fake::bytes(9_000_000);
    let (_, plain) = store(&Cluster::new(&[&[1]]), Codec::None, &bytes).await;
    for codec in [Codec::Zstd, Codec::Lz4] {
        let (_, stored) = store(&Cluster::new(&[&[1]]), codec, &bytes).await;
        let lengths = |stored: &Stored| -> Vec<(u32, Codec)> {
            let extents = stored.extents.iter();
            extents.map(|it| (it.stored_length, it.codec())).collect()
        };
        assert_eq!(lengths(&stored), lengths(&plain));
    }
}

/// The group may have been frozen before the extents were committed (FOLD-B1).
#[tokio::test(start_paused = true)]
async fn extents_that_are_stored_again_stay_compressed() {
    let bytes = lines(3_000_000);
    let cluster = Cluster::new(&[&[1], &[2]]);
    let (extents, stored) = store(&cluster, Codec::Zstd, &bytes).await;
    let frozen = [stored.extents[0].group];
    let again = extents.store_again(&stored.extents, &frozen).await;
    let again: Vec<v1::ExtentRef> = again.unwrap();
    assert_ne!(again[0].extent, stored.extents[0].extent);
    assert_eq!(again[0].codec(), Codec::Zstd);
    let stored = Stored {
        extents: again,
        ..stored
    };
    assert!(read(&extents, &stored, 0..3_000_000).await.unwrap() == bytes);
}

/// Clients refuse a file by this number before all of its bytes are stored.
#[tokio::test(start_paused = true)]
async fn the_writer_knows_how_long_its_references_are() {
    let extents = Cluster::new(&[&[1]]).extents(ExtentsConfig::default());
    let mut writer = extents.writer(None, None).compressed(Codec::Zstd);
    let (mut lengths, hole) = (Vec::new(), 5_000_000_000);
    for _ in 0..8 {
        writer.push(lines(200_000)).await.unwrap();
        writer.push_part(Part::Hole(hole)).await.unwrap();
        lengths.push(writer.references_bytes());
    }
    let stored = writer.finish().await.unwrap();
    let content = |extents: &[v1::ExtentRef]| v1::Content {
        extents: extents.to_vec(),
        ..v1::Content::default()
    };
    let all = (0..=stored.extents.len()).map(|end| content(&stored.extents[..end]).encoded_len());
    let all: Vec<usize> = all.collect();
    assert!(lengths.iter().all(|length| all.contains(length)));
    // The last extents are still in flight.
    assert!(lengths[7] > all[all.len() / 2], "{lengths:?} {all:?}");
}
