//! Finds a role. A role of this process is called directly, others over connections that stay open.
use crate::caller::{Caller, Speaker};
use crate::credentials::{Credentials, needs_tls};
use crate::encryption::Encryption;
use crate::leading::{Dial, Leading};
use crate::lineage::Run;
use crate::remote::{
    Connection, RemoteEncryption, RemoteFigures, RemoteLogUnit, RemoteMaterializer, RemotePeer,
    RemoteSequencer, audit_page, identified, keep_spans, spans,
};
use crate::roles::{Connector, Figures, LogUnit, Materializer, Peer, PeerConnector, Sequencer};
use crate::serve::SharedRoles;
use crate::tls::{RemoteCertificates, Tls};
use crate::trace::ring;
use async_trait::async_trait;
use bytes::Bytes;
use dfs_env::Env;
use dfs_wire::limits::PROTOCOL_VERSION;
use dfs_wire::{Code, Refusal, v1};
use futures::stream::{self, StreamExt};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A client offers the spans of a request to this many processes at a time, because usually one of them answers at
/// once.
const ASKED_AT_ONCE: usize = 3;

/// The connections of a process. Its own roles are called directly.
pub struct NodeConnector {
    env: Env,
    local: SharedRoles,
    /// The address at which this process answers; empty while it does not.
    own_address: Mutex<String>,
    sequencers: Vec<String>,
    greeting: Mutex<v1::Greeting>,
    speaker: Speaker,
    connections: Mutex<BTreeMap<String, Connection>>,
    leading: Leading,
}

impl NodeConnector {
    /// `sequencers` has the host:port of each sequencer. It may be empty if the sequencer is local.
    pub fn new(env: Env, local: SharedRoles, sequencers: Vec<String>) -> Arc<NodeConnector> {
        let greeting = v1::Greeting {
            protocol: PROTOCOL_VERSION,
            ..Default::default()
        };
        Arc::new(NodeConnector {
            env,
            local,
            own_address: Mutex::default(),
            sequencers,
            greeting: Mutex::new(greeting),
            speaker: Speaker::default(),
            connections: Mutex::default(),
            leading: Leading::default(),
        })
    }

    /// Sets the identity that later connections state. It is known once the process is registered, or from a profile.
    /// Processes of other clusters are then refused, unless `cluster_id` is empty.
    pub fn identify(&self, cluster_id: bytes::Bytes, node_id: u64, incarnation: u64, role: &str) {
        self.leading.expect_cluster(cluster_id.clone());
        *self.greeting.lock() = v1::Greeting {
            cluster_id,
            protocol: PROTOCOL_VERSION,
            node_id,
            incarnation,
            role: role.to_string(),
        };
    }

    /// Sets the user or member for whom this process makes its own calls ([`Caller::own`]).
    pub fn speak_for(&self, caller: &Caller) {
        self.speaker.set(caller);
    }

    /// Sends these credentials with all later calls. Call it before the first one, and again to replace a token.
    /// Connections without TLS are then refused.
    pub fn sign_in(&self, credentials: Credentials) {
        self.speaker.sign_in(&credentials);
        self.connections.lock().retain(|_, kept| kept.is_encrypted);
    }

    /// Asks the sequencers which user they take this process for, and returns the first answer.
    ///
    /// # Errors
    /// The error of the last one, if none answers.
    pub async fn identified(&self) -> Result<v1::Identified, Refusal> {
        let mut asking = stream::FuturesUnordered::new();
        asking.extend(self.sequencers.iter().map(|at| self.identified_at(at)));
        let mut last = Refusal::new(Code::Unavailable, "sequencer", "no address is configured");
        while let Some(answer) = asking.next().await {
            match answer {
                Ok(user) => return Ok(user),
                Err(refusal) => last = refusal,
            }
        }
        Err(last)
    }

    async fn identified_at(&self, address: &str) -> Result<v1::Identified, Refusal> {
        identified(&self.connection(address).await?).await
    }

    /// Returns the run of the system that this process uses; see [`Run`].
    pub fn run(&self) -> Run {
        self.leading.run()
    }

    /// From now on, ignores copies of the system that are in this run.
    pub fn remember(&self, run: Run) {
        self.leading.remember(run);
    }

    /// From now on, refuses sequencers of other clusters.
    pub fn belong_to(&self, cluster_id: Bytes) {
        self.leading.belong_to(cluster_id);
    }

    /// From now on, calls to `address` stay in this process.
    pub fn answer_at(&self, address: impl Into<String>) {
        *self.own_address.lock() = address.into();
    }

    /// Returns the certificates for new connections. A client sets its CA there before the first call.
    pub fn tls(&self) -> Tls {
        self.local.read().tls.clone()
    }

    /// Opens a new connection to the process at this address, to ask it about certificates.
    ///
    /// # Errors
    /// If the process cannot be reached.
    pub async fn certificates(&self, address: &str) -> Result<RemoteCertificates, Refusal> {
        Ok(RemoteCertificates::new(self.open(address).await?))
    }

    /// Returns the sequencers with which it was made.
    pub fn sequencers(&self) -> &[String] {
        &self.sequencers
    }

    /// Returns the configured sequencers, and those that this process has heard of.
    pub(crate) fn sequencer_addresses(&self) -> Vec<String> {
        self.leading.addresses(&self.sequencers)
    }

    /// Lets later calls open new connections instead of using those without TLS.
    pub(crate) fn forget_plain(&self) {
        self.connections.lock().retain(|_, kept| kept.is_encrypted);
    }

    async fn open(&self, address: &str) -> Result<Connection, Refusal> {
        self.open_in(self.stated_cluster(), address).await
    }

    async fn open_in(&self, cluster_id: Bytes, address: &str) -> Result<Connection, Refusal> {
        let greeting = v1::Greeting {
            cluster_id,
            ..self.greeting.lock().clone()
        };
        Connection::open(address, greeting, self.speaker.clone(), &self.tls()).await
    }

    fn stated_cluster(&self) -> Bytes {
        self.greeting.lock().cluster_id.clone()
    }

    async fn connection(&self, address: &str) -> Result<Connection, Refusal> {
        self.connection_in(self.stated_cluster(), address).await
    }

    /// Connects to a member that the sequencer has listed. It must have the same cluster, even if no profile states one.
    async fn member(&self, address: &str) -> Result<Connection, Refusal> {
        self.connection_in(self.leading.cluster_id(), address).await
    }

    async fn connection_in(&self, cluster_id: Bytes, address: &str) -> Result<Connection, Refusal> {
        let kept = self.connections.lock().get(address).cloned();
        if let Some(connection) = kept.filter(|connection| !connection.is_broken()) {
            return Ok(connection.expecting(cluster_id));
        }
        let connection = Box::pin(self.open_in(cluster_id, address)).await?;
        if !connection.is_encrypted && self.speaker.has_credentials() {
            return Err(needs_tls(address));
        }
        self.connections
            .lock()
            .insert(address.to_string(), connection.clone());
        Ok(connection)
    }

    /// Returns the process at this address, to read its metrics.
    ///
    /// # Errors
    /// If the process cannot be reached.
    pub async fn figures(&self, address: &str) -> Result<Arc<dyn Figures>, Refusal> {
        let connection = self.member(address).await?;
        Ok(Arc::new(RemoteFigures::new(connection)))
    }

    /// Returns the process at this address, to see or rotate the keys of its disks.
    ///
    /// # Errors
    /// If the process cannot be reached.
    pub async fn encryption(&self, address: &str) -> Result<Arc<dyn Encryption>, Refusal> {
        let connection = self.member(address).await?;
        Ok(Arc::new(RemoteEncryption::new(connection)))
    }

    /// Returns a page of the audit stream of the process at this address.
    pub async fn audit_page(
        &self,
        address: &str,
        request: v1::AuditRequest,
    ) -> Result<v1::AuditPage, Refusal> {
        audit_page(&self.member(address).await?, request).await
    }

    /// Returns the spans that the process at this address has kept of a request.
    pub async fn spans(&self, address: &str, trace_id: u128) -> Result<v1::SpansAnswer, Refusal> {
        if self.is_own(address) {
            return Ok(v1::SpansAnswer {
                spans: ring::spans_of(trace_id, self.env.now()),
                left_out: ring::left_out(),
            });
        }
        spans(&self.member(address).await?, trace_id).await
    }

    /// Hands the spans that this process has of a request to one of the processes to which it is connected: the first
    /// that accepts them. If one hangs, others are still asked.
    ///
    /// # Errors
    /// The error of the last process, if none accepted them. This may take as long as the calls do, so the caller
    /// should set a limit.
    pub async fn leave_spans(
        &self,
        trace_id: u128,
        spans: &[v1::TracedSpan],
    ) -> Result<(), Refusal> {
        let connections: Vec<Connection> = self.connections.lock().values().cloned().collect();
        let whole = connections.iter().filter(|kept| !kept.is_broken());
        let offers = whole.map(|connection| keep_spans(connection, trace_id, spans.to_vec()));
        // With the closures in it, the compiler could not prove that this future is `Send`.
        let offers: Vec<_> = offers.collect();
        let mut offers = stream::iter(offers).buffer_unordered(ASKED_AT_ONCE);
        let mut last = Ok(()); // the process has no connections
        while let Some(kept) = offers.next().await {
            last = kept;
            if last.is_ok() {
                break;
            }
        }
        last
    }

    fn is_own(&self, address: &str) -> bool {
        *self.own_address.lock() == address
    }
}

#[async_trait]
impl Dial for NodeConnector {
    async fn dial(&self, address: &str) -> Result<Arc<dyn Sequencer>, Refusal> {
        let local = self.local.read().sequencer.clone();
        if let Some(local) = local.filter(|_| self.is_own(address)) {
            return Ok(local);
        }
        let connection = self.connection(address).await?;
        Ok(Arc::new(RemoteSequencer::new(connection)))
    }

    fn hang_up(&self, address: &str) {
        self.connections.lock().remove(address);
    }

    fn speaker(&self) -> Caller {
        self.speaker.caller()
    }
}

#[async_trait]
impl PeerConnector for NodeConnector {
    async fn peer(&self, voter: u64, address: &str) -> Result<Arc<dyn Peer>, Refusal> {
        // The address may be from an earlier start: the voter runs in this process.
        if let Some(local) = self.local.read().peers.get(&voter).cloned() {
            return Ok(local);
        }
        let connection = self.open(address).await?;
        Ok(Arc::new(RemotePeer::new(connection)))
    }
}

#[async_trait]
impl Connector for NodeConnector {
    async fn sequencer(&self) -> Result<Arc<dyn Sequencer>, Refusal> {
        let mut addresses = self.sequencers.clone();
        // The group of this process's sequencer may have grown since it was configured.
        if self.local.read().sequencer.is_some() {
            addresses.push(self.own_address.lock().clone());
        }
        self.leading.find(&self.env, self, &addresses).await
    }

    fn witness(&self) -> Option<v1::Witness> {
        self.local.read().witness()
    }

    async fn unit(&self, unit_id: u64, address: &str) -> Result<Arc<dyn LogUnit>, Refusal> {
        if let Some(local) = self.local.read().units.get(&unit_id).cloned() {
            return Ok(local);
        }
        Ok(Arc::new(RemoteLogUnit::new(self.member(address).await?)))
    }

    async fn materializer(&self, address: &str) -> Result<Arc<dyn Materializer>, Refusal> {
        let local = self.local.read().materializer.clone();
        if let Some(local) = local.filter(|_| self.is_own(address)) {
            return Ok(local);
        }
        Ok(Arc::new(RemoteMaterializer::new(
            self.member(address).await?,
        )))
    }
}
