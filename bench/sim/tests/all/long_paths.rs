//! Tests operations on trees in which a rename has made paths that are too long for an address.
#![allow(clippy::unwrap_used, reason = "a test fails by it")]

use std::ops::RangeInclusive;

use dfs_fs::{
    Address, Code, Fs, RestoreChange, UndoFilter, UndoTarget, When, WriteOptions, source_of,
};
use dfs_sim::quiet_with;

const SEED: u64 = 1;

fn at(path: &str) -> Address {
    Address::new(path).unwrap()
}

async fn put(fs: &Fs, path: &str, text: &'static str) -> u64 {
    let (at, options) = (at(path), WriteOptions::default());
    Box::pin(fs.write(&at, source_of(text), options))
        .await
        .unwrap()
        .lsn
}

async fn remove(fs: &Fs, path: &str) -> u64 {
    Box::pin(fs.remove(&at(path), true)).await.unwrap().lsn
}

/// Returns names that take more than half of the longest path.
fn chain() -> String {
    vec!["n".repeat(250); 9].join("/")
}

/// Makes `/d/CHAIN` and the file `/e/CHAIN/f`.
async fn make_halves(fs: &Fs) {
    for top in ["d", "e"] {
        let deepest = at(&format!("/{top}/{}", chain()));
        Box::pin(fs.mkdir(&deepest, None, true)).await.unwrap();
    }
    put(fs, &format!("/e/{}/f", chain()), "deep").await;
}

/// Moves `/e` into `/d/CHAIN`.
async fn join_halves(fs: &Fs) -> u64 {
    let (from, to) = (at("/e"), at(&format!("/d/{}/e", chain())));
    Box::pin(fs.rename(&from, &to, true)).await.unwrap().lsn
}

/// Returns the LSN of the last record, and the paths of the copies that stay.
async fn undo(fs: &Fs, lsns: RangeInclusive<u64>) -> (u64, Vec<String>) {
    let mut undo = Box::new(fs.undo(&UndoTarget::Lsns(lsns), &UndoFilter::default()));
    let (mut lsn, mut kept) = (0, Vec::new());
    while let Some(done) = Box::pin(undo.next_steps()).await.unwrap() {
        lsn = done.lsn.max(lsn);
        for (step, _) in done.steps.iter().filter(|it| undo.keeps_copy(&it.0)) {
            kept.push(String::from_utf8_lossy(&step.path_after).into_owned());
        }
    }
    (lsn, kept)
}

/// FOLD-U11
#[test]
fn an_undo_keeps_a_copy_if_it_or_its_original_has_a_long_path() {
    quiet_with(SEED, |processes, [fs, ..]| async move {
        processes.until_newest_format().await;
        make_halves(&fs).await;
        let (chain, short) = (chain(), "/short");
        let twin = format!("/e/{chain}/twin");
        put(&fs, short, "same").await;
        put(&fs, &twin, "same").await;
        let removed = remove(&fs, &twin).await;
        join_halves(&fs).await;

        // The first undo makes a file with a long path. The second one cannot bring its original back.
        let first = remove(&fs, short).await;
        let (last, _) = undo(&fs, removed..=removed).await;
        put(&fs, short, "in the way").await;
        assert_eq!(
            undo(&fs, first..=last).await.1,
            [format!("/d/{chain}{twin}")]
        );

        let first = remove(&fs, "/d").await;
        let last = put(&fs, "/copy", "deep").await;
        put(&fs, "/d", "in the way").await;
        assert_eq!(undo(&fs, first..=last).await.1, ["/copy"]);
        assert!(Box::pin(fs.stat(&at("/copy"), When::Head)).await.is_ok());
    });
}

#[test]
fn a_restore_skips_a_long_path_and_continues() {
    quiet_with(SEED, |processes, [fs, ..]| async move {
        processes.until_newest_format().await;
        make_halves(&fs).await;
        Box::pin(fs.mkdir(&at("/d/z"), None, false)).await.unwrap();
        put(&fs, "/d/z/last", "last").await;
        let when = When::Lsn(join_halves(&fs).await);
        let mut restore = Box::pin(fs.restore(&at("/d"), when, &at("/r")))
            .await
            .unwrap();
        let mut skipped = Vec::new();
        while let Some(steps) = Box::pin(restore.next_steps()).await.unwrap() {
            for step in steps {
                if let RestoreChange::Skipped(refusal) = step.change {
                    skipped.push((step.at, refusal.code()));
                }
            }
        }
        let chain = chain();
        let fitting = format!("{chain}/e/{}", &chain[..7 * 251]);
        assert_eq!(skipped, [(at(&format!("/r/{fitting}")), Code::Invalid)]);
        assert!(
            Box::pin(fs.stat(&at("/r/z/last"), When::Head))
                .await
                .is_ok()
        );

        // These are the steps of the advice.
        Box::pin(fs.create_branch("old", when, false))
            .await
            .unwrap();
        let tree = Box::pin(fs.branch("old")).await.unwrap().tree;
        let old = |path: &str| Address::in_tree(tree, path).unwrap();
        let (from, to) = (old(&format!("/d/{fitting}")), old("/short"));
        Box::pin(fs.rename(&from, &to, true)).await.unwrap();
        let (from, to) = (old(&format!("/short/{}/f", &chain[7 * 251..])), at("/f"));
        Box::pin(fs.copy(&from, When::Head, &to, true))
            .await
            .unwrap();
    });
}
