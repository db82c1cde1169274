//! Checks the master key of a process before any role starts. Afterwards it watches the key files, and answers
//! `dfsctl encrypt`.
use crate::config::EncryptionConfig;
use async_trait::async_trait;
use dfs_env::{Env, Task};
use dfs_keys::{KEY_FILES, KeyError, MasterKeys, Unlocked, Vault, Wrapping, read_ring};
use dfs_log_units::clear_bytes;
use dfs_rpc::encryption::Encryption;
use dfs_wire::{Code, Refusal, v1};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// An operator should see a loss before the next restart. A check reads only two small files in each directory.
const CHECK_EVERY: Duration = Duration::from_secs(3);
/// A single check of the master key may fail because an editor is writing the file, or because no file can be opened.
const FAILURES_MIN: u32 = 2;
/// Unlike a start, a rotation can do without the former master key.
const UNREAD_AT_ROTATION: &str = "Do not stop this process, because it may have the last copy of the keys. Make its \
    master key available there again. Only if no copy exists, put a new one there with dfsctl encrypt new-key. That saves \
    the data of this process, but no backup that needs the lost key. Then run dfsctl encrypt rotate again";

/// Returns the refusal for a directory whose key is missing.
pub(crate) fn locked(what: impl Into<String>, error: &KeyError) -> Refusal {
    Refusal::new(Code::Denied, what, error.to_string()).advice(error.advice())
}

/// Reads the master keys, and checks that they fit all directories. Changes nothing.
pub(crate) async fn open_vault(
    env: &Env,
    config: &EncryptionConfig,
    dirs: &[PathBuf],
) -> Result<Vault, Refusal> {
    let masters = config.read(env).await?;
    let has_ring = |dir: &&PathBuf| {
        !env.is_simulated() && KEY_FILES.iter().any(|name| dir.join(name).exists())
    };
    let with_ring: Vec<&PathBuf> = dirs.iter().filter(has_ring).collect();
    for dir in with_ring {
        let group = env.group("keys");
        let read = async { read_ring(&*group.disk(dir)?, masters.as_ref()).await }.await;
        group.stop().await;
        // The role of the directory reports all other errors. They need not stop the other roles.
        if let Err(error) = read
            && let Some(error) = KeyError::behind(&error)
            && matches!(
                error,
                KeyError::NoMasterKey | KeyError::WrongMasterKey { .. }
            )
        {
            return Err(locked(dir.display().to_string(), error));
        }
    }
    Ok(masters.map(Vault::new).unwrap_or_default())
}

/// The keys that a running process has, and that its next start would not find.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct KeysAtRisk {
    /// The number of directories whose key files are missing, damaged or outdated.
    pub(crate) directories: u64,
    /// The file with the master keys cannot be read, or lacks one that a directory needs.
    pub(crate) lacks_master_key: bool,
}

/// The results of the checks so far.
#[derive(Default)]
struct Checks {
    /// The master keys that each directory needs; `None` if its key files are not sound. A directory that cannot be
    /// checked keeps its last verdict, because the memory may still have the only copy of its keys.
    directories: BTreeMap<PathBuf, Option<Vec<String>>>,
    /// The number of checks in a row in which the file with the master keys was not sufficient.
    key_file_failures: u32,
}

impl Checks {
    fn needed(&self) -> Vec<String> {
        self.directories
            .values()
            .flatten()
            .flatten()
            .cloned()
            .collect()
    }

    fn note_key_file(&mut self, checked: Result<(), Refusal>) {
        let Err(refusal) = checked else {
            self.key_file_failures = 0;
            return;
        };
        self.key_file_failures = self.key_file_failures.saturating_add(1);
        if self.key_file_failures <= FAILURES_MIN {
            tracing::warn!(%refusal, "the check of encryption.key_file has failed");
        }
    }

    fn at_risk(&self) -> KeysAtRisk {
        KeysAtRisk {
            directories: self.directories.values().filter(|it| it.is_none()).count() as u64,
            lacks_master_key: self.key_file_failures >= FAILURES_MIN,
        }
    }
}

/// The result of reading `encryption.key_file`.
struct KeyFile {
    name: String,
    ids: Result<Vec<String>, Refusal>,
}

impl KeyFile {
    fn check(&self, needed: &[String]) -> Result<(), Refusal> {
        let given = self.ids.as_ref().map_err(Refusal::clone)?;
        match needed.iter().find(|id| !given.contains(id)) {
            Some(id) => {
                let why = format!("{} lacks the master key {id}", self.name);
                Err(Refusal::new(Code::Invalid, "encryption.key_file", why))
            }
            None => Ok(()),
        }
    }
}

/// The keys of a running process. It keeps none of the roles alive.
pub(crate) struct ProcessKeys {
    env: Env,
    config: EncryptionConfig,
    vault: Vault,
    dirs: Vec<PathBuf>,
    /// Allows one rotation or check at a time. During a rotation the two key files differ.
    rotating: tokio::sync::Mutex<()>,
    checks: Mutex<Checks>,
}

impl ProcessKeys {
    pub(crate) fn new(
        env: Env,
        config: EncryptionConfig,
        vault: Vault,
        dirs: Vec<PathBuf>,
    ) -> ProcessKeys {
        ProcessKeys {
            env,
            config,
            vault,
            dirs,
            rotating: tokio::sync::Mutex::new(()),
            checks: Mutex::default(),
        }
    }

    /// Returns the result of the last check, and reads no disk.
    pub(crate) fn at_risk(&self) -> KeysAtRisk {
        self.checks.lock().at_risk()
    }

    /// Starts a task that checks the key files regularly, if there are any.
    pub(crate) fn watch(self: &Arc<Self>) -> Option<Task<()>> {
        if self.env.is_simulated() || self.dirs.is_empty() || self.vault.masters().is_none() {
            return None;
        }
        Some(self.env.spawn("keys", self.clone().check_regularly()))
    }

    async fn check_regularly(self: Arc<Self>) {
        loop {
            self.env.sleep(CHECK_EVERY).await;
            let _alone = self.rotating.lock().await;
            self.check().await;
        }
    }

    async fn check(&self) {
        let before = self.at_risk();
        for dir in &self.dirs {
            // A role that does not run, or whose disk fails, reports that itself.
            let Ok(unlocked) = self.unlocked(dir) else {
                continue;
            };
            let Ok(wrapping) = unlocked.wrapping().await else {
                continue;
            };
            let verdict = self.is_sound(&wrapping).then_some(wrapping.masters);
            self.checks.lock().directories.insert(dir.clone(), verdict);
        }
        let needed = self.checks.lock().needed();
        let key_file = self.read_key_file().await;
        let checked = key_file.map_or(Ok(()), |it| it.check(&needed));
        self.checks.lock().note_key_file(checked);
        let found = self.at_risk();
        if found != before && found != KeysAtRisk::default() {
            tracing::error!(
                directories = found.directories,
                lacks_master_key = found.lacks_master_key,
                "key files are lost or damaged: do not stop this process, and see dfsctl status"
            );
        }
    }

    /// Files from another process, or from before a rotation, may be intact and need a master key that is gone.
    fn is_sound(&self, wrapping: &Wrapping) -> bool {
        let known = self.vault.masters().map(|it| it.ids()).unwrap_or_default();
        wrapping.is_whole && wrapping.masters.iter().all(|id| known.contains(id))
    }

    /// Reads only a file. A key service is not asked again and again, and a pipe gives its text only once.
    async fn read_key_file(&self) -> Option<KeyFile> {
        let path = self.config.key_file.clone()?;
        let name = path.display().to_string();
        let is_pipe = move || {
            path.metadata()
                .is_ok_and(|it| !it.is_file() && !it.is_dir())
        };
        if self.env.blocking(is_pipe).await {
            return None;
        }
        let masters = self.config.read(&self.env).await;
        let ids = masters.map(|read| read.map(|it| it.ids()).unwrap_or_default());
        Some(KeyFile { name, ids })
    }

    fn unlocked(&self, dir: &Path) -> io::Result<Unlocked> {
        let closed = || io::Error::other("its role does not run");
        self.vault.unlocked(dir).ok_or_else(closed)
    }

    async fn describe(
        &self,
        dir: &Path,
        key_file: Option<&KeyFile>,
        row: &mut v1::EncryptedDirectory,
    ) -> io::Result<()> {
        let unlocked = self.unlocked(dir)?;
        let wrapping = unlocked.wrapping().await?;
        row.has_damaged_keys = !self.is_sound(&wrapping);
        row.master_keys = wrapping.masters;
        row.clear_bytes = clear_bytes(&*unlocked.disk).await?;
        if row.has_damaged_keys {
            let why = "KEYS or KEYS.copy is missing, damaged or outdated; dfsctl encrypt rotate writes them again";
            return Err(io::Error::other(why));
        }
        let checked = key_file.map_or(Ok(()), |it| it.check(&row.master_keys));
        checked.map_err(|refusal| {
            io::Error::other(format!(
                "{refusal}; do not stop this process, and see dfsctl status"
            ))
        })
    }

    /// Returns the ids of the master keys that the directory needed before.
    async fn rotate_one(&self, dir: &Path, masters: &MasterKeys) -> io::Result<Vec<String>> {
        let unlocked = self.unlocked(dir)?;
        let before = unlocked.wrapping().await?;
        unlocked.rotate(masters).await?;
        Ok(before.masters)
    }
}

#[async_trait]
impl Encryption for ProcessKeys {
    async fn state(&self) -> Result<v1::EncryptionState, Refusal> {
        let masters = self.vault.masters();
        let mut state = v1::EncryptionState {
            master_keys: masters.as_ref().map(MasterKeys::ids).unwrap_or_default(),
            ..v1::EncryptionState::default()
        };
        let key_file = self.read_key_file().await;
        for dir in &self.dirs {
            let mut row = v1::EncryptedDirectory {
                path: dir.display().to_string(),
                ..v1::EncryptedDirectory::default()
            };
            if masters.is_some()
                && let Err(error) = self.describe(dir, key_file.as_ref(), &mut row).await
            {
                row.problem = error.to_string();
            }
            state.directories.push(row);
        }
        Ok(state)
    }

    async fn rotate(&self) -> Result<v1::EncryptionState, Refusal> {
        let _alone = self.rotating.lock().await;
        if self.vault.masters().is_none() {
            return self.state().await;
        }
        let read = self.config.read(&self.env).await;
        let Some(masters) = read.map_err(|refusal| refusal.advice(UNREAD_AT_ROTATION))? else {
            return self.state().await;
        };
        // A role that starts again from now on may find the new key in its directory.
        self.vault.set_masters(masters.clone());
        let mut outcomes = Vec::new();
        for dir in &self.dirs {
            outcomes.push(self.rotate_one(dir, &masters).await);
        }
        self.check().await;
        let mut state = self.state().await?;
        for (row, outcome) in state.directories.iter_mut().zip(outcomes) {
            match outcome {
                Ok(former) => state.former_keys.extend(former),
                Err(error) => row.problem = error.to_string(),
            }
        }
        let master_key = masters.current_id();
        tracing::info!(master_key, "a rotation of the master key has ended");
        Ok(state)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_closed_directory_keeps_its_verdict_and_one_failed_read_is_no_loss() {
        let temporary = tempfile::tempdir().expect("a directory");
        let (dir, file) = (temporary.path().join("log"), temporary.path().join("key"));
        let config = EncryptionConfig {
            key_file: Some(file.clone()),
            ..EncryptionConfig::default()
        };
        let keys = ProcessKeys::new(Env::real(), config, Vault::default(), vec![dir.clone()]);
        keys.checks.lock().directories.insert(dir, None);
        let check = async || {
            keys.check().await;
            let found = keys.at_risk();
            (found.directories, found.lacks_master_key)
        };
        assert_eq!(check().await, (1, false));
        assert_eq!(check().await, (1, true));
        std::fs::write(&file, "5a".repeat(32)).expect("written");
        assert_eq!(check().await, (1, false));
        std::fs::write(&file, "").expect("written");
        assert_eq!(check().await, (1, false));
    }
}
