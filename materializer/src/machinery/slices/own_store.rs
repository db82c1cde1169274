//! The store of this node, as the tasks that move slices use it.
use std::sync::Arc;

use dfs_wire::Refusal;
use tokio::sync::oneshot;

use crate::failure::stopped;
use crate::fold::PartChange;
use crate::machinery::hub::{Basis, Command, RoleHub};
use crate::machinery::open::view_failed;
use crate::view::{Part, View};

#[derive(Clone)]
pub(super) struct OwnStore {
    pub(super) hub: Arc<RoleHub>,
    pub(super) view: Arc<dyn View>,
}

impl OwnStore {
    pub(super) fn part(&self) -> Result<Part, Refusal> {
        Ok(self.hub.published.newest()?.part())
    }

    /// Lets the loop change the store between two batches.
    pub(super) async fn change(&self, change: PartChange, basis: Basis) -> Result<(), Refusal> {
        let (tell, done) = oneshot::channel();
        let command = Command::ChangePart {
            change,
            basis,
            tell,
        };
        self.hub
            .commands
            .send(command)
            .await
            .map_err(|_| stopped())?;
        done.await.map_err(|_| stopped())?
    }

    /// The regular sync would wait for the next record.
    pub(super) async fn persist(&self) -> Result<(), Refusal> {
        let view = self.view.clone();
        self.hub
            .on_store(move || view.persist())
            .await?
            .map_err(view_failed)
    }
}
