//! The commands in the Raft journal. Field numbers are never reused.
use dfs_wire::v1;
use prost::Message;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;

/// An entry of the Raft log.
#[derive(Clone, PartialEq, Message)]
pub struct Command {
    #[prost(
        oneof = "Kind",
        tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 20, 21, 22, 23, 24, 32, 33, 34, 40, 41, 44, 45, 46, 130, 131, 340"
    )]
    pub kind: Option<Kind>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Kind {
    #[prost(message, tag = "1")]
    Found(Found),
    #[prost(message, tag = "2")]
    Cut(ProposedCut),
    #[prost(message, tag = "3")]
    Register(Register),
    #[prost(message, tag = "4")]
    OpenLane(OpenLane),
    #[prost(message, tag = "5")]
    OpenStripe(OpenStripe),
    #[prost(message, tag = "6")]
    SealLane(SealLane),
    #[prost(message, tag = "7")]
    CloseStripe(CloseStripe),
    #[prost(message, tag = "8")]
    SeatVoter(SeatVoter),
    #[prost(message, tag = "32")]
    UnseatVoter(UnseatVoter),
    #[prost(message, tag = "33")]
    RemoveNode(RemoveNode),
    #[prost(message, tag = "9")]
    MoveLane(MoveLane),
    #[prost(message, tag = "20")]
    Trim(Trim),
    #[prost(message, tag = "21")]
    Pin(v1::Pin),
    #[prost(message, tag = "22")]
    Unpin(v1::PinMove),
    #[prost(message, tag = "23")]
    AdvancePin(v1::PinMove),
    #[prost(message, tag = "24")]
    SnapshotDone(v1::SnapshotRow),
    #[prost(message, tag = "10")]
    SetUnit(SetUnit),
    #[prost(message, tag = "11")]
    CopyStripe(StripeAndUnit),
    #[prost(message, tag = "12")]
    AddLocation(StripeAndUnit),
    #[prost(message, tag = "34")]
    RemoveLocation(StripeAndUnit),
    #[prost(message, tag = "40")]
    RaiseFormat(RaiseFormat),
    #[prost(message, tag = "41")]
    RestoreUnit(RestoreUnit),
    /// Since format 2.
    #[prost(message, tag = "44")]
    BeginRun(BeginRun),
    /// Since format 7.
    #[prost(message, tag = "45")]
    SetRacks(SetRacks),
    /// Since format 18.
    #[prost(message, tag = "46")]
    DrainMaterializer(v1::DrainMaterializer),
    /// Since format 12, as the next one.
    #[prost(message, tag = "130")]
    RestoreBegun(v1::RestoreOrigin),
    #[prost(message, tag = "131")]
    RestoreFinished(v1::RestoreFinished),
    /// Since format 14.
    #[prost(message, tag = "340")]
    SetMirror(Box<v1::SetMirror>),
}

/// Gives the cluster its id and its redundancy. Only the first id counts, and the redundancy only grows.
#[derive(Clone, PartialEq, Message)]
pub struct Found {
    #[prost(bytes = "vec", tag = "1")]
    pub cluster_id: Vec<u8>,
    /// Absent from older builds. A later command then adds it.
    #[prost(message, optional, tag = "20")]
    pub redundancy: Option<Redundancy>,
}

/// The number of units that hold a stripe, and the write quorum among them.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Redundancy {
    /// R; 0 if it is not known yet.
    #[prost(uint32, tag = "1")]
    pub units: u32,
    /// W.
    #[prost(uint32, tag = "2")]
    pub write_quorum: u32,
}

/// Reports that lanes have durably grown to these frame ends. Only the largest end counts, so a late or repeated
/// command changes nothing.
#[derive(Clone, PartialEq, Message)]
pub struct ProposedCut {
    #[prost(message, repeated, tag = "1")]
    pub ends: Vec<ProposedEnd>,
    /// The median of the members' wall clocks, in µs.
    #[prost(uint64, tag = "2")]
    pub log_time_us: u64,
    /// A cut_seq: W units of every touched stripe have stamped all cuts up to it (LOG-U6).
    #[prost(uint64, tag = "3")]
    pub forget_through: u64,
    /// The closed stripes for which this is not so. Their runs are set aside when the cuts are forgotten.
    #[prost(message, repeated, tag = "20")]
    pub waits: Vec<StripeWaits>,
}

/// W units of a closed stripe have stamped up to this cut_seq. Perhaps no further stamps will ever come.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct StripeWaits {
    #[prost(uint64, tag = "1")]
    pub stripe: u64,
    #[prost(uint64, tag = "2")]
    pub stamped_through: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct ProposedEnd {
    #[prost(uint64, tag = "1")]
    pub lane: u64,
    #[prost(uint64, tag = "2")]
    pub end_idx: u64,
    #[prost(fixed64, tag = "3")]
    pub chain_high: u64,
    #[prost(fixed64, tag = "4")]
    pub chain_low: u64,
}

/// Registers a process with its units.
#[derive(Clone, PartialEq, Message)]
pub struct Register {
    #[prost(bytes = "vec", tag = "1")]
    pub node_nonce: Vec<u8>,
    /// 0 until the process knows its id.
    #[prost(uint64, tag = "2")]
    pub node_id: u64,
    #[prost(uint64, tag = "3")]
    pub incarnation: u64,
    #[prost(string, repeated, tag = "4")]
    pub roles: Vec<String>,
    #[prost(string, tag = "5")]
    pub address: String,
    #[prost(string, tag = "6")]
    pub rack: String,
    #[prost(uint32, tag = "7")]
    pub rank: u32,
    #[prost(message, repeated, tag = "8")]
    pub units: Vec<RegisterUnit>,
}

#[derive(Clone, PartialEq, Message)]
pub struct RegisterUnit {
    #[prost(uint32, tag = "1")]
    pub slot: u32,
    #[prost(bytes = "vec", tag = "2")]
    pub nonce: Vec<u8>,
}

/// Opens a lane on the open stripe over exactly these units. If there is none, also opens the stripe.
#[derive(Clone, PartialEq, Message)]
pub struct OpenLane {
    #[prost(bytes = "vec", tag = "1")]
    pub request_id: Vec<u8>,
    #[prost(uint64, tag = "2")]
    pub owner_node: u64,
    #[prost(uint64, tag = "3")]
    pub owner_incarnation: u64,
    #[prost(uint64, repeated, tag = "4")]
    pub units: Vec<u64>,
    #[prost(uint32, tag = "5")]
    pub write_quorum: u32,
}

#[derive(Clone, PartialEq, Message)]
pub struct OpenStripe {
    #[prost(uint64, repeated, tag = "1")]
    pub units: Vec<u64>,
    #[prost(uint32, tag = "2")]
    pub write_quorum: u32,
}

/// LOG-I16: ids of lanes and stripes are never reused, and neither can be opened again. So a stale command of this
/// kind or the next closes only what was already closed, or what its leader considered lost.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct SealLane {
    #[prost(uint64, tag = "1")]
    pub lane: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct CloseStripe {
    #[prost(uint64, tag = "1")]
    pub stripe: u64,
}

/// Records the nonce of a voter's directory.
#[derive(Clone, PartialEq, Message)]
pub struct SeatVoter {
    #[prost(uint64, tag = "1")]
    pub voter: u64,
    #[prost(bytes = "vec", tag = "2")]
    pub nonce: Vec<u8>,
}

/// Records that a voter was removed from the group.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct UnseatVoter {
    #[prost(uint64, tag = "1")]
    pub voter: u64,
}

/// Seals the lane and opens its successor over exactly these units, unless it already has one.
#[derive(Clone, PartialEq, Message)]
pub struct MoveLane {
    #[prost(uint64, tag = "1")]
    pub lane: u64,
    #[prost(uint64, tag = "2")]
    pub owner_node: u64,
    #[prost(uint64, tag = "3")]
    pub owner_incarnation: u64,
    #[prost(uint64, repeated, tag = "4")]
    pub units: Vec<u64>,
    #[prost(uint32, tag = "5")]
    pub write_quorum: u32,
}

/// Removes a process permanently.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct RemoveNode {
    #[prost(uint64, tag = "1")]
    pub node_id: u64,
}

/// Releases the records below `lsn`, as far as pins allow it (LOG-I11).
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Trim {
    #[prost(uint64, tag = "1")]
    pub lsn: u64,
}

/// Begins or ends the drain of a unit, or removes it permanently.
#[derive(Clone, PartialEq, Message)]
pub struct SetUnit {
    #[prost(uint64, tag = "1")]
    pub unit: u64,
    #[prost(enumeration = "v1::UnitState", tag = "2")]
    pub state: i32,
    /// Removes the unit even if other units may lack some of its data.
    #[prost(bool, tag = "3")]
    pub lost: bool,
}

/// CopyStripe: the unit has to copy the closed stripe. AddLocation: it holds all of it. RemoveLocation: it no longer
/// does.
#[derive(Clone, PartialEq, Message)]
pub struct StripeAndUnit {
    #[prost(uint64, tag = "1")]
    pub stripe: u64,
    #[prost(uint64, tag = "2")]
    pub unit: u64,
}

/// From here on, commands may use this format (`dfs_wire::format`). It never goes back.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct RaiseFormat {
    #[prost(uint32, tag = "1")]
    pub format: u32,
}

/// Since format 2: restores a Dead unit to the cluster.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct RestoreUnit {
    #[prost(uint64, tag = "1")]
    pub unit: u64,
}

/// Records a start of the system.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct BeginRun {
    /// A random number. If a copy of the directories is started, it gets another one.
    #[prost(fixed64, tag = "1")]
    pub mark: u64,
}

/// Sets the racks of processes. They override those that the processes report.
#[derive(Clone, PartialEq, Message)]
pub struct SetRacks {
    #[prost(message, repeated, tag = "1")]
    pub racks: Vec<v1::NodeRack>,
}

impl From<Kind> for Command {
    fn from(kind: Kind) -> Command {
        Command { kind: Some(kind) }
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match &self.kind {
            None => "unknown",
            Some(Kind::Found(_)) => "found",
            Some(Kind::Cut(_)) => "cut",
            Some(Kind::Register(_)) => "register",
            Some(Kind::OpenLane(_)) => "open lane",
            Some(Kind::OpenStripe(_)) => "open stripe",
            Some(Kind::SealLane(_)) => "seal lane",
            Some(Kind::CloseStripe(_)) => "close stripe",
            Some(Kind::SeatVoter(_)) => "seat voter",
            Some(Kind::UnseatVoter(_)) => "unseat voter",
            Some(Kind::RemoveNode(_)) => "remove node",
            Some(Kind::MoveLane(_)) => "move lane",
            Some(Kind::Trim(_)) => "trim",
            Some(Kind::Pin(_)) => "pin",
            Some(Kind::Unpin(_)) => "unpin",
            Some(Kind::AdvancePin(_)) => "advance pin",
            Some(Kind::SnapshotDone(_)) => "snapshot done",
            Some(Kind::SetUnit(_)) => "set unit",
            Some(Kind::CopyStripe(_)) => "copy stripe",
            Some(Kind::AddLocation(_)) => "add location",
            Some(Kind::RemoveLocation(_)) => "remove location",
            Some(Kind::RaiseFormat(_)) => "raise format",
            Some(Kind::RestoreUnit(_)) => "restore unit",
            Some(Kind::BeginRun(_)) => "begin run",
            Some(Kind::SetRacks(_)) => "set racks",
            Some(Kind::DrainMaterializer(_)) => "drain materializer",
            Some(Kind::RestoreBegun(_)) => "begin restore",
            Some(Kind::RestoreFinished(_)) => "finish restore",
            Some(Kind::SetMirror(_)) => "set mirror",
        })
    }
}

// openraft requires serde for its payloads. This uses the only encoding that there is.
impl Serialize for Command {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.encode_to_vec().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Command {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Command, D::Error> {
        let bytes = Vec::<u8>::deserialize(deserializer)?;
        Command::decode(bytes.as_slice()).map_err(serde::de::Error::custom)
    }
}
