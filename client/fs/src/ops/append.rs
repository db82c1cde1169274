//! Appends bytes to the end of an existing file.

use bytes::Bytes;
use dfs_wire::v1::{StateCause, mutate};
use dfs_wire::{Code, Refusal, v1};

use crate::address::Address;
use crate::entry::Committed;
use crate::fs::Fs;
use crate::ops::gather;
use crate::ops::policy::Storage;
use crate::ops::stat::ExtentsAt;
use crate::ops::write::{For, Source, WriteOptions};
use crate::when::When;

/// The number of attempts. If other clients replace a file this often while it is appended to or truncated, the
/// client gives up.
pub(crate) const TRIES_MAX: u32 = 16;

#[derive(Clone, Debug, Default)]
pub struct AppendOptions {
    /// Refused with `Conflict` unless the file has this size.
    pub if_size: Option<u64>,
    /// The expected length, if it is known.
    pub size: Option<u64>,
    /// Refuses with `State` if some bytes of the file would be in the record and others in extents. Otherwise the
    /// client first moves the file to extents. This takes a record of its own, which changes no byte of the file.
    pub one_record: bool,
}

impl Fs {
    /// Appends atomically: readers see all of it or nothing. `NotFound` if there is no file.
    pub async fn append(
        &self,
        at: &Address,
        source: Source,
        options: AppendOptions,
    ) -> Result<Committed, Refusal> {
        let fs = self.clone().for_upload();
        let appending = Box::pin(fs.store_and_join(at, source, options));
        self.as_one("append", appending).await
    }

    /// Appends to the file, or makes it with these bytes. Other clients may make, move or remove it while the source is read.
    /// With an `if_size` above 0, a missing file is not made.
    pub async fn create_or_append(
        &self,
        at: &Address,
        source: Source,
        options: AppendOptions,
    ) -> Result<Committed, Refusal> {
        if options.if_size.is_some_and(|size| size > 0) {
            return Box::pin(self.append(at, source, options)).await;
        }
        let fs = self.clone().for_upload();
        let appending = Box::pin(fs.store_and_create_or_join(at, source, options));
        self.as_one("append", appending).await
    }

    async fn store_and_create_or_join(
        &self,
        at: &Address,
        source: Source,
        options: AppendOptions,
    ) -> Result<Committed, Refusal> {
        let mut is_there = self.find(at, When::Head).await?.is_some();
        let purpose = match is_there {
            true => For::Existing,
            false => For::New(None),
        };
        let content = self.store(at, source, options.size, purpose).await?;
        let new = WriteOptions {
            create_only: true,
            ..WriteOptions::default()
        };
        let creator = self.for_write(&new);
        for _ in 1..TRIES_MAX {
            let content = content.clone();
            let done = match is_there {
                true => Box::pin(self.join_stored(at, content, options.clone())).await,
                false => Box::pin(creator.commit_stored(at, content, new.clone(), purpose)).await,
            };
            match (is_there, done.as_ref().map_err(Refusal::code)) {
                (true, Err(Code::NotFound)) | (false, Err(Code::Exists)) => is_there = !is_there,
                _ => return done,
            }
        }
        Box::pin(self.join_stored(at, content, options)).await
    }

    async fn store_and_join(
        &self,
        at: &Address,
        source: Source,
        options: AppendOptions,
    ) -> Result<Committed, Refusal> {
        let content = self.store(at, source, options.size, For::Existing).await?;
        self.join_stored(at, content, options).await
    }

    async fn join_stored(
        &self,
        at: &Address,
        mut content: v1::Content,
        options: AppendOptions,
    ) -> Result<Committed, Refusal> {
        let tries = if options.one_record { 1 } else { TRIES_MAX };
        let is_short = content.size < gather::SHORT_BYTES && !self.dry_run;
        if tries > 1 && is_short {
            content = self.prepare(at, content).await?;
        }
        let mut fs = self.clone();
        for _ in 1..tries {
            match fs.join(at, content.clone(), options.if_size).await {
                Err(refusal) if !self.needs_extents(&refusal).await => return Err(refusal),
                Err(_) => {}
                done => return done,
            }
            // A file cannot have bytes in the record and bytes in extents, so extents are used.
            match content.inline.is_empty() {
                true => fs = fs.move_to_extents(at).await?,
                false => {
                    let storage = self.storage_to_add(at).await?;
                    content = self.in_extents(content, storage).await?;
                }
            }
        }
        fs.join(at, content, options.if_size).await
    }

    /// Returns whether a change was refused because it needs the bytes of the file in extents.
    pub(super) async fn needs_extents(&self, refusal: &Refusal) -> bool {
        match refusal.state_cause() {
            StateCause::NeedsExtents => true,
            // Older servers name no cause, and neither does a refusal that is repeated from a slot (FOLD-S3).
            StateCause::Unspecified => {
                refusal.code() == Code::State
                    && !Box::pin(self.safe_mode())
                        .await
                        .is_ok_and(|seen| seen.value.is_some())
            }
            _ => false,
        }
    }

    /// Stores the bytes in extents if the file lies in extents. Sometimes also gathers short extents.
    async fn prepare(&self, at: &Address, content: v1::Content) -> Result<v1::Content, Refusal> {
        // The append itself reports what is wrong with the path.
        let Ok((end, last)) = self.last_part(at).await else {
            return Ok(content);
        };
        let extents = last.entry.extents;
        if extents == 0 {
            return Ok(content);
        }
        if extents.is_multiple_of(gather::EVERY) && self.if_lsn.is_none() {
            self.gather(&end).await;
        }
        let storage = self.storage_like(&end, &last).await?;
        match self.in_extents(content.clone(), storage).await {
            // The append itself is refused too, and names the file.
            Err(refusal) if refusal.state_cause() == StateCause::SafeMode => Ok(content),
            stored => stored,
        }
    }

    pub(super) async fn join(
        &self,
        at: &Address,
        content: v1::Content,
        if_size: Option<u64>,
    ) -> Result<Committed, Refusal> {
        let append = |at: Address| {
            let append = v1::Append {
                path: Some(at.to_wire()),
                content: Some(content.clone()),
                if_size,
            };
            async move { self.mutate(&at, mutate::Op::Append(append)).await }
        };
        self.at_end_of_links(at, append).await
    }

    /// Stores the same bytes in extents instead of the record.
    pub(super) async fn in_extents(
        &self,
        content: v1::Content,
        storage: Storage,
    ) -> Result<v1::Content, Refusal> {
        if content.inline.is_empty() {
            return Ok(content);
        }
        let mut writer = self.writer(storage, Some(content.size));
        writer.push(content.inline).await?;
        let stored = writer.finish().await?;
        Ok(v1::Content {
            size: stored.size,
            crc32c: stored.crc32c,
            inline: Bytes::new(),
            extents: stored.extents,
            patches: None,
        })
    }

    /// Moves the content to extents. Readers see no difference, and nothing happens if the file has changed since.
    /// Returns a client whose condition on the version, if there is one, is the version that this made.
    pub(crate) async fn move_to_extents(&self, at: &Address) -> Result<Fs, Refusal> {
        let at = &self.follow_links(at, When::Head).await?.0;
        let entry = self
            .stat_with_part(at, When::Head, ExtentsAt::Offset(0))
            .await?
            .entry;
        let content = entry.content.clone().unwrap_or_default();
        if content.inline.is_empty() {
            return Ok(self.clone());
        }
        let attr = v1::Attr {
            mode: entry.mode,
            uid: entry.uid,
            gid: entry.gid,
            mtime_ns: entry.mtime_ns,
        };
        let storage = self.storage_at(at).await?;
        let commit = v1::Commit {
            path: Some(at.to_wire()),
            attr: Some(attr),
            content: Some(self.in_extents(content, storage).await?),
            mode: v1::CommitMode::Replace as i32,
            if_lsn: Some(entry.value.lsn),
        };
        let fs = self.copying_owners();
        match fs.mutate(at, mutate::Op::Commit(commit)).await {
            Err(refusal) if refusal.code() == Code::Conflict => Ok(self.clone()),
            moved => {
                let lsn = moved?.lsn;
                Ok(self.with_if_lsn(self.if_lsn.map(|_| lsn)))
            }
        }
    }
}
