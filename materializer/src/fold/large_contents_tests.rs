//! Contents with so many extents that several records copy and release them (FOLD-W4, FOLD-W5).
use crate::alone::{Alone, op, path};
use crate::plan::{self, CopySource, Retention, Unplanned};
use crate::read::{self, At};
use crate::state::keys::HOLDS_END;
use crate::state::rows::value_of;
use crate::state::values::HoldValue;
use crate::state::{self, content};
use crate::view::{Keyspace, Read, STAMP_KEY};
use dfs_wire::format::FORMAT;
use dfs_wire::v1::mutate::Op;
use dfs_wire::{Code, v1};

const MANY: u64 = 3000;

fn file_of_many(alone: &mut Alone) -> v1::Content {
    let extents: Vec<_> = (0..MANY).map(|counter| alone.extent(counter, 10)).collect();
    let content = v1::Content {
        size: MANY * 10,
        extents,
        ..v1::Content::default()
    };
    let commit = v1::Commit {
        path: path("a"),
        content: Some(content.clone()),
        mode: v1::CommitMode::Create as i32,
        ..v1::Commit::default()
    };
    alone.act(Op::Commit(commit)).unwrap();
    content
}

fn copy() -> Op {
    Op::Copy(v1::Copy {
        from: path("a"),
        to: path("b"),
        mode: v1::CommitMode::Replace as i32,
        ..v1::Copy::default()
    })
}

fn truncate(at: &str, size: u64) -> Op {
    let path = path(at);
    Op::Truncate(v1::Truncate { path, size })
}

fn remove(at: &str) -> Op {
    let (path, recursive) = (path(at), false);
    Op::Remove(v1::Remove { path, recursive })
}

/// Counts all holds, and the holds that are not released.
fn holds(alone: &Alone) -> (usize, usize) {
    let rows = alone.snapshot().scan(Keyspace::Blocks, &[], HOLDS_END);
    let holds: Vec<HoldValue> = rows.map(|row| value_of(row.unwrap().1).unwrap()).collect();
    let living = holds.iter().filter(|hold| hold.released == 0);
    (holds.len(), living.count())
}

fn content_at(alone: &Alone, at: &str, lsn: u64) -> v1::Content {
    let then = At::lsn(alone.snapshot(), lsn).unwrap();
    let entry = read::stat(then, &path(at).unwrap(), true);
    entry.unwrap().content.unwrap()
}

/// FOLD-W5: the record of a copy and each fold step stay small for a large file. Readers see the complete copy
/// immediately, even if the original changes.
#[test]
fn a_large_copy_is_whole_at_once_and_copied_in_bounded_steps() {
    for of_the_past in [false, true] {
        let mut alone = Alone::in_format(FORMAT);
        let content = file_of_many(&mut alone);
        let made = alone.snapshot().stamp.lsn;
        if of_the_past {
            alone.act(remove("a")).unwrap();
            alone.release();
        }
        let then = At::lsn(alone.snapshot(), made).unwrap();
        let source = CopySource::read(then, &path("a").unwrap()).unwrap();
        let source = of_the_past.then_some(&source);
        let planned = alone.plan(&op(copy()), source, None).unwrap();
        assert!(planned.encoded.len() < 4096, "{}", planned.encoded.len());
        let copied = alone.fly(planned);
        alone.land_all();
        if !of_the_past {
            alone.act(truncate("a", 15)).unwrap();
            alone.act(remove("a")).unwrap();
        }
        let (mut before, _) = holds(&alone);
        while content::next_remains(alone.snapshot()).unwrap().is_some() {
            assert_eq!(alone.stat("b").unwrap().content.unwrap(), content);
            assert_eq!(content_at(&alone, "b", copied), content);
            assert!(alone.release());
            let (now, _) = holds(&alone);
            assert!(now <= before + 1024, "{before} {now}");
            before = now;
        }
        assert_eq!(content_at(&alone, "b", copied), content);
        assert_eq!(holds(&alone).1, MANY as usize);
    }
}

/// FOLD-W5: the rest of the file would begin with rows that do not exist yet.
#[test]
fn many_extents_are_cut_from_a_copy_only_when_it_is_complete() {
    let mut alone = Alone::in_format(FORMAT);
    let size = file_of_many(&mut alone).size;
    alone.act(copy()).unwrap();
    for first in [MANY, MANY + 800] {
        let extents = (first..first + 800)
            .map(|counter| alone.extent(counter, 10))
            .collect();
        let content = Some(v1::Content {
            size: 8000,
            extents,
            ..v1::Content::default()
        });
        let (path, if_size) = (path("b"), None);
        alone
            .act(Op::Append(v1::Append {
                path,
                content,
                if_size,
            }))
            .unwrap();
    }
    let cut = truncate("b", size + 2000);
    let refused = alone.act(cut.clone());
    assert!(
        matches!(&refused, Err(Unplanned::Refused(it)) if it.code() == Code::Busy),
        "{refused:?}"
    );
    while alone.release() {}
    alone.act(cut).unwrap();
}

/// FOLD-W5: until its extents are copied, only the end of the file can change.
#[test]
fn a_copy_can_be_appended_to_at_once() {
    let mut alone = Alone::in_format(FORMAT);
    let content = file_of_many(&mut alone);
    alone.act(copy()).unwrap();
    for counter in MANY..MANY + 50 {
        let added = v1::Content {
            size: 10,
            extents: vec![alone.extent(counter, 10)],
            ..v1::Content::default()
        };
        let (path, content) = (path("b"), Some(added));
        let append = v1::Append {
            path,
            content,
            if_size: None,
        };
        alone.act(Op::Append(append)).unwrap();
    }
    let appended = alone.stat("b").unwrap().content.unwrap();
    assert_eq!(appended.extents[..MANY as usize], content.extents);
    assert_eq!(appended.extents.len(), MANY as usize + 50);
    let refused = alone.act(truncate("b", 15));
    let is_busy = |refused: &Unplanned| matches!(refused, Unplanned::Refused(refusal) if refusal.code() == Code::Busy);
    assert!(refused.as_ref().is_err_and(is_busy), "{refused:?}");
    while alone.release() {}
    assert_eq!(alone.stat("b").unwrap().content.unwrap(), appended);
    alone.act(truncate("b", 15)).unwrap();
    while alone.release() {}
    assert_eq!(alone.stat("b").unwrap().content.unwrap().extents.len(), 2);
    assert_eq!(holds(&alone).1, MANY as usize + 2);
}

/// FOLD-W5, FOLD-B3: what is still being copied remains readable.
#[test]
fn the_floor_waits_for_copies() {
    let mut alone = Alone::in_format(FORMAT);
    let content = file_of_many(&mut alone);
    let copied = alone.act(copy()).unwrap();
    alone.act(remove("a")).unwrap();
    alone.release();
    let last = alone.snapshot().stamp.lsn;
    let all = Retention {
        time_us: 1,
        bytes: 0,
    };
    let next = |alone: &Alone| plan::next_floor(alone.snapshot(), all, u64::MAX).unwrap();
    assert_eq!(next(&alone), Some(copied - 1));
    let moved = plan::control::floor_moved(&alone.context(), last);
    alone.fly(moved.clone());
    alone.land_all();
    assert_eq!(state::floor(alone.snapshot()).unwrap(), copied - 1);
    assert_eq!(next(&alone), None);
    while alone.release() {}
    alone.fly(moved);
    alone.land_all();
    assert_eq!(state::floor(alone.snapshot()).unwrap(), last);
    assert_eq!(alone.stat("b").unwrap().content.unwrap(), content);
}

/// FOLD-W4: each step releases only a limited number of the extents that a truncate removes, or that a write at the
/// end replaces.
#[test]
fn many_extents_are_cut_off_in_bounded_steps() {
    for (kept, put) in [(15, 0), (640, 0), (12_345, 0), (15, 2), (12_345, 2)] {
        let mut alone = Alone::in_format(FORMAT);
        let before = file_of_many(&mut alone);
        let made = alone.snapshot().stamp.lsn;
        let added: Vec<_> = (MANY..MANY + put)
            .map(|counter| alone.extent(counter, 10))
            .collect();
        let splice = Op::Splice(v1::Splice {
            path: path("a"),
            offset: kept,
            length: u64::MAX,
            content: Some(v1::Content {
                size: put * 10,
                extents: added.clone(),
                ..v1::Content::default()
            }),
            if_extents: Vec::new(),
        });
        alone
            .act(if put == 0 {
                truncate("a", kept)
            } else {
                splice
            })
            .unwrap();
        let left = kept.div_ceil(10) as usize;
        let mut wanted = before.extents[..left].to_vec();
        wanted[left - 1].length = 10 - (left as u64 * 10 - kept) as u32;
        wanted.extend(added);
        let (_, mut held) = holds(&alone);
        assert!(held >= MANY as usize - 64, "{held}");
        while content::next_remains(alone.snapshot()).unwrap().is_some() {
            assert_eq!(alone.stat("a").unwrap().content.unwrap().extents, wanted);
            assert!(alone.release());
            let (_, now) = holds(&alone);
            assert!(now + 1024 >= held, "{held} {now}");
            held = now;
        }
        let after = alone.stat("a").unwrap();
        assert_eq!(after.size, kept + put * 10);
        assert_eq!(after.content.unwrap().extents, wanted);
        assert_eq!(held, wanted.len());
        assert_eq!(content_at(&alone, "a", made), before);
        alone.act(remove("a")).unwrap();
        while alone.release() {}
        assert_eq!(holds(&alone).1, 0);
    }
}

/// FOLD-W4, FOLD-W5: if a file is removed while its extents are being copied or released, nothing of it remains.
#[test]
fn a_file_is_removed_while_its_extents_are_copied() {
    for size in [15, 640, 1290, 12_345] {
        for steps in 0..3 {
            let mut alone = Alone::in_format(FORMAT);
            file_of_many(&mut alone);
            alone.act(copy()).unwrap();
            alone.act(truncate("a", size)).unwrap();
            for _ in 0..steps {
                alone.release();
            }
            alone.act(remove("a")).unwrap();
            alone.act(remove("b")).unwrap();
            while alone.release() {}
            assert_eq!(holds(&alone).1, 0, "{size} {steps}");
            let rows = alone.snapshot().scan(Keyspace::Head, &[], STAMP_KEY);
            assert_eq!(rows.count(), 2, "the root, and its own row");
        }
    }
}

/// FOLD-W4: no step of the fold replaces more extents than that.
#[test]
fn a_write_in_the_middle_replaces_a_bounded_number_of_extents() {
    let mut alone = Alone::in_format(FORMAT);
    file_of_many(&mut alone);
    let mut zeros = |length: u32| {
        let hole = v1::ExtentRef {
            length,
            ..v1::ExtentRef::default()
        };
        let splice = v1::Splice {
            path: path("a"),
            offset: 5,
            length: length.into(),
            content: Some(v1::Content {
                size: length.into(),
                extents: vec![hole],
                ..v1::Content::default()
            }),
            if_extents: Vec::new(),
        };
        alone.act(Op::Splice(splice))
    };
    let refused = zeros(11_000).unwrap_err();
    assert!(matches!(refused, Unplanned::Refused(refusal) if refusal.code() == Code::Invalid));
    zeros(10_000).unwrap();
}
