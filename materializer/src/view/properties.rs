//! Tests views and layers with random writes.
use super::contract::{bytes, stamp};
use super::{Keyspace, Layer, Layered, LsmView, MemoryView, Read, Snapshot, View};
use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::{Just, Strategy, any, prop_oneof};
use proptest::test_runner::{Config, TestCaseError, TestRunner};
use std::collections::BTreeMap;

/// Keys, and the values that are written there.
type Writes = Vec<(u8, Option<u8>)>;

fn writes() -> impl Strategy<Value = Writes> {
    vec(
        (0u8..12, prop_oneof![Just(None), any::<u8>().prop_map(Some)]),
        0..20,
    )
}

fn fill(writes: &[(u8, Option<u8>)]) -> Layer {
    let mut layer = Layer::default();
    for (key, value) in writes {
        let value = value.map(|value| Bytes::from(vec![value]));
        layer.set(Keyspace::Head, &[*key], value);
    }
    layer
}

fn assert_same(found: &Snapshot, wanted: &Snapshot) {
    assert_eq!(found.stamp, wanted.stamp);
    for (from, to) in (0..12).flat_map(|from| [(from, 12), (from, 6)]) {
        let read = |state: &Snapshot, space| {
            let rows: Vec<_> = state.scan(space, &[from], &[to]).collect();
            (
                rows,
                state.last(space, &[from], &[to]),
                state.get(space, &[from]),
            )
        };
        for space in [Keyspace::Head, Keyspace::History] {
            assert_eq!(read(found, space), read(wanted, space));
        }
    }
}

/// Small batches wait in memory until a large one, `forget` or `persist` writes them. No snapshot notices that, and a
/// store that is opened again has the whole state of the last such write.
#[test]
fn both_stores_agree_wherever_batches_are_written() {
    let config = Config {
        cases: 24,
        failure_persistence: None,
        rng_seed: proptest::test_runner::RngSeed::Fixed(1),
        ..Config::default()
    };
    let judged = |steps: Vec<(Writes, u8)>| {
        let directory = tempfile::tempdir().unwrap();
        let (lsm, memory) = (LsmView::open(directory.path()).unwrap(), MemoryView::new());
        let (mut states, mut written) = (Vec::new(), memory.snapshot());
        for (lsn, (writes, way)) in (1..).zip(steps) {
            let (mut batch, old) = (fill(&writes), Bytes::from(vec![lsn as u8 % 3]));
            batch.set(Keyspace::History, &old, Some(bytes(&lsn.to_string())));
            if way == 0 {
                batch.set(Keyspace::Blocks, b"large", Some(vec![0; 1 << 20].into()));
            }
            for view in [&lsm as &dyn View, &memory] {
                view.commit(batch.clone(), stamp(lsn)).unwrap();
                match way {
                    1 => view.persist().unwrap(),
                    2 => view.forget(vec![(Keyspace::History, old.clone())]).unwrap(),
                    _ => {}
                }
            }
            if way <= 2 {
                written = memory.snapshot();
            }
            states.push((lsm.snapshot(), memory.snapshot()));
        }
        for (found, wanted) in states {
            assert_same(&found, &wanted);
        }
        drop(lsm);
        assert_same(
            &LsmView::open(directory.path()).unwrap().snapshot(),
            &written,
        );
        Ok(())
    };
    let steps = vec((writes(), 0u8..12), 1..24);
    TestRunner::new(config).run(&steps, judged).unwrap();
}

/// Reading through a layer gives the same result as writing the layer to the state and reading that.
#[test]
fn a_layer_reads_as_if_it_were_written() {
    let mut runner = TestRunner::new(Config {
        failure_persistence: None,
        ..Config::default()
    });
    let judged = |(under, over): (Writes, Writes)| {
        let space = Keyspace::Head;
        let view = MemoryView::new();
        view.commit(fill(&under), stamp(1)).unwrap();
        let (state, over_layer) = (view.snapshot(), fill(&over));
        let layered = Layered {
            over: &over_layer,
            under: &state,
        };
        let mut wanted = BTreeMap::new();
        for (key, value) in under.iter().chain(&over) {
            wanted.insert(*key, *value);
        }
        wanted.retain(|_, value| value.is_some());
        for (from, to) in [(0, 12), (3, 9), (5, 5), (9, 3)] {
            let rows: Vec<u8> = layered
                .scan(space, &[from], &[to])
                .map(|row| row.unwrap().0[0])
                .collect();
            let inside: Vec<u8> = wanted
                .keys()
                .copied()
                .filter(|key| (from..to).contains(key))
                .collect();
            let last = layered
                .last(space, &[from], &[to])
                .unwrap()
                .map(|(key, _)| key[0]);
            proptest::prop_assert_eq!(last, inside.last().copied());
            proptest::prop_assert_eq!(rows, inside);
        }
        for key in 0..12 {
            let found = layered.get(space, &[key]).unwrap().map(|value| value[0]);
            proptest::prop_assert_eq!(found, wanted.get(&key).copied().flatten());
        }
        Ok::<(), TestCaseError>(())
    };
    runner.run(&(writes(), writes()), judged).unwrap();
}
