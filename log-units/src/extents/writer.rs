//! A single task assigns space to extents, writes the short ones, and syncs all. Extents that are finished during a sync
//! are covered by the next one (LOG-U2). A failed write or sync ends the role (LOG-U3). The exception is a full disk
//! (LOG-U8): then the file gets no more writes, its unsynced extents are refused, and the next ones go to a new file.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dfs_env::{Disk, DiskFile, Env, OpenMode, is_full};
use dfs_keys::KeyRing;
use dfs_rpc::metrics::Spread;
use dfs_wire::{Code, Refusal};
use futures::future::OptionFuture;
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::Instant;

use crate::config::UnitConfig;
use crate::extents::free_space::FreeSpace;
use crate::extents::index::{Entry, Id, Index};
use crate::extents::layout::{
    ALIGN_BYTES, ENCRYPTED_VERSION, KIND_EXTENT, MARK_AT, Placed, Tail, encode_begin,
    encode_file_header, encode_mark, encode_tail, span_bytes,
};
use crate::extents::open::{Found, file_name, write_void};
use crate::failure::Failure;

/// The number of waiting orders. Each store has at most one, and there are fewer stores than this.
pub(crate) const ORDERS_MAX: usize = 128;

/// The mark is written after this time without a sync. If it were written immediately, each single store would cost a
/// second write.
const MARK_IDLE: Duration = Duration::from_millis(20);

/// Space for one extent.
pub(crate) struct ReservedSpace {
    pub(crate) file: Arc<dyn DiskFile>,
    pub(crate) file_no: u32,
    pub(crate) file_nonce: u64,
    pub(crate) offset: u64,
    pub(crate) synced_through: u64,
    given_up: Option<GivenUp>,
}

/// Spaces that no store will fill.
#[derive(Clone, Default)]
struct GivenUp {
    rooms: Arc<Mutex<Vec<(u32, u64)>>>,
    some: Arc<Notify>,
}

impl ReservedSpace {
    /// Notes that all writes to this space were requested.
    pub(crate) fn fill(mut self) {
        self.given_up = None;
    }
}

impl Drop for ReservedSpace {
    fn drop(&mut self) {
        if let Some(given_up) = self.given_up.take() {
            given_up.rooms.lock().push((self.file_no, self.offset));
            given_up.some.notify_one();
        }
    }
}

/// The answer to a store: whether the extent is durable.
type Reply = oneshot::Sender<Result<(), Refusal>>;

/// An extent that is completely in memory.
pub(crate) struct Short {
    pub(crate) id: Id,
    /// Without its place.
    pub(crate) placed: Placed,
    pub(crate) data: Vec<Bytes>,
    pub(crate) tail: Tail,
    /// The checksum of the data in clear.
    pub(crate) crc32c: u32,
    pub(crate) privileged: bool,
}

pub(crate) enum Order {
    /// Writes and syncs a short extent, adds it to the index, and answers.
    Store {
        short: Short,
        reply: Reply,
    },
    Reserve {
        /// The length from the start of the extent to that of the next one.
        span_bytes: u64,
        /// The lowest version that the file must have.
        version: u16,
        privileged: bool,
        reply: oneshot::Sender<Result<ReservedSpace, Refusal>>,
    },
    /// Syncs a stored extent, adds it to the index, and answers.
    Finish {
        id: Id,
        entry: Entry,
        reply: Reply,
    },
    /// Removes a file if it holds no extent.
    Remove {
        file_no: u32,
        reply: oneshot::Sender<()>,
    },
    Stop {
        reply: oneshot::Sender<()>,
    },
}

struct OpenFile {
    found: Found,
    /// Spaces that are not synced yet: offset and length.
    rooms: BTreeMap<u64, u64>,
    /// An extent in the file was acknowledged, or may have been.
    is_used: bool,
}

impl OpenFile {
    fn new(found: Found) -> OpenFile {
        OpenFile {
            is_used: found.next_offset > ALIGN_BYTES,
            found,
            rooms: BTreeMap::new(),
        }
    }

    fn synced_through(&self) -> u64 {
        self.rooms
            .first_key_value()
            .map_or(self.found.next_offset, |(offset, _)| *offset)
    }
}

struct Finished {
    file_no: u32,
    offset: u64,
    /// `None` for a void.
    extent: Option<(Id, Entry, Reply)>,
    /// The bytes of a short extent, which are not written yet.
    unwritten: Vec<Bytes>,
}

/// The bytes of short extents that lie side by side.
struct Run {
    begin: u64,
    /// The end of the last extent, without the rest of its page.
    end: u64,
    bufs: Vec<Bytes>,
}

/// Fills the rest of a page between two extents.
static ZEROS: [u8; ALIGN_BYTES as usize] = [0; ALIGN_BYTES as usize];

impl Run {
    /// Takes the bytes that are not written yet, so that one call writes as many extents of a file as possible.
    fn all(finished: &mut [Finished]) -> BTreeMap<u32, Vec<Run>> {
        let mut files = BTreeMap::<u32, Vec<Run>>::new();
        for done in finished {
            let runs = files.entry(done.file_no).or_default();
            let bufs = std::mem::take(&mut done.unwritten);
            if bufs.is_empty() {
                continue;
            }
            let bytes: u64 = bufs.iter().map(|buf| buf.len() as u64).sum();
            let end = done.offset + bytes;
            match runs.last_mut() {
                Some(last) if last.end.next_multiple_of(ALIGN_BYTES) == done.offset => {
                    let rest = (done.offset - last.end) as usize;
                    last.bufs.push(Bytes::from_static(&ZEROS[..rest]));
                    last.bufs.extend(bufs);
                    last.end = end;
                }
                _ => runs.push(Run {
                    begin: done.offset,
                    end,
                    bufs,
                }),
            }
        }
        files
    }
}

async fn write_and_sync(file: &dyn DiskFile, mut runs: Vec<Run>) -> io::Result<()> {
    let Some(last) = runs.pop() else {
        return file.sync_data().await;
    };
    for run in runs {
        file.write_at(run.begin, run.bufs).await?;
    }
    file.write_and_sync(last.begin, last.bufs).await
}

/// The result of a round of syncs.
struct Synced {
    finished: Vec<Finished>,
    /// Files that could not be synced because the disk is full.
    full: BTreeSet<u32>,
}

pub(crate) struct ExtentWriter {
    env: Env,
    disk: Arc<dyn Disk>,
    keys: Option<KeyRing>,
    free_space: FreeSpace,
    file_bytes_max: u64,
    index: Index,
    failure: Failure,
    /// The newest file, and older ones with spaces that are not synced.
    files: BTreeMap<u32, OpenFile>,
    all_files: Arc<Mutex<BTreeMap<u32, Found>>>,
    next_file_no: u32,
    given_up: GivenUp,
    finished: Vec<Finished>,
    /// The time of the last sync, if no mark covers it yet.
    unmarked_since: Option<Instant>,
    pub(crate) syncs: Arc<Spread>,
    /// An intentional defect, which the checks in the tests must find.
    #[cfg(test)]
    replies_before_sync: bool,
}

type Syncing = Pin<Box<dyn Future<Output = io::Result<Synced>> + Send>>;

impl ExtentWriter {
    pub(crate) fn new(
        env: Env,
        config: &UnitConfig,
        found: Vec<Found>,
        next_file_no: u32,
        index: Index,
        failure: Failure,
    ) -> ExtentWriter {
        let newest = found
            .last()
            .filter(|last| last.file_no + 1 == next_file_no && !last.is_given_up)
            .cloned();
        let all = found
            .into_iter()
            .map(|found| (found.file_no, found))
            .collect();
        let open = newest.map(|found| (found.file_no, OpenFile::new(found)));
        ExtentWriter {
            free_space: FreeSpace::new(env.clone(), config.extents.clone()),
            env,
            disk: config.extents.clone(),
            keys: config.extent_keys.clone(),
            file_bytes_max: config.extent_file_bytes,
            index,
            failure,
            files: open.into_iter().collect(),
            all_files: Arc::new(Mutex::new(all)),
            next_file_no,
            given_up: GivenUp::default(),
            finished: Vec::new(),
            unmarked_since: None,
            syncs: Arc::new(Spread::durations()),
            #[cfg(test)]
            replies_before_sync: config.reports_before_sync,
        }
    }

    /// All files, for readers.
    pub(crate) fn all_files(&self) -> Arc<Mutex<BTreeMap<u32, Found>>> {
        self.all_files.clone()
    }

    /// Runs until it is stopped, all users are gone, or it fails.
    pub(crate) async fn run(mut self, mut orders: mpsc::Receiver<Order>) {
        if let Err(e) = self.serve(&mut orders).await {
            self.failure.set(format!("write extents: {e}"));
        }
    }

    async fn serve(&mut self, orders: &mut mpsc::Receiver<Order>) -> io::Result<()> {
        let mut syncing: Option<Syncing> = None;
        let given_up = self.given_up.some.clone();
        let mut stopped: Option<oneshot::Sender<()>> = None;
        loop {
            if syncing.is_none() {
                if !self.finished.is_empty() {
                    // Clients that were answered together store their next extents together.
                    tokio::task::yield_now().await;
                }
                while stopped.is_none()
                    && let Ok(order) = orders.try_recv()
                {
                    stopped = self.carry_out(order).await?;
                }
                syncing = self.begin_sync();
                if syncing.is_none()
                    && let Some(reply) = stopped.take()
                {
                    self.write_marks(true).await?;
                    let _ = reply.send(());
                    return Ok(());
                }
            }
            tokio::select! {
                biased;
                Some(synced) = OptionFuture::from(syncing.as_mut()) => {
                    syncing = None;
                    self.after_sync(synced?).await;
                }
                () = given_up.notified() => self.void_given_up().await?,
                () = self.env.sleep(self.mark_wait()), if self.unmarked_since.is_some() => {
                    self.unmarked_since = None;
                    self.write_marks(false).await?;
                }
                order = orders.recv(), if stopped.is_none() => match order {
                    Some(order) => stopped = self.carry_out(order).await?,
                    None => return Ok(()),
                },
            }
        }
    }

    /// Returns the caller that waits for the end, if the order is to stop.
    async fn carry_out(&mut self, order: Order) -> io::Result<Option<oneshot::Sender<()>>> {
        match order {
            Order::Store { short, reply } => self.store(short, reply).await?,
            Order::Reserve {
                span_bytes,
                version,
                privileged,
                reply,
            } => {
                let room = self.reserve(span_bytes, version, privileged).await?;
                let _ = reply.send(room);
            }
            Order::Finish { id, entry, reply } => {
                self.finish(id, entry, Vec::new(), reply).await;
            }
            Order::Remove { file_no, reply } => {
                self.remove_unused(file_no).await;
                let _ = reply.send(()); // the caller may have gone
            }
            Order::Stop { reply } => return Ok(Some(reply)),
        }
        Ok(None)
    }

    /// Assigns space to a short extent. The next sync writes it.
    async fn store(&mut self, short: Short, reply: Reply) -> io::Result<()> {
        let Short {
            id, placed, tail, ..
        } = short;
        let span = span_bytes(placed.length, placed.label_bytes);
        let room = self.reserve(span, placed.version(), short.privileged);
        let room = match room.await? {
            Ok(room) => room,
            Err(refusal) => {
                let _ = reply.send(Err(refusal)); // the client may have gone
                return Ok(());
            }
        };
        let placed = Placed {
            file_nonce: room.file_nonce,
            offset: room.offset,
            ..placed
        };
        let mut bufs = vec![encode_begin(&placed, KIND_EXTENT, room.synced_through)];
        bufs.extend(short.data);
        bufs.push(encode_tail(&placed, &tail));
        let entry = Entry::new(room.file_no, &placed, short.crc32c);
        room.fill();
        self.finish(id, entry, bufs, reply).await;
        Ok(())
    }

    async fn finish(&mut self, id: Id, entry: Entry, unwritten: Vec<Bytes>, reply: Reply) {
        #[cfg(test)]
        let reply = self.lie(id, entry, reply);
        let finished = Finished {
            file_no: entry.file_no,
            offset: entry.offset(),
            extent: Some((id, entry, reply)),
            unwritten,
        };
        match self.files.get(&entry.file_no) {
            Some(open) if !open.found.is_given_up => self.finished.push(finished),
            _ => self.refuse(finished).await,
        }
    }

    #[cfg(test)]
    fn lie(&self, id: Id, entry: Entry, reply: Reply) -> Reply {
        if !self.replies_before_sync {
            return reply;
        }
        self.index.insert(id, entry);
        let _ = reply.send(Ok(())); // the store may have been cancelled
        oneshot::channel().0
    }

    /// Writes the short extents, and syncs every file with a finished one. Returns `None` if only voids wait.
    fn begin_sync(&mut self) -> Option<Syncing> {
        if !self
            .finished
            .iter()
            .any(|finished| finished.extent.is_some())
        {
            return None;
        }
        let mut finished = std::mem::take(&mut self.finished);
        let file = |(file_no, runs)| {
            let file = self.files.get(&file_no)?.found.file.clone();
            Some((file_no, file, runs))
        };
        let files: Vec<_> = Run::all(&mut finished)
            .into_iter()
            .filter_map(file)
            .collect();
        let (env, syncs) = (self.env.clone(), self.syncs.clone());
        Some(Box::pin(async move {
            let mut full = BTreeSet::new();
            for (file_no, file, runs) in files {
                let began = env.now();
                match write_and_sync(&*file, runs).await {
                    Err(e) if is_full(&e) => drop(full.insert(file_no)),
                    synced => synced?,
                }
                syncs.took(env.now().saturating_duration_since(began));
            }
            Ok(Synced { finished, full })
        }))
    }

    async fn after_sync(&mut self, Synced { finished, full }: Synced) {
        for file_no in &full {
            self.give_up(*file_no).await;
        }
        for done in finished {
            if full.contains(&done.file_no) {
                self.refuse(done).await;
                continue;
            }
            let mut open = self.files.get_mut(&done.file_no);
            if let Some(open) = &mut open {
                open.rooms.remove(&done.offset);
            }
            if let Some((id, entry, reply)) = done.extent {
                if let Some(open) = open {
                    open.is_used = true;
                }
                self.index.insert(id, entry);
                let _ = reply.send(Ok(())); // the client may have gone, but the extent stays
            }
        }
        self.unmarked_since = Some(self.env.now());
    }

    /// Stops writing to a file that could not be synced because the disk is full. The page cache may have data that
    /// never reaches the disk, and later syncs would not report it. Extents that were synced before stay readable.
    async fn give_up(&mut self, file_no: u32) {
        let Some(open) = self.files.get_mut(&file_no) else {
            return;
        };
        tracing::warn!(
            file_no,
            "an extent file cannot be synced, because the disk or its quota is full; free some space"
        );
        open.found.is_given_up = true;
        let mark = encode_mark(open.found.file_nonce, open.synced_through());
        // Without the mark, damage to the last extents would not be noticed. Nothing else depends on it.
        let _ = open.found.file.write_at(MARK_AT, vec![mark]).await;
        let late = |done: &mut Finished| done.file_no == file_no;
        let late: Vec<Finished> = self.finished.extract_if(.., late).collect();
        for done in late {
            self.refuse(done).await;
        }
    }

    /// Refuses an extent in such a file because there is no space, and frees the space that it has taken.
    async fn refuse(&mut self, done: Finished) {
        if let Some((_, _, reply)) = done.extent {
            let _ = reply.send(Err(no_space())); // the client may have gone
        }
        let Some(open) = self.files.get_mut(&done.file_no) else {
            return;
        };
        if let Some(span) = open.rooms.remove(&done.offset) {
            // If this fails, the next start finds that no extent was acknowledged there.
            let _ = open.found.file.punch_hole(done.offset, span).await;
        }
        if !open.rooms.is_empty() {
            return;
        }
        let is_used = open.is_used;
        self.files.remove(&done.file_no);
        if !is_used {
            self.all_files.lock().remove(&done.file_no);
            let _ = self.disk.remove(&file_name(done.file_no)).await; // the same holds here
        }
    }

    /// Removes a file without extents. If a store is still writing to it, the file stays and is removed later.
    async fn remove_unused(&mut self, file_no: u32) {
        let open = self.files.get(&file_no);
        if open.is_some_and(|open| !open.rooms.is_empty()) || !self.index.is_unused(file_no) {
            return;
        }
        self.files.remove(&file_no);
        self.all_files.lock().remove(&file_no);
        if let Err(e) = self.disk.remove(&file_name(file_no)).await {
            tracing::warn!(file_no, %e, "an extent file cannot be removed; the unit tries again at its next start");
        }
    }

    fn mark_wait(&self) -> Duration {
        let since = self.unmarked_since.map(|since| since + MARK_IDLE);
        since.map_or(MARK_IDLE, |due| {
            due.saturating_duration_since(self.env.now())
        })
    }

    /// Writes the mark while no store is running. Without it, damage to the last extents would look as if they had
    /// never been acknowledged.
    async fn write_marks(&mut self, sync: bool) -> io::Result<()> {
        let idle: Vec<u32> = self
            .files
            .iter()
            .filter(|(_, open)| open.rooms.is_empty() && !open.found.is_given_up)
            .map(|(file_no, _)| *file_no)
            .collect();
        for file_no in idle {
            let Some(open) = self.files.get(&file_no) else {
                continue;
            };
            match write_mark(&open.found, sync).await {
                Err(e) if is_full(&e) => continue, // the old mark stays, and the next sync writes another one
                written => written?,
            }
            if file_no + 1 != self.next_file_no {
                self.files.remove(&file_no);
            }
        }
        Ok(())
    }

    async fn void_given_up(&mut self) -> io::Result<()> {
        let rooms = std::mem::take(&mut *self.given_up.rooms.lock());
        for (file_no, offset) in rooms {
            let Some(open) = self.files.get(&file_no) else {
                continue;
            };
            let Some(span) = open.rooms.get(&offset) else {
                continue;
            };
            if open.found.is_given_up {
                let extent = None;
                self.refuse(Finished {
                    file_no,
                    offset,
                    extent,
                    unwritten: Vec::new(),
                })
                .await;
                continue;
            }
            let (nonce, mark) = (open.found.file_nonce, open.synced_through());
            match write_void(&*open.found.file, nonce, offset, *span, mark).await {
                Ok(()) => self.finished.push(Finished {
                    file_no,
                    offset,
                    extent: None,
                    unwritten: Vec::new(),
                }),
                // The space stays reserved, so no mark ever passes it, and the next start turns it into a void.
                Err(e) if is_full(&e) => {}
                Err(e) => return Err(e),
            }
        }
        Ok(())
    }

    /// LOG-U8: reserves space. Refuses if this would use the headroom, or for snapshots the last half of it.
    async fn reserve(
        &mut self,
        span: u64,
        version: u16,
        privileged: bool,
    ) -> io::Result<Result<ReservedSpace, Refusal>> {
        let promised: u64 = self
            .files
            .values()
            .flat_map(|open| open.rooms.values())
            .sum();
        if !self.free_space.take(span, promised, privileged).await? {
            return Ok(Err(no_space()));
        }
        let version = self.keys.as_ref().map_or(version, |_| ENCRYPTED_VERSION);
        let newest = self.files.get(&(self.next_file_no.wrapping_sub(1)));
        let newest_version = newest.map_or(version, |open| open.found.version);
        let fits = newest.is_some_and(|open| {
            let offset = open.found.next_offset;
            let has_room = offset == ALIGN_BYTES || offset + span <= self.file_bytes_max;
            has_room && !open.found.is_given_up && version <= open.found.version
        });
        if !fits {
            match self.new_file(version.max(newest_version)).await {
                Err(e) if is_full(&e) => {
                    // The next attempt begins with another file, because the sync of this one may not have reached
                    // the disk.
                    let _ = self.disk.remove(&file_name(self.next_file_no)).await;
                    return Ok(Err(no_space()));
                }
                made => made?,
            }
        }
        let file_no = self.next_file_no - 1;
        let Some(open) = self.files.get_mut(&file_no) else {
            return Ok(Err(no_space()));
        };
        let (offset, synced_through) = (open.found.next_offset, open.synced_through());
        open.found.next_offset += span;
        open.rooms.insert(offset, span);
        Ok(Ok(ReservedSpace {
            file: open.found.file.clone(),
            file_no,
            file_nonce: open.found.file_nonce,
            offset,
            synced_through,
            given_up: Some(self.given_up.clone()),
        }))
    }

    /// Creates a file. Its name and header are durable before any extent in it is acknowledged.
    async fn new_file(&mut self, version: u16) -> io::Result<()> {
        let (file_no, file_nonce) = (self.next_file_no, self.env.random_u64());
        let file = self
            .disk
            .open(&file_name(file_no), OpenMode::OpenOrCreate)
            .await?;
        file.write_and_sync(0, vec![encode_file_header(file_nonce, file_no, version)])
            .await?;
        self.disk.sync_dir().await?;
        let found = Found {
            file_no,
            file_nonce,
            version,
            keys: self.keys.clone(),
            file,
            next_offset: ALIGN_BYTES,
            is_given_up: false,
        };
        self.all_files.lock().insert(file_no, found.clone());
        self.files.insert(file_no, OpenFile::new(found));
        self.next_file_no += 1;
        Ok(())
    }
}

async fn write_mark(found: &Found, sync: bool) -> io::Result<()> {
    let mark = encode_mark(found.file_nonce, found.next_offset);
    found.file.write_at(MARK_AT, vec![mark]).await?;
    if sync {
        found.file.sync_data().await?;
    }
    Ok(())
}

pub(crate) fn no_space() -> Refusal {
    Refusal::new(Code::NoSpace, "a log unit has no space", "the disk is full")
}
