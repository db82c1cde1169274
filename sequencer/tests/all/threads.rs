//! Tests a voter on several real threads, where callers can overtake the task of openraft.

use dfs_env::Env;
use dfs_rpc::caller::Caller;
use dfs_rpc::roles::Sequencer;
use dfs_sequencer::{NoPeers, SequencerConfig, SequencerRole};
use dfs_wire::v1;
use dfs_wire::v1::admin_answer::Answer;
use dfs_wire::v1::admin_request::Op;
use rustix::thread::{CpuSet, sched_getaffinity, sched_getcpu, sched_setaffinity};
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Builder;

/// Retries until the voter leads.
async fn ask(env: &Env, role: &SequencerRole, op: Op) -> Answer {
    let deadline = env.now() + Duration::from_secs(60);
    let request = v1::AdminRequest { op: Some(op) };
    loop {
        match role.administer(Caller::own(), request.clone()).await {
            Ok(answer) => return answer.answer.expect("of a known kind"),
            Err(it) => assert!(it.is_retryable() && env.now() < deadline, "{it}"),
        }
        env.sleep(Duration::from_millis(10)).await;
    }
}

/// Threads that share one core interrupt each other often.
#[test]
fn the_next_request_sees_a_change_of_members() {
    let mut one_core = CpuSet::new();
    one_core.set(sched_getcpu());
    let all_cores = sched_getaffinity(None).expect("it has some");
    sched_setaffinity(None, &one_core).expect("it may use this core");
    let runtime = Builder::new_multi_thread()
        .worker_threads(4)
        .enable_all()
        .build();
    runtime
        .expect("it starts")
        .block_on(Box::pin(add_and_remove_learners()));
    sched_setaffinity(None, &all_cores).expect("it had them");
}

async fn add_and_remove_learners() {
    // While openraft waits for a real disk, it usually has the time to publish its metrics.
    let dir = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir());
    let (env, dir) = (Env::real(), dir.expect("a directory"));
    let config = SequencerConfig::single("", 1, 1);
    let role = SequencerRole::start(&env, dir.path(), config, Arc::new(NoPeers)).await;
    let role = role.expect("it starts");
    let ask = |op| Box::pin(ask(&env, &role, op));
    let is_member = async |id| match ask(Op::GroupStatus(v1::GroupStatusRequest {})).await {
        Answer::GroupStatus(status) => status.group.iter().any(|it| it.id == id),
        other => panic!("{other:?}"),
    };
    for round in 1..=100 {
        let nonce = vec![round; 16].into();
        let Answer::Seated(v1::Seated { id, .. }) = ask(Op::Seat(v1::SeatRequest { nonce })).await
        else {
            panic!("it has no seat");
        };
        let address = format!("learner-{id}");
        ask(Op::AddLearner(v1::AddLearner { id, address })).await;
        assert!(is_member(id).await, "round {round}");
        ask(Op::RemoveVoter(v1::RemoveVoter { id, force: false })).await;
        assert!(!is_member(id).await, "round {round}");
    }
    role.stop().await;
}
