//! The master keys of a process, and their form as text.
use super::error::KeyError;
use crate::Secret;
use dfs_env::{hex, text};

/// The length of the id of a key. Ids only tell the few keys of one directory apart.
pub(super) const ID_BYTES: usize = 8;

/// Returns the id of a key. It reveals nothing about the key.
pub(super) fn id_of(key: &Secret) -> [u8; ID_BYTES] {
    let mut id = [0; ID_BYTES];
    id.copy_from_slice(&key.derive("id", &[]).expose()[..ID_BYTES]);
    id
}

/// The master keys, at least one. The first wraps rings. The others only open rings that are not rotated yet.
#[derive(Clone, Debug)]
pub struct MasterKeys(Vec<Secret>);

impl MasterKeys {
    /// Returns the text of a new key.
    pub fn generate() -> String {
        hex::encode(Secret::random().expose())
    }

    /// Reads keys of 64 hex digits, with white space or commas between them. `#` begins a comment.
    ///
    /// # Errors
    /// Says what is wrong, and never contains any of the text.
    pub fn parse(text: &str) -> Result<MasterKeys, String> {
        MasterKeys::decode(text.as_bytes())
    }

    /// Like [`MasterKeys::parse`], for the bytes of a file in UTF-8 or UTF-16.
    ///
    /// # Errors
    /// Says what is wrong, and never contains any of the bytes.
    pub fn decode(bytes: &[u8]) -> Result<MasterKeys, String> {
        // The decoder's own reason shows a byte, which may belong to a binary key.
        let text = text::decode(bytes)
            .map_err(|error| format!("line {} is neither UTF-8 nor UTF-16", error.line))?;
        let mut keys = Vec::new();
        for (number, line) in (1..).zip(text.lines()) {
            let line = line.split('#').next().unwrap_or_default();
            let words = line.split(|c: char| c == ',' || c.is_whitespace());
            for word in words.filter(|word| !word.is_empty()) {
                let key = hex::decode(word).and_then(|bytes| Secret::from_slice(&bytes));
                keys.push(key.ok_or_else(|| format!("line {number} is no key of 64 hex digits"))?);
            }
        }
        match keys.is_empty() {
            true => Err("there is no key in it".into()),
            false => Ok(MasterKeys(keys)),
        }
    }

    /// Returns the ids of all keys, in their order. They may be shown.
    pub fn ids(&self) -> Vec<String> {
        self.0.iter().map(|key| hex::encode(&id_of(key))).collect()
    }

    pub fn current_id(&self) -> String {
        hex::encode(&id_of(self.current()))
    }

    /// Derives a key for another purpose than a ring from the key with this id.
    ///
    /// # Errors
    /// If none of the keys has this id.
    pub fn derive(&self, id: &str, purpose: &str, salt: &[u8]) -> Result<Secret, KeyError> {
        Ok(self.find(id)?.derive(purpose, salt))
    }

    /// Returns these keys, and then those that only `earlier` has.
    pub(super) fn followed_by(&self, earlier: Option<MasterKeys>) -> MasterKeys {
        let is_missing = |key: &Secret| self.0.iter().all(|it| id_of(it) != id_of(key));
        let missing = earlier.into_iter().flat_map(|it| it.0).filter(is_missing);
        MasterKeys(self.0.iter().cloned().chain(missing).collect())
    }

    pub(super) fn current(&self) -> &Secret {
        &self.0[0]
    }

    pub(super) fn find(&self, id: &str) -> Result<&Secret, KeyError> {
        let given = self.ids();
        match given.iter().position(|given| given == id) {
            Some(at) => Ok(&self.0[at]),
            None => {
                let needed = id.to_owned();
                Err(KeyError::WrongMasterKey { needed, given })
            }
        }
    }
}
