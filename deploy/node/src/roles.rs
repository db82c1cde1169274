//! Starts the roles of one process and registers them. Works over TCP and in simulations.
mod away;
mod figures;
mod led;
mod materializer;
mod outage;
mod retries;
mod sequencer;
mod unit;

use crate::config::{NodeConfig, RoleName};
use crate::directory::Directory;
use crate::encryption::ProcessKeys;
use crate::entries::AUDIT_DIR;
use anyhow::Context;
use dfs_env::{Env, Task};
/// For callers that keep folded state in another store than the disk.
pub use dfs_materializer::view;
use dfs_rpc::caller::Caller;
use dfs_rpc::members::{BeatSource, Heard, keep_alive};
use dfs_rpc::roles::{Connector, PeerConnector};
use dfs_rpc::serve::{Awaited, SharedRoles};
use dfs_wire::format::{FORMAT, understand};
use dfs_wire::limits::PROTOCOL_VERSION;
use dfs_wire::{Code, Refusal, v1};
use futures::future::BoxFuture;
use materializer::Materializers;
use parking_lot::Mutex;
use sequencer::Voters;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use unit::Units;
use view::View;

/// The pause between attempts to join, or to open a role again that has ended.
const RETRY_EVERY: Duration = Duration::from_millis(200);
/// After the first failed attempts to join, only one in this many is logged.
const REPORT_EVERY: u32 = 25;
/// Attempts after which a sequencer knows whether its directory is older than the log of the units: five seconds.
const JUDGED_AFTER: u32 = 25;

/// Creates the store for folded state each time when a materializer is opened.
pub type Views = Arc<dyn Fn() -> Arc<dyn View> + Send + Sync>;

/// Everything that a process needs before its roles can start.
pub struct Place {
    pub env: Env,
    pub config: NodeConfig,
    pub directory: Directory,
    /// Finds all roles, including those of this process.
    pub connector: Arc<dyn Connector>,
    /// Finds other voters of the sequencer.
    pub peers: Arc<dyn PeerConnector>,
    /// The roles of this process, for requests from others.
    pub shared: SharedRoles,
    /// host:port, which is reported to other processes.
    pub address: String,
    /// `None`: folded state is stored on disk, below the directory.
    pub views: Option<Views>,
}

/// Running roles.
pub struct RoleSet {
    env: Env,
    shared: SharedRoles,
    voters: Option<Arc<Voters>>,
    units: Arc<Units>,
    materializers: Arc<Materializers>,
    keys: Arc<ProcessKeys>,
    pub owner: v1::Owner,
    pub cluster_id: bytes::Bytes,
    heard: Heard,
    tasks: Mutex<Vec<Task<()>>>,
    config: NodeConfig,
    /// N1: the lock is held as long as the roles exist.
    _directory: Directory,
}

impl RoleSet {
    /// Starts the configured roles, in the order in which they need each other.
    ///
    /// # Errors
    /// If a directory cannot be used, or the cluster refuses this process.
    pub fn start(place: Place) -> BoxFuture<'static, anyhow::Result<RoleSet>> {
        // Boxed, so that the simulator does not compile the roles again.
        Box::pin(RoleSet::begin(place))
    }

    async fn begin(mut place: Place) -> anyhow::Result<RoleSet> {
        let gate = place.shared.read().gate.clone();
        if let Some(gate) = gate {
            dfs_rpc::audit::start(&place.env, &gate, place.config.dir.join(AUDIT_DIR)).await;
        }
        let voters = open_voters(&place).await?;
        // Supervision begins here, because the process joins through its own sequencer, whose disk may fail in the
        // meantime.
        let mut tasks: Vec<Task<()>> = Vec::new();
        tasks.extend(voters.iter().flat_map(|voters| voters.supervise()));
        let units = Units::open(&place).await?;
        let incarnation = place.env.random_u64();
        let registered = join_with(&place, &voters, incarnation, units.slots()).await?;
        place
            .directory
            .joined(&registered.cluster_id, registered.node_id)
            .await?;
        let owner = v1::Owner {
            node_id: registered.node_id,
            incarnation,
        };
        identify(&place, &registered, incarnation);
        let units = units.start(&place, &registered, owner);
        let keys = show_keys(&place);
        tasks.extend(keys.watch());
        let materializers = Materializers::new();
        let (heard, beating) = {
            let source = beats(&place, owner, units.clone(), materializers.clone());
            let gate = place.shared.read().gate.clone();
            keep_alive(&place.env, place.connector.clone(), source, gate)
        };
        let watching = led::tell(place.env.clone(), heard.clone());
        tasks.extend([beating, place.env.spawn("led", watching)]);
        tasks.extend(units.supervise(&place.env));
        if place.config.runs(RoleName::Materializer) {
            tasks.push(materializers.supervise(&place, owner, &registered, heard.members.clone()));
        }
        Ok(RoleSet {
            env: place.env,
            shared: place.shared,
            voters,
            units,
            materializers,
            keys,
            owner,
            cluster_id: registered.cluster_id,
            heard,
            tasks: Mutex::new(tasks),
            config: place.config,
            _directory: place.directory,
        })
    }

    /// Returns the latest list of members that this process has received.
    pub fn members(&self) -> Arc<v1::Members> {
        self.heard.members.borrow().clone()
    }

    /// Returns the data directory.
    pub fn dir(&self) -> &std::path::Path {
        &self.config.dir
    }

    /// Returns the materializer of this process while it is the primary.
    pub fn primary(&self) -> Option<Arc<dfs_materializer::MaterializerRole>> {
        self.materializers
            .running()
            .filter(|role| role.is_primary())
    }

    /// Waits until the materializer of this process serves reads. Returns immediately if there is none.
    pub async fn serving(&self) {
        self.materializers.serving(&self.env).await;
    }

    /// Waits until a role has ended and a restart cannot help. Returns the reason.
    pub async fn failed(&self) -> Refusal {
        let Some(voters) = &self.voters else {
            return self.materializers.failed().await;
        };
        tokio::select! {
            biased;
            refusal = voters.failed() => refusal,
            refusal = self.materializers.failed() => refusal,
        }
    }

    /// Stops the roles in order: the materializer first, and the sequencer last.
    pub async fn stop(&self) {
        for task in self.tasks.lock().drain(..) {
            task.abort();
        }
        self.materializers.stop().await;
        self.units.stop().await;
        if let Some(voters) = &self.voters {
            voters.stop().await;
        }
        let gate = self.shared.read().gate.clone();
        if let Some(gate) = gate {
            dfs_rpc::audit::flush(&gate).await;
        }
        let mut shared = self.shared.write();
        shared.peers.clear();
        (shared.sequencer, shared.materializer, shared.figures) = (None, None, None);
        shared.encryption = None;
        shared.units.clear();
        shared.awaited.clear();
    }
}

async fn open_voters(place: &Place) -> anyhow::Result<Option<Arc<Voters>>> {
    if !place.config.runs(RoleName::Sequencer) {
        return Ok(None);
    }
    Voters::open(place).await.map(Some)
}

/// Lets operators see and rotate the keys of this process.
fn show_keys(place: &Place) -> Arc<ProcessKeys> {
    let (config, vault) = (&place.config, place.directory.vault.clone());
    let dirs = place.directory.with_keys(config);
    let keys = ProcessKeys::new(place.env.clone(), config.encryption.clone(), vault, dirs);
    let keys = Arc::new(keys);
    place.shared.write().encryption = Some(keys.clone());
    keys
}

/// Waits until a role is open. In the meantime, people who ask for its state learn that nobody has to start it.
async fn opened<T>(shared: &SharedRoles, role: Awaited, opening: impl Future<Output = T>) -> T {
    let why = "it is opening its data";
    shared.write().awaited.insert(role, why.into());
    let opened = opening.await;
    shared.write().awaited.remove(&role);
    opened
}

/// Waits until a role has reported why it stops permanently.
async fn failure(failed: &watch::Sender<Option<Refusal>>) -> Refusal {
    let mut failed = failed.subscribe();
    loop {
        if let Some(refusal) = failed.borrow_and_update().clone() {
            return refusal;
        }
        if failed.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

/// Joins the cluster, unless a sequencer of this process ends permanently before that.
async fn join_with(
    place: &Place,
    voters: &Option<Arc<Voters>>,
    incarnation: u64,
    units: Vec<v1::UnitSlot>,
) -> anyhow::Result<v1::Registered> {
    let joining = join(place, incarnation, units);
    let Some(voters) = voters else {
        return joining.await;
    };
    tokio::select! {
        biased;
        joined = joining => joined,
        refusal = voters.failed() => Err(refusal).context("the sequencer ended"),
    }
}

/// Registers until the sequencer answers. Ends early only if a retry cannot help.
async fn join(
    place: &Place,
    incarnation: u64,
    units: Vec<v1::UnitSlot>,
) -> anyhow::Result<v1::Registered> {
    let request = v1::RegisterRequest {
        node_nonce: place.directory.nonce(),
        incarnation,
        roles: place
            .config
            .roles
            .iter()
            .map(|role| role.as_str().to_string())
            .collect(),
        address: place.address.clone(),
        rack: place.config.rack.clone(),
        rank: place.config.rank,
        units,
        node_id: place.directory.identity.node_id,
        format: FORMAT,
    };
    let mut attempts = 0;
    loop {
        match register(&*place.connector, request.clone()).await {
            Ok(registered) => {
                understand("the cluster", registered.format)
                    .context("this process cannot take part")?;
                return Ok(registered);
            }
            Err(refusal) if !refusal.is_retryable() && !tells_why(place, &refusal, attempts) => {
                let refusal = advise_joining(place, refusal);
                return Err(refusal).context("the cluster refuses this process");
            }
            Err(refusal) => {
                if attempts % REPORT_EVERY == REPORT_EVERY - 1 {
                    tracing::warn!(%refusal, "cannot register with the sequencer yet; trying again");
                }
                attempts += 1;
                place.env.sleep(RETRY_EVERY).await;
            }
        }
    }
}

/// Replaces the advice to get an access key, which is meant for users. A process needs a certificate.
fn advise_joining(place: &Place, refusal: Refusal) -> Refusal {
    let gate = place.shared.read().gate.clone();
    let has_certificate =
        place.config.tls.ca_file.is_some() || gate.is_some_and(|gate| gate.secret().is_some());
    if refusal.code() != Code::Denied || has_certificate {
        return refusal;
    }
    refusal.advice(
        "Get a join token with `dfsctl node add`, and start this process with --token TOKEN. \
         For an external CA, see deploy/docs/security.md",
    )
}

/// A sequencer whose directory is older than the log of the units keeps answering, so that `dfsctl status` can show the
/// reason. If one process is the whole system, the error of its start shows the reason.
fn tells_why(place: &Place, refusal: &Refusal, attempts: u32) -> bool {
    let has = |role| place.config.roles.contains(&role);
    let is_asked =
        has(RoleName::Sequencer) && !(has(RoleName::Unit) && has(RoleName::Materializer));
    match refusal.code() {
        Code::LogWentBack => is_asked,
        // It is being judged.
        Code::Mismatch => is_asked && attempts < JUDGED_AFTER,
        _ => false,
    }
}

async fn register(
    connector: &dyn Connector,
    request: v1::RegisterRequest,
) -> Result<v1::Registered, Refusal> {
    connector
        .sequencer()
        .await?
        .register(Caller::own(), request)
        .await
}

fn identify(place: &Place, registered: &v1::Registered, incarnation: u64) {
    // FOLD-A4: a process that is new, or was away, has the table of users before its units and materializer serve.
    let gate = place.shared.read().gate.clone();
    if let Some(gate) = gate {
        gate.hear_renewals(&registered.renewals);
        if let Some(table) = registered.access.as_deref() {
            gate.hear(table.clone());
        }
        if !crate::restore::is_unfinished(&place.config) {
            gate.set_joining(false);
        }
    }
    place.shared.write().identity = v1::Greeted {
        cluster_id: registered.cluster_id.clone(),
        protocol: PROTOCOL_VERSION,
        node_id: registered.node_id,
        incarnation,
        roles: place
            .config
            .roles
            .iter()
            .map(|role| role.as_str().to_string())
            .collect(),
    };
}

/// Creates the beats, in which this process reports its state ten times a second.
fn beats(
    place: &Place,
    owner: v1::Owner,
    units: Arc<Units>,
    materializers: Arc<Materializers>,
) -> BeatSource {
    let (env, address) = (place.env.clone(), place.address.clone());
    let directory = place.directory.shown(&env);
    Arc::new(move || {
        let progress = materializers.progress(env.now());
        v1::Beat {
            node_id: owner.node_id,
            incarnation: owner.incarnation,
            wall_us: env.wall_us(),
            units: units.space(),
            stepped_down: progress.stepped_down,
            store_full: progress.store_full,
            replica_of: progress.replica_of,
            ready_for: progress.ready_for,
            applied_lsn: progress.applied_lsn,
            durable_lsn: progress.durable_lsn,
            address: address.clone(),
            format: FORMAT,
            directory: directory.clone(),
            last_copies: progress.last_copies,
            last_copies_index: progress.last_copies_index,
            leaving: progress.leaving,
            primary_of: progress.primary_of,
            repair_after_s: progress.repair_after_s,
            ..v1::Beat::default()
        }
    })
}
