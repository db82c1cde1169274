//! Lets the replicas find the wrong store after a difference that the log does not show yet (FOLD-X4e).
use std::sync::Arc;
use std::time::Duration;

use dfs_wire::Refusal;

use super::hub::RoleHub;
use super::open::view_failed;
use super::refold;
use crate::control::Duty;
use crate::shard::Work;
use crate::shard::votes::Verdict;
use crate::state;

/// A cluster can be created with billions of records between its digests. This many ticks take some minutes.
const TICKS_MAX: u64 = 1 << 16;
/// A tick that takes longer ends the attempt to reach the next digest.
const TICK_WAIT: Duration = Duration::from_secs(10);
/// A log that gets this many records in this time is busy.
const BUSY: (u64, Duration) = (100, Duration::from_secs(1));
/// After an attempt, the replicas get this time to find the wrong store.
const REST: Duration = Duration::from_secs(60);

/// Does nothing during an attempt, and shortly after it.
pub(crate) fn settle_difference(hub: &Arc<RoleHub>, judged: &Verdict) {
    let Ok(one) = hub.settling.clone().try_lock_owned() else {
        return;
    };
    let (own, has_majority) = (
        hub.clone(),
        matches!(judged, Verdict::Right { .. } | Verdict::Odd),
    );
    hub.env.spawn("reach a digest", async move {
        if let Err(refusal) = reach_next_digest(&own, has_majority).await {
            tracing::warn!(%refusal, "the comparison of the digests was put off");
        }
        own.env.sleep(REST).await;
        drop(one);
    });
}

/// Appends ticks up to the next LSN at which all replicas report their digests. An idle log would never reach it.
async fn reach_next_digest(hub: &Arc<RoleHub>, has_majority: bool) -> Result<(), Refusal> {
    let (newest, shard) = (hub.published.newest()?, hub.shard);
    let mut lsn = newest.stamp.lsn;
    let read = move || {
        Ok((
            state::digest_every(&*newest)?,
            state::agreed(&*newest, shard)?,
        ))
    };
    let (every, agreed) = hub.on_store(read).await?.map_err(view_failed)?;
    let next = lsn.next_multiple_of(every);
    hub.metrics.compared(false);
    tracing::error!(
        lsn,
        next_digest_lsn = next,
        "digests differ: nothing is deleted until the replicas have compared their next digests"
    );
    if next - lsn > TICKS_MAX {
        return Ok(());
    }
    // A busy log gets there by itself, and a trial would only delay the second fold that decides.
    let (records, time) = BUSY;
    while let Ok(newest) = hub
        .env
        .timeout(time, hub.published.folded(next.min(lsn + records)))
        .await
    {
        lsn = newest?.stamp.lsn;
        if lsn >= next {
            return Ok(());
        }
    }
    if !has_majority {
        // The comparison stops all replicas until a second fold decides, so that fold must be possible.
        Box::pin(refold::aside(hub, lsn, agreed)).await?;
    }
    while lsn < next {
        let deadline = hub.env.now() + TICK_WAIT;
        lsn = hub.ask_loop(Work::Control(Duty::Tick), deadline).await?.lsn;
    }
    Ok(())
}
