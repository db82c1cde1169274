//! The real disk: a directory, a lock (flock) on it, and one thread that does all writes.
//!
//! Reads do not wait for that thread. Data in the page cache is read at once on the caller's thread (`RWF_NOWAIT`), and
//! the rest on tokio's pool of blocking threads. The kernel may let a direct read wait for a write to the same file.
//!
//! Ordinary writes use the page cache. Linux reports a failed write-back once, at the next fsync, and then
//! treats the pages as clean. So a file whose sync has failed is never synced again (ENV-E4), and its pages are dropped
//! from the cache, so that later reads return what the device holds.
#![allow(
    clippy::disallowed_methods,
    reason = "std::fs and threads are what this file wraps"
)]

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, ErrorKind, IoSlice, IoSliceMut};
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use bytes::Bytes;
use rustix::fs::{Advice, AtFlags, FallocateFlags, FlockOperation, SeekFrom, StatxFlags};
use rustix::io::{Errno, ReadWriteFlags, retry_on_intr};

use crate::direct;
use crate::disk::{
    Disk, DiskFile, FileInfo, OpenMode, PAGE_BYTES, SMALL_BYTES_MAX, Space, check_name,
    split_buffers, stale_handle,
};
use crate::failure::FailedSync;
use crate::writer::Writer;

/// How long to wait for an earlier owner of a directory to finish its last writes.
const OWNER_LEAVES_MAX: Duration = Duration::from_secs(2);
/// Zeros are written in pieces and synced often, so that no single sync occupies the device for long.
const ZERO_PIECE_BYTES: usize = 1 << 20;
const ZERO_SYNC_EVERY_BYTES: u64 = 16 << 20;
/// A piece repeats these zeros: they stay in the cache of the CPU, and need no new memory.
static ZEROS: [u8; 64 << 10] = [0; 64 << 10];
/// Buffers in one pwritev: the kernel's IOV_MAX.
const IOV_MAX: usize = 1024;
/// The names of files that `replace_small` has not finished begin with this. They are never listed.
const TEMPORARY_PREFIX: &str = ".new-";

pub(crate) struct Directory {
    path: PathBuf,
    writer: Writer,
    /// Held by the writer's thread and by running zeroing, not by this handle, which may be kept after a crash. The
    /// flock ends with them.
    owner: Weak<File>,
    closed: Arc<AtomicBool>,
}

impl Directory {
    pub(crate) fn open(path: &Path) -> io::Result<Arc<Directory>> {
        make_directory(path, 0o777)?;
        let owner = Arc::new(File::open(path)?);
        take_flock(&owner, path)?;
        let (path, weak) = (path.to_path_buf(), Arc::downgrade(&owner));
        let writer = Writer::start(owner)?;
        Ok(Arc::new(Directory {
            path,
            writer,
            owner: weak,
            closed: Arc::default(),
        }))
    }

    /// Closes the disk (ENV-E5). The writer's thread finishes the queued jobs, then releases the directory.
    pub(crate) fn close(&self) {
        self.closed.store(true, Ordering::SeqCst);
        self.writer.close();
    }

    fn check_open(&self) -> io::Result<()> {
        if self.closed.load(Ordering::SeqCst) {
            Err(stale_handle())
        } else {
            Ok(())
        }
    }

    fn path_of(&self, name: &str) -> io::Result<PathBuf> {
        self.check_open()?;
        check_name(name)?;
        Ok(self.path.join(name))
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        self.close();
    }
}

/// Makes a directory that only its owner can enter. Missing parents get the usual mode, and an existing directory
/// keeps its own.
///
/// # Errors
/// If a directory cannot be made or synced.
pub fn make_private_directory(path: &Path) -> io::Result<()> {
    make_directory(path, 0o700)
}

/// Makes a directory and its missing parents, and syncs each name in its parent. Without that, a power failure could
/// remove a directory although all files in it were synced. `mode` applies only to the last component.
fn make_directory(path: &Path, mode: u32) -> io::Result<()> {
    let missing: Vec<&Path> = path.ancestors().take_while(|at| !at.exists()).collect();
    if let Some(parent) = missing.get(1) {
        fs::create_dir_all(parent)?;
    }
    DirBuilder::new().recursive(true).mode(mode).create(path)?;
    for made in missing.into_iter().rev() {
        let parent = made.parent().filter(|at| !at.as_os_str().is_empty());
        File::open(parent.unwrap_or(Path::new(".")))?.sync_all()?;
    }
    Ok(())
}

/// Returns an id for the device. It includes an id of the running kernel, because other machines use the same device
/// numbers.
fn disk_id(device: u64) -> u64 {
    static KERNEL: OnceLock<Option<u64>> = OnceLock::new();
    let kernel = KERNEL.get_or_init(|| {
        let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
        let digits: String = boot
            .chars()
            .filter(char::is_ascii_hexdigit)
            .take(16)
            .collect();
        u64::from_str_radix(&digits, 16).ok()
    });
    kernel.map_or(0, |kernel| kernel.wrapping_add(device).max(1))
}

/// Returns the space of the file system that contains `path`.
pub fn space_of(path: &Path) -> io::Result<Space> {
    let stat = rustix::fs::statvfs(path)?;
    let blocks = Blocks {
        all: stat.f_blocks,
        free: stat.f_bfree,
        available: stat.f_bavail,
    };
    let disk = disk_id(fs::metadata(path)?.dev());
    Ok(space_in(blocks, stat.f_frsize, disk))
}

/// The numbers of blocks of a file system.
struct Blocks {
    all: u64,
    free: u64,
    available: u64,
}

/// Blocks that the file system reserves for its administrator are free but not available. They are not part of the
/// total, so that `total - available` is the used space.
fn space_in(blocks: Blocks, block_bytes: u64, disk: u64) -> Space {
    let Blocks {
        all,
        free,
        available,
    } = blocks;
    let used = all.saturating_sub(free);
    let bytes = |blocks: u64| blocks.saturating_mul(block_bytes);
    Space {
        total: bytes(used.saturating_add(available)),
        available: bytes(available),
        disk,
    }
}

fn take_flock(owner: &File, path: &Path) -> io::Result<()> {
    let begun = Instant::now();
    loop {
        match rustix::fs::flock(owner, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => return Ok(()),
            Err(Errno::WOULDBLOCK) if begun.elapsed() < OWNER_LEAVES_MAX => {
                std::thread::sleep(Duration::from_millis(1));
            }
            Err(Errno::WOULDBLOCK) => {
                let what = format!("{} is in use by another process", path.display());
                return Err(io::Error::new(ErrorKind::ResourceBusy, what));
            }
            Err(e) => return Err(e.into()),
        }
    }
}

/// Makes the directory of a file with a name like `a/b`, but never the root. If a user has moved the root, a new one with
/// a few files would look like a damaged directory.
fn make_folder(root: &Path, path: &Path) -> io::Result<()> {
    let folder = path.parent().filter(|parent| *parent != root);
    match folder.map_or(Ok(()), fs::create_dir) {
        Err(e) if e.kind() == ErrorKind::AlreadyExists => Ok(()),
        made => made,
    }
}

fn open_file(root: &Path, path: &Path, mode: OpenMode) -> io::Result<File> {
    let mut options = OpenOptions::new();
    options.read(true).write(true);
    match mode {
        OpenMode::Existing => {}
        OpenMode::CreateNew => drop(options.create_new(true)),
        OpenMode::OpenOrCreate => drop(options.create(true)),
    }
    if mode != OpenMode::Existing {
        make_folder(root, path)?;
    }
    match options.open(path) {
        // Reading works all the same.
        Err(e) if e.kind() == ErrorKind::ReadOnlyFilesystem && mode == OpenMode::Existing => {
            File::open(path)
        }
        opened => opened,
    }
}

fn list_into(dir: &Path, prefix: &str, found: &mut Vec<FileInfo>) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let Ok(name) = entry.file_name().into_string() else {
            continue;
        };
        if name.starts_with('.') {
            continue; // an unfinished file of ours; check_name refuses such names
        }
        let meta = entry.metadata()?;
        if meta.is_file() {
            found.push(FileInfo {
                name: format!("{prefix}{name}"),
                len: meta.len(),
            });
        } else if meta.is_dir() && prefix.is_empty() {
            list_into(&entry.path(), &format!("{name}/"), found)?;
        }
    }
    Ok(())
}

fn sync_directories(root: &Path) -> io::Result<()> {
    for entry in fs::read_dir(root)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            File::open(entry.path())?.sync_all()?;
        }
    }
    File::open(root)?.sync_all()
}

fn replace_file(root: &Path, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let Some(name) = path.file_name() else {
        return Err(ErrorKind::InvalidInput.into());
    };
    let temporary = path.with_file_name(format!("{TEMPORARY_PREFIX}{}", name.to_string_lossy()));
    make_folder(root, path)?;
    let file = File::create(&temporary)?;
    file.write_all_at(bytes, 0)?;
    file.sync_all()?;
    fs::rename(&temporary, path)?;
    sync_directories(root)
}

#[async_trait]
impl Disk for Arc<Directory> {
    async fn open(&self, name: &str, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let (root, path) = (self.path.clone(), self.path_of(name)?);
        let open =
            move || open_file(&root, &path, mode).map(|file| (direct::is_supported(&file), file));
        let (has_direct_io, file) = self.writer.run(open).await?;
        Ok(Arc::new(OpenFile {
            file: Arc::new(file),
            has_direct_io,
            disk: self.clone(),
            failed: Arc::default(),
        }))
    }

    async fn list(&self) -> io::Result<Vec<FileInfo>> {
        self.check_open()?;
        let path = self.path.clone();
        let list = move || {
            let mut found = Vec::new();
            list_into(&path, "", &mut found)?;
            found.sort_by(|a, b| a.name.cmp(&b.name));
            Ok(found)
        };
        self.writer.run(list).await
    }

    async fn remove(&self, name: &str) -> io::Result<()> {
        let path = self.path_of(name)?;
        self.writer.run(move || fs::remove_file(path)).await
    }

    async fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let (from, to) = (self.path_of(from)?, self.path_of(to)?);
        let root = self.path.clone();
        let rename = move || {
            make_folder(&root, &to)?;
            fs::rename(from, to)
        };
        self.writer.run(rename).await
    }

    async fn sync_dir(&self) -> io::Result<()> {
        self.check_open()?;
        let path = self.path.clone();
        self.writer.run(move || sync_directories(&path)).await
    }

    async fn space(&self) -> io::Result<Space> {
        self.check_open()?;
        let path = self.path.clone();
        // This does not use the writer's thread, which may be busy. A network file system can delay this call too.
        in_pool(move || space_of(&path)).await
    }

    async fn read_small(&self, name: &str) -> io::Result<Option<Bytes>> {
        let path = self.path_of(name)?;
        let read = move || match fs::metadata(&path) {
            Err(e) if e.kind() == ErrorKind::NotFound => Ok(None),
            Err(e) => Err(e),
            Ok(meta) if meta.len() > SMALL_BYTES_MAX => Err(ErrorKind::InvalidData.into()),
            Ok(_) => Ok(Some(Bytes::from(fs::read(&path)?))),
        };
        self.writer.run(read).await
    }

    async fn replace_small(&self, name: &str, bytes: Bytes) -> io::Result<()> {
        let path = self.path_of(name)?;
        if bytes.len() as u64 > SMALL_BYTES_MAX {
            return Err(ErrorKind::InvalidInput.into());
        }
        let root = self.path.clone();
        self.writer
            .run(move || replace_file(&root, &path, &bytes))
            .await
    }
}

struct OpenFile {
    file: Arc<File>,
    has_direct_io: bool,
    disk: Arc<Directory>,
    failed: Arc<FailedSync>,
}

impl OpenFile {
    async fn run<F>(&self, f: F) -> io::Result<()>
    where
        F: FnOnce(&File) -> io::Result<()> + Send + 'static,
    {
        self.disk.check_open()?;
        let file = self.file.clone();
        self.disk.writer.run(move || f(&file)).await
    }

    /// Runs `f` outside the writer's thread, because writing 256 MiB of zeros there would delay every append. The
    /// flag passed to `f` is set when the disk is closed.
    async fn run_beside<T, F>(&self, f: F) -> io::Result<T>
    where
        F: FnOnce(&File, &AtomicBool) -> io::Result<T> + Send + 'static,
        T: Send + 'static,
    {
        self.disk.check_open()?;
        let Some(owner) = self.disk.owner.upgrade() else {
            return Err(stale_handle());
        };
        let (file, closed) = (self.file.clone(), self.disk.closed.clone());
        let run = move || {
            let done = f(&file, &closed);
            drop(owner);
            done
        };
        in_pool(run).await
    }
}

/// Runs a call on tokio's pool of blocking threads.
async fn in_pool<T: Send + 'static>(
    call: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let ended = tokio::task::spawn_blocking(call).await;
    ended.unwrap_or_else(|_| Err(stale_handle()))
}

/// A removed file can still be written and synced, but its bytes are lost when it is closed.
fn check_named(file: &File) -> io::Result<()> {
    // A question about the times would make the next write change the inode.
    let flags = AtFlags::EMPTY_PATH | AtFlags::STATX_DONT_SYNC;
    let found = rustix::fs::statx(file, "", flags, StatxFlags::NLINK);
    if !found.is_ok_and(|found| found.stx_nlink == 0) {
        return Ok(());
    }
    // Some file systems of FUSE never count links, so the kernel must confirm it.
    let path = fs::read_link(direct::path_of(file)).unwrap_or_default();
    if path.as_os_str().is_empty() || !matches!(path.try_exists(), Ok(false)) {
        return Ok(());
    }
    let path = path.to_string_lossy();
    let path = path.trim_end_matches(" (deleted)");
    let why = format!("{path} was removed while it was in use");
    Err(io::Error::new(ErrorKind::NotFound, why))
}

fn sync_once(file: &File, failed: &FailedSync) -> io::Result<()> {
    failed.check()?;
    let synced = file.sync_data().and_then(|()| check_named(file));
    if let Err(error) = &synced {
        failed.set(error);
        // If the cache cannot be dropped, nothing is worse than before. The caller gets the error of the sync.
        let _ = rustix::fs::fadvise(file, 0, None, Advice::DontNeed);
    }
    synced
}

fn write_all_at(file: &File, mut offset: u64, bufs: &[Bytes]) -> io::Result<()> {
    for bufs in bufs.chunks(IOV_MAX) {
        let mut slices: Vec<IoSlice<'_>> = bufs.iter().map(|b| IoSlice::new(b)).collect();
        let mut rest = &mut slices[..];
        IoSlice::advance_slices(&mut rest, 0); // skips empty buffers
        while !rest.is_empty() {
            let written = match rustix::io::pwritev(file, rest, offset) {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Ok(written) => written,
                Err(Errno::INTR) => continue,
                Err(e) => return Err(e.into()),
            };
            offset += written as u64;
            IoSlice::advance_slices(&mut rest, written);
        }
    }
    Ok(())
}

/// Returns false if the file system does not support it: NFS before 4.2, 9p, some FUSE file systems.
fn fallocate(file: &File, flags: FallocateFlags, range: Range<u64>) -> io::Result<bool> {
    let len = range.end - range.start;
    match retry_on_intr(|| rustix::fs::fallocate(file, flags, range.start, len)) {
        Ok(()) => Ok(true),
        Err(Errno::OPNOTSUPP | Errno::NOSYS) => Ok(false),
        Err(e) => Err(e.into()),
    }
}

/// Makes the file `len` bytes of zeros, all synced. Stops when the disk is closed, because the next owner of the
/// directory must not wait for it.
fn allocate_zeroed(file: &File, len: u64, closed: &AtomicBool) -> io::Result<()> {
    reserve(file, len)?;
    write_zeros(file, 0..len, closed)?;
    file.sync_all()
}

/// If the file system cannot reserve space, only written zeros take it.
fn allocate(file: &File, len: u64, closed: &AtomicBool) -> io::Result<()> {
    if !reserve(file, len)? {
        write_zeros(file, 0..len, closed)?;
    }
    Ok(())
}

/// Fails at once if the disk is full. Returns false, and leaves the file empty, if the file system cannot reserve space.
fn reserve(file: &File, len: u64) -> io::Result<bool> {
    file.set_len(0)?;
    fallocate(file, FallocateFlags::empty(), 0..len)
}

/// Allocated space that was not written counts as a hole. A file system without holes reports none before the end.
fn first_hole(file: &File) -> io::Result<u64> {
    match rustix::fs::seek(file, SeekFrom::Hole(0)) {
        Ok(at) => Ok(at),
        Err(Errno::NXIO) => Ok(0), // an empty file
        Err(Errno::INVAL | Errno::OPNOTSUPP) => Ok(file.metadata()?.len()),
        Err(e) => Err(e.into()),
    }
}

/// Returns `len` zeros in buffers for one write.
fn zeros(len: usize) -> Vec<Bytes> {
    let starts = (0..len).step_by(ZEROS.len());
    let buffers = starts.map(|at| Bytes::from_static(&ZEROS[..ZEROS.len().min(len - at)]));
    buffers.collect()
}

fn write_zeros(file: &File, range: Range<u64>, closed: &AtomicBool) -> io::Result<()> {
    let mut at = range.start;
    while at < range.end {
        if closed.load(Ordering::SeqCst) {
            return Err(stale_handle());
        }
        let piece = (range.end - at).min(ZERO_PIECE_BYTES as u64) as usize;
        write_all_at(file, at, &zeros(piece))?;
        at += piece as u64;
        if at.is_multiple_of(ZERO_SYNC_EVERY_BYTES) {
            file.sync_data()?;
        }
    }
    Ok(())
}

/// Replaces a range by zeros, with a hole if the file system supports it.
fn punch(file: &File, range: Range<u64>, closed: &AtomicBool) -> io::Result<()> {
    let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
    if range.is_empty() || fallocate(file, flags, range.clone())? {
        return Ok(());
    }
    let len = file.metadata()?.len();
    write_zeros(file, range.start..range.end.min(len), closed)
}

/// Reads a range from the page cache without waiting for the device. Returns fewer bytes if a page is missing.
fn read_cached(file: &File, offset: u64, buf: &mut [u8]) -> usize {
    let mut slices = [IoSliceMut::new(buf)];
    rustix::io::preadv2(file, &mut slices, offset, ReadWriteFlags::NOWAIT).unwrap_or(0)
}

/// Drops the pages of a range from the cache. Pages that are not written to the device yet stay.
fn drop_cached(file: &File, offset: u64, len: usize) {
    // The kernel keeps pages that lie only partly in the range.
    let start = offset - offset % PAGE_BYTES;
    let end = offset
        .saturating_add(len as u64)
        .next_multiple_of(PAGE_BYTES);
    // Not every file system supports this. Then the cache answers, as it does for everybody else.
    let _ = rustix::fs::fadvise(file, start, NonZeroU64::new(end - start), Advice::DontNeed);
}

fn read_rest(file: &File, offset: u64, buf: &mut Vec<u8>, mut done: usize) -> io::Result<()> {
    while done < buf.len() {
        match file.read_at(&mut buf[done..], offset + done as u64) {
            Ok(0) => break,
            Ok(read) => done += read,
            Err(e) if e.kind() == ErrorKind::Interrupted => {}
            Err(e) => return Err(e),
        }
    }
    buf.truncate(done);
    Ok(())
}

#[async_trait]
impl DiskFile for OpenFile {
    async fn read_at(&self, offset: u64, len: usize) -> io::Result<Bytes> {
        self.disk.check_open()?;
        let mut buf = vec![0; len];
        let cached = read_cached(&self.file, offset, &mut buf);
        if cached == len {
            return Ok(buf.into());
        }
        let file = self.file.clone();
        let read = move || read_rest(&file, offset, &mut buf, cached).map(|()| buf.into());
        in_pool(read).await
    }

    async fn read_device(&self, offset: u64, len: usize) -> io::Result<Bytes> {
        self.disk.check_open()?;
        let file = self.file.clone();
        let read = move || {
            let mut buf = vec![0; len];
            // Others read this range, so the new pages stay.
            let was_cached = read_cached(&file, offset, &mut buf) > len / 2;
            drop_cached(&file, offset, len);
            let read = read_rest(&file, offset, &mut buf, 0);
            if !was_cached {
                drop_cached(&file, offset, len);
            }
            read.map(|()| buf.into())
        };
        in_pool(read).await
    }

    fn has_direct_io(&self) -> bool {
        self.has_direct_io
    }

    async fn read_direct(&self, offset: u64, len: usize) -> io::Result<Bytes> {
        self.disk.check_open()?;
        if self.has_direct_io {
            let file = self.file.clone();
            if let Some(bytes) = in_pool(move || direct::read(&file, offset, len)).await? {
                return Ok(bytes);
            }
        }
        self.read_at(offset, len).await
    }

    async fn write_direct(&self, offset: u64, mut bufs: Vec<Bytes>) -> io::Result<()> {
        if !self.has_direct_io {
            return self.write_at(offset, bufs).await;
        }
        let write = move |file: &File| {
            let written = direct::write(file, offset, &bufs)?;
            write_all_at(
                file,
                offset + written as u64,
                &split_buffers(&mut bufs, written),
            )
        };
        self.run(write).await
    }

    async fn write_at(&self, offset: u64, bufs: Vec<Bytes>) -> io::Result<()> {
        self.run(move |file| write_all_at(file, offset, &bufs))
            .await
    }

    async fn sync_data(&self) -> io::Result<()> {
        let failed = self.failed.clone();
        self.run(move |file| sync_once(file, &failed)).await
    }

    fn is_removed(&self) -> bool {
        check_named(&self.file).is_err()
    }

    async fn write_and_sync(&self, offset: u64, bufs: Vec<Bytes>) -> io::Result<()> {
        let failed = self.failed.clone();
        let write = move |file: &File| {
            write_all_at(file, offset, &bufs)?;
            sync_once(file, &failed)
        };
        self.run(write).await
    }

    async fn set_len(&self, len: u64) -> io::Result<()> {
        self.run(move |file| file.set_len(len)).await
    }

    async fn len(&self) -> io::Result<u64> {
        self.disk.check_open()?;
        Ok(self.file.metadata()?.len())
    }

    async fn punch_hole(&self, offset: u64, len: u64) -> io::Result<()> {
        let closed = self.disk.closed.clone();
        let range = offset..offset.saturating_add(len);
        self.run(move |file| punch(file, range, &closed)).await
    }

    async fn allocate_zeroed(&self, len: u64) -> io::Result<()> {
        let zero = move |file: &File, closed: &AtomicBool| allocate_zeroed(file, len, closed);
        self.run_beside(zero).await
    }

    async fn allocate(&self, len: u64) -> io::Result<()> {
        self.run_beside(move |file, closed| allocate(file, len, closed))
            .await
    }

    async fn write_zeros(&self, part: Range<u64>) -> io::Result<()> {
        let failed = self.failed.clone();
        let zero = move |file: &File, closed: &AtomicBool| {
            write_zeros(file, part, closed)?;
            sync_once(file, &failed)
        };
        self.run_beside(zero).await
    }

    async fn zeros_written(&self) -> io::Result<u64> {
        self.run_beside(|file, _| first_hole(file)).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zeros_have_the_length_that_is_asked_for() {
        for len in [0, 1, ZEROS.len(), ZEROS.len() + 1, ZERO_PIECE_BYTES] {
            assert_eq!(zeros(len).concat(), vec![0; len]);
        }
    }

    #[test]
    fn a_reserve_is_neither_used_nor_available() {
        let blocks = Blocks {
            all: 100,
            free: 70,
            available: 50,
        };
        let space = space_in(blocks, 4096, 1);
        assert_eq!((space.total, space.available), (80 * 4096, 50 * 4096));
        let used = space.total - space.available;
        assert_eq!(used, 30 * 4096, "as df of the operating system says");
    }
}
