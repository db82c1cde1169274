//! The part of a state that is in memory.
use super::{Keyspace, Read, Scan, Snapshot, ViewError};
use bytes::Bytes;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// A snapshot that never waits for a disk. It refuses to read what is not in memory, and notes that this happened.
pub(crate) struct InMemory {
    pub(crate) snapshot: Arc<Snapshot>,
    rows: Arc<MemoryOnly>,
}

struct MemoryOnly {
    whole: Arc<Snapshot>,
    is_lacking: AtomicBool,
}

impl InMemory {
    pub(crate) fn of(whole: &Arc<Snapshot>) -> InMemory {
        let rows = Arc::new(MemoryOnly {
            whole: whole.clone(),
            is_lacking: AtomicBool::new(false),
        });
        InMemory {
            snapshot: Arc::new(Snapshot::new(whole.stamp, rows.clone())),
            rows,
        }
    }

    /// Returns the result of `read`, or `None` if it needed more than what is in memory.
    pub(crate) fn enough_for<T>(&self, read: impl FnOnce() -> T) -> Option<T> {
        self.rows.is_lacking.store(false, Ordering::Relaxed);
        let found = read();
        (!self.rows.is_lacking.load(Ordering::Relaxed)).then_some(found)
    }
}

impl MemoryOnly {
    fn lack(&self) -> ViewError {
        self.is_lacking.store(true, Ordering::Relaxed);
        ViewError::Failed("it is not in memory".into())
    }
}

impl Read for MemoryOnly {
    fn get(&self, space: Keyspace, key: &[u8]) -> Result<Option<Bytes>, ViewError> {
        let found = self.whole.get_remembered(space, key);
        found.ok_or_else(|| self.lack())
    }

    fn scan<'a>(&'a self, space: Keyspace, from: &[u8], to: &[u8]) -> Scan<'a> {
        let rest = std::iter::once_with(|| Err(self.lack()));
        match self.whole.scan_remembered(space, from, to) {
            Some(found) if found.is_whole => found.rows,
            Some(found) => Box::new(found.rows.chain(rest)),
            None => Box::new(rest),
        }
    }

    fn last(&self, _: Keyspace, _: &[u8], _: &[u8]) -> Result<Option<(Bytes, Bytes)>, ViewError> {
        Err(self.lack())
    }
}

#[cfg(test)]
mod tests {
    use super::InMemory;
    use crate::view::{Keyspace, Layer, LsmView, Read, Snapshot, Stamp, View, ViewError};
    use bytes::Bytes;
    use proptest::collection::vec;
    use proptest::option;
    use proptest::prelude::any;
    use proptest::test_runner::{Config, TestCaseError, TestRunner};
    use std::collections::BTreeMap;
    use std::sync::Arc;

    const HEAD: Keyspace = Keyspace::Head;

    /// Returns a key of a directory.
    fn key(name: u8) -> Vec<u8> {
        [&b"tree....inode..."[..], &[name]].concat()
    }

    type Rows = BTreeMap<Vec<u8>, Bytes>;

    /// Returns the names from `from` on, and the row of the first one.
    fn read(rows: &dyn Read, from: u8, most: usize) -> Result<(Rows, Option<Bytes>), ViewError> {
        let scan = rows.scan(HEAD, &key(from), &key(99)).take(most);
        let scan = scan.map(|row| row.map(|(key, value)| (key.to_vec(), value)));
        Ok((scan.collect::<Result<_, _>>()?, rows.get(HEAD, &key(from))?))
    }

    fn commit(view: &LsmView, rows: &mut Rows, writes: Vec<(u8, Option<u8>)>) {
        let mut layer = Layer::default();
        for (name, value) in writes {
            let value = value.map(|value| Bytes::from(vec![value]));
            layer.set(HEAD, &key(name), value.clone());
            match value {
                Some(value) => rows.insert(key(name), value),
                None => rows.remove(&key(name)),
            };
        }
        view.commit(layer, Stamp::default()).unwrap();
    }

    #[test]
    fn what_was_read_once_is_at_hand() {
        let directory = tempfile::tempdir().unwrap();
        let view = LsmView::open(directory.path()).unwrap();
        commit(
            &view,
            &mut Rows::new(),
            (0..9).map(|n| (n, Some(n))).collect(),
        );
        let whole = Arc::new(view.snapshot());
        let in_memory = InMemory::of(&whole);
        let near = |most| in_memory.enough_for(|| read(&*in_memory.snapshot, 2, most).unwrap());
        let far = |most| read(&*whole, 2, most).unwrap();
        let is_lacking = in_memory.enough_for(|| read(&*in_memory.snapshot, 2, 3).is_err());
        assert_eq!(is_lacking, None);
        let found = far(3);
        assert_eq!(near(3), Some(found));
        let more = in_memory.enough_for(|| read(&*in_memory.snapshot, 2, 4).is_err());
        assert_eq!(more, None, "only three were read");
        let all = far(100);
        assert_eq!((all.0.len(), near(100)), (7, Some(all)));
    }

    #[test]
    fn a_row_of_control_stays_in_memory_and_follows_its_writes() {
        let directory = tempfile::tempdir().unwrap();
        let view = LsmView::open(directory.path()).unwrap();
        let term = [crate::state::keys::letter::TERM];
        let write = |space, value: Option<&'static str>| {
            let mut layer = Layer::default();
            layer.set(space, &term, value.map(Bytes::from));
            view.commit(layer, Stamp::default()).unwrap();
            view.snapshot()
        };
        let first = write(Keyspace::Control, Some("1"));
        let stored = first.get(Keyspace::Control, &term).unwrap();
        assert_eq!(first.get(HEAD, &term), Ok(None));
        let remembered = |state: &Snapshot| state.get_remembered(Keyspace::Control, &term);
        assert_eq!(remembered(&first), Some(stored.clone()));
        let second = write(Keyspace::Control, Some("2"));
        assert_eq!(remembered(&second), Some(Some(Bytes::from("2"))));
        assert_eq!(remembered(&write(Keyspace::Control, None)), Some(None));
        assert_eq!(first.get(Keyspace::Control, &term), Ok(stored));
    }

    /// A batch, followed by reads. Each read has its first name, the number of rows, and how many states it goes
    /// back.
    type Step = (Vec<(u8, Option<u8>)>, Vec<(u8, usize, usize)>);

    /// Rows that were remembered for one state are never used for another.
    #[test]
    fn every_snapshot_reads_as_it_was_written() {
        let mut runner = TestRunner::new(Config {
            cases: 24,
            failure_persistence: None,
            ..Config::default()
        });
        let judged = |steps: Vec<Step>| {
            let directory = tempfile::tempdir().unwrap();
            let view = LsmView::open(directory.path()).unwrap();
            let mut states = vec![(Arc::new(view.snapshot()), Rows::new())];
            for (writes, reads) in steps {
                let mut rows = states[states.len() - 1].1.clone();
                commit(&view, &mut rows, writes);
                states.push((Arc::new(view.snapshot()), rows));
                for (from, most, back) in reads {
                    let (snapshot, rows) = &states[states.len() - 1 - back % states.len()];
                    check(snapshot, rows, from, most)?;
                }
            }
            Ok(())
        };
        let writes = vec((0u8..12, option::of(any::<u8>())), 0..6);
        let reads = vec((0u8..12, 1usize..14, 0usize..4), 0..12);
        runner.run(&vec((writes, reads), 1..20), judged).unwrap();
    }

    /// Checks the reads from the store, and the reads from memory as far as they are possible.
    fn check(
        snapshot: &Arc<Snapshot>,
        rows: &Rows,
        from: u8,
        most: usize,
    ) -> Result<(), TestCaseError> {
        let names = rows.range(key(from)..).take(most);
        let names = names.map(|(key, value)| (key.clone(), value.clone()));
        let wanted = (Rows::from_iter(names), rows.get(&key(from)).cloned());
        for _ in 0..2 {
            let in_memory = InMemory::of(snapshot);
            let near = in_memory.enough_for(|| read(&*in_memory.snapshot, from, most));
            if let Some(near) = near {
                proptest::prop_assert_eq!(near.unwrap(), wanted.clone());
            }
            let far = read(&**snapshot, from, most).unwrap();
            proptest::prop_assert_eq!(far, wanted.clone());
        }
        Ok(())
    }
}
