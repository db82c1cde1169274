//! The data that the tasks of the role share.
use std::collections::{BTreeSet, VecDeque};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use dfs_env::Env;
use dfs_extents::Extents;
use dfs_log::{ClusterLog, SharedLog};
use dfs_materializer::replay::State;
use dfs_rpc::access::Gate;
use dfs_rpc::roles::Connector;
use dfs_wire::v1::history_change::Change;
use dfs_wire::{Code, Refusal, v1};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::advice::{NAME, command_to_follow, with_name};
use crate::base::Seed;
use crate::contact::Contact;
use crate::journal::Writer;
use crate::lag::Lag;
use crate::placement::Placement;
use crate::role::MirrorConfig;
use crate::unrepaired::Unrepaired;
use crate::{election, units};

/// Replaces the advice of a source that denies a request, which is meant for a person with a profile.
const NEW_CREDENTIALS: &str = "Give the mirror the credentials of an administrator of the source, with --peer-ca and the flags after it";

/// The pause between looks at the settings, the members and the end of the source.
pub(crate) const LOOK_EVERY: Duration = Duration::from_millis(200);
/// The pause after a failure.
pub(crate) const RETRY_EVERY: Duration = Duration::from_secs(1);
/// The digests of this many frames are kept for comparisons: 16 MiB.
const DIGESTS_KEPT: usize = 1 << 20;

/// A state of the source, and where its extents are.
#[derive(Clone)]
pub(crate) struct Mirrored {
    pub(crate) state: State,
    pub(crate) epoch: u64,
    /// The last record of the last entry of the journal that was read.
    pub(crate) journal_lsn: u64,
    pub(crate) lineage: Arc<v1::LogLineage>,
    pub(crate) placement: Arc<Placement>,
    pub(crate) proven_lsn: u64,
    pub(crate) lost_extents: u64,
    /// The number of units with which all groups would be as safe as in the source; 0: they are.
    pub(crate) units_wanted: u32,
    /// MIRROR-M9: the seed of this epoch. `None` after a copier has claimed the epoch.
    pub(crate) unclaimed: Option<Seed>,
}

impl Mirrored {
    pub(crate) fn lsn(&self) -> u64 {
        self.state.stamp().lsn
    }
}

/// The tasks that can fail, in the order in which their troubles are shown.
#[derive(Clone, Copy)]
pub(crate) enum Job {
    Replica,
    Promotion,
    Source,
    Copier,
}

pub(crate) struct Hub {
    /// Lets the replica fold the journal again.
    pub(crate) damaged: tokio::sync::Notify,
    pub(crate) env: Env,
    pub(crate) owner: v1::Owner,
    pub(crate) connector: Arc<dyn Connector>,
    pub(crate) members: watch::Receiver<Arc<v1::Members>>,
    pub(crate) gate: Option<Gate>,
    /// States are kept below it.
    pub(crate) dir: PathBuf,
    pub(crate) successor_file: PathBuf,
    pub(crate) log: Arc<dyn SharedLog>,
    pub(crate) journal: Writer,
    pub(crate) extents: Extents,
    /// `None` until a base is loaded and the journal is folded.
    pub(crate) mirrored: watch::Sender<Option<Mirrored>>,
    pub(crate) lag: Mutex<Lag>,
    pub(crate) contact: Mutex<Contact>,
    /// The units that may lack copies.
    pub(crate) incomplete: Arc<Mutex<BTreeSet<u64>>>,
    /// The last unit that had a turn in `rounds.rs`.
    pub(crate) compared_unit: AtomicU64,
    pub(crate) fetched_bytes: AtomicU64,
    /// LOG-M4: the Raft index of the newest members whose usable units held all extents; 0 if there were none.
    pub(crate) judged_index: AtomicU64,
    /// The LSN of the journal up to which the served state has all entries; 0 if none is served.
    pub(crate) folded_lsn: AtomicU64,
    pub(crate) is_seeding: AtomicBool,
    /// A seed has left copies for new units to the copier.
    pub(crate) fills_new_units: AtomicBool,
    pub(crate) has_stepped_down: AtomicBool,
    /// The damaged copies for which this process has completed a seed.
    pub(crate) unrepaired: Mutex<Unrepaired>,
    pub(crate) is_stopped: watch::Sender<bool>,
    #[cfg(feature = "testing")]
    pub(crate) hooks: crate::testing::Hooks,
    /// The newest settings that this process has heard of. Their version is 0 at first.
    mirror: Mutex<v1::Mirror>,
    /// The LSNs at which the newest frames end, with the digests there.
    digests: Mutex<VecDeque<(u64, u64)>>,
    troubles: Mutex<[String; 4]>,
}

impl Hub {
    pub(crate) fn new(env: Env, config: MirrorConfig) -> Hub {
        // A log of its own ends with the role, and so does everything that its lanes have not sent yet.
        let log: Arc<dyn SharedLog> =
            ClusterLog::open(env.clone(), config.connector.clone(), config.owner);
        Hub {
            damaged: tokio::sync::Notify::new(),
            journal: Writer::new(env.clone(), log.clone(), config.owner),
            contact: Mutex::new(Contact::new(env.elapsed_us())),
            incomplete: Arc::default(),
            compared_unit: AtomicU64::new(0),
            extents: units::client(&env, &config),
            env,
            owner: config.owner,
            connector: config.connector,
            members: config.members,
            gate: config.gate,
            dir: config.dir,
            successor_file: config.successor_file,
            log,
            mirrored: watch::Sender::new(None),
            lag: Mutex::default(),
            fetched_bytes: AtomicU64::new(0),
            judged_index: AtomicU64::new(0),
            folded_lsn: AtomicU64::new(0),
            is_seeding: AtomicBool::new(false),
            fills_new_units: AtomicBool::new(false),
            has_stepped_down: AtomicBool::new(false),
            unrepaired: Mutex::default(),
            is_stopped: watch::Sender::new(false),
            #[cfg(feature = "testing")]
            hooks: crate::testing::Hooks::default(),
            mirror: Mutex::default(),
            digests: Mutex::default(),
            troubles: Mutex::default(),
        }
    }

    pub(crate) fn members(&self) -> Arc<v1::Members> {
        self.members.borrow().clone()
    }

    pub(crate) fn mirror(&self) -> v1::Mirror {
        self.mirror.lock().clone()
    }

    pub(crate) fn mirrored(&self) -> Option<Mirrored> {
        self.mirrored.borrow().clone()
    }

    pub(crate) fn is_copier(&self) -> bool {
        election::copier(&self.members()) == Some(self.owner.node_id)
    }

    /// MIRROR-M8: leaves the copying or the promotion to another materializer, unless the work was only overtaken.
    pub(crate) fn step_down(&self, refusal: &Refusal) {
        if refusal.code() != Code::Conflict {
            self.has_stepped_down.store(true, Ordering::Relaxed);
        }
    }

    /// A repair needs no fold of the journal, but a promotion does.
    pub(crate) fn can_copy(&self) -> bool {
        let mirror = self.mirror();
        !self.fails(Job::Replica) || (mirror.wants_repair && !mirror.is_closed)
    }

    pub(crate) fn return_if_needed(&self) {
        if self.can_copy() && election::first_ready(&self.members()).is_none() {
            self.has_stepped_down.store(false, Ordering::Relaxed);
        }
    }

    /// Reads the settings from the sequencer.
    pub(crate) async fn refresh(&self) -> Result<(), Refusal> {
        self.hear(self.log.history().await?);
        Ok(())
    }

    fn hear(&self, history: v1::HistoryAnswer) {
        let mut known = self.mirror.lock();
        if let Some(mirror) = history.mirror.filter(|it| it.version > known.version) {
            *known = *mirror;
        }
    }

    /// Replaces the settings that have the version of `mirror`.
    pub(crate) async fn set(&self, mirror: v1::Mirror) -> Result<(), Refusal> {
        let set = v1::SetMirror {
            version: mirror.version,
            mirror: Some(mirror),
            next_lsn: 0,
        };
        let change = Some(Change::SetMirror(Box::new(set)));
        let history = self.log.change_history(v1::HistoryChange { change });
        self.hear(history.await?);
        Ok(())
    }

    /// LOG-M2: gives up what the cluster had before it became a mirror of `source`.
    pub(crate) async fn bind(&self, source: &v1::PeerCluster) -> Result<(), Refusal> {
        let mut mirror = self.mirror();
        if mirror.source.as_ref() != Some(source) {
            return Err(changed("it has got another source"));
        }
        if std::mem::replace(&mut mirror.is_bound, true) {
            return Ok(());
        }
        self.set(mirror).await
    }

    /// Waits until the entry that ends at this LSN of the journal is folded.
    pub(crate) async fn folded(&self, journal_lsn: u64) -> Mirrored {
        let mut changes = self.mirrored.subscribe();
        loop {
            let newest = changes.borrow_and_update().clone();
            if let Some(newest) = newest.filter(|it| it.journal_lsn >= journal_lsn) {
                return newest;
            }
            let _ = changes.changed().await; // the sender lives as long as the hub
        }
    }

    /// Gives up the folded state, because its snapshot has failed (FOLD-X4c). Returns the refusal for the report.
    pub(crate) fn drop_state_after(&self, refusal: Refusal) -> Refusal {
        tracing::warn!(%refusal, "the mirror computes its state again");
        self.damaged.notify_waiters();
        refusal.advice(format!(
            "The mirror computes its state again. If this repeats, check the memory and the disk of this machine, and run dfsctl repl verify {NAME} --repair"
        ))
    }

    pub(crate) fn note_digest(&self, lsn: u64, digest: u64) {
        let mut digests = self.digests.lock();
        while digests.back().is_some_and(|(last, _)| *last >= lsn) {
            digests.pop_back(); // a base was loaded again
        }
        if digests.len() == DIGESTS_KEPT {
            digests.pop_front();
        }
        digests.push_back((lsn, digest));
    }

    pub(crate) fn digest_at(&self, lsn: u64) -> Option<u64> {
        let digests = self.digests.lock();
        let found = digests.binary_search_by_key(&lsn, |(at, _)| *at);
        found.ok().map(|at| digests[at].1)
    }

    /// Notes why a task has failed, or that it works.
    pub(crate) fn note(&self, job: Job, refusal: Option<&Refusal>) {
        let trouble = refusal.map(|it| match it.code() {
            Code::Denied => {
                let mirror = self.mirror();
                let source = mirror.source.clone().unwrap_or_default();
                let command = command_to_follow(&mirror, &source.sequencers, true);
                format!("{it}. {NEW_CREDENTIALS}: {command}")
            }
            _ => format!("{it}. {}", with_name(&it.get().advice, &self.mirror())),
        });
        let trouble = trouble.unwrap_or_default();
        let mut troubles = self.troubles.lock();
        if troubles[job as usize].is_empty() && !trouble.is_empty() {
            let trouble = trouble.as_str();
            tracing::warn!(trouble, "mirroring has failed, and is tried again");
        }
        troubles[job as usize] = trouble;
    }

    pub(crate) fn fails(&self, job: Job) -> bool {
        !self.troubles.lock()[job as usize].is_empty()
    }

    /// Returns an upper bound of the age of a state. Until the source has answered, it relies on the wall clock.
    pub(crate) fn lag_us(&self, mirrored: Option<&Mirrored>) -> u64 {
        let stamp = mirrored.map(|it| it.state.stamp()).unwrap_or_default();
        let (now_us, mut lag) = (self.env.elapsed_us(), self.lag.lock());
        match (lag.current_at(stamp.lsn), stamp.lsn) {
            (Some(then_us), _) => now_us.saturating_sub(then_us),
            (None, 0) => u64::MAX,
            (None, _) => self.env.wall_us().saturating_sub(stamp.log_time_us),
        }
    }

    pub(crate) fn report(&self) -> v1::MirrorReport {
        let (mirror, mirrored) = (self.mirror(), self.mirrored());
        let mirrored = mirrored.as_ref();
        let stamp = mirrored.map(|it| it.state.stamp()).unwrap_or_default();
        let trouble = self
            .troubles
            .lock()
            .iter()
            .find(|it| !it.is_empty())
            .cloned();
        let source_lsn = self.lag.lock().source_lsn();
        let of_contact = self.contact.lock().report(self.env.elapsed_us());
        v1::MirrorReport {
            name: mirror.name,
            source: mirror.source.unwrap_or_default().sequencers,
            is_copier: self.is_copier(),
            lsn: stamp.lsn,
            log_time_us: stamp.log_time_us,
            proven_lsn: mirrored.map_or(0, |it| it.proven_lsn),
            source_lsn: source_lsn.max(stamp.lsn),
            lag_us: mirrored.map_or(0, |_| self.lag_us(mirrored)),
            fetched_bytes: self.fetched_bytes.load(Ordering::Relaxed),
            lost_extents: mirrored.map_or(0, |it| it.lost_extents),
            units_wanted: mirrored.map_or(0, |it| it.units_wanted),
            trouble: trouble.unwrap_or_default(),
            bytes_per_s: mirror.bytes_per_s,
            is_closed: mirror.is_closed,
            is_seeding: self.is_seeding.load(Ordering::Relaxed)
                || self.is_copier() && self.fills_new_units.load(Ordering::Relaxed)
                || mirrored.is_some_and(|it| it.unclaimed.is_some()),
            ..of_contact
        }
    }
}

/// Returns the refusal for work that another process or a person has overtaken. Such work is repeated without a warning.
pub(crate) fn changed(why: &str) -> Refusal {
    Refusal::new(Code::Conflict, "the mirror has changed", why)
}
