//! Tests that a stream goes on where a version with an object lock can keep its key and its id (FS-F24).
use super::{
    Change, ROUNDS, Site, create, drain_objects, interrupt, quiet_with, seeds, v1, versioned_sites,
};
use dfs_fs::{Refusal, Stream};
use std::collections::BTreeSet;
use std::time::Duration;

impl Site {
    async fn lock_new_objects(&self) {
        let rule = v1::LockRule {
            mode: v1::RetentionMode::Compliance.into(),
            days: 1,
            years: 0,
        };
        let set = Box::pin(self.fs.set_lock_rule(&self.at("."), rule)).await;
        set.unwrap();
    }

    /// Turns object lock on, without locking new objects.
    async fn allow_locks(&self) {
        let (top, rule) = (self.at("."), v1::LockRule::default());
        Box::pin(self.fs.set_lock_rule(&top, rule)).await.unwrap();
    }

    async fn lock(&self, key: &str, version: Option<u64>, change: v1::lock_object::Change) {
        let lock = Change::Lock(v1::LockObject {
            version,
            change: Some(change),
            bypasses_governance: false,
        });
        let at = self.key(key);
        let changed = self.fs.change_object(&at, lock, None, None);
        Box::pin(changed).await.unwrap();
    }

    /// Puts the current version under a legal hold.
    async fn hold(&self, key: &str) {
        let hold = v1::lock_object::Change::LegalHold(true);
        self.lock(key, None, hold).await;
    }

    /// Gives the current version a retention, and waits until that has passed.
    async fn retain_and_outwait(&self, key: &str) {
        let retention = v1::lock_object::Change::Retention(v1::ObjectLock {
            mode: v1::RetentionMode::Compliance.into(),
            until_us: self.fs.env().wall_us() + 1_000_000,
            has_legal_hold: false,
        });
        self.lock(key, None, retention).await;
        self.fs.env().sleep(Duration::from_secs(3)).await;
    }

    /// Returns the locked versions, in the order of their ids.
    async fn locked(&self) -> Vec<(String, v1::ObjectInfo)> {
        let mut versions = self.versions().await;
        versions.retain(|(_, info)| info.lock.is_some());
        versions.sort_by_key(|(_, info)| info.version);
        versions
    }

    /// Deletes nothing but markers, so no change needs to stop the stream. Returns the key and the ETag of each put.
    async fn add_versions_at_random(&self, keys: [&str; 4]) -> Vec<(String, String)> {
        let mut puts = Vec::new();
        for _ in 0..10 {
            let key = keys[self.below(4) as usize];
            let mut listed = self.listed().await.into_iter().filter(|it| it.key == key);
            let marker = listed.find_map(|it| it.info.filter(|it| it.is_delete_marker));
            match (self.below(4), marker) {
                (0, _) => _ = self.s3(&format!("DELETE {key}")).await,
                (1 | 2, Some(it)) => _ = self.s3(&format!("DELETE {key} {}", it.version)).await,
                _ => {
                    let etag = self.below(1 << 30).to_string();
                    self.s3_all(&format!("PUT {key} {etag}")).await;
                    puts.push((key.to_owned(), etag));
                }
            }
        }
        puts
    }
}

/// Returns the refusal with which a lock stops the stream.
async fn stop_at_lock(stream: &mut Stream) -> Refusal {
    let refusal = Box::pin(stream.advance(100)).await.unwrap_err();
    let cause = refusal.state_cause();
    assert_eq!(cause, v1::StateCause::ObjectLocked, "{refusal}");
    refusal
}

/// Sends all changes. Both ends must then be equal, and each must still have its locked versions.
async fn drain_locked(stream: &mut Stream, sites: &[Site; 2]) -> String {
    let before = [sites[0].locked().await, sites[1].locked().await];
    let versions = drain_objects(stream, sites).await;
    assert_eq!([sites[0].locked().await, sites[1].locked().await], before);
    versions
}

/// Steps in the bucket with object lock (`L`) and in the other one (`O`), and the result without the numbers of conflicts.
const CASES: [(&[&str], &str); 5] = [
    (&["L PUT a 1", "O PUT a/b 2"], "a=1: a.conflict-/b=2:"),
    (&["L PUT a/b 1", "O PUT a 2"], "a.conflict-=2: a/b=1:"),
    // The copy of the locked version returns to its key.
    (
        &[
            "L PUT a 1, DELETE a",
            "send",
            "O DELETE a first",
            "L mkdir a",
        ],
        "a=1: a.conflict-/=d41:",
    ),
    // The first move of the version is left out, because the other bucket has removed `.s3`.
    (
        &[
            "L PUT a 1, DELETE A",
            "send",
            "L DELETE A first",
            "O PUT a/b 2, DELETE a",
        ],
        "a=d41: a=1: a/b=2:",
    ),
    (
        &[
            "L PUT a 1, DELETE A",
            "send",
            "L DELETE A first",
            "O PUT a/b 2, DELETE a/b, DELETE a",
        ],
        "a=d41: a=1: a/b=d41: a/b=2:",
    ),
];

fn without_numbers(versions: &str) -> String {
    match versions.split_once(".conflict-") {
        Some((before, after)) => {
            let after = after.trim_start_matches(|it: char| it.is_ascii_digit());
            format!("{before}.conflict-{after}")
        }
        None => versions.to_owned(),
    }
}

#[test]
fn a_locked_version_keeps_its_key_in_a_conflict() {
    quiet_with(1, |processes, clients| async move {
        processes.until_newest_format().await;
        for (number, (steps, expected)) in CASES.into_iter().enumerate() {
            for locked in [0, 1] {
                println!("{steps:?}, with the lock at end {locked}");
                let sites = versioned_sites(&clients, &format!("held-{number}-{locked}")).await;
                sites[locked].lock_new_objects().await;
                let mut stream = create(&sites, true).await;
                for step in steps {
                    match step.split_once(' ') {
                        Some(("L", commands)) => sites[locked].s3_all(commands).await,
                        Some((_, commands)) => sites[1 - locked].s3_all(commands).await,
                        None => drop(drain_locked(&mut stream, &sites).await),
                    }
                    processes.sleep(Duration::from_millis(5)).await;
                }
                let versions = drain_locked(&mut stream, &sites).await;
                assert_eq!(without_numbers(&versions), expected);
                assert_eq!(sites[locked].locked().await.len(), 1);
            }
        }
    });
}

#[test]
fn a_locked_version_keeps_an_id_that_both_clusters_have_given() {
    quiet_with(1, |processes, clients| async move {
        processes.until_newest_format().await;
        for locked in [0, 1] {
            let sites = versioned_sites(&clients, &format!("same-id-{locked}")).await;
            let (own, other) = (&sites[locked], &sites[1 - locked]);
            own.lock_new_objects().await;
            other.s3_all("mkdir .s3/versions").await;
            let mut stream = create(&sites, true).await;
            drain_locked(&mut stream, &sites).await;
            own.s3_all("PUT k 1, DELETE k").await;
            processes.sleep(Duration::from_millis(5)).await;
            // Both ends are in the same cluster, so only a move can give two versions the same id.
            let order = !own.locked().await[0].1.version;
            let same_id = format!("PUT k 2, mv k .s3/versions/k!{order:016x}");
            other.s3_all(&same_id).await;
            assert_eq!(drain_locked(&mut stream, &sites).await, "k=d41: k=1: k=2:");
        }
    });
}

/// The copy of an earlier version returns to `a`, while its own bucket locks `a/b`.
async fn make_rivals(stream: &mut Stream, sites: &[Site; 2], locked: usize) {
    let (own, other) = (&sites[locked], &sites[1 - locked]);
    own.s3_all("DELETE a").await;
    drain_locked(stream, sites).await;
    other.s3_all("DELETE a first").await;
    own.fs.env().sleep(Duration::from_millis(5)).await;
    own.s3_all("PUT a/b 2").await;
    own.hold("a/b").await;
}

#[test]
fn two_locked_rivals_keep_their_keys_until_one_lock_ends() {
    quiet_with(1, |processes, clients| async move {
        processes.until_newest_format().await;
        for locked in [0, 1] {
            let sites = versioned_sites(&clients, &format!("rivals-{locked}")).await;
            let own = &sites[locked];
            own.allow_locks().await;
            let mut stream = create(&sites, true).await;
            own.s3_all("PUT a 1").await;
            own.hold("a").await;
            let version = own.locked().await[0].1.version;
            Box::pin(make_rivals(&mut stream, &sites, locked)).await;

            let refusal = stop_at_lock(&mut stream).await;
            for site in &sites {
                let names = Vec::from_iter(site.tree().await.into_keys());
                assert!(!names.concat().contains(".conflict-"), "{names:?}");
            }
            let id = dfs_wire::objects::version_text(version);
            assert!(refusal.get().why.ends_with(&id), "{refusal}");
            assert!(refusal.get().what.contains(&own.top), "{refusal}");

            let release = v1::lock_object::Change::LegalHold(false);
            own.lock("a", Some(version), release).await;
            Box::pin(stream.reopen()).await.unwrap();
            let versions = drain_objects(&mut stream, &sites).await;
            assert_eq!(without_numbers(&versions), "a.conflict-=1: a/b=2:");
        }
    });
}

#[test]
fn a_version_whose_retention_has_passed_gives_way_to_a_locked_one() {
    quiet_with(1, |processes, clients| async move {
        processes.until_newest_format().await;
        let sites = versioned_sites(&clients, "passed").await;
        let (mut stream, source) = (create(&sites, true).await, &sites[0]);
        source.allow_locks().await;
        source.s3_all("PUT a 1").await;
        source.retain_and_outwait("a").await;
        Box::pin(make_rivals(&mut stream, &sites, 0)).await;
        let versions = drain_objects(&mut stream, &sites).await;
        assert_eq!(without_numbers(&versions), "a.conflict-=1: a/b=2:");
    });
}

#[test]
fn a_one_way_stream_removes_a_directory_that_a_version_has_left() {
    quiet_with(1, |processes, clients| async move {
        processes.until_newest_format().await;
        for is_in_force in [true, false] {
            let sites = versioned_sites(&clients, &format!("left-{is_in_force}")).await;
            let (mut stream, [source, target]) = (create(&sites, false).await, &sites);
            source.allow_locks().await;
            target.allow_locks().await;
            source.s3_all("mkdir d, PUT d/a 1, DELETE A").await;
            drain_locked(&mut stream, &sites).await;
            match is_in_force {
                true => source.hold("d/a").await,
                false => target.retain_and_outwait("d/a").await,
            }
            // The first move of the version is left out, because the target has removed `.s3`.
            target.s3_all("DELETE A first").await;
            let moves = "DELETE d/a, rm d, DELETE A first, DELETE d/a first, DELETE d/a";
            source.s3_all(moves).await;
            let versions = drain_objects(&mut stream, &sites).await;
            assert_eq!(versions, "d/a=d41: d/a=1:");
        }
    });
}

#[test]
fn a_one_way_stream_moves_a_locked_copy_to_its_last_place_at_once() {
    quiet_with(1, |processes, clients| async move {
        processes.until_newest_format().await;
        let sites = versioned_sites(&clients, "ahead").await;
        let (mut stream, [source, target]) = (create(&sites, false).await, &sites);
        target.allow_locks().await;
        source.s3_all("PUT a 1, DELETE A").await;
        drain_locked(&mut stream, &sites).await;
        target.hold("a").await;
        target.s3_all("DELETE A first").await;
        source.s3_all("PUT a/b 2, DELETE a, DELETE A first").await;
        let versions = drain_locked(&mut stream, &sites).await;
        assert_eq!(versions, "a=d41: a=1: a/b=2:");
        assert_eq!(target.locked().await.len(), 1);
    });
}

#[test]
fn the_source_of_a_one_way_stream_does_not_give_way_to_a_lock() {
    quiet_with(1, |processes, clients| async move {
        processes.until_newest_format().await;
        let sites = versioned_sites(&clients, "guard").await;
        let (mut stream, [source, target]) = (create(&sites, false).await, &sites);
        target.lock_new_objects().await;
        target.s3_all("PUT a 1").await;
        source.s3_all("PUT a/b 2").await;
        let before = [source.tree().await, target.tree().await];
        stop_at_lock(&mut stream).await;
        assert_eq!([source.tree().await, target.tree().await], before);
    });
}

#[test]
fn random_versions_of_locked_buckets_converge() {
    // Two locked rivals for the name `d` would stop the stream.
    let kinds = [
        (2, ["a", "d/a", "d/e/a", "d//a"]),
        (1, ["d", "d/e", "d/e/a", "d//a"]),
    ];
    for (seed, (locked, keys)) in seeds().map(|seed| (seed, kinds[seed as usize % 2])) {
        println!("seed {seed}, buckets with locks: {locked}");
        quiet_with(seed, move |processes, clients| async move {
            processes.until_newest_format().await;
            let sites = versioned_sites(&clients, "random").await;
            for site in &sites[..locked] {
                site.lock_new_objects().await;
            }
            let (mut stream, [source, target]) = (create(&sites, true).await, &sites);
            let mut puts = [BTreeSet::new(), BTreeSet::new()];
            for _ in 0..ROUNDS {
                let has_outage = source.below(2) == 0;
                let sending = async {
                    if !has_outage {
                        Box::pin(interrupt(&mut stream, source)).await;
                    }
                };
                let (of_source, of_target, ()) = futures::join!(
                    Box::pin(source.add_versions_at_random(keys)),
                    Box::pin(target.add_versions_at_random(keys)),
                    sending,
                );
                puts[0].extend(of_source);
                puts[1].extend(of_target);
                drain_locked(&mut stream, &sites).await;
            }
            // This also covers the changes that were sent before a drain.
            for (site, puts) in sites.iter().zip(puts).take(locked) {
                let versions = site.locked().await.into_iter();
                let kept = BTreeSet::from_iter(versions.map(|(key, info)| (key, info.etag)));
                assert!(!kept.is_empty());
                assert_eq!(kept, puts);
            }
        });
    }
}

/// FS-F16, FS-F17
#[test]
fn a_put_above_a_quota_leaves_the_locked_version_current_and_sends_its_bytes_once() {
    quiet_with(1, |processes, clients| async move {
        processes.until_newest_format().await;
        let sites = versioned_sites(&clients, "refused").await;
        let (mut stream, [source, target]) = (create(&sites, false).await, &sites);
        source.s3_all("PUT k 1, PUT k 2").await;
        drain_objects(&mut stream, &sites).await;
        target.allow_locks().await;
        target.hold("k").await;
        target.limit(1000).await;
        let before = target.versions().await;

        let (at, bytes) = (source.key("k"), dfs_fs::source_of(vec![b'x'; 100_000]));
        let content = Box::pin(source.fs.store_object(&at, bytes, None)).await;
        let put = Change::Put(v1::PutObject {
            etag: "3".into(),
            details: "large".into(),
            ..v1::PutObject::default()
        });
        let putting = source.fs.change_object(&at, put, None, content.ok());
        Box::pin(putting).await.unwrap();
        let mut stored = BTreeSet::new();
        let refused_id = dfs_wire::objects::version_text(source.versions().await[0].1.version);
        // The last put makes the refused version an earlier one.
        for then in ["", "PUT k 4", ""] {
            let refusal = Box::pin(stream.advance(10)).await.unwrap_err();
            assert_eq!(refusal.state_cause(), v1::StateCause::QuotaExceeded);
            let advice = &refusal.get().advice;
            let names_key = advice.contains("the key \"k\" in") || advice.contains("/k in the");
            assert!(names_key && advice.contains(&refused_id), "{advice}");
            assert_eq!(target.versions().await, before);
            stored.insert(target.stored_extents().await);
            source.s3_all(then).await;
            stream = crate::streams::open(&sites).await;
        }
        assert_eq!(stored.len(), 1, "{stored:?}");
        target.limit(1 << 20).await;
        assert_eq!(
            drain_objects(&mut stream, &sites).await,
            "k=4: k=3: k=2: k=1:"
        );
    });
}

#[test]
fn a_version_that_its_prefix_has_refused_arrives_as_an_earlier_one() {
    quiet_with(1, |processes, clients| async move {
        processes.until_newest_format().await;
        let sites = versioned_sites(&clients, "prefix").await;
        let (mut stream, [source, target]) = (create(&sites, true).await, &sites);
        source.s3_all("PUT p/k 1").await;
        drain_objects(&mut stream, &sites).await;
        let limits = v1::QuotaChange {
            entries_max: None,
            bytes_max: Some(3),
        };
        let limited = Box::pin(target.fs.set_quota(&target.at("p"), limits)).await;
        limited.unwrap();
        source.s3_all("PUT p/k 2222, PUT p/k 3").await;
        let versions = drain_objects(&mut stream, &sites).await;
        assert_eq!(versions, "p/=d41: p/k=3: p/k=222: p/k=1:");
    });
}
