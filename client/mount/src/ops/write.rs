//! Takes writes into memory, and makes writers wait when it is full.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use fuser::Errno;

use super::arriving::Arrival;
use super::open::Opened;
use crate::errno::Answered;
use crate::mount::{Mount, OpenFile, State};
use crate::rules::invalidations::Invalidation;
use crate::rules::unsaved::Pending;
use crate::running::Signal;

/// A store begins at this size: two whole extents.
const BATCH_BYTES: u64 = 16 << 20;
/// Writers of a file wait at this size, which lets them fill one batch while another is stored.
const OPEN_BYTES_MAX: u64 = 2 * BATCH_BYTES;
/// The unsaved bytes of all files. Each waiting writer can exceed it by one write.
const UNSAVED_BYTES_MAX: u64 = 256 << 20;
/// While the process is leaving, writers look this often whether it has given that up.
const LOOK_EVERY: Duration = Duration::from_millis(50);

pub(crate) struct Write {
    /// The first id of its request.
    pub(crate) request: u64,
    pub(crate) opened: Opened,
    pub(crate) offset: u64,
    pub(crate) bytes: Bytes,
    /// The flags of the descriptor; 0 for the pages of a mapping.
    pub(crate) flags: i32,
    pub(crate) is_of_mapping: bool,
    /// The writer may not keep set-uid and set-gid, and the cluster does not know that.
    pub(crate) clears_set_ids: bool,
}

impl Write {
    fn appends(&self) -> bool {
        self.flags & libc::O_APPEND != 0
    }

    fn is_durable(&self) -> bool {
        self.flags & libc::O_DSYNC != 0
    }

    /// A store that has failed is repeated first, so that the writer gets its error. A record names only one user.
    fn needs_store(&self, file: &OpenFile) -> bool {
        let is_of_other = !file.openers.is_writer(self.opened.handle) && file.unsaved.weight() > 0;
        file.has_failed || is_of_other || !(self.appends() || file.unsaved.takes_ranges())
    }

    /// Only such a write may wait for an invalidation, because the kernel holds no page for it (MOUNT-M3).
    fn bypasses_pages(&self) -> bool {
        self.opened.is_direct() && !self.is_of_mapping
    }

    /// A page at the old end has zeros where these bytes are added.
    fn outdates_page(&self, file: &OpenFile) -> bool {
        self.bypasses_pages() && file.was_read
    }
}

/// The next step for a write that has had to wait.
enum Next {
    /// See [`is_held_back`].
    Wait,
    Store,
    Reserve(u64),
    FindRoom,
    /// It is taken, and waits for this invalidation.
    Reach(u64),
}

/// Returns the bytes that a write adds to a file below a quota, or 0 for other files.
fn growth(state: &State, write: &Write) -> u64 {
    let ino = write.opened.ino;
    let counts = |file: &&OpenFile| file.quota != 0 && file.last_write != write.request;
    let file = state.files.get(&ino).filter(counts);
    let size = file.and_then(|file| Some(file.unsaved.size(state.table.node(ino)?.entry.size)));
    match (size, write.bytes.len() as u64) {
        (None, _) | (_, 0) => 0,
        (Some(_), length) if write.appends() => length,
        (Some(size), length) => write.offset.saturating_add(length).saturating_sub(size),
    }
}

/// The pages of a mapping cannot be refused, and neither can a write that an earlier process has stored.
fn fits_on_disks(state: &State, write: &Write, now_us: u64) -> bool {
    let is_taken = |file: &OpenFile| file.last_write == write.request;
    state.room.fits(write.bytes.len() as u64, now_us)
        || write.is_of_mapping
        || state.files.get(&write.opened.ino).is_some_and(is_taken)
}

/// The pages of a mapping do not wait for another call, because that call may wait for them.
fn is_held_back(state: &State, write: &Write) -> bool {
    state.is_leaving || !write.is_of_mapping && state.rewritten.contains(&write.opened.ino)
}

fn is_full(file: &OpenFile) -> bool {
    file.unsaved.open_weight() >= OPEN_BYTES_MAX && !file.has_failed
}

/// The kernel caches what is written, so a watch has to cover it (MOUNT-M1).
fn needs_watch(state: &State, ino: u64) -> bool {
    let node = state.table.node(ino);
    state.table.has_stream() && node.is_some_and(|node| !node.is_watched())
}

/// Returns the mode after a write that changes it. The kernel clears these bits itself only for writes through its pages.
fn mode_after(state: &State, write: &Write) -> Option<u32> {
    if !(write.clears_set_ids && write.bypasses_pages()) {
        return None;
    }
    let ino = write.opened.ino;
    let pending = state.files.get(&ino)?.unsaved.pending();
    let mode = pending.mode.unwrap_or(state.table.node(ino)?.entry.mode);
    let cleared = match mode & libc::S_IXGRP {
        0 => libc::S_ISUID,
        _ => libc::S_ISUID | libc::S_ISGID,
    };
    (mode & cleared != 0).then_some(mode & !cleared)
}

impl Mount {
    /// Takes a write that need not wait for anything. Otherwise returns false, and [`Mount::write`] has to take it.
    pub(crate) fn write_at_once(self: &Arc<Self>, write: &Write) -> bool {
        self.with(|state| {
            let is_ready = self.usable(state, write.opened).is_ok_and(|file| {
                !(write.needs_store(file) || write.outdates_page(file) || is_full(file))
            });
            let has_room = state.unsaved_bytes < UNSAVED_BYTES_MAX
                && !is_held_back(state, write)
                && fits_on_disks(state, write, self.env.elapsed_us())
                && state.has_credit(write.opened.ino, growth(state, write));
            let is_plain = !(write.is_durable() || needs_watch(state, write.opened.ino))
                && mode_after(state, write).is_none();
            is_ready && has_room && is_plain && self.take(state, write).is_ok()
        })
    }

    /// Keeps later writes, truncates and copies behind a change of the bytes. The kernel does that only until a signal
    /// ends the call.
    pub(crate) async fn before_writes<F: Future>(&self, ino: u64, change: F) -> F::Output {
        while !self.with(|state| state.rewritten.insert(ino)) {
            self.env.sleep(LOOK_EVERY).await;
        }
        let outcome = change.await;
        self.with(|state| state.rewritten.remove(&ino));
        outcome
    }

    /// Makes later reads wait for a write through the pages. Call it before the next request is read.
    pub(crate) fn announce_write(&self, write: &Write) -> Option<Arrival> {
        let is_cached = !(write.opened.is_direct() || write.is_of_mapping);
        let waits = self.waits(write.opened.ino).filter(|_| is_cached)?;
        let end = write.offset.saturating_add(write.bytes.len() as u64);
        Some(waits.arriving.add(write.request, write.offset..end))
    }

    pub(crate) async fn write(
        self: &Arc<Self>,
        write: Write,
        arrival: Option<Arrival>,
        signal: Signal,
    ) -> Answered<u32> {
        let ino = write.opened.ino;
        self.wait_for_room(ino).await?;
        if self.with(|state| needs_watch(state, ino)) {
            self.fetch(ino).await?;
        }
        let ticket = loop {
            // The kernel has let later writes pass, which these bytes must not replace.
            if signal.is_abandoned() {
                return Err(Errno::EINTR);
            }
            match self.with(|state| self.next_step(state, &write))? {
                Next::Wait => self.env.sleep(LOOK_EVERY).await,
                Next::Store => self.store(ino).await?,
                Next::Reserve(bytes) => Box::pin(self.reserve(ino, bytes)).await?,
                Next::FindRoom => Box::pin(self.find_room(write.bytes.len() as u64)).await?,
                Next::Reach(ticket) => break ticket,
            }
        };
        drop(arrival);
        self.forbid_interrupt(write.request);
        self.inodes.reach(ticket).await;
        if write.is_durable() {
            self.sync(write.opened).await?;
        }
        Ok(write.bytes.len() as u32)
    }

    fn next_step(self: &Arc<Self>, state: &mut State, write: &Write) -> Answered<Next> {
        let needs_store = write.needs_store(self.usable(state, write.opened)?);
        if is_held_back(state, write) {
            return Ok(Next::Wait);
        }
        if needs_store {
            return Ok(Next::Store);
        }
        if !fits_on_disks(state, write, self.env.elapsed_us()) {
            return Ok(Next::FindRoom);
        }
        let bytes = growth(state, write);
        match state.has_credit(write.opened.ino, bytes) {
            true => self.take(state, write).map(Next::Reach),
            false => Ok(Next::Reserve(bytes)),
        }
    }

    async fn wait_for_room(self: &Arc<Self>, ino: u64) -> Answered {
        if self.with(|state| state.unsaved_bytes >= UNSAVED_BYTES_MAX) {
            self.with(|state| {
                for (ino, file) in state.files.iter_mut().filter(|(_, it)| !it.has_failed) {
                    self.store_later(*ino, file);
                }
            });
            return self.store(ino).await;
        }
        let waits = self.waits(ino).ok_or(Errno::EBADF)?;
        loop {
            let room = waits.room.notified();
            let must_wait = self.with(|state| {
                let file = state.files.get_mut(&ino).filter(|file| is_full(file));
                file.map(|file| self.store_later(ino, file)).is_some()
            });
            if !must_wait {
                return Ok(());
            }
            room.await;
        }
    }

    /// Returns the ticket of an invalidation for which the writer has to wait, or 0.
    fn take(self: &Arc<Self>, state: &mut State, write: &Write) -> Answered<u64> {
        let (ino, bytes) = (write.opened.ino, write.bytes.clone());
        let (length, stored) = (bytes.len() as u64, state.node(ino)?.entry.size);
        let (mode, added) = (mode_after(state, write), growth(state, write));
        let file = state.file(ino)?;
        let offset = match write.appends() {
            true => file.unsaved.size(stored),
            false => write.offset,
        };
        // An earlier process may have stored this write, and was then killed before its answer.
        if length == 0 || file.last_write == write.request {
            return Ok(0);
        }
        if offset.saturating_add(length) > self.options.file_bytes_max {
            return Err(Errno::EFBIG);
        }
        if file.unsaved.open_weight() == 0 {
            file.since_us = self.env.elapsed_us();
        }
        file.openers.writer = file.openers.of(write.opened.handle);
        if !write.is_of_mapping {
            file.last_write = write.request;
        }
        let outdates_page = write.outdates_page(file);
        file.was_read = !write.bypasses_pages();
        if file.unsaved.open_weight() + length >= BATCH_BYTES {
            self.store_later(ino, file);
        }
        state.edit(ino, |unsaved| match write.appends() {
            true => unsaved.append(offset, bytes, self.now_ns()),
            false => unsaved.write(offset, bytes, self.now_ns()),
        });
        state.room.take(length);
        if added > 0 {
            state.use_credit(ino, added, self.env.elapsed_us());
        }
        if mode.is_some() {
            let pending = Pending {
                mode,
                ..Pending::default()
            };
            state.edit(ino, |unsaved| unsaved.set(pending));
        }
        let written = &self.metrics.written_bytes;
        written.fetch_add(length, Ordering::Relaxed);
        if offset != write.offset {
            // The kernel had an outdated size.
            state.table.invalidate(ino);
        }
        if !outdates_page && mode.is_none() {
            return Ok(0);
        }
        let from = offset.min(write.offset);
        Ok(state.table.inodes.push(Invalidation::Bytes { ino, from }))
    }
}
