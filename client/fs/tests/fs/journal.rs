//! Tests that a client continues the session of an earlier one, and learns the outcomes of its changes (FS-F8).

use std::sync::{Arc, Mutex};

use dfs_fs::{Address, Code, Fate, Fs, FsConfig, Journal, Seen, Sent, Succession};

use crate::fake::Cluster;

#[derive(Default)]
struct Memory {
    sent: Mutex<Vec<Sent>>,
    recalled: Mutex<Option<Fate>>,
    newest_record: Mutex<Option<Seen<()>>>,
}

impl Journal for Memory {
    fn recall(&self, _: &str) -> Fate {
        let recalled = self.recalled.lock().unwrap().take();
        recalled.unwrap_or(Fate::NotMade)
    }

    fn sending(&self, sent: Sent, _: &str) {
        self.sent.lock().unwrap().push(sent);
    }

    fn answered(&self, _: Sent, _: Fate) {}
}

async fn client(cluster: &Arc<Cluster>, memory: &Arc<Memory>, generation: u64) -> Fs {
    let succession = Succession {
        journal: memory.clone(),
        session: memory
            .sent
            .lock()
            .unwrap()
            .last()
            .map_or(0, |it| it.session),
        generation,
        newest_record: memory.newest_record.lock().unwrap().take(),
    };
    let (env, config) = (dfs_env::Env::real(), FsConfig::default());
    let connecting = Fs::connect_after(env, cluster.clone(), config, Some(succession));
    connecting.await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_successor_keeps_the_session_and_repeats_no_change() {
    let (cluster, memory) = (Cluster::new(), Arc::<Memory>::default());
    let [a, b] = ["/a", "/b"].map(|path| Address::new(path).unwrap());
    let first = client(&cluster, &memory, 0).await;
    let made = first.mkdir(&a, None, false).await.unwrap();
    *memory.newest_record.lock().unwrap() = Some(first.newest_record());
    drop(first);
    cluster.fail_over();

    // FOLD-S6: it waits while the log has other records.
    cluster.state.lock().later_us = 1000;
    let second = client(&cluster, &memory, 1).await;
    second.session().await.unwrap_err();
    cluster.state.lock().later_us = 0;
    let sent = memory.sent.lock().unwrap()[0];
    let fate = second.fate_of(sent).await.unwrap();
    assert!(matches!(fate, Fate::Made(it) if (it.lsn, it.inode) == (made.lsn, made.inode)));
    let never_arrived = Sent { slot: 1, ..sent };
    assert_eq!(second.fate_of(never_arrived).await.unwrap(), Fate::NotMade);

    *memory.recalled.lock().unwrap() = Some(fate);
    assert_eq!(second.mkdir(&a, None, false).await.unwrap().lsn, made.lsn);
    *memory.recalled.lock().unwrap() = Some(Fate::Unknown);
    let refusal = second.mkdir(&b, None, false).await.unwrap_err();
    assert_eq!(refusal.code(), Code::TimedOut);
    assert_eq!(memory.sent.lock().unwrap().len(), 1);

    assert!(second.mkdir(&b, None, false).await.unwrap().lsn > made.lsn);
    assert_eq!(second.session().await.unwrap(), sent.session);
    drop(second);

    cluster.state.lock().slots.open.clear();
    let third = client(&cluster, &memory, 2).await;
    assert_eq!(third.fate_of(sent).await.unwrap(), Fate::Unknown);
    assert!(third.has_session_ended(sent.session));
}
