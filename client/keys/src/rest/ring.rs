//! The keys of one directory, from which its data keys are derived.
use super::data_key::{DataKey, KEY_NAME_BYTES, KeyName, SALT_BYTES};
use super::error::KeyError;
use super::master::{ID_BYTES, id_of};
use crate::secret::{Secret, random_bytes};
use parking_lot::RwLock;
use std::sync::Arc;

/// The keys of a directory, the oldest first. Each rotation adds one, and none is ever removed. Clones share them.
#[derive(Clone, Debug)]
pub struct KeyRing(Arc<RwLock<Vec<RingKey>>>);

#[derive(Clone, Debug)]
struct RingKey {
    id: [u8; ID_BYTES],
    secret: Secret,
}

impl RingKey {
    fn new(secret: Secret) -> RingKey {
        let id = id_of(&secret);
        RingKey { id, secret }
    }

    fn data_key(&self, name: KeyName) -> DataKey {
        let cipher = self.secret.derive("data", &name[ID_BYTES..]).cipher();
        DataKey { name, cipher }
    }
}

impl KeyRing {
    /// Makes a ring with one key. It is stored nowhere.
    pub fn new(first: Secret) -> KeyRing {
        KeyRing(Arc::new(RwLock::new(vec![RingKey::new(first)])))
    }

    /// Returns a key that was never used. Its salt comes from the operating system, so this also holds after a crash,
    /// and in a copy of the directory.
    pub fn new_data_key(&self) -> DataKey {
        let salt: [u8; SALT_BYTES] = random_bytes();
        let keys = self.0.read();
        let newest = keys.last().expect("a ring has a key");
        let mut name = [0; KEY_NAME_BYTES];
        name[..ID_BYTES].copy_from_slice(&newest.id);
        name[ID_BYTES..].copy_from_slice(&salt);
        newest.data_key(name)
    }

    /// Returns the key that has encrypted these bytes, which begin with its name. Verify their checksum first: damage
    /// in the name looks like a missing key.
    pub fn data_key(&self, sealed: &[u8]) -> Result<DataKey, KeyError> {
        let name = sealed.first_chunk::<KEY_NAME_BYTES>();
        let name = name.ok_or(KeyError::UnknownDataKey)?;
        let keys = self.0.read();
        let found = keys.iter().rev().find(|key| name.starts_with(&key.id));
        let found = found.ok_or(KeyError::UnknownDataKey)?;
        Ok(found.data_key(*name))
    }

    pub(super) fn add(&self, secret: Secret) {
        self.0.write().push(RingKey::new(secret));
    }

    /// Returns whether this ring has all keys of the other one.
    pub(super) fn includes(&self, other: &KeyRing) -> bool {
        let own = self.ids();
        other.ids().iter().all(|id| own.contains(id))
    }

    /// Returns whether `earlier` is an outdated copy of this ring.
    pub(super) fn has_grown_from(&self, earlier: &KeyRing) -> bool {
        self.includes(earlier) && !earlier.includes(self)
    }

    /// Returns a new ring with the keys of both.
    pub(super) fn joined(&self, other: &KeyRing) -> KeyRing {
        let mut keys = self.0.read().clone();
        for key in other.0.read().iter() {
            if keys.iter().all(|it| it.id != key.id) {
                keys.push(key.clone());
            }
        }
        KeyRing(Arc::new(RwLock::new(keys)))
    }

    fn ids(&self) -> Vec<[u8; ID_BYTES]> {
        self.0.read().iter().map(|key| key.id).collect()
    }

    /// Returns all keys, one after the other.
    pub(super) fn expose(&self) -> Vec<u8> {
        let keys = self.0.read();
        keys.iter().flat_map(|key| *key.secret.expose()).collect()
    }
}
