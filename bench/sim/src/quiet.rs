//! A cluster without faults, and clients for tests of what they see of one another.
use crate::blind_collector;
use crate::client::address;
use crate::cluster::{Cluster, SEQUENCERS, UNITS};
use crate::faults::{HEADROOM_LEFT_BYTES, ROOM_BYTES};
use crate::leaving;
use crate::network::Network;
use crate::repairs;
use crate::rot;
use crate::trace::Trace;
use dfs_env::Env;
use dfs_env::sim::SimWorld;
use dfs_fs::{Fs, FsConfig, When};
use dfs_node::roles::view::MemoryView;
use dfs_wire::format::FORMAT;
use dfs_wire::v1;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

const CLIENTS: [&str; 3] = ["c1", "c2", "c3"];
const VISITOR: &str = "visitor";
/// The pause between attempts until the first primary has made the root.
const ASK_AGAIN: Duration = Duration::from_millis(5);

const FORMAT_TICK: Duration = Duration::from_millis(100);
const FORMAT_TICKS_MAX: usize = 600;
/// If this variable is set, every test begins with one copy of each slice.
const WITH_SLICES: &str = "DFS_SIM_SLICES";
/// The same for two copies of each bucket of the block map.
const WITH_BUCKETS: &str = "DFS_SIM_BUCKETS";
/// The primary looks at the slices once a second, so a map that stays for longer is final.
const SETTLED_TICKS: usize = 25;

/// Runs on the calling thread, from a seed. Each client is a process of its own.
pub fn quiet<F, Fut>(seed: u64, doing: F) -> Fut::Output
where
    F: FnOnce([Fs; CLIENTS.len()]) -> Fut,
    Fut: Future,
{
    quiet_with(seed, |_, clients| doing(clients))
}

/// Does the same, and also gives the test control over the processes.
pub fn quiet_with<F, Fut>(seed: u64, doing: F) -> Fut::Output
where
    F: FnOnce(Processes, [Fs; CLIENTS.len()]) -> Fut,
    Fut: Future,
{
    quiet_from(seed, UNITS.len(), doing)
}

/// Does the same, and begins with only this many units. The others join when the test starts them.
pub fn quiet_from<F, Fut>(seed: u64, units: usize, doing: F) -> Fut::Output
where
    F: FnOnce(Processes, [Fs; CLIENTS.len()]) -> Fut,
    Fut: Future,
{
    SimWorld::run(seed, |world| async move {
        let (processes, clients) = Box::pin(start_cluster(&world, units)).await;
        doing(processes, clients).await
    })
}

/// Starts the processes and the clients. It is not generic, so that it is not compiled again for each test.
async fn start_cluster(world: &SimWorld, units: usize) -> (Processes, [Fs; CLIENTS.len()]) {
    let env = world.node("judge");
    let network = Network::new(world, &env, Trace::off());
    network.keep_steady();
    let cluster = Cluster {
        late_units: Arc::new(Mutex::new(UNITS[units..].iter().copied().collect())),
        ..Cluster::new(network, &SEQUENCERS[..1])
    };
    cluster.start_all();
    let clients = CLIENTS.map(|name| connect(world, &cluster, name));
    let clients = futures::future::join_all(clients).await;
    let Ok(clients) = <[Fs; CLIENTS.len()]>::try_from(clients) else {
        unreachable!("as many as there are names");
    };
    let processes = Processes { cluster, env };
    if dfs_env::given::variable(WITH_SLICES).is_some() {
        Box::pin(processes.slice(&clients[0], 1)).await;
    }
    if dfs_env::given::variable(WITH_BUCKETS).is_some() {
        Box::pin(processes.divide_block_map(&clients[0], 2)).await;
    }
    (processes, clients)
}

/// Controls the processes of the cluster.
pub struct Processes {
    cluster: Cluster,
    env: Env,
}

impl Processes {
    /// Returns the status of every running materializer.
    pub async fn statuses(&self) -> Vec<v1::MaterializerStatusAnswer> {
        let mut statuses = Vec::new();
        for name in self.cluster.materializers() {
            if let Some(role) = self.cluster.materializer(name) {
                statuses.extend(role.status().await.ok());
            }
        }
        statuses
    }

    /// Returns a further client, which has its own session.
    pub async fn client(&self) -> Fs {
        self.client_with(FsConfig::default()).await
    }

    pub async fn client_with(&self, config: FsConfig) -> Fs {
        let connector = self.cluster.outsider(&self.env, VISITOR);
        Fs::connect(self.env.clone(), connector, config)
            .await
            .expect("the cluster runs")
    }

    /// Cuts the further clients off from all processes for this time.
    pub async fn cut_off_visitors(&self, duration: Duration) {
        self.cluster.network.cut_off(VISITOR, None);
        self.sleep(duration).await;
        self.cluster.network.heal(VISITOR);
    }

    /// While a process is cut off from all others, its connections stay open, as those of a machine that hangs.
    pub fn cut_off(&self, name: &str, is_cut_off: bool) {
        match is_cut_off {
            true => self.cluster.network.cut_off(name, None),
            false => self.cluster.network.heal(name),
        }
    }

    pub fn sequencer(&self) -> &'static str {
        self.cluster.sequencers[0]
    }

    /// While this materializer is cut off, it cannot read the log. It still answers the others.
    pub fn cut_off_from_units(&self, name: &str, is_cut_off: bool) {
        let (network, units) = (&self.cluster.network, self.cluster.units().to_vec());
        match is_cut_off {
            true => network.cut_off(name, Some(units)),
            false => network.heal(name),
        }
    }

    /// From now on, the messages of only this client take so much longer in each direction.
    pub fn move_away(&self, client: usize, by: Duration) {
        self.cluster.network.slow_down(&[CLIENTS[client]], by);
    }

    /// Does the same for a unit, by its place in the cluster. Returns false if there is no such unit.
    pub fn slow_unit(&self, unit: usize, by: Duration) -> bool {
        let name = self.cluster.units().get(unit..=unit);
        self.cluster.network.slow_down(name.unwrap_or_default(), by);
        name.is_some()
    }

    /// Does the same for a process, by its name.
    pub fn slow_process(&self, name: &str, by: Duration) {
        self.cluster.network.slow_down(&[name], by);
    }

    /// Waits until all processes use the newest format.
    pub async fn until_newest_format(&self) {
        for _ in 0..FORMAT_TICKS_MAX {
            let statuses = self.statuses().await;
            let is_newest = |status: &v1::MaterializerStatusAnswer| {
                let formats = status.formats.as_ref();
                formats.is_some_and(|formats| formats.in_force == FORMAT)
            };
            if !statuses.is_empty() && statuses.iter().all(is_newest) {
                return;
            }
            self.sleep(FORMAT_TICK).await;
        }
        panic!("the newest format is not switched on");
    }

    /// Sets the copies of slices, and waits until all materializers have exactly their shares.
    pub async fn slice(&self, fs: &Fs, copies: u32) {
        self.divide(fs, v1::change_shards::Change::SliceCopies(copies))
            .await;
    }

    /// Does the same for the buckets of the block map.
    pub async fn divide_block_map(&self, fs: &Fs, copies: u32) {
        self.divide(fs, v1::change_shards::Change::BucketCopies(copies))
            .await;
    }

    async fn divide(&self, fs: &Fs, change: v1::change_shards::Change) {
        self.until_newest_format().await;
        fs.change_shards(change)
            .await
            .expect("the format allows it");
        let mut ticks = 0;
        for _ in 0..FORMAT_TICKS_MAX {
            let reports = self
                .statuses()
                .await
                .into_iter()
                .map(|it| Vec::from_iter(it.slices.into_iter().chain(it.buckets)));
            let settled = reports
                .filter(|all| !all.is_empty() && all.iter().all(|it| it.is_settled))
                .count();
            ticks = if settled == self.materializers().len() {
                ticks + 1
            } else {
                0
            };
            if ticks == SETTLED_TICKS {
                return;
            }
            self.sleep(FORMAT_TICK).await;
        }
        panic!("the slices do not settle: {:?}", self.statuses().await);
    }

    /// Restarts every materializer but the primary, with another retention in its configuration.
    pub async fn reconfigure_replicas(&self, retention_s: u64) {
        let cluster = Cluster {
            retention_s,
            ..self.cluster.clone()
        };
        let primary = cluster.primary().await;
        for name in cluster
            .materializers()
            .iter()
            .filter(|name| **name != primary)
        {
            cluster.crash(&self.env, name);
            cluster.start(name);
        }
    }

    /// Counts the copies of extents on all units that run.
    pub async fn extents(&self) -> u64 {
        let mut extents = 0;
        for name in self.cluster.units() {
            if let Some((unit_id, role)) = self.cluster.unit(name) {
                let status = role.status(v1::UnitStatusRequest { unit_id }).await;
                extents += status.map_or(0, |status| status.extents);
            }
        }
        extents
    }

    /// Returns session and counter of every extent that units were asked to delete.
    pub fn deleted(&self) -> BTreeSet<(u64, u64)> {
        self.cluster.network.deleted()
    }

    /// From now on units also delete the neighbour of each extent that they are to delete.
    pub fn delete_neighbours(&self) {
        self.cluster.network.delete_neighbours();
    }

    /// From now on units delete the extents of files in the root directory this long after their names were removed, even
    /// if the history or a held file needs them. `fs` looks at the files.
    pub fn collect_without_pins(&self, fs: &Fs, delay: Duration) {
        let (cluster, env) = (self.cluster.clone(), self.env.clone());
        let collector = blind_collector::run(cluster, env, fs.clone(), delay);
        self.env.spawn("blind collector", collector);
    }

    /// From now on requests to delete extents are under way, until this is called with `false`.
    pub fn hold_deletions(&self, holds: bool) {
        self.cluster.network.hold_deletions(holds);
    }

    /// Returns how many of these requests are under way.
    pub fn held_deletions(&self) -> usize {
        self.cluster.network.held_deletions()
    }

    /// From now on units cannot see that such a request comes too late.
    pub fn hide_judgements(&self) {
        self.cluster.network.hide_judgements();
    }

    /// From now on units delete extents that others fetch from them.
    pub fn delete_early(&self) {
        self.cluster.network.delete_early();
    }

    /// Sets the size of the disks on which units keep files.
    pub fn set_file_disks(&self, bytes: u64) {
        for name in self.cluster.units() {
            let disk = self.cluster.network.world().disk(name, "d/unit-1/extents");
            disk.set_capacity(bytes);
        }
    }

    /// Returns the id of a unit that runs, by its place in the cluster.
    pub fn unit_id(&self, unit: usize) -> Option<u64> {
        let found = self.cluster.unit(self.cluster.units()[unit]);
        found.map(|(id, _)| id)
    }

    /// Drains a unit, or lets it take files again. Repeats this until the sequencer accepts it.
    pub async fn drain(&self, unit: usize, undo: bool) {
        let operator = self.cluster.outsider(&self.env, "operator");
        let unit_id = self.unit_id(unit);
        let unit_id = unit_id.unwrap_or_else(|| unreachable!("the test has started the unit"));
        while leaving::drain(&operator, unit_id, undo).await.is_err() {
            self.sleep(FORMAT_TICK).await;
        }
    }

    /// Removes a unit that is away, and accepts the loss. Repeats this until the sequencer accepts it.
    pub async fn give_up(&self, unit_id: u64) {
        let operator = self.cluster.outsider(&self.env, "operator");
        while leaving::give_up(&operator, unit_id).await.is_err() {
            self.sleep(FORMAT_TICK).await;
        }
    }

    /// Takes a removed unit back.
    pub async fn restore(&self, unit_id: u64) {
        let operator = self.cluster.outsider(&self.env, "operator");
        let op = v1::admin_request::Op::RestoreUnit(v1::RestoreUnit { unit_id });
        let restored = leaving::administer(&operator, op).await;
        restored.unwrap_or_else(|refusal| panic!("{refusal}"));
    }

    /// Returns which unit does not have an extent of a file, although the extent's group has the unit.
    /// A file that cannot be located is reported too.
    pub async fn lacking(&self, fs: &Fs, path: &str) -> Option<String> {
        repairs::member_without(&self.cluster, fs, path).await
    }

    /// Units by their place in the cluster; they stay away until they are started.
    pub fn crash_units(&self, units: &[usize]) {
        for unit in units {
            self.cluster.crash(&self.env, self.cluster.units()[*unit]);
        }
    }

    pub fn start_units(&self, units: &[usize]) {
        for unit in units {
            self.cluster.start_unit(self.cluster.units()[*unit]);
        }
    }

    /// Restarts a unit with its log, but without extents of files.
    pub fn lose_extents(&self, unit: usize) {
        self.crash_units(&[unit]);
        let name = self.cluster.units()[unit];
        let disk = self.cluster.network.world().disk(name, "d/unit-1/extents");
        let files = disk.files().into_iter();
        let of_extents = files.filter(|file| file.name.starts_with("extents-"));
        of_extents.for_each(|file| disk.cut(&file.name, 0));
        self.start_units(&[unit]);
    }

    /// Flips a bit in every copy and shard on a unit. Returns how many there are.
    pub async fn flip_bits(&self, unit: usize) -> usize {
        let name = self.cluster.units()[unit];
        rot::flip(&self.cluster, &self.env, name).await
    }

    /// Lets a unit read all its extents, and waits until it has repaired what it found.
    pub async fn scrub(&self, unit: usize) -> v1::ScrubPass {
        let operator = self.cluster.outsider(&self.env, "operator");
        let name = self.cluster.units()[unit];
        let Some((unit_id, _)) = self.cluster.unit(name) else {
            panic!("{name} does not run");
        };
        let unit = v1::UnitRef {
            unit_id,
            address: crate::cluster::address(name),
            ..v1::UnitRef::default()
        };
        let pass = rot::scrub(&self.env, &operator, &unit).await;
        pass.unwrap_or_else(|why| panic!("{why}"))
    }

    /// Leaves the disk of every unit only space for privileged frames (LOG-U8).
    pub fn fill_disks(&self) {
        let world = self.cluster.network.world();
        for name in self.cluster.units() {
            let disk = world.disk(name, "d/unit-1/log");
            disk.set_capacity(disk.used() + HEADROOM_LEFT_BYTES);
        }
    }

    /// Fills the disks of all units, so that writes need exactly this much more space.
    pub fn fill_disks_but(&self, lacking: u64) {
        let world = self.cluster.network.world();
        for name in self.cluster.units() {
            for part in ["log", "extents"] {
                let disk = world.disk(name, format!("d/unit-1/{part}"));
                let headroom = dfs_env::Space::reported(disk.used(), 0);
                disk.set_capacity(disk.used() + headroom.headroom() - lacking);
            }
        }
    }

    pub fn empty_disks(&self) {
        let world = self.cluster.network.world();
        for name in self.cluster.units() {
            world.disk(name, "d/unit-1/log").set_capacity(ROOM_BYTES);
        }
    }

    /// Changes the wall clocks of all machines by this much, or only those of the sequencers.
    pub fn set_clocks(&self, off_us: i64, of_all: bool) {
        let world = self.cluster.network.world();
        let sequencers = self.cluster.sequencers;
        for name in self.cluster.names() {
            if of_all || sequencers.contains(&name) {
                world.set_clock_offset_us(name, off_us);
            }
        }
    }

    /// Cuts the power of all machines, and starts them again.
    pub fn restart_all(&self) {
        for name in self.cluster.names() {
            self.cluster.power_loss(&self.env, name);
        }
        self.cluster
            .names()
            .for_each(|name| self.cluster.start(name));
    }

    /// Crashes the primary, which does not come back.
    pub async fn crash_primary(&self) {
        let primary = self.cluster.primary().await;
        self.cluster.crash(&self.env, primary);
    }

    /// Returns the name of the process that is the primary.
    pub async fn primary(&self) -> &'static str {
        self.cluster.primary().await
    }

    pub fn materializers(&self) -> &'static [&'static str] {
        self.cluster.materializers()
    }

    pub fn crash(&self, name: &str) {
        self.cluster.crash(&self.env, name);
    }

    /// Starts a process again. A materializer then has an empty store.
    pub fn start(&self, name: &'static str) {
        self.cluster.start(name);
    }

    /// Returns the store that a materializer uses now.
    pub fn store(&self, name: &str) -> Arc<MemoryView> {
        self.cluster.states.newest.lock()[name].clone()
    }

    /// Makes every write to the store of this materializer fail, or work again.
    pub fn fail_store(&self, name: &'static str, fails: bool) {
        let mut failing = self.cluster.states.failing.lock();
        let disk = failing.entry(name).or_default();
        disk.store(fails, Ordering::SeqCst);
    }

    pub async fn sleep(&self, duration: Duration) {
        self.env.sleep(duration).await;
    }
}

async fn connect(world: &SimWorld, cluster: &Cluster, name: &str) -> Fs {
    let env = world.node(name);
    loop {
        let connector = cluster.outsider(&env, name);
        if let Ok(fs) = Fs::connect(env.clone(), connector, FsConfig::default()).await {
            while !matches!(fs.find(&address(""), When::Head).await, Ok(Some(_))) {
                env.sleep(ASK_AGAIN).await;
            }
            return fs;
        }
        env.sleep(ASK_AGAIN).await;
    }
}
