//! Samples of the records and rows of format 12: pins, branches, undo, patches, locks, checkpoints and lineage.
use super::{Sample, attr, done, extent, name};
use crate::state::keys::{self, letter};
use crate::state::values::{
    FloorValue, HistoryOffValue, HoldValue, LockCountValue, LocksValue, PinnedValue, PlaceValue,
    RemainsValue,
};
use crate::state::{branches, checkpoints, locks, pins, undone};
use bytes::Bytes;
use dfs_wire::v1;
use dfs_wire::v1::mutation::Kind;
use dfs_wire::v1::slot_result::Outcome;
use prost::Message;

fn pin_id() -> v1::PinId {
    v1::PinId::new(v1::NamedPinKind::Consumer, "c")
}

/// No real pin has all of these fields.
fn pin() -> v1::NamedPin {
    v1::NamedPin {
        kind: v1::NamedPinKind::Archive as i32,
        name: "a".to_owned(),
        lsn: 3,
        tree: 4,
        path: name(),
        owner: "who".to_owned(),
        owner_uid: Some(0),
        created_lsn: 8,
        created_us: 9,
        version: 10,
        settings: Bytes::from_static(b"s"),
        position: Bytes::from_static(b"p"),
        budget_bytes: 20,
        policy: v1::PinPolicy::Block as i32,
        state: v1::PinState::Dropped as i32,
        blocks_writers: true,
        loss: Some(v1::PinLoss {
            from_lsn: 1,
            until_lsn: 2,
            used_bytes: 3,
            budget_bytes: 4,
        }),
        target: "t".to_owned(),
        first_lsn: 31,
        every_seconds: 40,
        keep: 41,
        last_us: 42,
        last_number: 43,
        schedule: "h".to_owned(),
        is_shared: true,
    }
}

fn lock() -> v1::FileLock {
    v1::FileLock {
        session: 7,
        owner: 2,
        is_flock: true,
        mode: v1::LockMode::Exclusive as i32,
        start: 5,
        end: u64::MAX,
        pid: 300,
    }
}

fn checkpoint() -> v1::Checkpoint {
    v1::Checkpoint {
        cluster_id: Bytes::from_static(b"id"),
        number: 2,
        first_lsn: 3,
        last_lsn: 300,
        log_time_us: 5,
        root: Bytes::from_static(b"root"),
        previous: Bytes::from_static(b"previous"),
        public_key: Bytes::from_static(b"key"),
        signature: Bytes::from_static(b"signature"),
        part_roots: Bytes::from_static(b"parts"),
        effects_from_lsn: 11,
        voids: vec![v1::VoidRun {
            first_lsn: 12,
            records: 2,
        }],
    }
}

pub(super) fn records_of_control() -> Vec<(&'static str, Kind)> {
    let advanced = v1::PinAdvanced {
        id: Some(pin_id()),
        lsn: 300,
        position: Bytes::from_static(b"p"),
    };
    let started = v1::LineageStarted {
        cluster_id: Bytes::from_static(b"id"),
        former_cluster_id: Bytes::from_static(b"former"),
        common_lsn: 300,
        common_digest: 1,
    };
    let gateway = v1::User {
        name: "s3".to_owned(),
        uid: 1000,
        role: v1::UserRole::Gateway as i32,
        ..v1::User::default()
    };
    let fact = Some(v1::access_changed::Fact::User(gateway));
    let cleared = v1::BranchCleared { tree: 300 };
    vec![
        ("pin_set", Kind::PinSet(Box::new(pin()))),
        ("pin_advanced", Kind::PinAdvanced(advanced)),
        ("pin_removed", Kind::PinRemoved(pin_id())),
        ("branch_cleared", Kind::BranchCleared(cleared)),
        ("checkpoint", Kind::Checkpoint(Box::new(checkpoint()))),
        ("lineage_started", Kind::LineageStarted(started)),
        (
            "user_that_is_a_gateway",
            Kind::AccessChanged(v1::AccessChanged { fact }),
        ),
    ]
}

pub(super) fn records_of_files() -> Vec<(&'static str, Kind)> {
    let mut content = v1::Content {
        size: 905,
        extents: vec![extent(), v1::ExtentRef::of_patch(5)],
        ..v1::Content::default()
    };
    content.set_patches(vec![v1::Patch {
        offset: 900,
        data: Bytes::from_static(b"patch"),
        crc32c: 7,
    }]);
    let spliced = v1::Spliced {
        inode: 3,
        length: 905,
        content: Some(content),
        size: 905,
        keeps_bytes: true,
        ..v1::Spliced::default()
    };
    let locked = v1::Locked {
        tree: 1,
        inode: 3,
        lock: Some(lock()),
        ends_all: true,
    };
    vec![
        ("spliced_with_a_patch", Kind::Spliced(spliced)),
        ("locked", Kind::Locked(locked)),
    ]
}

pub(super) fn records_of_undo() -> Vec<(&'static str, Kind)> {
    let changes = vec![v1::UndoneChange { lsn: 300, inode: 3 }];
    let made = v1::Made {
        parent: 2,
        name: name(),
        inode: 3,
        attr: Some(attr()),
        has_own_row: true,
        with_entries: true,
        ..v1::Made::default()
    };
    let cleared = v1::AttrSet {
        inode: 3,
        clears_atime: true,
        ..v1::AttrSet::default()
    };
    let rewound = v1::ParentTouched {
        inode: 3,
        rewind: Some(v1::TimeRewind {
            from_ns: 9,
            to_ns: -1,
        }),
        ..v1::ParentTouched::default()
    };
    vec![
        ("undone", Kind::Undone(v1::Undone { changes })),
        ("made_again", Kind::Made(made)),
        ("attr_set_without_atime", Kind::AttrSet(cleared)),
        ("parent_rewound", Kind::ParentTouched(rewound)),
    ]
}

pub(super) fn records_with_slots() -> Vec<(&'static str, v1::Record)> {
    let undone = v1::Record {
        slot: Some(done(Outcome::Done(v1::Done {
            undo_outcome: v1::UndoOutcome::Changed as i32,
            has_operation: true,
            ..v1::Done::default()
        }))),
        operation: Some(v1::OperationId {
            after_lsn: 1218,
            nonce: 0x9f3a_07c2,
        }),
        ..v1::Record::default()
    };
    let refused = v1::Record {
        slot: Some(done(Outcome::Refusal(v1::Refusal {
            code: v1::RefusalCode::State as i32,
            state_cause: v1::StateCause::PatchesFull as i32,
            ..v1::Refusal::default()
        }))),
        ..v1::Record::default()
    };
    vec![
        ("done_in_an_operation", undone),
        ("refused_with_a_cause", refused),
    ]
}

/// The rows of pins, checkpoints and the lineage have the bytes of their mutations.
pub(super) fn values() -> Vec<Sample> {
    let branch = branches::BranchValue {
        fork_lsn: 300,
        is_shared: true,
        is_deleted: true,
    };
    let signers = checkpoints::KeysValue {
        keys: vec![Bytes::from_static(b"key"), Bytes::from_static(b"next")],
    };
    let floor = FloorValue {
        lsn: 300,
        wanted_lsn: 400,
    };
    let history_off = HistoryOffValue {
        forgotten_lsn: 8,
        reaped_lsn: 9,
    };
    let hold = HoldValue {
        made: 8,
        released: 9,
        is_forgotten: true,
        ..HoldValue::default()
    };
    let place = PlaceValue {
        parent: 2,
        name: name(),
        detached: true,
        is_forgotten: true,
    };
    let remains = RemainsValue {
        since: 8,
        is_forgotten: true,
    };
    let (lsns, locks) = (vec![8, 8, 300], vec![lock()]);
    vec![
        ("branch", branch.encode_to_vec()),
        ("checkpoint_keys", signers.encode_to_vec()),
        ("pinned", PinnedValue { lsns }.encode_to_vec()),
        ("floor_held_back", floor.encode_to_vec()),
        ("history_off", history_off.encode_to_vec()),
        ("hold_forgotten", hold.encode_to_vec()),
        ("place_forgotten", place.encode_to_vec()),
        ("remains_forgotten", remains.encode_to_vec()),
        ("locks", LocksValue { locks }.encode_to_vec()),
        ("lock_count", LockCountValue { locks: 2 }.encode_to_vec()),
        ("undone", undone::UndoneValue { by_lsn: 9 }.encode_to_vec()),
    ]
}

pub(super) fn keys_of_rows() -> Vec<Sample> {
    let hold = keys::hold(&extent().extent.unwrap(), 1, 3);
    vec![
        ("pin", pins::key(&pin_id())),
        ("points", vec![letter::POINTS]),
        ("cursors", vec![letter::CURSORS]),
        ("history_off", vec![letter::HISTORY_OFF]),
        ("branch", branches::key(300)),
        ("branch_hold", branches::listed(&hold).unwrap()),
        ("undone", undone::key(300, 3)),
        ("locks", locks::key(1, 3)),
        ("lock_count", locks::count_key(7)),
        ("locker", locks::locker_key(7, 1, 3)),
        ("checkpoint", keys::control(letter::CHECKPOINT, &[300])),
        ("checkpoint_keys", vec![letter::CHECKPOINT_KEYS]),
        ("lineage", vec![letter::LINEAGE]),
    ]
}
