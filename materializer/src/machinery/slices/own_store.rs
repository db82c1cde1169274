//! The store of this node, as the tasks that move slices and buckets use it.
use std::sync::Arc;

use dfs_wire::Refusal;
use tokio::sync::oneshot;

use crate::failure::stopped;
use crate::fold::PartChange;
use crate::machinery::hub::{Basis, Command, RoleHub};
use crate::machinery::open::view_failed;
use crate::machinery::scratch_store;
use crate::view::{Part, View, ViewError};

#[derive(Clone)]
pub(super) struct OwnStore {
    pub(super) hub: Arc<RoleHub>,
    pub(super) view: Arc<dyn View>,
}

impl OwnStore {
    pub(super) fn part(&self) -> Result<Part, Refusal> {
        Ok(self.hub.published.newest()?.part())
    }

    /// Lets the loop change the store between two batches. Returns the LSN that it has folded then.
    pub(super) async fn change(&self, change: PartChange, basis: Basis) -> Result<u64, Refusal> {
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

    /// Returns whether the disk has space for a compaction.
    pub(super) async fn can_compact(&self) -> bool {
        let Some(dir) = self.hub.dir() else {
            return false;
        };
        self.hub
            .env
            .blocking(move || scratch_store::fits_again(&dir))
            .await
    }

    /// Frees the space of deleted rows.
    pub(super) async fn compact(&self) -> Result<(), Refusal> {
        let env = &self.hub.env;
        // A flush drops only what no snapshot can read. So each is repeated after the loop has taken a new snapshot.
        type Step = fn(&dyn View) -> Result<(), ViewError>;
        let (flush, compact): (Step, Step) = (|view| view.flush(), |view| view.compact());
        for step in [flush, flush, compact, flush, flush] {
            let view = self.view.clone();
            env.blocking(move || step(&*view))
                .await
                .map_err(view_failed)?;
            self.change(PartChange::Renew, Basis::Any).await?;
        }
        Ok(())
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
