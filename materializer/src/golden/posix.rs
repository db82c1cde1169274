//! Samples of operations that only a mount requests.
use super::name;
use crate::alone::{Alone, inline, path};
use crate::plan::control;
use crate::state::POSIX;
use crate::state::values::{CountingValue, DirectoryValue, EntryValue, HoldersValue, Pass};
use bytes::Bytes;
use dfs_wire::v1;
use dfs_wire::v1::mutate::Op;
use dfs_wire::v1::mutation::Kind;
use prost::Message;

pub(super) fn records() -> Vec<(&'static str, Kind)> {
    let exchanged = v1::Exchanged {
        tree: 1,
        first_parent: 2,
        first_name: name(),
        second_parent: 4,
        second_name: Bytes::from_static(b"m"),
        first_inode: 3,
        first_kind: v1::Kind::File as i32,
        second_inode: 5,
        second_kind: v1::Kind::Directory as i32,
    };
    let made = v1::Made {
        tree: 1,
        parent: 2,
        name: name(),
        inode: 3,
        kind: v1::Kind::File as i32,
        special: Some(device()),
        ..v1::Made::default()
    };
    let times = v1::AttrSet {
        tree: 1,
        parent: 2,
        name: name(),
        inode: 3,
        atime_ns: Some(-4),
        ..v1::AttrSet::default()
    };
    vec![
        ("exchanged", Kind::Exchanged(exchanged)),
        ("made_special", Kind::Made(made)),
        ("attr_set_with_atime", Kind::AttrSet(times)),
        (
            "held",
            Kind::Held(v1::Held {
                tree: 1,
                inode: 3,
                session: 7,
            }),
        ),
        (
            "let_go",
            Kind::LetGo(v1::LetGo {
                tree: 1,
                inode: 3,
                session: 7,
            }),
        ),
        (
            "directories_counted",
            Kind::DirectoriesCounted(v1::DirectoriesCounted { directories: 256 }),
        ),
    ]
}

fn device() -> v1::Special {
    v1::Special {
        kind: v1::SpecialKind::BlockDevice as i32,
        major: 8,
        minor: 300,
    }
}

pub(super) fn values() -> Vec<(&'static str, Vec<u8>)> {
    let special = EntryValue {
        inode: 3,
        special: Some(device()),
        ..EntryValue::default()
    };
    let read = EntryValue {
        inode: 3,
        atime_ns: Some(0),
        ..EntryValue::default()
    };
    let directory = DirectoryValue {
        mtime_ns: -5,
        children: 6,
        subdirectories: 4,
        is_counted: true,
    };
    let counting = CountingValue {
        pass: Pass::Telling as i32,
        tree: 1,
        inode: 3,
    };
    let unnamed = EntryValue {
        inode: 3,
        is_unnamed: true,
        ..EntryValue::default()
    };
    vec![
        ("entry_unnamed", unnamed.encode_to_vec()),
        ("holders", HoldersValue { sessions: 2 }.encode_to_vec()),
        ("directory_counted", directory.encode_to_vec()),
        ("counting", counting.encode_to_vec()),
        ("entry_special", special.encode_to_vec()),
        ("entry_with_atime", read.encode_to_vec()),
    ]
}

/// Applies every such operation once. Returns the digest.
pub(super) fn story() -> u64 {
    let mut alone = Alone::new();
    let make = v1::MakeDirectory {
        path: path("a/b"),
        parents: true,
        ..Default::default()
    };
    let put = v1::Commit {
        path: path("f"),
        content: Some(inline(b"one")),
        mode: v1::CommitMode::Create as i32,
        ..v1::Commit::default()
    };
    let exchange = v1::Exchange {
        first: path("f"),
        second: path("a/b"),
    };
    let special = v1::MakeSpecial {
        path: path("f/device"),
        special: Some(device()),
        attr: None,
    };
    let times = v1::SetTimes {
        path: path("f"),
        atime_ns: None,
        mtime_ns: Some(7),
    };
    alone.act(Op::MakeDirectory(make)).unwrap();
    alone.raise_format(POSIX);
    while alone.release() {}
    let story = [
        Op::Commit(put),
        Op::Exchange(exchange),
        Op::MakeSpecial(special),
        Op::SetTimes(times),
    ];
    for step in story {
        alone.act(step).unwrap();
    }
    alone.snapshot().stamp.digest
}

/// Makes files without a name, changes them and releases them. Returns the digest.
pub(super) fn story_of_held() -> u64 {
    let mut alone = Alone::in_format(POSIX);
    let put = v1::Commit {
        path: path("f"),
        content: Some(inline(b"one")),
        mode: v1::CommitMode::Create as i32,
        ..v1::Commit::default()
    };
    alone.act(Op::Commit(put)).unwrap();
    let hold = v1::Hold {
        path: path("f"),
        is_for_writing: false,
    };
    let inode = alone.act_in_session(Op::Hold(hold)).unwrap().inode;
    let (of_root, attr) = (path(""), None);
    let make = v1::MakeUnnamed {
        path: of_root,
        attr,
    };
    alone.act_in_session(Op::MakeUnnamed(make)).unwrap();
    let from = Some(v1::Path {
        base_inode: inode,
        ..v1::Path::default()
    });
    let story = [
        Op::Remove(v1::Remove {
            path: path("f"),
            recursive: false,
        }),
        Op::Append(v1::Append {
            path: from.clone(),
            content: Some(inline(b"two")),
            if_size: None,
        }),
        Op::Link(v1::Link {
            from,
            to: path("g"),
        }),
    ];
    for step in story {
        alone.act(step).unwrap();
    }
    let release = v1::Release {
        inode,
        ..v1::Release::default()
    };
    alone.act_in_session(Op::Release(release)).unwrap();
    let expiry = control::expire_session(&alone.context(), alone.session);
    alone.fly(expiry);
    alone.land_all();
    while alone.release() {}
    alone.snapshot().stamp.digest
}
