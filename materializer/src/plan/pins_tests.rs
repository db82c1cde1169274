//! Tests the rules of named pins, and of directories without history (FOLD-K1 to FOLD-K9).
mod limits;
mod random;

use super::pins::{Due, PinDuty, plan_duty};
use super::reap::{self, Reaping, of_extents};
use super::{CopySource, Planned, Planning, Retention, Unplanned, control, next_floor};
use crate::alone::{Alone, log_time_us, make, op, owner, path, put};
use crate::permit::tests::commands::{change, gate, user};
use crate::read::{self, At};
use crate::state::detached::{Descent, detached};
use crate::state::swept::Sweep;
use crate::state::{self, Kept};
use dfs_wire::format::{FORMAT, USERS};
use dfs_wire::pins::HISTORY_ATTRIBUTE;
use dfs_wire::v1::change_pin::Change;
use dfs_wire::v1::mutate::Op;
use dfs_wire::v1::{NamedPinKind, PinId, PinPolicy, PinState};
use dfs_wire::{Code, Refusal, v1};

/// The length of each extent.
const LENGTH: u32 = 10;

/// A shard, with the work that its machinery would do.
pub(crate) struct Rig {
    pub(crate) alone: Alone,
    pub(crate) extents: u64,
    sessions: u8,
}

fn id(pin: &str) -> PinId {
    pin.parse().unwrap()
}

fn pin_op(pin: &str, change: Change) -> Op {
    let (id, change) = (Some(id(pin)), Some(change));
    Op::ChangePin(Box::new(v1::ChangePin { id, change }))
}

pub(super) fn create_with(pin: &str, at: &str, lsn: u64, options: v1::PinOptions) -> Op {
    let create = v1::CreatePin {
        path: at.as_bytes().to_vec().into(),
        lsn,
        options: Some(options),
        ..v1::CreatePin::default()
    };
    pin_op(pin, Change::Create(create))
}

pub(crate) fn create(pin: &str, lsn: u64) -> Op {
    create_with(pin, "", lsn, v1::PinOptions::default())
}

fn to(lsn: u64) -> v1::MovePin {
    let position = Default::default();
    v1::MovePin { lsn, position }
}

pub(crate) fn unpin(pin: &str) -> Op {
    pin_op(pin, Change::Remove(true))
}

pub(crate) fn remove(at: &str) -> Op {
    let (path, recursive) = (path(at), true);
    Op::Remove(v1::Remove { path, recursive })
}

pub(crate) fn history(at: &str, value: &'static str) -> Op {
    let (name, value) = (HISTORY_ATTRIBUTE.into(), value.into());
    Op::SetXattr(v1::SetXattr {
        path: path(at),
        set: vec![v1::Xattr { name, value }],
        remove: Vec::new(),
    })
}

pub(crate) fn copy(from: &str, to: &str) -> Op {
    Op::Copy(v1::Copy {
        from: path(from),
        to: path(to),
        mode: v1::CommitMode::Replace as i32,
        ..v1::Copy::default()
    })
}

fn refusal(unplanned: Unplanned) -> Refusal {
    match unplanned {
        Unplanned::Refused(refusal) => refusal,
        Unplanned::Blocked(_) => panic!("nothing is in flight"),
    }
}

impl Rig {
    pub(crate) fn new() -> Rig {
        Rig::in_format(FORMAT)
    }

    pub(crate) fn in_format(format: u32) -> Rig {
        let mut alone = Alone::in_format(format);
        while alone.release() {}
        Rig {
            alone,
            extents: 0,
            sessions: 1,
        }
    }

    pub(crate) fn act(&mut self, request: Op) -> u64 {
        self.alone.act(request).unwrap()
    }

    pub(crate) fn divide_block_map(&mut self) -> u64 {
        let change = Some(v1::change_shards::Change::BucketCopies(2));
        self.act(Op::ChangeShards(v1::ChangeShards { change }))
    }

    pub(super) fn refused(&mut self, request: Op) -> Code {
        refusal(self.alone.act(request).unwrap_err()).code()
    }

    /// Returns whether the record took effect.
    pub(crate) fn apply(&mut self, planned: Planned) -> bool {
        self.alone.fly(planned);
        self.alone.land_all().iter().all(|it| it.void.is_none())
    }

    pub(crate) fn last(&self) -> u64 {
        self.alone.snapshot().stamp.lsn
    }

    pub(super) fn file(&mut self, at: &str, extents: u64) -> Op {
        let first = self.extents;
        self.extents += extents;
        let all = (first..self.extents).map(|n| self.alone.extent(n, LENGTH));
        let content = v1::Content {
            size: extents * u64::from(LENGTH),
            extents: all.collect(),
            ..v1::Content::default()
        };
        put(at, content)
    }

    pub(crate) fn write(&mut self, at: &str, extents: u64) -> u64 {
        let request = self.file(at, extents);
        self.act(request)
    }

    fn read(&self, at: &str, lsn: u64) -> Result<v1::Entry, Refusal> {
        read::stat(
            At::lsn(self.alone.snapshot(), lsn)?,
            &path(at).unwrap(),
            true,
        )
    }

    fn source(&self, at: &str, lsn: u64) -> Result<CopySource, Refusal> {
        CopySource::read(At::lsn(self.alone.snapshot(), lsn)?, &path(at).unwrap())
    }

    fn pin(&self, pin: &str) -> v1::NamedPin {
        state::pins::get(self.alone.snapshot(), &id(pin))
            .unwrap()
            .unwrap()
    }

    pub(crate) fn move_floor(&mut self, lsn: u64) {
        self.apply(control::floor_moved(&self.alone.context(), lsn));
    }

    pub(super) fn floor(&self) -> u64 {
        state::floor(self.alone.snapshot()).unwrap()
    }

    pub(crate) fn reap(&mut self, reaping: &Reaping) {
        let planned = reap::reap(reaping, true, &self.alone.overlay, &self.alone.context());
        self.apply(planned.unwrap());
    }

    /// Ends the session, reaps and sweeps. Large contents are neither copied nor released.
    pub(crate) fn collect(&mut self) {
        let ended = vec![self.alone.session];
        self.apply(control::end_sessions(&self.alone.context(), ended));
        self.sessions += 1;
        self.alone.session = self.alone.open_session(self.sessions);
        for directory in detached(self.alone.snapshot(), &[], usize::MAX).unwrap().0 {
            let mut descent = Descent::new(directory);
            loop {
                let entries = descent.next(self.alone.snapshot(), 3).unwrap();
                if entries.is_empty() {
                    break;
                }
                self.reap(&Reaping::Entries(directory.tree, entries));
            }
            self.reap(&Reaping::Directory(directory));
        }
        let found = state::garbage(self.alone.snapshot(), (0, 0), usize::MAX).unwrap();
        for reaping in of_extents(&found.garbage) {
            self.reap(&reaping);
        }
        while let Some(ended) = reap::next_end(self.alone.snapshot()).unwrap() {
            self.reap(&ended);
        }
        let mut sweep = Sweep::new(Kept::of(self.alone.snapshot()).unwrap());
        while let Some(gone) = sweep.step(self.alone.snapshot()).unwrap() {
            self.alone.view.forget(gone).unwrap();
        }
        // The next state lacks the rows.
        self.apply(control::tick(&self.alone.context()));
    }

    pub(crate) fn forget_all(&mut self) {
        self.move_floor(self.last());
        self.collect();
    }

    /// Returns the counters of the extents in the block map.
    pub(crate) fn stored(&self) -> Vec<u64> {
        let (extents, _) = state::extents(self.alone.snapshot(), (0, 0), usize::MAX).unwrap();
        extents.iter().map(|extent| extent.id.1).collect()
    }

    fn costs(&self) -> Vec<String> {
        let space = read::space(self.alone.snapshot(), &v1::SpaceRequest::default()).unwrap();
        let costs = space.pin_costs.into_iter();
        costs
            .map(|it| format!("{} {}", it.id.unwrap(), it.stored_bytes))
            .collect()
    }

    /// Returns whether the duty made a record.
    fn duty(&mut self, pin: &str, due: Due) -> bool {
        let planning = Planning {
            overlay: &self.alone.overlay,
            folded: self.alone.snapshot(),
        };
        let duty = PinDuty { id: id(pin), due };
        let planned = plan_duty(planning, &duty, &self.alone.context()).unwrap();
        planned.is_some_and(|planned| self.apply(planned))
    }

    fn measured(&mut self, pin: &str, used_bytes: u64) -> bool {
        let until_lsn = self.last() + 1;
        self.duty(
            pin,
            Due::Measured {
                used_bytes,
                until_lsn,
            },
        )
    }
}

#[test]
fn an_older_format_has_neither_pins_nor_directories_without_history() {
    let mut alone = Alone::in_format(USERS);
    for request in [create("snapshot/a", 0), history("", "off")] {
        assert_eq!(refusal(alone.act(request).unwrap_err()).code(), Code::State);
    }
}

#[test]
fn a_snapshot_keeps_exactly_one_lsn_until_it_is_removed() {
    let mut rig = Rig::new();
    rig.write("f", 1);
    let written = rig.write("f", 1);
    let pinned = rig.act(create("snapshot/a", 0));
    for _ in 0..9 {
        rig.write("f", 1);
    }
    rig.forget_all();
    assert_eq!(rig.stored(), [1, 10]);
    assert_eq!(rig.read("f", pinned).unwrap().lsn, written);
    for lsn in [pinned - 1, pinned + 1] {
        assert_eq!(rig.read("f", lsn).unwrap_err().code(), Code::Trimmed);
    }
    let at_time = read::readable_at(rig.alone.snapshot(), log_time_us(pinned));
    assert_eq!(at_time.unwrap(), pinned);
    assert_eq!(rig.costs(), ["snapshot/a 10"]);

    assert_eq!(rig.refused(create("snapshot/a", 0)), Code::Exists);
    assert_eq!(
        rig.refused(create("snapshot/second", pinned + 1)),
        Code::Trimmed
    );
    assert_eq!(rig.refused(create("consumer/c", pinned)), Code::Trimmed);
    rig.act(create("snapshot/second", pinned));
    assert!(rig.costs().is_empty(), "neither keeps it alone");
    rig.act(unpin("snapshot/a"));
    rig.collect();
    assert_eq!(rig.stored(), [1, 10]);

    let late = rig
        .alone
        .plan(&op(create("snapshot/late", pinned)), None, None);
    rig.act(unpin("snapshot/second"));
    assert!(!rig.apply(late.unwrap()), "its guard fails");
    rig.collect();
    assert_eq!(rig.stored(), [10]);
}

/// FOLD-K2: the index of times keeps the row of a snapshot, which says nothing about a later promotion or restore.
#[test]
fn a_snapshot_before_a_renewal_does_not_contradict_it_below_the_floor() {
    let mut rig = Rig::new();
    rig.act(create("snapshot/a", 0));
    let lsns: Vec<u64> = (0..18).map(|_| rig.write("f", 1)).collect();
    let renewed = lsns[9];
    let predates =
        |rig: &Rig, time_us| read::predates_renewal(rig.alone.snapshot(), renewed, time_us);
    let time_us = log_time_us(renewed);
    assert_eq!(predates(&rig, time_us), Ok(false));
    assert_eq!(predates(&rig, time_us + 1), Ok(true));

    rig.forget_all();
    let swept = read::moment_of(rig.alone.snapshot(), renewed).unwrap();
    assert!((1..time_us).contains(&swept.log_time_us), "{swept:?}");
    assert_eq!(predates(&rig, time_us), Ok(false));
    assert_eq!(predates(&rig, log_time_us(rig.last()) + 1), Ok(true));
}

/// FOLD-W5: the rows and extents of the source stay until the copy has its own.
#[test]
fn a_large_copy_survives_the_removal_of_its_snapshot() {
    let mut rig = Rig::new();
    rig.write("f", 200);
    let pinned = rig.act(create("snapshot/a", 0));
    let content = rig.read("f", pinned).unwrap().content;
    rig.act(remove("f"));
    while rig.alone.release() {}
    rig.forget_all();
    let source = rig.source("f", pinned).unwrap();
    let planned = rig.alone.plan(&op(copy("f", "g")), Some(&source), None);
    assert!(rig.apply(planned.unwrap()));
    rig.act(unpin("snapshot/a"));
    rig.collect();
    while rig.alone.release() {}
    rig.forget_all();
    assert_eq!(rig.alone.stat("g").unwrap().content, content);
    assert_eq!(rig.stored().len(), 200);
}

#[test]
fn a_range_pin_holds_the_floor_back_and_pays_for_removed_directories() {
    let mut rig = Rig::new();
    rig.act(make("d"));
    rig.write("d/f", 2);
    let begun = rig.act(create("consumer/c", 0));
    rig.act(create("archive/a", begun));
    rig.act(remove("d"));
    rig.forget_all();
    rig.forget_all();
    assert_eq!(rig.floor(), begun);
    assert_eq!(rig.read("d/f", begun).unwrap().extents, 2);
    assert_eq!(rig.costs(), ["consumer/c 20", "archive/a 20"]);

    rig.act(unpin("archive/a"));
    let retention = Retention::default();
    assert_eq!(
        next_floor(rig.alone.snapshot(), retention, 0).unwrap(),
        None
    );
    let advance = v1::Mutate {
        if_lsn: Some(begun),
        ..op(pin_op("consumer/c", Change::Advance(to(rig.last()))))
    };
    let planned = rig.alone.plan(&advance, None, None).unwrap();
    rig.alone.fly(planned);
    let waits = rig.alone.plan(&advance, None, None);
    assert!(matches!(waits, Err(Unplanned::Blocked(_))));
    rig.alone.land_all();
    let stale = rig.alone.plan(&advance, None, None).unwrap_err();
    assert_eq!(refusal(stale).code(), Code::Conflict);
    let back = pin_op("consumer/c", Change::Advance(to(begun)));
    assert_eq!(rig.refused(back), Code::Invalid);

    let next = next_floor(rig.alone.snapshot(), retention, 0).unwrap();
    rig.move_floor(next.unwrap());
    rig.collect();
    assert!(rig.stored().is_empty());
    let seek = pin_op("consumer/c", Change::Seek(to(begun)));
    assert_eq!(rig.refused(seek), Code::Trimmed);
}

/// FOLD-K4: the second snapshot lets the log be trimmed, also if its record overtakes that of the pin.
#[test]
fn a_range_pin_cannot_begin_where_the_log_may_be_trimmed() {
    let mut rig = Rig::new();
    let early = rig.write("f", 1);
    let late = rig.alone.plan(&op(create("consumer/c", early)), None, None);
    for _ in 0..2 {
        let taken = v1::SnapshotTaken {
            lsn: rig.write("f", 1),
            ..v1::SnapshotTaken::default()
        };
        let taken = control::snapshot_taken(&rig.alone.context(), rig.alone.session, taken);
        assert!(rig.apply(taken.unwrap()));
    }
    assert!(!rig.apply(late.unwrap()));
    assert_eq!(rig.refused(create("consumer/c", early)), Code::Trimmed);
    rig.act(create("consumer/c", early + 1));
}

#[test]
fn each_policy_acts_beyond_the_budget_and_leaves_a_trace() {
    let mut rig = Rig::new();
    let begun = rig.last();
    for policy in [PinPolicy::Drop, PinPolicy::Restart, PinPolicy::Block] {
        let options = v1::PinOptions {
            budget_bytes: Some(100),
            policy: Some(policy as i32),
            ..v1::PinOptions::default()
        };
        let pin = format!("consumer/{}", policy.word());
        rig.act(create_with(&pin, "", begun, options));
        assert!(!rig.measured(&pin, 100));
        assert!(rig.measured(&pin, 101));
    }
    let blocking = |rig: &Rig| state::pins::blocking(rig.alone.snapshot()).unwrap();
    assert_eq!(blocking(&rig), Some(id("consumer/block")));
    // Safe mode lets a block end, but not begin.
    for (used_bytes, acts) in [(100, true), (101, false)] {
        rig.alone.settings.safe_mode = true;
        assert_eq!(rig.measured("consumer/block", used_bytes), acts);
    }
    rig.alone.settings.safe_mode = false;
    assert_eq!(blocking(&rig), None);
    rig.act(unpin("consumer/block"));

    let restarted = rig.pin("consumer/restart");
    let loss = restarted.loss.unwrap();
    assert_eq!(
        (loss.from_lsn, loss.until_lsn),
        (begun + 1, restarted.version)
    );
    rig.forget_all();
    assert_eq!(
        rig.floor(),
        restarted.version,
        "the dropped pin keeps nothing"
    );
    for pin in ["consumer/drop", "consumer/restart"] {
        let advance = pin_op(pin, Change::Advance(to(rig.last())));
        assert_eq!(rig.refused(advance), Code::Trimmed);
        let sought = rig.act(pin_op(pin, Change::Seek(to(0))));
        rig.act(pin_op(pin, Change::Advance(to(sought))));
        assert_eq!(rig.pin(pin).state(), PinState::Active);
        assert!(rig.pin(pin).loss.is_some_and(|loss| loss.until_lsn > begun));
    }
}

#[test]
fn a_restored_cluster_drops_range_pins_and_keeps_snapshots() {
    let mut rig = Rig::new();
    let begun = rig.act(create("archive/a", 0));
    let pinned = rig.act(create("snapshot/s", 0));
    let started = v1::mutation::Kind::LineageStarted(v1::LineageStarted::default());
    let mutations = vec![v1::Mutation {
        kind: Some(started),
    }];
    let taken = v1::SnapshotTaken::default();
    assert!(rig.apply(super::lineage::first_record(mutations, 1, owner(1), taken)));
    let archive = rig.pin("archive/a");
    assert_eq!(archive.state(), PinState::Dropped);
    assert_eq!(archive.loss.unwrap().from_lsn, begun + 1);
    let kept = Kept::of(rig.alone.snapshot()).unwrap();
    assert_eq!(kept.cursor, u64::MAX);
    assert_eq!(kept.points_in(0..u64::MAX), [pinned]);
}

#[test]
fn a_schedule_keeps_its_newest_snapshots_and_no_others_are_deleted() {
    let mut rig = Rig::new();
    rig.act(create("snapshot/h-2", 0));
    let options = v1::PinOptions {
        every_seconds: Some(10),
        keep: Some(2),
        ..v1::PinOptions::default()
    };
    rig.act(create_with("schedule/h", "", 0, options));
    let made = [5, 9, 10, 19, 25, 3].map(|second| {
        let now_us = second * 1_000_000;
        rig.duty("schedule/h", Due::Snapshot { now_us })
    });
    assert_eq!(made, [true, false, true, false, true, true]);
    let snapshots = state::pins::of_kinds(rig.alone.snapshot(), NamedPinKind::is_point);
    let names: Vec<String> = snapshots.unwrap().into_iter().map(|it| it.name).collect();
    assert_eq!(names, ["h-2", "h-4", "h-5"]);
}

#[test]
fn a_read_below_the_floor_names_the_archive() {
    let mut rig = Rig::new();
    let written = rig.write("f", 1);
    let options = v1::PinOptions {
        target: Some("s3://saved".into()),
        first_lsn: Some(written),
        ..v1::PinOptions::default()
    };
    rig.act(create_with("archive/a", "", 0, options));
    rig.forget_all();
    let names = |lsn| {
        rig.read("f", lsn)
            .unwrap_err()
            .get()
            .advice
            .contains("s3://saved")
    };
    assert!(names(written) && !names(written - 1));
}

#[test]
fn contents_without_history_stay_only_for_pins() {
    let mut rig = Rig::new();
    rig.act(make("db/kept"));
    rig.act(history("db", "off"));
    rig.act(history("db/kept", "on"));
    rig.write("db/kept/f", 1);
    let first = rig.write("db/f", 1);
    rig.write("db/f", 1);
    let pinned = rig.act(create("snapshot/a", 0));
    rig.write("db/f", 200);
    let begun = rig.act(create("consumer/c", 0));
    rig.act(remove("db"));
    let collect = |rig: &mut Rig| {
        for _ in 0..2 {
            rig.collect();
            while rig.alone.release() {}
        }
        rig.stored()
    };
    assert_eq!(collect(&mut rig).len(), 202);
    let refused = rig.read("db/f", first).unwrap_err();
    assert_eq!(refused.state_cause(), v1::StateCause::HistoryOff);
    let listing = v1::ListRequest {
        path: path("db"),
        with_content: true,
        ..v1::ListRequest::default()
    };
    let listing = read::list(At::lsn(rig.alone.snapshot(), first).unwrap(), &listing).unwrap();
    assert_eq!(listing.entries[0].name, "f");
    assert_eq!(listing.entries[0].content, None);
    assert!(rig.read("db/f", pinned).is_ok() && rig.source("db/f", begun).is_ok());

    rig.act(unpin("consumer/c"));
    assert_eq!(collect(&mut rig), [0, 2]);
    assert_eq!(rig.source("db/f", begun).unwrap_err().code(), Code::Trimmed);
    rig.act(unpin("snapshot/a"));
    assert_eq!(collect(&mut rig), [0]);
    assert!(rig.read("db/kept/f", first).is_ok() && rig.floor() == 0);
}

/// FOLD-K9: the guard `Readable` still holds here.
#[test]
fn a_copy_is_not_made_of_contents_that_were_collected_after_they_were_found() {
    let mut rig = Rig::new();
    rig.act(history("", "off"));
    let written = rig.write("f", 1);
    let source = rig.source("f", written).unwrap();
    rig.write("f", 1);
    rig.collect();
    let planned = rig.alone.plan(&op(copy("f", "g")), Some(&source), None);
    assert_eq!(refusal(planned.unwrap_err()).code(), Code::Busy);
}

#[test]
fn users_pin_only_their_own_directories_and_not_too_often() {
    let (mut rig, gate) = (Rig::new(), gate(dfs_env::Env::real()));
    rig.alone.caller = user(&gate, "root");
    for command in [
        "mkdir /a 700",
        "chown /a 1001",
        "mkdir /a/d 755",
        "chown /a/d 1001",
    ] {
        rig.act(change(command));
    }
    let of_own = |pin: &str| create_with(pin, "a/d", 0, v1::PinOptions::default());
    rig.alone.caller = user(&gate, "alice");
    let blocks = v1::PinOptions {
        policy: Some(PinPolicy::Block as i32),
        ..v1::PinOptions::default()
    };
    for request in [
        create("snapshot/root", 0),
        of_own("archive/a"),
        of_own("schedule/a"),
        create_with("consumer/c", "a", 0, blocks),
        history("a", "off"),
    ] {
        assert_eq!(rig.refused(request), Code::Denied);
    }
    for number in 0..8 {
        rig.act(of_own(&format!("snapshot/s{number}")));
    }
    assert_eq!(rig.refused(of_own("consumer/c")), Code::State);

    let bob = user(&gate, "bob");
    let seen = |name: &str| {
        let request = v1::PinsRequest {
            kind: NamedPinKind::Snapshot as i32,
            name: name.to_owned(),
            ..v1::PinsRequest::default()
        };
        read::pins(rig.alone.snapshot(), Some(&bob), &request)
            .unwrap()
            .pins
    };
    assert!(seen("").is_empty());
    let named = seen("s0").remove(0).pin.unwrap();
    assert!(named.lsn > 0 && named.path.is_empty());
    rig.alone.caller = bob;
    assert_eq!(rig.refused(unpin("snapshot/s0")), Code::Denied);
    rig.alone.caller = user(&gate, "olga");
    rig.act(unpin("snapshot/s0"));
}
