//! Fetches the slices that the map gives to this node, and deletes the others once their nodes have them (FOLD-D5).
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use dfs_wire::{Code, Refusal, v1};
use tokio::sync::oneshot;

use super::{ask, from_log};
use crate::failure::stopped;
use crate::fold::PartChange;
use crate::machinery::hub::{Basis, Command, RoleHub};
use crate::machinery::open::view_failed;
use crate::slices::{ROWS_MAX, Wanted};
use crate::state::slices;
use crate::view::{KeySet, Keys, Keyspace, Part, Read, View, ViewError, all_keys};

/// The pause between attempts while the store does not have exactly its share.
const AGAIN: Duration = Duration::from_millis(250);
/// Otherwise the others are asked this often what they store, so that one which was silent is used again.
const EVERY: Duration = Duration::from_secs(2);
/// After this many attempts without a holder, a slice is computed from the log.
const ATTEMPTS: u32 = 8;
/// The loop deletes this many rows at a time, which takes about a millisecond.
const DELETED_AT_ONCE: usize = 512;

struct Keeper {
    hub: Arc<RoleHub>,
    view: Arc<dyn View>,
    /// The store may have entries of these keys that it does not need.
    littered: KeySet,
    /// The number of rounds in a row in which a missing slice could not be fetched.
    failures: u32,
}

/// Runs until the role ends.
pub(crate) async fn run(hub: Arc<RoleHub>, view: Arc<dyn View>) {
    let mut keeper = Keeper {
        hub: hub.clone(),
        view,
        littered: KeySet::from_iter([all_keys()]),
        failures: 0,
    };
    loop {
        let changed = hub.slices.changed.notified();
        let map = hub.slices.map.load_full().unwrap_or_default();
        let is_settled = match Box::pin(keeper.round(&map)).await {
            Ok(is_settled) => is_settled,
            Err(refusal) if refusal.code() == Code::Corrupt => return hub.fail_at_store(refusal),
            Err(refusal) => {
                tracing::debug!(%refusal, "moving slices was put off");
                false
            }
        };
        if is_settled {
            hub.slices.settled_lsn.store(map.lsn, Ordering::Relaxed);
        }
        let pause = if is_settled { EVERY } else { AGAIN };
        let _ = hub.env.timeout(pause, changed).await; // both begin a round
    }
}

/// Returns the keys that this node may give up: all their nodes follow the same map, and have them.
fn stored_elsewhere(map: &v1::SliceMap, others: &BTreeMap<u64, v1::Holding>) -> KeySet {
    let follows = |it: &v1::Holding| it.map.as_ref().is_some_and(|it| it.lsn == map.lsn);
    let others = others.iter().filter(|(_, it)| follows(it));
    let held: BTreeMap<_, _> = others.map(|(id, it)| (id, slices::held_in(it))).collect();
    let stored = slices::with_keys(map).filter(|(keys, slice)| {
        let has_it = |id| held.get(id).is_some_and(|held| slices::covers(held, keys));
        !slice.node_ids.is_empty() && slice.node_ids.iter().all(has_it)
    });
    stored.map(|(keys, _)| keys).collect()
}

impl Keeper {
    fn part(&self) -> Result<Part, Refusal> {
        Ok(self.hub.published.newest()?.part())
    }

    /// Returns whether the store has exactly its share afterwards.
    async fn round(&mut self, map: &v1::SliceMap) -> Result<bool, Refusal> {
        let others = ask::holdings(&self.hub).await;
        let unneeded = stored_elsewhere(map, &others);
        let surplus: KeySet = self.part()?.held.intersection(&unneeded).collect();
        if !surplus.is_empty() {
            self.littered.extend(surplus.iter().cloned());
            self.change(PartChange::GiveUp(surplus), Basis::Map(map.lsn))
                .await?;
        }
        let share = slices::share(map, self.hub.owner.node_id);
        self.delete_litter(&share).await?;
        let is_behind = others
            .values()
            .flat_map(|it| &it.map)
            .any(|it| it.lsn > map.lsn);
        let lacking = slices::without(&share, &self.part()?.held);
        if !lacking.is_empty() && !is_behind {
            self.littered.extend(lacking.iter().cloned());
            self.gain(lacking, &ask::held_by_none(&others)).await?;
        }
        if self.hub.slices.is_suspected.load(Ordering::Relaxed) {
            from_log::check(&self.hub).await?;
            self.hub.slices.is_suspected.store(false, Ordering::Relaxed);
        }
        Ok(*self.part()?.held == share)
    }

    /// Lets the loop change the store between two batches.
    async fn change(&self, change: PartChange, basis: Basis) -> Result<(), Refusal> {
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

    async fn gain(&mut self, lacking: KeySet, unheld: &KeySet) -> Result<(), Refusal> {
        self.change(PartChange::Begin(lacking.clone()), Basis::Any)
            .await?;
        for keys in slices::without(&lacking, unheld) {
            if let Err(refusal) = self.fill(keys, None).await {
                tracing::debug!(%refusal, "a slice cannot be fetched now");
            }
        }
        let lost = slices::without(&lacking, &self.part()?.held);
        self.failures = if lost.is_empty() {
            0
        } else {
            self.failures + 1
        };
        if self.failures < ATTEMPTS || self.hub.store_full.load(Ordering::Relaxed) {
            return Ok(());
        }
        self.failures = 0;
        tracing::warn!("no other materializer returns some slices; computing them from the log");
        let lsn = self.hub.published.applied_lsn();
        let _versions = self.hub.slices.read_for_long(lsn);
        let computed = from_log::compute(&self.hub, &lost, lsn).await?;
        for keys in lost {
            self.fill(keys, Some(&computed)).await?;
        }
        Ok(())
    }

    /// Copies all rows of these keys from other nodes, or from a state that was computed here.
    async fn fill(&self, keys: Keys, computed: Option<&Part>) -> Result<(), Refusal> {
        let hub = &self.hub;
        for space in [Keyspace::Head, Keyspace::History] {
            let mut rest = keys.clone();
            while !rest.is_empty() {
                if hub.store_full.load(Ordering::Relaxed) {
                    return Err(view_failed(ViewError::Full("no slice fits".to_owned())));
                }
                let wanted = Wanted {
                    space,
                    keys: rest.clone(),
                    lsn: computed.map_or(hub.published.applied_lsn(), |it| it.rows.stamp.lsn),
                    rows_max: ROWS_MAX,
                };
                let page = match computed {
                    Some(computed) => from_log::page_of(hub, computed, &wanted).await?,
                    None => ask::confirmed(hub, &wanted).await.map_err(view_failed)?,
                };
                rest.start = page.end;
                hub.slices
                    .swept_lsn
                    .fetch_max(page.swept_lsn, Ordering::SeqCst);
                self.change(PartChange::Fill(space, page.rows), Basis::State(wanted.lsn))
                    .await?;
            }
        }
        self.change(PartChange::Complete(keys), Basis::Any).await?;
        self.persist().await
    }

    /// The regular sync would wait for the next record.
    async fn persist(&self) -> Result<(), Refusal> {
        let view = self.view.clone();
        self.hub
            .on_store(move || view.persist())
            .await?
            .map_err(view_failed)
    }

    async fn delete_litter(&mut self, share: &KeySet) -> Result<(), Refusal> {
        let needed = self.part()?.held.union(share).collect();
        for keys in slices::without(&self.littered, &needed) {
            // This ends a fill that was interrupted.
            self.change(PartChange::Begin(KeySet::new()), Basis::Any)
                .await?;
            for space in [Keyspace::Head, Keyspace::History] {
                let mut rest = keys.clone();
                while !rest.is_empty() {
                    let (part, keys) = (self.part()?, rest.clone());
                    let found = self
                        .hub
                        .on_store(move || entries_in(part.rows.stored(), space, keys));
                    let (found, end) = found.await?.map_err(view_failed)?;
                    rest.start = end;
                    self.change(PartChange::Delete(space, found), Basis::Any)
                        .await?;
                }
            }
            self.persist().await?;
            self.littered.remove(keys);
        }
        Ok(())
    }
}

/// Returns the keys of the first entries of files in a range, and where the search continues.
fn entries_in(
    stored: &dyn Read,
    space: Keyspace,
    keys: Keys,
) -> Result<(Vec<Bytes>, Bytes), ViewError> {
    let mut found = Vec::new();
    for (seen, row) in stored.scan(space, &keys.start, &keys.end).enumerate() {
        let (key, row) = row?;
        if seen == DELETED_AT_ONCE {
            return Ok((found, key));
        }
        if slices::is_divided(space, &key, &row)? {
            found.push(key);
        }
    }
    Ok((found, keys.end))
}
