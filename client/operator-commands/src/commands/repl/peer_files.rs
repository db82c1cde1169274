//! The flags with which the materializers of a cluster sign in to another one.
use dfs_cli::calendar;
use dfs_cli::call::Call;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::options::local_path;
use dfs_cli::quote::for_shell;
use dfs_fs::Fs;
use dfs_wire::v1;
use serde_json::Value;
use std::path::PathBuf;

// This is no doc comment, because clap would show it as the help of the command.
#[derive(clap::Args, Debug)]
pub(super) struct PeerFiles {
    /// The certificate of the other cluster's CA. This file and the next ones must be here, and on each machine with a
    /// materializer
    #[arg(long, value_name = "FILE", value_parser = local_path())]
    peer_ca: Option<PathBuf>,
    /// Sign in there with this access key of an administrator
    #[arg(long, value_name = "ID", requires_all = ["peer_ca", "peer_secret_key_file"])]
    peer_access_key: Option<String>,
    /// The file with the secret of that key
    #[arg(long, value_name = "FILE", value_parser = local_path(), requires = "peer_access_key")]
    peer_secret_key_file: Option<PathBuf>,
    /// Sign in there with the certificate and the key of an administrator in this file
    #[arg(long, value_name = "FILE", value_parser = local_path(), requires = "peer_ca",
        conflicts_with = "peer_access_key")]
    peer_certificate: Option<PathBuf>,
}

impl PeerFiles {
    /// All other flags need the CA.
    pub(super) fn is_empty(&self) -> bool {
        self.peer_ca.is_none()
    }

    /// Returns the way to the cluster with these sequencers, still without its id.
    pub(super) fn to_cluster(&self, sequencers: Vec<String>) -> Outcome<v1::PeerCluster> {
        let file = |path: &Option<PathBuf>| -> Outcome<String> {
            let Some(path) = path else {
                return Ok(String::new());
            };
            let whole = std::path::absolute(path).map_err(|e| Failure::local("find", path, &e))?;
            Ok(whole.to_string_lossy().into_owned())
        };
        Ok(v1::PeerCluster {
            sequencers,
            cluster_id: bytes::Bytes::new(),
            ca_file: file(&self.peer_ca)?,
            access_key: self.peer_access_key.clone().unwrap_or_default(),
            secret_key_file: file(&self.peer_secret_key_file)?,
            certificate_file: file(&self.peer_certificate)?,
        })
    }
}

/// Says when the credentials end, because they are never renewed. A failed read only omits that.
pub(super) async fn warn_of_expiry(call: &Call, signed_in: &Fs, peer: &v1::PeerCluster) {
    let file = &peer.certificate_file;
    let chain = dfs_env::text::read_lossy(file.as_ref());
    if let Some(expires_us) = chain.ok().and_then(|it| dfs_rpc::tls::end_of_chain(&it)) {
        call.messages.note(&format!(
            "note: the certificate {file} expires at {}, and the replication fails from then on\n  \
             do: replace that file before then, on each machine with a materializer",
            calendar::format(expires_us)
        ));
    }
    if peer.access_key.is_empty() {
        return;
    }
    let access = Box::pin(signed_in.access()).await.unwrap_or_default();
    let mut keys = access.keys.iter();
    if let Some(key) = keys.find(|it| it.id == peer.access_key && it.expires_us != 0) {
        call.messages.warning(&format!(
            "warning: the access key {} expires at {}, and the replication fails from then on\n  \
             do: give it another key before that; dfsctl key create makes one that does not expire",
            key.id,
            calendar::format(key.expires_us)
        ));
    }
}

/// Returns the flags that give these credentials. Each follows a space.
pub(super) fn flags_of(peer: &v1::PeerCluster) -> String {
    let mut flags = String::new();
    let credentials = [
        ("--peer-ca", &peer.ca_file),
        ("--peer-access-key", &peer.access_key),
        ("--peer-secret-key-file", &peer.secret_key_file),
        ("--peer-certificate", &peer.certificate_file),
    ];
    for (flag, value) in credentials.into_iter().filter(|it| !it.1.is_empty()) {
        flags += &format!(" {flag} {}", for_shell(value.as_bytes()));
    }
    flags
}

/// Returns the line of `repl get` with these credentials, if there are any. They name files, and contain no secret.
pub(super) fn detail_of(peer: &v1::PeerCluster) -> Option<(&'static str, String)> {
    let flags = flags_of(peer);
    (!flags.is_empty()).then(|| ("CREDENTIALS", flags.trim_start().to_owned()))
}

/// Adds the addresses and the credentials for scripts.
pub(super) fn add_to_json(json: &mut Value, peer: &v1::PeerCluster) {
    let given = |text: &String| Some(text.clone()).filter(|it| !it.is_empty());
    json["peer_sequencers"] = peer.sequencers.clone().into();
    json["peer_ca"] = given(&peer.ca_file).into();
    json["peer_access_key"] = given(&peer.access_key).into();
    json["peer_secret_key_file"] = given(&peer.secret_key_file).into();
    json["peer_certificate"] = given(&peer.certificate_file).into();
}
