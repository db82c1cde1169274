//! Writes a whole file. Small contents are stored in the record. Larger ones are first stored in extents.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use dfs_extents::{Part, Parts, Writer};
use dfs_wire::limits::INLINE_BYTES_DEFAULT;
use dfs_wire::v1::mutate;
use dfs_wire::{Code, Refusal, limits, settings, v1};
use futures::stream::{self, StreamExt, TryStreamExt};
use prost::Message;

use crate::address::Address;
use crate::entry::Committed;
use crate::fs::Fs;
use crate::ops::policy::Storage;

/// The contents as they arrive, with their holes. A refusal in them ends the write, and nothing is committed.
pub type Source = Parts;

/// Returns a source of bytes that are already in memory.
pub fn source_of(bytes: impl Into<Bytes>) -> Source {
    let bytes = bytes.into();
    stream::iter((!bytes.is_empty()).then_some(Ok(Part::Bytes(bytes)))).boxed()
}

/// How a file is written.
#[derive(Clone, Debug, Default)]
pub struct WriteOptions {
    /// Permission bits; `None`: 0644, or what a default ACL gives to a new file.
    pub mode: Option<u32>,
    /// `None`: the user and group of the configuration.
    pub uid: Option<u32>,
    pub gid: Option<u32>,
    /// `None`: the current time of this machine's clock.
    pub mtime_ns: Option<i64>,
    /// Refused with `Exists` if there is an entry.
    pub create_only: bool,
    /// Refused with `Conflict` unless the entry's version is this LSN (0: there is none).
    pub if_lsn: Option<u64>,
    /// The expected length, for reserving memory; it need not be right.
    pub size: Option<u64>,
    /// `None`: as the client ([`Fs::with_redundancy`]), the policy of the directory or of one above it, or else the setting
    /// of the cluster says.
    pub redundancy: Option<v1::Redundancy>,
}

/// The use of bytes that are stored.
#[derive(Clone, Copy)]
pub(crate) enum For {
    /// They are the whole content of a file, with this redundancy, or else with that of its directory.
    New(Option<v1::Redundancy>),
    /// They are the whole content of a file that may be a part of an upload, so even a few bytes are stored in extents.
    Part,
    /// They are added to a file, and stored like its other bytes.
    Existing,
}

/// The limits while the bytes of one source are stored.
#[derive(Clone, Copy)]
pub(super) struct Bounds<'a> {
    /// The file that gets them as its whole content. Only then may their list of extents be longer than a record.
    pub(super) whole: Option<&'a Address>,
    /// A source that pauses for this long keeps no memory that other writers need.
    pub(super) give_way_after: Option<Duration>,
}

/// Bounds the memory of a write. It is enough for the 2^22 extents that a file may have (FOLD-W2).
const FILE_LISTED_BYTES_MAX: usize = 256 << 20;

impl Fs {
    /// Makes a file, or replaces content and attributes of the existing one. Readers see either the whole old file or
    /// the whole new one. The directory above must exist. A symlink at `at` is refused with `WrongKind`. For a user who has
    /// signed in, an existing file keeps its mode if the options have none.
    pub async fn write(
        &self,
        at: &Address,
        source: Source,
        options: WriteOptions,
    ) -> Result<Committed, Refusal> {
        let purpose = For::New(options.redundancy);
        self.write_for(at, source, options, purpose).await
    }

    /// Like [`write`](Fs::write), but `purpose` says how the bytes are stored.
    pub(crate) async fn write_for(
        &self,
        at: &Address,
        source: Source,
        options: WriteOptions,
        purpose: For,
    ) -> Result<Committed, Refusal> {
        let span = self.shared.dialog.step("fs.write");
        if span.is_kept() {
            span.set("path", at);
        }
        let fs = self.for_write(&options).for_upload();
        span.covers(Box::pin(fs.write_file(at, source, options, purpose)))
            .await
    }

    /// Returns a client that lets the cluster choose the mode and the owner, unless the options have them.
    pub(super) fn for_write(&self, options: &WriteOptions) -> Fs {
        let mut fs = self.for_mode(options.mode);
        fs.copies_owners &= options.uid.is_some();
        fs
    }

    async fn write_file(
        &self,
        at: &Address,
        source: Source,
        options: WriteOptions,
        purpose: For,
    ) -> Result<Committed, Refusal> {
        let content = self.store(at, source, options.size, purpose).await?;
        self.commit_stored(at, content, options, purpose).await
    }

    pub(super) async fn commit_stored(
        &self,
        at: &Address,
        content: v1::Content,
        options: WriteOptions,
        purpose: For,
    ) -> Result<Committed, Refusal> {
        let is_guess = self.shared.session.unopened_grant().is_some() && !content.inline.is_empty();
        let mode = match options.create_only {
            true => v1::CommitMode::Create,
            false => v1::CommitMode::Replace,
        };
        let attr = v1::Attr {
            mode: options.mode.unwrap_or(0o644),
            uid: options.uid.unwrap_or(self.config().uid),
            gid: options.gid.unwrap_or(self.config().gid),
            mtime_ns: options.mtime_ns.unwrap_or_else(|| self.now_ns()),
        };
        let commit = v1::Commit {
            path: Some(at.to_wire()),
            attr: Some(attr),
            content: Some(content),
            mode: mode as i32,
            if_lsn: options.if_lsn,
        };
        let guess = is_guess.then(|| commit.clone());
        match (self.commit(at, commit).await, guess) {
            (Err(refusal), Some(commit)) if refusal.code() == Code::State => {
                Box::pin(self.write_unfitting(at, commit, purpose, refusal)).await
            }
            (answered, _) => answered,
        }
    }

    /// Commits with one record if that is possible.
    async fn commit(&self, at: &Address, commit: v1::Commit) -> Result<Committed, Refusal> {
        let with_extents = commit.content.as_ref().filter(|it| !it.extents.is_empty());
        let listed = with_extents.map_or(0, Message::encoded_len);
        if listed <= self.listed_bytes_max / 2 {
            return self.mutate(at, mutate::Op::Commit(commit)).await;
        }
        if listed <= self.listed_bytes_max {
            // Only the primary knows the length of the whole record.
            match Box::pin(self.mutate(at, mutate::Op::Commit(commit.clone()))).await {
                Err(refusal) if refusal.code() == Code::Invalid => {}
                answered => return answered,
            }
        }
        Box::pin(self.commit_in_pieces(at, commit)).await
    }

    /// Refuses what the commit of a file of this size would refuse. It changes nothing, and needs no bytes.
    pub(crate) async fn try_commit(
        &self,
        at: &Address,
        mut commit: v1::Commit,
        size: u64,
    ) -> Result<(), Refusal> {
        commit.content = Some(v1::Content::of_holes(size));
        // FS-F17: without its step, such a creation would only find that the name is taken.
        let step = self.stream_step.as_ref();
        if step.is_some_and(|it| !it.step.expected.is_empty()) {
            commit.set_mode(v1::CommitMode::Replace);
        }
        let trial = Fs {
            // A file that moves away keeps its bytes, so no replacement can stand for that step.
            stream_step: step.filter(|it| it.step.displaced.is_some()).cloned(),
            ..self.with_dry_run(true)
        };
        trial.mutate(at, mutate::Op::Commit(commit)).await.map(drop)
    }

    /// Repeats a refused write with its bytes in extents, if they exceed this cluster's limit for a record. The first
    /// attempt assumed the default limit. Returns the original refusal if the bytes are within the limit.
    async fn write_unfitting(
        &self,
        at: &Address,
        commit: v1::Commit,
        purpose: For,
        refusal: Refusal,
    ) -> Result<Committed, Refusal> {
        let settings = self.settings_in_force().await?;
        let content = commit.content.unwrap_or_default();
        if content.size <= inline_bytes_max(&settings) as u64 {
            return Err(refusal);
        }
        let storage = self.storage_for(at, purpose).await?;
        let content = Some(self.in_extents(content, storage).await?);
        let commit = v1::Commit { content, ..commit };
        self.mutate(at, mutate::Op::Commit(commit)).await
    }

    pub(crate) fn now_ns(&self) -> i64 {
        self.env().wall_us() as i64 * 1000
    }

    /// FS-F3: stores everything, or keeps it in memory if it fits the record.
    pub(crate) async fn store(
        &self,
        at: &Address,
        mut source: Source,
        size: Option<u64>,
        purpose: For,
    ) -> Result<v1::Content, Refusal> {
        if self.dry_run {
            return Ok(v1::Content::default());
        }
        let mut first = First::default();
        let inline_max = move |of_cluster: usize| match purpose {
            For::Part => 0,
            For::New(_) | For::Existing => of_cluster,
        };
        let is_unopened = || self.shared.session.unopened_grant().is_some();
        // The settings come with the session, and a small file opens the session itself.
        if is_unopened()
            && first
                .is_all(&mut source, inline_max(INLINE_BYTES_DEFAULT))
                .await?
            && is_unopened()
        {
            return Ok(inline(first.parts));
        }
        let settings = self.settings_in_force().await?;
        if first
            .is_all(&mut source, inline_max(inline_bytes_max(&settings)))
            .await?
        {
            return Ok(inline(first.parts));
        }
        let storage = Box::pin(self.storage_for(at, purpose)).await?;
        let span = self.shared.dialog.step("fs.store");
        let bounds = Bounds {
            whole: matches!(purpose, For::New(_) | For::Part).then_some(at),
            give_way_after: None,
        };
        let storing = self.store_in_extents(first.parts, source, size, storage, &settings, bounds);
        span.covers(Box::pin(storing)).await
    }

    pub(crate) async fn storage_for(&self, at: &Address, purpose: For) -> Result<Storage, Refusal> {
        let redundancy = match purpose {
            For::New(redundancy) => redundancy,
            For::Part => None,
            For::Existing => return self.storage_to_add(at).await,
        };
        let storage = self.storage_at(at).await?;
        Ok(Storage {
            redundancy: redundancy.or(storage.redundancy),
            ..storage
        })
    }

    pub(super) async fn store_in_extents(
        &self,
        first: Vec<Part>,
        mut source: Source,
        size: Option<u64>,
        storage: Storage,
        settings: &v1::Settings,
        mut bounds: Bounds<'_>,
    ) -> Result<v1::Content, Refusal> {
        let (mut length, codec) = (0, storage.codec);
        let mut listed_max = self.listed_bytes_max;
        let mut writer = self.writer(storage, size);
        for part in first {
            take(&mut writer, part, &mut length, settings).await?;
        }
        loop {
            let next = match bounds.give_way_after {
                Some(pause) => self.env().timeout(pause, source.try_next()).await.ok(),
                None => Some(source.try_next().await),
            };
            let Some(next) = next else {
                writer.give_way().await?;
                continue;
            };
            let Some(part) = next? else {
                break;
            };
            take(&mut writer, part, &mut length, settings).await?;
            let listed = writer.references_bytes();
            if let Some(at) = bounds.whole.take_if(|_| listed > listed_max) {
                Box::pin(self.check_pieces(at)).await?;
                listed_max = FILE_LISTED_BYTES_MAX;
            }
            check_list(listed, listed_max, length, codec)?;
        }
        let stored = writer.finish().await?;
        Ok(v1::Content {
            size: stored.size,
            crc32c: stored.crc32c,
            inline: Bytes::new(),
            extents: stored.extents,
            patches: None,
        })
    }

    /// Returns settings that are at most a second old.
    pub(super) async fn settings_in_force(&self) -> Result<v1::Settings, Refusal> {
        let deadline = self.shared.dialog.deadline();
        let grant = self.shared.session.settings(deadline).await?;
        Ok(grant.settings)
    }
}

/// The first parts of a source.
#[derive(Default)]
pub(super) struct First {
    pub(super) parts: Vec<Part>,
    length: u64,
    /// The source has no more parts.
    has_ended: bool,
}

impl First {
    /// Reads until there are more than `max` bytes or the source ends. Returns whether the source has ended with at
    /// most `max` bytes.
    pub(super) async fn is_all(
        &mut self,
        source: &mut Source,
        max: usize,
    ) -> Result<bool, Refusal> {
        while !self.has_ended && self.length <= max as u64 {
            match source.try_next().await? {
                Some(part) => {
                    self.length += part.length();
                    self.parts.push(part);
                }
                None => self.has_ended = true,
            }
        }
        Ok(self.has_ended && self.length <= max as u64)
    }
}

pub(super) fn inline_bytes_max(settings: &v1::Settings) -> usize {
    (settings.inline_bytes_max as usize).min(limits::INLINE_BYTES_MAX)
}

/// Refuses a file that is too long before its next bytes are stored. The primary would refuse it only after all bytes
/// were stored.
async fn take(
    writer: &mut Writer,
    part: Part,
    length: &mut u64,
    settings: &v1::Settings,
) -> Result<(), Refusal> {
    *length += part.length();
    let setting = settings::of(v1::Setting::FileBytesMax);
    if *length <= setting.get(settings) {
        return writer.push_part(part).await;
    }
    let why = setting.exceeded(format!("{length} bytes were sent"), settings);
    Err(Refusal::new(Code::Invalid, "the file", why).advice(setting.advice()))
}

/// Refuses a list of extents that has become too long. Otherwise the primary would refuse it after all bytes were stored.
fn check_list(listed: usize, max: usize, length: u64, codec: v1::Codec) -> Result<(), Refusal> {
    if listed <= max {
        return Ok(());
    }
    let why = format!("after {length} bytes, the list of its extents has more than {max} bytes");
    let refusal = Refusal::new(Code::Invalid, "the file", why);
    Err(refusal.advice(match codec {
        v1::Codec::None => "Write fewer bytes at a time",
        _ => "Write it with `--compress none`, which makes the list shorter, or write fewer bytes at a time",
    }))
}

pub(super) fn inline(parts: Vec<Part>) -> v1::Content {
    let bytes = match <[Part; 1]>::try_from(parts) {
        Ok([Part::Bytes(whole)]) => whole,
        Ok(parts) => joined(&parts),
        Err(parts) => joined(&parts),
    };
    v1::Content::of_bytes(bytes)
}

fn joined(parts: &[Part]) -> Bytes {
    let mut joined = BytesMut::new();
    for part in parts {
        match part {
            Part::Bytes(bytes) => joined.extend_from_slice(bytes),
            Part::Hole(zeros) => joined.resize(joined.len() + *zeros as usize, 0),
        }
    }
    joined.freeze()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_of_extents_that_no_record_holds_is_refused() {
        let max = limits::RECORD_BYTES_MAX;
        assert_eq!(check_list(max, max, 1 << 40, v1::Codec::Zstd), Ok(()));
        for (codec, advises_none) in [(v1::Codec::Zstd, true), (v1::Codec::None, false)] {
            let refusal = check_list(max + 1, max, 1 << 40, codec).expect_err("too long");
            assert_eq!(refusal.code(), Code::Invalid);
            let text = refusal.to_string();
            assert!(text.contains("1048576 bytes"), "{text}");
            let advice = &refusal.get().advice;
            assert_eq!(advice.contains("--compress none"), advises_none, "{advice}");
        }
    }
}
