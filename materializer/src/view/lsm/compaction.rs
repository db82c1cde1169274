//! Runs the compactions that the workers of fjall do not start.
use super::Store;
use fjall::compaction::Leveled;
use fjall::{AbstractTree, Keyspace};
use std::sync::Arc;

impl Store {
    /// Compacts a keyspace that has more than this many runs, unless a worker is compacting. Blocks on the disk.
    ///
    /// Workers look for a compaction only after a flush, and nothing is flushed while writers wait or the store is idle.
    pub(super) fn reduce_runs(&self, runs_max: usize) -> fjall::Result<()> {
        let is_crowded = |it: &&Keyspace| it.tree.l0_run_count() > runs_max;
        let crowded = self.spaces.iter().find(is_crowded);
        let Some(space) = crowded.filter(|_| self.database.active_compactions() == 0) else {
            return Ok(());
        };
        let strategy = Leveled::default();
        let tracker = &self.database.supervisor.snapshot_tracker;
        let unread_below = tracker.get_seqno_safe_to_gc();
        Ok(space.tree.compact(Arc::new(strategy), unread_below)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::view::View;
    use crate::view::lsm::{LsmView, RUNS_MAX};

    #[test]
    fn a_writer_does_not_wait_for_idle_workers() {
        let directory = tempfile::tempdir().unwrap();
        let mut view = LsmView::open(directory.path()).unwrap();
        view.room_looks = 10;
        let space = &view.store.spaces[0];
        for _ in 0..=RUNS_MAX {
            space.insert("key", "row").unwrap();
            space.tree.flush_active_memtable(0).unwrap(); // this wakes no worker
        }
        view.forget(Vec::new()).unwrap();
    }
}
