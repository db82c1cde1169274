//! AES-256-GCM, from the library that is faster on this processor. Both produce the same bytes.
use crate::secret::SECRET_BYTES;
use aws_lc_rs::aead as aws_lc;
use ring::aead as ring_aead;

pub const TAG_BYTES: usize = 16;
pub(crate) const NONCE_BYTES: usize = 12;

/// A key must not encrypt twice with the same nonce.
pub(crate) type Nonce = [u8; NONCE_BYTES];

const HAS_32_BYTES: &str = "a key has 32 bytes";
const IS_SHORT: &str = "only pieces of 64 GiB are too long";

/// Returns whether aws-lc encrypts faster than ring. It uses VAES only together with AVX-512, and is then 1.5 times as
/// fast. With VAES alone, ring is twice as fast.
pub fn is_aws_lc_faster() -> bool {
    #[cfg(target_arch = "x86_64")]
    return is_x86_feature_detected!("vaes")
        && is_x86_feature_detected!("vpclmulqdq")
        && is_x86_feature_detected!("avx512vl");
    #[cfg(not(target_arch = "x86_64"))]
    false
}

pub(crate) enum Cipher {
    AwsLc(aws_lc::LessSafeKey),
    Ring(Box<ring_aead::LessSafeKey>),
}

impl Cipher {
    pub(crate) fn new(key: &[u8; SECRET_BYTES]) -> Cipher {
        match is_aws_lc_faster() {
            true => Cipher::aws_lc(key),
            false => Cipher::ring(key),
        }
    }

    fn aws_lc(key: &[u8; SECRET_BYTES]) -> Cipher {
        let key = aws_lc::UnboundKey::new(&aws_lc::AES_256_GCM, key).expect(HAS_32_BYTES);
        Cipher::AwsLc(aws_lc::LessSafeKey::new(key))
    }

    fn ring(key: &[u8; SECRET_BYTES]) -> Cipher {
        let key = ring_aead::UnboundKey::new(&ring_aead::AES_256_GCM, key).expect(HAS_32_BYTES);
        Cipher::Ring(Box::new(ring_aead::LessSafeKey::new(key)))
    }

    /// Encrypts `sealed` from `start` on in place, and appends the tag.
    pub(crate) fn seal_from(
        &self,
        nonce: Nonce,
        bound_to: &[u8],
        sealed: &mut Vec<u8>,
        start: usize,
    ) {
        let piece = &mut sealed[start..];
        match self {
            Cipher::AwsLc(key) => {
                let nonce = aws_lc::Nonce::assume_unique_for_key(nonce);
                let tag = key.seal_in_place_separate_tag(nonce, aws_lc::Aad::from(bound_to), piece);
                sealed.extend_from_slice(tag.expect(IS_SHORT).as_ref());
            }
            Cipher::Ring(key) => {
                let nonce = ring_aead::Nonce::assume_unique_for_key(nonce);
                let tag =
                    key.seal_in_place_separate_tag(nonce, ring_aead::Aad::from(bound_to), piece);
                sealed.extend_from_slice(tag.expect(IS_SHORT).as_ref());
            }
        }
    }

    /// Appends the encrypted piece and its tag to `sealed`. Only aws-lc does that without a copy.
    pub(crate) fn seal(&self, nonce: Nonce, bound_to: &[u8], piece: &[u8], sealed: &mut Vec<u8>) {
        let Cipher::AwsLc(key) = self else {
            let start = sealed.len();
            sealed.extend_from_slice(piece);
            return self.seal_from(nonce, bound_to, sealed, start);
        };
        let nonce = aws_lc::Nonce::assume_unique_for_key(nonce);
        key.seal_out_of_place_append(nonce, aws_lc::Aad::from(bound_to), piece, &[], sealed)
            .expect(IS_SHORT);
    }

    /// Decrypts a piece in place. Returns false if it does not match its tag.
    #[must_use]
    pub(crate) fn decrypt(
        &self,
        nonce: Nonce,
        bound_to: &[u8],
        piece: &mut [u8],
        tag: &[u8; TAG_BYTES],
    ) -> bool {
        match self {
            Cipher::AwsLc(key) => {
                let nonce = aws_lc::Nonce::assume_unique_for_key(nonce);
                key.open_in_place_separate_tag(nonce, aws_lc::Aad::from(bound_to), tag, piece)
                    .is_ok()
            }
            Cipher::Ring(key) => {
                let nonce = ring_aead::Nonce::assume_unique_for_key(nonce);
                let (bound_to, tag) = (ring_aead::Aad::from(bound_to), ring_aead::Tag::from(*tag));
                key.open_in_place_separate_tag(nonce, bound_to, tag, piece, 0..)
                    .is_ok()
            }
        }
    }

    /// Reverses [`Cipher::seal`].
    pub(crate) fn open(&self, nonce: Nonce, bound_to: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
        let (body, tag) = sealed.split_last_chunk()?;
        let mut plain = body.to_vec();
        let is_intact = self.decrypt(nonce, bound_to, &mut plain, tag);
        is_intact.then_some(plain)
    }
}

#[cfg(test)]
mod tests {
    use super::{Cipher, NONCE_BYTES, SECRET_BYTES};

    /// A disk may move to a machine with another processor.
    #[test]
    fn both_libraries_write_the_same_bytes_and_refuse_changed_ones() {
        let (key, nonce) = ([7; SECRET_BYTES], [9; NONCE_BYTES]);
        for length in [0, 1, 255, 70_000] {
            let plain: Vec<u8> = (0..length).map(|at| (at % 251) as u8).collect();
            let mut wanted = plain.clone();
            Cipher::ring(&key).seal_from(nonce, b"here", &mut wanted, 0);
            for cipher in [Cipher::aws_lc(&key), Cipher::ring(&key)] {
                let (mut appended, mut in_place) = (vec![1], [&[1], &plain[..]].concat());
                cipher.seal(nonce, b"here", &plain, &mut appended);
                cipher.seal_from(nonce, b"here", &mut in_place, 1);
                assert!(appended == in_place && appended[1..] == wanted);
                assert!(cipher.open(nonce, b"here", &wanted).as_ref() == Some(&plain));
                assert!(cipher.open(nonce, b"there", &wanted).is_none());
                appended[1] ^= 1;
                assert!(cipher.open(nonce, b"here", &appended[1..]).is_none());
            }
        }
    }
}
