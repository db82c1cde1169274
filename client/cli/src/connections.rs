//! The connections of a command: chooses the profiles of its clusters, and connects to each cluster once.
pub(crate) mod advice;
pub mod answering;
pub mod cause;
pub(crate) mod credentials;
pub mod profile;
pub mod remote;
pub mod tls;

use crate::consistency::Consistency;
use crate::failure::{Failure, Outcome, Unusable};
use crate::options::GlobalOptions;
use crate::owner::user_name;
use cause::{Diagnose, LastLook, Stop};
use dfs_env::given::text_variable;
use dfs_env::{Env, hex};
use dfs_fs::{Fs, FsConfig};
use dfs_rpc::connector::NodeConnector;
use dfs_rpc::roles::Connector;
use profile::{Profile, Profiles, SEQUENCER_DEFAULT};
use remote::Cluster;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// The clusters that a command uses.
pub struct Connections {
    env: Env,
    options: Arc<GlobalOptions>,
    pub(crate) diagnose: Diagnose,
    open: Arc<Open>,
    /// They belong to a batch, which also closes them.
    is_shared: bool,
    /// The addresses of the sequencers that have not answered yet.
    looks_for: Mutex<Option<(String, Instant)>>,
    /// The problem that stopped the cluster when something failed.
    cause: Mutex<Option<String>>,
    /// The name of the profile in use; `None` inside if there is none.
    current: OnceLock<Option<String>>,
    /// The profile that a command sets for all addresses that name none.
    chosen: OnceLock<String>,
    /// The profiles whose clusters this command has asked; `None` for a cluster without one.
    used: Mutex<BTreeSet<Option<String>>>,
    has_peer: AtomicBool,
    /// The failures of [`Connections::for_address`]. The lines of a batch do not share them, so each line tries again.
    failed: Mutex<BTreeMap<Option<String>, Failure>>,
}

#[derive(Default)]
struct Open {
    /// The clusters by profile. The first use connects.
    clusters: tokio::sync::Mutex<BTreeMap<Option<String>, Cluster>>,
    /// The connections to them, one for each profile. They are kept here after the cluster was closed.
    connectors: Mutex<Vec<Arc<NodeConnector>>>,
    /// Further clients of these clusters, with other names than that of the user.
    named_clients: Mutex<Vec<Fs>>,
    last_look: LastLook,
}

impl Connections {
    pub(crate) fn new(env: Env, options: Arc<GlobalOptions>, diagnose: Diagnose) -> Connections {
        Connections {
            env,
            options,
            diagnose,
            open: Arc::default(),
            is_shared: false,
            looks_for: Mutex::default(),
            cause: Mutex::default(),
            current: OnceLock::new(),
            chosen: OnceLock::new(),
            used: Mutex::default(),
            has_peer: AtomicBool::new(false),
            failed: Mutex::default(),
        }
    }

    /// Uses the open connections of a `batch`, unless the options of this line need others.
    pub(crate) fn shared_with(self, batch: &Connections) -> Connections {
        match self.options.connects_as(&batch.options) {
            true => Connections {
                open: batch.open.clone(),
                is_shared: true,
                ..self
            },
            false => self,
        }
    }

    /// Returns the profile that was named for the whole command; `None` if the current one is used.
    pub fn profile_in_use(&self) -> Option<&str> {
        let chosen = self.chosen.get().map(String::as_str);
        chosen.or_else(|| self.options.profile_unless_replaced())
    }

    /// Sets the profile for addresses that name none. Only the first call has an effect.
    pub fn use_profile(&self, name: String) {
        self.chosen.get_or_init(|| name);
    }

    /// Returns the profile in use if none is named, so that two addresses in one cluster have the same profile.
    /// `None` if there are no profiles, or `--sequencers` replaces them.
    pub(crate) fn named(&self, profile: Option<&str>) -> Outcome<Option<String>> {
        if !self.options.sequencers.is_empty() {
            return Ok(None);
        }
        if let Some(profile) = profile {
            return Ok(Some(profile.to_owned()));
        }
        if let Some(current) = self.current.get() {
            return Ok(current.clone());
        }
        let current = Profiles::load(&profile::path()?)?.current;
        Ok(self.current.get_or_init(|| current).clone())
    }

    /// Chooses in this order: options, environment, profile, default.
    pub(crate) fn profile(&self, name: Option<&str>) -> Outcome<Profile> {
        if !self.options.sequencers.is_empty() {
            return Ok(Profile {
                sequencers: self.options.sequencers.clone(),
                ..Profile::default()
            });
        }
        let profiles = Profiles::load(&profile::path()?)?;
        match name.or(profiles.current.as_deref()) {
            Some(name) => profiles.get(name).cloned(),
            None => Ok(Profile {
                sequencers: vec![SEQUENCER_DEFAULT.into()],
                ..Profile::default()
            }),
        }
    }

    /// Returns the certificates and the key with which a profile connects.
    pub(crate) fn tls_files_of(&self, name: Option<&str>) -> Outcome<Vec<PathBuf>> {
        let files = self.profile(name)?.tls.in_use();
        Ok(files.into_iter().flatten().collect())
    }

    /// Returns the profile for commands without an address, after its name if it is a stored one.
    pub fn own_profile(&self) -> Outcome<(Option<String>, Profile)> {
        let name = self.named(self.profile_in_use())?;
        let profile = self.profile(name.as_deref())?;
        Ok((name, profile))
    }

    /// Stores these sequencers in the profile that was used. Returns false if it already has them, or none was used.
    pub fn remember_sequencers(&self, addresses: &[String]) -> Outcome<bool> {
        if !self.options.sequencers.is_empty() || addresses.is_empty() {
            return Ok(false);
        }
        Profiles::change(|all| {
            let name = self.profile_in_use().or(all.current.as_deref());
            let Some(profile) = name.and_then(|name| all.profiles.get_mut(name)) else {
                return Ok(false);
            };
            Ok(std::mem::replace(&mut profile.sequencers, addresses.to_vec()) != addresses)
        })
    }

    /// Returns the cluster for commands without an address.
    pub async fn cluster(&self) -> Outcome<Cluster> {
        self.cluster_of(self.profile_in_use()).await
    }

    /// Returns the cluster of the profile, or of the one in use. Connects only once.
    pub async fn cluster_of(&self, profile: Option<&str>) -> Outcome<Cluster> {
        let cluster = self.open_once(self.named(profile)?).await?;
        self.check_replaced(profile, &cluster.connector).await?;
        Ok(cluster)
    }

    /// Does the same, but keeps a failure, so that a command with many addresses waits only once for a silent cluster.
    /// A command that retries must use [`Connections::cluster_of`].
    pub(crate) async fn for_address(&self, profile: Option<&str>) -> Outcome<Cluster> {
        let key = profile.map(str::to_owned);
        let key = key.or_else(|| self.named(None).ok().flatten());
        if let Some(failure) = locked(&self.failed).get(&key) {
            return Err(failure.clone());
        }
        self.cluster_of(profile).await.map_err(|failure| {
            let failure = failure.due_to(Unusable::Cluster(key.clone()));
            locked(&self.failed).insert(key, failure.clone());
            failure
        })
    }

    async fn open_once(&self, key: Option<String>) -> Outcome<Cluster> {
        let mut clusters = self.open.clusters.lock().await;
        if let Some(cluster) = clusters.get(&key) {
            locked(&self.used).insert(key);
            return Ok(cluster.clone());
        }
        let found = self.profile(key.as_deref())?;
        locked(&self.used).insert(key.clone());
        let cluster = self.cluster_at(&found).await?;
        clusters.insert(key, cluster.clone());
        Ok(cluster)
    }

    /// Refuses a profile that the user has named, if `--sequencers` leads to another cluster. Either one may be meant,
    /// and a change of the other could destroy data.
    async fn check_replaced(&self, name: Option<&str>, reached: &NodeConnector) -> Outcome {
        let given = &self.options.sequencers;
        let name = match name {
            Some(name) if !given.is_empty() && profile::exists(name)? => name,
            _ => return Ok(()),
        };
        let named = Profiles::load(&profile::path()?)?.get(name)?.clone();
        let is_named = |it: &String| named.sequencers.contains(it);
        if given.iter().any(is_named) {
            return Ok(());
        }
        let status = reached.sequencer().await?.status().await?;
        let is_same = match named.cluster_id.is_empty() {
            true => status.voter_addresses.iter().any(is_named),
            false => hex::encode(&status.cluster_id) == named.cluster_id,
        };
        if is_same {
            return Ok(());
        }
        let what = format!("cannot use the profile `{name}`");
        let why = format!(
            "--sequencers or DFSCTL_SEQUENCERS names another cluster: {}",
            given.join(",")
        );
        let advice = "Omit the profile, or omit --sequencers and unset DFSCTL_SEQUENCERS";
        Err(Failure::usage(what, why, advice))
    }

    /// Returns a cluster that has no profile yet.
    pub async fn cluster_at(&self, profile: &Profile) -> Outcome<Cluster> {
        let connector = self.reach(profile).await?;
        remote::connect(&self.env, profile, connector, self.config(profile)).await
    }

    /// Returns another client of a cluster, whose records have this name unless the user has signed in.
    pub async fn client_named(&self, cluster: &Cluster, actor: &str) -> Outcome<Fs> {
        let config = FsConfig {
            actor: actor.to_owned(),
            ..self.config(&Profile::default())
        };
        let connecting = Fs::connect(self.env.clone(), cluster.connector.clone(), config);
        let fs = Box::pin(connecting).await?;
        locked(&self.open.named_clients).push(fs.clone());
        Ok(fs)
    }

    /// Returns a connection to the sequencers of the cluster, even if nothing else in it answers.
    pub async fn connector(&self) -> Outcome<Arc<NodeConnector>> {
        let found = self.profile(self.profile_in_use())?;
        let name = self.named(self.profile_in_use())?;
        locked(&self.used).insert(name);
        let reached = self.reach(&found).await?;
        self.check_replaced(self.profile_in_use(), &reached).await?;
        Ok(reached)
    }

    /// Does the same for a cluster that need not have a stored profile.
    pub async fn reach(&self, profile: &Profile) -> Outcome<Arc<NodeConnector>> {
        *locked(&self.looks_for) = Some((profile.sequencers.join(", "), self.env.now()));
        let reached = remote::reach(&self.env, profile, self.options.timeout_to_find()).await;
        *locked(&self.looks_for) = None;
        let reached = reached?;
        reached.speak_for(&self.config(profile).caller());
        // From now on the sequencer can be asked why the cluster does not serve.
        locked(&self.open.connectors).push(reached.clone());
        Ok(reached)
    }

    /// Returns the configuration of a client for the user and the options of this command.
    pub fn config(&self, profile: &Profile) -> FsConfig {
        let asked = self.options.consistency.or(profile.consistency);
        let consistency = match asked.unwrap_or_default() {
            Consistency::Linearizable => dfs_fs::Consistency::Linearizable,
            Consistency::Leased => dfs_fs::Consistency::Leased,
            Consistency::AtLeast(lsn) => dfs_fs::Consistency::AtLeast(lsn),
            Consistency::Bounded(us) => dfs_fs::Consistency::BoundedUs(us),
        };
        let uid = rustix::process::getuid().as_raw();
        let user = ["USER", "LOGNAME"].into_iter().find_map(text_variable);
        FsConfig {
            actor: user.unwrap_or_else(|| user_name(uid)),
            uid,
            gid: rustix::process::getgid().as_raw(),
            consistency,
            timeout: self.options.timeout(),
            ..FsConfig::default()
        }
    }

    /// Returns the connectors of all clusters that have answered.
    pub(crate) fn connectors(&self) -> Vec<Arc<NodeConnector>> {
        locked(&self.open.connectors).clone()
    }

    /// Returns the addresses of the sequencers that have not answered for this time.
    pub(crate) fn looks_for(&self, time: Duration) -> Option<String> {
        let (sequencers, since) = locked(&self.looks_for).clone()?;
        (self.env.now() >= since + time).then_some(sequencers)
    }

    /// Returns why a request of this command is refused for now and sent again.
    pub(crate) fn held_up(&self) -> Option<String> {
        let clusters = self.open.clusters.try_lock().ok()?; // else a line of the batch is connecting
        let refusal = clusters.values().find_map(|cluster| cluster.fs.held_up());
        let of_named = || {
            locked(&self.open.named_clients)
                .iter()
                .find_map(Fs::held_up)
        };
        refusal.or_else(of_named).map(|refusal| refusal.to_string())
    }

    /// Asks the clusters that have answered for a problem that stops them.
    pub async fn stop(&self) -> Option<Stop> {
        self.recent_stop(Duration::ZERO).await
    }

    /// Does the same, and accepts an answer of this age.
    pub(crate) async fn recent_stop(&self, age: Duration) -> Option<Stop> {
        let last = &self.open.last_look;
        last.or_look(&self.env, age, self.look()).await
    }

    async fn look(&self) -> Option<Stop> {
        for connector in self.connectors() {
            if let Some(stop) = (self.diagnose)(&self.env, &connector).await {
                let own = self.profile(self.options.profile_unless_replaced());
                let own = own.unwrap_or_default().sequencers;
                return Some(stop.located(connector.sequencers(), &own));
            }
        }
        None
    }

    /// Returns the problem that stops the cluster. It asks only if that can be the reason for one of the failures.
    pub async fn stop_behind(&self, failures: &[Failure]) -> Option<Stop> {
        if !failures.iter().any(cause::is_of_cluster) {
            return None;
        }
        // If no cluster was reached, that is the reason itself.
        let stop = self.stop().await;
        if let Some(stop) = &stop {
            *locked(&self.cause) = Some(stop.what.clone());
        }
        stop
    }

    /// Adds the problem that stops the cluster to a failure, if there is one.
    pub async fn explained(&self, failure: Failure) -> Failure {
        let stops = self.stop_behind(std::slice::from_ref(&failure)).await;
        cause::explained(failure, stops.as_ref())
    }

    /// Returns the problem that stopped the cluster when something failed.
    pub(crate) fn cause(&self) -> Option<String> {
        locked(&self.cause).clone()
    }

    /// Closes all connections, so that sessions end now and not when their leases expire.
    pub async fn close(&self) {
        if self.is_shared {
            return;
        }
        let clusters = std::mem::take(&mut *self.open.clusters.lock().await);
        let mut clients = std::mem::take(&mut *locked(&self.open.named_clients));
        clients.extend(clusters.into_values().map(|cluster| cluster.fs));
        for fs in clients {
            if let Err(refusal) = fs.close().await {
                tracing::debug!(%refusal, "the session ends with its lease");
            }
        }
    }
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
