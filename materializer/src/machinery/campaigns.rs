//! Opens the lane for a term, and finds out whether the sequencer answers. These tasks run outside the loop (FOLD-T2,
//! T3, T4).
use std::sync::Arc;
use std::time::Duration;

use dfs_log::Appender;
use dfs_wire::Refusal;
use dfs_wire::limits::CANDIDATE_BEHIND_MAX;

use super::hub::{Command, RoleHub};
use crate::control::terms::{Claim, Turn};
use crate::plan::PlanId;

/// FOLD-T3: the time between the campaigns of two candidates with successive ranks.
const RANK_WAIT: Duration = Duration::from_millis(100);
/// The time that a restarted owner has to fold the log and campaign again.
const ITSELF_WAIT: Duration = Duration::from_secs(1);
/// An answer that takes longer counts as no answer.
const PROBE_MAX: Duration = Duration::from_millis(500);
/// The wait after a failed attempt to get a lane.
const RETRY: Duration = Duration::from_millis(200);

/// Waits until this node may campaign, and opens a lane for the new term (FOLD-T2: one lane per term).
pub(super) async fn prepare(hub: Arc<RoleHub>, claim: Claim, rank: u32) {
    let outcome = lane_for(&hub, claim, rank).await;
    if let Err(refusal) = &outcome {
        tracing::debug!(%refusal, "try again to get a lane for a campaign");
        hub.env.sleep(RETRY).await;
    }
    let command = Command::Lane(claim, outcome.ok().map(Box::new));
    let _ = hub.commands.send(command).await; // the loop ended
}

pub(super) async fn probe(hub: Arc<RoleHub>, ticket: PlanId) {
    let answers = hub
        .env
        .timeout(PROBE_MAX, hub.end())
        .await
        .is_ok_and(|end| end.is_ok());
    let _ = hub.commands.send(Command::Probed(ticket, answers)).await; // the loop ended
}

async fn lane_for(hub: &RoleHub, claim: Claim, rank: u32) -> Result<Appender, Refusal> {
    if claim == Claim::Genesis {
        super::formats::wait_for_members(hub).await;
    }
    let (behind, wait) = match claim {
        // There is no hurry, so everything in the log is folded first.
        Claim::Wait | Claim::Genesis | Claim::OtherShard { .. } => (0, Duration::ZERO),
        Claim::Campaign {
            turn: Turn::AtOnce, ..
        } => (0, Duration::ZERO),
        Claim::Campaign {
            turn: Turn::Rank, ..
        } => (CANDIDATE_BEHIND_MAX, RANK_WAIT * rank),
        Claim::Campaign {
            turn: Turn::AfterItself,
            ..
        } => (CANDIDATE_BEHIND_MAX, ITSELF_WAIT + RANK_WAIT * rank),
    };
    let end = hub.end().await?;
    hub.published
        .at_least((end.next_lsn - 1).saturating_sub(behind))
        .await?;
    hub.env.sleep(wait).await;
    hub.log.appender(hub.owner).await
}
