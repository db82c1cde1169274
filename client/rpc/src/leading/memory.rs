//! Remembers the sequencer that leads, the voters, and the run of the system that this process has used.
use crate::expected_cluster::is_another;
use crate::lineage::Run;
use crate::roles::Sequencer;
use bytes::Bytes;
use dfs_env::Env;
use dfs_wire::v1;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

/// Has no references to its users, so the connection to a sequencer is dropped when nobody uses it any more.
#[derive(Default)]
pub(super) struct Memory {
    known: Mutex<Known>,
}

#[derive(Default)]
struct Known {
    leader: Option<Arc<Found>>,
    /// Counts the leaders, so that the failure of an old one does not affect the present one.
    serial: u64,
    /// The voters that the last leader listed. All voters that were configured may have been replaced.
    voters: BTreeSet<String>,
    /// The Raft index of that list.
    voters_index: u64,
    /// The run of the system that this process has used. A copy of the system is ignored.
    run: Run,
    /// The cluster that this process belongs to, expects or has used; empty: none yet.
    cluster_id: Bytes,
    /// True if this process has roles of the cluster, and does not only send requests to it.
    is_member: bool,
    /// The address of a sequencer that fell silent. The connection to it must not be used again.
    silent: Option<String>,
}

/// The system that this process belongs to.
pub(super) struct Belonging {
    pub(super) is_member: bool,
    pub(super) run: Run,
}

/// The list of voters that the last leader has sent.
pub(super) struct Voters {
    pub(super) count: usize,
    /// The Raft index of the list.
    pub(super) index: u64,
}

impl Memory {
    pub(super) fn leader(&self) -> Option<Arc<Found>> {
        self.known.lock().leader.clone()
    }

    /// Remembers a sequencer as the leader.
    pub(super) fn set_leader(&self, env: &Env, answered: Answered) -> Arc<Found> {
        let mut known = self.known.lock();
        known.serial += 1;
        let status = answered.status.clone();
        let leader = Arc::new(Found::new(env, answered, Some(known.serial)));
        known.leader = Some(leader.clone());
        known.learn(status);
        leader
    }

    /// Forgets this sequencer, unless another one was found since.
    pub(super) fn forget(&self, found: &Found) {
        let mut known = self.known.lock();
        if Some(known.serial) == found.serial {
            known.leader = None;
        }
    }

    /// Forgets a sequencer that no longer answers, and ends all calls that wait for it.
    pub(super) fn set_silent(&self, found: &Found) {
        self.forget(found);
        self.known.lock().silent = Some(found.address.clone());
        found.silent.send_replace(true);
    }

    /// Returns the address of a sequencer that fell silent, once.
    pub(super) fn take_silent(&self) -> Option<String> {
        self.known.lock().silent.take()
    }

    /// Learns the run, the cluster and the voters from the status of a leader.
    pub(super) fn learn(&self, status: v1::SequencerStatusAnswer) {
        self.known.lock().learn(status);
    }

    /// Returns the configured addresses, and those of all voters that the last leader listed.
    pub(super) fn addresses(&self, configured: &[String]) -> BTreeSet<String> {
        let known = self.known.lock();
        configured.iter().chain(&known.voters).cloned().collect()
    }

    pub(super) fn voters(&self) -> Voters {
        let known = self.known.lock();
        Voters {
            count: known.voters.len(),
            index: known.voters_index,
        }
    }

    pub(super) fn run(&self) -> Run {
        self.known.lock().run
    }

    pub(super) fn set_run(&self, run: Run) {
        self.known.lock().run = run;
    }

    /// Forgets the run if it is that of a sequencer which has halted because its directory is an older copy. The newest
    /// copy does not know this run, and would be ignored for ever.
    pub(super) fn forget_run_of_halted(&self, status: &v1::SequencerStatusAnswer) {
        let mut known = self.known.lock();
        if !status.halted.is_empty() && known.run == Run::of(status.lineage.as_ref()) {
            known.run = Run::default();
        }
    }

    pub(super) fn cluster_id(&self) -> Bytes {
        self.known.lock().cluster_id.clone()
    }

    pub(super) fn expect_cluster(&self, cluster_id: Bytes) {
        if !cluster_id.is_empty() {
            self.known.lock().cluster_id = cluster_id;
        }
    }

    pub(super) fn belonging(&self) -> Belonging {
        let known = self.known.lock();
        Belonging {
            is_member: known.is_member,
            run: known.run,
        }
    }

    pub(super) fn belong_to(&self, cluster_id: Bytes) {
        let mut known = self.known.lock();
        (known.cluster_id, known.is_member) = (cluster_id, true);
    }
}

impl Known {
    fn learn(&mut self, status: v1::SequencerStatusAnswer) {
        if is_another(&self.cluster_id, &status.cluster_id) {
            self.leader = None; // the next search refuses it
            return;
        }
        if status.lineage.is_some() && status.halted.is_empty() {
            self.run = Run::of(status.lineage.as_ref());
        }
        if !status.cluster_id.is_empty() {
            self.cluster_id = status.cluster_id;
        }
        self.voters = status.voter_addresses.into_iter().collect();
        self.voters_index = status.voters_index;
    }
}

/// A sequencer that has answered with its status.
pub(super) struct Answered {
    pub(super) address: String,
    pub(super) sequencer: Arc<dyn Sequencer>,
    pub(super) status: v1::SequencerStatusAnswer,
    /// The time that the answer took, on an open connection.
    pub(super) round_trip: Duration,
}

impl Answered {
    pub(super) fn leads(&self) -> bool {
        self.status.is_of_leader()
    }
}

/// A sequencer that was found. It is kept as long as somebody uses it.
pub(super) struct Found {
    /// `None`: it does not lead, and is not remembered.
    serial: Option<u64>,
    pub(super) address: String,
    pub(super) sequencer: Arc<dyn Sequencer>,
    pub(super) round_trip: Duration,
    /// Becomes true when the sequencer no longer answers. All calls that wait for it then end.
    silent: watch::Sender<bool>,
    /// Signals that the sequencer was called, or sent something. If it falls silent now, a caller waits.
    pub(super) used: Arc<Notify>,
    /// The status with which it was found, until somebody asks for the status or makes another call, which may change
    /// it.
    pub(super) first_status: Mutex<Option<FirstStatus>>,
}

pub(super) struct FirstStatus {
    pub(super) status: v1::SequencerStatusAnswer,
    pub(super) at: Instant,
}

impl Found {
    /// Keeps a sequencer that does not lead, without remembering it.
    pub(super) fn follower(env: &Env, answered: Answered) -> Arc<Found> {
        Arc::new(Found::new(env, answered, None))
    }

    fn new(env: &Env, answered: Answered, serial: Option<u64>) -> Found {
        let Answered {
            address,
            sequencer,
            status,
            round_trip,
        } = answered;
        let at = env.now();
        Found {
            serial,
            address,
            sequencer,
            round_trip,
            silent: watch::Sender::new(false),
            used: Arc::default(),
            first_status: Mutex::new(Some(FirstStatus { status, at })),
        }
    }

    pub(super) fn is_remembered(&self) -> bool {
        self.serial.is_some()
    }

    /// Waits until the sequencer no longer answers.
    pub(super) async fn falls_silent(&self) {
        let mut silent = self.silent.subscribe();
        if silent.wait_for(|silent| *silent).await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}
