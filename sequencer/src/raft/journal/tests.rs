//! Tests the answers of a journal to its writers.
use super::{IDLE_AFTER, Journal, MARK_AFTER};
use crate::raft::{Entry, LogId, Types, Vote};
use dfs_env::Env;
use dfs_env::sim::SimWorld;
use openraft::EntryPayload;
use openraft::impls::leader_id_adv::LeaderId;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::type_config::TypeConfigExt;
use std::io;
use std::time::Duration;
use tokio::sync::oneshot;

fn entry(index: u64) -> Entry {
    let leader_id = LeaderId {
        term: 1,
        node_id: 1,
    };
    Entry {
        log_id: LogId { leader_id, index },
        payload: EntryPayload::Blank,
    }
}

async fn append(journal: &Journal, index: u64) -> io::Result<oneshot::Receiver<io::Result<()>>> {
    let (tell, told) = Types::oneshot();
    let flushed = IOFlushed::<Types>::signal(tell);
    let mut journal = journal.clone();
    journal.append([entry(index)], flushed).await?;
    Ok(told)
}

/// The mark is written while no caller waits. Writes that arrive while this fails also get an answer.
#[test]
fn who_writes_while_the_mark_fails_hears_of_it() {
    SimWorld::run(1, |world| async move {
        let env: Env = world.node("sequencer");
        let disk = world.disk("sequencer", "journal");
        let opened = Journal::open(&env, disk.open_disk(), 1 << 20, None).await;
        let mut journal = opened.expect("it is new");
        let leader_id = entry(1).log_id.leader_id;
        let vote = Vote {
            leader_id,
            committed: true,
        };
        journal.save_vote(&vote).await.expect("written");
        let told = append(&journal, 1).await.expect("queued");
        told.await.expect("an answer").expect("written");
        let committed = Some(entry(1).log_id);
        journal.save_committed(committed).await.expect("noted");
        disk.set_sync_us(100_000, 100_001);
        disk.fail_one_sync_in(1);
        env.sleep(IDLE_AFTER + MARK_AFTER + Duration::from_millis(50))
            .await; // the mark is being written
        let told = append(&journal, 2).await.expect("queued");
        told.await
            .expect("an answer")
            .expect_err("nothing is written any more");
        assert!(append(&journal, 3).await.is_err());
    });
}
