//! The encryption at rest of one process, as operators see it.
use async_trait::async_trait;
use dfs_wire::{Refusal, v1};

/// A process that shows and rotates the keys of its disks, regardless of its roles.
#[async_trait]
pub trait Encryption: Send + Sync {
    async fn state(&self) -> Result<v1::EncryptionState, Refusal>;

    /// Reads the master keys again, and wraps the keys of all directories with the first one. A directory in which
    /// this fails has a `problem` in the answer.
    async fn rotate(&self) -> Result<v1::EncryptionState, Refusal>;
}
