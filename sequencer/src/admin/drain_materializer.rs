//! DrainMaterializer: records that a materializer is to pass its work on. The materializers do the rest (FOLD-T7).
use crate::board::Seen;
use crate::order::command::Kind;
use crate::role::SequencerRole;
use dfs_wire::format::DRAINS_MATERIALIZERS;
use dfs_wire::{Refusal, v1};

impl SequencerRole {
    pub(super) async fn drain_materializer(
        &self,
        asked: v1::DrainMaterializer,
    ) -> Result<v1::DrainRecorded, Refusal> {
        let what = format!("materializer/{}", asked.node_id);
        let check = |seen: &mut Seen| {
            seen.members().check_drain(asked)?;
            Ok(seen.order.format)
        };
        // Below this format there is no drain to end.
        if self.once_heard(&what, check).await? >= DRAINS_MATERIALIZERS {
            self.propose(&what, Kind::DrainMaterializer(asked)).await?;
        }
        Ok(v1::DrainRecorded {})
    }
}
