//! Tests that S3 shows the same keys, ETags, metadata and tags at both ends of a stream (FS-F20).
mod locks;

use super::{
    ROUNDS, Site, When, assert_once_and_in_order, create, drain, interrupt, open, quiet_with,
    seeds, sites,
};
use dfs_fs::v1::change_object::Change;
use dfs_fs::v1::object_request::Wanted;
use dfs_fs::{Fs, ObjectAddress, Stream, StreamEnd, source_of, v1};
use std::sync::atomic::{AtomicBool, Ordering};

impl Site {
    fn key(&self, key: &str) -> ObjectAddress {
        let (bucket, key) = (self.at("."), key.to_owned());
        ObjectAddress { bucket, key }
    }

    /// Runs `PUT KEY TEXT`, `TAG KEY TEXT`, `DELETE KEY`, `DELETE KEY VERSION`, or a command for files. The version
    /// `first` is the first one that the bucket lists.
    async fn s3(&self, command: &str) -> bool {
        let words: Vec<&str> = command.split(' ').collect();
        let (at, text) = (self.key(words[1]), (*words.last().unwrap()).to_owned());
        let mut content = None;
        let change = match words[0] {
            "PUT" => {
                let bytes = if at.key.ends_with('/') { "" } else { &text };
                let stored = self.fs.store_object(&at, source_of(bytes.to_owned()), None);
                content = Some(Box::pin(stored).await.unwrap());
                Change::Put(v1::PutObject {
                    details: format!("type {text}").into(),
                    etag: text,
                    ..v1::PutObject::default()
                })
            }
            "TAG" => Change::Tag(v1::TagObject {
                version: None,
                tags: text.into(),
            }),
            "DELETE" => Change::Delete(v1::DeleteObject {
                version: match text.as_str() {
                    "first" => {
                        (self.listed().await.first()).map(|it| it.info.clone().unwrap().version)
                    }
                    number => number.parse().ok(),
                },
                ..v1::DeleteObject::default()
            }),
            _ => return self.run(command).await.is_ok(),
        };
        let changed = self.fs.change_object(&at, change, None, content);
        Box::pin(changed).await.is_ok()
    }

    async fn s3_all(&self, commands: &str) {
        for command in commands.split(", ").filter(|it| !it.is_empty()) {
            assert!(self.s3(command).await, "{command}");
        }
    }

    async fn listed(&self) -> Vec<v1::Object> {
        let list = v1::ListObjects {
            set: v1::ObjectSet::Versions as i32,
            limit: 1000,
            ..v1::ListObjects::default()
        };
        let all = self.key("");
        let page = Box::pin(self.fs.objects(&all, When::Head, Wanted::List(list))).await;
        page.unwrap().value.objects
    }

    /// Returns all versions. The ETags of files that S3 has not written come from their inodes, and are left out. No
    /// caller uploads parts, so only these end with `-1`.
    async fn versions(&self) -> Vec<(String, v1::ObjectInfo)> {
        let mut versions = Vec::new();
        for listed in self.listed().await {
            let (at, number) = (self.key(&listed.key), listed.info.unwrap().version);
            let found = Box::pin(self.fs.object(&at, When::Head, Some(number), None)).await;
            let mut info = found.unwrap().value.objects.remove(0).info.unwrap();
            if info.etag.ends_with("-1") {
                info.etag.clear();
            }
            versions.push((listed.key, info));
        }
        versions
    }

    async fn enable_versioning(&self) {
        let (name, value) = ("dfs.bucket.versioning".into(), "Enabled".into());
        let (top, set) = (self.at("."), vec![v1::Xattr { name, value }]);
        let enabled = Box::pin(self.fs.set_xattrs(&top, set, Vec::new())).await;
        enabled.unwrap();
    }

    async fn owner_of(&self, path: &str) -> u32 {
        let found = Box::pin(self.fs.stat(&self.at(path), When::Head)).await;
        found.unwrap().uid
    }

    async fn change_objects_at_random(&self) {
        for _ in 0..10 {
            let key = ["a", "b", "d/a", "d/e/a", "d/"][self.below(5) as usize];
            let number = self.below(1 << 30);
            let command = match self.below(13) {
                0..=2 => format!("PUT {key} {number}"),
                3..=6 => format!("TAG {key} {number}"),
                7 | 8 => format!("DELETE {key}"),
                9 => format!("append {key} {number}"),
                10 => format!("chmod {key} {number}"),
                11 => "DELETE a first".to_owned(),
                _ => format!("mv {key} b"),
            };
            let is_done = self.s3(&command).await;
            assert!(is_done || !command.starts_with("PUT"), "{command}");
        }
    }
}

/// FOLD-O4: leaves out the implied markers, which have bit 62, and the numbers and places of entries that no put has written.
/// Locks stay in their cluster.
fn without_inodes(mut versions: Vec<(String, v1::ObjectInfo)>) -> Vec<(String, v1::ObjectInfo)> {
    versions.retain(|(_, info)| info.version >> 62 == 0);
    for (_, info) in &mut versions {
        info.lock = None;
        if info.details.is_empty() && !info.is_delete_marker {
            info.version = 0;
        }
    }
    versions.sort_by_key(|(key, info)| {
        let unnumbered = (info.version == 0).then(|| format!("{info:?}"));
        (key.clone(), unnumbered)
    });
    versions
}

/// Sends all changes, and returns the versions, which both ends must have. Each is shown as `KEY=ETAG:TAGS`.
async fn drain_objects(stream: &mut Stream, sites: &[Site; 2]) -> String {
    drain(stream, sites).await;
    let versions = sites[0].versions().await;
    assert_eq!(
        without_inodes(versions.clone()),
        without_inodes(sites[1].versions().await)
    );
    let shown = versions.iter().map(|(key, info)| {
        let etag = info.etag.get(..3).unwrap_or(&info.etag);
        format!("{key}={etag}:{}", String::from_utf8_lossy(&info.tags))
    });
    shown.collect::<Vec<_>>().join(" ")
}

/// Changes that are sent, changes of the source, later changes of the target, and the result. `d41` is the ETag of no bytes.
const CASES: [[&str; 4]; 20] = [
    ["", "PUT p/q/r 1, TAG p/q/r x", "", "p/q/r=1:x"],
    ["PUT p/q/r 1", "", "DELETE p/q/r", ""],
    ["", "PUT p/a 1", "PUT p/b 2", "p/a=1: p/b=2:"],
    ["PUT p/a 1", "DELETE p/a", "PUT p/b 2", "p/b=2:"],
    ["PUT p/a 1", "PUT p/b 2", "DELETE p/a", "p/b=2:"],
    ["PUT p/a 1", "PUT p/ 2", "", "p/=2: p/a=1:"],
    ["PUT p/ 1, PUT p/a 2", "", "DELETE p/", "p/a=2:"],
    ["PUT p/a 1", "mode p 755", "", "p/=d41: p/a=1:"],
    [
        "PUT p/ 1, PUT p/a 2",
        "DELETE p/",
        "mode p 700, DELETE p/a",
        "p/=d41:",
    ],
    [
        "PUT p/ 1, PUT p/a 2",
        "mode p 700",
        "DELETE p/",
        "p/=1: p/a=2:",
    ],
    [
        "PUT p/ 1, PUT p/a 2",
        "DELETE p/, mode p 700",
        "",
        "p/=d41: p/a=2:",
    ],
    ["", "PUT p/ 1", "PUT p/a 2", "p/=1: p/a=2:"],
    ["", "PUT p/a 1", "PUT p/ 2", "p/=2: p/a=1:"],
    ["", "mkdir p", "PUT p/a 1", "p/=d41: p/a=1:"],
    ["", "PUT p/a 1", "mkdir p", "p/=d41: p/a=1:"],
    ["PUT k 1", "TAG k x", "TAG k y", "k=1:y"],
    ["PUT k 1", "PUT k 2", "TAG k y", "k=2:"],
    ["PUT k 1", "TAG k x", "append k 2", "k=:"],
    ["PUT k 1", "", "ln k ^k, ln ^k l", "k=1: l=1:"],
    ["PUT k 1", "PUT k 2", "PUT k 3", "k=3:"],
];

/// The same for buckets with versioning (FS-F23).
const VERSION_CASES: [[&str; 4]; 8] = [
    [
        "PUT k 1, PUT k 2",
        "DELETE k first",
        "PUT k 3",
        "k=3: k=2: k=1:",
    ],
    [
        "PUT k 1, PUT k 2",
        "PUT k 3",
        "DELETE k first",
        "k=3: k=2: k=1:",
    ],
    [
        "PUT k 1, DELETE k",
        "DELETE k first",
        "PUT k 2",
        "k=2: k=1:",
    ],
    [
        "PUT k 1, DELETE k",
        "PUT k 2",
        "DELETE k first",
        "k=2: k=1:",
    ],
    ["PUT k 1", "PUT k 2", "PUT k 3", "k=3: k=2: k=1:"],
    ["", "PUT d/k 1", "PUT d/k 2", "d/k=2: d/k=1:"],
    ["", "PUT a//k 1", "PUT a//k 2", "a//k=2: a//k=1:"],
    // Both ends are in the same cluster, so only these moves can give two versions the same id.
    [
        "mkdir .s3/versions",
        "PUT k 1, mv k .s3/versions/k!fffffffffffffffd, PUT k 2",
        "PUT k 3, mv k .s3/versions/k!fffffffffffffffd, PUT k 4",
        "k=4: k=2: k=3: k=1:",
    ],
];

async fn check_case(sites: &[Site; 2], case: [&str; 4]) {
    println!("{case:?}");
    let [sent, of_source, of_target, expected] = case;
    sites[0].s3_all(sent).await;
    let mut stream = create(sites, true).await;
    drain_objects(&mut stream, sites).await;
    sites[0].s3_all(of_source).await;
    sites[1].s3_all(of_target).await;
    assert_eq!(drain_objects(&mut stream, sites).await, expected);
}

async fn versioned_sites(clients: &[Fs], name: &str) -> [Site; 2] {
    let sites = sites(clients, name).await;
    for site in &sites {
        site.enable_versioning().await;
    }
    sites
}

#[test]
fn both_ends_have_the_same_objects_after_a_conflict() {
    quiet_with(1, |processes, clients| async move {
        processes.until_newest_format().await;
        for (number, case) in CASES.into_iter().enumerate() {
            let sites = sites(&clients, &format!("objects-{number}")).await;
            Box::pin(check_case(&sites, case)).await;
        }
    });
}

/// FS-F17
#[test]
fn a_key_with_versions_is_never_missing_while_puts_arrive() {
    quiet_with(1, |processes, clients| async move {
        processes.until_newest_format().await;
        for is_two_way in [false, true] {
            let sites = versioned_sites(&clients, &format!("present-{is_two_way}")).await;
            let ([source, target], mut stream) = (&sites, create(&sites, is_two_way).await);
            source
                .s3_all("PUT k 1, mkdir p, mode p 700, PUT p/k 1")
                .await;
            drain_objects(&mut stream, &sites).await;
            let before = target.events().await.len();
            source.s3_all("PUT k 2").await;
            drain_objects(&mut stream, &sites).await;
            // Each of these versions has moved on, or is gone, when its put is sent.
            let waiting = "PUT k 3, PUT p/k 2, PUT k 4, PUT k 5, DELETE k first, PUT p/k 3";
            source.s3_all(waiting).await;
            let versions = drain_objects(&mut stream, &sites).await;
            assert_eq!(versions, "k=4: k=3: k=2: k=1: p/=d41: p/k=3: p/k=2: p/k=1:");
            for event in &target.events().await[before..] {
                for key in ["k", "p/k"] {
                    let (at, when) = (target.at(key), When::Lsn(event.lsn));
                    let found = Box::pin(target.fs.stat(&at, when)).await;
                    assert!(found.is_ok(), "{key} after {event:?}");
                }
            }
        }
    });
}

#[test]
fn two_versions_that_meet_are_both_kept() {
    quiet_with(1, |processes, clients| async move {
        processes.until_newest_format().await;
        for (number, case) in VERSION_CASES.into_iter().enumerate() {
            let sites = versioned_sites(&clients, &format!("meeting-{number}")).await;
            Box::pin(check_case(&sites, case)).await;
        }

        let sites = versioned_sites(&clients, "protected").await;
        let (sent, expected) = ("mkdir d, mode d 700", "d/=d41: d/k=2: d/k=1:");
        Box::pin(check_case(
            &sites,
            [sent, "PUT d/k 1", "PUT d/k 2", expected],
        ))
        .await;
        let at = sites[1].at(".s3/versions");
        let listed = Box::pin(sites[1].fs.list(&at, When::Head, b"", 0)).await;
        assert_eq!(listed.unwrap().value.entries[0].mode, 0o600);
    });
}

#[test]
fn the_source_of_a_one_way_stream_wins_a_key_and_removes_no_version() {
    quiet_with(1, |processes, clients| async move {
        processes.until_newest_format().await;
        let sites = versioned_sites(&clients, "one-way").await;
        let (mut stream, [source, target]) = (create(&sites, false).await, &sites);
        source.s3_all("PUT k 1").await;
        target.s3_all("PUT k 2").await;
        assert!(Box::pin(stream.advance(100)).await.unwrap().is_idle);
        assert_eq!(target.read(&target.at("k"), When::Head).await, "1");
        assert_eq!(target.versions().await.len(), 2);
    });
}

#[test]
fn versions_and_delete_markers_keep_their_numbers() {
    quiet_with(1, |processes, clients| async move {
        processes.until_newest_format().await;
        let sites = sites(&clients, "versions").await;
        let source = &sites[0];
        source.s3_all("PUT d/k 0").await;
        for site in &sites {
            site.enable_versioning().await;
        }
        source.s3_all("PUT d/k 1").await;
        let mut stream = create(&sites, false).await;
        source.s3_all("PUT d/k 2, TAG d/k x, DELETE d/k").await;
        drain_objects(&mut stream, &sites).await;
        let (_, marker) = source.versions().await.remove(0);
        assert!(marker.is_delete_marker);

        let delete_marker = format!("DELETE d/k {}", marker.version);
        source.s3_all(&delete_marker).await;
        let versions = drain_objects(&mut stream, &sites).await;
        assert_eq!(versions, "d/k=2:x d/k=1: d/k=0:");
    });
}

#[test]
fn an_upload_with_a_small_part_is_completed_in_the_target() {
    quiet_with(1, |processes, clients| async move {
        processes.until_newest_format().await;
        let sites = sites(&clients, "upload").await;
        let (mut stream, [source, target]) = (create(&sites, true).await, &sites);
        let (at, begin) = (source.key("k"), v1::BeginUpload::default());
        let begun = source
            .fs
            .change_object(&at, Change::BeginUpload(begin), None, None);
        let upload = Box::pin(begun).await.unwrap().value.number;
        let stored = Box::pin(source.fs.store_part(&at, source_of("few"), None)).await;
        let part = Change::PutPart(v1::PutPart {
            upload,
            number: 1,
            etag: "p".to_owned(),
            ..v1::PutPart::default()
        });
        let put = source
            .fs
            .change_object(&at, part, None, Some(stored.unwrap()));
        Box::pin(put).await.unwrap();
        drain(&mut stream, &sites).await;

        let (at, etag) = (target.key("k"), "p".to_owned());
        let complete = Change::Put(v1::PutObject {
            etag: "1".to_owned(),
            source: Some(v1::put_object::Source::PartsOf(v1::UploadedParts {
                upload,
                parts: vec![v1::UploadedPart { number: 1, etag }],
                may_take_steps: true,
            })),
            ..v1::PutObject::default()
        });
        let completed = target.fs.change_object(&at, complete, None, None);
        Box::pin(completed).await.unwrap();
        assert_eq!(drain_objects(&mut stream, &sites).await, "k=1:");
        assert_eq!(source.read(&source.at("k"), When::Head).await, "few");
    });
}

/// FS-F22
#[test]
fn the_hidden_directory_belongs_to_the_owner_of_each_bucket() {
    quiet_with(1, |processes, clients| async move {
        processes.until_newest_format().await;
        for (is_two_way, of_target, expected) in [
            (false, "", "k=2: k=1:"),
            (true, "PUT j 3, PUT j 4", "j=4: j=3: k=2: k=1:"),
        ] {
            let sites = versioned_sites(&clients, &format!("owners-{is_two_way}")).await;
            for (site, owner) in sites.iter().zip([1001, 1002]) {
                site.run_all(&format!("chown . {owner}, mode . 1777")).await;
            }
            let (mut stream, [source, target]) = (create(&sites, is_two_way).await, &sites);
            source.s3_all("PUT k 1, PUT k 2").await;
            target.s3_all(of_target).await;
            assert_eq!(drain_objects(&mut stream, &sites).await, expected);
            for mode in ["mode .s3 750", "mode .s3 700"] {
                source.run_all(mode).await;
                drain(&mut stream, &sites).await;
            }
            for (site, owner) in sites.iter().zip([1001, 1002]) {
                assert_eq!(site.owner_of(".s3").await, owner);
                assert_eq!(site.owner_of(".s3/versions").await, owner);
            }
        }

        let sites = sites(&clients, "planted").await;
        let [source, target] = &sites;
        source
            .run_all("mkdir .s3, mode .s3 700, chown .s3 1005")
            .await;
        drain(&mut create(&sites, false).await, &sites).await;
        assert_eq!(target.owner_of(".s3").await, 1005);
    });
}

#[test]
fn a_hidden_directory_that_was_removed_again_moves_no_other_one_aside() {
    quiet_with(1, |processes, clients| async move {
        processes.until_newest_format().await;
        let sites = sites(&clients, "again").await;
        let (mut stream, [source, target]) = (create(&sites, true).await, &sites);
        source.s3_all("PUT a//a 1").await;
        target.s3_all("PUT b//b 2, DELETE b//b, PUT c//c 3").await;
        assert_eq!(drain_objects(&mut stream, &sites).await, "a//a=1: c//c=3:");
        for event in source.events().await {
            let path = String::from_utf8_lossy(&event.path_after);
            assert!(!path.contains(".conflict-"), "{path}");
        }
    });
}

#[test]
fn a_new_stream_gives_an_equal_file_its_object() {
    quiet_with(1, |processes, clients| async move {
        processes.until_newest_format().await;
        let sites = sites(&clients, "equal").await;
        let [source, target] = &sites;
        source
            .s3_all("PUT p/k 1, touch p/k 1, put t 2, touch t 2, TAG t x")
            .await;
        target
            .s3_all("mkdir p, put p/k 1, touch p/k 1, TAG p/k y, PUT t 2, touch t 2")
            .await;
        let mut stream = create(&sites, true).await;
        assert_eq!(drain(&mut stream, &sites).await, 0, "no bytes are sent");
        assert_eq!(drain_objects(&mut stream, &sites).await, "p/k=1:y t=2:x");
    });
}

#[test]
fn the_later_tags_win_also_before_the_first_copy() {
    quiet_with(1, |processes, clients| async move {
        processes.until_newest_format().await;
        let sites = sites(&clients, "early").await;
        for site in &sites {
            site.s3_all("PUT j 1, touch j 1, PUT k 1, touch k 1").await;
        }
        let (mut stream, [source, target]) = (create(&sites, true).await, &sites);
        for (site, commands) in [
            (source, "TAG k x"),
            (target, "TAG k y, TAG j y"),
            (source, "TAG j z"),
        ] {
            site.s3_all(commands).await;
            processes.sleep(std::time::Duration::from_millis(5)).await;
        }
        assert_eq!(drain_objects(&mut stream, &sites).await, "j=1:z k=1:y");
    });
}

#[test]
fn a_closed_directory_of_the_target_does_not_end_with_its_last_key() {
    quiet_with(1, |processes, clients| async move {
        processes.until_newest_format().await;
        let sites = sites(&clients, "closed").await;
        let (mut stream, [source, target]) = (create(&sites, false).await, &sites);
        source.s3_all("PUT p/ 1, PUT p/a 2").await;
        drain_objects(&mut stream, &sites).await;
        target.s3_all("mode p 700").await;
        source.s3_all("DELETE p/").await;
        assert!(Box::pin(stream.advance(100)).await.unwrap().is_idle);
        target.s3_all("DELETE p/a").await;
        let directory = Box::pin(target.fs.stat(&target.at("p"), When::Head)).await;
        assert_eq!(directory.unwrap().mode, 0o700);
    });
}

#[test]
fn the_later_tags_win_also_in_a_run() {
    quiet_with(1, |processes, clients| async move {
        processes.until_newest_format().await;
        let sites = sites(&clients, "run").await;
        let (mut stream, [source, target]) = (create(&sites, true).await, &sites);
        source.s3_all("PUT k 1").await;
        drain_objects(&mut stream, &sites).await;
        for (site, command) in [
            (source, "PUT j 2"),
            (target, "TAG k y"),
            (source, "TAG k z"),
        ] {
            site.s3_all(command).await;
            processes.sleep(std::time::Duration::from_millis(5)).await;
        }
        assert_eq!(drain_objects(&mut stream, &sites).await, "j=2: k=1:z");
    });
}

#[test]
fn tags_reach_a_file_that_changes_all_the_time() {
    quiet_with(1, |processes, clients| async move {
        processes.until_newest_format().await;
        for is_two_way in [false, true] {
            let sites = sites(&clients, &format!("busy-{is_two_way}")).await;
            let (mut stream, [source, target]) = (create(&sites, is_two_way).await, &sites);
            source.s3_all("PUT k 1").await;
            drain_objects(&mut stream, &sites).await;
            source.s3_all("TAG k x").await;
            let is_sent = AtomicBool::new(false);
            let writers = (0..4).map(|_| {
                Box::pin(async {
                    while !is_sent.load(Ordering::Relaxed) {
                        let command = format!("touch k {}", target.below(1 << 30));
                        target.run_all(&command).await;
                    }
                })
            });
            let sending = async {
                while Box::pin(stream.advance(1)).await.unwrap().changes == 0 {}
                is_sent.store(true, Ordering::Relaxed);
            };
            futures::join!(futures::future::join_all(writers), sending);
            let (_, object) = target.versions().await.remove(0);
            assert_eq!(object.etag, "1");
            assert_eq!(object.tags, "x");
            if is_two_way {
                assert_eq!(drain_objects(&mut stream, &sites).await, "k=1:x");
            }
        }
    });
}

#[test]
fn a_stream_of_a_prefix_reports_hidden_keys_and_removes_none() {
    quiet_with(1, |processes, clients| async move {
        processes.until_newest_format().await;
        for is_two_way in [false, true] {
            let sites = sites(&clients, &format!("prefix-{is_two_way}")).await;
            let [source, target] = &sites;
            source.s3_all("PUT p/a 1").await;
            target.s3_all("mkdir p").await;
            let end = |site: &Site, cluster: u64| StreamEnd {
                top: site.at("p"),
                ..site.end(cluster)
            };
            let (from, to) = (end(source, 1), end(target, 2));
            let made = Stream::create(&from, &to, is_two_way, v1::PinOptions::default());
            Box::pin(made).await.unwrap();
            source.s3_all("PUT p/a/b 2, PUT p//c 3, PUT q//d 4").await;
            let mut stream = open(&sites).await;
            assert!(Box::pin(stream.advance(100)).await.unwrap().is_idle);

            let said = stream.last_conflicts();
            assert_eq!(said.len(), 2, "{said:?}");
            for (said, key) in said.iter().zip(["p/a", "p//c"]) {
                let start = format!("the object /{}/{key} at ", source.top);
                assert!(said.starts_with(&start), "{said}");
            }
            for (site, has_copy) in [(source, is_two_way), (target, true)] {
                let tree = site.tree().await;
                let copy = tree.iter().find(|it| it.0.starts_with("p/a.conflict-"));
                assert_eq!(copy.map(|(_, it)| it.0.as_str()), has_copy.then_some("1"));
                assert_eq!(tree["p/a/b"].0, "2");
            }
            Box::pin(stream.reopen()).await.unwrap();
            let again = Box::pin(stream.advance(100)).await.unwrap();
            assert!(again.conflicts.is_empty(), "{again:?}");
        }
    });
}

#[test]
fn random_changes_of_objects_converge() {
    for (seed, has_versions) in seeds().flat_map(|it| [(it, false), (it, true)]) {
        println!("seed {seed}, versions: {has_versions}");
        quiet_with(seed, move |processes, clients| async move {
            processes.until_newest_format().await;
            let sites = match has_versions {
                false => sites(&clients, "random").await,
                true => versioned_sites(&clients, "random").await,
            };
            let (mut stream, [source, target]) = (create(&sites, true).await, &sites);
            for _ in 0..ROUNDS {
                futures::join!(
                    Box::pin(source.change_objects_at_random()),
                    Box::pin(target.change_objects_at_random()),
                    Box::pin(interrupt(&mut stream, source)),
                );
                if source.below(2) == 0 {
                    drain_objects(&mut stream, &sites).await;
                }
            }
            drain_objects(&mut stream, &sites).await;
            for site in &sites {
                assert_once_and_in_order(site).await;
            }
        });
    }
}
