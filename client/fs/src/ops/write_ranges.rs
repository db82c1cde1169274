//! Writes ranges anywhere in an existing file, without reading what they replace (FOLD-W7).

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use dfs_extents::{Crc32c, Part, combine, crc32c};
use dfs_wire::limits::{FILE_BYTES_MAX, WRITTEN_RANGES_MAX};
use dfs_wire::v1::{StateCause, WrittenRange, mutate};
use dfs_wire::{Code, Refusal, v1};
use futures::future::join;
use futures::stream::{self, BoxStream, StreamExt, TryStreamExt};

use crate::address::Address;
use crate::entry::{Committed, Entry};
use crate::fs::Fs;
use crate::known::no_file;
use crate::ops::append::TRIES_MAX;
use crate::ops::policy::Storage;
use crate::ops::stat::ExtentsAt;
use crate::ops::write::{Source, inline, inline_bytes_max};
use crate::when::When;

/// Changes of a file, which are made in the order of these fields.
#[derive(Clone, Debug, Default)]
pub struct Writes {
    /// Parts with their offsets, in file order and without overlaps. Bytes may lie beyond the end of the file, which then
    /// gets a hole before them. A hole frees the space of its range, and never makes the file longer.
    pub ranges: Vec<(u64, Part)>,
    /// Bytes for the end that the file has when the record is planned, as with `O_APPEND`.
    pub appended: Bytes,
    /// A shorter file gets a hole up to this size, as with `fallocate(2)`. No space is reserved.
    pub min_size: u64,
    /// The time of the last write, or one that was set since. `None`: the time of the primary, if bytes change.
    pub mtime_ns: Option<i64>,
    pub atime_ns: Option<i64>,
    /// Permission bits.
    pub mode: Option<u32>,
}

impl Writes {
    /// Returns the write of one range.
    pub fn at(offset: u64, part: impl Into<Part>) -> Writes {
        Writes {
            ranges: vec![(offset, part.into())],
            ..Writes::default()
        }
    }
}

/// The result of [`Fs::write_ranges`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Written {
    /// The LSN of the last record.
    pub lsn: u64,
    /// The size of the file after it. Appended bytes end here, unless `min_size` is larger.
    pub size: u64,
}

/// The ranges that are still to be sent, and the bytes that their positions refer to.
struct Unsent {
    ranges: VecDeque<WrittenRange>,
    bytes: Vec<Part>,
    size: u64,
}

impl Unsent {
    /// Joins parts that follow each other into one range.
    fn of(file: &Address, writes: &Writes) -> Result<Unsent, Refusal> {
        let mut unsent = Unsent {
            ranges: VecDeque::new(),
            bytes: Vec::new(),
            size: 0,
        };
        let mut end = 0;
        for (offset, part) in writes.ranges.iter().filter(|(_, part)| part.length() > 0) {
            if *offset < end {
                let why = "the ranges of a write overlap, or are not in the order of the file";
                return Err(Refusal::new(Code::Invalid, file.to_string(), why));
            }
            unsent.add(Some(*offset), part, *offset == end);
            end = offset.saturating_add(part.length());
        }
        if !writes.appended.is_empty() {
            unsent.add(None, &Part::Bytes(writes.appended.clone()), false);
        }
        Ok(unsent)
    }

    fn add(&mut self, offset: Option<u64>, part: &Part, follows: bool) {
        let mut range = WrittenRange {
            offset,
            length: part.length().min(FILE_BYTES_MAX),
            ..WrittenRange::default()
        };
        if let Part::Bytes(bytes) = part {
            (range.position, range.crc32c) = (Some(self.size), crc32c(bytes));
            self.bytes.push(part.clone());
            self.size += range.length;
        }
        match self.ranges.back_mut() {
            Some(last) if follows && last.position.is_some() == range.position.is_some() => {
                last.crc32c = combine(last.crc32c, range.crc32c, range.length);
                last.length = last.length.saturating_add(range.length);
            }
            _ => self.ranges.push_back(range),
        }
    }

    /// Divides the first range into halves. Returns false if that is not possible.
    fn halve_first(&mut self) -> bool {
        let Some(whole) = self.ranges.pop_front_if(|first| first.length > 1) else {
            return false;
        };
        let (length, crc32c) = (whole.length / 2, 0);
        self.ranges.push_front(WrittenRange {
            offset: whole.offset.map(|offset| offset + length),
            length: whole.length - length,
            position: whole.position.map(|position| position + length),
            crc32c,
        });
        self.ranges.push_front(WrittenRange {
            length,
            crc32c,
            ..whole
        });
        true
    }
}

impl Fs {
    /// Writes into a file, and sets its times and its mode. Other ranges keep what other clients write there at the same
    /// time. A few bytes are sent with the change itself, and more are first stored in extents.
    ///
    /// This is one record if there are at most 64 separate ranges, which replace at most about 1,000 extents. Otherwise
    /// the ranges are written in order by several records, and a refusal may come after some of them.
    ///
    /// A user who does not own the file cannot choose the times: the file then gets the time of the primary. `State` while
    /// older builds run in the cluster.
    pub async fn write_ranges(&self, at: &Address, writes: Writes) -> Result<Written, Refusal> {
        let fs = self.clone().for_upload();
        let writing = Box::pin(fs.store_and_write(at, writes));
        self.as_one("write_ranges", writing).await
    }

    /// Writes a range with one record, without holding its bytes in memory. The source must have exactly its length.
    pub(crate) async fn write_long_range(
        &self,
        at: &Address,
        range: Range<u64>,
        source: Source,
        mtime_ns: i64,
    ) -> Result<Committed, Refusal> {
        let fs = self.clone().for_upload();
        // The policy arrives in the same round trip, and is cached.
        let looking = Box::pin(fs.stat_with_part(at, When::Head, ExtentsAt::End));
        let last = join(looking, Box::pin(fs.storage_at(at))).await.0?;
        if !last.entry.is_file() {
            return Err(no_file(at, &last.entry));
        }
        let storage = Box::pin(fs.storage_like(at, &last)).await?;
        let (length, moved) = (range.end - range.start, patches_of(&last.entry));
        let mut sum = Box::<Crc32c>::default();
        let source = source.inspect_ok(|part| sum.add(part));
        let content = Box::pin(fs.store_before(&moved, source.boxed(), length, storage)).await?;
        let request = v1::WriteRanges {
            ranges: vec![WrittenRange {
                offset: Some(range.start),
                length,
                position: Some(0),
                crc32c: sum.value(),
            }],
            content: Some(content),
            moved,
            mtime_ns: Some(mtime_ns),
            ..v1::WriteRanges::default()
        };
        let file = Address::of_entry(at.tree(), &last.entry);
        Box::pin(fs.send_ranges(&file, &request)).await
    }

    /// Moves the patches of a file to an extent, so that clients of older releases can read it (FOLD-W6). This changes no
    /// byte and no time, and is no event. Returns `None` if there are no patches, which takes one read.
    pub async fn settle(&self, at: &Address) -> Result<Option<Committed>, Refusal> {
        let file = &self.file_at(at).await?;
        let last = Box::pin(self.stat_with_part(file, When::Head, ExtentsAt::End)).await?;
        if last.part().patches.is_empty() || self.dry_run {
            return Ok(None);
        }
        let mut request = v1::WriteRanges::default();
        let fs = self.clone().for_upload();
        Box::pin(fs.store_with_patches(file, &[], &mut request)).await?;
        if request.moved.is_empty() {
            return Ok(None);
        }
        fs.send_ranges(file, &request).await.map(Some)
    }

    async fn store_and_write(&self, at: &Address, writes: Writes) -> Result<Written, Refusal> {
        let file = &self.file_at(at).await?;
        let mut unsent = Unsent::of(file, &writes)?;
        let mut request = v1::WriteRanges {
            min_size: writes.min_size,
            mtime_ns: writes.mtime_ns,
            atime_ns: writes.atime_ns,
            mode: writes.mode,
            ..v1::WriteRanges::default()
        };
        if self.dry_run {
            // A dry run stores no bytes, so it only asks whether the file may become long enough for them.
            let with_bytes = unsent.ranges.drain(..).filter(|it| it.position.is_some());
            let ends = with_bytes.map(|it| it.offset.unwrap_or(0).saturating_add(it.length));
            request.min_size = ends.fold(writes.min_size, u64::max);
        } else if unsent.size <= inline_bytes_max(&self.settings_in_force().await?) as u64 {
            request.content = Some(inline(unsent.bytes.clone()));
        } else {
            Box::pin(self.store_with_patches(file, &unsent.bytes, &mut request)).await?;
        }
        let done = Box::pin(self.send_all(file, unsent, request)).await?;
        Ok(Written {
            lsn: done.lsn,
            size: done.entries,
        })
    }

    /// Sends as many ranges at a time as the primary accepts. Returns the answer to the last request.
    async fn send_all(
        &self,
        file: &Address,
        mut unsent: Unsent,
        mut request: v1::WriteRanges,
    ) -> Result<Committed, Refusal> {
        let (mut fs, min_size) = (self.clone(), request.min_size);
        let (mut most, mut stores) = (WRITTEN_RANGES_MAX, 0);
        loop {
            let count = unsent.ranges.len().min(most);
            let is_last = count == unsent.ranges.len();
            request.ranges = unsent.ranges.iter().take(count).copied().collect();
            request.min_size = if is_last { min_size } else { 0 };
            let sent = fs.send_ranges(file, &request).await;
            let refusal = match sent {
                Ok(done) if is_last => return Ok(done),
                Ok(done) => {
                    unsent.ranges.drain(..count);
                    request.moved.clear();
                    most = WRITTEN_RANGES_MAX.min(2 * most);
                    fs = self.with_if_lsn(self.if_lsn.map(|_| done.lsn));
                    continue;
                }
                Err(refusal) => refusal,
            };
            match refusal.state_cause() {
                // A step of a stream is one record.
                StateCause::TooManyExtents if self.stream_step.is_some() => return Err(refusal),
                StateCause::TooManyExtents if count > 1 => most = count / 2,
                StateCause::TooManyExtents if unsent.halve_first() => most = 1,
                StateCause::PatchesFull if stores < TRIES_MAX => {
                    stores += 1;
                    Box::pin(self.store_with_patches(file, &unsent.bytes, &mut request)).await?;
                }
                _ => return Err(refusal),
            }
        }
    }

    async fn send_ranges(
        &self,
        file: &Address,
        request: &v1::WriteRanges,
    ) -> Result<Committed, Refusal> {
        let send = |path, inode| {
            let write = v1::WriteRanges {
                path: Some(path),
                inode,
                ..request.clone()
            };
            self.mutate_there(file, mutate::Op::WriteRanges(Box::new(write)))
        };
        self.at_its_place(file, send).await
    }

    /// Stores bytes in extents as the content of a request. The bytes in the entry of the file follow them, so that the
    /// same record can move them out of it.
    async fn store_with_patches(
        &self,
        file: &Address,
        bytes: &[Part],
        request: &mut v1::WriteRanges,
    ) -> Result<(), Refusal> {
        let (storage, moved) = match self.stat_with_part(file, When::Head, ExtentsAt::End).await {
            Ok(last) => (
                self.storage_like(file, &last).await?,
                patches_of(&last.entry),
            ),
            // A writer need not be allowed to read.
            Err(it) if it.code() == Code::Denied => (self.storage_at(file).await?, Vec::new()),
            Err(refusal) => return Err(refusal),
        };
        let size = bytes.iter().map(Part::length).sum();
        let source = stream::iter(bytes.to_vec()).map(Ok).boxed();
        request.content = Some(self.store_before(&moved, source, size, storage).await?);
        request.moved = moved;
        Ok(())
    }

    /// Stores the `size` bytes of a source, and then those of the patches.
    async fn store_before(
        &self,
        patches: &[v1::Patch],
        mut source: BoxStream<'_, Result<Part, Refusal>>,
        size: u64,
        storage: Storage,
    ) -> Result<v1::Content, Refusal> {
        let patched: u64 = patches.iter().map(|it| it.data.len() as u64).sum();
        let mut writer = self.writer(storage, Some(size + patched));
        while let Some(part) = source.try_next().await? {
            writer.push_part(part).await?;
        }
        for patch in patches {
            writer.push(patch.data.clone()).await?;
        }
        let stored = writer.finish().await?;
        Ok(v1::Content {
            size: stored.size,
            crc32c: stored.crc32c,
            extents: stored.extents,
            ..v1::Content::default()
        })
    }
}

/// Returns all bytes that are in the entry of a file.
fn patches_of(file: &Entry) -> Vec<v1::Patch> {
    let content = file.content.clone().unwrap_or_default();
    content.with_inline_as_patch().patches().to_vec()
}
