//! The work of the loop in a cluster with slices: it completes the state for readers and plans, and changes the store's part.
use std::sync::Arc;

use dfs_wire::v1::mutation::Kind;
use dfs_wire::{Code, Refusal, v1};

use super::hub::Basis;
use super::open::view_failed;
use super::shard_loop::ShardLoop;
use super::slices::{arranging, ask, keeping, reading, serve};
use crate::fold::PartChange;
use crate::shard::Input;
use crate::slices::joined;
use crate::state::slices;
use crate::view::{Snapshot, all_keys};

pub(super) fn sets_slices(mutation: &v1::Mutation) -> bool {
    matches!(
        mutation.kind,
        Some(Kind::SlicesSet(_) | Kind::LineageStarted(_))
    )
}

impl ShardLoop {
    /// Reads the map again. The tasks for slices begin with the first one.
    pub(super) fn note_slices(&self) -> Result<(), Refusal> {
        let Some(map) = slices::map(self.folder.snapshot()).map_err(view_failed)? else {
            return Ok(());
        };
        let hub = &self.hub;
        if hub.slices.map.swap(Some(Arc::new(map))).is_none() {
            hub.env
                .spawn("keep slices", keeping::run(hub.clone(), self.view.clone()));
            hub.env.spawn("arrange slices", arranging::run(hub.clone()));
            hub.env.spawn("holdings", ask::keep_in_touch(hub.clone()));
        }
        hub.slices.changed.notify_waiters();
        Ok(())
    }

    /// Uses the writes of the open batch, before those for other stores are left out.
    pub(super) fn follow_batch(&self, before_lsn: u64, now_us: u64) -> Result<(), Refusal> {
        let batch = self.folder.batch();
        self.shard.borrowed.follow(batch, now_us);
        let counted = self.hub.slices.sizes.lock().follow(batch, before_lsn);
        counted.map_err(view_failed)
    }

    pub(super) fn publish(&self) {
        self.hub
            .published
            .publish(reading::whole(&self.hub, self.folder.part()));
    }

    /// Returns the folded state for the rules, which never waits for another process (FOLD-P5).
    pub(super) fn for_plans(&self) -> Snapshot {
        let (map, part) = (self.hub.slices.map.load(), self.folder.part());
        let has_all = || slices::covers(&part.held, &all_keys());
        match map.as_ref().is_none_or(|map| map.copies == 0 && has_all()) {
            true => part.rows,
            false => joined(part, self.shard.borrowed.clone()),
        }
    }

    /// The outer error ends the role. The inner one says that the basis is outdated.
    pub(super) fn change_part(
        &mut self,
        change: PartChange,
        basis: &Basis,
    ) -> Result<Result<(), Refusal>, Refusal> {
        let map_lsn = self.hub.slices.map.load().as_ref().map(|map| map.lsn);
        let checked = match basis {
            Basis::Map(lsn) if Some(*lsn) != map_lsn => Err(Refusal::new(
                Code::Conflict,
                "the map of slices",
                "it has changed",
            )),
            Basis::State(lsn) => serve::check_versions(&self.hub, *lsn).map(drop),
            Basis::Map(_) | Basis::Any => Ok(()),
        };
        if checked.is_err() {
            return Ok(checked);
        }
        self.folder.change_part(change).map_err(view_failed)?;
        self.publish();
        let (newest, frames) = (self.for_plans(), Vec::new());
        self.step(Input::Folded { newest, frames }).map(Ok)
    }
}
