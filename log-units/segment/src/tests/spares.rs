//! Tests the files that are made for later segments, also if a crash left them unfinished.

use std::time::Duration;

use dfs_env::OpenMode;
use dfs_env::sim::SimWorld;

use super::{DIR, Machine, entry, options};
use crate::Options;

/// Large enough that a file is made in several steps.
fn large() -> Options {
    Options {
        segment_bytes_min: 4 << 20,
        segment_bytes_max: 4 << 20,
        ..options(None)
    }
}

async fn spare_bytes(opened: &mut crate::Opened) -> u64 {
    opened.writer.room().await.expect("room").in_spare
}

#[test]
fn an_unfinished_file_is_finished_beside_the_stream() {
    SimWorld::run(1, |world| async move {
        let machine = Machine::start(&world);
        machine.platter().set_sync_us(10_000, 10_000);
        let mut opened = machine.open(&large()).await.expect("open");
        machine.env.sleep(Duration::from_millis(100)).await;
        assert_eq!(spare_bytes(&mut opened).await, 0, "it takes eight steps");
        world.crash(super::NODE);
        let files = machine.platter().files().len();

        let machine = Machine::start(&world);
        let mut opened = machine.open(&large()).await.expect("open");
        assert_eq!(
            machine.platter().files().len(),
            files + 1,
            "a fresh one is used"
        );
        assert_eq!(spare_bytes(&mut opened).await, 0);
        machine.env.sleep(Duration::from_secs(1)).await;
        assert_eq!(spare_bytes(&mut opened).await, 4 << 20);
        assert_eq!(
            machine.platter().files().len(),
            files + 1,
            "the old one is finished"
        );
    });
}

#[test]
fn a_commit_that_waits_for_a_file_ends_the_rests() {
    SimWorld::run(2, |world| async move {
        let machine = Machine::start(&world);
        machine.platter().set_sync_us(10_000, 10_000);
        let mut opened = machine.open(&large()).await.expect("open");
        let begun = machine.env.now();
        for _ in 0..5 {
            let append = opened.writer.append(entry(1, vec![1; 1 << 20]));
            append.expect("append");
        }
        opened.writer.commit().await.expect("commit");
        let took = machine.env.now() - begun;
        // This covers one step with its pause, and the syncs of the names and of both segments.
        assert!(took < Duration::from_millis(120), "{took:?}");
    });
}

#[test]
fn a_busy_stream_gets_no_zeros_and_takes_the_file_as_it_is() {
    SimWorld::run(4, |world| async move {
        let machine = Machine::start(&world);
        machine.platter().set_sync_us(1000, 1000);
        let mut opened = machine.open(&large()).await.expect("open");
        for _ in 0..600 {
            let append = opened.writer.append(entry(1, vec![1; 8 << 10]));
            append.expect("append");
            opened.writer.commit().await.expect("commit");
        }
        let second = format!("{DIR}/00000002.segment");
        let second = machine.disk.open(&second, OpenMode::Existing).await;
        let zeros = second.expect("the active file").zeros_written().await;
        assert_eq!(zeros.expect("zeros"), 512 << 10, "only the first step");
        let end = opened.writer.end();
        world.crash(super::NODE);

        let opened = Machine::start(&world).open(&large()).await.expect("open");
        assert_eq!(opened.report.corrupt, []);
        assert!(opened.report.end >= end);
    });
}

#[test]
fn a_file_without_length_becomes_no_segment() {
    SimWorld::run(3, |world| async move {
        let machine = Machine::start(&world);
        let name = format!("{DIR}/00000050.segment");
        let file = machine.disk.open(&name, OpenMode::CreateNew).await;
        drop(file.expect("left by a crash"));
        let mut opened = machine.open(&options(None)).await.expect("open");
        for _ in 0..200 {
            let append = opened.writer.append(entry(1, vec![5; 3000]));
            append.expect("append");
            opened.writer.commit().await.expect("commit");
        }
        let end = opened.writer.stop().await.expect("stop");
        let opened = machine.open(&options(None)).await.expect("open");
        assert_eq!(opened.report.corrupt, []);
        assert!(opened.report.end >= end);
    });
}

#[test]
fn restarts_do_not_make_the_files_larger() {
    SimWorld::run(1, |world| async move {
        let options = Options {
            segment_bytes_min: 1 << 20,
            segment_bytes_max: 64 << 20,
            ..options(None)
        };
        for _ in 0..4 {
            let machine = Machine::start(&world);
            let mut opened = machine.open(&options).await.expect("open");
            machine.env.sleep(Duration::from_secs(5)).await;
            assert_eq!(spare_bytes(&mut opened).await, 2 << 20);
            world.crash(super::NODE);
        }
    });
}
