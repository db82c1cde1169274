//! A CA and a certificate with its key, prepared for connections.
use super::Presented;
use super::described::Described;
use super::directory::unusable;
use super::link::FRAGMENT_BYTES;
use super::verifiers::{
    JudgedLater, MembersOnly, Trusted, member_name, refused, tolerantly, unix_time,
};
use dfs_env::text;
use dfs_wire::{Code, Refusal};
use rustls::client::danger::ServerCertVerifier;
use rustls::client::{Resumption, WantsClientCert};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::version::TLS13;
use rustls::{ClientConfig, ConfigBuilder, Error, RootCertStore, ServerConfig};
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};

const HTTP_2: &[u8] = b"h2";
const HAS_TLS_13: &str = "the provider has TLS 1.3";

static PROVIDER: LazyLock<Arc<CryptoProvider>> = LazyLock::new(|| {
    let provider = rustls::crypto::aws_lc_rs::default_provider();
    #[cfg(feature = "ring")]
    if !dfs_keys::is_aws_lc_faster() {
        return Arc::new(CryptoProvider {
            cipher_suites: rustls::crypto::ring::DEFAULT_CIPHER_SUITES.to_vec(),
            ..provider
        });
    }
    Arc::new(provider)
});

/// Returns the algorithms for all connections with TLS.
pub fn provider() -> Arc<CryptoProvider> {
    PROVIDER.clone()
}

/// The CA that a process trusts, and its own certificate.
pub struct Identity {
    pub(super) client: Arc<ClientConfig>,
    /// Only members serve.
    pub(super) serving: Option<Serving>,
}

#[derive(Clone)]
pub(super) struct Serving {
    pub(super) config: Arc<ServerConfig>,
    clients: Arc<dyn ClientCertVerifier>,
}

/// Files in PEM.
#[derive(Clone, Debug)]
pub struct CertificateFiles {
    /// The certificates of all trusted CAs.
    pub ca: PathBuf,
    /// The own certificate, followed by those of intermediate CAs.
    pub certificate: Option<PathBuf>,
    /// `None`: the key is in the file of the certificate.
    pub key: Option<PathBuf>,
}

fn read(path: &Path) -> Result<String, Refusal> {
    let bytes = std::fs::read(path).map_err(|error| unusable(path, &error))?;
    text::decode(&bytes).map_err(|_| invalid(&path.display().to_string(), "it is binary, not PEM"))
}

impl CertificateFiles {
    /// Reads the files as those of a client.
    ///
    /// # Errors
    /// If one cannot be read, or lacks what it should have.
    pub fn of_client(&self) -> Result<Identity, Refusal> {
        Identity::of_client(&self.read_ca()?, self.read_own()?.as_deref())
    }

    /// Reads the files as those of a member.
    ///
    /// # Errors
    /// If one cannot be read, or other members would refuse the certificate at `now_us`.
    pub fn of_member(&self, now_us: u64) -> Result<Identity, Refusal> {
        let own = self.read_own()?.unwrap_or_default();
        Identity::of_member(&self.read_ca()?, &own, now_us)
    }

    pub(super) fn read_ca(&self) -> Result<String, Refusal> {
        let ca = read(&self.ca)?;
        roots(&ca).map_err(|refusal| refusal.naming(format!("the CA in {}", self.ca.display())))?;
        Ok(ca)
    }

    pub(super) fn read_own(&self) -> Result<Option<String>, Refusal> {
        let Some(certificate) = &self.certificate else {
            return Ok(None);
        };
        let key = self.key.as_deref().map(read).transpose()?;
        let key = key.unwrap_or_default();
        Ok(Some(format!("{}\n{key}", read(certificate)?)))
    }
}

fn invalid(what: &str, why: impl Display) -> Refusal {
    Refusal::new(Code::Invalid, what, why.to_string())
        .advice("Name files in PEM: the CA, a certificate that it has signed, and its key")
}

/// Explains why a certificate and a key cannot be used together.
fn unpaired(what: &str, error: &Error) -> Refusal {
    match error {
        Error::InconsistentKeys(_) => invalid(what, "the key belongs to another certificate"),
        Error::InvalidCertificate(_) => refused(Code::Invalid, what, error),
        error => invalid(what, error),
    }
}

/// Errors of the parser are not shown, because they may quote a key.
fn certificates(what: &str, pem: &str) -> Result<Vec<CertificateDer<'static>>, Refusal> {
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
    let all = all.ok().filter(|all| !all.is_empty());
    all.ok_or_else(|| invalid(what, "the file has no certificate in PEM"))
}

fn key(pem: &str) -> Result<PrivateKeyDer<'static>, Refusal> {
    let key = PrivateKeyDer::from_pem_slice(pem.as_bytes());
    key.map_err(|_| invalid("the own certificate", "its key is missing, or encrypted"))
}

fn roots(ca: &str) -> Result<Arc<RootCertStore>, Refusal> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates("the CA", ca)? {
        let added = roots.add(certificate);
        added.map_err(|error| invalid("the CA", error))?;
    }
    Ok(Arc::new(roots))
}

fn members_only(trusted: Trusted) -> MembersOnly {
    MembersOnly {
        trusted,
        algorithms: PROVIDER.signature_verification_algorithms,
    }
}

fn trusting(trusted: Trusted) -> ConfigBuilder<ClientConfig, WantsClientCert> {
    ClientConfig::builder_with_provider(PROVIDER.clone())
        .with_protocol_versions(&[&TLS13])
        .expect(HAS_TLS_13)
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(members_only(trusted)))
}

impl Identity {
    /// `own` has a certificate and its key.
    ///
    /// # Errors
    /// If a text lacks what it should have.
    pub fn of_client(ca: &str, own: Option<&str>) -> Result<Identity, Refusal> {
        let builder = trusting(Trusted::Roots(roots(ca)?));
        let config = match own {
            None => builder.with_no_client_auth(),
            Some(own) => builder
                .with_client_auth_cert(certificates("the own certificate", own)?, key(own)?)
                .map_err(|error| unpaired("the own certificate", &error))?,
        };
        Ok(Identity::with(config))
    }

    /// `own` has a certificate and its key.
    ///
    /// # Errors
    /// If other members would refuse the certificate at `now_us`.
    pub fn of_member(ca: &str, own: &str, now_us: u64) -> Result<Identity, Refusal> {
        const WHAT: &str = "the certificate of this process";
        let (roots, chain) = (roots(ca)?, certificates(WHAT, own)?);
        let (name, now) = (member_name(), unix_time(now_us));
        members_only(Trusted::Roots(roots.clone()))
            .verify_server_cert(&chain[0], &chain[1..], &name, &[], now)
            .map_err(|error| refused(Code::State, WHAT, &error))?;
        let clients = WebPkiClientVerifier::builder_with_provider(roots, PROVIDER.clone()).build();
        let later = JudgedLater(PROVIDER.signature_verification_algorithms);
        let mut config = ServerConfig::builder_with_provider(PROVIDER.clone())
            .with_protocol_versions(&[&TLS13])
            .expect(HAS_TLS_13)
            .with_client_cert_verifier(Arc::new(later))
            .with_single_cert(chain.clone(), key(own)?)
            .map_err(|error| unpaired(WHAT, &error))?;
        config.alpn_protocols = vec![HTTP_2.to_vec()];
        config.send_tls13_tickets = 0;
        config.max_fragment_size = Some(FRAGMENT_BYTES);
        let serving = Serving {
            config: Arc::new(config),
            clients: clients.map_err(|error| invalid("the CA", error))?,
        };
        let as_client = serving.judge(&chain, now_us);
        as_client.map_err(|refusal| refusal.naming(WHAT))?;
        Ok(Identity {
            serving: Some(serving),
            ..Identity::of_client(ca, Some(own))?
        })
    }

    /// Trusts the CA with this fingerprint, and proves nothing.
    pub(super) fn pinned(fingerprint: &[u8]) -> Identity {
        Identity::with(trusting(Trusted::Pinned(fingerprint.to_vec())).with_no_client_auth())
    }

    fn with(mut config: ClientConfig) -> Identity {
        config.alpn_protocols = vec![HTTP_2.to_vec()];
        // Connections last long, and each new one checks the certificates that are in force.
        config.resumption = Resumption::disabled();
        config.max_fragment_size = Some(FRAGMENT_BYTES);
        Identity {
            client: Arc::new(config),
            serving: None,
        }
    }
}

impl Serving {
    /// Returns what the certificates of a client prove. The handshake has shown that the client has the key.
    pub(super) fn judge(
        &self,
        chain: &[CertificateDer<'_>],
        now_us: u64,
    ) -> Result<Presented, Refusal> {
        const WHAT: &str = "the certificate of the caller";
        let Some((own, others)) = chain.split_first() else {
            return Ok(Presented::Anonymous);
        };
        let verify = |at| self.clients.verify_client_cert(own, others, at);
        tolerantly(unix_time(now_us), verify)
            .map_err(|error| refused(Code::Denied, WHAT, &error))?;
        match Described::of(own).map(|described| described.names) {
            None | Some(Presented::Anonymous) => {
                Err(Refusal::new(Code::Denied, WHAT, "it names no user")
                    .advice("Use a certificate with the name of the user as its common name"))
            }
            Some(names) => Ok(names),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tls::{Authority, Holder, SigningRequest, Validity};
    use std::time::Duration;

    const NOW_US: u64 = 1_800_000_000_000_000;
    const MINUTE_US: u64 = 60_000_000;
    const DAY_US: u64 = 24 * 60 * MINUTE_US;

    fn signed(authority: &Authority, holder: &Holder) -> String {
        let request = SigningRequest::new().unwrap();
        let validity = Validity {
            now_us: NOW_US,
            lifetime: Duration::from_micros(DAY_US),
        };
        authority.sign(request.der(), holder, validity).unwrap() + request.key()
    }

    fn judged(authority: &Authority, own: &str, now_us: u64) -> Result<Presented, String> {
        let member = signed(authority, &Holder::Member);
        let identity = Identity::of_member(authority.certificate(), &member, NOW_US).unwrap();
        let chain = certificates("own", own).unwrap();
        let judged = identity.serving.unwrap().judge(&chain, now_us);
        judged.map_err(|refusal| refusal.get().why.clone())
    }

    #[test]
    fn a_user_is_never_a_member_or_a_server_whatever_the_name() {
        let authority = Authority::create(NOW_US).unwrap();
        let holder = Holder::User {
            name: crate::tls::MEMBER_NAME.into(),
            uid: 7,
            generation: 2,
        };
        let own = signed(&authority, &holder);
        let user = Presented::User {
            uid: 7,
            generation: 2,
            expires_us: NOW_US + DAY_US,
        };
        assert_eq!(judged(&authority, &own, NOW_US), Ok(user));
        let as_server = Identity::of_member(authority.certificate(), &own, NOW_US);
        assert!(as_server.err().unwrap().get().why.contains("another use"));
    }

    #[test]
    fn usual_mistakes_in_the_files_are_explained() {
        let authority = Authority::create(NOW_US).unwrap();
        let (ca, own) = (authority.certificate(), signed(&authority, &Holder::Member));
        let why = |own: String| {
            let refusal = Identity::of_member(ca, &own, NOW_US).err().unwrap();
            refusal.get().why.clone()
        };
        assert!(why(format!("{ca}{own}")).starts_with("its form does not fit"));
        let other = SigningRequest::new().unwrap();
        let mixed = why(format!("{}{own}", other.key()));
        assert_eq!(mixed, "the key belongs to another certificate");
    }

    #[test]
    fn clocks_may_differ_by_minutes_and_a_certificate_ends() {
        let authority = Authority::create(NOW_US).unwrap();
        let own = signed(&authority, &Holder::Member);
        let at = |now_us| judged(&authority, &own, now_us);
        assert_eq!(at(NOW_US - 70 * MINUTE_US), Ok(Presented::Member));
        assert_eq!(at(NOW_US + 70 * MINUTE_US), Ok(Presented::Member));
        assert_eq!(at(NOW_US - DAY_US), Err("it is not valid yet".into()));
        let late = at(NOW_US + DAY_US + MINUTE_US);
        assert_eq!(late, Err("it has expired".into()));
        let renews_us = Described::of_pem(&own).unwrap().renews_us();
        assert_eq!(renews_us, NOW_US + DAY_US / 2);
    }

    #[test]
    fn a_chain_ends_with_the_certificate_that_expires_first() {
        let until = |day| {
            let key = rcgen::KeyPair::generate().unwrap();
            let mut params = rcgen::CertificateParams::default();
            params.not_after = rcgen::date_time_ymd(1970, 1, day);
            params.self_signed(&key).unwrap().pem()
        };
        let chain = [until(5), until(3), until(4)].concat();
        assert_eq!(crate::tls::end_of_chain(&chain), Some(2 * DAY_US));
    }

    #[test]
    fn a_common_name_alone_names_a_user_of_an_external_ca() {
        let key = rcgen::KeyPair::generate().unwrap();
        let mut params = rcgen::CertificateParams::default();
        let name = &mut params.distinguished_name;
        name.push(rcgen::DnType::CommonName, "dfs-member");
        let described = Described::of(params.self_signed(&key).unwrap().der()).unwrap();
        assert!(matches!(described.names, Presented::Named { name, .. } if name == "dfs-member"));
    }

    #[test]
    fn the_last_common_name_names_the_user() {
        let key = rcgen::KeyPair::generate().unwrap();
        let mut params = rcgen::CertificateParams::default();
        let name = &mut params.distinguished_name;
        name.push(rcgen::DnType::CommonName, "Users");
        // rcgen keeps one value of each type, so the second common name is given by its number.
        name.push(rcgen::DnType::CustomDnType(vec![2, 5, 4, 3]), "alice");
        let described = Described::of(params.self_signed(&key).unwrap().der()).unwrap();
        assert!(matches!(described.names, Presented::Named { name, .. } if name == "alice"));
    }
}
