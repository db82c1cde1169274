//! Compares the digest with those of the other replicas before a snapshot is taken (FOLD-X4d).
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use dfs_wire::{Code, Refusal, v1};
use futures::future::join_all;

use crate::machinery::hub::RoleHub;
use crate::machinery::open::view_failed;
use crate::machinery::{agreement, refold};
use crate::shard::votes::{Held, Verdict, Vote, verdict};
use crate::state;
use crate::view::{Snapshot, ViewError};

/// A replica that has not reported the state of the snapshot or a later one within this time is left out.
const ANSWER_WAIT: Duration = Duration::from_secs(2);
const AGAIN: Duration = Duration::from_millis(20);

/// Refuses if another replica differs at this state or later, unless a majority or a second fold confirms this one.
pub(super) async fn check(hub: &Arc<RoleHub>, folded: &Snapshot) -> Result<(), Refusal> {
    let replicas = agreement::replicas(hub, &hub.members()).await?;
    let asked = replicas.there.iter().map(|other| async {
        let vote = hub
            .env
            .timeout(ANSWER_WAIT, vote_of(hub, other, folded.stamp.lsn))
            .await
            .ok()??;
        Some((other.node_id, vote))
    });
    let votes = BTreeMap::from_iter(join_all(asked).await.into_iter().flatten());
    let Some((other, _)) = votes.iter().find(|(_, vote)| vote.digest != 0) else {
        return Ok(());
    };
    let own = Held {
        node_id: hub.owner.node_id,
        digest: 0,
        begun_lsn: hub.begun_lsn(),
    };
    let is_confirmed = match verdict(own, &votes, &replicas.set, replicas.agreed_lsn) {
        // Without a majority, X4b would stop all replicas, and for good if a part of the log is lost.
        Verdict::Open | Verdict::Split { .. } => {
            hub.metrics.compared(false);
            tracing::error!(
                other_node = other,
                "digests differ: the log is folded again before a snapshot"
            );
            let checked = Box::pin(check_by_refold(hub, folded.clone())).await;
            checked.inspect_err(|refusal| tracing::warn!(%refusal, "the second fold has not confirmed the state")).is_ok()
        }
        decided => {
            agreement::settle_difference(hub);
            decided != Verdict::Odd
        }
    };
    let why = format!("node {other} has another digest than the primary");
    let refusal = Refusal::new(Code::Unavailable, "cannot take a snapshot", why);
    is_confirmed.then_some(()).ok_or_else(|| {
        refusal
            .advice("Try again in a minute; if it remains, see deploy/runbook/DfsDigestsDiffer.md")
    })
}

/// Ends the role if the log gives another digest.
async fn check_by_refold(hub: &Arc<RoleHub>, folded: Snapshot) -> Result<(), Refusal> {
    let (stamp, shard) = (folded.stamp, hub.shard);
    let agreed = hub.on_store(move || state::agreed(&folded, shard)).await?;
    if refold::aside(hub, stamp.lsn, agreed.map_err(view_failed)?).await? == stamp.digest {
        return Ok(());
    }
    let damage = view_failed(ViewError::Damaged);
    hub.fail_at_store(damage.clone());
    Err(damage)
}

/// Replicas report different LSNs, so a vote has the bits in which the digest differs from the own one at its LSN.
async fn vote_of(hub: &RoleHub, other: &v1::Member, least_lsn: u64) -> Option<Vote> {
    let role = hub
        .units
        .as_ref()?
        .materializer(&other.address)
        .await
        .ok()?;
    loop {
        let status = role
            .status()
            .await
            .ok()
            .filter(|it| it.node_id == other.node_id)?;
        hub.published.folded(status.applied_lsn).await.ok()?;
        if status.applied_lsn >= least_lsn
            && let Some(own) = hub.digests.at(status.applied_lsn)
        {
            return Some(Vote {
                digest: status.digest ^ own,
                build: String::new(),
                begun_lsn: status.begun_lsn,
            });
        }
        if status.awaits_log || !status.halted.is_empty() {
            return None;
        }
        hub.env.sleep(AGAIN).await;
    }
}
