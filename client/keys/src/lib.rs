//! Secret keys, and what is done with them: deriving other keys, signing, and encrypting small values.
//!
//! - [`Secret`]: a key of 256 bits
//! - `cipher.rs`: AES-256-GCM
//! - `rest.rs`: the keys of encryption at rest: [`MasterKeys`], [`Vault`], [`KeyRing`], [`DataKey`]
//! - `signing.rs`: signatures that anybody can check: [`Signer`], [`PublicKey`]
mod cipher;
mod rest;
mod secret;
mod signing;

pub use cipher::{TAG_BYTES, is_aws_lc_faster};
pub use rest::{
    DataKey, KEY_FILES, KEY_NAME_BYTES, KeyError, KeyName, KeyRing, MasterKeys, Unlocked, Vault,
    Wrapping, read_ring,
};
pub use secret::{SECRET_BYTES, SIGNATURE_BYTES, Secret};
pub use signing::{Hash, PublicKey, Signature, Signer, sha256};
