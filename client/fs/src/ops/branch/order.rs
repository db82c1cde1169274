//! Orders the steps of a merge, so that each finds its directory and a free name (FOLD-J6).
//!
//! Steps can wait for each other in a circle, as when two directories have swapped their names. Each such circle has a
//! step that waits only for a directory to leave its old place, or one that need not wait.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::steps::{MergeAction, Slot, Step};
use crate::address::directories_above;

/// A step that must come first.
#[derive(Clone, Copy)]
struct Wait {
    step: usize,
    until: Until,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Until {
    Done,
    /// It is enough that its directory leaves its old place.
    Left,
    /// It moves a directory above. The wait is dropped if nothing else ends a circle.
    DoneIfPossible,
    /// It replaces a directory with the file that loses a name, which may lie in it. In a circle, this wait is dropped first.
    ReplacedDirectory,
    /// It gives a name to the file that loses one, and may wait for that name. This wait is dropped next.
    Renamed,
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
    closers: BTreeMap<&'a [u8], Wait>,
    /// Steps that free a name.
    leavers: BTreeMap<Slot, Wait>,
    /// Steps that take a name from an entry, by its inode.
    removers: BTreeMap<u64, Vec<usize>>,
    /// Steps that give a file a new name, by its inode.
    namers: BTreeMap<u64, Vec<(usize, &'a Step)>>,
}

impl<'a> Index<'a> {
    fn add(&mut self, index: usize, step: &'a Step) {
        let is_move = step.action == MergeAction::Move;
        if is_move || step.makes.is_some() {
            self.arrivals.insert(&step.path[..], index);
        }
        if step.may_close() {
            let until = match is_move {
                true => Until::DoneIfPossible,
                false => Until::Done,
            };
            self.closers
                .insert(&step.path[..], Wait { step: index, until });
        }
        self.makers.extend(step.makes.map(|inode| (inode, index)));
        if let Some(inode) = step.names {
            self.namers.entry(inode).or_default().push((index, step));
        }
        let leaves = |from: &&Slot| match step.action {
            MergeAction::Move => **from != step.to,
            action => action == MergeAction::Remove,
        };
        if let Some(from) = step.before.as_ref().filter(leaves) {
            let (step, until) = (index, if is_move { Until::Left } else { Until::Done });
            self.leavers.insert(from.clone(), Wait { step, until });
        }
        if matches!(step.action, MergeAction::Remove | MergeAction::Replace) {
            self.removers.entry(step.old_inode).or_default().push(index);
        }
    }

    fn waits_of(&self, step: &Step) -> Vec<Wait> {
        let (mut first, mut waits) = (Vec::<usize>::new(), Vec::new());
        if step.after.is_some() {
            let closers = directories_above(&step.path).filter_map(|path| self.closers.get(path));
            waits.extend(closers);
        }
        first.extend(self.makers.get(&step.to.parent));
        if step.action == MergeAction::Change {
            // Otherwise its other names would seem to lead to a file that the main tree has changed.
            first.extend(self.removers.get(&step.old_inode).into_iter().flatten());
        }
        // A renamed file gets its new name first, unless that lies in a directory which takes the old one.
        let namers = self.namers.get(&step.old_inode).into_iter().flatten();
        for (namer, naming) in namers.copied() {
            let is_inside = directories_above(&naming.path).any(|path| *path == step.path);
            let replaces = step.action == MergeAction::Replace && !is_inside;
            // A change by the inode is skipped with a new name, like the removal of the old one.
            let follows = step.action == MergeAction::Remove || step.is_by_inode;
            if naming.replaces_directory && (follows || replaces) {
                waits.push(Wait {
                    step: namer,
                    until: Until::ReplacedDirectory,
                });
            } else if follows
                || (replaces && step.makes.is_none() && naming.action == MergeAction::Add)
            {
                first.push(namer);
            } else if replaces {
                waits.push(Wait {
                    step: namer,
                    until: Until::Renamed,
                });
            }
        }
        if step.action == MergeAction::Move {
            // Once all directories above have their places, it cannot get below itself.
            first.extend(directories_above(&step.path).filter_map(|path| self.arrivals.get(path)));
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
        let until = Until::Done;
        waits.extend(first.into_iter().map(|step| Wait { step, until }));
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

    /// Lets a step of a circle go on, or returns a move whose directory must first leave its place. Returns `None` if all
    /// steps are done or one is ready. No step may be under way.
    pub(super) fn break_circle(&mut self) -> Option<usize> {
        while self.ready.is_empty() {
            let circle = self.circle()?;
            let with = |until| circle.iter().find(|(_, wait)| wait.until == until);
            let renamed = with(Until::ReplacedDirectory).or_else(|| with(Until::Renamed));
            if let (None, Some((_, wait))) = (renamed, with(Until::Left)) {
                return Some(wait.step);
            }
            let (step, _) = renamed.or_else(|| with(Until::DoneIfPossible))?;
            self.nodes[*step].waits.pop();
            self.advance(*step);
        }
        None
    }

    /// Returns the steps of a circle, each with its wait, or `None` if all steps are done.
    fn circle(&mut self) -> Option<Vec<(usize, Wait)>> {
        while self.nodes.get(self.first_open)?.is_done {
            self.first_open += 1;
        }
        let (mut at, mut seen, mut way) = (self.first_open, BTreeSet::new(), Vec::new());
        while seen.insert(at) {
            let wait = *self.nodes[at].waits.last()?;
            way.push((at, wait));
            at = wait.step;
        }
        let first = way.iter().position(|(step, _)| *step == at)?;
        Some(way.split_off(first))
    }

    pub(super) fn is_complete(&self) -> bool {
        self.nodes.iter().all(|node| node.is_done)
    }

    pub(super) fn done(&mut self, step: usize) {
        self.nodes[step].is_done = true;
        self.left(step);
    }

    pub(super) fn left(&mut self, step: usize) {
        self.nodes[step].has_left = true;
        for follower in self.nodes[step].followers.clone() {
            if !self.nodes[follower].waits.is_empty() {
                self.advance(follower);
            }
        }
    }

    /// Drops the waits of a step that are over. The step is ready after the last one.
    fn advance(&mut self, step: usize) {
        while let Some(wait) = self.nodes[step].waits.last().copied() {
            let first = &self.nodes[wait.step];
            if !(first.is_done || (wait.until == Until::Left && first.has_left)) {
                return;
            }
            self.nodes[step].waits.pop();
        }
        self.ready.push_back(step);
    }
}
