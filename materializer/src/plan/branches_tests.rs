//! Compares the main tree and its branches with plain copies in memory, while history is collected and branches are
//! deleted. Also tests who may use a branch (FOLD-J1 to FOLD-J4).
use super::pins_tests::{Rig, copy, create, create_with, remove, unpin};
use crate::alone::{make, op, path, refold};
use crate::permit::tests::commands::{change, gate, user};
use crate::plan::{CopySource, Unplanned};
use crate::read::{self, At, Name, Version};
use crate::state::keys::{self, letter};
use crate::state::walk::Names;
use crate::view::{Keyspace, MemoryView, Read, STAMP_KEY};
use dfs_wire::v1::mutate::Op;
use dfs_wire::{Code, v1};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const DIRECTORIES: [&str; 4] = ["a", "a/b", "c", "c/d"];

/// The counters of the extents of each file, by path. A directory has `None`.
type Tree = BTreeMap<String, Option<Vec<u64>>>;

fn path_in(tree: u64, at: &str) -> v1::Path {
    v1::Path {
        tree,
        ..path(at).unwrap()
    }
}

/// Returns the request with all its paths in another tree.
fn within(tree: u64, mut request: Op) -> Op {
    let paths = match &mut request {
        Op::Commit(it) => vec![&mut it.path],
        Op::MakeDirectory(it) => vec![&mut it.path],
        Op::Remove(it) => vec![&mut it.path],
        Op::Rename(it) => vec![&mut it.from, &mut it.to],
        Op::Link(it) => vec![&mut it.from, &mut it.to],
        Op::Copy(it) => vec![&mut it.to],
        other => panic!("{other:?} is not used here"),
    };
    for path in paths.into_iter().flatten() {
        path.tree = tree;
    }
    request
}

fn read_tree(rig: &Rig, tree: u64, lsn: u64) -> Tree {
    let at = At::lsn(rig.alone.snapshot(), lsn).unwrap();
    let (mut all, mut left) = (Tree::new(), vec![String::new()]);
    while let Some(directory) = left.pop() {
        let request = v1::ListRequest {
            path: Some(path_in(tree, &directory)),
            with_content: true,
            ..v1::ListRequest::default()
        };
        let listing = read::list(at, &request).unwrap();
        assert_eq!(
            listing.directory.unwrap().children,
            listing.entries.len() as u64
        );
        for entry in listing.entries {
            let name = format!("{directory}{}", String::from_utf8_lossy(&entry.name));
            let is_directory = entry.kind() == v1::Kind::Directory;
            if is_directory {
                left.push(format!("{name}/"));
            }
            let extents = entry.content.unwrap_or_default().extents;
            let counters = extents.iter().filter_map(|it| Some(it.extent?.counter));
            all.insert(name, (!is_directory).then(|| counters.collect()));
        }
    }
    all
}

fn named(tree: &Tree) -> BTreeSet<u64> {
    tree.values().flatten().flatten().copied().collect()
}

/// Takes an entry out of a tree, with everything below it. The paths begin after its name.
fn take(tree: &mut Tree, top: &str) -> Tree {
    let is_below = |path: &str| path == top || path.starts_with(&format!("{top}/"));
    let (taken, rest): (Tree, Tree) = std::mem::take(tree)
        .into_iter()
        .partition(|it| is_below(&it.0));
    *tree = rest;
    let taken = taken.into_iter();
    taken
        .map(|(path, it)| (path[top.len()..].to_owned(), it))
        .collect()
}

/// Copies a file from any tree, by reference.
fn copy_between(rig: &mut Rig, from: &v1::Path, tree: u64, to: &str) -> Result<(), Unplanned> {
    let source = CopySource::read(rig.alone.head(), from)?;
    let mut request = within(tree, copy("", to));
    if let Op::Copy(copy) = &mut request {
        copy.from = Some(from.clone());
    }
    let planned = rig.alone.plan(&op(request), Some(&source), None)?;
    assert!(rig.apply(planned));
    Ok(())
}

/// Does all background work, and gives up all history.
fn settle(rig: &mut Rig) {
    for _ in 0..3 {
        while rig.alone.release() {}
        rig.forget_all();
    }
}

struct Run {
    rig: Rig,
    chance: u64,
    /// The expected entries of the main tree and of each branch.
    trees: BTreeMap<u64, Tree>,
    names: BTreeMap<u64, String>,
    /// The main tree after each step.
    states: BTreeMap<u64, Tree>,
}

impl Run {
    fn below(&mut self, bound: usize) -> usize {
        self.chance = xxhash_rust::xxh3::xxh3_64(&self.chance.to_le_bytes());
        (self.chance % bound as u64) as usize
    }

    fn directory(&mut self) -> &'static str {
        DIRECTORIES[self.below(DIRECTORIES.len())]
    }

    fn file(&mut self) -> String {
        format!("{}/f{}", self.directory(), self.below(2))
    }

    fn any_tree(&mut self) -> u64 {
        let index = self.below(self.trees.len());
        *self.trees.keys().nth(index).unwrap()
    }

    /// Returns the copy to change if the request was accepted. Many are refused, for example for a missing directory.
    fn act(&mut self, tree: u64, request: Op) -> Option<&mut Tree> {
        self.rig.alone.act(within(tree, request)).ok()?;
        self.trees.get_mut(&tree)
    }

    fn change(&mut self) -> Option<()> {
        let (tree, file, directory) = (self.any_tree(), self.file(), self.directory());
        match self.below(12) {
            0..=2 => {
                let model = self.act(tree, make(directory))?;
                model.extend([&directory[..1], directory].map(|it| (it.to_owned(), None)));
            }
            3..=6 => {
                let (first, extents) = (self.rig.extents, [2, 2, 2, 130][self.below(4)]);
                let request = self.rig.file(&file, extents);
                let model = self.act(tree, request)?;
                model.insert(file, Some((first..first + extents).collect()));
            }
            7 => _ = self.act(tree, remove(&file))?.remove(&file),
            8 => _ = take(self.act(tree, remove(directory))?, directory),
            9 => {
                let (source, from) = (self.any_tree(), self.file());
                copy_between(&mut self.rig, &path_in(source, &from), tree, &file).ok()?;
                let content = self.trees[&source][&from].clone();
                self.trees.get_mut(&tree)?.insert(file, content);
            }
            kind => {
                let (from, to) = match kind {
                    10 => (file, self.file()),
                    _ => (directory.to_owned(), self.directory().to_owned()),
                };
                let model = self.act(tree, change(&format!("mv {from} {to}")))?;
                let moved = take(model, &from).into_iter();
                model.extend(moved.map(|(rest, it)| (format!("{to}{rest}"), it)));
            }
        }
        Some(())
    }

    /// Branches the present or an earlier state, or deletes a branch.
    fn branch_or_delete(&mut self) {
        let tree = self.any_tree();
        if self.trees.len() > 3 || self.below(4) == 0 {
            if let Some(name) = self.names.remove(&tree) {
                self.rig.act(unpin(&name));
                self.trees.remove(&tree);
                assert_eq!(self.rig.refused(within(tree, make("e"))), Code::NotFound);
            }
            return;
        }
        let name = format!("branch/b{}", self.rig.last());
        let kept = self.states.range(self.rig.floor() + 1..);
        let kept: Vec<u64> = kept.map(|(lsn, _)| *lsn).collect();
        let lsn = kept.get(self.below(2 * kept.len() + 1)).copied();
        let tree = self.rig.act(create(&name, lsn.unwrap_or(0)));
        let fork = lsn
            .map_or(&self.trees[&0], |lsn| &self.states[&lsn])
            .clone();
        self.trees.insert(tree, fork);
        self.names.insert(tree, name);
    }

    fn step(&mut self) {
        match self.below(16) {
            0..=10 => _ = self.change(),
            11 | 12 => self.branch_or_delete(),
            13 => _ = self.rig.alone.release(),
            _ => {
                let back = self.below(3) as u64 * 4;
                self.rig.move_floor(self.rig.last().saturating_sub(back));
                self.rig.collect();
                self.check();
            }
        }
        self.states.insert(self.rig.last(), self.trees[&0].clone());
    }

    fn check(&self) {
        let stored: BTreeSet<u64> = self.rig.stored().into_iter().collect();
        for (tree, model) in &self.trees {
            assert_eq!(
                &read_tree(&self.rig, *tree, self.rig.last()),
                model,
                "tree {tree}"
            );
            assert!(named(model).is_subset(&stored), "tree {tree}");
        }
        let read = self.rig.alone.snapshot();
        for hold in
            crate::state::branches::listed_in(read, &crate::state::buckets::all_rows()).unwrap()
        {
            assert!(
                read.get(Keyspace::Blocks, &hold).unwrap().is_some(),
                "a reaped hold is still listed"
            );
        }
    }

    fn check_that_all_is_collected(&mut self) {
        for (tree, name) in std::mem::take(&mut self.names) {
            self.rig.act(unpin(&name));
            self.trees.remove(&tree);
        }
        settle(&mut self.rig);
        self.check();
        let stored: BTreeSet<u64> = self.rig.stored().into_iter().collect();
        assert_eq!(stored, named(&self.trees[&0]));
        let (read, branches) = (self.rig.alone.snapshot(), 1u64.to_be_bytes());
        assert_eq!(read.scan(Keyspace::Head, &branches, STAMP_KEY).count(), 0);
        assert_eq!(read.scan(Keyspace::History, &[], STAMP_KEY).count(), 0);
        for letter in [letter::BRANCH, letter::BRANCH_HOLD, letter::PLACE_HISTORY] {
            let (from, end) = keys::all(letter);
            assert_eq!(read.scan(Keyspace::Control, &from, &end).count(), 0);
        }
        let (from, end) = (
            keys::control(letter::PLACE, &[1]),
            keys::all(letter::PLACE).1,
        );
        assert_eq!(read.scan(Keyspace::Control, &from, &end).count(), 0);
    }
}

#[test]
fn every_tree_reads_like_a_plain_copy_and_deleted_branches_leave_nothing() {
    for seed in 0..12 {
        println!("seed {seed}");
        let mut run = Run {
            rig: Rig::new(),
            chance: seed,
            trees: BTreeMap::from([(0, Tree::new())]),
            names: BTreeMap::new(),
            states: BTreeMap::new(),
        };
        for step in 0..160 {
            if seed % 2 == 1 && step == 5 * seed {
                run.rig.divide_block_map();
            }
            run.step();
        }
        run.check();
        run.check_that_all_is_collected();
        // A replica that has never swept.
        let again = refold(Arc::new(MemoryView::new()), &run.rig.alone.frames, |n| {
            n % 7 == 0
        });
        let digest = run.rig.alone.snapshot().stamp.digest;
        assert_eq!(again.unwrap().stamp().digest, digest);
    }
}

#[test]
fn a_branch_has_a_past_of_its_own_and_that_of_the_main_tree_before() {
    let mut rig = Rig::new();
    let early = rig.write("f", 1);
    rig.write("f", 1);
    let tree = rig.act(create("branch/a", 0));
    let later = rig.write("f", 1);
    let request = rig.file("f", 1);
    let written = rig.act(within(tree, request));
    let removed = rig.act(within(tree, remove("f")));
    let extents = |lsn: u64| Vec::from_iter(named(&read_tree(&rig, tree, lsn)));
    assert_eq!(extents(later), [1]);
    assert_eq!(extents(written), [3]);
    assert!(extents(removed).is_empty());
    assert_eq!(extents(early), [0]);
}

#[test]
fn a_file_keeps_its_other_names_in_each_tree() {
    let mut rig = Rig::new();
    rig.write("f", 1);
    rig.act(change("ln f g"));
    let tree = rig.act(create("branch/a", 0));
    rig.act(within(tree, remove("f")));
    rig.act(remove("f"));
    rig.act(remove("g"));
    settle(&mut rig);
    let entry = read::stat(rig.alone.head(), &path_in(tree, "g"), true).unwrap();
    assert_eq!((entry.links, rig.stored()), (1, vec![0]));
    rig.act(unpin("branch/a"));
    settle(&mut rig);
    assert!(rig.stored().is_empty());
}

#[test]
fn an_entry_stays_in_its_tree_and_only_the_main_tree_has_branches() {
    let mut rig = Rig::new();
    rig.write("f", 1);
    let tree = rig.act(create("branch/a", 0));
    let (from, to) = (path("f"), Some(path_in(tree, "g")));
    assert_eq!(rig.refused(Op::Link(v1::Link { from, to })), Code::Invalid);
    assert_eq!(rig.refused(create("branch/main", 0)), Code::Invalid);
    assert_eq!(rig.refused(create("branch/a", 0)), Code::Exists);
    let mut nested = create("branch/b", 0);
    if let Op::ChangePin(request) = &mut nested
        && let Some(v1::change_pin::Change::Create(create)) = &mut request.change
    {
        create.tree = tree;
    }
    assert_eq!(rig.refused(nested), Code::Invalid);
}

#[test]
fn users_work_only_in_shared_branches_and_only_as_their_permissions_allow() {
    let (mut rig, gate) = (Rig::new(), gate(dfs_env::Env::real()));
    rig.alone.caller = user(&gate, "root");
    for command in ["mkdir /own 700", "chown /own 1001", "mkdir /other 700"] {
        rig.act(change(command));
    }
    let options = v1::PinOptions {
        is_shared: Some(true),
        ..v1::PinOptions::default()
    };
    let shared = rig.act(create_with("branch/shared", "", 0, options));
    let closed = rig.act(create("branch/closed", 0));
    rig.alone.caller = user(&gate, "alice");
    rig.act(within(shared, change("put /own/f")));
    for request in [
        within(shared, change("put /other/f")),
        within(closed, change("put /own/f")),
        create("branch/own", 0),
        unpin("branch/shared"),
    ] {
        assert_eq!(rig.refused(request), Code::Denied);
    }
}

/// Returns the path of each change, and whether its bytes differ.
fn changes(rig: &Rig, tree: u64) -> Vec<(String, bool)> {
    let mut request = v1::BranchChangesRequest {
        tree,
        ..v1::BranchChangesRequest::default()
    };
    let mut all = Vec::new();
    loop {
        let page = read::branch_changes(rig.alone.head(), &request).unwrap();
        for it in page.changes {
            all.push((
                String::from_utf8_lossy(&it.path).into_owned(),
                it.is_written,
            ));
        }
        if page.next.is_empty() {
            all.sort();
            return all;
        }
        request.from = page.next;
    }
}

#[test]
fn no_changes_are_listed_below_a_directory_that_the_last_record_has_removed() {
    let mut rig = Rig::new();
    rig.act(make("d"));
    let tree = rig.act(create("branch/a", 0));
    rig.act(within(tree, change("put /d/new")));
    rig.act(within(tree, remove("d")));
    assert_eq!(changes(&rig, tree), [("/d".to_owned(), false)]);
}

#[test]
fn the_chunk_rows_decide_whether_a_large_file_was_written() {
    let mut rig = Rig::new();
    rig.write("f", 130);
    let tree = rig.act(create("branch/a", 0));
    rig.act(within(tree, change("ln f g")));
    let linked = ("/g".to_owned(), false);
    assert_eq!(changes(&rig, tree), std::slice::from_ref(&linked));
    let request = rig.file("f", 130);
    rig.act(within(tree, request));
    assert_eq!(changes(&rig, tree), [("/f".to_owned(), true), linked]);
}

#[test]
fn a_merge_recognizes_the_copy_of_a_large_file_with_another_time() {
    let mut rig = Rig::new();
    let tree = rig.act(create("branch/a", 0));
    let request = rig.file("f", 130);
    rig.act(within(tree, request));
    let is_copy = |rig: &Rig| {
        let head = rig.alone.head();
        let mut version = Version::of_path(head, &path_in(tree, "f")).unwrap();
        version.entry.attr.get_or_insert_default().mtime_ns += 1;
        let at = Name {
            tree: 0,
            ..version.at.clone()
        };
        let present = head.entry(0, at.parent, &at.name).unwrap().unwrap();
        let version = version.compared_with_copy(head, &at).unwrap();
        version.has_bytes_of(0, &present)
    };
    rig.write("f", 130);
    assert_eq!(is_copy(&rig), Some(false));
    copy_between(&mut rig, &path_in(tree, "f"), 0, "f").unwrap();
    while rig.alone.release() {}
    assert_eq!(is_copy(&rig), Some(true));
}
