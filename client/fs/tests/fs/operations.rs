//! Single operations: contents inline and in extents, ranges, listings, walks.

use bytes::Bytes;
use dfs_fs::{
    Address, Code, Fs, FsConfig, Kind, MAIN_TREE, Seen, Usage, When, WriteOptions, source_of,
};
use dfs_wire::v1;
use futures::{FutureExt, StreamExt, TryStreamExt};

use crate::fake::{Cluster, Fate, INLINE_MAX};

fn at(path: &str) -> Address {
    Address::new(path).unwrap()
}

fn bytes(length: usize) -> Bytes {
    (0..length).map(|i| (i * 31 % 251) as u8).collect()
}

async fn write(fs: &Fs, path: &str, content: Bytes) {
    fs.write(&at(path), source_of(content), WriteOptions::default())
        .await
        .unwrap();
}

async fn read(fs: &Fs, path: &str, range: Option<std::ops::Range<u64>>) -> Bytes {
    let reading = fs.read(&at(path), When::Head, range).await.unwrap();
    reading.collect().await.unwrap()
}

#[tokio::test]
async fn small_contents_ride_in_the_record_and_large_ones_in_extents() {
    let cluster = Cluster::new();
    let fs = cluster.fs().await;
    let inline = INLINE_MAX as usize;
    for (length, extents) in [(0, 0), (inline, 0), (inline + 1, 1), (9 << 20, 2)] {
        let content = bytes(length);
        write(&fs, "/f", content.clone()).await;
        let entry = fs.stat(&at("/f"), When::Head).await.unwrap();
        assert_eq!((entry.size, entry.extents), (length as u64, extents));
        assert!(read(&fs, "/f", None).await == content, "length {length}");
        let (from, to) = (length / 3, length / 3 + 100_000);
        let part = read(&fs, "/f", Some(from as u64..to as u64)).await;
        assert!(
            part == content.slice(from..to.min(length)),
            "length {length}"
        );
    }
}

#[tokio::test]
async fn a_record_with_another_checksum_than_the_bytes_is_never_believed() {
    let cluster = Cluster::new();
    let fs = cluster.fs().await;
    for length in [100, 100_000] {
        write(&fs, "/f", bytes(length)).await;
        let damage = |content: &mut v1::Content| content.crc32c ^= 1;
        cluster.state.lock().namespace.falsify(b"f", damage);
        let refusal = match fs.read(&at("/f"), When::Head, None).await {
            Ok(reading) => reading.collect().await.unwrap_err(),
            Err(refusal) => refusal,
        };
        assert_eq!(refusal.code(), Code::Corrupt, "length {length}");
    }
}

/// A truncate in the middle of an extent leaves no checksum of the whole file, but those of the extents.
#[tokio::test]
async fn a_file_that_was_cut_inside_an_extent_is_read_and_summed() {
    let cluster = Cluster::new();
    let fs = cluster.fs().await;
    write(&fs, "/f", bytes(100_000)).await;
    let cut = |size: u64| {
        let cut = |content: &mut v1::Content| {
            (content.size, content.crc32c) = (size, 0);
            content.extents[0].length = 70_001;
        };
        cluster.state.lock().namespace.falsify(b"f", cut);
    };
    cut(70_001);
    let left = bytes(100_000).slice(..70_001);
    assert!(read(&fs, "/f", None).await == left);
    let summed = fs.checksum(&at("/f"), When::Head).await.unwrap();
    assert_eq!(summed.crc32c, dfs_extents::crc32c(&left));
    cut(70_002);
    let reading = fs.read(&at("/f"), When::Head, None).await.unwrap();
    assert_eq!(reading.collect().await.unwrap_err().code(), Code::Corrupt);
}

/// The waits for late units would never end.
#[tokio::test]
async fn a_stream_that_outlives_its_client_fails_at_once() {
    let cluster = Cluster::new();
    let fs = cluster.fs().await;
    write(&fs, "/f", bytes(100_000)).await;
    let content = {
        let reading = fs.read(&at("/f"), When::Head, None).await.unwrap();
        reading.entry.content.clone()
    };
    let mut stream = fs.read_content("/f", content.as_ref(), None).unwrap();
    drop(fs);
    let refusal = stream.try_next().now_or_never().expect("an answer");
    assert_eq!(refusal.unwrap_err().code(), Code::Unavailable);
}

/// FOLD-B4: units have deleted the extents of the old contents when the reader comes to load them.
#[tokio::test]
async fn a_file_that_is_overwritten_meanwhile_is_looked_up_again() {
    let cluster = Cluster::new();
    let fs = cluster.fs().await;
    write(&fs, "/f", bytes(100_000)).await;
    cluster.unit.extents.lock().clear();
    let new = bytes(200_000);
    let overwrite = async {
        write(&fs, "/f", new.clone()).await;
        let lsn = fs.stat(&at("/f"), When::Head).await.unwrap().lsn;
        cluster.state.lock().floor = lsn;
    };
    let (seen, ()) = tokio::join!(read(&fs, "/f", None), overwrite);
    assert!(seen == new);
    // A moment that was too old before its bytes were asked for is not said to be lost.
    cluster.unit.extents.lock().clear();
    let lost = fs.read(&at("/f"), When::Head, None).await.unwrap();
    let lost = lost.collect().await.unwrap_err();
    assert_eq!(lost.code(), Code::Lost);
    assert_eq!(
        fs.why_unread(When::Lsn(1), lost).await.code(),
        Code::Trimmed
    );
}

/// FOLD-B13: the file has moved to another group, and units have deleted the old copies, when the reader comes to them.
#[tokio::test]
async fn a_read_continues_in_the_group_that_its_file_has_moved_to() {
    let cluster = Cluster::new();
    let config = FsConfig {
        ahead_bytes: 8 << 20,
        ..FsConfig::default()
    };
    let fs = cluster.fs_with(config).await;
    let bytes = bytes(40 << 20);
    write(&fs, "/f", bytes.clone()).await;
    let mut reading = fs.read(&at("/f"), When::Head, None).await.unwrap();
    let mut read = vec![reading.bytes.next().await.unwrap().unwrap()];
    let moved = std::mem::take(&mut *cluster.unit.extents.lock());
    let unit = cluster.unit.clone();
    let arrive = move || *unit.extents.lock() = moved;
    cluster.state.lock().before_read = Some(Box::new(arrive));
    let rest: Vec<Bytes> = reading.bytes.try_collect().await.unwrap();
    read.extend(rest);
    assert!(read.concat() == bytes);
    assert!(cluster.state.lock().before_read.is_none());
}

#[tokio::test]
async fn a_source_that_fails_commits_nothing() {
    let cluster = Cluster::new();
    let fs = cluster.fs().await;
    let broken = dfs_fs::Refusal::new(Code::Denied, "the source", "it broke");
    let parts = [Ok(bytes(100_000).into()), Err(broken)];
    let source = Box::pin(futures::stream::iter(parts));
    let refusal = fs
        .write(&at("/f"), source, WriteOptions::default())
        .await
        .unwrap_err();
    assert_eq!(refusal.code(), Code::Denied);
    assert!(!fs.test(&at("/f"), When::Head, None).await.unwrap());
}

#[tokio::test]
async fn listings_walks_and_sums_see_everything_once() {
    let cluster = Cluster::new();
    let fs = cluster.fs().await;
    for directory in ["/d", "/d/a", "/d/b", "/d/b/c"] {
        fs.mkdir(&at(directory), None, true).await.unwrap();
    }
    for number in 0..2100 {
        write(&fs, &format!("/d/b/{number:04}"), bytes(10)).await;
    }
    fs.symlink(&at("/d/b/c/l"), "../nowhere", false)
        .await
        .unwrap();
    let listed: Vec<Seen<dfs_fs::Entry>> = fs
        .list_all(&at("/d/b"), When::Head)
        .try_collect()
        .await
        .unwrap();
    assert_eq!(listed.len(), 2101);
    assert!(listed.windows(2).all(|pair| pair[0].name < pair[1].name));
    let walked: Vec<_> = fs.walk(&at("/d"), When::Head).try_collect().await.unwrap();
    let mut paths: Vec<String> = walked.iter().map(|w| w.address.to_string()).collect();
    let directories: Vec<_> = paths.iter().position(|p| p == "/d/b").into_iter().collect();
    assert!(directories[0] < paths.iter().position(|p| p == "/d/b/c").unwrap());
    paths.sort();
    paths.dedup();
    assert_eq!(paths.len(), 2100 + 4);
    write(&fs, "/d/a/stored", bytes(20_000)).await;
    let walk = fs.walk_with_extents(&at("/d"), When::Head, usize::MAX);
    let walked: Vec<_> = walk.try_collect().await.unwrap();
    let stored = at("/d/a/stored");
    let seen = fs.stat_with_content(&stored, When::Head).await.unwrap();
    let found = walked.iter().find(|it| it.entry.extents > 0).unwrap();
    assert_eq!(
        (walked.len(), &found.entry.content),
        (2100 + 5, &seen.value.content)
    );
    fs.remove(&stored, false).await.unwrap();
    let usage = fs.du(&at("/d"), When::Head).await.unwrap().value;
    assert_eq!(
        usage,
        Usage {
            files: 2100,
            directories: 4,
            symlinks: 1,
            bytes: 21_000
        }
    );
}

#[tokio::test]
async fn equal_trees_have_equal_checksums_wherever_they_stand() {
    let cluster = Cluster::new();
    let fs = cluster.fs().await;
    for top in ["/x", "/y/z"] {
        fs.mkdir(&at(&format!("{top}/d")), None, true)
            .await
            .unwrap();
        write(&fs, &format!("{top}/d/f"), bytes(20_000)).await;
    }
    let sum = async |path| fs.checksum(&at(path), When::Head).await.unwrap().value;
    assert_eq!(sum("/x").await, sum("/y/z").await);
    write(&fs, "/x/d/f", bytes(20_001)).await;
    assert_ne!(sum("/x").await, sum("/y/z").await);
    assert_eq!(
        sum("/x/d/f").await.crc32c,
        dfs_extents::crc32c(&bytes(20_001))
    );
}

#[tokio::test]
async fn kinds_are_told_apart_before_anything_is_read() {
    let cluster = Cluster::new();
    let fs = cluster.fs().await;
    fs.symlink(&at("/l"), b"\xff/target", false).await.unwrap();
    assert_eq!(
        fs.read_link(&at("/l"), When::Head).await.unwrap().value,
        &b"\xff/target"[..]
    );
    assert!(
        fs.test(&at("/l"), When::Head, Some(Kind::Symlink))
            .await
            .unwrap()
    );
    assert!(
        !fs.test(&at("/l"), When::Head, Some(Kind::File))
            .await
            .unwrap()
    );
    let refusal = fs.read(&at("/"), When::Head, None).await.err().unwrap();
    assert_eq!(refusal.code(), Code::WrongKind);
    let refusal = fs.rename(&at("/a"), &at("/a/b"), false).await.unwrap_err();
    assert_eq!(refusal.code(), Code::WrongKind);
    assert_eq!(
        cluster.count("mutate"),
        1,
        "what is wrong in itself is not sent"
    );
}

#[tokio::test(start_paused = true)]
async fn follow_shows_what_is_appended() {
    let cluster = Cluster::new();
    let fs = cluster.fs().await;
    write(&fs, "/f", Bytes::from_static(b"one ")).await;
    let mut follow = fs.follow(&at("/f"), 0, std::time::Duration::from_secs(1));
    assert_eq!(follow.try_next().await.unwrap().unwrap(), "one ");
    let options = dfs_fs::AppendOptions::default();
    fs.append(&at("/f"), source_of("two"), options)
        .await
        .unwrap();
    assert_eq!(follow.try_next().await.unwrap().unwrap(), "two");
    fs.remove(&at("/f"), false).await.unwrap();
    assert_eq!(follow.try_next().await.unwrap_err().code(), Code::NotFound);
}

/// A refusal of the primary also says that the settings have changed.
#[tokio::test]
async fn a_refusal_tells_of_a_change_of_settings() {
    let cluster = Cluster::new();
    let fs = cluster.fs().await;
    write(&fs, "/f", bytes(1)).await;
    let kept = cluster.count("keep");
    cluster.state.lock().settings_lsn = 9;
    fs.remove(&at("/none"), false).await.unwrap_err();
    write(&fs, "/f", bytes(2)).await;
    assert_eq!(
        cluster.count("keep"),
        kept + 1,
        "the settings are read again"
    );
}

/// A version is what a stat of the entry says, not the LSN at which the answer was true.
#[tokio::test]
async fn a_mutation_under_a_condition_is_done_only_over_the_version_named() {
    let cluster = Cluster::new();
    let fs = cluster.fs().await;
    let none = fs.with_if_lsn(Some(0));
    let options = WriteOptions::default;
    let made = none.write(&at("/f"), source_of("one"), options()).await;
    let version = made.unwrap().lsn;
    write(&fs, "/other", bytes(3)).await;
    let again = none.write(&at("/f"), source_of("two"), options()).await;
    assert_eq!(again.unwrap_err().code(), Code::Conflict);
    assert_eq!(
        fs.stat(&at("/f"), When::Head).await.unwrap().value.lsn,
        version
    );
    let this = fs.with_if_lsn(Some(version));
    let append = async |fs: &Fs, more: Bytes| {
        let options = dfs_fs::AppendOptions::default();
        fs.append(&at("/f"), source_of(more), options).await
    };
    append(&this, Bytes::from_static(b" more")).await.unwrap();
    let refused = append(&this, Bytes::from_static(b" again")).await;
    assert_eq!(refused.unwrap_err().code(), Code::Conflict);
    let refused = this.remove(&at("/f"), false).await;
    assert_eq!(refused.unwrap_err().code(), Code::Conflict);
    assert_eq!(read(&fs, "/f", None).await, "one more");
}

/// The file is moved to extents first, which keeps the condition on its version, while other clients change other files.
#[tokio::test]
async fn bytes_too_many_for_the_record_are_appended_to_a_file_that_lies_in_it() {
    let cluster = Cluster::new();
    let fs = cluster.fs().await;
    write(&fs, "/f", Bytes::from_static(b"one")).await;
    let version = fs.stat(&at("/f"), When::Head).await.unwrap().value.lsn;
    write(&fs, "/other", bytes(3)).await;
    let more = bytes(INLINE_MAX as usize + 1);
    let options = dfs_fs::AppendOptions::default;
    let (this, f) = (fs.with_if_lsn(Some(version)), at("/f"));
    let append = || this.append(&f, source_of(more.clone()), options());
    append().await.unwrap();
    assert_eq!(append().await.unwrap_err().code(), Code::Conflict);
    let whole = [b"one", &more[..]].concat();
    assert!(read(&fs, "/f", None).await == whole);
}

#[tokio::test]
async fn where_only_names_are_looked_at_another_entry_is_not_taken_for_it() {
    let cluster = Cluster::new();
    let fs = cluster.fs().await;
    write(&fs, "/a", bytes(1)).await;
    let seen = fs.stat(&at("/a"), When::Head).await.unwrap();
    let file = Address::of_entry(MAIN_TREE, &seen);
    assert_eq!(fs.stat(&file, When::Head).await.unwrap(), seen);
    fs.remove(&at("/a"), false).await.unwrap();
    write(&fs, "/a", bytes(1)).await;
    let mutations = cluster.state.lock().namespace.mutations;
    for refused in [
        fs.stat(&file, When::Head).await.map(drop),
        fs.truncate(&file, 0).await.map(drop),
        fs.remove(&file, false).await.map(drop),
    ] {
        assert_eq!(refused.unwrap_err().code(), Code::NotFound);
    }
    assert_eq!(cluster.state.lock().namespace.mutations, mutations);
}

#[tokio::test]
async fn an_append_that_may_create_survives_changes_while_its_source_is_read() {
    use futures::StreamExt;
    let cluster = Cluster::new();
    let (fs, path) = (cluster.fs().await, at("/f"));
    for (is_removed, expected) in [(false, "other own"), (true, "own")] {
        let other = fs.clone();
        let late = futures::stream::once(async move {
            match is_removed {
                true => other.remove(&at("/f"), false).await,
                false => {
                    other
                        .write(&at("/f"), source_of("other "), Default::default())
                        .await
                }
            }
            .unwrap();
            source_of("own")
        });
        let done = fs.create_or_append(&path, late.flatten().boxed(), Default::default());
        done.await.unwrap();
        assert_eq!(read(&fs, "/f", None).await, expected);
    }
    let sized = dfs_fs::AppendOptions {
        if_size: Some(3),
        ..Default::default()
    };
    let missing = at("/missing");
    let refused = fs.create_or_append(&missing, source_of("x"), sized).await;
    assert_eq!(refused.unwrap_err().code(), Code::NotFound);
}

/// The clock jumps while a request is under way, as after Ctrl-Z.
#[tokio::test(start_paused = true)]
async fn requests_are_sent_again_after_a_stop_of_the_client() {
    let cluster = Cluster::new();
    let (fs, path) = (cluster.fs().await, at("/f"));
    let stop = async || {
        fs.env().sleep(std::time::Duration::from_millis(10)).await;
        tokio::time::advance(2 * fs.config().timeout).await;
        cluster.state.lock().fate_of_reads = None;
    };
    write(&fs, "/first", bytes(1)).await;
    cluster.fates(&[Fate::DropAnswer]);
    let mutations = cluster.state.lock().namespace.mutations;
    tokio::join!(write(&fs, "/f", bytes(1)), stop());
    assert_eq!(cluster.state.lock().namespace.mutations, mutations + 1);
    cluster.state.lock().fate_of_reads = Some(Fate::Drop);
    let (seen, ()) = tokio::join!(fs.stat(&path, When::Head), stop());
    assert_eq!(seen.unwrap().size, 1);
}

/// FOLD-B1: the source is read once, as it may be a pipe.
#[tokio::test(start_paused = true)]
async fn a_file_is_stored_again_when_its_group_was_frozen_meanwhile() {
    let cluster = Cluster::new();
    let fs = cluster.fs().await;
    cluster.fates(&[Fate::Freeze, Fate::Freeze]);
    let bytes = Bytes::from(vec![7; 100_000]);
    write(&fs, "/f", bytes.clone()).await;
    assert_eq!(read(&fs, "/f", None).await, bytes);
    assert_eq!(cluster.unit.extents.lock().len(), 3);
    // The bytes of a small file are in the record: there are none to store again.
    cluster.fates(&[Fate::Freeze]);
    let (path, options) = (at("/g"), WriteOptions::default());
    let small = fs.write(&path, source_of("small"), options);
    assert_eq!(small.await.unwrap_err().code(), Code::Conflict);
}

#[tokio::test]
async fn a_client_whose_ca_is_missing_does_not_connect_without_tls() {
    let config = FsConfig {
        tls: Some(dfs_fs::CertificateFiles {
            ca: concat!(env!("CARGO_TARGET_TMPDIR"), "/absent-ca.pem").into(),
            certificate: None,
            key: None,
        }),
        ..FsConfig::default()
    };
    let dialled = Fs::dial(dfs_env::Env::real(), Vec::new(), Bytes::new(), config).await;
    assert_eq!(dialled.err().map(|it| it.code()), Some(Code::NotFound));
}

#[tokio::test]
async fn the_status_of_the_units_needs_no_materializer() {
    let cluster = Cluster::new();
    let fs = cluster.fs().await;
    cluster.state.lock().listed_units = vec![v1::UnitRef::default()];
    let units = fs.status_of_units().await.unwrap();
    assert!(matches!(units[..], [Ok(_)]));
    assert_eq!(cluster.count("status"), 0);
    fs.status().await.unwrap();
    assert_eq!(cluster.count("status"), 2);
}

#[tokio::test(start_paused = true)]
async fn a_change_of_users_says_who_may_not_have_it() {
    let cluster = Cluster::new();
    let fs = cluster.fs().await;
    let change = || Box::pin(fs.change_access(v1::AccessChange::default()));
    let done = change().await.unwrap();
    assert_eq!((done.late_nodes, done.is_unconfirmed), (vec![1, 2], false));
    cluster.state.lock().is_sequencer_away = true;
    let warnings: String = change().await.unwrap().warnings().collect();
    assert!(warnings.starts_with("no sequencer answers"), "{warnings}");
}
