//! Signed checkpoints of the log, and proofs that a record is in it (FOLD-Z1, FOLD-Z4; deploy/docs/proofs.md has the formats).
//!
//! - `tree.rs`: the hash tree of RFC 9162
//! - `leaf.rs`: the hash of one record, with its LSN, its log time and its [`Effect`]
//! - `statement.rs`: the text that is signed
//! - `checkpoint.rs`: [`Checkpoint`] signs a range of records, and checks records against the signature
//! - `inclusion.rs`: [`Proof`] shows that one record is in a checkpoint
//! - `records.rs`: [`Records`] reads a range of a log. No other file here does I/O.
mod checkpoint;
mod inclusion;
mod leaf;
mod records;
mod statement;
#[cfg(test)]
mod tests;
pub mod tree;

pub use checkpoint::{Checkpoint, RECORDS_MAX, Unsigned};
pub use dfs_keys::{Hash, PublicKey};
pub use inclusion::{PROOF_BYTES_MAX, Proof};
pub use leaf::{Effect, Effects, Leaf};
pub use records::{Records, StoredRecord};
pub use statement::Statement;
