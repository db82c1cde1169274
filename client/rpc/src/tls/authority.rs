//! The CA of a cluster: creates it, and signs certificates of members and users.
use super::MEMBER_NAME;
use dfs_env::hex;
use dfs_keys::Secret;
use dfs_wire::{Code, Refusal};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, DistinguishedName,
    DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose, PublicKeyData,
    SanType, date_time_ymd,
};
use rustls::pki_types::CertificateSigningRequestDer;
use std::time::Duration;

const YEAR_S: u64 = 366 * 24 * 3600;
/// A certificate begins this long before it is issued, for machines whose clocks are behind.
pub(super) const BACKDATED: Duration = Duration::from_secs(3600);
/// The longest life of a certificate or a join token. A longer one would be no limit at all.
pub const LIFETIME_MAX: Duration = Duration::from_secs(10 * YEAR_S);
/// The CA is never replaced, so it has to outlast the cluster.
const CA_LIFETIME: Duration = Duration::from_secs(100 * YEAR_S);
/// A user's certificate has this URI, followed by `UID:GENERATION`.
pub(super) const USER_URI: &str = "dfs:user:";

/// The certificate of a CA with its key.
pub struct Authority {
    pub(super) certificate: String,
    pub(super) key: String,
}

/// The one whom a certificate names.
pub enum Holder {
    Member,
    User {
        name: String,
        uid: u32,
        generation: u32,
    },
}

#[derive(Clone, Copy, Debug)]
pub struct Validity {
    pub now_us: u64,
    pub lifetime: Duration,
}

/// A private key, and the request to sign its public key. Only the request is sent.
pub struct SigningRequest {
    key: String,
    der: Vec<u8>,
}

fn failed(error: rcgen::Error) -> Refusal {
    Refusal::new(Code::Invalid, "making a certificate", error.to_string())
}

/// Uses the curve P-256, because each handshake verifies several signatures, and the default curve is much slower.
fn new_key() -> Result<KeyPair, Refusal> {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(failed)
}

fn params(name: &str, validity: Validity) -> CertificateParams {
    let now = date_time_ymd(1970, 1, 1) + Duration::from_secs(validity.now_us / 1_000_000);
    let mut params = CertificateParams::default();
    params.not_before = now - BACKDATED;
    params.not_after = now + validity.lifetime;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params
}

fn parsed(request: &[u8]) -> Result<CertificateSigningRequestParams, Refusal> {
    let request = CertificateSigningRequestDer::from(request);
    CertificateSigningRequestParams::from_der(&request).map_err(failed)
}

/// Returns the public key of a signing request whose signature is right.
pub(super) fn public_key(request: &[u8]) -> Result<Vec<u8>, Refusal> {
    Ok(parsed(request)?.public_key.der_bytes().to_vec())
}

impl Authority {
    pub fn create(now_us: u64) -> Result<Authority, Refusal> {
        // With a name of its own, a certificate of another cluster is recognized as that.
        let name = format!("dfs CA {}", hex::encode(&Secret::random().expose()[..8]));
        let lifetime = CA_LIFETIME;
        let mut params = params(&name, Validity { now_us, lifetime });
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        let key = new_key()?;
        Ok(Authority {
            certificate: params.self_signed(&key).map_err(failed)?.pem(),
            key: key.serialize_pem(),
        })
    }

    pub fn certificate(&self) -> &str {
        &self.certificate
    }

    /// Returns a certificate for the key of the request. Names and uses that the request asks for are ignored.
    ///
    /// # Errors
    /// If the request is damaged, or the lifetime is longer than [`LIFETIME_MAX`].
    pub fn sign(
        &self,
        request: &[u8],
        holder: &Holder,
        validity: Validity,
    ) -> Result<String, Refusal> {
        validity.check()?;
        let mut uses = vec![ExtendedKeyUsagePurpose::ClientAuth];
        let (name, other_name) = match holder {
            Holder::Member => {
                uses.push(ExtendedKeyUsagePurpose::ServerAuth);
                let name = MEMBER_NAME.try_into().map_err(failed)?;
                (MEMBER_NAME, SanType::DnsName(name))
            }
            Holder::User {
                name,
                uid,
                generation,
            } => {
                let uri = format!("{USER_URI}{uid}:{generation}");
                (name.as_str(), SanType::URI(uri.try_into().map_err(failed)?))
            }
        };
        let mut params = params(name, validity);
        params.subject_alt_names = vec![other_name];
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = uses;
        params.use_authority_key_identifier_extension = true;
        let key = KeyPair::from_pem(&self.key).map_err(failed)?;
        let issuer = Issuer::from_ca_cert_pem(&self.certificate, key).map_err(failed)?;
        let signed = params.signed_by(&parsed(request)?.public_key, &issuer);
        Ok(signed.map_err(failed)?.pem())
    }
}

impl Validity {
    pub(super) fn check(self) -> Result<(), Refusal> {
        if !self.lifetime.is_zero() && self.lifetime <= LIFETIME_MAX {
            return Ok(());
        }
        let what = format!("cannot use a lifetime of {} s", self.lifetime.as_secs());
        let why = "it must be more than 0, and at most 10 years";
        Err(Refusal::new(Code::Invalid, what, why))
    }

    pub(super) fn expires_us(self) -> u64 {
        self.now_us + self.lifetime.as_micros() as u64
    }
}

impl SigningRequest {
    /// Makes a new key.
    pub fn new() -> Result<SigningRequest, Refusal> {
        SigningRequest::of_key(new_key()?.serialize_pem())
    }

    pub(super) fn of_key(key: String) -> Result<SigningRequest, Refusal> {
        let pair = KeyPair::from_pem(&key).map_err(failed)?;
        let request = CertificateParams::default().serialize_request(&pair);
        let der = request.map_err(failed)?.der().to_vec();
        Ok(SigningRequest { key, der })
    }

    /// The private key in PEM.
    pub fn key(&self) -> &str {
        &self.key
    }

    pub fn der(&self) -> &[u8] {
        &self.der
    }
}
