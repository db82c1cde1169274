//! Tests that deleted copies free their space, also after power failures, and that no other copy is touched.

use std::collections::BTreeMap;

use bytes::Bytes;
use dfs_env::sim::SimWorld;
use dfs_extents::compression::compress;
use dfs_rpc::caller::Caller;
use dfs_rpc::roles::LogUnit;
use dfs_wire::frame::crc32c;
use dfs_wire::limits::PART_BYTES_MAX;
use dfs_wire::v1::load_part::Part as Loaded;
use dfs_wire::v1::store_part::Part;
use dfs_wire::{Code, Refusal, v1};
use futures::{StreamExt, stream};

use super::rig::{noise, run};
use super::trio::{Trio, name, small};

/// The counter of an extent of session 3, and its group.
type Key = (u64, u64);

fn extent(counter: u64) -> Option<v1::ExtentId> {
    let session = 3;
    Some(v1::ExtentId { session, counter })
}

async fn store(trio: &Trio, (counter, group): Key, data: &Bytes) {
    let header = v1::StoreHeader {
        unit_id: 1,
        extent: extent(counter),
        group,
        length: data.len() as u32,
        ..v1::StoreHeader::default()
    };
    let crc32c = crc32c(data);
    let chunks = (0..data.len()).step_by(PART_BYTES_MAX);
    let chunks = chunks.map(|at| data.slice(at..data.len().min(at + PART_BYTES_MAX)));
    let parts = [Part::Header(header)].into_iter();
    let parts = parts.chain(chunks.map(Part::Data));
    let parts = parts.chain([Part::Trailer(v1::StoreTrailer { crc32c })]);
    let parts = parts.map(|part| v1::StorePart { part: Some(part) });
    let parts: Vec<v1::StorePart> = parts.collect();
    let parts = stream::iter(parts).boxed();
    let stored = trio.role(1).store(Caller::own(), parts).await;
    stored.expect("stored");
}

async fn load(trio: &Trio, counter: u64) -> Result<Bytes, Refusal> {
    load_by(trio, extent(counter)).await
}

async fn load_by(trio: &Trio, extent: Option<v1::ExtentId>) -> Result<Bytes, Refusal> {
    let request = v1::LoadRequest {
        unit_id: 1,
        extent,
        ..v1::LoadRequest::default()
    };
    let (mut parts, mut all) = (trio.role(1).load(Caller::own(), request).await?, Vec::new());
    while let Some(part) = parts.next().await {
        if let Some(Loaded::Data(data)) = part?.part {
            all.extend_from_slice(&data);
        }
    }
    Ok(all.into())
}

async fn delete(trio: &Trio, copies: &[Key]) -> Result<v1::Deleted, Refusal> {
    delete_judged(trio, copies, (0, 0)).await
}

/// Deletes copies that may be needed again. `judged`: the run of the report, and the LSN of the state that was used.
async fn delete_judged(
    trio: &Trio,
    copies: &[Key],
    (run, judged_lsn): (u64, u64),
) -> Result<v1::Deleted, Refusal> {
    let copies = copies.iter().map(|(counter, group)| v1::ExtentCopy {
        extent: extent(*counter),
        shard: 0,
        group: *group,
    });
    let request = v1::DeleteRequest {
        unit_id: 1,
        copies: copies.collect(),
        run,
        judged_lsn,
    };
    trio.role(1).delete_extents(Caller::own(), request).await
}

fn files(world: &SimWorld) -> usize {
    let files = world.disk(name(1), "extents").files().into_iter();
    files.filter(|it| it.name.starts_with("extents-")).count()
}

/// LOG-I16: the request was made for a copy in another group. It must not delete the copy that is needed.
#[test]
fn a_late_request_leaves_the_copy_of_another_group() {
    run(70, |world| async move {
        let mut trio = Trio::new(&world, small).await;
        let data = noise(1, 90_000);
        store(&trio, (1, 4), &data).await;
        store(&trio, (1, 5), &data).await;
        let deleted = delete(&trio, &[(1, 4)]).await.expect("deleted");
        assert_eq!((deleted.copies, deleted.freed_bytes), (1, 90_112));
        for _ in 0..2 {
            let again = delete(&trio, &[(1, 4), (9, 4)]).await.expect("nothing");
            assert_eq!(again, v1::Deleted::default());
            assert_eq!(load(&trio, 1).await.expect("loaded"), data);
            trio.stop(1, true);
            trio.start(1).await;
        }
        let unnamed = delete(&trio, &[(1, 0)]).await.expect_err("no group");
        assert_eq!(unnamed.code(), Code::Invalid);
    });
}

/// Asks for a list of the extents, as somebody does who has folded the log up to this LSN. Returns the run of the unit.
async fn list(trio: &Trio, since_lsn: u64) -> u64 {
    let request = v1::ReportRequest {
        unit_id: 1,
        since_lsn,
        ..v1::ReportRequest::default()
    };
    let parts = trio.role(1).report_extents(Caller::own(), request).await;
    let part = parts.expect("a report").next().await.expect("a part");
    part.expect("listed").position.expect("a position").run
}

/// Returns whether the unit says that the whole cluster may have just started.
async fn starts(trio: &Trio, cluster_starts: bool) -> bool {
    let request = v1::ReportRequest {
        unit_id: 1,
        cluster_starts,
        ..v1::ReportRequest::default()
    };
    let parts = trio.role(1).report_extents(Caller::own(), request).await;
    let part = parts.expect("a report").next().await.expect("a part");
    part.expect("listed").cluster_starts
}

/// FOLD-B6b: a new primary asks the units if this is a cold start.
#[test]
fn a_unit_remembers_until_its_end_that_the_cluster_has_started() {
    run(74, |world| async move {
        let mut trio = Trio::new(&world, small).await;
        assert!(starts(&trio, true).await && starts(&trio, true).await);
        assert!(!starts(&trio, false).await && !starts(&trio, true).await);
        trio.stop(1, true);
        trio.start(1).await;
        assert!(starts(&trio, true).await);
    });
}

/// FOLD-B11: the unit may have joined the group again, and its copy may count.
#[test]
fn a_late_request_leaves_a_copy_that_was_listed_again() {
    run(73, |world| async move {
        let mut trio = Trio::new(&world, small).await;
        let data = noise(1, 90_000);
        for counter in 1..=3 {
            store(&trio, (counter, 4), &data).await;
        }
        let reported_in = list(&trio, 70).await;
        let deleted = delete_judged(&trio, &[(1, 4)], (reported_in, 70)).await;
        assert_eq!(deleted.expect("deleted").copies, 1);
        // Other units have the extent, so the answer to readers does not say that it was deleted everywhere.
        let gone = load(&trio, 1).await.expect_err("deleted");
        assert_eq!(gone.code(), Code::Absent);
        list(&trio, 71).await;
        let late = delete_judged(&trio, &[(2, 4)], (reported_in, 70)).await;
        assert_eq!(late.expect_err("too late").code(), Code::Conflict);
        trio.stop(1, true);
        trio.start(1).await;
        let late = delete_judged(&trio, &[(2, 4)], (reported_in, 99)).await;
        assert_eq!(late.expect_err("too late").code(), Code::Conflict);
        assert_eq!(load(&trio, 2).await.expect("kept"), data);
    });
}

#[test]
fn a_deleted_extent_is_neither_missing_nor_damaged() {
    run(71, |world| async move {
        let trio = Trio::new(&world, small).await;
        // It is sent in several parts. A short one is read at once.
        store(&trio, (1, 4), &noise(1, 3_000_000)).await;
        store(&trio, (2, 4), &noise(2, 90_000)).await;
        let reading = v1::LoadRequest {
            unit_id: 1,
            extent: extent(1),
            ..v1::LoadRequest::default()
        };
        let parts = trio.role(1).load(Caller::own(), reading).await;
        let mut parts = parts.expect("a header");
        delete(&trio, &[(1, 4)]).await.expect("deleted");
        parts.next().await.expect("a header").expect("no refusal");
        let cut_off = parts.next().await.expect("an answer").expect_err("deleted");
        assert_eq!(cut_off.code(), Code::Reaped);
        let refused = load(&trio, 1).await.expect_err("deleted");
        assert_eq!(refused.code(), Code::Reaped);
        assert_eq!(
            load(&trio, 3).await.expect_err("never").code(),
            Code::Absent
        );
        assert_eq!(trio.status(1).await.damaged_extents, 0);
    });
}

/// MIRROR-M9: a cluster that becomes a mirror stores the extents of its source under ids that it has used itself.
#[test]
fn an_id_that_is_used_again_keeps_nothing_of_its_former_extent() {
    run(72, |world| async move {
        let trio = Trio::new(&world, small).await;
        let compressed = v1::ExtentRef {
            extent: extent(1),
            codec: v1::Codec::Zstd as i32,
            ..v1::ExtentRef::default()
        };
        let decompressed = compressed.for_client(0).extent;
        for byte in [1, 2] {
            delete(&trio, &[(1, 4)]).await.expect("deleted");
            let content = Bytes::from(vec![byte; 90_000]);
            let stored = compress(v1::Codec::Zstd, std::slice::from_ref(&content));
            store(&trio, (1, 4), &stored.expect("compressed")).await;
            let loaded = load_by(&trio, decompressed).await.expect("stored");
            assert!(loaded == content, "extent {byte} begins with {}", loaded[0]);
        }
        // Only this copy is deleted, so a reader must ask another unit.
        let judged = (list(&trio, 5).await, 5);
        let moved = delete_judged(&trio, &[(1, 4)], judged).await;
        moved.expect("deleted");
        let gone = load(&trio, 1).await.expect_err("deleted");
        assert_eq!(gone.code(), Code::Absent);
    });
}

/// The disk cannot read where the copy begins, and takes what is written there.
#[test]
fn a_bad_sector_in_a_dead_copy_ends_nothing() {
    run(72, |world| async move {
        let trio = Trio::new(&world, small).await;
        let data = noise(2, 90_000);
        store(&trio, (1, 4), &noise(1, 90_000)).await;
        store(&trio, (2, 4), &data).await;
        let disk = world.disk(name(1), "extents");
        let file = disk.files().into_iter();
        let file = file.map(|it| it.name).find(|it| it.starts_with("extents-"));
        disk.make_sector_unreadable(&file.expect("a file"), 8);
        let deleted = delete(&trio, &[(1, 4)]).await.expect("deleted");
        assert_eq!((deleted.copies, deleted.freed_bytes), (1, 90_112));
        assert_eq!(load(&trio, 2).await.expect("loaded"), data);
    });
}

/// On NFS, a full disk or quota makes the sync fail, and the handle of the file never syncs again.
#[test]
fn a_delete_on_a_full_disk_is_finished_by_the_next_one() {
    run(75, |world| async move {
        let mut trio = Trio::new(&world, small).await;
        let data = noise(2, 90_000);
        store(&trio, (1, 4), &noise(1, 90_000)).await;
        store(&trio, (2, 4), &data).await;
        let disk = world.disk(name(1), "extents");
        disk.lack_space_one_sync_in(1);
        let full = delete(&trio, &[(1, 4)]).await.expect_err("full");
        assert_eq!(full.code(), Code::NoSpace);
        disk.lack_space_one_sync_in(0);
        let deleted = delete(&trio, &[(1, 4)]).await.expect("deleted");
        assert_eq!(deleted.freed_bytes, 90_112);
        trio.stop(1, true);
        trio.start(1).await;
        assert_eq!(trio.status(1).await.extents, 1);
        assert_eq!(load(&trio, 2).await.expect("kept"), data);
        // A file without any copy goes although nothing can be written.
        disk.lack_space_one_sync_in(1);
        delete(&trio, &[(2, 4)]).await.expect("deleted");
        assert_eq!(files(&world), 0);
    });
}

/// Stores, deletions and power failures in any order.
#[test]
fn what_is_left_is_whole_and_the_rest_is_free() {
    for seed in 0..20 {
        run(seed, |world| async move {
            let few = |config: &mut crate::UnitConfig| {
                small(config);
                config.extent_file_bytes = 1 << 20;
            };
            let mut trio = Trio::new(&world, few).await;
            let mut held = BTreeMap::new();
            for counter in 0..60 {
                let data = noise(counter, 1 + world.below(200_000) as usize);
                store(&trio, (counter, 4), &data).await;
                held.insert((counter, 4), data);
                if world.below(3) == 0 {
                    let dead: Vec<Key> = held.keys().copied().collect();
                    let dead = dead.into_iter().filter(|_| world.below(2) == 0);
                    let dead: Vec<Key> = dead.collect();
                    let deleted = delete(&trio, &dead).await.expect("deleted");
                    assert_eq!(deleted.copies as usize, dead.len());
                    dead.iter().for_each(|key| drop(held.remove(key)));
                }
                if world.below(8) == 0 {
                    trio.stop(1, true);
                    trio.start(1).await;
                }
            }
            for ((counter, _), data) in &held {
                assert_eq!(
                    load(&trio, *counter).await.expect("held"),
                    data,
                    "seed {seed}"
                );
            }
            assert_eq!(trio.status(1).await.extents as usize, held.len());
            let all: Vec<Key> = held.keys().copied().collect();
            delete(&trio, &all).await.expect("deleted");
            assert_eq!(files(&world), 0, "seed {seed}");
            store(&trio, (100, 4), &noise(1, 9)).await;
            trio.stop(1, true);
            trio.start(1).await;
            assert_eq!(load(&trio, 100).await.expect("held"), noise(1, 9));
        });
    }
}
