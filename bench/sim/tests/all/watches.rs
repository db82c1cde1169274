//! A cache that follows its notices is never outdated, also when its replica fails (FOLD-R9).
#![allow(clippy::unwrap_used, reason = "a test fails by it")]

use dfs_fs::{
    Address, Fs, MAIN_TREE, News, Notice, Notices, Watcher, When, WriteOptions, source_of,
};
use dfs_sim::quiet_with;
use futures::future::{Either, select};
use std::pin::pin;
use std::time::Duration;

async fn put(fs: &Fs, path: &str) -> u64 {
    let at = Address::new(path).unwrap();
    let put = fs.write(&at, source_of("bytes"), WriteOptions::default());
    put.await.unwrap().lsn
}

/// Returns all notices up to the end of the log; `None` if the cache has to be emptied.
pub(crate) async fn catch_up(watcher: &Watcher, notices: &mut Notices) -> Option<Vec<Notice>> {
    let mut all = Vec::new();
    let mut caught_up = pin!(watcher.catch_up());
    loop {
        match select(caught_up.as_mut(), pin!(notices.next())).await {
            Either::Left((lsn, _)) => return lsn.ok().map(|_| all),
            Either::Right((News::Changed { notices, .. }, _)) => all.extend(notices),
            Either::Right(_) => return None,
        }
    }
}

/// Caches a file and the names of its directory, and lets another client change both.
async fn hears_of_changes(writer: &Fs, reader: &Fs, watcher: &Watcher, notices: &mut Notices) {
    let name = format!("after-{}", put(writer, "/f").await);
    let at = Address::new("/f").unwrap();
    let seen = reader.stat(&at, When::Head).await.unwrap();
    let (inode, directory) = (seen.inode, seen.parent);
    // This change comes between the answer and its watch.
    let written = put(writer, "/f").await;
    watcher.watch_inode(inode, directory, &seen.name, seen.lsn);
    watcher.watch_names(directory, seen.lsn);
    let lsn = Some(written);
    let expected = vec![Notice::Inode { inode, lsn }];
    assert_eq!(catch_up(watcher, notices).await, Some(expected));

    let lsn = put(writer, &name).await;
    let expected = vec![Notice::Name {
        directory,
        name: name.into(),
        lsn,
    }];
    assert_eq!(catch_up(watcher, notices).await, Some(expected));
    watcher.unwatch(directory);
    assert_eq!(catch_up(watcher, notices).await, Some(Vec::new()));
    put(writer, &format!("unwatched-{lsn}")).await;
    assert_eq!(catch_up(watcher, notices).await, Some(Vec::new()));
}

#[test]
fn a_cache_hears_of_every_change_or_is_emptied() {
    quiet_with(1, |processes, [writer, reader, _]| async move {
        put(&reader, "/own").await;
        processes.sleep(Duration::from_secs(1)).await; // from now on, the reader asks the primary
        let (watcher, mut notices) = reader.watch(MAIN_TREE);
        assert!(watcher.catch_up().await.is_err(), "there is no stream yet");
        assert_eq!(notices.next().await, News::Reset);
        Box::pin(hears_of_changes(&writer, &reader, &watcher, &mut notices)).await;
        for _ in 0..5 {
            let sign_of_life = notices.next().await;
            assert!(matches!(sign_of_life, News::Changed { notices, .. } if notices.is_empty()));
        }

        processes.crash_primary().await;
        assert_eq!(catch_up(&watcher, &mut notices).await, None);
        let mut attempts = 0;
        while notices.next().await != News::Reset {
            attempts += 1;
            assert!(attempts < 100);
        }
        Box::pin(hears_of_changes(&writer, &reader, &watcher, &mut notices)).await;
    });
}
