//! Deletes rows that were superseded at or below the floor, and that no pin needs. This runs outside the loop (FOLD-X3).
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use dfs_wire::Refusal;

use super::hub::RoleHub;
use super::open::view_failed;
use super::slices::holdings;
use crate::state::Kept;
use crate::state::swept::Sweep;
use crate::view::{View, ViewError};

/// How often the floor is checked.
const EVERY: Duration = Duration::from_secs(1);
/// The pause after each step, so that the sweep of a large store uses only a part of one thread.
const PAUSE: Duration = Duration::from_millis(2);

/// Reads of clients end within this time, or are repeated with a newer state.
const SHORT_READS: Duration = Duration::from_secs(10);
/// A materializer that runs and does not answer may still be reading. But one that has halted must not keep versions for ever.
const SILENCE_MAX: Duration = Duration::from_secs(30);

/// The floor, and the pinned LSNs below it. While these do not change, there is nothing new to delete.
#[derive(Default, PartialEq)]
struct Basis {
    floor: u64,
    pinned: Vec<u64>,
}

/// Runs until the role ends.
pub(crate) async fn run(hub: Arc<RoleHub>, view: Arc<dyn View>) {
    let mut swept = Basis::default();
    loop {
        hub.env.sleep(EVERY).await;
        if let Err(refusal) = sweep(&hub, &view, &mut swept).await {
            return hub.fail_at_store(refusal);
        }
    }
}

/// If the floor has moved or a pin was removed, goes once through all rows that have versions.
async fn sweep(hub: &RoleHub, view: &Arc<dyn View>, swept: &mut Basis) -> Result<(), Refusal> {
    let Ok(newest) = hub.published.newest() else {
        return Ok(()); // the role ends
    };
    let lsn = newest.stamp.lsn;
    let kept = hub.on_store(move || Kept::of(&*newest)).await?;
    let kept = kept.map_err(view_failed)?;
    let basis = Basis {
        floor: kept.floor,
        pinned: kept.points_in(0..kept.floor).to_vec(),
    };
    if basis == *swept {
        return Ok(());
    }
    if hub.slices.are_used() {
        await_readers(hub, lsn).await;
    }
    hub.slices.swept_lsn.fetch_max(lsn, Ordering::SeqCst);
    let mut left = Some(Sweep::new(kept));
    while let Some(mut sweep) = left {
        let Ok(newest) = hub.published.newest() else {
            return Ok(());
        };
        let view = view.clone();
        let stepped = hub.on_store(move || -> Result<Option<Sweep>, ViewError> {
            let Some(gone) = sweep.step(&newest.part().rows)? else {
                return Ok(None);
            };
            if !gone.is_empty() {
                view.forget(gone)?;
            }
            Ok(Some(sweep))
        });
        left = stepped.await?.map_err(view_failed)?;
        hub.env.sleep(PAUSE).await;
    }
    *swept = basis;
    Ok(())
}

/// FOLD-D7: waits while any materializer may read a state before this LSN, and so need versions from this store.
async fn await_readers(hub: &RoleHub, lsn: u64) {
    hub.env.sleep(SHORT_READS).await;
    let mut last_needed = hub.env.now();
    loop {
        let others = holdings::of_all(hub).await;
        let mut reading = others
            .values()
            .map(|it| it.reading_lsn)
            .chain([hub.slices.reading_lsn()]);
        let has_answered = |id| id == hub.owner.node_id || others.contains_key(&id);
        if reading.any(|it| (1..lsn).contains(&it)) {
            last_needed = hub.env.now();
        } else if holdings::running(&hub.members()).all(|it| has_answered(it.node_id))
            || hub.env.now() - last_needed >= SILENCE_MAX
        {
            return;
        }
        hub.env.sleep(EVERY).await;
    }
}
