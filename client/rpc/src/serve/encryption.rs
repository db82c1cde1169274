//! The gRPC service that shows and rotates the keys with which this process encrypts its disks.
use super::admit::Needs;
use super::{Front, absent, answer};
use crate::encryption::Encryption;
use dfs_wire::v1::{self, UserRole, encryption_server};
use dfs_wire::{Code, Refusal};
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
        let (front, encryption) = (self.clone(), self.encryption()?);
        // In a task, because a caller that leaves must not stop it between the two key files of a directory.
        let rotating = dfs_env::current().spawn("key rotation", async move {
            let rotated = encryption.rotate().await;
            if let Some(current) = rotated.iter().flat_map(|it| &it.master_keys).next() {
                front.audit_done(&call.caller, "rotate master key", current);
            }
            rotated
        });
        let stopped = || {
            Refusal::new(
                Code::Unavailable,
                "cannot rotate the master key",
                "its task has stopped",
            )
        };
        answer(rotating.await.unwrap_or_else(|_| Err(stopped())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dfs_wire::v1::encryption_server::Encryption as _;
    use futures::FutureExt;
    use std::time::Duration;
    use tokio::sync::Notify;

    #[derive(Default)]
    struct SlowKeys {
        rotated: Notify,
    }

    #[tonic::async_trait]
    impl Encryption for SlowKeys {
        async fn state(&self) -> Result<v1::EncryptionState, Refusal> {
            Ok(v1::EncryptionState::default())
        }

        async fn rotate(&self) -> Result<v1::EncryptionState, Refusal> {
            tokio::task::yield_now().await;
            self.rotated.notify_one();
            self.state().await
        }
    }

    #[tokio::test]
    async fn a_rotation_continues_after_its_caller_has_left() {
        let (front, keys) = (Front::new(Arc::default()), Arc::<SlowKeys>::default());
        front.roles.write().encryption = Some(keys.clone());
        let call = front.rotate_master_key(Request::new(v1::EncryptionRequest::default()));
        assert!(call.now_or_never().is_none());
        let (env, rotated) = (dfs_env::current(), keys.rotated.notified());
        assert!(env.timeout(Duration::from_secs(10), rotated).await.is_ok());
    }
}
