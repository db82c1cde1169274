//! Tests that one sequencer can become three, five and three again, in separate processes, while records are written.
#![allow(clippy::unwrap_used, reason = "tests")]

use crate::ports::free_address;
use crate::records::{append_one, assert_each_once, read};
use dfs_env::Env;
use dfs_log::{Appender, ClusterLog, SharedLog};
use dfs_node::config::{NodeConfig, RoleName};
use dfs_node::process::Node;
use dfs_rpc::caller::Caller;
use dfs_rpc::roles::Connector;
use dfs_wire::v1::admin_answer::Answer;
use dfs_wire::v1::admin_request::Op;
use dfs_wire::{Code, Refusal, v1};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

fn config(dir: &Path, role: RoleName, sequencers: &[String], join: bool) -> NodeConfig {
    let text = format!(
        "dir = {dir:?}\nlisten = \"127.0.0.1:0\"\nunits = 3\njoin = {join}\nsequencers = {sequencers:?}"
    );
    let mut config: NodeConfig = toml::from_str(&text).unwrap();
    config.roles = vec![role];
    config
}

/// Sends a request to the current leader, and retries while the refusal allows it.
async fn ask(env: &Env, connector: &dyn Connector, op: Op) -> Result<Answer, Refusal> {
    for _ in 0..3_000 {
        let request = v1::AdminRequest {
            op: Some(op.clone()),
        };
        let asked = async {
            connector
                .sequencer()
                .await?
                .administer(Caller::own(), request)
                .await
        };
        match asked.await {
            Ok(answer) => return Ok(answer.answer.unwrap()),
            Err(refusal) if !refusal.is_retryable() => return Err(refusal),
            Err(_) => env.sleep(Duration::from_millis(20)).await,
        }
    }
    panic!("refused for four seconds: {op:?}");
}

async fn group(env: &Env, connector: &dyn Connector) -> v1::GroupStatus {
    let asked = Op::GroupStatus(v1::GroupStatusRequest {});
    match ask(env, connector, asked).await {
        Ok(Answer::GroupStatus(status)) => status,
        other => panic!("{other:?}"),
    }
}

/// Adds a sequencer with an empty directory, waits until it has caught up, and promotes it. Returns its id.
async fn add(env: &Env, connector: &dyn Connector, node: &Node) -> u64 {
    let address = node.address().to_string();
    let joined = node.connector();
    let own = dfs_rpc::leading::Dial::dial(&*joined, &address)
        .await
        .unwrap();
    let asked = v1::AdminRequest {
        op: Some(Op::GroupStatus(v1::GroupStatusRequest {})),
    };
    let Some(Answer::GroupStatus(status)) =
        own.administer(Caller::own(), asked).await.unwrap().answer
    else {
        panic!("it does not say who it is");
    };
    let id = status.voter;
    let add = Op::AddLearner(v1::AddLearner { id, address });
    ask(env, connector, add).await.unwrap();
    let within_us = 20_000_000;
    let asked = Op::CaughtUp(v1::CaughtUpRequest { id, within_us });
    let Ok(Answer::CaughtUp(there)) = ask(env, connector, asked).await else {
        panic!("it cannot be asked");
    };
    assert!(there.caught_up, "{there:?}");
    ask(env, connector, Op::Promote(v1::Promote { id }))
        .await
        .unwrap();
    id
}

/// Appends one record after the other until `stop` is set. Returns the LSN of each.
async fn write(appender: Appender, stop: Arc<AtomicBool>) -> Vec<u64> {
    let mut lsns = Vec::new();
    while !stop.load(Ordering::SeqCst) {
        let number = lsns.len() as u64;
        lsns.push(append_one(&appender, number).await);
    }
    lsns
}

/// The group grows from 1 to 3 to 5 and shrinks to 3, without its first members. No writer gets an error.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_grows_and_exchanges_its_sequencers_under_load() {
    let dir = tempfile::tempdir().unwrap();
    let env = Env::real();
    let at = |name: &str| dir.path().join(name);
    let first = Node::start(&env, config(&at("s1"), RoleName::Sequencer, &[], false))
        .await
        .unwrap();
    let known = [first.address().to_string()];
    let unit = Node::start(&env, config(&at("u"), RoleName::Unit, &known, false))
        .await
        .unwrap();
    let log = ClusterLog::open(env.group("log"), unit.connector(), unit.roles().owner);
    let appender = log.appender(unit.roles().owner).await.unwrap();
    let stop = Arc::new(AtomicBool::new(false));
    let writing = env.spawn("writer", write(appender, stop.clone()));
    let connector = unit.connector();
    let mut nodes = BTreeMap::from([(1, first)]);
    for name in ["s2", "s3", "s4", "s5"] {
        let config = config(&at(name), RoleName::Sequencer, &known, true);
        let node = Node::start(&env, config).await.unwrap();
        let id = add(&env, &*connector, &node).await;
        nodes.insert(id, node);
    }
    let status = group(&env, &*connector).await;
    assert_eq!(
        status.group.iter().filter(|member| member.is_voter).count(),
        5
    );
    // The founder, which leads, and the second sequencer leave, and their processes end.
    for id in [1, 2] {
        let remove = Op::RemoveVoter(v1::RemoveVoter { id, force: false });
        ask(&env, &*connector, remove.clone()).await.unwrap();
        let again = ask(&env, &*connector, remove).await.unwrap_err();
        assert_eq!(again.code(), Code::NotFound);
        nodes.remove(&id).unwrap().stop().await;
    }
    // A sequencer that joined is restarted with its old configuration. It knows its seat.
    nodes.remove(&4).unwrap().stop().await;
    let again = config(&at("s4"), RoleName::Sequencer, &known, true);
    let status = group(&env, &*connector).await;
    let reached: Vec<_> = status
        .group
        .iter()
        .map(|member| member.address.clone())
        .collect();
    let again = NodeConfig {
        sequencers: reached,
        ..again
    };
    // It now has another port. The group works without it until it has found it again.
    nodes.insert(4, Node::start(&env, again).await.unwrap());
    stop.store(true, Ordering::SeqCst);
    let lsns = writing.await.unwrap();
    assert!(lsns.len() > 20, "{}", lsns.len());
    let records = read(&*log, *lsns.last().unwrap()).await;
    assert_each_once(&records, &lsns);
    let status = group(&env, &*connector).await;
    assert_eq!(
        status.group.iter().filter(|member| member.is_voter).count(),
        3
    );
    for node in nodes.into_values() {
        node.stop().await;
    }
    unit.stop().await;
    move_all(&env, dir.path()).await;
}

/// Gives all remaining sequencers new addresses at the same time. Their positions in the list do not match their ids.
async fn move_all(env: &Env, dir: &Path) {
    let mut places = [(); 3].map(|()| free_address().to_string());
    places.sort();
    let starting = ["s5", "s3", "s4"]
        .into_iter()
        .zip(&places)
        .map(|(name, at)| {
            let mut config = config(&dir.join(name), RoleName::Sequencer, &places, false);
            config.listen.clone_from(at);
            let own = env.clone();
            env.spawn("start", async move { Node::start(&own, config).await })
        });
    let starting: Vec<_> = starting.collect();
    let unit = config(&dir.join("u"), RoleName::Unit, &places, false);
    let unit = Node::start(env, unit).await.unwrap();
    for _ in 0..3_000 {
        let status = group(env, &*unit.connector()).await;
        let voters = status.group.iter().filter(|member| member.is_voter);
        let mut reply: Vec<_> = voters.map(|voter| voter.address.clone()).collect();
        reply.sort();
        if reply == places {
            // A sequencer needs the others for its start, so all start in parallel.
            let mut started = Vec::new();
            for node in starting {
                started.push(node.await.unwrap().unwrap());
            }
            for node in started {
                node.stop().await;
            }
            return unit.stop().await;
        }
        env.sleep(Duration::from_millis(25)).await;
    }
    panic!("the group does not learn where its voters answer");
}
