//! Tests that the bytes of a file are where `dfsctl block locate` says.
use crate::nodes::{Serving, first};
use crate::system::{System, lsn, until};
use dfs_env::Env;
use dfs_fs::{Address, Fs, FsConfig, Part, When, Writes};
use serde_json::Value;
use std::path::Path;
use std::process::Stdio;

const BYTES: u64 = 300_000;

/// Returns the space that the files in a directory take on its disk.
fn kept(dir: &Path) -> u64 {
    use std::os::unix::fs::MetadataExt;
    let entries = std::fs::read_dir(dir).expect("it is there");
    let metadata = entries.map(|entry| entry.expect("read").metadata().expect("known"));
    metadata.map(|known| known.blocks() * 512).sum()
}

#[test]
fn a_file_lies_in_the_directories_that_are_named() {
    let system = System::new();
    system.ok(["dev", "up", "--port", "0", "--units", "3"]);
    let bytes: Vec<u8> = (0..BYTES).map(|i| (i * i % 251) as u8).collect();
    let file = system.write("file", bytes).display().to_string();
    system.ok(["put", &file, "/file"]);
    let located = system.ok(["block", "locate", "/file", "-o", "json"]);
    let located: Value = serde_json::from_str(&located).expect("JSON");
    let copies = located["items"].as_array().expect("a list");
    assert_eq!(copies.len(), 3, "{located}");
    let mut directories: Vec<&str> = copies
        .iter()
        .map(|copy| copy["directory"].as_str().expect("text"))
        .collect();
    for directory in &directories {
        let kept = kept(Path::new(directory));
        assert!(kept >= BYTES, "{directory} has {kept} bytes");
    }
    directories.dedup();
    assert_eq!(directories.len(), 3, "{directories:?}");
}

#[test]
fn a_small_file_stands_in_the_log() {
    let system = System::up();
    let file = system.write("file", "small").display().to_string();
    system.ok(["put", &file, "/file"]);
    let located = system.run(["block", "locate", "/file", "-o", "jsonl"]);
    assert_eq!((located.code, located.stdout.len()), (0, 0), "{located:?}");
    let said = located.stderr;
    assert!(said.contains("in the record with LSN "), "{said}");
    let refused = system.run(["block", "locate", "/"]);
    assert!(refused.stderr.contains("it is a directory"), "{refused:?}");
    assert_ne!(refused.code, 0);
}

/// The advice for a file whose patches are full, or cannot be read by an older client (FOLD-W6).
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_merge_moves_patches_to_extents() {
    let system = System::up();
    let mut text = "x".repeat(BYTES as usize);
    system.write("file", &text);
    system.ok(["put", "file", "/file"]);
    let (sequencers, config) = (vec![first(&system)], FsConfig::default());
    let dialled = Box::pin(Fs::dial(
        Env::real(),
        sequencers,
        Default::default(),
        config,
    ));
    let fs = dialled.await.expect("a client");
    let file = Address::new("/file").expect("a path");
    let patch = Writes::at(1000, Part::Bytes("patch".into()));
    Box::pin(fs.write_ranges(&file, patch))
        .await
        .expect("written");
    let patched = Box::pin(fs.stat(&file, When::Head)).await.expect("there");
    assert_eq!(patched.extents, 3);

    system.ok(["block", "merge", "--wait", "/file"]);
    let settled = Box::pin(fs.settle(&file)).await.expect("there");
    assert!(settled.is_none(), "a patch was left");
    text.replace_range(1000..1005, "patch");
    assert!(system.ok(["cat", "/file"]) == text);
}

#[test]
fn a_merge_of_extents_is_no_conflict_for_a_branch() {
    let system = System::up();
    system.write("f", "x".repeat(100_000));
    system.steps(
        "mkdir /d; put f /d/f; append f /d/f; put f /d/short; branch create x; append f x:/d/f",
    );
    let merged = system.run("block merge --wait /d -o json".split(' '));
    let left = "left out 2 extents of 1 file, because a copy or a branch may share bytes with them: /d/f\n";
    assert!(
        merged.code == 0 && merged.stderr.ends_with(left),
        "{merged:?}"
    );
    let begun: serde_json::Value = serde_json::from_slice(&merged.stdout).expect("JSON");
    assert_eq!(begun["unmerged"][0]["extents"], 2);
    assert_eq!(begun["unmerged"][0]["paths"][0]["path"], "/d/f");
    let watched = system.ok(["job", "watch", begun["job"].as_str().expect("a name")]);
    assert!(watched.contains(left.trim_end()), "{watched}");
    assert_eq!(system.steps("branch merge x; cat /d/f").len(), 300_000);
}

#[test]
fn a_job_whose_file_cannot_be_followed_is_cancelled() {
    for forget in ["gc run --keep 0s", "log snapshot; mkdir /d; log snapshot"] {
        let system = System::up();
        system.write("f", "x".repeat(100_000));
        system.steps("put f /f; job pause job/merge");
        let mut waiting = system.command("block merge --wait /f".split(' '));
        let waiting = waiting.stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        let mut waiting = Serving(waiting.expect("it runs"));
        until("begun", || {
            system.steps("audit /f").contains("merge").then_some(())
        });
        let moved = lsn(&system.steps("mv /f /g")).to_string();
        system.steps(&format!("mkdir /later; {forget}"));
        until("forgotten", || {
            (system.run(["undo", &moved, "--dry-run"]).code == 12).then_some(())
        });
        system.steps("job resume job/merge");
        let ended = until("ended", || waiting.0.try_wait().expect("known"));
        assert_eq!(ended.code(), Some(11), "{forget}");
        let records = system.steps("log tail");
        assert_eq!(records.matches("ConversionEnded").count(), 1, "{records}");
    }
}
