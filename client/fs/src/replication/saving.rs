//! Saves the bytes of a large write that an outage has interrupted, so that it continues after the next one (FS-F18).

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use dfs_wire::{Code, Refusal, v1};
use futures::TryStreamExt;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::Instant;

use super::contents::Version;
use super::end::address;
use super::retry::{Hindrance, is_outage};
use super::transfer::{Destination, LARGE_BYTES};
use super::{Side, Stream};
use crate::address::{Address, MAIN_TREE};
use crate::entry::Committed;
use crate::fs::Fs;
use crate::ops::copy_range::CopiedRange;
use crate::ops::write::For;
use crate::when::When;

/// Saving takes a round trip and a record.
const SAVE_EVERY: Duration = Duration::from_secs(5);

/// Remembers an unfinished large write and its saved bytes. Clones share this.
#[derive(Clone, Debug, Default)]
pub struct SavedWrite(Arc<Mutex<Option<(Sent, Saved)>>>);

impl SavedWrite {
    /// Returns the number of bytes that the next attempt does not need to send.
    pub fn bytes(&self) -> u64 {
        self.0.lock().as_ref().map_or(0, |(_, saved)| saved.size)
    }

    /// Forgets a large write, unless an outage has ended its attempt. So one that does not fit saves nothing when it is retried.
    /// The saved bytes of a later version stay, because every attempt first retries this refused version.
    pub(super) fn note_end(&self, of: &Version, outcome: &Result<Committed, Refusal>) {
        if !outcome.as_ref().is_err_and(is_outage) {
            let is_later = |it: &Sent| {
                (it.side, it.inode) == (of.side, of.entry.inode) && it.lsn > of.entry.lsn
            };
            self.0.lock().take_if(|(sent, _)| !is_later(sent));
        }
    }
}

/// Identifies the bytes of a write: a range of one version of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Sent {
    stream: u64,
    side: Side,
    inode: u64,
    lsn: u64,
    range: Range<u64>,
}

/// A version of a file without a name in the receiving cluster. It has the first bytes of a write. Size 0: there is none.
#[derive(Clone, Copy, Debug, Default)]
struct Saved {
    inode: u64,
    lsn: u64,
    size: u64,
}

/// A file without a name, which is released when this is dropped. Its versions stay for the retention.
struct Unnamed {
    /// Its changes are no steps, and are refused after the session that holds the file has ended.
    fs: Fs,
    inode: u64,
    at: Address,
}

impl Unnamed {
    async fn beside(fs: &Fs, place: &Address) -> Result<Unnamed, Refusal> {
        let fs = fs.in_session(Box::pin(fs.session()).await?);
        let inode = Box::pin(fs.make_beside(place)).await?;
        let at = Address::below(MAIN_TREE, inode, "")?;
        Ok(Unnamed { fs, inode, at })
    }
}

impl Drop for Unnamed {
    fn drop(&mut self) {
        // The release runs in the background, because the cluster may not answer. The end of the session releases the file too.
        if Handle::try_current().is_ok() {
            self.fs.release_later(MAIN_TREE, self.inode);
        }
    }
}

/// Appends the extents that one attempt has stored to a file without a name.
struct Saver {
    fs: Fs,
    place: Address,
    sent: Sent,
    shared: SavedWrite,
    file: Option<Unnamed>,
    saved: Saved,
    /// The number of extents of this attempt that the file has.
    extents: usize,
    due: Instant,
}

impl Saver {
    /// Makes the file a copy of the one that an earlier attempt has left.
    async fn begin_with(&mut self, earlier: Saved) -> Result<(), Refusal> {
        let file = Box::pin(Unnamed::beside(&self.fs, &self.place)).await?;
        let from = Address::below(MAIN_TREE, earlier.inode, "")?;
        let when = When::Lsn(earlier.lsn);
        let copied = Box::pin(file.fs.copy(&from, when, &file.at, false)).await?;
        self.note(file, copied.lsn, earlier.size);
        Ok(())
    }

    /// `stored` has all extents of this attempt so far.
    async fn save(&mut self, stored: &[v1::ExtentRef]) -> Result<(), Refusal> {
        let new = &stored[self.extents..];
        if new.is_empty() {
            return Ok(());
        }
        let file = match self.file.take() {
            Some(file) => file,
            None => Box::pin(Unnamed::beside(&self.fs, &self.place)).await?,
        };
        let lsn = Box::pin(file.fs.append_pieces(&file.at, self.saved.size, new)).await?;
        let added: u64 = new.iter().map(|it| u64::from(it.length)).sum();
        self.extents = stored.len();
        self.note(file, lsn, self.saved.size + added);
        Ok(())
    }

    fn note(&mut self, file: Unnamed, lsn: u64, size: u64) {
        let inode = file.inode;
        (self.saved, self.file) = (Saved { inode, lsn, size }, Some(file));
        *self.shared.0.lock() = Some((self.sent.clone(), self.saved));
        self.due = self.fs.env().now() + SAVE_EVERY;
    }
}

impl Stream {
    /// Notes the progress of large writes in `saved`, and continues the write that an earlier [`Stream`] has noted there.
    /// [`Stream::reopen`] continues without this.
    pub fn save_in(&mut self, saved: &SavedWrite) {
        self.saved = saved.clone();
    }

    /// Completes a write of this range that was interrupted, and saves its progress. `None`: the caller must send all of it.
    pub(super) async fn continue_write(
        &self,
        version: &Version,
        range: Range<u64>,
        to: &Destination<'_>,
    ) -> Result<Option<Committed>, Refusal> {
        if range.end - range.start <= LARGE_BYTES {
            return Ok(None);
        }
        let sent = Sent {
            stream: self.end(version.side).settings.id,
            side: version.side,
            inode: version.entry.inode,
            lsn: version.entry.lsn,
            range,
        };
        let noted = self.saved.0.lock().clone();
        let Some((_, earlier)) = noted.filter(|it| it.0 == sent) else {
            // Saved bytes stay for the retention, so the first attempt saves none.
            *self.saved.0.lock() = Some((sent, Saved::default()));
            return Ok(None);
        };
        let place = address(to.place)?;
        // A file without a name keeps its history in every directory.
        let policies = Box::pin(to.fs.policies_above(&place)).await?;
        if policies.history.is_some_and(|it| it.is_off) {
            return Ok(None);
        }
        let mut saver = Saver {
            fs: to.fs.for_pieces().for_upload(),
            place,
            sent: sent.clone(),
            shared: self.saved.clone(),
            file: None,
            saved: Saved::default(),
            extents: 0,
            due: to.fs.env().now() + SAVE_EVERY,
        };
        let continuing = async {
            if earlier.size > 0 {
                let begun = Box::pin(saver.begin_with(earlier)).await;
                begun.map_err(|it| lost_here(&saver.place, it))?;
            }
            Box::pin(self.send_rest(version, &mut saver)).await?;
            let completed = Box::pin(complete(version, &saver, to)).await;
            completed.map_err(|it| lost_here(&saver.place, it))
        };
        let continued = Box::pin(continuing).await;
        saver.fs.note_upload(continued.is_ok());
        match continued {
            Err(refusal) if !hinders_any_write(&refusal) => {
                tracing::info!(%refusal, "a stream begins an interrupted write again");
                *self.saved.0.lock() = Some((sent, Saved::default()));
                Ok(None)
            }
            done => done.map(Some),
        }
    }

    /// Returns when the file of the saver has the whole range.
    async fn send_rest(&self, version: &Version, saver: &mut Saver) -> Result<(), Refusal> {
        let range = saver.sent.range.clone();
        let rest = range.start + saver.saved.size..range.end;
        if rest.is_empty() {
            return Ok(());
        }
        let purpose = match range == (0..version.entry.size) {
            true => For::New(None),
            false => For::Existing,
        };
        let storage = Box::pin(saver.fs.storage_for(&saver.place, purpose)).await?;
        let mut writer = saver.fs.writer(storage, Some(rest.end - rest.start));
        let (from, when) = (&self.end(version.side).fs, When::Lsn(version.lsn));
        let mut source = Box::pin(from.read_with_holes(&version.at, when, rest)).await?;
        while let Some(part) = source.try_next().await? {
            writer.push_part(part).await?;
            if saver.due <= saver.fs.env().now() {
                Box::pin(saver.save(writer.stored_extents())).await?;
            }
        }
        let stored = writer.finish().await?;
        Box::pin(saver.save(&stored.extents)).await
    }
}

/// Gives the destination the saved bytes by reference. This is the step.
async fn complete(
    version: &Version,
    saver: &Saver,
    to: &Destination<'_>,
) -> Result<Committed, Refusal> {
    let (wanted, place) = (&version.entry, &saver.place);
    let (mut inode, mut lsn) = (saver.saved.inode, saver.saved.lsn);
    let mut merged = None;
    if saver.sent.range != (0..wanted.size) {
        let file = merged.insert(Box::pin(Unnamed::beside(&saver.fs, place)).await?);
        (inode, lsn) = (file.inode, Box::pin(merge(saver, file)).await?);
    }
    let (from, when) = (Address::below(MAIN_TREE, inode, "")?, When::Lsn(lsn));
    let arrived = Box::pin(saver.fs.stat(&from, when)).await?.value;
    let are_known = arrived.crc32c != 0 && wanted.crc32c != 0;
    if arrived.size != wanted.size || (are_known && arrived.crc32c != wanted.crc32c) {
        return Err(unusable(place, "its size or its checksum is wrong"));
    }
    Box::pin(to.copy_from(&from, when)).await
}

/// Makes `file` a copy of the destination, with the saved bytes in their range. Returns the LSN of that version.
async fn merge(saver: &Saver, file: &Unnamed) -> Result<u64, Refusal> {
    let (fs, range) = (&file.fs, &saver.sent.range);
    let copied = Box::pin(fs.copy(&saver.place, When::Head, &file.at, false)).await?;
    let from = Address::below(MAIN_TREE, saver.saved.inode, "")?;
    let (mut lsn, mut offset) = (copied.lsn, range.start);
    while offset < range.end {
        let rest = CopiedRange {
            from_offset: offset - range.start,
            to_offset: offset,
            length: range.end - offset,
        };
        let copied = Box::pin(fs.copy_range(&from, &file.at, rest)).await?;
        if copied.bytes == 0 {
            return Err(unusable(&saver.place, "some of its bytes are missing"));
        }
        (lsn, offset) = (copied.lsn, offset + copied.bytes);
    }
    Ok(lsn)
}

fn unusable(place: &Address, why: &str) -> Refusal {
    let what = format!("cannot continue the write of {place}");
    Refusal::new(Code::Mismatch, what, why)
}

/// Bytes that the destination has lost do not hinder a new write, unlike those of the source.
fn lost_here(place: &Address, refusal: Refusal) -> Refusal {
    match refusal.code() {
        Code::Lost => unusable(place, "some of its bytes are lost"),
        _ => refusal,
    }
}

/// Returns whether a write that begins at its first byte would fail too, or the refused request may still take effect.
fn hinders_any_write(refusal: &Refusal) -> bool {
    !matches!(Hindrance::of(refusal), Hindrance::Lasting)
        || matches!(refusal.code(), Code::Denied | Code::Exists)
        || refusal.is_retryable()
        || refusal.is_data_loss()
}
