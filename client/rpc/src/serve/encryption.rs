//! The gRPC service that shows and rotates the keys with which this process encrypts its disks.
use super::admit::Needs;
use super::{Front, absent, answer};
use crate::encryption::Encryption;
use dfs_wire::v1::{self, UserRole, encryption_server};
use std::sync::Arc;
use tonic::{Request, Response, Status};

impl Front {
    fn encryption(&self) -> Result<Arc<dyn Encryption>, Status> {
        let encryption = self.roles.read().encryption.clone();
        encryption.ok_or_else(|| absent("the keys of the process"))
    }
}

#[tonic::async_trait]
impl encryption_server::Encryption for Front {
    async fn tell_encryption(
        &self,
        request: Request<v1::EncryptionRequest>,
    ) -> Result<Response<v1::EncryptionState>, Status> {
        let needs = Needs::Role(UserRole::Observe);
        self.admit(request, needs, "show the encryption of disks")?;
        answer(self.encryption()?.state().await)
    }

    async fn rotate_master_key(
        &self,
        request: Request<v1::EncryptionRequest>,
    ) -> Result<Response<v1::EncryptionState>, Status> {
        let needs = Needs::Role(UserRole::Administer);
        let (call, _) = self.admit(request, needs, "rotate the master key")?;
        let rotated = self.encryption()?.rotate().await;
        if let Some(current) = rotated.iter().flat_map(|it| &it.master_keys).next() {
            self.audit_done(&call.caller, "rotate master key", current);
        }
        answer(rotated)
    }
}
