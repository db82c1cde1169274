//! Fetches the slices that the map gives to this node, and deletes the others once their nodes have them (FOLD-D5).
//! The same task lets `own_buckets.rs` do that for the block map, so only one of them folds the log again at a time.
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use dfs_wire::{Code, Refusal, v1};
use tokio::time::Instant;

use super::compacting::Compactions;
use super::deleting::Deleter;
use super::filling::Filler;
use super::own_buckets::OwnBuckets;
use super::own_store::OwnStore;
use super::{from_log, holdings};
use crate::fold::PartChange;
use crate::machinery::hub::{Basis, RoleHub};
use crate::machinery::rest::Rest;
use crate::state::slices;
use crate::view::{KeySet, View};

/// The pause between attempts while the store does not have exactly its share.
const AGAIN: Duration = Duration::from_millis(250);
/// Otherwise it is checked this often whether the store is suspected, or can be compacted.
const EVERY: Duration = Duration::from_secs(2);
/// With fewer records in that time, the store would not compact itself soon, and a compaction can probably end.
const QUIET_RECORDS: u64 = 200;
/// After a comparison with the log, because reports of damage may never end.
const CHECK_REST: Rest = Rest::times(4);

struct Keeper {
    store: OwnStore,
    filler: Filler,
    deleter: Deleter,
    buckets: OwnBuckets,
    compactions: Compactions,
    next_check: Instant,
}

/// Runs until the role ends.
pub(crate) async fn run(hub: Arc<RoleHub>, view: Arc<dyn View>) {
    let store = OwnStore {
        hub: hub.clone(),
        view,
    };
    let mut keeper = Keeper {
        filler: Filler::new(store.clone()),
        deleter: Deleter::new(store.clone()),
        buckets: OwnBuckets::new(store.clone()),
        compactions: Compactions::default(),
        next_check: hub.env.now(),
        store,
    };
    loop {
        let changed = hub.slices.changed.notified();
        let map = hub.slices.map.load_full().unwrap_or_default();
        let is_settled = match Box::pin(keeper.both_rounds(&map)).await {
            Ok(is_settled) => is_settled,
            Err(damage) => return hub.fail_at_store(damage),
        };
        let pause = if is_settled { EVERY } else { AGAIN };
        let lsn = hub.published.applied_lsn();
        let is_quiet = hub.env.timeout(pause, changed).await.is_err()
            && hub.published.applied_lsn() < lsn + QUIET_RECORDS;
        if is_settled
            && is_quiet
            && !hub.slices.buckets.past.keeps_states()
            && let Err(refusal) = keeper.free_space(&map).await
        {
            tracing::warn!(%refusal, "a compaction has failed; deleted rows keep their space until later ones");
        }
    }
}

/// Returns the keys that this node may give up: all their nodes follow the same map, and have them.
fn stored_elsewhere(
    map: &v1::SliceMap,
    others: &BTreeMap<u64, v1::Holding>,
    holders_min: usize,
) -> KeySet {
    let follows = |it: &v1::Holding| it.map.as_ref().is_some_and(|it| it.lsn == map.lsn);
    let others = others.iter().filter(|(_, it)| follows(it));
    let held: BTreeMap<_, _> = others.map(|(id, it)| (id, slices::held_in(it))).collect();
    let stored = slices::with_keys(map).filter(|(keys, slice)| {
        let has_it = |id| held.get(id).is_some_and(|held| slices::covers(held, keys));
        slice.node_ids.len() >= holders_min && slice.node_ids.iter().all(has_it)
    });
    stored.map(|(keys, _)| keys).collect()
}

/// Notes a map for which the store has its share. Only damage of the store stays an error.
fn note_round(
    round: Result<bool, Refusal>,
    map: &v1::SliceMap,
    settled_lsn: &AtomicU64,
) -> Result<bool, Refusal> {
    match round {
        Ok(true) => settled_lsn.store(map.lsn, Ordering::Relaxed),
        Err(refusal) if refusal.code() != Code::Corrupt => {
            tracing::debug!(%refusal, "moving rows between stores was put off");
            return Ok(false);
        }
        _ => {}
    }
    round
}

impl Keeper {
    async fn both_rounds(&mut self, map: &v1::SliceMap) -> Result<bool, Refusal> {
        let hub = self.store.hub.clone();
        let has_slices = note_round(self.round(map).await, map, &hub.slices.settled_lsn)?;
        let facts = &hub.slices.buckets;
        let map = facts.map.load_full().unwrap_or_default();
        let has_buckets = facts.settled_lsn.load(Ordering::Relaxed) == map.lsn
            || note_round(self.buckets.round(&map).await, &map, &facts.settled_lsn)?;
        Ok(has_slices && has_buckets)
    }

    /// An idle store would never compact itself.
    async fn free_space(&mut self, map: &v1::SliceMap) -> Result<(), Refusal> {
        if self.deleter.needs_compaction(map) || self.buckets.needs_compaction() {
            (self.deleter.deleted_bytes, self.buckets.deleted) = (0, 0);
            self.compactions.request();
        }
        let (store, env) = (&self.store, &self.store.hub.env);
        if !self.compactions.is_due(env.now()) || !store.can_compact().await {
            return Ok(());
        }
        // The first flush writes the deletions to tables. The second frees the space of the keyspaces that were finished.
        store.flush().await?;
        let compact = |space| store.compact(space);
        self.compactions.run(env, compact).await?;
        store.flush().await
    }

    /// FOLD-D8: fails if the store differs from the log.
    async fn check_if_suspected(&mut self) -> Result<(), Refusal> {
        let hub = &self.store.hub;
        let begun = hub.env.now();
        if begun < self.next_check || !hub.slices.is_suspected.load(Ordering::Relaxed) {
            return Ok(());
        }
        match from_log::check(hub).await {
            Err(damage) if damage.code() == Code::Corrupt => return Err(damage),
            // If the check was not possible, the damage is reported again when it is met.
            _ => hub.slices.is_suspected.store(false, Ordering::Relaxed),
        }
        let now = hub.env.now();
        self.next_check = now + CHECK_REST.after(now - begun);
        Ok(())
    }

    /// Returns whether the store has exactly its share afterwards.
    async fn round(&mut self, map: &v1::SliceMap) -> Result<bool, Refusal> {
        self.check_if_suspected().await?;
        if self.store.hub.slices.settled_lsn.load(Ordering::Relaxed) == map.lsn {
            return Ok(true);
        }
        let others = holdings::of_all(&self.store.hub).await;
        let unneeded = stored_elsewhere(
            map,
            &others,
            holdings::holders_min(&self.store.hub, map).await?,
        );
        let surplus: KeySet = self.store.part()?.held.intersection(&unneeded).collect();
        if !surplus.is_empty() {
            self.deleter.littered.extend(surplus.iter().cloned());
            self.store
                .change(PartChange::GiveUp(surplus), Basis::Map(map.lsn))
                .await?;
        }
        let share = slices::share(map, self.store.hub.owner.node_id);
        self.deleter.delete_litter(&share).await?;
        let is_behind = others
            .values()
            .flat_map(|it| &it.map)
            .any(|it| it.lsn > map.lsn);
        let lacking = slices::without(&share, &self.store.part()?.held);
        if !lacking.is_empty() && !is_behind {
            self.deleter.littered.extend(lacking.iter().cloned());
            self.filler
                .gain(map, lacking, holdings::held_by_none(&others))
                .await?;
        }
        Ok(*self.store.part()?.held == share)
    }
}
