//! Calls the sequencer of the cluster into which a state is restored.
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dfs_env::Env;
use dfs_rpc::caller::Caller;
use dfs_rpc::roles::Connector;
use dfs_wire::roles::RoleName;
use dfs_wire::v1::history_change::Change;
use dfs_wire::{Code, Refusal, v1};
use tokio::time::Instant;

/// A call is repeated for this time. It is enough for an election, and for processes that have just started.
const PATIENCE: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(20);

/// Says which Active units a restore needs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Units {
    /// It waits for all of them, so that each attempt chooses among the same ones.
    All,
    Live,
}

/// The new cluster.
pub(super) struct Target {
    pub(super) env: Env,
    pub(super) connector: Arc<dyn Connector>,
    pub(super) cluster_id: Bytes,
    /// The data format that it has switched on.
    pub(super) format: u32,
    /// Its Active units that are live. There is at least one.
    pub(super) units: Vec<v1::UnitRef>,
}

impl Target {
    pub(super) async fn find(
        env: Env,
        connector: Arc<dyn Connector>,
        needed: Units,
    ) -> Result<Target, Refusal> {
        let mut target = Target {
            env,
            connector,
            cluster_id: Bytes::new(),
            format: 0,
            units: Vec::new(),
        };
        let deadline = target.deadline();
        loop {
            match target
                .status()
                .await
                .and_then(|it| with_live_units(it, needed))
            {
                Ok(found) => {
                    (target.cluster_id, target.format, target.units) = found;
                    return Ok(target);
                }
                Err(refusal) => target.pause(refusal, deadline).await?,
            }
        }
    }

    pub(super) async fn history(&self) -> Result<v1::HistoryAnswer, Refusal> {
        self.call(None).await
    }

    pub(super) async fn change(&self, change: Change) -> Result<(), Refusal> {
        let changed = self.call(Some(change)).await;
        changed.map(drop).map_err(|refusal| match refusal.code() {
            Code::Exists => refusal.advice(
                "Restore into empty data directories, with cluster.awaits_restore = true in every process",
            ),
            _ => refusal,
        })
    }

    /// Waits until a materializer has loaded the snapshot and written the record at `lsn`. This takes as long as the
    /// state is large, so the wait ends only if no materializer runs.
    pub(super) async fn first_record(&self, lsn: u64) -> Result<(), Refusal> {
        let mut deadline = self.deadline();
        loop {
            match self.status().await {
                Ok(status) if status.next_lsn > lsn => return Ok(()),
                Ok(status) if has_materializer(&status) => {
                    self.env.sleep(PAUSE).await;
                    deadline = self.deadline();
                }
                Ok(_) => {
                    let what = "the restored cluster cannot begin its log";
                    let why = "all data is stored, but no materializer runs";
                    let refusal = Refusal::new(Code::Unavailable, what, why);
                    self.pause(refusal.advice("Start a materializer"), deadline)
                        .await?;
                }
                Err(refusal) => self.pause(refusal, deadline).await?,
            }
        }
    }

    async fn status(&self) -> Result<v1::SequencerStatusAnswer, Refusal> {
        self.connector.sequencer().await?.status().await
    }

    async fn call(&self, change: Option<Change>) -> Result<v1::HistoryAnswer, Refusal> {
        let deadline = self.deadline();
        loop {
            match self.call_once(change.clone()).await {
                Ok(history) => return Ok(history),
                Err(refusal) => self.pause(refusal, deadline).await?,
            }
        }
    }

    async fn call_once(&self, change: Option<Change>) -> Result<v1::HistoryAnswer, Refusal> {
        let sequencer = self.connector.sequencer().await?;
        if change.is_none() {
            return sequencer.history(Caller::own()).await;
        }
        let change = v1::HistoryChange { change };
        sequencer.change_history(Caller::own(), change).await
    }

    fn deadline(&self) -> Instant {
        self.env.now() + PATIENCE
    }

    /// Pauses before the next attempt, or returns the refusal if there is none.
    async fn pause(&self, refusal: Refusal, deadline: Instant) -> Result<(), Refusal> {
        if !refusal.is_retryable() || self.env.now() >= deadline {
            return Err(refusal);
        }
        self.env.sleep(PAUSE).await;
        Ok(())
    }
}

/// Returns the id of the cluster, its format and its Active units.
fn with_live_units(
    status: v1::SequencerStatusAnswer,
    needed: Units,
) -> Result<(Bytes, u32, Vec<v1::UnitRef>), Refusal> {
    let v1::Members {
        mut units, format, ..
    } = status.members.unwrap_or_default();
    units.retain(|unit| unit.state() == v1::UnitState::Active);
    units.retain(|unit| needed == Units::All || unit.live);
    let away = units
        .iter()
        .find(|unit| !unit.live || unit.total_bytes == 0);
    let why = match away {
        Some(unit) => format!("unit/{} at {} does not answer", unit.unit_id, unit.address),
        None if units.is_empty() => "it has no log units".to_owned(),
        None => return Ok((status.cluster_id, format, units)),
    };
    let refusal = Refusal::new(Code::Unavailable, "cannot restore into this cluster", why);
    Err(refusal.advice("Start all its log units, and run this again; a directory needs the same --to-units as before"))
}

fn has_materializer(status: &v1::SequencerStatusAnswer) -> bool {
    let role = RoleName::Materializer.as_str();
    let mut members = status.members.iter().flat_map(|all| &all.members);
    members.any(|member| !member.gone && member.roles.iter().any(|own| own == role))
}
