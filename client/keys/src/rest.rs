//! The keys of encryption at rest (log-units/FORMAT.md).
//!
//! A master key wraps the key ring of each directory. Data keys are derived from the newest key of the ring, and the
//! name of the data key is stored with everything that it has encrypted.
//!
//! - `master.rs`: [`MasterKeys`], as people configure them
//! - `ring.rs`: [`KeyRing`]; `data_key.rs`: [`DataKey`]
//! - `key_file.rs`: stores a ring in its directory
//! - `vault.rs`: [`Vault`], all rings of a process
mod data_key;
mod error;
mod key_file;
mod master;
mod ring;
#[cfg(test)]
mod tests;
mod vault;

pub use data_key::{DataKey, KEY_NAME_BYTES, KeyName};
pub use error::KeyError;
pub use key_file::{KEY_FILES, read_ring};
pub use master::MasterKeys;
pub use ring::KeyRing;
pub use vault::{Unlocked, Vault, Wrapping};
