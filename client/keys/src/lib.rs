//! Secret keys, and what is done with them: deriving other keys, signing, and encrypting small values.
//!
//! - [`Secret`]: a key of 256 bits
mod secret;

pub use secret::{SECRET_BYTES, SIGNATURE_BYTES, Secret};
