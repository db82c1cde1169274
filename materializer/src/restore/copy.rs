//! Stores the extents and the snapshot of a state on the units of the new cluster (FOLD-Y2).
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use dfs_env::{Env, Task};
use dfs_extents::{Extents, ExtentsConfig, Placer};
use dfs_wire::limits::RECORD_BYTES_MAX;
use dfs_wire::{CONTROL_SHARD, Code, Refusal, v1};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use prost::Message;

use super::layout::Layout;
use super::target::Target;
use super::{Restore, Restored};
use crate::failure::stopped;
use crate::replay::NeededExtents;

/// The most extents and bytes between the source and the units. Many short extents share each sync of a unit, and
/// hide the latency of the source.
const EXTENTS_MAX: usize = 128;
const BYTES_MAX: u64 = 128 << 20;
/// The number of extents that are read from the state at a time.
const PAGE: usize = 4096;
/// No other group can take an extent, so a unit gets the time to write everything that is on its way to it.
const STORE_WITHIN: Duration = Duration::from_secs(60);
/// An upper bound of what the first record has beside the planned mutations and the snapshot.
const RECORD_REST_BYTES: usize = 1024;

/// Clones share everything.
#[derive(Clone)]
pub(super) struct Copier {
    env: Env,
    extents: Extents,
    restore: Arc<Restore>,
    earlier: Earlier,
}

/// How far earlier attempts have come.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Earlier {
    Nothing,
    /// The units may have some of the extents.
    Begun,
    /// The cluster may be in use, so nothing is stored. Only the extents that were given up are searched for.
    Finished,
}

/// The result for one extent.
enum Fate {
    Stored,
    WasStored,
    Lost,
}

type Copying = Task<Result<(v1::ExtentRef, Fate), Refusal>>;

impl Copier {
    pub(super) fn new(
        target: &Target,
        layout: &Layout,
        restore: Restore,
        earlier: Earlier,
    ) -> Copier {
        let placer = Planned {
            groups: layout
                .groups
                .iter()
                .map(|it| (it.group, it.clone()))
                .collect(),
            for_snapshot: layout.groups.last().map_or(0, |group| group.group),
            units: target.units.clone(),
            session: layout.session,
            // Two snapshots of one state may differ in rows that are no effects, so each attempt has its own ids.
            counter: AtomicU64::new((target.env.random_u64() >> 24) << 20),
        };
        let config = ExtentsConfig {
            store_timeout: STORE_WITHIN,
            timeout: STORE_WITHIN,
            // The files of a full mirror cannot be deleted before its promotion.
            privileged: layout.is_in_place,
            ..ExtentsConfig::default()
        };
        let (env, connector) = (target.env.clone(), target.connector.clone());
        Copier {
            extents: Extents::new(env.clone(), connector, Arc::new(placer), config),
            env,
            restore: Arc::new(restore),
            earlier,
        }
    }

    pub(super) async fn store_extents(
        &self,
        mut needed: NeededExtents,
        restored: &mut Restored,
    ) -> Result<(), Refusal> {
        let (mut running, mut bytes) = (FuturesUnordered::<Copying>::new(), 0);
        loop {
            let read = self.env.blocking(move || {
                let page: Result<Vec<_>, Refusal> = needed.by_ref().take(PAGE).collect();
                (needed, page)
            });
            let (rest, page) = read.await;
            needed = rest;
            let page = page?;
            if page.is_empty() {
                break;
            }
            for extent in page {
                bytes += u64::from(extent.stored_length);
                while running.len() >= EXTENTS_MAX || (bytes > BYTES_MAX && !running.is_empty()) {
                    bytes -= self.settle(&mut running, restored).await?;
                }
                running.push(self.env.spawn("restore extent", self.clone().copy(extent)));
            }
        }
        while !running.is_empty() {
            self.settle(&mut running, restored).await?;
        }
        Ok(())
    }

    /// Waits for one extent, and returns its bytes.
    async fn settle(
        &self,
        running: &mut FuturesUnordered<Copying>,
        restored: &mut Restored,
    ) -> Result<u64, Refusal> {
        let ended = running.next().await.and_then(Result::ok);
        let (extent, fate) = ended.ok_or_else(stopped)??;
        match fate {
            Fate::Stored => restored.copied += 1,
            Fate::WasStored => {}
            Fate::Lost => restored.lost.extend(extent.extent),
        }
        let bytes = u64::from(extent.stored_length);
        self.restore.progress.fetch_add(bytes, Ordering::Relaxed);
        Ok(bytes)
    }

    async fn copy(self, extent: v1::ExtentRef) -> Result<(v1::ExtentRef, Fate), Refusal> {
        if self.earlier != Earlier::Nothing && Box::pin(self.extents.is_stored(&extent)).await? {
            return Ok((extent, Fate::WasStored));
        }
        let gives_up = self.restore.gives_up_extents;
        let bytes = match self.restore.source.load(&extent).await {
            Ok(bytes) => bytes,
            Err(refusal) if gives_up && is_final(&refusal) => return Ok((extent, Fate::Lost)),
            Err(refusal) => return Err(refusal),
        };
        if self.earlier == Earlier::Finished {
            return match extent.check_stored(&bytes) {
                Ok(()) => Err(restored_without()),
                Err(_) => Ok((extent, Fate::Lost)),
            };
        }
        match Box::pin(self.extents.store_verbatim(&extent, bytes.clone())).await {
            Ok(()) => Ok((extent, Fate::Stored)),
            Err(_) if gives_up && extent.check_stored(&bytes).is_err() => Ok((extent, Fate::Lost)),
            Err(refusal) => Err(refusal),
        }
    }

    /// Stores the snapshot and its list, which also has the beginning of the first record (SNAPSHOT.md).
    pub(super) async fn store_snapshot(
        &self,
        layout: &Layout,
    ) -> Result<v1::SnapshotLocation, Refusal> {
        let mut parts = self.restore.state.snapshot_parts();
        let mut writer = self.extents.writer(None, None);
        loop {
            let made = self.env.blocking(move || {
                let part = parts.next();
                (parts, part)
            });
            let (rest, part) = made.await;
            parts = rest;
            let Some(part) = part else { break };
            writer.push(part?).await?;
        }
        let stored = writer.finish().await?;
        let groups = Vec::from_iter(layout.groups.last().cloned());
        let list = v1::SnapshotList {
            shard: CONTROL_SHARD,
            lsn: self.restore.state.stamp().lsn,
            bytes: stored.size,
            extents: stored.extents,
            groups: groups.clone(),
            first_mutations: layout.mutations.clone(),
            has_slices: false, // no store of the new cluster has any entry yet
        };
        let encoded = list.encode_to_vec();
        // The first record has about the contents of the list. A mutation takes no more bytes there.
        if encoded.len() + RECORD_REST_BYTES > RECORD_BYTES_MAX {
            let why = "its groups and the extents of its snapshot do not fit into one record";
            return Err(Refusal::new(Code::State, "cannot restore the state", why));
        }
        let mut writer = self.extents.writer(Some(encoded.len() as u64), None);
        writer.push(encoded.into()).await?;
        let listed = writer.finish().await?;
        Ok(v1::SnapshotLocation {
            list: listed.extents,
            list_bytes: listed.size,
            groups,
        })
    }
}

/// A success would make the operator think that the source is no longer needed.
fn restored_without() -> Refusal {
    let why = "it was already restored from this state, and lacks extents that the source has; they were given up then, \
               or moved or deleted since";
    let advice =
        "Keep the source, and run dfsctl fsck. If files are lost, restore into an empty cluster";
    Refusal::new(Code::Exists, "nothing was copied into this cluster", why).advice(advice)
}

/// Returns whether the source will never have the extent.
fn is_final(refusal: &Refusal) -> bool {
    matches!(
        refusal.code(),
        Code::NotFound | Code::Absent | Code::Reaped | Code::Lost | Code::Corrupt
    )
}

/// The groups of the layout. New extents are those of the snapshot.
struct Planned {
    groups: BTreeMap<u64, v1::Group>,
    for_snapshot: u64,
    units: Vec<v1::UnitRef>,
    session: u64,
    counter: AtomicU64,
}

#[async_trait]
impl Placer for Planned {
    async fn place(
        &self,
        _: Option<v1::Redundancy>,
        _: Vec<u64>,
    ) -> Result<v1::Placement, Refusal> {
        self.groups(vec![self.for_snapshot]).await
    }

    async fn groups(&self, ids: Vec<u64>) -> Result<v1::Placement, Refusal> {
        let groups = ids.iter().filter_map(|id| self.groups.get(id));
        Ok(v1::Placement {
            groups: groups.cloned().collect(),
            units: self.units.clone(),
            ..v1::Placement::default()
        })
    }

    async fn next_extent(&self) -> Result<v1::ExtentId, Refusal> {
        Ok(v1::ExtentId {
            session: self.session,
            counter: self.counter.fetch_add(1, Ordering::Relaxed) + 1,
        })
    }
}
