//! The small tree of the model: its keys, the shards that have them, and the operations.

/// Host 0 has shard 0, host 1 has shard 1, and host 2 has shard 2 or its children.
pub(crate) const HOSTS: usize = 3;
/// The shard that is split, and its host.
pub(crate) const PARENT: usize = 2;
pub(crate) const CHILDREN: [usize; 2] = [3, 4];

/// A part of the tree that can be locked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Key {
    /// The name of a file.
    Source,
    /// A free name in `Directory`. It stands for everything below that directory.
    Target,
    Directory,
    /// A directory that can move into `Right`.
    Left,
    /// A directory that can move into `Left`.
    Right,
    /// The parents of all directories.
    Skeleton,
}

impl Key {
    pub(crate) const ALL: [Key; 6] = [
        Key::Source,
        Key::Target,
        Key::Directory,
        Key::Left,
        Key::Right,
        Key::Skeleton,
    ];

    pub(crate) fn host(self) -> usize {
        match self {
            Key::Skeleton => 0,
            Key::Source | Key::Directory | Key::Left => 1,
            Key::Target | Key::Right => PARENT,
        }
    }

    pub(crate) fn shard(self, is_split: bool) -> usize {
        match self {
            Key::Target if is_split => CHILDREN[0],
            Key::Right if is_split => CHILDREN[1],
            _ => self.host(),
        }
    }
}

pub(crate) fn host_of(shard: usize) -> usize {
    shard.min(PARENT)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Makes a file at `Target`. Only this operation needs a single shard.
    Create,
    /// Renames `Source` to `Target`, and replaces nothing.
    Rename,
    /// Removes `Directory` with its content.
    Remove,
    MoveLeft,
    MoveRight,
}

impl Operation {
    /// Returns the keys in the order in which they are locked. Each is on another host.
    pub(crate) fn keys(self) -> &'static [Key] {
        match self {
            Operation::Create => &[Key::Target],
            Operation::Rename => &[Key::Source, Key::Target],
            Operation::Remove => &[Key::Directory, Key::Target, Key::Skeleton],
            Operation::MoveLeft => &[Key::Left, Key::Skeleton],
            Operation::MoveRight => &[Key::Right, Key::Skeleton],
        }
    }

    /// Returns the host that plans the operation and appends its frame.
    pub(crate) fn coordinator(self) -> usize {
        self.keys()[0].host()
    }
}

/// The folded tree. The default is the tree at the start.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Names {
    source_is_gone: bool,
    target_exists: bool,
    directory_is_gone: bool,
    left_is_in_right: bool,
    right_is_in_left: bool,
}

impl Names {
    /// Checks the entry of one key, as its shard does.
    pub(crate) fn allows(self, operation: Operation, key: Key) -> bool {
        match key {
            Key::Source => !self.source_is_gone,
            Key::Target if operation == Operation::Remove => true,
            Key::Target => !self.target_exists && !self.directory_is_gone,
            Key::Directory => !self.directory_is_gone,
            Key::Left | Key::Right | Key::Skeleton => true,
        }
    }

    /// Applies an operation without a check, because mutations are facts.
    pub(crate) fn after(mut self, operation: Operation) -> Names {
        match operation {
            Operation::Create => self.target_exists = true,
            Operation::Rename => (self.source_is_gone, self.target_exists) = (true, true),
            Operation::Remove => (self.directory_is_gone, self.target_exists) = (true, false),
            Operation::MoveLeft => self.left_is_in_right = true,
            Operation::MoveRight => self.right_is_in_left = true,
        }
        self
    }

    pub(crate) fn has_cycle(self) -> bool {
        self.left_is_in_right && self.right_is_in_left
    }
}
