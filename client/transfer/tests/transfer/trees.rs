//! Tests transfers of whole trees: both sides are equal, an interrupted transfer continues, and each failure is reported.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use dfs_fs::{Address, Code, Fs, When, WriteOptions, source_of};
use dfs_transfer::{Progress, Skip, Summary, TransferOptions, Transfers};
use rustix::fs::{AtFlags, CWD, Timespec, Timestamps};

use crate::fake::Cluster;

pub(crate) fn at(path: &str) -> Address {
    Address::new(path).unwrap()
}

pub(crate) fn set_times(path: &Path, sec: i64, nsec: i64) {
    let time = Timespec {
        tv_sec: sec,
        tv_nsec: nsec,
    };
    let times = Timestamps {
        last_access: time,
        last_modification: time,
    };
    rustix::fs::utimensat(CWD, path, &times, AtFlags::SYMLINK_NOFOLLOW).unwrap();
}

pub(crate) fn write(path: &Path, length: usize, mode: u32) {
    let period: Vec<u8> = (0..253).map(|i| (i * 17 % 253) as u8).collect();
    let bytes = period.repeat(length.div_ceil(period.len()));
    fs::write(path, &bytes[..length]).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
}

/// Odd names, empty directories, symlinks to nowhere and to directories, all sizes, all times.
fn make_tree(top: &Path) {
    fs::create_dir_all(top.join("deep/er/est")).unwrap();
    fs::create_dir_all(top.join("only/directories/below")).unwrap();
    fs::create_dir(top.join("empty")).unwrap();
    write(&top.join("none"), 0, 0o600);
    write(&top.join("small"), 5, 0o4755);
    write(&top.join("inline"), 16 << 10, 0o444);
    write(&top.join("extent"), (16 << 10) + 1, 0o644);
    write(&top.join("chunk"), 1 << 20, 0o644);
    write(&top.join("deep/large"), (17 << 20) + 3, 0o640);
    write(
        &top.join(OsStr::from_bytes(b"odd \xff\xfe\n@name")),
        7,
        0o644,
    );
    write(&top.join("n".repeat(255)), 7, 0o644);
    symlink("nowhere/at/all", top.join("dangling")).unwrap();
    symlink("deep", top.join("to-directory")).unwrap();
    for number in 0..300 {
        write(&top.join(format!("deep/er/{number}")), number, 0o644);
    }
    set_times(&top.join("small"), -5, 999_999_999);
    set_times(&top.join("dangling"), 1_000_000_000, 123_456_789);
    set_times(&top.join("empty"), 1_000_000_001, 1);
    set_times(&top.join("deep/er"), 1_000_000_002, 2);
    set_times(&top.join("only/directories"), 1_000_000_005, 5);
    set_times(&top.join("only"), 1_000_000_006, 6);
    set_times(&top.join("deep"), 1_000_000_003, 3);
    fs::set_permissions(top.join("empty"), fs::Permissions::from_mode(0o1555)).unwrap();
    set_times(top, 1_000_000_004, 4);
}

/// Path below the top → (kind and mode, mtime, content or target).
type Picture = BTreeMap<Vec<u8>, (u32, i64, i64, Vec<u8>)>;

fn picture(top: &Path) -> Picture {
    let mut picture = Picture::new();
    let mut todo = vec![top.to_owned()];
    while let Some(path) = todo.pop() {
        let meta = fs::symlink_metadata(&path).unwrap();
        let content = if meta.is_dir() {
            todo.extend(
                fs::read_dir(&path)
                    .unwrap()
                    .map(|entry| entry.unwrap().path()),
            );
            Vec::new()
        } else if meta.is_symlink() {
            fs::read_link(&path)
                .unwrap()
                .as_os_str()
                .as_bytes()
                .to_vec()
        } else {
            fs::read(&path).unwrap()
        };
        let below = path
            .strip_prefix(top)
            .unwrap()
            .as_os_str()
            .as_bytes()
            .to_vec();
        picture.insert(
            below,
            (meta.mode(), meta.mtime(), meta.mtime_nsec(), content),
        );
    }
    picture
}

pub(crate) fn assert_equal(left: &Path, right: &Path) {
    let (left, right) = (picture(left), picture(right));
    for (path, what) in &left {
        let other = right.get(path).map(|w| (w.0, w.1, w.2, w.3.len()));
        let same = right.get(path) == Some(what);
        let path = String::from_utf8_lossy(path);
        assert!(
            same,
            "{path}: {:?} {other:?}",
            (what.0, what.1, what.2, what.3.len())
        );
    }
    assert_eq!(left.len(), right.len());
}

async fn put(fs: &Fs, local: &Path, remote: &str, skip: Skip) -> Summary {
    let options = TransferOptions {
        skip,
        ..TransferOptions::default()
    };
    let progress = Arc::new(Progress::default());
    fs.put_tree(local, &at(remote), options, progress)
        .await
        .unwrap()
}

pub(crate) async fn get(fs: &Fs, remote: &str, local: &Path) -> Summary {
    let progress = Arc::new(Progress::default());
    let options = TransferOptions::default();
    fs.get_tree(&at(remote), When::Head, local, options, progress)
        .await
        .unwrap()
}

/// Small files, files in pieces, links and directories keep their modes and times, in both directions.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_keeps_no_attributes_is_as_anything_new() {
    let cluster = Cluster::new();
    let (fs, dir) = (cluster.fs().await, tempfile::tempdir().unwrap());
    let (from, to, new) = (dir.path().join("t"), dir.path().join("to"), 1_700_000_000);
    fs::create_dir(&from).unwrap();
    write(&from.join("small"), 5, 0o600);
    write(&from.join("large"), 3 << 20, 0o600);
    symlink("small", from.join("link")).unwrap();
    for name in ["small", "large", "link", ""] {
        set_times(&from.join(name), 1_000_000_000, 0);
    }
    fs::set_permissions(&from, fs::Permissions::from_mode(0o700)).unwrap();
    let options = TransferOptions {
        skip: Skip::Nothing,
        piece_bytes: 1 << 20,
        ..TransferOptions::default()
    };
    let anew = TransferOptions {
        keep_attr: false,
        ..options.clone()
    };
    let (t, old, progress) = (at("/t"), at("/old"), Arc::<Progress>::default);
    let done = fs.put_tree(&from, &t, anew.clone(), progress()).await;
    assert!(done.unwrap().failures.is_empty());
    for (path, mode) in [("/t", 0o755), ("/t/small", 0o644), ("/t/large", 0o644)] {
        assert_eq!(fs.stat(&at(path), When::Head).await.unwrap().mode, mode);
    }
    for path in ["/t", "/t/small", "/t/large", "/t/link"] {
        let entry = fs.stat(&at(path), When::Head).await.unwrap();
        assert!(entry.mtime_ns / 1_000_000_000 > new, "{path}");
    }

    let done = fs.put_tree(&from, &old, options, progress()).await;
    assert!(done.unwrap().failures.is_empty());
    let done = fs.get_tree(&old, When::Head, &to, anew, progress()).await;
    assert!(done.unwrap().failures.is_empty());
    // This follows from the umask of the user who runs the test.
    let (file, directory) = (dir.path().join("file"), dir.path().join("directory"));
    fs::write(&file, "").unwrap();
    fs::create_dir(&directory).unwrap();
    let mode = |path: &Path| fs::symlink_metadata(path).unwrap().mode();
    assert_eq!(mode(&to), mode(&directory));
    for name in ["small", "large"] {
        assert_eq!(mode(&to.join(name)), mode(&file), "{name}");
    }
    for (path, (_, time, ..)) in picture(&to) {
        assert!(time > new, "{}", String::from_utf8_lossy(&path));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tree_goes_in_and_out_equal() {
    let cluster = Cluster::new();
    let (fs, dir) = (cluster.fs().await, tempfile::tempdir().unwrap());
    let (from, to) = (dir.path().join("from"), dir.path().join("to"));
    make_tree(&from);
    let summary = put(&fs, &from, "/a/b", Skip::SameSizeAndTime).await;
    assert!(summary.failures.is_empty(), "{:?}", summary.failures);
    let counts = summary.counts;
    assert_eq!(
        (counts.files, counts.symlinks, counts.directories),
        (308, 2, 8)
    );
    assert_eq!(counts.found_files, 310);
    assert!(counts.found_all && counts.lsn > 0);
    let summary = get(&fs, "/a/b", &to).await;
    assert!(summary.failures.is_empty(), "{:?}", summary.failures);
    assert_equal(&from, &to);

    // Again, both ways: nothing is left to do, and nothing is done.
    let before = cluster.state.lock().namespace.mutations;
    let summary = put(&fs, &from, "/a/b", Skip::SameSizeAndTime).await;
    assert_eq!(
        (summary.counts.files, summary.counts.skipped_files),
        (0, 310)
    );
    assert_eq!(cluster.state.lock().namespace.mutations, before);
    let summary = get(&fs, "/a/b", &to).await;
    assert_eq!(
        (summary.counts.files, summary.counts.skipped_files),
        (0, 310)
    );
    assert_equal(&from, &to);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bytes_of_files_that_failed_are_not_counted() {
    let cluster = Cluster::new();
    let (fs, dir) = (cluster.fs().await, tempfile::tempdir().unwrap());
    write(&dir.path().join("small"), 100, 0o644);
    write(&dir.path().join("large"), 3 << 20, 0o644);
    cluster.unit.refuses.store(true, Ordering::Relaxed);
    let counts = put(&fs, dir.path(), "/t", Skip::SameSizeAndTime)
        .await
        .counts;
    assert_eq!(
        (counts.files, counts.done_bytes(), counts.failed),
        (1, 100, 1)
    );
    cluster.unit.refuses.store(false, Ordering::Relaxed);
    let counts = put(&fs, dir.path(), "/t", Skip::SameSizeAndTime)
        .await
        .counts;
    assert_eq!(
        (counts.files, counts.done_bytes(), counts.failed),
        (1, 3 << 20, 0)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn run_again_it_puts_what_is_missing_or_differs() {
    let cluster = Cluster::new();
    let (fs, dir) = (cluster.fs().await, tempfile::tempdir().unwrap());
    let (from, to) = (dir.path().join("from"), dir.path().join("to"));
    make_tree(&from);
    put(&fs, &from, "/t", Skip::SameSizeAndTime).await;
    fs.remove(&at("/t/deep/er/7"), false).await.unwrap();
    fs.remove(&at("/t/empty"), false).await.unwrap();
    write(&from.join("extent"), 40_000, 0o644);
    fs::set_permissions(from.join("small"), fs::Permissions::from_mode(0o700)).unwrap();
    let summary = put(&fs, &from, "/t", Skip::SameSizeAndTime).await;
    assert_eq!((summary.counts.files, summary.counts.directories), (2, 1));
    // Same size and time, other bytes: only the checksum tells.
    let time = fs::metadata(from.join("chunk")).unwrap();
    fs::write(from.join("chunk"), vec![9; 1 << 20]).unwrap();
    set_times(&from.join("chunk"), time.mtime(), time.mtime_nsec());
    assert_eq!(
        put(&fs, &from, "/t", Skip::SameSizeAndTime)
            .await
            .counts
            .files,
        0
    );
    assert_eq!(
        put(&fs, &from, "/t", Skip::SameChecksum).await.counts.files,
        1
    );
    get(&fs, "/t", &to).await;
    assert_equal(&from, &to);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_file_or_symlink_is_a_tree_too() {
    let cluster = Cluster::new();
    let (fs, dir) = (cluster.fs().await, tempfile::tempdir().unwrap());
    let from = dir.path().join("from");
    make_tree(&from);
    for name in ["small", "deep/large", "dangling"] {
        let remote = format!("/made/{name}");
        assert!(
            put(&fs, &from.join(name), &remote, Skip::Nothing)
                .await
                .failures
                .is_empty()
        );
        let to = dir.path().join("to");
        assert!(get(&fs, &remote, &to).await.failures.is_empty());
        assert_equal(&from.join(name), &to);
        fs::remove_file(to).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_fails_is_told_and_the_rest_goes_on() {
    let cluster = Cluster::new();
    let (fs, dir) = (cluster.fs().await, tempfile::tempdir().unwrap());
    let from = dir.path().join("from");
    make_tree(&from);
    let _socket = std::os::unix::net::UnixListener::bind(from.join("socket")).unwrap();
    fs.mkdir(&at("/t/small"), None, true).await.unwrap();
    let summary = put(&fs, &from, "/t", Skip::SameSizeAndTime).await;
    let failed = summary.failures.iter();
    let failed: Vec<_> = failed
        .map(|f| (f.local.clone(), f.refusal.code()))
        .collect();
    assert_eq!(failed, [(from.join("small"), Code::WrongKind)]);
    assert_eq!((summary.counts.failed, summary.counts.files), (1, 307));
    assert_eq!(
        summary.counts.specials.sockets, 1,
        "skipped, and no failure"
    );
    assert!(summary.stopped.is_none());

    let to = dir.path().join("to");
    fs::create_dir_all(to.join("none/in the way")).unwrap();
    let summary = get(&fs, "/t", &to).await;
    assert_eq!(summary.failures.len(), 1, "{:?}", summary.failures);
    assert_eq!(summary.failures[0].local, to.join("none"));
    let left = fs::read_dir(&to)
        .unwrap()
        .map(|entry| entry.unwrap().file_name());
    let left: Vec<_> = left
        .filter(|name| name.as_bytes().starts_with(b".dfs-"))
        .collect();
    assert!(left.is_empty(), "nothing unfinished stays: {left:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_killed_get_has_left_is_cleared_by_the_next() {
    let cluster = Cluster::new();
    let (fs, dir) = (cluster.fs().await, tempfile::tempdir().unwrap());
    let from = dir.path().join("from");
    write(&from, 100_000, 0o644);
    put(&fs, &from, "/f", Skip::Nothing).await;
    let to = dir.path().join("into/to");
    fs::create_dir(dir.path().join("into")).unwrap();
    fs::create_dir_all(to.join("in the way")).unwrap();
    assert_eq!(get(&fs, "/f", &to).await.failures.len(), 1);
    fs::remove_dir_all(&to).unwrap();
    let names = || fs::read_dir(dir.path().join("into")).unwrap().count();
    assert_eq!(names(), 0, "a get that fails leaves nothing");

    let left = dfs_transfer::unfinished(&to);
    fs::write(&left, "a part").unwrap();
    let held = fs::File::open(&left).unwrap();
    held.lock().unwrap();
    let refused = get(&fs, "/f", &to).await;
    assert_eq!(
        refused.failures[0].refusal.code(),
        Code::Exists,
        "it is being written"
    );
    assert_eq!(fs::read(&left).unwrap(), b"a part");
    drop(held);
    assert!(get(&fs, "/f", &to).await.failures.is_empty());
    assert_equal(&from, &to);
    assert_eq!(names(), 1, "only the file");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_time_that_does_not_fit_is_counted() {
    let cluster = Cluster::new();
    let (fs, dir) = (cluster.fs().await, tempfile::tempdir().unwrap());
    fs::create_dir(dir.path().join("from")).unwrap();
    write(&dir.path().join("from/late"), 3, 0o644);
    set_times(&dir.path().join("from/late"), 10_413_792_000, 0);
    let summary = put(&fs, &dir.path().join("from"), "/t", Skip::Nothing).await;
    assert_eq!((summary.counts.times_cut, summary.counts.failed), (1, 0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_copy_leaves_no_file() {
    let cluster = Cluster::new();
    let (fs, dir) = (cluster.fs().await, tempfile::tempdir().unwrap());
    let from = dir.path().join("from");
    write(&from, 100_000, 0o644);
    put(&fs, &from, "/f", Skip::Nothing).await;
    for extent in cluster.unit.extents.lock().values_mut() {
        let mut bytes = extent.to_vec();
        bytes[70_000] ^= 4;
        *extent = bytes.into();
    }
    let to = dir.path().join("to");
    let summary = get(&fs, "/f", &to).await;
    assert_eq!(summary.failures[0].refusal.code(), Code::Lost);
    assert!(!to.exists() && fs::read_dir(dir.path()).unwrap().count() == 1);
}

/// Otherwise the stored file could have the time of one version and the bytes of another.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_file_that_changes_while_it_is_put_is_read_again() {
    let cluster = Cluster::new();
    let (fs, dir) = (cluster.fs().await, tempfile::tempdir().unwrap());
    // The first is read in several parts, and the second at once.
    for (name, size, new_size) in [("large", 2 << 20, 3 << 20), ("small", 20_000, 30_000)] {
        let local = dir.path().join(name);
        write(&local, size, 0o644);
        set_times(&local, 1_000, 0);
        // The put has looked at the file, and not read it yet.
        let writing = local.clone();
        let change = move || {
            write(&writing, new_size, 0o644);
            set_times(&writing, 2_000, 0);
        };
        cluster.state.lock().before_read = Some(Box::new(change));
        let to = format!("/{name}");
        let summary = put(&fs, &local, &to, Skip::SameSizeAndTime).await;
        assert!(summary.failures.is_empty(), "{:?}", summary.failures);
        let stored = fs.stat(&at(&to), When::Head).await.unwrap();
        let new = (new_size as u64, 2_000_000_000_000);
        assert_eq!((stored.size, stored.mtime_ns), new);
    }
}

/// A caller that has just looked at the target hands the entry over, and it is compared again if it has changed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_file_whose_target_is_known_replaces_only_that_version() {
    let cluster = Cluster::new();
    let (fs, dir) = (cluster.fs().await, tempfile::tempdir().unwrap());
    let (local, remote) = (dir.path().join("f"), at("/d/f"));
    write(&local, (16 << 10) + 1, 0o644);
    fs.mkdir(&at("/d"), None, false).await.unwrap();
    let put = async |there| {
        let progress = Arc::<Progress>::default();
        let put = fs.put_file(&local, &remote, there, TransferOptions::default(), progress);
        let done = put.await.unwrap();
        assert!(done.failures.is_empty(), "{:?}", done.failures);
        assert_eq!(
            fs.read(&remote, When::Head, None)
                .await
                .unwrap()
                .collect()
                .await
                .unwrap(),
            fs::read(&local).unwrap()
        );
        (
            done.counts.files,
            done.counts.skipped_files,
            done.counts.retries,
        )
    };
    let before = cluster.count("stat");
    assert_eq!(put(None).await, (1, 0, 0));
    // A read of the directory with its policy, and a read for the check above.
    assert_eq!(cluster.count("stat") - before, 2);
    let known = fs.stat(&remote, When::Head).await.unwrap().value;
    assert_eq!(put(Some(known.clone())).await, (0, 1, 0));

    let other = async || {
        let written = fs.write(&remote, source_of("other"), WriteOptions::default());
        written.await.unwrap();
    };
    other().await;
    assert_eq!(put(None).await, (1, 0, 1), "it exists now");
    // The content was equal, and only the mode has to change. Now the content has to change, too.
    let known = fs.stat(&remote, When::Head).await.unwrap().value;
    fs::set_permissions(&local, fs::Permissions::from_mode(0o600)).unwrap();
    other().await;
    assert_eq!(put(Some(known)).await, (1, 0, 1));
}
