//! Judges certificates by their CA and their names, and explains why one is refused.
use super::MEMBER_NAME;
use super::described::fingerprint;
use dfs_wire::{Code, Refusal};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    SignatureScheme,
};
use std::sync::Arc;
use std::time::Duration;

/// A certificate may begin this much later than this machine's clock says. An external CA often does not backdate.
const CLOCK_BEHIND_S: u64 = 15 * 60;

pub(super) fn member_name() -> ServerName<'static> {
    ServerName::try_from(MEMBER_NAME).expect("it is a DNS name")
}

pub(super) fn unix_time(us: u64) -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_micros(us))
}

/// Verifies at `now`, or else a little later.
pub(super) fn tolerantly<T>(
    now: UnixTime,
    verify: impl Fn(UnixTime) -> Result<T, Error>,
) -> Result<T, Error> {
    let later = UnixTime::since_unix_epoch(Duration::from_secs(now.as_secs() + CLOCK_BEHIND_S));
    verify(now).or_else(|error| verify(later).map_err(|_| error))
}

/// Explains why the certificate that `what` names is refused.
pub(super) fn refused(code: Code, what: impl Into<String>, error: &Error) -> Refusal {
    use CertificateError as Why;
    let (why, advice) = match error {
        Error::InvalidCertificate(Why::UnknownIssuer | Why::BadSignature) => (
            "another CA has signed it, so it belongs to another cluster".to_owned(),
            "Check the address, and use the CA, the certificate and the join token of this cluster. \
             Intermediate CAs must follow a certificate in its file",
        ),
        Error::InvalidCertificate(Why::Expired | Why::ExpiredContext { .. }) => (
            "it has expired".to_owned(),
            "Get a new one: dfsctl cert issue USER for a user, dfsctl node add for a process. \
             With an external CA, replace its file instead, and check the intermediate CAs in it",
        ),
        Error::InvalidCertificate(Why::NotValidYet | Why::NotValidYetContext { .. }) => (
            "it is not valid yet".to_owned(),
            "Set the clocks of both machines",
        ),
        Error::InvalidCertificate(Why::NotValidForName | Why::NotValidForNameContext { .. }) => (
            format!("it was issued for another use; a member needs the DNS name {MEMBER_NAME}"),
            "Give members certificates with this subject alternative name; a common name does not count",
        ),
        Error::InvalidCertificate(Why::InvalidPurpose | Why::InvalidPurposeContext { .. }) => (
            "it was issued for another use: its extended key usage does not allow this one"
                .to_owned(),
            "Give members certificates with serverAuth and clientAuth, and users certificates with clientAuth",
        ),
        Error::InvalidCertificate(Why::Other(cause)) => (
            format!("its form does not fit a member or a user ({cause})"),
            "Use a certificate of X.509 version 3 that is not a CA, and put it first in its file",
        ),
        error => (error.to_string(), "Get a new certificate"),
    };
    Refusal::new(code, what, why).advice(advice)
}

#[derive(Debug)]
pub(super) enum Trusted {
    Roots(Arc<RootCertStore>),
    /// The fingerprint from a join token. The server sends the CA itself.
    Pinned(Vec<u8>),
}

/// Accepts only members as servers.
#[derive(Debug)]
pub(super) struct MembersOnly {
    pub(super) trusted: Trusted,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
}

impl MembersOnly {
    fn roots(&self, sent: &[CertificateDer<'_>]) -> Result<Arc<RootCertStore>, Error> {
        match &self.trusted {
            Trusted::Roots(roots) => Ok(roots.clone()),
            Trusted::Pinned(pinned) => {
                let ca = sent.iter().find(|ca| fingerprint(ca) == *pinned);
                let mut roots = RootCertStore::empty();
                roots.add(ca.ok_or(CertificateError::UnknownIssuer)?.clone())?;
                Ok(Arc::new(roots))
            }
        }
    }
}

impl ServerCertVerifier for MembersOnly {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let parsed = ParsedCertificate::try_from(end_entity)?;
        let (roots, all) = (self.roots(intermediates)?, self.algorithms.all);
        tolerantly(now, |at| {
            verify_server_cert_signed_by_trust_anchor(&parsed, &roots, intermediates, at, all)
        })?;
        verify_server_name(&parsed, &member_name())?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// Checks only that a client has the key of its certificate. `Serving::judge` checks the certificate right after the
/// handshake, because an alert of TLS could not tell the client why it is refused.
#[derive(Debug)]
pub(super) struct JudgedLater(pub(super) WebPkiSupportedAlgorithms);

impl ClientCertVerifier for JudgedLater {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signed, &self.0)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signed, &self.0)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_schemes()
    }
}
