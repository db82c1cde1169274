//! A request is not overtaken without end by the steady load of other clients (FOLD-P6).
#![allow(clippy::unwrap_used, reason = "a test fails by it")]

use crate::shards::divide;
use crate::slices::{SEED, at};
use dfs_fs::{WriteOptions, source_of};
use dfs_sim::quiet_with;
use futures::future::join_all;
use std::cell::RefCell;
use std::time::Duration;

#[test]
fn a_directory_is_removed_while_entries_are_made_in_it() {
    quiet_with(SEED, |processes, [fs, remover, _]| async move {
        fs.mkdir(&at("d"), None, false).await.unwrap();
        remover.mkdir(&at("d/first"), None, false).await.unwrap();
        let make = async |number: u64| {
            processes.sleep(Duration::from_millis(number)).await;
            fs.mkdir(&at(&format!("d/{number}")), None, false)
                .await
                .is_ok()
        };
        let remove = async {
            processes.sleep(Duration::from_millis(100)).await;
            remover.remove(&at("d"), true).await.unwrap();
        };
        let (made, ()) = futures::join!(join_all((0..1000).map(make)), remove);
        let made = made.into_iter().filter(|it| *it).count();
        assert!((50..500).contains(&made), "{made}");
    });
}

/// A file with several names needs all shards, and each write of extents waits for the one before it.
#[test]
fn writers_that_need_several_shards_take_turns() {
    const WRITERS: usize = 32;
    quiet_with(SEED, |processes, [fs, ..]| async move {
        divide(&processes, &fs).await;
        let write = async || {
            let (path, source) = (at("d/a"), source_of(vec![7; 17_000]));
            Box::pin(fs.write(&path, source, WriteOptions::default()))
                .await
                .unwrap();
        };
        write().await;
        fs.link(&at("d/a"), &at("d/z")).await.unwrap();
        let order = RefCell::new(Vec::new());
        let writer = async |number: usize| {
            while order.borrow().len() < 6 * WRITERS {
                write().await;
                order.borrow_mut().push(number);
            }
        };
        join_all((0..WRITERS).map(writer)).await;
        let order = order.into_inner();
        let waits = (0..WRITERS)
            .flat_map(|number| order.split(move |it| *it == number).map(<[usize]>::len));
        let longest = waits.max().unwrap();
        assert!(longest < 2 * WRITERS, "{longest} writes of others");
    });
}
