//! Begins an epoch from a snapshot of the source, and fetches the extents that the units lack (MIRROR-M1).
//!
//! This makes the first copy. It also catches up if the source has not kept its log, and repairs lost units and damage.
//! Until the new base is complete, the former one can be read and promoted, because no intact copy is deleted.
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use dfs_fs::{Address, When};
use dfs_materializer::replay::{NeededExtents, Replay, State, stored_snapshot};
use dfs_wire::{Code, Refusal, format, v1};

use crate::advice::{NAME, check_address_or};
use crate::base::Writing;
use crate::hub::{Hub, Job, Mirrored, changed};
use crate::listed::Listed;
use crate::placement::{Placement, shard_at, usable};
use crate::source::{End, OfSnapshot, Source};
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

/// MIRROR-M9: returns whether the next seed must expect extents that the cluster has written itself.
fn doubts_copies(mirror: &v1::Mirror) -> bool {
    mirror.base.is_none() || mirror.wants_repair
}

/// `former` is the base that the new one replaces.
pub(crate) async fn run(
    hub: &Arc<Hub>,
    source: &Arc<Source>,
    former: Option<v1::MirrorBase>,
) -> Result<(), Refusal> {
    let _seeding = Seeding(hub);
    let is_repair = hub.mirror().wants_repair;
    hub.is_seeding.store(true, Ordering::Relaxed);
    let end = match hub.mirrored() {
        Some(mirrored) => source.end_after(&mirrored).await?,
        None => source.end().await?,
    };
    if former.is_none() {
        Box::pin(check_handed_over(hub, &end)).await?;
    }
    let lineage = end.lineage;
    let state = Box::pin(fetch_state(hub, source)).await?;
    source.check_security().await?;
    let lsn = state.stamp().lsn;
    hub.note(Job::Copier, None);
    let (placement, lost_extents) = Box::pin(fill(hub, source, state.clone())).await?;
    source.pin_at(lsn).await?; // otherwise an extent may be missing because it was deleted since
    if source.end().await?.lineage != lineage {
        return Err(changed("the log of the source was promoted"));
    }
    #[cfg(feature = "testing")]
    crate::testing::wait_while_held(hub).await;
    hub.bind(&source.settings).await?;
    let mirrored = Mirrored {
        state,
        epoch: hub.env.random_u64(),
        journal_lsn: hub.log.end(true).await?.next_lsn - 1,
        lineage: Arc::new(lineage),
        placement: Arc::new(placement),
        proven_lsn: lsn,
        lost_extents,
        units_wanted: 0,
        unclaimed: None,
    };
    let mut writing = Writing::of(hub, &mirrored, former);
    writing.ends_repair = is_repair;
    drop(mirrored);
    while !Box::pin(writing.step(hub)).await? {}
    drop(writing);
    tracing::info!(lsn, "the mirror has a whole state of its source");
    Ok(())
}

/// MIRROR-M6: the first copy replaces the files of a former source, so its new source must have its records.
async fn check_handed_over(hub: &Hub, end: &End) -> Result<(), Refusal> {
    let mirror = hub.mirror();
    if mirror.handed_over_lsn == 0 {
        return Ok(());
    }
    let own_id = hub.connector.sequencer().await?.status().await?.cluster_id;
    let own = v1::LogLineage::of(&own_id, &hub.log.history().await?.renewals);
    let (needed, common) = (mirror.handed_over_lsn, end.common_with(&own));
    if common >= needed {
        return Ok(());
    }
    let why = format!(
        "this cluster has handed over its records up to LSN {needed}, and the source has the same ones only up to {common}"
    );
    let rescue = match mirror.is_bound {
        true => "stop it, and run dfsctl offline log salvage DIR --to NEW_DIR".to_owned(),
        false => format!(
            "take it back with dfsctl repl promote {NAME} --force. \
             Then follow the source with dfsctl repl rewind {NAME} --peer ADDRESSES --export DIRECTORY. \
             Only if no other cluster takes its place, run dfsctl safemode leave instead"
        ),
    };
    let advice = check_address_or(&format!(
        "this cluster may have the only copy of some files, so {rescue}"
    ));
    Err(Refusal::new(Code::Mismatch, "cannot copy the source", why).advice(advice))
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
    let digest = row.digest;
    let dir = Replay::fresh_dir(&hub.env, hub.dir.join("seed")).await;
    let mut replay = Replay::load(&hub.env, Some(dir), stored_snapshot(extents, row)).await?;
    if replay.stamp().digest != digest {
        let why = "it has another digest than the source has registered";
        return Err(Refusal::new(Code::Corrupt, "the snapshot", why));
    }
    let in_force = hub.members().format;
    let checking = hub.env.blocking(move || {
        let state = replay.state()?;
        format::import("the source", state.format()?, "the mirror", in_force)?;
        Ok(state)
    });
    checking.await
}

/// Compares the extents of a state with the copies on the units.
struct Comparison {
    state: State,
    units: Vec<v1::UnitRef>,
    listed: Listed,
    placement: Placement,
    /// The lists have no checksums that tell shards of the source from those that the cluster has written itself.
    doubts_shards: bool,
    /// The units that the groups have had. Empty if the seed must complete every unit itself.
    former: Arc<Placement>,
}

/// Returns where the extents are, and how many the source has lost.
async fn fill(
    hub: &Arc<Hub>,
    source: &Arc<Source>,
    state: State,
) -> Result<(Placement, u64), Refusal> {
    let (units, doubts_shards) = (usable(&hub.members()), doubts_copies(&hub.mirror()));
    let former = hub.mirrored().filter(|_| !doubts_shards);
    let mut comparison = Box::new(Comparison {
        listed: list_all(hub, &units).await?,
        state: state.clone(),
        units,
        placement: Placement::default(),
        doubts_shards,
        former: former.map(|it| it.placement).unwrap_or_default(),
    });
    let listing = move || (state.extents(), state.dormant_extents());
    let (needed, dormant) = hub.env.blocking(listing).await;
    let (mut lost, mut deleted, mut has_given_up) = (0, 0, false);
    for (mut extents, is_needed) in [(needed?, true), (dormant?, false)] {
        if !is_needed {
            hub.fills_new_units
                .fetch_or(comparison.has_new_units(), Ordering::Relaxed);
            comparison.former = Arc::default(); // a completion copies only needed extents
        }
        loop {
            let comparing = move || (comparison.next_page(&mut extents), comparison, extents);
            let page;
            (page, comparison, extents) = hub.env.blocking(comparing).await;
            let Some(lacking) = page? else { break };
            if has_given_up {
                continue; // their groups are placed, so the units keep those that they have
            }
            let storer = Storer::new(hub, source, Arc::new(comparison.placement.clone()));
            let copied = Box::pin(storer.copy(lacking, comparison.state.stamp().lsn)).await;
            if is_needed {
                let missing = copied?;
                lost += missing.lost;
                deleted += missing.deleted;
            } else if let Err(refusal) = copied {
                // FOLD-K8: no file needs them now, and the source does not repair them.
                tracing::warn!(%refusal, "the mirror leaves out earlier contents of directories without history");
                has_given_up = true;
            }
        }
    }
    // The mirror's pin does not keep the files of snapshots and branches below the floor.
    if deleted > 0 {
        let state = comparison.state.clone();
        let pins = hub.env.blocking(move || state.point_pins()).await?;
        if !Box::pin(source.fs.has_pins(&pins)).await? {
            let why = "the source has deleted a snapshot or a branch during the copy";
            return Err(changed(why).advice("Wait: the copy continues from a newer state"));
        }
    }
    Ok((comparison.placement, lost))
}

/// A unit that is away gets its copies later. The first seed waits for it, because it may have other extents with the same
/// ids, which only this comparison finds.
async fn list_all(hub: &Hub, units: &[v1::UnitRef]) -> Result<Listed, Refusal> {
    // MIRROR-M5: above the claim of every earlier copier.
    let since_lsn = hub.log.end(true).await?.next_lsn;
    let (dir, is_first) = (hub.dir.clone(), hub.mirror().base.is_none());
    let mut listed = hub.env.blocking(move || Listed::new(&dir)).await?;
    for unit in units {
        let mut position: Option<v1::ReportPosition> = None;
        while (unit.live || is_first) && position.is_none_or(|it| !it.complete) {
            let (id, part) = (
                unit.unit_id,
                units::list(hub, unit, position, since_lsn).await?,
            );
            position = part.position;
            let adding = move || listed.add(id, &part).map(|()| listed);
            listed = hub.env.blocking(adding).await?;
        }
    }
    Ok(listed)
}

impl Comparison {
    /// Places the groups of the next extents, and returns those of them that a unit lacks; `None` at the end.
    fn next_page(&mut self, extents: &mut NeededExtents) -> Result<Option<Vec<Lacking>>, Refusal> {
        let page: Result<Vec<_>, Refusal> = extents.take(PAGE).collect();
        let (page, mut lacking) = (page?, Vec::new());
        for extent in &page {
            let id = extent.group;
            if !self.placement.groups.contains_key(&id) {
                let unknown =
                    || Refusal::new(Code::Corrupt, format!("group {id}"), "the state lacks it");
                let theirs = self.state.group(id)?.ok_or_else(unknown)?;
                let counts = self.listed.counts.remove(&id).unwrap_or_default();
                self.placement.place(&theirs, &self.units, &counts)?;
            }
            lacking.extend(self.lack_of(extent)?);
        }
        Ok((!page.is_empty()).then_some(lacking))
    }

    /// A unit that is away has listed no copies, so an extent is also fetched if its group has too few other units.
    fn lack_of(&self, extent: &v1::ExtentRef) -> Result<Option<Lacking>, Refusal> {
        let (group, mut held) = (&self.placement.groups[&extent.group], 0);
        for (place, unit) in group.unit_ids.iter().enumerate() {
            let copy = v1::ReportedExtent {
                extent: extent.extent,
                group: extent.group,
                shard: shard_at(group, place),
                crc32c: extent.crc32c,
                ..v1::ReportedExtent::default()
            };
            match self.listed.has(*unit, &copy)? {
                Some(true) => held += 1,
                Some(false) if self.is_completed_later(group, *unit) => {}
                Some(false) => return Ok(Some(Lacking::New(*extent))),
                None => {}
            }
        }
        let least = group.redundancy.unwrap_or_default().needs()?.least as usize;
        if held < least.min(group.unit_ids.len()) {
            return Ok(Some(Lacking::New(*extent)));
        }
        let has_all_shards = shard_at(group, 0) > 0 && held == group.unit_ids.len();
        Ok((self.doubts_shards && has_all_shards).then_some(Lacking::Doubtful(*extent)))
    }

    fn has_new_units(&self) -> bool {
        let mut groups = self.placement.groups.values();
        groups.any(|group| {
            group
                .unit_ids
                .iter()
                .any(|it| self.is_completed_later(group, *it))
        })
    }

    /// A unit that is new in a group of whole copies counts as one that was away. It then gets its copies from the other
    /// units, while the mirror follows its source.
    fn is_completed_later(&self, group: &v1::Group, unit: u64) -> bool {
        let former = self.former.groups.get(&group.group);
        shard_at(group, 0) == 0 && former.is_some_and(|it| !it.unit_ids.contains(&unit))
    }
}
