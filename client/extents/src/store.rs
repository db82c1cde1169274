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
    let mut failed: Vec<u64> = Vec::new();
    let (mut full, mut refused, mut asked) = (0, 0, BTreeSet::new());
    let mut awaited_until = None;
    for round in 0.. {
        let refusal = match place(&shared, redundancy.as_ref(), &failed).await {
            Ok((holders, extent)) => {
                match store_or_leave(&shared, &holders, extent, &cut, &mut awaited_until).await {
                    Ok(stored) => return Ok(stored),
                    // EXTENTS-C1: the group has not failed.
                    Err(refusal) if refusal.code() == Code::Denied => {
                        shared.placement.forget_capabilities();
                        refused += 1;
                        refusal
                    }
                    Err(refusal) => {
                        let group = holders.group.group;
                        tracing::info!(group, %refusal, "storing an extent in another group");
                        shared.placement.forget_open(group);
                        failed.push(group);
                        let units = holders.units.iter().map(|unit| unit.unit_id);
                        let known = asked.len();
                        asked.extend(units);
                        if asked.len() > known {
                            full = 0; // there may be more such units, and one of them may have space
                        }
                        refused += u32::from(!refusal.is_retryable());
                        refusal
                    }
                }
            }
            Err(refusal) if !refusal.is_retryable() => return Err(refusal),
            Err(refusal) => {
                // There are no other units, so ask those that failed again: they may have recovered.
                failed.clear();
                refusal
            }
        };
        // A unit that was left may return in a moment, and be the only one with space.
        let may_return = awaited_until.is_some_and(|until| shared.env.now() < until);
        full += u32::from(refusal.code() == Code::NoSpace && !may_return);
        let is_over = !shared.stores.grants_retry(round, deadline);
        if refused >= REFUSED_MAX || full >= FULL_MAX || is_over {
            return Err(refusal);
        }
        shared.pause(round).await;
    }
    Err(stopped())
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

/// Also notes until when the store would have waited, if it leaves a unit that is gone.
async fn store_or_leave(
    shared: &Arc<Shared>,
    holders: &Holders,
    extent: v1::ExtentId,
    cut: &Cut,
    awaited_until: &mut Option<Instant>,
) -> Result<v1::ExtentRef, Refusal> {
    let storing = Box::pin(store_in(shared, holders, extent, cut));
    let stored = unless_gone(shared, holders, storing).await;
    stored.inspect_err(|_| *awaited_until = Some(shared.env.now() + shared.config.store_timeout))?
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
