//! The requirements for every view. Both stores pass these tests.
use super::{Keyspace, Layer, LsmView, MemoryView, Read, Stamp, View, ViewError, dump};
use bytes::Bytes;
use std::path::Path;

pub(super) fn stamp(lsn: u64) -> Stamp {
    Stamp {
        lsn,
        log_time_us: lsn * 10,
        cut_seq: lsn,
        digest: lsn * 7,
    }
}

pub(super) fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

fn layer(writes: &[(Keyspace, &str, Option<&str>)]) -> Layer {
    let mut layer = Layer::default();
    for (space, key, value) in writes {
        layer.set(*space, key.as_bytes(), value.map(bytes));
    }
    layer
}

fn keys(read: &dyn Read, space: Keyspace, from: &str, to: &str) -> Vec<String> {
    let rows = read.scan(space, from.as_bytes(), to.as_bytes());
    rows.map(|row| String::from_utf8(row.unwrap().0.to_vec()).unwrap())
        .collect()
}

fn an_empty_store_stands_at_nothing(view: &dyn View) {
    let snapshot = view.snapshot();
    assert_eq!(snapshot.stamp, Stamp::default());
    assert_eq!(snapshot.get(Keyspace::Head, b"a").unwrap(), None);
    assert!(dump(&snapshot).is_empty());
}

fn a_batch_is_seen_whole_with_its_stamp(view: &dyn View) {
    let head = Keyspace::Head;
    view.commit(
        layer(&[(head, "a", Some("1")), (Keyspace::Slots, "s", Some("2"))]),
        stamp(5),
    )
    .unwrap();
    let snapshot = view.snapshot();
    assert_eq!(snapshot.stamp, stamp(5));
    assert_eq!(snapshot.get(head, b"a").unwrap(), Some(bytes("1")));
    assert_eq!(
        snapshot.get(Keyspace::Slots, b"s").unwrap(),
        Some(bytes("2"))
    );
    assert_eq!(snapshot.get(Keyspace::History, b"a").unwrap(), None);
}

fn a_snapshot_stays_as_it_is(view: &dyn View) {
    let head = Keyspace::Head;
    let before = view.snapshot();
    let held = dump(&before);
    view.commit(
        layer(&[(head, "a", None), (head, "b", Some("3"))]),
        stamp(6),
    )
    .unwrap();
    assert_eq!((before.stamp, dump(&before)), (stamp(5), held));
    let after = view.snapshot();
    assert_eq!(
        (after.stamp, after.get(head, b"a").unwrap()),
        (stamp(6), None)
    );
}

fn scans_are_in_order_and_half_open(view: &dyn View) {
    let blocks = Keyspace::Blocks;
    let writes = ["a", "ab", "b", "c"].map(|key| (blocks, key, Some("x")));
    view.commit(layer(&writes), stamp(7)).unwrap();
    let snapshot = view.snapshot();
    assert_eq!(keys(&snapshot, blocks, "a", "c"), ["a", "ab", "b"]);
    assert!(
        keys(&snapshot, blocks, "c", "a").is_empty()
            && keys(&snapshot, blocks, "b", "b").is_empty()
    );
    let last = |from: &str, to: &str| {
        snapshot
            .last(blocks, from.as_bytes(), to.as_bytes())
            .unwrap()
            .map(|(key, _)| key)
    };
    assert_eq!(last("a", "b"), Some(bytes("ab")));
    assert_eq!((last("d", "e"), last("c", "a")), (None, None));
    view.persist().unwrap();
}

fn what_is_forgotten_is_gone_from_then_on(view: &dyn View) {
    let rows = [
        (Keyspace::History, "a", Some("1")),
        (Keyspace::History, "b", Some("2")),
    ];
    view.commit(layer(&rows), stamp(9)).unwrap();
    let before = view.snapshot();
    view.forget(vec![
        (Keyspace::History, bytes("a")),
        (Keyspace::History, bytes("none")),
    ])
    .unwrap();
    let after = view.snapshot();
    assert_eq!(keys(&before, Keyspace::History, "", "z").len(), 2);
    assert_eq!(keys(&after, Keyspace::History, "", "z"), ["b"]);
    assert_eq!(after.stamp, before.stamp);
    view.forget(vec![(Keyspace::History, bytes("b"))]).unwrap();
}

fn what_is_loaded_is_nothing_until_its_end(view: &dyn View) {
    let head = Keyspace::Head;
    view.commit(layer(&[(head, "old", Some("1"))]), stamp(90))
        .unwrap();
    let before = view.snapshot();
    view.begin_load().unwrap();
    view.load(vec![(head, bytes("new"), bytes("2"))]).unwrap();
    view.load(vec![(Keyspace::Blocks, bytes("b"), bytes("3"))])
        .unwrap();
    assert_eq!(view.snapshot().stamp, Stamp::default());
    view.end_load(stamp(95)).unwrap();
    let after = view.snapshot();
    assert_eq!(after.stamp, stamp(95));
    assert_eq!(after.get(head, b"old").unwrap(), None);
    assert_eq!(after.get(head, b"new").unwrap(), Some(bytes("2")));
    assert_eq!(keys(&after, Keyspace::Blocks, "", "z"), ["b"]);
    assert_eq!(before.get(head, b"old").unwrap(), Some(bytes("1")));
    view.commit(layer(&[(head, "new", None)]), stamp(7))
        .unwrap();
    assert_eq!(view.snapshot().get(head, b"new").unwrap(), None);
}

fn a_key_has_a_row_in_each_keyspace(view: &dyn View) {
    let (head, slots) = (Keyspace::Head, Keyspace::Slots);
    // After the first reads, the store may remember the rows. Then the second batch changes them.
    for (in_head, in_slots) in [("1", "2"), ("3", "4")] {
        let writes = [
            (head, "same", Some(in_head)),
            (slots, "same", Some(in_slots)),
        ];
        view.commit(layer(&writes), stamp(7)).unwrap();
        let snapshot = view.snapshot();
        for _ in 0..2 {
            assert_eq!(snapshot.get(head, b"same").unwrap(), Some(bytes(in_head)));
            assert_eq!(snapshot.get(slots, b"same").unwrap(), Some(bytes(in_slots)));
        }
    }
}

fn suite(view: &dyn View) {
    an_empty_store_stands_at_nothing(view);
    a_batch_is_seen_whole_with_its_stamp(view);
    a_snapshot_stays_as_it_is(view);
    scans_are_in_order_and_half_open(view);
    what_is_forgotten_is_gone_from_then_on(view);
    what_is_loaded_is_nothing_until_its_end(view);
    a_key_has_a_row_in_each_keyspace(view);
}

#[test]
fn memory_keeps_the_contract() {
    suite(&MemoryView::new());
}

#[test]
fn fjall_keeps_the_contract_and_what_it_persisted() {
    let directory = tempfile::tempdir().unwrap();
    let view = LsmView::open(directory.path()).unwrap();
    suite(&view);
    view.persist().unwrap();
    let held = dump(&view.snapshot());
    drop(view);
    let again = LsmView::open(directory.path()).unwrap();
    assert_eq!(
        (again.snapshot().stamp, dump(&again.snapshot())),
        (stamp(7), held)
    );
}

/// Makes a store that lost a part of a batch, as if its journal had ended too early.
fn write_beside(path: &Path, space: &str, value: &[u8]) {
    let database = fjall::Database::builder(path)
        .worker_threads(2)
        .open()
        .unwrap();
    let keyspace = database
        .keyspace(space, fjall::KeyspaceCreateOptions::default)
        .unwrap();
    keyspace.insert(super::STAMP_KEY, value).unwrap();
    database.persist(fjall::PersistMode::SyncAll).unwrap();
}

#[test]
fn a_load_that_did_not_end_is_noticed_at_open() {
    let directory = tempfile::tempdir().unwrap();
    let view = LsmView::open(directory.path()).unwrap();
    view.commit(Layer::default(), stamp(9)).unwrap();
    view.begin_load().unwrap();
    view.load(vec![(Keyspace::Control, bytes("k"), bytes("v"))])
        .unwrap();
    drop(view);
    let opened = LsmView::open(directory.path());
    assert!(matches!(opened, Err(ViewError::Disagree(_))));
}

#[test]
fn keyspaces_that_disagree_are_noticed_at_open() {
    let directory = tempfile::tempdir().unwrap();
    let view = LsmView::open(directory.path()).unwrap();
    view.commit(Layer::default(), stamp(9)).unwrap();
    view.persist().unwrap();
    drop(view);
    write_beside(directory.path(), "slots", &stamp(8).encode());
    let opened = LsmView::open(directory.path()).map(drop);
    assert!(matches!(&opened, Err(ViewError::Disagree(what)) if what.contains("slots at 8")));
    write_beside(directory.path(), "slots", b"\x02 of another format");
    let opened = LsmView::open(directory.path()).map(drop);
    assert!(matches!(&opened, Err(error @ ViewError::Format(_)) if error.wants_refold()));
}

/// Damages the store at this path.
type Harm = fn(&Path) -> std::io::Result<()>;

fn a_store() -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    let view = LsmView::open(&directory.path().join("view")).unwrap();
    view.commit(Layer::default(), stamp(9)).unwrap();
    view.persist().unwrap();
    drop(view);
    drop(LsmView::open(&directory.path().join("view")).unwrap()); // the store is closed now
    directory
}

/// In all these cases, opening the store again would fail in the same way. Only a new store helps.
#[test]
fn a_store_that_is_half_made_or_cut_off_wants_another() {
    let half_made: Harm = |path| std::fs::remove_file(path.join("version"));
    let without_a_keyspace: Harm = |path| {
        let keyspaces = std::fs::read_dir(path.join("keyspaces"))?;
        let last = keyspaces.map(|entry| entry.unwrap().path()).max();
        std::fs::remove_dir_all(last.unwrap())
    };
    let cut_off: Harm = |path| std::fs::write(path.join("keyspaces/1/current"), b"cut");
    let in_the_way: Harm = |path| {
        std::fs::remove_dir_all(path)?;
        std::fs::write(path, b"a file")
    };
    let with_odd_names: Harm = |path| std::fs::create_dir(path.join("keyspaces/odd"));
    let ways: [Harm; 5] = [
        half_made,
        without_a_keyspace,
        cut_off,
        in_the_way,
        with_odd_names,
    ];
    for (way, harm) in ways.into_iter().enumerate() {
        let directory = a_store();
        let path = directory.path().join("view");
        harm(&path).unwrap();
        let opened = LsmView::open(&path).map(drop);
        let wants = matches!(&opened, Err(error) if error.wants_refold());
        assert!(wants, "way {way}: {opened:?}");
    }
}

/// A store that is open in another place is not damaged.
#[test]
fn a_store_in_use_is_not_taken_for_a_broken_one() {
    let directory = tempfile::tempdir().unwrap();
    let view = LsmView::open(directory.path()).unwrap();
    let opened = LsmView::open(directory.path()).map(drop);
    assert!(matches!(&opened, Err(ViewError::InUse(_))), "{opened:?}");
    // A reader may be the last user of the store.
    let snapshot = view.snapshot();
    drop(view);
    drop(snapshot);
    LsmView::open(directory.path()).unwrap();
}

/// Commits a batch that is so large that a few of them fill a memtable.
fn commit_large(view: &LsmView, lsn: u64) -> Result<(), ViewError> {
    let value = (0..1 << 20).map(|n: u64| (n.wrapping_mul(lsn) >> 7) as u8);
    let mut layer = Layer::default();
    layer.set(
        Keyspace::Head,
        &lsn.to_be_bytes(),
        Some(value.collect::<Vec<u8>>().into()),
    );
    view.commit(layer, stamp(lsn))
}

/// The writers of fjall wait indefinitely for memtables if nothing flushes them any more.
#[test]
fn a_writer_is_refused_when_the_workers_have_died() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("view");
    let view = LsmView::open(&path).unwrap();
    std::fs::rename(path.join("keyspaces"), directory.path().join("gone")).unwrap();
    let written = (1..1000).try_for_each(|lsn| commit_large(&view, lsn));
    assert!(matches!(written, Err(ViewError::Failed(_))), "{written:?}");
    assert!(view.persist().is_err());
    std::fs::rename(directory.path().join("gone"), path.join("keyspaces")).unwrap();
    drop(view);
    LsmView::open(&path).unwrap();
}

/// If a worker reads a damaged table, it poisons the store each time that the store is opened.
#[test]
fn a_store_that_fails_again_and_again_is_read_whole() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("view");
    let view = LsmView::open(&path).unwrap();
    (1..=24).for_each(|lsn| commit_large(&view, lsn).unwrap());
    let tables = || {
        let found = std::fs::read_dir(path.join("keyspaces")).unwrap();
        let found = found.map(|entry| entry.unwrap().path().join("tables"));
        let files = found
            .filter_map(|tables| std::fs::read_dir(tables).ok())
            .flatten();
        let files = files.map(|entry| entry.unwrap().path());
        files.max_by_key(|file| file.metadata().map_or(0, |found| found.len()))
    };
    view.persist().unwrap();
    drop(view);
    drop(LsmView::open(&path).unwrap()); // the store is closed and flushed now
    let table = tables().expect("a memtable was full");
    let mut bytes = std::fs::read(&table).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle..middle + 4096].fill(0x5a);
    std::fs::write(&table, bytes).unwrap();
    drop(LsmView::open(&path).unwrap());
    std::fs::write(path.with_extension("poisoned"), "...").unwrap();
    let opened = LsmView::open(&path).map(drop);
    assert!(
        matches!(&opened, Err(error) if error.wants_refold()),
        "{opened:?}"
    );
}

#[test]
fn a_stamp_is_what_it_always_was() {
    let encoded = stamp(3).encode();
    assert_eq!(&encoded[..10], b"\x01\x03\0\0\0\0\0\0\0\x1e");
    assert_eq!(
        (encoded.len(), Stamp::decode(&encoded)),
        (super::STAMP_BYTES, Some(stamp(3)))
    );
    assert_eq!(Stamp::decode(&encoded[..32]), None);
}
