//! The scenarios: the sizes of the searches, and how often each fault may happen.

use crate::log::content::Content;
use crate::log::mutant::Mutant;
use crate::verdict::Size;

/// The most lanes of a scenario, including those made by moves.
pub const LANES: usize = 3;
/// The most units of a scenario.
pub const UNITS: usize = 4;
/// The write quorum of the rules. A mutant may use another one.
pub const QUORUM: usize = 2;

/// A bounded world. The search covers every possible order of its steps.
#[derive(Clone, Debug)]
pub struct Scenario {
    pub name: &'static str,
    /// For each stripe, the units in its write set, as bits.
    pub stripes: Vec<u8>,
    /// For each lane that is open at the start: its stripe, and the payloads that its owner has framed.
    pub lanes: Vec<(u8, Content)>,
    /// Reports take time, so the state of a unit may change before its report arrives.
    pub late_reports: bool,
    /// There is a reader that applies the records that units return.
    pub reader: bool,
    pub budget: Budget,
}

/// How often each event may still happen. This is a part of the state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Budget {
    /// The leader dies. Its memory is lost, and its proposal is late or lost.
    pub failovers: u8,
    /// All machines lose power at the same time.
    pub power: u8,
    /// The machine of one unit loses power.
    pub crashes: u8,
    /// A disk is lost, or its last synced frame is damaged. The log tolerates W − 1 of these.
    pub faults: u8,
    /// Calls of MoveLane.
    pub moves: u8,
    /// The leader seals a lane.
    pub seals: u8,
    /// A second process with the same incarnation, made by cloning a machine. No rule covers this, so the chains must
    /// limit the damage.
    pub clones: u8,
}

const ALL_THREE: u8 = 0b0111;
const LAST_THREE: u8 = 0b1110;

impl Scenario {
    /// Returns all scenarios of a size. CI searches the small ones, in a debug build, within a minute.
    pub fn all(size: Size) -> Vec<Self> {
        let power = |failovers, power| Budget {
            failovers,
            power,
            ..Budget::default()
        };
        match size {
            Size::Small => vec![
                Self::failover(&[0, 1], 1, 1),
                Self::disk(&[0], 1, 1),
                Self::disk(&[0, 1], 0, 0),
                Self::moves(&[0], 1, 1),
                Self::two_stripes(&[0], power(0, 0)),
                Self::clone(&[0, 1], 0),
                Self::loss(),
            ],
            Size::Large => vec![
                Self::failover(&[0, 1], 2, 1),
                Self::failover(&[0, 1, 2], 1, 1),
                Self::disk(&[0, 1], 1, 1),
                Self::moves(&[0, 1], 1, 0).without_reader(),
                Self::two_stripes(&[0], power(0, 1)),
                Self::clone(&[0, 1], 1),
            ],
        }
    }

    /// Returns a small scenario in which the search finds the fault of this mutant.
    pub fn of_mutant(mutant: Mutant) -> Self {
        match mutant {
            Mutant::DurableBeforeFsync
            | Mutant::ReadUnapplied
            | Mutant::ForgetBeforeSync
            | Mutant::QuorumOfOne => Self::failover(&[0, 1], 1, 1),
            Mutant::MaxMergeMissing => Self::failover(&[0, 1], 2, 1),
            Mutant::HelloBeforeResync | Mutant::LossyByLength => Self::disk(&[0], 1, 1),
            Mutant::UnitForgets | Mutant::HelloDoesNotReplace | Mutant::StampsWithoutFrames => {
                Self::disk(&[0, 1], 1, 0)
            }
            Mutant::ResendBeforeSeal | Mutant::ResendFromHeard | Mutant::SealNotFinal => {
                Self::moves(&[0, 1], 1, 0).without_reader()
            }
            Mutant::OwnerReused | Mutant::ChainNotCompared | Mutant::ChainNotServed => {
                Self::clone(&[0, 1], 0)
            }
            Mutant::GiveUpEarly => Self::loss(),
            Mutant::ForgetByOneStripe => {
                let power = 1;
                Self::two_stripes(
                    &[0],
                    Budget {
                        power,
                        ..Budget::default()
                    },
                )
            }
        }
    }

    fn without_reader(self) -> Self {
        Self {
            reader: false,
            ..self
        }
    }

    fn one_lane(name: &'static str, payloads: &[u8], budget: Budget) -> Self {
        Self {
            name,
            stripes: vec![ALL_THREE],
            lanes: vec![(0, Content::of(payloads))],
            late_reports: false,
            reader: false,
            budget,
        }
    }

    /// Elections and power failures. Proposals of dead leaders arrive late.
    pub fn failover(payloads: &[u8], failovers: u8, power: u8) -> Self {
        let budget = Budget {
            failovers,
            power,
            ..Budget::default()
        };
        let scenario = Self::one_lane("failover", payloads, budget);
        Self {
            reader: true,
            ..scenario
        }
    }

    /// A lost or damaged disk, and a crash. Reports arrive late.
    pub fn disk(payloads: &[u8], failovers: u8, crashes: u8) -> Self {
        let budget = Budget {
            failovers,
            crashes,
            faults: 1,
            ..Budget::default()
        };
        let scenario = Self::one_lane("disk", payloads, budget);
        Self {
            late_reports: true,
            ..scenario
        }
    }

    /// W disks are lost or damaged, so a record of a sealed lane may be on no unit.
    pub fn loss() -> Self {
        let budget = Budget {
            faults: 2,
            seals: 1,
            ..Budget::default()
        };
        Self::one_lane("loss", &[0], budget)
    }

    /// A lane moves to another stripe on the same units.
    pub fn moves(payloads: &[u8], failovers: u8, power: u8) -> Self {
        let budget = Budget {
            failovers,
            power,
            moves: 1,
            ..Budget::default()
        };
        let scenario = Self::one_lane("moves", payloads, budget);
        Self {
            stripes: vec![ALL_THREE, ALL_THREE],
            reader: true,
            ..scenario
        }
    }

    /// Two lanes on two stripes, which share two of four units. There is one cut for both, and a reader that merges
    /// them.
    pub fn two_stripes(first: &[u8], budget: Budget) -> Self {
        Self {
            name: "two-stripes",
            stripes: vec![ALL_THREE, LAST_THREE],
            lanes: vec![(0, Content::of(first)), (1, Content::of(&[9]))],
            late_reports: false,
            reader: false,
            budget,
        }
    }

    /// The owner is cloned: two processes write different records with the same idx.
    pub fn clone(payloads: &[u8], failovers: u8) -> Self {
        let budget = Budget {
            failovers,
            clones: 1,
            ..Budget::default()
        };
        Self::one_lane("clone", payloads, budget)
    }
}
