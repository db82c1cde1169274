//! Restores a running cluster as a new one, as an archive would: into a directory, and into several processes.
#![allow(clippy::unwrap_used, reason = "tests")]

use async_trait::async_trait;
use bytes::Bytes;
use dfs_env::Env;
use dfs_fs::{Address, Fs, FsConfig, When, WriteOptions, source_of};
use dfs_log::{ClusterLog, Event, Follow, SharedLog};
use dfs_node::config::NodeConfig;
use dfs_node::process::Node;
use dfs_node::restore::replay::{ExtentSource, Replay, stored_snapshot};
use dfs_node::restore::{Restore, into_directory};
use dfs_rpc::connector::NodeConnector;
use dfs_rpc::serve::SharedRoles;
use dfs_wire::{Code, Refusal, v1};
use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::Semaphore;

/// This is too large for a record.
const BYTES: usize = 150_000;
const FILES: [&str; 3] = ["/copies", "/shards", "/compressed"];
const WITHIN: Duration = Duration::from_secs(60);

fn at(path: &str) -> Address {
    Address::new(path).unwrap()
}

/// Each `path` has other bytes, which can be compressed.
fn content(path: &str) -> Bytes {
    path.repeat(BYTES / path.len()).into()
}

async fn write(fs: &Fs, path: &str, bytes: Bytes) -> u64 {
    let (at, options) = (at(path), WriteOptions::default());
    let written = Box::pin(fs.write(&at, source_of(bytes), options)).await;
    written.unwrap().lsn
}

async fn read(fs: &Fs, path: &str, when: When) -> Result<Bytes, Refusal> {
    let reading = Box::pin(fs.read(&at(path), when, None)).await?;
    reading.collect().await
}

async fn connect(env: &Env, node: &Node) -> Fs {
    env.timeout(WITHIN, node.ready()).await.unwrap();
    let fs = Fs::connect(env.clone(), node.connector(), FsConfig::default());
    Box::pin(fs).await.unwrap()
}

/// Loads extents from the running source, as long as there are permits.
struct Running {
    fs: Fs,
    lsn: u64,
    permits: Semaphore,
}

#[async_trait]
impl ExtentSource for Running {
    async fn load(&self, extent: &v1::ExtentRef) -> Result<Bytes, Refusal> {
        self.permits.acquire().await.unwrap().forget();
        self.fs.load_extent(extent, self.lsn).await
    }
}

/// A cluster with a snapshot, files before and after it, and records after the state that is restored.
struct Source {
    env: Env,
    node: Node,
    fs: Fs,
    /// The LSN of the first version of `/copies`.
    past: u64,
    /// The LSN that is restored.
    lsn: u64,
    snapshot: v1::SnapshotRow,
}

impl Source {
    async fn new(dir: &Path) -> Source {
        let env = Env::real();
        let node = Node::start(&env, NodeConfig::embedded(dir.join("source"), 3, 0));
        let node = node.await.unwrap();
        let fs = connect(&env, &node).await;
        let past = write(&fs, "/copies", content("earlier")).await;
        let snapshot = Box::pin(fs.snapshot_at_least(past)).await.unwrap();
        let writers = [
            fs.clone(),
            fs.with_redundancy(v1::Redundancy::by_name("rs-2-1").unwrap()),
            fs.with_compression(v1::Codec::Zstd),
        ];
        for (writer, path) in writers.iter().zip(FILES) {
            write(writer, path, content(path)).await;
        }
        let lsn = write(&fs, "/inline", "inline".into()).await;
        write(&fs, "/later", "later".into()).await;
        Source {
            env,
            node,
            fs,
            past,
            lsn,
            snapshot,
        }
    }

    fn extents(&self, permits: usize) -> Arc<Running> {
        Arc::new(Running {
            fs: self.fs.clone(),
            lsn: self.lsn,
            permits: Semaphore::new(permits),
        })
    }

    /// Replays the log from the snapshot up to this LSN.
    async fn restore(&self, lsn: u64) -> Restore {
        let source = self.extents(1000);
        let stream = stored_snapshot(source.clone(), self.snapshot.clone());
        let mut replay = Replay::load(&self.env, None, stream).await.unwrap();
        let log = ClusterLog::open(
            self.env.clone(),
            self.node.connector(),
            v1::Owner::default(),
        );
        let follower = log.follow(self.snapshot.lsn + 1, Follow::default());
        let mut follower = follower.await.unwrap();
        let state = 'log: loop {
            for event in follower.next().await.unwrap().events {
                let Event::Frame(frame) = event else { continue };
                if frame.last_lsn() >= lsn {
                    break 'log replay.state_within(&frame, lsn).unwrap();
                }
                replay.fold(&frame).unwrap();
            }
        };
        Restore {
            state,
            lineage: self.fs.lineage().await.unwrap(),
            source,
            gives_up_extents: false,
            progress: Arc::default(),
        }
    }

    /// Returns the cursor after the events of this LSN.
    async fn cursor(&self, lsn: u64) -> v1::FeedCursor {
        let mut feed = self.fs.feed(&at("/"), 1).until(lsn);
        while Box::pin(feed.next_page()).await.unwrap().is_some() {}
        feed.cursor()
    }

    /// Checks that the other cluster has the same state at the LSN that is restored, and can read all of it.
    async fn compare(&self, fs: &Fs) {
        for path in FILES {
            assert_eq!(read(fs, path, When::Head).await.unwrap(), content(path));
        }
        let earlier = read(fs, "/copies", When::Lsn(self.past)).await;
        assert_eq!(earlier.unwrap(), content("earlier"));
        assert_eq!(read(fs, "/inline", When::Head).await.unwrap(), "inline");
        let later = read(fs, "/later", When::Head).await;
        assert_eq!(later.unwrap_err().code(), Code::NotFound);
        let digest = Box::pin(self.fs.digest(Some(self.lsn))).await.unwrap();
        assert_eq!(Box::pin(fs.digest(Some(self.lsn))).await.unwrap(), digest);
    }
}

/// Returns the redundancy of a file's first extent, and the number of its units.
async fn stored_as(fs: &Fs, path: &str) -> (String, usize) {
    let stretches = Box::pin(fs.locate(&at(path), When::Head)).await.unwrap();
    let group = stretches.value[0].group.clone().unwrap();
    (group.redundancy.unwrap().name(), group.unit_ids.len())
}

/// Begins a restore, and ends it like a killed process once it has stored two extents.
async fn interrupt(source: &Source, config: NodeConfig, restore: Restore) {
    let (env, progress) = (source.env.group("killed"), restore.progress.clone());
    let restore = Restore {
        source: source.extents(2),
        ..restore
    };
    let stored = async {
        // The first extent may be a compressed one.
        while progress.load(Ordering::Relaxed) < BYTES as u64 / 2 {
            source.env.sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::select! {
        ended = into_directory(&env, config.clone(), restore) => panic!("it ended: {ended:?}"),
        stored = source.env.timeout(WITHIN, stored) => stored.unwrap(),
    }
    env.stop().await;
    // On a busy disk, its last sync may take longer than a start waits (ENV-E2).
    let released = async {
        while is_locked(&config.dir) {
            source.env.sleep(Duration::from_millis(10)).await;
        }
    };
    source.env.timeout(WITHIN, released).await.unwrap();
}

/// Returns whether this directory, or one below it, has an owner.
fn is_locked(dir: &Path) -> bool {
    let mut entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    std::fs::File::open(dir).is_ok_and(|it| it.try_lock().is_err())
        || entries.any(|it| it.path().is_dir() && is_locked(&it.path()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_interrupted_restore_into_a_directory_continues_and_serves_only_then() {
    let dir = tempfile::tempdir().unwrap();
    let source = Box::pin(Source::new(dir.path())).await;
    let (env, restore) = (&source.env, Box::pin(source.restore(source.lsn)).await);
    let config = NodeConfig::embedded(dir.path().join("restored"), 1, 0);
    Box::pin(interrupt(&source, config.clone(), restore.clone())).await;
    let early = Node::start(env, config.clone()).await.err().unwrap();
    assert!(
        format!("{early:#}").contains("has not finished"),
        "{early:#}"
    );
    let other = Box::pin(source.restore(source.lsn + 1)).await;
    let refused = into_directory(env, config.clone(), other)
        .await
        .unwrap_err();
    assert_eq!(refused.code(), Code::Exists, "{refused}");

    let restored = into_directory(env, config.clone(), restore).await.unwrap();
    assert_eq!(
        (restored.outline.extents, restored.outline.replication),
        (4, Some(1))
    );
    assert!((2..4).contains(&restored.copied), "{restored:?}");
    for round in ["/first", "/second"] {
        let node = Node::start(env, config.clone()).await.unwrap();
        assert_eq!(node.roles().cluster_id, restored.cluster_id);
        let fs = connect(env, &node).await;
        write(&fs, round, content(round)).await;
        let made = Box::pin(fs.stat(&at(round), When::Head)).await.unwrap();
        assert!(made.value.inode > 1 << 26, "FOLD-Y2: ids are left out");
        assert_eq!(
            read(&fs, "/first", When::Head).await.unwrap(),
            content("/first")
        );
        Box::pin(source.compare(&fs)).await;
        assert_eq!(
            stored_as(&fs, "/shards").await,
            ("replicated-2".to_owned(), 1)
        );
        drop(fs);
        node.stop().await;
    }
    source.node.stop().await;
}

/// Always returns damaged bytes for the extent that is loaded first.
struct Damaging {
    whole: Arc<Running>,
    damaged: OnceLock<Option<v1::ExtentId>>,
}

#[async_trait]
impl ExtentSource for Damaging {
    async fn load(&self, extent: &v1::ExtentRef) -> Result<Bytes, Refusal> {
        if *self.damaged.get_or_init(|| extent.extent) == extent.extent {
            return Ok("damaged".into());
        }
        self.whole.load(extent).await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_that_is_repeated_after_its_end_still_names_what_it_gave_up() {
    let dir = tempfile::tempdir().unwrap();
    let source = Box::pin(Source::new(dir.path())).await;
    let damaging = Damaging {
        whole: source.extents(1000),
        damaged: OnceLock::new(),
    };
    let restore = Restore {
        source: Arc::new(damaging),
        gives_up_extents: true,
        ..Box::pin(source.restore(source.lsn)).await
    };
    let mut config = NodeConfig::embedded(dir.path().join("restored"), 1, 0);
    config.cluster.awaits_restore = true;
    let env = &source.env;
    let node = Node::start(env, config).await.unwrap();
    let first = restore.clone().run(env, node.connector()).await.unwrap();
    assert_eq!((first.copied, first.lost.len()), (3, 1));
    let again = restore.clone().run(env, node.connector()).await.unwrap();
    assert_eq!((again.copied, again.lost), (0, first.lost));
    let better = Restore {
        source: source.extents(1000),
        ..restore
    };
    assert_eq!(
        better.run(env, node.connector()).await.unwrap_err().code(),
        Code::Exists
    );
    node.stop().await;
    source.node.stop().await;
}

/// FOLD-Y4.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_port_is_closed_to_local_users_while_a_directory_is_restored() {
    let (env, dir) = (Env::real(), tempfile::tempdir().unwrap());
    std::fs::write(dir.path().join("RESTORING"), "").unwrap();
    let mut config = NodeConfig::embedded(dir.path().to_owned(), 1, 0);
    (config.cluster.awaits_restore, config.tls.enabled) = (true, true);
    let node = Node::start(&env, config).await.unwrap();
    let client = NodeConnector::new(env.clone(), SharedRoles::default(), Vec::new());
    let address = node.address().to_string();
    let asked = client.audit_page(&address, v1::AuditRequest::default());
    let refused = asked.await.unwrap_err();
    assert!(refused.to_string().contains("who may call"), "{refused}");
    node.stop().await;
}

/// Starts a process that waits for a restore. It has a sequencer if `sequencers` is empty.
async fn waiting(env: &Env, dir: &Path, sequencers: &[String]) -> anyhow::Result<Node> {
    let roles = match sequencers {
        [] => "['sequencer', 'unit', 'materializer']",
        _ => "['unit', 'materializer']",
    };
    let text = format!(
        "dir = {dir:?}\nlisten = '127.0.0.1:0'\nroles = {roles}\nsequencers = {sequencers:?}\n\
         [cluster]\nlog_replicas = 3\nawaits_restore = true"
    );
    Node::start(env, toml::from_str(&text).unwrap()).await
}

/// FOLD-Y5: only a cursor that has passed no record after the fork continues.
async fn check_cursors(source: &Source, fs: &Fs) {
    let made = write(fs, "/new", content("/new")).await;
    let at_fork = source.cursor(source.lsn).await;
    let mut feed = fs.resume_feed(&at("/"), at_fork).until(made);
    let events = Box::pin(feed.next_page()).await.unwrap().unwrap();
    assert_eq!(events[0].path_after, "/new");
    assert!(![0, at_fork.lineage].contains(&events[0].lineage));
    let (beyond, before) = (
        source.cursor(source.lsn + 1).await,
        source.cursor(source.past).await,
    );
    for (fs, cursor, code, why) in [
        (fs, beyond, Code::Mismatch, "was restored at LSN"),
        (fs, before, Code::Trimmed, ""),
        (&source.fs, feed.cursor(), Code::Mismatch, "another cluster"),
    ] {
        let mut feed = fs.resume_feed(&at("/"), cursor);
        let refused = Box::pin(feed.next_page()).await.unwrap_err();
        assert_eq!(refused.code(), code, "{refused}");
        assert!(refused.to_string().contains(why), "{refused}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn several_processes_that_wait_become_the_restored_cluster() {
    let dir = tempfile::tempdir().unwrap();
    let source = Box::pin(Source::new(dir.path())).await;
    let (env, restore) = (
        source.env.clone(),
        Box::pin(source.restore(source.lsn)).await,
    );
    let used = restore.clone().run(&env, source.node.connector()).await;
    assert_eq!(used.unwrap_err().code(), Code::Exists);

    let first = waiting(&env, &dir.path().join("a"), &[]).await.unwrap();
    let sequencers = [first.address().to_string()];
    let second = waiting(&env, &dir.path().join("b"), &sequencers)
        .await
        .unwrap();
    let third = waiting(&env, &dir.path().join("c"), &sequencers)
        .await
        .unwrap();
    let restored = restore.clone().run(&env, third.connector()).await.unwrap();
    assert!(
        restored.copied == 4 && restored.outline.weaker.is_empty(),
        "{restored:?}"
    );
    let again = restore.run(&env, first.connector()).await.unwrap();
    assert_eq!((again.copied, again.cluster_id), (0, restored.cluster_id));
    let fs = connect(&env, &first).await;
    Box::pin(source.compare(&fs)).await;
    assert_eq!(stored_as(&fs, "/shards").await, ("rs-2-1".to_owned(), 3));
    assert_eq!(
        stored_as(&fs, "/copies").await,
        ("replicated-3".to_owned(), 3)
    );
    Box::pin(check_cursors(&source, &fs)).await;

    // A process of the source either fails to start, or never gets beyond its search for a sequencer.
    source.node.stop().await;
    let old = dir.path().join("source");
    let joining = env.timeout(Duration::from_millis(500), waiting(&env, &old, &sequencers));
    assert!(!matches!(joining.await, Ok(Ok(_))));
    assert_eq!(first.roles().members().members.len(), 3);
    for node in [third, second, first] {
        node.stop().await;
    }
}
