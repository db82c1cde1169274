//! Ranges of two files are written and copied while records are in flight. Compares each byte and each known checksum with
//! the reference at every LSN (FOLD-W6, FOLD-W7, FOLD-W8).
use super::{Run, config, contents};
use crate::alone::{inline, op, path, put};
use crate::plan::Unplanned;
use crate::read::{self, At};
use dfs_model::{Byte, Who, bytes_of};
use dfs_wire::crc32c::crc32c;
use dfs_wire::format::FORMAT;
use dfs_wire::v1;
use dfs_wire::v1::mutate::Op;
use proptest::collection::vec;
use proptest::prelude::{Strategy, any, prop_oneof};
use proptest::test_runner::{TestCaseError, TestRunner};

const FILES: [&str; 2] = ["a", "b"];

#[derive(Clone, Debug)]
struct Span {
    /// The distance from the span before it.
    gap: u64,
    length: u64,
    is_hole: bool,
}

#[derive(Clone, Debug)]
struct Write {
    spans: Vec<Span>,
    appended: u64,
    min_size: u64,
    /// The length of the extents that have the bytes. `None`: the bytes are in the request.
    extent_bytes: Option<usize>,
    /// The extents also take the bytes that are in the entry.
    moves: bool,
}

/// A change of one of the files.
#[derive(Clone, Debug)]
enum Change {
    Write(Write),
    /// It has the index of the source, the offsets in both files, and the length.
    CopyRange(usize, u64, u64, u64),
    Truncate(u64),
    /// The file becomes a copy of the other one.
    Copy,
    Land(usize),
}

fn changes() -> impl Strategy<Value = Change> {
    let span = (0u64..50, 1u64..20, proptest::bool::weighted(0.25));
    let span = span.prop_map(|(gap, length, is_hole)| Span {
        gap,
        length,
        is_hole,
    });
    let seldom = |most: u64| prop_oneof![3 => 0u64..1, 1 => 0..most];
    let extent_bytes = proptest::option::of(1usize..12);
    let sizes = (seldom(10), seldom(200));
    let write = (vec(span, 0..4), sizes, extent_bytes, any::<bool>());
    let write = write.prop_map(|(spans, (appended, min_size), extent_bytes, moves)| Write {
        spans,
        appended,
        min_size,
        extent_bytes,
        moves,
    });
    prop_oneof![
        10 => write.prop_map(Change::Write),
        4 => (0usize..2, 0u64..120, 0u64..150, 0u64..100)
            .prop_map(|(file, from, to, length)| Change::CopyRange(file, from, to, length)),
        2 => (0u64..200).prop_map(Change::Truncate),
        1 => proptest::strategy::Just(Change::Copy),
        2 => (1usize..4).prop_map(Change::Land),
    ]
}

struct Files {
    run: Run,
    /// The bytes of all extents. The counter of an extent is its index plus 1.
    stored: Vec<Vec<u8>>,
    last_byte: u8,
}

impl Files {
    fn fresh_bytes(&mut self, length: u64) -> Vec<u8> {
        let next = |_| {
            self.last_byte = self.last_byte % 251 + 1;
            self.last_byte
        };
        (0..length).map(next).collect()
    }

    fn content(&mut self, bytes: &[u8], extent_bytes: Option<usize>) -> v1::Content {
        let mut content = inline(bytes);
        if let Some(extent_bytes) = extent_bytes {
            content.inline.clear();
            for bytes in bytes.chunks(extent_bytes) {
                self.stored.push(bytes.to_vec());
                let (counter, length) = (self.stored.len() as u64, bytes.len() as u32);
                content.extents.push(v1::ExtentRef {
                    crc32c: crc32c(bytes),
                    ..self.run.alone.extent(counter, length)
                });
            }
        }
        content
    }

    fn inode(&self, file: usize) -> u64 {
        self.run.alone.stat(FILES[file]).unwrap().inode
    }

    fn write(&mut self, file: usize, write: &Write) -> Op {
        let (mut bytes, mut ranges, mut end) = (Vec::new(), Vec::new(), 0);
        let mut add = |offset: Option<u64>, length: u64, is_hole: bool| {
            let fresh = self.fresh_bytes(if is_hole { 0 } else { length });
            ranges.push(v1::WrittenRange {
                offset,
                length,
                position: (!is_hole).then_some(bytes.len() as u64),
                crc32c: crc32c(&fresh),
            });
            bytes.extend(fresh);
        };
        for span in &write.spans {
            add(Some(end + span.gap), span.length, span.is_hole);
            end += span.gap + span.length;
        }
        add(None, write.appended, false);
        let mut moved = Vec::new();
        if write.moves && write.extent_bytes.is_some() {
            self.run.alone.land_all();
            let content = self.run.alone.stat(FILES[file]).unwrap().content;
            let content = content.unwrap_or_default().with_inline_as_patch();
            moved = content.patches().to_vec();
            bytes.extend(moved.iter().flat_map(|patch| patch.data.to_vec()));
        }
        Op::WriteRanges(Box::new(v1::WriteRanges {
            path: path(FILES[file]),
            inode: self.inode(file),
            content: Some(self.content(&bytes, write.extent_bytes)),
            ranges,
            moved,
            min_size: write.min_size,
            ..v1::WriteRanges::default()
        }))
    }

    fn change(&mut self, file: usize, change: &Change) -> Result<(), TestCaseError> {
        let request = match *change {
            Change::Write(ref write) => self.write(file, write),
            Change::CopyRange(from, from_offset, to_offset, length) => {
                Op::CopyRange(v1::CopyRange {
                    from: path(FILES[from]),
                    from_inode: self.inode(from),
                    from_offset,
                    to: path(FILES[file]),
                    to_inode: self.inode(file),
                    to_offset,
                    length,
                })
            }
            Change::Truncate(size) => Op::Truncate(v1::Truncate {
                path: path(FILES[file]),
                size,
            }),
            Change::Copy => Op::Copy(v1::Copy {
                from: path(FILES[1 - file]),
                to: path(FILES[file]),
                mode: v1::CommitMode::Replace as i32,
                ..v1::Copy::default()
            }),
            Change::Land(records) => {
                self.run.alone.land(records);
                return Ok(());
            }
        };
        self.ask(request)
    }

    fn ask(&mut self, request: Op) -> Result<(), TestCaseError> {
        self.run.alone.now_ns += 1_000_000;
        let mut request = op(request);
        let planned = match contents::plan(&mut self.run, &request, None)? {
            Ok(planned) => planned,
            Err(Unplanned::Refused(it)) if it.state_cause() == v1::StateCause::PatchesFull => {
                return Ok(());
            }
            Err(other) => return Err(TestCaseError::fail(format!("{other:?}"))),
        };
        if let Some(Op::CopyRange(copy)) = &mut request.op {
            let from = self.run.model.stat(u64::MAX, copy.from.as_ref().unwrap());
            let left = from.unwrap().content.size.saturating_sub(copy.from_offset);
            let (most, copied) = (left.min(copy.length), planned.done.entries);
            proptest::prop_assert!(most.min(1) <= copied && copied <= most);
            copy.length = copied;
        }
        let who = Who {
            uid: 7,
            gid: 8,
            now_ns: self.run.alone.now_ns,
        };
        let lsn = self.run.alone.fly(planned);
        self.run.model.apply(&request, lsn, who).unwrap();
        Ok(())
    }

    fn check_at(&self, lsn: u64, file: &str) -> Result<(), TestCaseError> {
        let at = At::lsn(self.run.alone.snapshot(), lsn).unwrap();
        let entry = read::stat(at, &path(file).unwrap(), true).unwrap();
        let node = self.run.model.stat(lsn, &path(file).unwrap()).unwrap();
        proptest::prop_assert_eq!(entry.attr, Some(node.attr), "at {}", lsn);
        let content = entry.content.unwrap_or_default();
        let bytes = bytes_of(&content);
        proptest::prop_assert_eq!(&bytes, &bytes_of(&node.content), "at {}", lsn);
        proptest::prop_assert_eq!(content.size, bytes.len() as u64);
        let value = |byte: &Byte| match *byte {
            Byte::Known(value) => value,
            Byte::Stored(id, at) => self.stored[id.counter as usize - 1][at as usize],
        };
        let sum = crc32c(&bytes.iter().map(value).collect::<Vec<u8>>());
        proptest::prop_assert!([0, sum].contains(&content.crc32c), "at {}", lsn);
        // No patch has bytes that no reference stands for.
        let marks = content.extents.iter().filter(|extent| extent.is_patch());
        let marked: usize = marks.map(|extent| extent.length as usize).sum();
        let patched: usize = content.patches().iter().map(|it| it.data.len()).sum();
        proptest::prop_assert_eq!(marked, patched, "at {}", lsn);
        Ok(())
    }
}

/// The first file begins with inline bytes. The second one begins with extents, which may need chunk rows.
fn judged(size: u64, changes: &[(usize, Change)]) -> Result<(), TestCaseError> {
    let mut files = Files {
        run: Run::new(FORMAT),
        stored: Vec::new(),
        last_byte: 0,
    };
    for (file, extent_bytes) in FILES.into_iter().zip([None, Some(1)]) {
        let bytes = files.fresh_bytes(size);
        let content = files.content(&bytes, extent_bytes);
        files.ask(put(file, content))?;
    }
    files.run.alone.land_all();
    let first = files.run.alone.snapshot().stamp.lsn;
    for (file, change) in changes {
        files.change(*file, change)?;
    }
    files.run.alone.land_all();
    while files.run.alone.release() {}
    for lsn in first..=files.run.alone.snapshot().stamp.lsn {
        for file in FILES {
            files.check_at(lsn, file)?;
        }
    }
    contents::check_holds(&files.run)
}

#[test]
fn written_and_copied_ranges_are_the_models() {
    let inputs = (0u64..160, vec((0usize..2, changes()), 1..24));
    let mut runner = TestRunner::new(config(50));
    let run = runner.run(&inputs, |(size, changes)| judged(size, &changes));
    run.unwrap();
}
