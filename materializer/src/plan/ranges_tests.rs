//! Tests writes of ranges: the bounds of patches, what older clients get, and who may write (FOLD-W6, FOLD-W7).
use super::Unplanned;
use crate::alone::{Alone, inline, path, put};
use crate::permit::tests::commands::{change, gate, user};
use crate::read;
use dfs_wire::crc32c::crc32c;
use dfs_wire::format::{FORMAT, PATCHES};
use dfs_wire::limits::PATCHES_MAX;
use dfs_wire::v1::StateCause;
use dfs_wire::v1::mutate::Op;
use dfs_wire::{Code, Refusal, v1};

pub(super) fn refusal<T: std::fmt::Debug>(answered: Result<T, Unplanned>) -> Refusal {
    match answered {
        Err(Unplanned::Refused(refusal)) => refusal,
        other => panic!("{other:?} is no refusal"),
    }
}

fn stored(alone: &Alone, counter: u64, bytes: &[u8]) -> v1::Content {
    let extent = v1::ExtentRef {
        crc32c: crc32c(bytes),
        ..alone.extent(counter, bytes.len() as u32)
    };
    v1::Content {
        size: bytes.len() as u64,
        crc32c: extent.crc32c,
        extents: vec![extent],
        ..v1::Content::default()
    }
}

/// Returns a cluster with the file `f`, whose bytes are in an extent.
fn with_file(format: u32, bytes: &[u8]) -> Alone {
    let mut alone = Alone::in_format(format);
    alone.act(put("f", stored(&alone, 1, bytes))).unwrap();
    alone
}

/// Returns a write of this content into `f`. Without an offset, it appends.
pub(super) fn written(alone: &Alone, offset: Option<u64>, content: v1::Content) -> v1::WriteRanges {
    let range = v1::WrittenRange {
        offset,
        length: content.size,
        position: Some(0),
        crc32c: content.crc32c,
    };
    v1::WriteRanges {
        path: path("f"),
        inode: alone.stat("f").unwrap().inode,
        content: Some(content),
        ranges: vec![range],
        ..v1::WriteRanges::default()
    }
}

fn act(alone: &mut Alone, write: v1::WriteRanges) -> Result<u64, Unplanned> {
    alone.act(Op::WriteRanges(Box::new(write)))
}

fn write(alone: &mut Alone, offset: Option<u64>, bytes: &[u8]) -> Result<u64, Unplanned> {
    let write = written(alone, offset, inline(bytes));
    act(alone, write)
}

/// Returns the request that moves the present patches of `f` to an extent.
pub(super) fn settling(alone: &Alone, counter: u64) -> v1::WriteRanges {
    let moved = content(alone).patches().to_vec();
    let bytes: Vec<u8> = moved.iter().flat_map(|it| it.data.to_vec()).collect();
    v1::WriteRanges {
        ranges: Vec::new(),
        moved,
        ..written(alone, None, stored(alone, counter, &bytes))
    }
}

fn content(alone: &Alone) -> v1::Content {
    alone.stat("f").unwrap().content.unwrap()
}

/// Returns how a stat and a listing with contents are refused.
fn refusals(alone: &Alone, reads_patches: bool) -> [Option<Code>; 2] {
    let stat = v1::StatRequest {
        path: path("f"),
        with_content: true,
        reads_patches,
        ..v1::StatRequest::default()
    };
    let list = v1::ListRequest {
        path: path(""),
        with_content: true,
        reads_patches,
        ..v1::ListRequest::default()
    };
    let (stat, list) = (
        read::answer_stat(alone.head(), &stat).err(),
        read::list(alone.head(), &list).err(),
    );
    [stat, list].map(|refusal| refusal.map(|it| it.code()))
}

#[test]
fn an_older_format_refuses_writes_of_ranges() {
    let mut alone = with_file(PATCHES - 1, b"0123456789");
    let refused = refusal(write(&mut alone, Some(2), b"ab"));
    assert_eq!(refused.code(), Code::State);
    alone.raise_format(FORMAT);
    write(&mut alone, Some(2), b"ab").unwrap();
}

#[test]
fn an_older_client_is_refused_until_the_patches_have_moved() {
    let mut alone = with_file(FORMAT, b"0123456789");
    let both = v1::WriteRanges {
        mtime_ns: Some(77),
        mode: Some(0o600),
        ..written(&alone, None, inline(b"a"))
    };
    act(&mut alone, both).unwrap();
    let attr = alone.stat("f").unwrap().attr.unwrap();
    assert_eq!((attr.mtime_ns, attr.mode), (77, 0o600));
    assert_eq!(refusals(&alone, false), [Some(Code::Invalid); 2]);
    assert_eq!(refusals(&alone, true), [None; 2]);
    let settle = settling(&alone, 2);
    act(&mut alone, settle).unwrap();
    assert_eq!(refusals(&alone, false), [None; 2]);
    assert_eq!(alone.stat("f").unwrap().attr, Some(attr));
    assert_eq!(content(&alone).crc32c, crc32c(b"0123456789a"));
}

#[test]
fn a_patch_that_was_written_again_does_not_move() {
    let mut alone = with_file(FORMAT, b"0123456789");
    write(&mut alone, Some(1), b"ab").unwrap();
    write(&mut alone, Some(5), b"cd").unwrap();
    let settle = settling(&alone, 2);
    write(&mut alone, Some(6), b"X").unwrap();
    act(&mut alone, settle).unwrap();
    assert_eq!(content(&alone).patches(), [v1::Patch::new(5, "cX".into())]);
}

#[test]
fn patches_are_joined_and_bounded() {
    let mut alone = with_file(FORMAT, &[7; 100]);
    for _ in 0..64 {
        write(&mut alone, None, &[8; 64]).unwrap();
    }
    let joined = content(&alone);
    assert_eq!((joined.extents.len(), joined.patches().len()), (2, 1));
    let full = refusal(write(&mut alone, None, b"x"));
    assert_eq!(full.state_cause(), StateCause::PatchesFull);
    // Bytes of a patch can still be written again.
    write(&mut alone, Some(200), b"x").unwrap();
    let settle = settling(&alone, 2);
    act(&mut alone, settle).unwrap();
    for patch in 0..PATCHES_MAX as u64 {
        write(&mut alone, Some(2 * patch), b"x").unwrap();
    }
    let full = refusal(write(&mut alone, Some(90), b"x"));
    assert_eq!(full.state_cause(), StateCause::PatchesFull);
}

#[test]
fn many_extents_are_cut_off_but_not_replaced_at_once() {
    let mut alone = Alone::in_format(FORMAT);
    let many = v1::Content {
        size: 3000,
        extents: (1..=1500).map(|counter| alone.extent(counter, 2)).collect(),
        ..v1::Content::default()
    };
    alone.act(put("f", many)).unwrap();
    write(&mut alone, Some(3), b"abcd").unwrap();
    let refused = refusal(write(&mut alone, Some(10), &[1; 2900]));
    assert_eq!(refused.state_cause(), StateCause::TooManyExtents);
    let (path, size) = (path("f"), 5);
    alone
        .act(Op::Truncate(v1::Truncate { path, size }))
        .unwrap();
    assert_eq!(content(&alone).patches(), [v1::Patch::new(3, "ab".into())]);
}

#[test]
fn malformed_writes_are_refused() {
    let mut alone = with_file(FORMAT, b"0123456789");
    let good = written(&alone, Some(2), inline(b"ab"));
    let mut wrong = [(); 6].map(|()| good.clone());
    wrong[0].ranges.push(good.ranges[0]);
    wrong[1].ranges[0].position = Some(u64::MAX);
    wrong[2].ranges[0].offset = Some(u64::MAX);
    wrong[3].content = Some(inline(b"ab").with_inline_as_patch());
    wrong[4].moved = vec![v1::Patch::new(0, "a".into())];
    wrong[5].mode = Some(0o10000);
    for write in wrong {
        assert_eq!(refusal(act(&mut alone, write)).code(), Code::Invalid);
    }
    let inode = good.inode + 1;
    let another = v1::WriteRanges { inode, ..good };
    assert_eq!(refusal(act(&mut alone, another)).code(), Code::NotFound);
}

#[test]
fn a_writer_neither_reads_nor_chooses_times_and_modes() {
    let (mut alone, gate) = (Alone::in_format(FORMAT), gate(dfs_env::Env::real()));
    alone.caller = user(&gate, "root");
    for command in ["put /f 622", "chown /f 1001", "chmod /f 4622"] {
        alone.act(change(command)).unwrap();
    }
    alone.caller = user(&gate, "bob");
    let timed = v1::WriteRanges {
        mtime_ns: Some(77),
        ..written(&alone, Some(1), inline(b"ab"))
    };
    act(&mut alone, timed.clone()).unwrap();
    let attr = alone.stat("f").unwrap().attr.unwrap();
    assert_eq!((attr.mtime_ns, attr.mode), (alone.now_ns, 0o622));
    let mut wrong = [timed.clone(), timed.clone()];
    wrong[0].mode = Some(0o666);
    wrong[1].moved = vec![v1::Patch::new(0, "t".into())];
    for write in wrong {
        assert_eq!(refusal(act(&mut alone, write)).code(), Code::Denied);
    }
    let copy = Op::CopyRange(v1::CopyRange {
        from: path("f"),
        from_inode: timed.inode,
        to: path("f"),
        to_inode: timed.inode,
        length: 1,
        ..v1::CopyRange::default()
    });
    assert_eq!(refusal(alone.act(copy.clone())).code(), Code::Denied);
    alone.caller = user(&gate, "alice");
    alone.act(copy).unwrap();
}
