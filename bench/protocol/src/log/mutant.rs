//! Rules of LOG.md that are left out on purpose. The search must find a fault in each of these variants.

use clap::ValueEnum;

/// A rule that is left out, or applied incorrectly.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, ValueEnum)]
pub enum Mutant {
    /// A unit reports frames that are only staged (LOG-U2, LOG-I3).
    DurableBeforeFsync,
    /// A unit reports what the page cache shows after a crash, before it has written it again (LOG.md §7).
    HelloBeforeResync,
    /// The owner opens the new lane and sends again before the seal is applied (LOG-A4, LOG-I7).
    ResendBeforeSeal,
    /// After the seal, the owner sends from the last length that it knows, not from the final one (LOG-A4).
    ResendFromHeard,
    /// A late cut lengthens a sealed lane (LOG-I6).
    SealNotFinal,
    /// A reader uses a cut that is proposed but not applied (LOG-D4, LOG-R1).
    ReadUnapplied,
    /// W = 1.
    QuorumOfOne,
    /// A unit with an emptied directory comes back with its old nonce (LOG.md §1, LOG-D1).
    UnitForgets,
    /// A Hello adds to what the leader knows of a unit, and does not replace it (LOG-D1).
    HelloDoesNotReplace,
    /// A unit that names a bad range is marked as lossy only if it is shorter than the cuts that are applied *when
    /// its Hello arrives*, as LOG.md §6 could be misread. A cut in flight may also have counted on that range.
    LossyByLength,
    /// Another incarnation continues in the lane after the last cut (LOG-A1).
    OwnerReused,
    /// The leader compares only lengths, and not chains (LOG-D2).
    ChainNotCompared,
    /// A unit serves everything below the cut, even if its content differs (LOG-U4).
    ChainNotServed,
    /// `stamped_through` reports the cuts that the unit has received, not those that it has synced (LOG-U6).
    ForgetBeforeSync,
    /// A unit counts as stamped although it lacks the frames (LOG-U6).
    StampsWithoutFrames,
    /// A unit takes a record for lost everywhere although one peer has not answered (LOG-U6).
    GiveUpEarly,
    /// A cut is forgotten once W units of *one* of its stripes have stamped it (LOG-U6).
    ForgetByOneStripe,
    /// `length := n` is also applied if n is below the length (LOG.md §2).
    MaxMergeMissing,
}

impl Mutant {
    pub fn all() -> &'static [Self] {
        Self::value_variants()
    }
}
