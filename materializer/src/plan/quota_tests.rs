//! Tests totals, quotas and reservations (FOLD-Q1 to FOLD-Q6). `against_model/quotas.rs` compares random runs.
use super::{PlanId, Unplanned, control};
use crate::alone::{Alone, inline, make, op, path, put, refold};
use crate::permit::tests::commands::{gate, user};
use crate::state::totals;
use crate::view::{MemoryView, View};
use dfs_wire::format::QUOTAS;
use dfs_wire::quotas::NO_LIMIT;
use dfs_wire::v1::change_rules::Change;
use dfs_wire::v1::mutate::Op;
use dfs_wire::{Code, Refusal, v1};
use std::sync::Arc;

fn change(at: &str, change: Change) -> Op {
    let (path, change) = (path(at), Some(change));
    Op::ChangeRules(Box::new(v1::ChangeRules { path, change }))
}

pub(crate) fn quota(at: &str, bytes_max: u64, entries_max: u64) -> Op {
    let quota = v1::QuotaChange {
        bytes_max: Some(bytes_max),
        entries_max: Some(entries_max),
    };
    change(at, Change::Quota(quota))
}

fn file(at: &str, bytes: usize) -> Op {
    put(at, inline(&vec![1; bytes]))
}

fn rename(from: &str, to: &str) -> Op {
    Op::Rename(v1::Rename {
        from: path(from),
        to: path(to),
        no_replace: false,
    })
}

fn remove(at: &str) -> Op {
    let (path, recursive) = (path(at), true);
    Op::Remove(v1::Remove { path, recursive })
}

/// Returns a cluster whose directory `q` may have 100 bytes and 10 entries.
fn limited() -> Alone {
    let mut alone = Alone::in_format(QUOTAS);
    alone.act(make("q")).unwrap();
    alone.act(quota("q", 100, 10)).unwrap();
    alone
}

fn sums(alone: &Alone, at: &str) -> v1::Totals {
    let inode = alone.stat(at).unwrap().inode;
    totals::exact(alone.snapshot(), inode)
        .unwrap()
        .unwrap()
        .sums
}

fn used(alone: &Alone, at: &str) -> (u64, u64) {
    let sums = sums(alone, at);
    (sums.bytes, sums.entries)
}

#[track_caller]
fn refusal<T: std::fmt::Debug>(answer: Result<T, Unplanned>) -> Refusal {
    match answer {
        Err(Unplanned::Refused(refusal)) => refusal,
        other => panic!("it was not refused: {other:?}"),
    }
}

#[track_caller]
fn assert_exceeds<T: std::fmt::Debug>(answer: Result<T, Unplanned>) {
    let refusal = refusal(answer);
    assert_eq!(
        refusal.state_cause(),
        v1::StateCause::QuotaExceeded,
        "{refusal}"
    );
    assert_eq!(
        (refusal.code(), refusal.is_retryable()),
        (Code::NoSpace, false)
    );
}

#[test]
fn a_quota_needs_the_format_and_the_role() {
    let mut alone = Alone::in_format(QUOTAS - 1);
    assert_eq!(refusal(alone.act(quota("", 1, 1))).code(), Code::State);
    alone.raise_format(QUOTAS);
    alone.caller = user(&gate(dfs_env::Env::real()), "alice");
    assert_eq!(refusal(alone.act(quota("", 1, 1))).code(), Code::Denied);
    assert!(!totals::are_used(alone.snapshot()).unwrap());
}

#[test]
fn only_the_counted_tree_has_totals_and_its_removal_is_one_record() {
    let mut alone = Alone::in_format(QUOTAS);
    for directory in ["q/a/b", "other"] {
        alone.act(make(directory)).unwrap();
    }
    for at in ["q/1", "q/2", "q/a/3", "q/a/b/4", "q/a/b/5", "other/6"] {
        alone.act(file(at, 10)).unwrap();
    }
    let first = alone.next_lsn;
    let set = alone.act(quota("q", 100, 10)).unwrap();
    assert!(set > first + 1, "the count takes several records");
    assert_eq!((used(&alone, "q"), used(&alone, "q/a")), ((50, 7), (30, 4)));
    for without in ["", "other"] {
        let inode = alone.stat(without).unwrap().inode;
        assert_eq!(totals::of(alone.snapshot(), inode).unwrap(), None);
    }
    assert_eq!(alone.act(remove("q/a")), Ok(set + 1));
    assert_eq!(used(&alone, "q"), (20, 2));
}

#[test]
fn a_directory_above_its_quota_can_only_become_smaller() {
    let mut alone = limited();
    alone.act(file("q/a", 100)).unwrap();
    assert_exceeds(alone.act(file("q/b", 1)));
    alone.act(quota("q", 10, 1)).unwrap();
    assert_exceeds(alone.act(make("q/d")));
    alone.act(file("q/a", 50)).unwrap();
    alone.act(rename("q/a", "q/b")).unwrap();
    assert_exceeds(alone.act(file("q/b", 51)));
    alone.act(quota("q", NO_LIMIT, NO_LIMIT)).unwrap();
    alone.act(file("q/c", 500)).unwrap();
}

#[test]
fn a_tree_is_counted_before_it_enters() {
    let mut alone = limited();
    alone.act(make("large/below")).unwrap();
    for at in ["large/1", "large/2", "large/below/3"] {
        alone.act(file(at, 40)).unwrap();
    }
    assert_exceeds(alone.act(rename("large", "q/large")));
    alone.act(remove("large/1")).unwrap();
    alone.act(rename("large", "q/large")).unwrap();
    assert_eq!(used(&alone, "q"), (80, 4));
}

#[test]
fn a_write_through_a_name_outside_counts_for_each_name_inside() {
    let mut alone = limited();
    alone.act(file("outside", 10)).unwrap();
    for to in ["q/one", "q/two"] {
        let (from, to) = (path("outside"), path(to));
        alone.act(Op::Link(v1::Link { from, to })).unwrap();
    }
    alone.act(file("outside", 50)).unwrap();
    assert_eq!(used(&alone, "q"), (100, 2));
    assert_exceeds(alone.act(file("outside", 51)));
    alone.act(remove("q/one")).unwrap();
    alone.act(file("outside", 51)).unwrap();
    assert_eq!(used(&alone, "q"), (51, 1));
}

/// FOLD-Q4: writers wait for each other only if the plans in flight decide.
#[test]
fn a_write_that_may_become_void_keeps_its_room_until_it_is_folded() {
    let mut alone = limited();
    let stored = v1::Content {
        size: 60,
        extents: vec![alone.extent(1, 60)],
        ..v1::Content::default()
    };
    let write = alone.plan(&op(put("q/void", stored)), None, None).unwrap();
    alone.fly(control::expire_session(&alone.context(), alone.session));
    alone.fly(write);
    let small = alone.plan(&op(file("q/small", 40)), None, None).unwrap();
    let newest = PlanId(alone.fly(small));
    let blocked = alone.plan(&op(file("q/late", 60)), None, None);
    assert_eq!(blocked, Err(Unplanned::Blocked(newest)));
    assert_exceeds(alone.plan(&op(file("q/huge", 101)), None, None));
    alone.land_all();
    assert_eq!(used(&alone, "q"), (40, 1));
    alone.act(file("q/late", 60)).unwrap();
}

#[test]
fn a_reservation_keeps_room_for_its_session_until_that_ends() {
    let mut alone = limited();
    alone.act(file("q/f", 0)).unwrap();
    let inode = alone.stat("q/f").unwrap().inode;
    let reserve = |least_bytes| {
        let asked = v1::Reserve {
            inode,
            least_bytes,
            wanted_bytes: 1000,
        };
        change("q/f", Change::Reserve(asked))
    };
    assert_exceeds(alone.act_in_session(reserve(101)));
    let done = alone.act_in_session(reserve(60)).unwrap();
    assert_eq!(
        (done.inode, done.entries),
        (alone.stat("q").unwrap().inode, 70)
    );
    assert_exceeds(alone.act(file("q/other", 31)));
    alone.act(file("q/other", 30)).unwrap();
    let grow = |min_size| {
        Op::WriteRanges(Box::new(v1::WriteRanges {
            path: path("q/f"),
            inode,
            min_size,
            ..v1::WriteRanges::default()
        }))
    };
    // The reservation is still spent after only an outer quota is left.
    alone.act(quota("", 100, 10)).unwrap();
    alone.act_in_session(grow(10)).unwrap();
    alone.act(quota("q", NO_LIMIT, 10)).unwrap();
    alone.act_in_session(grow(50)).unwrap();
    assert_exceeds(alone.act_in_session(grow(71)));
    let before = sums(&alone, "q");
    assert_eq!((before.bytes, before.reserved_bytes), (80, 20));
    alone.fly(control::expire_session(&alone.context(), alone.session));
    alone.land_all();
    while alone.release() {}
    assert_eq!(sums(&alone, "q").used_bytes(), 80);
}

/// FOLD-Q4: otherwise the rule would be set on totals that the move has made incomplete.
#[test]
fn the_first_rule_waits_for_a_move_into_a_directory_that_was_made_during_the_count() {
    let mut alone = Alone::in_format(QUOTAS);
    for directory in ["q", "tree/below"] {
        alone.act(make(directory)).unwrap();
    }
    let send = |alone: &mut Alone, request: Op| {
        let planned = alone.plan(&op(request), None, None);
        planned.map(|planned| PlanId(alone.fly(planned)))
    };
    send(&mut alone, quota("q", 100, 10)).unwrap();
    send(&mut alone, make("q/new")).unwrap();
    alone.land(1);
    let moved = send(&mut alone, rename("tree", "q/new/tree")).unwrap();
    alone.land(1);
    let early = send(&mut alone, quota("q", 100, 10));
    assert_eq!(early, Err(Unplanned::Blocked(moved)));
    alone.land_all();
    alone.act(quota("q", 100, 10)).unwrap();
    assert_eq!(used(&alone, "q"), (0, 3));
}

/// FOLD-X4: the fold remembers whether totals are used, and a replica may start again before or after the first count.
#[test]
fn a_restart_after_any_frame_gives_the_same_digest() {
    let mut alone = Alone::in_format(QUOTAS);
    for request in [
        make("q/a/b"),
        file("q/a/1", 10),
        file("q/a/b/2", 10),
        quota("q", 100, 10),
        file("q/a/b/2", 20),
        rename("q/a/b", "b"),
        remove("q/a"),
    ] {
        alone.act(request).unwrap();
    }
    for stop in 1..alone.frames.len() {
        let view: Arc<dyn View> = Arc::new(MemoryView::new());
        let (before, after) = alone.frames.split_at(stop);
        refold(view.clone(), before, |_| false).unwrap();
        let folder = refold(view, after, |_| false).unwrap();
        assert_eq!(folder.stamp(), alone.folder.stamp(), "after frame {stop}");
    }
}
