//! Gathers the short extents at the end of a file into one extent while bytes are appended. So a log file that is
//! written line by line has about as many extents as a file that was put.

use dfs_wire::v1::mutate;
use dfs_wire::{Refusal, limits, v1};
use futures::TryStreamExt;

use crate::address::Address;
use crate::fs::Fs;
use crate::ops::stat::{ExtentsAt, length};
use crate::when::When;

/// Longer appends are not gathered.
pub(super) const SHORT_BYTES: u64 = limits::EXTENT_BYTES_MAX as u64 / 2;
/// Extents are gathered when their number is a multiple of this: bytes are seldom written again, and few short
/// extents wait.
pub(super) const EVERY: u32 = 16;

impl Fs {
    /// Replaces the last short extents of a file by one extent. Readers and other writers see no difference.
    pub(super) async fn gather(&self, at: &Address) {
        if let Err(refusal) = self.gather_last(at).await {
            self.note_upload(false);
            // A later append tries again. Released builds refuse splices.
            tracing::debug!(%refusal, "the short extents of a file were not joined");
        }
    }

    async fn gather_last(&self, at: &Address) -> Result<(), Refusal> {
        let last = self.stat_with_part(at, When::Head, ExtentsAt::End).await?;
        // Another client may write a patch again without changing its reference.
        let mut runs = last.extents().rsplit(v1::ExtentRef::is_patch);
        let short = short(runs.next().unwrap_or_default());
        if short.len() < 2 {
            return Ok(());
        }
        let replaced = short.iter().map(length).sum::<u64>();
        let (name, extents) = (at.to_string(), &self.shared.extents);
        let storage = self.storage_like(at, &last).await?;
        let mut writer = self.writer(storage, Some(replaced));
        let mut parts =
            extents.read_with(short, &last.entry.capabilities, 0..replaced, Some(&name));
        while let Some(part) = parts.try_next().await? {
            writer.push_part(part).await?;
        }
        let stored = writer.finish().await?;
        let content = v1::Content {
            size: stored.size,
            crc32c: stored.crc32c,
            extents: stored.extents,
            ..v1::Content::default()
        };
        let splice = v1::Splice {
            path: Some(at.to_wire()),
            offset: last.ends - replaced,
            length: replaced,
            content: Some(content),
            if_extents: short.to_vec(),
        };
        self.mutate(at, mutate::Op::Splice(splice)).await.map(drop)
    }
}

/// Chooses the last extents that one extent of at most 8 MiB can replace. The first of them is no longer than all
/// later ones together. So each time a byte is written again, the extent that holds it has about doubled.
fn short(extents: &[v1::ExtentRef]) -> &[v1::ExtentRef] {
    let (mut begins, mut following) = (extents.len(), 0);
    for (at, extent) in extents.iter().enumerate().rev() {
        let length = length(extent);
        if following + length > limits::EXTENT_BYTES_MAX as u64 {
            break;
        }
        if length <= following {
            begins = at;
        }
        following += length;
    }
    &extents[begins..]
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Appends this many times, and gathers as `Fs::append` does. Returns the extents, and the number of bytes that
    /// were written.
    fn appended(times: u64, length_of: impl Fn(u64) -> u64) -> (Vec<v1::ExtentRef>, u64) {
        let (mut extents, mut written) = (vec![extent(1)], 0);
        for time in 0..times {
            if extents.len().is_multiple_of(EVERY as usize) {
                let last = &extents[extents.len().saturating_sub(64)..];
                let (count, bytes) = (short(last).len(), short(last).iter().map(length).sum());
                if count > 1 {
                    extents.truncate(extents.len() - count);
                    extents.push(extent(bytes));
                    written += bytes;
                }
            }
            extents.push(extent(length_of(time)));
            written += length_of(time);
        }
        (extents, written)
    }

    fn extent(length: u64) -> v1::ExtentRef {
        v1::ExtentRef {
            length: length as u32,
            ..v1::ExtentRef::default()
        }
    }

    #[test]
    fn lines_lie_in_few_extents_and_are_written_few_times() {
        let lengths: [fn(u64) -> u64; 5] = [
            |_| 100,
            |_| 5000,
            |time| 1 + time * 7919 % 16_000,
            |time| if time.is_multiple_of(50) { 200_000 } else { 80 },
            |time| if time.is_multiple_of(50) { 3 << 20 } else { 80 },
        ];
        for (case, length_of) in lengths.into_iter().enumerate() {
            let (extents, written) = appended(100_000, length_of);
            let size = extents.iter().map(length).sum::<u64>();
            let enough = size / SHORT_BYTES + 40;
            assert!((extents.len() as u64) < enough, "{case}: {}", extents.len());
            assert!(written / size < 12, "{case}: {written} for {size}");
        }
    }
}
