//! Deletes rows that were superseded at or below the floor, and that no pin needs. This runs outside the loop (FOLD-X3).
use std::sync::Arc;
use std::time::Duration;

use dfs_wire::Refusal;

use super::hub::RoleHub;
use super::open::view_failed;
use crate::state::Kept;
use crate::state::swept::Sweep;
use crate::view::{View, ViewError};

/// How often the floor is checked.
const EVERY: Duration = Duration::from_secs(1);
/// The pause after each step, so that the sweep of a large store uses only a part of one thread.
const PAUSE: Duration = Duration::from_millis(2);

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
    let kept = hub.on_store(move || Kept::of(&*newest)).await?;
    let kept = kept.map_err(view_failed)?;
    let basis = Basis {
        floor: kept.floor,
        pinned: kept.points_in(0..kept.floor).to_vec(),
    };
    if basis == *swept {
        return Ok(());
    }
    let mut left = Some(Sweep::new(kept));
    while let Some(mut sweep) = left {
        let Ok(newest) = hub.published.newest() else {
            return Ok(());
        };
        let view = view.clone();
        let stepped = hub.on_store(move || -> Result<Option<Sweep>, ViewError> {
            let Some(gone) = sweep.step(&*newest)? else {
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
