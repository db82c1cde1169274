//! A key of 256 bits. It signs with keyed BLAKE3, and encrypts with AES-256-GCM.
use crate::cipher::{Cipher, Nonce};
use aws_lc_rs::constant_time::verify_slices_are_equal;
use std::fmt::{self, Debug, Formatter};

pub const SECRET_BYTES: usize = 32;
/// Signatures are short because many messages carry one. 128 bits are too many to guess by asking a server.
pub const SIGNATURE_BYTES: usize = 16;

/// A secret key. It is never printed. Use each key for one purpose only, and [`Secret::derive`] the others.
#[derive(Clone)]
pub struct Secret([u8; SECRET_BYTES]);

impl Secret {
    /// Makes a key from the random numbers of the operating system. Those of `Env` can be repeated, so keys never use
    /// them.
    pub fn random() -> Secret {
        Secret(random_bytes())
    }

    pub fn from_bytes(bytes: [u8; SECRET_BYTES]) -> Secret {
        Secret(bytes)
    }

    /// Returns `None` if the length is wrong.
    pub fn from_slice(bytes: &[u8]) -> Option<Secret> {
        bytes.try_into().ok().map(Secret)
    }

    /// Returns the key itself, to store it or to hand it to a library.
    pub fn expose(&self) -> &[u8; SECRET_BYTES] {
        &self.0
    }

    /// Returns the key for one purpose, such as "grants". It reveals nothing about this key or about other purposes.
    pub fn derive(&self, purpose: &str, salt: &[u8]) -> Secret {
        let mut hasher = blake3::Hasher::new_keyed(&self.0);
        hasher.update(&(purpose.len() as u64).to_le_bytes());
        hasher.update(purpose.as_bytes()).update(salt);
        Secret(hasher.finalize().into())
    }

    pub fn sign(&self, message: &[u8]) -> [u8; SIGNATURE_BYTES] {
        let mut signature = [0; SIGNATURE_BYTES];
        let hash = blake3::keyed_hash(&self.0, message);
        signature.copy_from_slice(&hash.as_bytes()[..SIGNATURE_BYTES]);
        signature
    }

    /// Returns true if this key made the signature. It takes the same time wherever the signature is wrong.
    pub fn has_signed(&self, message: &[u8], signature: &[u8]) -> bool {
        verify_slices_are_equal(&self.sign(message), signature).is_ok()
    }

    /// Encrypts a small value. It can only be opened with the same `bound_to`, which names what the value belongs to.
    pub fn seal(&self, plain: &[u8], bound_to: &[u8]) -> Vec<u8> {
        let nonce: Nonce = random_bytes();
        let mut sealed = nonce.to_vec();
        self.cipher().seal(nonce, bound_to, plain, &mut sealed);
        sealed
    }

    /// Decrypts a value. Returns `None` if another key has sealed it, if it belongs to something else, or if it was
    /// changed.
    pub fn open(&self, sealed: &[u8], bound_to: &[u8]) -> Option<Vec<u8>> {
        let (nonce, body) = sealed.split_first_chunk()?;
        self.cipher().open(*nonce, bound_to, body)
    }

    pub(crate) fn cipher(&self) -> Cipher {
        Cipher::new(&self.0)
    }
}

pub(crate) fn random_bytes<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    aws_lc_rs::rand::fill(&mut bytes).expect("the operating system has random numbers");
    bytes
}

impl Debug for Secret {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(hidden)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sealed_value_opens_only_with_its_key_at_its_place() {
        let key = Secret::random();
        let sealed = key.seal(b"value", b"here");
        assert_eq!(key.open(&sealed, b"here"), Some(b"value".to_vec()));
        assert_eq!(key.open(&sealed, b"there"), None);
        assert_eq!(Secret::random().open(&sealed, b"here"), None);
        for at in 0..sealed.len() {
            let mut changed = sealed.clone();
            changed[at] ^= 1;
            assert_eq!(key.open(&changed, b"here"), None);
            assert_eq!(key.open(&sealed[..at], b"here"), None);
        }
    }

    /// Released builds have encrypted their data with aws-lc.
    #[test]
    fn the_cipher_is_that_of_earlier_builds() {
        use aws_lc_rs::aead as earlier;
        let key = Secret::random();
        let unbound = earlier::UnboundKey::new(&earlier::AES_256_GCM, key.expose()).unwrap();
        let cipher = earlier::LessSafeKey::new(unbound);
        for len in [0, 1, 33, 65_537] {
            let (nonce, mut body) = ([7; crate::cipher::NONCE_BYTES], vec![1; len]);
            let unique = earlier::Nonce::assume_unique_for_key(nonce);
            cipher
                .seal_in_place_append_tag(unique, earlier::Aad::from(b"here"), &mut body)
                .unwrap();
            let sealed = [&nonce[..], &body].concat();
            assert_eq!(key.open(&sealed, b"here"), Some(vec![1; len]));
        }
    }

    #[test]
    fn a_signature_holds_for_one_purpose_and_one_message() {
        let key = Secret::random();
        let signature = key.derive("ab", b"c").sign(b"message");
        assert!(key.derive("ab", b"c").has_signed(b"message", &signature));
        assert!(!key.derive("a", b"bc").has_signed(b"message", &signature));
        assert!(!key.derive("ab", b"c").has_signed(b"other", &signature));
        assert!(!key.derive("ab", b"c").has_signed(b"message", &[]));
    }
}
