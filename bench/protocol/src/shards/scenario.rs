//! The scenarios of the model of shards: the operations that compete, and how often shards are locked and terms change.

use crate::shards::mutant::Mutant;
use crate::shards::names::Operation::{
    self, Append, Create, Merge, MoveLeftIntoRight, MoveRightIntoLeft, Release, Remove, Rename,
    Split, Unlink,
};
use crate::verdict::Size;

#[derive(Clone, Copy, Debug)]
pub struct Scenario {
    pub name: &'static str,
    /// Each is one request. There are at most four.
    pub operations: &'static [Operation],
    /// Shard 2 exists at the start.
    pub begins_split: bool,
    /// How often a request may be planned.
    pub attempts: u8,
    /// The number of records that may lock shards.
    pub locks: u8,
    /// The number of terms that may be started.
    pub terms: u8,
}

/// A file is renamed to a name that another shard creates.
const RENAME: Scenario = Scenario {
    name: "rename",
    operations: &[Rename, Create],
    begins_split: true,
    attempts: 1,
    locks: 1,
    terms: 1,
};

/// Two primaries move two directories into each other.
const CYCLE: Scenario = Scenario {
    name: "cycle",
    operations: &[MoveLeftIntoRight, MoveRightIntoLeft],
    begins_split: false,
    ..RENAME
};

/// A directory is removed while another shard makes and removes a file in it.
const REMOVAL: Scenario = Scenario {
    name: "removal",
    operations: &[Remove, Create, Unlink],
    terms: 0,
    ..CYCLE
};

/// The attempts of one request reach different primaries.
const RETRY: Scenario = Scenario {
    name: "retry",
    operations: &[Append],
    attempts: 2,
    locks: 2,
    ..CYCLE
};

const RELEASE: Scenario = Scenario {
    name: "release",
    operations: &[Release, Rename, Create],
    ..REMOVAL
};

/// The target of a rename moves to a new shard.
const SPLIT: Scenario = Scenario {
    name: "split",
    operations: &[Split, Rename, Create],
    ..REMOVAL
};

const MERGE: Scenario = Scenario {
    name: "merge",
    operations: &[Merge, Rename, Create],
    begins_split: true,
    ..REMOVAL
};

impl Scenario {
    /// Returns all scenarios of a size. CI searches the small ones.
    pub fn all(size: Size) -> Vec<Self> {
        match size {
            Size::Small => vec![RENAME, CYCLE, REMOVAL, RETRY, RELEASE, SPLIT, MERGE],
            Size::Large => vec![
                Self { locks: 2, ..RENAME },
                Self { terms: 2, ..CYCLE },
                Self {
                    terms: 1,
                    ..REMOVAL
                },
                Self { terms: 1, ..SPLIT },
                Self { terms: 1, ..MERGE },
            ],
        }
    }

    /// Returns a small scenario in which the search finds the fault of this mutant.
    pub fn of_mutant(mutant: Mutant) -> Self {
        match mutant {
            Mutant::LockVoidsNothing | Mutant::PlanAfterUnlock => RENAME,
            Mutant::PlanBeforeLockIsFolded => CYCLE,
            Mutant::SplitWithoutLock => SPLIT,
            Mutant::RemovalWithoutShardsBelow | Mutant::OverlayKept => REMOVAL,
            Mutant::SlotNotReadAgain => RETRY,
            Mutant::ReleaseDuringLock => RELEASE,
        }
    }

    /// Without shard 2, the steps of its host would only add states.
    pub(crate) fn hosts(&self) -> usize {
        2 + usize::from(self.begins_split || self.operations.contains(&Split))
    }
}
