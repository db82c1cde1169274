//! Encrypts pieces of data in place with AES-256-GCM.
use super::master::ID_BYTES;
use ::ring::aead::{Aad, LessSafeKey, NONCE_LEN, Nonce, Tag};

pub(super) const SALT_BYTES: usize = 16;
pub const KEY_NAME_BYTES: usize = ID_BYTES + SALT_BYTES;
pub const TAG_BYTES: usize = 16;

/// The id of a key of the ring, and the salt with which the data key is derived from it.
pub type KeyName = [u8; KEY_NAME_BYTES];

/// A key for the pieces of one segment, extent or small file.
pub struct DataKey {
    pub(super) name: KeyName,
    pub(super) cipher: LessSafeKey,
}

impl DataKey {
    /// Returns the name by which [`super::KeyRing::data_key`] finds this key again.
    pub fn name(&self) -> &KeyName {
        &self.name
    }

    /// Encrypts a piece and returns its tag. The number is the nonce. So encrypt only with a key from
    /// [`super::KeyRing::new_data_key`], and use each number once.
    pub fn encrypt(&self, number: u64, bound_to: &[u8], piece: &mut [u8]) -> [u8; TAG_BYTES] {
        let sealed = self
            .cipher
            .seal_in_place_separate_tag(nonce(number), Aad::from(bound_to), piece)
            .expect("only pieces of 64 GiB are too long");
        let mut tag = [0; TAG_BYTES];
        tag.copy_from_slice(sealed.as_ref());
        tag
    }

    /// Decrypts a piece. Returns false if it was changed or belongs elsewhere. Its bytes have no meaning then.
    #[must_use]
    pub fn decrypt(&self, number: u64, bound_to: &[u8], piece: &mut [u8], tag: &[u8]) -> bool {
        Tag::try_from(tag).is_ok_and(|tag| {
            self.cipher
                .open_in_place_separate_tag(nonce(number), Aad::from(bound_to), tag, piece, 0..)
                .is_ok()
        })
    }

    /// Like [`DataKey::encrypt`], for the parts one after the other. Returns the name of this key, the encrypted bytes
    /// and the tag.
    pub fn seal(&self, number: u64, bound_to: &[u8], parts: &[&[u8]]) -> Vec<u8> {
        let len: usize = parts.iter().map(|part| part.len()).sum();
        let mut sealed = Vec::with_capacity(KEY_NAME_BYTES + len + TAG_BYTES);
        sealed.extend_from_slice(&self.name);
        for part in parts {
            sealed.extend_from_slice(part);
        }
        let tag = self.encrypt(number, bound_to, &mut sealed[KEY_NAME_BYTES..]);
        sealed.extend_from_slice(&tag);
        sealed
    }

    /// Reverses [`DataKey::seal`]. Returns `None` if the bytes were changed or belong elsewhere.
    pub fn open(&self, number: u64, bound_to: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
        let rest = sealed.strip_prefix(&self.name[..])?;
        let (body, tag) = rest.split_last_chunk::<TAG_BYTES>()?;
        let mut plain = body.to_vec();
        let is_intact = self.decrypt(number, bound_to, &mut plain, tag);
        is_intact.then_some(plain)
    }
}

fn nonce(number: u64) -> Nonce {
    let mut bytes = [0; NONCE_LEN];
    bytes[..8].copy_from_slice(&number.to_le_bytes());
    Nonce::assume_unique_for_key(bytes)
}
