//! Keeps long extents out of the page cache until they are read for the second time
//! (`decisions/0004-direct-io-for-long-extents.md`).

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use dfs_env::{DiskFile, PAGE_BYTES};
use tokio::sync::Semaphore;

/// Shorter reads use the cache, because the kernel then reads ahead for them.
const DIRECT_BYTES_MIN: usize = 256 << 10;
/// The table takes 128 KiB, and tracks the last 64 GiB of reads, about as much as a page cache holds.
const SETS: usize = 1 << 14;
/// Direct writes in the queue of the disk: one runs, and one follows. Short extents and syncs wait for no more.
const QUEUED_WRITES_MAX: usize = 2;

pub(crate) struct DirectIo {
    /// Each set has the last four places that were read, as tags of 16 bits. `None`: everything uses the cache.
    recent: Option<Box<[AtomicU64]>>,
    writes: Semaphore,
}

impl DirectIo {
    pub(crate) fn new(direct_io: bool) -> DirectIo {
        let recent = direct_io.then(|| (0..SETS).map(|_| AtomicU64::new(0)).collect());
        let writes = Semaphore::new(QUEUED_WRITES_MAX);
        DirectIo { recent, writes }
    }

    /// Writes a part of a long extent.
    pub(crate) async fn write(
        &self,
        file: &dyn DiskFile,
        at: u64,
        bufs: Vec<Bytes>,
    ) -> io::Result<()> {
        assert!(at.is_multiple_of(PAGE_BYTES), "a part begins at a page");
        if self.recent.is_none() || !file.has_direct_io() {
            return file.write_at(at, bufs).await;
        }
        let _turn = self.writes.acquire().await;
        file.write_direct(at, bufs).await
    }

    /// Notes a read of a long extent, and returns whether it should bypass the cache. A wrong answer only costs time.
    pub(crate) fn bypasses(&self, file_no: u32, at: u64, len: usize) -> bool {
        let Some(recent) = self.recent.as_ref().filter(|_| len >= DIRECT_BYTES_MIN) else {
            return false;
        };
        let place = (file_no, at / DIRECT_BYTES_MIN as u64);
        let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one(place);
        let (set, tag) = (&recent[hash as usize % SETS], (hash >> 48).max(1));
        let tags = set.load(Ordering::Relaxed);
        let is_new = (0..4).all(|nth| (tags >> (16 * nth)) & 0xffff != tag);
        if is_new {
            set.store(tags << 16 | tag, Ordering::Relaxed);
        }
        is_new
    }
}

#[cfg(test)]
mod tests {
    use super::{DIRECT_BYTES_MIN, DirectIo};

    #[test]
    fn only_the_first_long_read_of_a_place_bypasses_the_cache() {
        let pass = |cache: &DirectIo, file_no, len| {
            let direct = (0..1000).filter(|mib| cache.bypasses(file_no, mib << 20, len));
            direct.count()
        };
        let cache = DirectIo::new(true);
        assert_eq!(pass(&cache, 1, DIRECT_BYTES_MIN - 1), 0);
        let passes = [1, 2, 1, 2].map(|file_no| pass(&cache, file_no, 1 << 20));
        assert_eq!(passes, [1000, 1000, 0, 0]);
        assert_eq!(pass(&DirectIo::new(false), 1, 1 << 20), 0);
    }
}
