//! Tests `dfsctl feed tail`, and runs the example consumers of the manual.
use crate::nodes::first;
use crate::system::{Ended, System, lsn, skipped};
use serde_json::Value;
use std::path::Path;
use std::process::Command;

// The example:
use dfs_env::Env;
use dfs_fs::{Fs, FsConfig, Refusal, When};

/// Prints the events of the consumer `indexer` up to now, and returns their number.
async fn consume(sequencer: &str) -> Result<usize, Refusal> {
    let sequencers = vec![sequencer.to_owned()];
    let any_cluster = Default::default();
    let fs = Fs::dial(Env::real(), sequencers, any_cluster, FsConfig::default()).await?;

    let now = fs.resolve(When::Head).await?.lsn;
    // Without `until`, the consumer never ends.
    let mut consumer = fs.open_consumer("indexer").await?.until(now);
    let mut count = 0;
    while let Some(events) = consumer.next_page().await? {
        for event in &events {
            let (before, after) = (&event.path_before, &event.path_after);
            println!("{} {:?} {before:?} {after:?}", event.lsn, event.action());
        }
        count += events.len();
        // Only after the effects of the events are durable, and also after an empty page.
        consumer.acknowledge().await?;
    }
    fs.close().await?;
    Ok(count)
}
// It ends here.

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_example_consumer_works() {
    let system = System::up();
    let sequencer = first(&system);
    system.ok(["feed", "consumer", "create", "/demo", "indexer"]);
    for path in ["/demo", "/demo/a"] {
        system.ok(["mkdir", path]);
        assert_eq!(Box::pin(consume(&sequencer)).await.expect("it works"), 1);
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

#[test]
fn an_append_that_moves_a_file_to_extents_is_one_write() {
    let system = System::up();
    system.write("small", "small");
    system.write("large", "x".repeat(40_000));
    system.ok(["put", "small", "/f"]);
    system.ok(["append", "large", "/f"]);
    let events = tail(&system, &["/", "--from", "1"]);
    assert_eq!(events, ["create /f", "write /f /f"]);
}

#[test]
fn the_feed_shows_paths_sizes_and_times_as_history_does() {
    let system = System::up();
    system.write("f", "x".repeat(2_000));
    system.ok(["put", "f", "/m@@5"]);
    let table = system.ok(["feed", "tail", "/", "--from", "1"]);
    let cells: Vec<&str> = table.split_whitespace().collect();
    assert!(cells.ends_with(&["create", "2000", "/m@@5"]), "{table}");

    let parse = |line: String| serde_json::from_str::<Value>(&line).expect("JSON");
    let event = parse(system.ok(["feed", "tail", "/", "--from", "1", "-o", "jsonl"]));
    let version = parse(system.ok(["history", "/m@@5", "-o", "jsonl"]));
    assert_eq!(event["path_after"], "/m@5");
    assert_eq!(event["log_time_us"], version["log_time_us"]);
}

#[test]
fn the_feed_resumes_after_any_event_of_the_same_log() {
    let system = System::up();
    system.ok(["mkdir", "-p", "/a/b/c"]);
    system.ok(["mkdir", "/d"]);
    let all = ["create /a", "create /a/b", "create /a/b/c", "create /d"];
    let printed = system.ok(["feed", "tail", "/", "--from", "1", "-o", "jsonl"]);
    let cursor_of = |line: &str| {
        let row: Value = serde_json::from_str(line).expect("JSON");
        row["cursor"].as_str().expect("a cursor").to_owned()
    };
    let cursors: Vec<String> = printed.lines().map(cursor_of).collect();
    assert_eq!(cursors.len(), all.len());
    for (n, cursor) in cursors.iter().enumerate() {
        let rest = tail(&system, &["/", "--resume", cursor.as_str()]);
        assert_eq!(rest, all[n + 1..]);
    }
    // After a promotion, the record has another time, or the log ends before it.
    let (released, _) = cursors[0].rsplit_once('.').expect("a lineage");
    assert_eq!(tail(&system, &["/", "--resume", released]), all[1..]);
    let (id, time_us) = released.rsplit_once('.').expect("a time");
    for (cursor, why) in [
        (format!("{released}.1"), "another cluster"),
        (format!("{id}.1"), "promoted"),
        (format!("1000000.0.{time_us}"), "future"),
    ] {
        let said = system.refused(2, ["feed", "tail", "/", "--resume", cursor.as_str()]);
        assert!(said.contains(why), "{said}");
    }
    assert_eq!(system.run(["feed", "tail", "/", "--resume", id]).code, 2);
    let cursor = cursors[0].as_str();
    system.refused(2, ["feed", "tail", "/", "--resume", cursor, "--from", "1"]);
    system.refused(2, ["feed", "tail", "/", "-f", "--checkpoints"]);
    let endless = system.run(["feed", "tail", "/", "-f", "-o", "json"]);
    assert_eq!(endless.code, 2);
}

#[test]
fn the_consumer_in_python_handles_each_event_once() {
    if Command::new("python3").arg("--version").output().is_err() {
        skipped("python3 is not installed");
        return;
    }
    let system = System::up();
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples/feed_consumer.py");
    let consume = || {
        let mut command = Command::new("python3");
        command.arg(&script).args(["/demo", "cursor", "--once"]);
        command.args(["--dfsctl", env!("CARGO_BIN_EXE_dfsctl")]);
        system.settle(&mut command);
        let ended = Ended::of(command.output().expect("it runs"));
        (ended.code, String::from_utf8(ended.stdout).expect("text"))
    };
    let stored = || std::fs::read_to_string(system.path("cursor")).expect("a cursor");
    // The first run has no events, and still stores its place.
    assert_eq!(consume(), (0, String::new()));
    let made = lsn(&system.ok(["mkdir", "-p", "/demo/a"]));
    let expected = format!("{made}.0 create [\"/demo\"]\n{made}.1 create [\"/demo/a\"]\n");
    assert_eq!(consume(), (0, expected));

    let before = stored();
    system.ok(["mkdir", "/other"]);
    assert_eq!(consume(), (0, String::new()));
    assert_ne!(stored(), before, "it advances without events");

    let foreign = format!("{made}.1.1\n");
    system.write("cursor", &foreign);
    assert_eq!(consume(), (2, String::new()));
    assert_eq!(stored(), foreign);
}

#[test]
fn the_log_time_tells_new_events_from_those_that_a_cluster_has_lost() {
    let system = System::up();
    let history = || {
        system.exchange_disks();
        let from = system.json("stat /")["lsn"].clone();
        system.steps(&format!(
            "mkdir {}",
            Vec::from_iter((0..50).map(|it| format!("/{it}"))).join(" ")
        ));
        let events = system.ok(["feed", "tail", &format!("/@{from}"), "-o", "jsonl"]);
        Vec::from_iter(
            events
                .lines()
                .map(|line| serde_json::from_str::<Value>(line).expect("JSON")),
        )
    };
    let (lost, new) = (history(), history());
    let repeats = |field: &str| {
        new.iter()
            .any(|it| lost.iter().any(|old| old[field] == it[field]))
    };
    assert!(repeats("id") && !repeats("log_time_us"));
}
