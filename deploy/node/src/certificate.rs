//! Gives a process its certificate before its port serves.
use crate::config::{NodeConfig, RoleName, TlsConfig};
use crate::directory::Directory;
use crate::restore::is_unfinished;
use anyhow::Context;
use dfs_env::Env;
use dfs_rpc::connector::NodeConnector;
use dfs_rpc::serve::SharedRoles;
use dfs_rpc::tls::{JoinToken, Keyring, KeyringConfig};
use std::io::ErrorKind;
use std::sync::Arc;

/// `address`: where others reach this process.
pub(crate) fn config(
    config: &NodeConfig,
    directory: &Directory,
    address: &str,
) -> anyhow::Result<KeyringConfig> {
    let tls = &config.tls;
    let is_sequencer = config.runs(RoleName::Sequencer);
    // All founders have the same list, so exactly one of them creates the CA.
    let is_first = config.sequencers.first().is_none_or(|at| at == address);
    let cluster_id = directory.cluster_id();
    Ok(KeyringConfig {
        dir: config.dir.clone(),
        address: address.to_owned(),
        is_sequencer,
        needs_tls: tls.enabled,
        is_founder: is_sequencer && is_first && !config.join && cluster_id.is_empty(),
        cluster_id,
        lifetime: tls.lifetime(),
        external: tls.external(),
        token: token(tls)?,
    })
}

/// A missing or empty file is no mistake, because a token is needed only once.
fn token(tls: &TlsConfig) -> anyhow::Result<Option<JoinToken>> {
    let (None, Some(file)) = (&tls.token, &tls.token_file) else {
        return Ok(tls.token.clone());
    };
    let text = match dfs_env::text::read_lossy(file) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        read => read.with_context(|| format!("cannot read {}", file.display()))?,
    };
    Ok((!text.trim().is_empty()).then(|| text.into()))
}

/// `shared` must have its gate, with the stored table. A failure stops `env`, whose tasks hold the data directory.
pub(crate) async fn open(
    env: &Env,
    config: KeyringConfig,
    shared: &SharedRoles,
    connector: &Arc<NodeConnector>,
) -> anyhow::Result<()> {
    let opened = Keyring::open(env, config, shared, connector).await;
    if opened.is_err() {
        env.stop().await;
    }
    opened.context("cannot use TLS")
}

/// Lets a process with a certificate admit only members until it has a table of users or has registered (FOLD-A4).
///
/// A sequencer that founds the cluster or belongs to it is left open. Nobody may be able to register before it has
/// answered other sequencers, which may have no certificates yet.
///
/// A restore into a directory has the files before their users, so only a table opens its port (FOLD-Y4).
pub(crate) fn await_table(config: &NodeConfig, directory: &Directory, shared: &SharedRoles) {
    let Some(gate) = shared.read().gate.clone() else {
        return;
    };
    let has_certificate = config.tls.ca_file.is_some() || gate.secret().is_some();
    let joins = !config.runs(RoleName::Sequencer) || (config.join && directory.node_id() == 0);
    gate.set_joining(has_certificate && (joins || is_unfinished(config)));
}
