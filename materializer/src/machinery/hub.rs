//! The data that the tasks of a role share.
//!
//! Every task uses it, so it uses none of their files: what one task tells another is defined here.
//!
//! - `command.rs`: what tasks tell the shard loop; `loop_progress.rs`: whether the loop works
//! - `recent_digests.rs`: the digests with which those of other replicas are compared
//! - `reports.rs`: what tasks find out for each other, for the status and for the keep-alive
//! - `slices.rs`: the map of slices, and what the other materializers store
mod command;
mod loop_progress;
mod recent_digests;
mod reports;
mod slices;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use dfs_env::Env;
use dfs_keys::Signer;
use dfs_log::SharedLog;
use dfs_rpc::access::Gate;
use dfs_rpc::caller::Caller;
use dfs_rpc::roles::Connector;
use dfs_wire::roles::ShardRole;
use dfs_wire::{Code, Refusal, v1};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, mpsc, oneshot, watch};
use tokio::time::Instant;

use super::expiry::Shown;
use super::gathered::Gathered;
use super::handover::Handover;
use super::metrics::Metrics;
use super::open::view_failed;
use super::published::Published;
use super::requester::{Arrival, Requester, Waiter};
use super::scratch_store::ScratchPlace;
use super::suspect;
use super::watched::Watched;
use crate::failure::{is_slice_away, stopped};
use crate::shard::{Answered, Clocks, Suspect, Work};
use crate::state::{self, Term};
use crate::view::Snapshot;
pub(crate) use command::{Basis, Command};
use loop_progress::LoopProgress;
pub use reports::Progress;
use reports::Reports;
pub(crate) use reports::{
    ConversionProgress, Damage, EmptyGroups, InventoryReport, StartUp, UnitDamage,
};

/// The maximum number of simultaneous calls into the store. They are enough to keep a disk busy, and few enough that
/// blocked calls leave threads for others.
const STORE_CALLS_MAX: usize = 32;
/// Reads of clients take at most this many of them.
const READS_MAX: usize = STORE_CALLS_MAX * 3 / 4;

pub(crate) struct RoleHub {
    pub(crate) env: Env,
    /// The times in the shard's rules are counted from this time.
    began: Instant,
    /// The shard that this role serves.
    pub(crate) shard: u64,
    pub(crate) owner: v1::Owner,
    pub(crate) log: Arc<dyn SharedLog>,
    pub(crate) members: watch::Receiver<Arc<v1::Members>>,
    pub(crate) units: Option<Arc<dyn Connector>>,
    pub(crate) gate: Option<Gate>,
    pub(crate) published: Published,
    pub(crate) digests: recent_digests::RecentDigests,
    /// Locked while the replicas look for the wrong store after a difference of digests.
    pub(crate) settling: Arc<tokio::sync::Mutex<()>>,
    pub(crate) gathered: Gathered,
    /// The map with the leases for reads. It is never older than the published state.
    pub(crate) shard_map: ArcSwap<v1::ShardMap>,
    pub(crate) slices: slices::Slices,
    pub(crate) watched: Arc<Watched>,
    /// Limits the number of streams of the feed and of caches.
    pub(crate) pushed_streams: Arc<Semaphore>,
    /// The lineage of the log, once a request has needed it.
    pub(crate) lineage: Mutex<Option<Arc<v1::LogLineage>>>,
    pub(crate) standing: ArcSwap<Standing>,
    pub(crate) arrivals: mpsc::Sender<Vec<Arrival>>,
    pub(crate) commands: mpsc::Sender<Command>,
    /// Limits the number of unanswered requests of all streams.
    pub(crate) room: Arc<Semaphore>,
    /// Allows one refold at a time, because each needs a complete namespace in memory.
    pub(crate) refolds: Semaphore,
    pub(crate) scratch: ScratchPlace,
    /// Allows one checkpoint at a time, because each follows the one before.
    pub(crate) signing: tokio::sync::Mutex<()>,
    /// The key for checkpoints, once it was needed.
    pub(crate) signer: tokio::sync::OnceCell<Arc<Signer>>,
    pub(crate) durable_lsn: AtomicU64,
    /// The LSN of the last folded change of a setting. Every answer contains it.
    pub(crate) settings_lsn: Arc<AtomicU64>,
    /// FOLD-P0: whether the disk of the store has no more space than the reserve.
    pub(crate) store_full: AtomicBool,
    /// [`dfs_env::Space::disk`], or 0 if it is not known.
    pub(crate) store_disk: AtomicU64,
    /// The expiry time, for tasks beside the shard loop.
    pub(crate) expiry: Arc<Shown>,
    pub(crate) reports: Reports,
    /// FOLD-B6b: says if the cluster waits for its units after a cold start.
    pub(crate) start_up: watch::Sender<StartUp>,
    /// FOLD-T4: the keep-alive reports this.
    pub(crate) stepped_down: AtomicBool,
    pub(crate) handover: Handover,
    /// True if this node is in the shard's replica set, according to the folded log.
    is_replica: AtomicBool,
    pub(crate) turns: LoopProgress,
    /// Limits the number of simultaneous calls of [`RoleHub::on_store`].
    pub(crate) calls: Arc<Semaphore>,
    pub(crate) reads: Arc<Semaphore>,
    /// FOLD-X4b: the suspicion about the state in this store, or about the state that has to be folded next.
    suspect: Mutex<Option<Suspect>>,
    /// The LSN of the snapshot that the state was built from, or 0 if it was built from LSN 1.
    begun_lsn: AtomicU64,
    /// The role's directory, if it has one.
    dir: Option<PathBuf>,
    failed: watch::Sender<Option<Refusal>>,
    pub(crate) metrics: Arc<Metrics>,
}

/// The current role of the shard loop. Status reports it, and refusals to clients mention it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Standing {
    pub(crate) role: ShardRole,
    pub(crate) term: Option<Term>,
    pub(crate) halted: String,
}

impl Standing {
    pub(crate) fn is_serving_primary(&self) -> bool {
        self.role == ShardRole::Primary && self.halted.is_empty()
    }
}

/// The state and the connections with which a role starts.
pub(crate) struct Opening {
    pub(crate) shard: u64,
    pub(crate) owner: v1::Owner,
    pub(crate) log: Arc<dyn SharedLog>,
    pub(crate) members: watch::Receiver<Arc<v1::Members>>,
    pub(crate) units: Option<Arc<dyn Connector>>,
    pub(crate) gate: Option<Gate>,
    /// Set if the state differs from that of other replicas and must be proved correct first (FOLD-X4b).
    pub(crate) suspect: Option<Suspect>,
    /// LSN of the snapshot from which the state was built, or 0 if it was built from LSN 1.
    pub(crate) begun_lsn: u64,
    /// The role's directory, if it has one.
    pub(crate) dir: Option<PathBuf>,
    pub(crate) handover: Handover,
    pub(crate) arrivals: mpsc::Sender<Vec<Arrival>>,
    pub(crate) commands: mpsc::Sender<Command>,
}

impl RoleHub {
    pub(crate) fn new(env: Env, opening: Opening) -> RoleHub {
        RoleHub {
            began: env.now(),
            env,
            shard: opening.shard,
            owner: opening.owner,
            log: opening.log,
            members: opening.members,
            start_up: watch::Sender::new(StartUp::undecided(opening.units.is_some())),
            units: opening.units,
            gate: opening.gate,
            published: Published::default(),
            digests: recent_digests::RecentDigests::default(),
            settling: Arc::default(),
            gathered: Gathered::default(),
            shard_map: ArcSwap::default(),
            slices: slices::Slices::default(),
            watched: Arc::default(),
            pushed_streams: Arc::new(Semaphore::new(super::config::PUSHED_STREAMS_MAX)),
            lineage: Mutex::new(None),
            standing: ArcSwap::default(),
            arrivals: opening.arrivals,
            commands: opening.commands,
            room: Arc::new(Semaphore::new(super::config::REQUESTS_MAX)),
            refolds: Semaphore::new(1),
            scratch: ScratchPlace::default(),
            signing: tokio::sync::Mutex::new(()),
            signer: tokio::sync::OnceCell::new(),
            durable_lsn: AtomicU64::new(0),
            settings_lsn: Arc::default(),
            store_full: AtomicBool::new(false),
            store_disk: AtomicU64::new(0),
            expiry: Arc::default(),
            reports: Reports::default(),
            // The role leaves the shard to another replica until its state is proved correct.
            stepped_down: AtomicBool::new(opening.suspect.is_some()),
            handover: opening.handover,
            is_replica: AtomicBool::new(false),
            turns: LoopProgress::default(),
            calls: Arc::new(Semaphore::new(STORE_CALLS_MAX)),
            reads: Arc::new(Semaphore::new(READS_MAX)),
            suspect: Mutex::new(opening.suspect),
            begun_lsn: AtomicU64::new(opening.begun_lsn),
            dir: opening.dir,
            failed: watch::channel(None).0,
            metrics: Arc::default(),
        }
    }

    pub(crate) fn suspect(&self) -> Option<Suspect> {
        *self.suspect.lock()
    }

    pub(crate) fn suspect_state(&self, suspect: Suspect) {
        *self.suspect.lock() = Some(suspect);
    }

    /// Notes that a row of the store cannot be read. The store is built again, and has nothing to prove.
    pub(crate) fn suspect_store(&self) {
        let mut suspect = self.suspect.lock();
        let known = suspect.unwrap_or(Suspect {
            lsn: 0,
            agreed_lsn: u64::MAX,
            by_majority: true,
            attempt: 0,
        });
        *suspect = Some(Suspect {
            attempt: known.attempt + 1,
            ..known
        });
    }

    pub(crate) fn begun_lsn(&self) -> u64 {
        self.begun_lsn.load(Ordering::Relaxed)
    }

    /// Notes whether this node is a replica. The loop calls this after each change, because the keep-alive must not
    /// wait for the store.
    pub(crate) fn note_replica(&self, newest: &Snapshot) -> Result<(), Refusal> {
        let is_replica = state::is_replica(newest, self.shard, self.owner.node_id);
        self.is_replica
            .store(is_replica.map_err(view_failed)?, Ordering::Relaxed);
        Ok(())
    }

    /// The role's directory, if its store has one.
    pub(crate) fn dir(&self) -> Option<PathBuf> {
        self.dir.clone()
    }

    /// Records where the state begins. Must be called before anything is folded on top of it.
    pub(crate) async fn begin_from(&self, lsn: u64) -> Result<(), Refusal> {
        self.begun_lsn.store(lsn, Ordering::Relaxed);
        let Some(dir) = self.dir.clone() else {
            return Ok(());
        };
        let noted = self.env.blocking(move || suspect::note_begun(&dir, lsn));
        noted.await.map_err(|error| {
            Refusal::new(
                Code::Unavailable,
                "the materializer's store",
                error.to_string(),
            )
        })
    }

    /// Notes that the new state, which replaces a wrong one, has nothing more to prove.
    pub(crate) fn end_suspicion(&self) {
        let was_suspect = self.suspect.lock().take().is_some();
        if let (true, Some(dir)) = (was_suspect, self.dir.clone()) {
            let env = self.env.clone();
            self.env.spawn("clear mark", async move {
                if let Err(error) = env.blocking(move || suspect::clear(&dir)).await {
                    tracing::warn!(%error, "the file that marks a wrong state cannot be removed");
                }
            });
        }
    }

    /// Returns the clocks for the shard's rules.
    pub(crate) fn clocks(&self) -> Clocks {
        Clocks {
            now_us: self.us_at(self.env.now()),
            wall_us: self.env.wall_us(),
            sequencer_us: self.gate.as_ref().map(|gate| gate.now_us()),
        }
    }

    /// Converts a time of the monotonic clock to the time that the shard's rules use.
    pub(crate) fn us_at(&self, time: Instant) -> u64 {
        time.saturating_duration_since(self.began).as_micros() as u64
    }

    pub(crate) fn time_at(&self, us: u64) -> Instant {
        self.began + Duration::from_micros(us)
    }

    pub(crate) fn members(&self) -> Arc<v1::Members> {
        self.members.borrow().clone()
    }

    /// Ends the role. Nothing more is folded or answered.
    pub(crate) fn fail(&self, refusal: Refusal) {
        let mut standing = (**self.standing.load()).clone();
        standing.halted = refusal.to_string();
        self.standing.store(Arc::new(standing));
        self.failed.send_if_modified(|failed| {
            let first = failed.is_none();
            failed.get_or_insert(refusal);
            first
        });
        self.published.close();
    }

    /// Ends the role because of an error of the store. A damaged store is moved to another place before the next
    /// open. The silence of another materializer ends nothing.
    pub(crate) fn fail_at_store(&self, refusal: Refusal) {
        if is_slice_away(&refusal) {
            return;
        }
        if refusal.code() == Code::Corrupt {
            self.suspect_store();
        }
        self.fail(refusal);
    }

    pub(crate) async fn failed(&self) -> Refusal {
        let mut failed = self.failed.subscribe();
        let answer = failed.wait_for(Option::is_some).await;
        answer
            .ok()
            .and_then(|failed| failed.clone())
            .unwrap_or_else(stopped)
    }

    /// Asks for the current end of the log (LOG-I10). The answer is also used for bounded reads.
    pub(crate) async fn end(&self) -> Result<v1::EndAnswer, Refusal> {
        let sent = self.env.now();
        let end = self.log.end(true).await?;
        self.published.heard_end(sent, end.next_lsn);
        Ok(end)
    }

    /// Asks the shard loop to do something for a task of this role.
    pub(crate) async fn ask_loop(
        &self,
        work: Work,
        deadline: Instant,
    ) -> Result<Answered, Refusal> {
        let (tell, answer) = oneshot::channel();
        let waiter = Some(Waiter {
            requester: Requester::Task(tell),
            deadline_us: self.us_at(deadline),
            trace: None,
        });
        let arrival = Arrival {
            work,
            caller: Caller::own().clone(),
            waiter,
        };
        self.arrivals
            .send(vec![arrival])
            .await
            .map_err(|_| stopped())?;
        answer.await.map_err(|_| stopped())?
    }

    pub(crate) fn progress(&self) -> Progress {
        let stepped_down =
            self.stepped_down.load(Ordering::Relaxed) || self.handover.cannot_serve();
        let is_replica = self.is_replica.load(Ordering::Relaxed) && self.published.newest().is_ok();
        let standing = self.standing.load_full();
        let serves = standing.role != ShardRole::CatchingUp && standing.halted.is_empty();
        let leads = standing.is_serving_primary();
        let store_full = self.store_full.load(Ordering::Relaxed);
        // FOLD-T6: the primary serves until another replica takes the shard.
        let offers = standing.role == ShardRole::Primary && store_full;
        let is_ready = is_replica && serves && !stepped_down && self.published.doubt().is_none();
        let of_shard = |yes: bool| if yes { vec![self.shard] } else { Vec::new() };
        let inventory = self.reports.inventory.load();
        Progress {
            applied_lsn: self.published.applied_lsn(),
            durable_lsn: self.durable_lsn.load(Ordering::Relaxed),
            stepped_down: of_shard(stepped_down || offers),
            store_full,
            replica_of: of_shard(is_replica),
            ready_for: of_shard(is_ready),
            primary_of: of_shard(leads && !stepped_down),
            last_copies: inventory.last_copies.clone(),
            last_copies_index: inventory.last_copies_index,
            leaving: inventory.leaving.clone(),
            repair_after_s: inventory.repair_after_s,
        }
    }
}
