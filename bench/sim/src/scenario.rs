//! Runs a seed from the start of the cluster to the verdict.
use crate::alarms;
use crate::client::{Client, address};
use crate::cluster::{self, Cluster, SEQUENCERS};
use crate::ending;
use crate::faults::{self, Fault};
use crate::history::{Done, History};
use crate::judge;
use crate::leaving;
use crate::linearizable;
use crate::network::Network;
use crate::repairs;
use crate::rot;
use crate::splitting;
use crate::staged::Stage;
use crate::states;
use crate::stuck;
use crate::trace::Trace;
use dfs_env::Env;
use dfs_env::sim::SimWorld;
use dfs_fs::{Entry, Fs, FsConfig, Seen, When};
use dfs_model::Model;
use dfs_wire::{Code, v1};
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

pub(crate) const CLIENTS: [&str; 2] = ["c1", "c2"];
/// Every eighth operation gets a client of its own, like each command in a shell.
const NEWCOMER_ONE_IN: u64 = 8;
/// The tasks that share a client.
const WORKERS: u32 = 2;
/// The default number of operations of each worker.
const OPERATIONS: u32 = 25;
/// The default for the longest run, in simulated time. Every fault is over after seconds, so a run that takes longer hangs.
const WITHIN: Duration = Duration::from_secs(300);
/// The number of records between snapshots in runs that must trim the log.
const TRIM_EVERY: u64 = 8;
/// The pause between checks of a cluster that is being created.
const BIRTH_EVERY: Duration = Duration::from_millis(5);
/// The time-out of requests. It is longer than any fault, so that no outcome stays unknown.
const PATIENCE: Duration = Duration::from_secs(120);

/// Builds that are broken on purpose, which the checks must detect (SIM-M3).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Broken {
    /// The disks of all units report syncs that they have not done, and lose power at the same time.
    LyingDisks,
    /// A replica receives a skip in place of a frame that concerns it.
    SkippedFrame,
    /// A request that is sent twice counts as two.
    ForgottenSlots,
    /// The first change of a client counts as two if it is sent twice.
    ForgottenNonces,
    /// The successor of a lane is opened, and a final length is reported, before the lane is sealed (LOG-I7).
    EarlyResend,
    /// A sequencer that has lost its journal continues to vote with its old identity.
    ForgetfulVoter,
    /// Units delete records that the sequencer still keeps (LOG-I11).
    EarlyTrim,
    /// A unit that was asked to copy a stripe reports that it has done so, although it holds nothing of it (LOG.md
    /// §6).
    HollowCopies,
    /// A unit that joins a group reports that it holds all extents, and has fetched none (FOLD-B9).
    HollowMends,
    /// Units repair damaged extents with the bytes of other damaged copies (LOG-U7).
    RottenMends,
    /// The primary does not report to other replicas that their states differ (FOLD-X4b).
    DeafReplicas,
    /// The other sequencers count learners as voters before the leader has promoted them (LOG.md §6).
    VotingLearners,
    /// A promotion makes all learners voters with one entry, without joint consensus (LOG.md §6).
    NoJointConsensus,
    /// A sequencer says where the log ends without confirming that it still leads (LOG-I10).
    DeposedReads,
    /// A rename makes the new name with one record, and removes the old one with another.
    TwoStepRename,
}

#[derive(Clone, Copy, Debug)]
pub struct Options {
    pub broken: Option<Broken>,
    /// Stages the situation for `broken` with the correct build, which must pass. See [`Broken::is_staged`].
    pub is_control: bool,
    /// The number of operations of each worker. It is a part of what a seed means.
    pub operations: u32,
    /// Prints every event on standard error, with the warnings of the roles.
    pub traces: bool,
    /// The simulated time after which the run counts as hanging.
    pub within: Duration,
}

impl Broken {
    pub const ALL: [Broken; 15] = [
        Broken::LyingDisks,
        Broken::SkippedFrame,
        Broken::ForgottenSlots,
        Broken::ForgottenNonces,
        Broken::EarlyResend,
        Broken::ForgetfulVoter,
        Broken::EarlyTrim,
        Broken::HollowCopies,
        Broken::HollowMends,
        Broken::RottenMends,
        Broken::DeafReplicas,
        Broken::VotingLearners,
        Broken::NoJointConsensus,
        Broken::DeposedReads,
        Broken::TwoStepRename,
    ];

    /// Returns true if a run stages one situation for this build, and only checks that the history is linearizable.
    pub fn is_staged(self) -> bool {
        matches!(
            self,
            Broken::VotingLearners
                | Broken::NoJointConsensus
                | Broken::DeposedReads
                | Broken::TwoStepRename
        )
    }

    /// Returns the name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Broken::LyingDisks => "lying-disks",
            Broken::SkippedFrame => "skipped-frame",
            Broken::ForgottenSlots => "forgotten-slots",
            Broken::ForgottenNonces => "forgotten-nonces",
            Broken::EarlyResend => "early-resend",
            Broken::ForgetfulVoter => "forgetful-voter",
            Broken::EarlyTrim => "early-trim",
            Broken::HollowCopies => "hollow-copies",
            Broken::HollowMends => "hollow-mends",
            Broken::RottenMends => "rotten-mends",
            Broken::DeafReplicas => "deaf-replicas",
            Broken::VotingLearners => "voting-learners",
            Broken::NoJointConsensus => "no-joint-consensus",
            Broken::DeposedReads => "deposed-reads",
            Broken::TwoStepRename => "two-step-rename",
        }
    }
}

impl FromStr for Broken {
    type Err = String;

    fn from_str(name: &str) -> Result<Broken, String> {
        let found = Broken::ALL.into_iter().find(|broken| broken.name() == name);
        found.ok_or_else(|| format!("use one of {:?}", Broken::ALL.map(Broken::name)))
    }
}

impl Default for Options {
    fn default() -> Options {
        Options {
            broken: None,
            is_control: false,
            operations: OPERATIONS,
            traces: false,
            within: WITHIN,
        }
    }
}

/// The result of a successful run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Report {
    pub hash: u64,
    /// The number of messages and other events in the hash.
    pub events: u64,
    /// The number of judged operations of clients, including the final reads.
    pub operations: usize,
    pub simulated: Duration,
}

/// The faults that were found, and the options that reproduce them.
#[derive(Debug)]
pub struct Failure {
    pub seed: u64,
    pub options: Options,
    pub faults: Vec<String>,
    pub last_lines: Vec<String>,
    /// A page of HTML, if no order of the operations was found.
    pub timeline: Option<String>,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for line in &self.last_lines {
            writeln!(f, "  {line}")?;
        }
        for fault in &self.faults {
            writeln!(f, "seed {}: {fault}", self.seed)?;
        }
        let (seed, operations) = (self.seed, self.options.operations);
        write!(
            f,
            "replay: cargo run --release -p dfs-sim -- --seeds 1 --seed {seed} --operations {operations} --trace"
        )?;
        if self.options.is_control {
            write!(f, " --control")?;
        }
        match self.options.broken {
            Some(broken) => write!(f, " --broken {}", broken.name()),
            None => Ok(()),
        }
    }
}

/// Runs a seed on the calling thread.
///
/// # Errors
/// If a check fails.
pub fn run(seed: u64, options: &Options) -> Result<Report, Box<Failure>> {
    let options = *options;
    alarms::take();
    let mut remains = None;
    let (played, last_lines, report) = alarms::listening(options.traces, || {
        SimWorld::run(seed, |world| {
            remains = Some(world.remains());
            live(world, options)
        })
    });
    let mut faults = played.faults;
    faults.extend(alarms::take());
    let held = remains.map_or(0, |remains| remains.holders());
    if held > 0 {
        let why = "nodes and clones of it are still held";
        faults.push(format!("M4: the world is over, and {held} {why}"));
    }
    if faults.is_empty() {
        return Ok(report);
    }
    Err(Box::new(Failure {
        seed,
        options,
        faults,
        last_lines,
        timeline: played.timeline,
    }))
}

/// The result of a scenario.
#[derive(Default)]
struct Played {
    faults: Vec<String>,
    operations: usize,
    timeline: Option<String>,
}

impl Played {
    fn failed(faults: Vec<String>) -> Played {
        Played {
            faults,
            ..Played::default()
        }
    }

    /// Checks that the history is linearizable. `faults` are those that other checks have found.
    fn checked(history: &[Done], past: Option<&Model>, faults: Vec<String>) -> Played {
        let mut played = Played {
            faults,
            operations: history.len(),
            timeline: None,
        };
        if let Err(violation) = linearizable::check(history, past) {
            played.faults.insert(0, violation.to_string());
            played.timeline = Some(violation.timeline());
        }
        played
    }
}

fn cluster_of(network: &Network, options: Options) -> Cluster {
    if options.broken.is_some_and(Broken::is_staged) {
        return Cluster::new(network.clone(), &SEQUENCERS);
    }
    let world = network.world();
    let sequencers = match options.broken {
        Some(Broken::ForgetfulVoter) => &SEQUENCERS,
        _ => faults::sequencers(world),
    };
    Cluster {
        snapshot_every: match options.broken {
            Some(Broken::EarlyTrim) => TRIM_EVERY,
            Some(Broken::HollowCopies) => 0, // data that is trimmed need not be held
            _ => cluster::snapshot_every(world),
        },
        retention_s: cluster::retention_s(world),
        late_units: cluster::late_units(world),
        deaf_replicas: options.broken == Some(Broken::DeafReplicas),
        ..Cluster::new(network.clone(), sequencers)
    }
}

async fn live(world: SimWorld, options: Options) -> (Played, Vec<String>, Report) {
    let env = world.node("judge");
    let network = Network::new(&world, &env, Trace::new(options.traces));
    let cluster = cluster_of(&network, options);
    let scenario = Scenario {
        world,
        cluster: cluster.clone(),
        env: env.clone(),
        options,
        history: Arc::default(),
    };
    let mut task = env.spawn("scenario", scenario.play());
    let unsteady = options.within.min(WITHIN / 2);
    let mut ended = env.timeout(unsteady, &mut task).await;
    if ended.is_err() {
        // Very late messages are a fault too. Each failover that they cause renews all sessions, and a drain waits for these.
        network.keep_steady();
        ended = env.timeout(options.within - unsteady, task).await;
    }
    let mut played = match ended {
        Ok(Ok(played)) => played,
        Ok(Err(end)) => Played::failed(vec![end.to_string()]),
        Err(_) => {
            let mut faults = vec![format!("it hangs: not over after {:?}", options.within)];
            faults.extend(stuck::describe(&cluster, &env).await);
            Played::failed(faults)
        }
    };
    played.faults.truncate(100); // the description of a run that hangs has up to this many lines
    let (hash, events) = network.trace().so_far();
    let simulated = Duration::from_micros(network.now_us(&env));
    let report = Report {
        hash,
        events,
        operations: played.operations,
        simulated,
    };
    (played, network.trace().last_lines(), report)
}

struct Scenario {
    world: SimWorld,
    cluster: Cluster,
    env: Env,
    options: Options,
    history: Arc<History>,
}

impl Scenario {
    async fn play(self) -> Played {
        self.cluster.start_all();
        let (clients, root) = match self.connect().await {
            Ok(connected) => connected,
            Err(why) => return Played::failed(vec![why]),
        };
        if let Some(broken) = self.options.broken.filter(|broken| broken.is_staged()) {
            return self.stage(broken, &clients[0]).await;
        }
        let mut working = Vec::new();
        working.extend(Box::pin(splitting::begin(&self.cluster, &self.env)).await);
        working.push(self.env.spawn(
            "late unit",
            self.cluster.clone().join_late(self.env.clone()),
        ));
        for plan in self.plans() {
            let strike = faults::strike(self.cluster.clone(), self.env.clone(), plan);
            working.push(self.env.spawn("faults", strike));
        }
        let flips = rot::flip_now_and_then(self.cluster.clone(), self.env.clone());
        working.push(self.env.spawn("flipped bits", flips));
        for client in clients
            .iter()
            .cycle()
            .take(clients.len() * WORKERS as usize)
        {
            let work = client.clone().work(self.options.operations);
            working.push(client.fs.env().spawn("worker", work));
        }
        let mut faults = Vec::new();
        for task in working {
            if let Err(end) = task.await {
                faults.push(end.to_string());
            }
        }
        let birth_lsn = clients[0].birth_lsn;
        let last_us = self.end(&clients, &mut faults).await;
        let history = self.history.take();
        let kept = (self.cluster.retention_s * 1_000_000, last_us);
        // Disks are filled only if there are other units. For a moment, the cluster may know no unit with space.
        let may_be_full = cluster::has_six_units(&self.world);
        let (judged, past) = judge::judge(&history, birth_lsn, root, kept, may_be_full);
        faults.extend(judged);
        Played::checked(&history, Some(&past), faults)
    }

    async fn stage(&self, broken: Broken, writer: &Client) -> Played {
        let stage = Stage {
            cluster: &self.cluster,
            env: &self.env,
            writer,
            broken,
            is_control: self.options.is_control,
        };
        let faults = Vec::from_iter(Box::pin(stage.play()).await.err());
        Played::checked(&self.history.take(), None, faults)
    }

    /// Returns the planned faults, and activates a fault that is caused on purpose.
    fn plans(&self) -> Vec<Vec<Fault>> {
        let network = &self.cluster.network;
        match self.options.broken {
            None => faults::plans(&self.world),
            Some(Broken::LyingDisks) => {
                let parts = ["d/unit-1/log", "d/unit-1/extents"];
                let units = self.cluster.units().iter();
                for (unit, part) in units.flat_map(|unit| parts.map(|part| (unit, part))) {
                    self.world.disk(unit, part).pretend_syncs();
                }
                vec![vec![Fault::PowerLossOfUnits]]
            }
            Some(Broken::SkippedFrame) => {
                network.skip_a_frame();
                Vec::new()
            }
            Some(Broken::ForgottenSlots) => {
                network.forget_slots();
                Vec::new()
            }
            Some(Broken::ForgottenNonces) => {
                network.forget_nonces();
                Vec::new()
            }
            Some(Broken::EarlyTrim) => {
                network.trim_early();
                Vec::new()
            }
            Some(Broken::EarlyResend) => {
                network.report_seals_early();
                Vec::new()
            }
            Some(Broken::ForgetfulVoter) => vec![vec![Fault::Wipe { forgetful: true }]],
            Some(Broken::HollowCopies) => {
                network.hollow_copies();
                vec![vec![Fault::DrainInUse]]
            }
            Some(Broken::HollowMends) => {
                network.hollow_mends();
                vec![vec![Fault::DrainInUse]]
            }
            Some(Broken::RottenMends) => {
                network.rotten_mends();
                Vec::new()
            }
            Some(Broken::DeafReplicas) => vec![vec![Fault::OddReplica]],
            Some(
                Broken::VotingLearners
                | Broken::NoJointConsensus
                | Broken::DeposedReads
                | Broken::TwoStepRename,
            ) => unreachable!("these builds are staged"),
        }
    }

    /// Returns the clients, and the attributes of the root before the first operation.
    async fn connect(&self) -> Result<(Vec<Client>, v1::Attr), String> {
        let mut connected = Vec::new();
        for name in CLIENTS {
            let env = self.world.node(name);
            let config = FsConfig {
                actor: name.into(),
                timeout: PATIENCE,
                ..FsConfig::default()
            };
            let connector = self.cluster.outsider(&env, name);
            let fs = Fs::connect(env, connector.clone(), config).await;
            let fs = fs.map_err(|refusal| format!("{name} cannot connect: {refusal:?}"))?;
            connected.push((fs, connector));
        }
        let root = self.birth(&connected[0].0).await?;
        self.history.note_known((root.lsn, root.log_time_us));
        let newcomer_one_in = match self.options.broken {
            Some(Broken::ForgottenNonces) => 1,
            _ => NEWCOMER_ONE_IN,
        };
        let connected = connected.into_iter().zip(CLIENTS);
        let clients = connected.map(|((fs, connector), name)| Client {
            name: name.into(),
            fs,
            connector,
            newcomer_one_in,
            world: self.world.clone(),
            history: self.history.clone(),
            birth_lsn: root.lsn,
            birth_us: root.log_time_us,
        });
        let mode = root.mode;
        let attr = v1::Attr {
            mode,
            ..v1::Attr::default()
        };
        Ok((clients.collect(), attr))
    }

    /// An empty log has no root. The first primary makes it.
    async fn birth(&self, fs: &Fs) -> Result<Seen<Entry>, String> {
        loop {
            match fs.find(&address(""), When::Head).await {
                Ok(Some(root)) => return Ok(root),
                Ok(None) => self.env.sleep(BIRTH_EVERY).await,
                Err(refusal) => return Err(format!("no root: {refusal:?}")),
            }
        }
    }

    /// Makes the final checks. Returns the last log time, if it is known.
    async fn end(&self, clients: &[Client], faults: &mut Vec<String>) -> u64 {
        let client = &clients[0];
        let operator = self.cluster.outsider(&self.env, "operator");
        if cluster::has_six_units(&self.world) {
            // Repairs wait for extents of failed uploads, which count until their sessions end.
            for client in clients {
                faults.extend(close(client).await);
            }
            let left = leaving::leave(&self.cluster, &self.env, &operator).await;
            faults.extend(left.err());
            let whole = repairs::files_are_whole(&self.cluster, client, &operator).await;
            faults.extend(whole.err());
        }
        let repaired = rot::is_repaired(&self.cluster, client, &operator).await;
        faults.extend(repaired.err());
        let reader = client.clone();
        let reading =
            client.fs.env().spawn(
                "reading",
                async move { ending::read_everything(&reader).await },
            );
        if let Err(end) = reading.await {
            faults.push(end.to_string());
        }
        let connector = self.cluster.outsider(&self.env, "judge");
        if self.cluster.has_damaged() {
            for client in clients {
                // This removes the results in the slots of the session. It writes damaged rows again, so that digests
                // cover them.
                faults.extend(close(client).await);
            }
            let found = states::damage_is_found(&self.cluster, &self.env, &connector).await;
            faults.extend(found.err());
        }
        let known_lsn = self.history.known_lsn();
        let compared =
            ending::compare_replicas(&self.cluster, &self.env, connector, known_lsn).await;
        faults.extend(compared.err());
        faults.extend(states::rows_are_equal(&self.cluster).err());
        let held = leaving::closed_stripes_are_held(&self.cluster, &self.env, &operator).await;
        if let Err(why) = held {
            faults.push(why);
            return 0; // a read would wait for the missing records
        }
        ending::units_are_whole(&self.cluster, &self.env).await;
        let connector = self.cluster.outsider(&self.env, "judge");
        ending::group_is_settled(&self.cluster, &self.env, connector).await;
        let whole = ending::log_is_whole(&self.cluster, &self.env).await;
        faults.extend(close(client).await);
        whole.unwrap_or_else(|fault| {
            faults.push(fault);
            u64::MAX
        })
    }
}

/// Ends the session of a client. If nobody answers in time, the session ends with its lease.
async fn close(client: &Client) -> Option<String> {
    match client.fs.close().await {
        Err(refusal) if !refusal.is_retryable() && refusal.code() != Code::TimedOut => {
            Some(format!("the session does not close: {refusal:?}"))
        }
        _ => None,
    }
}
