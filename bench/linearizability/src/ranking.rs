//! Chooses which change is tried first. This decides only how long the search takes.
//!
//! A change without an outcome has no LSN, and each such change doubles the number of orders. So it is tried just
//! before the first open operation that needs it, and last if none does.
use crate::operation::{Call, Operation};
use dfs_model::{Model, Tree};
use std::cell::OnceCell;

/// Changes with lower ranks are tried first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Rank {
    hint: u64,
    need: Need,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Need {
    Acknowledged,
    Needed,
    Unneeded,
}

/// Ranks the changes of one point of the search.
pub(crate) struct Ranking<'a> {
    past: &'a Model,
    tree: &'a Tree,
    open: &'a [&'a Operation],
    /// The open operations with an outcome that do not fit the tree, each with its distance. Most points never need it.
    waiting: OnceCell<Vec<(&'a Operation, usize)>>,
}

impl<'a> Ranking<'a> {
    pub(crate) fn new(past: &'a Model, tree: &'a Tree, open: &'a [&'a Operation]) -> Ranking<'a> {
        Ranking {
            past,
            tree,
            open,
            waiting: OnceCell::new(),
        }
    }

    pub(crate) fn of(&self, change: &Operation) -> Rank {
        let (hint, need) = match change.call {
            Call::Unknown(_) => match self.first_that_needs(&change.call) {
                Some(hint) => (hint.min(change.hint), Need::Needed),
                None => (change.hint, Need::Unneeded),
            },
            _ => (change.hint, Need::Acknowledged),
        };
        Rank { hint, need }
    }

    /// Returns the lowest hint of the operations that this change brings closer to their answers.
    fn first_that_needs(&self, change: &Call) -> Option<u64> {
        let waiting = self.waiting.get_or_init(|| self.find_waiting());
        if waiting.is_empty() {
            return None;
        }
        let after = change.after(self.past, self.tree)?;
        let closer = waiting
            .iter()
            .filter(|(it, distance)| it.call.distance(self.past, &after) < *distance);
        closer.map(|(it, _)| it.hint).min()
    }

    fn find_waiting(&self) -> Vec<(&'a Operation, usize)> {
        let open = self.open.iter().copied();
        open.filter(|it| !matches!(it.call, Call::Unknown(_)))
            .map(|it| (it, it.call.distance(self.past, self.tree)))
            .filter(|(_, distance)| *distance > 0)
            .collect()
    }
}
