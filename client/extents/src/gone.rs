//! Stops storing an extent in a group whose units are gone (EXTENTS-W3). A machine that hangs closes no connection.

use std::pin::pin;
use std::time::Duration;

use dfs_env::Backoff;
use dfs_wire::{Code, Refusal};

use crate::coding::Scheme;
use crate::extents::Shared;
use crate::placement::Holders;

/// The placer is asked about a unit after this silence. The sequencer notices it after 500 ms (LOG-D5).
const SUSPECTED_AFTER: Duration = Duration::from_millis(700);
/// The pauses between questions. They grow, so that writers on slow disks add little load.
const BACKOFF: Backoff = Backoff {
    first: Duration::from_millis(200),
    longest: Duration::from_secs(2),
};

/// Returns the output of `storing`, or a refusal once it needs a unit that is gone.
pub(crate) async fn unless_gone<T>(
    shared: &Shared,
    holders: &Holders,
    storing: impl Future<Output = T>,
) -> Result<T, Refusal> {
    let mut storing = pin!(storing);
    if let Ok(stored) = shared.env.timeout(SUSPECTED_AFTER, &mut storing).await {
        return Ok(stored);
    }
    let spare = match Scheme::of(&holders.group)? {
        Some(scheme) => holders.units.len().saturating_sub(scheme.durable()),
        None => 0,
    };
    let gone = tokio::select! {
        biased;
        stored = storing => return Ok(stored),
        gone = Box::pin(until_too_many(shared, holders, spare)) => gone,
    };
    for unit_id in &gone {
        shared.health.timed_out(*unit_id);
    }
    let what = format!("storing on unit {}", gone[0]);
    Err(Refusal::new(Code::Unavailable, what, "the unit is away"))
}

/// Returns the units that are gone, once they are more than `spare`. Two answers must agree, because a new leader of the
/// sequencers usually hears all units in between. A mistake only costs a second store.
async fn until_too_many(shared: &Shared, holders: &Holders, spare: usize) -> Vec<u64> {
    let (mut before, mut pause) = (Vec::new(), Duration::ZERO);
    loop {
        let gone = gone_now(shared, holders).await;
        if gone.len() > spare && gone == before {
            return gone;
        }
        pause = match gone.len() > spare {
            true => BACKOFF.first,
            false => BACKOFF.after(pause),
        };
        before = gone;
        shared.env.sleep(pause).await;
    }
}

/// Returns the silent units that were live when the group was offered, and no longer are. A unit whose transfers show
/// progress (EXTENTS-P1) may only be cut off from the sequencer.
async fn gone_now(shared: &Shared, holders: &Holders) -> Vec<u64> {
    let offered = holders.units.iter().filter(|unit| unit.live);
    let mut silent = Vec::from_iter(offered.map(|unit| unit.unit_id));
    silent.retain(|id| shared.stores.is_stalled(*id, SUSPECTED_AFTER));
    if silent.is_empty() {
        return silent;
    }
    // Without an answer, the store waits for its time-out.
    let listed = shared.placer.groups(vec![holders.group.group]).await;
    let units = listed.unwrap_or_default().units;
    silent.retain(|id| units.iter().any(|it| it.unit_id == *id && !it.live));
    silent
}
