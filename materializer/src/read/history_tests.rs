//! Tests the history of a path: its versions, earlier names, pages and hidden directories (FOLD-R7).
use super::{History, Sight};
use crate::alone::{Alone, inline, make, op, path, put};
use crate::permit::Who;
use crate::permit::tests::commands::{change, gate, user};
use crate::plan::{Planned, merge_tests};
use bytes::Bytes;
use dfs_wire::v1::PathChange::{
    Appeared, Created, Disappeared, Existed, MovedAway, MovedHere, Removed, Unspecified, Written,
};
use dfs_wire::v1::mutate::Op;
use dfs_wire::{Code, format, v1};
use std::collections::BTreeMap;

/// A materializer with the records that it has folded.
struct Logged {
    alone: Alone,
    records: BTreeMap<u64, v1::Record>,
}

impl Logged {
    fn new() -> Logged {
        Logged {
            alone: Alone::in_format(format::USERS),
            records: BTreeMap::new(),
        }
    }

    fn act(&mut self, request: Op) -> u64 {
        let planned = self.alone.plan(&op(request), None, None).unwrap();
        self.land(planned)
    }

    fn land(&mut self, planned: Planned) -> u64 {
        let record = planned.record.clone();
        let lsn = self.alone.fly(planned);
        self.alone.land_all();
        self.records.insert(lsn, record);
        lsn
    }

    fn run(&mut self, command: &str) -> u64 {
        self.act(change(command))
    }

    fn rename(&mut self, from: &str, to: &str) -> u64 {
        self.act(Op::Rename(v1::Rename {
            from: path(from),
            to: path(to),
            no_replace: false,
        }))
    }

    fn page(&self, sight: &dyn Sight, request: &v1::PathHistoryRequest) -> v1::PathHistory {
        let snapshot = self.alone.snapshot();
        let mut history = History::begin(self.alone.head(), sight, request).unwrap();
        while let Some(changed) = history.step(snapshot, sight).unwrap() {
            let record = changed.record_lsn().and_then(|lsn| self.records.get(&lsn));
            history.describe(snapshot, sight, &changed, record).unwrap();
        }
        history.into_page()
    }

    /// Reads all pages.
    fn pages(&self, sight: &dyn Sight, at: &str, limit: u32) -> Vec<v1::PathVersion> {
        let (mut request, mut versions) = (request_for(at), Vec::new());
        request.limit = limit;
        loop {
            let page = self.page(sight, &request);
            versions.extend(page.versions);
            if page.next.is_empty() {
                return versions;
            }
            request.from = page.next;
        }
    }

    /// Returns the changes, after checking that the size of the pages makes no difference.
    fn changes(&self, at: &str) -> Vec<(u64, v1::PathChange)> {
        let versions = self.pages(&None::<Who<'_>>, at, 0);
        assert_eq!(versions, self.pages(&None::<Who<'_>>, at, 1));
        changes_of(&versions)
    }
}

fn request_for(at: &str) -> v1::PathHistoryRequest {
    v1::PathHistoryRequest {
        path: path(at),
        ..v1::PathHistoryRequest::default()
    }
}

fn changes_of(versions: &[v1::PathVersion]) -> Vec<(u64, v1::PathChange)> {
    versions.iter().map(|it| (it.lsn, it.change())).collect()
}

#[test]
fn files_below_a_removed_directory_and_earlier_files_are_listed() {
    let mut log = Logged::new();
    log.act(make("d"));
    let first = log.act(put("d/f", inline(b"one")));
    log.act(put("d/other", inline(b"other")));
    let written = log.act(put("d/f", inline(b"two")));
    let removed = log.act(Op::Remove(v1::Remove {
        path: path("d"),
        recursive: true,
    }));
    log.act(make("d"));
    let second = log.act(put("d/f", inline(b"three")));
    let expected = [
        (second, Created),
        (removed, Removed),
        (written, Written),
        (first, Created),
    ];
    assert_eq!(log.changes("d/f"), expected);
    assert!(log.changes("d/never").is_empty());
}

#[test]
fn earlier_names_and_replaced_files_are_listed_in_order() {
    let mut log = Logged::new();
    log.act(make("d"));
    let new = log.act(put("new", inline(b"new")));
    let old = log.act(put("d/f", inline(b"old")));
    let over = log.rename("new", "d/f");
    let above = log.rename("d", "e");
    let of_file = [(above, MovedHere), (over, MovedHere), (new, Created)];
    assert_eq!(log.changes("e/f"), of_file);
    let of_name = [
        (above, MovedAway),
        (over, MovedHere),
        (old, Created),
        (new, Created),
    ];
    assert_eq!(log.changes("d/f"), of_name);
}

#[test]
fn a_trimmed_record_leaves_the_actor_unknown() {
    let mut log = Logged::new();
    let first = log.act(put("f", inline(b"one")));
    log.act(put("f", inline(b"two")));
    log.records.remove(&first);
    let versions = log.pages(&None::<Who<'_>>, "f", 0);
    let known: Vec<bool> = versions.iter().map(|it| it.actor.is_some()).collect();
    assert_eq!(known, [true, false]);
}

#[test]
fn names_in_a_closed_directory_are_not_shown() {
    let caller = user(&gate(dfs_env::Env::real()), "bob");
    let (mut log, bob) = (Logged::new(), Who::of(&caller));
    log.run("mkdir /closed 700");
    log.run("put /closed/secret");
    let moved = log.rename("closed/secret", "f");
    let all = log.pages(&None::<Who<'_>>, "f", 0);
    assert_eq!(all.len(), 2);
    assert_eq!(all[0].other_path, Some(Bytes::from("closed/secret")));
    let seen = log.pages(&bob, "f", 0);
    assert_eq!(changes_of(&seen), [(moved, MovedHere)]);
    assert_eq!(seen[0].other_path, None);
    let refused = History::begin(log.alone.head(), &bob, &request_for("closed/secret"));
    assert_eq!(refused.unwrap_err().code(), Code::Denied);

    // The names that a request continues are checked, too.
    let mut request = request_for("f");
    request.from = vec![v1::FollowedName {
        path: Bytes::from("closed/secret"),
        inode: 0,
        lsn: moved,
    }];
    assert_eq!(log.page(&None::<Who<'_>>, &request).versions.len(), 2);
    assert!(log.page(&bob, &request).versions.is_empty());
}

#[test]
fn versions_need_the_permissions_of_their_time_and_of_today() {
    let caller = user(&gate(dfs_env::Env::real()), "bob");
    let (mut log, bob) = (Logged::new(), Who::of(&caller));
    log.run("mkdir /d 700");
    log.run("put /d/f");
    let opened = log.run("chmod /d 755");
    let written = log.run("append /d/f");
    let moved = log.rename("d", "e");
    let expected = [(moved, MovedAway), (written, Written), (opened, Existed)];
    assert_eq!(changes_of(&log.pages(&bob, "d/f", 0)), expected);
    log.run("chmod /e 700");
    assert!(log.pages(&bob, "d/f", 0).is_empty());
}

#[test]
fn only_unknown_names_need_the_permission_to_list() {
    let caller = user(&gate(dfs_env::Env::real()), "bob");
    let (mut log, bob) = (Logged::new(), Who::of(&caller));
    log.run("mkdir /home 711");
    log.run("mkdir /home/secret");
    log.run("mkdir /home/bob");
    log.run("put /home/secret/a");
    let first = log.rename("home/secret/a", "home/bob/a");
    let second = log.rename("home/bob/a", "home/bob/b");
    let seen = log.pages(&bob, "home/bob/b", 0);
    assert_eq!(changes_of(&seen), [(second, MovedHere), (first, MovedHere)]);
    assert_eq!(seen[0].other_path, Some(Bytes::from("home/bob/a")));
    assert_eq!(seen[1].other_path, None);
}

#[test]
fn a_page_of_a_deep_path_ends_early() {
    let mut log = Logged::new();
    for _ in 0..5 {
        log.run("chmod / 777");
        log.run("chmod / 755");
    }
    let deep = "d/".repeat(1000);
    let page = log.page(&None::<Who<'_>>, &request_for(&deep));
    assert!(page.versions.is_empty() && !page.next.is_empty());
    assert!(log.changes(&deep).is_empty());
}

#[test]
fn the_history_begins_at_the_floor() {
    let mut log = Logged::new();
    log.run("put /gone");
    log.run("rm /gone");
    log.run("put /old");
    let floor = log.run("append /old");
    let moved = log.rename("old", "f");
    let written = log.run("append /f");
    assert_eq!(log.changes("gone").len(), 2);
    let planned = crate::plan::control::floor_moved(&log.alone.context(), floor);
    log.alone.fly(planned);
    log.alone.land_all();
    let expected = [(written, Written), (moved, MovedHere), (floor, Existed)];
    assert_eq!(log.changes("f"), expected);
    assert!(log.changes("gone").is_empty());
    let page = log.page(&None::<Who<'_>>, &request_for("f"));
    assert_eq!(page.floor_lsn, floor);
    assert_eq!(page.floor_log_time_us, crate::alone::log_time_us(floor));
    // The record at the floor need not be the one that made this version.
    assert_eq!(page.versions[2].actor, None);
}

#[test]
fn a_rename_without_its_record_is_no_removal() {
    let mut log = Logged::new();
    let made = log.run("mkdir /d");
    let created = log.run("put /d/a");
    let renamed = log.rename("d/a", "d/b");
    let above = log.rename("d", "e");
    let removed = log.run("rm-r /e");
    log.records.clear();
    assert_eq!(
        log.changes("d/a"),
        [(renamed, Disappeared), (created, Appeared)]
    );
    let of_file = [(removed, Removed), (above, MovedHere), (renamed, Appeared)];
    assert_eq!(log.changes("e/b"), of_file);
    let of_directory = [(removed, Removed), (above, MovedHere), (made, Created)];
    assert_eq!(log.changes("e"), of_directory);
}

#[test]
fn a_rename_there_and_back_has_one_version_for_each_record() {
    let mut log = Logged::new();
    let created = log.run("put /a");
    let there = log.rename("a", "b");
    let written = log.run("append /b");
    let back = log.rename("b", "a");
    let expected = [
        (back, MovedHere),
        (written, Written),
        (there, MovedAway),
        (created, Created),
    ];
    assert_eq!(log.changes("a"), expected);
}

#[test]
fn renames_beyond_the_limit_of_names_are_marked() {
    let mut log = Logged::new();
    for number in 0..70 {
        log.run(&format!("put /f{number}"));
    }
    for number in 0..70 {
        log.rename(&format!("f{number}"), "last");
    }
    let versions = log.pages(&None::<Who<'_>>, "last", 0);
    // The path of the request is one of the 64 names.
    assert_eq!(
        versions.iter().filter(|it| it.change() == Created).count(),
        63
    );
    assert_eq!(versions.iter().filter(|it| it.is_not_followed).count(), 7);
}

#[test]
fn a_write_with_the_same_size_time_and_checksum_is_a_version_and_a_merge_is_none() {
    let (alone, job) = merge_tests::with_file(&[10, 10]);
    let records = BTreeMap::new();
    let mut log = Logged { alone, records };
    let first = log.changes("f")[0];
    let merged = merge_tests::stored(&log.alone, &merge_tests::runs(&log.alone, job)[0]);
    log.land(merge_tests::plan(&log.alone, &merged).unwrap());
    let extent = v1::ExtentRef {
        crc32c: merged.content.crc32c,
        ..log.alone.extent(3, 20)
    };
    let request = op(put("f", merge_tests::content(vec![extent])));
    log.alone.now_ns = log.alone.stat("f").unwrap().attr.unwrap().mtime_ns;
    let slot = log.alone.slot();
    let planned = log.alone.plan(&request, None, Some(slot)).unwrap();
    let written = log.land(planned);
    assert_eq!(log.changes("f"), [(written, Written), first]);
    log.records.clear();
    assert_eq!(log.changes("f"), [(written, Unspecified), first]);
}
