//! `Fs` is the client of the file system in one process.

use std::sync::Arc;

use bytes::Bytes;
use dfs_env::Env;
use dfs_extents::{Extents, ExtentsConfig};
use dfs_rpc::connector::NodeConnector;
use dfs_rpc::roles::Connector;
use dfs_rpc::serve::SharedRoles;
use dfs_wire::{Refusal, v1};

use crate::config::FsConfig;
use crate::dialog::Dialog;
use crate::extensions::Extensions;
use crate::operation::Operation;
use crate::ops::kept_storage::KnownGroups;
use crate::ops::policy::KnownPolicies;
use crate::placing::Placing;
use crate::replication::Stepping;
use crate::session::{Session, Succession};
use crate::uploads::{Upload, Uploads};
use crate::when::Consistency;

/// A client of the cluster with its streams, session and budgets. Cloning is cheap, and clones share these. If it is
/// dropped without [`Fs::close`], its session ends with its lease.
#[derive(Clone)]
pub struct Fs {
    pub(crate) shared: Arc<Shared>,
    pub(crate) consistency: Consistency,
    pub(crate) if_lsn: Option<u64>,
    pub(crate) dry_run: bool,
    /// Mutations follow the symlinks on the way to what they change.
    pub(crate) follows_links: bool,
    /// Changes are made in this session, or not at all.
    pub(crate) only_session: Option<u64>,
    pub(crate) operation: Option<Operation>,
    /// Its change is this step of a replication stream.
    pub(crate) stream_step: Option<Arc<Stepping>>,
    /// New extents are stored in this session instead of the client's own.
    pub(crate) upload: Option<Arc<Upload>>,
    /// New entries get default attributes, even if the caller asks for others.
    pub(crate) makes_new: bool,
    /// The modes in its requests are defaults, which nobody chose.
    pub(crate) mode_not_chosen: bool,
    /// The owners that its caller names are those of stored entries, and no users of this machine.
    pub(crate) copies_owners: bool,
    /// How files are stored, instead of the policies of their directories.
    pub(crate) redundancy: Option<v1::Redundancy>,
    pub(crate) codec: Option<v1::Codec>,
    /// A write whose list of extents is longer takes several records.
    pub(crate) listed_bytes_max: usize,
    pub(crate) extensions: Arc<Extensions>,
}

pub(crate) struct Shared {
    pub(crate) env: Env,
    pub(crate) dialog: Arc<Dialog>,
    pub(crate) session: Arc<Session>,
    pub(crate) extents: Extents,
    pub(crate) uploads: Uploads,
    pub(crate) policies: KnownPolicies,
    pub(crate) groups: KnownGroups,
}

impl Drop for Shared {
    fn drop(&mut self) {
        self.env.crash(); // ends only the tasks of this client
    }
}

impl Fs {
    /// Asks the sequencer for the members. `Unavailable` if no sequencer answers within the configured time,
    /// `Mismatch` if it belongs to another cluster or version.
    pub async fn connect(
        env: Env,
        connector: Arc<dyn Connector>,
        config: FsConfig,
    ) -> Result<Fs, Refusal> {
        Fs::connect_after(env, connector, config, None).await
    }

    /// Does the same for a client that notes its changes in a journal, and continues the session of earlier ones. Call
    /// [`Fs::fate_of`] for each change that they have left unanswered, before the first change.
    pub async fn connect_after(
        env: Env,
        connector: Arc<dyn Connector>,
        config: FsConfig,
        succession: Option<Succession>,
    ) -> Result<Fs, Refusal> {
        let env = env.group("fs");
        let consistency = config.consistency;
        let extents = ExtentsConfig {
            write_bytes: config.write_bytes,
            ahead_bytes: config.ahead_bytes,
            timeout: config.timeout,
            ..ExtentsConfig::default()
        };
        let dialog = Arc::new(Dialog::new(env.clone(), connector.clone(), config));
        if let Some(seen) = succession.as_ref().and_then(|it| it.newest_record.as_ref()) {
            dialog.continuity.see(seen.lsn, seen.log_time_us);
        }
        let session = Arc::new(Session::after_others(dialog.clone(), succession));
        let placing = Placing::new(dialog.clone(), session.clone());
        let uploads = Uploads::new(env.now());
        let extents = Extents::new(env.clone(), connector, Arc::new(placing), extents);
        let shared = Shared {
            env,
            dialog,
            session,
            extents,
            uploads,
            policies: KnownPolicies::default(),
            groups: KnownGroups::default(),
        };
        let fs = Fs {
            shared: Arc::new(shared),
            consistency,
            if_lsn: None,
            dry_run: false,
            follows_links: true,
            only_session: None,
            operation: None,
            stream_step: None,
            upload: None,
            makes_new: false,
            mode_not_chosen: false,
            copies_owners: false,
            redundancy: None,
            codec: None,
            listed_bytes_max: dfs_wire::limits::RECORD_BYTES_MAX,
            extensions: Arc::default(),
        };
        fs.shared.dialog.find_members().await?;
        Ok(fs)
    }

    /// Like [`Fs::connect`], over TCP, to the sequencers of a profile. An empty `cluster_id` accepts any cluster.
    pub async fn dial(
        env: Env,
        sequencers: Vec<String>,
        cluster_id: Bytes,
        config: FsConfig,
    ) -> Result<Fs, Refusal> {
        let connector = NodeConnector::new(env.clone(), SharedRoles::default(), sequencers);
        connector.identify(cluster_id, 0, 0, "client");
        connector.speak_for(&config.caller());
        if let Some(files) = config.tls.clone() {
            let identity = env.blocking(move || files.of_client()).await?;
            connector.tls().set(identity);
        }
        if let Some(credentials) = &config.credentials {
            connector.sign_in(credentials.clone());
        }
        Fs::connect(env, connector, config).await
    }

    /// Returns how many answers were older than what this client had seen before. The client then asked another
    /// replica.
    pub fn older_answers(&self) -> u64 {
        self.shared.dialog.newest.older_answers()
    }

    /// Returns why a request of this client waits, if the cluster has refused it for a second and the client still
    /// retries it.
    pub fn held_up(&self) -> Option<Refusal> {
        self.shared.dialog.held_up()
    }

    /// Returns the same client with this consistency for reads of [`crate::When::Head`].
    pub fn with_consistency(&self, consistency: Consistency) -> Fs {
        Fs {
            consistency,
            ..self.clone()
        }
    }

    /// Returns the same client with a condition for its mutations. They are refused with `Conflict` unless the
    /// version ([`crate::Entry::lsn`]) of the entry that they change is this LSN; 0: unless there is no entry. A
    /// rename compares the entry at its old place, and a copy the entry that it writes.
    pub fn with_if_lsn(&self, if_lsn: Option<u64>) -> Fs {
        Fs {
            if_lsn,
            ..self.clone()
        }
    }

    /// Returns the same client with mutations that the primary only plans. The primary refuses them as it would now,
    /// or else answers with LSN 0. Nothing is stored, changed or recorded, and no session is opened.
    pub fn with_dry_run(&self, dry_run: bool) -> Fs {
        Fs {
            dry_run,
            ..self.clone()
        }
    }

    /// Returns the same client, which stores the bytes of files with this redundancy and ignores the policies of their
    /// directories. Small files are still stored in the log.
    pub fn with_redundancy(&self, redundancy: v1::Redundancy) -> Fs {
        Fs {
            redundancy: Some(redundancy),
            ..self.clone()
        }
    }

    /// Returns the same client, which compresses the bytes of files in this way, and ignores the policies of their
    /// directories. Does nothing in a cluster without compression: see [`Fs::check_compression`].
    pub fn with_compression(&self, codec: v1::Codec) -> Fs {
        Fs {
            codec: Some(codec),
            ..self.clone()
        }
    }

    /// Returns whether the mutations of this client are only planned.
    pub fn is_dry_run(&self) -> bool {
        self.dry_run
    }

    /// Returns whether both clients share one session, and so belong to the same cluster.
    pub fn is_same_client(&self, other: &Fs) -> bool {
        Arc::ptr_eq(&self.shared, &other.shared)
    }

    pub fn env(&self) -> &Env {
        &self.shared.env
    }

    pub fn config(&self) -> &FsConfig {
        &self.shared.dialog.config
    }

    /// Ends the session. Call it last: later mutations are refused.
    pub async fn close(&self) -> Result<(), Refusal> {
        let of_uploads = self.shared.uploads.close().await;
        self.shared.session.close().await.and(of_uploads)
    }
}

impl std::fmt::Debug for Fs {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Fs")
            .field("consistency", &self.consistency)
            .finish_non_exhaustive()
    }
}
