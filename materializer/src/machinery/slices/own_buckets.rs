//! Copies the buckets that the map gives to this node, and deletes the others once their nodes have them (FOLD-H4).
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use dfs_wire::{Refusal, v1};
use tokio::time::Instant;

use super::ask_buckets::{self, CONFIRMING, Sources};
use super::deleting::rows_in;
use super::own_store::OwnStore;
use super::{ask, from_log, holdings};
use crate::buckets::BucketMove;
use crate::fold::{Folder, PartChange};
use crate::machinery::hub::Basis;
use crate::machinery::open::view_failed;
use crate::state::buckets;
use crate::view::{Buckets, Keyspace, ROWS_MAX, Share, ViewError, Wanted};

/// More buckets would queue more changes. Fewer would make the holders read their whole block maps more often.
const COPIED_AT_ONCE: usize = 32;
/// Fewer deleted rows take less than a megabyte, which is not worth a compaction.
const COMPACTED_FROM: usize = 1 << 14;

pub(super) struct OwnBuckets {
    store: OwnStore,
    /// The store may have rows of buckets that it does not hold.
    is_littered: bool,
    /// The rows that were deleted since the last compaction.
    pub(super) deleted: usize,
    /// Since this time, no missing bucket was copied.
    stuck_since: Option<Instant>,
}

/// Returns the buckets that this node may give up: all their nodes follow the same map, and have them.
fn stored_elsewhere(
    map: &v1::SliceMap,
    others: &BTreeMap<u64, v1::Holding>,
    holders_min: usize,
) -> Buckets {
    let follows = |it: &&v1::Holding| it.bucket_map.as_ref().is_some_and(|it| it.lsn == map.lsn);
    let stored = (0..=u8::MAX).zip(&map.slices).filter(|(bucket, slice)| {
        let has_it = |id| {
            others
                .get(id)
                .filter(follows)
                .is_some_and(|it| it.buckets.contains(bucket))
        };
        slice.node_ids.len() >= holders_min && slice.node_ids.iter().all(has_it)
    });
    stored.map(|(bucket, _)| bucket).collect()
}

impl OwnBuckets {
    /// The process before this one may have left rows of any bucket.
    pub(super) fn new(store: OwnStore) -> OwnBuckets {
        OwnBuckets {
            store,
            is_littered: true,
            deleted: 0,
            stuck_since: None,
        }
    }

    /// Returns whether the store has exactly its share afterwards.
    pub(super) async fn round(&mut self, map: &v1::SliceMap) -> Result<bool, Refusal> {
        let hub = self.store.hub.clone();
        let others = holdings::of_all(&hub).await;
        let unneeded = stored_elsewhere(map, &others, holdings::holders_min(&hub, map).await?);
        let surplus = &unneeded & &self.store.part()?.buckets;
        if !surplus.is_empty() {
            self.is_littered = true;
            let change = PartChange::Buckets(BucketMove::GiveUp(surplus));
            self.store.change(change, Basis::BucketMap(map.lsn)).await?;
        }
        self.delete_litter().await?;
        let share = buckets::share(map, hub.owner.node_id);
        let lacking = &share - &self.store.part()?.buckets;
        let is_behind = others
            .values()
            .flat_map(|it| &it.bucket_map)
            .any(|it| it.lsn > map.lsn);
        if !lacking.is_empty() && !is_behind && !hub.store_full.load(Ordering::Relaxed) {
            self.gain(lacking, &others).await?;
        } else {
            self.stuck_since = None;
        }
        Ok(*self.store.part()?.buckets == share)
    }

    async fn step(&self, step: BucketMove) -> Result<u64, Refusal> {
        self.store
            .change(PartChange::Buckets(step), Basis::Any)
            .await
    }

    /// The copy of a single store would confirm the damage of that store later. So such buckets come from the log.
    async fn gain(
        &mut self,
        mut lacking: Buckets,
        others: &BTreeMap<u64, v1::Holding>,
    ) -> Result<(), Refusal> {
        let hub = self.store.hub.clone();
        let since = *self.stuck_since.get_or_insert(hub.env.now());
        let computed = if hub.env.now() > since + ask::PATIENCE {
            self.stuck_since = None;
            tracing::warn!(
                "too few materializers return some buckets of the block map; computing them from the log"
            );
            let share = Share {
                buckets: lacking.clone(),
                ..Share::default()
            };
            let folder = from_log::compute(&hub, &share, hub.published.applied_lsn()).await?;
            // It catches up before any change is queued.
            Some(from_log::continued(&hub, folder, hub.published.applied_lsn()).await?)
        } else {
            lacking.retain(|bucket| {
                others
                    .values()
                    .filter(|it| it.buckets.contains(bucket))
                    .count()
                    >= CONFIRMING
            });
            lacking = lacking.into_iter().take(COPIED_AT_ONCE).collect();
            None
        };
        if lacking.is_empty() {
            return Ok(());
        }
        hub.slices.unsynced.lock().buckets.extend(&lacking);
        if let Err(refusal) = self.copy(&lacking, computed).await {
            tracing::info!(%refusal, "buckets of the block map cannot be fetched now");
            self.is_littered = true;
            self.step(BucketMove::Begin(Buckets::new())).await?;
            return Err(refusal);
        }
        self.is_littered |= !lacking.is_subset(&self.store.part()?.buckets);
        self.stuck_since = None;
        self.store.persist().await
    }

    /// Copies buckets from other nodes, or from a second fold. Under a heavy load, the store gains only some of them.
    async fn copy(&self, lacking: &Buckets, computed: Option<Folder>) -> Result<(), Refusal> {
        let hub = &self.store.hub;
        let lsn = self.step(BucketMove::Begin(lacking.clone())).await?;
        let _state = hub.slices.read_for_long(lsn);
        let computed = match computed {
            Some(folder) => Some(from_log::continued(hub, folder, lsn).await?.part()),
            None => None,
        };
        let mut rest = Wanted {
            space: Keyspace::Blocks,
            keys: buckets::all_rows(),
            lsn,
            rows_max: ROWS_MAX,
        };
        while !rest.keys.is_empty() {
            if hub.store_full.load(Ordering::Relaxed) {
                return Err(view_failed(ViewError::Full(
                    "there is no space to fetch a bucket".to_owned(),
                )));
            }
            let of_others = || ask_buckets::page(hub, &rest, lacking, Sources::All(CONFIRMING));
            let page = match &computed {
                Some(part) => from_log::page_of(hub, part, &rest).await?,
                None => ask::patiently(hub, of_others).await.map_err(view_failed)?,
            };
            rest.keys.start = page.end;
            self.step(BucketMove::Fill(page.rows)).await?;
        }
        while lacking.is_disjoint(&self.store.part()?.buckets) {
            self.step(BucketMove::CatchUp).await?;
        }
        Ok(())
    }

    async fn delete_litter(&mut self) -> Result<(), Refusal> {
        if !self.is_littered || self.store.part()?.has_all_buckets() {
            return Ok(());
        }
        let mut rest = buckets::all_rows();
        while !rest.is_empty() {
            let (part, keys) = (self.store.part()?, rest.clone());
            let search = move || {
                rows_in(part.rows.stored(), Keyspace::Blocks, keys, |key, _| {
                    Ok(!part.buckets.contains(&buckets::of_key(key)))
                })
            };
            let (found, end) = self
                .store
                .hub
                .on_store(search)
                .await?
                .map_err(view_failed)?;
            rest.start = end;
            self.deleted += found.len();
            if !found.is_empty() {
                self.step(BucketMove::Delete(
                    found.into_iter().map(|it| it.0).collect(),
                ))
                .await?;
            }
        }
        self.is_littered = false;
        self.store.persist().await
    }

    pub(super) fn needs_compaction(&self) -> bool {
        self.deleted >= COMPACTED_FROM
    }
}
