//! Stores with some slices, and pages of a store that is ahead of them, show exactly the rows of a whole store.
use super::counted::{bare, round_trips};
use super::shadow::{Shadow, without};
use super::{Borrowed, RecentPages, ReplacedEntries, Sizes, joined, page, page_with};
use crate::alone::{Alone, inline, make, op, path, put};
use crate::fold::{FoldFrame, Folder, PartChange};
use crate::plan::{PlanId, Planning, carry, pins_tests};
use crate::state::{ROOT_INODE, keys, scan_at, slices};
use crate::view::{
    KeySet, Keyspace, Lender, LsmView, Part, Read, STAMP_KEY, Snapshot, ViewError, Wanted, all_keys,
};
use bytes::Bytes;
use dfs_wire::format::FORMAT;
use dfs_wire::v1;
use dfs_wire::v1::mutate::Op;
use proptest::collection::vec;
use proptest::prelude::{Strategy, any};
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
use prost::Message;
use std::sync::Arc;

const SPACES: [Keyspace; 2] = [Keyspace::Head, Keyspace::History];
/// Some of these names lie around the keys of chunks, or begin with another one.
const PATHS: [&str; 9] = ["a", "a\x01", ".a", "0", "d", "d/a", "d/b", "d/e", "d/e/a"];

fn changes() -> impl Strategy<Value = Op> {
    (0..6, 0..PATHS.len(), 0..PATHS.len(), any::<u8>()).prop_map(|(kind, one, other, byte)| {
        let (at, to) = (PATHS[one], path(PATHS[other]));
        match kind {
            0 => make(at),
            1 => Op::Remove(v1::Remove {
                path: path(at),
                recursive: true,
            }),
            2 => Op::Rename(v1::Rename {
                from: path(at),
                to,
                ..v1::Rename::default()
            }),
            _ => put(at, inline(&[byte])),
        }
    })
}

/// A log whose records carry their entries, and the whole state after each of them.
struct Log {
    frames: Vec<FoldFrame>,
    states: Vec<Snapshot>,
}

fn fold(folder: &mut Folder, frame: &FoldFrame) -> Snapshot {
    folder.fold(frame).unwrap();
    folder.commit().unwrap()
}

fn for_random_logs(test: impl Fn(&Log)) {
    let config = Config {
        failure_persistence: None,
        ..Config::with_cases(24)
    };
    let seeded = TestRng::deterministic_rng(RngAlgorithm::ChaCha);
    let judged = TestRunner::new_with_rng(config, seeded).run(&vec(changes(), 60), |all| {
        let (mut alone, mut shadow) = (Alone::in_format(FORMAT), Shadow::without_buckets());
        for change in [make("d/e")].into_iter().chain(all) {
            let _ = alone.act(change); // some are refused
        }
        let frames: Vec<_> = alone.frames.iter().flat_map(|it| shadow.fold(it)).collect();
        let mut whole = without(KeySet::new());
        let states = frames.iter().map(|it| fold(&mut whole, it)).collect();
        test(&Log { frames, states });
        Ok(())
    });
    judged.unwrap();
}

/// A whole store that answers with very short pages.
struct Holder(Part);

impl Lender for Holder {
    fn page(&self, wanted: &Wanted) -> Result<v1::RowsPage, ViewError> {
        let request = v1::RowsRequest {
            bytes_max: 100,
            ..wanted.request()
        };
        Ok(page(&self.0, &request)?.unwrap())
    }
}

impl Log {
    fn holder(&self, place: usize) -> Holder {
        Holder(self.states[place.min(self.states.len() - 1)].part())
    }
}

fn rows(state: &dyn Read, space: Keyspace) -> Result<Vec<(Bytes, Bytes)>, ViewError> {
    state.scan(space, &[], STAMP_KEY).collect()
}

fn everything() -> KeySet {
    KeySet::from_iter([all_keys()])
}

#[test]
fn a_store_neither_keeps_nor_caches_the_file_of_another_store() {
    let (mut alone, mut shadow) = (Alone::in_format(FORMAT), Shadow::without_buckets());
    let remove = Op::Remove(v1::Remove {
        path: path("a"),
        recursive: true,
    });
    for change in [
        make("a"),
        remove,
        put("a", inline(b"a")),
        put("b", inline(b"b")),
    ] {
        alone.act(change).unwrap();
    }
    let frames: Vec<_> = alone.frames.iter().flat_map(|it| shadow.fold(it)).collect();
    let directory = tempfile::tempdir().unwrap();
    let mut folder = Folder::new(Arc::new(LsmView::open(directory.path()).unwrap())).unwrap();
    folder
        .change_part(PartChange::GiveUp(everything()))
        .unwrap();
    let [a, b] = [b"a", b"b"].map(|name| keys::entry(0, ROOT_INODE, name));
    // The first batch finds the name free, and the second one must delete the directory that has it.
    let (first, second) = frames.split_at(frames.len() - 3);
    for (batch, is_stored) in [(first, true), (second, false)] {
        for frame in batch {
            folder.fold(frame).unwrap();
        }
        let state = folder.commit().unwrap();
        assert_eq!(state.get(Keyspace::Head, &a).unwrap().is_some(), is_stored);
        assert_eq!(state.get_remembered(Keyspace::Head, &b), None);
    }
}

#[test]
fn a_digest_depends_neither_on_later_changes_nor_on_pages_nor_on_the_build() {
    for_random_logs(|log| {
        for (place, state) in log.states.iter().enumerate() {
            let digest_on = |holder: Holder, rows_max, only_digest| {
                let (mut total, mut rest) = (v1::EntriesDigest::default(), all_keys());
                while !rest.is_empty() {
                    let (keys, lsn) = (Some(crate::state::slices::to_wire(&rest)), state.stamp.lsn);
                    let asked = v1::RowsRequest {
                        keys,
                        lsn,
                        rows_max,
                        only_digest,
                        ..Default::default()
                    };
                    let page = page(&holder.0, &asked).unwrap().unwrap();
                    assert!(page.rows.is_empty() || !only_digest);
                    super::digest::add_page(&mut total, &page);
                    rest.start = page.end;
                }
                total
            };
            assert_eq!(
                digest_on(log.holder(place), 1000, false),
                digest_on(log.holder(place + 9), 2, true)
            );
        }
    });
}

#[test]
fn a_part_and_the_pages_of_a_later_state_are_the_whole_state() {
    for_random_logs(|log| {
        let key = |name: &str| Bytes::from(keys::entry(0, 1, name.as_bytes()));
        let lacking = [key(".a")..key("a"), key("a\x01")..all_keys().end];
        let mut folder = without(KeySet::from_iter(lacking));
        for (place, (frame, whole)) in log.frames.iter().zip(&log.states).enumerate() {
            fold(&mut folder, frame);
            let holder = || log.holder(place + place % 3 * 10);
            let state = joined(folder.part(), Arc::new(holder()));
            let cached = joined(folder.part(), Arc::new(RecentPages::of(holder())));
            for space in SPACES {
                assert_eq!(rows(&state, space), rows(whole, space));
            }
            for (key, _) in rows(log.states.last().unwrap(), Keyspace::Head).unwrap() {
                let after = [&key[..], &[0]].concat();
                let around = |it: &Snapshot| {
                    let next = it.scan(Keyspace::Head, &after, STAMP_KEY).next();
                    (
                        it.get(Keyspace::Head, &key),
                        it.last(Keyspace::Head, &key, &after),
                        next,
                    )
                };
                assert_eq!(around(&state), around(whole));
                assert_eq!(around(&cached), around(whole));
                let (from, to) = keys::history_until(&key, whole.stamp.lsn * 2 / 3);
                let versions =
                    |it: &Snapshot| Vec::from_iter(it.scan(Keyspace::History, &from, &to));
                assert_eq!(versions(&cached), versions(whole));
            }
        }
    });
}

#[test]
fn the_keys_of_the_last_batches_give_the_same_pages_as_the_history() {
    for_random_logs(|log| {
        let (mut folder, replaced) = (without(KeySet::new()), ReplacedEntries::default());
        for (batch, frames) in log.frames.chunks(3).enumerate() {
            let before_lsn = folder.stamp().lsn;
            frames.iter().for_each(|it| drop(folder.fold(it).unwrap()));
            if batch != 6 {
                replaced.follow(folder.batch(), before_lsn..=folder.stamp().lsn);
            }
            let part = folder.commit().unwrap().part();
            let is_known = replaced
                .between(before_lsn..=part.rows.stamp.lsn, &all_keys())
                .is_some();
            assert_eq!(is_known, batch != 6);
            for lsn in 1..=part.rows.stamp.lsn {
                let asked = Wanted {
                    space: Keyspace::Head,
                    keys: all_keys(),
                    lsn,
                    rows_max: 100,
                }
                .request();
                assert_eq!(page_with(&part, &asked, &replaced), page(&part, &asked));
            }
        }
    });
}

#[test]
fn a_store_that_is_filled_while_it_folds_becomes_whole() {
    for_random_logs(|log| {
        let (mut folder, mut frames) = (without(everything()), log.frames.iter());
        let mut fold_next = |folder: &mut Folder, count| {
            frames
                .by_ref()
                .take(count)
                .for_each(|it| drop(fold(folder, it)));
        };
        fold_next(&mut folder, log.frames.len() / 2);
        folder.change_part(PartChange::Begin(everything())).unwrap();
        for space in SPACES {
            let mut rest = all_keys();
            while !rest.is_empty() {
                let (keys, lsn, rows_max) = (rest.clone(), folder.stamp().lsn, 2);
                let wanted = Wanted {
                    space,
                    keys,
                    lsn,
                    rows_max,
                };
                let page = log.holder(usize::MAX).page(&wanted).unwrap();
                fold_next(&mut folder, 4);
                folder
                    .change_part(PartChange::Fill(space, page.rows))
                    .unwrap();
                rest.start = page.end;
            }
        }
        folder
            .change_part(PartChange::Complete(all_keys()))
            .unwrap();
        fold_next(&mut folder, usize::MAX);
        for space in SPACES {
            assert_eq!(
                rows(folder.snapshot(), space),
                rows(log.states.last().unwrap(), space)
            );
        }
    });
}

#[test]
fn a_store_that_has_given_up_its_slices_has_no_outdated_entry_and_keeps_its_directories() {
    for_random_logs(|log| {
        let (mut folder, whole) = (without(KeySet::new()), log.states.last().unwrap());
        for (place, frame) in log.frames.iter().enumerate() {
            if place == log.frames.len() / 2 {
                folder
                    .change_part(PartChange::GiveUp(everything()))
                    .unwrap();
            }
            fold(&mut folder, frame);
        }
        for space in SPACES {
            let (left, mut all) = (
                rows(folder.snapshot(), space).unwrap(),
                rows(whole, space).unwrap(),
            );
            assert!(left.iter().all(|row| all.contains(row)));
            let keys = left.into_iter().map(|(key, _)| key).collect();
            folder.change_part(PartChange::Delete(space, keys)).unwrap();
            all.retain(|(key, row)| !slices::is_divided(space, key, row).unwrap());
            assert_eq!(rows(folder.snapshot(), space).unwrap(), all);
        }
    });
}

#[test]
fn borrowed_entries_follow_the_fold_also_while_they_are_fetched() {
    for_random_logs(|log| {
        let (mut folder, borrowed) = (without(everything()), Arc::new(Borrowed::default()));
        let mut frames = log.frames.iter();
        let mut fold_next = |folder: &mut Folder, count| {
            for frame in frames.by_ref().take(count) {
                folder.fold(frame).unwrap();
                borrowed.follow(folder.batch(), 0);
                folder.commit().unwrap();
            }
        };
        let seen = |folder: &Folder, space| rows(&joined(folder.part(), borrowed.clone()), space);
        fold_next(&mut folder, log.frames.len() / 2);
        for space in SPACES {
            while seen(&folder, space).is_err() {
                let fetch = borrowed.take_missed(0).unwrap();
                fold_next(&mut folder, 3);
                borrowed.add(&fetch, log.holder(usize::MAX).pages(&fetch.wanted).unwrap());
            }
        }
        fold_next(&mut folder, usize::MAX);
        for space in SPACES {
            assert_eq!(
                seen(&folder, space),
                rows(log.states.last().unwrap(), space)
            );
        }
    });
}

#[test]
fn only_free_names_need_no_fetch_after_the_borrowed_rows_are_forgotten() {
    for_random_logs(|log| {
        let (mut folder, borrowed) = (without(KeySet::new()), Arc::new(Borrowed::default()));
        let last = rows(log.states.last().unwrap(), Keyspace::Head).unwrap();
        for (frame, whole) in log.frames.iter().zip(&log.states) {
            folder.fold(frame).unwrap();
            borrowed.follow(folder.batch(), 0);
            folder.commit().unwrap();
            if frame.first_lsn == log.frames.len() as u64 / 2 {
                folder
                    .change_part(PartChange::GiveUp(everything()))
                    .unwrap();
            }
            if frame.first_lsn % 3 == 0 {
                borrowed.forget_rows();
            }
            let state = joined(folder.part(), borrowed.clone());
            assert_eq!(
                state.get(Keyspace::Head, &keys::entry(0, 1, b"new")),
                Ok(None)
            );
            for (key, _) in &last {
                if let Some(row) = borrowed.enough_for(|| state.get(Keyspace::Head, key)) {
                    assert_eq!(row, whole.get(Keyspace::Head, key));
                }
            }
        }
    });
}

/// Returns the rows of a plan that has fetched this much, after `earlier` other fetches.
fn after_fetch(mib: u64, earlier: u32) -> Borrowed {
    let borrowed = Borrowed::default();
    let wanted = Wanted {
        space: Keyspace::Head,
        keys: slices::only(&keys::entry(0, 1, b"a")),
        lsn: 1,
        rows_max: 1,
    };
    assert!(borrowed.page(&wanted).is_err());
    let page = v1::RowsPage {
        end: wanted.keys.end,
        bytes: mib << 20,
        ..v1::RowsPage::default()
    };
    borrowed.add(&borrowed.take_missed(earlier).unwrap(), vec![page]);
    borrowed
}

#[test]
fn the_rows_of_a_large_plan_are_freed_on_an_idle_log() {
    let borrowed = after_fetch(100, 9);
    for (now_us, mib) in [(5_000_000, 100), (6_000_000, 100), (8_000_000, 0)] {
        borrowed.turn(now_us);
        assert_eq!(borrowed.bytes() >> 20, mib);
    }
}

#[test]
fn the_primaries_of_shards_divide_the_memory_for_borrowed_rows() {
    for (shards, fetched, kept) in [(1, 15, 15), (2, 7, 7), (2, 9, 0), (8, 3, 3), (8, 5, 0)] {
        let borrowed = after_fetch(fetched, 0);
        borrowed.note_shards(shards);
        borrowed.turn(1);
        assert_eq!(borrowed.bytes() >> 20, kept, "{shards} shards");
    }
}

#[test]
fn a_fold_without_slices_counts_the_sizes_that_a_holder_measures() {
    for_random_logs(|log| {
        let slice = |first_key| v1::Slice {
            first_key,
            ..v1::Slice::default()
        };
        let map = v1::SliceMap {
            slices: vec![slice(Bytes::new()), slice(keys::entry(0, 1, b"a").into())],
            ..v1::SliceMap::default()
        };
        let (mut folder, mut sizes) = (without(everything()), Sizes::default());
        assert_eq!(sizes.divide(&map), [None; 2]);
        sizes.set(Bytes::new()..keys::entry(0, 1, b"0").into(), Some(0));
        assert_eq!(
            sizes.divide(&map),
            [None; 2],
            "a page is not the whole slice"
        );
        slices::with_keys(&map).for_each(|(keys, _)| sizes.set(keys, Some(0)));
        for (frames, states) in log.frames.chunks(5).zip(log.states.chunks(5)) {
            let before_lsn = folder.stamp().lsn;
            frames.iter().for_each(|it| drop(folder.fold(it).unwrap()));
            sizes.follow(folder.batch(), before_lsn).unwrap();
            folder.commit().unwrap();
            let measured = slices::with_keys(&map).map(|(keys, _)| {
                let asked = v1::RowsRequest {
                    keys: Some(slices::to_wire(&keys)),
                    rows_max: 100,
                    only_size: true,
                    ..v1::RowsRequest::default()
                };
                Some(page(&states.last()?.part(), &asked).unwrap()?.bytes)
            });
            assert_eq!(sizes.divide(&map), Vec::from_iter(measured));
        }
    });
}

#[test]
fn one_answer_has_the_sizes_of_many_pages() {
    let mut alone = Alone::in_format(FORMAT);
    for number in 0..150 {
        alone
            .act(put(&number.to_string(), inline(b"text")))
            .unwrap();
    }
    let answers = |with_following| {
        let (mut all, mut rest) = (Vec::new(), all_keys());
        while !rest.is_empty() {
            let asked = v1::RowsRequest {
                keys: Some(slices::to_wire(&rest)),
                rows_max: 1,
                only_size: true,
                with_following,
                ..v1::RowsRequest::default()
            };
            let v1::RowsPage {
                end,
                bytes,
                following,
                ..
            } = page(&alone.snapshot().part(), &asked).unwrap().unwrap();
            let sizes = [vec![v1::PageSize { end, bytes }], following].concat();
            rest.start = sizes.last().unwrap().end.clone();
            all.push(sizes);
        }
        all
    };
    let (single, together) = (answers(false), answers(true));
    assert_eq!((single.len(), together.len()), (150, 2));
    assert_eq!(single.concat(), together.concat());
}

#[test]
fn a_record_for_many_entries_asks_for_all_of_them_at_once() {
    let (mut alone, names) = (Alone::in_format(FORMAT), ["a", "b", "c"]);
    let removals = names.map(|name| {
        alone.act(put(name, inline(b"text"))).unwrap();
        v1::mutation::Kind::Removed(v1::Removed {
            parent: 1,
            name: name.into(),
            ..v1::Removed::default()
        })
    });
    let borrowed = Arc::new(Borrowed::default());
    let (overlay, folded) = (
        &alone.overlay,
        &joined(bare(alone.snapshot()), borrowed.clone()),
    );
    assert!(carry::entries(Planning { overlay, folded }, removals.iter()).is_err());
    assert_eq!(borrowed.take_missed(0).unwrap().wanted.len(), names.len());
}

#[test]
fn a_change_carries_only_a_version_that_is_folded() {
    let (mut alone, write) = (Alone::in_format(FORMAT), op(put("f", inline(b"one"))));
    let first = alone.plan(&write, None, None).unwrap();
    let lsn = alone.fly(first);
    let mut second = alone.plan(&write, None, None).unwrap();
    let mut add = |alone: &Alone| {
        let (overlay, folded) = (&alone.overlay, alone.snapshot());
        carry::add(Planning { overlay, folded }, &mut second)
    };
    assert_eq!(add(&alone), Ok(Some(PlanId(lsn))));
    alone.land_all();
    assert_eq!(add(&alone), Ok(None));
    let carried = v1::CarriedEntries::decode(second.encoded.clone()).unwrap();
    assert_eq!(
        carried.entries.iter().map(|it| it.lsn).collect::<Vec<_>>(),
        [lsn]
    );
    assert_eq!(v1::Record::decode(second.encoded), Ok(second.record));
}

#[test]
fn carried_entries_keep_their_bytes() {
    let entries = vec![v1::CarriedEntry {
        parent: 1,
        name: "n".into(),
        lsn: 2,
        log_time_us: 3,
        value: "v".into(),
        is_inherited: true,
    }];
    let golden = b"\x82\x14\x0e\x08\x01\x12\x01n\x18\x02\x20\x03\x2a\x01v\x30\x01";
    assert_eq!(v1::CarriedEntries { entries }.encode_to_vec(), golden);
}

#[test]
#[should_panic(expected = "an entry is not carried")]
fn the_judge_catches_records_that_carry_nothing() {
    let (mut alone, mut shadow) = (Alone::in_format(FORMAT), Shadow::new());
    shadow.forgets = true;
    for bytes in [b"one", b"two"] {
        alone.act(put("f", inline(bytes))).unwrap();
    }
    alone.frames.iter().for_each(|it| drop(shadow.fold(it)));
}

#[test]
fn the_cache_of_a_store_keeps_no_keys_of_other_stores() {
    let (mut alone, mut shadow) = (Alone::in_format(FORMAT), Shadow::without_buckets());
    for name in ["a", "z"] {
        alone.act(put(name, inline(b"1"))).unwrap();
    }
    let key = |name: &str| Bytes::from(keys::entry(0, 1, name.as_bytes()));
    let dir = tempfile::tempdir().unwrap();
    let view = crate::view::LsmView::open(&dir.path().join("view")).unwrap();
    let mut folder = Folder::new(Arc::new(view)).unwrap();
    let others = KeySet::from_iter([key("m")..all_keys().end]);
    folder.change_part(PartChange::GiveUp(others)).unwrap();
    for frame in alone.frames.iter().flat_map(|it| shadow.fold(it)) {
        fold(&mut folder, &frame);
    }
    let is_cached = |name| {
        folder
            .snapshot()
            .get_remembered(Keyspace::Head, &key(name))
            .is_some()
    };
    assert_eq!(["a", "z"].map(is_cached), [true, false]);
}

#[test]
fn a_listing_of_the_past_skips_the_versions_of_a_busy_file() {
    let mut alone = pins_tests::Rig::new().alone;
    let write = |alone: &mut Alone, name| alone.act(put(name, inline(&[7; 16_000]))).unwrap();
    let [before, forked, after] = ["a", "busy", "busy\x01"].map(|name| write(&mut alone, name));
    let branch = alone.act(pins_tests::create("branch/b", 0)).unwrap();
    let lsns = Vec::from_iter((0..600).map(|_| write(&mut alone, "busy")));
    write(&mut alone, "busy\x01");
    let in_main = [0, 300, 598, 599].map(|it| (0, lsns[it], lsns[it], 5));
    for (tree, lsn, busy, trips_max) in in_main.into_iter().chain([(branch, lsns[599], forked, 8)])
    {
        let (from, to) = keys::names_from(tree, 1, &[]);
        let listed = |state: &Snapshot| {
            Vec::from_iter(scan_at::past(state, &from, &to, lsn).map(|it| it.unwrap().1.lsn))
        };
        let (versions, trips) = round_trips(alone.snapshot(), listed);
        assert_eq!(versions, [before, busy, after]);
        assert!(trips <= trips_max, "{trips}");
    }
}
