//! Tests the history of a path: its versions, earlier names, pages and hidden directories (FOLD-R7).
use super::{At, History, Sight};
use crate::alone::{Alone, inline, make, op, path, put};
use crate::permit::Who;
use bytes::Bytes;
use dfs_wire::v1::PathChange::{Created, MovedAway, MovedHere, Removed, Written};
use dfs_wire::v1::mutate::Op;
use dfs_wire::{Code, Refusal, v1};
use std::collections::BTreeMap;

/// A materializer with the records that it has folded.
struct Logged {
    alone: Alone,
    records: BTreeMap<u64, v1::Record>,
}

impl Logged {
    fn new() -> Logged {
        Logged {
            alone: Alone::new(),
            records: BTreeMap::new(),
        }
    }

    fn act(&mut self, request: Op) -> u64 {
        let planned = self.alone.plan(&op(request), None, None).unwrap();
        let record = planned.record.clone();
        let lsn = self.alone.fly(planned);
        self.alone.land_all();
        self.records.insert(lsn, record);
        lsn
    }

    fn rename(&mut self, from: &str, to: &str) -> u64 {
        self.act(Op::Rename(v1::Rename {
            from: path(from),
            to: path(to),
            no_replace: false,
        }))
    }

    /// Reads all pages.
    fn pages(&self, sight: &dyn Sight, at: &str, limit: u32) -> Vec<v1::PathVersion> {
        let mut request = v1::PathHistoryRequest {
            path: path(at),
            limit,
            ..v1::PathHistoryRequest::default()
        };
        let (snapshot, mut versions) = (self.alone.snapshot(), Vec::new());
        loop {
            let mut history = History::begin(self.alone.head(), sight, &request).unwrap();
            while let Some(changed) = history.step(snapshot, sight).unwrap() {
                let record = changed.record_lsn().and_then(|lsn| self.records.get(&lsn));
                history.describe(snapshot, sight, &changed, record).unwrap();
            }
            let page = history.into_page();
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
        versions.iter().map(|it| (it.lsn, it.change())).collect()
    }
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

/// A reader who may not look into `/closed`.
struct Outsider;

fn denied_if(is_denied: bool) -> Result<(), Refusal> {
    match is_denied {
        true => Err(Refusal::new(Code::Denied, "/closed", "a test")),
        false => Ok(()),
    }
}

impl Sight for Outsider {
    fn check_stat(&self, _: At<'_>, path: &v1::Path) -> Result<(), Refusal> {
        denied_if(path.path.starts_with(b"closed/"))
    }

    fn check_list(&self, _: At<'_>, path: &v1::Path) -> Result<(), Refusal> {
        denied_if(path.path.starts_with(b"closed"))
    }
}

#[test]
fn names_in_a_closed_directory_are_not_shown() {
    let mut log = Logged::new();
    log.act(make("closed"));
    log.act(put("closed/secret", inline(b"one")));
    log.rename("closed/secret", "f");
    let all = log.pages(&None::<Who<'_>>, "f", 0);
    assert_eq!(all.len(), 2);
    assert_eq!(all[0].other_path, Some(Bytes::from("closed/secret")));
    let seen = log.pages(&Outsider, "f", 0);
    assert_eq!(seen.len(), 1);
    assert_eq!((seen[0].change(), &seen[0].other_path), (MovedHere, &None));
    let request = v1::PathHistoryRequest {
        path: path("closed/secret"),
        ..v1::PathHistoryRequest::default()
    };
    let refusal = History::begin(log.alone.head(), &Outsider, &request).unwrap_err();
    assert_eq!(refusal.code(), Code::Denied);
}
