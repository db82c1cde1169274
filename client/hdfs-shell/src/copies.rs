//! Finds out how files are stored: as copies or erasure-coded, and how much space they take with all copies and parity.
//! Contents in records are stored as often as the log. For them and for empty files, the setting of the cluster counts.
use super::location::Location;
use super::{Path, ShellResult, complaint};
use dfs_fs::v1::redundancy::Rule;
use dfs_fs::v1::{Redundancy, Setting};
use dfs_fs::{Code, Entry, Kind, Refusal, When};
use futures::TryStreamExt;
use std::collections::BTreeMap;
use tokio::sync::Mutex;

/// HDFS prints this for files that are stored as copies and are not erasure-coded.
pub(super) const REPLICATED: &str = "Replicated";

/// The setting by profile. Each cluster is asked once in a command.
#[derive(Default)]
pub(super) struct Copies {
    known: Mutex<BTreeMap<Option<String>, u64>>,
}

/// How a file is stored, or how new files in a directory will be.
#[derive(Clone, Copy)]
pub(super) struct Stored(Redundancy);

impl Stored {
    pub(super) fn copied(copies: u64) -> Stored {
        let rule = Rule::Replicated(u32::try_from(copies).unwrap_or(u32::MAX));
        Stored(Redundancy { rule: Some(rule) })
    }

    /// Returns the number of copies. HDFS prints 1 for an erasure-coded file.
    pub(super) fn copies(self) -> u32 {
        match self.0.rule {
            Some(Rule::Replicated(copies)) => copies,
            _ => 1,
        }
    }

    /// Returns the erasure coding policy, in upper case as HDFS names it.
    pub(super) fn policy(self) -> String {
        match self.0.rule {
            Some(Rule::Rs(_)) => self.0.name().to_ascii_uppercase(),
            _ => REPLICATED.to_owned(),
        }
    }
}

impl Copies {
    /// Returns how a file is stored. For a directory, this is how new files in it will be.
    pub(super) async fn of(&self, location: &Location, entry: &Entry) -> ShellResult<Stored> {
        let Location::Cluster(path) = location else {
            return Ok(Stored::copied(1));
        };
        let (fs, at, when) = (&path.place.fs, &path.place.at, path.place.when);
        let found = match entry.kind {
            Kind::Directory => {
                let policy = fs.policy(at, when).await;
                policy.map(|seen| seen.value.and_then(|policy| policy.redundancy))
            }
            _ => fs.redundancy_of(at, when, entry).await,
        };
        match found {
            Ok(Some(redundancy)) => Ok(Stored(redundancy)),
            Ok(None) => Ok(Stored::copied(self.setting(path).await?)),
            // Somebody has removed or replaced it since it was listed.
            Err(refusal) if matches!(refusal.code(), Code::NotFound | Code::WrongKind) => {
                Ok(Stored::copied(self.setting(path).await?))
            }
            Err(refusal) => Err(complaint(&path.shown, &refusal)),
        }
    }

    /// Returns the size of everything at a place and below it, and the space that this takes with all copies and parity.
    pub(super) async fn sizes(&self, location: &Location) -> ShellResult<[u64; 2]> {
        let Location::Cluster(path) = location else {
            let bytes = location.usage().await?.bytes;
            return Ok([bytes, bytes]);
        };
        let copies = self.setting(path).await?;
        let sums = add_up(path, copies).await;
        sums.map_err(path.refused())
    }

    async fn setting(&self, path: &Path) -> ShellResult<u64> {
        let mut known = self.known.lock().await;
        if let Some(copies) = known.get(&path.place.profile) {
            return Ok(*copies);
        }
        let settings = path.place.fs.settings(When::Head).await;
        let settings = settings.map_err(|refusal| complaint("/", &refusal))?;
        let number = Setting::Replication as u32;
        let mut settings = settings.value.iter();
        let replication = settings.find(|state| state.setting == number);
        let copies = replication.map_or(1, |state| state.value);
        known.insert(path.place.profile.clone(), copies);
        Ok(copies)
    }
}

async fn add_up(path: &Path, copies: u64) -> Result<[u64; 2], Refusal> {
    let (fs, at) = (&path.place.fs, &path.place.at);
    let when = fs.resolve(path.place.when).await?.when();
    let root = fs.stat(at, when).await?;
    let is_directory = root.is_directory();
    let (mut bytes, mut stored) = (0u64, 0u64);
    let mut walk = fs.walk_deep_with_extents(at, when, usize::MAX);
    let mut next = Some((at.clone(), root.value));
    while let Some((at, entry)) = next {
        if entry.is_file() {
            let space = match entry.extents {
                0 => entry.size.saturating_mul(copies),
                _ => fs.stored_bytes(&at, when, &entry).await?,
            };
            bytes = bytes.saturating_add(entry.size);
            stored = stored.saturating_add(space);
        }
        next = match is_directory {
            true => walk.try_next().await?,
            false => None,
        }
        .map(|it| (it.walked.address, it.walked.entry));
    }
    Ok([bytes, stored])
}
