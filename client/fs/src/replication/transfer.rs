//! Brings the bytes of a file to the other cluster: all of them, ranges, or by a reference to bytes that it has (FS-F14).

use std::ops::Range;

use dfs_extents::Part;
use dfs_wire::v1::StreamPlace;
use dfs_wire::{Code, Refusal, v1};
use futures::future::try_join_all;

use super::contents::Version;
use super::end::address;
use super::retry::is_outage;
use super::{Stream, is_of_limit, is_of_limit_or_lock};
use crate::address::{Address, MAIN_TREE};
use crate::entry::{Committed, Entry};
use crate::fs::Fs;
use crate::ops::write::{For, WriteOptions};
use crate::ops::write_ranges::Writes;
use crate::unfinished::{UNFINISHED_PIECE_BYTES, UNFINISHED_PREFIX, is_unfinished};
use crate::when::When;

/// A single range of this length is not read into memory.
const LONG_BYTES: u64 = 1 << 20;
/// More bytes are worth the round trips that may save sending them.
pub(super) const LARGE_BYTES: u64 = UNFINISHED_PIECE_BYTES;
/// The number of unfinished files of a directory that are compared with a large file.
const UNFINISHED_MAX: u32 = 256;

pub(super) fn bytes_in(ranges: &[Range<u64>]) -> u64 {
    ranges.iter().map(|it| it.end - it.start).sum()
}

/// The file that gets the bytes.
pub(super) struct Destination<'a> {
    /// Its change is the step of the stream.
    pub(super) fs: &'a Fs,
    pub(super) place: &'a StreamPlace,
    pub(super) attr: v1::Attr,
    pub(super) mode: v1::CommitMode,
}

impl Destination<'_> {
    /// Gives the file the bytes of another file of its cluster, by reference.
    pub(super) async fn copy_from(&self, from: &Address, when: When) -> Result<Committed, Refusal> {
        let copy = v1::Copy {
            mode: self.mode as i32,
            attr: Some(self.attr),
            ..v1::Copy::default()
        };
        Box::pin(self.fs.copy_as(from, when, &address(self.place)?, copy)).await
    }
}

impl Stream {
    pub(super) async fn send_whole(
        &self,
        version: &Version,
        to: Destination<'_>,
    ) -> Result<Committed, Refusal> {
        let (from, when) = (&self.end(version.side).fs, When::Lsn(version.lsn));
        let entry = Box::pin(from.stat_with_content(&version.at, when)).await?;
        if entry.size > LARGE_BYTES {
            match Box::pin(self.copy_pieces(version, &entry, &to)).await {
                Ok(Some(done)) => return Ok(done),
                Err(refusal) if ends_step(&refusal) => return Err(refusal),
                // The receiver may lack the pieces.
                Ok(None) | Err(_) => {}
            }
        }
        if entry.extents > 0 && self.asks_for_limits(entry.size) {
            Box::pin(self.check_limits(version, &to)).await?;
        }
        if let Some(done) = Box::pin(self.continue_write(version, 0..entry.size, &to)).await? {
            return Ok(done);
        }
        let source = from.read_entry(&version.at, when, &entry, None)?;
        let options = WriteOptions {
            mode: Some(to.attr.mode),
            uid: Some(to.attr.uid),
            gid: Some(to.attr.gid),
            mtime_ns: Some(to.attr.mtime_ns),
            create_only: to.mode == v1::CommitMode::Create,
            size: Some(entry.size),
            ..WriteOptions::default()
        };
        // FOLD-O4: an upload is completed from the extents of its parts.
        let purpose = match version.object.is_some() && entry.extents > 0 {
            true => For::Part,
            false => For::New(None),
        };
        let at = address(to.place)?;
        Box::pin(to.fs.write_for(&at, source, options, purpose)).await
    }

    /// Returns the unfinished file of the put that has made a version. It has the very extents of `entry`.
    async fn pieces_of(&self, version: &Version, entry: &Entry) -> Result<Option<Entry>, Refusal> {
        let (from, when) = (&self.end(version.side).fs, When::Lsn(version.lsn));
        let directory = version.at.parent().unwrap_or_default();
        let page = Box::pin(from.list(
            &directory,
            when,
            UNFINISHED_PREFIX.as_bytes(),
            UNFINISHED_MAX,
        ));
        for listed in page.await?.value.entries {
            let is_like = (listed.size, listed.crc32c) == (entry.size, entry.crc32c);
            if is_like && listed.inode != entry.inode && is_unfinished(&listed.name) {
                let at = Address::below(MAIN_TREE, entry.parent, &listed.name)?;
                let pieces = Box::pin(from.stat_with_content(&at, when)).await?.value;
                if pieces.content == entry.content {
                    return Ok(Some(pieces));
                }
            }
        }
        Ok(None)
    }

    /// Ends a put in the receiving cluster as it has ended in the other one. `None`: the bytes must be sent.
    async fn copy_pieces(
        &self,
        version: &Version,
        entry: &Entry,
        to: &Destination<'_>,
    ) -> Result<Option<Committed>, Refusal> {
        let Some(pieces) = Box::pin(self.pieces_of(version, entry)).await? else {
            return Ok(None);
        };
        let there = Address::below(MAIN_TREE, to.place.parent, &pieces.name)?;
        let arrived = Box::pin(to.fs.stat(&there, When::Head)).await?;
        let receiver = self.end(version.side.other());
        if !arrived.is_copy_of(&pieces) || Box::pin(receiver.has_lost(&arrived, arrived.lsn)).await
        {
            return Ok(None);
        }
        Box::pin(to.copy_from(&there, When::Lsn(arrived.lsn)))
            .await
            .map(Some)
    }

    /// Returns true if sending these bytes in vain is worse than a round trip. A limit that has refused an earlier attempt
    /// probably refuses this one too, and each attempt would leave its bytes on the units of the receiver.
    fn asks_for_limits(&self, bytes: u64) -> bool {
        bytes > LARGE_BYTES || self.attempt.sends_present || self.expects_refusal()
    }

    /// Refuses a size that the receiver does not accept.
    async fn check_limits(&self, version: &Version, to: &Destination<'_>) -> Result<(), Refusal> {
        let at = address(to.place)?;
        let commit = v1::Commit {
            path: Some(at.to_wire()),
            attr: Some(to.attr),
            mode: to.mode as i32,
            ..v1::Commit::default()
        };
        let displaces = (to.fs.stream_step.as_ref()).is_some_and(|it| it.step.displaced.is_some());
        match Box::pin(to.fs.try_commit(&at, commit, version.entry.size)).await {
            // An older build would refuse the write for the same reason.
            Err(refusal) if displaces && refusal.code() == Code::Exists => Err(refusal),
            tried => only_limits(tried),
        }
    }

    /// Writes ranges of a version into a file that has all its other bytes.
    pub(super) async fn send_ranges(
        &self,
        version: &Version,
        ranges: Vec<Range<u64>>,
        to: Destination<'_>,
    ) -> Result<Committed, Refusal> {
        let (from, when) = (&self.end(version.side).fs, When::Lsn(version.lsn));
        let (at, mtime_ns) = (&address(to.place)?, to.attr.mtime_ns);
        if self.asks_for_limits(bytes_in(&ranges)) {
            // A file above a limit may still be overwritten, so only its growth is tried.
            let growth = Writes {
                min_size: version.entry.size,
                ..Writes::default()
            };
            let trial = self.end(version.side.other()).fs.with_dry_run(true);
            only_limits(Box::pin(trial.write_ranges(at, growth)).await)?;
        }
        if let [range] = &ranges[..]
            && bytes_in(&ranges) >= LONG_BYTES
        {
            if let Some(done) = Box::pin(self.continue_write(version, range.clone(), &to)).await? {
                return Ok(done);
            }
            let source = Box::pin(from.read_with_holes(&version.at, when, range.clone())).await?;
            return Box::pin(to.fs.write_long_range(at, range.clone(), source, mtime_ns)).await;
        }
        let file = &Box::pin(from.open_version(&version.at, when)).await?;
        let mut reads = Vec::new();
        for range in ranges {
            reads.push(Box::pin(async move {
                Ok::<_, Refusal>((range.start, Part::Bytes(file.read(range).await?)))
            }));
        }
        let writes = Writes {
            ranges: try_join_all(reads).await?,
            mtime_ns: Some(mtime_ns),
            ..Writes::default()
        };
        Ok(Committed {
            lsn: Box::pin(to.fs.write_ranges(at, writes)).await?.lsn,
            ..Committed::default()
        })
    }
}

/// Keeps the refusals of a dry run for limits and locks. The write itself reports all others.
fn only_limits<T>(tried: Result<T, Refusal>) -> Result<(), Refusal> {
    tried.err().filter(is_of_limit_or_lock).map_or(Ok(()), Err)
}

/// Returns whether a copy may still take effect, or a write of its bytes would be refused too.
fn ends_step(refusal: &Refusal) -> bool {
    let is_overtaken = matches!(refusal.code(), Code::Conflict | Code::Exists);
    refusal.is_retryable() || is_outage(refusal) || is_overtaken || is_of_limit(refusal)
}
