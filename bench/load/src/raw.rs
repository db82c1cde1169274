//! Measures the speed of the disk itself in the same run, as a reference for all other figures.
use crate::drive::latencies;
use anyhow::Result;
use bytes::Bytes;
use dfs_env::{Disk, DiskFile, Env, OpenMode};
use futures::future::try_join_all;
use hdrhistogram::Histogram;
use serde::Serialize;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

const APPENDS: &str = "raw-appends";
/// Written from the start again when it is full.
const FILE_BYTES: u64 = 64 << 20;
const APPEND_BYTES: usize = 4096;
/// The size of a write of a log unit while 64 appends of 1 KiB are in flight.
const BATCH_BYTES: usize = 32 << 10;
const PART_BYTES: usize = 1 << 20;
const BULK_BYTES: u64 = 512 << 20;

/// The raw figures of the disk that contains a directory.
#[derive(Clone, Debug, Serialize)]
pub struct RawDisk {
    /// Appends of 4 KiB one after the other, each with its own fdatasync.
    pub synced_appends_per_second: f64,
    /// The median time of a write of 4 KiB with its fdatasync, in µs.
    pub synced_append_p50_us: u64,
    /// The slowest hundredth of these writes takes longer than this, in µs.
    pub synced_append_p99_us: u64,
    /// Files that are written and synced at the same time: one for each log unit, and the journal.
    pub files_together: u32,
    /// The median time of a write with its fdatasync while the other files are also written and synced, in µs.
    pub together_p50_us: u64,
    /// The slowest hundredth of these writes takes longer than this, in µs.
    pub together_p99_us: u64,
    /// The median time of the syncs that one append needs: the files of all log units at once, and then the journal.
    pub in_series_p50_us: u64,
    /// The slowest hundredth of these series takes longer than this, in µs.
    pub in_series_p99_us: u64,
    /// The rate for writing parts of 1 MiB with direct I/O and one fdatasync at the end, in MB/s (10⁶ bytes).
    pub write_mb_per_second: f64,
    /// The rate for reading this file again in parts of 1 MiB, in MB/s. It comes from the page cache if it fits.
    pub read_mb_per_second: f64,
}

/// Measures in `dir`, with files that are removed afterwards.
///
/// # Errors
/// If the disk returns an error.
pub async fn measure(env: &Env, dir: &Path, units: u32, length: Duration) -> Result<RawDisk> {
    let disk = env.disk(dir)?;
    let file = prepared(&*disk).await?;
    let (appends, latencies) = synced_appends(env, &*file, APPEND_BYTES, length).await?;
    disk.remove(APPENDS).await?;
    let files = role_files(env, dir, units).await?;
    let together = together(env, &files, length).await?;
    let in_series = in_series(env, &files, length).await?;
    for role in files {
        role.disk.remove(APPENDS).await?;
    }
    let (write, read) = bulk(env, &*disk).await?;
    disk.remove("raw-bulk").await?;
    Ok(RawDisk {
        synced_appends_per_second: appends,
        synced_append_p50_us: latencies.value_at_quantile(0.5),
        synced_append_p99_us: latencies.value_at_quantile(0.99),
        files_together: units + 1,
        together_p50_us: together.value_at_quantile(0.5),
        together_p99_us: together.value_at_quantile(0.99),
        in_series_p50_us: in_series.value_at_quantile(0.5),
        in_series_p99_us: in_series.value_at_quantile(0.99),
        write_mb_per_second: write,
        read_mb_per_second: read,
    })
}

/// Returns a file that is filled with zeros, so that a sync writes only the appended data.
async fn prepared(disk: &dyn Disk) -> Result<Arc<dyn DiskFile>> {
    let file = disk.open(APPENDS, OpenMode::OpenOrCreate).await?;
    file.allocate_zeroed(FILE_BYTES).await?;
    file.sync_data().await?;
    Ok(file)
}

async fn synced_appends(
    env: &Env,
    file: &dyn DiskFile,
    bytes: usize,
    length: Duration,
) -> Result<(f64, Histogram<u64>)> {
    let batch = Bytes::from(vec![0xa5; bytes]);
    let mut latencies = latencies()?;
    let begin = env.now();
    let mut at = 0;
    while env.now() - begin < length {
        let before = env.now();
        file.write_and_sync(at, vec![batch.clone()]).await?;
        latencies.saturating_record((env.now() - before).as_micros() as u64);
        at = (at + bytes as u64) % FILE_BYTES;
    }
    let seconds = (env.now() - begin).as_secs_f64();
    Ok((latencies.len() as f64 / seconds, latencies))
}

/// The file of a log unit or of the journal. Each has its own thread.
struct RoleFile {
    disk: Arc<dyn Disk>,
    file: Arc<dyn DiskFile>,
    batch: Bytes,
}

impl RoleFile {
    async fn append(&self, nth: u64) -> std::io::Result<()> {
        let at = nth * self.batch.len() as u64 % FILE_BYTES;
        self.file.write_and_sync(at, vec![self.batch.clone()]).await
    }
}

/// Returns the file of the journal, followed by those of the log units.
async fn role_files(env: &Env, dir: &Path, units: u32) -> Result<Vec<RoleFile>> {
    let journal = std::iter::once(APPEND_BYTES);
    let sizes = journal.chain(std::iter::repeat_n(BATCH_BYTES, units as usize));
    let mut files = Vec::new();
    for (number, bytes) in sizes.enumerate() {
        let disk = env.disk(&dir.join(format!("raw-{number}")))?;
        let (file, batch) = (prepared(&*disk).await?, vec![0xa5; bytes].into());
        files.push(RoleFile { disk, file, batch });
    }
    Ok(files)
}

/// Writes like the log units and the journal of a busy system.
async fn together(env: &Env, files: &[RoleFile], length: Duration) -> Result<Histogram<u64>> {
    let running = files
        .iter()
        .map(|role| synced_appends(env, &*role.file, role.batch.len(), length));
    let mut all = latencies()?;
    for (_, latencies) in try_join_all(running).await? {
        all.add(latencies)?;
    }
    Ok(all)
}

async fn in_series(env: &Env, files: &[RoleFile], length: Duration) -> Result<Histogram<u64>> {
    let (journal, units) = files.split_first().expect("there is a journal");
    let (mut all, begin) = (latencies()?, env.now());
    while env.now() - begin < length {
        let (before, nth) = (env.now(), all.len());
        try_join_all(units.iter().map(|unit| unit.append(nth))).await?;
        journal.append(nth).await?;
        all.saturating_record((env.now() - before).as_micros() as u64);
    }
    Ok(all)
}

async fn bulk(env: &Env, disk: &dyn Disk) -> Result<(f64, f64)> {
    let file = disk.open("raw-bulk", OpenMode::OpenOrCreate).await?;
    let part = Bytes::from(vec![0x5a; PART_BYTES]);
    let begin = env.now();
    for at in (0..BULK_BYTES).step_by(PART_BYTES) {
        file.write_direct(at, vec![part.clone()]).await?;
    }
    file.sync_data().await?;
    let write = BULK_BYTES as f64 / 1e6 / (env.now() - begin).as_secs_f64();
    let mut read = 0.0;
    for _pass in 0..2 {
        let begin = env.now();
        for at in (0..BULK_BYTES).step_by(PART_BYTES) {
            file.read_at(at, PART_BYTES).await?;
        }
        read = BULK_BYTES as f64 / 1e6 / (env.now() - begin).as_secs_f64();
    }
    Ok((write, read))
}
