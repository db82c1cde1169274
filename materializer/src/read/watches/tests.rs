//! Tests the notices of watches, with a real fold and without streams (FOLD-R9).
use super::{ALL_WATCHES_MAX, NOTICES_MAX, RECENT_MAX, Recent, WATCHES_ASSURED, Watches};
use crate::alone::{Alone, path};
use crate::fold::Changed;
use crate::permit::tests::commands::{change, gate, user};
use crate::permit::{self, Who};
use crate::read;
use crate::state::ROOT_INODE;
use bytes::Bytes;
use dfs_wire::v1::{NoticeKind, WatchAction};
use dfs_wire::{format, v1};
use std::collections::{BTreeMap, BTreeSet};

/// A materializer with one stream.
struct Rig {
    alone: Alone,
    recent: Recent,
    watches: Watches,
}

impl Rig {
    fn new(commands: &str) -> Rig {
        let mut rig = Rig {
            alone: Alone::in_format(format::USERS),
            recent: Recent::default(),
            watches: Watches::new(0),
        };
        rig.recent.add(rig.lsn(), None);
        rig.run(commands);
        rig
    }

    fn lsn(&self) -> u64 {
        self.alone.snapshot().stamp.lsn
    }

    /// Runs commands that are separated by commas, and returns the last LSN.
    fn run(&mut self, commands: &str) -> u64 {
        for command in commands.split(',') {
            self.alone.folder.note_changes();
            let lsn = self.alone.act(change(command)).unwrap();
            self.recent.add(lsn, self.alone.folder.take_changes());
        }
        self.lsn()
    }

    fn inode(&self, path: &str) -> u64 {
        self.alone.stat(path).unwrap().inode
    }

    fn news(&mut self, steps: &[v1::WatchStep]) -> v1::WatchNews {
        let lsn = self.lsn();
        self.watches.advance(&self.recent, lsn);
        self.watches.apply(&self.recent, steps);
        let notices = self.watches.take_notices();
        self.watches.news(notices)
    }

    /// Returns all entries by their directories and names.
    fn tree(&self) -> BTreeMap<(u64, Bytes), v1::Entry> {
        let mut found = BTreeMap::from([((0, Bytes::new()), self.alone.stat("/").unwrap())]);
        let mut open = vec![String::new()];
        while let Some(directory) = open.pop() {
            let request = v1::ListRequest {
                path: path(&directory),
                with_content: true,
                ..v1::ListRequest::default()
            };
            for entry in read::list(self.alone.head(), &request).unwrap().entries {
                if entry.kind() == v1::Kind::Directory {
                    let name = String::from_utf8_lossy(&entry.name);
                    open.push(format!("{directory}/{name}"));
                }
                found.insert((entry.parent, entry.name.clone()), entry);
            }
        }
        found
    }
}

fn step(action: WatchAction, inode: u64, seen_lsn: u64) -> v1::WatchStep {
    v1::WatchStep {
        action: action as i32,
        inode,
        seen_lsn,
        ..v1::WatchStep::default()
    }
}

fn notice(kind: NoticeKind, inode: u64, name: &'static str, lsn: u64) -> v1::WatchNotice {
    v1::WatchNotice {
        kind: kind as i32,
        inode,
        name: name.into(),
        lsn,
    }
}

#[test]
fn exactly_the_inodes_and_names_that_differ_get_notices() {
    let mut rig = Rig::new("mkdir-p /a/b, put /a/f, put /g");
    let commands = "put /a/new, put /a/f, append /a/f, splice /a/f, truncate /g, chmod /a 700, chmod / 777, \
        touch /g 5, xattr /g user.a, acl /g u:1003:6, mv /g /a/new, ln /a/f /h, append /h, chown /a/f 3, rm /a/f, \
        swap /h /a/b, mv /a /c, cp /c/new /copy, symlink /copy, fifo /h/p, rm /h/p, rm /h, mkdir-p /x/y/z";
    for command in commands.split(',') {
        let (before, seen_lsn) = (rig.tree(), rig.lsn());
        let inodes: BTreeSet<u64> = before.values().map(|entry| entry.inode).collect();
        let watch = |inode: &u64| {
            [WatchAction::Inode, WatchAction::Names].map(|action| step(action, *inode, seen_lsn))
        };
        let steps: Vec<_> = inodes.iter().flat_map(watch).collect();
        assert!(rig.news(&steps).notices.is_empty(), "{command}");

        let lsn = rig.run(command);
        let (after, mut differing) = (rig.tree(), BTreeSet::new());
        for place in before.keys().chain(after.keys()) {
            let (old, new) = (before.get(place), after.get(place));
            if old.map(|it| it.inode) != new.map(|it| it.inode) {
                differing.insert(place.clone());
            }
            let entries = old.into_iter().chain(new).filter(|_| old != new);
            differing.extend(entries.map(|entry| (entry.inode, Bytes::new())));
        }
        differing.retain(|(inode, _)| inodes.contains(inode));
        let notices = rig.news(&[]).notices;
        assert!(notices.iter().all(|it| it.lsn == lsn), "{command}");
        let noticed: BTreeSet<_> = notices.into_iter().map(|it| (it.inode, it.name)).collect();
        assert_eq!(noticed, differing, "{command}");
    }
}

#[test]
fn each_watch_gets_the_first_change_after_its_lsn_whenever_it_arrives() {
    let mut rig = Rig::new("put /f");
    let (file, seen_lsn) = (rig.inode("/f"), rig.lsn());
    let [first, second, _] = ["append /f"; 3].map(|command| rig.run(command));
    let changed = |lsn| notice(NoticeKind::Inode, file, "", lsn);
    let late = [seen_lsn, first].map(|lsn| step(WatchAction::Inode, file, lsn));
    assert_eq!(rig.news(&late).notices, [changed(first), changed(second)]);
    assert_eq!(rig.watches.count(), 0, "the notices have ended both");

    let now = step(WatchAction::Inode, file, rig.lsn());
    assert!(rig.news(&[now]).notices.is_empty());
    let next = rig.run("append /f");
    rig.run("append /f");
    assert_eq!(rig.news(&[]).notices, [changed(next)]);
}

#[test]
fn the_names_of_a_directory_are_watched_until_the_client_ends_it() {
    let mut rig = Rig::new("put /early");
    let seen_lsn = rig.lsn();
    let made = rig.run("put /f");
    let named = |lsn| notice(NoticeKind::Name, ROOT_INODE, "f", lsn);
    let names = step(WatchAction::Names, ROOT_INODE, seen_lsn);
    assert_eq!(rig.news(&[names]).notices, [named(made)]);
    let removed = rig.run("append /f, rm /f");
    let end = step(WatchAction::End, ROOT_INODE, 0);
    assert_eq!(rig.news(&[end]).notices, [named(removed)]);
    rig.run("put /f");
    assert!(rig.news(&[]).notices.is_empty());
}

/// Returns changes of a name in the root, one for each of these LSNs.
fn renames(lsns: std::ops::RangeInclusive<u64>) -> Option<Vec<Changed>> {
    let changed = |lsn| Changed {
        lsn,
        tree: 0,
        inode: ROOT_INODE,
        name: "f".into(),
    };
    Some(lsns.map(changed).collect())
}

fn taken(watches: &mut Watches) -> v1::WatchNews {
    let notices = watches.take_notices();
    watches.news(notices)
}

#[test]
fn what_is_beyond_a_bound_is_dropped_and_never_kept() {
    let (mut recent, mut watches) = (Recent::default(), Watches::new(0));
    let names = |lsn| [step(WatchAction::Names, ROOT_INODE, lsn)];
    let all_names = notice(NoticeKind::AllNames, ROOT_INODE, "", 0);
    watches.advance(&recent, 1);
    watches.apply(&recent, &names(1));
    let (full, last_lsn) = (NOTICES_MAX as u64, 2 * NOTICES_MAX as u64);
    recent.add(last_lsn, renames(2..=last_lsn));
    for (count, lsn) in [(full, full + 1), (full - 1, last_lsn)] {
        watches.advance(&recent, last_lsn);
        let news = taken(&mut watches);
        assert_eq!((news.notices.len() as u64, news.lsn), (count, lsn));
    }
    // A late watch has missed more than a message holds.
    watches.apply(&recent, &names(1));
    assert_eq!(taken(&mut watches).notices[0], all_names);

    // The client is too slow.
    watches.apply(&recent, &names(last_lsn));
    let far_lsn = last_lsn + RECENT_MAX as u64 + 1;
    recent.add(far_lsn, renames(last_lsn + 1..=far_lsn));
    watches.advance(&recent, far_lsn);
    let news = taken(&mut watches);
    assert!(news.has_forgotten && news.notices.is_empty() && watches.count() == 0);
    watches.apply(&recent, &names(last_lsn));
    assert_eq!(taken(&mut watches).notices, [all_names]);

    // The other streams have taken all the room.
    for inode in 0..=WATCHES_ASSURED as u64 {
        assert!(!watches.has_news());
        watches.apply(&recent, &[step(WatchAction::Inode, inode, far_lsn)]);
        watches.limit(ALL_WATCHES_MAX);
    }
    assert!(taken(&mut watches).has_forgotten && watches.count() == 0);
}

#[test]
fn a_user_watches_only_what_stats_and_listings_show() {
    let mut rig = Rig::new("mkdir /open, mkdir /x 711, mkdir /x/d, mkdir /shut 700, mkdir /later");
    let seen_lsn = rig.run("put /open/f, put /x/f, put /shut/f, put /later/f");
    rig.run("chmod /later 700");
    let caller = user(&gate(dfs_env::Env::real()), "bob");
    let (bob, snapshot) = (Who::of(&caller).unwrap(), rig.alone.snapshot());
    let may = |step: v1::WatchStep| permit::may_watch(snapshot, bob, 0, &step);
    let file = |directory: &str, of: &str| v1::WatchStep {
        parent: rig.inode(directory),
        name: "f".into(),
        ..step(WatchAction::Inode, rig.inode(of), seen_lsn)
    };
    assert!(may(file("/open", "/open/f")) && may(file("/x", "/x/f")));
    assert!(!may(file("/shut", "/shut/f")) && !may(file("/later", "/later/f")));
    assert!(!may(file("/open", "/shut/f")), "another file has this name");
    assert!(may(step(WatchAction::Inode, ROOT_INODE, seen_lsn)));

    // The inode of /x/d needs a grant, because no listing shows it.
    let directories = ["/open", "/x", "/x/d", "/shut", "/later"].map(|path| rig.inode(path));
    let allowed = directories.map(|inode| may(step(WatchAction::Names, inode, seen_lsn)));
    assert_eq!(allowed, [true, true, false, false, false]);
    let mut notices = directories.map(|inode| notice(NoticeKind::Name, inode, "f", seen_lsn));
    permit::hide_names(snapshot, bob, 0, &mut notices);
    assert_eq!(notices[0].name, "f");
    let hidden = directories.map(|inode| notice(NoticeKind::AllNames, inode, "", 0));
    assert_eq!(notices[1..], hidden[1..]);
}
