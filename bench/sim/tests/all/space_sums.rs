//! Compares the sums of `du`, `df` and `gc run` with what can be read at each LSN (FOLD-B18).
#![allow(clippy::unwrap_used, reason = "a test fails by it")]

use dfs_fs::v1::{self, Setting, SettingChanged};
use dfs_fs::{Address, AppendOptions, Fs, SpaceBelow, Unused, When, WriteOptions, source_of};
use dfs_sim::quiet_with;
use futures::TryStreamExt;
use std::collections::BTreeSet;
use std::time::Duration;

/// Too large for a record, so each write is one extent.
const BYTES: usize = 40_000;
const COPIES: u64 = 3;

/// The session, the counter and the stored length.
type Extent = (u64, u64, u32);
/// The extents of all files at one LSN, each with the path of its file.
type State = Vec<(String, Extent)>;

fn at(path: &str) -> Address {
    Address::new(path).unwrap()
}

async fn put(fs: &Fs, path: &str) {
    let (source, options) = (source_of(vec![7; BYTES]), WriteOptions::default());
    fs.write(&at(path), source, options).await.unwrap();
}

async fn story(fs: &Fs) {
    for directory in ["/a/sub", "/a/leaves", "/b/gone/below", "/b/again"] {
        fs.mkdir(&at(directory), None, true).await.unwrap();
    }
    let files = "a/f a/f a/sub/f a/sub/f a/leaves/f a/leaves/f a/copied a/sparse a/shared b/again/f b/gone/f b/gone/long \
                 b/gone/below/f b/gone/linked b/gone/twice b/gone/saved b/gone/copied";
    for path in files.split(' ') {
        put(fs, path).await;
    }
    put(&fs.with_compression(v1::Codec::Zstd), "/a/small").await;
    let (inline, options) = (source_of(vec![1; 10]), WriteOptions::default());
    fs.write(&at("/a/inline"), inline, options).await.unwrap();
    fs.truncate(&at("/a/sparse"), 1 << 30).await.unwrap();
    // These are more extents than an entry has room for. Holes keep most of them from being joined.
    for round in 1..=34 {
        fs.truncate(&at("/b/gone/long"), round << 23).await.unwrap();
        let (source, options) = (source_of(vec![8; BYTES]), AppendOptions::default());
        fs.append(&at("/b/gone/long"), source, options)
            .await
            .unwrap();
    }
    for (from, to) in [
        ("a/copied", "b/copy"),
        ("a/shared", "b/gone/shared"),
        ("b/gone/copied", "a/copy"),
        ("a/f", "a/same"),
    ] {
        fs.copy(&at(from), When::Head, &at(to), true).await.unwrap();
    }
    for (from, to) in [
        ("b/gone/linked", "a/link"),
        ("b/gone/twice", "b/gone/below/twice"),
    ] {
        fs.link(&at(from), &at(to)).await.unwrap();
    }
    for (from, to) in [("a/leaves", "b/came"), ("b/gone/saved", "a/saved")] {
        fs.rename(&at(from), &at(to), true).await.unwrap();
    }
    put(fs, "/b/came/f").await;
    for path in ["a/copied", "a/shared", "b/again", "b/gone"] {
        fs.remove(&at(path), true).await.unwrap();
    }
    fs.mkdir(&at("/b/again"), None, false).await.unwrap();
}

async fn state(fs: &Fs, lsn: u64) -> State {
    let (mut state, when) = (State::new(), When::Lsn(lsn));
    let mut walk = fs.walk_with_extents(&at("/"), when, usize::MAX);
    while let Some(walked) = walk.try_next().await.unwrap() {
        let path = format!("/{}/", String::from_utf8_lossy(walked.address.path()));
        for extent in walked.entry.content.iter().flat_map(|it| &it.extents) {
            let found = extent
                .extent
                .map(|id| (id.session, id.counter, extent.stored_length));
            state.extend(found.map(|found| (path.clone(), found)));
        }
    }
    state
}

/// `path` begins and ends with a slash.
fn below(states: &[State], path: &str) -> BTreeSet<Extent> {
    let all = states.iter().flatten();
    all.filter(|(of, _)| of.starts_with(path))
        .map(|(_, extent)| *extent)
        .collect()
}

/// Returns the extents that a directory had when it was removed. Appends have replaced and released some others before.
fn last_below(states: &[State], path: &str) -> BTreeSet<Extent> {
    let mut newest_first = states.chunks(1).rev().map(|state| below(state, path));
    newest_first.find(|extents| !extents.is_empty()).unwrap()
}

fn truth(states: &[State], path: &str) -> SpaceBelow {
    let now = &states[states.len() - 1..];
    let bytes = |extents: BTreeSet<Extent>| extents.iter().map(|it| u64::from(it.2)).sum::<u64>();
    let live_bytes = bytes(below(now, path));
    SpaceBelow {
        live_bytes,
        redundancy_bytes: live_bytes * (COPIES - 1),
        history_bytes: bytes(&below(states, path) - &below(now, "/")) * COPIES,
    }
}

fn listed(unused: &Unused) -> BTreeSet<Extent> {
    let extents = unused.extents.iter().map(|it| (it.id.unwrap(), it.length));
    extents
        .map(|(id, length)| (id.session, id.counter, length))
        .collect()
}

async fn sums_are_true(fs: &Fs, states: &[State]) {
    let lsn = fs.resolve(When::Head).await.unwrap().lsn;
    let all = fs.space_below(&at("/"), lsn, 2).await.unwrap();
    for path in [
        "/",
        "/a/",
        "/a/f/",
        "/a/sub/",
        "/b/",
        "/b/again/",
        "/b/came/",
    ] {
        let (address, truth) = (at(path), truth(states, path));
        let own = fs.space_below(&address, lsn, 0).await.unwrap();
        assert_eq!(
            own.get(address.path()).copied().unwrap_or_default(),
            truth,
            "{path}"
        );
        if path != "/a/f/" {
            assert_eq!(
                all.get(address.path()).copied().unwrap_or_default(),
                truth,
                "{path} in /"
            );
        }
    }
    let (space, truth) = (fs.space_of_all(0).await.unwrap().value, truth(states, "/"));
    assert_eq!(space.live.bytes, truth.live_bytes);
    assert_eq!(space.live.stored_bytes, truth.live_bytes * COPIES);
    assert_eq!(space.history.stored_bytes, truth.history_bytes);
}

#[test]
fn the_sums_are_those_of_the_files_that_can_be_read() {
    quiet_with(32, |processes, [fs, reader, _]| async move {
        processes.until_newest_format().await;
        let retention = SettingChanged {
            setting: Setting::RetentionSeconds as u32,
            value: Some(86_400),
        };
        fs.set_settings(vec![retention]).await.unwrap();
        let first = fs.resolve(When::Head).await.unwrap().lsn;
        story(&fs).await;
        let last = fs.resolve(When::Head).await.unwrap().lsn;
        let mut states = Vec::new();
        for lsn in first..=last {
            states.push(state(&reader, lsn).await);
        }
        sums_are_true(&reader, &states).await;

        let now = &states[states.len() - 1..];
        let unused = &below(&states, "/") - &below(now, "/");
        let removed =
            &(&last_below(&states, "/b/gone/") | &last_below(&states, "/b/again/")) & &unused;
        assert!(removed.len() > 34, "{removed:?}");
        let would = reader.space_of_all(last).await.unwrap().value;
        assert_eq!(listed(&would.awaits_floor), removed);
        assert_eq!(listed(&would.awaits_sessions), &unused - &removed);
        assert_eq!((would.history.extents, would.garbage.sum.extents), (0, 0));

        // The primary empties the removed directories, and their extents stay until the floor moves again.
        fs.close().await.unwrap();
        reader.forget_history(last).await.unwrap();
        processes.sleep(Duration::from_secs(180)).await;
        sums_are_true(&reader, now).await;
        let left = reader.space_of_all(0).await.unwrap().value;
        assert_eq!(listed(&left.awaits_floor), removed);
        let extents = (below(now, "/").len() + removed.len()) as u64;
        assert_eq!(processes.extents().await, extents * COPIES);
    });
}
