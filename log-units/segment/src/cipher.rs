//! Encrypts and decrypts single entries. Each names its key, so it can be read and copied without its segment.

use std::io;

use bytes::Bytes;
use dfs_keys::{DataKey, KEY_NAME_BYTES, KeyError, KeyRing, TAG_BYTES};

use crate::Entry;
use crate::layout::KIND_ENCRYPTED;

/// An encrypted entry is longer by the name of its key, its real kind, and the tag.
pub(crate) const ADDED_BYTES: usize = KEY_NAME_BYTES + 1 + TAG_BYTES;

/// Returns the bytes of the entry of kind [`KIND_ENCRYPTED`] that stands for this one. The position is the nonce
/// (SEGMENT-S8).
pub(crate) fn encrypt(key: &DataKey, position: u64, entry: &Entry) -> Bytes {
    let parts: [&[u8]; 2] = [&entry.bytes, &[entry.kind]];
    key.seal(position, &[], &parts).into()
}

/// Decrypts entries. It keeps the last key, because neighbours usually have the same one.
pub(crate) struct Decrypter {
    keys: Option<KeyRing>,
    last: Option<DataKey>,
}

impl Decrypter {
    pub(crate) fn new(keys: Option<KeyRing>) -> Decrypter {
        Decrypter { keys, last: None }
    }

    /// Returns the entry as it was appended, or `None` if it is damaged. Its checksum must have been verified. A
    /// missing key is an error, and no damage.
    pub(crate) fn decrypt(&mut self, position: u64, stored: Entry) -> io::Result<Option<Entry>> {
        if stored.kind != KIND_ENCRYPTED {
            return Ok(Some(stored));
        }
        let keys = self.keys.as_ref().ok_or(KeyError::NoMasterKey)?;
        let key = match self.last.take() {
            Some(last) if stored.bytes.starts_with(last.name()) => last,
            _ => keys.data_key(&stored.bytes)?,
        };
        let plain = self.last.insert(key).open(position, &[], &stored.bytes);
        Ok(plain.and_then(|mut plain| {
            let (kind, bytes) = (plain.pop()?, plain.into());
            Some(Entry { kind, bytes })
        }))
    }
}
