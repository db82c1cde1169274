//! Keeps the certificate of a member and the secret of the cluster in force.
//!
//! - `enrolling.rs`: gets the first certificate, by founding the CA or with a join token
//! - `renewing.rs`: replaces the certificate in time, and follows the mode of security
//! - `issuing.rs`: gives certificates to other members and to users
mod enrolling;
mod issuing;
mod renewing;

use super::described::{Described, fingerprint_of_pem};
use super::directory::Held;
use super::{CertificateFiles, Identity, JoinToken, SecurityDirectory, Tls, Validity};
use crate::access::Gate;
use crate::connector::NodeConnector;
use crate::serve::SharedRoles;
use bytes::Bytes;
use dfs_env::{Env, hex};
use dfs_keys::Secret;
use dfs_wire::{Refusal, v1};
use parking_lot::Mutex;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;

#[derive(Clone, Debug, Default)]
pub struct KeyringConfig {
    /// The data directory of the process.
    pub dir: PathBuf,
    /// The address at which others reach the process.
    pub address: String,
    /// Empty if the process has joined no cluster yet.
    pub cluster_id: Bytes,
    pub is_sequencer: bool,
    /// The process does not start without a certificate, and never connects without TLS.
    pub needs_tls: bool,
    /// The process creates the CA if it needs TLS and has neither a certificate nor a token.
    pub is_founder: bool,
    /// The life of each certificate of the process.
    pub lifetime: Duration,
    /// The files of an external CA.
    pub external: Option<CertificateFiles>,
    pub token: Option<JoinToken>,
}

/// Each member has one, also while it has no certificate.
pub struct Keyring {
    env: Env,
    config: KeyringConfig,
    directory: Arc<SecurityDirectory>,
    tls: Tls,
    gate: Gate,
    /// Weak, because the connector has the roles, and these have the keyring.
    connector: Weak<NodeConnector>,
    held: Mutex<Held>,
    /// Held while a new certificate is on its way.
    changing: tokio::sync::Mutex<()>,
}

fn fingerprint(secret: &Secret) -> String {
    hex::encode(&secret.derive("fingerprint", b"").expose()[..8])
}

impl Keyring {
    /// Puts the certificate of the process in force, and gets one first if the configuration says so. Tasks of `env`
    /// then keep it valid. The roles must have their gate already.
    ///
    /// # Errors
    /// If the process needs a certificate and cannot get one, or its own one is unusable.
    pub async fn open(
        env: &Env,
        config: KeyringConfig,
        roles: &SharedRoles,
        connector: &Arc<NodeConnector>,
    ) -> Result<(), Refusal> {
        let (tls, gate) = {
            let mut roles = roles.write();
            let gate = roles.gate.get_or_insert_with(|| Gate::new(env.clone()));
            let gate = gate.clone();
            (roles.tls.clone(), gate)
        };
        let keyring = Arc::new(Keyring {
            env: env.clone(),
            directory: Arc::new(SecurityDirectory::of(&config.dir)),
            config,
            tls,
            gate,
            connector: Arc::downgrade(connector),
            held: Mutex::default(),
            changing: tokio::sync::Mutex::default(),
        });
        keyring.apply_mode();
        Box::pin(keyring.begin()).await?;
        env.spawn("certificate", keyring.clone().keep_valid());
        env.spawn("security mode", keyring.clone().follow_mode());
        roles.write().keyring = Some(keyring);
        Ok(())
    }

    pub(crate) fn state(&self) -> v1::CertificateState {
        let (held, access) = (self.held(), self.gate.access());
        let is_external = self.config.external.is_some();
        let mut state = v1::CertificateState {
            ca_fingerprint: hex::encode(&fingerprint_of_pem(&held.ca)),
            is_external,
            has_ca_key: !held.ca_key.is_empty(),
            has_secret: held.secret.is_some(),
            secret_fingerprint: held.secret.as_ref().map(fingerprint).unwrap_or_default(),
            plain_connections: self.tls.0.dialled.count() as u32,
            access_lsn: access.lsn(),
            security: access.security() as i32,
            ca: held.ca,
            ..v1::CertificateState::default()
        };
        if let Some(own) = Described::of_pem(&held.own) {
            state.renews_us = if is_external { 0 } else { own.renews_us() };
            state.expires_us = super::end_of_chain(&held.own).unwrap_or(own.expires_us);
            state.serial = own.serial;
        }
        state
    }

    fn held(&self) -> Held {
        self.held.lock().clone()
    }

    /// Certificates follow the clock of the machine, as TLS does.
    fn validity(&self, lifetime: Duration) -> Validity {
        let now_us = self.env.wall_us();
        Validity { now_us, lifetime }
    }

    async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&SecurityDirectory) -> T + Send + 'static,
    ) -> T {
        let directory = self.directory.clone();
        self.env.blocking(move || work(&directory)).await
    }

    /// Checks the certificate, stores everything, and uses it for new connections.
    async fn adopt(&self, held: Held) -> Result<(), Refusal> {
        let identity = Identity::of_member(&held.ca, &held.own, self.env.wall_us())?;
        let (kept, address) = (held.clone(), self.config.address.clone());
        let is_external = self.config.external.is_some();
        let keep = move |directory: &SecurityDirectory| match is_external {
            true => directory.keep_secret(&kept),
            false => directory.keep(&kept, &address),
        };
        self.on_disk(keep).await?;
        let secret = held.secret.clone();
        let before = std::mem::replace(&mut *self.held.lock(), held);
        self.tls.set(identity);
        if let (None, Some(secret)) = (before.secret, secret) {
            self.gate.set_secret(secret);
        }
        Ok(())
    }
}
