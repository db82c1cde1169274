//! Stores an extent on the units of an open group. What a unit does not store, it is sent once more; if that fails, too,
//! the extent is stored in another group.

use std::collections::BTreeSet;
use std::sync::Arc;

use dfs_rpc::access::capability::terms_of;
use dfs_wire::{Code, Refusal, v1};
use futures::future::join_all;
use tokio::time::Instant;

use crate::coding::Scheme;
use crate::extents::{Shared, stopped};
use crate::gone::unless_gone;
use crate::health::Took;
use crate::placement::Holders;
use crate::store_on::{Cut, store_on};
use crate::store_shards::store_shards;

/// After this many refusals in a row for lack of space, all from units that had been asked before, the whole cluster
/// counts as full.
const FULL_MAX: u32 = 3;
/// If units refuse an extent this often for a reason that does not pass, the store is given up. One such refusal proves
/// nothing: the request may have been damaged on the way, or the unit may have left the cluster.
const REFUSED_MAX: u32 = 8;

/// Stores `cut` and returns where (EXTENTS-W1). Tries one group after the other until the time-out.
pub(crate) async fn store(
    shared: Arc<Shared>,
    cut: Cut,
    redundancy: Option<v1::Redundancy>,
) -> Result<v1::ExtentRef, Refusal> {
    let deadline = shared.env.now() + shared.config.timeout;
    let mut setbacks = Setbacks::default();
    for round in 0.. {
        let refusal = match place(&shared, redundancy.as_ref(), &setbacks.groups).await {
            Ok((holders, extent)) => {
                let storing = Box::pin(store_in(&shared, &holders, extent, &cut));
                let refusal = match unless_gone(&shared, &holders, storing).await {
                    Ok(Ok(stored)) => return Ok(stored),
                    Ok(Err(refusal)) => refusal,
                    Err(gone) => {
                        setbacks.awaited_until =
                            Some(shared.env.now() + shared.config.store_timeout);
                        gone
                    }
                };
                setbacks.note_failure(&shared, &holders, &refusal);
                refusal
            }
            Err(refusal) if !refusal.is_retryable() => return Err(refusal),
            Err(refusal) => {
                // There are no other units, so ask those that failed again: they may have recovered.
                setbacks.groups.clear();
                refusal
            }
        };
        if refusal.code() == Code::NoSpace {
            setbacks.note_no_space(shared.env.now());
        }
        if setbacks.are_too_many() || !shared.stores.grants_retry(round, deadline) {
            return Err(refusal);
        }
        shared.pause(round).await;
    }
    Err(stopped())
}

/// The failed attempts to store one extent.
#[derive(Default)]
struct Setbacks {
    /// The groups that the placer must not offer.
    groups: Vec<u64>,
    /// The units of all groups that have failed.
    units: BTreeSet<u64>,
    /// Counted up to [`FULL_MAX`] and [`REFUSED_MAX`].
    full: u32,
    refused: u32,
    /// A unit that was gone may return until then, and be the only one with space.
    awaited_until: Option<Instant>,
}

impl Setbacks {
    /// Notes that a group has not stored the extent, and removes the cause from the cache of placements.
    fn note_failure(&mut self, shared: &Shared, holders: &Holders, refusal: &Refusal) {
        // EXTENTS-C1: the group has not failed.
        if refusal.code() == Code::Denied {
            shared.placement.forget_capabilities();
            self.refused += 1;
            return;
        }
        let (group, known) = (holders.group.group, self.units.len());
        tracing::info!(group, %refusal, "storing an extent in another group");
        shared.placement.forget_open(group);
        self.groups.push(group);
        self.units
            .extend(holders.units.iter().map(|unit| unit.unit_id));
        if self.units.len() > known {
            self.full = 0; // there may be more such units, and one of them may have space
        }
        self.refused += u32::from(!refusal.is_retryable());
    }

    fn note_no_space(&mut self, now: Instant) {
        self.full += u32::from(self.awaited_until.is_none_or(|until| until <= now));
    }

    fn are_too_many(&self) -> bool {
        self.refused >= REFUSED_MAX || self.full >= FULL_MAX
    }
}

/// Chooses a group and an id for an extent.
async fn place(
    shared: &Shared,
    redundancy: Option<&v1::Redundancy>,
    failed: &[u64],
) -> Result<(Holders, v1::ExtentId), Refusal> {
    let placement = &shared.placement;
    let holders = placement.open(redundancy, failed, &shared.health).await?;
    let extent = shared.placer.next_extent().await?;
    if terms_of(&holders.capability).is_none_or(|terms| terms.session == extent.session) {
        return Ok((holders, extent));
    }
    // The session was opened after the groups were offered.
    placement.forget_capabilities();
    let holders = Box::pin(placement.open(redundancy, failed, &shared.health)).await?;
    Ok((holders, extent))
}

pub(crate) async fn store_in(
    shared: &Arc<Shared>,
    holders: &Holders,
    extent: v1::ExtentId,
    cut: &Cut,
) -> Result<v1::ExtentRef, Refusal> {
    let group = &holders.group;
    if holders.units.len() != group.unit_ids.len() || holders.units.is_empty() {
        let what = format!("group {}", group.group);
        return Err(Refusal::new(
            Code::Unavailable,
            what,
            "the address of one of its units is not known",
        ));
    }
    let header = v1::StoreHeader {
        extent: Some(extent),
        group: group.group,
        length: cut.length,
        privileged: shared.config.privileged,
        capability: holders.capability.clone(),
        ..v1::StoreHeader::default()
    };
    match Scheme::of(&holders.group)? {
        Some(scheme) => store_shards(shared, holders, scheme, &header, cut).await?,
        None => {
            let units = holders.units.iter();
            let stores = units.map(|unit| store_on(shared, unit, &header, cut));
            let took: Result<Vec<Took>, Refusal> = join_all(stores).await.into_iter().collect();
            shared.health.stored(&took?);
        }
    }
    Ok(v1::ExtentRef {
        extent: Some(extent),
        group: group.group,
        generation: group.generation,
        stored_length: cut.length,
        crc32c: cut.crc32c,
        length: cut.length,
        ..v1::ExtentRef::default()
    })
}
