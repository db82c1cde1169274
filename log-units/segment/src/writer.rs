//! The only writer of a stream. It stages entries, commits them with one sync, writes the mark, and releases old
//! segments.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use dfs_env::{Disk, Env, Task, is_full};
use dfs_keys::{DataKey, KeyRing};
use parking_lot::RwLock;
use zerocopy::{FromZeros, IntoBytes};

use crate::cipher::encrypt;
use crate::file::{Live, Spare, front_pages, name_of, write_mark};
use crate::layout::{
    FLAG_FOOTER, IndexRow, KIND_ENCRYPTED, KIND_INDEX, SEGMENT_HEADER_AT, SegmentHeader,
};
use crate::reader::Stream;
use crate::spare::{Demand, Making};
use crate::stage::{Batch, Stage};
use crate::{AppendError, CommitError, Entry, KIND_MAX, Options, Position, Room};

/// Appends to a stream. One task owns it (LOG-U2). It calls `append` for each waiting entry, then `commit`, answers
/// its callers, and calls `idle` when nothing waits.
///
/// If the future of a commit is dropped, the writer can no longer be used, because nobody knows what the commit has
/// done.
pub struct Writer {
    env: Env,
    disk: Arc<dyn Disk>,
    dir: String,
    options: Options,
    stream: Arc<RwLock<Stream>>,
    active: Arc<Live>,
    /// The front pages of the active segment, until they are written together with its first batch.
    front: Option<Vec<Bytes>>,
    /// The disk had no space for the last write, so nothing more is written to the active segment (SEGMENT-S5).
    is_spoiled: bool,
    /// The active segment is not the one that the open has made.
    has_rolled_over: bool,
    /// The entries of the active segment, for its footer.
    rows: Vec<IndexRow>,
    stage: Stage,
    /// Encrypts the entries that are staged while this segment is active.
    key: Option<DataKey>,
    /// Everything below this position is synced.
    synced: u64,
    /// The highest mark that has been written.
    marked: u64,
    spare: SpareState,
    demand: Arc<Demand>,
    next_id: u64,
    /// Set while a commit or trim is running, to detect that it was cancelled.
    busy: bool,
    poison: Option<Arc<io::Error>>,
}

enum SpareState {
    None,
    Ready(Spare),
    UnderWay(Task<io::Result<Spare>>),
}

/// The state that an open passes to the writer.
pub(crate) struct Start {
    pub(crate) dir: String,
    pub(crate) end: u64,
    pub(crate) next_id: u64,
    pub(crate) spare: Option<Spare>,
    pub(crate) options: Options,
}

impl Writer {
    pub(crate) fn new(
        env: Env,
        disk: Arc<dyn Disk>,
        stream: Arc<RwLock<Stream>>,
        start: Start,
    ) -> Writer {
        let Start {
            dir,
            end,
            next_id,
            spare,
            options,
        } = start;
        let active = stream
            .read()
            .segments
            .last()
            .expect("an open makes a segment")
            .clone();
        let stage = Stage::new(end, options.batch_bytes_target());
        let (front, rows, busy, poison) = (None, Vec::new(), false, None);
        let (synced, marked) = (end, end);
        let key = options.keys.as_ref().map(KeyRing::new_data_key);
        let mut writer = Writer {
            env,
            disk,
            dir,
            options,
            stream,
            active,
            front,
            is_spoiled: false,
            has_rolled_over: false,
            rows,
            stage,
            key,
            synced,
            marked,
            spare: SpareState::None,
            demand: Arc::default(),
            next_id,
            busy,
            poison,
        };
        writer.spare = match spare {
            Some(spare) if !spare.is_finished() => {
                let making = writer.making();
                let finished = async move { making.finish(spare).await };
                SpareState::UnderWay(writer.env.spawn("segment-spare", finished))
            }
            Some(spare) => SpareState::Ready(spare),
            None => SpareState::None,
        };
        writer.prepare_spare();
        writer
    }

    /// Stages an entry and returns its future position. Nothing is written before `commit`. The caller must limit the
    /// staged bytes ([`Writer::staged_bytes`]).
    pub fn append(&mut self, entry: Entry) -> Result<Position, AppendError> {
        let (len, max) = (entry.bytes.len(), self.options.entry_bytes_max());
        if len > max {
            return Err(AppendError::TooLarge { len, max });
        }
        if entry.kind > KIND_MAX {
            return Err(AppendError::ReservedKind(entry.kind));
        }
        let Some(key) = &self.key else {
            return Ok(Position(self.stage.push(entry.kind, entry.bytes)));
        };
        let position = self.stage.next_position();
        let encrypted = encrypt(key, position, &entry);
        let staged_at = self.stage.push(KIND_ENCRYPTED, encrypted);
        assert_eq!(staged_at, position);
        Ok(Position(position))
    }

    /// Returns the bytes that the next commit writes.
    pub fn staged_bytes(&self) -> u64 {
        self.stage.bytes()
    }

    /// Everything below the returned position is durable.
    pub fn end(&self) -> Position {
        Position(self.synced)
    }

    /// Returns the lowest position that is kept.
    pub fn start(&self) -> Position {
        Position(self.stream.read().kept_from)
    }

    /// Returns how much space is left in the segments and on the disk. If making the next file failed because space
    /// was lacking, it starts again.
    pub async fn room(&mut self) -> Result<Room, CommitError> {
        self.begin()?;
        let settled = self.settle_spare().await;
        self.busy = false;
        settled?;
        let in_segment = match self.is_spoiled {
            true => 0,
            false => self.active.header.limit().saturating_sub(self.stage.end()),
        };
        let in_spare = match &self.spare {
            SpareState::Ready(spare) => spare.len,
            SpareState::None | SpareState::UnderWay(_) => 0,
        };
        let disk = self.disk.space().await;
        Ok(Room {
            in_segment,
            in_spare,
            disk: self.or_poison(disk)?,
        })
    }

    /// Takes the result of the task that makes the spare file, if the task has ended.
    async fn settle_spare(&mut self) -> Result<(), CommitError> {
        if matches!(&self.spare, SpareState::UnderWay(task) if task.is_finished())
            && let SpareState::UnderWay(task) = std::mem::replace(&mut self.spare, SpareState::None)
        {
            match task.await {
                Ok(Ok(spare)) => self.spare = SpareState::Ready(spare),
                Ok(Err(e)) if is_full(&e) => {}
                Ok(Err(e)) => return self.or_poison(Err(e)),
                Err(end) => return self.or_poison(Err(io::Error::other(end))),
            }
        }
        self.prepare_spare();
        Ok(())
    }

    /// Sets [`Options::keep_free_bytes`]. 0 lets privileged entries use the headroom (LOG-U8).
    pub fn set_keep_free_bytes(&mut self, bytes: u64) {
        self.options.keep_free_bytes = bytes;
    }

    /// Writes everything that is staged, with one sync for each segment that it needs. Returns the position below
    /// which everything is durable.
    pub async fn commit(&mut self) -> Result<Position, CommitError> {
        self.begin()?;
        let committed = self.commit_staged().await;
        self.busy = false;
        committed?;
        Ok(self.end())
    }

    async fn commit_staged(&mut self) -> Result<(), CommitError> {
        while !self.stage.is_empty() {
            match self.seal_fitting() {
                Some((bufs, count, end)) => self.write(bufs, count, end).await?,
                None => self.roll_over().await?,
            }
        }
        self.prepare_spare();
        Ok(())
    }

    /// Returns the buffers of the staged batches that fit into the active segment, their number, and their end.
    fn seal_fitting(&mut self) -> Option<(Vec<Bytes>, usize, u64)> {
        if self.is_spoiled {
            return None;
        }
        let (header, mark) = (self.active.header, self.mark_to_write());
        let mut bufs = self.front.clone().unwrap_or_default();
        let (mut count, mut end) = (0, 0);
        for batch in self.stage.fitting(header.limit()) {
            bufs.extend(batch.seal(&header, mark));
            self.rows.extend_from_slice(batch.rows());
            (count, end) = (count + 1, batch.end());
        }
        (count > 0).then_some((bufs, count, end))
    }

    /// Returns the mark for the next batch (SEGMENT-S2).
    fn mark_to_write(&self) -> u64 {
        #[cfg(test)]
        if self.options.sabotage == Some(crate::tests::Sabotage::MarkBeforeSync) {
            return self.stage.end();
        }
        self.synced
    }

    async fn write(&mut self, bufs: Vec<Bytes>, count: usize, end: u64) -> Result<(), CommitError> {
        let begin = match self.front {
            Some(_) => 0,
            None => self.active.header.file_offset(self.stage.begin()),
        };
        let written = self.active.file.write_and_sync(begin, bufs).await;
        self.or_spoil(written).await?;
        self.front = None;
        self.marked = self.synced;
        self.stage.written(count);
        self.synced = end;
        self.stream.write().end = end;
        let header = &self.active.header;
        let base = header.base.get();
        self.demand.count(end - base, header.limit() - base);
        Ok(())
    }

    /// Makes the next segment the active one. It checks for space before it changes anything (SEGMENT-S4).
    async fn roll_over(&mut self) -> Result<(), CommitError> {
        let spare = self.take_spare().await?;
        self.has_rolled_over = true;
        let is_closed = !self.is_spoiled && self.close_segment().await?;
        if !is_closed {
            self.cut_active().await;
        }
        let former = &self.active.header;
        let base = match is_closed {
            true => self.stage.begin(),
            false => self.synced,
        };
        let mut header = SegmentHeader::new_zeroed();
        header.version = former.version;
        header.salt = (self.env.random_u64() as u32).into();
        header.number = (former.number.get() + 1).into();
        header.base = base.into();
        header.previous = match self.is_empty() {
            true => former.previous,
            false => former.number,
        };
        header.kept_from = former.kept_from;
        header.file_bytes = spare.len.into();
        let header = header.sealed();
        let mut front = vec![front_pages(&header)];
        let mut at = base;
        while at < self.stage.begin() {
            // Replaces a mark that was not synced in the former segment. The staged entries keep their positions.
            let mut mark = Batch::new(at);
            front.extend(mark.seal(&header, base));
            at = mark.end();
        }
        let replaces = self.is_empty();
        self.active = Arc::new(Live::new(spare.name, header, spare.file, spare.len));
        {
            let mut stream = self.stream.write();
            if replaces {
                stream.segments.pop();
            }
            stream.segments.push(self.active.clone());
        }
        self.front = Some(front);
        self.key = self.options.keys.as_ref().map(KeyRing::new_data_key);
        self.is_spoiled = false;
        self.rows.clear();
        self.demand.set_due(false);
        Ok(())
    }

    /// Writes the footer, if there is space for it, and syncs the segment (SEGMENT-S3). Returns false if the disk has no
    /// space for this. Everything that was committed is durable all the same.
    async fn close_segment(&mut self) -> Result<bool, CommitError> {
        let begin = self.stage.begin();
        let mut footer = Batch::with_flags(begin, FLAG_FOOTER);
        footer.push(KIND_INDEX, Bytes::copy_from_slice(self.rows.as_bytes()));
        let header = &self.active.header;
        let bufs = if footer.end() <= header.limit() {
            footer.seal(header, self.synced)
        } else {
            Vec::new()
        };
        let offset = header.file_offset(begin);
        match self.active.file.write_and_sync(offset, bufs).await {
            Err(e) if is_full(&e) => Ok(false),
            closed => self.or_poison(closed).map(|()| true),
        }
    }

    /// Returns true if the active segment never became durable. The next one then replaces it.
    fn is_empty(&self) -> bool {
        self.front.is_some()
    }

    /// Frees the part of the active segment above the durable end. Its file is not used again, because after a failed
    /// sync nobody knows what a later sync covers. This only saves space: readers ignore that part anyway.
    async fn cut_active(&mut self) {
        let Live {
            name, header, file, ..
        } = &*self.active;
        if self.is_empty() {
            let _ = file.set_len(0).await; // readers may have the file open
            let _ = self.disk.remove(name).await;
            return;
        }
        let len = header.file_offset(self.stage.begin()); // including the mark
        let _ = file.set_len(len).await;
        let len = len.min(header.file_bytes.get() - 1); // never the full length, so it is not recycled
        let cut = Arc::new(Live::new(name.clone(), *header, file.clone(), len));
        let mut stream = self.stream.write();
        stream.segments.pop();
        stream.segments.push(cut);
    }

    /// Writes the mark, without a sync, so that it also covers the last commit. Call this when nothing waits, and
    /// after the last commit. The mark is written in its own place and after the last batch, because one damaged
    /// sector may destroy both the last batch and the mark after it. On a full disk, no mark is written.
    pub async fn idle(&mut self) -> Result<(), CommitError> {
        self.begin()?;
        let marked = self.write_mark().await;
        self.busy = false;
        marked
    }

    async fn write_mark(&mut self) -> Result<(), CommitError> {
        let covered = self.marked == self.synced || !self.stage.is_empty();
        let has_place = self.front.is_none() && !self.is_spoiled;
        if covered || !has_place {
            return Ok(());
        }
        let Live { header, file, .. } = &*self.active;
        let mut batch = Batch::new(self.stage.end());
        let mut written = write_mark(&**file, header, self.synced).await;
        let fits = batch.end() <= header.limit();
        if written.is_ok() && fits {
            let bufs = batch.seal(header, self.synced);
            written = file
                .write_at(header.file_offset(batch.offset()), bufs)
                .await;
        }
        match written {
            Err(e) if is_full(&e) => return Ok(()), // the next commit overwrites the incomplete mark
            written => self.or_poison(written)?,
        }
        self.marked = self.synced;
        if fits {
            self.stage.skip(batch.bytes());
        }
        Ok(())
    }

    /// Ends the writer in an orderly way: commits what is staged, and writes the mark.
    pub async fn stop(mut self) -> Result<Position, CommitError> {
        let end = self.commit().await?;
        self.idle().await?;
        Ok(end)
    }

    /// Releases whole segments that lie below `before`. Returns the new start, which is at most `before`. The release
    /// is durable on return. One released file is kept for the next segment.
    ///
    /// This needs no space, except on file systems that need some to overwrite data. There it can return `Full`. Then
    /// it has released nothing, and the caller should try again later.
    pub async fn trim(&mut self, before: Position) -> Result<Position, CommitError> {
        self.begin()?;
        let trimmed = self.release_below(before.0).await;
        self.busy = false;
        trimmed?;
        Ok(self.start())
    }

    /// Returns true if `trim` would release anything.
    pub fn has_below(&self, before: Position) -> bool {
        !self.whole_below(before.0).is_empty()
    }

    fn whole_below(&self, before: u64) -> Vec<Arc<Live>> {
        let stream = self.stream.read();
        let kept = stream
            .segments
            .partition_point(|live| live.header.base.get() <= before);
        stream.segments[..kept.saturating_sub(1)].to_vec()
    }

    async fn release_below(&mut self, before: u64) -> Result<(), CommitError> {
        let released = self.whole_below(before);
        if released.is_empty() {
            return Ok(());
        }
        if self.is_spoiled || self.front.is_some() {
            self.settle_active().await?;
        }
        let header = self.record_start(released.len()).await?;
        {
            let mut stream = self.stream.write();
            stream.segments.drain(..released.len());
            stream.kept_from = header.kept_from.get();
            stream.segments.pop();
            stream.segments.push(self.active.clone());
        }
        for live in released {
            self.recycle(&live).await?;
        }
        Ok(())
    }

    /// Makes the active segment durable, which it is not while the disk is full. It also gets a batch, so that it is
    /// never replaced: its header may soon be the only one with the new start.
    async fn settle_active(&mut self) -> Result<(), CommitError> {
        if !self.stage.is_empty() {
            return self.commit_staged().await;
        }
        if self.is_spoiled {
            self.roll_over().await?;
        }
        let mut mark = Batch::new(self.stage.end());
        let mut bufs = self.front.clone().unwrap_or_default();
        bufs.extend(mark.seal(&self.active.header, self.synced));
        self.write(bufs, 0, mark.end()).await?;
        self.stage.skip(mark.bytes());
        Ok(())
    }

    /// Writes the new start into both copies of the active header, with one sync for each (SEGMENT-S7).
    async fn record_start(&mut self, released: usize) -> Result<SegmentHeader, CommitError> {
        let mut header = self.active.header;
        header.kept_from = self.stream.read().segments[released].header.base;
        let header = header.sealed();
        for at in SEGMENT_HEADER_AT {
            let copy = vec![Bytes::copy_from_slice(header.as_bytes())];
            let written = self.active.file.write_and_sync(at, copy).await;
            self.or_spoil(written).await?;
        }
        let (name, file, len) = (
            self.active.name.clone(),
            self.active.file.clone(),
            self.active.len,
        );
        self.active = Arc::new(Live::new(name, header, file, len));
        Ok(header)
    }

    /// Keeps a released file of full length as the spare, if there is none, and removes others.
    async fn recycle(&mut self, live: &Live) -> Result<(), CommitError> {
        let whole = live.len == live.header.file_bytes.get();
        // A file that is used again keeps its old content until that is overwritten.
        let reveals = self.key.is_some() && live.header.may_be_clear();
        if whole && !reveals && matches!(self.spare, SpareState::None) {
            let (name, file, len) = (live.name.clone(), live.file.clone(), live.len);
            self.spare = SpareState::Ready(Spare {
                name,
                file,
                len,
                written: len,
            });
            return Ok(());
        }
        let removed = self.disk.remove(&live.name).await;
        self.or_poison(removed)
    }

    /// An open uses the spare, however little the segment before it holds. So restarts alone must not make the files larger.
    fn next_segment_bytes(&self) -> u64 {
        let (least, most) = (
            self.options.segment_bytes_min,
            self.options.segment_bytes_max,
        );
        let active = self.active.header.file_bytes.get();
        let next = match self.has_rolled_over {
            true => active.saturating_mul(2),
            false => active.max(least.saturating_mul(2)),
        };
        next.clamp(least, most)
    }

    /// Begins to make the file for the next segment, so that no commit has to wait for it.
    fn prepare_spare(&mut self) {
        if !matches!(self.spare, SpareState::None) {
            return;
        }
        let making = self.make_spare();
        self.spare = SpareState::UnderWay(self.env.spawn("segment-spare", making));
    }

    fn make_spare(&mut self) -> impl Future<Output = io::Result<Spare>> + use<> {
        let name = name_of(&self.dir, self.next_id);
        self.next_id += 1;
        let (len, keep_free) = (self.next_segment_bytes(), self.options.keep_free_bytes);
        let least = self.options.segment_bytes_min.min(len);
        self.making().make(name, least..=len, keep_free)
    }

    fn making(&self) -> Making {
        Making {
            env: self.env.clone(),
            disk: self.disk.clone(),
            demand: self.demand.clone(),
        }
    }

    /// Returns the spare file. Makes it now if the running attempt failed because space was lacking.
    async fn take_spare(&mut self) -> Result<Spare, CommitError> {
        self.demand.set_due(true);
        let made = match std::mem::replace(&mut self.spare, SpareState::None) {
            SpareState::Ready(spare) => return Ok(spare),
            SpareState::UnderWay(task) => match task.await {
                Ok(Ok(spare)) => return Ok(spare),
                Ok(Err(e)) if is_full(&e) => self.make_spare().await,
                Ok(Err(e)) => Err(e),
                Err(end) => Err(io::Error::other(end)),
            },
            SpareState::None => self.make_spare().await,
        };
        match made {
            Err(e) if is_full(&e) => Err(CommitError::Full),
            made => self.or_poison(made),
        }
    }

    fn begin(&mut self) -> Result<(), CommitError> {
        if self.busy {
            let given_up = io::Error::other("an earlier commit was given up in its middle");
            self.poison.get_or_insert_with(|| Arc::new(given_up));
        }
        match &self.poison {
            Some(poison) => Err(CommitError::Poisoned(poison.clone())),
            None => {
                self.busy = true;
                Ok(())
            }
        }
    }

    /// Handles a failed write (SEGMENT-S5). If the disk is full, the active segment is no longer used. After any other error,
    /// the writer is not.
    async fn or_spoil(&mut self, written: io::Result<()>) -> Result<(), CommitError> {
        match written {
            Err(e) if is_full(&e) => {
                self.is_spoiled = true;
                self.cut_active().await;
                Err(CommitError::Full)
            }
            written => self.or_poison(written),
        }
    }

    /// After an error, the writer can no longer be used (SEGMENT-S5).
    fn or_poison<T>(&mut self, result: io::Result<T>) -> Result<T, CommitError> {
        result.map_err(|e| {
            let poison = Arc::new(e);
            self.poison = Some(poison.clone());
            CommitError::Poisoned(poison)
        })
    }
}
