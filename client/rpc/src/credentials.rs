//! Access keys and tokens: how they are made, sent and verified.
//!
//! - `access_key.rs`: keys with a secret that the table of users stores encrypted
//! - `token.rs`: tokens that the cluster signs
//! - `issuers.rs`: tokens of issuers of OpenID Connect; `discovery.rs` fetches their public keys
//! - `verifier.rs`: finds the user of any credentials, and caches the result; `rejected.rs`: says why there is none
mod access_key;
mod discovery;
mod issuers;
mod rejected;
mod token;
mod verifier;

pub use access_key::{new_access_key, secret_of_key};
pub use discovery::may_fetch_keys_from;
pub(crate) use rejected::Rejected;
pub use token::{IssuedToken, is_token_id, issue_token, lend_token};
pub(crate) use verifier::{Verifier, user_of_certificate};

use dfs_wire::{Code, Refusal, v1};
use std::fmt::{self, Debug, Formatter};
use tonic::metadata::AsciiMetadataValue;

/// The name of the metadata that carries credentials.
pub(crate) const AUTHORIZATION: &str = "authorization";
const KEY_SCHEME: &str = "DFS-Key";
const TOKEN_SCHEME: &str = "Bearer";
/// Enough for a token that lists some hundred groups.
const HEADER_BYTES_MAX: usize = 12 << 10;

/// Proves who a client is. `Debug` does not print the secrets.
#[derive(Clone, PartialEq, Eq)]
pub enum Credentials {
    AccessKey {
        id: String,
        secret: String,
    },
    /// A token of the cluster, or of an issuer that it accepts.
    Token(String),
}

impl Credentials {
    /// Returns the value of [`AUTHORIZATION`].
    #[doc(hidden)]
    pub fn to_header(&self) -> AsciiMetadataValue {
        let text = match self {
            Credentials::AccessKey { id, secret } => format!("{KEY_SCHEME} {id}:{secret}"),
            Credentials::Token(token) => format!("{TOKEN_SCHEME} {token}"),
        };
        // Credentials that cannot be sent are wrong. The call must be refused, and not be made without any.
        let header = AsciiMetadataValue::try_from(text);
        let mut header = header.unwrap_or_else(|_| AsciiMetadataValue::from_static("malformed"));
        header.set_sensitive(true);
        header
    }

    fn from_header(header: &[u8]) -> Option<Credentials> {
        let (scheme, rest) = std::str::from_utf8(header).ok()?.split_once(' ')?;
        if scheme.eq_ignore_ascii_case(TOKEN_SCHEME) {
            return Some(Credentials::Token(rest.to_owned()));
        }
        let (id, secret) = rest.split_once(':')?;
        let key = Credentials::AccessKey {
            id: id.to_owned(),
            secret: secret.to_owned(),
        };
        scheme.eq_ignore_ascii_case(KEY_SCHEME).then_some(key)
    }
}

impl Debug for Credentials {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Credentials::AccessKey { id, .. } => write!(f, "AccessKey({id})"),
            Credentials::Token(_) => f.write_str("Token(hidden)"),
        }
    }
}

/// The answer to credentials that prove no user.
pub(crate) fn refused(why: impl Into<String>) -> Refusal {
    Refusal::new(Code::Denied, "cannot sign in with these credentials", why)
        .because(v1::StateCause::SignIn)
}

/// The answer of a process that lacks the secret of the cluster or a signing key.
fn no_secret(what: &str) -> Refusal {
    let why = "this process does not have the secret keys of the cluster";
    Refusal::new(Code::State, what, why)
        .advice("Turn security on first, as deploy/docs/security.md describes")
}

/// The answer of a client that has credentials, but no TLS to send them over.
pub(crate) fn needs_tls(address: &str) -> Refusal {
    let why = "the connection does not use TLS, and credentials are never sent without it";
    Refusal::new(Code::Denied, format!("signing in at {address}"), why).advice(
        "Give the profile the CA of the cluster (deploy/docs/security.md). If the cluster has no TLS, use a profile \
         without credentials, and unset DFSCTL_ACCESS_KEY, DFSCTL_SECRET_KEY and DFSCTL_TOKEN",
    )
}

#[cfg(test)]
mod tests;
