//! The gRPC service that shows the certificate of this process, and gives certificates to others.
use super::admit::{ADMINISTER, Needs, OBSERVE, OPERATE};
use super::{Front, absent, answer};
use crate::audit;
use crate::caller::{Caller, caller_of};
use crate::tls::{Keyring, Presented, presented};
use dfs_wire::v1::certificates_server::{Certificates, CertificatesServer};
use dfs_wire::{Code, Refusal, v1};
use std::sync::Arc;
use tonic::{Request, Response, Status};

/// Callers without credentials reach this service. A signing request has less than 1 KiB.
const REQUEST_BYTES_MAX: usize = 16 << 10;

type Query = Request<v1::CertificateQuery>;
type State = Result<Response<v1::CertificateState>, Status>;

pub(super) fn server(front: Front) -> CertificatesServer<Front> {
    CertificatesServer::new(front).max_decoding_message_size(REQUEST_BYTES_MAX)
}

impl Front {
    fn keyring(&self) -> Result<Arc<Keyring>, Status> {
        let keyring = self.roles.read().keyring.clone();
        keyring.ok_or_else(|| absent("certificates"))
    }

    pub(super) fn audit_done(&self, caller: &Caller, action: &str, object: &str) {
        if let Some(gate) = self.gate() {
            audit::done(&gate, caller, action, object);
        }
    }
}

#[tonic::async_trait]
impl Certificates for Front {
    async fn show_certificate(&self, request: Query) -> State {
        let is_encrypted = presented(&request) != Presented::Plain;
        let (call, _) = self.admit(request, OBSERVE, "show certificates")?;
        Ok(Response::new(v1::CertificateState {
            caller_has_signed_in: is_encrypted && call.caller.verified().is_some(),
            ..self.keyring()?.state()
        }))
    }

    async fn create_authority(&self, request: Query) -> State {
        self.admit(request, ADMINISTER, "create the CA")?;
        let keyring = self.keyring()?;
        answer(keyring.create_authority().await.map(|()| keyring.state()))
    }

    async fn enrol(&self, request: Request<v1::EnrolRequest>) -> State {
        let (_, message) = self.admit(request, ADMINISTER, "give a member a certificate")?;
        let keyring = self.keyring()?;
        answer(keyring.enrol(message).await.map(|()| keyring.state()))
    }

    async fn reconnect(&self, request: Query) -> State {
        self.admit(request, OPERATE, "close connections without TLS")?;
        let keyring = self.keyring()?;
        keyring.reconnect();
        Ok(Response::new(keyring.state()))
    }

    async fn rotate_certificate(&self, request: Query) -> State {
        let (call, _) = self.admit(request, OPERATE, "rotate certificates")?;
        let keyring = self.keyring()?;
        answer(keyring.rotate(&call.caller).await.map(|()| keyring.state()))
    }

    async fn issue_join_token(
        &self,
        request: Request<v1::JoinTokenRequest>,
    ) -> Result<Response<v1::IssuedJoinToken>, Status> {
        let (call, message) = self.admit(request, ADMINISTER, "issue a join token")?;
        let issued = self.keyring()?.join_token(message.valid_us).await;
        if issued.is_ok() {
            tracing::info!(caller = %call.caller, "a join token was issued");
            self.audit_done(&call.caller, "issue join token", "");
        }
        answer(issued)
    }

    async fn redeem_join_token(
        &self,
        request: Request<v1::EnrolmentRequest>,
    ) -> Result<Response<v1::Enrolment>, Status> {
        let action = "join the cluster";
        let is_plain = presented(&request) == Presented::Plain;
        let (call, message) = self.admit(request, Needs::Nothing, action)?;
        let enrolment = if is_plain {
            let why = "it is only accepted over TLS";
            Err(Refusal::new(Code::Denied, "the join token", why))
        } else {
            self.keyring()?.redeem(message).await
        };
        let caller = call.caller;
        match enrolment {
            Ok(enrolment) => {
                tracing::info!(from = ?caller.address(), "a process has redeemed a join token");
                self.audit_done(&caller, "redeem join token", "");
                Ok(Response::new(enrolment))
            }
            Err(refusal) => Err(self.refuse_proof(&caller, action, refusal).await),
        }
    }

    async fn renew_certificate(
        &self,
        request: Request<v1::EnrolmentRequest>,
    ) -> Result<Response<v1::Enrolment>, Status> {
        // The answer has the secret of the cluster, so this holds in every mode of security.
        if presented(&request) != Presented::Member {
            let why = "the connection does not have the certificate of a member";
            let refusal = Refusal::new(Code::Denied, "cannot renew a certificate", why);
            let (caller, action) = (caller_of(&request), "renew a certificate");
            return Err(self.refuse_proof(&caller, action, refusal).await);
        }
        answer(self.keyring()?.enrolment(request.get_ref()))
    }

    async fn issue_user_certificate(
        &self,
        request: Request<v1::UserCertificateRequest>,
    ) -> Result<Response<v1::UserCertificate>, Status> {
        let (call, message) = self.admit(request, ADMINISTER, "issue a certificate")?;
        let issued = self.keyring()?.user_certificate(&message);
        if issued.is_ok() {
            tracing::info!(caller = %call.caller, user = %message.user, "a certificate was issued");
            self.audit_done(&call.caller, "issue certificate", &message.user);
        }
        answer(issued)
    }
}
