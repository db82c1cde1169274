//! Tests that a stream goes on where a version with an object lock can keep its key and its id (FS-F24).
use super::{
    ROUNDS, Site, create, drain_objects, interrupt, quiet_with, seeds, v1, versioned_sites,
};
use dfs_fs::Stream;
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

    /// Returns the locked versions, in the order of their ids.
    async fn locked(&self) -> Vec<(String, v1::ObjectInfo)> {
        let mut versions = self.versions().await;
        versions.retain(|(_, info)| info.lock.is_some());
        versions.sort_by_key(|(_, info)| info.version);
        versions
    }

    /// Deletes nothing but markers, so no change needs to stop the stream.
    async fn add_versions_at_random(&self, keys: [&str; 4]) {
        for _ in 0..10 {
            let key = keys[self.below(4) as usize];
            let mut listed = self.listed().await.into_iter().filter(|it| it.key == key);
            let marker = listed.find_map(|it| it.info.filter(|it| it.is_delete_marker));
            let command = match (self.below(4), marker) {
                (0, _) => format!("DELETE {key}"),
                (1 | 2, Some(marker)) => format!("DELETE {key} {}", marker.version),
                _ => format!("PUT {key} {}", self.below(1 << 30)),
            };
            let is_done = self.s3(&command).await;
            assert!(is_done || !command.starts_with("PUT"), "{command}");
        }
    }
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

#[test]
fn random_versions_of_locked_buckets_converge() {
    // Two locked rivals for the name `d` would stop the stream.
    let kinds = [
        (2, ["a", "d/a", "d/e/a", "d//a"]),
        (1, ["d", "d/e", "d/e/a", "d//a"]),
    ];
    for (seed, (locked, keys)) in seeds().flat_map(|seed| kinds.map(|it| (seed, it))) {
        println!("seed {seed}, buckets with locks: {locked}");
        quiet_with(seed, move |processes, clients| async move {
            processes.until_newest_format().await;
            let sites = versioned_sites(&clients, "random").await;
            for site in &sites[..locked] {
                site.lock_new_objects().await;
            }
            let (mut stream, [source, target]) = (create(&sites, true).await, &sites);
            for _ in 0..ROUNDS {
                let has_outage = source.below(2) == 0;
                let sending = async {
                    if !has_outage {
                        Box::pin(interrupt(&mut stream, source)).await;
                    }
                };
                futures::join!(
                    Box::pin(source.add_versions_at_random(keys)),
                    Box::pin(target.add_versions_at_random(keys)),
                    sending,
                );
                drain_locked(&mut stream, &sites).await;
            }
        });
    }
}
