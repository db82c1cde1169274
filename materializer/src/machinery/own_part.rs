//! The work of the loop with slices or buckets: it completes the state for readers and plans, and changes the store's part.
use std::sync::Arc;

use dfs_wire::v1::mutation::Kind;
use dfs_wire::{Code, Refusal, v1};

use super::hub::Basis;
use super::open::view_failed;
use super::shard_loop::ShardLoop;
use super::slices::{arranging, ask_buckets, holdings, keeping, reading, serve, verifying};
use crate::fold::PartChange;
use crate::shard::Input;
use crate::slices::{OnlyHolds, joined};
use crate::state::{buckets, slices};
use crate::view::Snapshot;

pub(super) fn sets_slices(mutation: &v1::Mutation) -> bool {
    matches!(
        mutation.kind,
        Some(Kind::SlicesSet(_) | Kind::BucketsSet(_) | Kind::LineageStarted(_))
    )
}

impl ShardLoop {
    /// Reads both maps again. Their tasks begin with the first one.
    pub(super) fn note_slices(&self) -> Result<(), Refusal> {
        let (hub, state) = (&self.hub, self.folder.snapshot());
        let were_used = hub.slices.are_used();
        let map = slices::map(state).map_err(view_failed)?;
        self.view
            .set_share(map.as_ref().map_or(1.0, slices::average_share));
        hub.slices.map.store(map.map(Arc::new));
        hub.slices
            .buckets
            .map
            .store(buckets::map(state).map_err(view_failed)?.map(Arc::new));
        self.note_held_buckets();
        if hub.slices.are_used() && !were_used {
            hub.env
                .spawn("keep slices", keeping::run(hub.clone(), self.view.clone()));
            hub.env.spawn("arrange slices", arranging::run(hub.clone()));
            hub.env
                .spawn("holdings", holdings::keep_in_touch(hub.clone()));
            hub.env
                .spawn("arrange buckets", arranging::run_for_buckets(hub.clone()));
            hub.env
                .spawn("compare buckets", ask_buckets::compare(hub.clone()));
            hub.env.spawn("compare slices", verifying::run(hub.clone()));
        }
        hub.slices.changed.notify_waiters();
        Ok(())
    }

    /// Changes of holds are noted only from the first map of buckets on.
    fn note_held_buckets(&self) {
        let facts = &self.hub.slices.buckets;
        if facts.map.load().is_some() {
            facts
                .past
                .hold(&self.folder.buckets().held, self.folder.stamp().lsn);
        }
    }

    /// Uses the writes of the open batch, before those for other stores are left out.
    pub(super) fn follow_batch(&self, now_us: u64) -> Result<(), Refusal> {
        let (batch, buckets) = (self.folder.batch(), self.folder.buckets());
        self.shard.borrowed.follow(batch, now_us);
        if !buckets.changes.is_empty() {
            self.shard
                .borrowed
                .follow_holds(&buckets.changes, self.folder.stamp().lsn);
            self.hub.slices.buckets.past.add(&buckets.replaced, now_us);
        }
        let before_lsn = self.folder.snapshot().stamp.lsn;
        if self.hub.slices.map.load().is_some() {
            self.hub
                .slices
                .replaced
                .follow(batch, before_lsn..=self.folder.stamp().lsn);
        }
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
        match map
            .as_ref()
            .is_none_or(|map| map.copies == 0 && part.has_all_entries())
        {
            true if part.has_all_buckets() => part.rows,
            true => joined(part, Arc::new(OnlyHolds(self.shard.borrowed.clone()))),
            false => joined(part, self.shard.borrowed.clone()),
        }
    }

    /// The outer error ends the role. The inner one says that the basis is outdated.
    pub(super) fn change_part(
        &mut self,
        change: PartChange,
        basis: &Basis,
    ) -> Result<Result<u64, Refusal>, Refusal> {
        let checked = match *basis {
            Basis::Map(lsn) => check_map(self.hub.slices.map.load().as_deref(), lsn),
            Basis::BucketMap(lsn) => check_map(self.hub.slices.buckets.map.load().as_deref(), lsn),
            Basis::State(lsn) => serve::check_versions(&self.hub, lsn).map(drop),
            Basis::Any => Ok(()),
        };
        if let Err(refusal) = checked {
            return Ok(Err(refusal));
        }
        self.folder.change_part(change).map_err(view_failed)?;
        self.note_held_buckets();
        self.publish();
        let (newest, frames) = (self.for_plans(), Vec::new());
        self.step(Input::Folded { newest, frames })?;
        Ok(Ok(self.folder.stamp().lsn))
    }
}

fn check_map(map: Option<&v1::SliceMap>, lsn: u64) -> Result<(), Refusal> {
    match map.is_some_and(|it| it.lsn == lsn) {
        true => Ok(()),
        false => Err(Refusal::new(Code::Conflict, "the map", "it has changed")),
    }
}
