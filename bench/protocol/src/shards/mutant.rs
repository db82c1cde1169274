//! Rules for locks and splits that are left out on purpose. Each makes a variant of the model.

use clap::ValueEnum;

/// A rule that is left out, or applied incorrectly.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, ValueEnum)]
pub enum Mutant {
    /// Frames in flight take effect after the lock of their shard, because they lack the guard (FOLD-L3).
    LockVoidsNothing,
    /// The primary of the cluster plans, and checks for cycles, as soon as it has appended the lock (FOLD-L3).
    PlanBeforeLockIsFolded,
    /// The primary of the cluster plans for a shard after it has appended the unlock (FOLD-L3).
    PlanAfterUnlock,
    /// A split locks no shard, so the former primary keeps the paths until it has folded the split (FOLD-L7).
    SplitWithoutLock,
    /// The removal of a directory needs only the shard of its entry (FOLD-L2).
    RemovalWithoutShardsBelow,
    /// A primary keeps the frames in its overlay that a lock has made void (FOLD-L3).
    OverlayKept,
    /// A primary does not look for the result of an attempt that another one has planned (FOLD-L9).
    SlotNotReadAgain,
    /// A release is planned while a lock is in flight (FOLD-L3).
    ReleaseDuringLock,
}

impl Mutant {
    pub fn all() -> &'static [Self] {
        Self::value_variants()
    }
}
