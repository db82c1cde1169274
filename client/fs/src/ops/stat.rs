//! Reads an entry, now or in the past, and the target of a symlink.

use std::ops::Range;

use bytes::Bytes;
use dfs_extents::FilePart;
use dfs_wire::compression::KNOWN;
use dfs_wire::v1::answer::Body;
use dfs_wire::v1::request::Op;
use dfs_wire::{Code, Refusal, v1};

use crate::address::Address;
use crate::dialog::with_opened;
use crate::entry::{Entry, Kind, Seen};
use crate::fs::Fs;
use crate::links::Last;
use crate::when::When;

/// The extents that are enough for reads near an offset. They take some kilobytes.
const NEAR_EXTENTS: u32 = 256;

/// Selects some extents of a file.
#[derive(Clone, Copy)]
pub(crate) enum ExtentsAt {
    /// The extents from this offset on.
    Offset(u64),
    /// The same, but only a few hundred.
    Near(u64),
    /// The last extents.
    End,
}

/// The optional parts of an answer.
#[derive(Clone, Copy, Default)]
struct Wanted {
    /// A part of the content.
    part: Option<v1::ContentPart>,
    xattrs: bool,
    object: bool,
    /// The policy for files below a directory.
    policy: bool,
    /// The directories with quotas or object lock.
    rules: bool,
}

/// How new files below a directory are stored.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Policies {
    /// `None`: the setting `replication` applies.
    pub redundancy: Option<v1::Policy>,
    /// `None`: the cluster uses a data format without compression.
    pub compression: Option<v1::Compression>,
    /// `None`: no directory sets it, so old contents are kept for the retention.
    pub history: Option<v1::HistoryPolicy>,
}

impl Policies {
    fn of(entry: &v1::Entry) -> Policies {
        Policies {
            redundancy: entry.policy,
            compression: entry.compression,
            history: entry.history,
        }
    }
}

impl Fs {
    /// Returns an entry. A symlink at the end is not followed; [`Fs::follow_links`] does that. `NotFound` if there is
    /// no entry.
    pub async fn stat(&self, at: &Address, when: When) -> Result<Seen<Entry>, Refusal> {
        Ok(self
            .stat_with(at, when, Wanted::default())
            .await?
            .map(entry))
    }

    /// Does the same with [`Entry::content`]: the bytes, or the extents that hold them.
    pub async fn stat_with_content(
        &self,
        at: &Address,
        when: When,
    ) -> Result<Seen<Entry>, Refusal> {
        Ok(self.stat_with_extents(at, when, 0..u64::MAX).await?.entry)
    }

    /// Does the same with [`Entry::xattrs`].
    pub async fn stat_with_xattrs(&self, at: &Address, when: When) -> Result<Seen<Entry>, Refusal> {
        let wanted = Wanted {
            xattrs: true,
            ..Wanted::default()
        };
        Ok(self.stat_with(at, when, wanted).await?.map(entry))
    }

    /// Does the same, and adds the attribute that has what S3 knows about the entry.
    pub async fn stat_with_object(&self, at: &Address, when: When) -> Result<Seen<Entry>, Refusal> {
        let wanted = Wanted {
            xattrs: true,
            object: true,
            ..Wanted::default()
        };
        Ok(self.stat_with(at, when, wanted).await?.map(entry))
    }

    /// Returns the policy for files below a directory, from it or from one above it; `None`: the setting
    /// `replication` applies.
    pub async fn policy(
        &self,
        at: &Address,
        when: When,
    ) -> Result<Seen<Option<v1::Policy>>, Refusal> {
        let seen = self.policies(at, when).await?;
        Ok(seen.map(|policies| policies.redundancy))
    }

    /// Does the same with how these files are compressed.
    pub async fn policies(&self, at: &Address, when: When) -> Result<Seen<Policies>, Refusal> {
        let wanted = Wanted {
            policy: true,
            ..Wanted::default()
        };
        let answered = self.stat_with(at, when, wanted).await?;
        if answered.entry.is_directory() {
            return Ok(answered.map(|answered| answered.policies));
        }
        let why = format!("it is a {}", answered.entry.kind_name());
        let refusal = Refusal::new(Code::WrongKind, at.to_string(), why).at(answered.lsn);
        Err(refusal.found(answered.entry.kind.into()))
    }

    /// Returns false if history is certainly on in all directories.
    pub(super) async fn may_history_be_off(&self) -> Result<bool, Refusal> {
        let wanted = Wanted {
            policy: true,
            ..Wanted::default()
        };
        let root = self
            .stat_with(&Address::default(), When::Head, wanted)
            .await?;
        Ok(!root.was_history_never_off)
    }

    /// Returns the directories with a quota or object lock at and above an entry, the nearest one first.
    pub async fn ruled_directories(
        &self,
        at: &Address,
    ) -> Result<Seen<Vec<v1::RuledDirectory>>, Refusal> {
        self.ruled_at(at, When::Head).await
    }

    /// Returns the address of a path below `top`. If the path is too long for an address, the result begins at the inode of
    /// a directory on the way, which must exist at `when`.
    pub async fn address_below(
        &self,
        top: &Address,
        path: &[u8],
        when: When,
    ) -> Result<Address, Refusal> {
        if let Ok(at) = top.join(path) {
            return Ok(at);
        }
        let mut at = top.clone();
        let names: Vec<&[u8]> = path.split(|byte| *byte == b'/').collect();
        for name in names {
            at = match at.join(name).ok() {
                Some(below) => below,
                None => {
                    let directory = Box::pin(self.stat(&at, when)).await?;
                    Address::below(at.tree(), directory.inode, name)?
                }
            };
        }
        Ok(at)
    }

    /// Returns the present limits of the directory that had this path at `when`. A removed one has them until it is collected.
    pub(super) async fn own_quota(
        &self,
        at: &Address,
        when: When,
    ) -> Result<Option<v1::QuotaChange>, Refusal> {
        let ruled = Box::pin(self.ruled_at(at, when)).await?.value;
        let own = ruled.into_iter().find(|it| it.above == 0);
        let rules = own.and_then(|it| it.rules).unwrap_or_default();
        let quota = v1::QuotaChange {
            bytes_max: rules.bytes_max,
            entries_max: rules.entries_max,
        };
        Ok((quota != v1::QuotaChange::default()).then_some(quota))
    }

    async fn ruled_at(
        &self,
        at: &Address,
        when: When,
    ) -> Result<Seen<Vec<v1::RuledDirectory>>, Refusal> {
        let wanted = Wanted {
            rules: true,
            ..Wanted::default()
        };
        let seen = self.stat_with(at, when, wanted).await?;
        Ok(seen.map(|answered| answered.ruled.unwrap_or_default().directories))
    }

    /// Returns the entry with its bytes, or with the extents that hold this range of them. A file may have millions
    /// of extents, but those of a short range fit one answer.
    pub(crate) async fn stat_with_extents(
        &self,
        at: &Address,
        when: When,
        range: Range<u64>,
    ) -> Result<InPart, Refusal> {
        let look = || self.extents_of(at, when, &range);
        self.at_one_moment(when, look).await
    }

    async fn extents_of(
        &self,
        at: &Address,
        when: When,
        range: &Range<u64>,
    ) -> Result<InPart, Refusal> {
        let mut found = self
            .stat_with_part(at, when, ExtentsAt::Offset(range.start))
            .await?;
        let then = When::Lsn(found.entry.lsn);
        while found.ends < range.end.min(found.entry.size) && !found.extents().is_empty() {
            let next = self.stat_with_part(at, then, ExtentsAt::Offset(found.ends));
            let next = with_opened(found.entry.inode, Box::pin(next)).await?;
            if next.begins != found.ends {
                // Released materializers always return all extents. The caller compares these with the size.
                break;
            }
            found.ends = next.ends;
            let content = found.entry.value.content.get_or_insert_default();
            content.extents.extend_from_slice(next.extents());
            let capabilities = next.entry.value.capabilities;
            found.entry.value.capabilities.extend(capabilities);
        }
        Ok(found)
    }

    /// Returns the entry with some of its extents.
    pub(crate) async fn stat_with_part(
        &self,
        at: &Address,
        when: When,
        extents: ExtentsAt,
    ) -> Result<InPart, Refusal> {
        let part = Some(match extents {
            ExtentsAt::Offset(offset) => v1::ContentPart {
                offset,
                ..v1::ContentPart::default()
            },
            ExtentsAt::Near(offset) => v1::ContentPart {
                offset,
                last: false,
                extents: NEAR_EXTENTS,
            },
            ExtentsAt::End => v1::ContentPart {
                last: true,
                ..v1::ContentPart::default()
            },
        });
        let wanted = Wanted {
            part,
            ..Wanted::default()
        };
        let seen = self.stat_with(at, when, wanted).await?;
        let begins = seen.content_offset;
        let mut found = InPart {
            entry: seen.map(entry),
            begins,
            ends: begins,
        };
        found.ends += found.extents().iter().map(length).sum::<u64>();
        Ok(found)
    }

    async fn stat_with(
        &self,
        at: &Address,
        when: When,
        wanted: Wanted,
    ) -> Result<Seen<Answered>, Refusal> {
        match self.stat_there(at, when, wanted).await {
            Err(refusal) if refusal.code() == Code::WrongKind => {
                let look = async |at, then| self.stat_there(&at, then, wanted).await;
                Box::pin(self.past_links(at, when, Last::Kept, refusal, look)).await
            }
            answered => answered,
        }
    }

    /// Returns an entry without following links. A link on the way is refused.
    pub(crate) async fn stat_itself(
        &self,
        at: &Address,
        when: When,
    ) -> Result<Seen<Entry>, Refusal> {
        Ok(self
            .stat_there(at, when, Wanted::default())
            .await?
            .map(entry))
    }

    /// Does the same with the policies for files below a directory.
    pub(crate) async fn stat_itself_with_policies(
        &self,
        at: &Address,
    ) -> Result<Seen<(Entry, Policies)>, Refusal> {
        let wanted = Wanted {
            policy: true,
            ..Wanted::default()
        };
        let seen = self.stat_there(at, When::Head, wanted).await?;
        Ok(seen.map(|answered| (answered.entry, answered.policies)))
    }

    async fn stat_there(
        &self,
        at: &Address,
        when: When,
        Wanted {
            part,
            xattrs,
            object,
            policy,
            rules,
        }: Wanted,
    ) -> Result<Seen<Answered>, Refusal> {
        let known = at.known();
        let request = v1::StatRequest {
            path: Some(at.to_wire()),
            view: self.view(when),
            with_content: part.is_some(),
            with_xattrs: xattrs,
            with_object: object,
            with_policy: policy,
            with_rules: rules,
            part,
            codecs: if part.is_some() { KNOWN } else { 0 },
            reads_patches: part.is_some(),
            inode: known.map_or(0, |known| known.inode),
            seen_lsn: known.map_or(0, |known| known.lsn),
        };
        let answer = self.ask("an entry", Op::Stat(request), |body| match body {
            Body::Entry(entry) => Some(entry),
            _ => None,
        });
        let Seen {
            lsn,
            log_time_us,
            mut value,
        } = answer.await.map_err(|refusal| of_path(refusal, at))?;
        let (content_offset, policies) = (value.content_offset, Policies::of(&value));
        let (ruled, was_history_never_off) = (value.ruled.take(), value.was_history_never_off);
        let entry = Entry::from_wire(*value)?;
        // Released materializers look only at the name.
        if known.is_some_and(|known| known.inode != entry.inode) {
            return Err(gone(at).at(lsn));
        }
        let value = Answered {
            entry,
            content_offset,
            policies,
            was_history_never_off,
            ruled,
        };
        Ok(Seen {
            lsn,
            log_time_us,
            value,
        })
    }

    /// Returns an entry, or `None` if there is nothing at this path.
    pub async fn find(&self, at: &Address, when: When) -> Result<Option<Seen<Entry>>, Refusal> {
        match self.stat(at, when).await {
            Ok(entry) => Ok(Some(entry)),
            Err(refusal) if refusal.code() == Code::NotFound => Ok(None),
            Err(refusal) => Err(refusal),
        }
    }

    /// Returns the target of a symlink. `WrongKind` if the entry is no symlink.
    pub async fn read_link(&self, at: &Address, when: When) -> Result<Seen<Bytes>, Refusal> {
        let entry = self.stat(at, when).await?;
        if entry.kind != Kind::Symlink {
            let why = format!("it is a {}, not a symlink", entry.kind.name());
            return Err(Refusal::new(Code::WrongKind, at.to_string(), why).at(entry.lsn));
        }
        Ok(entry.map(|entry| entry.link_target))
    }
}

fn gone(at: &Address) -> Refusal {
    let why = "this entry was renamed or removed, and another one has its name now";
    Refusal::new(Code::NotFound, at.to_string(), why)
}

/// Lets a refusal of the path name only the path. The lookup is a step of another operation, which the caller names.
fn of_path(refusal: Refusal, at: &Address) -> Refusal {
    match refusal.code() {
        Code::NotFound if at.known().is_some() => refusal, // it names the inode
        Code::NotFound | Code::WrongKind => refusal.naming(at.to_string()),
        _ => refusal,
    }
}

/// An entry as one request returns it.
struct Answered {
    entry: Entry,
    /// The offset in the file at which the first extent of the content begins.
    content_offset: u64,
    policies: Policies,
    was_history_never_off: bool,
    ruled: Option<Box<v1::RuledDirectories>>,
}

fn entry(answered: Answered) -> Entry {
    answered.entry
}

/// A file with all of its extents, or with some of them.
pub(crate) struct InPart {
    pub(crate) entry: Seen<Entry>,
    /// The range of the file that these extents hold.
    pub(crate) begins: u64,
    pub(crate) ends: u64,
}

impl InPart {
    pub(crate) fn extents(&self) -> &[v1::ExtentRef] {
        let content = self.entry.content.as_ref();
        content.map_or(&[], |content| &content.extents)
    }

    /// Returns everything that is needed to read these extents.
    pub(crate) fn part(&self) -> FilePart<'_> {
        let content = self.entry.content.as_ref();
        FilePart {
            offset: self.begins,
            extents: self.extents(),
            patches: content.map(v1::Content::patches).unwrap_or_default(),
            capabilities: &self.entry.capabilities,
        }
    }
}

pub(crate) fn length(extent: &v1::ExtentRef) -> u64 {
    extent.length.into()
}
