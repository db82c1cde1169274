//! Begins an epoch from a snapshot of the source, and fetches the extents that the units lack (MIRROR-M1).
//!
//! This makes the first copy. It also catches up if the source has not kept its log, and repairs lost units and damage.
//! Until the new base is complete, the former one can be read and promoted, because nothing is deleted.
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use dfs_fs::{Address, When};
use dfs_materializer::replay::{NeededExtents, Replay, State, stored_snapshot};
use dfs_wire::{Code, Refusal, v1};

use crate::base::Writing;
use crate::hub::{Hub, Job, Mirrored, changed};
use crate::placement::{Counts, Placement, shard_at, usable};
use crate::source::{OfSnapshot, Source};
use crate::units::{self, Lacking, Storer};

/// The number of extents that are read from the state at a time.
const PAGE: usize = 4096;

/// Shows in the report that a seed is under way, until it is dropped.
struct Seeding<'a>(&'a Hub);

impl Drop for Seeding<'_> {
    fn drop(&mut self) {
        self.0.is_seeding.store(false, Ordering::Relaxed);
    }
}

/// `former` is the base that the new one replaces.
pub(crate) async fn run(
    hub: &Arc<Hub>,
    source: &Arc<Source>,
    former: Option<v1::MirrorBase>,
) -> Result<(), Refusal> {
    let _seeding = Seeding(hub);
    hub.is_seeding.store(true, Ordering::Relaxed);
    let lineage = source.end().await?.lineage;
    let state = Box::pin(fetch_state(hub, source)).await?;
    let lsn = state.stamp().lsn;
    hub.note(Job::Copier, None);
    let (placement, lost_extents) = Box::pin(fill(hub, source, state.clone())).await?;
    source.pin_at(lsn).await?; // otherwise an extent may be missing because it was deleted since
    if source.end().await?.lineage != lineage {
        return Err(changed("the log of the source was promoted"));
    }
    hub.bind(&source.settings).await?;
    let mirrored = Mirrored {
        state,
        epoch: hub.env.random_u64(),
        journal_lsn: hub.log.end(true).await?.next_lsn - 1,
        lineage: Arc::new(lineage),
        placement: Arc::new(placement),
        proven_lsn: lsn,
        lost_extents,
    };
    let mut writing = Writing::of(hub, &mirrored, former);
    drop(mirrored);
    while !Box::pin(writing.step(hub)).await? {}
    drop(writing);
    tracing::info!(lsn, "the mirror has a whole state of its source");
    hub.fresh_dir("seed").await;
    Ok(())
}

async fn fetch_state(hub: &Arc<Hub>, source: &Arc<Source>) -> Result<State, Refusal> {
    let (fs, root, options) = (&source.fs, Address::default(), v1::PinOptions::default());
    let pinned = match Box::pin(fs.create_pin(&source.pin, &root, When::Head, options)).await {
        Err(refusal) if refusal.code() == Code::Exists => {
            Box::pin(fs.seek_pin(&source.pin, When::Head, Bytes::new())).await?
        }
        made => made?,
    };
    let row = source.snapshot(pinned.lsn).await?;
    let extents = Arc::new(OfSnapshot {
        source: source.clone(),
        named_lsn: source.end().await?.last_lsn,
    });
    let (digest, dir) = (row.digest, hub.fresh_dir("seed").await);
    let mut replay = Replay::load(&hub.env, Some(dir), stored_snapshot(extents, row)).await?;
    if replay.stamp().digest != digest {
        let why = "it has another digest than the source has registered";
        return Err(Refusal::new(Code::Corrupt, "the snapshot", why));
    }
    hub.env.blocking(move || replay.state()).await
}

/// An intact copy on a unit. The order of the fields is that of the search.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Held {
    session: u64,
    counter: u64,
    group: u64,
    unit: u64,
    shard: u32,
    /// 0 for a shard, whose checksum no record has.
    crc32c: u32,
}

/// Compares the extents of a state with the copies on the units.
struct Comparison {
    state: State,
    needed: NeededExtents,
    units: Vec<v1::UnitRef>,
    /// Sorted.
    held: Vec<Held>,
    /// By group.
    counts: BTreeMap<u64, Counts>,
    placement: Placement,
}

/// Returns where the extents are, and how many the source has lost.
async fn fill(
    hub: &Arc<Hub>,
    source: &Arc<Source>,
    state: State,
) -> Result<(Placement, u64), Refusal> {
    let (lsn, units) = (state.stamp().lsn, usable(&hub.members()));
    let held = list_all(hub, &units).await?;
    let comparing = move || Comparison::new(state, units, held);
    let (mut comparison, mut lost) = (hub.env.blocking(comparing).await?, 0);
    loop {
        let comparing = move || (comparison.next_page(), comparison);
        let (page, same) = hub.env.blocking(comparing).await;
        comparison = same;
        let Some(lacking) = page? else {
            return Ok((comparison.placement, lost));
        };
        let storer = Storer::new(hub, source, Arc::new(comparison.placement.clone()));
        lost += Box::pin(storer.copy(lacking, lsn)).await?.lost;
    }
}

async fn list_all(hub: &Hub, units: &[v1::UnitRef]) -> Result<Vec<Held>, Refusal> {
    // MIRROR-M5: above the claim of every earlier copier.
    let since_lsn = hub.log.end(true).await?.next_lsn;
    let mut held = Vec::new();
    for unit in units {
        let mut position: Option<v1::ReportPosition> = None;
        while position.is_none_or(|it| !it.complete) {
            let part = units::list(hub, unit, position, since_lsn).await?;
            position = part.position;
            for copy in part.list {
                let id = copy.extent.unwrap_or_default();
                if copy.state() == v1::ExtentState::Held {
                    held.push(Held {
                        session: id.session,
                        counter: id.counter,
                        group: copy.group,
                        unit: unit.unit_id,
                        shard: copy.shard,
                        crc32c: if copy.shard == 0 { copy.crc32c } else { 0 },
                    });
                }
            }
        }
    }
    Ok(held)
}

impl Comparison {
    fn new(
        state: State,
        units: Vec<v1::UnitRef>,
        mut held: Vec<Held>,
    ) -> Result<Box<Comparison>, Refusal> {
        held.sort_unstable();
        let mut counts = BTreeMap::<u64, Counts>::new();
        for copy in &held {
            let of_group = counts.entry(copy.group).or_default();
            *of_group.entry((copy.unit, copy.shard)).or_default() += 1;
        }
        Ok(Box::new(Comparison {
            needed: state.extents()?,
            state,
            units,
            held,
            counts,
            placement: Placement::default(),
        }))
    }

    /// Places the groups of the next extents, and returns those of them that a unit lacks; `None` at the end.
    fn next_page(&mut self) -> Result<Option<Vec<Lacking>>, Refusal> {
        let page: Result<Vec<_>, Refusal> = self.needed.by_ref().take(PAGE).collect();
        let (page, mut lacking) = (page?, Vec::new());
        for extent in &page {
            let id = extent.group;
            if !self.placement.groups.contains_key(&id) {
                let unknown =
                    || Refusal::new(Code::Corrupt, format!("group {id}"), "the state lacks it");
                let theirs = self.state.group(id)?.ok_or_else(unknown)?;
                let counts = self.counts.remove(&id).unwrap_or_default();
                self.placement.place(&theirs, &self.units, &counts)?;
            }
            if !self.is_held(extent) {
                lacking.push(Lacking::New(*extent));
            }
        }
        Ok((!page.is_empty()).then_some(lacking))
    }

    fn is_held(&self, extent: &v1::ExtentRef) -> bool {
        let (id, group) = (
            extent.extent.unwrap_or_default(),
            &self.placement.groups[&extent.group],
        );
        group.unit_ids.iter().enumerate().all(|(place, unit)| {
            let shard = shard_at(group, place);
            let copy = Held {
                session: id.session,
                counter: id.counter,
                group: extent.group,
                unit: *unit,
                shard,
                crc32c: if shard == 0 { extent.crc32c } else { 0 },
            };
            self.held.binary_search(&copy).is_ok()
        })
    }
}
