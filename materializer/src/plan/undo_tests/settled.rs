//! Tests the undo of small writes whose patches have moved to extents since, as after `close` on a mount (FOLD-U3).
use super::{Already, Changed, Op, Range, Rig, Undone, inline, put, v1};
use crate::plan::ranges_tests::{settling, written};

impl Rig {
    fn with_extents(extents: u64) -> Rig {
        let mut rig = Rig::new("");
        let content = rig.stored(extents);
        rig.act(put("f", content)).unwrap();
        rig
    }

    /// All writes have the same time, and the checksum of the file is not known. So neither shows a change.
    fn write(&mut self, offset: Option<u64>, content: v1::Content) -> Range<u64> {
        let (lsn, mut write) = (self.next_lsn(), written(&self.alone, offset, content));
        write.mtime_ns = Some(1);
        self.act(Op::WriteRanges(Box::new(write))).unwrap();
        lsn..lsn + 1
    }

    fn settle(&mut self) {
        self.extents += 1;
        let settling = settling(&self.alone, self.extents);
        self.act(Op::WriteRanges(Box::new(settling))).unwrap();
    }
}

#[test]
fn a_close_is_no_later_change() {
    for (extents, offset) in [(3, None), (3, Some(5)), (200, None), (200, Some(5))] {
        let mut rig = Rig::with_extents(extents);
        let (before, first) = (rig.tree(), rig.next_lsn());
        for bytes in [b"ab", b"cd"] {
            rig.write(offset, inline(bytes));
            rig.settle();
        }
        assert_eq!(rig.undo(first..rig.next_lsn()), [Undone; 2]);
        assert_eq!(rig.tree(), before);
    }
}

/// The undo replaces all bytes between both writes, which is the whole file.
#[test]
fn a_patch_between_two_undone_writes_stays() {
    for extents in [3, 200] {
        let mut rig = Rig::with_extents(extents);
        rig.write(Some(15), inline(b"ab"));
        let patches = |rig: &Rig| rig.alone.stat("f").unwrap().content.unwrap().patches;
        let (before, lsn) = ((rig.tree(), patches(&rig)), rig.next_lsn());
        assert!(before.1.is_some());
        let mut write = written(&rig.alone, Some(0), inline(b"cd"));
        write.ranges.push(v1::WrittenRange {
            offset: None,
            position: Some(2),
            ..write.ranges[0]
        });
        write.content = Some(inline(b"cdcd"));
        rig.act(Op::WriteRanges(Box::new(write))).unwrap();
        assert_eq!(rig.undo(lsn..lsn + 1), [Undone]);
        assert_eq!((rig.tree(), patches(&rig)), before, "{extents} extents");
    }
}

#[test]
fn a_write_before_or_after_the_close_is_a_later_change() {
    let changes: [fn(&mut Rig); 4] = [
        |rig| {
            let lsn = rig.next_lsn() - 2;
            rig.restore("f", lsn, "f").unwrap();
        },
        |rig| {
            rig.write(Some(5), inline(b"cd"));
            rig.settle();
        },
        |rig| {
            rig.settle();
            rig.write(Some(5), inline(b"cd"));
            rig.settle();
        },
        |rig| {
            let content = rig.stored(1);
            rig.write(Some(4), content);
        },
    ];
    // The restore has already done what the undo would do.
    let cases = changes
        .into_iter()
        .zip([Already, Changed, Changed, Changed]);
    for ((change, outcome), extents) in cases.flat_map(|case| [(case, 3), (case, 200)]) {
        let mut rig = Rig::with_extents(extents);
        rig.write(Some(5), inline(b"xy"));
        rig.settle();
        let first = rig.write(Some(5), inline(b"ab"));
        change(&mut rig);
        assert_eq!(rig.undo(first), [outcome], "{extents} extents");
    }
}
