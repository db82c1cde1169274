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
use crate::machinery::scratch_store;
use crate::slices::{ROWS_MAX, Wanted};
use crate::state::slices;
use crate::view::{KeySet, Keys, Keyspace, Part, Read, View, ViewError, all_keys};

/// The pause between attempts while the store does not have exactly its share.
const AGAIN: Duration = Duration::from_millis(250);
/// Otherwise it is checked this often whether the store is suspected, or can be compacted.
const EVERY: Duration = Duration::from_secs(2);
/// With fewer records in that time, the store would not compact itself soon, and a compaction stalls nothing.
const QUIET_RECORDS: u64 = 200;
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
    /// The bytes of the entries that were deleted since the last compaction.
    deleted_bytes: u64,
}

/// Runs until the role ends.
pub(crate) async fn run(hub: Arc<RoleHub>, view: Arc<dyn View>) {
    let mut keeper = Keeper {
        hub: hub.clone(),
        view,
        littered: KeySet::from_iter([all_keys()]),
        failures: 0,
        deleted_bytes: 0,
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
        let lsn = hub.published.applied_lsn();
        let is_quiet = hub.env.timeout(pause, changed).await.is_err()
            && hub.published.applied_lsn() < lsn + QUIET_RECORDS;
        if is_settled
            && is_quiet
            && let Err(refusal) = keeper.free_space(&map).await
        {
            tracing::warn!(%refusal, "the space of deleted slices cannot be freed now");
        }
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
        let shared = &self.hub.slices;
        if shared.is_suspected.load(Ordering::Relaxed) {
            match from_log::check(&self.hub).await {
                Err(damage) if damage.code() == Code::Corrupt => return Err(damage),
                // If the check was not possible, the damage is reported again when it is met.
                _ => shared.is_suspected.store(false, Ordering::Relaxed),
            }
        }
        if shared.settled_lsn.load(Ordering::Relaxed) == map.lsn {
            return Ok(true);
        }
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
            self.gain(map, lacking, &ask::held_by_none(&others)).await?;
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

    async fn gain(
        &mut self,
        map: &v1::SliceMap,
        lacking: KeySet,
        unheld: &KeySet,
    ) -> Result<(), Refusal> {
        self.change(PartChange::Begin(lacking.clone()), Basis::Any)
            .await?;
        let held_by_others = slices::without(&lacking, unheld);
        'slices: for (keys, _) in slices::with_keys(map) {
            for keys in &held_by_others & &KeySet::from_iter([keys]) {
                if let Err(refusal) = self.fill(keys, None).await {
                    tracing::debug!(%refusal, "a slice cannot be fetched now");
                    break 'slices;
                }
                if self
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
                hub.slices
                    .swept_lsn
                    .fetch_max(page.swept_lsn, Ordering::SeqCst);
                self.change(PartChange::Fill(space, page.rows), Basis::State(lsn))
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

    /// Compacts the store once it has deleted an eighth of its share. An idle store would never do that by itself.
    async fn free_space(&mut self, map: &v1::SliceMap) -> Result<(), Refusal> {
        let (env, node_id) = (self.hub.env.clone(), self.hub.owner.node_id);
        let own = map
            .slices
            .iter()
            .filter(|it| it.node_ids.contains(&node_id));
        let is_due = self.deleted_bytes > own.map(|it| it.bytes).sum::<u64>() / 8;
        let Some(dir) = self.hub.dir().filter(|_| is_due) else {
            return Ok(());
        };
        if !env.blocking(move || scratch_store::fits_again(&dir)).await {
            return Ok(());
        }
        self.deleted_bytes = 0;
        // A flush drops only what no snapshot can read. So each is repeated after the loop has taken a new snapshot.
        type Step = fn(&dyn View) -> Result<(), ViewError>;
        let (flush, compact): (Step, Step) = (|view| view.flush(), |view| view.compact());
        for step in [flush, flush, compact, flush, flush] {
            let view = self.view.clone();
            env.blocking(move || step(&*view))
                .await
                .map_err(view_failed)?;
            self.change(PartChange::Begin(KeySet::new()), Basis::Any)
                .await?;
        }
        Ok(())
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
                    let (found, bytes): (_, Vec<u64>) = found.into_iter().unzip();
                    self.deleted_bytes += bytes.iter().sum::<u64>();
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

/// Returns the keys and sizes of the first entries of files in a range, and where the search continues.
fn entries_in(
    stored: &dyn Read,
    space: Keyspace,
    keys: Keys,
) -> Result<(Vec<(Bytes, u64)>, Bytes), ViewError> {
    let mut found = Vec::new();
    for (seen, row) in stored.scan(space, &keys.start, &keys.end).enumerate() {
        let (key, row) = row?;
        if seen == DELETED_AT_ONCE {
            return Ok((found, key));
        }
        if slices::is_divided(space, &key, &row)? {
            found.push((key, row.len() as u64));
        }
    }
    Ok((found, keys.end))
}
