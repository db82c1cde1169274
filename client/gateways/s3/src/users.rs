//! Finds the secrets of access keys, and signs in with each key, so that the cluster sees the real user (FOLD-O6).
use crate::errors::error;
use crate::local::LocalKey;
use dfs_cli::profile::Profile;
use dfs_cli::{Failure, Outcome, remote};
use dfs_env::Env;
use dfs_fs::{Credentials, Fs, FsConfig};
use dfs_rpc::connector::NodeConnector;
use dfs_wire::{Code, Refusal, v1};
use s3s::{S3Error, S3ErrorCode, S3Result};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::Instant;

/// The cluster is asked again after this time, so a key that was revoked stops within a second.
const SECRET_FOR: Duration = Duration::from_millis(500);
const IDLE_FOR: Duration = Duration::from_secs(300);
/// Each key in use has its own connections to the cluster.
const KEYS_MAX: usize = 1024;
const KEY_ID_BYTES: usize = 20;
/// A large upload takes a whole extent of this while its bytes arrive.
const WRITE_BYTES: u64 = 256 << 20;

/// Returns the profile of the gateway itself. It is read for each new connection, because it may have changed.
pub(crate) type ProfileSource = Box<dyn Fn() -> Outcome<Profile> + Send + Sync>;

/// A connection to the cluster as one user.
pub(crate) struct Client {
    pub(crate) fs: Fs,
    pub(crate) connector: Arc<NodeConnector>,
    pub(crate) name: String,
    pub(crate) uid: u32,
    /// Names the credentials that the cluster has verified. Empty if there are none.
    proof: String,
    profile: Profile,
}

/// Ends the tasks of a connection when its last request or download has ended.
struct Tasks(Env);

impl Drop for Tasks {
    fn drop(&mut self) {
        self.0.crash();
    }
}

#[derive(Default)]
struct Key {
    secret: String,
    /// When the question was sent that found the key valid.
    checked: Option<Instant>,
    client: Option<Arc<Client>>,
}

pub(crate) struct Users {
    env: Env,
    profile: ProfileSource,
    config: FsConfig,
    local: Option<LocalKey>,
    own: Mutex<Option<Arc<Client>>>,
    keys: parking_lot::Mutex<BTreeMap<String, Arc<Mutex<Key>>>>,
}

fn unknown_key() -> S3Error {
    let message = "The access key does not exist, has expired, or belongs to a disabled user.";
    error(S3ErrorCode::InvalidAccessKeyId, message)
}

/// The caller has not proved anything yet, so only the log has the reason.
fn unreachable(failure: Failure) -> S3Error {
    tracing::warn!(what = %failure.what, why = %failure.why, "the gateway cannot use the cluster");
    let message = "The gateway cannot use the cluster now. Its log has the reason.";
    error(S3ErrorCode::ServiceUnavailable, message)
}

impl Users {
    pub(crate) fn new(
        env: Env,
        profile: ProfileSource,
        config: FsConfig,
        local: Option<LocalKey>,
    ) -> Users {
        let config = FsConfig {
            consistency: dfs_fs::Consistency::Linearizable,
            write_bytes: WRITE_BYTES,
            ..config
        };
        Users {
            env,
            profile,
            config,
            local,
            own: Mutex::default(),
            keys: parking_lot::Mutex::default(),
        }
    }

    /// `key`: it replaces the credentials of the profile.
    async fn connect(&self, key: Option<Credentials>) -> Outcome<Arc<Client>> {
        let (profile, tasks) = ((self.profile)()?, Tasks(self.env.group("s3 client")));
        let connector = remote::reach(&tasks.0, &profile, self.config.timeout).await?;
        connector.speak_for(&self.config.caller());
        if let Some(key) = key {
            connector.sign_in(key);
        }
        let identified = connector.identified().await?;
        let fs = Fs::connect(tasks.0.clone(), connector.clone(), self.config.clone()).await?;
        fs.will_run_for_long();
        let (name, uid, proof) = match identified.name.is_empty() {
            true => (self.config.actor.clone(), self.config.uid, String::new()),
            false => (identified.name, identified.uid, identified.proof),
        };
        Ok(Arc::new(Client {
            fs: fs.with_extension(tasks),
            connector,
            name,
            uid,
            proof,
            profile,
        }))
    }

    /// Limits the wait for a question, including the questions before it.
    async fn in_time<T>(&self, asking: impl Future<Output = S3Result<T>>) -> S3Result<T> {
        let answer = self.env.timeout(self.config.timeout, asking).await;
        let late = || Refusal::new(Code::Unavailable, "the cluster", "it does not answer");
        answer.unwrap_or_else(|_| Err(unreachable(late().into())))
    }

    /// Returns the client of the gateway itself.
    async fn own_client(&self) -> S3Result<Arc<Client>> {
        let mut own = self.own.lock().await;
        if let Some(own) = own.as_ref() {
            return Ok(own.clone());
        }
        let client = Box::pin(self.connect(None)).await.map_err(unreachable)?;
        Ok(own.insert(client).clone())
    }

    pub(crate) async fn own(&self) -> S3Result<Arc<Client>> {
        self.in_time(self.own_client()).await
    }

    fn local_key(&self, id: &str) -> Option<&LocalKey> {
        self.local.as_ref().filter(|local| local.id == id)
    }

    async fn ask(&self, own: &Client, id: &str) -> Result<Option<String>, Refusal> {
        if let Some(local) = self.local_key(id) {
            let is_open = own.fs.access().await?.security() == v1::Security::Off;
            return Ok(is_open.then(|| local.secret.clone()));
        }
        match own.fs.reveal_key(id).await {
            Err(refusal) if refusal.code() == Code::NotFound => Ok(None),
            revealed => revealed.map(|key| Some(key.secret)),
        }
    }

    async fn look_up(&self, id: &str) -> S3Result<String> {
        let mut own = self.own_client().await?;
        let mut found = Box::pin(self.ask(&own, id)).await;
        // The cluster may require credentials now, and the profile may have them.
        if found.is_err() && (self.profile)().is_ok_and(|now| now != own.profile) {
            *self.own.lock().await = None;
            own = self.own_client().await?;
            found = Box::pin(self.ask(&own, id)).await;
        }
        match found {
            Ok(secret) => secret.ok_or_else(unknown_key),
            Err(refusal) if refusal.code() == Code::Denied && own.proof.is_empty() => {
                Err(unknown_key())
            }
            Err(refusal) => Err(unreachable(refusal.into())),
        }
    }

    fn key(&self, id: &str) -> S3Result<Arc<Mutex<Key>>> {
        let mut keys = self.keys.lock();
        if let Some(key) = keys.get(id) {
            return Ok(key.clone());
        }
        if id.len() != KEY_ID_BYTES || !id.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
            return Err(unknown_key());
        }
        // Anybody can send ids that do not exist. They are forgotten first, so that real keys keep their connections.
        for idle in [IDLE_FOR, SECRET_FOR] {
            if keys.len() >= KEYS_MAX {
                forget(&mut keys, self.env.now(), idle);
            }
        }
        if keys.len() >= KEYS_MAX {
            return Err(error(
                S3ErrorCode::SlowDown,
                "Too many access keys are in use.",
            ));
        }
        Ok(keys.entry(id.to_owned()).or_default().clone())
    }

    /// Returns the secret of a key that was valid half a second ago, or later.
    pub(crate) async fn secret(&self, id: &str) -> S3Result<String> {
        let (key, arrived) = (self.key(id)?, self.env.now());
        let finding = async {
            let mut key = key.lock().await;
            if key
                .checked
                .is_none_or(|checked| checked + SECRET_FOR <= arrived)
            {
                let asked = self.env.now();
                key.secret = Box::pin(self.look_up(id)).await?;
                key.checked = Some(asked);
            }
            Ok::<_, S3Error>(key.secret.clone())
        };
        self.in_time(finding).await
    }

    /// Returns the client for a key whose signature was right.
    pub(crate) async fn client(&self, id: &str, secret: &str) -> S3Result<Arc<Client>> {
        if self.local_key(id).is_some() {
            return self.own().await;
        }
        let key = self.key(id)?;
        let finding = async {
            let mut key = key.lock().await;
            if let Some(client) = &key.client {
                return Ok(client.clone());
            }
            let connecting = Box::pin(self.connect(Some(Credentials::AccessKey {
                id: id.to_owned(),
                secret: secret.to_owned(),
            })));
            let client = connecting.await.map_err(unreachable)?;
            // Otherwise the request would have the permissions of the gateway, or all permissions.
            if !client.proof.contains(id) {
                return Err(unknown_key());
            }
            Ok(key.client.insert(client).clone())
        };
        self.in_time(finding).await
    }

    /// Closes the connections that have not been needed for some minutes.
    pub(crate) fn forget_idle(&self) {
        forget(&mut self.keys.lock(), self.env.now(), IDLE_FOR);
    }
}

fn forget(keys: &mut BTreeMap<String, Arc<Mutex<Key>>>, now: Instant, idle: Duration) {
    keys.retain(|_, key| match key.try_lock() {
        Ok(key) => key.checked.is_some_and(|checked| now < checked + idle),
        Err(_) => true,
    });
}
