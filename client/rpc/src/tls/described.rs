//! Reads whom a certificate names and how long it is valid. Nothing here verifies it.
use super::authority::{BACKDATED, USER_URI};
use super::{MEMBER_NAME, Presented};
use aws_lc_rs::digest::{SHA256, digest};
use dfs_env::hex;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use x509_parser::extensions::GeneralName;
use x509_parser::time::ASN1Time;

pub(super) struct Described {
    pub(super) serial: String,
    begins_us: u64,
    pub(super) expires_us: u64,
    /// The holder, which is proved if the CA has signed it. `Anonymous`: it names nobody.
    pub(super) names: Presented,
}

pub(super) fn fingerprint(der: &[u8]) -> Vec<u8> {
    digest(&SHA256, der).as_ref().to_vec()
}

/// Returns the fingerprint of the first certificate; empty if there is none.
pub(super) fn fingerprint_of_pem(pem: &str) -> Vec<u8> {
    let first = CertificateDer::from_pem_slice(pem.as_bytes());
    first.map(|der| fingerprint(&der)).unwrap_or_default()
}

/// Returns when the first of the certificates in a file expires, in µs. An intermediate CA may end before its holder.
pub fn end_of_chain(pem: &str) -> Option<u64> {
    let chain = CertificateDer::pem_slice_iter(pem.as_bytes()).flatten();
    let ends = chain.filter_map(|der| Some(Described::of(&der)?.expires_us));
    ends.min()
}

fn micros(time: ASN1Time) -> u64 {
    u64::try_from(time.timestamp()).unwrap_or(0) * 1_000_000
}

fn user(name: &GeneralName<'_>, expires_us: u64) -> Option<Presented> {
    let GeneralName::URI(uri) = name else {
        return None;
    };
    let (uid, generation) = uri.strip_prefix(USER_URI)?.split_once(':')?;
    Some(Presented::User {
        uid: uid.parse().ok()?,
        generation: generation.parse().ok()?,
        expires_us,
    })
}

fn is_member(name: &GeneralName<'_>) -> bool {
    matches!(name, GeneralName::DNSName(name) if name.eq_ignore_ascii_case(MEMBER_NAME))
}

impl Described {
    /// Describes the first certificate.
    pub(super) fn of_pem(pem: &str) -> Option<Described> {
        Described::of(&CertificateDer::from_pem_slice(pem.as_bytes()).ok()?)
    }

    pub(super) fn of(der: &[u8]) -> Option<Described> {
        let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
        let expires_us = micros(certificate.validity().not_after);
        let others = certificate.subject_alternative_name().ok()?;
        let others = others.map(|it| it.value.general_names.clone());
        let others = others.unwrap_or_default();
        // The last one is the most specific (RFC 2818, 3.1). Active Directory has `CN=Users` before the user.
        let common = certificate.subject().iter_common_name().last();
        let named = common.and_then(|name| name.as_str().ok()).map(|name| {
            let name = name.to_owned();
            Presented::Named { name, expires_us }
        });
        let names = match others.iter().find_map(|name| user(name, expires_us)) {
            Some(user) => user,
            None if others.iter().any(is_member) => Presented::Member,
            None => named.unwrap_or(Presented::Anonymous),
        };
        Some(Described {
            serial: hex::encode(certificate.raw_serial()),
            begins_us: micros(certificate.validity().not_before),
            expires_us,
            names,
        })
    }

    /// Returns the middle of the life of a certificate of the cluster's own CA.
    pub(super) fn renews_us(&self) -> u64 {
        let issued_us = self.begins_us + BACKDATED.as_micros() as u64;
        issued_us.midpoint(self.expires_us)
    }
}
