//! `bench quick` measures the main figures of a system and of its disk, in one run of about a minute.
use crate::drive::{Measured, Operation, closed, counted, cpu_seconds, open};
use crate::raw::{self, RawDisk};
use crate::report::Figure;
use crate::workloads::appends::{Appends, Contents, IN_FLIGHT};
use crate::workloads::creates::Creates;
use crate::workloads::lists::Lists;
use crate::workloads::stats::Stats;
use crate::workloads::transfers::{Gets, Puts};
use anyhow::{Context, Result};
use bytes::Bytes;
use dfs_env::Env;
use dfs_fs::{Address, Fs, FsConfig, When};
use dfs_log::ClusterLog;
use dfs_log::proof::RECORDS_MAX;
use dfs_rpc::roles::Connector;
use dfs_wire::v1;
use futures::future::BoxFuture;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// The clients for metadata operations. Each has its own session and stream.
const CLIENTS: u64 = 64;
/// The files in the directory that is only read.
const ENTRIES: u64 = 1000;
/// Open loops run at this share of the rate that the closed loop has reached.
const OPEN_SHARE: f64 = 0.5;
const SMALL_BYTES: u64 = 64 << 10;
const SMALL_IN_FLIGHT: u64 = 16;

/// A part that can be measured separately.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    Appends,
    Creates,
    Stats,
    Lists,
    Bytes,
}

impl Part {
    pub const ALL: [Part; 5] = [
        Part::Appends,
        Part::Creates,
        Part::Stats,
        Part::Lists,
        Part::Bytes,
    ];

    pub fn as_str(self) -> &'static str {
        match self {
            Part::Appends => "appends",
            Part::Creates => "creates",
            Part::Stats => "stats",
            Part::Lists => "lists",
            Part::Bytes => "bytes",
        }
    }
}

/// The options of a measurement.
pub struct Quick {
    pub env: Env,
    pub connector: Arc<dyn Connector>,
    /// The directory for the raw figures. It must be on the disk that the system uses.
    pub dir: PathBuf,
    /// Log units that the system has on this disk.
    pub units: u32,
    /// Length of each loop.
    pub length: Duration,
    /// The size of the large file.
    pub large_bytes: u64,
    /// Measures only these parts; empty: all of them.
    pub only: Vec<Part>,
    /// The owner of the lane for appends.
    pub owner: v1::Owner,
    /// Is called with each figure immediately after its measurement.
    pub tell: Box<dyn Fn(&str) + Send + Sync>,
}

/// The results.
pub struct Found {
    pub raw_disk: RawDisk,
    pub figures: Vec<Figure>,
}

impl Quick {
    /// Measures all figures one after the other, in a new directory that is removed at the end.
    ///
    /// # Errors
    /// If the system cannot be reached, or a preparation fails. Errors of single operations are counted.
    pub fn run(&self) -> BoxFuture<'_, Result<Found>> {
        // Boxed, so that it is compiled in this crate and not in the binary.
        Box::pin(self.measure())
    }

    async fn measure(&self) -> Result<Found> {
        let raw_disk = raw::measure(&self.env, &self.dir, self.units, self.length).await?;
        (self.tell)(&format!(
            "raw disk: {:.0} synced 4 KiB appends/s, p50 {} µs, p99 {} µs; {} files at once: p50 {} µs, p99 {} µs; \
             write {:.0} MB/s, read {:.0} MB/s; units and journal in series: p50 {} µs, p99 {} µs",
            raw_disk.synced_appends_per_second,
            raw_disk.synced_append_p50_us,
            raw_disk.synced_append_p99_us,
            raw_disk.files_together,
            raw_disk.together_p50_us,
            raw_disk.together_p99_us,
            raw_disk.write_mb_per_second,
            raw_disk.read_mb_per_second,
            raw_disk.in_series_p50_us,
            raw_disk.in_series_p99_us
        ));
        let mut figures = Vec::new();
        if self.asks(Part::Appends) {
            figures.extend(self.appends().await.context("appends")?);
        }
        let root = format!("/.bench-{:x}", self.env.random_u64());
        let clients = self.clients().await?;
        for part in Part::ALL {
            if part != Part::Appends && self.asks(part) {
                let found = self.files(part, &clients, &root).await;
                figures.extend(found.context(part.as_str())?);
            }
        }
        let root = Address::new(&root)?;
        // If only appends were measured, there is nothing to remove.
        if clients[0].stat(&root, When::Head).await.is_ok() {
            clients[0].remove(&root, true).await?;
        }
        for client in clients {
            client.close().await?;
        }
        Ok(Found { raw_disk, figures })
    }

    fn asks(&self, part: Part) -> bool {
        self.only.is_empty() || self.only.contains(&part)
    }

    async fn files(&self, part: Part, clients: &[Fs], root: &str) -> Result<Vec<Figure>> {
        match part {
            Part::Appends => Ok(Vec::new()),
            Part::Creates => self.creates(clients, root).await,
            Part::Stats => self.stats(clients, root).await,
            Part::Lists => self.lists(clients, root).await,
            Part::Bytes => self.bytes(&clients[0], root).await,
        }
    }

    async fn clients(&self) -> Result<Vec<Fs>> {
        let mut clients = Vec::new();
        for number in 0..CLIENTS {
            let config = FsConfig {
                actor: format!("bench-{number}"),
                ..FsConfig::default()
            };
            clients.push(Fs::connect(self.env.clone(), self.connector.clone(), config).await?);
        }
        Ok(clients)
    }

    async fn appends(&self) -> Result<Vec<Figure>> {
        let log = ClusterLog::open(self.env.clone(), self.connector.clone(), self.owner);
        let random = || self.env.random_u64();
        let appends = Appends::open(&*log, self.owner, Contents::Equal, random).await?;
        let mut figures = Vec::new();
        for in_flight in IN_FLIGHT {
            let measured = closed(&self.env, appends.clone(), in_flight, self.length).await?;
            figures.push(
                self.figure_of_appends("closed", in_flight, measured)
                    .await?,
            );
        }
        let peak = figures.last().map_or(1.0, |figure| figure.per_second);
        let measured = open(&self.env, appends, peak * OPEN_SHARE, 256, self.length).await?;
        figures.push(self.figure_of_appends("open", 256, measured).await?);
        Ok(figures)
    }

    /// The primary signs the records later. That CPU belongs to the appends, and not to the next figure.
    async fn figure_of_appends(
        &self,
        kind: &'static str,
        in_flight: u64,
        mut measured: Measured,
    ) -> Result<Figure> {
        let before = cpu_seconds();
        self.sign_log().await?;
        measured.cpu_seconds += cpu_seconds() - before;
        Ok(self.report(Figure::of("append 1 KiB", kind, in_flight, &measured, None)))
    }

    /// Returns when all records are folded and signed. A quiet process does not show this, because the signing pauses.
    async fn sign_log(&self) -> Result<()> {
        let fs = Fs::connect(
            self.env.clone(),
            self.connector.clone(),
            FsConfig::default(),
        )
        .await?;
        let lsn = fs.resolve(When::Head).await?.lsn;
        // Asks for one checkpoint at a time, so that no request takes too long.
        for through in (0..lsn).step_by(RECORDS_MAX as usize).chain([lsn]) {
            fs.sign_log(through).await?;
        }
        Ok(fs.close().await?)
    }

    async fn creates(&self, clients: &[Fs], root: &str) -> Result<Vec<Figure>> {
        let empty = format!("{root}/empty");
        let creates = Creates::open(clients.to_vec(), &empty, CLIENTS, Bytes::new()).await?;
        let empty = self.closed("create empty", creates, CLIENTS, None).await?;
        let full = Bytes::from(vec![7; 4096]);
        let eight = Creates::open(clients.to_vec(), &format!("{root}/4k"), 8, full).await?;
        let full = self.closed("create 4 KiB", eight, 8, None).await?;
        Ok(vec![empty, full])
    }

    async fn stats(&self, clients: &[Fs], root: &str) -> Result<Vec<Figure>> {
        let directory = self.entries(clients, root, "stated").await?;
        let path = |n| Address::new(format!("{directory}/file-{n}"));
        let paths = (0..ENTRIES).map(path).collect::<Result<Vec<_>, _>>()?;
        let stats = Stats::new(clients.to_vec(), paths);
        let peak = self.closed("stat", stats.clone(), CLIENTS, None).await?;
        let rate = peak.per_second * OPEN_SHARE;
        let paced = self.open("stat", stats, rate, CLIENTS).await?;
        Ok(vec![peak, paced])
    }

    async fn lists(&self, clients: &[Fs], root: &str) -> Result<Vec<Figure>> {
        let directory = self.entries(clients, root, "listed").await?;
        let lists = Lists::new(clients.to_vec(), vec![Address::new(directory)?]);
        let name = "list 100 entries";
        Ok(vec![self.closed(name, lists, CLIENTS, None).await?])
    }

    /// Makes a directory with [`ENTRIES`] empty files, for operations that only read.
    async fn entries(&self, clients: &[Fs], root: &str, name: &str) -> Result<String> {
        let directory = format!("{root}/{name}");
        let made = Creates::open(clients.to_vec(), &directory, 1, Bytes::new()).await?;
        for n in 0..ENTRIES {
            made.once(0, n).await?;
        }
        Ok(format!("{directory}/0"))
    }

    async fn bytes(&self, fs: &Fs, root: &str) -> Result<Vec<Figure>> {
        let random = || self.env.random_u64();
        let (large, small) = (format!("{root}/large"), format!("{root}/small"));
        let bytes = self.large_bytes;
        let puts = Puts::open(fs.clone(), &large, bytes, random).await?;
        // Writes one file after the other, at least one.
        let put = self.closed("put large", puts, 1, Some(bytes)).await?;
        let files = put.operations.max(1);
        let gets = Gets::new(fs.clone(), &large, files, bytes);
        // The first pass reads from the disk, and the second one fills the page cache.
        let mut passes = Vec::new();
        for name in ["get large, first time", "get large, second time"] {
            let measured = counted(&self.env, gets.clone(), 1, files).await?;
            passes.push(self.report(Figure::of(name, "closed", 1, &measured, Some(bytes))));
        }
        let get = self.closed("get large", gets, 1, Some(bytes)).await?;
        let puts = Puts::open(fs.clone(), &small, SMALL_BYTES, random).await?;
        let name = "put 64 KiB";
        let put_small = self
            .closed(name, puts, SMALL_IN_FLIGHT, Some(SMALL_BYTES))
            .await?;
        let gets = Gets::new(fs.clone(), &small, put_small.operations.max(1), SMALL_BYTES);
        let name = "get 64 KiB";
        let get_small = self
            .closed(name, gets, SMALL_IN_FLIGHT, Some(SMALL_BYTES))
            .await?;
        Ok([vec![put, get, put_small, get_small], passes].concat())
    }

    async fn closed(
        &self,
        name: &str,
        operation: Arc<dyn Operation>,
        in_flight: u64,
        bytes: Option<u64>,
    ) -> Result<Figure> {
        let measured = closed(&self.env, operation, in_flight, self.length).await?;
        Ok(self.report(Figure::of(name, "closed", in_flight, &measured, bytes)))
    }

    async fn open(
        &self,
        name: &str,
        operation: Arc<dyn Operation>,
        per_second: f64,
        in_flight: u64,
    ) -> Result<Figure> {
        let measured = open(&self.env, operation, per_second, in_flight, self.length).await?;
        Ok(self.report(Figure::of(name, "open", in_flight, &measured, None)))
    }

    fn report(&self, figure: Figure) -> Figure {
        (self.tell)(&figure.line());
        figure
    }
}
