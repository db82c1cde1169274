//! The contract of a disk: a small set of named files, with writes at given offsets and explicit syncs.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;

/// Says if `open` requires an existing file or a new one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OpenMode {
    /// The file must exist, else `ErrorKind::NotFound`.
    Existing,
    /// The file must not exist, else `ErrorKind::AlreadyExists`.
    CreateNew,
    /// The file may exist or not.
    OpenOrCreate,
}

/// A file in a listing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileInfo {
    /// The name inside the disk: `a` or `a/b`.
    pub name: String,
    /// Length in bytes.
    pub len: u64,
}

/// The space of the file system that contains a disk, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Space {
    /// `total` is the used and the available space. Both fields exclude the reserve of the file system's
    /// administrator.
    pub total: u64,
    pub available: u64,
    /// Equal for two directories on the same file system, also across processes; 0: not known.
    pub disk: u64,
}

/// The bounds of [`Space::headroom`], in bytes. A segment of the log takes 64 MiB at once. Maintenance needs no more
/// on a large disk, so writes should not be refused there while many gigabytes are free.
const HEADROOM_BYTES: std::ops::RangeInclusive<u64> = 64 << 20..=1 << 30;

impl Space {
    /// Returns the space that another process has reported without naming its file system.
    pub fn reported(total: u64, available: u64) -> Space {
        Space {
            total,
            available,
            disk: 0,
        }
    }

    /// The space that is kept free for stamps, repair and trim (LOG-U8): 5 % of the disk, at least 64 MiB and at most
    /// 1 GiB.
    pub fn headroom(&self) -> u64 {
        (self.total / 20).clamp(*HEADROOM_BYTES.start(), *HEADROOM_BYTES.end())
    }

    /// The space that may be used without touching the headroom.
    pub fn beyond_headroom(&self) -> u64 {
        self.available.saturating_sub(self.headroom())
    }

    /// Returns whether only the headroom is left.
    pub fn is_full(&self) -> bool {
        self.beyond_headroom() == 0
    }

    /// The space that snapshots of materializers may use if only the headroom is left. Half of the headroom stays
    /// free for the log itself.
    pub fn for_snapshots(&self) -> u64 {
        self.available.saturating_sub(self.headroom() / 2)
    }
}

/// Files with one owner. Names are `a` or `a/b`. Each part has at most 100 bytes of `A-Za-z0-9._-`, and does not
/// begin with a dot. Other names are refused with `InvalidInput`. The directory `a` is made when needed.
///
/// If the future of a write is dropped, the write may still happen. Writes and syncs happen in the order in which
/// they were first polled (ENV-E3).
#[async_trait]
pub trait Disk: Send + Sync {
    /// Opens a file for reading and writing. The name of a new file is durable only after `sync_dir`.
    async fn open(&self, name: &str, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>>;

    /// Returns all files, sorted by name.
    async fn list(&self) -> io::Result<Vec<FileInfo>>;

    /// Removes a file, or returns `NotFound`. Durable after `sync_dir`.
    async fn remove(&self, name: &str) -> io::Result<()>;

    /// Renames a file, replacing `to` if it exists. Durable after `sync_dir`.
    async fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    /// Makes every creation, removal and rename so far durable.
    async fn sync_dir(&self) -> io::Result<()>;

    /// Returns the present space, as reported by the file system.
    async fn space(&self) -> io::Result<Space>;

    /// Reads a whole file of at most 1 MiB (else `InvalidData`). Returns `None` if it does not exist.
    async fn read_small(&self, name: &str) -> io::Result<Option<Bytes>>;

    /// Replaces a small file atomically. After a crash it has either the old or the new content. Once this has
    /// returned, it has the new content.
    async fn replace_small(&self, name: &str, bytes: Bytes) -> io::Result<()>;
}

/// An open file. Cloned handles (`Arc`) refer to the same file.
#[async_trait]
#[allow(
    clippy::len_without_is_empty,
    reason = "no caller needs to know if a file is empty"
)]
pub trait DiskFile: Send + Sync {
    /// Reads `len` bytes at `offset`, or fewer at the end of the file.
    async fn read_at(&self, offset: u64, len: usize) -> io::Result<Bytes>;

    /// Reads like `read_at`, but what the device holds, not a copy in the page cache. The data does not stay in the
    /// cache either, so a pass through a whole disk does not push out what others read.
    async fn read_device(&self, offset: u64, len: usize) -> io::Result<Bytes> {
        self.read_at(offset, len).await
    }

    /// Returns whether the file system has direct I/O.
    fn has_direct_io(&self) -> bool {
        false
    }

    /// Reads like `read_at`, and adds nothing to the page cache if the file system has direct I/O. Otherwise the cache
    /// may answer, so use `read_device` to look for damage.
    async fn read_direct(&self, offset: u64, len: usize) -> io::Result<Bytes> {
        self.read_at(offset, len).await
    }

    /// Writes like `write_at`. If the file system has direct I/O and `offset` is a multiple of [`PAGE_BYTES`], whole
    /// pages bypass the page cache. The call then waits for the device, but the bytes still need a sync.
    async fn write_direct(&self, offset: u64, bufs: Vec<Bytes>) -> io::Result<()> {
        self.write_at(offset, bufs).await
    }

    /// Writes the buffers one after the other, and extends the file if necessary. This does not make them durable.
    async fn write_at(&self, offset: u64, bufs: Vec<Bytes>) -> io::Result<()>;

    /// Makes all earlier writes durable (fdatasync: content and length). A real disk returns `NotFound` if the file was
    /// removed.
    async fn sync_data(&self) -> io::Result<()>;

    /// Returns true if the file was removed from a real disk.
    fn is_removed(&self) -> bool {
        false
    }

    /// Does `write_at`, then `sync_data`, as one request.
    async fn write_and_sync(&self, offset: u64, bufs: Vec<Bytes>) -> io::Result<()>;

    /// Cuts the file to `len` bytes, or extends it to that length with a hole.
    async fn set_len(&self, len: u64) -> io::Result<()>;

    /// Length in bytes.
    async fn len(&self) -> io::Result<u64>;

    /// Frees the blocks of a range, which then reads as zeros. The length does not change.
    async fn punch_hole(&self, offset: u64, len: u64) -> io::Result<()>;

    /// Fills the file with `len` bytes of zeros, and syncs them. Later writes inside then need neither new space nor
    /// a commit of the file system's journal. After an error (see [`crate::is_full`]) the content is undefined, and
    /// the caller should remove the file. This neither delays writes to other files, nor is it ordered with them.
    async fn allocate_zeroed(&self, len: u64) -> io::Result<()>;

    /// Reserves `len` bytes on the disk that read as zeros, without writing them. Before `write_zeros` has covered a
    /// part, a sync of a later write there also costs a commit of the file system's journal.
    async fn allocate(&self, len: u64) -> io::Result<()>;

    /// Writes zeros over a part of an allocated file that was not written yet, and syncs them. This is not ordered
    /// with writes to other files. The caller should choose small parts, so that other syncs do not wait for them.
    async fn write_zeros(&self, part: Range<u64>) -> io::Result<()>;

    /// Returns how many bytes from the start of an allocated file `write_zeros` has written, at least.
    async fn zeros_written(&self) -> io::Result<u64>;
}

/// The size of a page in the cache.
pub const PAGE_BYTES: u64 = 4096;

/// Keeps the first `len` bytes in the buffers of a write, and returns the rest.
pub fn split_buffers(bufs: &mut [Bytes], mut len: usize) -> Vec<Bytes> {
    let rest = bufs.iter_mut().filter_map(|buf| {
        let kept = len.min(buf.len());
        len -= kept;
        (kept < buf.len()).then(|| buf.split_off(kept))
    });
    rest.collect()
}

/// Refuses names that could refer to files outside the disk's directory, or to its temporary files.
pub(crate) fn check_name(name: &str) -> io::Result<()> {
    let good = |part: &str| {
        !part.is_empty()
            && part.len() <= 100
            && !part.starts_with('.')
            && part
                .bytes()
                .all(|b| b.is_ascii_alphanumeric() || b"._-".contains(&b))
    };
    let mut parts = name.split('/');
    let ok =
        parts.next().is_some_and(good) && parts.next().is_none_or(good) && parts.next().is_none();
    if ok {
        return Ok(());
    }
    Err(io::Error::new(
        io::ErrorKind::InvalidInput,
        format!("{name:?} is not a name for a file"),
    ))
}

/// The largest file that `read_small` and `replace_small` accept, because they hold it in memory: 1 MiB.
pub(crate) const SMALL_BYTES_MAX: u64 = 1 << 20;

/// The error of a handle whose task group has ended (ENV-E5).
pub(crate) fn stale_handle() -> io::Error {
    io::Error::other("this disk handle belongs to an incarnation that has ended")
}
