//! Compares the digest with those of the other replicas before a snapshot is taken (FOLD-X4d).
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use dfs_wire::{Code, Refusal, v1};
use futures::future::join_all;

use crate::machinery::agreement;
use crate::machinery::hub::RoleHub;
use crate::shard::votes::{Verdict, Vote};

/// A replica that has not reported the state of the snapshot or a later one within this time is left out.
const ANSWER_WAIT: Duration = Duration::from_secs(2);
const AGAIN: Duration = Duration::from_millis(100);
/// The digest in the vote of a replica that agrees with this one.
const SAME: u64 = 0;

/// Refuses if another replica differs at this LSN or later, unless a majority confirms this one.
pub(super) async fn check(hub: &Arc<RoleHub>, lsn: u64) -> Result<(), Refusal> {
    let replicas = agreement::replicas(hub, &hub.members()).await?;
    let asked = replicas.there.iter().map(|other| async {
        let vote = hub
            .env
            .timeout(ANSWER_WAIT, vote_of(hub, other, lsn))
            .await
            .ok()??;
        Some((other.node_id, vote))
    });
    let votes = BTreeMap::from_iter(join_all(asked).await.into_iter().flatten());
    let judged = agreement::judge(hub, SAME, &votes, &replicas);
    let differs = votes.values().any(|it| it.digest != SAME);
    // A replica that has just differed may be slow now.
    let may_differ = votes.len() < replicas.there.len() && hub.settling.try_lock().is_err();
    if matches!(judged, Verdict::Right { .. }) || !(differs || may_differ) {
        return Ok(());
    }
    Err(Refusal::new(
        Code::Unavailable,
        "cannot take a snapshot",
        "the replicas have different digests",
    )
    .advice("Try again in some minutes; if it remains, see deploy/runbook/DfsDigestsDiffer.md"))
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
            return Some(Vote::new(status.digest ^ own, status.begun_lsn));
        }
        if status.awaits_log || !status.halted.is_empty() {
            return None;
        }
        hub.env.sleep(AGAIN).await;
    }
}
