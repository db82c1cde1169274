//! Bytes that are stored and must remain readable permanently: records, guards, values, keys, and the digest of a
//! fixed sequence of changes.
//!
//! `tests/golden/v1/` is append-only. An existing line is never changed, because logs and replicas contain such
//! bytes.
mod attributes;
mod contents;
mod format_12;
mod policies;
mod posix;
mod quotas;
mod sessions;
mod shards;
mod stored;
mod streams;

use crate::alone::{Alone, inline, owner, path};
use bytes::Bytes;
use dfs_env::hex;
use dfs_wire::v1::{self, guard::Guard, mutate::Op, mutation::Kind};
use prost::Message;
use std::fmt::Debug;

const RECORDS: &str = include_str!("../tests/golden/v1/records.txt");
const GUARDS: &str = include_str!("../tests/golden/v1/guards.txt");
const DIGESTS: &str = include_str!("../tests/golden/v1/digests.txt");

/// Checks that every sample has its line, and that the line has the bytes of the sample.
fn check(golden: &str, samples: &[(&str, Vec<u8>)]) {
    let missing: Vec<String> = samples
        .iter()
        .map(|(name, bytes)| format!("{name} {}", hex::encode(bytes)))
        .filter(|line| !golden.lines().any(|golden| golden == line))
        .collect();
    assert!(
        missing.is_empty(),
        "not in tests/golden/v1:\n{}",
        missing.join("\n")
    );
    assert_eq!(
        golden.lines().count(),
        samples.len(),
        "a line has no sample"
    );
}

/// Does the same, and also checks that the bytes can still be decoded to the sample.
fn check_messages<M: Message + Default + PartialEq + Debug>(golden: &str, samples: &[(&str, M)]) {
    let encoded: Vec<_> = samples
        .iter()
        .map(|(name, sample)| (*name, sample.encode_to_vec()))
        .collect();
    check(golden, &encoded);
    for (name, sample) in samples {
        let line = golden
            .lines()
            .find_map(|line| line.strip_prefix(&format!("{name} ")));
        assert_eq!(
            &M::decode(&*hex::decode(line.unwrap()).unwrap()).unwrap(),
            sample
        );
    }
}

fn extent() -> v1::ExtentRef {
    v1::ExtentRef {
        extent: Some(v1::ExtentId {
            session: 2,
            counter: 300,
        }),
        group: 5,
        generation: 1,
        stored_length: 1000,
        crc32c: 0x0102_0304,
        skip: 10,
        length: 900,
        ..v1::ExtentRef::default()
    }
}

fn content() -> v1::Content {
    v1::Content {
        size: 900,
        crc32c: 7,
        inline: Bytes::new(),
        extents: vec![extent()],
        patches: None,
    }
}

fn attr() -> v1::Attr {
    v1::Attr {
        mode: 0o644,
        uid: 1000,
        gid: 100,
        mtime_ns: -1,
    }
}

fn group() -> v1::Group {
    v1::Group {
        group: 5,
        generation: 1,
        redundancy: Some(v1::Redundancy {
            rule: Some(v1::redundancy::Rule::Replicated(3)),
        }),
        unit_ids: vec![1, 2, 3],
        closed: true,
        under_replicated: true,
        ..v1::Group::default()
    }
}

fn cluster() -> v1::ClusterCreated {
    v1::ClusterCreated {
        cluster_id: Bytes::from_static(b"id"),
        settings: Some(v1::Settings {
            replicas: 2,
            redundancy: group().redundancy,
            inline_bytes_max: 16384,
            retention_us: 1,
            lease_us: 30_000_000,
            ..v1::Settings::default()
        }),
        shards: vec![v1::ShardRange {
            shard: 0,
            first_key: Bytes::from_static(b"k"),
        }],
        replicas: vec![1, 2],
        owner: Some(owner(1)),
    }
}

/// Samples with fields that were added later.
fn control_with_more() -> Vec<(&'static str, Kind)> {
    let taken = v1::DigestTaken {
        shard: 0,
        node_id: 2,
        lsn: 4096,
        digest: 1,
        build: "0.1.0".to_owned(),
        begun_lsn: 0,
    };
    let begun = v1::DigestTaken {
        begun_lsn: 300,
        ..taken.clone()
    };
    let created = with_digest_every();
    let mut bounded = created.clone();
    if let Some(settings) = &mut bounded.settings {
        settings.retention_bytes = 5 << 30;
    }
    let changed = |value| {
        Kind::SettingChanged(v1::SettingChanged {
            setting: v1::Setting::Replication as u32,
            value,
        })
    };
    vec![
        ("setting_changed", changed(Some(0))),
        ("setting_back_to_its_default", changed(None)),
        ("digest_taken_by_a_build", Kind::DigestTaken(taken)),
        ("digest_taken_after_a_snapshot", Kind::DigestTaken(begun)),
        (
            "cluster_created_with_digest_every",
            Kind::ClusterCreated(created),
        ),
        (
            "cluster_created_with_retention_bytes",
            Kind::ClusterCreated(bounded),
        ),
    ]
}

fn with_digest_every() -> v1::ClusterCreated {
    let created = cluster();
    let settings = created.settings.map(|settings| v1::Settings {
        digest_every: 64,
        ..settings
    });
    v1::ClusterCreated {
        settings,
        ..created
    }
}

fn name() -> Bytes {
    Bytes::from_static(b"n\xff")
}

fn namespace() -> Vec<(&'static str, Kind)> {
    let (tree, parent, inode) = (1, 2, 3);
    let directory = v1::Kind::Directory as i32;
    vec![
        (
            "made",
            Kind::Made(v1::Made {
                tree,
                parent,
                name: name(),
                inode,
                kind: v1::Kind::Symlink as i32,
                attr: Some(attr()),
                content: Some(content()),
                link_target: Bytes::from_static(b"to"),
                ..v1::Made::default()
            }),
        ),
        (
            "removed",
            Kind::Removed(v1::Removed {
                tree,
                parent,
                name: name(),
                inode,
                kind: directory,
            }),
        ),
        (
            "moved",
            Kind::Moved(v1::Moved {
                tree,
                from_parent: 2,
                from_name: name(),
                to_parent: 4,
                to_name: Bytes::from_static(b"m"),
                inode,
                kind: directory,
            }),
        ),
    ]
}

fn link() -> v1::Linked {
    v1::Linked {
        tree: 1,
        from_parent: 2,
        from_name: name(),
        to_parent: 4,
        to_name: Bytes::from_static(b"m"),
        inode: 3,
        kind: v1::Kind::File as i32,
    }
}

fn namespace_rest() -> Vec<(&'static str, Kind)> {
    let (tree, parent, inode) = (1, 2, 3);
    vec![
        (
            "content_set",
            Kind::ContentSet(v1::ContentSet {
                tree,
                parent,
                name: name(),
                inode,
                content: Some(v1::Content {
                    extents: Vec::new(),
                    ..inline(b"bytes")
                }),
                content_id: 0,
                source: None,
            }),
        ),
        ("linked", Kind::Linked(link())),
        (
            "attr_set",
            Kind::AttrSet(v1::AttrSet {
                tree,
                parent,
                name: name(),
                inode,
                mode: Some(0),
                uid: Some(1),
                gid: Some(2),
                mtime_ns: Some(-3),
                ..v1::AttrSet::default()
            }),
        ),
        (
            "parent_touched",
            Kind::ParentTouched(v1::ParentTouched {
                tree,
                inode,
                mtime_ns: 9,
                children: -1,
                rewind: None,
            }),
        ),
    ]
}

fn control() -> Vec<(&'static str, Kind)> {
    let (shard, node_id, session) = (0, 2, 7);
    vec![
        ("cluster_created", Kind::ClusterCreated(cluster())),
        (
            "term_started",
            Kind::TermStarted(v1::TermStarted {
                shard,
                prev_term: 4,
                owner: Some(owner(2)),
            }),
        ),
        (
            "replica_added",
            Kind::ReplicaAdded(v1::ReplicaAdded { shard, node_id }),
        ),
        (
            "replica_removed",
            Kind::ReplicaRemoved(v1::ReplicaRemoved { shard, node_id }),
        ),
        (
            "session_opened",
            Kind::SessionOpened(v1::SessionOpened {
                session,
                actor: "who".to_owned(),
                client_nonce: Bytes::from_static(&[9; 16]),
                uid: None,
            }),
        ),
        (
            "session_expired",
            Kind::SessionExpired(v1::SessionExpired { session }),
        ),
        ("tick", Kind::Tick(v1::Tick {})),
        (
            "group_opened",
            Kind::GroupOpened(v1::GroupOpened {
                group: Some(group()),
            }),
        ),
        (
            "group_closed",
            Kind::GroupClosed(v1::GroupClosed { group: 5 }),
        ),
        (
            "digest_taken",
            Kind::DigestTaken(v1::DigestTaken {
                shard,
                node_id,
                lsn: 4096,
                digest: 1,
                build: String::new(),
                begun_lsn: 0,
            }),
        ),
        ("snapshot_taken", Kind::SnapshotTaken(snapshot_taken())),
        (
            "floor_moved",
            Kind::FloorMoved(v1::FloorMoved { floor_lsn: 300 }),
        ),
        (
            "format_raised",
            Kind::FormatRaised(v1::FormatRaised { format: 2 }),
        ),
    ]
}

fn snapshot_taken() -> v1::SnapshotTaken {
    let extent = v1::ExtentRef {
        extent: Some(v1::ExtentId {
            session: 7,
            counter: 1,
        }),
        group: 5,
        generation: 1,
        stored_length: 100,
        crc32c: 9,
        length: 100,
        ..v1::ExtentRef::default()
    };
    let location = v1::SnapshotLocation {
        list: vec![extent],
        list_bytes: 100,
        groups: vec![group()],
    };
    v1::SnapshotTaken {
        shard: 0,
        lsn: 4096,
        digest: 1,
        extents: vec![extent, extent],
        location: Some(location),
        bytes: 150,
    }
}

fn done(outcome: v1::slot_result::Outcome) -> v1::SlotDone {
    let result = Some(v1::SlotResult {
        outcome: Some(outcome),
    });
    v1::SlotDone {
        session: 7,
        shard: 0,
        slot: 63,
        seq: 8,
        attempt: 2,
        result,
    }
}

#[test]
fn every_kind_of_record_is_what_it_always_was() {
    let refusal = v1::Refusal {
        code: v1::RefusalCode::Exists as i32,
        what: "w".to_owned(),
        why: "y".to_owned(),
        advice: "a".to_owned(),
        retryable: true,
        not_done: true,
        primary: "p".to_owned(),
        lsn: 6,
        ..v1::Refusal::default()
    };
    let outcomes = [
        (
            "done",
            v1::slot_result::Outcome::Done(v1::Done {
                inode: 3,
                entries: 4,
                ..v1::Done::default()
            }),
        ),
        ("refused", v1::slot_result::Outcome::Refusal(refusal)),
    ];
    let namespace = namespace().into_iter().chain(namespace_rest());
    let mutations = control()
        .into_iter()
        .chain(control_with_more())
        .chain(attributes::records())
        .chain(contents::records())
        .chain(contents::records_of_groups())
        .chain(posix::records())
        .chain(sessions::records())
        .chain(format_12::records_of_control())
        .chain(format_12::records_of_files())
        .chain(format_12::records_of_undo())
        .chain(policies::records())
        .chain(quotas::records())
        .chain(shards::records())
        .chain(streams::records())
        .chain(namespace)
        .map(|(name, kind)| {
            let mutations = vec![v1::Mutation { kind: Some(kind) }];
            (
                name,
                v1::Record {
                    mutations,
                    actor: "who".to_owned(),
                    slot: None,
                    verified: None,
                    operation: None,
                },
            )
        });
    let slots = outcomes.map(|(name, outcome)| {
        (
            name,
            v1::Record {
                slot: Some(done(outcome)),
                ..v1::Record::default()
            },
        )
    });
    let slots = slots.into_iter().chain(format_12::records_with_slots());
    let samples: Vec<_> = mutations.chain(slots).collect();
    check_messages(RECORDS, &samples);
}

#[test]
fn every_guard_is_what_it_always_was() {
    let samples = [
        ("term", Guard::Term(v1::TermGuard { shard: 0, term: 9 })),
        (
            "replica",
            Guard::Replica(v1::ReplicaGuard {
                shard: 0,
                node_id: 2,
            }),
        ),
        ("session", Guard::Session(7)),
        (
            "group",
            Guard::Group(v1::GroupGuard {
                group: 5,
                generation: 1,
            }),
        ),
        ("readable", Guard::ReadableLsn(8)),
        ("kept_from", Guard::KeptFromLsn(8)),
        (
            "unlocked",
            Guard::Unlocked(v1::UnlockedGuard { shard: 1, lsn: 8 }),
        ),
    ];
    let samples = samples.map(|(name, guard)| {
        (
            name,
            v1::Guards {
                guards: vec![v1::Guard { guard: Some(guard) }],
            },
        )
    });
    check_messages(GUARDS, &samples);
}

type Sample = (&'static str, Vec<u8>);

/// The sequence contains every effect that the fold has, so the test fails if any effect changes.
#[test]
fn the_digest_of_a_fixed_story_is_what_it_always_was() {
    let mut alone = Alone::new();
    let put = |at: &str, content| {
        let (path, content) = (path(at), Some(content));
        let mode = v1::CommitMode::Replace as i32;
        Op::Commit(v1::Commit {
            path,
            content,
            mode,
            ..v1::Commit::default()
        })
    };
    let many: Vec<_> = (0..70).map(|counter| alone.extent(counter, 10)).collect();
    let many = v1::Content {
        size: 700,
        extents: many,
        ..v1::Content::default()
    };
    let make = v1::MakeDirectory {
        path: path("a/b"),
        parents: true,
        ..Default::default()
    };
    let story = [
        Op::MakeDirectory(make),
        put("a/b/f", inline(b"one")),
        put("a/b/f", many),
        Op::Truncate(v1::Truncate {
            path: path("a/b/f"),
            size: 25,
        }),
        Op::Rename(v1::Rename {
            from: path("a/b"),
            to: path("c"),
            no_replace: false,
        }),
        Op::SetAttr(v1::SetAttr {
            path: path("c"),
            mtime_ns: Some(1),
            ..Default::default()
        }),
        Op::Remove(v1::Remove {
            path: path("c"),
            recursive: true,
        }),
        Op::Remove(v1::Remove {
            path: path("a"),
            recursive: false,
        }),
    ];
    for step in story {
        alone.act(step).unwrap();
    }
    let samples = [
        ("story", alone.snapshot().stamp.digest),
        ("story_of_splices", contents::story_of_splices()),
        ("story_of_extent_groups", contents::story_of_extent_groups()),
        ("story_of_posix", posix::story()),
        ("story_of_held", posix::story_of_held()),
        ("story_of_sessions", sessions::story()),
    ];
    let samples = samples.map(|(name, digest)| (name, digest.to_be_bytes().to_vec()));
    check(DIGESTS, &samples);
}
