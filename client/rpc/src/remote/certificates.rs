//! Asks another process about certificates.
use super::Connection;
use crate::caller::Caller;
use dfs_wire::v1::certificates_client::CertificatesClient;
use dfs_wire::{Code, Refusal, v1};
use tonic::Request;
use tonic::transport::Channel;

/// The service `Certificates` of one process; `certificates.proto` describes its calls.
pub struct RemoteCertificates {
    connection: Connection,
}

impl RemoteCertificates {
    pub(crate) fn new(connection: Connection) -> RemoteCertificates {
        RemoteCertificates { connection }
    }

    pub fn is_encrypted(&self) -> bool {
        self.connection.is_encrypted
    }

    fn client(&self) -> CertificatesClient<Channel> {
        CertificatesClient::new(self.connection.channel.clone())
    }

    fn call<T>(&self, message: T) -> Request<T> {
        self.connection.call(Caller::own(), message)
    }

    /// Without TLS, anybody could read the secret in the answer, or have sent it.
    fn confidential<T>(&self, message: T) -> Result<Request<T>, Refusal> {
        if !self.is_encrypted() {
            let address = &*self.connection.address;
            let why = "it does not speak TLS";
            return Err(Refusal::new(Code::Unavailable, address, why));
        }
        Ok(self.call(message))
    }

    pub async fn state(&self) -> Result<v1::CertificateState, Refusal> {
        let request = self.call(v1::CertificateQuery {});
        let answer = self.client().show_certificate(request).await;
        self.connection.answer(answer)
    }

    pub async fn create_authority(&self) -> Result<v1::CertificateState, Refusal> {
        let request = self.call(v1::CertificateQuery {});
        let answer = self.client().create_authority(request).await;
        self.connection.answer(answer)
    }

    pub async fn enrol(&self, request: v1::EnrolRequest) -> Result<v1::CertificateState, Refusal> {
        let answer = self.client().enrol(self.call(request)).await;
        self.connection.answer(answer)
    }

    pub async fn reconnect(&self) -> Result<v1::CertificateState, Refusal> {
        let request = self.call(v1::CertificateQuery {});
        let answer = self.client().reconnect(request).await;
        self.connection.answer(answer)
    }

    pub async fn rotate(&self) -> Result<v1::CertificateState, Refusal> {
        let request = self.call(v1::CertificateQuery {});
        let answer = self.client().rotate_certificate(request).await;
        self.connection.answer(answer)
    }

    pub async fn join_token(&self, valid_us: u64) -> Result<v1::IssuedJoinToken, Refusal> {
        let request = self.call(v1::JoinTokenRequest { valid_us });
        let answer = self.client().issue_join_token(request).await;
        self.connection.answer(answer)
    }

    pub async fn user_certificate(
        &self,
        request: v1::UserCertificateRequest,
    ) -> Result<v1::UserCertificate, Refusal> {
        let request = self.call(request);
        let answer = self.client().issue_user_certificate(request).await;
        self.connection.answer(answer)
    }

    pub async fn redeem_join_token(
        &self,
        request: v1::EnrolmentRequest,
    ) -> Result<v1::Enrolment, Refusal> {
        let request = self.confidential(request)?;
        let answer = self.client().redeem_join_token(request).await;
        self.connection.answer(answer)
    }

    pub async fn renew(&self, request: v1::EnrolmentRequest) -> Result<v1::Enrolment, Refusal> {
        let request = self.confidential(request)?;
        let answer = self.client().renew_certificate(request).await;
        self.connection.answer(answer)
    }
}
