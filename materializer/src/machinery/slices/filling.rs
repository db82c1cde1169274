//! Copies slices into the own store while it folds (FOLD-D5).
use std::sync::atomic::Ordering;

use dfs_wire::{Refusal, v1};

use super::own_store::OwnStore;
use super::{ask, from_log, holdings};
use crate::fold::PartChange;
use crate::machinery::hub::Basis;
use crate::machinery::open::view_failed;
use crate::state::slices;
use crate::view::{KeySet, Keys, Keyspace, Part, ROWS_MAX, Share, ViewError, Wanted};

/// After this many attempts without a holder, a slice is computed from the log.
const ATTEMPTS: u32 = 8;

pub(super) struct Filler {
    store: OwnStore,
    /// The number of rounds in a row in which a missing slice could not be fetched.
    failures: u32,
}

impl Filler {
    pub(super) fn new(store: OwnStore) -> Filler {
        Filler { store, failures: 0 }
    }

    /// Fetches slice after slice, until there is another map. `unheld` are the keys that no other node has.
    pub(super) async fn gain(
        &mut self,
        map: &v1::SliceMap,
        lacking: KeySet,
        mut unheld: KeySet,
    ) -> Result<(), Refusal> {
        if self.store.hub.store_full.load(Ordering::Relaxed) {
            return Ok(());
        }
        self.store
            .change(PartChange::Begin(lacking.clone()), Basis::Any)
            .await?;
        for (keys, _) in slices::with_keys(map) {
            for keys in &lacking & &unheld.gaps(&keys).collect() {
                if let Err(refusal) = self.fill(keys, None).await {
                    tracing::info!(%refusal, "a slice cannot be fetched now");
                    unheld = holdings::held_by_none(&holdings::of_all(&self.store.hub).await);
                }
                if self
                    .store
                    .hub
                    .slices
                    .map
                    .load_full()
                    .is_some_and(|it| it.lsn != map.lsn)
                {
                    return Ok(());
                }
            }
        }
        let lost = slices::without(&lacking, &self.store.part()?.held);
        self.failures = if lost.is_empty() {
            0
        } else {
            self.failures + 1
        };
        if self.failures < ATTEMPTS || self.store.hub.store_full.load(Ordering::Relaxed) {
            return Ok(());
        }
        self.failures = 0;
        tracing::warn!("no other materializer returns some slices; computing them from the log");
        let lsn = self.store.hub.published.applied_lsn();
        let _versions = self.store.hub.slices.read_for_long(lsn);
        let share = Share {
            keys: lost.clone(),
            ..Share::default()
        };
        let computed = from_log::compute(&self.store.hub, &share, lsn)
            .await?
            .part();
        for keys in lost {
            self.fill(keys, Some(&computed)).await?;
        }
        Ok(())
    }

    /// Copies all rows of these keys from other nodes, or from a state that was computed here.
    async fn fill(&self, keys: Keys, computed: Option<&Part>) -> Result<(), Refusal> {
        let hub = &self.store.hub;
        for space in [Keyspace::Head, Keyspace::History] {
            let mut rest = keys.clone();
            while !rest.is_empty() {
                if hub.store_full.load(Ordering::Relaxed) {
                    return Err(view_failed(ViewError::Full(
                        "there is no space to fetch a slice".to_owned(),
                    )));
                }
                let wanted = |lsn| Wanted {
                    space,
                    keys: rest.clone(),
                    lsn,
                    rows_max: ROWS_MAX,
                };
                let of_others = || async {
                    let lsn = hub.published.applied_lsn();
                    Ok((lsn, ask::confirmed(hub, &wanted(lsn)).await?))
                };
                let (lsn, page) = match computed.map(|it| (it, it.rows.stamp.lsn)) {
                    Some((part, lsn)) => (lsn, from_log::page_of(hub, part, &wanted(lsn)).await?),
                    None => ask::patiently(hub, of_others).await.map_err(view_failed)?,
                };
                rest.start = page.end;
                hub.metrics.slice_bytes_copied.add(page.bytes);
                hub.slices
                    .swept_lsn
                    .fetch_max(page.swept_lsn, Ordering::SeqCst);
                self.store
                    .change(PartChange::Fill(space, page.rows), Basis::State(lsn))
                    .await?;
            }
        }
        hub.slices.unsynced.lock().keys.insert(keys.clone());
        self.store
            .change(PartChange::Complete(keys), Basis::Any)
            .await?;
        self.store.persist().await
    }
}
