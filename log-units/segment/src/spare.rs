//! Makes the files of new segments. Their space is reserved, and then filled with zeros that are really written, so
//! that a later commit writes only its own bytes, and no metadata of the file system.
//!
//! The device delays every sync while it writes zeros. So they are written in small steps, while the stream is quiet
//! or after many commits. A busy stream gets few zeros, and its syncs also write metadata. That delays them less than
//! the zeros would.

use std::io::{self, ErrorKind};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use dfs_env::{Disk, DiskFile, Env, OpenMode};

use crate::file::Spare;

const STEP_BYTES: u64 = 512 << 10;
/// The pause after a step is this many times as long as the step, within these limits.
const RESTS: u32 = 3;
const REST_MIN: Duration = Duration::from_millis(10);
const REST_MAX: Duration = Duration::from_millis(50);
/// A busy stream makes this many commits between two steps. Then well under 1 % of them wait for a step, also if
/// several streams share a device.
const COMMITS_PER_STEP: u64 = 2000;
/// A new file is only made this large if there is space for this many more of the same size, unless it has the
/// minimum size.
const FILES_LEFT: u64 = 4;

/// The state of a stream, for the task that makes its next file.
#[derive(Debug, Default)]
pub(crate) struct Demand {
    commits: AtomicU64,
    is_due: AtomicBool,
}

impl Demand {
    /// Notes a commit, after which `bytes` of the active segment are used. The next file is due shortly before
    /// the end, so that no commit waits for a pause.
    pub(crate) fn count(&self, bytes: u64, of_bytes: u64) {
        self.commits.fetch_add(1, Ordering::Relaxed);
        self.set_due(bytes >= of_bytes - of_bytes / 16);
    }

    pub(crate) fn set_due(&self, is_due: bool) {
        self.is_due.store(is_due, Ordering::Relaxed);
    }

    fn is_due(&self) -> bool {
        self.is_due.load(Ordering::Relaxed)
    }

    fn commits(&self) -> u64 {
        self.commits.load(Ordering::Relaxed)
    }
}

/// Returns the size of a new file. On a nearly full disk it is smaller, because a large segment would also use the
/// space that is reserved for trimming the log.
fn fitting(len: RangeInclusive<u64>, free: u64) -> u64 {
    let (least, mut fitting) = len.into_inner();
    while fitting > least && fitting > free / FILES_LEFT {
        fitting /= 2;
    }
    fitting.max(least)
}

/// Makes a file with this name while the stream is in use.
pub(crate) struct Making {
    pub(crate) env: Env,
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) demand: Arc<Demand>,
}

impl Making {
    /// Makes a file of zeros, durable with its name. Its length is the largest in `len` that leaves space for others
    /// like it. If this fails, the file is removed. It fails with `StorageFull` also if fewer than `keep_free_bytes`
    /// would stay free.
    pub(crate) async fn make(
        self,
        name: String,
        len: RangeInclusive<u64>,
        keep_free_bytes: u64,
    ) -> io::Result<Spare> {
        let available = self.disk.space().await?.available;
        let len = fitting(len, available.saturating_sub(keep_free_bytes));
        let file = create(&*self.disk, &name, len, keep_free_bytes).await?;
        let made = async {
            file.allocate(len).await?;
            self.disk.sync_dir().await?;
            let written = file.zeros_written().await?;
            let name = name.clone();
            let spare = Spare {
                name,
                file,
                len,
                written,
            };
            self.finish(spare).await
        };
        let made = made.await;
        if made.is_err() {
            remove(&*self.disk, &name).await;
        }
        made
    }

    /// Writes the zeros that are missing in a file, until it is due.
    pub(crate) async fn finish(&self, mut spare: Spare) -> io::Result<Spare> {
        spare.written -= spare.written % STEP_BYTES;
        loop {
            let end = (spare.written + STEP_BYTES).min(spare.len);
            let begun = self.env.now();
            spare.file.write_zeros(spare.written..end).await?;
            spare.written = end;
            let rest = ((self.env.now() - begun) * RESTS).clamp(REST_MIN, REST_MAX);
            if spare.is_finished() || !self.has_next_turn(rest).await {
                return Ok(spare);
            }
        }
    }

    /// Waits until the next step disturbs few commits. Returns false if the file is due before.
    async fn has_next_turn(&self, rest: Duration) -> bool {
        let first = self.demand.commits();
        while !self.demand.is_due() {
            let before = self.demand.commits();
            self.env.sleep(rest).await;
            let now = self.demand.commits();
            if now == before || now - first >= COMMITS_PER_STEP {
                return !self.demand.is_due();
            }
        }
        false
    }
}

/// Like [`Making::make`], but without pauses, because an open waits for it.
pub(crate) async fn make_at_once(
    disk: &dyn Disk,
    name: String,
    len: u64,
    keep_free_bytes: u64,
) -> io::Result<Spare> {
    let file = create(disk, &name, len, keep_free_bytes).await?;
    let made = match file.allocate_zeroed(len).await {
        Ok(()) => disk.sync_dir().await,
        failed => failed,
    };
    if let Err(e) = made {
        remove(disk, &name).await;
        return Err(e);
    }
    let written = len;
    Ok(Spare {
        name,
        file,
        len,
        written,
    })
}

async fn create(
    disk: &dyn Disk,
    name: &str,
    len: u64,
    keep_free_bytes: u64,
) -> io::Result<Arc<dyn DiskFile>> {
    if disk.space().await?.available < keep_free_bytes.saturating_add(len) {
        return Err(ErrorKind::StorageFull.into());
    }
    disk.open(name, OpenMode::CreateNew).await
}

async fn remove(disk: &dyn Disk, name: &str) {
    if let Err(left) = disk.remove(name).await {
        tracing::debug!("remove of unfinished segment file {name}: {left}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segments_become_small_before_the_disk_is_full() {
        let mib = |n: u64| n << 20;
        let len = |free| fitting(mib(8)..=mib(256), mib(free)) >> 20;
        assert_eq!([len(4096), len(1024), len(1023)], [256, 256, 128]);
        assert_eq!([len(64), len(32), len(8), len(0)], [16, 8, 8, 8]);
        assert_eq!(fitting(5..=5, 0), 5);
    }
}
