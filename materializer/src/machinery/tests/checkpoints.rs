//! The primary signs the log on request and by its schedule, and its successor continues the chain (FOLD-Z1, FOLD-Z2).
use std::sync::Arc;
use std::time::Duration;

use dfs_env::sim::SimWorld;
use dfs_log::SharedLog;
use dfs_log::proof::{Checkpoint, Effect, Proof, PublicKey, Records};
use dfs_wire::format::FORMAT;
use dfs_wire::v1::answer::Body;
use dfs_wire::v1::request::Op;
use dfs_wire::{Code, Refusal, v1};

use super::formats::{in_force, says, uses};
use super::replicas::append;
use super::{Client, Cluster, Node, code, create, materializer, request};
use crate::machinery::checkpoints::after_loss;
use crate::plan::control::term_started;
use crate::view::MemoryView;

async fn start(cluster: &mut Cluster, node_id: u64, role: &str) -> Node {
    cluster.incarnations += 1;
    cluster.set_member(materializer(node_id, cluster.incarnations));
    says(cluster, node_id, FORMAT);
    in_force(cluster, FORMAT);
    let opened = cluster.open(node_id, Arc::new(MemoryView::new()), None);
    let node = opened.await.expect("the role starts");
    node.is(role).await;
    uses(&node, FORMAT).await;
    node
}

async fn sign(client: &mut Client, through_lsn: u64) -> Result<v1::Answer, Refusal> {
    let op = Op::SignLog(v1::SignLog { through_lsn });
    client.ask(request(op)).await
}

/// Returns all checkpoints, after checking their signatures, their keys and their chain.
async fn chain(client: &mut Client) -> Vec<Checkpoint> {
    let all = v1::CheckpointsRequest {
        from_lsn: 0,
        limit: 64,
    };
    let answer = client.ask(request(Op::Checkpoints(all))).await;
    let Some(Body::Checkpoints(found)) = answer.expect("an answer").body else {
        panic!("checkpoints")
    };
    let mut chain: Vec<Checkpoint> = Vec::new();
    for wire in &found.checkpoints {
        assert!(found.public_keys.contains(&wire.public_key));
        assert_eq!(wire.cluster_id, super::CLUSTER);
        let next = Checkpoint::from_wire(wire).expect("it is valid");
        assert_eq!(wire.first_lsn, chain.last().map_or(1, |it| it.lsns().end));
        assert!(chain.last().is_none_or(|it| next.follows(it.statement())));
        chain.push(next);
    }
    chain
}

/// The checkpoint must be so small that each record is a part.
async fn prove(cluster: &Cluster, checkpoint: &Checkpoint, lsn: u64) -> Proof {
    let records = Records::open(&*cluster.log, lsn..lsn + 1).await;
    let record = records.expect("the log is there").read().await;
    let record = record.expect("the log is there").expect("a record");
    let proof = checkpoint.prove(&[record.leaf()], lsn, record.bytes.clone());
    let proof = proof.expect("the record was signed");
    let trusted: [PublicKey; 1] = [checkpoint.statement().key];
    assert_eq!(proof.check(&trusted), Ok(()));
    proof
}

#[test]
fn a_request_signs_the_records_with_their_effects_and_a_new_primary_continues() {
    SimWorld::run(1401, |world| async move {
        let mut cluster = Cluster::new(&world);
        let first = start(&mut cluster, 1, "primary").await;
        let second = start(&mut cluster, 2, "replica").await;
        let mut client = first.client().await;
        client.open_session(7).await;
        let made = client.mutate(0, 1, create("f", b"x")).await.unwrap().lsn;
        let lane = cluster.log.appender(v1::Owner::default()).await.unwrap();
        let late = term_started(0, client.session.term + 1, v1::Owner::default());
        let void = append(&lane, late).committed().await.unwrap().lsn;

        let mut other = second.client().await;
        assert_eq!(code(&sign(&mut other, void).await), Some(Code::Moved));
        let too_far = sign(&mut client, 1000).await;
        assert_eq!(code(&too_far), Some(Code::NotFound));
        sign(&mut client, 0).await.unwrap();
        assert!(chain(&mut client).await.is_empty());
        sign(&mut client, void).await.unwrap();
        sign(&mut client, made).await.unwrap();
        let signed = chain(&mut other).await;
        assert_eq!(signed.len(), 1);
        let applied = prove(&cluster, &signed[0], made).await;
        assert_eq!(applied.effect, Effect::Applied);
        assert_eq!(prove(&cluster, &signed[0], void).await.effect, Effect::Void);

        first.role.stop().await;
        cluster.set_gone(1, true);
        second.is("primary").await;
        let lsn = second.digest().await.0;
        sign(&mut other, lsn).await.unwrap();
        let signed = chain(&mut other).await;
        assert_eq!(signed.len(), 2);
        prove(&cluster, &signed[1], lsn).await;
    });
}

#[test]
fn the_schedule_signs_changes_after_a_period_and_leaves_an_idle_log_alone() {
    SimWorld::run(1402, |world| async move {
        let period = Duration::from_secs(8);
        let mut cluster = Cluster::new(&world);
        cluster.settings.checkpoint_s = Some(period.as_secs() as u32);
        let node = start(&mut cluster, 1, "primary").await;
        let mut client = node.client().await;
        node.env.sleep(period + period / 4).await;
        assert!(chain(&mut client).await.is_empty(), "nothing has changed");

        client.open_session(7).await;
        let made = client.mutate(0, 1, create("f", b"x")).await.unwrap().lsn;
        assert!(chain(&mut client).await.is_empty(), "the period goes on");
        node.env.sleep(4 * period).await;
        let signed = chain(&mut client).await;
        assert_eq!(signed.len(), 1);
        prove(&cluster, &signed[0], made).await;
    });
}

#[test]
fn nothing_is_signed_below_the_format_of_checkpoints() {
    SimWorld::run(1403, |world| async move {
        let mut cluster = Cluster::new(&world);
        cluster.settings.checkpoint_s = Some(1);
        let node = cluster.start(1).await;
        node.is("primary").await;
        let mut client = node.client().await;
        client.open_session(7).await;
        let made = client.mutate(0, 1, create("f", b"x")).await.unwrap().lsn;
        assert_eq!(code(&sign(&mut client, made).await), Some(Code::State));
        node.env.sleep(Duration::from_secs(3)).await;
        assert!(chain(&mut client).await.is_empty());
    });
}

#[test]
fn the_chain_continues_at_the_first_snapshot_after_lost_records() {
    let snapshot = |lsn| v1::SnapshotRow {
        lsn,
        ..v1::SnapshotRow::default()
    };
    let history = v1::HistoryAnswer {
        snapshots: vec![snapshot(10), snapshot(20)],
        ..v1::HistoryAnswer::default()
    };
    for (code, first_lsn, lost_lsn, next) in [
        (Code::Lost, 1, 5, Some(10)),
        (Code::Lost, 1, 10, Some(20)),
        (Code::Lost, 10, 9, Some(20)),
        (Code::Lost, 1, 20, None),
        (Code::Unavailable, 1, 5, None),
    ] {
        let refusal = Refusal::new(code, "the log", "no unit has it").at(lost_lsn);
        assert_eq!(after_loss(&history, first_lsn, &refusal), next);
    }
}
