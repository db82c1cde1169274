//! Reads the bytes of a file, or a range of them, as a stream.

use std::ops::Range;

use bytes::Bytes;
use dfs_extents::{Crc32c, FilePart, Parts, crc32c, filled};
use dfs_wire::contents::checksum_of;
use dfs_wire::{Code, Refusal, v1};
use futures::stream::{self, BoxStream, StreamExt, TryStreamExt};

use crate::address::Address;
use crate::entry::{Entry, Seen};
use crate::fs::Fs;
use crate::known::no_file;
use crate::links::Last;
use crate::ops::resumed::{Version, explained, resumed};
use crate::ops::stat::InPart;
use crate::ops::write::source_of;
use crate::when::When;

/// The most extents whose checksums are combined: this takes a fraction of a millisecond, and delays other tasks.
const COMBINED_MAX: usize = 1024;

/// A file that is being read: its entry and its bytes.
pub struct Reading {
    /// The entry, with the extents that hold these bytes.
    pub entry: Seen<Entry>,
    /// The bytes in order. Nothing follows a refusal.
    pub bytes: BoxStream<'static, Result<Bytes, Refusal>>,
}

impl Reading {
    /// Returns all bytes at once. Use it only for contents that are known to be small.
    pub async fn collect(self) -> Result<Bytes, Refusal> {
        let parts: Vec<Bytes> = self.bytes.try_collect().await?;
        Ok(match <[Bytes; 1]>::try_from(parts) {
            Ok([whole]) => whole,
            Err(parts) => parts.concat().into(),
        })
    }
}

/// Says where a content comes from.
#[derive(Default)]
struct Origin<'a> {
    /// The offset in the file at which the first extent of the content begins.
    begins: u64,
    capabilities: &'a [Bytes],
    /// With the version of the file, a read continues if its extents move or its capabilities expire.
    version: Option<Version>,
}

impl Fs {
    /// Reads the bytes `range` of a file (`None`: all). Follows symlinks. Ignores the part of the range that lies
    /// beyond the end of the file. If all bytes are read, they have the checksum of the record, or the stream ends
    /// with `Corrupt` (FS-F4).
    pub async fn read(
        &self,
        at: &Address,
        when: When,
        range: Option<Range<u64>>,
    ) -> Result<Reading, Refusal> {
        let read = || self.read_begun(at, when, range.clone());
        self.at_one_moment(when, read).await
    }

    /// Loads the first bytes of a file. If a client has overwritten the file and units delete the old extents, the refusal is
    /// `Trimmed`, and the caller looks the file up again (FOLD-B4).
    async fn read_begun(
        &self,
        at: &Address,
        when: When,
        range: Option<Range<u64>>,
    ) -> Result<Reading, Refusal> {
        let mut reading = self.read_there(at, when, range).await?;
        if when != When::Head {
            return Ok(reading);
        }
        let first = reading.bytes.next().await;
        if let Some(Err(refusal)) = &first
            && refusal.code() == Code::Trimmed
        {
            return Err(refusal.clone());
        }
        reading.bytes = stream::iter(first).chain(reading.bytes).boxed();
        Ok(reading)
    }

    /// Returns why a file cannot be read that was looked up at a moment. Units that were started again do not know what they have
    /// deleted, so its bytes look lost also where only that moment is too old (FOLD-B4).
    pub async fn why_unread(&self, when: When, refusal: Refusal) -> Refusal {
        if refusal.code() != Code::Lost {
            return refusal;
        }
        match self.resolve(when).await {
            Err(too_old) if too_old.code() == Code::Trimmed => too_old,
            _ => refusal,
        }
    }

    async fn read_there(
        &self,
        at: &Address,
        when: When,
        range: Option<Range<u64>>,
    ) -> Result<Reading, Refusal> {
        let span = self.shared.dialog.operation("read");
        let asked = range.clone().unwrap_or(0..u64::MAX);
        let found = span.run(self.stat_with_extents(at, when, asked)).await?;
        let entry = &found.entry;
        if !entry.is_file() {
            let then = When::Lsn(entry.lsn);
            if let Some(end) = Box::pin(self.led(&at.now_at(entry), then, Last::Followed)).await? {
                return Box::pin(self.read_there(&end, then, range)).await;
            }
            return Err(no_file(at, entry).at(entry.lsn));
        }
        let (parts, entry) = (self.read_found(at, &found, range)?, found.entry);
        let (fs, then) = (self.clone(), When::Lsn(entry.lsn));
        let bytes = filled(parts).or_else(move |refusal| {
            let fs = fs.clone();
            async move { Err(fs.why_unread(then, refusal).await) }
        });
        let bytes = span.streams(bytes.boxed());
        Ok(Reading { entry, bytes })
    }

    /// Reads a range of a file, and returns holes as holes.
    pub(crate) async fn read_with_holes(
        &self,
        at: &Address,
        when: When,
        range: Range<u64>,
    ) -> Result<Parts, Refusal> {
        let found = self.stat_with_extents(at, when, range.clone()).await?;
        self.read_found(at, &found, Some(range))
    }

    fn read_found(
        &self,
        at: &Address,
        found: &InPart,
        range: Option<Range<u64>>,
    ) -> Result<Parts, Refusal> {
        let entry = &found.entry;
        let origin = Origin {
            begins: found.begins,
            capabilities: &entry.capabilities,
            version: Some(Version::of(self, at, When::Lsn(entry.lsn), entry)),
        };
        self.read_from(&at.to_string(), entry.content.as_ref(), origin, range)
    }

    /// Reads an entry that was looked up with all of its content at `at` and `when`, and returns holes as holes. Renews
    /// its capabilities when they have expired.
    pub fn read_entry(
        &self,
        at: &Address,
        when: When,
        entry: &Entry,
        range: Option<Range<u64>>,
    ) -> Result<Parts, Refusal> {
        let expires = !entry.capabilities.is_empty();
        let origin = Origin {
            begins: 0,
            capabilities: &entry.capabilities,
            version: expires.then(|| Version::of(self, at, when, entry)),
        };
        let parts = self.read_from(&at.to_string(), entry.content.as_ref(), origin, range)?;
        Ok(match expires || entry.extents == 0 {
            true => parts,
            false => explained(Version::of(self, at, when, entry), parts),
        })
    }

    /// Reads content that is already known. `name` is for refusals. A user whom permissions limit can read extents only
    /// with [`Fs::read_entry`] or [`Fs::read`].
    pub fn read_content(
        &self,
        name: &str,
        content: Option<&v1::Content>,
        range: Option<Range<u64>>,
    ) -> Result<BoxStream<'static, Result<Bytes, Refusal>>, Refusal> {
        Ok(filled(self.read_parts(name, content, range)?))
    }

    /// Does the same, but returns holes as holes, so that long ones cost nothing.
    pub fn read_parts(
        &self,
        name: &str,
        content: Option<&v1::Content>,
        range: Option<Range<u64>>,
    ) -> Result<Parts, Refusal> {
        self.read_from(name, content, Origin::default(), range)
    }

    /// Reads a range within the extents that an answer has listed. Does not look them up again.
    pub(super) fn read_known(
        &self,
        name: &str,
        file: &v1::Entry,
        range: Range<u64>,
    ) -> Result<Parts, Refusal> {
        let origin = Origin {
            begins: file.content_offset,
            capabilities: &file.capabilities,
            version: None,
        };
        self.read_from(name, file.content.as_ref(), origin, Some(range))
    }

    fn read_from(
        &self,
        name: &str,
        content: Option<&v1::Content>,
        origin: Origin<'_>,
        range: Option<Range<u64>>,
    ) -> Result<Parts, Refusal> {
        let Some(content) = content else {
            return Ok(stream::empty().boxed());
        };
        let range = range.unwrap_or(0..content.size);
        let range = range.start.min(content.size)..range.end.min(content.size);
        // A part that begins at the end of a file may have no extents.
        if content.extents.is_empty() && origin.begins == 0 {
            let bytes = content.inline.clone();
            if bytes.len() as u64 != content.size || crc32c(&bytes) != content.crc32c {
                return Err(corrupt(name));
            }
            let bytes = bytes.slice(range.start as usize..range.end.max(range.start) as usize);
            return Ok(source_of(bytes));
        }
        let whole = range == (0..content.size);
        let part = FilePart {
            offset: origin.begins,
            extents: &content.extents,
            patches: content.patches(),
            capabilities: origin.capabilities,
        };
        let parts = self
            .shared
            .extents
            .read_part(part, range.clone(), Some(name));
        let parts = match origin.version {
            Some(version) => resumed(version, parts, range),
            None => parts,
        };
        Ok(if whole {
            checked(parts, name.to_owned(), content)
        } else {
            parts
        })
    }
}

/// FS-F4: compares size and checksum after the last part. A file whose extents were cut has no checksum of its whole
/// content (0). The checksums of its extents were compared when they were loaded, for erasure-coded extents also after
/// their bytes were put together. If these give the checksum of the whole content, it need not be computed again.
fn checked(parts: Parts, name: String, content: &v1::Content) -> Parts {
    let (size, crc) = (content.size, content.crc32c);
    let are_few = content.extents.len() <= COMBINED_MAX;
    let is_known =
        crc == 0 || are_few && checksum_of(&content.extents, 0, content.patches()) == Some(crc);
    let state = (parts, Crc32c::default(), 0u64, name);
    let checked = stream::try_unfold(
        state,
        move |(mut parts, mut sum, mut length, name)| async move {
            match parts.try_next().await? {
                Some(part) => {
                    if !is_known {
                        sum.add(&part);
                    }
                    length += part.length();
                    Ok(Some((part, (parts, sum, length, name))))
                }
                None if length == size && (is_known || sum.value() == crc) => Ok(None),
                None => Err(corrupt(&name)),
            }
        },
    );
    checked.boxed()
}

fn corrupt(name: &str) -> Refusal {
    let why = "its contents do not match the stored size and checksum";
    Refusal::new(Code::Corrupt, name, why)
}
