//! TLS for all connections, and the certificates of members and users (`deploy/docs/security.md`).
//!
//! - [`Tls`]: the certificates with which a process makes and accepts connections now; [`Identity`]: one set of them
//! - [`Presented`]: what a connection has proved
//! - `accept.rs`, `dial.rs`: the two sides of a new connection; `link.rs`: its socket; `verifiers.rs`: judge certificates
//! - `names.rs`: looks up the host of a new connection
//! - [`Authority`]: the CA of the cluster; `described.rs`: reads a certificate; [`JoinToken`]: admits a new member
//! - [`Keyring`]: gets, renews and issues the certificates of a member; [`SecurityDirectory`]: stores them
//!
//! Invariants: only a certificate of the trusted CA with the name [`MEMBER_NAME`] passes as that of a member or of a
//! server. Secrets and keys are sent only over TLS. A client that has a CA never connects without TLS.
mod accept;
mod authority;
mod described;
mod dial;
mod directory;
mod identity;
mod keyring;
mod link;
mod names;
mod presented;
mod token;
mod verifiers;

pub use crate::remote::RemoteCertificates;
pub(crate) use accept::accepted;
pub use authority::{Authority, Holder, LIFETIME_MAX, SigningRequest, Validity};
pub use described::end_of_chain;
pub(crate) use dial::dial;
pub use dial::is_of_certificate;
pub use directory::{SecurityDirectory, write_private};
pub use identity::{CertificateFiles, Identity, provider};
pub use keyring::{Keyring, KeyringConfig};
pub use presented::Presented;
pub(crate) use presented::{peer_address, presented, rejection};
pub use token::JoinToken;

use arc_swap::ArcSwapOption;
use link::PlainLinks;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};

/// The DNS name in the certificate of every member. Host names are not checked, because addresses change.
pub const MEMBER_NAME: &str = "dfs-member";

/// The certificates of a process. Without any, it uses no TLS. Clones share everything.
#[derive(Clone, Default)]
pub struct Tls(Arc<Shared>);

#[derive(Default)]
struct Shared {
    identity: ArcSwapOption<Identity>,
    /// A process that has no certificate yet may be called without TLS.
    falls_back: AtomicBool,
    dialled: PlainLinks,
    accepted: PlainLinks,
    names: names::Names,
}

impl Tls {
    /// Returns one for a connector to another cluster. Each attempt to reach it makes a new connector, so all of them
    /// share their lookups. Otherwise none would get the result of a slow one.
    pub(crate) fn for_peer_cluster() -> Tls {
        static NAMES: LazyLock<names::Names> = LazyLock::new(names::Names::default);
        Tls(Arc::new(Shared {
            names: NAMES.clone(),
            ..Shared::default()
        }))
    }

    /// Uses these certificates for new connections. Open connections stay open.
    pub fn set(&self, identity: Identity) {
        self.0.identity.store(Some(Arc::new(identity)));
    }

    fn identity(&self) -> Option<Arc<Identity>> {
        self.0.identity.load_full()
    }

    fn falls_back(&self) -> bool {
        self.0.falls_back.load(Ordering::SeqCst)
    }

    fn set_falls_back(&self, falls_back: bool) {
        self.0.falls_back.store(falls_back, Ordering::SeqCst);
    }
}
