//! Puts load on a running cluster as one user: `user-load SEQUENCERS WORKLOAD DIRECTORY IN_FLIGHT COUNT|RATE/s`.
//!
//! The CA and the credentials come from the variables of `dfsctl`: `DFSCTL_CA`, and `DFSCTL_CERTIFICATE` or
//! `DFSCTL_ACCESS_KEY` and `DFSCTL_SECRET_KEY`. Without them, it connects without TLS.
//!
//! | workload | operation |
//! |---|---|
//! | `creates`, `stats` | makes an empty file; reads the attributes of a file |
//! | `puts`, `gets` | writes a large file; reads one of the first four that `puts` has written; `puts:256` sets their MiB |
//! | `mixed` | of 500: 473 stats, 25 creates, and one write and one read of a file in extents |
//! | `whoami`, `connects` | asks who the caller is, on an open connection or on a new one |
//!
//! It prints `ready`, and begins when it has read a line. It then makes COUNT operations, or RATE in each second until
//! its standard input ends. At the end it prints a line `NAME VALUE` for each figure. Failed operations are only counted.
use anyhow::{Context, Result, bail, ensure};
use async_trait::async_trait;
use bytes::Bytes;
use dfs_env::Env;
use dfs_env::given::{text_variable, variable};
use dfs_fs::{Address, CertificateFiles, Credentials, Fs, FsConfig};
use dfs_load::drive::{Measured, Operation, counted, open};
use dfs_load::workloads::creates::Creates;
use dfs_load::workloads::stats::Stats;
use dfs_load::workloads::transfers::{Gets, Puts};
use dfs_rpc::connector::NodeConnector;
use dfs_rpc::serve::SharedRoles;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

/// The same allocator as in `dfsctl`.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const LARGE_MIB: &str = "32";
const LARGE_FILES: u64 = 4;
/// Larger than what fits a record, so that these files need capabilities.
const MIXED_BYTES: u64 = 32 << 10;
const STATTED_FILES: u64 = 256;
/// A load with a rate looks this often whether it should end.
const ROUND: Duration = Duration::from_secs(1);

/// A user of a cluster.
#[derive(Clone)]
struct Client {
    env: Env,
    sequencers: Vec<String>,
    config: FsConfig,
}

impl Client {
    fn from_variables(env: Env, sequencers: &str) -> Client {
        let tls = variable("DFSCTL_CA").map(|ca| CertificateFiles {
            ca: ca.into(),
            certificate: variable("DFSCTL_CERTIFICATE").map(PathBuf::from),
            key: None,
        });
        let key = text_variable("DFSCTL_ACCESS_KEY").zip(text_variable("DFSCTL_SECRET_KEY"));
        let config = FsConfig {
            // As `dfsctl` sends them. An empty name and the id 0 would take no space in messages and rows.
            actor: "alice".to_owned(),
            uid: 1000,
            gid: 1000,
            tls,
            credentials: key.map(|(id, secret)| Credentials::AccessKey { id, secret }),
            ..FsConfig::default()
        };
        Client {
            env,
            sequencers: sequencers.split(',').map(str::to_string).collect(),
            config,
        }
    }

    /// Returns a connector that shares no connection and no session of TLS with another one.
    async fn connector(&self) -> Result<Arc<NodeConnector>> {
        let (env, sequencers) = (self.env.clone(), self.sequencers.clone());
        let connector = NodeConnector::new(env, SharedRoles::default(), sequencers);
        connector.identify(Bytes::new(), 0, 0, "client");
        connector.speak_for(&self.config.caller());
        if let Some(files) = self.config.tls.clone() {
            let identity = self.env.blocking(move || files.of_client()).await?;
            connector.tls().set(identity);
        }
        if let Some(credentials) = self.config.credentials.clone() {
            connector.sign_in(credentials);
        }
        Ok(connector)
    }

    async fn dial(&self) -> Result<Fs> {
        let (env, sequencers) = (self.env.clone(), self.sequencers.clone());
        let dialling = Fs::dial(env, sequencers, Bytes::new(), self.config.clone());
        Ok(Box::pin(dialling).await?)
    }
}

/// Asks who the caller is, on a connection that stays open.
struct WhoAmI(Arc<NodeConnector>);

#[async_trait]
impl Operation for WhoAmI {
    async fn once(&self, _worker: u64, _n: u64) -> Result<()> {
        self.0.identified().await?;
        Ok(())
    }
}

/// Asks the same on a new connection.
struct Connects(Client);

#[async_trait]
impl Operation for Connects {
    async fn once(&self, _worker: u64, _n: u64) -> Result<()> {
        let connector = self.0.connector().await?;
        connector.identified().await?;
        Ok(())
    }
}

struct Mixed {
    creates: Arc<Creates>,
    stats: Arc<Stats>,
    puts: Arc<Puts>,
    gets: Arc<Gets>,
}

#[async_trait]
impl Operation for Mixed {
    async fn once(&self, worker: u64, n: u64) -> Result<()> {
        match n % 500 {
            1 => self.puts.once(worker, n).await,
            11 => self.gets.once(worker, n).await,
            share if share.is_multiple_of(20) => self.creates.once(worker, n).await,
            _ => self.stats.once(worker, n).await,
        }
    }
}

/// The directory in which the operations on files work.
struct Place {
    env: Env,
    fs: Fs,
    directory: String,
    workers: u64,
}

impl Place {
    async fn operation(&self, workload: &str) -> Result<Arc<dyn Operation>> {
        let (workload, mib) = workload.split_once(':').unwrap_or((workload, LARGE_MIB));
        let bytes = mib.parse::<u64>()? << 20;
        let operation: Arc<dyn Operation> = match workload {
            "creates" => self.creates("made", self.workers).await?,
            "stats" => self.stats().await?,
            "puts" => self.puts(bytes).await?,
            "gets" => Gets::new(self.fs.clone(), &self.directory, LARGE_FILES, bytes),
            "mixed" => self.mixed().await?,
            other => bail!("there is no workload {other}"),
        };
        Ok(operation)
    }

    async fn creates(&self, name: &str, workers: u64) -> Result<Arc<Creates>> {
        let (clients, root) = (vec![self.fs.clone()], format!("{}/{name}", self.directory));
        Box::pin(Creates::open(clients, &root, workers, Bytes::new())).await
    }

    async fn stats(&self) -> Result<Arc<Stats>> {
        let creates = self.creates("seen", 1).await?;
        let making = (0..STATTED_FILES).map(|n| creates.once(0, n));
        futures::future::try_join_all(making).await?;
        let path = |n: u64| Address::new(format!("{}/seen/0/file-{n}", self.directory));
        let paths: Result<Vec<Address>, _> = (0..STATTED_FILES).map(path).collect();
        Ok(Stats::new(vec![self.fs.clone()], paths?))
    }

    async fn puts(&self, size: u64) -> Result<Arc<Puts>> {
        let random = || self.env.random_u64();
        Box::pin(Puts::open(self.fs.clone(), &self.directory, size, random)).await
    }

    async fn mixed(&self) -> Result<Arc<Mixed>> {
        let puts = self.puts(MIXED_BYTES).await?;
        puts.once(0, 0).await?;
        Ok(Arc::new(Mixed {
            creates: self.creates("made", self.workers).await?,
            stats: self.stats().await?,
            puts,
            gets: Gets::new(self.fs.clone(), &self.directory, 1, MIXED_BYTES),
        }))
    }
}

/// Numbers the operations of all loops, and notes when they have succeeded and failed.
struct Watched {
    env: Env,
    operation: Arc<dyn Operation>,
    next: AtomicU64,
    last_success_us: AtomicU64,
    /// `u64::MAX` while nothing has failed.
    first_failure_us: AtomicU64,
}

#[async_trait]
impl Operation for Watched {
    async fn once(&self, worker: u64, _n: u64) -> Result<()> {
        let n = self.next.fetch_add(1, Ordering::Relaxed);
        let done = self.operation.once(worker, n).await;
        let now_us = self.env.wall_us();
        if done.is_ok() {
            self.last_success_us.fetch_max(now_us, Ordering::Relaxed);
        } else {
            self.first_failure_us.fetch_min(now_us, Ordering::Relaxed);
        }
        done
    }
}

#[tokio::main]
async fn main() -> Result<()> {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let [sequencers, workload, directory, workers, amount] = &words[..] else {
        bail!("usage: user-load SEQUENCERS WORKLOAD DIRECTORY IN_FLIGHT COUNT|RATE/s");
    };
    let workers: u64 = workers.parse().context("IN_FLIGHT")?;
    let env = Env::real();
    let client = Client::from_variables(env.clone(), sequencers);
    let mut dialled = None;
    let operation: Arc<dyn Operation> = match workload.as_str() {
        "whoami" => Arc::new(WhoAmI(client.connector().await?)),
        "connects" => Arc::new(Connects(client)),
        workload => {
            let place = Place {
                env: env.clone(),
                fs: client.dial().await?,
                directory: directory.clone(),
                workers,
            };
            dialled = Some(place.fs.clone());
            Box::pin(place.operation(workload)).await?
        }
    };
    let watched = Arc::new(Watched {
        env: env.clone(),
        operation,
        next: AtomicU64::new(0),
        last_success_us: AtomicU64::new(0),
        first_failure_us: AtomicU64::new(u64::MAX),
    });
    let measured = match amount.strip_suffix("/s") {
        Some(rate) => at_rate(&watched, workers, rate.parse().context("RATE")?).await?,
        None => in_all(&watched, workers, amount.parse().context("COUNT")?).await?,
    };
    print_figures(&watched, &measured);
    if let Some(fs) = dialled {
        // A revoked user cannot close the session; it then ends with its lease.
        let _ = env.timeout(ROUND, Box::pin(fs.close())).await;
    }
    Ok(())
}

/// Waits for a line on standard input, or for its end.
async fn next_line(env: &Env) -> Result<()> {
    let read = || std::io::stdin().read_line(&mut String::new());
    env.blocking(read).await?;
    Ok(())
}

/// Makes `count` operations, after a quarter as many that open the connections and are not measured.
async fn in_all(watched: &Arc<Watched>, workers: u64, count: u64) -> Result<Measured> {
    let env = &watched.env;
    let warm_up = counted(env, watched.clone(), workers, count / 4).await?;
    ensure!(warm_up.errors == 0, "{:?}", warm_up.first_error);
    println!("ready");
    next_line(env).await?;
    counted(env, watched.clone(), workers, count).await
}

/// Makes `rate` operations in each second, until standard input ends.
async fn at_rate(watched: &Arc<Watched>, workers: u64, rate: f64) -> Result<Measured> {
    let env = &watched.env;
    println!("ready");
    next_line(env).await?;
    let is_over = AtomicBool::new(false);
    let waiting = async {
        let read = next_line(env).await;
        is_over.store(true, Ordering::Relaxed);
        read
    };
    let loading = async {
        let mut all = open(env, watched.clone(), rate, workers, ROUND).await?;
        while !is_over.load(Ordering::Relaxed) {
            let round = open(env, watched.clone(), rate, workers, ROUND).await?;
            all.operations += round.operations;
            all.errors += round.errors;
            all.first_error = all.first_error.or(round.first_error);
            all.seconds += round.seconds;
            all.cpu_seconds += round.cpu_seconds;
            all.latencies.add(&round.latencies)?;
        }
        anyhow::Ok(all)
    };
    let (read, all) = futures::future::join(waiting, loading).await;
    read.and(all)
}

fn print_figures(watched: &Watched, measured: &Measured) {
    let last_success_us = watched.last_success_us.load(Ordering::Relaxed);
    let first_failure_us = watched.first_failure_us.load(Ordering::Relaxed);
    let first_error = measured.first_error.as_deref().unwrap_or_default();
    println!("operations {}", measured.operations);
    println!("errors {}", measured.errors);
    println!("seconds {}", measured.seconds);
    println!("cpu_seconds {}", measured.cpu_seconds);
    println!("p50_us {}", measured.latency_us(0.5));
    println!("p99_us {}", measured.latency_us(0.99));
    println!("max_us {}", measured.latencies.max());
    println!("last_success_us {last_success_us}");
    println!("first_failure_us {first_failure_us}");
    println!("first_error {}", first_error.replace('\n', " "));
}
