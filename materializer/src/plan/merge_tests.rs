//! Tests which extents a merge replaces, and that it changes nothing else (FOLD-B17).
use super::pins_tests::{create, unpin};
use super::ranges_tests::written;
use super::{Merged, Planned, Planning, Unplanned, replace_extents};
use crate::alone::{Alone, inline, op, path, put};
use crate::objects;
use crate::permit::Who;
use crate::state::{self, JobFiles, LeftOut, Obstacle, ShortRun};
use dfs_wire::crc32c::combine;
use dfs_wire::format::{FORMAT, MERGES};
use dfs_wire::objects::{ENABLED, VERSIONING};
use dfs_wire::v1::mutate::Op;
use dfs_wire::{Code, v1};

const MIB: u32 = 1 << 20;

pub(crate) fn content(extents: Vec<v1::ExtentRef>) -> v1::Content {
    let add = |sum, extent: &v1::ExtentRef| combine(sum, extent.crc32c, extent.length.into());
    v1::Content {
        size: state::content::length(&extents),
        crc32c: extents.iter().fold(0, add),
        extents,
        ..v1::Content::default()
    }
}

/// Returns a shard with the file `f`, and the LSN of the request to merge everything. A length of 0 is a hole.
pub(crate) fn with_file(lengths: &[u32]) -> (Alone, u64) {
    let mut alone = Alone::in_format(FORMAT);
    let extents = lengths
        .iter()
        .zip(1..)
        .map(|(length, counter)| match length {
            0 => v1::ExtentRef {
                length: MIB,
                ..v1::ExtentRef::default()
            },
            _ => alone.extent(counter, *length),
        });
    let content = content(extents.collect());
    alone.act(put("f", content)).unwrap();
    let lsn = alone.act(merge_all()).unwrap();
    (alone, lsn)
}

fn merge_all() -> Op {
    Op::Merge(v1::Merge { path: path("") })
}

fn convert_all() -> Op {
    let rule = Some(v1::redundancy::Rule::Replicated(2));
    Op::Convert(v1::Convert {
        redundancy: Some(v1::Redundancy { rule }),
        ..v1::Convert::default()
    })
}

pub(crate) fn search(alone: &Alone, lsn: u64) -> (Vec<ShortRun>, Vec<LeftOut>) {
    let read = alone.snapshot();
    let begun = state::conversion(read, lsn).unwrap().unwrap();
    let mut files = JobFiles::begin(read, &begun).unwrap().unwrap();
    let (mut runs, mut left_out) = (Vec::new(), Vec::new());
    loop {
        let found = state::short_runs(read, &mut files).unwrap();
        runs.extend(found.runs);
        left_out.extend(found.left_out);
        if found.is_last {
            return (runs, left_out);
        }
    }
}

pub(crate) fn runs(alone: &Alone, lsn: u64) -> Vec<ShortRun> {
    search(alone, lsn).0
}

/// Returns the run with an extent that has its bytes.
pub(crate) fn stored(alone: &Alone, run: &ShortRun) -> Merged {
    let extent = v1::ExtentRef {
        crc32c: content(run.extents.clone()).crc32c,
        ..alone.extent(1_000_000 + alone.next_lsn, run.bytes() as u32)
    };
    Merged {
        run: run.clone(),
        content: content(vec![extent]),
    }
}

pub(crate) fn plan(alone: &Alone, merged: &Merged) -> Result<Planned, Unplanned> {
    let planning = Planning {
        overlay: &alone.overlay,
        folded: alone.snapshot(),
    };
    replace_extents(planning, merged, &alone.context(), &mut alone.ids.clone())
}

fn code<T: std::fmt::Debug>(result: Result<T, Unplanned>) -> Code {
    match result {
        Err(Unplanned::Refused(refusal)) => refusal.code(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn runs_end_at_long_extents_at_holes_and_when_an_extent_is_full() {
    let lengths = [1, 2, 4 * MIB, 3, 0, 3 * MIB, 3 * MIB, 3 * MIB, 5];
    let (alone, lsn) = with_file(&lengths);
    let lengths = |run: &ShortRun| run.extents.iter().map(|it| it.length).collect::<Vec<_>>();
    let found: Vec<_> = runs(&alone, lsn)
        .iter()
        .map(|run| (run.offset, lengths(run)))
        .collect();
    let mib = u64::from(MIB);
    let expected = [
        (0, vec![1, 2]),
        (5 * mib + 6, vec![3 * MIB, 3 * MIB]),
        (11 * mib + 6, vec![3 * MIB, 5]),
    ];
    assert_eq!(found, expected);
}

#[test]
fn thousands_of_extents_become_one_and_the_file_keeps_its_attributes() {
    let (mut alone, lsn) = with_file(&[10; 5000]);
    let before = alone.stat("f").unwrap();
    alone.now_ns += 1_000;
    for left in [10, 1] {
        for run in runs(&alone, lsn) {
            let planned = plan(&alone, &stored(&alone, &run)).unwrap();
            alone.fly(planned);
            alone.land_all();
        }
        let after = alone.stat("f").unwrap();
        assert_eq!(
            (after.attr, after.size, after.crc32c),
            (before.attr, before.size, before.crc32c)
        );
        assert_eq!(after.content.unwrap().extents.len(), left);
    }
    assert_eq!(runs(&alone, lsn), []);
}

#[test]
fn extents_that_a_copy_needs_stay() {
    let (mut alone, lsn) = with_file(&[10; 3]);
    let copy = v1::Copy {
        from: path("f"),
        to: path("g"),
        mode: v1::CommitMode::Replace as i32,
        ..v1::Copy::default()
    };
    alone.act(Op::Copy(copy)).unwrap();
    assert_eq!(runs(&alone, lsn), []);
    let remove = v1::Remove {
        path: path("g"),
        ..v1::Remove::default()
    };
    alone.act(Op::Remove(remove)).unwrap();
    assert_eq!(runs(&alone, lsn).len(), 1);
}

/// Its extents may have left the block map, which would look like damage of the store.
#[test]
fn a_file_that_is_removed_between_two_steps_is_left_out() {
    let (mut alone, _) = with_file(&[10, 10]);
    let lsn = alone.act(Op::Merge(v1::Merge { path: path("f") })).unwrap();
    let begun = state::conversion(alone.snapshot(), lsn).unwrap().unwrap();
    let mut files = JobFiles::begin(alone.snapshot(), &begun).unwrap().unwrap();
    let (path, recursive) = (path("f"), false);
    alone
        .act(Op::Remove(v1::Remove { path, recursive }))
        .unwrap();
    let found = state::short_runs(alone.snapshot(), &mut files).unwrap();
    assert_eq!(found.runs, []);
    let reasons = found.left_out.iter().map(|it| (it.obstacle, it.extents));
    assert_eq!(Vec::from_iter(reasons), [(Obstacle::Changed, 2)]);
}

#[test]
fn a_patch_among_holes_gets_the_redundancy_of_its_directory() {
    let (mut alone, lsn) = with_file(&[0]);
    let (name, value) = (dfs_wire::redundancy::ATTRIBUTE.into(), "rs-2-1".into());
    let set = v1::SetXattr {
        path: path(""),
        set: vec![v1::Xattr { name, value }],
        remove: Vec::new(),
    };
    alone.act(Op::SetXattr(set)).unwrap();
    let write = written(&alone, Some(5), inline(b"ab"));
    alone.act(Op::WriteRanges(Box::new(write))).unwrap();
    assert_eq!(
        runs(&alone, lsn)[0].redundancy.unwrap(),
        v1::Redundancy::by_name("rs-2-1").unwrap()
    );
}

/// FOLD-J6: the merge of the branch would take the moved patches for a write.
#[test]
fn patches_that_a_branch_may_have_stay() {
    let write = |alone: &mut Alone, offset, content| {
        let write = written(alone, offset, content);
        alone.act(Op::WriteRanges(Box::new(write))).unwrap();
    };
    let (mut alone, lsn) = with_file(&[4 * MIB, 4 * MIB]);
    write(&mut alone, Some(5), inline(b"ab"));
    let found_before = stored(&alone, &runs(&alone, lsn)[0]);
    alone.act(create("branch/a", 0)).unwrap();
    assert_eq!(runs(&alone, lsn), []);
    let (_, left_out) = search(&alone, lsn);
    let reasons: Vec<_> = left_out
        .iter()
        .map(|it| (it.obstacle, it.extents))
        .collect();
    assert_eq!(reasons, [(Obstacle::Shared, 1)]);
    assert_eq!(code(plan(&alone, &found_before)), Code::Conflict);
    alone.act(unpin("branch/a")).unwrap();
    assert_eq!(runs(&alone, lsn).len(), 1);

    alone.act(create("branch/b", 0)).unwrap();
    let own = content(vec![alone.extent(50, 4 * MIB)]);
    alone.act(put("f", own)).unwrap();
    write(&mut alone, Some(5), inline(b"ab"));
    assert_eq!(runs(&alone, lsn).len(), 1);
}

#[test]
fn what_a_client_has_written_meanwhile_is_not_replaced() {
    for lengths in [&[10, 10][..], &[10], &[30]] {
        let (mut alone, lsn) = with_file(&[10, 10]);
        let merged = stored(&alone, &runs(&alone, lsn)[0]);
        let extents = lengths
            .iter()
            .zip(50..)
            .map(|(length, id)| alone.extent(id, *length));
        let content = content(extents.collect());
        alone.act(put("f", content)).unwrap();
        assert_eq!(code(plan(&alone, &merged)), Code::Conflict, "{lengths:?}");
    }
}

#[test]
fn other_bytes_are_refused() {
    let (alone, lsn) = with_file(&[10, 10]);
    let mut merged = stored(&alone, &runs(&alone, lsn)[0]);
    merged.content.crc32c ^= 1;
    assert_eq!(code(plan(&alone, &merged)), Code::Invalid);
}

/// The new extent would be newer than the conversion, which would leave it out.
#[test]
fn nothing_is_merged_once_a_conversion_is_in_flight() {
    let (mut alone, lsn) = with_file(&[10, 10]);
    let merged = stored(&alone, &runs(&alone, lsn)[0]);
    let planned = alone.plan(&op(convert_all()), None, None).unwrap();
    let begun_lsn = alone.fly(planned);
    assert_eq!(code(plan(&alone, &merged)), Code::Conflict);
    alone.land_all();
    assert_eq!(code(plan(&alone, &merged)), Code::Conflict);
    assert_eq!(state::conversions(alone.snapshot()).unwrap().len(), 2);
    alone
        .act(Op::CancelJob(v1::CancelJob { begun_lsn }))
        .unwrap();
    plan(&alone, &merged).unwrap();
}

#[test]
fn a_cancelled_job_is_remembered() {
    let (mut alone, begun_lsn) = with_file(&[10, 10]);
    let cancel = Op::CancelJob(v1::CancelJob { begun_lsn });
    alone.act(cancel.clone()).unwrap();
    assert_eq!(state::conversions(alone.snapshot()).unwrap(), []);
    assert_eq!(state::cancelled(alone.snapshot()).unwrap(), [begun_lsn]);
    assert_eq!(code(alone.act(cancel)), Code::NotFound);
}

#[test]
fn older_builds_get_none_of_these_records() {
    let mut alone = Alone::in_format(MERGES - 1);
    let begun_lsn = alone.act(convert_all()).unwrap();
    let cancel = Op::CancelJob(v1::CancelJob { begun_lsn });
    for request in [
        merge_all(),
        cancel,
        Op::ConvertCold(v1::ConvertCold::default()),
    ] {
        assert_eq!(code(alone.act(request)), Code::State);
    }
}

/// Makes the root a bucket with object lock, and gives `f` a legal hold.
pub(crate) fn hold_file(alone: &mut Alone) {
    let (name, value) = (VERSIONING.into(), ENABLED.into());
    let versions = v1::SetXattr {
        path: path(""),
        set: vec![v1::Xattr { name, value }],
        remove: Vec::new(),
    };
    let rules = v1::ChangeRules {
        path: path(""),
        change: Some(v1::change_rules::Change::LockRule(v1::LockRule::default())),
    };
    let hold = v1::LockObject {
        change: Some(v1::lock_object::Change::LegalHold(true)),
        ..v1::LockObject::default()
    };
    let object = v1::ChangeObject {
        bucket: path(""),
        key: "f".to_owned(),
        change: Some(v1::change_object::Change::Lock(hold)),
        ..v1::ChangeObject::default()
    };
    alone.act(Op::SetXattr(versions)).unwrap();
    alone.act(Op::ChangeRules(Box::new(rules))).unwrap();
    alone.act(Op::ChangeObject(Box::new(object))).unwrap();
}

/// FOLD-Q8: a content with many extents is replaced as a whole, which would end the lock.
#[test]
fn a_merge_keeps_a_lock_or_is_refused() {
    for (extents, refused) in [(3, None), (200, Some(v1::StateCause::ObjectLocked))] {
        let (mut alone, lsn) = with_file(&vec![10; extents]);
        hold_file(&mut alone);
        let merged = stored(&alone, &runs(&alone, lsn)[0]);
        let cause = match plan(&alone, &merged) {
            Ok(planned) => {
                alone.fly(planned);
                None
            }
            Err(Unplanned::Refused(refusal)) => Some(refusal.state_cause()),
            Err(blocked) => panic!("{blocked:?}"),
        };
        assert_eq!(cause, refused, "{extents} extents");
        alone.land_all();
        let root = state::totals::exact(alone.snapshot(), state::ROOT_INODE).unwrap();
        assert_eq!(root.unwrap().sums.legal_holds, 1);
    }
}

/// FOLD-O3: the fold takes these merges for writes, all but the first.
#[test]
fn a_merge_keeps_what_is_known_about_an_object() {
    for (extents, has_checksum) in [(3, true), (200, true), (3, false)] {
        let mut alone = Alone::in_format(FORMAT);
        let mut whole = content((1..=extents).map(|id| alone.extent(id, 10)).collect());
        if !has_checksum {
            whole.crc32c = 0;
        }
        let put = v1::PutObject {
            etag: "etag".to_owned(),
            ..v1::PutObject::default()
        };
        let object = v1::ChangeObject {
            bucket: path(""),
            key: "f".to_owned(),
            content: Some(whole),
            change: Some(v1::change_object::Change::Put(put)),
            ..v1::ChangeObject::default()
        };
        alone.act(Op::ChangeObject(Box::new(object))).unwrap();
        let lsn = alone.act(merge_all()).unwrap();
        let planned = plan(&alone, &stored(&alone, &runs(&alone, lsn)[0])).unwrap();
        alone.fly(planned);
        alone.land_all();
        assert_eq!(alone.stat("f").unwrap().content.unwrap().extents.len(), 1);
        let get = v1::ObjectRequest {
            bucket: path(""),
            key: "f".to_owned(),
            view: None,
            wanted: Some(v1::object_request::Wanted::Get(v1::GetObject::default())),
        };
        let found = objects::read(alone.head(), Who::of(&alone.caller), &get).unwrap();
        let info = found.page.objects[0].info.as_ref().unwrap();
        assert_eq!(info.etag, "etag", "{extents} extents");
    }
}
