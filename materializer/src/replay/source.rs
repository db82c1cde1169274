//! The source of the bytes of extents, and the snapshots that are stored in them.
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use dfs_wire::{Code, Refusal, v1};
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};

use crate::snapshot::{list_of, location_of};

/// The number of extents of a snapshot that are loaded at the same time.
const AHEAD: usize = 3;

/// Bytes in pieces of any size. An error is the last item.
pub type ByteStream = BoxStream<'static, Result<Bytes, Refusal>>;

/// An archive, a running cluster, or the directories of stopped units.
#[async_trait]
pub trait ExtentSource: Send + Sync {
    /// Returns all stored bytes of the extent with this id: still compressed, and not in shards. Many calls run at the
    /// same time. The caller verifies the bytes, and does not try again.
    ///
    /// # Errors
    /// NOT_FOUND, ABSENT, REAPED, LOST or CORRUPT if the source will never have them.
    async fn load(&self, extent: &v1::ExtentRef) -> Result<Bytes, Refusal>;
}

/// Returns the stream of a snapshot that the sequencer has registered. [`super::Replay::load`] verifies it.
pub fn stored_snapshot(source: Arc<dyn ExtentSource>, row: v1::SnapshotRow) -> ByteStream {
    let opened = async move {
        let mut parts = contents(source.clone(), location_of(&row)?.list);
        let mut list = Vec::new();
        while let Some(part) = parts.next().await {
            list.extend_from_slice(&part?);
        }
        Ok::<_, Refusal>(contents(source, list_of(&row, &list)?.extents))
    };
    stream::once(opened).try_flatten().boxed()
}

fn contents(source: Arc<dyn ExtentSource>, extents: Vec<v1::ExtentRef>) -> ByteStream {
    let loads = stream::iter(extents).map(move |extent| part(source.clone(), extent));
    loads.buffered(AHEAD).boxed()
}

/// Snapshots use whole extents, and neither compress them nor have holes.
async fn part(source: Arc<dyn ExtentSource>, extent: v1::ExtentRef) -> Result<Bytes, Refusal> {
    if extent.extent.is_none() || extent != extent.as_stored() {
        let why = "its list has something else than whole extents";
        return Err(Refusal::new(Code::Corrupt, "the snapshot", why));
    }
    let bytes = source.load(&extent).await?;
    extent.check_stored(&bytes)?;
    Ok(bytes)
}
