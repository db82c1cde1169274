//! A simulated disk: implements the `Disk` contract with a `Platter`, and lets tests cause faults.

use std::io::{self, ErrorKind};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::platter::{Inode, Platter, SECTOR};
use crate::disk::{
    Disk, DiskFile, FileInfo, OpenMode, SMALL_BYTES_MAX, Space, check_name, stale_handle,
};
use crate::env::Env;
use crate::failure::FailedSync;

/// The default capacity of a disk.
const CAPACITY_BYTES: u64 = 4 << 30;
/// The default time of a sync.
const SYNC_US: (u64, u64) = (50, 500);

struct State {
    platter: Platter,
    rng: SmallRng,
    epoch: u64,
    capacity: u64,
    sync_us: (u64, u64),
    sync_fails_one_in: u32,
    sync_fails_next: bool,
    lacks_space_one_in: u32,
    copies_on_write: bool,
    syncs_pretend: bool,
    syncs: u64,
}

/// The controls of a simulated disk, for tests. Clones refer to the same disk.
#[derive(Clone)]
pub struct SimDisk {
    state: Arc<Mutex<State>>,
}

impl SimDisk {
    /// Makes a disk without a world, for tests of one component. The runtime must have paused time.
    pub fn new(seed: u64) -> SimDisk {
        SimDisk::with_rng(SmallRng::seed_from_u64(seed))
    }

    pub(super) fn with_rng(rng: SmallRng) -> SimDisk {
        let state = State {
            platter: Platter::default(),
            rng,
            epoch: 0,
            capacity: CAPACITY_BYTES,
            sync_us: SYNC_US,
            sync_fails_one_in: 0,
            sync_fails_next: false,
            lacks_space_one_in: 0,
            copies_on_write: false,
            syncs_pretend: false,
            syncs: 0,
        };
        SimDisk {
            state: Arc::new(Mutex::new(state)),
        }
    }

    /// Returns a copy with the same content and cache. Its random choices come from `seed`, and no faults are
    /// planned.
    pub fn copy(&self, seed: u64) -> SimDisk {
        let copy = SimDisk::new(seed);
        {
            let (state, mut fresh) = (self.state.lock(), copy.state.lock());
            fresh.platter = state.platter.clone();
            (fresh.capacity, fresh.sync_us) = (state.capacity, state.sync_us);
        }
        copy
    }

    /// Returns the disk as its owner uses it, until `power_loss`.
    pub fn open_disk(&self) -> Arc<dyn Disk> {
        self.opened_by(None)
    }

    pub(super) fn opened_by(&self, owner: Option<Env>) -> Arc<dyn Disk> {
        let epoch = self.state.lock().epoch;
        Arc::new(Handle {
            disk: self.clone(),
            epoch,
            owner,
        })
    }

    /// Invalidates all handles opened so far. Data that was not synced is lost in part: any subset of pages survives,
    /// each in any of its versions, or as a mix of the sectors of two versions.
    pub fn power_loss(&self) {
        let state = &mut *self.state.lock();
        state.epoch += 1;
        state.platter.lose(&mut state.rng);
    }

    /// Sets the capacity. Writes beyond it get `StorageFull`.
    pub fn set_capacity(&self, bytes: u64) {
        self.state.lock().capacity = bytes;
    }

    /// Sets the limits of the random time that each sync takes, in µs.
    pub fn set_sync_us(&self, min: u64, max: u64) {
        self.state.lock().sync_us = (min, max);
    }

    /// Makes one sync in `n` fail with EIO; 0 turns this off.
    pub fn fail_one_sync_in(&self, n: u32) {
        self.state.lock().sync_fails_one_in = n;
    }

    /// Makes the next sync fail with EIO.
    pub fn fail_next_sync(&self) {
        self.state.lock().sync_fails_next = true;
    }

    /// Makes one sync in `n` fail with ENOSPC, as on NFS, which allocates space at the sync; 0 turns this off.
    pub fn lack_space_one_sync_in(&self, n: u32) {
        self.state.lock().lacks_space_one_in = n;
    }

    /// From now on, overwriting data also needs new space, as on Btrfs and ZFS.
    pub fn copy_on_write(&self) {
        self.state.lock().copies_on_write = true;
    }

    /// From now on, syncs report success and do nothing. Checkers must detect such a disk.
    pub fn pretend_syncs(&self) {
        self.state.lock().syncs_pretend = true;
    }

    /// Returns the number of file syncs requested so far.
    pub fn syncs(&self) -> u64 {
        self.state.lock().syncs
    }

    /// Returns the bytes in use.
    pub fn used(&self) -> u64 {
        self.state.lock().platter.used()
    }

    /// Returns all files, sorted by name.
    pub fn files(&self) -> Vec<FileInfo> {
        let state = self.state.lock();
        let listed = state
            .platter
            .names()
            .filter(|(name, _)| !is_temporary(name));
        listed
            .map(|(name, len)| FileInfo {
                name: name.clone(),
                len,
            })
            .collect()
    }

    fn with_file(&self, name: &str, f: impl FnOnce(&mut Inode)) {
        let state = &mut *self.state.lock();
        let id = state.platter.find(name);
        if let Some(inode) = id.and_then(|id| state.platter.inode(id)) {
            f(inode);
        }
    }

    /// Flips one bit of a file, in the cache and on the medium. Does nothing if there is no such file.
    pub fn flip_bit(&self, name: &str, offset: u64, bit: u8) {
        self.with_file(name, |inode| {
            inode.damage(offset, |byte| *byte ^= 1 << (bit % 8))
        });
    }

    /// Fills a sector of 512 bytes with zeros.
    pub fn zero_sector(&self, name: &str, sector: u64) {
        let bytes = sector * SECTOR as u64..(sector + 1) * SECTOR as u64;
        self.with_file(name, |inode| {
            bytes.for_each(|at| inode.damage(at, |byte| *byte = 0))
        });
    }

    /// Makes reads of a sector of 512 bytes fail with EIO until it is written.
    pub fn make_sector_unreadable(&self, name: &str, sector: u64) {
        self.with_file(name, |inode| inode.make_unreadable(sector));
    }

    /// Cuts a file to `len` bytes, as a careless restore would.
    pub fn cut(&self, name: &str, len: u64) {
        self.with_file(name, |inode| inode.cut_settled(len.min(inode.len)));
    }
}

fn is_temporary(name: &str) -> bool {
    name.rsplit('/')
        .next()
        .is_some_and(|last| last.starts_with('.'))
}

/// EIO, as the kernel returns it.
fn media_error() -> io::Error {
    io::Error::from_raw_os_error(5)
}

fn not_found(name: &str) -> io::Error {
    io::Error::new(
        ErrorKind::NotFound,
        format!("no file {name:?} on this disk"),
    )
}

/// The disk as one incarnation uses it.
#[derive(Clone)]
struct Handle {
    disk: SimDisk,
    epoch: u64,
    owner: Option<Env>,
}

impl Handle {
    fn with<T>(&self, f: impl FnOnce(&mut State) -> io::Result<T>) -> io::Result<T> {
        let state = &mut *self.disk.state.lock();
        if state.epoch != self.epoch || self.owner.as_ref().is_some_and(Env::is_crashed) {
            return Err(stale_handle());
        }
        f(state)
    }

    /// Waits for the time of a sync. Returns an error if the sync must fail.
    async fn take_sync_time(&self) -> io::Result<Option<io::Error>> {
        let (us, fails) = self.with(|state| {
            state.syncs += 1;
            let us = state.rng.random_range(state.sync_us.0..=state.sync_us.1);
            let mut meets = |one_in| one_in > 0 && state.rng.random_range(0..one_in) == 0;
            let fails = meets(state.sync_fails_one_in);
            let lacks = meets(state.lacks_space_one_in);
            let fails = std::mem::take(&mut state.sync_fails_next) || fails;
            let full = lacks.then(|| ErrorKind::StorageFull.into());
            Ok((us, fails.then(media_error).or(full)))
        })?;
        tokio::time::sleep(Duration::from_micros(us)).await;
        Ok(fails)
    }

    /// Sometimes lets other tasks run, as the real disk does when it passes a job to the writer's thread.
    async fn hop(&self) -> io::Result<()> {
        if self.with(|state| Ok(state.rng.random_range(0..2) == 0))? {
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    fn open_unchecked(&self, name: &str, mode: OpenMode) -> io::Result<SimFile> {
        let id = self.with(|state| match (state.platter.find(name), mode) {
            (Some(_), OpenMode::CreateNew) => Err(ErrorKind::AlreadyExists.into()),
            (Some(id), _) => Ok(id),
            (None, OpenMode::Existing) => Err(not_found(name)),
            (None, _) => Ok(state.platter.create(name)),
        })?;
        Ok(SimFile {
            handle: self.clone(),
            id,
            failed: FailedSync::default(),
        })
    }

    fn rename_unchecked(&self, from: &str, to: &str) -> io::Result<()> {
        self.with(|state| {
            if state.platter.find(from).is_none() {
                return Err(not_found(from));
            }
            if from != to {
                state.platter.rename(from, to);
            }
            Ok(())
        })
    }
}

#[async_trait]
impl Disk for Handle {
    async fn open(&self, name: &str, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        check_name(name)?;
        self.hop().await?;
        Ok(Arc::new(self.open_unchecked(name, mode)?))
    }

    async fn list(&self) -> io::Result<Vec<FileInfo>> {
        self.with(|_| Ok(()))?;
        Ok(self.disk.files())
    }

    async fn remove(&self, name: &str) -> io::Result<()> {
        check_name(name)?;
        self.with(|state| match state.platter.find(name) {
            None => Err(not_found(name)),
            Some(_) => {
                state.platter.unlink(name);
                Ok(())
            }
        })
    }

    async fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        check_name(from)?;
        check_name(to)?;
        self.rename_unchecked(from, to)
    }

    async fn sync_dir(&self) -> io::Result<()> {
        let pending = self.with(|state| Ok(state.platter.pending_names()))?;
        if let Some(error) = self.take_sync_time().await? {
            return Err(error);
        }
        self.with(|state| {
            state.platter.names_synced(pending);
            Ok(())
        })
    }

    async fn space(&self) -> io::Result<Space> {
        self.with(|state| {
            let (total, used) = (state.capacity, state.platter.used());
            Ok(Space {
                total,
                available: total.saturating_sub(used),
                disk: 0,
            })
        })
    }

    async fn read_small(&self, name: &str) -> io::Result<Option<Bytes>> {
        check_name(name)?;
        let Ok(file) = self.open_unchecked(name, OpenMode::Existing) else {
            return self.with(|_| Ok(None));
        };
        let len = file.len().await?;
        if len > SMALL_BYTES_MAX {
            return Err(ErrorKind::InvalidData.into());
        }
        file.read_at(0, len as usize).await.map(Some)
    }

    async fn replace_small(&self, name: &str, bytes: Bytes) -> io::Result<()> {
        check_name(name)?;
        if bytes.len() as u64 > SMALL_BYTES_MAX {
            return Err(ErrorKind::InvalidInput.into());
        }
        let temporary = match name.rsplit_once('/') {
            Some((dir, last)) => format!("{dir}/.new-{last}"),
            None => format!(".new-{name}"),
        };
        let file = self.open_unchecked(&temporary, OpenMode::OpenOrCreate)?;
        file.set_len(0).await?;
        file.write_and_sync(0, vec![bytes]).await?;
        self.rename_unchecked(&temporary, name)?;
        self.sync_dir().await
    }
}

struct SimFile {
    handle: Handle,
    id: u64,
    failed: FailedSync,
}

impl SimFile {
    fn with<T>(&self, f: impl FnOnce(&mut Inode, u64) -> io::Result<T>) -> io::Result<T> {
        self.handle.with(|state| {
            let number = state.platter.next_write();
            let inode = state.platter.inode(self.id).ok_or_else(stale_handle)?;
            f(inode, number)
        })
    }

    fn write_one(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.handle.with(|state| {
            let free = state.capacity.saturating_sub(state.platter.used());
            let number = state.platter.next_write();
            let inode = state.platter.inode(self.id).ok_or_else(stale_handle)?;
            let needs = match state.copies_on_write {
                true => bytes.len() as u64,
                false => inode.needs(offset, bytes.len() as u64),
            };
            if needs > 0 && needs > free {
                return Err(ErrorKind::StorageFull.into());
            }
            inode.write(number, offset, bytes);
            Ok(())
        })
    }
}

#[async_trait]
impl DiskFile for SimFile {
    /// Callers then take the same way as on most real disks.
    fn has_direct_io(&self) -> bool {
        true
    }

    async fn read_at(&self, offset: u64, len: usize) -> io::Result<Bytes> {
        let read = self.with(|inode, _| Ok(inode.read(offset, len)))?;
        read.map(Bytes::from).ok_or_else(media_error)
    }

    async fn write_at(&self, offset: u64, bufs: Vec<Bytes>) -> io::Result<()> {
        let mut at = offset;
        for buf in bufs.iter().filter(|buf| !buf.is_empty()) {
            self.write_one(at, buf)?;
            at += buf.len() as u64;
        }
        self.handle.hop().await
    }

    async fn sync_data(&self) -> io::Result<()> {
        self.failed.check()?;
        let point = self.handle.with(|state| {
            let number = state.platter.write_number();
            let inode = state.platter.inode(self.id).ok_or_else(stale_handle)?;
            Ok(inode.sync_point(number))
        })?;
        let fails = self.handle.take_sync_time().await?;
        self.handle.with(|state| {
            let State {
                platter,
                rng,
                syncs_pretend,
                ..
            } = state;
            let inode = platter.inode(self.id).ok_or_else(stale_handle)?;
            if let Some(error) = fails {
                self.failed.set(&error);
                inode.sync_failed(point, rng);
                return Err(error);
            }
            if !*syncs_pretend {
                inode.synced(point);
            }
            Ok(())
        })
    }

    async fn write_and_sync(&self, offset: u64, bufs: Vec<Bytes>) -> io::Result<()> {
        self.write_at(offset, bufs).await?;
        self.sync_data().await
    }

    async fn set_len(&self, len: u64) -> io::Result<()> {
        self.with(|inode, number| {
            inode.set_len(number, len);
            Ok(())
        })
    }

    async fn len(&self) -> io::Result<u64> {
        self.with(|inode, _| Ok(inode.len))
    }

    async fn punch_hole(&self, offset: u64, len: u64) -> io::Result<()> {
        self.with(|inode, number| {
            let end = (offset + len).min(inode.len);
            inode.zero(number, offset, end.saturating_sub(offset));
            Ok(())
        })
    }

    async fn allocate_zeroed(&self, len: u64) -> io::Result<()> {
        self.allocate(len).await?;
        self.write_zeros(0..len).await
    }

    async fn allocate(&self, len: u64) -> io::Result<()> {
        self.handle.with(|state| {
            let free = state.capacity.saturating_sub(state.platter.used());
            let inode = state.platter.inode(self.id).ok_or_else(stale_handle)?;
            if inode.needs(0, len) > free {
                return Err(ErrorKind::StorageFull.into());
            }
            inode.allocate_zeroed(len);
            Ok(())
        })
    }

    async fn write_zeros(&self, part: Range<u64>) -> io::Result<()> {
        if let Some(error) = self.handle.take_sync_time().await? {
            return Err(error);
        }
        self.with(|inode, _| {
            if part.start <= inode.zeros_written {
                inode.zeros_written = inode.zeros_written.max(part.end);
            }
            Ok(())
        })
    }

    async fn zeros_written(&self) -> io::Result<u64> {
        self.with(|inode, _| Ok(inode.zeros_written))
    }
}
