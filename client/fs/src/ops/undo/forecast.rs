//! Corrects the outcomes of a dry run. The primary checks each request against the present state, in which the newer
//! steps are not undone. So a conflict with one of them is none.

use std::hash::{DefaultHasher, Hash, Hasher};

use dfs_wire::v1::{UndoKind, UndoOutcome, UndoStep};

use crate::address::directories_above;

/// The size of the set: 16 MiB. After a million steps, about three conflicts in a hundred are shown as `Depends`.
const WORDS: usize = 1 << 21;

/// A fact about the steps that would be undone.
#[derive(Hash)]
enum Fact<'a> {
    Changes(u64),
    /// An entry is removed or renamed.
    Leaves(u64),
    /// An entry leaves this path.
    Frees(&'a [u8]),
    /// An entry leaves this name in some directory.
    FreesName(&'a [u8]),
    /// An entry comes to this path.
    Fills(&'a [u8]),
    ChangesBelow(&'a [u8]),
}

/// A set of facts with one bit for each, so that it does not grow.
#[derive(Clone)]
pub(super) struct Forecast(Vec<u64>);

impl Forecast {
    pub(super) fn new() -> Forecast {
        Forecast(vec![0; WORDS])
    }

    /// Returns whether the paths show that a newer step may remove the conflict.
    pub(super) fn depends(&self, step: &UndoStep, outcome: UndoOutcome) -> bool {
        let (before, after) = (&step.path_before[..], &step.path_after[..]);
        match outcome {
            UndoOutcome::Depends => true,
            UndoOutcome::Undone | UndoOutcome::Denied | UndoOutcome::Collected => false,
            _ if self.has(Fact::Changes(step.inode)) => true,
            UndoOutcome::Moved => self.has(Fact::Fills(before)) || self.has(Fact::Fills(after)),
            UndoOutcome::NameTaken => self.has(Fact::Frees(before)),
            UndoOutcome::NotEmpty => self.has(Fact::ChangesBelow(after)),
            UndoOutcome::NoDirectory => directories(step).any(|it| self.has(Fact::Fills(it))),
            _ => false,
        }
    }

    /// Returns the outcome to show for the next step, and notes the step if it would be undone.
    pub(super) fn judge(&mut self, step: &UndoStep, outcome: UndoOutcome) -> UndoOutcome {
        let (before, after) = (&step.path_before[..], &step.path_after[..]);
        let depends = self.depends(step, outcome);
        if outcome != UndoOutcome::Undone && !depends {
            return outcome;
        }
        self.add(Fact::Changes(step.inode));
        if let Some(other) = step.other_inode.filter(|it| *it != 0) {
            // An exchange leaves both names taken.
            self.add(Fact::Changes(other));
            self.add(Fact::Leaves(other));
            self.add(Fact::Fills(after));
            self.add(Fact::Fills(before));
        } else if !matches!(step.kind(), UndoKind::Write | UndoKind::Attributes) {
            self.add(Fact::Frees(after));
            self.add(Fact::FreesName(name_of(after)));
            self.add(Fact::Fills(before));
        }
        if matches!(step.kind(), UndoKind::Create | UndoKind::Rename) {
            self.add(Fact::Leaves(step.inode));
        }
        directories(step).for_each(|it| self.add(Fact::ChangesBelow(it)));
        match depends {
            true => UndoOutcome::Depends,
            false => outcome,
        }
    }

    /// Returns whether the steps so far would remove or rename an entry.
    pub(super) fn takes_away(&self, inode: u64) -> bool {
        self.has(Fact::Leaves(inode))
    }

    /// Returns whether the steps so far would free the last name of this path in any directory.
    pub(super) fn frees_name_of(&self, path: &[u8]) -> bool {
        self.has(Fact::FreesName(name_of(path)))
    }

    fn add(&mut self, fact: Fact<'_>) {
        if let Some((word, bit)) = place_of(&fact) {
            self.0[word] |= bit;
        }
    }

    fn has(&self, fact: Fact<'_>) -> bool {
        place_of(&fact).is_some_and(|(word, bit)| self.0[word] & bit != 0)
    }
}

fn directories(step: &UndoStep) -> impl Iterator<Item = &[u8]> {
    directories_above(&step.path_before).chain(directories_above(&step.path_after))
}

fn name_of(path: &[u8]) -> &[u8] {
    path.rsplit(|byte| *byte == b'/').next().unwrap_or(path)
}

/// Returns `None` for the path that a creation or a removal does not have.
fn place_of(fact: &Fact<'_>) -> Option<(usize, u64)> {
    if let Fact::Frees([]) | Fact::Fills([]) = fact {
        return None;
    }
    let mut hasher = DefaultHasher::new();
    fact.hash(&mut hasher);
    let hash = hasher.finish();
    Some(((hash / 64) as usize % WORDS, 1 << (hash % 64)))
}
