//! Pins and directories without history, with real extents: what they cost, what their policies do, and the advice.
use crate::nodes::first;
use crate::system::{System, lsn};
use dfs_env::Env;
use dfs_fs::v1::{self, NamedPinKind, PinId};
use dfs_fs::{Address, Fs, FsConfig, When};
use serde_json::Value;
use std::time::Duration;

const BYTES: usize = 100_000;

fn put(system: &System, byte: u8, to: &str) -> u64 {
    let local = system.write("local", vec![byte; BYTES]);
    lsn(&system.ok(["put", local.to_str().expect("text"), to]))
}

async fn until(what: &str, is: impl Fn() -> bool) {
    for _ in 0..300 {
        if is() {
            return;
        }
        Env::real().sleep(Duration::from_millis(200)).await;
    }
    panic!("never {what}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pin_beyond_its_budget_blocks_writers_until_the_advice_is_followed() {
    let system = System::up();
    let (sequencers, config) = (vec![first(&system)], FsConfig::default());
    let fs = Box::pin(Fs::dial(
        Env::real(),
        sequencers,
        Default::default(),
        config,
    ));
    let fs = fs.await.expect("connected");
    put(&system, b'a', "/f");
    let (id, root) = (
        PinId::new(NamedPinKind::Consumer, "indexer"),
        Address::default(),
    );
    let options = v1::PinOptions {
        budget_bytes: Some(BYTES as u64 / 2),
        policy: Some(v1::PinPolicy::Block as i32),
        ..v1::PinOptions::default()
    };
    let made = fs.create_pin(&id, &root, When::Head, options).await;
    let begun = made.expect("made").lsn;
    put(&system, b'b', "/f");
    let said = system.run(["gc", "run", "--keep", "0s", "-y"]).stderr;
    let warning = "so changes of files are refused\n  do: let it catch up first";
    assert!(said.contains(warning), "{said}");
    assert!(
        said.contains("set consumer/indexer --budget 1MiB"),
        "{said}"
    );
    assert_eq!(
        system.ok(["cat", &format!("/f@{begun}")]),
        "a".repeat(BYTES)
    );

    let state = || system.json_with_any_code("pin get consumer/indexer")["state"].clone();
    until("blocking", || state() == "blocking").await;
    let said = system.refused(10, ["mkdir", "/d"]);
    assert!(said.contains("consumer/indexer"), "{said}");
    let status = system.json_with_any_code("status");
    assert_eq!(status["history"]["named_pins"][0]["state"], "blocking");
    let act = status["problems"][0]["do"].as_str().expect("advice");
    let (_, advised) = act.split_once("dfsctl ").expect("a command");
    system.ok(advised.split(' '));
    system.ok(["mkdir", "/d"]);

    system.ok("pin set consumer/indexer --budget 50GiB --policy restart".split(' '));
    let lower = ["pin", "set", "consumer/indexer", "--budget", "1"];
    system.refused(2, lower);
    system.ok(lower.into_iter().chain(["-y"]));
    until("restarted", || state() == "restarted").await;
    let to = v1::MovePin {
        lsn: begun,
        ..v1::MovePin::default()
    };
    let refused = fs
        .advance_pin(&id, begun, to)
        .await
        .expect_err("it has lost changes");
    assert_eq!(refused.code(), dfs_fs::Code::Trimmed);
    system.ok(["pin", "delete", "consumer/indexer", "-y"]);
    assert_eq!(
        system.json_with_any_code("status")["history"]["named_pins"][0],
        Value::Null
    );
    fs.close().await.expect("closed");
}

#[test]
fn a_directory_without_history_keeps_only_what_a_snapshot_needs() {
    let system = System::up();
    system.ok(["mkdir", "/db"]);
    system.ok(["retention", "set", "/db", "--history", "off"]);
    let forgotten = put(&system, b'a', "/db/f");
    put(&system, b'b', "/db/f");
    system.ok(["snapshot", "create", "/db", "s"]);
    put(&system, b'c', "/db/f");

    let said = system.refused(12, ["cat", &format!("/db/f@{forgotten}")]);
    assert!(said.contains("history is off"), "{said}");
    assert_eq!(system.ok(["cat", "/db/f@snap/s"]), "b".repeat(BYTES));
    let cost = system.json("snapshot get s")["kept_bytes"].as_u64();
    assert!(cost >= Some(BYTES as u64), "{cost:?}");
    let retention = system.json_with_any_code("retention get");
    assert_eq!(retention["pinned_bytes"].as_u64(), cost);
    assert_eq!(retention["history_bytes"], 0);
    system.ok(["fsck", "/"]);
}

#[test]
fn a_schedule_of_snapshots_warns_before_it_takes_over_those_of_another_directory() {
    let system = System::up();
    system.steps("mkdir /a /b; snapshot schedule set /a daily --every 1day --keep 3");
    crate::system::until("was a snapshot made", || {
        system
            .steps("snapshot list")
            .contains("daily-1")
            .then_some(())
    });
    system.steps("snapshot schedule delete daily");
    for (path, warns) in [("/a", false), ("/b", true)] {
        let ended = system.run(
            format!("snapshot schedule set {path} daily --every 1day --keep 3 --dry-run")
                .split(' '),
        );
        assert_eq!(
            (ended.code, ended.stderr.contains("made of /a")),
            (0, warns)
        );
    }
}
