//! Asks the other replicas whether they need copies, before a unit deletes them (FOLD-B10, FOLD-B11).
//!
//! If one store has lost a row, digests do not show this, and all copies of the extent would look like garbage.
//! With buckets, all replicas may read a row from the same store. So its holders are compared first (FOLD-H6).
use std::sync::Arc;
use std::time::Duration;

use dfs_rpc::caller::Caller;
use dfs_rpc::roles::Connector;
use dfs_wire::v1::answer::Body;
use dfs_wire::{Code, Refusal, v1};
use futures::StreamExt;

use super::unneeded::Batch;
use crate::machinery::agreement::{Replicas, replicas};
use crate::machinery::hub::RoleHub;
use crate::machinery::open::view_failed;
use crate::machinery::slices::reading;
use crate::read;
use crate::state::ExtentKey;

/// Longer than a replica needs to fold the records in flight and to answer.
const ANSWER_WAIT: Duration = Duration::from_secs(5);

/// Returns the extents whose copies the unit has to keep after all, because it has been chosen for their group again, or
/// because the files were removed in the meantime. The only replica of a set decides alone.
///
/// # Errors
/// If a replica knows an extent that this one does not know, or if a replica that is there does not answer.
pub(super) async fn confirm(
    hub: &Arc<RoleHub>,
    connector: &Arc<dyn Connector>,
    unit: &v1::UnitRef,
    batch: &Batch,
) -> Result<Vec<ExtentKey>, Refusal> {
    let copies = batch.copies.iter().map(|copy| v1::ExtentCopy::from(*copy));
    let (left, ended): (Vec<_>, Vec<_>) = copies.partition(|_| batch.left.is_some());
    let request = v1::KnownRequest {
        extents: ended.into_iter().filter_map(|copy| copy.extent).collect(),
        at_least_lsn: batch.judged_lsn,
        copies: left,
        unit_id: unit.unit_id,
        with_groups: false,
    };
    let mut kept = Vec::new();
    if batch.left.is_some() || hub.slices.buckets.map.load().is_some() {
        let (own, newest, request) = (hub.clone(), hub.published.newest()?, request.clone());
        let known = hub.on_store(move || {
            let confirmed = reading::with_confirmed_holds(&own, &newest).map_err(view_failed)?;
            read::known(&confirmed, &request)
        });
        let known = known.await??;
        kept.extend(known.extents.iter().map(|id| (id.session, id.counter)));
    }
    let Replicas { set, there, .. } = replicas(hub, &hub.members()).await?;
    if set == [hub.owner.node_id] {
        return Ok(kept);
    }
    if there.is_empty() {
        return Err(unconfirmed("no other replica of the shard is there"));
    }
    for other in &there {
        let asked = ask(connector, other, request.clone());
        let answer = hub.env.timeout(ANSWER_WAIT, asked).await;
        let known = answer.map_err(|_| unconfirmed("a replica does not answer"))??;
        let known = known.extents.into_iter();
        let mut known = known.map(|id| (id.session, id.counter));
        if batch.left.is_some() {
            kept.extend(known);
        } else if let Some((session, counter)) = known.find(|id| !kept.contains(id)) {
            let node = other.node_id;
            let why = format!(
                "the replica on node {node} knows extent {session}/{counter}, and this one does not: one of their stores \
                 is damaged"
            );
            tracing::error!(why, "nothing is deleted from this unit");
            return Err(unconfirmed(why));
        }
    }
    Ok(kept)
}

async fn ask(
    connector: &Arc<dyn Connector>,
    other: &v1::Member,
    request: v1::KnownRequest,
) -> Result<v1::Known, Refusal> {
    let role = connector.materializer(&other.address).await?;
    let request = v1::Request {
        id: 1,
        deadline_us: ANSWER_WAIT.as_micros() as u64,
        op: Some(v1::request::Op::Known(request)),
        ..v1::Request::default()
    };
    let batch = v1::RequestBatch {
        requests: vec![request],
    };
    let requests = futures::stream::iter([batch]).boxed();
    let mut answers = role.requests(Caller::own(), requests).await?;
    let answer = answers.next().await.transpose()?;
    let answer = answer.and_then(|batch| batch.answers.into_iter().next());
    match answer.and_then(|answer| answer.body) {
        Some(Body::Known(known)) => Ok(known),
        Some(Body::Refusal(refusal)) => Err(refusal.into()),
        _ => Err(unconfirmed("a replica gave no answer")),
    }
}

fn unconfirmed(why: impl Into<String>) -> Refusal {
    Refusal::new(Code::Unavailable, "delete extents", why)
}
