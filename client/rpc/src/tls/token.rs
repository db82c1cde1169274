//! Join tokens: each lets one new process get a certificate. These are the rules, without I/O.
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use dfs_env::hex;
use dfs_keys::{SIGNATURE_BYTES, Secret};
use dfs_wire::{Code, Refusal, v1};
use prost::Message;
use std::fmt::{self, Debug, Formatter};

const PREFIX: &str = "dfsjoin1.";
/// A used token is remembered this long after its expiry, in case the clock is set back.
const REMEMBERED_US: u64 = 24 * 3600 * 1_000_000;

/// The text of a join token. It is never printed by accident.
#[derive(Clone)]
pub struct JoinToken(String);

impl From<String> for JoinToken {
    fn from(text: String) -> JoinToken {
        JoinToken(text.trim().to_owned())
    }
}

impl Debug for JoinToken {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("JoinToken(hidden)")
    }
}

pub(super) fn refused(code: Code, why: &str) -> Refusal {
    Refusal::new(code, "the join token", why).advice("Get a new one: dfsctl node add")
}

fn malformed() -> Refusal {
    refused(Code::Invalid, "it is incomplete, or no join token")
}

fn signing_key(secret: &Secret) -> Secret {
    secret.derive("join tokens", b"")
}

impl JoinToken {
    pub(super) fn signed(body: &v1::JoinTokenBody, secret: &Secret) -> JoinToken {
        let mut bytes = body.encode_to_vec();
        let signature = signing_key(secret).sign(&bytes);
        bytes.extend(signature);
        JoinToken(format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(bytes)))
    }

    pub fn expose(&self) -> &str {
        &self.0
    }

    /// Returns the encoded body, and its signature.
    fn parts(&self) -> Option<(Vec<u8>, Vec<u8>)> {
        let mut body = URL_SAFE_NO_PAD.decode(self.0.strip_prefix(PREFIX)?).ok()?;
        let signature = body.split_off(body.len().checked_sub(SIGNATURE_BYTES)?);
        Some((body, signature))
    }

    /// Returns what the token claims.
    pub(super) fn body(&self) -> Result<v1::JoinTokenBody, Refusal> {
        let (body, _) = self.parts().ok_or_else(malformed)?;
        let body = v1::JoinTokenBody::decode(&body[..]).ok();
        body.filter(|body| !body.nonce.is_empty())
            .ok_or_else(malformed)
    }

    /// Returns the body if the process `issuer` may redeem the token now, unless it was used.
    pub(super) fn verified(
        &self,
        secret: &Secret,
        issuer: &str,
        now_us: u64,
    ) -> Result<v1::JoinTokenBody, Refusal> {
        let (body, signature) = self.parts().ok_or_else(malformed)?;
        if !signing_key(secret).has_signed(&body, &signature) {
            let why = "it is wrong: this cluster has not signed it";
            return Err(refused(Code::Denied, why));
        }
        let body = self.body()?;
        if body.issuer != issuer {
            let why = "another process has issued it, and only that one accepts it";
            return Err(refused(Code::Denied, why));
        }
        if body.expires_us <= now_us {
            return Err(refused(Code::Denied, "it has expired"));
        }
        Ok(body)
    }
}

/// A request to use a token.
pub(super) struct Redemption {
    pub(super) body: v1::JoinTokenBody,
    /// The fingerprint of the public key that gets the certificate.
    pub(super) key: Vec<u8>,
    pub(super) now_us: u64,
}

impl Redemption {
    /// Adds this use to the list of used tokens, which has a line `NONCE KEY EXPIRY` for each.
    ///
    /// # Errors
    /// If the token was used for another key. The same key may try again, because its answer may have been lost.
    pub(super) fn added_to(&self, used: &str) -> Result<String, Refusal> {
        let (nonce, key) = (hex::encode(&self.body.nonce), hex::encode(&self.key));
        let own = format!("{nonce} {key} {}", self.body.expires_us);
        match used.lines().find(|line| line.starts_with(&nonce)) {
            Some(line) if line == own => return Ok(used.to_owned()),
            Some(_) => return Err(refused(Code::Denied, "another process has used it")),
            None => {}
        }
        let is_needed = |line: &&str| {
            let expires_us = line.rsplit(' ').next().and_then(|us| us.parse().ok());
            expires_us.is_none_or(|us: u64| us.saturating_add(REMEMBERED_US) > self.now_us)
        };
        let mut lines: Vec<&str> = used.lines().filter(is_needed).collect();
        lines.push(&own);
        Ok(lines.join("\n") + "\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn body(nonce: u8) -> v1::JoinTokenBody {
        v1::JoinTokenBody {
            issuer: "a".into(),
            expires_us: 10,
            nonce: vec![nonce; 16].into(),
            ..v1::JoinTokenBody::default()
        }
    }

    #[test]
    fn each_fault_of_a_token_has_its_own_reason() {
        let secret = Secret::random();
        let token = JoinToken::signed(&body(1), &secret);
        assert_eq!(token.verified(&secret, "a", 9), Ok(body(1)));
        let why = |verified: Result<_, Refusal>| verified.unwrap_err().get().why.clone();
        assert!(why(token.verified(&secret, "a", 10)).contains("expired"));
        assert!(why(token.verified(&secret, "b", 9)).contains("another process"));
        assert!(why(token.verified(&Secret::random(), "a", 9)).contains("not signed"));
        assert!(why(JoinToken::from("dfsjoin1.".to_owned()).body()).contains("incomplete"));
        assert!(!format!("{token:?}").contains(PREFIX));
    }

    #[test]
    fn a_token_serves_one_key_and_is_forgotten_long_after_its_expiry() {
        let by = |nonce, key, now_us| Redemption {
            body: body(nonce),
            key: vec![key],
            now_us,
        };
        let used = by(1, 1, 0).added_to("").unwrap();
        assert_eq!(by(1, 1, 5).added_to(&used), Ok(used.clone()));
        assert!(by(1, 2, 5).added_to(&used).is_err());
        let count = |now_us| by(2, 2, now_us).added_to(&used).unwrap().lines().count();
        assert_eq!((count(REMEMBERED_US), count(REMEMBERED_US + 10)), (2, 1));
    }
}
