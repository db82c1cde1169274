//! Tests `dfsctl feed tail`, and runs the example consumer of the manual.
use crate::nodes::first;
use crate::system::{System, lsn};
use serde_json::Value;

// The example:
use dfs_env::Env;
use dfs_fs::{Address, Fs, FsConfig, Refusal, When, v1};

/// Prints the changes below /demo up to now, and returns the cursor for the next run.
async fn consume(sequencer: &str, saved: v1::FeedCursor) -> Result<v1::FeedCursor, Refusal> {
    let sequencers = vec![sequencer.to_owned()];
    let any_cluster = Default::default();
    let fs = Fs::dial(Env::real(), sequencers, any_cluster, FsConfig::default()).await?;

    let now = fs.resolve(When::Head).await?.lsn;
    // Without `until`, the feed never ends.
    let mut feed = fs.resume_feed(&Address::new("/demo")?, saved).until(now);
    while let Some(events) = feed.next_page().await? {
        for event in events {
            let (before, after) = (&event.path_before, &event.path_after);
            println!("{} {:?} {before:?} {after:?}", event.lsn, event.action());
        }
        // Store `feed.cursor()` here, in one transaction with the effects of the events.
    }
    fs.close().await?;
    Ok(feed.cursor())
}
// It ends here.

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_example_consumer_works() {
    let system = System::up();
    let sequencer = first(&system);
    let mut cursor = v1::FeedCursor {
        lsn: 1,
        ..v1::FeedCursor::default()
    };
    for path in ["/demo", "/demo/a"] {
        let made = lsn(&system.ok(["mkdir", path]));
        let consumed = Box::pin(consume(&sequencer, cursor)).await;
        cursor = consumed.expect("it works");
        assert!(cursor.lsn > made && cursor.log_time_us > 0);
    }
    let source = include_str!("feed.rs");
    let (_, below) = source.split_once("// The example:\n").expect("it begins");
    let (example, _) = below.split_once("// It ends here.\n").expect("it ends");
    let page = include_str!("../../../docs/feed.md");
    assert!(page.contains(&format!("```rust\n{example}```\n")));
}

/// Returns each event as its action and its paths.
fn tail(system: &System, words: &[&str]) -> Vec<String> {
    let printed = system.ok([&["feed", "tail", "-o", "jsonl"][..], words].concat());
    let row = |line: &str| {
        let row: Value = serde_json::from_str(line).expect("JSON");
        assert_eq!(row["by"], "tester", "{row}");
        let parts = ["action", "path_before", "path_after"].map(|key| row[key].as_str());
        parts.into_iter().flatten().collect::<Vec<_>>().join(" ")
    };
    printed.lines().map(row).collect()
}

#[test]
fn the_feed_continues_a_listing_and_never_has_a_gap() {
    let system = System::up();
    system.write("f", "small");
    system.ok(["mkdir", "-p", "/a/b"]);
    let put = lsn(&system.ok(["put", "f", "/a/b/f"])).to_string();
    system.ok(["chmod", "600", "/a/b/f"]);
    system.ok(["mv", "/a/b", "/c"]);
    system.ok(["rm", "-r", "/c"]);
    let all = [
        "create /a",
        "create /a/b",
        "create /a/b/f",
        "attributes /a/b/f /a/b/f",
        "rename /a/b /c",
        "remove /c",
    ];
    assert_eq!(tail(&system, &["/", "--from", "1"]), all);
    let period = ["/a", "-f", "--from", "1", "--until", put.as_str()];
    assert_eq!(tail(&system, &period), all[..3]);
    let listed = format!("/a@{put}");
    system.ok(["ls", "-R", listed.as_str()]);
    assert_eq!(tail(&system, &[listed.as_str()]), all[3..5]);
    system.refused(2, ["feed", "tail", "/a"]);
    let future = system.run(["feed", "tail", "/a", "--from", "1000000"]);
    assert!(future.code != 0 && future.stderr.contains("future"));

    system.ok(["gc", "run", "--keep", "0s", "-y"]);
    let trimmed = system.run(["feed", "tail", "/a", "--from", "1"]);
    assert!(trimmed.code != 0 && trimmed.stdout.is_empty());
}
