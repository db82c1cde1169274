//! Tests unfinished files of transfers: the same transfer continues them, others ignore them, and idle ones are deleted.

use std::fmt::Debug;
use std::fs::{self, Permissions};
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::path::Path;
use std::pin::{Pin, pin};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use dfs_fs::{Address, Code, Fs, When, source_of};
use dfs_transfer::compare::{Keep, Side};
use dfs_transfer::{Progress, Summary, SyncOptions, TransferOptions, Transfers, sync};

use crate::fake::{Cluster, Fate};
use crate::trees::{assert_equal, at, get, set_times, write};

static ROOT: LazyLock<Address> = LazyLock::new(|| at("/"));

const PIECE: u64 = 20 << 20;

fn in_pieces() -> TransferOptions {
    TransferOptions {
        piece_bytes: PIECE,
        ..TransferOptions::default()
    }
}

async fn put_in_pieces(fs: &Fs, local: &Path, remote: &str) -> Summary {
    let progress = Arc::new(Progress::default());
    let target = at(remote);
    let put = fs.put_tree(local, &target, in_pieces(), progress);
    put.await.unwrap()
}

/// Names in the directory `/` of the cluster.
async fn names(fs: &Fs) -> Vec<String> {
    let page = fs.list(&at("/"), When::Head, &[], 0).await.unwrap().value;
    let name = |entry: &dfs_fs::Entry| String::from_utf8_lossy(&entry.name).into_owned();
    page.entries.iter().map(name).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_put_goes_on_where_it_was_cut_off() {
    let cluster = Cluster::new();
    let (fs, dir) = (cluster.fs().await, tempfile::tempdir().unwrap());
    let (from, to) = (dir.path().join("from"), dir.path().join("to"));
    write(&from, 3 * PIECE as usize + 5, 0o640);
    set_times(&from, 1_000_000_000, 7);
    cut_off(&cluster, &fs, &from, "/f").await;
    let second = put_in_pieces(&fs, &from, "/f").await;
    assert!(second.failures.is_empty(), "{:?}", second.failures);
    let (moved, kept) = (second.counts.bytes, second.counts.skipped_bytes);
    assert_eq!((moved, kept), (2 * PIECE + 5, PIECE));
    assert_eq!(names(&fs).await, ["f"]);
    get(&fs, "/f", &to).await;
    assert_equal(&from, &to);
}

/// Runs a put until the cluster has served its first change, and lost the second. The put cannot run further until it
/// repeats that change, which it does only after the time-out of an attempt.
async fn until_second_change(cluster: &Cluster, put: Pin<&mut impl Future<Output: Debug>>) {
    cluster.fates(&[Fate::Serve, Fate::Drop]);
    let is_lost = async {
        while !cluster.state.lock().fates.is_empty() {
            cluster.env.sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::select! {
        ended = put => panic!("not cut off: {ended:?}"),
        () = is_lost => {}
    }
}

/// Ends a put when its first piece is durable. Returns the name of its unfinished file.
async fn cut_off(cluster: &Cluster, fs: &Fs, local: &Path, remote: &str) -> String {
    let target = at(remote);
    let put = fs.put_tree(local, &target, in_pieces(), Arc::default());
    until_second_change(cluster, pin!(put)).await;
    let left = names(fs).await;
    let left = left
        .iter()
        .find(|name| name.starts_with(".dfs-unfinished-"));
    left.unwrap().clone()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_left_of_another_file_is_not_gone_on_with() {
    let cluster = Cluster::new();
    let (fs, dir) = (cluster.fs().await, tempfile::tempdir().unwrap());
    let (from, to) = (dir.path().join("from"), dir.path().join("to"));
    write(&from, 2 * PIECE as usize + 5, 0o640);
    set_times(&from, 1_000_000_000, 7);
    let left = cut_off(&cluster, &fs, &from, "/f").await;
    // Same name, size and time, other bytes: as two machines may have them.
    fs::write(&from, vec![9; 2 * PIECE as usize + 5]).unwrap();
    set_times(&from, 1_000_000_000, 7);
    let summary = put_in_pieces(&fs, &from, "/f").await;
    assert!(summary.failures.is_empty(), "{:?}", summary.failures);
    let (moved, kept) = (summary.counts.bytes, summary.counts.skipped_bytes);
    assert_eq!((moved, kept), (2 * PIECE + 5, 0));
    get(&fs, "/f", &to).await;
    assert_equal(&from, &to);
    assert_eq!(
        names(&fs).await,
        [left, "f".into()],
        "somebody may be at it"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn puts_of_two_versions_at_once_leave_one_of_them() {
    let cluster = Cluster::new();
    let dir = tempfile::tempdir().unwrap();
    let locals = [dir.path().join("old"), dir.path().join("new")];
    for (number, local) in locals.iter().enumerate() {
        // They begin with the same two pieces.
        write(
            local,
            (2 + number) * PIECE as usize + 5,
            0o640 + number as u32,
        );
        set_times(local, 1_000_000_000 + number as i64, 0);
    }
    let (one, other) = (cluster.fs().await, cluster.fs().await);
    for _ in 0..3 {
        let both = [(&one, &locals[0]), (&other, &locals[1])];
        let both = both.map(|(fs, local)| put_in_pieces(fs, local, "/f"));
        for summary in futures::future::join_all(both).await {
            assert!(summary.failures.is_empty(), "{:?}", summary.failures);
        }
        let to = dir.path().join("to");
        get(&one, "/f", &to).await;
        let is_new = fs::metadata(&to).unwrap().len() > 2 * PIECE + 5;
        assert_equal(&locals[usize::from(is_new)], &to);
        assert_eq!(names(&one).await, ["f"]);
        one.remove(&at("/f"), false).await.unwrap();
    }
}

/// Its first piece is stored when the file is written, or gets another time only.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pieces_of_two_versions_are_not_put_together() {
    let cluster = Cluster::new();
    let (fs, dir) = (cluster.fs().await, tempfile::tempdir().unwrap());
    let (from, to) = (dir.path().join("from"), dir.path().join("to"));
    let size = 2 * PIECE as usize + 5;
    for is_written in [false, true] {
        write(&from, size, 0o640);
        set_times(&from, 1_000, 0);
        let target = at("/f");
        let mut put = pin!(fs.put_tree(&from, &target, in_pieces(), Arc::default()));
        until_second_change(&cluster, put.as_mut()).await;
        if is_written {
            let file = fs::File::options().write(true).open(&from).unwrap();
            file.write_all_at(&[9; PIECE as usize], 0).unwrap();
        }
        set_times(&from, 2_000, 0);
        let summary = put.await.unwrap();
        assert!(summary.failures.is_empty(), "{:?}", summary.failures);
        let moved = [1, 2].map(|times| times * size as u64);
        assert_eq!(summary.counts.bytes, moved[usize::from(is_written)]);
        get(&fs, "/f", &to).await;
        assert_eq!(fs::read(&from).unwrap(), fs::read(&to).unwrap());
        assert_eq!(names(&fs).await, ["f"]);
        fs.remove(&target, false).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn puts_of_one_version_at_once_all_end_well() {
    let cluster = Cluster::new();
    let (dir, fs) = (tempfile::tempdir().unwrap(), cluster.fs().await);
    let (from, to) = (dir.path().join("from"), dir.path().join("to"));
    write(&from, 4 * PIECE as usize + 5, 0o640);
    let others = [cluster.fs().await, cluster.fs().await, cluster.fs().await];
    let puts = others.iter().map(|fs| put_in_pieces(fs, &from, "/f"));
    for summary in futures::future::join_all(puts).await {
        assert!(summary.failures.is_empty(), "{:?}", summary.failures);
    }
    get(&fs, "/f", &to).await;
    assert_equal(&from, &to);
    assert_eq!(names(&fs).await, ["f"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_nobody_goes_on_with_goes_with_the_next_transfer_of_its_directory() {
    let cluster = Cluster::new();
    let (fs, dir) = (cluster.fs().await, tempfile::tempdir().unwrap());
    let (large, tree) = (dir.path().join("large"), dir.path().join("tree"));
    write(&large, PIECE as usize + 5, 0o640);
    fs::create_dir(&tree).unwrap();
    write(&tree.join("f"), 5, 0o640);
    let stays = |unfinished_stays| TransferOptions {
        unfinished_stays,
        ..in_pieces()
    };
    let (day, nothing) = (TransferOptions::default().unfinished_stays, Duration::ZERO);
    let put = |options| fs.put_tree(&tree, &ROOT, options, Arc::default());
    let sync = |transfer| {
        let options = SyncOptions {
            transfer,
            ..SyncOptions::default()
        };
        let (from, to) = (
            Side::Local(tree.clone()),
            Side::Remote(fs.clone(), ROOT.clone(), When::Head),
        );
        sync(&cluster.env, from, to, options, Arc::default())
    };
    for syncs in [false, true] {
        let left = cut_off(&cluster, &fs, &large, "/gone").await;
        for (stays_for, cleared) in [(day, 0), (nothing, 1)] {
            let summary = match syncs {
                true => sync(stays(stays_for)).await.unwrap(),
                false => put(stays(stays_for)).await.unwrap(),
            };
            assert!(summary.failures.is_empty(), "{:?}", summary.failures);
            assert_eq!(summary.counts.cleared, cleared);
            assert_eq!(names(&fs).await.contains(&left), cleared == 0);
        }
    }
    let left = cut_off(&cluster, &fs, &large, "/gone").await;
    for (stays_for, cleared) in [(day, 0), (nothing, 1)] {
        let (target, options) = (at("/large"), stays(stays_for));
        let one = fs.put_tree(&large, &target, options, Arc::default());
        assert_eq!(one.await.unwrap().counts.cleared, cleared);
        assert_eq!(names(&fs).await.contains(&left), cleared == 0);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_directory_that_is_to_go_when_it_is_empty_goes_with_what_is_left_in_it() {
    let cluster = Cluster::new();
    let (fs, from) = (cluster.fs().await, tempfile::tempdir().unwrap());
    fs.mkdir(&at("/t/gone"), None, true).await.unwrap();
    let left = at("/t/gone/.dfs-unfinished-0123456789abcdef");
    let bytes = source_of("a part");
    fs.write(&left, bytes, Default::default()).await.unwrap();
    let options = SyncOptions {
        transfer: TransferOptions {
            unfinished_stays: Duration::ZERO,
            ..in_pieces()
        },
        delete: true,
        keep: Some(Keep(Arc::new(|_: &[u8], _: bool| true))),
        ..SyncOptions::default()
    };
    let to = Side::Remote(fs.clone(), at("/t"), When::Head);
    let from = Side::Local(from.path().to_owned());
    let synced = sync(&cluster.env, from, to, options, Arc::default());
    assert!(synced.await.unwrap().failures.is_empty());
    let listed = fs.list(&at("/t"), When::Head, &[], 0).await.unwrap();
    assert!(listed.entries.is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_put_that_is_refused_for_good_leaves_no_pieces() {
    let cluster = Cluster::new();
    let (fs, dir) = (cluster.fs().await, tempfile::tempdir().unwrap());
    let from = dir.path().join("from");
    write(&from, PIECE as usize + 5, 0o640);
    // The second piece makes it too large.
    cluster.fates(&[Fate::Serve, Fate::Refuse(Code::Invalid)]);
    let summary = put_in_pieces(&fs, &from, "/f").await;
    assert_eq!(summary.failures[0].refusal.code(), Code::Invalid);
    assert!(names(&fs).await.is_empty());
}

/// Its pieces are all stored when the last step fails, or when nobody hears that it was done.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_put_that_fails_at_its_last_step_sends_nothing_again() {
    let (denied, unheard) = (Fate::Refuse(Code::Denied), Fate::DropAnswer);
    for (fate, again) in [
        (denied, true),
        (Fate::Refuse(Code::Busy), false),
        (unheard, false),
    ] {
        let cluster = Cluster::new();
        let (fs, dir) = (cluster.fs().await, tempfile::tempdir().unwrap());
        let (from, to) = (dir.path().join("from"), dir.path().join("to"));
        write(&from, PIECE as usize + 5, 0o640);
        set_times(&from, 1_000_000_000, 7);
        cluster.fates(&[Fate::Serve, Fate::Serve, fate]);
        let first = put_in_pieces(&fs, &from, "/f").await;
        assert_eq!(
            (first.failures.len(), first.counts.bytes),
            (again.into(), PIECE + 5)
        );
        if again {
            assert_eq!(names(&fs).await.len(), 1, "the pieces are kept");
            let second = put_in_pieces(&fs, &from, "/f").await;
            assert!(second.failures.is_empty(), "{:?}", second.failures);
            let (moved, kept) = (second.counts.bytes, second.counts.skipped_bytes);
            assert_eq!((moved, kept), (0, PIECE + 5));
        }
        assert_eq!(names(&fs).await, ["f"]);
        get(&fs, "/f", &to).await;
        assert_equal(&from, &to);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_directory_that_is_gone_is_told_after_one_piece() {
    let cluster = Cluster::new();
    let (fs, dir) = (cluster.fs().await, tempfile::tempdir().unwrap());
    let from = dir.path().join("from");
    write(&from, PIECE as usize + 5, 0o640);
    let target = at("/d/f");
    let mut put = pin!(fs.put_tree(&from, &target, in_pieces(), Arc::default()));
    // The first change makes the directory.
    until_second_change(&cluster, put.as_mut()).await;
    fs.remove(&at("/d"), true).await.unwrap();
    let summary = put.await.unwrap();
    assert_eq!(summary.failures[0].refusal.code(), Code::NotFound);
    assert_eq!((summary.counts.failed, summary.counts.retries), (1, 0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_path_that_leaves_no_room_for_a_name_beside_it_is_put_whole() {
    let cluster = Cluster::new();
    let (fs, dir) = (cluster.fs().await, tempfile::tempdir().unwrap());
    let from = dir.path().join("from");
    write(&from, PIECE as usize + 5, 0o640);
    let above = format!("{}/", "n".repeat(255)).repeat(15);
    let path = format!("{above}{}/f", "n".repeat(230));
    let summary = put_in_pieces(&fs, &from, &path).await;
    assert!(summary.failures.is_empty(), "{:?}", summary.failures);
    let stored = fs.stat(&at(&path), When::Head).await.unwrap();
    assert_eq!(stored.size, PIECE + 5);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_get_has_left_is_not_put_and_goes_with_the_next_get() {
    let cluster = Cluster::new();
    let (fs, dir) = (cluster.fs().await, tempfile::tempdir().unwrap());
    let tree = dir.path().join("tree");
    fs::create_dir(&tree).unwrap();
    write(&tree.join("f"), 5, 0o640);
    let left = dfs_transfer::unfinished(&tree.join("gone"));
    fs::write(&left, "a part").unwrap();
    fs.put_tree(&tree, &at("/t"), in_pieces(), Arc::default())
        .await
        .unwrap();
    let listed = fs.list(&at("/t"), When::Head, &[], 0).await.unwrap();
    assert_eq!(listed.entries.len(), 1);
    get(&fs, "/t", &tree).await;
    assert!(left.exists(), "another transfer may continue it");
    set_times(&left, 1_000_000_000, 0);
    let held = fs::File::open(&left).unwrap();
    held.lock().unwrap();
    assert_eq!(
        get(&fs, "/t", &tree).await.counts.cleared,
        0,
        "it is written"
    );
    drop(held);
    assert_eq!(get(&fs, "/t", &tree).await.counts.cleared, 1);
    assert!(!left.exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_get_goes_on_behind_the_last_whole_extent() {
    const EXTENT: u64 = 8 << 20;
    let cluster = Cluster::new();
    let (fs, dir) = (cluster.fs().await, tempfile::tempdir().unwrap());
    let (from, to) = (dir.path().join("from"), dir.path().join("to"));
    write(&from, 3 * PIECE as usize, 0o640);
    put_in_pieces(&fs, &from, "/f").await;
    let left = dfs_transfer::unfinished(&to);
    let (whole, source) = (fs::read(&from).unwrap(), at("/f"));
    let got = |damaged: Option<usize>| {
        let (fs, to, from) = (fs.clone(), to.clone(), from.clone());
        let _ = fs::remove_file(&left);
        let mut part = whole[..(2 * EXTENT + 77) as usize].to_vec();
        damaged.into_iter().for_each(|at| part[at] ^= 1);
        fs::write(&left, part).unwrap();
        fs::set_permissions(&left, Permissions::from_mode(0o600)).unwrap();
        let _ = fs::remove_file(&to);
        async move {
            let progress = Arc::new(Progress::default());
            let target = at("/f");
            let get = fs.get_tree(&target, When::Head, &to, in_pieces(), progress);
            let summary = get.await.unwrap();
            assert!(summary.failures.is_empty(), "{:?}", summary.failures);
            assert_equal(&from, &to);
            (summary.counts.bytes, summary.counts.skipped_bytes)
        }
    };
    assert_eq!(got(None).await, (3 * PIECE - 2 * EXTENT, 2 * EXTENT));
    let in_the_second = EXTENT as usize + 3;
    assert_eq!(got(Some(in_the_second)).await, (3 * PIECE - EXTENT, EXTENT));
    let (getting, name) = (got(None), "user.dfs.unfinished");
    if rustix::fs::setxattr(&left, name, &[0; 16], rustix::fs::XattrFlags::empty()).is_ok() {
        assert_eq!(getting.await, (3 * PIECE, 0), "it had another version");
        assert!(rustix::fs::getxattr(&to, name, &mut [0; 16]).is_err());
    }
    // Somebody else's name for it: it is not written to.
    let other = dir.path().join("other");
    fs::write(&other, &whole[..EXTENT as usize]).unwrap();
    fs::set_permissions(&other, Permissions::from_mode(0o600)).unwrap();
    let _ = fs::remove_file(&to);
    fs::hard_link(&other, &left).unwrap();
    let progress = Arc::new(Progress::default());
    let get = fs.get_tree(&source, When::Head, &to, in_pieces(), progress);
    assert_eq!(get.await.unwrap().counts.skipped_bytes, 0);
    assert_eq!(fs::metadata(&other).unwrap().len(), EXTENT);
    assert_equal(&from, &to);
    assert!(!left.exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_one_of_two_puts_creates_a_file() {
    let cluster = Cluster::new();
    let (fs, dir) = (cluster.fs().await, tempfile::tempdir().unwrap());
    cluster.state.lock().mutation_takes_us = 50_000;
    let options = TransferOptions {
        create_only: true,
        piece_bytes: 1 << 20,
        ..TransferOptions::default()
    };
    for size in [10, 2 << 20] {
        let target = at(&format!("/{size}"));
        let put = async |size: usize| {
            let local = dir.path().join(size.to_string());
            write(&local, size, 0o644);
            let put = fs.put_tree(&local, &target, options.clone(), Arc::default());
            let failure = Box::pin(put).await.unwrap().failures.pop();
            failure.map(|it| it.refusal.code())
        };
        let codes: [_; 2] = futures::join!(put(size), put(size + 1)).into();
        assert!(codes.contains(&Some(dfs_fs::Code::Exists)), "{codes:?}");
        let winner = size + codes.iter().position(Option::is_none).unwrap();
        assert_eq!(
            fs.stat(&target, When::Head).await.unwrap().size,
            winner as u64
        );
    }
    assert_eq!(names(&fs).await, ["10", "2097152"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_get_that_only_creates_leaves_another_file_and_no_rest() {
    let cluster = Cluster::new();
    let (fs, dir) = (cluster.fs().await, tempfile::tempdir().unwrap());
    let (source, local) = (at("/f"), dir.path().join("f"));
    let options = TransferOptions {
        create_only: true,
        piece_bytes: 1 << 20,
        ..TransferOptions::default()
    };
    let get = async || {
        let get = fs.get_tree(&source, When::Head, &local, options.clone(), Arc::default());
        let failure = Box::pin(get).await.unwrap().failures.pop();
        failure.map(|it| it.refusal.code())
    };
    for size in [10, 2 << 20] {
        write(&local, size, 0o644);
        put_in_pieces(&fs, &local, "/f").await;
        fs::write(&local, "mine").unwrap();
        assert_eq!(get().await, Some(Code::Exists));
        assert_eq!(fs::read(&local).unwrap(), b"mine");
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
        fs::remove_file(&local).unwrap();
        assert_eq!(get().await, None);
        assert_eq!(fs::read(&local).unwrap().len(), size);
    }
}
