//! Shows and rotates the keys of another process. The caller sets the deadline, because the process may wait for a key
//! service.
use super::Connection;
use crate::caller::Caller;
use crate::encryption::Encryption;
use async_trait::async_trait;
use dfs_wire::v1::encryption_client::EncryptionClient;
use dfs_wire::{Refusal, v1};

pub(crate) struct RemoteEncryption {
    connection: Connection,
}

impl RemoteEncryption {
    pub(crate) fn new(connection: Connection) -> RemoteEncryption {
        RemoteEncryption { connection }
    }

    fn request(&self) -> tonic::Request<v1::EncryptionRequest> {
        let message = v1::EncryptionRequest {};
        self.connection.opening(Caller::own(), message)
    }
}

#[async_trait]
impl Encryption for RemoteEncryption {
    async fn state(&self) -> Result<v1::EncryptionState, Refusal> {
        let mut client = EncryptionClient::new(self.connection.channel.clone());
        let answer = client.tell_encryption(self.request()).await;
        self.connection.answer(answer)
    }

    async fn rotate(&self) -> Result<v1::EncryptionState, Refusal> {
        let mut client = EncryptionClient::new(self.connection.channel.clone());
        let answer = client.rotate_master_key(self.request()).await;
        self.connection.answer(answer)
    }
}
