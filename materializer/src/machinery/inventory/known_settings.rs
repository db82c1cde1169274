//! Keeps the settings of the cluster, and reads them from the state only after a change.
use std::sync::atomic::Ordering;

use dfs_wire::{Refusal, v1};

use crate::machinery::hub::RoleHub;
use crate::machinery::open::view_failed;
use crate::state;

#[derive(Default)]
pub(super) struct KnownSettings {
    /// The LSN of their last change; `None`: they were not read yet.
    lsn: Option<u64>,
    pub(super) current: v1::Settings,
}

impl KnownSettings {
    /// Returns true if it has read the settings, because they have changed or were not known.
    pub(super) async fn follow(&mut self, hub: &RoleHub) -> Result<bool, Refusal> {
        let lsn = Some(hub.settings_lsn.load(Ordering::Relaxed));
        if self.lsn == lsn {
            return Ok(false);
        }
        let newest = hub.published.newest()?;
        let settings = hub.on_store(move || state::settings(&*newest)).await?;
        self.current = settings.map_err(view_failed)?;
        self.lsn = lsn;
        Ok(true)
    }
}
