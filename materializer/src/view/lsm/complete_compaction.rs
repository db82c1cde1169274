//! Writes all tables of a keyspace again, and gives up before that would stall the writer.
//!
//! No other compaction of the keyspace can run in that time, so each flush brings it closer to [`RUNS_MAX`]. lsm-tree ends a
//! compaction early only at an error of its filter. That sees no deleted rows, so it cannot act within a long range of them.
use super::RUNS_MAX;
use fjall::compaction::filter::{
    CompactionFilter, CompactionFilterResult, Context, Factory, ItemAccessor, Verdict,
};
use fjall::{AbstractTree, Keyspace, LsmError};
use std::cell::Cell;
use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::sync::Arc;

/// The remaining runs leave the workers time to catch up.
const RUNS_TOLERATED: usize = RUNS_MAX / 2;
/// Counting the runs takes a lock.
const ROWS_BETWEEN_CHECKS: u64 = 64;

thread_local! {
    /// The keyspace that this thread is about to compact. The workers of fjall use the same factory, and never give up.
    static BEGINS: Cell<Option<Keyspace>> = const { Cell::new(None) };
}

/// Returns false if it has given up. Blocks on the disk.
pub(super) fn run(space: &Keyspace) -> fjall::Result<bool> {
    BEGINS.set(Some(space.clone()));
    let compacted = space.major_compact();
    BEGINS.set(None);
    match compacted {
        Err(fjall::Error::Storage(LsmError::Io(it))) if it.kind() == ErrorKind::Interrupted => {
            Ok(false)
        }
        compacted => compacted.map(|()| true),
    }
}

/// Returns the factory that every keyspace must be opened with.
pub(super) fn filters() -> Arc<dyn Factory> {
    Arc::new(Filters)
}

struct Filters;

impl Factory for Filters {
    fn name(&self) -> &'static str {
        "gives way to writes"
    }

    fn make_filter(&self, _: &Context) -> Box<dyn CompactionFilter> {
        let running = BEGINS.take().map(|space| Running {
            first_table: space.tree.next_table_id(),
            space,
        });
        Box::new(Filter { running, rows: 0 })
    }
}

/// Keeps all rows.
struct Filter {
    /// `None` in any other compaction.
    running: Option<Running>,
    rows: u64,
}

struct Running {
    space: Keyspace,
    /// From this id on, tables belong to this compaction or to a flush.
    first_table: u64,
}

impl CompactionFilter for Filter {
    fn filter_item(&mut self, _: ItemAccessor<'_>, _: &Context) -> CompactionFilterResult {
        self.rows += 1;
        if let Some(running) = &self.running
            && self.rows.is_multiple_of(ROWS_BETWEEN_CHECKS)
            && running.space.tree.l0_run_count() > RUNS_TOLERATED
        {
            running.remove_own_tables()?;
            return Err(io::Error::from(ErrorKind::Interrupted).into());
        }
        Ok(Verdict::Keep)
    }
}

impl Running {
    /// lsm-tree would leave them until the next start. They can be recognized only now, while other compactions still wait.
    fn remove_own_tables(&self) -> io::Result<()> {
        let tree = &self.space.tree;
        let _no_flush = tree.get_flush_lock();
        let version = tree.current_version();
        let used: BTreeSet<u64> = version.iter_tables().map(|table| table.id()).collect();
        for file in std::fs::read_dir(self.space.path().join("tables"))? {
            let file = file?;
            let id = file.file_name().to_str().and_then(|it| it.parse().ok());
            if id.is_some_and(|id| id >= self.first_table && !used.contains(&id)) {
                std::fs::remove_file(file.path())?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::view::View;
    use crate::view::lsm::LsmView;

    const ROWS: usize = 100;

    /// Writes the same keys into each run. This wakes no worker.
    fn add_runs(space: &Keyspace, runs: usize) {
        for run in 0..runs {
            for key in 0..ROWS {
                space.insert(key.to_be_bytes(), [run as u8]).unwrap();
            }
            space.tree.flush_active_memtable(0).unwrap();
        }
    }

    fn files(space: &Keyspace) -> usize {
        let folder = space.path().join("tables");
        std::fs::read_dir(folder).unwrap().count()
    }

    #[test]
    fn it_gives_way_to_writes_and_leaves_no_tables_behind() {
        let directory = tempfile::tempdir().unwrap();
        let view = LsmView::open(directory.path()).unwrap();
        let space = &view.store.spaces[0];
        add_runs(space, RUNS_TOLERATED + 1);
        assert_eq!(view.compact(), Ok(false));
        assert_eq!(files(space), RUNS_TOLERATED + 1);
        // Other compactions can continue, and do not give up.
        add_runs(space, RUNS_MAX - RUNS_TOLERATED);
        view.store.reduce_runs().unwrap();
        assert_eq!(space.tree.l0_run_count(), 0);

        add_runs(space, RUNS_TOLERATED);
        assert_eq!(view.compact(), Ok(true));
        assert_eq!(space.tree.table_count(), 1);
        let newest = [RUNS_TOLERATED as u8 - 1];
        let rows = space.iter().map(|row| row.value().unwrap());
        assert_eq!(rows.filter(|row| **row == newest).count(), ROWS);
    }
}
