//! Copies a range of a file into a file by reference, as `copy_file_range(2)` does (FOLD-W8).

use dfs_wire::limits::{FILE_BYTES_MAX, INLINE_BYTES_MAX};
use dfs_wire::v1::{StateCause, mutate};
use dfs_wire::{Refusal, v1};

use crate::address::Address;
use crate::entry::Committed;
use crate::fs::Fs;
use crate::ops::write_ranges::Writes;
use crate::when::{Consistency, When};

/// Says which bytes are copied, and where they are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CopiedRange {
    pub from_offset: u64,
    /// It may be beyond the end of the target.
    pub to_offset: u64,
    pub length: u64,
}

/// The result of [`Fs::copy_range`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Copied {
    pub lsn: u64,
    /// 0 only if the source has no bytes in the range.
    pub bytes: u64,
}

impl Fs {
    /// Copies the beginning of a range of the present content of `from`, in one record. Call it again for the rest: one call
    /// copies some hundred extents at most. Holes stay holes, and both files may be the same. `State` while older builds run
    /// in the cluster.
    pub async fn copy_range(
        &self,
        from: &Address,
        to: &Address,
        mut range: CopiedRange,
    ) -> Result<Copied, Refusal> {
        let (from, to) = (&self.file_at(from).await?, &self.file_at(to).await?);
        range.length = range.length.min(FILE_BYTES_MAX);
        loop {
            let refusal = match Box::pin(self.copy_references(from, to, range)).await {
                Ok(done) => {
                    let (lsn, bytes) = (done.lsn, done.entries);
                    return Ok(Copied { lsn, bytes });
                }
                Err(refusal) => refusal,
            };
            match refusal.state_cause() {
                StateCause::TooManyExtents if range.length > 1 => range.length /= 2,
                StateCause::PatchesFull => {
                    return Box::pin(self.copy_by_writing(from, to, range)).await;
                }
                _ => return Err(refusal),
            }
        }
    }

    async fn copy_references(
        &self,
        from: &Address,
        to: &Address,
        range: CopiedRange,
    ) -> Result<Committed, Refusal> {
        let with_source = |source: v1::Path, from_inode: u64| {
            self.at_its_place(to, move |target: v1::Path, to_inode: u64| {
                let copy = v1::CopyRange {
                    from: Some(source.clone()),
                    from_inode,
                    from_offset: range.from_offset,
                    to: Some(target),
                    to_inode,
                    to_offset: range.to_offset,
                    length: range.length,
                };
                self.mutate_there(to, mutate::Op::CopyRange(copy))
            })
        };
        self.at_its_place(from, with_source).await
    }

    /// Copies bytes that are in the entry of the source, if the entry of the target has no room for them.
    async fn copy_by_writing(
        &self,
        from: &Address,
        to: &Address,
        range: CopiedRange,
    ) -> Result<Copied, Refusal> {
        let length = range.length.min(INLINE_BYTES_MAX as u64);
        let wanted = range.from_offset..range.from_offset.saturating_add(length);
        let newest = self.with_consistency(Consistency::Linearizable);
        let reading = Box::pin(newest.read(from, When::Head, Some(wanted))).await?;
        let read = reading.collect().await?;
        let bytes = read.len() as u64;
        let written = self.write_ranges(to, Writes::at(range.to_offset, read));
        let lsn = written.await?.lsn;
        Ok(Copied { lsn, bytes })
    }
}
