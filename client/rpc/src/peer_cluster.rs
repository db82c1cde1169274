//! Makes the connector through which a mirror or a stream reaches the other cluster.
use crate::connector::NodeConnector;
use crate::credentials::Credentials;
use crate::serve::SharedRoles;
use crate::tls::{CertificateFiles, Tls};
use dfs_env::Env;
use dfs_wire::{Code, Refusal, v1};
use std::path::PathBuf;
use std::sync::Arc;

/// Reads the files that `peer` names, which blocks. No connection is opened yet.
///
/// # Errors
/// If a file cannot be used.
pub fn connector(env: &Env, peer: &v1::PeerCluster) -> Result<Arc<NodeConnector>, Refusal> {
    let (roles, sequencers) = (SharedRoles::default(), peer.sequencers.clone());
    roles.write().tls = Tls::for_peer_cluster();
    let connector = NodeConnector::new(env.clone(), roles, sequencers);
    if !peer.ca_file.is_empty() {
        let certificate = Some(&peer.certificate_file).filter(|file| !file.is_empty());
        let files = CertificateFiles {
            ca: PathBuf::from(&peer.ca_file),
            certificate: certificate.map(PathBuf::from),
            key: None,
        };
        connector.tls().set(files.of_client()?);
    }
    connector.identify(peer.cluster_id.clone(), 0, 0, "client");
    if !peer.access_key.is_empty() {
        connector.sign_in(Credentials::AccessKey {
            id: peer.access_key.clone(),
            secret: secret_in(&peer.secret_key_file)?,
        });
    }
    Ok(connector)
}

fn secret_in(file: &str) -> Result<String, Refusal> {
    let why = match dfs_env::text::read_lossy(file.as_ref()) {
        Ok(text) => {
            let secret = text.trim();
            if !secret.is_empty() && secret.bytes().all(|byte| byte.is_ascii_graphic()) {
                return Ok(secret.to_owned());
            }
            "it does not contain exactly one word".to_owned()
        }
        Err(error) => error.to_string(),
    };
    let advice = "Put the secret of the access key there, on each machine with a materializer";
    Err(Refusal::new(Code::State, format!("cannot use {file}"), why).advice(advice))
}
