//! Tests undo and restore with a real fold (FOLD-U1 to U9).
mod objects;
mod owners;
mod settled;
mod sliced;

use super::pins_tests::create;
use super::quota_tests::quota;
use super::reap::{self, ENTRIES_PER_RECORD, Reaping};
use super::{Earlier, Planned, Planning, Unplanned, control};
use crate::alone::{Alone, inline, op, path, put};
use crate::permit::Who;
use crate::permit::tests::commands::{change, gate, user};
use crate::read::{self, At, Lister, Logged, UndoQuery, Window};
use crate::state::detached::{Descent, detached};
use crate::state::swept::Sweep;
use crate::state::{Kept, undone};
use dfs_wire::contents::patched;
use dfs_wire::format::{FORMAT, UNDO};
use dfs_wire::pins::{HISTORY_ATTRIBUTE, HISTORY_OFF};
use dfs_wire::v1::UndoOutcome::{self, Already, Changed, Denied, Undone};
use dfs_wire::v1::mutate::Op;
use dfs_wire::{Code, v1};
use prost::Message;
use std::collections::BTreeMap;
use std::ops::Range;

/// All entries by their paths, each with the origin of its bytes.
type Tree = BTreeMap<String, (v1::Entry, Vec<(u64, u32)>)>;

struct Rig {
    alone: Alone,
    /// The number of extents that were made.
    extents: u64,
}

impl Rig {
    fn new(commands: &str) -> Rig {
        let alone = Alone::in_format(FORMAT);
        let mut rig = Rig { alone, extents: 0 };
        rig.run(commands);
        rig
    }

    fn next_lsn(&self) -> u64 {
        self.alone.next_lsn
    }

    /// Runs commands that are separated by commas, and returns their LSNs.
    fn run(&mut self, commands: &str) -> Range<u64> {
        let first = self.next_lsn();
        for command in commands.split_terminator(',') {
            self.act(change(command)).unwrap();
        }
        first..self.next_lsn()
    }

    fn act(&mut self, request: Op) -> Result<v1::Done, Unplanned> {
        let planned = self.alone.plan(&op(request), None, None)?;
        Ok(self.land(planned))
    }

    fn land(&mut self, planned: Planned) -> v1::Done {
        let done = planned.done;
        self.alone.fly(planned);
        self.alone.land_all();
        while self.alone.release() {}
        self.alone.now_ns += 1000;
        done
    }

    fn move_floor(&mut self, lsn: u64) {
        let moved = control::floor_moved(&self.alone.context(), lsn);
        self.land(moved);
    }

    /// Returns a content of new extents with four bytes each.
    fn stored(&mut self, extents: u64) -> v1::Content {
        let counters = self.extents + 1..=self.extents + extents;
        self.extents += extents;
        v1::Content {
            size: 4 * extents,
            extents: counters.map(|it| self.alone.extent(it, 4)).collect(),
            ..v1::Content::default()
        }
    }

    fn window(&self, lsns: Range<u64>) -> Window {
        let mut records = Vec::new();
        for at in self
            .alone
            .frames
            .iter()
            .filter(|it| lsns.contains(&it.first_lsn))
        {
            for (lsn, body) in (at.first_lsn..).zip(at.frame.records().unwrap()) {
                records.push(Logged {
                    lsn,
                    log_time_us: at.log_time_us,
                    record: v1::Record::decode(body).unwrap(),
                });
            }
        }
        Window {
            first_lsn: lsns.start,
            records,
            known: lsns,
        }
    }

    fn page(&self, lsns: Range<u64>) -> v1::UndoPage {
        let (lsn, index) = (lsns.end, 0);
        let request = v1::UndoListRequest {
            from_lsn: lsns.start,
            before: Some(v1::UndoStepId { lsn, index }),
            ..v1::UndoListRequest::default()
        };
        let (snapshot, caller) = (self.alone.snapshot(), &self.alone.caller);
        let name = caller.name();
        let lister = Who::of(caller).map(|sight| Lister { sight, name });
        let query = UndoQuery::new(snapshot, &request).unwrap();
        let page = query.page(snapshot, &self.window(lsns), lister.as_ref());
        page.unwrap()
    }

    fn steps(&self, lsns: Range<u64>) -> Vec<v1::UndoStepId> {
        let page = self.page(lsns);
        assert_eq!(page.next, None);
        page.steps.iter().map(|step| step.id.unwrap()).collect()
    }

    fn planning(&self) -> Planning<'_> {
        Planning {
            overlay: &self.alone.overlay,
            folded: self.alone.snapshot(),
        }
    }

    fn plan(&mut self, earlier: &Earlier, request: Op) -> Result<Planned, Unplanned> {
        let (mut ids, context) = (self.alone.ids.clone(), self.alone.context());
        let request = op(request);
        crate::slices::cold_planner::check(&self.alone, |planning, ids| {
            earlier.plan(planning, &request, &context, ids)
        });
        let planned = earlier.plan(self.planning(), &request, &context, &mut ids);
        self.alone.ids = ids;
        planned
    }

    fn plan_undo(&mut self, steps: &[v1::UndoStepId]) -> Result<Planned, Unplanned> {
        let steps = steps[..steps.len().min(8)].to_vec();
        let window = self.window(steps[steps.len() - 1].lsn..steps[0].lsn + 1);
        let (undo, alone) = (v1::Undo { steps }, &self.alone);
        let earlier = Earlier::of_undo(alone.snapshot(), &window, &undo, &alone.caller)?;
        self.plan(&earlier, Op::Undo(undo))
    }

    fn send(&mut self, mut steps: &[v1::UndoStepId]) -> Vec<UndoOutcome> {
        let mut outcomes = Vec::new();
        while !steps.is_empty() {
            let planned = self.plan_undo(steps).unwrap();
            let done = self.land(planned);
            outcomes.extend(vec![done.undo_outcome(); done.entries as usize]);
            steps = &steps[done.entries as usize..];
        }
        outcomes
    }

    /// Returns the outcomes, the newest change first.
    fn undo(&mut self, lsns: Range<u64>) -> Vec<UndoOutcome> {
        let steps = self.steps(lsns);
        self.send(&steps)
    }

    fn restore(&mut self, from: &str, lsn: u64, to: &str) -> Result<v1::Done, Unplanned> {
        let restore = v1::RestoreEntry {
            tree: 0,
            from: from.to_owned().into(),
            lsn,
            to: to.to_owned().into(),
            only_link: false,
        };
        let at = At::lsn(self.alone.snapshot(), lsn)?;
        let earlier = Earlier::of_restore(at, &restore, &self.alone.caller)?;
        let planned = self.plan(&earlier, Op::RestoreEntry(restore))?;
        Ok(self.land(planned))
    }

    fn tree(&self) -> Tree {
        let (mut tree, mut left, head) = (Tree::new(), vec![String::new()], self.alone.head());
        while let Some(at) = left.pop() {
            let mut entry = read::stat_with_xattrs(head, &path(&at).unwrap(), true).unwrap();
            if entry.kind() == v1::Kind::Directory {
                let request = v1::ListRequest {
                    path: path(&at),
                    limit: 1000,
                    ..v1::ListRequest::default()
                };
                for below in read::list(head, &request).unwrap().entries {
                    let name = String::from_utf8_lossy(&below.name);
                    left.push(format!("{at}/{name}"));
                }
            }
            let bytes = origins(&entry.content.take().unwrap_or_default());
            (entry.lsn, entry.log_time_us, entry.extents) = (0, 0, 0);
            tree.insert(at, (entry, bytes));
        }
        tree
    }
}

/// Returns for each byte its extent and its position there, or 0 and the byte itself.
fn origins(content: &v1::Content) -> Vec<(u64, u32)> {
    let own = |byte: &u8| (0, u32::from(*byte));
    let mut bytes: Vec<(u64, u32)> = content.inline.iter().map(own).collect();
    for extent in &content.extents {
        let range = bytes.len() as u64..bytes.len() as u64 + u64::from(extent.length);
        match extent.extent {
            Some(id) => bytes.extend((0..extent.length).map(|n| (id.counter, extent.skip + n))),
            None if extent.is_hole() => bytes.extend(range.map(|_| (0, 0))),
            None => bytes.extend(patched(content.patches(), range).unwrap().iter().map(own)),
        }
    }
    bytes
}

struct Chance(u64);

impl Chance {
    fn below(&mut self, end: u64) -> u64 {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (self.0 >> 33) % end
    }

    fn of<'a>(&mut self, all: &[&'a str]) -> &'a str {
        all[self.below(all.len() as u64) as usize]
    }

    fn path(&mut self) -> &'static str {
        self.of(&["/a", "/b", "/d", "/e", "/d/a", "/d/e", "/e/a", "/d/e/a"])
    }

    fn change(&mut self, rig: &mut Rig) -> Op {
        let (at, other, number) = (self.path(), self.path(), self.below(7));
        let verb = self.of(&[
            "put", "mkdir-p", "append", "splice", "truncate", "rm", "rm-r", "symlink", "fifo",
        ]);
        let command = match self.below(14) {
            0..=3 => format!("{verb} {at}"),
            4..=7 => format!(
                "{} {at} {other}",
                self.of(&["mv", "mv", "swap", "ln", "cp"])
            ),
            8 => format!("{} {at} 64{number}", self.of(&["chmod", "chown", "touch"])),
            9 if number < 4 => format!("xattr {at} user.{number}"),
            9 => format!("acl {at} u:9:{number}"),
            10 => return put(at, rig.stored([1, 3, 200][self.below(3) as usize])),
            _ => return self.write(rig, at),
        };
        change(&command)
    }

    /// Writes two ranges, with extents or with patches.
    fn write(&mut self, rig: &mut Rig, at: &str) -> Op {
        let file = rig.alone.stat(at).unwrap_or_default();
        let content = match self.below(3) {
            0 => rig.stored(2),
            1 => inline(b"a patch!"),
            _ => {
                let (path, size) = (path(at), self.below(file.size + 9));
                return Op::Truncate(v1::Truncate { path, size });
            }
        };
        let range = |position| v1::WrittenRange {
            offset: Some(self.below(file.size + 6)),
            length: 4,
            position: Some(position),
            crc32c: 0,
        };
        Op::WriteRanges(Box::new(v1::WriteRanges {
            path: path(at),
            inode: file.inode,
            content: Some(content),
            ranges: [0, 4].map(range).into(),
            ..v1::WriteRanges::default()
        }))
    }
}

#[test]
fn undoing_the_last_changes_gives_the_earlier_tree() {
    for seed in 0..16 {
        let (mut chance, mut rig) = (Chance(seed), Rig::new("mkdir-p /d/e, put /d/e/a, put /b"));
        let large = rig.stored(200);
        rig.act(put("/a", large)).unwrap();
        let mut make = |rig: &mut Rig, changes| {
            for _ in 0..changes {
                let request = chance.change(rig);
                let _ = rig.act(request); // many are refused
            }
        };
        make(&mut rig, seed);
        let (before, first) = (rig.tree(), rig.next_lsn());
        make(&mut rig, 50);
        let (after, lsns) = (rig.tree(), first..rig.next_lsn());
        let undo = |rig: &mut Rig, lsns: Range<u64>, outcome: UndoOutcome, tree: &Tree| {
            let (first, outcomes) = (rig.next_lsn(), rig.undo(lsns));
            // The undo of a change without an effect cannot be undone, so that change stays undone.
            let fits = outcomes.iter().all(|it| [outcome, Already].contains(it));
            assert!(
                fits && outcomes.contains(&outcome),
                "seed {seed}: {outcomes:?}"
            );
            assert_eq!(&rig.tree(), tree, "seed {seed}");
            first..rig.next_lsn()
        };
        let undone = undo(&mut rig, lsns.clone(), Undone, &before);
        undo(&mut rig, lsns.clone(), Already, &before);
        undo(&mut rig, undone, Undone, &after);
        undo(&mut rig, lsns, Undone, &before);
    }
}

#[test]
fn later_changes_are_kept() {
    use UndoOutcome::{Moved, NameTaken, NoDirectory, NotEmpty};
    for (undone, later, outcome) in [
        ("append /d/f", "append /d/f", Changed),
        ("chmod /d/f 600", "chmod /d/f 640", Changed),
        ("put /d/new", "append /d/new", Changed),
        ("ln /d/f /d/twin", "rm /d/f", Changed),
        ("ln /d/f /twin", "append /twin, rm-r /d", Changed),
        ("append /d/f", "mv /d/f /d/g", Moved),
        ("rm /d/f", "put /d/f", NameTaken),
        ("mv /d/f /g", "mkdir /d/f", NameTaken),
        ("rm /d/f", "rm-r /d", NoDirectory),
        ("mv /d/e /e", "mv /d /e/d", NoDirectory),
        ("mkdir /new", "put /new/f", NotEmpty),
        ("chmod /d/f 600", "chmod /d/f 644", Already),
    ] {
        let mut rig = Rig::new("mkdir-p /d/e, put /d/f");
        let lsns = rig.run(undone);
        rig.run(later);
        let before = rig.tree();
        assert_eq!(rig.undo(lsns), [outcome], "{undone}, {later}");
        assert_eq!(rig.tree(), before, "{undone}, {later}");
    }
    let mut rig = Rig::new("mkdir /d, put /d/f");
    let lsns = rig.run("append /d/f");
    rig.run("chmod /d/f 600, mv /d /e");
    assert_eq!(rig.undo(lsns), [Undone]);
    let file = rig.alone.stat("e/f").unwrap();
    assert_eq!((file.size, file.attr.unwrap().mode), (4, 0o600));
}

/// The contents have the same size, checksum and time. Those of 3,000 extents are compared in several parts.
#[test]
fn other_bytes_with_the_same_checksum_are_a_conflict() {
    for (extents, crc32c) in [(1, 0), (1, 7), (200, 0), (3000, 7)] {
        let mut rig = Rig::new("");
        let mut content = v1::Content {
            crc32c,
            ..rig.stored(extents)
        };
        let mut write = |rig: &mut Rig| {
            let last = rig.stored(1).extents[0];
            *content.extents.last_mut().unwrap() = last;
            let lsn = rig.next_lsn();
            rig.act(put("/f", content.clone())).unwrap();
            rig.run("touch /f 5");
            lsn..rig.next_lsn()
        };
        let (made, first) = (write(&mut rig), rig.tree());
        let (mistake, second) = (write(&mut rig), rig.tree());
        let (later, third) = (write(&mut rig), rig.tree());
        // Only the times are undone, so each file is then as its write left it, but for the bytes.
        for lsns in [made.clone(), mistake.clone()] {
            let touched = rig.next_lsn();
            let outcomes = rig.undo(lsns);
            assert_eq!(outcomes, [Undone, Changed], "{extents}");
            rig.undo(touched..rig.next_lsn());
            assert_eq!(rig.tree(), third, "{extents}");
        }
        assert_eq!(rig.undo(later), [Undone, Undone]);
        assert_eq!(rig.tree(), second, "{extents}");
        assert_eq!(rig.restore("/f", made.end - 1, "/f").unwrap().entries, 1);
        assert_eq!(rig.restore("/f", made.end - 1, "/f").unwrap().entries, 0);
        assert_eq!(rig.tree(), first, "{extents}");
    }
}

#[test]
fn a_large_file_that_changes_while_it_is_compared_is_compared_again() {
    let mut rig = Rig::new("put /f");
    let (lsn, content) = (rig.next_lsn(), rig.stored(200));
    rig.act(put("/f", content)).unwrap();
    let steps = rig.steps(lsn..lsn + 1);
    let (window, undo) = (rig.window(lsn..lsn + 1), v1::Undo { steps });
    let earlier = Earlier::of_undo(rig.alone.snapshot(), &window, &undo, &rig.alone.caller);
    rig.run("xattr /f user.a");
    let refused = rig.plan(&earlier.unwrap(), Op::Undo(undo));
    assert!(matches!(refused, Err(Unplanned::Refused(it)) if it.code() == Code::Busy));
    assert_eq!(rig.undo(lsn..lsn + 1), [Undone]);
}

#[test]
fn a_file_that_is_back_in_another_version_does_not_get_its_last_name() {
    for change in ["append /b", "chmod /b 600"] {
        let mut rig = Rig::new("put /a, ln /a /b");
        let first = rig.run("rm /a");
        rig.run(change);
        let last = rig.run("rm /b");
        assert_eq!(rig.undo(first), [Undone]);
        assert_eq!(rig.undo(last), [Changed], "{change}");
    }
}

#[test]
fn no_set_uid_program_is_made_from_parts_of_two_versions() {
    for (undone, later) in [
        ("chown /f 9", "append /f, chmod /f 4755"),
        ("chmod /f 755", "append /f"),
    ] {
        let mut rig = Rig::new("put /f, chmod /f 4711");
        let lsns = rig.run(undone);
        rig.run(later);
        assert_eq!(rig.undo(lsns), [Changed], "{undone}");
    }
    let mut rig = Rig::new("put /f, chmod /f 4711");
    let lsns = rig.run("chmod /f 755");
    assert_eq!(rig.undo(lsns), [Undone]);
}

#[test]
fn users_bring_back_only_what_they_removed_or_could_use() {
    let (mut rig, gate) = (Rig::new(""), gate(dfs_env::Env::real()));
    rig.alone.caller = user(&gate, "root");
    rig.run("mkdir /open 777");
    rig.alone.caller = user(&gate, "alice");
    rig.run("put /open/f 600, put /open/g 600, put /open/h, mkdir /open/d, put /open/d/f");
    let of_alice = rig.run("rm /open/f, rm-r /open/d, rm /open/h");
    rig.alone.caller = user(&gate, "carol");
    let own = rig.run("rm /open/g");
    assert_eq!(rig.undo(of_alice), [Undone, Denied, Denied]);
    assert_eq!(rig.undo(own), [Undone]);
}

#[test]
fn many_files_share_a_record_and_a_tree_needs_one() {
    let mut rig = Rig::new("mkdir-p /d/e, put /d/a, put /d/b, put /d/e/c, ln /d/a /twin");
    let before = rig.tree();
    for commands in ["append /d/a, truncate /d/b, rm /d/e/c", "rm-r /d"] {
        let lsns = rig.run(commands);
        rig.undo(lsns.clone());
        assert_eq!((rig.next_lsn(), &rig.tree()), (lsns.end + 1, &before));
    }
}

/// FOLD-U6: the search for garbage has read the entries before their directory came back.
#[test]
fn entries_are_not_collected_after_their_directory_has_come_back() {
    let mut rig = Rig::new("mkdir-p /d/e, put /d/e/f");
    let lsns = rig.run("rm-r /d");
    let steps = rig.steps(lsns.clone());
    let undo = rig.plan_undo(&steps).unwrap();
    rig.move_floor(lsns.start);
    let snapshot = rig.alone.snapshot();
    let directory = detached(snapshot, &[], 100).unwrap().0[0];
    let entries = Descent::new(directory).next(snapshot, ENTRIES_PER_RECORD);
    let found = [
        Reaping::Entries(0, entries.unwrap()),
        Reaping::Directory(directory),
    ];
    assert_eq!(rig.page(lsns).too_old, 1);
    for reaping in &found {
        assert_eq!(reap::check_due(rig.planning(), reaping), Ok(()));
    }
    rig.alone.fly(undo);
    for reaping in &found {
        let checked = reap::check_due(rig.planning(), reaping);
        assert!(matches!(checked, Err(Unplanned::Blocked(_))), "{checked:?}");
    }
    // Without a pin, the guard makes it void.
    rig.alone.land_all();
    assert!(rig.alone.stat("d").is_err());

    let mut rig = Rig::new("mkdir-p /d/e, put /d/e/f");
    let lsns = rig.run("rm-r /d");
    rig.undo(lsns);
    rig.move_floor(rig.next_lsn() - 1);
    for reaping in &found {
        let checked = reap::check_due(rig.planning(), reaping);
        assert!(matches!(checked, Err(Unplanned::Refused(_))), "{checked:?}");
    }
}

#[test]
fn a_removal_below_the_floor_names_the_snapshot_that_has_its_entry() {
    let mut rig = Rig::new("mkdir /d, put /d/f, put /g");
    let (pinned, before) = (rig.next_lsn() - 1, rig.tree());
    rig.act(create("snapshot/monday", pinned)).unwrap();
    let lsns = rig.run("append /g, rm /g, rm-r /d");
    let marked = rig.run("chmod / 700");
    rig.undo(marked.clone());
    rig.move_floor(rig.next_lsn() - 1);
    let page = rig.page(lsns);
    assert_eq!((page.too_old, page.steps.len()), (2, 1));
    assert_eq!(page.steps[0].path_before, "/d");
    assert_eq!(page.steps[0].kept_lsn, pinned);
    for at in ["/d", "/d/f"] {
        rig.restore(at, pinned, at).unwrap();
    }
    let file = &rig.tree()["/d/f"];
    assert_ne!(file.0.inode, before["/d/f"].0.inode);
    assert_eq!(file.1, before["/d/f"].1);

    let (snapshot, mut swept) = (rig.alone.snapshot(), Vec::new());
    let mut sweep = Sweep::new(Kept::of(snapshot).unwrap());
    while let Some(rows) = sweep.step(snapshot).unwrap() {
        swept.extend(rows.into_iter().map(|(_, key)| key.to_vec()));
    }
    assert!(swept.contains(&undone::key(marked.start, before[""].0.inode)));
}

#[test]
fn contents_without_history_do_not_come_back() {
    let mut rig = Rig::new("mkdir-p /d/e, put /d/e/f");
    let off = v1::Xattr {
        name: HISTORY_ATTRIBUTE.into(),
        value: HISTORY_OFF.into(),
    };
    let set = v1::SetXattr {
        path: path("/d"),
        set: vec![off],
        remove: Vec::new(),
    };
    rig.act(Op::SetXattr(set)).unwrap();
    let content = rig.stored(1);
    rig.act(put("/d/large", content)).unwrap();
    let (file, directory) = (rig.run("rm /d/large"), rig.run("rm-r /d/e"));
    assert_eq!(rig.undo(file), [UndoOutcome::Collected]);
    assert_eq!(
        rig.page(directory.clone()).steps[0].kept_lsn,
        directory.start - 1
    );
    assert_eq!(rig.undo(directory), [UndoOutcome::Collected]);
}

#[test]
fn users_undo_only_what_they_could_change_and_see() {
    let (mut rig, gate) = (Rig::new(""), gate(dfs_env::Env::real()));
    rig.alone.caller = user(&gate, "root");
    rig.run("mkdir /open, chown /open 1001, mkdir /secret 700");
    rig.alone.caller = user(&gate, "alice");
    rig.run("put /open/f, put /open/g");
    let of_alice = rig.run("append /open/f, rm /open/g");
    rig.alone.caller = user(&gate, "root");
    rig.run("put /secret/f, device /open/disk");
    let (secret, device) = (rig.run("rm /secret/f"), rig.run("rm /open/disk"));
    let guessed = rig.steps(secret.clone());

    rig.alone.caller = user(&gate, "bob");
    assert_eq!(rig.undo(of_alice.clone()), [Denied, Denied]);
    rig.alone.caller = user(&gate, "alice");
    assert!(rig.steps(secret).is_empty());
    assert_eq!(rig.send(&guessed), [Denied]);
    assert_eq!(rig.undo(device), [Denied]);
    assert_eq!(rig.undo(of_alice), [Undone, Undone]);
    assert_eq!(rig.alone.stat("open/g").unwrap().attr.unwrap().uid, 1001);
}

#[test]
fn records_have_an_operation_only_in_its_format() {
    let operation = Some(v1::OperationId {
        after_lsn: 3,
        nonce: 7,
    });
    let request = v1::Mutate {
        operation,
        ..op(change("put /f"))
    };
    for (format, recorded) in [(UNDO - 1, None), (UNDO, operation)] {
        let alone = Alone::in_format(format);
        let mut rig = Rig { alone, extents: 0 };
        let (lsn, planned) = (rig.next_lsn(), rig.alone.plan(&request, None, None));
        let done = rig.land(planned.unwrap());
        assert_eq!(done.has_operation, recorded.is_some());
        let record = &rig.window(lsn..lsn + 1).records[0].record;
        assert_eq!(record.operation, recorded);
        let undone = rig.plan_undo(&[v1::UndoStepId { lsn, index: 0 }]);
        assert_eq!(undone.is_ok(), recorded.is_some());
    }
}

#[test]
fn an_entry_is_restored_by_reference() {
    let mut rig = Rig::new("mkdir /d, put /d/f, put /g");
    let large = rig.stored(200);
    rig.act(put("/large", large)).unwrap();
    rig.run("xattr /large user.a, acl /large u:9:4");
    let (lsn, before) = (rig.next_lsn() - 1, rig.tree());
    rig.run("truncate /large, chmod /large 600, rm-r /d, rm /g, mkdir /g");
    for at in ["/large", "/d"] {
        assert_eq!(rig.restore(at, lsn, at).unwrap().entries, 1);
        assert_eq!(rig.restore(at, lsn, at).unwrap().entries, 0);
    }
    rig.restore("/large", lsn, "/copy").unwrap();
    let after = rig.tree();
    for at in ["/large", "/d", "/d/f"] {
        assert_eq!(after[at], before[at], "{at}");
    }
    let (copy, large) = (&after["/copy"], &after["/large"]);
    assert_ne!(copy.0.inode, large.0.inode);
    assert_eq!((&copy.0.xattrs, &copy.1), (&large.0.xattrs, &large.1));
    let refused = rig.restore("/g", lsn, "/g");
    assert!(matches!(refused, Err(Unplanned::Refused(it)) if it.code() == Code::Exists));
}

/// FOLD-Q2: a removed directory is counted before it comes back below a quota.
#[test]
fn a_tree_comes_back_only_if_it_fits_the_quota() {
    let mut rig = Rig::new("mkdir-p /d/e, put /d/a, put /d/e/b");
    let lsns = rig.run("rm-r /d");
    let steps = rig.steps(lsns);
    rig.alone.act(quota("", 7, 10)).unwrap();
    let refusal = loop {
        match rig.plan_undo(&steps) {
            Ok(count) if count.prepares => rig.land(count),
            Err(Unplanned::Refused(refusal)) => break refusal,
            other => panic!("{other:?}"),
        };
    };
    assert_eq!(refusal.state_cause(), v1::StateCause::QuotaExceeded);
    rig.alone.act(quota("", 8, 10)).unwrap();
    assert_eq!(rig.send(&steps), [Undone]);
}
