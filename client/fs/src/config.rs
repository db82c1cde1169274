//! The configuration of a client: its user and its time-outs.

use std::time::Duration;

use dfs_rpc::caller::Caller;
use dfs_rpc::credentials::Credentials;
use dfs_rpc::tls::CertificateFiles;

use crate::when::Consistency;

#[derive(Clone, Debug)]
pub struct FsConfig {
    /// The name that is stored in every record. The cluster ignores it, `uid` and `gid` if it has verified a user.
    pub actor: String,
    pub uid: u32,
    pub gid: u32,
    /// The CA of the cluster, and the certificate of the user if there is one. With them, [`crate::Fs::dial`] connects
    /// only with TLS. For [`crate::Fs::connect`], set them at the connector.
    pub tls: Option<CertificateFiles>,
    /// [`crate::Fs::dial`] signs in with them, which needs `tls`. For [`crate::Fs::connect`], sign in at the connector.
    pub credentials: Option<Credentials>,
    pub consistency: Consistency,
    /// The time from the call of an operation to its last retry. For a stream of bytes, it applies to each extent.
    pub timeout: Duration,
    /// The time after which another attempt is sent. A read then asks another replica, and still accepts a late answer.
    /// An attempt ends earlier if the sequencer lists its materializer as gone.
    pub attempt_timeout: Duration,
    /// Bytes that were written and are not yet stored on units, in all.
    pub write_bytes: u64,
    /// Bytes that are loaded ahead of readers, in all.
    pub ahead_bytes: u64,
    /// The share of operations that begin a trace, if they do not belong to a sampled request: 0 none, 1 all. All
    /// steps of an operation are in one trace, or none. In a transfer each file is an operation, in a walk each
    /// listing (deploy/TRACES.md).
    pub trace_ratio: f64,
}

impl FsConfig {
    /// The user on whose behalf the client sends requests.
    pub fn caller(&self) -> Caller {
        Caller::asserted(&self.actor, self.uid, self.gid)
    }
}

impl Default for FsConfig {
    fn default() -> Self {
        FsConfig {
            actor: String::new(),
            uid: 0,
            gid: 0,
            tls: None,
            credentials: None,
            consistency: Consistency::default(),
            timeout: Duration::from_secs(30),
            attempt_timeout: Duration::from_secs(3),
            write_bytes: 64 << 20,
            ahead_bytes: 32 << 20,
            trace_ratio: 0.0,
        }
    }
}
