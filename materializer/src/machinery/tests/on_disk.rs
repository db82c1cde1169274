//! Tests the role with its store on disk, with real time and threads.
use super::*;
use dfs_log::{Event, Follow, SharedLog};
use std::path::Path;

async fn start(log: &Arc<MemoryLog>, dir: &Path, incarnation: u64) -> Node {
    start_suspect(log, dir, incarnation, None).await
}

async fn start_suspect(
    log: &Arc<MemoryLog>,
    dir: &Path,
    incarnation: u64,
    suspect: Option<Suspect>,
) -> Node {
    let config = MaterializerConfig {
        suspect,
        ..config(1, incarnation, Store::Directory(dir.into()))
    };
    let node = start_with(log, config).await;
    node.is("primary").await;
    node
}

/// Starts the role with real time and threads.
pub(super) async fn start_with(log: &Arc<MemoryLog>, config: MaterializerConfig) -> Node {
    let env = Env::real();
    let role = MaterializerRole::start(env.clone(), config, log.clone());
    let role = role.await.unwrap();
    Node { env, role }
}

pub(super) fn config(node_id: u64, incarnation: u64, store: Store) -> MaterializerConfig {
    MaterializerConfig {
        shard: CONTROL_SHARD,
        owner: v1::Owner {
            node_id,
            incarnation,
        },
        rank: 0,
        cluster_id: CLUSTER.into(),
        store,
        settings: v1::Settings {
            digest_every: 8,
            ..settings()
        },
        written: Vec::new(),
        members: watch::channel(Arc::default()).1,
        units: None,
        snapshots: SnapshotPolicy::default(),
        after_failure: false,
        suspect: None,
        gate: None,
    }
}

#[tokio::test]
async fn the_first_status_knows_the_disk() {
    let (log, dir) = (MemoryLog::new(Env::real()), tempfile::tempdir().unwrap());
    let node = start_with(&log, config(1, 1, Store::Directory(dir.path().into()))).await;
    assert_eq!(
        node.role.hub().standing().disk,
        dfs_env::space_of(dir.path()).unwrap().disk
    );
    node.role.stop().await;
}

/// The loop wakes the task that sends its records only after it has planned all of them.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_that_arrive_together_share_frames() {
    let log = MemoryLog::new(Env::real());
    let dir = tempfile::tempdir().unwrap();
    let node = start(&log, dir.path(), 1).await;
    let mut client = node.client().await;
    client.open_session(7).await;
    let (applied, _) = node.digest().await;
    let creates = (0..60).map(|slot| client.mutation(slot, 1, create(&format!("f{slot}"), b"x")));
    let creates: Vec<_> = creates.collect();
    for id in client.send(creates).await {
        let answer = client.answer(id).await;
        assert!(matches!(answer.body, Some(Body::Done(_))), "{answer:?}");
    }
    let everything = Follow {
        tags: Vec::new(),
        own: true,
    };
    let mut follower = log.follow(applied + 1, everything).await.unwrap();
    let events = follower.next().await.unwrap().events;
    let is_frame = |event: &&Event| matches!(event, Event::Frame(_));
    let frames = events.iter().filter(is_frame).count();
    assert!((1..20).contains(&frames), "{frames} frames for 60 records");
    node.role.stop().await;
}

#[tokio::test]
async fn a_kept_store_goes_on_and_a_deleted_one_is_folded_again() {
    let log = MemoryLog::new(Env::real());
    let dir = tempfile::tempdir().unwrap();
    let node = start(&log, dir.path(), 1).await;
    let mut client = node.client().await;
    client.open_session(7).await;
    for n in 1..=100 {
        client
            .mutate(0, n, create(&format!("f{n}"), b"x"))
            .await
            .unwrap();
    }
    let before = node.digest().await;
    node.role.stop().await;
    drop((node, client));

    let node = start(&log, dir.path(), 2).await;
    let mut client = node.client().await;
    client.open_session(7).await;
    client.mutate(0, 101, create("g", b"x")).await.unwrap();
    node.role.stop().await;
    drop((node, client));

    std::fs::remove_dir_all(dir.path()).unwrap();
    let node = start(&log, dir.path(), 3).await;
    let mut client = node.client().await;
    assert_eq!(client.names("", None).await.unwrap().len(), 101);
    node.role.hub().scratch.memory_bytes.set(0).unwrap();
    let ask = request(Op::Digest(v1::DigestRequest { at_lsn: before.0 }));
    let answer = client.ask(ask).await.unwrap();
    let proven = v1::DigestAnswer {
        lsn: before.0,
        digest: before.1,
        refolded: true,
    };
    assert_eq!(answer.body, Some(Body::Digest(proven)));
    for _ in 0..PATIENCE_MS {
        // The refold has used the disk, and leaves nothing there.
        let refolds = std::fs::read_dir(dir.path().join("refold")).unwrap();
        if refolds.count() == 0 {
            node.role.stop().await;
            return;
        }
        tick(&node.env).await;
    }
    panic!("the store of the refold stays");
}

#[tokio::test]
async fn a_failed_disk_ends_only_a_refold_that_uses_it() {
    use crate::machinery::scratch_store::{check_disk, open};
    let log = MemoryLog::new(Env::real());
    let dir = tempfile::tempdir().unwrap();
    let node = start(&log, dir.path(), 1).await;
    let (hub, obstacle) = (node.role.hub(), dir.path().join("refold"));
    hub.scratch.memory_bytes.set(0).unwrap();
    std::fs::write(&obstacle, "").unwrap();
    let _in_memory = open(hub).await;
    check_disk(hub, true).unwrap();
    std::fs::remove_file(&obstacle).unwrap();
    let _on_disk = open(hub).await;
    assert_eq!(check_disk(hub, true).unwrap_err().code(), Code::Busy);
    let _in_memory = open(hub).await;
    check_disk(hub, true).unwrap();
    node.role.stop().await;
}

#[tokio::test]
async fn the_store_of_another_cluster_is_refused() {
    let log = MemoryLog::new(Env::real());
    let dir = tempfile::tempdir().unwrap();
    let node = start(&log, dir.path(), 1).await;
    node.role.stop().await;
    drop(node);
    let config = MaterializerConfig {
        shard: CONTROL_SHARD,
        owner: v1::Owner {
            node_id: 1,
            incarnation: 2,
        },
        rank: 0,
        cluster_id: b"quite another 16"[..].into(),
        store: Store::Directory(dir.path().into()),
        settings: settings(),
        written: Vec::new(),
        members: watch::channel(Arc::default()).1,
        units: None,
        snapshots: SnapshotPolicy::default(),
        after_failure: false,
        suspect: None,
        gate: None,
    };
    let refused = MaterializerRole::start(Env::real(), config, log).await;
    assert_eq!(
        refused.err().map(|refusal| refusal.code()),
        Some(Code::Mismatch)
    );
}

/// FOLD-X4b: nothing of a wrong state is deleted, and the new state is proved correct before the replica serves.
#[tokio::test]
async fn a_wrong_store_is_set_aside() {
    let log = MemoryLog::new(Env::real());
    let dir = tempfile::tempdir().unwrap();
    let node = start(&log, dir.path(), 1).await;
    let mut client = node.client().await;
    client.open_session(7).await;
    for n in 1..=20 {
        let op = create(&format!("f{n}"), b"x");
        client.mutate(0, n, op).await.unwrap();
    }
    let before = node.digest().await;
    node.role.stop().await;
    drop((node, client));
    let suspect = Suspect {
        lsn: 4,
        agreed_lsn: 0,
        by_majority: false,
        attempt: 1,
    };
    let node = start_suspect(&log, dir.path(), 1, Some(suspect)).await;
    assert!(dir.path().join("view.odd").is_dir());
    let mut client = node.client().await;
    assert_eq!(client.names("", None).await.unwrap().len(), 20);
    let ask = request(Op::Digest(v1::DigestRequest { at_lsn: before.0 }));
    let Some(Body::Digest(answer)) = client.ask(ask).await.unwrap().body else {
        panic!("a digest")
    };
    assert_eq!(answer.digest, before.1);
    assert_eq!(node.role.suspect(), None);
    for _ in 0..PATIENCE_MS {
        if !dir.path().join("odd").exists() {
            node.role.stop().await;
            return;
        }
        tick(&node.env).await;
    }
    panic!("the mark stays");
}

/// A store that cannot be read may contain the only remaining state, until another store has caught up.
#[tokio::test]
async fn a_broken_store_stays_until_the_new_one_has_caught_up() {
    let log = MemoryLog::new(Env::real());
    let dir = tempfile::tempdir().unwrap();
    let node = start(&log, dir.path(), 1).await;
    let mut client = node.client().await;
    client.open_session(7).await;
    for n in 1..=20 {
        let op = create(&format!("f{n}"), b"x");
        client.mutate(0, n, op).await.unwrap();
    }
    node.role.stop().await;
    drop((node, client));
    // The directory is in the state that a process leaves if it is killed while it makes its store.
    let view = dir.path().join("view");
    std::fs::remove_file(view.join("version")).unwrap();
    let node = start(&log, dir.path(), 2).await;
    let mut client = node.client().await;
    assert_eq!(client.names("", None).await.unwrap().len(), 20);
    for _ in 0..PATIENCE_MS {
        if view.join("whole").exists() && !dir.path().join("view.broken").exists() {
            node.role.stop().await;
            return;
        }
        tick(&node.env).await;
    }
    panic!("the broken store stays");
}
