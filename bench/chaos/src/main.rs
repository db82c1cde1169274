//! Tests a real cluster under load and faults: `cargo run --release -p dfs-chaos -- kill`.
//!
//! - `cluster.rs`: real `dfsctl serve` processes; `network.rs`: a network namespace for each, and the switch between
//!   them; `disk.rs`: a disk for each
//! - `scenario.rs`, `faults.rs`, `harm.rs`, `inject.rs`, `dice.rs`: cause faults, from one seed
//! - `load.rs`, `clients.rs`, `history.rs`: make unique operations through `client/fs`, and record them
//! - `readers.rs`, `witness.rs`: make millions of reads, and judge each one immediately
//! - `movers.rs`: renames and lists in several directories; `linearizable.rs`: checks these and the registers without
//!   their LSNs
//! - `sharding.rs`: splits, merges and moves shards during the load
//! - `settle.rs`, `found.rs`: wait until the cluster is healthy, and read everything back; `judge.rs`: finds
//!   contradictions (pure)
//! - `gaps.rs`, `fsyncs.rs`, `cpu.rs`, `said.rs`, `report.rs`: results; `run.rs`: makes a run
//!
//! 1. The history has every operation that was started. Only an answer that a client received counts.
//! 2. A run stops everything that it started, however it ends.
mod clients;
mod cluster;
mod cpu;
mod dice;
mod disk;
mod faults;
mod found;
mod fsyncs;
mod gaps;
mod harm;
mod history;
mod inject;
mod judge;
mod linearizable;
mod load;
mod movers;
mod network;
mod readers;
mod report;
mod run;
mod said;
mod scenario;
mod settle;
mod sharding;
mod witness;

use anyhow::{Context, Result, bail};
use clap::Parser;
use cluster::{Cluster, Ground, Size};
use dfs_env::Env;
use load::Pace;
use network::Network;
use report::Report;
use run::{Options, Stage, run};
use scenario::Scenario;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};

const EXIT_INTERRUPTED: u8 = 130;
/// The default number of movers. `healthy` has none, because it measures the CPU of the load.
const MOVERS: u64 = 4;

/// Starts a cluster of real processes, kills, pauses, cuts off and delays them under load, and checks that every
/// promise was kept. Exit code 0: they were, or the machine cannot run the scenario (a message says so).
#[derive(Parser, Debug)]
#[command(name = "dfs-chaos")]
struct Arguments {
    /// The faults to cause
    #[arg(value_enum)]
    scenario: Scenario,
    /// How long the load runs
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u64).range(5..=86_400))]
    seconds: u64,
    /// The seed of the faults and of the load. The same seed repeats the run, as far as the machine allows it
    #[arg(long, default_value_t = 0)]
    seed: u64,
    /// The binary under test; default: the one in the directory of this program
    #[arg(long, value_name = "PATH")]
    dfsctl: Option<PathBuf>,
    /// Directory for data, configurations, logs and history; default: a new temporary one. It is kept after a failure
    #[arg(long)]
    dir: Option<PathBuf>,
    /// Keep the directory also if the run passed
    #[arg(long)]
    keep: bool,
    /// Voters; default 1, for damage and stale-reads 3
    #[arg(long)]
    sequencers: Option<usize>,
    /// Log units, each in its own process
    #[arg(long, default_value_t = 4)]
    units: usize,
    /// Materializers; there are at least as many as shards
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u64).range(1..=5))]
    materializers: u64,
    /// Shards at the start. With several, the movers rename across them, while they are split, merged and moved
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=5))]
    shards: u64,
    /// Materializers that store each slice of the entries; by default there are no slices
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=5))]
    slice_copies: Option<u32>,
    /// Materializers that store each bucket of the block map; by default it is not divided
    #[arg(long, value_parser = clap::value_parser!(u32).range(2..=5))]
    bucket_copies: Option<u32>,
    /// Linearizable reads in flight besides the load, by clients that know one materializer each; default 0, for
    /// stale-reads 96
    #[arg(long, value_parser = clap::value_parser!(u64).range(0..=1_024))]
    readers: Option<u64>,
    /// Clients that rename and list in three directories besides the load, each up to 25 times a second; default 4,
    /// for healthy 0
    #[arg(long, value_parser = clap::value_parser!(u64).range(0..=16))]
    movers: Option<u64>,
    /// Renames per second between the directories of the movers, besides their own
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    renames: Option<u32>,
    /// Operations that may wait at the same time; default 64, for leader-kill 256
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=4_096))]
    workers: Option<u64>,
    /// Operations per second of all workers
    #[arg(long, default_value_t = 400.0)]
    rate: f64,
    /// Seconds between two faults; default: depends on the scenario
    #[arg(long)]
    every: Option<f64>,
    /// Calls that must fail in disk-errors; default: as many as fit in the time
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=100_000))]
    errors: Option<u64>,
    /// How long a client waits for one attempt before it makes another, ms
    #[arg(long, default_value_t = 3_000, value_parser = clap::value_parser!(u64).range(10..=30_000))]
    patience_ms: u64,
    /// Run everything on loopback, without network namespaces
    #[arg(long)]
    no_network: bool,
    /// Also write the JSON here
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    if arguments.scenario.needs_disks()
        && let Err(error) = disk::own_mounts()
    {
        println!(
            "skipped: {:?} needs disks of its own: {error:#}",
            arguments.scenario
        );
        return ExitCode::SUCCESS;
    }
    if arguments.scenario.needs_strace()
        && let Err(error) = inject::try_strace()
    {
        println!("skipped: {:?} needs strace: {error:#}", arguments.scenario);
        return ExitCode::SUCCESS;
    }
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build();
    let ran = match runtime {
        Ok(runtime) => runtime.block_on(Box::pin(whole(&arguments))),
        Err(error) => Err(error.into()),
    };
    ran.unwrap_or_else(|error| {
        eprintln!("error: {error:#}");
        ExitCode::FAILURE
    })
}

async fn whole(arguments: &Arguments) -> Result<ExitCode> {
    let env = Env::real();
    let scenario = arguments.scenario;
    let size = Size {
        sequencers: arguments.sequencers.unwrap_or(scenario.sequencers()),
        units: arguments.units,
        materializers: arguments.materializers.max(arguments.shards) as usize,
    };
    cluster::check(size)?;
    if size.sequencers < scenario.sequencers() {
        bail!(
            "{scenario:?} needs three sequencers: two must agree while the third has lost its state or is cut off"
        );
    }
    let dfsctl = binary(arguments)?;
    let network = network(&env, arguments, size).await;
    if network.is_none() && arguments.scenario.needs_network() {
        println!("skipped: {:?} needs network namespaces", arguments.scenario);
        return Ok(ExitCode::SUCCESS);
    }
    let dir = directory(&env, arguments)?;
    let options = options(arguments, size, dir);
    let ground = Ground {
        network: network.as_ref(),
        disks: arguments.scenario.needs_disks(),
        spares: arguments.scenario.needs_spares(),
    };
    let cluster = Cluster::prepare(&dfsctl, &options.dir, size, &ground);
    let stage = match cluster {
        Ok(cluster) => Stage {
            env: env.clone(),
            cluster: Arc::new(cluster),
            network: network.map(Arc::new),
        },
        Err(error) => {
            if let Some(network) = network {
                network.down().await;
            }
            return Err(error);
        }
    };
    let ran = until_interrupted(run(&stage, &options)).await;
    stage.down().await;
    match ran {
        Some(Ok(report)) => finish(arguments, &options, &report),
        Some(Err(error)) => {
            eprintln!("kept: {}", options.dir.display());
            Err(error)
        }
        None => {
            eprintln!(
                "interrupted; everything is down; {} is kept",
                options.dir.display()
            );
            Ok(ExitCode::from(EXIT_INTERRUPTED))
        }
    }
}

/// Returns `None` if a signal came first.
async fn until_interrupted<T>(doing: impl Future<Output = T>) -> Option<T> {
    let terminated = async {
        match signal(SignalKind::terminate()) {
            Ok(mut signal) => drop(signal.recv().await),
            Err(_) => std::future::pending().await,
        }
    };
    tokio::select! {
        biased;
        _ = tokio::signal::ctrl_c() => None,
        () = terminated => None,
        done = Box::pin(doing) => Some(done),
    }
}

fn finish(arguments: &Arguments, options: &Options, report: &Report) -> Result<ExitCode> {
    print!("{}", report.table());
    if let Some(out) = &arguments.out {
        std::fs::copy(options.dir.join("report.json"), out)
            .with_context(|| format!("cannot write {}", out.display()))?;
    }
    if !report.passed {
        println!("kept: {}", options.dir.display());
        println!("again: {}", options.command);
        return Ok(ExitCode::FAILURE);
    }
    if !arguments.keep {
        std::fs::remove_dir_all(&options.dir)?;
    }
    Ok(ExitCode::SUCCESS)
}

fn binary(arguments: &Arguments) -> Result<PathBuf> {
    let beside = || Some(std::env::current_exe().ok()?.with_file_name("dfsctl"));
    let found = arguments.dfsctl.clone().or_else(beside).unwrap_or_default();
    if !found.is_file() {
        bail!(
            "no dfsctl at {}: cargo build --release, or --dfsctl PATH",
            found.display()
        );
    }
    Ok(std::path::absolute(found)?)
}

async fn network(env: &Env, arguments: &Arguments, size: Size) -> Option<Network> {
    let scenario = arguments.scenario;
    if arguments.no_network || scenario.needs_disks() {
        return None;
    }
    let names = size.names(scenario.needs_spares());
    let names: Vec<String> = names.into_iter().map(|(name, _)| name).collect();
    match Network::up(env, &names).await {
        Ok(network) => Some(network),
        Err(error) => {
            eprintln!("no network of their own, all on loopback: {error:#}");
            None
        }
    }
}

/// Returns an empty directory, so that a run finds only its own files.
fn directory(env: &Env, arguments: &Arguments) -> Result<PathBuf> {
    let new = || std::env::temp_dir().join(format!("dfs-chaos-{:016x}", env.random_u64()));
    let dir = arguments.dir.clone().unwrap_or_else(new);
    std::fs::create_dir_all(&dir).with_context(|| format!("cannot make {}", dir.display()))?;
    if std::fs::read_dir(&dir)?.next().is_some() {
        bail!("{} is not empty: name another", dir.display());
    }
    Ok(std::path::absolute(&dir)?)
}

fn options(arguments: &Arguments, size: Size, dir: PathBuf) -> Options {
    let workers = arguments.workers;
    let movers = match arguments.scenario {
        Scenario::Healthy => 0,
        _ => MOVERS,
    };
    Options {
        scenario: arguments.scenario,
        seconds: arguments.seconds,
        seed: arguments.seed,
        size,
        pace: Pace {
            workers: workers.unwrap_or(arguments.scenario.workers()),
            per_second: arguments.rate,
        },
        readers: arguments.readers.unwrap_or(arguments.scenario.readers()),
        movers: arguments.movers.unwrap_or(movers),
        renames: arguments.renames,
        shards: arguments.shards as usize,
        slice_copies: arguments.slice_copies,
        bucket_copies: arguments.bucket_copies,
        every: arguments.every.map(Duration::from_secs_f64),
        errors: arguments.errors,
        patience: Duration::from_millis(arguments.patience_ms),
        dir,
        command: command(),
    }
}

/// Returns the command as it was typed, without the path of its output, so that it can be typed again.
fn command() -> String {
    let mut words = std::env::args();
    let program = words.next().unwrap_or_default();
    let name = Path::new(&program).file_name().unwrap_or_default();
    let mut command = name.to_string_lossy().into_owned();
    while let Some(word) = words.next() {
        match word.as_str() {
            "--dir" | "--out" => drop(words.next()),
            word if word.starts_with("--dir=") || word.starts_with("--out=") => {}
            word => {
                command.push(' ');
                command.push_str(word);
            }
        }
    }
    command
}
