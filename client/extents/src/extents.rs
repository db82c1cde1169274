//! Holds the state that all files of a client process share: budgets, placement, and the health of units.

use std::sync::Arc;
use std::time::Duration;

use dfs_env::{Backoff, Env};
use dfs_rpc::roles::Connector;
use dfs_wire::{Code, Refusal, v1};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::alarm::Alarm;
use crate::compression::Index;
use crate::health::Health;
use crate::pace::Pace;
use crate::placement::PlacementCache;
use crate::placer::Placer;
use crate::recent::Recent;

/// A permit of a budget stands for 4 KiB, so that 64 MiB and a small file are both whole numbers of permits.
const PERMIT_BYTES: u64 = 4096;

/// The number of extents that count as stored while some of their shards are still being stored. These use up to 32
/// MiB beside the budgets. The client gives up the shards of further extents, and units restore them.
const LATE_MAX: usize = 4;

/// The number of extents whose indexes are remembered: up to 1 MiB. Further reads of an extent then take one request.
const INDEXES_MAX: usize = 1024;

/// The pauses before a store or a load is tried again.
const BACKOFF: Backoff = Backoff {
    first: Duration::from_millis(20),
    longest: Duration::from_secs(1),
};

/// The limits of one client process.
#[derive(Clone, Debug)]
pub struct ExtentsConfig {
    /// Bytes that were read from sources and are not yet stored on units, in all: eight whole extents. While an extent is
    /// compressed, it takes up to twice its length.
    pub write_bytes: u64,
    /// Bytes loaded ahead of readers, in all: four whole extents. A compressed extent counts with its stored bytes, too.
    pub ahead_bytes: u64,
    /// If a member takes no bytes and does not answer for this time, the extent is stored in another group.
    pub store_timeout: Duration,
    /// If a member sends nothing for this time, another member is asked.
    pub part_timeout: Duration,
    /// How long to retry when no unit can store or serve an extent. While other transfers move, it gets three attempts in any case.
    pub timeout: Duration,
    /// Stores may use a part of the units' headroom if there is no other space. This is for snapshots, after which
    /// the log can be trimmed.
    pub privileged: bool,
}

impl Default for ExtentsConfig {
    fn default() -> Self {
        ExtentsConfig {
            write_bytes: 64 << 20,
            ahead_bytes: 32 << 20,
            store_timeout: Duration::from_secs(10),
            part_timeout: Duration::from_secs(5),
            timeout: Duration::from_secs(30),
            privileged: false,
        }
    }
}

/// The indexes of compressed extents that were read in part, by session and counter.
type Indexes = Recent<Arc<Index>, (u64, u64)>;

/// Stores and loads extents on all units. Cloning is cheap, and clones share everything.
#[derive(Clone)]
pub struct Extents {
    pub(crate) shared: Arc<Shared>,
}

#[derive(Clone)]
pub(crate) struct Shared {
    pub(crate) env: Env,
    pub(crate) connector: Arc<dyn Connector>,
    pub(crate) placer: Arc<dyn Placer>,
    pub(crate) placement: Arc<PlacementCache>,
    pub(crate) health: Arc<Health>,
    pub(crate) stores: Arc<Pace>,
    pub(crate) loads: Arc<Pace>,
    pub(crate) alarm: Arc<Alarm>,
    pub(crate) config: ExtentsConfig,
    pub(crate) late: Arc<Semaphore>,
    pub(crate) indexes: Arc<Mutex<Indexes>>,
    write_budget: Arc<Semaphore>,
    ahead_budget: Arc<Semaphore>,
}

impl Extents {
    pub fn new(
        env: Env,
        connector: Arc<dyn Connector>,
        placer: Arc<dyn Placer>,
        config: ExtentsConfig,
    ) -> Extents {
        let budget = |bytes| Arc::new(Semaphore::new(permits(bytes) as usize));
        Extents {
            shared: Arc::new(Shared {
                placement: Arc::new(PlacementCache::new(env.clone(), placer.clone())),
                health: Arc::new(Health::new(env.clone())),
                stores: Arc::new(Pace::new(env.clone(), config.store_timeout)),
                loads: Arc::new(Pace::new(env.clone(), config.part_timeout)),
                alarm: Arc::new(Alarm::new(env.clone())),
                write_budget: budget(config.write_bytes),
                ahead_budget: budget(config.ahead_bytes),
                late: Arc::new(Semaphore::new(LATE_MAX)),
                indexes: Arc::new(Mutex::new(Recent::new(INDEXES_MAX))),
                env,
                connector,
                placer,
                config,
            }),
        }
    }

    /// Asks another placer of the same cluster. The budgets, the windows and the health of the units stay shared.
    pub fn with_placer(&self, placer: Arc<dyn Placer>) -> Extents {
        let shared = Arc::new(Shared {
            placement: Arc::new(PlacementCache::new(self.shared.env.clone(), placer.clone())),
            placer,
            ..Shared::clone(&self.shared)
        });
        Extents { shared }
    }
}

impl Shared {
    /// EXTENTS-W2: waits until `bytes` more may be in flight. A request for more than the whole budget waits for all of it.
    pub(crate) async fn reserve(&self, bytes: u64) -> Result<OwnedSemaphorePermit, Refusal> {
        let wanted = permits(bytes.min(self.config.write_bytes));
        let reserved = self.write_budget.clone().acquire_many_owned(wanted).await;
        reserved.map_err(|_| stopped())
    }

    /// Returns true if no further byte may be in flight. This is always so while a writer waits.
    pub(crate) fn is_write_budget_used_up(&self) -> bool {
        self.write_budget.available_permits() == 0
    }

    /// EXTENTS-R3: returns a share of the read-ahead budget, if one is free.
    pub(crate) fn try_ahead(&self, bytes: u64) -> Option<OwnedSemaphorePermit> {
        let budget = self.ahead_budget.clone();
        budget.try_acquire_many_owned(permits(bytes)).ok()
    }

    pub(crate) async fn unit(
        &self,
        unit: &v1::UnitRef,
    ) -> Result<Arc<dyn dfs_rpc::roles::LogUnit>, Refusal> {
        self.connector.unit(unit.unit_id, &unit.address).await
    }

    /// Pauses before a retry. `round`: the number of earlier pauses.
    pub(crate) async fn pause(&self, round: u32) {
        self.env.sleep(BACKOFF.random_pause(round, &self.env)).await;
    }
}

pub(crate) fn stopped() -> Refusal {
    let why = "this client is stopping";
    Refusal::new(Code::Unavailable, "storing or loading an extent", why)
}

fn permits(bytes: u64) -> u32 {
    u32::try_from(bytes.div_ceil(PERMIT_BYTES))
        .unwrap_or(u32::MAX)
        .max(1)
}
