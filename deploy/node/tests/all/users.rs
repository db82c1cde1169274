//! Tests that the table of users reaches every process, and that a process starts only with a whole one.
#![allow(clippy::unwrap_used, reason = "tests")]

use dfs_env::Env;
use dfs_fs::{Fs, FsConfig};
use dfs_node::config::{NodeConfig, RoleName};
use dfs_node::process::Node;
use dfs_wire::v1;
use dfs_wire::v1::access_change::Change;
use std::path::Path;
use std::time::Duration;

fn config(dir: &Path, roles: &[RoleName], sequencer: Option<&Node>) -> NodeConfig {
    let text = format!("dir = {dir:?}\nlisten = \"127.0.0.1:0\"");
    let mut config: NodeConfig = toml::from_str(&text).unwrap();
    config.roles = roles.to_vec();
    let address = sequencer.map(|node| node.address().to_string());
    config.sequencers = address.into_iter().collect();
    config
}

fn stored(dir: &Path) -> v1::Access {
    let bytes = std::fs::read(dir.join("ACCESS")).unwrap();
    v1::Access::from_bytes(&bytes[..bytes.len() - 4]).unwrap()
}

/// Waits until the sequencer has a beat from this number of processes. Before that, they do not count as running.
async fn until_running(env: &Env, fs: &Fs, count: usize) {
    let deadline = env.now() + Duration::from_secs(60);
    loop {
        let status = fs.status().await.unwrap();
        let members = status.sequencer.members.unwrap_or_default().members;
        let running = members.iter().filter(|it| !it.gone && !it.roles.is_empty());
        if running.count() == count {
            return;
        }
        assert!(env.now() < deadline, "{members:?}");
        env.sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_process_has_stored_a_change_when_it_returns() {
    let (root, env) = (tempfile::tempdir().unwrap(), Env::real());
    let dirs = ["log", "tree", "unit"].map(|name| root.path().join(name));
    let log = config(&dirs[0], &[RoleName::Sequencer, RoleName::Unit], None);
    let log = Node::start(&env, log).await.unwrap();
    let tree = config(&dirs[1], &[RoleName::Materializer], Some(&log));
    let tree = Node::start(&env, tree).await.unwrap();
    tree.ready().await;
    let unit_config = || config(&dirs[2], &[RoleName::Unit], Some(&log));
    let unit = Node::start(&env, unit_config()).await.unwrap();
    let fs = Fs::connect(env.clone(), log.connector(), FsConfig::default());
    let fs = fs.await.unwrap();
    Box::pin(until_running(&env, &fs, dirs.len())).await;

    let change = Some(Change::AddUser(v1::AddUser {
        name: "root".into(),
        ..v1::AddUser::default()
    }));
    let done = Box::pin(fs.change_access(v1::AccessChange { change }));
    let done = done.await.unwrap();
    assert!(done.late_nodes.is_empty(), "{done:?}");
    for dir in &dirs {
        let table = stored(dir);
        assert_eq!((table.lsn, table.users.len()), (done.lsn, 1));
        assert!(!table.signing_keys[0].salt.is_empty());
    }
    assert!(fs.access().await.unwrap().signing_keys[0].salt.is_empty());

    unit.stop().await;
    std::fs::write(dirs[2].join("ACCESS"), b"").unwrap();
    let refused = Node::start(&env, unit_config()).await.err().unwrap();
    assert!(format!("{refused:#}").contains("ACCESS"), "{refused:#}");
    // This is what the error advises.
    std::fs::copy(dirs[0].join("ACCESS"), dirs[2].join("ACCESS")).unwrap();
    let unit = Node::start(&env, unit_config()).await.unwrap();
    fs.close().await.unwrap();
    for node in [unit, tree, log] {
        node.stop().await;
    }
}
