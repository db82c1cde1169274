//! Copies a file by reference, also from the past. No bytes are moved.

use dfs_wire::v1::mutate;
use dfs_wire::{Refusal, v1};

use crate::address::Address;
use crate::dialog::with_opened;
use crate::entry::Committed;
use crate::fs::Fs;
use crate::when::When;

/// A copy always has the mode, owner, extended attributes and ACL of its source.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CopyOptions {
    /// Refused with `Exists` if there is a file.
    pub create_only: bool,
    /// The copy also keeps the time of its source, in the same record. Otherwise its time is the time of the copy.
    pub keep_time: bool,
}

impl Fs {
    /// Copies the file `from`, as it was at `when`, to `to`. With `create_only`, refused with `Exists` if there is a
    /// file.
    pub async fn copy(
        &self,
        from: &Address,
        when: When,
        to: &Address,
        create_only: bool,
    ) -> Result<Committed, Refusal> {
        let options = CopyOptions {
            create_only,
            keep_time: false,
        };
        self.copy_with(from, when, to, options).await
    }

    /// Does the same with further options.
    pub async fn copy_with(
        &self,
        from: &Address,
        when: When,
        to: &Address,
        options: CopyOptions,
    ) -> Result<Committed, Refusal> {
        let mode = match options.create_only {
            true => v1::CommitMode::Create,
            false => v1::CommitMode::Replace,
        };
        let copy = v1::Copy {
            mode: mode as i32,
            keep_time: options.keep_time,
            ..v1::Copy::default()
        };
        self.copy_as(from, when, to, copy).await
    }

    /// Copies only the bytes. Creates or replaces `to` in one record with these attributes, as a write does.
    pub async fn copy_bytes(
        &self,
        from: &Address,
        when: When,
        to: &Address,
        attr: v1::Attr,
    ) -> Result<Committed, Refusal> {
        let copy = v1::Copy {
            mode: v1::CommitMode::Replace as i32,
            attr: Some(attr),
            ..v1::Copy::default()
        };
        self.copy_as(from, when, to, copy).await
    }

    pub(crate) async fn copy_as(
        &self,
        from: &Address,
        when: When,
        to: &Address,
        copy: v1::Copy,
    ) -> Result<Committed, Refusal> {
        let opened = from.known().map_or(0, |known| known.inode);
        let (from, when) = &Box::pin(self.source_at(from, when)).await?;
        let when = *when;
        // Every attempt must see the same source: the state at one LSN, or the current state when the primary plans
        // the copy.
        let from_view = match when {
            When::Head => None,
            When::Lsn(_) => self.view(when),
            _ => self.view(self.resolve(when).await?.when()),
        };
        let copy = v1::Copy {
            from: Some(from.to_wire()),
            from_view,
            to: Some(to.to_wire()),
            ..copy
        };
        with_opened(opened, Box::pin(self.mutate(to, mutate::Op::Copy(copy)))).await
    }

    /// Returns a name and a moment at which the source has the content that it has at `when`.
    async fn source_at(&self, from: &Address, when: When) -> Result<(Address, When), Refusal> {
        if from.known().is_none() {
            return Ok((from.clone(), when));
        }
        let seen = self.stat(from, when).await?;
        let lsn = match seen.links {
            0 => seen.value.lsn, // the entry had that name when this version was made
            _ => seen.lsn,
        };
        Ok((from.now_at(&seen), When::Lsn(lsn)))
    }
}
