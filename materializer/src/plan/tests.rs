//! Tests what planning guarantees: the overlay and its locks, refusals with explanations, guards, tags, and special
//! cases of POSIX.
use super::{PlanId, Planned, Unplanned, control};
use crate::alone::{Alone, inline, make, op, owner, path, put};
use crate::read::{self, At};
use dfs_wire::format::FORMAT;
use dfs_wire::frame::crc32c;
use dfs_wire::limits::{INLINE_BYTES_MAX, NAME_BYTES_MAX, PATH_BYTES_MAX, RECORD_BYTES_MAX};
use dfs_wire::v1::guard::Guard;
use dfs_wire::v1::mutate::Op;
use dfs_wire::{Code, Tag, v1};

fn remove(at: &str, recursive: bool) -> Op {
    Op::Remove(v1::Remove {
        path: path(at),
        recursive,
    })
}

fn rename(from: &str, to: &str) -> Op {
    Op::Rename(v1::Rename {
        from: path(from),
        to: path(to),
        no_replace: false,
    })
}

fn stored(alone: &Alone, counters: std::ops::Range<u64>) -> v1::Content {
    let extents: Vec<v1::ExtentRef> = counters.map(|counter| alone.extent(counter, 10)).collect();
    v1::Content {
        size: extents.len() as u64 * 10,
        extents,
        ..v1::Content::default()
    }
}

fn plan(alone: &mut Alone, request: Op) -> Result<Planned, Unplanned> {
    alone.plan(&op(request), None, None)
}

fn code(planned: Result<Planned, Unplanned>) -> Option<Code> {
    match planned {
        Err(Unplanned::Refused(refusal)) => Some(refusal.code()),
        _ => None,
    }
}

/// FOLD-P1: plans see frames of their own term through the overlay, which is empty once the frames are folded.
#[test]
fn a_primary_pipelines() {
    let mut alone = Alone::new();
    for request in [
        make("d"),
        put("d/f", inline(b"1")),
        rename("d", "e"),
        remove("e/f", false),
    ] {
        let planned = plan(&mut alone, request).unwrap();
        assert!(!planned.foreign && planned.ordered);
        alone.fly(planned);
    }
    assert_eq!(
        code(plan(&mut alone, put("d/g", inline(b"2")))),
        Some(Code::NotFound)
    );
    assert_eq!(alone.overlay.newest(), Some(PlanId(alone.next_lsn - 1)));
    assert!(
        alone.stat("e").is_err(),
        "FOLD-P2: reads do not see the overlay"
    );
    alone.land_all();
    assert_eq!(alone.overlay.newest(), None);
    assert_eq!(alone.stat("e").unwrap().children, 0);
}

/// FOLD-P1: if another guard may make a frame void, no plan depends on it. Plans that need its keys wait, and other
/// plans do not.
#[test]
fn keys_of_a_frame_under_other_guards_are_locked() {
    let mut alone = Alone::new();
    alone.act(make("d/sub")).unwrap();
    let content = stored(&alone, 1..3);
    let planned = plan(&mut alone, put("d/f", content)).unwrap();
    assert!(planned.foreign);
    let lsn = alone.fly(planned);
    let blocked = Err(Unplanned::Blocked(PlanId(lsn)));
    assert_eq!(plan(&mut alone, put("d/f", inline(b"x"))), blocked);
    assert_eq!(plan(&mut alone, remove("d/f", false)), blocked);
    assert_eq!(plan(&mut alone, rename("d/sub", "d/f")), blocked);
    assert_eq!(
        plan(&mut alone, remove("d", true)),
        blocked,
        "how many go with it is not known"
    );
    let sibling = plan(&mut alone, put("d/g", inline(b"x"))).unwrap();
    alone.fly(sibling);
    alone.land_all();
    assert_eq!(
        alone.stat("d").unwrap().children,
        3,
        "deltas do not mind each other"
    );
    assert!(plan(&mut alone, remove("d/f", false)).is_ok());
}

/// This finds the mutant "overlay over a foreign-guarded frame": a plan that needs an empty directory waits for
/// entries that may still appear in it.
#[test]
fn a_directory_is_not_empty_while_a_locked_frame_may_fill_it() {
    let mut alone = Alone::new();
    alone.act(make("d")).unwrap();
    alone.act(make("e")).unwrap();
    let content = stored(&alone, 1..2);
    let planned = plan(&mut alone, put("d/f", content)).unwrap();
    let lsn = alone.fly(planned);
    let blocked = Err(Unplanned::Blocked(PlanId(lsn)));
    assert_eq!(plan(&mut alone, remove("d", false)), blocked);
    assert_eq!(plan(&mut alone, rename("e", "d")), blocked);
}

/// Otherwise, a client that names the version of a busy directory would have to wait as long as the directory is
/// busy.
#[test]
fn a_version_that_is_past_is_refused_whatever_is_in_flight() {
    let mut alone = Alone::new();
    let made = alone.act(make("d")).unwrap();
    let busy = alone.act(put("d/a", inline(b"1"))).unwrap();
    let planned = plan(&mut alone, put("d/b", inline(b"1"))).unwrap();
    let lsn = alone.fly(planned);
    let mut at = |if_lsn| {
        let mode = Some(0o700);
        let change = Op::SetAttr(v1::SetAttr {
            path: path("d"),
            mode,
            ..v1::SetAttr::default()
        });
        let request = v1::Mutate {
            if_lsn: Some(if_lsn),
            ..op(change)
        };
        alone.plan(&request, None, None)
    };
    assert_eq!(code(at(made)), Some(Code::Conflict));
    // The frame in flight may be void. Then this is still the current version.
    assert_eq!(at(busy), Err(Unplanned::Blocked(PlanId(lsn))));
}

/// FOLD-S4: the guards contain the session and the group of each uncommitted extent. Bytes in the record need no such
/// guards.
#[test]
fn extents_are_guarded_by_session_and_group() {
    let mut alone = Alone::new();
    let (session, group) = (alone.session, alone.group);
    let content = stored(&alone, 1..4);
    let planned = plan(&mut alone, put("f", content)).unwrap();
    let guards: Vec<Guard> = planned
        .guards
        .guards
        .iter()
        .filter_map(|guard| guard.guard)
        .collect();
    let own = Guard::Term(v1::TermGuard { shard: 0, term: 1 });
    let of_group = Guard::Group(v1::GroupGuard {
        group,
        generation: 0,
    });
    assert_eq!(guards, [own, Guard::Session(session), of_group]);
    assert_eq!(planned.tags, [Tag::shard(0), Tag::blocks(session)]);
    let planned = plan(&mut alone, put("f", inline(b"x"))).unwrap();
    assert_eq!(
        (planned.guards.guards.len(), planned.tags),
        (1, vec![Tag::shard(0)])
    );
    let mut strange = stored(&alone, 1..2);
    strange.extents[0].generation = 1;
    assert_eq!(
        code(plan(&mut alone, put("f", strange.clone()))),
        Some(Code::Conflict)
    );
    strange.extents[0].extent = Some(v1::ExtentId {
        session: 999,
        counter: 1,
    });
    assert_eq!(
        code(plan(&mut alone, put("f", strange))),
        Some(Code::SessionGone)
    );
}

/// FOLD-B3: what was read at p needs the guard Readable(p). Current content needs no guard.
#[test]
fn a_copy_from_the_past_is_guarded_by_its_lsn() {
    let mut alone = Alone::new();
    let content = stored(&alone, 1..3);
    let lsn = alone.act(put("f", content)).unwrap();
    alone.act(remove("f", false)).unwrap();
    let at = At::lsn(alone.snapshot(), lsn).unwrap();
    let source = super::CopySource::read(at, &path("f").unwrap()).unwrap();
    let mode = v1::CommitMode::Create as i32;
    let copy = Op::Copy(v1::Copy {
        from: path("f"),
        to: path("g"),
        mode,
        ..v1::Copy::default()
    });
    let planned = alone.plan(&op(copy.clone()), Some(&source), None).unwrap();
    assert!(planned.guards.guards.contains(&v1::Guard {
        guard: Some(Guard::ReadableLsn(lsn))
    }));
    assert!(planned.foreign);
    assert_eq!(
        code(alone.plan(&op(copy), None, None)),
        Some(Code::NotFound)
    );
    alone.fly(planned);
    alone.land_all();
    assert_eq!(alone.stat("g").unwrap().content.unwrap().extents.len(), 2);
}

/// FOLD-L4: this also applies to moves in flight.
#[test]
fn a_directory_never_ends_up_below_itself() {
    let mut alone = Alone::new();
    for request in [make("a/b"), make("x"), rename("x", "a/b/x")] {
        let planned = plan(&mut alone, request).unwrap();
        alone.fly(planned);
    }
    assert_eq!(
        code(plan(&mut alone, rename("a", "a/b/x/a"))),
        Some(Code::WrongKind)
    );
    assert_eq!(code(plan(&mut alone, rename("a", "a"))), None);
    alone.land_all();
    assert_eq!(
        code(plan(&mut alone, rename("a", "a/b/x"))),
        Some(Code::WrongKind)
    );
}

/// FOLD-P0b: if a directory was removed with everything below it, nothing below it can be changed any more, even by
/// inode. It also cannot be read after that LSN.
#[test]
fn nothing_happens_below_a_detached_directory() {
    let mut alone = Alone::new();
    let made = alone.act(make("a/b/c")).unwrap();
    let base_inode = alone.stat("a/b").unwrap().inode;
    let below = v1::Path {
        base_inode,
        path: b"c/f"[..].to_vec().into(),
        tree: 0,
    };
    let mut request = v1::Commit {
        path: Some(below.clone()),
        mode: 2,
        ..v1::Commit::default()
    };
    assert!(plan(&mut alone, Op::Commit(request.clone())).is_ok());
    let removal = plan(&mut alone, remove("a", true)).unwrap();
    let removed = alone.fly(removal);
    assert_eq!(
        code(plan(&mut alone, Op::Commit(request.clone()))),
        Some(Code::NotFound)
    );
    alone.land_all();
    assert_eq!(
        code(plan(&mut alone, Op::Commit(request.clone()))),
        Some(Code::NotFound)
    );
    let directory = v1::Path {
        path: b"c"[..].to_vec().into(),
        ..below
    };
    let stat = |lsn| read::stat(At::lsn(alone.snapshot(), lsn).unwrap(), &directory, false);
    assert!(stat(made).is_ok() && stat(removed - 1).is_ok());
    assert_eq!(stat(removed).unwrap_err().code(), Code::NotFound);
    request.path = path("a/b/c/f");
    assert_eq!(
        code(plan(&mut alone, Op::Commit(request))),
        Some(Code::NotFound)
    );
}

#[test]
fn names_and_paths_have_bounds() {
    let mut alone = Alone::new();
    let long = "n".repeat(NAME_BYTES_MAX);
    assert!(plan(&mut alone, make(&long)).is_ok());
    let deep = vec!["d"; 40].join("/");
    assert!(plan(&mut alone, make(&deep)).is_ok());
    let bad = [
        format!("{long}n"),
        "a/".repeat(PATH_BYTES_MAX),
        ".".into(),
        "x/../y".into(),
        "a\0b".into(),
    ];
    for at in bad {
        assert_eq!(
            code(plan(&mut alone, make(&at))),
            Some(Code::Invalid),
            "{at:.20}"
        );
    }
    let bytes = v1::Path {
        path: b"/\xff\xfe/".to_vec().into(),
        ..v1::Path::default()
    };
    let request = v1::MakeDirectory {
        path: Some(bytes),
        ..v1::MakeDirectory::default()
    };
    let planned = plan(&mut alone, Op::MakeDirectory(request)).unwrap();
    alone.fly(planned);
    alone.land_all();
    let listing = read::list(alone.head(), &v1::ListRequest::default()).unwrap();
    assert_eq!(&listing.entries[0].name[..], b"\xff\xfe");
}

/// People get three lines: what failed, why, and what to do. The path is shown as text, even if some of its bytes are
/// not text.
#[test]
fn a_refusal_says_what_and_why() {
    let mut alone = Alone::new();
    alone.act(put("f", inline(b"x"))).unwrap();
    let Err(Unplanned::Refused(refusal)) = plan(&mut alone, put("f/\u{fffd}", inline(b"y"))) else {
        panic!("a file is no directory");
    };
    assert_eq!(refusal.code(), Code::WrongKind);
    assert_eq!(refusal.to_string(), "put /f/\u{fffd}: `f` is a file");
    assert!(refusal.get().not_done && !refusal.get().advice.is_empty());
}

#[test]
fn content_is_checked_before_it_is_committed() {
    let mut alone = Alone::new();
    let good = inline(b"abc");
    for content in [
        v1::Content {
            size: 4,
            ..good.clone()
        },
        v1::Content {
            crc32c: 1,
            ..good.clone()
        },
        inline(&[0; INLINE_BYTES_MAX + 1]),
        v1::Content {
            size: 1,
            ..stored(&alone, 1..2)
        },
        v1::Content {
            inline: good.inline.clone(),
            ..stored(&alone, 1..2)
        },
    ] {
        assert_eq!(
            code(plan(&mut alone, put("f", content))),
            Some(Code::Invalid)
        );
    }
}

/// Holes between stored extents need no session and no group. Everything else without an extent is refused.
#[test]
fn holes_are_taken_and_nothing_else_without_an_extent() {
    let mut alone = Alone::new();
    let hole = v1::ExtentRef {
        length: 1 << 20,
        ..v1::ExtentRef::default()
    };
    let with = |hole: v1::ExtentRef, alone: &Alone| {
        let mut content = stored(alone, 1..2);
        content.size += u64::from(hole.length);
        content.extents.push(hole);
        put("f", content)
    };
    for bad in [
        v1::ExtentRef { length: 0, ..hole },
        v1::ExtentRef { group: 1, ..hole },
        v1::ExtentRef { skip: 1, ..hole },
        v1::ExtentRef {
            length: u32::MAX,
            ..hole
        },
    ] {
        let op = with(bad, &alone);
        assert_eq!(code(plan(&mut alone, op)), Some(Code::Invalid), "{bad:?}");
    }
    let op = with(hole, &alone);
    alone.act(op).unwrap();
}

#[test]
fn a_record_above_its_bound_is_refused() {
    let mut alone = Alone::new();
    let content = stored(&alone, 0..RECORD_BYTES_MAX as u64 / 10);
    assert_eq!(
        code(plan(&mut alone, put("f", content))),
        Some(Code::Invalid)
    );
}

#[test]
fn bytes_in_the_entry_and_bytes_in_extents_do_not_mix() {
    let mut alone = Alone::new();
    alone.act(put("f", inline(b"abc"))).unwrap();
    let content = Some(stored(&alone, 1..2));
    let append = |content, if_size| {
        Op::Append(v1::Append {
            path: path("f"),
            content,
            if_size,
        })
    };
    assert_eq!(
        code(plan(&mut alone, append(content, None))),
        Some(Code::State)
    );
    assert_eq!(
        code(plan(&mut alone, append(Some(inline(b"d")), Some(9)))),
        Some(Code::Conflict)
    );
    alone.act(append(Some(inline(b"d")), Some(3))).unwrap();
    assert_eq!(alone.stat("f").unwrap().content, Some(inline(b"abcd")));
}

/// Only for extents, a checksum of 0 means "not known". For bytes in the entry, it is a checksum like any other.
#[test]
fn bytes_whose_checksum_is_zero_are_appended_to() {
    let mut alone = Alone::new();
    let zero = inline(b"\xab\x9b\xe0\x9b");
    assert_eq!(zero.crc32c, 0);
    alone.act(put("f", zero)).unwrap();
    let more = v1::Append {
        path: path("f"),
        content: Some(inline(b"d")),
        if_size: None,
    };
    alone.act(Op::Append(more)).unwrap();
    let whole = inline(b"\xab\x9b\xe0\x9bd");
    assert_eq!(alone.stat("f").unwrap().content, Some(whole));
}

/// FOLD-S1: a repeated nonce gets the same session, and waits while the session is being opened.
#[test]
fn a_nonce_opens_one_session() {
    let mut alone = Alone::new();
    assert_eq!(alone.open_session(1), alone.session);
    assert_ne!(alone.open_session(2), alone.session);
}

/// New ids are larger than all ids that took effect, whichever owner assigned them.
#[test]
fn a_new_owner_repeats_no_id() {
    let mut alone = Alone::new();
    alone.act(make("a/b")).unwrap();
    let largest = alone.stat("a/b").unwrap().inode;
    let resumed = super::Ids::resume(alone.snapshot(), 0).unwrap();
    assert_eq!(resumed, alone.ids);
    assert_eq!(resumed.clone().allocate(), largest + 1);
}

/// FOLD-X5: an owner counts its frames, but not terms and digests.
#[test]
fn terms_and_digests_are_outside_the_count() {
    let alone = Alone::new();
    let context = alone.context();
    assert!(!control::term_started(0, 1, owner(1)).ordered);
    let at = control::DigestAt { lsn: 1, digest: 1 };
    assert!(!control::digest_taken(0, 1, at, 0).ordered);
    assert!(control::tick(&context).ordered && control::replica_added(&context, 4).ordered);
    assert_eq!(control::tick(&context).tags, [Tag::shard(0), Tag::CONTROL]);
}

/// Each answer can contain all extents of a file.
#[test]
fn a_file_lies_in_a_bounded_number_of_extents() {
    let mut alone = Alone::in_format(FORMAT);
    let holes = |count: usize| v1::Content {
        size: count as u64,
        extents: vec![
            v1::ExtentRef {
                length: 1,
                ..v1::ExtentRef::default()
            };
            count
        ],
        ..v1::Content::default()
    };
    let append = |content| {
        Op::Append(v1::Append {
            path: path("f"),
            content: Some(content),
            if_size: None,
        })
    };
    alone.act(put("f", holes(100))).unwrap();
    alone.act(append(holes((1 << 17) - 100))).unwrap();
    let refused = plan(&mut alone, append(holes(1)));
    assert_eq!(code(refused), Some(Code::Invalid));
    let same = |length, content| {
        Op::Splice(v1::Splice {
            path: path("f"),
            offset: 50,
            length,
            content: Some(content),
            if_extents: Vec::new(),
        })
    };
    assert!(plan(&mut alone, same(1, holes(1))).is_ok());
    let longer = v1::Content {
        size: 2,
        ..holes(1)
    };
    assert_eq!(code(plan(&mut alone, same(1, longer))), Some(Code::Invalid));
}

/// A client uses this to store bytes again while others append. Only the extents that contain the bytes change, and
/// the checksum of the bytes does not.
#[test]
fn extents_are_exchanged_for_those_that_hold_the_same_bytes() {
    let mut alone = Alone::in_format(FORMAT);
    let bytes = b"some bytes in a file";
    let stored = |alone: &Alone, counter: u64, bytes: &[u8]| v1::ExtentRef {
        crc32c: crc32c(bytes),
        ..alone.extent(counter, bytes.len() as u32)
    };
    let parts = [&bytes[..5], &bytes[5..7], &bytes[7..15], &bytes[15..]];
    let parts = parts.iter().zip(1..);
    let extents: Vec<_> = parts
        .map(|(part, counter)| stored(&alone, counter, part))
        .collect();
    let content = v1::Content {
        size: bytes.len() as u64,
        crc32c: crc32c(bytes),
        extents: extents.clone(),
        ..v1::Content::default()
    };
    alone.act(put("f", content)).unwrap();
    let joined = stored(&alone, 9, &bytes[5..15]);
    let exchange = |if_extents: &[v1::ExtentRef]| {
        Op::Splice(v1::Splice {
            path: path("f"),
            offset: 5,
            length: 10,
            content: Some(v1::Content {
                size: 10,
                crc32c: joined.crc32c,
                extents: vec![joined],
                ..v1::Content::default()
            }),
            if_extents: if_extents.to_vec(),
        })
    };
    for others in [&extents[1..2], &extents[..3], &extents[2..3]] {
        let refused = plan(&mut alone, exchange(others));
        assert_eq!(code(refused), Some(Code::Conflict));
    }
    alone.act(exchange(&extents[1..3])).unwrap();
    let after = alone.stat("f").unwrap().content.unwrap();
    assert_eq!(after.extents, [extents[0], joined, extents[3]]);
    assert_eq!(after.crc32c, crc32c(bytes));
}
