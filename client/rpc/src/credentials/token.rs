//! Issues and verifies the tokens of the cluster: JSON web tokens with HS256. No record lists them.
use super::no_secret;
use super::rejected::{Rejected, malformed, wrong};
use crate::access::{Access, Gate, Purpose};
use crate::caller::{LENT_TO, Proof};
use dfs_env::hex;
use dfs_keys::Secret;
use dfs_wire::{Refusal, v1};
use jsonwebtoken::{Algorithm, DecodingKey, EncodingKey, Header, Validation};
use serde::{Deserialize, Serialize};
use std::fmt::{self, Debug, Formatter};
use std::time::Duration;

pub(super) const ALGORITHM: Algorithm = Algorithm::HS256;
const SECOND_US: u64 = 1_000_000;
/// Enough that no two tokens of a cluster have the same id.
const ID_RANDOM_BYTES: usize = 12;

/// A new token. `Debug` does not print its text.
#[derive(Clone)]
pub struct IssuedToken {
    /// Names the token, to revoke it. It is no secret.
    pub id: String,
    pub text: String,
    pub expires_us: u64,
}

impl Debug for IssuedToken {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "IssuedToken({})", self.id)
    }
}

/// Returns true if [`issue_token`] can give a token this id.
pub fn is_token_id(text: &str) -> bool {
    let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    text.len() == 2 * ID_RANDOM_BYTES && text.bytes().all(is_digit)
}

#[derive(Serialize, Deserialize)]
struct Claims {
    /// The name of the user, for people. Only the number counts.
    sub: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    uid: Option<u32>,
    /// A lent token has this instead of `uid`. So an older build refuses it, and does not give it the role of its user.
    #[serde(skip_serializing_if = "Option::is_none")]
    lender: Option<u32>,
    generation: u32,
    jti: String,
    /// In seconds since the epoch.
    exp: u64,
}

/// Signs a token for a user. Its end is rounded up to a whole second.
///
/// # Errors
/// If this process has no signing key.
pub fn issue_token(
    gate: &Gate,
    user: &v1::User,
    lifetime: Duration,
) -> Result<IssuedToken, Refusal> {
    let id = hex::encode(&Secret::random().expose()[..ID_RANDOM_BYTES]);
    sign(gate, user, id, lifetime)
}

/// FOLD-O8: signs a token that has the file permissions of a user, but not the role. Its id names the borrower.
///
/// # Errors
/// If this process has no signing key.
pub fn lend_token(
    gate: &Gate,
    lender: &v1::User,
    borrower: &str,
    lifetime: Duration,
) -> Result<IssuedToken, Refusal> {
    sign(gate, lender, format!("{LENT_TO}{borrower}"), lifetime)
}

fn sign(
    gate: &Gate,
    user: &v1::User,
    id: String,
    lifetime: Duration,
) -> Result<IssuedToken, Refusal> {
    let is_lent = id.starts_with(LENT_TO);
    let no_key = || no_secret("cannot issue a token");
    let (key_id, key) = gate.newest_signing_key(Purpose::Token).ok_or_else(no_key)?;
    let lifetime_us = u64::try_from(lifetime.as_micros()).unwrap_or(u64::MAX);
    let claims = Claims {
        sub: user.name.clone(),
        uid: (!is_lent).then_some(user.uid),
        lender: is_lent.then_some(user.uid),
        generation: user.generation,
        jti: id,
        exp: gate
            .now_us()
            .saturating_add(lifetime_us)
            .div_ceil(SECOND_US),
    };
    let mut header = Header::new(ALGORITHM);
    header.kid = Some(key_id.to_string());
    let key = EncodingKey::from_secret(key.expose()).expect("a secret is not empty");
    Ok(IssuedToken {
        text: jsonwebtoken::encode(&header, &claims, &key).expect("HMAC signs any claims"),
        id: claims.jti,
        expires_us: claims.exp.saturating_mul(SECOND_US),
    })
}

/// Returns the user of a token that the cluster has signed and not revoked. The caller checks the expiry.
pub(super) fn verify<'a>(
    gate: &Gate,
    access: &'a Access,
    header: &Header,
    text: &str,
) -> Result<(&'a v1::User, Proof), Rejected> {
    let foreign = || wrong("no present key of this cluster has signed the token");
    let claims = signed_claims(gate, header, text).ok_or_else(foreign)?;
    let uid = claims.uid.or(claims.lender).ok_or_else(malformed)?;
    let ended = || wrong(format!("the token {} was revoked", claims.jti));
    let user = access.user(uid).ok_or_else(ended)?;
    let revoked = &access.table().revoked_tokens;
    if user.generation != claims.generation || revoked.iter().any(|it| it.id == claims.jti) {
        return Err(ended().of(user));
    }
    let proof = Proof::Token {
        id: claims.jti,
        expires_us: claims.exp.saturating_mul(SECOND_US),
    };
    Ok((user, proof))
}

fn signed_claims(gate: &Gate, header: &Header, text: &str) -> Option<Claims> {
    let key = gate.signing_key(Purpose::Token, header.kid.as_ref()?.parse().ok()?)?;
    let key = DecodingKey::from_secret(key.expose()).ok()?;
    let mut validation = Validation::new(ALGORITHM);
    validation.validate_exp = false; // the library would use the clock of this machine
    let decoded = jsonwebtoken::decode::<Claims>(text, &key, &validation);
    Some(decoded.ok()?.claims)
}
