//! The configuration of one process. `config/keys.rs` describes the meaning, the allowed values and the default of
//! each key.
//!
//! - [`keys`]: the table of keys, which the help, the defaults and the checks use
//! - `encryption.rs`: reads the master keys from their source
//! - [`kind`]: the allowed values of a key
//! - [`load`]: combines flags, environment, file and defaults, in this order of priority, and records where each
//!   value comes from
//! - [`mistake`]: describes an invalid value: its place, and what is allowed
//! - `rules.rs`: finds keys that contradict each other; [`shown`]: prints a configuration as text
mod encryption;
pub mod keys;
pub mod kind;
pub mod load;
pub mod mistake;
mod rules;
pub mod shown;
mod tls;

use dfs_log_units::{EXTENT_SCRUB_BYTES_PER_S, EXTENT_SCRUB_EVERY};
use dfs_materializer::SnapshotPolicy;
pub use dfs_wire::roles::RoleName;
use dfs_wire::settings;
use dfs_wire::v1::Setting;
pub use encryption::EncryptionConfig;
pub use mistake::ConfigError;
use mistake::{Mistake, Place};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;
pub use tls::{JoinToken, TlsConfig};

const DEFAULT_PORT: u16 = 9010;

/// The roles of one process, with their settings. [`keys::KEYS`] describes each key with its limits.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeConfig {
    pub dir: PathBuf,
    #[serde(default = "default_listen")]
    pub listen: String,
    #[serde(default)]
    pub advertise: Option<String>,
    #[serde(default)]
    pub metrics: Option<String>,
    #[serde(default)]
    pub traces: Option<String>,
    #[serde(default = "default_roles", deserialize_with = "roles")]
    pub roles: Vec<RoleName>,
    /// The position in this list is the id of a voter whose directory is new. Other voters know their ids.
    #[serde(default)]
    pub sequencers: Vec<String>,
    #[serde(default)]
    pub join: bool,
    #[serde(default = "default_voters")]
    pub voters: u32,
    #[serde(default = "default_units")]
    pub units: u32,
    #[serde(default = "default_direct_io")]
    pub direct_io: bool,
    #[serde(default)]
    pub rack: String,
    #[serde(default)]
    pub rank: u32,
    #[serde(default)]
    pub insecure: bool,
    /// The certificate of the process.
    #[serde(default)]
    pub tls: TlsConfig,
    /// Used only when the cluster is founded, except for a larger R.
    #[serde(default)]
    pub cluster: ClusterConfig,
    /// When a materializer takes a snapshot of its state. Snapshots allow the log to be trimmed.
    #[serde(default)]
    pub snapshots: SnapshotConfig,
    /// How much of the history stays readable. Used only when the cluster is founded.
    #[serde(default)]
    pub retention: RetentionConfig,
    /// How units look for damage in the contents of files.
    #[serde(default)]
    pub scrub: ScrubConfig,
    /// Where the master key of encryption at rest comes from.
    #[serde(default)]
    pub encryption: EncryptionConfig,
}

/// A unit reads all extents once in each interval, to find damage before the other copies are damaged, too.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ScrubConfig {
    /// From the begin of one pass to the next; 0: only when a person asks.
    pub every_seconds: Option<u64>,
    /// The highest speed.
    pub mib_per_s: Option<u64>,
}

impl ScrubConfig {
    pub(crate) fn every(&self) -> Duration {
        self.every_seconds
            .map_or(EXTENT_SCRUB_EVERY, Duration::from_secs)
    }

    pub(crate) fn bytes_per_s(&self) -> u64 {
        let given = self.mib_per_s.map(|mib| mib.saturating_mul(1 << 20));
        given.unwrap_or(EXTENT_SCRUB_BYTES_PER_S)
    }
}

/// The history stays readable as far back as both limits allow.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RetentionConfig {
    pub seconds: Option<u64>,
    pub mib: Option<u64>,
}

impl RetentionConfig {
    /// The value for a cluster that this process would found.
    pub fn seconds(&self) -> u64 {
        let default = settings::of(Setting::RetentionSeconds).default;
        self.seconds.unwrap_or(default)
    }

    /// The value for a cluster that this process would found.
    pub fn mib(&self) -> u64 {
        let default = settings::of(Setting::RetentionMib).default;
        self.mib.unwrap_or(default)
    }
}

/// A snapshot is taken when the log since the last one has reached either limit; 0: this limit is not used.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SnapshotConfig {
    pub every_records: Option<u64>,
    pub every_mib: Option<u64>,
}

impl SnapshotConfig {
    pub(crate) fn policy(&self) -> SnapshotPolicy {
        let default = SnapshotPolicy::default();
        let bytes = self.every_mib.map(|mib| mib.saturating_mul(1 << 20));
        SnapshotPolicy {
            every_records: self.every_records.unwrap_or(default.every_records),
            every_bytes: bytes.unwrap_or(default.every_bytes),
        }
    }
}

/// The settings with which a cluster is founded.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClusterConfig {
    /// R.
    pub log_replicas: Option<u32>,
    /// W.
    pub log_write_quorum: Option<u32>,
    pub file_copies: Option<u32>,
    pub shard_replicas: Option<u32>,
    pub digest_every: Option<u64>,
    /// Every time-out of the sequencer that waits for a disk depends on it.
    pub slowest_fsync_ms: Option<u64>,
    /// The materializer leaves the log empty, so that a state can be restored into the cluster (LOG-Y1).
    #[serde(default)]
    pub awaits_restore: bool,
    /// The number of held cuts from which on the runs of closed stripes are set aside. It is not in the file. A
    /// simulation sets it to a low value, so that this happens at all.
    #[serde(skip)]
    pub set_aside_from: Option<usize>,
    /// The settings whose values a command has chosen, so that no warning tells the user to remove them. It is not in the file.
    #[serde(skip)]
    pub derived: Vec<dfs_wire::v1::Setting>,
}

impl NodeConfig {
    /// Returns a configuration with only the required values. All others are defaults.
    pub(crate) fn named(dir: PathBuf) -> NodeConfig {
        NodeConfig {
            cluster: ClusterConfig::default(),
            ..NodeConfig::embedded(dir, default_units(), DEFAULT_PORT)
        }
    }

    /// Returns the configuration of the embedded default, with all roles in one process. A single disk cannot
    /// guarantee more than one copy, so R = W = 1 with one or two units. With more units, R = 3 and W = 2.
    pub fn embedded(dir: PathBuf, units: u32, port: u16) -> NodeConfig {
        NodeConfig {
            dir,
            listen: format!("127.0.0.1:{port}"),
            advertise: None,
            metrics: None,
            traces: None,
            roles: default_roles(),
            sequencers: Vec::new(),
            join: false,
            voters: 1,
            units,
            direct_io: default_direct_io(),
            rack: String::new(),
            rank: 0,
            insecure: false,
            tls: TlsConfig::default(),
            cluster: ClusterConfig {
                shard_replicas: Some(1),
                ..ClusterConfig::default()
            },
            snapshots: SnapshotConfig::default(),
            retention: RetentionConfig::default(),
            scrub: ScrubConfig::default(),
            encryption: EncryptionConfig::default(),
        }
    }

    pub fn runs(&self, role: RoleName) -> bool {
        self.roles.contains(&role)
    }

    /// Returns all voters of the sequencer, and those of this process. `address`: the address of this process.
    ///
    /// # Errors
    /// If the list of sequencers does not contain the address.
    pub fn voters(&self, address: &str) -> Result<(BTreeMap<u64, String>, Vec<u64>), ConfigError> {
        if self.is_founded() || self.sequencers.iter().all(|at| at == address) {
            let own: Vec<u64> = (1..=u64::from(self.voters)).collect();
            let list = own.iter().map(|voter| (*voter, address.to_owned()));
            return Ok((list.collect(), own));
        }
        let list: BTreeMap<u64, String> = (1..).zip(self.sequencers.iter().cloned()).collect();
        let own = list.iter().find(|(_, at)| *at == address);
        let Some((own, _)) = own else {
            let mistake = Mistake {
                place: Place::Nowhere,
                key: "sequencers".into(),
                found: format!(" = {:?}", self.sequencers),
                allowed: format!("it must hold {address}, where this process answers (advertise)"),
            };
            return Err(mistake.into());
        };
        Ok((list.clone(), vec![*own]))
    }

    /// Returns whether the only sequencer in the list has its journal here. Then this process founds no second
    /// cluster, and the list may have another name of this host.
    pub(crate) fn is_founded(&self) -> bool {
        self.sequencers.len() == 1 && self.dir.join("sequencer-1/journal").exists()
    }

    /// R of a cluster that this process would found.
    pub fn log_replicas(&self) -> u32 {
        let alone = self.sequencers.len() <= 1 && !self.join && self.runs(RoleName::Unit);
        let possible = if alone && self.units < 3 { 1 } else { 3 };
        self.cluster.log_replicas.unwrap_or(possible)
    }

    /// W of a cluster that this process would found.
    pub fn log_write_quorum(&self) -> u32 {
        self.cluster
            .log_write_quorum
            .unwrap_or(self.log_replicas() / 2 + 1)
    }

    /// The number of copies of a file in a cluster that this process would found.
    pub fn file_copies(&self) -> u32 {
        self.cluster.file_copies.unwrap_or(self.log_replicas())
    }

    /// Checks that every key has an allowed value, and that no keys contradict each other.
    ///
    /// # Errors
    /// Returns all mistakes together.
    pub fn check(&self) -> Result<(), ConfigError> {
        let mut mistakes = keys::out_of_bounds(self);
        mistakes.extend(
            rules::contradictions(self)
                .into_iter()
                .map(|wrong| Mistake {
                    place: Place::Nowhere,
                    key: wrong.key().into(),
                    found: wrong.found,
                    allowed: wrong.allowed,
                }),
        );
        ConfigError::of(mistakes)
    }
}

fn default_listen() -> String {
    format!("127.0.0.1:{DEFAULT_PORT}")
}

fn default_roles() -> Vec<RoleName> {
    RoleName::ALL.to_vec()
}

fn roles<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<RoleName>, D::Error> {
    let names = Vec::<String>::deserialize(from)?;
    let roles = names.iter().map(|name| name.parse());
    roles
        .collect::<Result<_, String>>()
        .map_err(D::Error::custom)
}

fn default_direct_io() -> bool {
    true
}

fn default_units() -> u32 {
    1
}

fn default_voters() -> u32 {
    1
}

#[cfg(test)]
#[path = "config/tests.rs"]
mod tests;
