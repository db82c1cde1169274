//! The section `tls` of the configuration.
use dfs_rpc::tls::CertificateFiles;
pub use dfs_rpc::tls::JoinToken;
use serde::Deserialize;
use std::path::{Path, PathBuf};
use std::time::Duration;
use toml::Value;

/// 90 days. A machine may then be switched off for six weeks without a new join token.
const CERTIFICATE_SECONDS: u64 = 90 * 24 * 3600;

/// How a process gets its certificate.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TlsConfig {
    #[serde(default)]
    pub enabled: bool,
    pub token_file: Option<PathBuf>,
    pub certificate_seconds: Option<u64>,
    pub ca_file: Option<PathBuf>,
    pub certificate_file: Option<PathBuf>,
    pub key_file: Option<PathBuf>,
    /// From a flag or a variable. It is no key, because configurations are shown.
    #[serde(skip)]
    pub token: Option<JoinToken>,
}

impl TlsConfig {
    /// Returns the files from an external CA, if one is configured.
    pub(crate) fn external(&self) -> Option<CertificateFiles> {
        self.ca_file.clone().map(|ca| CertificateFiles {
            ca,
            certificate: self.certificate_file.clone(),
            key: self.key_file.clone(),
        })
    }

    pub(crate) fn lifetime(&self) -> Duration {
        Duration::from_secs(self.certificate_seconds.unwrap_or(CERTIFICATE_SECONDS))
    }
}

pub(super) fn shown_path(path: Option<&Path>) -> Option<Value> {
    path.map(|path| path.to_string_lossy().into_owned().into())
}
