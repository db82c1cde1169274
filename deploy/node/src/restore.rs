//! Restores a cluster of one process into a directory, which `dfsctl dev up` or `dfsctl serve` can then open (FOLD-Y2).
//!
//! The process runs here for that time, as a cluster that waits for a restore. So this is the same restore as that into
//! a cluster on several machines, which [`Restore::run`] does.
use std::fs::File;
use std::io;
use std::path::Path;

use dfs_env::Env;
pub use dfs_materializer::replay;
pub use dfs_materializer::restore::{Outline, Restore, Restored, Weaker};
use dfs_wire::{Code, Refusal, v1};
use futures::future::BoxFuture;

use crate::config::{NodeConfig, RoleName};
use crate::directory::is_empty;
use crate::offline::unreadable;
use crate::process::Node;

/// An empty file. It is the first one in the directory, and is removed when the restored cluster has served.
pub(crate) const UNFINISHED: &str = "RESTORING";

/// Restores into `config.dir`, which must be missing or empty, or have an unfinished restore of the same state. The
/// units, the voters, the encryption and an external CA of `config` count; its addresses and roles do not.
///
/// After any error or crash, the same call continues. Until it has succeeded, no process starts in the directory.
///
/// # Errors
/// EXISTS if the directory has anything else, and those of [`Restore::run`].
pub fn into_directory(
    env: &Env,
    config: NodeConfig,
    restore: Restore,
) -> BoxFuture<'_, Result<Restored, Refusal>> {
    Box::pin(async move {
        let (dir, state) = (config.dir.clone(), restore.state.clone());
        let begun = env.blocking(move || begin(&dir).and_then(|()| state.security()));
        let config = alone(config, begun.await?);
        let dir = config.dir.clone();
        let node = Node::start(env, config).await;
        let node = node.map_err(|error| not_started(&dir, error))?;
        let (running, roles) = (restore.run(env, node.connector()), node.roles());
        let restoring = async move {
            let restored = running.await;
            if restored.is_ok() {
                roles.serving().await;
            }
            restored
        };
        let restored = tokio::select! {
            biased;
            restored = restoring => restored,
            refusal = roles.failed() => Err(refusal),
        };
        node.stop().await;
        let restored = restored?;
        env.blocking(move || finish(&dir)).await?;
        Ok(restored)
    })
}

/// Returns the configuration for the time of the restore.
fn alone(mut config: NodeConfig, security: v1::Security) -> NodeConfig {
    config.cluster.awaits_restore = true;
    // FOLD-Y4: the process gets a CA of its own, with which an administrator gets a new key.
    config.tls.enabled |= security != v1::Security::Off;
    NodeConfig {
        listen: "127.0.0.1:0".into(),
        advertise: None,
        metrics: None,
        traces: None,
        roles: RoleName::ALL.to_vec(),
        sequencers: Vec::new(),
        join: false,
        insecure: false,
        ..config
    }
}

fn begin(dir: &Path) -> Result<(), Refusal> {
    let what = dir.display().to_string();
    // This precedes the checks, because `missing/../old` leads to an existing directory once `missing` is made.
    dfs_env::make_private_directory(dir).map_err(|error| unreadable(&what, &error))?;
    let marker = dir.join(UNFINISHED);
    if marker.exists() {
        return Ok(());
    }
    if !is_empty(dir).map_err(|error| unreadable(&what, &error))? {
        let why = "it is not empty, and has no unfinished restore; nothing was changed";
        let advice = "Name a directory that is missing or empty";
        let what = format!("cannot restore into {what}");
        return Err(Refusal::new(Code::Exists, what, why).advice(advice));
    }
    let mark = || -> io::Result<()> {
        File::create(&marker)?;
        File::open(dir)?.sync_all()?;
        File::open(dir.join(".."))?.sync_all()
    };
    mark().map_err(|error| unreadable(&what, &error))
}

fn finish(dir: &Path) -> Result<(), Refusal> {
    let removed = std::fs::remove_file(dir.join(UNFINISHED));
    let synced = removed.and_then(|()| File::open(dir)?.sync_all());
    synced.map_err(|error| unreadable(&dir.display().to_string(), &error))
}

/// Returns whether the process runs in a directory whose restore has not finished.
pub(crate) fn is_unfinished(config: &NodeConfig) -> bool {
    config.cluster.awaits_restore && config.dir.join(UNFINISHED).exists()
}

/// Refuses a directory whose restore has not finished.
pub(crate) fn check_finished(dir: &Path) -> Result<(), Refusal> {
    if !dir.join(UNFINISHED).exists() {
        return Ok(());
    }
    let why = "a restore into it has not finished";
    let advice = "Run the command that began the restore again; it continues";
    Err(Refusal::new(Code::State, dir.display().to_string(), why).advice(advice))
}

fn not_started(dir: &Path, error: anyhow::Error) -> Refusal {
    error.downcast().unwrap_or_else(|error| {
        let what = format!("cannot start a cluster in {}", dir.display());
        Refusal::new(Code::State, what, format!("{error:#}"))
    })
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_missing_parent_does_not_hide_existing_files() {
        let top = tempfile::tempdir().expect("a directory");
        std::fs::create_dir(top.path().join("old")).expect("made");
        std::fs::write(top.path().join("old/file"), "").expect("written");
        assert!(super::begin(&top.path().join("missing/../old")).is_err());
    }
}
