//! Gets the first certificate of a member: from its directory, by founding the CA, or with a join token.
use super::Keyring;
use crate::connector::NodeConnector;
use crate::serve::SharedRoles;
use crate::tls::described::{Described, fingerprint_of_pem};
use crate::tls::directory::Held;
use crate::tls::{
    Authority, Holder, Identity, JoinToken, SecurityDirectory, SigningRequest, token,
};
use bytes::Bytes;
use dfs_keys::Secret;
use dfs_wire::{Code, Refusal, v1};
use std::time::Duration;

/// The pause between attempts to reach the issuer of a token, which may be starting too.
const RETRY_EVERY: Duration = Duration::from_millis(200);
/// Only one in this many failed attempts is logged.
const REPORT_EVERY: u32 = 25;

/// Returns the text of `member.pem`. It has the CA, because a joining process knows only its fingerprint.
pub(super) fn own_text(certificate: &str, ca: &str, request: &SigningRequest) -> String {
    format!("{certificate}{ca}{}", request.key())
}

pub(super) fn secret_of(enrolment: &v1::Enrolment) -> Result<Secret, Refusal> {
    let why = "the answer does not have it";
    let lacking = || Refusal::new(Code::Mismatch, "the secret of the cluster", why);
    Secret::from_slice(&enrolment.secret).ok_or_else(lacking)
}

impl Keyring {
    pub(super) async fn begin(&self) -> Result<(), Refusal> {
        let stored = self.on_disk(SecurityDirectory::load).await?;
        if let Some(files) = &self.config.external {
            let read = self.read_external(files).await?;
            let secret = stored.secret;
            return self.adopt(Held { secret, ..read }).await;
        }
        let own = Described::of_pem(&stored.own);
        let is_valid = own.is_some_and(|own| own.expires_us > self.env.wall_us());
        let (signs, has_joined) = (stored.authority().is_some(), !stored.own.is_empty());
        if let Some(token) = &self.config.token {
            let is_same = token.body()?.ca_fingerprint == fingerprint_of_pem(&stored.ca);
            if !is_same && has_joined && !self.config.cluster_id.is_empty() {
                let why = "it belongs to another cluster than this data directory";
                return Err(token::refused(Code::Mismatch, why));
            }
            if !(is_same && (is_valid || signs)) {
                return self.join_patiently(token).await;
            }
        }
        if signs && !is_valid {
            self.sign_own(stored).await
        } else if has_joined {
            self.on_disk(|it| it.files().read_ca()).await?; // it names the file
            self.adopt(stored).await // it says why, if the certificate has expired
        } else if !self.config.needs_tls {
            Ok(())
        } else if self.config.is_founder {
            self.sign_own(stored).await
        } else {
            let why = "tls.enabled is set, but it has no certificate and no join token";
            let advice = "Start it with the token that dfsctl node add prints. If the cluster has no CA yet, start it without \
                 tls.enabled, and run dfsctl security on";
            Err(Refusal::new(Code::State, "this process", why).advice(advice))
        }
    }

    /// Signs a new certificate for this process. Creates the CA first if it is missing, and the secret with the first
    /// certificate of the cluster. A lost secret is not replaced, because other members may still have it.
    pub(super) async fn sign_own(&self, held: Held) -> Result<(), Refusal> {
        let validity = self.validity(self.config.lifetime);
        let is_first = self.config.is_founder && held.own.is_empty();
        let authority = match held.authority() {
            Some(authority) => authority,
            None => Authority::create(validity.now_us)?,
        };
        let request = SigningRequest::new()?;
        let certificate = authority.sign(request.der(), &Holder::Member, validity)?;
        let held = Held {
            own: own_text(&certificate, &authority.certificate, &request),
            ca: authority.certificate,
            ca_key: authority.key,
            secret: held.secret.or_else(|| is_first.then(Secret::random)),
        };
        self.adopt(held).await
    }

    /// Creates the CA and the secret in a running cluster, unless this process has them.
    pub(crate) async fn create_authority(&self) -> Result<(), Refusal> {
        let _changing = self.changing.lock().await;
        let held = self.held();
        if held.secret.is_some() {
            return Ok(());
        }
        if !self.config.is_sequencer {
            let why = "this process runs no sequencer";
            return Err(Refusal::new(Code::State, "creating the CA", why));
        }
        if self.config.external.is_some() {
            let secret = Some(Secret::random());
            return self.adopt(Held { secret, ..held }).await;
        }
        let stored = self.on_disk(SecurityDirectory::load).await?;
        let secret = Some(stored.secret.clone().unwrap_or_else(Secret::random));
        self.sign_own(Held { secret, ..stored }).await
    }

    /// Gets the certificate and the secret of a running process, unless it has them.
    pub(crate) async fn enrol(&self, request: v1::EnrolRequest) -> Result<(), Refusal> {
        let _changing = self.changing.lock().await;
        if self.held().secret.is_some() {
            return Ok(());
        }
        match self.config.external.is_some() {
            true => self.fetch_secret(&[request.secret_from]).await,
            false => self.join(&JoinToken::from(request.token)).await,
        }
    }

    async fn join_patiently(&self, token: &JoinToken) -> Result<(), Refusal> {
        let mut attempts = 0;
        loop {
            match self.join(token).await {
                Err(refusal) if refusal.is_retryable() => {
                    if attempts % REPORT_EVERY == REPORT_EVERY - 1 {
                        tracing::warn!(%refusal, "cannot redeem the join token yet; trying again");
                    }
                }
                joined => return joined,
            }
            attempts += 1;
            self.env.sleep(RETRY_EVERY).await;
        }
    }

    async fn join(&self, token: &JoinToken) -> Result<(), Refusal> {
        let body = token.body()?;
        let request = self.on_disk(SecurityDirectory::joining_request).await?;
        let connector = NodeConnector::new(self.env.clone(), SharedRoles::default(), Vec::new());
        connector.identify(self.config.cluster_id.clone(), 0, 0, "node");
        connector.tls().set(Identity::pinned(&body.ca_fingerprint));
        let asked = v1::EnrolmentRequest {
            token: token.expose().to_owned(),
            ..self.enrolment_request(&request)
        };
        let issuer = connector.certificates(&body.address).await?;
        let mut enrolment = issuer.redeem_join_token(asked).await?;
        // With an empty table, this process would issue tokens and certificates to every caller on its machine.
        if let Some(table) = enrolment.access.take() {
            self.gate.hear(table);
        }
        let held = Held {
            own: own_text(&enrolment.certificate, &enrolment.ca, &request),
            secret: Some(secret_of(&enrolment)?),
            ca: enrolment.ca,
            ca_key: enrolment.ca_key,
        };
        self.adopt(held).await?;
        tracing::info!(issuer = %body.address, "this process has received its certificate");
        Ok(())
    }

    pub(super) fn enrolment_request(&self, request: &SigningRequest) -> v1::EnrolmentRequest {
        v1::EnrolmentRequest {
            token: String::new(),
            signing_request: Bytes::copy_from_slice(request.der()),
            lifetime_us: self.config.lifetime.as_micros() as u64,
            wants_ca_key: self.config.is_sequencer,
        }
    }
}
