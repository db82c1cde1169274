//! Runs the test suite on both disks, and tests what is specific to one of them.

use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use dfs_env::sim::{SimDisk, SimWorld};
use dfs_env::{Env, OpenMode, contract};

#[tokio::test]
async fn a_real_directory_passes() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    contract::check_disk(Env::real().disk(&dir.path().join("made")).expect("disk")).await;
}

#[tokio::test]
async fn room_that_was_asked_for_reads_as_zeros() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let disk = Env::real().disk(&dir.path().join("a/b")).expect("disk");
    let file = disk.open("f", OpenMode::CreateNew).await.expect("file");
    file.allocate_zeroed(3 << 20).await.expect("room");
    assert_eq!(file.len().await.ok(), Some(3 << 20));
    file.write_at(0, vec![vec![1; 9000].into()])
        .await
        .expect("written");
    file.punch_hole(4096, 8192).await.expect("a hole");
    let read = file.read_at(0, 16384).await.expect("read");
    assert!(read[..4096].iter().all(|byte| *byte == 1));
    assert!(read[4096..].iter().all(|byte| *byte == 0));
}

#[test]
fn a_simulated_disk_passes() {
    for seed in 0..20 {
        SimWorld::run(seed, |world| async move {
            let disk = world.node("n").disk(Path::new("log")).expect("disk");
            contract::check_disk(disk).await;
        });
    }
}

/// Somebody moves the directory of a process that still writes. A new one in its place would look like a damaged one.
#[tokio::test]
async fn a_directory_that_was_moved_is_not_made_again() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let (path, moved) = (dir.path().join("data"), dir.path().join("moved"));
    let disk = Env::real().disk(&path).expect("disk");
    std::fs::rename(&path, moved).expect("moved");
    for name in ["a", "b/c"] {
        assert!(disk.open(name, OpenMode::OpenOrCreate).await.is_err());
        assert!(
            disk.replace_small(name, Bytes::from_static(b"x"))
                .await
                .is_err()
        );
    }
    assert!(!path.exists());
}

/// Otherwise a role would acknowledge bytes that are gone at its next start.
#[tokio::test]
async fn a_file_that_was_removed_or_replaced_is_not_synced() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let disk = Env::real().disk(dir.path()).expect("disk");
    let open = async |name| disk.open(name, OpenMode::CreateNew).await.expect("file");
    let (removed, replaced, moved) = (open("a").await, open("b").await, open("c").await);
    std::fs::remove_file(dir.path().join("a")).expect("removed");
    std::fs::rename(dir.path().join("c"), dir.path().join("b")).expect("moved");
    for file in [removed, replaced] {
        let synced = file.write_and_sync(0, vec![Bytes::from("x")]).await;
        assert_eq!(synced.map_err(|e| e.kind()), Err(ErrorKind::NotFound));
    }
    moved.sync_data().await.expect("it still has a name");
}

/// The handles of an earlier incarnation stop working before the next one gets the directory (ENV-E2, ENV-E5).
#[tokio::test]
async fn a_directory_has_one_owner() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let first = Env::real();
    let disk = first.disk(dir.path()).expect("disk");
    let file = disk.open("f", OpenMode::CreateNew).await.expect("file");
    let second = Env::real().disk(dir.path()).err().map(|e| e.kind());
    assert_eq!(second, Some(ErrorKind::ResourceBusy));
    first.crash();
    let _second = Env::real().disk(dir.path()).expect("free after the crash");
    assert!(
        file.write_at(0, vec![Bytes::from_static(b"x")])
            .await
            .is_err()
    );
    assert!(file.read_at(0, 1).await.is_err());
    assert!(first.disk(dir.path()).is_err());
}

#[test]
fn what_was_synced_survives_a_power_loss_and_the_rest_may_not() {
    let mut lost = 0;
    for seed in 0..50 {
        SimWorld::run(seed, |_| async {
            let platter = SimDisk::new(seed);
            let disk = platter.open_disk();
            let file = disk.open("f", OpenMode::CreateNew).await.expect("file");
            file.write_and_sync(0, vec![vec![1; 9000].into()])
                .await
                .expect("write");
            disk.sync_dir().await.expect("names");
            file.write_at(9000, vec![vec![2; 9000].into()])
                .await
                .expect("write");
            disk.open("unsynced", OpenMode::CreateNew)
                .await
                .expect("file");
            platter.power_loss();
            assert!(file.read_at(0, 1).await.is_err());
            let disk = platter.open_disk();
            let file = disk.open("f", OpenMode::Existing).await.expect("file");
            assert_eq!(file.read_at(0, 9000).await.expect("read"), vec![1; 9000]);
            let tail = file.read_at(9000, 9000).await.expect("read");
            assert!(tail.iter().all(|byte| [0, 2].contains(byte)));
            lost += u32::from(tail != vec![2; 9000]);
        });
    }
    assert!((10..50).contains(&lost), "{lost}");
}

#[test]
fn a_process_crash_keeps_the_cache_and_ends_the_tasks() {
    SimWorld::run(1, |world| async move {
        let env = world.node("n");
        let disk = env.disk(Path::new("log")).expect("disk");
        let task = env.group("role").spawn("writer", async move {
            let file = disk.open("f", OpenMode::CreateNew).await.expect("file");
            file.write_at(0, vec![Bytes::from_static(b"cached")])
                .await
                .expect("write");
            std::future::pending::<()>().await;
        });
        env.sleep(Duration::from_secs(1)).await;
        assert_eq!(world.crash("n"), 1);
        assert!(task.await.is_err_and(|end| !end.is_panic()));
        assert!(env.spawn("late", async {}).await.is_err());
        let disk = world.node("n").disk(Path::new("log")).expect("disk");
        let file = disk.open("f", OpenMode::Existing).await.expect("file");
        assert_eq!(file.read_at(0, 10).await.expect("read"), "cached");
    });
}

#[test]
fn a_full_disk_and_a_failed_sync_are_errors_of_their_own() {
    SimWorld::run(3, |_| async {
        let platter = SimDisk::new(3);
        let disk = platter.open_disk();
        let file = disk.open("f", OpenMode::CreateNew).await.expect("file");
        platter.set_capacity(8192);
        let write = |bytes: usize| file.write_at(0, vec![vec![1; bytes].into()]);
        assert_eq!(
            write(8193).await.err().map(|e| e.kind()),
            Some(ErrorKind::StorageFull)
        );
        write(8192).await.expect("fits");
        platter.fail_next_sync();
        assert!(file.sync_data().await.is_err());
        assert!(file.sync_data().await.is_err(), "E4");
    });
}
