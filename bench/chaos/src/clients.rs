//! Makes clients for a run: ordinary ones, and clients that know only one materializer.
use dfs_env::Env;
use dfs_fs::{Fs, FsConfig};
use dfs_rpc::connector::NodeConnector;
use dfs_rpc::leading::Dial;
use dfs_rpc::pinned::Pinned;
use dfs_rpc::serve::SharedRoles;
use dfs_wire::Refusal;
use std::sync::Arc;
use std::time::Duration;

/// Checks are repeated, so each attempt is short.
const LOOK_TIMEOUT: Duration = Duration::from_secs(2);

/// Makes clients of one cluster, each with its own connections.
#[derive(Clone)]
pub(crate) struct Clients {
    pub(crate) env: Env,
    pub(crate) sequencers: Vec<String>,
    /// How long clients of the load wait for one attempt.
    pub(crate) patience: Duration,
}

impl Clients {
    /// Returns a client as any program would use it.
    pub(crate) async fn any(&self, actor: &str) -> Result<Fs, Refusal> {
        let config = FsConfig {
            attempt_timeout: self.patience,
            ..config(actor)
        };
        Fs::connect(self.env.clone(), self.connector(), config).await
    }

    /// Returns a client that asks only this materializer, and does not wait long for it.
    pub(crate) async fn pinned(
        &self,
        actor: &str,
        materializer: &str,
        timeout: Duration,
    ) -> Result<Fs, Refusal> {
        let pinned = Pinned {
            all: self.connector(),
            materializer: materializer.to_string(),
        };
        let config = FsConfig {
            timeout,
            attempt_timeout: timeout / 3,
            ..config(actor)
        };
        Fs::connect(self.env.clone(), Arc::new(pinned), config).await
    }

    /// Returns a client for `status`.
    pub(crate) async fn looking(&self) -> Result<Fs, Refusal> {
        let config = FsConfig {
            attempt_timeout: LOOK_TIMEOUT,
            ..config("chaos-eye")
        };
        Fs::connect(self.env.clone(), self.connector(), config).await
    }

    /// Returns true if the voter at this address says that it leads.
    pub(crate) async fn leads(&self, address: &str) -> bool {
        // Asks the voter itself. A connector would pass the call on to the leader.
        let asked = async { self.connector().dial(address).await?.status().await };
        let answered = self.env.timeout(LOOK_TIMEOUT, asked).await;
        matches!(answered, Ok(Ok(status)) if status.is_of_leader())
    }

    pub(crate) fn connector(&self) -> Arc<NodeConnector> {
        let sequencers = self.sequencers.clone();
        let connector = NodeConnector::new(self.env.clone(), SharedRoles::default(), sequencers);
        connector.identify(bytes::Bytes::new(), 0, 0, "client");
        connector
    }
}

fn config(actor: &str) -> FsConfig {
    FsConfig {
        actor: actor.to_string(),
        ..FsConfig::default()
    }
}
