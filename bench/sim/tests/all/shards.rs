//! Several shards are one tree for clients, also while shards are split, merged and lose their primaries (FOLD-L1 to L9).
#![allow(clippy::unwrap_used, reason = "a test fails by it")]

use dfs_fs::{
    Address, AppendOptions, Code, Committed, Consistency, Fs, ObjectAddress, Refusal, UndoFilter,
    UndoTarget, When, WriteOptions, source_of,
};
use dfs_sim::{FIRST_SEED_WITH_SHARDS, Options, Processes, quiet_with, run};
use dfs_wire::objects::{ENABLED, VERSIONING};
use dfs_wire::v1;
use dfs_wire::v1::change_shards::Change;
use std::cell::Cell;
use std::time::Duration;

/// This seed gives three materializers.
const SEED: u64 = 28;
const LOOK_EVERY: Duration = Duration::from_millis(200);
/// Two minutes of simulated time.
const LOOKS: u32 = 600;

fn at(path: &str) -> Address {
    Address::new(path).unwrap()
}

async fn put(fs: &Fs, path: &str, bytes: usize) -> Result<Committed, Refusal> {
    let (path, source) = (at(path), source_of(vec![7; bytes]));
    Box::pin(fs.write(&path, source, WriteOptions::default())).await
}

async fn names(fs: &Fs, path: &str) -> Vec<String> {
    let page = fs.list(&at(path), When::Head, b"", 0).await.unwrap().value;
    let names = page.entries.iter().map(|it| it.name.to_vec());
    names.map(|name| String::from_utf8(name).unwrap()).collect()
}

/// Waits until there are this many shards, each with a primary of its own that may write.
pub(crate) async fn until_served(fs: &Fs, shards: usize) {
    for _ in 0..LOOKS {
        let list = fs.shards().await.unwrap().value;
        let map = list.map.unwrap();
        let counts = [
            map.shards.len(),
            list.primaries.len(),
            map.unlocked().ids().len() + 1,
        ];
        if counts == [shards; 3] {
            return;
        }
        fs.env().sleep(LOOK_EVERY).await;
    }
    panic!(
        "not {shards} shards: {:?}",
        fs.shards().await.unwrap().value
    );
}

/// Makes three shards, which divide the directory `/d` at `h` and `p`.
pub(crate) async fn divide(processes: &Processes, fs: &Fs) {
    processes.until_newest_format().await;
    for path in ["d/h", "d/p"] {
        fs.change_shards(Change::SplitAt(path.into()))
            .await
            .unwrap();
    }
    until_served(fs, 3).await;
    // Its parent is missing, and belongs to all shards.
    fs.mkdir(&at("d/q"), None, true).await.unwrap();
}

/// These seeds have two and three materializers, and all their operations are compared with the model.
#[test]
fn seeds_with_shards_are_good() {
    for seed in [0, 1, 2, 12, 28, 29, 30, 40, 198] {
        if let Err(failure) = run(FIRST_SEED_WITH_SHARDS + seed, &Options::default()) {
            panic!("{failure}");
        }
    }
}

#[test]
fn a_file_that_moves_between_shards_is_always_listed_once() {
    quiet_with(SEED, |processes, [mover, reader, writer]| async move {
        divide(&processes, &mover).await;
        put(&mover, "d/a-moving", 1).await.unwrap();
        let is_over = Cell::new(false);
        let moves = async {
            let places = ["d/a-moving", "d/i-moving", "d/r-moving"].map(at);
            for step in 0..30 {
                match step {
                    10 => _ = mover.change_shards(Change::Merge(2)).await.unwrap(),
                    20 => processes.crash_primary().await,
                    _ => {}
                }
                let (from, to) = (&places[step % 3], &places[(step + 1) % 3]);
                mover.rename(from, to, true).await.unwrap();
            }
            is_over.set(true);
        };
        let reads = async {
            while !is_over.get() {
                let names = names(&reader, "d").await;
                let found = names.iter().filter(|name| name.ends_with("moving"));
                assert_eq!(found.count(), 1, "{names:?}");
            }
        };
        let writes = async {
            let (log, mut appended) = (at("d/q/log"), 0);
            put(&writer, "d/q/log", 0).await.unwrap();
            while !is_over.get() {
                let append = writer.append(&log, source_of(vec![1]), AppendOptions::default());
                Box::pin(append).await.unwrap();
                appended += 1;
            }
            assert_eq!(writer.stat(&log, When::Head).await.unwrap().size, appended);
        };
        futures::future::join3(Box::pin(moves), Box::pin(reads), Box::pin(writes)).await;
    });
}

#[test]
fn each_shard_plans_its_own_changes() {
    quiet_with(SEED, |processes, [fs, ..]| async move {
        divide(&processes, &fs).await;
        until_served(&fs, 3).await;
        for (place, path) in (0..).zip(["d/a", "d/i", "d/r"]) {
            // The ids of a primary have the place of its shard as their remainder.
            assert_eq!(put(&fs, path, 20_000).await.unwrap().inode % 3, place);
        }
        let below = fs.stat(&at("d/q"), When::Head).await.unwrap().inode;
        let by_inode = Address::below(0, below, "x").unwrap();
        assert_eq!(fs.mkdir(&by_inode, None, false).await.unwrap().inode % 3, 2);
    });
}

#[test]
fn links_quotas_removals_and_undo_work_across_shards() {
    quiet_with(SEED, |processes, [one, other, _]| async move {
        divide(&processes, &one).await;
        put(&one, "d/i", 3).await.unwrap();
        one.link(&at("d/i"), &at("d/r")).await.unwrap();
        let (first, second) = (at("d/i"), at("d/r"));
        let append = |fs: &Fs, path: &Address| {
            let (fs, path) = (fs.clone(), path.clone());
            Box::pin(async move {
                for _ in 0..5 {
                    let source = source_of(vec![1]);
                    fs.append(&path, source, AppendOptions::default())
                        .await
                        .unwrap();
                }
            })
        };
        futures::future::join(append(&one, &first), append(&other, &second)).await;
        assert_eq!(one.stat(&first, When::Head).await.unwrap().size, 13);

        let quota = v1::QuotaChange {
            bytes_max: None,
            entries_max: Some(4),
        };
        one.set_quota(&at("d"), quota).await.unwrap();
        let both = futures::future::join(put(&one, "d/j", 1), put(&other, "d/s", 1)).await;
        let mut codes = [both.0, both.1].map(|made| made.err().map(|it| it.code()));
        codes.sort_by_key(Option::is_some);
        assert_eq!(codes, [None, Some(Code::NoSpace)]);

        let (before, operation) = (names(&one, "d").await, one.new_operation());
        let noted = one.with_operation(Some(&operation));
        noted.remove(&at("d"), true).await.unwrap();
        let late = put(&other, "d/q/late", 1).await;
        assert_eq!(late.unwrap_err().code(), Code::NotFound);
        let target = UndoTarget::Operation(operation.id());
        let mut undo = one.undo(&target, &UndoFilter::default());
        while Box::pin(undo.next_steps()).await.unwrap().is_some() {}
        assert_eq!(names(&other, "d").await, before);
    });
}

#[test]
fn a_busy_shard_is_split_and_merged_again_when_it_is_idle() {
    quiet_with(SEED, |processes, [fs, ..]| async move {
        processes.until_newest_format().await;
        fs.change_shards(Change::SplitPerS(10)).await.unwrap();
        for directory in ["x", "y"] {
            fs.mkdir(&at(directory), None, false).await.unwrap();
        }
        let mut shards = Vec::new();
        for number in 0..LOOKS {
            let path = format!("{}/{number}", ["x", "y"][number as usize % 2]);
            put(&fs, &path, 1).await.unwrap();
            shards = fs.shards().await.unwrap().value.map.unwrap().shards;
            if shards.len() > 1 {
                break;
            }
            processes.sleep(LOOK_EVERY / 8).await;
        }
        assert!(shards[1].is_automatic, "{shards:?}");
        until_served(&fs, 2).await;
        let path = shards[1].first_path.clone();
        let again = fs.change_shards(Change::SplitAt(path)).await.unwrap_err();
        assert!(again.get().advice.contains("shard merge"), "{again}");
        until_served(&fs, 1).await;
    });
}

#[test]
fn leased_reads_see_every_change_also_after_the_primary_has_crashed() {
    quiet_with(SEED, |processes, [writer, reader, _]| async move {
        divide(&processes, &writer).await;
        let reader = reader.with_consistency(Consistency::Leased);
        let leased = Change::AddLease("d/q".into());
        writer.change_shards(leased).await.unwrap();
        for made in 0..3 {
            until_leased(&writer, "d/q").await;
            if made == 1 {
                processes.crash_primary().await;
            }
            assert_eq!(names(&reader, "d/q").await.len(), made);
            put(&writer, &format!("d/q/{made}"), 1).await.unwrap();
            assert_eq!(names(&reader, "d/q").await.len(), made + 1);
        }
        until_leased(&writer, "d/q").await;
        assert_eq!(names(&reader, "d/q").await.len(), 3);
        writer.rename(&at("d"), &at("e"), true).await.unwrap();
        let gone = reader.stat(&at("d/q"), When::Head).await;
        assert_eq!(gone.err().map(|it| it.code()), Some(Code::NotFound));
    });
}

async fn until_leased(fs: &Fs, path: &str) {
    for _ in 0..LOOKS {
        let map = fs.shards().await.unwrap().value.map.unwrap();
        if map.is_leased(path.as_bytes()) {
            return;
        }
        fs.env().sleep(LOOK_EVERY).await;
    }
    panic!("{path} is not leased");
}

#[test]
fn a_retention_ends_in_time_on_a_shard_whose_primary_has_started_late() {
    quiet_with(SEED, |processes, [fs, ..]| async move {
        processes.sleep(Duration::from_secs(60)).await;
        let primary = processes.primary().await;
        for name in processes
            .materializers()
            .iter()
            .filter(|it| **it != primary)
        {
            processes.crash(name);
            processes.start(name);
        }
        processes.sleep(Duration::from_secs(10)).await;
        divide(&processes, &fs).await;
        let object = ObjectAddress {
            bucket: at("d/q"),
            key: "k".into(),
        };
        let versioning = v1::Xattr {
            name: VERSIONING.into(),
            value: ENABLED.into(),
        };
        fs.set_xattrs(&object.bucket, vec![versioning], Vec::new())
            .await
            .unwrap();
        fs.set_lock_rule(&object.bucket, v1::LockRule::default())
            .await
            .unwrap();
        let lock = Some(v1::ObjectLock {
            mode: v1::RetentionMode::Compliance.into(),
            until_us: fs.resolve(When::Head).await.unwrap().now_us + 5_000_000,
            has_legal_hold: false,
        });
        let put = v1::change_object::Change::Put(v1::PutObject {
            lock,
            etag: "e".into(),
            ..Default::default()
        });
        Box::pin(fs.change_object(&object, put, None, Some(v1::Content::default())))
            .await
            .unwrap();
        let refused = fs.remove(&at("d/q/k"), false).await.unwrap_err();
        assert_eq!(refused.state_cause(), v1::StateCause::ObjectLocked);
        processes.sleep(Duration::from_secs(15)).await;
        until_served(&fs, 3).await;
        fs.remove(&at("d/q/k"), false).await.unwrap();
    });
}

/// Each primary reads the frames of the other shards from one unit (LOG-R3).
#[test]
fn one_slow_unit_does_not_slow_the_shards_down() {
    const SLOWER: Duration = Duration::from_millis(100);
    quiet_with(SEED, |processes, [fs, ..]| async move {
        divide(&processes, &fs).await;
        let mut unit = 0;
        while processes.slow_unit(unit, SLOWER) {
            let mut times = Vec::new();
            for round in 0..15 {
                for shard in ["a", "i", "r"] {
                    let begun = fs.env().now();
                    put(&fs, &format!("d/{shard}-{unit}-{round}"), 1)
                        .await
                        .unwrap();
                    times.push(fs.env().now() - begun);
                }
            }
            let slow = times[30..].iter().filter(|it| **it > SLOWER).count();
            assert!(slow <= 1, "unit {unit}: {times:?}");
            unit += 1;
        }
        assert!(unit >= 3);
    });
}
