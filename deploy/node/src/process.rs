//! Runs a whole process with its directory, port and roles, from the start to an orderly stop.
//!
//! `start` and `stop` are plain functions that return boxed futures. So the roles are compiled in this crate, and not
//! a second time in the binary.
use crate::certificate;
use crate::config::{NodeConfig, RoleName};
use crate::directory::Directory;
use crate::http::Http;
use crate::roles::{Place, RoleSet};
use crate::traces::Traces;
use crate::{access_file, followed, port};
use dfs_env::{Env, Task};
use dfs_rpc::caller::Caller;
use dfs_rpc::connector::NodeConnector;
use dfs_rpc::serve::{SharedRoles, serve};
use dfs_wire::Refusal;
use futures::future::BoxFuture;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::oneshot;

/// The longest time for an orderly stop. After it, the rest ends as if the process was killed, which is safe.
const STOP_WITHIN: Duration = Duration::from_secs(5);

/// The time for sending the last spans, which are not worth a longer wait.
const TRACES_WITHIN: Duration = Duration::from_millis(500);

/// A running process.
pub struct Node {
    env: Env,
    address: SocketAddr,
    roles: Arc<RoleSet>,
    http: Option<Http>,
    traces: Option<Traces>,
    connector: Arc<NodeConnector>,
    stop_serving: Option<oneshot::Sender<()>>,
    serving: Task<()>,
}

impl Node {
    /// Opens the directory, opens the port, starts the roles and joins the cluster.
    ///
    /// # Errors
    /// If the directory is in use, the port is taken, or the cluster refuses this process.
    pub fn start(env: &Env, config: NodeConfig) -> BoxFuture<'_, anyhow::Result<Node>> {
        Box::pin(Node::begin(env, config))
    }

    async fn begin(env: &Env, config: NodeConfig) -> anyhow::Result<Node> {
        config.check()?;
        let env = env.group("node");
        let directory = Directory::open(&env, &config).await?;
        let listener = port::take("listen", &config.listen).await?;
        let address = listener.local_addr()?;
        let traces = match &config.traces {
            Some(collector) => Some(Traces::start(&env, collector, "dfs")?),
            None => None,
        };
        let http = match &config.metrics {
            Some(listen) => Some(Http::open(&env, listen).await?),
            None => None,
        };
        let advertised = config
            .advertise
            .clone()
            .unwrap_or_else(|| address.to_string());
        let keyring = certificate::config(&config, &directory, &advertised)?;
        let shared = access_file::open(&env, directory.disk()).await?;
        let connector = NodeConnector::new(env.clone(), shared.clone(), sequencers(&config));
        connector.answer_at(advertised.clone());
        recognize(&env, &directory, &connector).await?;
        certificate::open(&env, keyring, &shared, &connector).await?;
        certificate::await_table(&config, &directory, &shared);
        shared.write().admits_strangers = config.insecure;
        let (stop_serving, stopped) = oneshot::channel();
        let serving = serve_on(&env, listener, shared.clone(), stopped);
        let place = Place {
            env: env.clone(),
            config,
            directory,
            connector: connector.clone(),
            peers: connector.clone(),
            shared,
            address: advertised,
            views: None,
        };
        let roles = match RoleSet::start(place).await {
            Ok(roles) => Arc::new(roles),
            Err(error) => {
                env.stop().await; // all roles that were started release their directories
                return Err(error);
            }
        };
        let owner = &roles.owner;
        connector.identify(
            roles.cluster_id.clone(),
            owner.node_id,
            owner.incarnation,
            "node",
        );
        connector.speak_for(&Caller::member(owner.node_id));
        roles.tell();
        if let Some(http) = &http {
            http.show(roles.clone());
        }
        Ok(Node {
            env,
            address,
            roles,
            http,
            traces,
            connector,
            stop_serving: Some(stop_serving),
            serving,
        })
    }

    /// The address of all roles of this process.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The address of the HTTP port, if there is one.
    pub fn metrics_address(&self) -> Option<SocketAddr> {
        self.http.as_ref().map(|http| http.address)
    }

    /// Returns the connector to every role of the cluster. It reaches the roles of this process directly.
    pub fn connector(&self) -> Arc<NodeConnector> {
        self.connector.clone()
    }

    /// Returns the group of tasks that end with this process.
    pub fn env(&self) -> &Env {
        &self.env
    }

    pub fn roles(&self) -> &RoleSet {
        &self.roles
    }

    /// Waits until this process serves reads and writes, or answers them with the lost range of the log.
    pub async fn ready(&self) {
        self.roles.serving().await;
    }

    /// Waits until a role has ended permanently, and returns the reason.
    pub async fn failed(&self) -> Refusal {
        self.roles.failed().await
    }

    /// Hands over the leadership, finishes running work and stores everything, within 5 s.
    pub fn stop(self) -> BoxFuture<'static, ()> {
        Box::pin(self.end())
    }

    async fn end(mut self) {
        let orderly = async {
            self.roles.stop().await;
            if let Some(stop) = self.stop_serving.take() {
                let _ = stop.send(());
            }
            // An open connection of a client must not delay the stop.
            let _ = self
                .env
                .timeout(Duration::from_millis(200), &mut self.serving)
                .await;
        };
        if self.env.timeout(STOP_WITHIN, orderly).await.is_err() {
            tracing::warn!(
                "the stop took too long; some records are applied again at the next start"
            );
        }
        drop(self.http.take());
        if let Some(traces) = self.traces.take() {
            traces.stop(TRACES_WITHIN).await;
        }
        self.env.stop().await;
    }
}

/// Returns the addresses of the sequencers. If this process runs the only ones, it needs none.
fn sequencers(config: &NodeConfig) -> Vec<String> {
    if config.runs(RoleName::Sequencer) && !config.join && config.sequencers.len() < 2 {
        Vec::new()
    } else {
        config.sequencers.clone()
    }
}

/// Tells the connector who this process is, and which run of the system it has followed.
async fn recognize(
    env: &Env,
    directory: &Directory,
    connector: &Arc<NodeConnector>,
) -> anyhow::Result<()> {
    let disk = directory.disk();
    connector.belong_to(directory.cluster_id());
    if directory.node_id() != 0 {
        // A sequencer that this process does not follow has to know who says so, before it can register.
        connector.speak_for(&Caller::member(directory.node_id()));
    }
    connector.remember(followed::read(&*disk).await?);
    let kept = followed::keep(env.clone(), disk, connector.clone());
    env.spawn("followed", kept);
    Ok(())
}

fn serve_on(
    env: &Env,
    listener: TcpListener,
    shared: SharedRoles,
    stopped: oneshot::Receiver<()>,
) -> Task<()> {
    env.spawn("serve", async move {
        let stop = async {
            let _ = stopped.await;
        };
        if let Err(error) = serve(listener, shared, stop).await {
            tracing::error!(%error, "the port has failed: restart the process");
        }
    })
}
