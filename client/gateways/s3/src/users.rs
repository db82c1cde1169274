//! Finds the secrets of access keys, and signs in with each key, so that the cluster sees the real user (FOLD-O6).
//! Also signs in for the owner of a bucket whose policy allows a request (FOLD-O8).
use crate::errors::error;
use crate::local::LocalKey;
use dfs_cli::profile::Profile;
use dfs_cli::{Failure, Outcome, remote};
use dfs_env::{Env, Tasks};
use dfs_fs::{Address, Credentials, Fs, FsConfig, ObjectAddress, When};
use dfs_policy::{Holder, Policy, User};
use dfs_rpc::connector::NodeConnector;
use dfs_wire::v1::object_request::Wanted;
use dfs_wire::{Code, Refusal, v1};
use s3s::{S3Error, S3ErrorCode, S3Result};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::Instant;

/// The cluster is asked again after this time, so a revocation or a new policy counts within a second.
pub(crate) const KNOWN_FOR: Duration = Duration::from_millis(500);
/// A gateway that is denied reads its credentials again at most this often.
const SIGN_IN_AGAIN_AFTER: Duration = Duration::from_secs(10);
const IDLE_FOR: Duration = Duration::from_secs(300);
/// A lent token lasts a day. After half of it, new requests get a new one, so that long downloads can end.
const LENT_FOR: Duration = Duration::from_secs(12 * 3600);
/// Each key in use has its own connections to the cluster, and so has each pair of an owner and a borrower.
const KEYS_MAX: usize = 1024;
const KEY_ID_BYTES: usize = 20;
/// A large upload takes a whole extent of this while its bytes arrive. One that stalls gives it to the others.
const WRITE_BYTES: u64 = 256 << 20;

/// Returns the profile of the gateway itself. It is read for each new connection, because it may have changed.
pub(crate) type ProfileSource = Box<dyn Fn() -> Outcome<Profile> + Send + Sync>;

/// A connection to the cluster as one user.
pub(crate) struct Client {
    pub(crate) fs: Fs,
    pub(crate) connector: Arc<NodeConnector>,
    pub(crate) name: String,
    pub(crate) uid: u32,
    /// As of the first connection. Also true if the cluster does not ask for credentials.
    is_administrator: bool,
    /// Names the credentials that the cluster has verified. Empty if there are none.
    proof: String,
    profile: Profile,
    credentials_read: parking_lot::Mutex<Instant>,
}

impl Client {
    /// Returns true if the caller should sign in again, because the certificate may have been renewed in its file.
    fn take_turn_to_renew(&self, now: Instant) -> bool {
        let mut read = self.credentials_read.lock();
        let is_due = !self.proof.is_empty() && now > *read + SIGN_IN_AGAIN_AFTER;
        if is_due {
            *read = now;
        }
        is_due
    }

    pub(crate) fn user(&self) -> User<'_> {
        User {
            name: &self.name,
            uid: self.uid,
            is_administrator: self.is_administrator,
        }
    }
}

/// An access key that can be used, with the policy of its user.
pub(crate) struct Revealed {
    pub(crate) id: String,
    pub(crate) secret: String,
    pub(crate) policy: Option<Arc<Policy>>,
    /// `None`: the cluster has no users, or its build does not say.
    pub(crate) is_administrator: Option<bool>,
}

/// Describes the token of a client that acts for the owner of a bucket.
#[derive(Clone, Copy)]
struct Loan {
    since: Instant,
    /// The token ends when its user gets another one.
    generation: u32,
}

#[derive(Default)]
struct Key {
    revealed: Option<Arc<Revealed>>,
    loan: Option<Loan>,
    /// When the question was sent that found the key or the loan valid.
    checked: Option<Instant>,
    client: Option<Arc<Client>>,
}

impl Key {
    fn is_known(&self, arrived: Instant) -> bool {
        self.checked.is_some_and(|it| arrived < it + KNOWN_FOR)
    }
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

fn no_lender() -> S3Error {
    let message =
        "A policy can only lend the permissions of the bucket's owner, who is not an enabled user.";
    error(S3ErrorCode::AccessDenied, message)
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
        // The tasks of a connection end when its last request or download has ended.
        let (profile, tasks) = ((self.profile)()?, Tasks::new(&self.env, "s3 client"));
        let connector = remote::reach(tasks.env(), &profile, self.config.timeout).await?;
        connector.speak_for(&self.config.caller());
        if let Some(key) = key {
            connector.sign_in(key);
        }
        let identified = connector.identified().await?;
        let fs = Fs::connect(tasks.env().clone(), connector.clone(), self.config.clone()).await?;
        fs.will_run_for_long();
        let is_administrator =
            identified.name.is_empty() || identified.role() == v1::UserRole::Administer;
        let (name, uid, proof) = match identified.name.is_empty() {
            true => (self.config.actor.clone(), self.config.uid, String::new()),
            false => (identified.name, identified.uid, identified.proof),
        };
        Ok(Arc::new(Client {
            fs: fs.with_extension(tasks),
            connector,
            name,
            uid,
            is_administrator,
            proof,
            profile,
            credentials_read: self.env.now().into(),
        }))
    }

    /// Limits the wait for a question, including the questions before it.
    pub(crate) async fn in_time<T>(
        &self,
        asking: impl Future<Output = S3Result<T>>,
    ) -> S3Result<T> {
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

    /// Does the same, and signs in again if the cluster no longer accepts that client.
    pub(crate) async fn accepted_own(&self) -> S3Result<Arc<Client>> {
        let check =
            |own: Arc<Client>| async move { own.fs.resolve(When::Head).await.map(|_| own.clone()) };
        self.in_time(Box::pin(self.ask(check))).await
    }

    fn local_key(&self, id: &str) -> Option<&LocalKey> {
        self.local.as_ref().filter(|local| local.id == id)
    }

    /// Asks with the credentials of the gateway itself.
    async fn ask<T, F>(&self, question: impl Fn(Arc<Client>) -> F) -> S3Result<T>
    where
        F: Future<Output = Result<T, Refusal>>,
    {
        let mut own = self.own_client().await?;
        let mut found = Box::pin(question(own.clone())).await;
        // The cluster may require credentials now, and the profile may have them.
        let is_outdated = found.is_err() && (self.profile)().is_ok_and(|now| now != own.profile);
        let is_denied = found.as_ref().is_err_and(|why| why.code() == Code::Denied);
        if is_outdated || is_denied && own.take_turn_to_renew(self.env.now()) {
            own = Box::pin(self.connect(None)).await.map_err(unreachable)?;
            *self.own.lock().await = Some(own.clone());
            found = Box::pin(question(own.clone())).await;
        }
        found.map_err(|refusal| match refusal.code() {
            Code::Denied if own.proof.is_empty() => unknown_key(),
            _ => unreachable(refusal.into()),
        })
    }

    async fn look_up(&self, own: Arc<Client>, id: &str) -> Result<Option<Revealed>, Refusal> {
        let revealed = |secret: String, user: Option<v1::User>| Revealed {
            id: id.to_owned(),
            secret,
            is_administrator: user
                .as_ref()
                .map(|it| it.role() == v1::UserRole::Administer),
            policy: user
                .filter(|it| !it.policy.is_empty())
                .map(|it| Arc::new(Policy::stored(&it.policy, Holder::User))),
        };
        if let Some(local) = self.local_key(id) {
            let is_open = own.fs.access().await?.security() == v1::Security::Off;
            return Ok(is_open.then(|| revealed(local.secret.clone(), None)));
        }
        match own.fs.reveal_key(id).await {
            Ok(key) => Ok(Some(revealed(key.secret, key.user))),
            Err(refusal) if refusal.code() == Code::NotFound => Ok(None),
            Err(refusal) => Err(refusal),
        }
    }

    /// Returns the directory of a bucket with its settings; `None` if there is no such bucket.
    pub(crate) async fn settings_of(&self, bucket: Address) -> S3Result<Option<v1::Entry>> {
        let key = String::new();
        let at = &ObjectAddress { bucket, key };
        self.ask(move |own| settings(own, at)).await
    }

    fn key(&self, id: &str) -> S3Result<Arc<Mutex<Key>>> {
        let mut keys = self.keys.lock();
        if let Some(key) = keys.get(id) {
            return Ok(key.clone());
        }
        // Anybody can send ids that do not exist. They are forgotten first, so that real keys keep their connections.
        for idle in [IDLE_FOR, KNOWN_FOR] {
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

    /// Returns a key that was valid half a second ago, or later.
    pub(crate) async fn reveal(&self, id: &str) -> S3Result<Arc<Revealed>> {
        if id.len() != KEY_ID_BYTES || !id.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
            return Err(unknown_key());
        }
        let (key, arrived) = (self.key(id)?, self.env.now());
        let finding = async {
            let mut key = key.lock().await;
            if !key.is_known(arrived) {
                let asked = self.env.now();
                let found = Box::pin(self.ask(move |own| self.look_up(own, id))).await?;
                key.revealed = Some(Arc::new(found.ok_or_else(unknown_key)?));
                key.checked = Some(asked);
            }
            key.revealed.clone().ok_or_else(unknown_key)
        };
        self.in_time(finding).await
    }

    /// Returns true if the cluster has no security, so that the gateway itself may do everything.
    async fn is_open(&self) -> bool {
        match &self.local {
            Some(local) => self.reveal(&local.id).await.is_ok(),
            None => false,
        }
    }

    /// Returns a client with the file permissions of `owner`, who owns the bucket. `borrower` is the user of the request,
    /// or empty.
    pub(crate) async fn borrowed(
        &self,
        bucket: Address,
        owner: u32,
        borrower: &str,
    ) -> S3Result<Arc<Client>> {
        // No access key has a space in its id.
        let (key, arrived) = (self.key(&format!("{owner} {borrower}"))?, self.env.now());
        let finding = async {
            let mut key = key.lock().await;
            if !key.is_known(arrived) {
                if Box::pin(self.is_open()).await {
                    return self.own_client().await;
                }
                Box::pin(self.renew_loan(&mut key, &bucket, owner, borrower)).await?;
            }
            key.client.clone().ok_or_else(no_lender)
        };
        self.in_time(finding).await
    }

    async fn renew_loan(
        &self,
        key: &mut Key,
        bucket: &Address,
        owner: u32,
        borrower: &str,
    ) -> S3Result {
        let asked = self.env.now();
        let lent = self.ask(move |own| borrow(own, bucket, borrower)).await?;
        let lent = lent.ok_or_else(no_lender)?;
        let user = lent.user.filter(|user| user.uid == owner);
        let generation = user.ok_or_else(no_lender)?.generation;
        let lasts = |loan: Loan| loan.generation == generation && asked < loan.since + LENT_FOR;
        if !key.loan.is_some_and(lasts) {
            let connecting = Box::pin(self.connect(Some(Credentials::Token(lent.secret))));
            let client = connecting.await.map_err(unreachable)?;
            // Otherwise the request would have the permissions of the gateway, or all permissions.
            if !client.proof.contains(&lent.key_id) {
                return Err(no_lender());
            }
            let since = asked;
            (key.client, key.loan) = (Some(client), Some(Loan { since, generation }));
        }
        key.checked = Some(asked);
        Ok(())
    }

    /// Returns the client for a key whose signature was right.
    pub(crate) async fn client(&self, revealed: &Revealed) -> S3Result<Arc<Client>> {
        let (id, secret) = (revealed.id.as_str(), revealed.secret.as_str());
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

async fn settings(own: Arc<Client>, at: &ObjectAddress) -> Result<Option<v1::Entry>, Refusal> {
    match own.fs.objects(at, When::Head, Wanted::Settings(true)).await {
        Err(refusal) if matches!(refusal.code(), Code::NotFound | Code::WrongKind) => Ok(None),
        page => page.map(|page| page.value.file),
    }
}

async fn borrow(
    own: Arc<Client>,
    bucket: &Address,
    borrower: &str,
) -> Result<Option<v1::AccessDone>, Refusal> {
    let codes = [Code::NotFound, Code::WrongKind, Code::State];
    match own.fs.borrow_owner(bucket, borrower).await {
        Err(refusal) if codes.contains(&refusal.code()) => Ok(None),
        lent => lent.map(Some),
    }
}

fn forget(keys: &mut BTreeMap<String, Arc<Mutex<Key>>>, now: Instant, idle: Duration) {
    keys.retain(|_, key| match key.try_lock() {
        Ok(key) => key.checked.is_some_and(|checked| now < checked + idle),
        Err(_) => true,
    });
}
