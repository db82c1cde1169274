//! Stores with some buckets show exactly the holds of a whole store, also in the past and after a move.
//!
//! `slices/shadow.rs` compares the fold of buckets with that of an undivided block map.
use super::past::KEPT_US;
use super::{BucketChange, BucketMove, HoldChange, Past, StoredBuckets, join, page};
use crate::alone::{path, put, refold};
use crate::fold::{Folder, PartChange};
use crate::plan::CopySource;
use crate::plan::pins_tests::{Rig, copy, history, remove};
use crate::plan::reap::{Reaping, next_end};
use crate::read::At;
use crate::slices::counted::{answer, bare, distant, round_trips};
use crate::slices::{Borrowed, joined};
use crate::state::extent_groups::ExtentGroups;
use crate::state::values::HoldValue;
use crate::state::{self, buckets, keys};
use crate::view::{
    ALL_BUCKETS, Buckets, Keyspace, Layer, MemoryView, Part, ROWS_MAX, Read, STAMP_KEY, Snapshot,
    View, Wanted,
};
use dfs_wire::v1;
use std::sync::Arc;

/// A log that writes, copies, removes and reaps files before and after the block map is divided.
struct Log {
    rig: Rig,
    divided_lsn: u64,
    /// The whole state at each LSN.
    states: Vec<Snapshot>,
}

impl Log {
    fn new() -> Log {
        let (mut rig, mut divided_lsn) = (Rig::in_format(dfs_wire::format::BUCKETS), 0);
        for round in 0..9 {
            if round == 2 {
                divided_lsn = rig.divide_block_map();
            }
            let name = format!("f{}", round % 4);
            rig.extents = 254 + 256 * round; // each file has two buckets
            rig.write(&name, 4);
            rig.act(copy(&name, "copy"));
            if round % 3 == 0 {
                rig.act(remove(&name));
                rig.forget_all();
            }
        }
        let mut whole = Folder::new(Arc::new(MemoryView::new())).unwrap();
        let mut states = vec![whole.snapshot().clone()];
        for frame in &rig.alone.frames {
            whole.fold(frame).unwrap();
            states.push(whole.commit().unwrap());
        }
        Log {
            rig,
            divided_lsn,
            states,
        }
    }

    /// Returns a fold that has just reached the map of buckets, and has deleted these.
    fn without(&self, buckets: &Buckets) -> Folder {
        let frames = &self.rig.alone.frames[..self.divided_lsn as usize];
        let mut folder = refold(Arc::new(MemoryView::new()), frames, |_| true).unwrap();
        let litter = rows(&folder.part(), buckets).into_iter().map(|it| it.key);
        step(&mut folder, BucketMove::GiveUp(buckets.clone()));
        step(&mut folder, BucketMove::Delete(litter.collect()));
        folder
    }

    /// Folds the next record, and shows its batch before the commit. Returns false at the end.
    fn next(&self, folder: &mut Folder, show: impl FnOnce(&Folder)) -> bool {
        let Some(frame) = self.rig.alone.frames.get(folder.stamp().lsn as usize) else {
            return false;
        };
        folder.fold(frame).unwrap();
        show(folder);
        assert_eq!(
            folder.commit().unwrap().stamp,
            self.at(frame.first_lsn).rows.stamp
        );
        true
    }

    fn at(&self, lsn: u64) -> Part {
        self.states[lsn as usize].part()
    }
}

fn step(folder: &mut Folder, step: BucketMove) {
    folder.change_part(PartChange::Buckets(step)).unwrap();
}

fn first_rows(rows_max: u32) -> Wanted {
    Wanted {
        space: Keyspace::Blocks,
        keys: buckets::all_rows(),
        lsn: 0,
        rows_max,
    }
}

fn rows(part: &Part, of: &Buckets) -> Vec<v1::StoredRow> {
    page(part, &first_rows(ROWS_MAX), of).unwrap().rows
}

fn half(first: u8) -> Buckets {
    (first..=u8::MAX).step_by(2).collect()
}

/// If these numbers change, stores and replicas of other builds disagree with this one.
#[test]
fn buckets_and_their_digests_are_what_they_always_were() {
    let found = [(1, 0), (1, 255), (1, 256), (2, 0)].map(buckets::of_extent);
    let last = Log::new().states.pop().unwrap();
    let sums = last.scan(Keyspace::Blocks, keys::HOLDS_END, keys::BUCKETS_END);
    let sum = sums.fold(0, |all, row| all ^ buckets::checksum_in(&row.unwrap().1));
    assert_eq!(
        (found, last.stamp.digest, sum),
        (
            [159, 159, 179, 171],
            18_057_683_266_490_861_289,
            1_939_657_108_909_893_750
        )
    );
}

/// Makes one move of the buckets that the store lacks, and folds a record before each of its steps.
fn gain(log: &Log, folder: &mut Folder) {
    let (lacking, begun_lsn) = (&**ALL_BUCKETS - &folder.part().buckets, folder.stamp().lsn);
    let stored = folder.snapshot().scan(
        Keyspace::Blocks,
        &buckets::all_rows().start,
        &buckets::all_rows().end,
    );
    let litter = stored
        .map(|row| row.unwrap().0)
        .filter(|key| lacking.contains(&buckets::of_key(key)));
    let litter = BucketMove::Delete(litter.collect());
    step(folder, litter);
    step(folder, BucketMove::Begin(lacking.clone()));
    for row in rows(&log.at(begun_lsn), &lacking) {
        log.next(folder, |_| ());
        step(folder, BucketMove::Fill(vec![row]));
    }
    while lacking.is_disjoint(&folder.part().buckets) {
        log.next(folder, |_| ());
        step(folder, BucketMove::CatchUp);
    }
}

#[test]
fn a_store_gains_buckets_while_it_folds() {
    let (log, mut counts_of_moves) = (Log::new(), Vec::new());
    for begun_lsn in (log.divided_lsn..log.rig.last()).step_by(3) {
        let (mut folder, mut moves) = (log.without(&half(0)), 0);
        while folder.stamp().lsn < begun_lsn && log.next(&mut folder, |_| ()) {}
        assert_eq!(rows(&folder.snapshot().part(), &half(0)), []);
        while !folder.part().has_all_buckets() {
            gain(&log, &mut folder);
            moves += 1;
        }
        counts_of_moves.push(moves);
        let whole = log.at(folder.stamp().lsn);
        assert_eq!(
            rows(&folder.part(), &ALL_BUCKETS),
            rows(&whole, &ALL_BUCKETS)
        );
    }
    // A queue that is too long divides a move.
    assert!(
        counts_of_moves.contains(&1) && counts_of_moves.iter().any(|it| *it > 1),
        "{counts_of_moves:?}"
    );
}

#[test]
fn a_move_ends_although_more_changes_arrive_than_a_step_usually_applies() {
    let store = MemoryView::new().snapshot();
    let change = BucketChange::Hold {
        key: keys::hold(&v1::ExtentId::default(), 0, 7),
        change: HoldChange::Take(HoldValue::default()),
        is_forgotten: false,
    };
    let moved = Buckets::from([change.bucket()]);
    let mut stored = StoredBuckets::of(&store).unwrap();
    for step in [BucketMove::GiveUp, BucketMove::Begin] {
        stored.step(step(moved.clone()), &store).unwrap();
    }
    let has_ended = (1..=100).any(|lsn| {
        let changes = vec![change.clone(); 50];
        stored
            .fold(&mut Layer::default(), &store, lsn, changes)
            .unwrap();
        stored.step(BucketMove::CatchUp, &store).unwrap();
        stored.held.is_superset(&moved)
    });
    assert!(has_ended);
}

#[test]
fn a_holder_shows_recent_states_and_those_of_long_reads() {
    let (log, held, past) = (Log::new(), half(0), Past::default());
    let (mut folder, last) = (log.without(&half(1)), log.rig.last());
    past.hold(&held, log.divided_lsn);
    while log.next(&mut folder, |it| past.add(&it.buckets().replaced, 0)) {}
    let known = |past: &Past| {
        let is_known = |lsn: &u64| {
            let then = past.at(&folder.part(), *lsn, &buckets::all_rows(), &ALL_BUCKETS);
            assert_eq!(
                rows(&then, &ALL_BUCKETS),
                rows(&log.at(*lsn), &then.buckets)
            );
            *then.buckets == held
        };
        Vec::from_iter((0..=last).filter(is_known))
    };
    assert_eq!(known(&past), Vec::from_iter(log.divided_lsn..=last));
    let long = log.divided_lsn + 3;
    for now_us in [KEPT_US, 3 * KEPT_US] {
        past.keep(&folder.part(), [long], now_us);
    }
    assert!(known(&past)[0] == long && known(&past)[1] > last - 4);
    past.keep(&folder.part(), [], 5 * KEPT_US);
    assert!(known(&past)[0] > last - 4);
}

#[test]
fn pages_of_several_stores_are_joined_unless_one_has_lost_or_changed_a_row() {
    let whole = Log::new().states.pop().unwrap().part();
    let of = |buckets: &Buckets, rows_max| page(&whole, &first_rows(rows_max), buckets).unwrap();
    let pages = vec![of(&half(0), 5), of(&half(1), 9), of(&ALL_BUCKETS, 20)];
    let joined = join(pages.clone()).unwrap();
    let expected = of(&ALL_BUCKETS, joined.rows.len() as u32);
    assert!(joined.rows.len() >= 5);
    assert_eq!(joined.rows, expected.rows);
    let (mut lost, mut changed) = (pages.clone(), pages);
    let bucket = buckets::of_key(&lost[2].rows.remove(1).key);
    changed[2].rows[1].value = "other".into();
    assert_eq!([join(lost), join(changed)], [Err(bucket), Err(bucket)]);
}

#[test]
fn many_look_ups_share_their_round_trips() {
    let mut rig = Rig::new();
    rig.divide_block_map();
    rig.write("f", 600);
    let (whole, session) = (rig.alone.snapshot(), rig.alone.session);
    let all =
        |state: &Snapshot| Vec::from_iter((0..2000).map(|it| state::extent(state, (session, it))));
    assert!(round_trips(whole, all).1 <= 10);
    let scattered = v1::KnownRequest {
        extents: (0..1024)
            .map(|it| v1::ExtentId {
                session,
                counter: it * 577 % 100_000,
            })
            .collect(),
        with_groups: true,
        ..v1::KnownRequest::default()
    };
    assert!(round_trips(whole, |it| crate::read::known(it, &scattered)).1 <= 4);
    assert_eq!(all(&distant(whole)), all(whole), "it cannot read ahead");
    let scan = |state: &Snapshot| Vec::from_iter(state.scan(Keyspace::Blocks, &[], STAMP_KEY));
    assert_eq!(round_trips(whole, scan).1, 2);
}

#[test]
fn a_plan_never_gets_a_hold_that_has_changed_since_its_fetch() {
    let (log, borrowed) = (Log::new(), Arc::new(Borrowed::default()));
    let (mut folder, mut in_flight, mut hits) = (log.without(&ALL_BUCKETS), Vec::new(), 0);
    let extents = |state: &Snapshot| state::extents(state, (0, 0), usize::MAX).unwrap().0;
    let ids =
        std::collections::BTreeSet::from_iter(log.states.iter().flat_map(extents).map(|it| it.id));
    while log.next(&mut folder, |it| {
        borrowed.follow_holds(&it.buckets().changes, it.stamp().lsn)
    }) {
        let whole = log.at(folder.stamp().lsn);
        if in_flight.len() == 3 {
            in_flight
                .drain(..)
                .rev()
                .for_each(|(fetch, pages)| borrowed.add(&fetch, pages));
        }
        let state = joined(bare(&whole.rows), borrowed.clone());
        for id in &ids {
            if let Ok(found) = state::reference(&state, *id) {
                assert_eq!(Ok(found), state::reference(&whole.rows, *id));
                hits += 1;
            }
        }
        if let Some(fetch) = borrowed.take_missed(0) {
            let pages = fetch
                .wanted
                .iter()
                .map(|it| answer(&whole, it).unwrap())
                .collect();
            in_flight.push((fetch, pages));
        }
    }
    assert!(hits > 10 * ids.len(), "{hits}");
}

#[test]
fn only_extents_that_have_lost_their_holds_lose_their_groups() {
    let mut rig = Rig::new();
    rig.divide_block_map();
    let session = rig.alone.session;
    rig.write("stays", 1);
    rig.write("goes", 1);
    rig.act(remove("goes"));
    rig.collect();
    rig.move_floor(rig.last());
    rig.reap(&Reaping::Extents(state::runs_of([
        (session, 0),
        (session, 1),
    ])));
    let have_groups = |rig: &Rig| {
        [0, 1].map(|it| {
            ExtentGroups::new(rig.alone.snapshot())
                .get((session, it))
                .unwrap()
                .is_some()
        })
    };
    assert_eq!((rig.stored(), have_groups(&rig)), (vec![0], [true, true]));
    rig.reap(&next_end(rig.alone.snapshot()).unwrap().unwrap());
    assert_eq!(have_groups(&rig), [true, false]);
    assert!(next_end(rig.alone.snapshot()).unwrap().is_none());
}

/// Makes the file `f` of 1,000 short extents in no order, as random writes do.
fn scattered_file() -> (Rig, u64) {
    let mut rig = Rig::new();
    rig.divide_block_map();
    rig.act(history("", "off"));
    let content = v1::Content {
        size: 10_000,
        extents: (0..1000)
            .map(|it| rig.alone.extent(10 + it * 1237 % 2003, 10))
            .collect(),
        ..v1::Content::default()
    };
    let lsn = rig.act(put("f", content));
    (rig, lsn)
}

#[test]
fn conversions_and_merges_fetch_scattered_holds_together() {
    let (mut rig, _) = scattered_file();
    let rule = Some(v1::redundancy::Rule::Replicated(2));
    rig.act(v1::mutate::Op::Convert(v1::Convert {
        path: path("f"),
        redundancy: Some(v1::Redundancy { rule }),
        only_copies: false,
    }));
    let whole = rig.alone.snapshot();
    let (lsn, begun) = state::conversions(whole).unwrap().remove(0);
    let files = state::JobFiles::begin(whole, &begun).unwrap().unwrap();
    let converted = |it: &Snapshot| {
        state::Search::new(lsn, begun.clone(), files.clone())
            .next(it)
            .unwrap()
    };
    let (found, trips) = round_trips(whole, converted);
    assert!(found.extents.len() == 1000 && trips <= 6, "{trips}");
    assert_eq!(converted(&distant(whole)).extents, found.extents);
    let (runs, trips) = round_trips(whole, |it| {
        state::short_runs(it, &mut files.clone()).unwrap().runs
    });
    assert!(!runs.is_empty() && trips <= 6, "{trips}");
}

#[test]
fn a_copy_from_the_past_checks_scattered_holds_together() {
    let (mut rig, lsn) = scattered_file();
    for (overwritten, is_kept) in [("other", true), ("f", false)] {
        rig.write(overwritten, 1);
        rig.write(overwritten, 1);
        while rig.alone.release() {}
        let source = |it: &Snapshot| {
            CopySource::read(At::lsn(it, lsn).unwrap(), &path("f").unwrap()).is_ok()
        };
        let (is_found, trips) = round_trips(rig.alone.snapshot(), source);
        assert!(is_found == is_kept && trips <= 12, "{overwritten}: {trips}");
    }
}
