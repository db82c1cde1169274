//! The simulated network. It knows which process answers at an address, and how long each message takes.
mod deletions;
mod early_seals;
mod far;
mod link;
mod memberships;
mod peer;
mod rotten;

use crate::trace::Trace;
use async_trait::async_trait;
use dfs_env::Env;
use dfs_env::sim::SimWorld;
use dfs_rpc::leading::{Dial, Leading};
use dfs_rpc::roles::{Connector, LogUnit, Materializer, Peer, PeerConnector, Sequencer};
use dfs_rpc::serve::{Roles, SharedRoles};
use dfs_wire::{Code, Refusal, v1};
use parking_lot::{Mutex, RwLock};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::Instant;

use link::Link;
pub(crate) use memberships::Voting;

/// A message takes this many µs, evenly distributed …
const UNDER_WAY_US: (u64, u64) = (40, 400);
/// … but one in this many is late …
const LATE_ONE_IN: u64 = 64;
/// … by up to this many µs: more than a fsync, and less than any time-out.
const LATE_US_MAX: u64 = 20_000;

/// In one of this many seeds, some messages are very late …
const SLOW_SEED_ONE_IN: u64 = 3;
/// … namely one in this many. It delays all messages behind it in its stream …
const VERY_LATE_ONE_IN: u64 = 256;
/// … by up to this many µs, which is longer than a member may be silent.
const VERY_LATE_US_MAX: u64 = 2_000_000;
/// How often a message is sent again that cannot get through.
const SENT_AGAIN_EVERY: Duration = Duration::from_millis(5);
/// The number of records that a broken build deletes too early: about one cut.
const TRIMMED_EARLY: u64 = 5;
/// If messages may arrive twice, one in this many does.
const DOUBLED_ONE_IN: u64 = 16;

/// Everything between the processes of a world. Clones refer to the same network.
#[derive(Clone)]
pub(crate) struct Network {
    inner: Arc<Inner>,
}

struct Inner {
    world: SimWorld,
    trace: Trace,
    start: Instant,
    hosts: Mutex<BTreeMap<String, Host>>,
    /// Processes that are cut off, either from these others or from all.
    cut_off: Mutex<BTreeMap<String, Option<Vec<&'static str>>>>,
    frame_to_skip: AtomicBool,
    slots_forgotten: AtomicBool,
    nonces_forgotten: AtomicBool,
    trimmed_early: AtomicBool,
    copies_hollow: AtomicBool,
    neighbours_deleted: AtomicBool,
    /// Session and counter of each extent that units were asked to delete.
    deleted: Mutex<BTreeSet<(u64, u64)>>,
    mends_hollow: AtomicBool,
    mends_rotten: AtomicBool,
    ends_unconfirmed: AtomicBool,
    voting: Mutex<Option<Voting>>,
    /// No message is late.
    is_steady: AtomicBool,
    /// Processes whose messages take longer in both directions.
    slowed: Mutex<BTreeMap<String, Duration>>,
    seals: early_seals::EarlySeals,
    deletions: deletions::Deletions,
}

/// An incarnation of a process, as others reach it.
#[derive(Clone)]
pub(crate) struct Host {
    pub(crate) env: Env,
    /// Only the process itself keeps its roles alive, because they have connections to other hosts and to this one.
    /// They are dropped with it.
    roles: Weak<RwLock<Roles>>,
}

impl Host {
    pub(crate) fn new(env: &Env, roles: &SharedRoles) -> Host {
        Host {
            env: env.clone(),
            roles: Arc::downgrade(roles),
        }
    }

    /// Returns one of its roles, if it runs there now.
    pub(crate) fn role<T>(&self, pick: impl FnOnce(&Roles) -> Option<T>) -> Option<T> {
        let roles = self.roles.upgrade()?;
        let roles = roles.read();
        pick(&roles)
    }
}

impl Network {
    /// `env` may be any in this world. Only its clock is used.
    pub(crate) fn new(world: &SimWorld, env: &Env, trace: Trace) -> Network {
        let inner = Inner {
            world: world.clone(),
            trace,
            start: env.now(),
            hosts: Mutex::default(),
            cut_off: Mutex::default(),
            frame_to_skip: AtomicBool::new(false),
            slots_forgotten: AtomicBool::new(false),
            nonces_forgotten: AtomicBool::new(false),
            trimmed_early: AtomicBool::new(false),
            copies_hollow: AtomicBool::new(false),
            neighbours_deleted: AtomicBool::new(false),
            deleted: Mutex::default(),
            mends_hollow: AtomicBool::new(false),
            mends_rotten: AtomicBool::new(false),
            ends_unconfirmed: AtomicBool::new(false),
            voting: Mutex::default(),
            is_steady: AtomicBool::new(false),
            slowed: Mutex::default(),
            seals: early_seals::EarlySeals::default(),
            deletions: deletions::Deletions::default(),
        };
        Network {
            inner: Arc::new(inner),
        }
    }

    /// Makes this incarnation answer at `address` from now on.
    pub(crate) fn answer_at(&self, address: &str, host: Host) {
        self.inner.hosts.lock().insert(address.into(), host);
    }

    pub(crate) fn host(&self, address: &str) -> Option<Host> {
        let host = self.inner.hosts.lock().get(address).cloned();
        host.filter(|host| !host.env.is_crashed())
    }

    /// From now on, delays all messages between `name` and these other processes, or all others.
    pub(crate) fn cut_off(&self, name: &str, from: Option<Vec<&'static str>>) {
        self.inner.cut_off.lock().insert(name.into(), from);
    }

    pub(crate) fn heal(&self, name: &str) {
        self.inner.cut_off.lock().remove(name);
    }

    fn is_cut(&self, one: &str, other: &str) -> bool {
        let cut_off = self.inner.cut_off.lock();
        let between = |name: &str, far: &str| {
            let from = cut_off.get(name);
            from.is_some_and(|from| from.as_ref().is_none_or(|from| from.contains(&far)))
        };
        !cut_off.is_empty() && (between(one, other) || between(other, one))
    }

    /// Hides the next frame that a materializer would scan (`Broken::SkippedFrame`).
    pub(crate) fn skip_a_frame(&self) {
        self.inner.frame_to_skip.store(true, Ordering::SeqCst);
    }

    fn takes_frame_to_skip(&self) -> bool {
        self.inner.frame_to_skip.swap(false, Ordering::SeqCst)
    }

    /// From now on, a request that arrives twice looks like two requests (`Broken::ForgottenSlots`).
    pub(crate) fn forget_slots(&self) {
        self.inner.slots_forgotten.store(true, Ordering::SeqCst);
    }

    /// From now on, a first change that arrives twice looks like the changes of two clients
    /// (`Broken::ForgottenNonces`).
    pub(crate) fn forget_nonces(&self) {
        self.inner.nonces_forgotten.store(true, Ordering::SeqCst);
    }

    fn forgets_nonces(&self) -> bool {
        self.inner.nonces_forgotten.load(Ordering::SeqCst)
    }

    /// From now on, units send each other nothing, and report that they hold everything (`Broken::HollowCopies`).
    pub(crate) fn hollow_copies(&self) {
        self.inner.copies_hollow.store(true, Ordering::SeqCst);
    }

    /// From now on units say that they hold the extents that they are to fetch (`Broken::HollowMends`).
    pub(crate) fn hollow_mends(&self) {
        self.inner.mends_hollow.store(true, Ordering::SeqCst);
    }

    fn has_hollow_mends(&self) -> bool {
        self.inner.mends_hollow.load(Ordering::SeqCst)
    }

    /// From now on, units repair their extents with the bytes of damaged copies (`Broken::RottenMends`).
    pub(crate) fn rotten_mends(&self) {
        self.inner.mends_rotten.store(true, Ordering::SeqCst);
    }

    fn has_rotten_mends(&self) -> bool {
        self.inner.mends_rotten.load(Ordering::SeqCst)
    }

    /// From now on, sequencers say where the log ends without confirming that they lead (`Broken::DeposedReads`).
    pub(crate) fn leave_ends_unconfirmed(&self) {
        self.inner.ends_unconfirmed.store(true, Ordering::SeqCst);
    }

    fn confirms_ends(&self) -> bool {
        !self.inner.ends_unconfirmed.load(Ordering::SeqCst)
    }

    /// From now on, learners become voters without joint consensus (`Broken::VotingLearners`,
    /// `Broken::NoJointConsensus`).
    pub(crate) fn let_learners_vote(&self, voting: Voting) {
        *self.inner.voting.lock() = Some(voting);
    }

    /// Returns the entries of a leader as another sequencer receives them.
    fn replicated(&self, mut request: v1::ReplicateRequest) -> v1::ReplicateRequest {
        if let Some(voting) = *self.inner.voting.lock() {
            voting.alter(&mut request);
        }
        request
    }

    fn has_hollow_copies(&self) -> bool {
        self.inner.copies_hollow.load(Ordering::SeqCst)
    }

    /// From now on, each request to delete the copy of an extent also names the next extent.
    pub(crate) fn delete_neighbours(&self) {
        self.inner.neighbours_deleted.store(true, Ordering::SeqCst);
    }

    fn deletes_neighbours(&self) -> bool {
        self.inner.neighbours_deleted.load(Ordering::SeqCst)
    }

    /// Returns every extent that units were asked to delete.
    pub(crate) fn deleted(&self) -> BTreeSet<(u64, u64)> {
        self.inner.deleted.lock().clone()
    }

    fn note_deleted(&self, copies: &[v1::ExtentCopy]) {
        let ids = copies.iter().filter_map(|copy| copy.extent);
        let ids = ids.map(|id| (id.session, id.counter));
        self.inner.deleted.lock().extend(ids);
    }

    fn forgets_slots(&self) -> bool {
        self.inner.slots_forgotten.load(Ordering::SeqCst)
    }

    /// From now on, units receive a trim LSN that is higher than the real one (`Broken::EarlyTrim`).
    pub(crate) fn trim_early(&self) {
        self.inner.trimmed_early.store(true, Ordering::SeqCst);
    }

    /// Returns the trim LSN that units receive.
    fn trimmed_to(&self, trim_lsn: u64) -> u64 {
        let early = self.inner.trimmed_early.load(Ordering::SeqCst) && trim_lsn > 1;
        trim_lsn + if early { TRIMMED_EARLY } else { 0 }
    }

    /// From now on, reports seals that the sequencer has not applied (`Broken::EarlyResend`).
    pub(crate) fn report_seals_early(&self) {
        self.inner.seals.begin();
    }

    fn early_seals(&self) -> &early_seals::EarlySeals {
        &self.inner.seals
    }

    fn doubles(&self) -> bool {
        let always = self.forgets_slots() || self.forgets_nonces();
        always || self.world().below(DOUBLED_ONE_IN) == 0
    }

    pub(crate) fn trace(&self) -> &Trace {
        &self.inner.trace
    }

    pub(crate) fn world(&self) -> &SimWorld {
        &self.inner.world
    }

    /// Returns the µs since the start, by the clock of `env`.
    pub(crate) fn now_us(&self, env: &Env) -> u64 {
        (env.now() - self.inner.start).as_micros() as u64
    }

    pub(crate) fn note(&self, env: &Env, what: &str, who: &str, bytes: &[u8]) {
        self.trace().note(self.now_us(env), what, who, bytes);
    }

    /// Waits while the two processes are cut off from each other, as a message does that is sent again and again.
    async fn passes(&self, env: &Env, one: &str, other: &str) {
        while self.is_cut(one, other) {
            env.sleep(SENT_AGAIN_EVERY).await;
        }
    }

    /// Turns off late messages. Measurements compare parts that are slow on purpose with others that are not.
    pub(crate) fn keep_steady(&self) {
        self.inner.is_steady.store(true, Ordering::SeqCst);
    }

    /// From now on, slows down exactly these processes.
    pub(crate) fn slow_down(&self, names: &[&str], by: Duration) {
        let slowed = names.iter().map(|name| (name.to_string(), by));
        *self.inner.slowed.lock() = slowed.collect();
    }

    /// Returns the delay of a message between the two.
    fn delay(&self, one: &str, other: &str) -> Duration {
        let by = |name: &str| self.inner.slowed.lock().get(name).copied();
        self.usual_delay() + by(one).max(by(other)).unwrap_or_default()
    }

    fn usual_delay(&self) -> Duration {
        let world = self.world();
        let (least, most) = UNDER_WAY_US;
        let mut us = least + world.below(most - least);
        if self.inner.is_steady.load(Ordering::SeqCst) {
            return Duration::from_micros(us);
        }
        if world.below(LATE_ONE_IN) == 0 {
            us += world.below(LATE_US_MAX);
        }
        let slow = world.seed() % SLOW_SEED_ONE_IN == 2;
        if slow && world.below(VERY_LATE_ONE_IN) == 0 {
            us += world.below(VERY_LATE_US_MAX);
        }
        Duration::from_micros(us)
    }

    /// Returns the connector of the process `name`. It calls its own roles directly.
    pub(crate) fn connector(
        &self,
        name: &str,
        own: Host,
        sequencers: Vec<String>,
    ) -> Arc<SimConnector> {
        Arc::new(SimConnector {
            network: self.clone(),
            name: name.into(),
            own,
            sequencers,
            leading: Leading::default(),
        })
    }
}

/// Finds roles through the simulated network.
pub(crate) struct SimConnector {
    network: Network,
    name: String,
    own: Host,
    sequencers: Vec<String>,
    leading: Leading,
}

impl SimConnector {
    fn is_own(&self, address: &str) -> bool {
        let host = self.network.host(address);
        host.is_some_and(|host| Weak::ptr_eq(&host.roles, &self.own.roles))
    }

    /// Connects, which takes one message in each direction.
    async fn link(&self, address: &str) -> Result<Link, Refusal> {
        let env = &self.own.env;
        let far = address.split(':').next().unwrap_or_default();
        env.sleep(self.network.delay(&self.name, far)).await;
        self.network.passes(env, &self.name, far).await;
        let host = self.network.host(address);
        env.sleep(self.network.delay(&self.name, far)).await;
        let refused = || Refusal::new(Code::Unavailable, address, "connection refused");
        Ok(Link {
            network: self.network.clone(),
            from: env.clone(),
            ends: (self.name.clone(), far.to_owned()),
            who: format!("{}>{address}", self.name),
            to: host.ok_or_else(refused)?,
        })
    }
}

#[async_trait]
impl Dial for SimConnector {
    async fn dial(&self, address: &str) -> Result<Arc<dyn Sequencer>, Refusal> {
        let local = self.own.role(|roles| roles.sequencer.clone());
        if let Some(local) = local.filter(|_| self.is_own(address)) {
            return Ok(local);
        }
        Ok(Arc::new(far::FarSequencer(self.link(address).await?)))
    }

    /// No connections are kept.
    fn hang_up(&self, _address: &str) {}
}

#[async_trait]
impl PeerConnector for SimConnector {
    async fn peer(&self, voter: u64, address: &str) -> Result<Arc<dyn Peer>, Refusal> {
        let link = self.link(address).await?;
        Ok(Arc::new(peer::FarPeer { link, voter }))
    }
}

#[async_trait]
impl Connector for SimConnector {
    async fn sequencer(&self) -> Result<Arc<dyn Sequencer>, Refusal> {
        let env = &self.own.env;
        self.leading.find(env, self, &self.sequencers).await
    }

    /// Simulated processes have one role each. So in every second seed, each asks a voter as if it ran there too.
    fn witness(&self) -> Option<v1::Witness> {
        if self.network.world().seed().is_multiple_of(2) {
            return None;
        }
        let hosts = self
            .sequencers
            .iter()
            .filter_map(|at| self.network.host(at));
        hosts.rev().find_map(|host| host.role(Roles::witness))
    }

    async fn unit(&self, unit_id: u64, address: &str) -> Result<Arc<dyn LogUnit>, Refusal> {
        let local = self.own.role(|roles| roles.units.get(&unit_id).cloned());
        if let Some(local) = local {
            return Ok(local);
        }
        Ok(Arc::new(far::FarUnit {
            link: self.link(address).await?,
            unit_id,
        }))
    }

    async fn materializer(&self, address: &str) -> Result<Arc<dyn Materializer>, Refusal> {
        let local = self.own.role(|roles| roles.materializer.clone());
        if let Some(local) = local.filter(|_| self.is_own(address)) {
            return Ok(local);
        }
        Ok(Arc::new(far::FarMaterializer(self.link(address).await?)))
    }
}
