//! Tests the steps of replication streams (FOLD-V1, FOLD-V2).
use super::Unplanned;
use super::pins_tests::{create, unpin};
use crate::alone::{Alone, inline, make, op, put};
use crate::read;
use crate::state::{self, ROOT_INODE, stream_rows};
use dfs_wire::format::{MIRRORS, PINS, STREAMS};
use dfs_wire::replication::MADE;
use dfs_wire::v1::mutate::Op;
use dfs_wire::{Code, v1};

/// A shard with the stream `s`, and the version of its pin.
fn with_stream() -> (Alone, u64) {
    let mut alone = Alone::in_format(STREAMS);
    let version = alone.act(create("stream/s", 0)).unwrap();
    (alone, version)
}

/// Returns a step that gives the entry of its change a row.
fn step(version: u64) -> v1::StreamStep {
    let origin = v1::StreamOrigin {
        stream: "s".to_owned(),
        ..v1::StreamOrigin::default()
    };
    let row = v1::StreamRow {
        inode: MADE,
        ..v1::StreamRow::default()
    };
    v1::StreamStep {
        noted: Some(v1::StreamNoted {
            origin: Some(origin),
            rows: vec![row],
            removed: Vec::new(),
        }),
        version,
        ..v1::StreamStep::default()
    }
}

fn request(change: Op, step: v1::StreamStep) -> v1::Mutate {
    v1::Mutate {
        stream: Some(Box::new(step)),
        ..op(change)
    }
}

fn apply(alone: &mut Alone, change: Op, step: v1::StreamStep) -> Result<u64, Code> {
    let planned = match alone.plan(&request(change, step), None, None) {
        Ok(planned) => planned,
        Err(Unplanned::Refused(refusal)) => return Err(refusal.code()),
        Err(Unplanned::Blocked(_)) => panic!("nothing is in flight"),
    };
    let lsn = alone.fly(planned);
    alone.land_all();
    Ok(lsn)
}

fn inodes(alone: &Alone) -> Vec<u64> {
    let keys = stream_rows::first_keys(alone.snapshot(), "s", 10).unwrap();
    keys.iter().map(|key| key.inode).collect()
}

fn place(name: &'static str) -> Option<v1::StreamPlace> {
    let (parent, name) = (ROOT_INODE, name.into());
    Some(v1::StreamPlace { parent, name })
}

#[test]
fn of_two_steps_from_one_version_only_the_first_takes_effect() {
    let (mut alone, version) = with_stream();
    let first = alone.plan(&request(make("a"), step(version)), None, None);
    alone.fly(first.unwrap());
    let second = alone.plan(&request(make("b"), step(version)), None, None);
    assert!(matches!(second, Err(Unplanned::Blocked(_))));
    alone.land_all();
    assert_eq!(inodes(&alone), [alone.stat("a").unwrap().inode]);
    assert!(alone.stat("b").is_err());
    assert_eq!(
        apply(&mut alone, make("b"), step(version)),
        Err(Code::Conflict)
    );
}

#[test]
fn an_outdated_step_is_a_conflict_also_if_it_would_move_the_pin_back() {
    let (mut alone, version) = with_stream();
    let later = alone.act(make("a")).unwrap();
    let advance = |lsn| {
        let to = v1::MovePin {
            lsn,
            ..v1::MovePin::default()
        };
        Op::ChangePin(Box::new(v1::ChangePin {
            id: Some(v1::PinId::of_stream("s")),
            change: Some(v1::change_pin::Change::Advance(to)),
        }))
    };
    let newest = apply(&mut alone, advance(later), step(version)).unwrap();
    for (seen, code) in [(version, Code::Conflict), (newest, Code::Invalid)] {
        assert_eq!(apply(&mut alone, advance(version), step(seen)), Err(code));
    }
}

#[test]
fn a_step_that_follows_another_one_is_planned_before_that_is_folded() {
    let (mut alone, version) = with_stream();
    let between = |follows: &'static str, position: &'static str| v1::StreamStep {
        follows: follows.into(),
        to: Some(v1::MovePin {
            lsn: version,
            position: position.into(),
        }),
        ..step(version)
    };
    for (name, step) in [("a", between("", "1")), ("b", between("1", "2"))] {
        let planned = alone.plan(&request(make(name), step), None, None);
        alone.fly(planned.unwrap());
    }
    let twice = alone.plan(&request(make("c"), between("1", "2")), None, None);
    assert!(matches!(twice, Err(Unplanned::Blocked(_))));
    alone.land_all();
    for gap in [between("1", "2"), between("3", "4")] {
        assert_eq!(apply(&mut alone, make("c"), gap), Err(Code::Conflict));
    }
    apply(&mut alone, make("c"), between("2", "3")).unwrap();
    assert_eq!(inodes(&alone).len(), 3);
}

#[test]
fn a_step_needs_its_entry_unchanged_and_within_its_directory() {
    let (mut alone, version) = with_stream();
    alone.act(make("d")).unwrap();
    let lsn = alone.act(put("f", inline(b"old"))).unwrap();
    let (inode, directory) = (
        alone.stat("f").unwrap().inode,
        alone.stat("d").unwrap().inode,
    );
    let seen = |seen_lsn, top| v1::StreamStep {
        expected: vec![v1::StreamEntry {
            place: place("f"),
            inode,
        }],
        seen_lsn,
        directories: vec![ROOT_INODE],
        top,
        ..step(version)
    };
    let mut write = |step| apply(&mut alone, put("f", inline(b"new")), step);
    assert_eq!(write(seen(lsn - 1, ROOT_INODE)), Err(Code::Conflict));
    assert_eq!(write(seen(lsn, directory)), Err(Code::Conflict));
    assert_eq!(write(seen(lsn, ROOT_INODE)), Ok(lsn + 1));
}

#[test]
fn a_step_sets_only_attributes_of_users() {
    let (mut alone, version) = with_stream();
    let with = |name: &'static str| {
        let (name, value) = (name.into(), "off".into());
        let access = v1::StreamAccess {
            place: place("d"),
            xattrs: vec![v1::Xattr { name, value }],
            ..v1::StreamAccess::default()
        };
        v1::StreamStep {
            access: Some(access),
            ..step(version)
        }
    };
    assert_eq!(
        apply(&mut alone, make("d"), with("dfs.history")),
        Err(Code::Invalid)
    );
    assert_eq!(
        apply(&mut alone, make("e"), with("user.a")),
        Err(Code::Invalid)
    );
    assert!(apply(&mut alone, make("d"), with("user.a")).is_ok());
}

#[test]
fn a_step_sets_an_object_and_never_a_lock() {
    let (mut alone, version) = with_stream();
    let info = v1::ObjectInfo {
        etag: "1".to_owned(),
        ..v1::ObjectInfo::default()
    };
    let lock = Some(v1::ObjectLock {
        has_legal_hold: true,
        ..v1::ObjectLock::default()
    });
    let with_lock = v1::StreamStep {
        object: Some(v1::StreamObject {
            place: place("f"),
            info: Some(v1::ObjectInfo {
                lock,
                ..info.clone()
            }),
        }),
        ..step(version)
    };
    alone.act(put("f", inline(b"0"))).unwrap();
    let other = apply(&mut alone, make("d"), with_lock.clone());
    assert_eq!(other, Err(Code::Invalid));
    apply(&mut alone, put("f", inline(b"1")), with_lock).unwrap();
    let request = v1::StatRequest {
        path: crate::alone::path("f"),
        with_xattrs: true,
        with_object: true,
        ..v1::StatRequest::default()
    };
    let entry = read::answer_stat(read::At::head(alone.snapshot()), &request).unwrap();
    assert_eq!(state::totals::info_in(&entry.xattrs), Some(info));
}

#[test]
fn the_rows_end_with_their_pin() {
    let (mut alone, version) = with_stream();
    apply(&mut alone, make("a"), step(version)).unwrap();
    alone.act(unpin("stream/s")).unwrap();
    assert!(inodes(&alone).is_empty());
    let pin = state::pins::get(alone.snapshot(), &v1::PinId::of_stream("s"));
    assert_eq!(pin.unwrap(), None);
}

#[test]
fn an_older_format_has_no_streams() {
    for format in [PINS - 1, STREAMS - 1] {
        let refused = Alone::in_format(format).act(create("stream/s", 0));
        let Err(Unplanned::Refused(refusal)) = refused else {
            panic!("format {format} has a stream")
        };
        assert_eq!(refusal.code(), Code::State);
        assert!(refusal.to_string().contains("format 14"), "{refusal}");
    }
}

#[test]
fn a_restore_removes_the_pin_of_a_mirror_and_no_consumer_of_a_user() {
    let refused = Alone::in_format(MIRRORS - 1).act(create("mirror/west", 0));
    assert!(matches!(refused, Err(Unplanned::Refused(it)) if it.code() == Code::State));
    let mut alone = Alone::in_format(MIRRORS);
    for pin in ["mirror/west", "consumer/mirror-west", "stream/west"] {
        alone.act(create(pin, 0)).unwrap();
    }
    let removed = crate::restore::pins_of_copies(alone.snapshot()).unwrap();
    assert_eq!(removed, [v1::PinId::of_mirror("west")]);
}

#[test]
fn a_creation_replaces_only_the_file_that_it_expects_also_in_a_full_directory() {
    let (mut alone, version) = with_stream();
    let seen_lsn = alone.act(put("f", inline(b"old"))).unwrap();
    alone.settings.directory_entries_max = 1;
    let inode = alone.stat("f").unwrap().inode;
    let create = Op::Commit(v1::Commit {
        path: crate::alone::path("f"),
        mode: v1::CommitMode::Create as i32,
        ..v1::Commit::default()
    });
    assert_eq!(
        apply(&mut alone, create.clone(), step(version)),
        Err(Code::Exists)
    );
    let expecting = |seen_lsn| v1::StreamStep {
        expected: vec![v1::StreamEntry {
            place: place("f"),
            inode,
        }],
        seen_lsn,
        ..step(version)
    };
    assert_eq!(
        apply(&mut alone, create.clone(), expecting(seen_lsn - 1)),
        Err(Code::Conflict)
    );
    apply(&mut alone, create, expecting(seen_lsn)).unwrap();
    assert_ne!(alone.stat("f").unwrap().inode, inode);
    assert_eq!(alone.stat("").unwrap().children, 1);
}

#[test]
fn a_step_displaces_only_the_file_that_it_has_seen_and_replaces_no_other() {
    let (mut alone, version) = with_stream();
    alone.act(make("taken")).unwrap();
    let seen_lsn = alone.act(put("f", inline(b"old"))).unwrap();
    let inode = alone.stat("f").unwrap().inode;
    let mut displace = |inode, seen_lsn, to| {
        let create = Op::Commit(v1::Commit {
            path: crate::alone::path("f"),
            mode: v1::CommitMode::Create as i32,
            ..v1::Commit::default()
        });
        let from = Some(v1::StreamEntry {
            place: place("f"),
            inode,
        });
        let to = place(to);
        let step = v1::StreamStep {
            displaced: Some(v1::StreamMove { from, to }),
            seen_lsn,
            ..step(version)
        };
        apply(&mut alone, create, step).map(drop)
    };
    assert_eq!(displace(inode + 1, seen_lsn, "g"), Err(Code::Conflict));
    assert_eq!(displace(inode, seen_lsn - 1, "g"), Err(Code::Conflict));
    assert_eq!(displace(inode, seen_lsn, "taken"), Err(Code::Conflict));
    assert_eq!(displace(inode, seen_lsn, "f"), Err(Code::Conflict));
    assert_eq!(displace(inode, seen_lsn, "g"), Ok(()));
    assert_eq!(alone.stat("g").unwrap().inode, inode);
    assert_ne!(alone.stat("f").unwrap().inode, inode);
    assert_eq!(alone.stat("").unwrap().children, 3);
}
