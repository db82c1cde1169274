//! Rules for locks and splits that are left out on purpose. Each makes a variant of the model.

use clap::ValueEnum;

/// A rule that is left out, or applied incorrectly.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, ValueEnum)]
pub enum Mutant {
    /// A participant answers without waiting for its own frames in flight (rule 3).
    PrepareWithoutWaiting,
    /// Shard 0 checks for cycles when the request arrives, and not in its state at `at` (rule 4).
    CycleCheckBeforeAt,
    /// A coordinator appends the frame although it has sent `Unlock` (rule 7).
    AppendAfterUnlock,
    /// A split is appended without the pins of the children, which get them with their first snapshots (rule 8).
    SplitWithoutPins,
}

impl Mutant {
    pub fn all() -> &'static [Self] {
        Self::value_variants()
    }
}
