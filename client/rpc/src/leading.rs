//! Finds the sequencer that leads, and follows it until it fails.
//!
//! - `search.rs`: asks all sequencers at once which of them leads
//! - `memory.rs`: remembers the answer, the voters, and the run of the system
//! - `watch.rs`: notices when the sequencer falls silent
//! - `followed.rs`: calls the sequencer, and forgets it when a call fails
mod followed;
mod memory;
mod search;
mod watch;

use crate::caller::Caller;
use crate::lineage::Run;
use crate::roles::Sequencer;
use async_trait::async_trait;
use bytes::Bytes;
use dfs_env::Env;
use dfs_wire::Refusal;
use followed::Followed;
use memory::{Found, Memory};
use std::sync::Arc;

/// Reaches the sequencer at an address.
#[async_trait]
pub trait Dial: Send + Sync {
    async fn dial(&self, address: &str) -> Result<Arc<dyn Sequencer>, Refusal>;
    /// Drops the connection to this address, because it no longer works.
    fn hang_up(&self, address: &str);
    /// Returns the user or member for whom this process makes its own calls.
    fn speaker(&self) -> Caller {
        Caller::own().clone()
    }
}

/// Remembers which sequencer leads. Clones share this memory.
#[derive(Clone, Default)]
pub struct Leading {
    memory: Arc<Memory>,
}

impl Leading {
    /// Returns the sequencer that leads. If none does, returns another one that answers, and does not remember it: it
    /// refuses what only a leader can do, but it can report its status.
    ///
    /// # Errors
    /// If no sequencer answers.
    pub async fn find(
        &self,
        env: &Env,
        dial: &dyn Dial,
        addresses: &[String],
    ) -> Result<Arc<dyn Sequencer>, Refusal> {
        if let Some(leader) = self.memory.leader() {
            return Ok(self.followed(env, leader));
        }
        let answered = search::search(env, dial, &self.memory, addresses).await?;
        let has_others = answered.status.voter_addresses.len() > 1;
        let found = match answered.leads() {
            true => self.memory.set_leader(env, answered),
            false => Found::follower(env, answered),
        };
        // The streams of a follower stay open even if it leads later, so its users must also learn when it falls silent.
        if found.is_remembered() || has_others {
            watch::begin(env, &self.memory, &found);
        }
        Ok(self.followed(env, found))
    }

    fn followed(&self, env: &Env, found: Arc<Found>) -> Arc<dyn Sequencer> {
        Arc::new(Followed {
            env: env.clone(),
            found,
            memory: self.memory.clone(),
        })
    }

    /// Returns these addresses, and those of the voters that were heard of.
    pub(crate) fn addresses(&self, configured: &[String]) -> Vec<String> {
        self.memory.addresses(configured).into_iter().collect()
    }

    /// Returns the run of the system that this process uses, or the default if it has used none yet.
    pub fn run(&self) -> Run {
        self.memory.run()
    }

    /// Restores the run that an earlier process with this directory or profile has used.
    pub fn remember(&self, run: Run) {
        self.memory.set_run(run);
    }

    /// Returns the cluster that this process expects or has used; empty: none yet.
    pub(crate) fn cluster_id(&self) -> Bytes {
        self.memory.cluster_id()
    }

    /// Refuses the sequencers of other clusters, without making this process a member. An empty id changes nothing.
    pub(crate) fn expect_cluster(&self, cluster_id: Bytes) {
        self.memory.expect_cluster(cluster_id);
    }

    /// Sets the cluster that this process belongs to: sequencers of others are refused.
    pub fn belong_to(&self, cluster_id: Bytes) {
        self.memory.belong_to(cluster_id);
    }
}
