//! `bench files` measures file transfers with each redundancy, and their two limits: plain local files on the same
//! disk, and the coding of the bytes without a disk.
use crate::drive::{Measured, Operation, counted};
use crate::workloads::transfers::{Gets, Puts};
use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use dfs_env::{DiskFile, Env, OpenMode};
use dfs_extents::coding::{Scheme, encode};
use dfs_extents::crc32c;
use dfs_fs::v1::redundancy::Rule;
use dfs_fs::{Fs, FsConfig, v1};
use dfs_rpc::roles::Connector;
use futures::future::{BoxFuture, try_join_all};
use serde::Serialize;
use std::path::PathBuf;
use std::sync::Arc;

/// The size of the small files.
pub const SMALL_BYTES: u64 = 64 << 10;
/// The small files that are written or read at the same time.
const SMALL_IN_FLIGHT: u64 = 16;
/// The size of the parts in which the raw disk is written and read.
const PART_BYTES: u64 = 1 << 20;
const EXTENT_BYTES: u64 = dfs_wire::limits::EXTENT_BYTES_MAX as u64;
/// The bytes with which the coding alone is measured.
const CODED_BYTES: u64 = 2 << 30;

/// The options of a measurement of one redundancy.
pub struct Files {
    pub env: Env,
    pub connector: Arc<dyn Connector>,
    /// The directory for the raw figures. It must be on the disk that the system uses.
    pub dir: PathBuf,
    pub redundancy: v1::Redundancy,
    /// The size of the large file.
    pub large_bytes: u64,
    /// The number of small files.
    pub small_files: u64,
}

/// The result for files of one size in one direction, with the limits of this path.
#[derive(Clone, Debug, Serialize)]
pub struct Row {
    pub redundancy: String,
    /// "put large", "get large", "put 64 KiB" or "get 64 KiB".
    pub name: &'static str,
    pub files: u64,
    pub errors: u64,
    /// All rates are MB (10⁶ bytes) of the files in a second, however often these bytes are stored.
    pub mb_per_second: f64,
    /// The CPU time of the client and all roles for 10⁹ bytes of the files.
    pub cpu_seconds_per_gb: f64,
    /// The same bytes, written to the disk with their redundancy and synced, or read from it.
    pub disk_mb_per_second: f64,
    /// The same bytes, only encoded and with checksums, on all cores.
    pub coding_mb_per_second: f64,
    /// The rate divided by the lower one of both limits.
    pub share_of_limit: f64,
}

impl Row {
    /// Returns a line of the table.
    pub fn line(&self) -> String {
        let errors = match self.errors {
            0 => String::new(),
            errors => format!("  {errors} errors"),
        };
        format!(
            "{:13} {:10} {:6.0} MB/s, {:3.0} % of the limit (disk {:.0} MB/s, coding {:.0} MB/s), cpu {:.2} s/GB{errors}",
            self.redundancy,
            self.name,
            self.mb_per_second,
            self.share_of_limit * 100.0,
            self.disk_mb_per_second,
            self.coding_mb_per_second,
            self.cpu_seconds_per_gb
        )
    }
}

/// Files of one size, and how they are transferred.
#[derive(Clone, Copy)]
struct Load {
    names: [&'static str; 2],
    size: u64,
    files: u64,
    in_flight: u64,
}

impl Load {
    fn bytes(self) -> u64 {
        self.size * self.files
    }
}

/// The rates without a file system, in MB/s.
struct Limits {
    disk: f64,
    coding: f64,
}

impl Files {
    /// Measures one large file and many small ones.
    ///
    /// # Errors
    /// If the system cannot be reached, or the redundancy is not possible in it. Errors of single files are counted.
    pub fn run(&self) -> BoxFuture<'_, Result<Vec<Row>>> {
        // Boxed, so that it is compiled in this crate and not in the binary.
        Box::pin(self.measure())
    }

    async fn measure(&self) -> Result<Vec<Row>> {
        let fs = Fs::connect(
            self.env.clone(),
            self.connector.clone(),
            FsConfig::default(),
        )
        .await?;
        let fs = fs.with_redundancy(self.redundancy);
        let large = Load {
            names: ["put large", "get large"],
            size: self.large_bytes,
            files: 1,
            in_flight: 1,
        };
        let small = Load {
            names: ["put 64 KiB", "get 64 KiB"],
            size: SMALL_BYTES,
            files: self.small_files,
            in_flight: SMALL_IN_FLIGHT,
        };
        let mut rows = Vec::new();
        for (load, root) in [(large, "/large"), (small, "/small")] {
            rows.extend(
                self.transfers(&fs, load, root)
                    .await
                    .context(load.names[0])?,
            );
        }
        fs.close().await?;
        Ok(rows)
    }

    async fn transfers(&self, fs: &Fs, load: Load, root: &str) -> Result<[Row; 2]> {
        let (write, read) = self.raw(load).await?;
        let random = || self.env.random_u64();
        let puts = Puts::open(fs.clone(), root, load.size, random).await?;
        let put = self.counted(puts, load).await?;
        let gets = Gets::new(fs.clone(), root, load.files, load.size);
        // Two passes bring the files into the page cache, where the raw disk's bytes are, too.
        for _pass in 0..2 {
            self.counted(gets.clone(), load).await?;
        }
        let get = self.counted(gets, load).await?;
        Ok([
            self.row(load.names[0], load, &put, &write),
            self.row(load.names[1], load, &get, &read),
        ])
    }

    async fn counted(&self, operation: Arc<dyn Operation>, load: Load) -> Result<Measured> {
        counted(&self.env, operation, load.in_flight, load.files).await
    }

    fn row(&self, name: &'static str, load: Load, measured: &Measured, limits: &Limits) -> Row {
        let bytes = (measured.operations * load.size) as f64;
        let rate = bytes / 1e6 / measured.seconds;
        Row {
            redundancy: self.redundancy.name(),
            name,
            files: load.files,
            errors: measured.errors,
            mb_per_second: rate,
            cpu_seconds_per_gb: measured.cpu_seconds * 1e9 / bytes.max(1.0),
            disk_mb_per_second: limits.disk,
            coding_mb_per_second: limits.coding,
            share_of_limit: rate / limits.disk.min(limits.coding),
        }
    }

    /// Measures the limits for writing and for reading.
    async fn raw(&self, load: Load) -> Result<(Limits, Limits)> {
        let spread = Spread::of(self.redundancy)?;
        let (written, read) = self.raw_disk(load, spread).await?;
        let extent = load.size.min(EXTENT_BYTES);
        let rate = |seconds: f64| load.bytes() as f64 / 1e6 / seconds;
        let write = Limits {
            disk: rate(written),
            coding: coded(&self.env, spread.scheme, extent).await?,
        };
        let read = Limits {
            disk: rate(read),
            // A read only checks the bytes, as long as no shard is missing.
            coding: coded(&self.env, None, extent).await?,
        };
        Ok((write, read))
    }

    /// Writes as many files as a content has copies or shards, each with its share of the bytes, and reads those that
    /// a reader needs. Returns the seconds of both.
    async fn raw_disk(&self, load: Load, spread: Spread) -> Result<(f64, f64)> {
        let share = load.bytes().div_ceil(spread.data);
        // Small files can be synced together only if they are written at the same time.
        let part = match load.files {
            1 => PART_BYTES,
            _ => (load.in_flight * load.size).div_ceil(spread.data),
        };
        let mut files = Vec::new();
        for number in 0..spread.places {
            let disk = self.env.disk(&self.dir.join(format!("raw-{number}")))?;
            let file = disk.open("bytes", OpenMode::OpenOrCreate).await?;
            files.push((disk, file));
        }
        let random = std::iter::repeat_with(|| self.env.random_u64()).take(part as usize / 8 + 1);
        let bytes: Vec<u8> = random
            .flat_map(u64::to_le_bytes)
            .take(part as usize)
            .collect();
        let bytes = Bytes::from(bytes);
        let begin = self.env.now();
        try_join_all(
            files
                .iter()
                .map(|(_, file)| write(&**file, &bytes, share, load.files > 1)),
        )
        .await?;
        let written = (self.env.now() - begin).as_secs_f64();
        let mut read_in = 0.0;
        for _pass in 0..2 {
            let begin = self.env.now();
            let needed = files.iter().take(spread.data as usize);
            try_join_all(needed.map(|(_, file)| read(&**file, part, share))).await?;
            read_in = (self.env.now() - begin).as_secs_f64();
        }
        for (disk, file) in files {
            drop(file);
            disk.remove("bytes").await?;
        }
        Ok((written, read_in))
    }
}

/// Over how many places the bytes of a file are spread.
#[derive(Clone, Copy)]
struct Spread {
    scheme: Option<Scheme>,
    /// Each of the places holds one part of this many.
    data: u64,
    places: u64,
}

impl Spread {
    fn of(redundancy: v1::Redundancy) -> Result<Spread> {
        Ok(match redundancy.rule.context("no redundancy is given")? {
            Rule::Rs(rule) => {
                let scheme = Scheme::try_from(rule)?;
                Spread {
                    scheme: Some(scheme),
                    data: scheme.data().into(),
                    places: scheme.shards().into(),
                }
            }
            Rule::Replicated(copies) => Spread {
                scheme: None,
                data: 1,
                places: copies.into(),
            },
        })
    }
}

async fn write(file: &dyn DiskFile, part: &Bytes, bytes: u64, sync_each: bool) -> Result<()> {
    for at in (0..bytes).step_by(part.len()) {
        match sync_each {
            true => file.write_and_sync(at, vec![part.clone()]).await?,
            false => file.write_direct(at, vec![part.clone()]).await?,
        }
    }
    file.sync_data().await?;
    Ok(())
}

async fn read(file: &dyn DiskFile, part: u64, bytes: u64) -> Result<()> {
    for at in (0..bytes).step_by(part as usize) {
        file.read_at(at, part as usize).await?;
    }
    Ok(())
}

/// Returns how many MB/s all cores together encode in extents of this size, or without a scheme only check.
async fn coded(env: &Env, scheme: Option<Scheme>, extent: u64) -> Result<f64> {
    let threads = std::thread::available_parallelism()?.get() as u64;
    let rounds = (CODED_BYTES / threads / extent).max(1);
    let begin = env.now();
    let coding = (0..threads).map(|_| {
        env.blocking(move || {
            let parts: Vec<Bytes> = (0..extent.div_ceil(PART_BYTES))
                .map(|at| vec![at as u8 + 1; PART_BYTES.min(extent) as usize].into())
                .collect();
            for _ in 0..rounds {
                match scheme {
                    Some(scheme) => drop(std::hint::black_box(encode(scheme, &parts)?)),
                    None => parts.iter().for_each(|part| {
                        std::hint::black_box(crc32c(part));
                    }),
                }
            }
            anyhow::Ok(())
        })
    });
    try_join_all(coding).await?;
    let seconds = (env.now() - begin).as_secs_f64();
    ensure!(seconds > 0.0, "the clock did not advance");
    Ok((threads * rounds * extent) as f64 / 1e6 / seconds)
}
