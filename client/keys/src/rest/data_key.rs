//! Encrypts pieces of data with AES-256-GCM.
use super::master::ID_BYTES;
use crate::cipher::{Cipher, NONCE_BYTES, Nonce, TAG_BYTES};

pub(super) const SALT_BYTES: usize = 16;
pub const KEY_NAME_BYTES: usize = ID_BYTES + SALT_BYTES;

/// The id of a key of the ring, and the salt with which the data key is derived from it.
pub type KeyName = [u8; KEY_NAME_BYTES];

/// A key for the pieces of one segment, extent or small file.
pub struct DataKey {
    pub(super) name: KeyName,
    pub(super) cipher: Cipher,
}

impl DataKey {
    /// Returns the name by which [`super::KeyRing::data_key`] finds this key again.
    pub fn name(&self) -> &KeyName {
        &self.name
    }

    /// Appends the encrypted piece and its tag to `sealed`. The number is the nonce. So encrypt only with a key from
    /// [`super::KeyRing::new_data_key`], and use each number once.
    pub fn encrypt_into(&self, number: u64, bound_to: &[u8], piece: &[u8], sealed: &mut Vec<u8>) {
        self.cipher.seal(nonce(number), bound_to, piece, sealed);
    }

    /// Decrypts a piece. Returns false if it was changed or belongs elsewhere. Its bytes have no meaning then.
    #[must_use]
    pub fn decrypt(&self, number: u64, bound_to: &[u8], piece: &mut [u8], tag: &[u8]) -> bool {
        tag.try_into()
            .is_ok_and(|tag| self.cipher.decrypt(nonce(number), bound_to, piece, tag))
    }

    /// Like [`DataKey::encrypt_into`], for the parts one after the other. Returns the name of this key, the encrypted bytes
    /// and the tag.
    pub fn seal(&self, number: u64, bound_to: &[u8], parts: &[&[u8]]) -> Vec<u8> {
        let len: usize = parts.iter().map(|part| part.len()).sum();
        let mut sealed = Vec::with_capacity(KEY_NAME_BYTES + len + TAG_BYTES);
        sealed.extend_from_slice(&self.name);
        for part in parts {
            sealed.extend_from_slice(part);
        }
        self.cipher
            .seal_from(nonce(number), bound_to, &mut sealed, KEY_NAME_BYTES);
        sealed
    }

    /// Reverses [`DataKey::seal`]. Returns `None` if the bytes were changed or belong elsewhere.
    pub fn open(&self, number: u64, bound_to: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
        let rest = sealed.strip_prefix(&self.name[..])?;
        self.cipher.open(nonce(number), bound_to, rest)
    }
}

fn nonce(number: u64) -> Nonce {
    let mut bytes = [0; NONCE_BYTES];
    bytes[..8].copy_from_slice(&number.to_le_bytes());
    bytes
}
