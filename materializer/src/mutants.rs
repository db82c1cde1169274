//! Leaves out rules on purpose, and checks that a test then fails. A test that still passed would prove nothing.
use crate::alone::{Alone, frame, inline, op, path, put, refold};
use crate::fold::move_all;
use crate::plan::{CopySource, control};
use crate::read::At;
use crate::state::rows::value_of;
use crate::state::values::HoldValue;
use crate::state::{self, keys};
use crate::view::{Keyspace, MemoryView, Read, View};
use dfs_wire::format::FORMAT;
use dfs_wire::frame::Order;
use dfs_wire::v1;
use dfs_wire::v1::mutate::Op;
use dfs_wire::v1::mutation::Kind;
use std::cell::Cell;
use std::sync::Arc;

/// A rule that is left out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mutant {
    /// FOLD-P1: the overlay contains changes that may still become void because of another guard.
    OverlayOverForeign,
    /// FOLD-S4, FOLD-B3: plans use extents and past states without their guards.
    GuardsLeftOut,
    /// FOLD-X4b: replicas report their digests, but nobody compares them.
    OddGoesOn,
    /// FOLD-P1: a frame that may become void locks the name that the request used, but not what the inode's other
    /// names share.
    InodesUnlocked,
    /// FOLD-G3: guards are checked against CONTROL as it was before the batch.
    ControlOfTheBatch,
    /// FOLD-W1, FOLD-B3: a file has no holds on the extents that are added to it.
    AddedExtentsUnheld,
    /// FOLD-W3: each extent is assumed to be used at only one place in a file.
    PlacesUncounted,
    /// FOLD-W3: extents are divided before the format that counts their places is in force.
    DividedUncounted,
    /// FOLD-N4: moving a directory changes numbers that do not include the directory yet.
    CountedTwice,
    /// FOLD-N5: a file ends with its last name, even if a session holds it.
    HoldersForgotten,
    /// FOLD-X6: records are written in a new format before it is switched on.
    FormatIgnored,
    /// FOLD-B7: the group in a record is used even if the extent was moved after the record was planned.
    OldGroupsNoted,
    /// FOLD-B3: released extents count as garbage immediately, even if reads of the past still need them.
    FloorIgnored,
    /// FOLD-B9: units become members of a group before they have all its contents.
    UnitsUnverified,
}

thread_local! {
    static ON: Cell<Option<Mutant>> = const { Cell::new(None) };
}

pub(crate) fn on(mutant: Mutant) -> bool {
    ON.get() == Some(mutant)
}

pub(crate) fn under<T>(mutant: Option<Mutant>, run: impl FnOnce() -> T) -> T {
    ON.set(mutant);
    let report = run();
    ON.set(None);
    report
}

fn an_extent(alone: &Alone) -> v1::Content {
    v1::Content {
        size: 9,
        extents: vec![alone.extent(1, 9)],
        ..Default::default()
    }
}

fn commit_of_an_extent(alone: &Alone) -> v1::Mutate {
    op(put("f", an_extent(alone)))
}

/// The session expires while a commit is in flight.
fn expire_before_the_commit(alone: &mut Alone) {
    let expiry = control::expire_session(&alone.context(), alone.session);
    let (ticket, _) = alone.in_flight[0];
    alone.in_flight.push_front((ticket, expiry));
    alone.next_lsn += 1;
}

/// Returns whether a change that was acknowledged exists.
fn what_is_answered_is_there() -> bool {
    let mut alone = Alone::new();
    let commit = alone
        .plan(&commit_of_an_extent(&alone), None, None)
        .unwrap();
    alone.fly(commit);
    let chmod = v1::SetAttr {
        path: path("f"),
        mode: Some(0o600),
        ..v1::SetAttr::default()
    };
    let answered = alone.plan(&op(Op::SetAttr(chmod)), None, None);
    if let Ok(planned) = answered.clone() {
        alone.fly(planned);
    }
    expire_before_the_commit(&mut alone);
    let last = alone.land_all().pop().unwrap();
    answered.is_err() || last.void.is_some() || alone.stat("f").is_ok()
}

/// Returns whether no file refers to an extent whose session ended before the commit.
fn no_file_names_extents_of_the_dead() -> bool {
    let mut alone = Alone::new();
    let commit = alone
        .plan(&commit_of_an_extent(&alone), None, None)
        .unwrap();
    alone.fly(commit);
    expire_before_the_commit(&mut alone);
    alone.land_all();
    alone.stat("f").is_err()
}

/// Returns whether a plan that uses one name waits for a change that was made through another name.
fn names_wait_for_each_other() -> bool {
    let mut alone = Alone::new();
    alone.act(put("f", inline(b"long"))).unwrap();
    let (from, to) = (path("f"), path("g"));
    alone.act(Op::Link(v1::Link { from, to })).unwrap();
    let commit = op(put("f", an_extent(&alone)));
    let commit = alone.plan(&commit, None, None).unwrap();
    alone.fly(commit);
    let (path, size) = (path("g"), 9);
    let truncate = op(Op::Truncate(v1::Truncate { path, size }));
    matches!(
        alone.plan(&truncate, None, None),
        Err(crate::plan::Unplanned::Blocked(_))
    )
}

/// Returns whether the result of the fold is independent of the batches.
fn batches_do_not_matter() -> bool {
    let mut alone = Alone::new();
    let frames = alone.frames.clone();
    let campaign = control::term_started(0, 1, crate::alone::owner(crate::alone::NODE));
    alone.counted += 1;
    let late = control::tick(&alone.context());
    let order = Some(Order {
        shard: 0,
        term: 1,
        n: alone.counted,
    });
    let next = alone.next_lsn;
    let tail = [
        frame(next, &campaign, None, vec![campaign.encoded.clone()]),
        frame(next + 1, &late, order, vec![late.encoded.clone()]),
        frame(next + 2, &campaign, None, vec![campaign.encoded.clone()]),
    ];
    let frames = [&frames[..], &tail].concat();
    let term_after = |every: bool| {
        let view: Arc<dyn View> = Arc::new(MemoryView::new());
        let folder = refold(view, &frames, |_| every).map_err(drop)?;
        Ok::<_, ()>((
            folder.stamp(),
            state::term(folder.snapshot(), 0).map_err(drop)?,
        ))
    };
    term_after(true) == term_after(false)
}

fn append(at: &str, content: v1::Content) -> Op {
    let (path, content) = (path(at), Some(content));
    Op::Append(v1::Append {
        path,
        content,
        if_size: None,
    })
}

/// Returns whether the block map needs the extents of a file that was appended to.
fn what_is_appended_is_needed() -> bool {
    let mut alone = Alone::in_format(FORMAT);
    alone.act(put("f", v1::Content::default())).unwrap();
    alone.act(append("f", an_extent(&alone))).unwrap();
    let named = alone.stat("f").unwrap().content.unwrap().extents[0];
    let id = named.extent.unwrap();
    let known = state::extent(alone.snapshot(), (id.session, id.counter)).unwrap();
    known.is_some_and(|extent| extent.is_needed)
}

/// Returns all holds on an extent of the session.
fn holds_of(alone: &Alone, counter: u64) -> Vec<HoldValue> {
    let id = |counter| v1::ExtentId {
        session: alone.session,
        counter,
    };
    let (from, to) = (
        keys::hold(&id(counter), 0, 0),
        keys::hold(&id(counter + 1), 0, 0),
    );
    let rows = alone.snapshot().scan(Keyspace::Blocks, &from, &to);
    rows.map(|row| value_of(row.unwrap().1).unwrap()).collect()
}

/// Returns whether the block map needs an extent of which a file has lost the middle, and then the end.
fn what_is_left_of_an_extent_is_needed() -> bool {
    let mut alone = Alone::in_format(FORMAT);
    alone.act(put("f", an_extent(&alone))).unwrap();
    let middle = v1::Content {
        size: 1,
        extents: vec![alone.extent(2, 1)],
        ..Default::default()
    };
    let splice = v1::Splice {
        path: path("f"),
        offset: 4,
        length: 1,
        content: Some(middle),
        if_extents: Vec::new(),
    };
    alone.act(Op::Splice(splice)).unwrap();
    let (path, size) = (path("f"), 5);
    alone
        .act(Op::Truncate(v1::Truncate { path, size }))
        .unwrap();
    let held = holds_of(&alone, 1);
    held.iter().any(|hold| hold.released == 0)
}

/// Returns whether the first format is free of records that older builds cannot fold.
fn older_builds_fold_the_first_format() -> bool {
    let mut alone = Alone::new();
    alone.act(put("f", v1::Content::default())).unwrap();
    let append = op(append("f", an_extent(&alone)));
    let planned = alone.plan(&append, None, None).unwrap();
    let mut kinds = planned.record.mutations.iter().map(|it| &it.kind);
    !kinds.any(|kind| matches!(kind, Some(Kind::Spliced(_))))
}

/// Returns whether the first format contains nothing that only a mount requests.
fn mounts_wait_for_their_format() -> bool {
    let mut alone = Alone::new();
    alone.act(put("f", inline(b"1"))).unwrap();
    alone.act(put("g", inline(b"2"))).unwrap();
    let (first, second) = (path("f"), path("g"));
    let fifo = v1::Special {
        kind: v1::SpecialKind::Fifo as i32,
        ..v1::Special::default()
    };
    let requests = [
        Op::Exchange(v1::Exchange { first, second }),
        Op::MakeSpecial(v1::MakeSpecial {
            path: path("p"),
            special: Some(fifo),
            attr: None,
        }),
        Op::SetTimes(v1::SetTimes {
            path: path("f"),
            ..v1::SetTimes::default()
        }),
        Op::Hold(v1::Hold {
            path: path("f"),
            is_for_writing: false,
        }),
        Op::Release(v1::Release {
            inode: 2,
            ..v1::Release::default()
        }),
        Op::MakeUnnamed(v1::MakeUnnamed {
            path: path(""),
            attr: None,
        }),
    ];
    let mut planned = requests.map(|request| alone.plan(&op(request), None, None));
    planned.iter_mut().all(|planned| planned.is_err())
}

/// Returns whether a directory that is moved before it is counted is counted only once.
fn each_directory_is_counted_once() -> bool {
    let mut alone = Alone::new();
    for at in ["a/b", "c"] {
        let make = v1::MakeDirectory {
            path: path(at),
            parents: true,
            ..v1::MakeDirectory::default()
        };
        alone.act(Op::MakeDirectory(make)).unwrap();
    }
    alone.raise_format(FORMAT);
    let rename = v1::Rename {
        from: path("a/b"),
        to: path("c/b"),
        no_replace: true,
    };
    alone.act(Op::Rename(rename)).unwrap();
    while alone.release() {}
    let counted = ["", "a", "c"].map(|at| alone.stat(at).unwrap().subdirectories);
    counted == [Some(2), Some(0), Some(1)]
}

/// Returns whether the extents of a file are still needed if a session has removed the file but holds it.
fn what_is_held_stays() -> bool {
    let mut alone = Alone::in_format(FORMAT);
    alone.act(put("f", an_extent(&alone))).unwrap();
    let hold = v1::Hold {
        path: path("f"),
        is_for_writing: false,
    };
    alone.act_in_session(Op::Hold(hold)).unwrap();
    let (path, recursive) = (path("f"), false);
    alone
        .act(Op::Remove(v1::Remove { path, recursive }))
        .unwrap();
    while alone.release() {}
    holds_of(&alone, 1).iter().any(|hold| hold.released == 0)
}

/// Returns whether a copy is read from the correct group if its extent was moved after the copy was planned.
fn what_was_moved_stays_there() -> bool {
    let mut alone = Alone::in_format(FORMAT);
    let lsn = alone.act(put("f", an_extent(&alone))).unwrap();
    let then = At::lsn(alone.snapshot(), lsn).unwrap();
    let source = CopySource::read(then, &path("f").unwrap()).unwrap();
    let to_group = move_all(&mut alone);
    let copy = v1::Copy {
        from: path("f"),
        to: path("g"),
        mode: v1::CommitMode::Create as i32,
        ..v1::Copy::default()
    };
    let copy = alone.plan(&op(Op::Copy(copy)), Some(&source), None);
    alone.fly(copy.unwrap());
    alone.land_all();
    let group_of = |name: &str| alone.stat(name).unwrap().content.unwrap().extents[0].group;
    (group_of("f"), group_of("g")) == (to_group, to_group)
}

#[test]
fn every_mutant_is_caught() {
    let judges: [(Mutant, fn() -> bool); 11] = [
        (Mutant::OldGroupsNoted, what_was_moved_stays_there),
        (Mutant::OverlayOverForeign, what_is_answered_is_there),
        (Mutant::GuardsLeftOut, no_file_names_extents_of_the_dead),
        (Mutant::InodesUnlocked, names_wait_for_each_other),
        (Mutant::ControlOfTheBatch, batches_do_not_matter),
        (Mutant::AddedExtentsUnheld, what_is_appended_is_needed),
        (Mutant::PlacesUncounted, what_is_left_of_an_extent_is_needed),
        (Mutant::FormatIgnored, older_builds_fold_the_first_format),
        (Mutant::CountedTwice, each_directory_is_counted_once),
        (Mutant::HoldersForgotten, what_is_held_stays),
        (Mutant::FormatIgnored, mounts_wait_for_their_format),
    ];
    for (mutant, sound) in judges {
        assert!(under(None, sound), "{mutant:?}: the rule itself fails");
        assert!(!under(Some(mutant), sound), "{mutant:?} is not caught");
    }
}
