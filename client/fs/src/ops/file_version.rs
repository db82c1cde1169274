//! Reads one version of a file at random offsets, and finds its holes. Only the extents near these offsets are looked up.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use dfs_extents::filled;
use dfs_wire::{Code, Refusal, v1};
use futures::TryStreamExt;
use parking_lot::Mutex;

use crate::address::Address;
use crate::dialog::with_opened;
use crate::entry::{Entry, Seen};
use crate::fs::Fs;
use crate::known::no_file;
use crate::ops::stat::{ExtentsAt, InPart, length};
use crate::ops::unexpected_answer;
use crate::when::When;

/// The number of extents that a version remembers: about 1 MiB, for 128 GiB of a file with whole extents.
const EXTENTS_KEPT: usize = 16_384;
/// Each remembered part also has the patches of the file.
const PARTS_KEPT: usize = 32;

/// A file as it was at one moment. Several tasks can read it at the same time.
///
/// It can be read as long as the retention keeps that moment, and after that as long as the file does not change.
/// Otherwise reads are refused with `Trimmed`.
pub struct FileVersion {
    fs: Fs,
    at: Address,
    /// It has content only if its bytes are inline.
    entry: Seen<Entry>,
    /// The newest part comes first.
    parts: Mutex<VecDeque<Arc<InPart>>>,
}

impl Fs {
    /// Looks a file up with its first extents, in one request. `WrongKind` for all other entries, also for a symlink.
    pub async fn open_version(&self, at: &Address, when: When) -> Result<FileVersion, Refusal> {
        let mut first = self.stat_with_part(at, when, ExtentsAt::Near(0)).await?;
        unshare(&mut first.entry.value);
        let mut entry = first.entry.clone();
        if !entry.is_file() {
            return Err(no_file(at, &entry));
        }
        if entry.extents > 0 {
            (entry.value.content, entry.value.capabilities) = (None, Vec::new());
        }
        Ok(FileVersion {
            fs: self.clone(),
            at: at.clone(),
            entry,
            parts: Mutex::new(VecDeque::from([Arc::new(first)])),
        })
    }
}

impl FileVersion {
    /// Returns the entry, and the moment at which it was looked up.
    pub fn entry(&self) -> &Seen<Entry> {
        &self.entry
    }

    /// Returns the bytes of a range, without those beyond the end of the file. Holes are zeros.
    pub async fn read(&self, range: Range<u64>) -> Result<Bytes, Refusal> {
        let parts = self.read_parts(range).await?;
        Ok(match <[Bytes; 1]>::try_from(parts) {
            Ok([whole]) => whole,
            Err(parts) => parts.concat().into(),
        })
    }

    /// Does the same without copying the bytes into one piece.
    pub async fn read_parts(&self, range: Range<u64>) -> Result<Vec<Bytes>, Refusal> {
        let (name, end) = (self.at.to_string(), range.end.min(self.entry.size));
        let (mut offset, mut all, mut is_fresh) = (range.start, Vec::<Bytes>::new(), false);
        if let Some(inline) = &self.entry.content {
            let bytes = self.fs.read_content(&name, Some(inline), Some(range))?;
            (all, offset) = (bytes.try_collect().await?, end);
        }
        while offset < end {
            let found = self.part_with(offset, ExtentsAt::Near(offset)).await?;
            let (extents, until) = (&self.fs.shared.extents, end.min(found.ends));
            let parts = extents.read_part(found.part(), offset..until, Some(&name));
            match filled(parts).try_collect::<Vec<Bytes>>().await {
                Ok(more) => {
                    all.extend(more);
                    (offset, is_fresh) = (until, false);
                }
                // The capabilities have expired (FOLD-B20), or the extents have moved (FOLD-B13).
                Err(refusal) if !is_fresh && is_outdated(refusal.code()) => {
                    self.parts.lock().clear();
                    is_fresh = true;
                }
                Err(refusal) => return Err(refusal),
            }
        }
        Ok(all)
    }

    /// Returns the first byte from `offset` on that is not in a hole, as `SEEK_DATA` does. `None`: there is none.
    pub async fn seek_data(&self, offset: u64) -> Result<Option<u64>, Refusal> {
        let found = self.seek(offset, |extent| !extent.is_hole()).await?;
        Ok((found < self.entry.size).then_some(found))
    }

    /// Returns the first byte from `offset` on that is in a hole, or else the size, as `SEEK_HOLE` does. `None`: the file
    /// has no byte at `offset`.
    pub async fn seek_hole(&self, offset: u64) -> Result<Option<u64>, Refusal> {
        let found = self.seek(offset, v1::ExtentRef::is_hole).await?;
        Ok((offset < self.entry.size).then_some(found))
    }

    /// Returns the size if no extent is the wanted one.
    async fn seek(
        &self,
        mut offset: u64,
        is_wanted: fn(&v1::ExtentRef) -> bool,
    ) -> Result<u64, Refusal> {
        // Inline bytes are like one patch.
        if self.entry.extents == 0 {
            let is_found = is_wanted(&v1::ExtentRef::of_patch(1));
            return Ok(if is_found { offset } else { self.entry.size });
        }
        while offset < self.entry.size {
            let found = self.part_with(offset, ExtentsAt::Offset(offset)).await?;
            let mut begins = found.begins;
            for extent in found.extents() {
                let ends = begins + length(extent);
                if offset < ends && is_wanted(extent) {
                    return Ok(offset.max(begins));
                }
                begins = ends;
            }
            offset = found.ends;
        }
        Ok(self.entry.size)
    }

    /// Returns extents of which one has this byte. Asks for `wanted` unless such extents are remembered.
    async fn part_with(&self, offset: u64, wanted: ExtentsAt) -> Result<Arc<InPart>, Refusal> {
        let has_byte = |part: &InPart| (part.begins..part.ends).contains(&offset);
        let known = self
            .parts
            .lock()
            .iter()
            .find(|part| has_byte(part))
            .cloned();
        if let Some(known) = known {
            return Ok(known);
        }
        let mut found = with_opened(self.entry.inode, Box::pin(self.look_up(wanted))).await?;
        if !has_byte(&found) {
            return Err(unexpected_answer("the extents of a file"));
        }
        unshare(&mut found.entry.value);
        let found = Arc::new(found);
        self.remember(found.clone());
        Ok(found)
    }

    async fn look_up(&self, wanted: ExtentsAt) -> Result<InPart, Refusal> {
        let (fs, then) = (&self.fs, When::Lsn(self.entry.lsn));
        let too_old = match fs.stat_with_part(&self.at, then, wanted).await {
            Err(refusal) if refusal.code() == Code::Trimmed => refusal,
            found => return found,
        };
        let version = |entry: &Entry| (entry.inode, entry.lsn);
        match fs.stat_with_part(&self.at, When::Head, wanted).await {
            Ok(now) if version(&now.entry.value) == version(&self.entry.value) => Ok(now),
            _ => Err(too_old),
        }
    }

    fn remember(&self, part: Arc<InPart>) {
        let (mut parts, mut extents) = (self.parts.lock(), 0);
        parts.push_front(part);
        parts.truncate(PARTS_KEPT);
        parts.retain(|part| {
            extents += part.extents().len();
            extents <= EXTENTS_KEPT
        });
    }
}

/// Copies the bytes in the entry of a file. A slice would keep the receive buffer, which an earlier answer may have enlarged.
fn unshare(entry: &mut Entry) {
    let copy = |bytes: &mut Bytes| *bytes = Bytes::copy_from_slice(bytes);
    copy(&mut entry.name);
    entry.capabilities.iter_mut().for_each(copy);
    if let Some(content) = &mut entry.content {
        copy(&mut content.inline);
        for patch in content.patches.iter_mut().flat_map(|it| &mut it.patches) {
            copy(&mut patch.data);
        }
    }
}

/// A unit that was started again does not know what it has deleted, so such bytes look lost.
fn is_outdated(code: Code) -> bool {
    matches!(code, Code::Denied | Code::Trimmed | Code::Lost)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kept_entry_frees_the_buffer_of_its_answer() {
        let buffer = Bytes::from(vec![1, 2, 3, 4]);
        let patches = vec![v1::Patch {
            data: buffer.slice(..1),
            ..v1::Patch::default()
        }];
        let wire = v1::Entry {
            kind: v1::Kind::File as i32,
            name: buffer.slice(1..2),
            capabilities: vec![buffer.slice(2..3)],
            content: Some(v1::Content {
                inline: buffer.slice(3..),
                patches: Some(Box::new(v1::Patches { patches })),
                ..v1::Content::default()
            }),
            ..v1::Entry::default()
        };
        let mut entry = Entry::from_wire(wire).unwrap();
        unshare(&mut entry);
        assert!(buffer.is_unique());
        assert_eq!(entry.name, buffer.slice(1..2));
    }
}
