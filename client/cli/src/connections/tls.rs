//! The CA that a command trusts, and the certificate with which it signs in: from variables, or from its profile.
use super::profile::Profile;
use crate::failure::{Failure, Outcome};
use crate::options::local_path;
use dfs_env::given::{expanded, variable};
use dfs_rpc::connector::NodeConnector;
use dfs_rpc::tls::CertificateFiles;
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};

pub(super) const CERTIFICATE: &str = "DFSCTL_CERTIFICATE";

// The section `tls` of a profile, and the flags that set it. This is no doc comment, because clap would show it as the
// help of the command.
#[derive(clap::Args, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TlsFiles {
    /// The certificate of the cluster's CA; with it, the profile only connects with TLS
    #[arg(long, value_name = "FILE", value_parser = local_path())]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca: Option<PathBuf>,
    /// Sign in with this certificate
    #[arg(long, value_name = "FILE", value_parser = local_path(), requires = "ca")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate: Option<PathBuf>,
    /// The key of the certificate, if it is not in the same file
    #[arg(long, value_name = "FILE", value_parser = local_path(), requires = "certificate")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate_key: Option<PathBuf>,
}

fn absolute(path: Option<PathBuf>) -> Outcome<Option<PathBuf>> {
    let whole = |path: PathBuf| {
        std::path::absolute(&path).map_err(|error| Failure::local("find", &path, &error))
    };
    path.map(whole).transpose()
}

impl TlsFiles {
    pub fn is_empty(&self) -> bool {
        *self == TlsFiles::default()
    }

    /// Returns paths that work in every directory, for a profile.
    pub fn absolute(self) -> Outcome<TlsFiles> {
        Ok(TlsFiles {
            ca: absolute(self.ca)?,
            certificate: absolute(self.certificate)?,
            certificate_key: absolute(self.certificate_key)?,
        })
    }

    /// Returns the CA, the certificate and its key. Variables have priority over these files.
    pub(super) fn in_use(&self) -> [Option<PathBuf>; 3] {
        let given = |name: &str| variable(name).map(|path| expanded(Path::new(&path)));
        let own = |path: &Option<PathBuf>| path.as_deref().map(expanded);
        let (certificate, key) = match given(CERTIFICATE) {
            Some(certificate) => (Some(certificate), given("DFSCTL_CERTIFICATE_KEY")),
            None => (own(&self.certificate), own(&self.certificate_key)),
        };
        let ca = given("DFSCTL_CA").or_else(|| own(&self.ca));
        [ca, certificate, key]
    }

    /// Makes the connector use TLS if a CA is named.
    pub(super) fn apply_to(&self, connector: &NodeConnector) -> Outcome {
        let [ca, certificate, key] = self.in_use();
        let Some(ca) = ca else {
            return match certificate {
                None => Ok(()),
                Some(_) => Err(Failure::usage(
                    "cannot sign in with a certificate",
                    "no CA is named",
                    "Set DFSCTL_CA=FILE, or `ca` in the profile",
                )),
            };
        };
        let files = CertificateFiles {
            ca,
            certificate,
            key,
        };
        connector.tls().set(files.of_client()?);
        Ok(())
    }
}

impl Profile {
    /// Replaces all credentials by this access key.
    pub fn use_access_key(&mut self, id: String, secret: String) {
        self.access_key = Some(id);
        // The secret gets into the profile as it does from the file.
        self.secret_key = toml::Value::String(secret).try_into().ok();
        self.token = None;
        (self.tls.certificate, self.tls.certificate_key) = (None, None);
    }

    /// Takes the files of the profile that this one replaces, unless it has its own or names another cluster.
    pub(super) fn keep_tls_of(&mut self, before: Option<&Profile>) {
        let is_same = |before: &&Profile| {
            let (own, other) = (&self.cluster_id, &before.cluster_id);
            own == other || own.is_empty() || other.is_empty()
        };
        if let Some(before) = before.filter(is_same)
            && self.tls.is_empty()
        {
            self.tls = before.tls.clone();
        }
    }
}
