//! Tests files that sessions hold: without a name, with a new name, and after the session has ended (FOLD-N5).
use super::{Unplanned, control};
use crate::alone::{Alone, inline, path};
use crate::read;
use crate::state::keys::HOLDS_END;
use crate::state::values::HoldValue;
use crate::state::{entries, rows};
use crate::view::{Keyspace, Read};
use dfs_wire::format::FORMAT;
use dfs_wire::v1::mutate::Op;
use dfs_wire::{Code, v1};

fn code<T>(answered: Result<T, Unplanned>) -> Option<Code> {
    match answered {
        Err(Unplanned::Refused(refusal)) => Some(refusal.code()),
        _ => None,
    }
}

/// Returns the path of a file without a name.
fn by_inode(inode: u64) -> Option<v1::Path> {
    Some(v1::Path {
        base_inode: inode,
        ..v1::Path::default()
    })
}

fn stat(alone: &Alone, inode: u64) -> Result<v1::Entry, Code> {
    let entry = read::stat(alone.head(), &by_inode(inode).unwrap(), true);
    entry.map_err(|refusal| refusal.code())
}

fn an_extent(alone: &Alone, counter: u64) -> v1::Content {
    v1::Content {
        size: 9,
        extents: vec![alone.extent(counter, 9)],
        ..v1::Content::default()
    }
}

fn put(at: &str, content: v1::Content) -> Op {
    Op::Commit(v1::Commit {
        path: path(at),
        content: Some(content),
        mode: v1::CommitMode::Create as i32,
        ..v1::Commit::default()
    })
}

fn remove(at: &str) -> Op {
    let (path, recursive) = (path(at), false);
    Op::Remove(v1::Remove { path, recursive })
}

fn hold(at: &str) -> Op {
    Op::Hold(v1::Hold {
        path: path(at),
        is_for_writing: false,
    })
}

fn release(inode: u64) -> Op {
    release_with(inode, Vec::new())
}

fn release_with(inode: u64, others: Vec<u64>) -> Op {
    Op::Release(v1::Release {
        tree: 0,
        inode,
        others,
    })
}

fn make_unnamed() -> Op {
    let (path, attr) = (path(""), None);
    Op::MakeUnnamed(v1::MakeUnnamed { path, attr })
}

fn link(inode: u64, to: &str) -> Op {
    let (from, to) = (by_inode(inode), path(to));
    Op::Link(v1::Link { from, to })
}

/// Returns the number of extents that the block map needs.
fn needed(alone: &Alone) -> usize {
    let holds = alone.snapshot().scan(Keyspace::Blocks, &[], HOLDS_END);
    let holds = holds.map(|row| rows::value_of::<HoldValue>(row.unwrap().1).unwrap());
    holds.filter(|hold| hold.released == 0).count()
}

#[test]
fn a_removed_file_is_read_and_written_until_its_session_releases_it() {
    let mut alone = Alone::in_format(FORMAT);
    alone.act(put("f", an_extent(&alone, 1))).unwrap();
    let inode = alone.act_in_session(hold("f")).unwrap().inode;
    alone.act(remove("f")).unwrap();
    assert_eq!(code(alone.act(hold("f"))), Some(Code::NotFound));
    let append = v1::Append {
        path: by_inode(inode),
        content: Some(an_extent(&alone, 2)),
        if_size: None,
    };
    alone.act(Op::Append(append)).unwrap();
    // Another file gets the name, but not the content.
    alone.act(put("f", inline(b"other"))).unwrap();
    let entry = stat(&alone, inode).unwrap();
    assert_eq!((entry.size, entry.links, needed(&alone)), (18, 0, 2));
    // Its old name leads to it without any record.
    let request = v1::StatRequest {
        path: path("f"),
        inode,
        seen_lsn: 1,
        ..v1::StatRequest::default()
    };
    let trail = read::Trail::begin(&request, alone.snapshot().stamp.lsn).unwrap();
    assert!(matches!(trail.step(alone.snapshot()), Ok(read::Step::Found(it)) if it.size == 18));
    alone.act_in_session(release(inode)).unwrap();
    assert_eq!(stat(&alone, inode), Err(Code::NotFound));
    assert_eq!(needed(&alone), 0);
    assert_eq!(alone.stat("f").unwrap().size, 5);
}

#[test]
fn one_request_releases_several_files() {
    let mut alone = Alone::in_format(FORMAT);
    let [a, b, c, d] = [("a", 1), ("b", 2), ("c", 3), ("d", 4)].map(|(name, counter)| {
        alone.act(put(name, an_extent(&alone, counter))).unwrap();
        alone.act_in_session(hold(name)).unwrap().inode
    });
    for name in ["a", "b", "d"] {
        alone.act(remove(name)).unwrap();
    }
    let too_many = alone.act_in_session(release_with(a, vec![b; 16]));
    assert_eq!(code(too_many), Some(Code::Invalid));
    let done = alone.act_in_session(release_with(a, vec![b, c, a]));
    assert_eq!((done.unwrap().entries, needed(&alone)), (3, 2));
    alone.act(remove("c")).unwrap();
    let exist = [a, b, c, d].map(|inode| stat(&alone, inode).is_ok());
    assert_eq!((exist, needed(&alone)), ([false, false, false, true], 1));
}

#[test]
fn a_file_that_had_no_name_gets_one_and_keeps_it() {
    let mut alone = Alone::in_format(FORMAT);
    let before = entries(alone.snapshot()).unwrap();
    let inode = alone.act_in_session(make_unnamed()).unwrap().inode;
    assert_eq!(stat(&alone, inode).unwrap().links, 0);
    assert_eq!(entries(alone.snapshot()).unwrap(), before);
    for refused in [
        Op::Remove(v1::Remove {
            path: by_inode(inode),
            recursive: false,
        }),
        Op::Rename(v1::Rename {
            from: by_inode(inode),
            to: path("f"),
            no_replace: false,
        }),
    ] {
        assert_eq!(code(alone.act(refused)), Some(Code::Invalid));
    }
    alone.act(link(inode, "f")).unwrap();
    let named = alone.stat("f").unwrap();
    assert_eq!((named.inode, named.links), (inode, 1));
    assert_eq!(entries(alone.snapshot()).unwrap(), before + 1);
    alone.act_in_session(release(inode)).unwrap();
    // The file can still be found by its inode.
    let append = v1::Append {
        path: by_inode(inode),
        content: Some(inline(b"more")),
        if_size: None,
    };
    alone.act(Op::Append(append)).unwrap();
    let named = alone.stat("f").unwrap();
    assert_eq!((named.inode, named.size), (inode, 4));
    alone.act(remove("f")).unwrap();
    assert_eq!(entries(alone.snapshot()).unwrap(), before);
    assert_eq!(stat(&alone, inode), Err(Code::NotFound));
}

/// A file with two names continues to exist as long as one of two sessions holds it.
#[test]
fn the_last_of_names_and_sessions_ends_a_file() {
    let mut alone = Alone::in_format(FORMAT);
    alone.act(put("f", an_extent(&alone, 1))).unwrap();
    let (from, to) = (path("f"), path("g"));
    alone.act(Op::Link(v1::Link { from, to })).unwrap();
    let inode = alone.act_in_session(hold("f")).unwrap().inode;
    let first = alone.session;
    alone.session = alone.open_session(2);
    alone.act_in_session(hold("g")).unwrap();
    alone.act_in_session(hold("g")).unwrap();
    alone.act(remove("f")).unwrap();
    alone.act(remove("g")).unwrap();
    alone.act_in_session(release(inode)).unwrap();
    assert!(stat(&alone, inode).is_ok());
    alone.session = first;
    alone.act_in_session(release(inode)).unwrap();
    assert_eq!(
        (stat(&alone, inode), needed(&alone)),
        (Err(Code::NotFound), 0)
    );
}

/// Each record releases only a limited number of files.
#[test]
fn files_without_a_name_go_after_their_session() {
    let mut alone = Alone::in_format(FORMAT);
    for _ in 0..40 {
        alone.act_in_session(make_unnamed()).unwrap();
    }
    alone.act(put("f", an_extent(&alone, 1))).unwrap();
    let inode = alone.act_in_session(hold("f")).unwrap().inode;
    assert!(!alone.release(), "the session is open");
    let expiry = control::expire_session(&alone.context(), alone.session);
    alone.fly(expiry);
    alone.land_all();
    let mut records = 0;
    while alone.release() {
        records += 1;
    }
    assert_eq!(records, 3);
    assert_eq!(alone.stat("f").unwrap().inode, inode);
    alone.act(remove("f")).unwrap();
    assert_eq!(needed(&alone), 0);
}
