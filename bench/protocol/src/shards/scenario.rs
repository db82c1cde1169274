//! The scenarios of the model of shards: the operations that compete, and how often terms change.

use crate::shards::mutant::Mutant;
use crate::shards::names::Operation::{self, Create, MoveLeft, MoveRight, Remove, Rename};
use crate::verdict::Size;

#[derive(Clone, Copy, Debug)]
pub struct Scenario {
    pub name: &'static str,
    /// Each is requested once.
    pub operations: &'static [Operation],
    /// The number of terms that may be started, besides those of a split.
    pub terms: u8,
    /// Shard 2 may be split at any time.
    pub splits: bool,
}

/// A file is renamed to a name that another shard creates.
const RENAME: Scenario = Scenario {
    name: "rename",
    operations: &[Rename, Create],
    terms: 1,
    splits: false,
};

/// Two coordinators move two directories into each other.
const CYCLE: Scenario = Scenario {
    name: "cycle",
    operations: &[MoveLeft, MoveRight],
    ..RENAME
};

/// A directory is removed while another shard creates a file in it.
const REMOVAL: Scenario = Scenario {
    name: "removal",
    operations: &[Remove, Create],
    ..RENAME
};

/// A participant of a rename is split.
const SPLIT: Scenario = Scenario {
    name: "split",
    terms: 0,
    splits: true,
    ..RENAME
};

impl Scenario {
    /// Returns all scenarios of a size. CI searches the small ones.
    pub fn all(size: Size) -> Vec<Self> {
        match size {
            Size::Small => vec![RENAME, CYCLE, REMOVAL, SPLIT],
            Size::Large => vec![
                Self { terms: 2, ..CYCLE },
                Self {
                    name: "three operations",
                    operations: &[Rename, Remove, Create],
                    ..RENAME
                },
                Self { terms: 1, ..SPLIT },
                Self {
                    name: "split of a coordinator",
                    operations: CYCLE.operations,
                    ..SPLIT
                },
            ],
        }
    }

    /// Returns a small scenario in which the search finds the fault of this mutant.
    pub fn of_mutant(mutant: Mutant) -> Self {
        match mutant {
            Mutant::PrepareWithoutWaiting | Mutant::AppendAfterUnlock => RENAME,
            Mutant::CycleCheckBeforeAt => CYCLE,
            Mutant::SplitWithoutPins => SPLIT,
        }
    }

    /// Returns true if an operation has a key on this host. Other hosts take no steps, which would only add states.
    pub(crate) fn uses(&self, host: usize) -> bool {
        let mut keys = self.operations.iter().flat_map(|it| it.keys());
        keys.any(|key| key.host() == host)
    }
}
