//! Stages the situations in which four unsafe builds give wrong answers. Random faults would rarely cause them.
//!
//! A file moves between the directories `a` and `b`, and a reader lists them through a replica that is not the primary.
//! For three builds, this replica is cut off with some sequencers that must not be able to say where the log ends.
//! The cut is not healed, because a cluster with two leaders cannot recover.
use crate::client::{Client, address, wire};
use crate::cluster::{self, Cluster};
use crate::faults;
use crate::history::Asked;
use crate::network::Voting;
use crate::scenario::{Broken, CLIENTS};
use dfs_env::Env;
use dfs_fs::{Fs, FsConfig, When};
use dfs_rpc::pinned::Pinned;
use dfs_rpc::roles::Connector;
use dfs_wire::v1;
use dfs_wire::v1::admin_request;
use dfs_wire::v1::mutate::Op;
use std::sync::Arc;
use std::time::Duration;

const READER: &str = "reader";
const FILE_BYTES: usize = 10;
/// The time before the situation begins, in ms. The records of the start are folded by then.
const CALM_MS: (u64, u64) = (1_000, 2_000);
/// The time-out of the reader. A correct replica that is cut off does not answer.
const READ_WITHIN: Duration = Duration::from_secs(1);
/// These reads take longer than several elections.
const READS_APART: usize = 5;
const READ_APART_EVERY: Duration = Duration::from_millis(250);
/// In this time the learners receive the entry that promotes one of them.
const PROMOTION_WITHIN: Duration = Duration::from_secs(1);
/// The time between the steps of a rename. Several listings fit into it.
const BETWEEN_STEPS: Duration = Duration::from_millis(50);
/// These listings take longer than two renames.
const LISTINGS: usize = 30;
/// The simulated clock advances by one step between two listings, so they do not count as concurrent.
const LIST_EVERY: Duration = Duration::from_millis(1);

/// The situation for one unsafe build.
pub(crate) struct Stage<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) env: &'a Env,
    pub(crate) writer: &'a Client,
    pub(crate) broken: Broken,
    /// The situation is the same, but the build is correct.
    pub(crate) is_control: bool,
}

impl Stage<'_> {
    /// Records the operations in the history of the writer.
    pub(crate) async fn play(&self) -> Result<(), String> {
        self.break_the_build();
        self.writer.make_directory("a").await;
        self.writer.make_directory("b").await;
        Box::pin(self.writer.write("a/x", FILE_BYTES)).await;
        let operator = self.cluster.outsider(self.env, "admin");
        let mut learners = Vec::new();
        if [Broken::VotingLearners, Broken::NoJointConsensus].contains(&self.broken) {
            while let Some(name) = self.cluster.join_another() {
                let id = faults::add_learner(self.cluster, self.env, &operator, name).await;
                learners.push(Learner { name, id });
            }
        }
        let calm_ms = CALM_MS.0 + self.writer.world.below(CALM_MS.1 - CALM_MS.0);
        self.env.sleep(Duration::from_millis(calm_ms)).await;
        let primary = self.cluster.primary().await;
        let replica = other_than(self.cluster.materializers(), primary);
        let reader = Box::pin(self.reader(replica)).await?;
        reader.read("a", When::Head, Asked::List).await;
        if self.broken == Broken::TwoStepRename {
            Box::pin(self.rename_while_listing(&reader)).await;
            return Ok(());
        }
        let leader = self.cluster.leader().await;
        self.cut_off(replica, leader, &learners);
        if self.broken == Broken::NoJointConsensus {
            self.interrupt_promotion(&operator, leader, learners[0].id)
                .await;
        }
        Box::pin(self.rename("a/x", "b/x")).await;
        for _ in 0..READS_APART {
            self.env.sleep(READ_APART_EVERY).await;
            reader.read("a", When::Head, Asked::List).await;
        }
        Ok(())
    }

    fn break_the_build(&self) {
        let network = &self.cluster.network;
        network.keep_steady();
        match self.broken {
            _ if self.is_control => {}
            Broken::VotingLearners => network.let_learners_vote(Voting::WhenAdded),
            Broken::NoJointConsensus => network.let_learners_vote(Voting::WhenPromoted),
            Broken::DeposedReads => network.leave_ends_unconfirmed(),
            _ => {}
        }
    }

    /// Returns a client that asks only this materializer. It never sees a newer state, so it accepts an old one.
    async fn reader(&self, replica: &str) -> Result<Client, String> {
        let env = self.writer.world.node(READER);
        let connector: Arc<dyn Connector> = Arc::new(Pinned {
            all: self.cluster.outsider(&env, READER),
            materializer: cluster::address(replica),
        });
        let config = FsConfig {
            actor: READER.into(),
            timeout: READ_WITHIN,
            ..FsConfig::default()
        };
        let fs = Fs::connect(env, connector.clone(), config).await;
        Ok(Client {
            name: READER.into(),
            fs: fs.map_err(|refusal| format!("the reader cannot connect: {refusal:?}"))?,
            connector,
            ..self.writer.clone()
        })
    }

    /// Separates the replica, one of the three voters and the learners from all other processes. With two learners,
    /// they are three of five members.
    fn cut_off(&self, replica: &'static str, leader: &'static str, learners: &[Learner]) {
        let voter = match self.broken {
            Broken::VotingLearners => other_than(self.cluster.sequencers, leader),
            _ => leader,
        };
        let mut apart = vec![replica, voter];
        apart.extend(learners.iter().map(|learner| learner.name));
        let mut others: Vec<&'static str> = self.cluster.names().chain(CLIENTS).collect();
        others.retain(|name| !apart.contains(name));
        for name in apart {
            self.cluster.network.note(self.env, "cut off", name, &[]);
            self.cluster.network.cut_off(name, Some(others.clone()));
        }
    }

    /// Begins a promotion of which only the learners hear, and restarts the leader, so that its side must elect one.
    async fn interrupt_promotion(
        &self,
        operator: &Arc<dyn Connector>,
        leader: &'static str,
        id: u64,
    ) {
        let promote = admin_request::Op::Promote(v1::Promote { id });
        let promoting = faults::ask(operator, self.env, promote);
        let _unfinished = self.env.timeout(PROMOTION_WITHIN, promoting).await;
        self.cluster.crash(self.env, leader);
        self.cluster.start(leader);
    }

    async fn rename_while_listing(&self, reader: &Client) {
        let renaming = async {
            Box::pin(self.rename("a/x", "b/x")).await;
            self.env.sleep(BETWEEN_STEPS).await;
            Box::pin(self.rename("b/x", "a/x")).await;
        };
        let listing = async {
            for turn in 0..LISTINGS {
                let directory = ["a", "b"][turn % 2];
                reader.read(directory, When::Head, Asked::List).await;
                self.env.sleep(LIST_EVERY).await;
            }
        };
        futures::future::join(Box::pin(renaming), Box::pin(listing)).await;
    }

    /// Records one rename. The unsafe build makes the new name first, and removes the old one with another record.
    async fn rename(&self, from: &str, to: &str) {
        let op = Op::Rename(v1::Rename {
            from: Some(wire(from)),
            to: Some(wire(to)),
            no_replace: false,
        });
        let (fs, from, to) = (&self.writer.fs, address(from), address(to));
        let doing = async {
            if self.broken != Broken::TwoStepRename || self.is_control {
                return fs.rename(&from, &to, false).await;
            }
            fs.copy(&from, When::Head, &to, false).await?;
            self.env.sleep(BETWEEN_STEPS).await;
            fs.remove(&from, false).await
        };
        self.writer.mutate(op, Box::pin(doing)).await;
    }
}

struct Learner {
    name: &'static str,
    id: u64,
}

fn other_than(names: &[&'static str], name: &str) -> &'static str {
    let other = names.iter().copied().find(|other| *other != name);
    other.expect("a staged cluster has several processes of each role")
}
