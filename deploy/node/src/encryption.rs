//! Checks the master key of a process before any role starts, and answers `dfsctl encrypt` afterwards.
use crate::config::EncryptionConfig;
use async_trait::async_trait;
use dfs_env::Env;
use dfs_keys::{KEY_FILES, KeyError, MasterKeys, Unlocked, Vault, read_ring};
use dfs_log_units::clear_bytes;
use dfs_rpc::encryption::Encryption;
use dfs_wire::{Code, Refusal, v1};
use std::io;
use std::path::{Path, PathBuf};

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

/// The keys of a running process. It keeps none of the roles alive.
pub(crate) struct ProcessKeys {
    env: Env,
    config: EncryptionConfig,
    vault: Vault,
    dirs: Vec<PathBuf>,
    /// Allows one rotation at a time.
    rotating: tokio::sync::Mutex<()>,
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
        }
    }

    fn unlocked(&self, dir: &Path) -> io::Result<Unlocked> {
        let closed = || io::Error::other("its role does not run");
        self.vault.unlocked(dir).ok_or_else(closed)
    }

    async fn describe(&self, dir: &Path, row: &mut v1::EncryptedDirectory) -> io::Result<()> {
        let unlocked = self.unlocked(dir)?;
        let wrapping = unlocked.wrapping().await?;
        row.master_keys = wrapping.masters;
        row.has_damaged_keys = !wrapping.is_whole;
        row.clear_bytes = clear_bytes(&*unlocked.disk).await?;
        let why = "KEYS or KEYS.copy is missing, damaged or outdated; dfsctl encrypt rotate writes them again";
        match wrapping.is_whole {
            true => Ok(()),
            false => Err(io::Error::other(why)),
        }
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
        for dir in &self.dirs {
            let mut row = v1::EncryptedDirectory {
                path: dir.display().to_string(),
                ..v1::EncryptedDirectory::default()
            };
            if masters.is_some()
                && let Err(error) = self.describe(dir, &mut row).await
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
        let Some(masters) = self.config.read(&self.env).await? else {
            return self.state().await;
        };
        // A role that starts again from now on may find the new key in its directory.
        self.vault.set_masters(masters.clone());
        let mut outcomes = Vec::new();
        for dir in &self.dirs {
            outcomes.push(self.rotate_one(dir, &masters).await);
        }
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
