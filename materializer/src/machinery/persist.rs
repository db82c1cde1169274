//! Makes the folded state durable, outside the loop, and watches the free space of its disk (FOLD-P0).
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use dfs_env::{Disk, Space};
use dfs_wire::roles::ShardRole;

use super::hub::RoleHub;
use super::kept_stores;
use super::open::{VIEW_DIR, view_failed};
use crate::view::View;

/// After a crash, the log of this time has to be folded again.
const EVERY: Duration = Duration::from_secs(1);
/// A store that has nothing to make durable is checked once in this many turns.
const ASK_EVERY: u32 = 10;

pub(crate) async fn run(hub: Arc<RoleHub>, view: Arc<dyn View>, disk: Option<Arc<dyn Disk>>) {
    let (mut is_whole, mut looks) = (false, 0_u32);
    let mut is_asked = true;
    loop {
        hub.env.sleep(EVERY).await;
        if let Some(disk) = &disk {
            match disk.space().await {
                // FOLD-P0
                Ok(space) => {
                    is_asked = true;
                    hub.note_space(space);
                }
                Err(error) if is_asked => {
                    is_asked = false; // reported once, until it answers again
                    tracing::warn!(%error, "cannot ask the store's disk for its space");
                }
                Err(_) => {}
            }
        }
        looks += 1;
        // This is read first, so that the state with which it has caught up is made durable below.
        let has_caught_up = hub.standing.load().role != ShardRole::CatchingUp;
        let applied = hub.published.applied_lsn();
        let is_behind = applied > hub.durable_lsn.load(Ordering::Relaxed);
        // An idle store is checked too, because it may have failed in the background, or during a read.
        if (is_behind || looks % ASK_EVERY == 0)
            && let Err(refusal) = persist(&hub, &view).await
        {
            return hub.fail_at_store(refusal);
        }
        if hub.handover.is_unproven() {
            hub.prove_store().await;
        }
        if !is_whole && has_caught_up {
            is_whole = note_whole(&hub).await;
        }
    }
}

/// Marks the store as one that has caught up, once that state is durable. Returns false if this has to be tried
/// again.
async fn note_whole(hub: &RoleHub) -> bool {
    let Some(dir) = hub.dir() else {
        return true;
    };
    let noted = hub.on_store(move || kept_stores::note_whole(&dir, &dir.join(VIEW_DIR)));
    match noted.await {
        Ok(Err(error)) => {
            tracing::debug!(%error, "cannot note that the store has caught up");
            false
        }
        _ => true,
    }
}

/// Makes everything durable that is applied now, and saves the expiry time.
pub(crate) async fn persist(hub: &RoleHub, view: &Arc<dyn View>) -> Result<(), dfs_wire::Refusal> {
    let (applied, view) = (hub.published.applied_lsn(), view.clone());
    let expiry = hub.expiry.to_save(&hub.env).zip(hub.dir());
    hub.on_store(move || {
        if let Some((expiry, dir)) = expiry {
            expiry.write(&dir);
        }
        view.persist()
    })
    .await?
    .map_err(view_failed)?;
    hub.durable_lsn.fetch_max(applied, Ordering::Relaxed);
    Ok(())
}

impl RoleHub {
    /// A role that a full disk has ended is opened again and again, and must not look healthy in between.
    pub(crate) async fn note_first_space(&self, disk: Option<&dyn Disk>) {
        if let Some(disk) = disk
            && let Ok(space) = disk.space().await
        {
            self.note_space(space);
        }
    }

    /// FOLD-P0: notes the free space of the disk.
    pub(crate) fn note_space(&self, space: Space) {
        let is_full = space.is_full();
        self.store_full.store(is_full, Ordering::Relaxed);
        self.store_disk.store(space.disk, Ordering::Relaxed);
        self.handover.note_space(space, self.env.now());
    }

    /// Checks the store after a failure. This node may claim the shard again once its disk accepts a write.
    pub(crate) async fn prove_store(&self) {
        let serves = match self.dir() {
            Some(dir) => self.on_store(move || kept_stores::disk_serves(&dir)).await,
            None => Ok(true),
        };
        if serves == Ok(true) {
            self.handover.stop_waiting();
        }
    }
}
