//! The order is the state that Raft keeps (LOG.md §2). `apply` is the only function that changes it.
//!
//! Pure and total: every command has a defined result in every state, even if it is stale, repeated or invalid.
//! [`Effects`] describes the result: an answer for the proposer of the command, and the events for subscribers and
//! units.
pub(crate) mod base;
pub mod command;
mod copies;
mod cut;
mod drain_materializer;
mod found;
mod history;
mod image;
mod lanes;
mod lineage;
mod mirror;
mod move_lane;
mod pins;
mod raise_format;
mod register;
mod remove_node;
pub(crate) mod restore_unit;
mod restoring;
mod seat;
mod set_racks;
mod set_unit;
mod snapshot_done;
mod stripes;
mod trim;
pub(crate) mod waiting;

use crate::order::command::{Command, Kind, Redundancy};
use dfs_wire::format::FIRST_FORMAT;
use dfs_wire::{Code, v1};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};

pub use crate::order::history::History;
pub use crate::order::image::{Lane, Member, Stripe, Unit};
pub use crate::order::lineage::Lineage;

/// The largest number of held cuts. A Base with this many takes about 2 MiB, an eighth of the largest message. Beyond
/// this number, nothing is cut until units have stamped (LOG-U6).
pub const CUTS_HELD_MAX: usize = 16_384;
/// The generation of the first log of a cluster. A later protocol gets the next number.
const GENERATION: u64 = 1;

pub type Event = v1::log_event::Event;

/// The state that Raft keeps. A trim removes the rows of sealed lanes. Other rows are never removed.
#[derive(Clone, Debug, PartialEq)]
pub struct Order {
    /// 16 bytes; empty until the cluster is founded.
    pub cluster_id: Vec<u8>,
    pub generation: u64,
    /// The redundancy of new stripes. Later changes of a configuration do not change it.
    pub redundancy: Redundancy,
    pub members: BTreeMap<u64, Member>,
    pub units: BTreeMap<u64, Unit>,
    pub stripes: BTreeMap<u64, Stripe>,
    pub lanes: BTreeMap<u64, Lane>,
    /// The end of the log: the first LSN that is not assigned yet.
    pub next_lsn: u64,
    pub cut_seq: u64,
    pub log_time_us: u64,
    /// A contiguous run of cuts up to `cut_seq`.
    pub cuts: VecDeque<v1::Cut>,
    /// The Raft index of the last applied command.
    pub applied_index: u64,
    /// The nonce of each voter's directory, or an empty one for a removed voter. The map is empty while there is only
    /// one voter.
    pub seats: BTreeMap<u64, Vec<u8>>,
    /// How far back the log goes, and which pins prevent a trim.
    pub history: History,
    /// The format that commands may use (`dfs_wire::format`).
    pub format: u32,
    /// The starts of this system; `None` before the first recorded one.
    pub lineage: Option<Lineage>,
    /// The places at which the log was promoted (`crate::promotion`) or restored, the oldest first.
    pub renewals: Vec<v1::Renewal>,
    /// The state that is being restored into this cluster (LOG-Y1).
    pub restoring: Option<v1::RestoreOrigin>,
    /// Present while the cluster mirrors another one (LOG-M1).
    pub mirror: Option<v1::Mirror>,
}

/// The answer for the proposer of a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The command was applied, or its result already existed. There is no further answer.
    Stands,
    Registered {
        node_id: u64,
        unit_ids: Vec<u64>,
    },
    LaneOpened {
        lane: u64,
    },
    LaneSealed {
        final_length: u64,
    },
    /// The lane was sealed, and a successor opened: the final length of the lane, and the new lane.
    LaneMoved {
        final_length: u64,
        lane: u64,
    },
    StripeOpened {
        stripe: u64,
    },
    Refused(Refused),
}

/// A refusal by a rule. It is the same on every node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refused {
    pub code: i32,
    pub what: String,
    pub why: String,
}

/// The effects of one command.
#[derive(Clone, Debug, PartialEq)]
pub struct Effects {
    pub outcome: Outcome,
    pub events: Vec<Event>,
    /// True if members or units have changed.
    pub members_changed: bool,
}

impl Effects {
    fn quiet(outcome: Outcome) -> Effects {
        Effects {
            outcome,
            events: Vec::new(),
            members_changed: false,
        }
    }

    fn refused(code: Code, what: impl Into<String>, why: impl Into<String>) -> Effects {
        let (what, why) = (what.into(), why.into());
        Effects::quiet(Outcome::Refused(Refused {
            code: code as i32,
            what,
            why,
        }))
    }
}

impl Default for Order {
    fn default() -> Order {
        Order {
            cluster_id: Vec::new(),
            generation: GENERATION,
            redundancy: Redundancy::default(),
            members: BTreeMap::new(),
            units: BTreeMap::new(),
            stripes: BTreeMap::new(),
            lanes: BTreeMap::new(),
            next_lsn: 1,
            cut_seq: 0,
            log_time_us: 0,
            cuts: VecDeque::new(),
            applied_index: 0,
            seats: BTreeMap::new(),
            history: History::default(),
            format: FIRST_FORMAT,
            lineage: None,
            renewals: Vec::new(),
            restoring: None,
            mirror: None,
        }
    }
}

impl Order {
    /// Applies one committed command. `index` is its index in the Raft log, which always increases.
    pub fn apply(&mut self, index: u64, command: &Command) -> Effects {
        assert!(
            index > self.applied_index,
            "Raft index {index} was applied before"
        );
        self.applied_index = index;
        match &command.kind {
            None => Effects::quiet(Outcome::Stands),
            Some(Kind::Found(found)) => self.found(found),
            Some(Kind::Cut(proposed)) => self.cut(index, proposed),
            Some(Kind::Register(register)) => {
                let effects = self.register(register);
                self.settle_waiting();
                effects
            }
            Some(Kind::OpenLane(open)) => self.open_lane(index, open),
            Some(Kind::OpenStripe(open)) => self.open_stripe(index, open),
            Some(Kind::SealLane(seal)) => self.seal_lane(index, seal.lane),
            Some(Kind::CloseStripe(close)) => self.close_stripe(index, close.stripe),
            Some(Kind::SeatVoter(seat)) => self.seat_voter(seat),
            Some(Kind::UnseatVoter(unseat)) => self.unseat_voter(unseat),
            Some(Kind::RemoveNode(remove)) => self.remove_node(index, remove.node_id),
            Some(Kind::MoveLane(moved)) => self.move_lane(index, moved),
            Some(Kind::Trim(trim)) => self.trim(index, trim),
            Some(Kind::Pin(pin)) => self.pin(pin),
            Some(Kind::Unpin(unpin)) => self.unpin(unpin),
            Some(Kind::AdvancePin(advance)) => self.advance_pin(advance),
            Some(Kind::SnapshotDone(done)) => self.snapshot_done(done),
            Some(Kind::SetUnit(set)) => {
                let effects = self.set_unit(set);
                self.settle_waiting();
                effects
            }
            Some(Kind::CopyStripe(copy)) => self.copy_stripe(index, copy),
            Some(Kind::AddLocation(add)) => self.add_location(index, add),
            Some(Kind::RemoveLocation(remove)) => self.remove_location(index, remove),
            Some(Kind::RaiseFormat(raise)) => self.raise_format(*raise),
            Some(Kind::RestoreUnit(restore)) => self.restore_unit(index, restore.unit),
            Some(Kind::BeginRun(begin)) => self.begin_run(index, *begin),
            Some(Kind::SetRacks(set)) => self.set_racks(set),
            Some(Kind::DrainMaterializer(drain)) => self.drain_materializer(*drain),
            Some(Kind::RestoreBegun(origin)) => self.restore_begun(origin),
            Some(Kind::RestoreFinished(finished)) => self.restore_finished(finished),
            Some(Kind::SetMirror(set)) => self.set_mirror(index, set),
        }
    }
}
