//! Signatures that anybody can check (Ed25519), and the hash that is used with them (SHA-256).
use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::signature::{ED25519, Ed25519KeyPair, KeyPair, UnparsedPublicKey};
use dfs_env::hex;
use std::fmt::{self, Debug, Display, Formatter};

use crate::Secret;

/// The result of SHA-256.
pub type Hash = [u8; 32];
pub type Signature = [u8; 64];

pub fn sha256(bytes: &[u8]) -> Hash {
    let mut hash = [0; 32];
    hash.copy_from_slice(digest(&SHA256, bytes).as_ref());
    hash
}

/// A private key. It is never printed.
pub struct Signer(Ed25519KeyPair);

impl Signer {
    /// The secret is the private key of RFC 8032. It must have no other purpose.
    pub fn new(secret: &Secret) -> Signer {
        let pair = Ed25519KeyPair::from_seed_unchecked(secret.expose());
        Signer(pair.expect("any 32 bytes are a private key"))
    }

    pub fn public_key(&self) -> PublicKey {
        PublicKey::from_slice(self.0.public_key().as_ref()).expect("a public key has 32 bytes")
    }

    pub fn sign(&self, message: &[u8]) -> Signature {
        let mut signature = [0; 64];
        signature.copy_from_slice(self.0.sign(message).as_ref());
        signature
    }
}

impl Debug for Signer {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "Signer({})", self.public_key())
    }
}

/// A public key. It is printed as 64 hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PublicKey([u8; 32]);

impl PublicKey {
    /// Returns `None` if the length is wrong.
    pub fn from_slice(bytes: &[u8]) -> Option<PublicKey> {
        bytes.try_into().ok().map(PublicKey)
    }

    pub fn from_digits(digits: &str) -> Option<PublicKey> {
        PublicKey::from_slice(&hex::decode(digits)?)
    }

    pub fn bytes(&self) -> &[u8; 32] {
        &self.0
    }

    /// Returns true if the private key of this key made the signature.
    pub fn has_signed(&self, message: &[u8], signature: &Signature) -> bool {
        let key = UnparsedPublicKey::new(&ED25519, self.0.as_slice());
        key.verify(message, signature).is_ok()
    }
}

impl Display for PublicKey {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(&self.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// This is the first test of RFC 8032, section 7.1.
    #[test]
    fn keys_and_signatures_are_those_of_the_standard() {
        let seed = hex::decode("9d61b19deffd5a60ba844af492ec2cc44449c5697b326919703bac031cae7f60");
        let signer = Signer::new(&Secret::from_slice(&seed.unwrap()).unwrap());
        let key = signer.public_key();
        let digits = "d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a";
        assert_eq!(key.to_string(), digits);
        assert_eq!(PublicKey::from_digits(digits), Some(key));
        let signature = signer.sign(b"");
        assert_eq!(hex::encode(&signature[..8]), "e5564300c360ac72");
        assert!(key.has_signed(b"", &signature));
        assert!(!key.has_signed(b"x", &signature));
    }
}
