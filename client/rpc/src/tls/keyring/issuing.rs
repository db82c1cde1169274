//! Gives join tokens and certificates to other members and to users. The caller has checked who asks.
use super::Keyring;
use crate::tls::authority::public_key;
use crate::tls::described::fingerprint;
use crate::tls::directory::cannot_sign;
use crate::tls::token::Redemption;
use crate::tls::{Holder, JoinToken, SecurityDirectory};
use bytes::Bytes;
use dfs_wire::{Code, Refusal, v1};
use std::time::Duration;

impl Keyring {
    pub(crate) async fn join_token(&self, valid_us: u64) -> Result<v1::IssuedJoinToken, Refusal> {
        self.held().authority().ok_or_else(cannot_sign)?;
        let validity = self.validity(Duration::from_micros(valid_us));
        self.on_disk(move |directory| directory.join_token(validity))
            .await
    }

    /// Notes durably that the token was used, before anything is answered.
    pub(crate) async fn redeem(
        &self,
        request: v1::EnrolmentRequest,
    ) -> Result<v1::Enrolment, Refusal> {
        let secret = self.held().secret.ok_or_else(cannot_sign)?;
        let id = self.on_disk(SecurityDirectory::id).await?;
        let now_us = self.env.wall_us();
        let redemption = Redemption {
            body: JoinToken::from(request.token.clone()).verified(&secret, &id, now_us)?,
            key: fingerprint(&public_key(&request.signing_request)?),
            now_us,
        };
        let mut enrolment = self.enrolment(&request)?;
        enrolment.access = Some(self.gate.access().table().clone());
        self.on_disk(move |directory| directory.note(&redemption))
            .await?;
        Ok(enrolment)
    }

    /// Returns all that a member needs.
    pub(crate) fn enrolment(
        &self,
        request: &v1::EnrolmentRequest,
    ) -> Result<v1::Enrolment, Refusal> {
        let held = self.held();
        let Some(secret) = &held.secret else {
            let why = "it does not have the secret of the cluster";
            return Err(Refusal::new(Code::NotYet, &self.config.address, why));
        };
        let mut enrolment = v1::Enrolment {
            secret: Bytes::copy_from_slice(secret.expose()),
            ..v1::Enrolment::default()
        };
        if request.signing_request.is_empty() {
            return Ok(enrolment);
        }
        let authority = held.authority().ok_or_else(cannot_sign)?;
        let validity = self.validity(Duration::from_micros(request.lifetime_us));
        enrolment.certificate =
            authority.sign(&request.signing_request, &Holder::Member, validity)?;
        enrolment.ca = authority.certificate;
        if request.wants_ca_key {
            enrolment.ca_key = authority.key;
        }
        Ok(enrolment)
    }

    pub(crate) fn user_certificate(
        &self,
        request: &v1::UserCertificateRequest,
    ) -> Result<v1::UserCertificate, Refusal> {
        let authority = self.held().authority().ok_or_else(cannot_sign)?;
        let access = self.gate.access();
        let refused = |code: Code, why: &str| {
            let what = format!("cannot issue a certificate for {}", request.user);
            Refusal::new(code, what, why)
        };
        if access.lsn() < request.access_lsn {
            return Err(refused(Code::NotYet, "the table of users is on its way"));
        }
        let user = access.user_named(&request.user);
        let Some(user) = user.filter(|user| !user.is_disabled) else {
            let why = "there is no such user, or the user is disabled";
            return Err(refused(Code::NotFound, why).advice("dfsctl user list shows all users"));
        };
        let holder = Holder::User {
            name: user.name.clone(),
            uid: user.uid,
            generation: user.generation,
        };
        let validity = self.validity(Duration::from_micros(request.lifetime_us));
        Ok(v1::UserCertificate {
            certificate: authority.sign(&request.signing_request, &holder, validity)?,
            expires_us: validity.expires_us(),
        })
    }
}
