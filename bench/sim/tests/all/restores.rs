//! Tests a restore while another client changes the tree.
#![allow(clippy::unwrap_used, reason = "a test fails by it")]

use dfs_fs::{Address, Fs, When};
use dfs_sim::quiet_with;

fn at(path: &str) -> Address {
    Address::new(path).unwrap()
}

async fn make(fs: &Fs, path: &str) -> u64 {
    Box::pin(fs.mkdir(&at(path), None, true)).await.unwrap().lsn
}

#[test]
fn a_restore_notices_only_the_changes_of_others_below_its_path() {
    quiet_with(1, |processes, [fs, other, ..]| async move {
        processes.until_newest_format().await;
        let (top, when) = (at("/d"), When::Lsn(make(&fs, "/d/old").await));
        for (path, is_noticed) in [("/elsewhere", false), ("/d/old/late", true)] {
            make(&other, "/d/new").await;
            let fs = fs.with_operation(Some(&fs.new_operation()));
            let mut restore = Box::pin(fs.restore(&top, when, &top)).await.unwrap();
            while Box::pin(restore.next_steps()).await.unwrap().is_some() {}
            assert!(restore.last_lsn() > 0);
            let lsn = make(&other, path).await;
            let found = Box::pin(restore.first_other_change()).await.unwrap();
            assert_eq!(found, is_noticed.then_some(lsn));
        }
    });
}
