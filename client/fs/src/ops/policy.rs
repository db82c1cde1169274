//! Sets how files below a directory are stored, compressed and kept. These policies are attributes of the directory, and
//! directories below inherit them.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use dfs_extents::Writer;
use dfs_wire::format::COMPRESSED;
use dfs_wire::pins::{HISTORY_ATTRIBUTE, HISTORY_OFF, HISTORY_ON};
use dfs_wire::redundancy::ATTRIBUTE;
use dfs_wire::v1::answer::Body;
use dfs_wire::v1::request::Op;
use dfs_wire::{Code, Refusal, compression, v1};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::address::Address;
use crate::entry::{Committed, Entry};
use crate::fs::Fs;
use crate::ops::stat::Policies;
use crate::when::When;

/// A writer uses a policy for this time before it asks again. Like a setting, a policy applies everywhere within a
/// second.
const KNOWN_FOR: Duration = Duration::from_millis(500);
/// The number of directories whose policy is cached: as many as a large put writes to at one time.
const KNOWN_MAX: usize = 1024;
/// The number of files without a name whose directory is remembered. The oldest ones are forgotten.
const UNNAMED_MAX: usize = 16_384;

/// Caches the policies of the directories that this client writes to.
#[derive(Default)]
pub(crate) struct KnownPolicies {
    known: Mutex<BTreeMap<Address, Known>>,
    /// The directories in which files without a name were made, by the inodes of these.
    unnamed: Mutex<BTreeMap<u64, Address>>,
}

struct Known {
    policies: Policies,
    since: Instant,
}

/// How the bytes of a file are to be stored.
#[derive(Clone, Copy, Default)]
pub(crate) struct Storage {
    /// `None`: as the setting of the cluster says.
    pub(crate) redundancy: Option<v1::Redundancy>,
    pub(crate) codec: v1::Codec,
}

impl Fs {
    /// Sets how new files below a directory are stored; `None`: as the directory above it says. Existing files do not
    /// change. `NotFound` if there is no policy to remove.
    pub async fn set_policy(
        &self,
        at: &Address,
        redundancy: Option<&v1::Redundancy>,
    ) -> Result<Committed, Refusal> {
        let name = Bytes::from_static(ATTRIBUTE);
        let Some(redundancy) = redundancy else {
            return self.set_xattrs(at, Vec::new(), vec![name]).await;
        };
        let value = redundancy.name().into();
        self.set_xattrs(at, vec![v1::Xattr { name, value }], Vec::new())
            .await
    }

    /// Refuses, and names the missing units, if files cannot be stored with this redundancy now.
    pub async fn check_redundancy(&self, redundancy: &v1::Redundancy) -> Result<(), Refusal> {
        let place = v1::Place {
            redundancy: Some(*redundancy),
            is_question: true,
            ..v1::Place::default()
        };
        let answer = self.ask("a placement", Op::Place(place), |body| match body {
            Body::Placement(_) => Some(()),
            _ => None,
        });
        answer.await.map(drop)
    }

    /// Sets how new files below a directory are compressed; `None`: as the directory above it says. Existing files do not
    /// change. `NotFound` if there is no policy to remove.
    pub async fn set_compression(
        &self,
        at: &Address,
        codec: Option<v1::Codec>,
    ) -> Result<Committed, Refusal> {
        let name = Bytes::from_static(compression::ATTRIBUTE);
        let Some(codec) = codec else {
            return self.set_xattrs(at, Vec::new(), vec![name]).await;
        };
        let value = Bytes::from_static(codec.name().as_bytes());
        let set = self.set_xattrs(at, vec![v1::Xattr { name, value }], Vec::new());
        let set = set.await;
        if let Err(refusal) = &set
            && refusal.code() == Code::Invalid
        {
            // A released server refuses the name of the attribute, which explains nothing.
            self.check_compression().await?;
        }
        set
    }

    /// Sets whether contents that are overwritten or removed below a directory are kept for the retention (FOLD-K8); `None`:
    /// as the directory above it says. `NotFound` if there is no policy to remove.
    pub async fn set_history(
        &self,
        at: &Address,
        is_on: Option<bool>,
    ) -> Result<Committed, Refusal> {
        let name = Bytes::from_static(HISTORY_ATTRIBUTE);
        let Some(is_on) = is_on else {
            return self.set_xattrs(at, Vec::new(), vec![name]).await;
        };
        let value = Bytes::from_static(if is_on { HISTORY_ON } else { HISTORY_OFF });
        self.set_xattrs(at, vec![v1::Xattr { name, value }], Vec::new())
            .await
    }

    /// Refuses if the cluster cannot store compressed files yet.
    pub async fn check_compression(&self) -> Result<(), Refusal> {
        let policies = self.policies(&Address::default(), When::Head).await?;
        if policies.compression.is_some() {
            return Ok(());
        }
        let why = format!("it needs data format {COMPRESSED}, and the cluster uses an older one");
        let advice = "Run the new build on all processes of the cluster; `dfsctl status` names those that run an older one";
        Err(Refusal::new(Code::State, "compression", why).advice(advice))
    }

    /// Returns how to store the bytes of the file at `at`. If the directory does not exist, there is no policy, and the
    /// write itself reports the error. A policy that cannot be read now is an error, and is not ignored.
    pub(crate) async fn storage_at(&self, at: &Address) -> Result<Storage, Refusal> {
        if self.redundancy.is_some() && self.codec == Some(v1::Codec::None) {
            return Ok(Storage {
                redundancy: self.redundancy,
                codec: v1::Codec::None,
            });
        }
        let policies = self.policies_above(at).await?;
        let inherited = policies.redundancy.and_then(|policy| policy.redundancy);
        let codec = policies.compression.map(|compression| {
            // A newer build may have set a codec that this one does not know.
            self.codec.unwrap_or(compression.codec())
        });
        Ok(Storage {
            redundancy: self.redundancy.or(inherited),
            codec: codec.unwrap_or_default(),
        })
    }

    /// Returns a writer for the bytes of a file. `size`: their expected number.
    pub(crate) fn writer(&self, storage: Storage, size: Option<u64>) -> Writer {
        let Storage { redundancy, codec } = storage;
        let writer = self.storing().writer(size, redundancy);
        writer.compressed(codec)
    }

    pub(crate) async fn policies_above(&self, at: &Address) -> Result<Policies, Refusal> {
        let made_in = || self.shared.policies.unnamed.lock().get(&at.base()).cloned();
        let Some(directory) = at.parent().or_else(made_in) else {
            return Ok(Policies::default());
        };
        let known = &self.shared.policies.known;
        let now = self.env().now();
        if let Some(known) = known.lock().get(&directory)
            && now.saturating_duration_since(known.since) < KNOWN_FOR
        {
            return Ok(known.policies);
        }
        let end = match self.policies(&directory, When::Head).await {
            // The directory may be a symlink to another one.
            Err(refusal) if is_no_directory(&refusal) => {
                match self.follow_links(&directory, When::Head).await {
                    Ok((end, _)) => self.policies(&end, When::Head).await,
                    Err(refusal) => Err(refusal),
                }
            }
            answered => answered,
        };
        let policies = match end {
            Ok(read) => read.value,
            Err(refusal) if is_no_directory(&refusal) => return Ok(Policies::default()),
            // A file that is open can be written even if its directory cannot be reached any more.
            Err(refusal)
                if refusal.code() == Code::Denied
                    && (at.known().is_some() || at.name().is_none()) =>
            {
                return Ok(Policies::default());
            }
            Err(refusal) => return Err(refusal),
        };
        self.shared.policies.keep(directory, policies, now);
        Ok(policies)
    }

    /// Returns the entry at `at`, to which files are going to be written if it is a directory. Its policies come with the
    /// same answer, so the first write does not ask for them. A link on the way is refused.
    pub(crate) async fn stat_to_write_below(&self, at: &Address) -> Result<Entry, Refusal> {
        let now = self.env().now();
        let (entry, policies) = self.stat_itself_with_policies(at).await?.value;
        if entry.is_directory() {
            self.shared.policies.keep(at.clone(), policies, now);
        }
        Ok(entry)
    }
}

impl KnownPolicies {
    pub(super) fn note_unnamed(&self, inode: u64, directory: &Address) {
        let mut unnamed = self.unnamed.lock();
        unnamed.insert(inode, directory.clone());
        if unnamed.len() > UNNAMED_MAX {
            unnamed.pop_first();
        }
    }

    /// `since`: when the policies were asked for.
    fn keep(&self, directory: Address, policies: Policies, since: Instant) {
        let mut known = self.known.lock();
        if known.len() >= KNOWN_MAX {
            known.retain(|_, known| since.saturating_duration_since(known.since) < KNOWN_FOR);
        }
        if known.len() < KNOWN_MAX {
            known.insert(directory, Known { policies, since });
        }
    }
}

fn is_no_directory(refusal: &Refusal) -> bool {
    matches!(refusal.code(), Code::NotFound | Code::WrongKind)
}
