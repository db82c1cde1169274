//! Opens the materializer of a process, watches it, and opens it again when it ends. While the cluster is a mirror, the
//! role of a mirror runs in its place.
use super::away::Away;
use super::outage::Outage;
use super::retries::Retries;
use super::{Place, Views, opened};
use crate::config::NodeConfig;
use crate::entries::{MIRROR_DIR, SUCCESSOR_FILE};
use dfs_env::{Env, Task};
use dfs_log::{ClusterLog, SharedLog as _};
use dfs_materializer::{
    MaterializerConfig, MaterializerRole, Progress, SnapshotPolicy, Store, Suspect,
};
use dfs_mirror::{MirrorConfig, MirrorRole};
use dfs_rpc::roles::{Connector, Materializer as _};
use dfs_rpc::serve::{Awaited, SharedRoles};
use dfs_wire::limits::{INLINE_BYTES_DEFAULT, SESSION_LEASE_US};
use dfs_wire::roles::ShardRole;
use dfs_wire::settings::of;
use dfs_wire::{CONTROL_SHARD, Code, Refusal, v1};
use parking_lot::Mutex;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// The shard of which every materializer is a replica. The log says whether it is also the primary of another one.
const SERVED: u64 = CONTROL_SHARD;
/// The interval at which a starting materializer is asked whether it serves.
const SERVING_EVERY: Duration = Duration::from_millis(5);
/// The interval at which a materializer that waits for a restore asks the sequencer.
const RESTORED_EVERY: Duration = Duration::from_millis(50);
/// A change of the members reaches a process within this time.
const MEMBERS_WITHIN: Duration = Duration::from_secs(2);

/// The only materializer of this process, in one incarnation after the other.
pub(super) struct Materializers {
    running: Mutex<Option<Arc<MaterializerRole>>>,
    mirror: Mutex<Option<Arc<MirrorRole>>>,
    /// The suspicion that the previous incarnation had about its state (FOLD-X4b).
    suspect: Mutex<Option<Suspect>>,
    outage: Mutex<Outage>,
    /// The disk was full when the role last ended. So it does not seem to have space while it is opened again.
    was_full: AtomicBool,
    failed: watch::Sender<Option<Refusal>>,
}

/// The parameters for every attempt to open it.
struct Opening {
    env: Env,
    store: PathBuf,
    mirror_dir: PathBuf,
    views: Option<Views>,
    owner: v1::Owner,
    rank: u32,
    cluster_id: bytes::Bytes,
    settings: v1::Settings,
    written: Vec<v1::Setting>,
    members: watch::Receiver<Arc<v1::Members>>,
    connector: Arc<dyn Connector>,
    snapshots: SnapshotPolicy,
    log: Arc<ClusterLog>,
    shared: SharedRoles,
}

impl Materializers {
    pub(super) fn new() -> Arc<Materializers> {
        Arc::new(Materializers {
            running: Mutex::default(),
            mirror: Mutex::default(),
            suspect: Mutex::default(),
            outage: Mutex::default(),
            was_full: AtomicBool::new(false),
            failed: watch::Sender::new(None),
        })
    }

    pub(super) fn supervise(
        self: &Arc<Self>,
        place: &Place,
        owner: v1::Owner,
        registered: &v1::Registered,
        members: watch::Receiver<Arc<v1::Members>>,
    ) -> Task<()> {
        let opening = Opening {
            env: place.env.clone(),
            store: place.directory.materializer(),
            mirror_dir: place.config.dir.join(MIRROR_DIR),
            views: place.views.clone(),
            owner,
            rank: place.config.rank,
            cluster_id: registered.cluster_id.clone(),
            settings: settings(&place.config),
            written: written(&place.config),
            members,
            connector: place.connector.clone(),
            snapshots: place.config.snapshots.policy(),
            log: ClusterLog::open(place.env.clone(), place.connector.clone(), owner),
            shared: place.shared.clone(),
        };
        let (own, awaits_restore) = (self.clone(), place.config.cluster.awaits_restore);
        let is_mirror = registered.is_mirror;
        place.env.spawn("materializer-supervisor", async move {
            if is_mirror || awaits_restore && opening.await_restore().await {
                Box::pin(own.run_mirror(&opening)).await;
            }
            own.keep_open(opening).await
        })
    }

    /// Opens the role again after a failed store or a lost disk. The role then folds again what it has lost.
    async fn keep_open(&self, opening: Opening) {
        let mut retries = Retries::default();
        loop {
            let is_mirror = opening.members.borrow().is_mirror;
            if is_mirror {
                Box::pin(self.run_mirror(&opening)).await;
            }
            let suspect = *self.suspect.lock();
            let after_failure = self.outage.lock().is_long(opening.env.now());
            let open = opening.open(suspect, after_failure);
            let refusal = match opened(&opening.shared, Awaited::Materializer, open).await {
                Ok(role) => {
                    retries.runs(&opening.env);
                    self.outage.lock().runs(opening.env.now());
                    *self.running.lock() = Some(role.clone());
                    opening.shared.write().materializer = Some(role.clone());
                    let ended = tokio::select! {
                        biased;
                        refusal = role.failed() => Some(refusal),
                        () = opening.becomes_mirror(true) => None,
                    };
                    if ended.is_some() {
                        self.outage.lock().failed(opening.env.now());
                    }
                    *self.suspect.lock() = role.suspect();
                    self.was_full
                        .store(role.progress().store_full, Ordering::Relaxed);
                    opening.shared.write().materializer = None;
                    *self.running.lock() = None;
                    role.stop().await;
                    let Some(refusal) = ended else { continue };
                    refusal
                }
                Err(refusal) => {
                    self.outage.lock().failed(opening.env.now());
                    self.was_full
                        .fetch_or(refusal.code() == Code::NoSpace, Ordering::Relaxed);
                    refusal
                }
            };
            if matches!(
                refusal.code(),
                Code::LogWentBack | Code::Mismatch | Code::State
            ) {
                tracing::error!(%refusal, "the materializer has stopped permanently, and needs a person");
                self.failed.send_replace(Some(refusal));
                return;
            }
            if self.outage.lock().is_long(opening.env.now()) {
                let (why, advice) = (refusal.to_string(), &refusal.get().advice);
                let away = Away::new("the materializer", &opening.store, why, advice);
                opening.shared.write().materializer = Some(away);
            }
            if retries.is_news(&opening.env, &refusal.to_string()) {
                let advice = refusal.get().advice.as_str();
                tracing::warn!(%refusal, advice, "the materializer has failed; starting it again");
            }
            retries.wait(&opening.env).await;
        }
    }

    /// LOG-M1: runs the role of a mirror until the cluster is an ordinary one again.
    async fn run_mirror(&self, opening: &Opening) {
        let gate = opening.shared.read().gate.clone();
        let config = MirrorConfig {
            owner: opening.owner,
            connector: opening.connector.clone(),
            members: opening.members.clone(),
            gate,
            dir: opening.mirror_dir.clone(),
            successor_file: opening.mirror_dir.with_file_name(SUCCESSOR_FILE),
        };
        // The list of members may be older than the answer that has named the mirror.
        let _ = opening
            .env
            .timeout(MEMBERS_WITHIN, opening.becomes_mirror(true))
            .await;
        let role = MirrorRole::start(&opening.env, config);
        *self.mirror.lock() = Some(role.clone());
        opening.shared.write().materializer = Some(role.clone());
        opening.becomes_mirror(false).await;
        opening.shared.write().materializer = None;
        *self.mirror.lock() = None;
        role.stop().await;
    }

    /// Returns the state of the mirror, if the cluster is one.
    pub(super) fn mirror_report(&self) -> Option<v1::MirrorReport> {
        let mirror = self.mirror.lock().clone();
        mirror.map(|role| role.report())
    }

    pub(super) fn running(&self) -> Option<Arc<MaterializerRole>> {
        self.running.lock().clone()
    }

    pub(super) fn ended(&self) -> Option<Refusal> {
        self.failed.borrow().clone()
    }

    pub(super) fn progress(&self, now: Instant) -> Progress {
        let running = self.running.lock().clone();
        if let Some(role) = running {
            return role.progress();
        }
        if let Some(mirror) = &*self.mirror.lock() {
            let is_ready = !mirror.has_stepped_down();
            return Progress {
                stepped_down: Vec::from_iter((!is_ready).then_some(SERVED)),
                ready_for: Vec::from_iter(is_ready.then_some(SERVED)),
                applied_lsn: mirror.folded_lsn(),
                last_copies_index: mirror.judged_index(),
                // LOG-D7: a mirror has no settings of its own.
                repair_after_s: Some(of(v1::Setting::RepairAfterSeconds).default),
                ..Progress::default()
            };
        }
        // FOLD-X4b: folding the state again may take long, and the other replicas need not wait.
        let is_suspect = self.suspect.lock().is_some();
        // FOLD-T6: the process itself is live, so only it can report that its role does not run.
        let is_away = is_suspect || self.outage.lock().is_long(now);
        Progress {
            stepped_down: if is_away { vec![SERVED] } else { Vec::new() },
            store_full: self.was_full.load(Ordering::Relaxed),
            ..Progress::default()
        }
    }

    /// Waits until the materializer serves. Also returns if only a person can make it serve: then it answers with the
    /// lost range (LOG-R3). A mirror serves at once, because it may take long to get its state.
    pub(super) async fn serving(&self, env: &Env) {
        while self.mirror.lock().is_none() {
            let running = self.running.lock().clone();
            if let Some(role) = running
                && (role.lost().is_some()
                    || role.status().await.is_ok_and(|status| serves(&status)))
            {
                return;
            }
            env.sleep(SERVING_EVERY).await;
        }
    }

    pub(super) async fn failed(&self) -> Refusal {
        super::failure(&self.failed).await
    }

    pub(super) async fn stop(&self) {
        let running = self.running.lock().take();
        if let Some(role) = running {
            role.stop().await;
        }
        let mirror = self.mirror.lock().take();
        if let Some(role) = mirror {
            role.stop().await;
        }
    }
}

impl Opening {
    /// Waits until the members say that the cluster is a mirror, or that it is none.
    async fn becomes_mirror(&self, is_mirror: bool) {
        let mut members = self.members.clone();
        loop {
            let told = members.borrow_and_update().clone();
            if !told.members.is_empty() && told.is_mirror == is_mirror {
                return;
            }
            if members.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    /// LOG-Y1: waits while the log is empty, because the role would begin it with an empty tree. Returns true if the
    /// cluster has become a mirror instead.
    async fn await_restore(&self) -> bool {
        let why = "it waits for a restore into this cluster, because cluster.awaits_restore is set";
        let role = Awaited::Materializer;
        self.shared.write().awaited.insert(role, why.into());
        let mut is_logged = false;
        loop {
            match self.log.history().await {
                Ok(history) if history.mirror.is_some() => return true,
                Ok(history) if history.next_lsn > 1 => return false,
                Ok(_) if !is_logged => {
                    is_logged = true;
                    tracing::info!("the materializer does not start yet: {why}");
                }
                _ => {}
            }
            self.env.sleep(RESTORED_EVERY).await;
        }
    }

    async fn open(
        &self,
        suspect: Option<Suspect>,
        after_failure: bool,
    ) -> Result<Arc<MaterializerRole>, Refusal> {
        let gate = self.shared.read().gate.clone();
        let config = MaterializerConfig {
            shard: SERVED,
            owner: self.owner,
            rank: self.rank,
            cluster_id: self.cluster_id.clone(),
            store: self.store(),
            settings: self.settings,
            written: self.written.clone(),
            members: self.members.clone(),
            units: Some(self.connector.clone()),
            snapshots: self.snapshots,
            after_failure,
            suspect,
            gate,
        };
        MaterializerRole::start(self.env.clone(), config, self.log.clone()).await
    }

    /// The store on disk has its own threads and files, which a seed does not control. So a simulated process keeps
    /// folded state in memory, and folds the log again after a restart.
    fn store(&self) -> Store {
        match &self.views {
            Some(views) => Store::Given(views()),
            None => Store::Directory(self.store.clone()),
        }
    }
}

/// Returns whether the materializer serves as primary or replica, while the shard has an owner.
pub(super) fn serves(status: &v1::MaterializerStatusAnswer) -> bool {
    status.term > 0 && status.shard_role() != Some(ShardRole::CatchingUp)
}

/// Returns the settings for a new cluster. Later changes are records.
fn settings(config: &NodeConfig) -> v1::Settings {
    let rule = v1::redundancy::Rule::Replicated(config.file_copies());
    let mut settings = v1::Settings {
        replicas: config.cluster.shard_replicas.unwrap_or(2),
        redundancy: Some(v1::Redundancy { rule: Some(rule) }),
        inline_bytes_max: INLINE_BYTES_DEFAULT as u32,
        lease_us: SESSION_LEASE_US,
        digest_every: config.cluster.digest_every.unwrap_or(0),
        ..v1::Settings::default()
    };
    let retention = config.retention;
    of(v1::Setting::RetentionSeconds).set(&mut settings, retention.seconds());
    of(v1::Setting::RetentionMib).set(&mut settings, retention.mib());
    settings
}

/// Returns the settings that were configured for this process, and are not defaults.
fn written(config: &NodeConfig) -> Vec<v1::Setting> {
    let (cluster, retention) = (&config.cluster, &config.retention);
    let all = [
        (v1::Setting::ShardReplicas, cluster.shard_replicas.is_some()),
        (v1::Setting::Replication, cluster.file_copies.is_some()),
        (v1::Setting::RetentionSeconds, retention.seconds.is_some()),
        (v1::Setting::RetentionMib, retention.mib.is_some()),
    ];
    let said = all
        .into_iter()
        .filter(|(it, is_said)| *is_said && !cluster.derived.contains(it));
    said.map(|(setting, _)| setting).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use dfs_wire::settings::SETTINGS;

    #[test]
    fn every_setting_that_has_a_key_is_compared_where_the_key_is_said() {
        let mut config = NodeConfig::named("/d".into());
        assert_eq!(written(&config), []);
        config.cluster.shard_replicas = Some(3);
        config.cluster.file_copies = Some(3);
        config.retention.seconds = Some(60);
        config.retention.mib = Some(5);
        let with_key = SETTINGS
            .iter()
            .filter(|setting| !setting.made_by.is_empty());
        let with_key: Vec<_> = with_key.map(|setting| setting.number).collect();
        assert_eq!(written(&config), with_key);
        let made = settings(&config);
        assert_eq!(
            (made.retention_us, made.retention_bytes),
            (60_000_000, 5 << 20)
        );
    }
}
