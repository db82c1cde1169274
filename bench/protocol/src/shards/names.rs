//! The small tree of the model, its operations, and the shards that they need (FOLD-L2).
//!
//! The entry of the *directory* is in shard 0. Below it, shard 1 has the file *source* and the directories *left* and
//! *right*. The name *target* is below it too: in shard 2 after a split, and otherwise in shard 1.

pub(crate) const SHARDS: usize = 3;

/// A set of shards, with one bit for each.
pub(crate) type Shards = u8;
pub(crate) const FIRST: Shards = 0b001;
const SECOND: Shards = 0b010;
const THIRD: Shards = 0b100;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Makes the target, which must not exist.
    Create,
    /// Removes the target.
    Unlink,
    /// Changes the target, and is never refused.
    Append,
    /// Renames the source to the target, and replaces nothing.
    Rename,
    /// Removes the directory with its content.
    Remove,
    MoveLeftIntoRight,
    MoveRightIntoLeft,
    /// Writes the row of the target without having its shard, as the end of a dead session's locks does. The fold keeps
    /// the rest of the row, but the overlay has the whole row as the plan has seen it.
    Release,
    Split,
    Merge,
}

impl Operation {
    pub(crate) fn needs(self, is_split: bool) -> Shards {
        let target = if is_split { THIRD } else { SECOND };
        match self {
            Operation::Create | Operation::Unlink | Operation::Append => target,
            Operation::Rename => SECOND | target,
            Operation::Remove => FIRST | SECOND | target,
            Operation::MoveLeftIntoRight | Operation::MoveRightIntoLeft => SECOND,
            Operation::Release => FIRST,
            Operation::Split | Operation::Merge => FIRST | SECOND | THIRD,
        }
    }

    pub(crate) fn sets_map(self) -> bool {
        matches!(self, Operation::Split | Operation::Merge)
    }
}

/// Returns the shards of the map, without shard 0.
pub(crate) fn other_shards(is_split: bool) -> Shards {
    if is_split { SECOND | THIRD } else { SECOND }
}

/// The folded tree. The default is the tree at the start.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Names {
    source_is_gone: bool,
    pub(crate) target_exists: bool,
    directory_is_gone: bool,
    left_is_in_right: bool,
    right_is_in_left: bool,
}

impl Names {
    /// Makes the checks of a plan.
    pub(crate) fn allows(self, operation: Operation) -> bool {
        let is_free = !self.target_exists && !self.directory_is_gone;
        match operation {
            Operation::Create => is_free,
            Operation::Rename => is_free && !self.source_is_gone,
            Operation::Unlink => self.target_exists,
            Operation::Remove => !self.directory_is_gone,
            Operation::MoveLeftIntoRight => !self.right_is_in_left,
            Operation::MoveRightIntoLeft => !self.left_is_in_right,
            Operation::Append | Operation::Release | Operation::Split | Operation::Merge => true,
        }
    }

    /// Applies an operation without a check, because mutations are facts.
    pub(crate) fn apply(&mut self, operation: Operation) {
        match operation {
            Operation::Create => self.target_exists = true,
            Operation::Unlink => self.target_exists = false,
            Operation::Rename => (self.source_is_gone, self.target_exists) = (true, true),
            Operation::Remove => (self.directory_is_gone, self.target_exists) = (true, false),
            Operation::MoveLeftIntoRight => self.left_is_in_right = true,
            Operation::MoveRightIntoLeft => self.right_is_in_left = true,
            Operation::Append | Operation::Release | Operation::Split | Operation::Merge => {}
        }
    }

    pub(crate) fn has_cycle(self) -> bool {
        self.left_is_in_right && self.right_is_in_left
    }
}
