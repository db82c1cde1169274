//! Tests named consumers of the change feed, through commands and through the library.
use crate::nodes::{Serving, first};
use crate::system::{System, lsn, until};
use dfs_env::Env;
use dfs_fs::{Address, Beginning, Code, Consumer, Fs, FsConfig};
use serde_json::Value;
use std::io::{BufRead, BufReader};
use std::process::Stdio;

pub(crate) fn rows(lines: &str) -> Vec<Value> {
    let parse = |line: &str| serde_json::from_str::<Value>(line).expect("JSON");
    lines.lines().map(parse).collect()
}

/// Returns each event as its action and its last path.
pub(crate) fn short(rows: &[Value]) -> Vec<String> {
    let one = |row: &Value| {
        let path = row["path_after"].as_str().or(row["path_before"].as_str());
        let action = row["action"].as_str().expect("an action");
        format!("{action} {}", path.expect("a path"))
    };
    rows.iter().map(one).collect()
}

/// Returns the events that the consumer `c` has not acknowledged.
pub(crate) fn waiting(system: &System) -> Vec<Value> {
    rows(&system.ok("feed tail --consumer c -o jsonl".split(' ')))
}

fn acknowledge(system: &System, row: &Value) {
    let cursor = row["cursor"].as_str().expect("a cursor");
    system.ok(["feed", "consumer", "ack", "c", cursor]);
}

#[test]
fn a_snapshot_continues_after_any_entry_and_leads_into_the_feed() {
    let system = System::up();
    system.write("f", "x".repeat(100_000));
    system.ok(["mkdir", "-p", "/d/a/b", "/d/z", "/out/in"]);
    system.ok(["put", "f", "/d/a.txt"]);
    system.ok("feed consumer create /d c --from-snapshot".split(' '));
    system.ok(["rm", "/d/a.txt"]);
    let moved = lsn(&system.ok(["mv", "/out", "/d/new"]));
    system.ok(["rm", "-r", "/d/new"]);
    system.ok(["gc", "run", "--keep", "0s", "-y"]);

    let all = waiting(&system);
    let expected = [
        "existing /d",
        "existing /d/a",
        "existing /d/a/b",
        "existing /d/a.txt",
        "existing /d/z",
        "remove /d/a.txt",
        "rename /d/new",
        "remove /d/new",
    ];
    assert_eq!(short(&all), expected);
    let listed = format!("/d/a.txt@{}", all[3]["record_lsn"]);
    assert_eq!(system.ok(["cat", listed.as_str()]).len(), 100_000);
    let ids = |rows: &[Value]| rows.iter().map(|it| it["id"].clone()).collect::<Vec<_>>();
    for (n, row) in all[..6].iter().enumerate() {
        acknowledge(&system, row);
        assert_eq!(ids(&waiting(&system)), ids(&all[n + 1..]));
    }
    // An earlier cursor does not move it back.
    acknowledge(&system, &all[1]);
    let entered = format!("/d/new@{moved}");
    assert_eq!(system.ok(["ls", entered.as_str()]), "in/\n");
    let printed = system.ok("feed tail --consumer c --ack -o jsonl".split(' '));
    assert_eq!(short(&rows(&printed)), expected[6..]);
    assert!(waiting(&system).is_empty());
}

#[test]
fn a_dropped_consumer_is_refused_until_the_advice_is_followed() {
    let system = System::up();
    system.write("f", "x".repeat(100_000));
    system.ok(["put", "f", "/f"]);
    system.ok("feed consumer create / c --budget 1".split(' '));
    system.write("f", "y".repeat(100_001));
    system.ok(["put", "f", "/f"]);
    system.ok(["gc", "run", "--keep", "0s", "-y"]);
    until("dropped", || {
        let listed = rows(&system.ok("feed consumer list -o jsonl".split(' ')));
        (listed[0]["state"] == "dropped").then_some(())
    });
    let said = system.refused(12, "feed tail --consumer c".split(' '));
    assert!(said.contains("has not kept the changes from LSN"), "{said}");
    system.ok("pin set consumer/c --budget 1GiB".split(' '));
    let advice = said.lines().find_map(|line| line.split_once("dfsctl "));
    system.ok(advice.expect("a command").1.split(' '));
    assert_eq!(short(&waiting(&system)), ["existing /f"]);
}

/// Reads and acknowledges up to an LSN. Returns the number of events.
async fn read_past(consumer: &mut Consumer, lsn: u64) -> usize {
    let mut count = 0;
    while consumer.position().next.expect("a cursor").lsn <= lsn {
        let page = Box::pin(consumer.next_page()).await.expect("a page");
        count += page.expect("it has no end").len();
        Box::pin(consumer.acknowledge()).await.expect("stored");
    }
    count
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_consumer_passes_other_changes_then_rests_and_notices_a_second_process() {
    let system = System::up();
    let (sequencers, config) = (vec![first(&system)], FsConfig::default());
    let dialed = Fs::dial(Env::real(), sequencers, Default::default(), config);
    let fs = Box::pin(dialed).await.expect("connected");
    let (id, top) = (Consumer::id("c"), Address::new("/quiet").expect("a path"));
    let made = fs.create_consumer("c", &top, Beginning::default(), Default::default());
    Box::pin(made).await.expect("made");
    let mut consumer = Box::pin(fs.open_consumer("c")).await.expect("opened");

    let other = lsn(&system.ok(["mkdir", "/other"]));
    assert_eq!(read_past(&mut consumer, other).await, 0);
    let passed = fs.pin(&id).await.expect("read").value.pin.expect("a pin");
    assert!(passed.lsn >= other);
    assert_eq!(read_past(&mut consumer, passed.version).await, 0);
    let later = fs.pin(&id).await.expect("read").value.pin.expect("a pin");
    assert_eq!(
        later.version, passed.version,
        "its own record needs no further one"
    );

    let mut second = Box::pin(fs.open_consumer("c")).await.expect("opened");
    let made = lsn(&system.ok(["mkdir", "/quiet"]));
    let refused = Box::pin(consumer.next_page()).await.expect_err("replaced");
    assert_eq!(refused.code(), Code::Conflict);
    assert_eq!(read_past(&mut second, made).await, 1);
    fs.close().await.expect("closed");
}

#[test]
fn a_reader_ends_when_its_consumer_begins_again() {
    let system = System::up();
    system.steps("feed consumer create / c; mkdir /d");
    let mut tail = system.command("feed tail --consumer c -f -o jsonl".split(' '));
    let tail = tail.stdout(Stdio::piped()).stderr(Stdio::null()).spawn();
    let mut tail = Serving(tail.expect("it runs"));
    let mut lines = BufReader::new(tail.0.stdout.take().expect("a pipe")).lines();
    acknowledge(
        &system,
        &rows(&lines.next().expect("a line").expect("text"))[0],
    );
    system.steps("mkdir /e");
    assert!(lines.next().is_some());
    system.steps("feed consumer seek c --from-snapshot; mkdir /f");
    assert!(lines.next().is_none());
    assert_eq!(tail.0.wait().expect("it ends").code(), Some(4));
}
