//! Orders the steps of a merge, so that each finds its directory and a free name (FOLD-J6).
//!
//! Steps can wait for each other in a circle, as when two directories have swapped their names. Each such circle has a
//! step that waits only for a directory to leave its old place.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::steps::{MergeAction, Slot, Step};

/// A step that must come first.
#[derive(Clone, Copy)]
struct Wait {
    step: usize,
    /// It is enough that its directory leaves its old place.
    to_leave: bool,
}

#[derive(Default)]
struct Node {
    /// The last one is not over yet. The others are looked at when they become the last.
    waits: Vec<Wait>,
    followers: Vec<usize>,
    has_left: bool,
    is_done: bool,
}

pub(super) struct Order {
    nodes: Vec<Node>,
    ready: VecDeque<usize>,
    /// All steps before this one are done.
    first_open: usize,
}

/// The steps that others may have to wait for.
#[derive(Default)]
struct Index<'a> {
    /// Steps that make or move a directory, by its path.
    arrivals: BTreeMap<&'a [u8], usize>,
    makers: BTreeMap<u64, usize>,
    /// Steps that may close a directory, by its path.
    closers: BTreeMap<&'a [u8], usize>,
    /// Steps that free a name.
    leavers: BTreeMap<Slot, Wait>,
    /// Steps that take a name from an entry, by its inode.
    removers: BTreeMap<u64, Vec<usize>>,
    /// Steps that give a file a new name, by its inode.
    namers: BTreeMap<u64, Vec<(usize, MergeAction)>>,
}

impl<'a> Index<'a> {
    fn add(&mut self, index: usize, step: &'a Step) {
        let is_move = step.action == MergeAction::Move;
        if is_move || step.makes.is_some() {
            self.arrivals.insert(&step.path[..], index);
        }
        if step.changes_directory {
            self.closers.insert(&step.path[..], index);
        }
        self.makers.extend(step.makes.map(|inode| (inode, index)));
        if let Some(inode) = step.names {
            self.namers
                .entry(inode)
                .or_default()
                .push((index, step.action));
        }
        let leaves = |from: &&Slot| match step.action {
            MergeAction::Move => **from != step.to,
            action => action == MergeAction::Remove,
        };
        if let Some(from) = step.before.as_ref().filter(leaves) {
            let (step, to_leave) = (index, is_move);
            self.leavers.insert(from.clone(), Wait { step, to_leave });
        }
        if matches!(step.action, MergeAction::Remove | MergeAction::Replace) {
            self.removers.entry(step.old_inode).or_default().push(index);
        }
    }

    fn waits_of(&self, step: &Step) -> Vec<Wait> {
        let (mut first, mut waits) = (Vec::<usize>::new(), Vec::new());
        first.extend(self.makers.get(&step.to.parent));
        first.extend(step.above().filter_map(|path| self.closers.get(path)));
        if step.action == MergeAction::Change {
            // Otherwise its other names would seem to lead to a file that the main tree has changed.
            first.extend(self.removers.get(&step.old_inode).into_iter().flatten());
        }
        // A renamed file gets its new name first. Other replacements do not wait, because they could form a circle.
        let namers = self.namers.get(&step.old_inode).into_iter().flatten();
        for (namer, action) in namers.copied() {
            let replaces = step.action == MergeAction::Replace && step.makes.is_none();
            if step.action == MergeAction::Remove || (replaces && action == MergeAction::Add) {
                first.push(namer);
            }
        }
        if step.action == MergeAction::Move {
            // Once all directories above have their places, it cannot get below itself.
            first.extend(step.above().filter_map(|path| self.arrivals.get(path)));
        }
        if matches!(step.action, MergeAction::Add | MergeAction::Move) {
            waits.extend(self.leavers.get(&step.to).copied());
        }
        if matches!(step.action, MergeAction::Remove | MergeAction::Replace) {
            let inside = Slot {
                parent: step.old_inode,
                ..Slot::default()
            };
            let inside = self.leavers.range(inside..);
            let inside = inside.take_while(|(slot, _)| slot.parent == step.old_inode);
            waits.extend(inside.map(|(_, wait)| *wait));
        }
        let to_leave = false;
        waits.extend(first.into_iter().map(|step| Wait { step, to_leave }));
        waits
    }
}

impl Order {
    pub(super) fn of(steps: &[Step]) -> Order {
        let mut index = Index::default();
        for (at, step) in steps.iter().enumerate() {
            index.add(at, step);
        }
        let mut order = Order {
            nodes: steps.iter().map(|_| Node::default()).collect(),
            ready: VecDeque::new(),
            first_open: 0,
        };
        for (at, step) in steps.iter().enumerate() {
            let waits = index.waits_of(step);
            for wait in &waits {
                order.nodes[wait.step].followers.push(at);
            }
            if waits.is_empty() {
                order.ready.push_back(at);
            }
            order.nodes[at].waits = waits;
        }
        order
    }

    /// Takes steps that wait for nothing.
    pub(super) fn take_ready(&mut self, most: usize) -> Vec<usize> {
        self.ready.drain(..most.min(self.ready.len())).collect()
    }

    /// Returns a move whose directory must leave its place before it can take the new one, or `None` if all steps are done.
    /// No step may be ready or under way.
    pub(super) fn in_circle(&mut self) -> Option<usize> {
        while self.nodes.get(self.first_open)?.is_done {
            self.first_open += 1;
        }
        let (mut at, mut seen) = (self.first_open, BTreeSet::new());
        while seen.insert(at) {
            at = self.nodes[at].waits.last()?.step;
        }
        let last_wait = |at: usize| self.nodes[at].waits.last().copied();
        let circle = std::iter::successors(last_wait(at), |wait| last_wait(wait.step));
        let found = circle.take(seen.len()).find(|wait| wait.to_leave)?;
        Some(found.step)
    }

    pub(super) fn done(&mut self, step: usize) {
        self.nodes[step].is_done = true;
        self.left(step);
    }

    pub(super) fn left(&mut self, step: usize) {
        self.nodes[step].has_left = true;
        for follower in self.nodes[step].followers.clone() {
            while let Some(wait) = self.nodes[follower].waits.last().copied() {
                let first = &self.nodes[wait.step];
                if !(first.is_done || (wait.to_leave && first.has_left)) {
                    break;
                }
                self.nodes[follower].waits.pop();
                if self.nodes[follower].waits.is_empty() {
                    self.ready.push_back(follower);
                }
            }
        }
    }
}
