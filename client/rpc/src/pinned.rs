//! A connector that knows only one materializer. Checks of consistency use it to ask a chosen replica.
use crate::roles::{Connector, LogUnit, Materializer, Sequencer};
use async_trait::async_trait;
use dfs_wire::Refusal;
use std::sync::Arc;

/// Connects to the same materializer for every address.
pub struct Pinned {
    /// Makes all connections.
    pub all: Arc<dyn Connector>,
    /// The address of the materializer.
    pub materializer: String,
}

#[async_trait]
impl Connector for Pinned {
    async fn sequencer(&self) -> Result<Arc<dyn Sequencer>, Refusal> {
        self.all.sequencer().await
    }

    async fn unit(&self, unit_id: u64, address: &str) -> Result<Arc<dyn LogUnit>, Refusal> {
        self.all.unit(unit_id, address).await
    }

    async fn materializer(&self, _address: &str) -> Result<Arc<dyn Materializer>, Refusal> {
        self.all.materializer(&self.materializer).await
    }
}
