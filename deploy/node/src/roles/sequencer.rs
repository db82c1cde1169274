//! Opens the sequencer's voters of a process, watches them, and opens them again after their disk has failed.
mod local;

use super::retries::Retries;
use super::{Place, REPORT_EVERY, RETRY_EVERY};
use crate::directory::is_empty;
use anyhow::Context;
use dfs_env::{Env, Task};
use dfs_rpc::caller::Caller;
use dfs_rpc::roles::PeerConnector;
use dfs_rpc::serve::{Awaited, SharedRoles};
use dfs_sequencer::{Seating, SequencerConfig, SequencerRole};
use dfs_wire::{Code, Refusal, v1};
use local::Local;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

const FINDS_NO_CLUSTER: &str = "it finds no sequencer of the cluster: `sequencers` in its configuration must name one that runs";

/// The voters of this process: one in a larger cluster, or one to five if the process is the whole cluster.
pub(super) struct Voters {
    env: Env,
    all: Vec<Arc<Voter>>,
}

/// A voter, in one incarnation after the other.
struct Voter {
    env: Env,
    dir: PathBuf,
    config: SequencerConfig,
    peers: Arc<dyn PeerConnector>,
    shared: SharedRoles,
    /// Set if the voter shares its address with others.
    local: Option<Arc<Local>>,
    running: Mutex<Arc<SequencerRole>>,
    failed: watch::Sender<Option<Refusal>>,
}

impl Voters {
    /// Opens the voters. If one cannot be opened, the start of the process fails.
    pub(super) async fn open(place: &Place) -> anyhow::Result<Arc<Voters>> {
        if place.config.join {
            return Box::pin(Voters::join(place)).await;
        }
        let (list, own) = place.config.voters(&place.address)?;
        if own.len() == list.len() {
            check_journals(place, own.len()).context("the sequencer does not start")?;
        }
        let local = (own.len() > 1).then(Arc::<Local>::default);
        if let Some(local) = &local {
            place.shared.write().sequencer = Some(local.clone());
        }
        let mut all = Vec::new();
        for (slot, voter) in (1..).zip(&own) {
            let mut config = config(place, *voter, &list);
            if own.len() == 1 {
                recognize(place, &mut config).await?;
            }
            all.push(Voter::open(place, slot, config, local.clone()).await?);
        }
        let env = place.env.clone();
        Ok(Arc::new(Voters { env, all }))
    }

    /// Opens a voter that has a seat in the group, or waits until it gets one.
    async fn join(place: &Place) -> anyhow::Result<Arc<Voters>> {
        let voter = Box::pin(take_seat(place))
            .await
            .context("the sequencer does not start")?;
        let mut config = config(place, voter, &BTreeMap::new());
        config.joining(voter);
        let all = vec![Voter::open(place, 1, config, None).await?];
        let env = place.env.clone();
        Ok(Arc::new(Voters { env, all }))
    }

    pub(super) fn running(&self) -> Vec<Arc<SequencerRole>> {
        let running = self.all.iter().map(|voter| voter.running.lock().clone());
        running.collect()
    }

    pub(super) fn ended(&self) -> Vec<Refusal> {
        let failed = self.all.iter().map(|voter| voter.failed.borrow().clone());
        failed.flatten().collect()
    }

    pub(super) fn supervise(&self) -> Vec<Task<()>> {
        let keep = |voter: &Arc<Voter>| {
            let voter = voter.clone();
            self.env.spawn(
                "sequencer-supervisor",
                async move { voter.keep_open().await },
            )
        };
        self.all.iter().map(keep).collect()
    }

    pub(super) async fn failed(&self) -> Refusal {
        let failures = self
            .all
            .iter()
            .map(|voter| Box::pin(super::failure(&voter.failed)));
        futures::future::select_all(failures).await.0
    }

    /// Stops the voters. Hands over the leadership first, unless the others stop as well.
    pub(super) async fn stop(&self) {
        let running = self.all.iter().map(|voter| voter.running.lock().clone());
        let running: Vec<_> = running.collect();
        if let [alone] = &running[..] {
            alone.hand_over().await;
        }
        futures::future::join_all(running.iter().map(|role| role.stop())).await;
    }
}

fn config(place: &Place, voter: u64, list: &BTreeMap<u64, String>) -> SequencerConfig {
    let (replicas, quorum) = (place.config.log_replicas(), place.config.log_write_quorum());
    let mut config = SequencerConfig::single(place.address.clone(), replicas, quorum);
    let asked = &place.config.cluster;
    config.replicas_are_asked = asked.log_replicas.is_some();
    config.redundancy_is_asked = config.replicas_are_asked || asked.log_write_quorum.is_some();
    config.voter = voter;
    config.gate = place.shared.read().gate.clone();
    config.vault = place.directory.vault.clone();
    config.voters.clone_from(list);
    config.places = place.config.sequencers.iter().cloned().collect();
    let slowest = place.config.cluster.slowest_fsync_ms;
    config.slowest_fsync = slowest.map_or(config.slowest_fsync, Duration::from_millis);
    if let Some(held) = place.config.cluster.set_aside_from {
        config.set_aside_from = held;
    }
    config
}

/// Reads the voter's id from the directory, if it has one. After a sequencer was replaced, its position in the list
/// of sequencers is not its id. If the list is in another order, this changes no ids.
async fn recognize(place: &Place, config: &mut SequencerConfig) -> anyhow::Result<()> {
    let seating = Seating::open(&place.env, &place.directory.sequencer(1)).await;
    let seating = seating.context("the sequencer does not start")?;
    let voter = seating.voter();
    seating.end().await;
    if let Some(voter) = voter.filter(|voter| *voter != config.voter) {
        config.joining(voter);
    }
    Ok(())
}

/// Returns the id from the directory, or requests one from the leading sequencer.
async fn take_seat(place: &Place) -> Result<u64, Refusal> {
    let mut seating = Seating::open(&place.env, &place.directory.sequencer(1)).await?;
    let seated = match seating.voter() {
        Some(voter) => Ok(voter),
        None => ask_for_seat(place, &mut seating).await,
    };
    seating.end().await;
    seated
}

/// Lets `dfsctl node add` report why this sequencer does not answer yet.
fn tell_whether_found(shared: &SharedRoles, is_found: bool) {
    let mut shared = shared.write();
    match is_found {
        true => shared.awaited.remove(&Awaited::Sequencer),
        false => {
            let why = FINDS_NO_CLUSTER.to_owned();
            shared.awaited.insert(Awaited::Sequencer, why)
        }
    };
}

async fn ask_for_seat(place: &Place, seating: &mut Seating) -> Result<u64, Refusal> {
    let request = seating.request()?;
    for attempt in 1.. {
        let found = place.connector.sequencer().await;
        tell_whether_found(&place.shared, found.is_ok());
        let asked = async { found?.administer(Caller::own(), request.clone()).await };
        match asked.await.map(|answer| answer.answer) {
            Ok(Some(v1::admin_answer::Answer::Seated(seated))) => {
                seating.take(&seated).await?;
                return Ok(seated.id);
            }
            Err(refusal) if !refusal.is_retryable() => return Err(refusal),
            Err(refusal) if attempt % REPORT_EVERY == 0 => {
                tracing::warn!(%refusal, "the sequencer is not a member of the group yet; trying again");
            }
            _ => {}
        }
        place.env.sleep(RETRY_EVERY).await;
    }
    unreachable!("attempts do not end")
}

impl Voter {
    async fn open(
        place: &Place,
        slot: u32,
        config: SequencerConfig,
        local: Option<Arc<Local>>,
    ) -> anyhow::Result<Arc<Voter>> {
        let dir = place.directory.sequencer(slot);
        let role = SequencerRole::start(&place.env, &dir, config.clone(), place.peers.clone())
            .await
            .context("the sequencer does not start")?;
        let voter = Arc::new(Voter {
            env: place.env.clone(),
            dir,
            config,
            peers: place.peers.clone(),
            shared: place.shared.clone(),
            local,
            running: Mutex::new(role.clone()),
            failed: watch::Sender::new(None),
        });
        voter.show(Some(role));
        Ok(voter)
    }

    /// Makes the voter available to other processes, or removes it.
    fn show(&self, role: Option<Arc<SequencerRole>>) {
        let mut shared = self.shared.write();
        let voter = self.config.voter;
        match &role {
            Some(role) => drop(shared.peers.insert(voter, role.clone())),
            None => drop(shared.peers.remove(&voter)),
        }
        match &self.local {
            Some(local) => local.show(voter, role),
            None => shared.sequencer = role.map(|role| role as _),
        }
    }

    /// Opens the role again after a failed disk (LOG-U3). A damaged journal ends it permanently.
    async fn keep_open(&self) {
        loop {
            let role = self.running.lock().clone();
            let why = role.stopped().await;
            tracing::warn!(why, "the sequencer has failed; starting it again");
            self.show(None);
            role.stop().await;
            drop(role);
            if !self.open_again().await {
                return;
            }
        }
    }

    /// Returns false if no further attempt can help.
    async fn open_again(&self) -> bool {
        let mut retries = Retries::default();
        loop {
            retries.wait(&self.env).await;
            let (config, peers) = (self.config.clone(), self.peers.clone());
            match SequencerRole::start(&self.env, &self.dir, config, peers).await {
                Ok(role) => {
                    *self.running.lock() = role.clone();
                    self.show(Some(role));
                    return true;
                }
                Err(refusal) if refusal.code() == Code::Corrupt => {
                    tracing::error!(%refusal, "the sequencer has stopped permanently, and needs a person");
                    self.failed.send_replace(Some(refusal));
                    return false;
                }
                Err(refusal) if retries.is_news(&self.env, &refusal.to_string()) => {
                    tracing::warn!(%refusal, "the sequencer cannot start yet; trying again");
                }
                Err(_) => {}
            }
        }
    }
}

/// Refuses to start if journals are missing. If all voters are in this process, their journals have the order of the
/// whole log, and new ones would begin another cluster.
fn check_journals(place: &Place, voters: usize) -> anyhow::Result<()> {
    let identity = &place.directory.identity;
    if place.env.is_simulated() || identity.cluster_id.is_empty() {
        return Ok(());
    }
    let dirs: Vec<PathBuf> = (1..)
        .take(voters)
        .map(|slot| place.directory.sequencer(slot))
        .collect();
    for dir in &dirs {
        if !is_empty(dir)? {
            return Ok(());
        }
    }
    let cluster = &identity.cluster_id;
    let units = (1..=place.config.units).map(|slot| place.directory.unit(slot));
    let held: Vec<String> = units
        .filter(|unit| !is_empty(unit).unwrap_or(true))
        .map(|unit| unit.display().to_string())
        .collect();
    let held = if held.is_empty() {
        "the log units of the cluster".to_string()
    } else {
        held.join(", ")
    };
    let what = format!("the sequencer's journal in {}", dirs[0].display());
    let why = format!(
        "it is missing; the order of the records of cluster {cluster} was stored in it; the records themselves are still in {held}; nothing was changed"
    );
    let advice = "Restore the directory as it was at the last stop. If it is lost, the log units can replace it: see dfsctl \
                  offline log promote --help. For a new cluster, choose an empty data directory";
    Err(Refusal::new(Code::Lost, what, why).advice(advice).into())
}
