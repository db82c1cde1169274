//! Reads and changes objects: files that are named by a bucket and a key (FOLD-O rules). Symlinks are not followed.

use std::fmt;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use dfs_extents::{Parts, filled};
use dfs_wire::compression::KNOWN;
use dfs_wire::objects::ObjectDone;
use dfs_wire::v1::answer::Body;
use dfs_wire::v1::change_object::Change;
use dfs_wire::v1::mutate;
use dfs_wire::v1::object_request::Wanted;
use dfs_wire::v1::request::Op;
use dfs_wire::{Code, Refusal, v1};
use futures::stream::{self, BoxStream, StreamExt, TryStreamExt};

use crate::address::Address;
use crate::entry::Seen;
use crate::fs::Fs;
use crate::ops::policy::Storage;
use crate::ops::write::{Bounds, First, Source, inline, inline_bytes_max};
use crate::when::When;

/// The bytes of an object come from a client that may stall. A shorter time would cut the extents of healthy uploads.
const GIVE_WAY_AFTER: Duration = Duration::from_secs(1);

/// A key in a bucket. Any directory can be a bucket.
#[derive(Clone, Debug)]
pub struct ObjectAddress {
    pub bucket: Address,
    pub key: String,
}

impl fmt::Display for ObjectAddress {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}/{}", self.bucket, self.key)
    }
}

impl Fs {
    /// Asks for an object, a listing, the parts of an upload, or the settings of a bucket. `NotFound`: there is no such
    /// bucket.
    pub async fn objects(
        &self,
        at: &ObjectAddress,
        when: When,
        wanted: Wanted,
    ) -> Result<Seen<v1::ObjectPage>, Refusal> {
        let request = v1::ObjectRequest {
            bucket: Some(at.bucket.to_wire()),
            key: at.key.clone(),
            view: self.view(when),
            wanted: Some(wanted),
        };
        let page = self.ask(
            "objects",
            Op::Objects(Box::new(request)),
            |body| match body {
                Body::Objects(page) => Some(*page),
                _ => None,
            },
        );
        page.await
    }

    /// Looks an object up. With an offset, the page has what [`Fs::object_bytes`] needs to read from there on.
    pub async fn object(
        &self,
        at: &ObjectAddress,
        when: When,
        version: Option<u64>,
        content_offset: Option<u64>,
    ) -> Result<Seen<v1::ObjectPage>, Refusal> {
        let get = v1::GetObject {
            version,
            content_offset,
            codecs: KNOWN,
        };
        self.objects(at, when, Wanted::Get(get)).await
    }

    /// Reads a range within an object that [`Fs::object`] has found. A later change of the key has no effect on the bytes.
    pub fn object_bytes(
        &self,
        at: &ObjectAddress,
        found: Seen<v1::ObjectPage>,
        range: Range<u64>,
    ) -> BoxStream<'static, Result<Bytes, Refusal>> {
        self.object_bytes_in_steps(at, found, range, u64::MAX)
    }

    /// Does the same, but loads at most `step_bytes` at a time, so that a reader who pauses keeps little memory.
    pub fn object_bytes_in_steps(
        &self,
        at: &ObjectAddress,
        found: Seen<v1::ObjectPage>,
        range: Range<u64>,
        step_bytes: u64,
    ) -> BoxStream<'static, Result<Bytes, Refusal>> {
        let reader = ObjectReader {
            fs: self.clone(),
            at: at.clone(),
            lsn: found.lsn,
            info: info_of(&found).cloned().unwrap_or_default(),
            file: found.value.file.unwrap_or_default(),
            left: range,
            step_bytes: step_bytes.max(1),
            parts: None,
            parts_end: 0,
            is_fresh: false,
        };
        let parts = stream::try_unfold(Box::new(reader), |mut reader| async move {
            let part = reader.next().await?;
            Ok::<_, Refusal>(part.map(|part| (part, reader)))
        });
        filled(parts.boxed())
    }

    /// FS-F3: stores the bytes for an object. If they fit a record, this needs no request. A client that runs for long
    /// uses one [`Fs::for_upload`] for this and for the change.
    pub async fn store_object(
        &self,
        at: &ObjectAddress,
        source: Source,
        size: Option<u64>,
    ) -> Result<v1::Content, Refusal> {
        // The primary accepts inline bytes even if the setting has been reduced, so the last known one is enough.
        let grant = self.shared.session.grant(self.shared.dialog.deadline());
        let inline_max = inline_bytes_max(&grant.await?.settings);
        self.store_for_key(at, source, size, inline_max).await
    }

    /// Does the same for a part of an upload, which must be in extents.
    pub async fn store_part(
        &self,
        at: &ObjectAddress,
        source: Source,
        size: Option<u64>,
    ) -> Result<v1::Content, Refusal> {
        self.store_for_key(at, source, size, 0).await
    }

    async fn store_for_key(
        &self,
        at: &ObjectAddress,
        mut source: Source,
        size: Option<u64>,
        inline_max: usize,
    ) -> Result<v1::Content, Refusal> {
        let mut first = First::default();
        // If the size is too large, the caller is checked before a byte is taken from the source.
        let may_fit = size.is_none_or(|size| size <= inline_max as u64);
        if self.dry_run || (may_fit && first.is_all(&mut source, inline_max).await?) {
            return Ok(inline(first.parts));
        }
        let policy = Box::pin(self.objects(at, When::Head, Wanted::Policy(true)));
        let directory = policy.await?.value.file.unwrap_or_default();
        let inherited = directory.policy.and_then(|policy| policy.redundancy);
        let codec = directory
            .compression
            .map(|it| self.codec.unwrap_or(it.codec()));
        let storage = Storage {
            redundancy: self.redundancy.or(inherited),
            codec: codec.unwrap_or_default(),
        };
        let settings = self.settings_in_force().await?;
        let span = self.shared.dialog.step("fs.store");
        let bounds = Bounds {
            whole: None,
            give_way_after: Some(GIVE_WAY_AFTER),
        };
        let storing = self.store_in_extents(first.parts, source, size, storage, &settings, bounds);
        span.covers(Box::pin(storing)).await
    }

    /// Changes a key in one record. `content` is from [`Fs::store_object`] or [`Fs::store_part`].
    pub async fn change_object(
        &self,
        at: &ObjectAddress,
        change: Change,
        condition: Option<v1::ObjectCondition>,
        content: Option<v1::Content>,
    ) -> Result<Seen<ObjectDone>, Refusal> {
        let op = mutate::Op::ChangeObject(Box::new(v1::ChangeObject {
            bucket: Some(at.bucket.to_wire()),
            key: at.key.clone(),
            condition,
            content,
            change: Some(change),
        }));
        let committed = Box::pin(self.mutate_there(at, op)).await?;
        let done = v1::Done {
            inode: committed.inode,
            entries: committed.entries,
            ..v1::Done::default()
        };
        Ok(Seen {
            lsn: committed.lsn,
            log_time_us: committed.log_time_us,
            value: done.into(),
        })
    }
}

fn info_of(page: &v1::ObjectPage) -> Option<&v1::ObjectInfo> {
    page.objects.first()?.info.as_ref()
}

/// Has only some thousand extents of the object at a time.
struct ObjectReader {
    fs: Fs,
    at: ObjectAddress,
    /// The moment at which the object was looked up.
    lsn: u64,
    info: v1::ObjectInfo,
    file: v1::Entry,
    /// The bytes that were not delivered yet.
    left: Range<u64>,
    step_bytes: u64,
    parts: Option<Parts>,
    /// The offset at which `parts` ends.
    parts_end: u64,
    /// The extents were looked up again, and nothing has been delivered since.
    is_fresh: bool,
}

impl ObjectReader {
    async fn next(&mut self) -> Result<Option<dfs_extents::Part>, Refusal> {
        while !self.left.is_empty() {
            if self.parts.is_none() {
                self.parts = self.known_parts()?;
            }
            let next = match &mut self.parts {
                Some(parts) => parts.try_next().await,
                None => Ok(None),
            };
            match next {
                Ok(Some(part)) => {
                    self.left.start += part.length();
                    self.is_fresh = false;
                    // FS-F4: a reader who knows the length stops at the last byte, so the checksum is compared before.
                    if let Some(parts) = self.parts.as_mut().filter(|_| self.left.is_empty()) {
                        parts.try_next().await?;
                    }
                    return Ok(Some(part));
                }
                // The extents of the next step may be known too.
                Ok(None) if self.parts.is_some() && self.left.start == self.parts_end => {
                    self.parts = None;
                    continue;
                }
                Ok(None) if self.is_fresh => {
                    let why = "its extents end before its size";
                    return Err(Refusal::new(Code::Corrupt, self.at.to_string(), why));
                }
                Ok(None) => {}
                // The extents may have moved to other groups, or their capabilities have expired.
                Err(refusal) => {
                    let codes = [Code::Trimmed, Code::Lost, Code::Denied];
                    if self.is_fresh || !codes.contains(&refusal.code()) {
                        return Err(self.fs.why_unread(When::Lsn(self.lsn), refusal).await);
                    }
                }
            }
            Box::pin(self.look_again()).await?;
        }
        Ok(None)
    }

    /// Begins to read the next bytes, if their extents are known.
    fn known_parts(&mut self) -> Result<Option<Parts>, Refusal> {
        let Some(content) = &self.file.content else {
            return Ok(None);
        };
        let lengths = content.extents.iter().map(|it| u64::from(it.length));
        let begins = self.file.content_offset;
        let known = begins..begins + lengths.sum::<u64>() + content.inline.len() as u64;
        if !known.contains(&self.left.start) {
            return Ok(None);
        }
        let step_end = self.left.start.saturating_add(self.step_bytes);
        self.parts_end = self.left.end.min(known.end).min(step_end);
        let range = self.left.start..self.parts_end;
        let parts = self.fs.read_known(&self.at.to_string(), &self.file, range);
        parts.map(Some)
    }

    async fn look_again(&mut self) -> Result<(), Refusal> {
        let (version, offset) = (Some(self.info.version), Some(self.left.start));
        let mut found = self
            .fs
            .object(&self.at, When::Lsn(self.lsn), version, offset)
            .await;
        // A read may last longer than the retention, and the past needs more permissions than the present.
        if let Err(refusal) = &found
            && matches!(refusal.code(), Code::Trimmed | Code::Denied)
        {
            found = self.fs.object(&self.at, When::Head, version, offset).await;
        }
        let page = found?.value;
        let is_same = info_of(&page).is_some_and(|info| info.etag == self.info.etag);
        let Some(file) = page
            .file
            .filter(|file| is_same && file.inode == self.file.inode)
        else {
            let why = "it was changed while it was read";
            return Err(
                Refusal::new(Code::Trimmed, self.at.to_string(), why).advice("Read it again")
            );
        };
        (self.file, self.parts, self.is_fresh) = (file, None, true);
        Ok(())
    }
}
