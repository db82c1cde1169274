//! Makes and checks session tokens. Nothing stores them: the key and the secret of a session are derived from its token
//! and from the secret of the access key that requested it. So any gateway accepts a session, and it ends with that key.
use crate::errors::error;
use aws_lc_rs::hmac;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use dfs_env::hex;
use prost::Message;
use s3s::{S3Error, S3ErrorCode, S3Result};

/// The header, the parameter of a link, or the field of a form.
pub(crate) const TOKEN: &str = "x-amz-security-token";
/// A later form of tokens gets another beginning, which this build refuses.
const BEGINNING: &str = "dfs1.";

#[derive(Clone, PartialEq, Message)]
struct Claims {
    #[prost(string, tag = "1")]
    key_id: String,
    #[prost(uint64, tag = "2")]
    expires_us: u64,
    /// Gives each session its own secret.
    #[prost(fixed64, tag = "3")]
    nonce: u64,
    #[prost(string, optional, tag = "4")]
    policy: Option<String>,
}

/// A session token. It is no secret, and nothing in it is proved before [`Token::secret_for`].
pub(crate) struct Token {
    pub(crate) text: String,
    claims: Claims,
}

fn invalid_token() -> S3Error {
    let message = "The session token is malformed, or does not belong to the access key.";
    error(S3ErrorCode::InvalidToken, message)
}

impl Token {
    pub(crate) fn new(key_id: &str, expires_us: u64, nonce: u64, policy: Option<&str>) -> Token {
        let claims = Claims {
            key_id: key_id.to_owned(),
            expires_us,
            nonce,
            policy: policy.map(str::to_owned),
        };
        let text = URL_SAFE_NO_PAD.encode(claims.encode_to_vec());
        Token {
            text: format!("{BEGINNING}{text}"),
            claims,
        }
    }

    pub(crate) fn parse(text: &str) -> S3Result<Token> {
        let bytes = text.strip_prefix(BEGINNING);
        let bytes = bytes.and_then(|it| URL_SAFE_NO_PAD.decode(it).ok());
        let claims = bytes.and_then(|it| Claims::decode(it.as_slice()).ok());
        Ok(Token {
            text: text.to_owned(),
            claims: claims.ok_or_else(invalid_token)?,
        })
    }

    /// Returns the access key that requested the session.
    pub(crate) fn key_id(&self) -> &str {
        &self.claims.key_id
    }

    pub(crate) fn policy(&self) -> Option<&str> {
        self.claims.policy.as_deref()
    }

    fn derived(&self, purpose: &str, key_secret: &str) -> String {
        let key = hmac::Key::new(hmac::HMAC_SHA256, key_secret.as_bytes());
        let message = format!("s3 session {purpose}\n{}", self.text);
        hex::encode(hmac::sign(&key, message.as_bytes()).as_ref())
    }

    /// Returns the access key of the session itself.
    pub(crate) fn access_key(&self, key_secret: &str) -> String {
        format!(
            "DFST{}",
            self.derived("key", key_secret)[..16].to_uppercase()
        )
    }

    pub(crate) fn secret(&self, key_secret: &str) -> String {
        self.derived("secret", key_secret)[..40].to_owned()
    }

    /// Returns the secret with which a request that names `access_key` must be signed.
    pub(crate) fn secret_for(
        &self,
        access_key: &str,
        key_secret: &str,
        now_us: u64,
    ) -> S3Result<String> {
        if access_key != self.access_key(key_secret) {
            return Err(invalid_token());
        }
        if self.claims.expires_us <= now_us {
            return Err(error(S3ErrorCode::ExpiredToken, "The session has expired."));
        }
        Ok(self.secret(key_secret))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_cannot_be_changed_and_ends_in_time() {
        let token = Token::new("KEY", 10, 7, Some("{}"));
        let (access_key, read) = (token.access_key("s"), Token::parse(&token.text).unwrap());
        assert_eq!((read.key_id(), read.policy()), ("KEY", Some("{}")));
        assert_eq!(
            read.secret_for(&access_key, "s", 9).unwrap(),
            token.secret("s")
        );
        let code = |token: &Token, secret: &str, now_us: u64| {
            let refused = token.secret_for(&access_key, secret, now_us).unwrap_err();
            refused.code().as_str().to_owned()
        };
        assert_eq!(code(&read, "s", 10), "ExpiredToken");
        assert_eq!(code(&read, "other", 9), "InvalidToken");
        for wider in [
            Token::new("KEY", 11, 7, Some("{}")),
            Token::new("KEY", 10, 7, None),
        ] {
            assert_eq!(code(&wider, "s", 9), "InvalidToken");
            assert_ne!(wider.secret("s"), token.secret("s"));
        }
    }
}
