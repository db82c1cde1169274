//! Stores extents again if their group no longer accepts any (FOLD-B1).
use dfs_wire::{Code, Refusal, v1};
use futures::TryStreamExt;

use crate::extents::Extents;
use crate::writer::Writer;

impl Extents {
    /// Copies the extents that lie in frozen groups to open groups, and returns all extents. Reads the bytes from the
    /// units, because their source may be a pipe.
    pub async fn store_again(
        &self,
        extents: &[v1::ExtentRef],
        frozen_groups: &[u64],
    ) -> Result<Vec<v1::ExtentRef>, Refusal> {
        let placement = &self.shared.placement;
        frozen_groups
            .iter()
            .for_each(|group| placement.forget_open(*group));
        let is_frozen = |extent: &v1::ExtentRef| frozen_groups.contains(&extent.group);
        let mut stored = Vec::with_capacity(extents.len());
        let is_alike = |a: &v1::ExtentRef, b: &v1::ExtentRef| {
            is_frozen(a) == is_frozen(b) && a.codec() == b.codec()
        };
        for run in extents.chunk_by(is_alike) {
            if !is_frozen(&run[0]) {
                stored.extend_from_slice(run);
                continue;
            }
            let bytes = run.iter().map(|extent| u64::from(extent.length)).sum();
            let holders = placement.holders(run[0].group, false).await?;
            let writer = self.writer(Some(bytes), holders.group.redundancy);
            let mut writer = writer.compressed(run[0].codec());
            self.copy_own(run, &mut writer, holders.group.redundancy.as_ref())
                .await?;
            stored.extend(writer.finish().await?.extents);
        }
        Ok(stored)
    }

    /// Gives the bytes of extents that this session has stored to a writer. No file has them yet, so the capability for
    /// storing is used to load them. It is renewed with the open groups for `redundancy`.
    async fn copy_own(
        &self,
        extents: &[v1::ExtentRef],
        writer: &mut Writer,
        redundancy: Option<&v1::Redundancy>,
    ) -> Result<(), Refusal> {
        let (placement, health) = (&self.shared.placement, &self.shared.health);
        let read = |from| self.read_with(extents, &[placement.capability()], from..u64::MAX, None);
        let (mut parts, mut copied, mut is_fresh) = (read(0), 0, false);
        loop {
            match parts.try_next().await {
                Ok(None) => return Ok(()),
                Ok(Some(part)) => {
                    (copied, is_fresh) = (copied + part.length(), false);
                    writer.push_part(part).await?;
                }
                Err(refusal) if refusal.code() == Code::Denied && !is_fresh => {
                    placement.forget_capabilities();
                    placement.open(redundancy, &[], health).await?;
                    (parts, is_fresh) = (read(copied), true);
                }
                Err(refusal) => return Err(refusal),
            }
        }
    }
}
