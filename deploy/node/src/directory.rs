//! The directory of a process, with its lock, its identity, and the directories of its roles.
use crate::config::{NodeConfig, RoleName};
use crate::encryption::{locked, open_vault};
use crate::entries::LOCK;
use crate::restore::check_finished;
use anyhow::{Context, bail};
use bytes::Bytes;
use dfs_env::{Disk, Env, hex};
use dfs_keys::{KeyError, Vault};
use dfs_wire::{Code, Refusal};
use rustix::fs::{FlockOperation, flock};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

pub(crate) const IDENTITY: &str = "IDENTITY";
const FORMAT: u32 = 1;
/// The format after the first start with a master key. Builds that cannot decrypt refuse it.
const ENCRYPTED_FORMAT: u32 = 2;
/// Another command releases its shared lock sooner than this, even on a busy machine.
pub const CHECKED_WITHIN: Duration = Duration::from_secs(5);
/// The pause between two attempts to take the lock.
pub const LOCK_EVERY: Duration = Duration::from_millis(10);
const RESTORE_IDENTITY: &str = "Restore the file from a backup, or start with another, empty directory; the data is not changed";

/// The permanent identity of a process. It is stored outside of its roles' directories.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Identity {
    pub format: u32,
    /// 32 hex digits, which are created together with the directory.
    pub nonce: String,
    /// 0 until the sequencer has given an id.
    pub node_id: u64,
    /// Hex; empty until the process has joined a cluster.
    pub cluster_id: String,
    /// The device of each role directory's parent. If a directory is missing because its disk is not mounted, this is
    /// an error, and no new directory is created.
    pub devices: BTreeMap<String, u64>,
}

/// The directory of a process, which no other process can use.
pub struct Directory {
    root: PathBuf,
    disk: Arc<dyn Disk>,
    pub identity: Identity,
    /// The keys of encryption at rest.
    pub(crate) vault: Vault,
    _lock: Option<File>,
}

impl Directory {
    /// The absolute path that is reported to the cluster.
    pub(crate) fn shown(&self, env: &Env) -> String {
        let whole = match env.is_simulated() {
            true => Ok(self.root.clone()), // every run with the same seed has the same path
            false => std::path::absolute(&self.root),
        };
        whole
            .unwrap_or_else(|_| self.root.clone())
            .display()
            .to_string()
    }

    /// Opens or creates the directory and takes its lock.
    ///
    /// # Errors
    /// If another process holds the lock, if the directory cannot be read, or if the disk of a role is not mounted.
    pub async fn open(env: &Env, config: &NodeConfig) -> anyhow::Result<Directory> {
        let root = config.dir.clone();
        let disk = open_data_disk(env, &root)
            .with_context(|| format!("cannot open the data directory {}", root.display()))?;
        let lock = if env.is_simulated() {
            None
        } else {
            Some(take_lock(env, &root).await?)
        };
        if !env.is_simulated() && !config.cluster.awaits_restore {
            check_finished(&root).context("cannot use the data directory")?;
        }
        let kept = disk
            .read_small(IDENTITY)
            .await
            .context("cannot read IDENTITY")?;
        let kept = kept.map(|text| parse(&text, &root)).transpose()?;
        let identity = match kept.clone() {
            Some(identity) => identity,
            None if !env.is_simulated() && holds_roles(&root)? => return Err(no_identity(&root)),
            None => Identity {
                format: FORMAT,
                nonce: hex::encode(&env.random_u128().to_be_bytes()),
                node_id: 0,
                cluster_id: String::new(),
                devices: BTreeMap::new(),
            },
        };
        let mut directory = Directory {
            root,
            disk,
            identity,
            vault: Vault::default(),
            _lock: lock,
        };
        if !env.is_simulated() {
            directory.check_devices(config)?;
            for slot in left_out(&directory.root, config)? {
                tell_left_out(slot, &directory.unit(slot));
            }
        }
        let unlocked = directory.unlock(env, config).await;
        unlocked.context("cannot use the data directory")?;
        // The identity is written only if it has changed, so that the process can also start on a full disk.
        if kept.as_ref() != Some(&directory.identity) {
            directory.save().await?;
        }
        Ok(directory)
    }

    /// Reads the master keys, if a role needs them. A missing or wrong key is refused before anything is changed.
    async fn unlock(&mut self, env: &Env, config: &NodeConfig) -> Result<(), Refusal> {
        let dirs = self.with_keys(config);
        if dirs.is_empty() {
            return Ok(());
        }
        self.vault = open_vault(env, &config.encryption, &dirs).await?;
        if self.vault.masters().is_some() {
            self.identity.format = ENCRYPTED_FORMAT;
        } else if self.identity.format == ENCRYPTED_FORMAT {
            let what = self.root.display().to_string();
            return Err(locked(what, &KeyError::NoMasterKey));
        }
        Ok(())
    }

    /// Returns the directories that have keys if encryption is on.
    pub(crate) fn with_keys(&self, config: &NodeConfig) -> Vec<PathBuf> {
        let mut dirs = Vec::new();
        if config.runs(RoleName::Sequencer) {
            dirs.extend((1..=config.voters).map(|slot| self.sequencer(slot)));
        }
        if config.runs(RoleName::Unit) {
            let units = (1..=config.units).map(|slot| self.unit(slot));
            dirs.extend(units.flat_map(|unit| [unit.join("log"), unit.join("extents")]));
        }
        dirs
    }

    /// Returns the disk for small files of the process itself.
    pub(crate) fn disk(&self) -> Arc<dyn Disk> {
        self.disk.clone()
    }

    /// `slot` counts from 1. It is the number of the directory, and not the voter's id.
    pub fn sequencer(&self, slot: u32) -> PathBuf {
        self.root.join(format!("sequencer-{slot}"))
    }

    /// `slot` counts from 1. It is the number of the directory, and not the unit's id.
    pub fn unit(&self, slot: u32) -> PathBuf {
        self.root.join(format!("unit-{slot}"))
    }

    pub fn materializer(&self) -> PathBuf {
        self.root.join("materializer-1")
    }

    /// Returns the nonce as bytes.
    pub fn nonce(&self) -> Bytes {
        hex::decode(&self.identity.nonce).unwrap_or_default().into()
    }

    pub fn cluster_id(&self) -> Bytes {
        hex::decode(&self.identity.cluster_id)
            .unwrap_or_default()
            .into()
    }

    /// Returns the id of this process in its cluster; 0: it has joined none yet.
    pub fn node_id(&self) -> u64 {
        self.identity.node_id
    }

    /// Stores the cluster and the node id permanently.
    pub async fn joined(&mut self, cluster_id: &[u8], node_id: u64) -> anyhow::Result<()> {
        let joined = Identity {
            node_id,
            cluster_id: hex::encode(cluster_id),
            ..self.identity.clone()
        };
        if joined == self.identity {
            return Ok(());
        }
        self.identity = joined;
        self.save().await
    }

    async fn save(&self) -> anyhow::Result<()> {
        let text = toml::to_string(&self.identity).context("cannot write IDENTITY")?;
        self.disk
            .replace_small(IDENTITY, text.into())
            .await
            .with_context(|| format!("cannot write {}/{IDENTITY}", self.root.display()))
    }

    /// Refuses to replace a missing role directory, unless it was on the same disk as this directory.
    fn check_devices(&mut self, config: &NodeConfig) -> anyhow::Result<()> {
        let device = std::fs::metadata(&self.root)?.dev();
        for path in self.role_directories(config) {
            let name = path
                .file_name()
                .unwrap_or_default()
                .to_string_lossy()
                .into_owned();
            let known = self.identity.devices.get(&name).copied();
            if !path.exists() && known.is_some_and(|known| known != device) {
                bail!(
                    "{} is missing, because its disk is not mounted: mount it",
                    path.display()
                );
            }
            self.identity.devices.insert(name, device);
        }
        Ok(())
    }

    fn role_directories(&self, config: &NodeConfig) -> Vec<PathBuf> {
        let mut paths = Vec::new();
        if config.runs(RoleName::Sequencer) {
            paths.extend((1..=config.voters).map(|slot| self.sequencer(slot)));
        }
        if config.runs(RoleName::Unit) {
            paths.extend((1..=config.units).map(|slot| self.unit(slot)));
        }
        if config.runs(RoleName::Materializer) {
            paths.push(self.materializer());
        }
        paths
    }
}

/// Opens a data directory. A new one is closed to other users, because its journals have contents of files.
pub(crate) fn open_data_disk(env: &Env, root: &Path) -> io::Result<Arc<dyn Disk>> {
    if !env.is_simulated() {
        dfs_env::make_private_directory(root)?;
    }
    env.disk(root)
}

/// Returns the slots of existing log units that the configuration does not name.
fn left_out(root: &Path, config: &NodeConfig) -> std::io::Result<Vec<u32>> {
    let named = if config.runs(RoleName::Unit) {
        config.units
    } else {
        0
    };
    let mut found = Vec::new();
    for entry in std::fs::read_dir(root)? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        let slot = name
            .strip_prefix("unit-")
            .and_then(|slot| slot.parse().ok());
        found.extend(slot.filter(|slot: &u32| *slot > named));
    }
    found.sort_unstable();
    Ok(found)
}

/// Logs a unit that the configuration leaves out. If its disk is broken, this may be the reason, so an error does not
/// stop the process.
fn tell_left_out(slot: u32, dir: &Path) {
    let shown = dir.display();
    match is_empty(dir) {
        Ok(true) => {}
        Ok(false) => tracing::warn!(
            dir = %shown,
            "this log unit has data, but is not started: set units = {slot}, unless you have removed it from the cluster"
        ),
        Err(error) => tracing::warn!(
            dir = %shown, %error,
            "this log unit is not started, and its data cannot be read"
        ),
    }
}

/// Gives an empty directory the identity of a process that belongs to the cluster and has no id yet.
pub(crate) async fn make_identity(env: &Env, disk: &dyn Disk, cluster_id: &[u8]) -> io::Result<()> {
    if disk.read_small(IDENTITY).await?.is_some() {
        return Ok(());
    }
    let identity = Identity {
        format: FORMAT,
        nonce: hex::encode(&env.random_u128().to_be_bytes()),
        node_id: 0,
        cluster_id: hex::encode(cluster_id),
        devices: BTreeMap::new(),
    };
    let text = toml::to_string(&identity).map_err(io::Error::other)?;
    disk.replace_small(IDENTITY, text.into()).await
}

/// Takes an flock on DIR/LOCK. The kernel releases it when the process ends for any reason.
async fn take_lock(env: &Env, root: &Path) -> anyhow::Result<File> {
    let path = root.join(LOCK);
    let until = env.now() + CHECKED_WITHIN;
    loop {
        // A reset may have deleted the file during the pause.
        let file = File::options().create(true).append(true).open(&path)?;
        let Err(error) = flock(&file, FlockOperation::NonBlockingLockExclusive) else {
            return Ok(file);
        };
        // A command that checks whether a process runs here holds a shared lock for a moment.
        let is_check = flock(&file, FlockOperation::NonBlockingLockShared).is_ok();
        if !is_check || env.now() >= until {
            return Err(error).with_context(|| format!("another process uses {}", root.display()));
        }
        drop(file);
        env.sleep(LOCK_EVERY).await;
    }
}

/// Returns whether a process has started with a master key in this data directory. Returns false if its identity is
/// unreadable.
pub fn is_encrypted(root: &Path) -> bool {
    let text = std::fs::read(root.join(IDENTITY)).unwrap_or_default();
    parse(&text, root).is_ok_and(|it| it.format == ENCRYPTED_FORMAT)
}

fn parse(text: &[u8], root: &Path) -> anyhow::Result<Identity> {
    let damaged = |why: String| {
        let what = format!("{}/{IDENTITY}", root.display());
        let why = format!("it is damaged: {why}");
        let refusal = Refusal::new(Code::Corrupt, what, why).advice(RESTORE_IDENTITY);
        anyhow::Error::new(refusal).context("cannot use the data directory")
    };
    let text = std::str::from_utf8(text).map_err(|e| damaged(e.to_string()))?;
    let identity: Identity = toml::from_str(text).map_err(|e| damaged(e.message().to_string()))?;
    if !(FORMAT..=ENCRYPTED_FORMAT).contains(&identity.format) {
        let what = format!("{}/{IDENTITY}", root.display());
        let why = format!(
            "its format is {}, and this build only knows {FORMAT} and {ENCRYPTED_FORMAT}",
            identity.format
        );
        let refusal = Refusal::new(Code::State, what, why);
        let refusal = refusal.advice("Start a newer build");
        return Err(anyhow::Error::new(refusal).context("cannot use the data directory"));
    }
    Ok(identity)
}

/// Returns whether any directory of a role has files.
fn holds_roles(root: &Path) -> anyhow::Result<bool> {
    for entry in std::fs::read_dir(root)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let of_a_role = ["sequencer-", "unit-", "materializer-"]
            .iter()
            .any(|role| name.starts_with(role));
        if of_a_role && entry.file_type()?.is_dir() && !is_empty(&entry.path())? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns whether there are no files below the directory. A missing directory counts as empty.
pub(crate) fn is_empty(dir: &Path) -> std::io::Result<bool> {
    let entries = match std::fs::read_dir(dir) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(true),
        entries => entries?,
    };
    for entry in entries {
        let entry = entry?;
        let is_lock = entry.file_name() == LOCK;
        if !is_lock && (!entry.file_type()?.is_dir() || !is_empty(&entry.path())?) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns the error for a missing identity. With a new one, the process would be another one, to which this data
/// does not belong.
fn no_identity(root: &Path) -> anyhow::Error {
    let what = format!("{}/{IDENTITY}", root.display());
    let why = "it is missing, but the directory has data; nothing was changed";
    let refusal = Refusal::new(Code::Corrupt, what, why).advice(RESTORE_IDENTITY);
    anyhow::Error::new(refusal).context("cannot use the data directory")
}
