//! Measures the slices on the primary of the cluster, and records better maps of slices and of buckets (FOLD-D6, FOLD-H4).
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dfs_wire::{CONTROL_SHARD, Refusal, v1};
use tokio::time::Instant;

use super::{ask, holdings};
use crate::control::replicas::ReplicaSet;
use crate::control::slicing::{self, Measurement, Node, Piece};
use crate::machinery::agreement::replicas;
use crate::machinery::hub::RoleHub;
use crate::machinery::inventory::is_control_primary;
use crate::machinery::rest::Rest;
use crate::plan::slices::MapOf;
use crate::shard::Work;
use crate::slices::{Sizes, Writes};
use crate::state::{self, slices};
use crate::view::{Keys, ROWS_MAX, Snapshot, ViewError};

const EVERY: Duration = Duration::from_secs(1);
/// After a measurement.
const REST: Rest = Rest::times(2);
/// A measurement finds about this many places for splits for each node.
const PIECES_PER_NODE: u64 = 32;
/// A record that is not folded within this time is tried again in the next round.
const ASK_MAX: Duration = Duration::from_secs(10);

/// The facts of one term.
#[derive(Default)]
struct Arranger {
    away_since: BTreeMap<u64, Instant>,
    measured: Option<Measured>,
}

struct Measured {
    /// The counted sizes with which it began.
    sizes: Vec<Option<u64>>,
    nodes: usize,
    rests_until: Instant,
}

/// Runs until the role ends.
pub(crate) async fn run(hub: Arc<RoleHub>) {
    let mut arranger = Arranger::default();
    loop {
        match hub.slices.map.load_full() {
            Some(map) if map.copies > 0 && is_control_primary(&hub) => {
                if let Err(refusal) = arranger.round(&hub, &map).await {
                    tracing::debug!(%refusal, "arranging the slices was put off");
                    arranger.measured = None;
                }
            }
            _ => {
                arranger = Arranger::default();
                *hub.slices.sizes.lock() = Sizes::default();
            }
        }
        hub.env.sleep(EVERY).await;
    }
}

/// Does the same for the buckets. They have equal sizes, so nothing is measured.
pub(crate) async fn run_for_buckets(hub: Arc<RoleHub>) {
    let mut arranger = Arranger::default();
    loop {
        match hub.slices.buckets.map.load_full() {
            Some(map) if map.copies > 0 && is_control_primary(&hub) => {
                if let Err(refusal) = arranger.place_buckets(&hub, &map).await {
                    tracing::debug!(%refusal, "arranging the buckets was put off");
                }
            }
            _ => arranger = Arranger::default(),
        }
        hub.env.sleep(EVERY).await;
    }
}

/// Returns whether this primary is about to change the replica set, or the nodes in the map. Blocks on the store.
pub(super) fn has_plans(
    hub: &RoleHub,
    newest: &Snapshot,
    map: &v1::SliceMap,
) -> Result<bool, ViewError> {
    if map.copies == 0 || !is_control_primary(hub) {
        return Ok(false);
    }
    let (mut new, members) = (map.clone(), hub.members());
    let set = ReplicaSet::read(newest, &state::settings(newest)?, &members)?;
    slicing::assign(&mut new, &Arranger::default().nodes(hub, &set.nodes));
    Ok(new != *map || set.next_change(hub.owner.node_id, &members).is_some())
}

impl Arranger {
    async fn place_buckets(&mut self, hub: &RoleHub, map: &v1::SliceMap) -> Result<(), Refusal> {
        let (mut new, replicas) = (map.clone(), replicas(hub, &hub.members()).await?.set);
        slicing::assign(&mut new, &self.nodes(hub, &replicas));
        if new != *map {
            hub.ask_loop(Work::Slices(MapOf::Buckets, new), hub.env.now() + ASK_MAX)
                .await?;
        }
        Ok(())
    }

    async fn round(&mut self, hub: &Arc<RoleHub>, map: &v1::SliceMap) -> Result<(), Refusal> {
        let replicas = replicas(hub, &hub.members()).await?.set;
        let sizes = hub.slices.sizes.lock().divide(map);
        let (mut new, begun) = (map.clone(), hub.env.now());
        let is_unassigned = map.slices.iter().all(|it| it.node_ids.is_empty());
        let is_due = self.measured.as_ref().is_none_or(|last| {
            let has_changed = sizes != last.sizes || sizes.contains(&None);
            begun >= last.rests_until && (has_changed || last.nodes != replicas.len())
        });
        let measurements = match is_due || is_unassigned {
            true => Some(measure(hub, map, &sizes, replicas.len()).await),
            false => None,
        };
        // Nodes may have left or returned during the measurement.
        let nodes = self.nodes(hub, &replicas);
        if let Some(measurements) = measurements {
            slicing::resize(&mut new, &measurements, &nodes);
            let rests_until = hub.env.now() + REST.after(hub.env.now() - begun);
            self.measured = Some(Measured {
                sizes,
                nodes: replicas.len(),
                rests_until,
            });
        }
        slicing::assign(&mut new, &nodes);
        if slicing::is_worth_a_record(map, &new) {
            hub.ask_loop(Work::Slices(MapOf::Slices, new), hub.env.now() + ASK_MAX)
                .await?;
        }
        Ok(())
    }

    fn nodes(&mut self, hub: &RoleHub, replicas: &[u64]) -> Vec<Node> {
        let (members, now) = (hub.members(), hub.env.now());
        let mut nodes = Vec::new();
        for member in &members.members {
            let id = member.node_id;
            let is_unable = member.stepped_down.contains(&CONTROL_SHARD) && id != hub.owner.node_id;
            let away = match member.gone || is_unable {
                true => Some(now - *self.away_since.entry(id).or_insert(now)),
                false => self.away_since.remove(&id).and(None),
            };
            if replicas.contains(&id) && !member.removed {
                nodes.push(Node {
                    id,
                    rack: member.rack.clone(),
                    away_us: away.map(|it| it.as_micros() as u64),
                    has_full_disk: member.store_full,
                });
            }
        }
        nodes
    }
}

/// Measures each slice. Only slices that are too large or have no counted size are read, as far as they can be.
async fn measure(
    hub: &Arc<RoleHub>,
    map: &v1::SliceMap,
    sizes: &[Option<u64>],
    nodes: usize,
) -> Vec<Measurement> {
    let known = map.slices.iter().zip(sizes);
    let mut ruler = Ruler {
        expected: known.map(|(slice, size)| size.unwrap_or(slice.bytes)).sum(),
        found: 0,
        pieces: PIECES_PER_NODE * nodes.max(1) as u64,
    };
    let (aim, mut all) = (slicing::aim(ruler.expected, nodes), Vec::new());
    for ((keys, slice), size) in slices::with_keys(map).zip(sizes) {
        let whole = Piece {
            first_key: keys.start.clone(),
            bytes: size.unwrap_or(slice.bytes),
        };
        let mut measurement = Measurement {
            pieces: vec![whole],
            writes: hub.slices.sizes.lock().take_writes(&keys),
        };
        let writes = measurement.writes.as_ref();
        // A long measurement must not delay the new nodes for a slice that has none.
        if size.is_none_or(|bytes| slicing::is_too_large(bytes, aim))
            && !has_lost_a_slice(map, &hub.members())
            && let Ok(pieces) = ruler.slice(hub, keys, writes).await
        {
            measurement.pieces = pieces;
        }
        all.push(measurement);
    }
    all
}

fn has_lost_a_slice(map: &v1::SliceMap, members: &v1::Members) -> bool {
    let runs = |id: &u64| holdings::running(members).any(|it| it.node_id == *id);
    let mut assigned = map.slices.iter().filter(|it| !it.node_ids.is_empty());
    assigned.any(|it| !it.node_ids.iter().any(runs))
}

/// Chooses the size of the pieces. It grows during a measurement that finds more bytes than the last one.
struct Ruler {
    expected: u64,
    found: u64,
    pieces: u64,
}

impl Ruler {
    /// Returns the pieces of a slice. Its tail is read first, before further files arrive there.
    async fn slice(
        &mut self,
        hub: &Arc<RoleHub>,
        keys: Keys,
        writes: Option<&Writes>,
    ) -> Result<Vec<Piece>, ViewError> {
        let (ranges, mut found) = (slicing::ranges_to_measure(&keys, writes), Vec::new());
        hub.slices.sizes.lock().set(keys, None);
        for range in ranges.iter().rev() {
            found.push(self.pieces(hub, slices::to_wire(range)).await?);
        }
        Ok(found.into_iter().rev().flatten().collect())
    }

    async fn pieces(
        &mut self,
        hub: &Arc<RoleHub>,
        mut rest: v1::KeyRange,
    ) -> Result<Vec<Piece>, ViewError> {
        let mut pieces: Vec<Piece> = Vec::new();
        let note = |keys, bytes| hub.slices.sizes.lock().set(keys, bytes);
        while rest.first < rest.end {
            let step = (self.expected.max(self.found) / self.pieces).max(1);
            let request = v1::RowsRequest {
                keys: Some(rest.clone()),
                lsn: hub.published.applied_lsn(),
                rows_max: ROWS_MAX,
                bytes_max: u32::try_from(step).unwrap_or(u32::MAX),
                only_size: true,
                with_following: true,
                ..v1::RowsRequest::default()
            };
            let v1::RowsPage {
                end,
                bytes,
                following,
                ..
            } = ask::page(hub, &request).await?;
            let first = v1::PageSize { end, bytes };
            for v1::PageSize { end, bytes } in [first].into_iter().chain(following) {
                let first_key = std::mem::replace(&mut rest.first, Bytes::copy_from_slice(&end));
                note(first_key.clone()..rest.first.clone(), Some(bytes));
                self.found += bytes;
                match pieces.last_mut() {
                    Some(last) if last.bytes < step / 2 => last.bytes += bytes,
                    _ => pieces.push(Piece { first_key, bytes }),
                }
            }
        }
        Ok(pieces)
    }
}
